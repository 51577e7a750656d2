/** Writes results as tables for a terminal, and as CSV for other programs. */
import { EXPERIMENT_MEASURES } from './measures.ts';
import type { ConfidenceInterval } from './statistics.ts';
import { describeTargetLimits } from './target-limits.ts';
import { hasWrites, worldOfVariant, type ExperimentRunOutcome, type ExperimentWorld } from './experiment.ts';
import {
  meanIntervalOfMeasure,
  isIntervalMeaningful,
  checkExpectations,
  reportedMeasures,
  measuredOutcomesOf,
  pairedDifference,
  summarizeMeasure,
  allMeasureValues,
  formatMeasurement,
  significantDirection,
  disqualifyingOutcome,
  type ExperimentResults,
} from './results.ts';

const unitOf = (measure: string): string => EXPERIMENT_MEASURES[measure]?.unit ?? '';

/** One row per variant and measure. */
export function experimentResultRows(results: ExperimentResults): string[][] {
  const rows = [
    ['VARIANT', 'MEASURE', 'UNIT', 'MEAN', '95 % INTERVAL', 'MEDIAN', 'P90', 'P99', 'MAX', 'COUNT', 'RUNS'],
  ];
  for (const { name } of results.experiment.variants) {
    const outcomes = measuredOutcomesOf(results, name);
    if (disqualifyingOutcome(results, name) !== undefined) continue;
    for (const measure of reportedMeasures(results)) {
      const { count, ...summary } = summarizeMeasure(outcomes, measure);
      if (count === 0) continue;
      const interval = meanIntervalOfMeasure(outcomes, measure);
      const cells = [summary.median, summary.p90, summary.p99, summary.max].map((value) => formatMeasurement(value));
      const mean = [unitOf(measure), formatMeasurement(summary.mean), spanOf(interval)];
      rows.push([name, measure, ...mean, ...cells, String(count), String(interval.count)]);
    }
  }
  return rows;
}

const spanOf = (interval: ConfidenceInterval): string =>
  isIntervalMeaningful(interval) ? `${formatMeasurement(interval.low)} to ${formatMeasurement(interval.high)}` : '–';

/** Returns table rows with the difference between each variant and the first, paired by seed. */
export function pairedDifferenceRows(results: ExperimentResults): string[][] {
  const [first, ...others] = results.experiment.variants.filter(
    ({ name }) => disqualifyingOutcome(results, name) === undefined,
  );
  const rows = [['VARIANT', 'MEASURE', `AGAINST ${first?.name ?? ''}`, '95 % INTERVAL', 'PAIRS', '']];
  if (first === undefined) return rows;
  for (const { name } of others) {
    for (const measure of reportedMeasures(results)) {
      const difference = pairedDifference(results, { first: first.name, second: name, measure });
      const { mean, low, high, count } = difference;
      const isSame = low === 0 && high === 0;
      // Measures that were not requested are shown only when they differ.
      if (count === 0 || (isSame && !results.experiment.measures.includes(measure))) continue;
      const sign = mean > 0 ? '+' : '';
      const verdict = isSame ? 'equal in all pairs' : (significantDirection(difference) ?? 'not told apart');
      const by = `${sign}${formatMeasurement(mean)} ${unitOf(measure)}`.trim();
      rows.push([name, measure, by, spanOf(difference), String(count), verdict]);
    }
  }
  return rows;
}

/** Returns the verdict lines that are printed below the tables. */
export function experimentVerdictLines(results: ExperimentResults): string[] {
  const lines = results.experiment.variants.flatMap(({ name }) => {
    const fault = disqualifyingOutcome(results, name);
    const hunts = results.outcomes.filter((one) => one.variant === name && one.isHunt === true).length;
    if (fault !== undefined) return faultLines(results, fault);
    const isCorrect = hunts === 0 ? [] : [`✔ ${name}: ${hunts} runs under random faults show a correct store`];
    return [...isCorrect, ...notesOn(results, name)];
  });
  const { planned, outcomes } = results;
  const early = planned === undefined ? [] : [`! ended early: ${outcomes.length} of ${planned} runs were played`];
  return [
    ...early,
    ...lateFaults(results),
    ...describeTargetLimits(results).map((note) => `! ${note}`),
    ...lines,
    ...checkExpectations(results).map(({ text, holds }) => `${holds ? '✔' : '✘'} ${text}`),
  ];
}

/** Explains why a variant is disqualified, and how to replay the failure. */
function faultLines(
  { cases, experiment }: ExperimentResults,
  { variant, ending, seed, why, isHunt }: ExperimentRunOutcome,
): string[] {
  const shrunk = cases[variant];
  const hunted = `again: lab run FILE, with 'first: ${seed}' and 'seeds: 1' under 'safety'`;
  const measured = `step by step: lab trace FILE --seed ${seed} --variant '${variant}'`;
  const again = isHunt === true ? [hunted] : experiment.world.tier === 'consensus' ? [measured] : [];
  return [
    `✘ ${variant} is not measured: ${ending}, seed ${seed}${isHunt === true ? ' of the random faults' : ''}`,
    ...why.map((one) => `    ${one}`),
    ...(ending === 'broken-rule' ? [] : again.map((line) => `  ${line}`)),
    ...(shrunk === undefined ? [] : ['  the smallest case:', ...shrunk.story.map((step) => `    ${step}`)]),
  ];
}

/** Returns true if the variants share no seeds, as can happen with results that were measured separately. */
export function hasNoCommonSeeds(results: ExperimentResults): boolean {
  const [first, ...others] = results.experiment.variants.filter(
    ({ name }) => disqualifyingOutcome(results, name) === undefined,
  );
  if (first === undefined || others.length === 0) return false;
  const seeds = new Set(measuredOutcomesOf(results, first.name).map(({ seed }) => seed));
  return !others.some(({ name }) => measuredOutcomesOf(results, name).some(({ seed }) => seeds.has(seed)));
}

/** Lists the faults that are planned for after the end of the run. */
function lateFaults({ experiment }: ExperimentResults): string[] {
  const worlds = new Set(experiment.variants.map((variant) => worldOfVariant(experiment, variant)));
  return [...new Set([...worlds].flatMap(describeLateFaults))];
}

function describeLateFaults(world: ExperimentWorld): string[] {
  const late = world.faults.filter(
    ({ atMs = 0, everyMs = 0 }) => atMs >= world.durationMs || atMs + everyMs > world.durationMs,
  );
  return late.map(({ kinds, atMs = 0, everyMs }) => {
    const when = everyMs === undefined ? `at ${atMs} ms` : `every ${everyMs} ms from ${atMs} ms on`;
    return `! ${kinds.join(' or ')} ${when} never happens: a run is over after ${world.durationMs} ms`;
  });
}

/** Notes on conditions that influence the figures and are not visible in them. */
function notesOn(results: ExperimentResults, name: string): string[] {
  const outcomes = measuredOutcomesOf(results, name);
  const sum = (...measures: string[]): number =>
    outcomes.reduce((all, { values }) => all + measures.reduce((part, one) => part + (values[one] ?? 0), 0), 0);
  const shown = reportedMeasures(results);
  const missed = shown.includes('missedFaults') ? 0 : sum('missedFaults');
  const idle = shown.includes('idleFaults') ? 0 : sum('idleFaults');
  const { measures, world } = results.experiment;
  const silent = shown.includes('writeMs') ? sum('refusedWrites', 'unknownWrites') : 0;
  const empty = outcomes.length === 0 ? [] : measures.filter((one) => allMeasureValues(outcomes, one).length === 0);
  const isUnanswered = hasWrites(world.load) && outcomes.length > 0 && sum('writes') === 0;
  return [
    ...(missed > 0 ? [`! ${name}: faults that found no victim, since nobody led: ${missed}`] : []),
    ...(idle > 0
      ? [`! ${name}: faults that changed nothing, since the victim was down or did nothing that they concern: ${idle}`]
      : []),
    ...adaptationNotes(outcomes).map((note) => `! ${name}: ${note}`),
    ...(empty.length > 0 ? [`! ${name}: no run has a value of ${empty.join(', ')}`] : []),
    ...(isUnanswered ? [`! ${name}: no write was acknowledged in any run`] : []),
    ...(silent > 0 ? [`! ${name}: writes without an answer, which are not in writeMs: ${silent}`] : []),
  ];
}

function adaptationNotes(outcomes: readonly ExperimentRunOutcome[]): string[] {
  const all = outcomes.flatMap(({ adaptations }) => adaptations ?? []);
  const stretched = all.flatMap(({ electionMs }) => (electionMs === undefined ? [] : [electionMs]));
  const longestMs = stretched.reduce((most, [, ms]) => Math.max(most, ms), 0);
  const rested = all.filter(({ hasRested }) => hasRested).length;
  const early = all.reduce((sum, { earlyReturns = 0 }) => sum + earlyReturns, 0);
  const runs = (count: number): string => `in ${count} of ${outcomes.length} runs`;
  return [
    stretched.length > 0 &&
      `${runs(stretched.length)} members stretched the election timeout from ${stretched[0]![0]} to as much as ${longestMs} ms; 'timeoutStretchMax: 1' prevents that`,
    rested > 0 &&
      `${runs(rested)} an idle leader sent fewer heartbeats, and members waited longer for it; the rule 'rests' decides that`,
    early > 0 && `crashed leaders that were back before there was a new one: ${early}; without 'for' they wait`,
  ].filter((note) => note !== false);
}

/**
 * Returns table rows that show how many runs began with each member as leader, and how often each member became leader.
 */
export function initialLeaderTableRows({ experiment, outcomes }: ExperimentResults): string[][] {
  const members = [...new Set(outcomes.flatMap(({ leaders = [] }) => leaders.map(([member]) => member)))].sort();
  const rows = [['VARIANT', '', ...members]];
  if (members.length === 0) return rows;
  for (const { name } of experiment.variants) {
    const runs = measuredOutcomesOf({ outcomes }, name).flatMap(({ leaders = [] }) =>
      leaders.length === 0 ? [] : [leaders],
    );
    const count = (of: (leaders: [string, number][]) => readonly string[]): string[] =>
      members.map((member) => String(runs.flatMap(of).filter((one) => one === member).length));
    // The initial leader is the last member that became leader before the load began.
    const first = count((leaders) => [(leaders.findLast(([, fromMs]) => fromMs <= 0) ?? leaders[0])?.[0] ?? '']);
    const later = count((leaders) => leaders.filter(([, fromMs]) => fromMs > 0).map(([member]) => member));
    rows.push([name, 'led at first', ...first], [name, 'took over', ...later]);
  }
  return rows;
}

/** Describes where the results come from: the version, machine and files. */
export function provenanceLines({ origin, version }: ExperimentResults): string[] {
  if (origin === undefined) return [];
  const { commit, machine, hashes, target } = origin;
  const { system, processor, cores, memoryGib, node } = machine;
  return [
    `Kontiki ${version}${commit === undefined ? '' : `, commit ${commit}`}; Node ${node}`,
    `${target === 'local' ? 'real processes on ' : ''}${system}, ${cores} × ${processor}, ${memoryGib} GiB`,
    ...Object.entries(hashes).map(([path, hash]) => `sha256 ${hash}  ${path}`),
  ];
}

/** Formats a CSV with one row for each value, for a histogram or a custom statistical test. */
export function formatSamplesCsv({ experiment, outcomes }: ExperimentResults): string {
  const factors = [...new Set(experiment.variants.flatMap((variant) => Object.keys(variant.factors)))];
  const rows = [['variant', ...factors, 'seed', 'measure', 'unit', 'value']];
  for (const found of outcomes) {
    if (found.isHunt === true || !(found.ending === 'measured' || found.ending === 'leaderless')) continue;
    const variant = experiment.variants.find(({ name }) => name === found.variant);
    const own = [found.variant, ...factors.map((name) => variant?.factors[name] ?? ''), String(found.seed)];
    const many = Object.entries({
      ...Object.fromEntries(Object.entries(found.values).map(([name, value]) => [name, [value]])),
      ...found.samples,
    });
    for (const [measure, values] of many)
      for (const value of values) rows.push([...own, measure, unitOf(measure), String(value)]);
  }
  return linesOf(rows);
}

/** Returns the headline above the results; undefined if there were no expectations and nothing went wrong. */
export function expectationHeadline(results: ExperimentResults): string | undefined {
  if (!meetsExpectations(results)) return 'Not as expected';
  return results.experiment.expectations.length === 0 ? undefined : 'As expected';
}

export const meetsExpectations = (results: ExperimentResults): boolean =>
  checkExpectations(results).every(({ holds }) => holds) &&
  results.experiment.variants.every(({ name }) => disqualifyingOutcome(results, name) === undefined);

/**
 * Formats a CSV with one row per run. A measure with several values appears as mean, median, maximum and count. Runs
 * that are excluded from the statistics have empty rows, so that column means are correct.
 */
export function formatRunsCsv({ experiment, outcomes: all }: ExperimentResults): string {
  const outcomes = all.filter(({ isHunt }) => isHunt !== true);
  const factors = [...new Set(experiment.variants.flatMap((variant) => Object.keys(variant.factors)))];
  const values = [...new Set(outcomes.flatMap((one) => Object.keys(one.values)))];
  const samples = [...new Set(outcomes.flatMap((one) => Object.keys(one.samples)))];
  const parts = ['mean', 'median', 'max'] as const;
  const heads = samples.flatMap((name) => parts.map((part) => `${name}.${part}`));
  const counts = samples.map((name) => `${name}.count`);
  const rows = [['variant', ...factors, 'seed', 'ending', 'world', 'trace', ...values, ...heads, ...counts]];
  for (const found of outcomes) {
    const isCounted = found.ending === 'measured' || found.ending === 'leaderless';
    const one = isCounted ? found : { ...found, values: {}, samples: {} };
    const variant = experiment.variants.find(({ name }) => name === one.variant);
    const many = samples.flatMap((name) => {
      const summary = summarizeMeasure([one], name);
      return parts.map((part) => (summary.count === 0 ? '' : String(summary[part])));
    });
    rows.push([
      one.variant,
      ...factors.map((name) => variant?.factors[name] ?? ''),
      String(one.seed),
      one.ending,
      one.worldHash,
      one.traceHash,
      ...values.map((name) => String(one.values[name] ?? '')),
      ...many,
      ...samples.map((name) => String(one.samples[name]?.length ?? '')),
    ]);
  }
  return linesOf(rows);
}

const linesOf = (rows: readonly (readonly string[])[]): string =>
  `${rows.map((row) => row.map(cellOf).join(',')).join('\r\n')}\r\n`;

/** Quotes a cell according to RFC 4180, and escapes text that a spreadsheet would treat as a formula. */
function cellOf(text: string): string {
  const safe = /^[=+@]/.test(text) ? `'${text}` : text;
  return /[",\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}
