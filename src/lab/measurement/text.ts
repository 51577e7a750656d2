/** Writes results as tables for a terminal, and as CSV for other programs. */
import { hasDistances } from './nearness.ts';
import { definitionOfMeasure, whatMeasureNeeds } from './measures.ts';
import { fieldsIgnoredByCore } from './variant-limits.ts';
import type { ConfidenceInterval } from './statistics.ts';
import { describeTargetLimits } from './target-limits.ts';
import { hasWrites, worldOfVariant } from './experiment.ts';
import {
  meanIntervalOfMeasure,
  isIntervalMeaningful,
  reportedMeasures,
  measuredOutcomesOf,
  pairedDifference,
  summarizeMeasure,
  countMeasureValues,
  formatMeasurement,
  significantDirection,
  disqualifyingOutcome,
  type ExperimentResults,
  whyMeasureIsAbsent,
} from './results.ts';
import { isScarce, OVERLOAD_MEASURES } from './overload.ts';
import { describeDepartures } from './departures.ts';
import { describeFormerDistortions } from './former-distortions.ts';

const unitOf = (measure: string): string => definitionOfMeasure(measure)?.unit ?? '';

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

/**
 * Returns the pairs of variants that are compared: each with the first. If several fields vary, a variant is compared with
 * each variant that differs from it in one field only, and has the first value there. A difference then has one cause.
 */
export function comparedPairs(results: ExperimentResults): { first: string; second: string }[] {
  const { variants } = results.experiment;
  const measured = variants.filter(({ name }) => disqualifyingOutcome(results, name) === undefined);
  if (!isGrid(results)) return measured.slice(1).map(({ name }) => ({ first: measured[0]!.name, second: name }));
  return measured.flatMap(({ name, factors }) =>
    Object.keys(factors).flatMap((axis) => {
      const line = measured.find((other) =>
        Object.keys(factors).every((one) => one === axis || other.factors[one] === factors[one]),
      )!;
      return line.name === name ? [] : [{ first: line.name, second: name }];
    }),
  );
}

const isGrid = ({ experiment }: ExperimentResults): boolean =>
  Object.keys(experiment.variants[0]?.factors ?? {}).length > 1;

export const describeUnclearDifference = (difference: ConfidenceInterval): string =>
  isIntervalMeaningful(difference) && difference.count > 2 ? 'no significant difference' : 'too few seeds to tell';

/** Returns table rows with the differences between variants, paired by seed. */
export function pairedDifferenceRows(results: ExperimentResults): string[][] {
  const pairs = comparedPairs(results);
  const against = isGrid(results) ? 'DIFFERENCE' : `AGAINST ${pairs[0]?.first ?? ''}`;
  const rows = [['VARIANT', 'MEASURE', against, '95 % INTERVAL', 'PAIRS', '']];
  for (const { first, second } of pairs) {
    const name = isGrid(results) ? `${second} against ${first}` : second;
    for (const measure of reportedMeasures(results)) {
      const difference = pairedDifference(results, { first, second, measure });
      const { mean, low, high, count } = difference;
      const isSame = low === 0 && high === 0;
      // Measures that were not requested are shown only when they differ.
      if (count === 0 || (isSame && !results.experiment.measures.includes(measure))) continue;
      const sign = mean > 0 ? '+' : '';
      const verdict = isSame
        ? 'equal in all pairs'
        : (significantDirection(difference) ?? describeUnclearDifference(difference));
      // '+19 %' would be read as a ratio.
      const unit = unitOf(measure) === '%' ? 'points' : unitOf(measure);
      const by = `${sign}${formatMeasurement(mean)} ${unit}`.trim();
      rows.push([name, measure, by, spanOf(difference), String(count), verdict]);
    }
  }
  return rows;
}

/** Returns the warnings about what influences the figures, and is not visible in them. */
export function experimentWarnings(results: ExperimentResults): string[] {
  const measured = results.experiment.variants.filter(({ name }) => disqualifyingOutcome(results, name) === undefined);
  const notes = measured.flatMap(({ name }) => notesOn(results, name).map((note) => ({ name, note })));
  return [
    ...(results.experiment.idleNotes ?? []),
    ...unequalCounts(results),
    ...describeTargetLimits(results).map((note) => `! ${note}`),
    ...[...Map.groupBy(notes, ({ note }) => note)].map(
      ([note, same]) =>
        `! ${same.length > 2 && same.length === measured.length ? 'all variants' : same.map(({ name }) => name).join(', ')}: ${note}`,
    ),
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

/**
 * Warns of a mean over episodes whose number differs between variants. A variant with one long outage and some short ones
 * has a lower mean than a variant with the long one alone, although it is worse.
 */
function unequalCounts(results: ExperimentResults): string[] {
  const countPerRun = (variant: string, measure: string): number => {
    const outcomes = measuredOutcomesOf(results, variant);
    return countMeasureValues(outcomes, measure) / outcomes.length;
  };
  const shown = reportedMeasures(results);
  return shown.flatMap((measure) => {
    const total = definitionOfMeasure(measure)?.total;
    if (total === undefined || shown.includes(total)) return [];
    const differs = comparedPairs(results).some(({ first, second }) => {
      const counts = [first, second].map((variant) => countPerRun(variant, measure));
      return Math.min(...counts) > 0 && Math.max(...counts) > UNEQUAL_COUNTS * Math.min(...counts);
    });
    return differs
      ? [`! the variants have different numbers of ${measure}, and more short ones lower a mean; compare ${total} too`]
      : [];
  });
}
const UNEQUAL_COUNTS = 1.1;

function notesOn(results: ExperimentResults, name: string): string[] {
  const outcomes = measuredOutcomesOf(results, name);
  const sum = (...measures: string[]): number =>
    outcomes.reduce((all, { values }) => all + measures.reduce((part, one) => part + (values[one] ?? 0), 0), 0);
  const shown = reportedMeasures(results);
  const missed = shown.includes('missedFaults') ? 0 : sum('missedFaults');
  const idle = shown.includes('idleFaults') ? 0 : sum('idleFaults');
  const { measures, variants } = results.experiment;
  const variant = variants.find((one) => one.name === name);
  const world = worldOfVariant(results.experiment, variant);
  const ignored = variant === undefined ? [] : fieldsIgnoredByCore(variant);
  const unfollowed = shown.includes('missingWaterfalls') ? 0 : sum('missingWaterfalls');
  const silent = shown.some((one) => one.startsWith('writeMs')) ? sum('refusedWrites', 'unknownWrites') : 0;
  const unread = shown.some((one) => one.startsWith('readMs')) ? sum('refusedReads') : 0;
  const broken = new Set(outcomes.flatMap(({ story }) => story?.brokenOnPurpose ?? []));
  const isUnanswered = hasWrites(world.load) && outcomes.length > 0 && sum('writes') === 0;
  const lacking =
    measures.length > 0
      ? measures
      : [...new Set(outcomes.flatMap(({ absent = {} }) => Object.keys(absent)))].filter(
          (one) => isScarce(world) || !OVERLOAD_MEASURES.includes(one),
        );
  const describeEmpty = (measure: string): string => {
    const { length } = outcomes.filter(({ absent }) => absent?.[measure] !== undefined);
    return length === 0
      ? `no run has a value of ${measure}, which needs ${whatMeasureNeeds(measure)}`
      : `${measure} is absent: in ${length} of ${outcomes.length} runs ${whyMeasureIsAbsent(outcomes, measure)}`;
  };
  return [
    missed > 0 && `faults that found no victim, since nobody led: ${missed}`,
    idle > 0 && `faults that changed nothing, since the victim was down or did nothing that they concern: ${idle}`,
    broken.size > 0 && `without its safeguards it breaks ${[...broken].join(', ')}`,
    ...describeDepartures(outcomes, world),
    ...describeFormerDistortions(outcomes),
    ...lacking.filter((one) => outcomes.length > 0 && countMeasureValues(outcomes, one) === 0).map(describeEmpty),
    ignored.length > 0 && `its core does not read ${ignored.join(', ')}`,
    unfollowed > 0 && `new Pods and rollouts without a waterfall, which are in no mean: ${unfollowed}`,
    isUnanswered && 'no write was acknowledged in any run',
    silent > 0 && `writes that were refused or had no answer, which are not in writeMs: ${silent}`,
    unread > 0 && `reads that were refused or had no answer, which are not in readMs: ${unread}`,
  ].filter((note) => note !== false);
}

/**
 * Returns table rows that show how many runs began with each member as leader, and how often each member became leader.
 */
export function initialLeaderTableRows({ experiment, outcomes }: ExperimentResults): string[][] {
  const members = [...new Set(outcomes.flatMap(({ leaders = [] }) => leaders.map(([member]) => member)))].sort();
  const rows = [['VARIANT', '', ...members]];
  // Without a takeover, the first leader matters only if it was left to chance and the members are in different places.
  const firstLeaderMatters = experiment.variants.some((variant) => {
    const world = worldOfVariant(experiment, variant);
    return world.leader === undefined && hasDistances(world);
  });
  const hasTakeover = outcomes.some(({ leaders = [] }) => leaders.some(([, fromMs]) => fromMs > 0));
  if (members.length === 0 || !(firstLeaderMatters || hasTakeover)) return rows;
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
