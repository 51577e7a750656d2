/** Turns the results of a measurement into the evidence for its verdict. Pure. */
import { FAULT_TABLE } from '#src/base/fault-table.ts';
import type { CheckCount } from '#src/sim/check.ts';
import { addModuleCalls, isModuleUncalled, listUncalledParts } from '#src/sim/module-calls.ts';
import { listRunChecks } from '#src/sim/run-checks.ts';
import { COUNTED_MODULES, type ExperimentRunOutcome, type LabVariant, worldOfVariant } from './experiment.ts';
import { causeOfFailedRun } from './failed-runs.ts';
import { whatMeasureNeeds } from './measures.ts';
import {
  countMeasureValues,
  checkExpectations,
  disqualifyingOutcome,
  type ExperimentResults,
  measuredOutcomesOf,
  whyMeasureIsAbsent,
} from './results.ts';
import { experimentWarnings } from './text.ts';
import { decideVerdict, type LabEvidence, type LabFinding, type LabVerdict } from '#src/lab/verdict/verdict.ts';

export const judgeMeasurement = (results: ExperimentResults): LabVerdict =>
  decideVerdict(measurementEvidenceOf(results), results.experiment.accept);

export function measurementEvidenceOf(results: ExperimentResults): LabEvidence {
  const { experiment, outcomes, tookMs, planned } = results;
  const variants = experiment.variants.map((variant) => examineVariant(results, variant));
  const lacks = results.merge?.doubts ?? [];
  // An `expect` is about all seeds, so a part of them cannot break it.
  const expectations = lacks.length > 0 ? [] : checkExpectations(results);
  const cases = [
    ...variants.map(({ name, findings, doubts, mistakes }) => ({
      name,
      finding: findings[0],
      skipped: mistakes[0] ?? doubts[0],
    })),
    ...expectations.map(({ name, count, holds, text }) => ({
      name,
      finding: count === 0 || holds ? undefined : { cause: `expected ${name}`, message: text },
      skipped: count === 0 ? TOO_FEW_VALUES : undefined,
    })),
  ];
  const measured = variants.flatMap((variant) => variant.measured);
  const modules = examineModules(results);
  const hunts = outcomes.filter(({ isHunt }) => isHunt).length;
  return {
    title: experiment.name,
    tookMs,
    summary: `${measured.length} ${measured.length === 1 ? 'run' : 'runs'} measured${hunts === 0 ? '' : `, and ${hunts} played under random faults${experiment.safety.hasOwnMembers ? '' : ", not with the file's members"}`}`,
    checks: [
      ...runChecksOf(variants),
      ...variants.flatMap(({ storyChecks }) => storyChecks),
      ...measureChecksOf(
        experiment.measures,
        variants.map((variant) => variant.measured),
      ),
      ...expectations.map(({ name, count }) => ({
        name,
        unit: 'value',
        applied: count,
        isRequired: true,
        whyNot: TOO_FEW_VALUES,
      })),
      ...modules.flatMap(({ uncalled }) => uncalled),
    ],
    models: outcomes.flatMap(({ models = [] }) => models),
    findings: [
      ...variants.flatMap(({ findings }) => findings),
      ...[...new Set(outcomes.flatMap(({ story }) => story?.accepted ?? []))].map((cause) => ({
        cause,
        message: cause,
      })),
      ...cases.slice(variants.length).flatMap(({ finding }) => finding ?? []),
    ],
    mistakes: variants.flatMap(({ mistakes }) => mistakes),
    doubts: [
      ...(planned === undefined ? [] : [`ended early: ${outcomes.length} of ${planned} runs were played`]),
      ...lacks,
      ...variants.flatMap(({ doubts }) => doubts),
      ...modules.flatMap(({ doubts }) => doubts),
    ],
    notes: [
      ...expectations.flatMap(({ holds, count, text }) => (holds && count > 0 ? text : [])),
      // A failed verdict prints no doubts.
      ...(variants.some(({ findings }) => findings.length > 0) ? lacks.map((doubt) => `! ${doubt}`) : []),
      ...(results.merge?.notes ?? []),
      ...experimentWarnings(results),
    ],
    cases,
  };
}

/** One variant that calls a module is enough, since a control may rightly never reach it. */
function examineModules({ experiment, outcomes }: ExperimentResults): { uncalled: CheckCount[]; doubts: string[] }[] {
  return COUNTED_MODULES.flatMap((field) =>
    [...Map.groupBy(experiment.variants, (variant) => variant[field])].flatMap(([path, variants]) => {
      if (path === undefined) return [];
      const file = path.replace(/^.*[/\\]/, '');
      const calls = outcomes
        .filter(({ variant }) => variants.some(({ name }) => name === variant))
        .reduce((sum, one) => addModuleCalls(sum, one.calls?.[field] ?? {}), {});
      return {
        uncalled: listUncalledParts(calls).map((one) => ({ ...one, name: `${one.name} of ${file}` })),
        doubts: isModuleUncalled(calls)
          ? [`nothing of ${file} was ever called; give the experiment a load or a fault that reaches its '${field}'`]
          : [],
      };
    }),
  );
}

const TOO_FEW_VALUES = 'the measure has no value, nothing to count, or too few values for a comparison';

function examineVariant(results: ExperimentResults, variant: LabVariant) {
  const { name } = variant;
  const all = results.outcomes.filter((one) => one.variant === name);
  const disqualifying = disqualifyingOutcome(results, name);
  const lost = all.filter(({ ending }) => ending === 'not-started');
  const played = all.filter(({ ending }) => ending !== 'not-started');
  // A few runs without a leader are a result.
  const isLeaderless = disqualifyingOutcome({ outcomes: played.filter(isPlayedThrough) }, name) !== undefined;
  const failed = played.filter(
    (one) => !one.isMistake && (one.ending === 'leaderless' ? isLeaderless : one.ending !== 'measured'),
  );
  const timed = measuredOutcomesOf(results, name);
  const idle = worldOfVariant(results.experiment, variant).faults.flatMap(({ kinds, amount, lastsMs }, entry) => {
    const isInstant = lastsMs === 0 && kinds.every((kind) => FAULT_TABLE[kind].actsAtOnce !== true);
    const mayHaveActed = !isInstant && timed.some(({ actedFaults }) => actedFaults?.includes(entry) !== false);
    if (timed.length === 0 || mayHaveActed) return [];
    // The size 0 is the control of a series of sizes, if the fault acts in another variant.
    const actsElsewhere = results.outcomes.some((one) => one.variant !== name && one.actedFaults?.includes(entry));
    const isEmpty = amount === 0 || isInstant;
    if (isEmpty && actsElsewhere) return [];
    const why = isEmpty ? 'its size is 0' : 'it found no victim, or nothing that it concerns';
    return `${name}: faults[${entry}] (${kinds.join(' or ')}) has acted in no run: ${why}`;
  });
  if (timed.length > 0 && timed.every(({ values }) => (values['unfinishedSteps'] ?? 0) > 0))
    idle.push(
      `${name}: no run has finished its 'story'; check that its Pods fit, or say with a 'wait' when a change is complete`,
    );
  // As for a story, a fault that has happened in one run is enough.
  else if (timed.every(({ story }) => story?.doubts.length))
    idle.push(...(timed[0]?.story!.doubts ?? []).map((doubt) => `${name}: ${doubt}`));
  return {
    name,
    measured: disqualifying === undefined ? timed : [],
    checks: listRunChecks(played.map(({ checks = {} }) => checks)),
    storyChecks: played.flatMap(({ story }) => story?.checks ?? []),
    findings: failed.map((one) => findingOf(one, one === disqualifying ? results.cases[name]?.story : undefined)),
    mistakes: played.flatMap(({ isMistake, why }) => (isMistake ? `${name}: ${why.join('; ')}` : [])),
    doubts: [
      ...lost.map((one) => `${name}, ${describeSeed(one)} could not be played: ${one.why.join('; ')}`),
      // A run ends at its first violation, so only the other runs can show what lies behind an accepted one.
      ...(played.length > 0 && !played.some(isPlayedThrough)
        ? [`${name}: every run has ended at a finding, which may hide others`]
        : idle),
    ],
  };
}

const isPlayedThrough = ({ ending }: ExperimentRunOutcome): boolean => ending === 'measured' || ending === 'leaderless';
const describeSeed = ({ seed, isHunt }: ExperimentRunOutcome): string =>
  `seed ${seed}${isHunt ? ' of the random faults' : ''}`;

const findingOf = (outcome: ExperimentRunOutcome, smallest: readonly string[] | undefined): LabFinding => ({
  cause: causeOfFailedRun(outcome),
  message: `${outcome.variant} is not measured: ${outcome.ending}, ${describeSeed(outcome)}`,
  lines: [
    ...outcome.why,
    ...(smallest === undefined ? [] : ['the smallest case:', ...smallest.map((step) => `  ${step}`)]),
  ],
});

/** A check that has applied to some variants is not claimed for the others. */
function runChecksOf(variants: readonly { name: string; checks: CheckCount[] }[]): CheckCount[] {
  const all = variants.flatMap(({ checks }) => checks);
  const partial = [...new Set(all.map(({ name }) => name))].flatMap((check) => {
    const lacking = variants.filter(({ checks }) => !checks.some(({ name }) => name === check));
    return lacking.length === 0
      ? []
      : {
          name: `${check} (in the runs of ${lacking.map(({ name }) => `'${name}'`).join(' and ')})`,
          unit: 'run',
          applied: 0,
        };
  });
  return [...all, ...partial];
}

/** One variant with a value is enough, since a control rightly has no failover. A warning names the others. */
function measureChecksOf(measures: readonly string[], byVariant: readonly ExperimentRunOutcome[][]): CheckCount[] {
  const measured = byVariant.flat();
  if (measures.length === 0) return [{ name: 'measures', unit: 'run', applied: measured.length }];
  return measures.map((name) => ({
    name,
    unit: 'value',
    applied: byVariant.reduce((sum, own) => sum + countMeasureValues(own, name), 0),
    isRequired: true,
    whyNot:
      measured.length === 0
        ? 'no run was measured'
        : (whyMeasureIsAbsent(measured, name) ?? `it needs ${whatMeasureNeeds(name)}`),
  }));
}
