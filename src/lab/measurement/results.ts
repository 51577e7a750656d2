/** Evaluates the outcomes of all runs: by variant, in pairs, and against the expectations. Pure. */
import {
  type ExpectationStatistic,
  type Experiment,
  type ExperimentExpectation,
  type ExperimentRunEnding,
  type ExperimentRunOutcome,
  worldOfVariant,
} from './experiment.ts';
import { hasMeasureBase } from './measure-bases.ts';
import { measuresOfSteps } from './measures.ts';
import { isScarce, OVERLOAD_MEASURES } from './overload.ts';
import {
  groupedConfidenceInterval95,
  confidenceInterval95,
  arithmeticMean,
  computeStatistic,
  type ConfidenceInterval,
} from './statistics.ts';
import { countValues, pooledMean, pooledQuantiles, type ValueGroups } from './pooled-values.ts';

export interface ExperimentResults {
  experiment: Experiment;
  outcomes: ExperimentRunOutcome[];
  /** The version of the program. */
  version: string;
  /** 0 for runs from a folder, which may have been played at many times and places. */
  tookMs: number;
  /** The smallest failing run of each variant that violated a safety property. */
  cases: Record<string, ShrunkFailingRun>;
  /** The number of runs that were planned, when the experiment was ended early. */
  planned?: number;
  /** What a merge has to say about its folders. */
  merge?: { doubts: string[]; notes: string[] };
  /** The information needed to reproduce the results; absent in results from earlier releases. */
  origin?: ExperimentProvenance;
}

/** The information that others need to reproduce an experiment. */
export interface ExperimentProvenance {
  /** The commit of the program; undefined if unknown. */
  commit?: string | undefined;
  /** Simulated runs repeat exactly, runs on real processes do not. */
  target: 'simulator' | 'local';
  /** The experiment's file, and its text. */
  file: string;
  source: string;
  /** The SHA-256 of each module and file that the experiment uses, by path. */
  hashes: Record<string, string>;
  machine: { system: string; processor: string; cores: number; memoryGib: number; node: string };
}

export interface ShrunkFailingRun {
  message: string;
  /** The events of the failing run, in order. */
  story: string[];
  /** The failing run itself, which can be replayed. */
  run: unknown;
}

export interface MeasureSummary {
  measure: string;
  count: number;
  mean: number;
  median: number;
  p90: number;
  p99: number;
  min: number;
  max: number;
}

/** The measured outcomes of a variant. */
export const measuredOutcomesOf = (
  { outcomes }: Pick<ExperimentResults, 'outcomes'>,
  variant: string,
): ExperimentRunOutcome[] =>
  outcomes.filter((one) => one.variant === variant && one.isHunt !== true && one.ending !== 'not-started');

/**
 * Returns the outcome that disqualifies a variant, or undefined if there is none. One leaderless run is a valid result;
 * several disqualify the variant.
 */
export function disqualifyingOutcome(
  results: Pick<ExperimentResults, 'outcomes'>,
  variant: string,
): ExperimentRunOutcome | undefined {
  const outcomes = results.outcomes.filter((one) => one.variant === variant);
  const failed = (ending: ExperimentRunEnding): ExperimentRunOutcome | undefined =>
    outcomes.find((one) => one.ending === ending);
  const leaderless = outcomes.filter(({ ending }) => ending === 'leaderless');
  const isNever =
    leaderless.length >= LEADERLESS_RUNS_MAX || leaderless.length === measuredOutcomesOf(results, variant).length;
  const never = isNever ? leaderless[0] : undefined;
  const isAbsent = outcomes.length > 0 && outcomes.every(({ ending }) => ending === 'not-started');
  if (isAbsent) return outcomes[0];
  return failed('unsafe') ?? failed('broken-rule') ?? failed('hung') ?? failed('stuck') ?? never;
}
export const LEADERLESS_RUNS_MAX = 3;

function valuesOfRun({ samples, values }: ExperimentRunOutcome, measure: string): number[] {
  const one = values[measure];
  return samples[measure] ?? (one === undefined ? [] : [one]);
}

/** All values of a measure; some measures have several per run. A report takes `measureValuesByRun`, which does not hold them. */
export const allMeasureValues = (outcomes: readonly ExperimentRunOutcome[], measure: string): number[] =>
  outcomes.flatMap((one) => valuesOfRun(one, measure));

/** The runs from which a measure is absent are the slowest, so the others alone would give a wrong figure. */
export const whyMeasureIsAbsent = (outcomes: readonly ExperimentRunOutcome[], measure: string): string | undefined =>
  outcomes.find(({ absent }) => absent?.[measure] !== undefined)?.absent![measure];

export function measureValuesByRun(outcomes: readonly ExperimentRunOutcome[], measure: string): ValueGroups {
  if (whyMeasureIsAbsent(outcomes, measure) !== undefined) return () => [];
  return () => outcomes.values().map((one) => valuesOfRun(one, measure));
}

export const countMeasureValues = (outcomes: readonly ExperimentRunOutcome[], measure: string): number =>
  countValues(measureValuesByRun(outcomes, measure));

/** Returns a run's value for a measure, or the mean if the measure has several values per run. */
export function measureValueOfRun({ samples, values }: ExperimentRunOutcome, measure: string): number | undefined {
  const many = samples[measure];
  if (many === undefined) return values[measure];
  return many.length === 0 ? undefined : arithmeticMean(many);
}

export function summarizeMeasure(outcomes: readonly ExperimentRunOutcome[], measure: string): MeasureSummary {
  const groups = measureValuesByRun(outcomes, measure);
  const [median = NaN, p90 = NaN, p99 = NaN, min = NaN, max = NaN] = pooledQuantiles(groups, [0.5, 0.9, 0.99, 0, 1]);
  return { measure, count: countValues(groups), mean: pooledMean(groups), median, p90, p99, min, max };
}

/** The mean of all values with its interval. Runs are independent of each other; values of the same run are not. */
export function meanIntervalOfMeasure(outcomes: readonly ExperimentRunOutcome[], measure: string): ConfidenceInterval {
  const interval = groupedConfidenceInterval95(measureValuesByRun(outcomes, measure));
  // No measure is negative, so neither is its true mean: the interval covers it as often without that part.
  return interval.count < 2 ? interval : { ...interval, low: Math.max(0, interval.low) };
}

/**
 * Returns the measures that the experiment lists. If it lists none, returns every measure of any run, except those that
 * are always zero.
 */
export function reportedMeasures({
  experiment,
  outcomes,
}: Pick<ExperimentResults, 'experiment' | 'outcomes'>): string[] {
  // A mean over different steps is that of none, so each step's own comes first.
  const ofSteps = (): string[] =>
    experiment.variants
      .flatMap((variant) => measuresOfSteps(worldOfVariant(experiment, variant).story ?? { steps: [] }))
      .map(({ name }) => name)
      .filter((name) => outcomes.some(({ samples }) => name in samples));
  if (experiment.measures.length > 0)
    return [...new Set(experiment.measures.flatMap((one) => (one === 'stepMs' ? [...ofSteps(), one] : one)))];
  const measured = outcomes.filter(({ isHunt }) => isHunt !== true);
  const found = new Set(measured.flatMap(({ samples, values }) => [...Object.keys(samples), ...Object.keys(values)]));
  if (!experiment.variants.some((variant) => isScarce(worldOfVariant(experiment, variant))))
    for (const measure of OVERLOAD_MEASURES) found.delete(measure);
  return [...found].filter((measure) => measured.some((one) => valuesOfRun(one, measure).some((value) => value !== 0)));
}

/**
 * Returns the interval of the seed-by-seed differences between two variants, second minus first. Both runs of a seed
 * had the same conditions.
 */
export function pairedDifference(
  results: Pick<ExperimentResults, 'outcomes'>,
  { first, second, measure }: { first: string; second: string; measure: string },
): ConfidenceInterval {
  if ([first, second].some((name) => whyMeasureIsAbsent(measuredOutcomesOf(results, name), measure) !== undefined))
    return confidenceInterval95([]);
  const before = new Map(measuredOutcomesOf(results, first).map((one) => [one.seed, measureValueOfRun(one, measure)]));
  const differences = measuredOutcomesOf(results, second).flatMap((one) => {
    const a = before.get(one.seed);
    const b = measureValueOfRun(one, measure);
    return a === undefined || b === undefined ? [] : [b - a];
  });
  return confidenceInterval95(differences);
}

/**
 * The minimum number of runs for equal small counts to be meaningful. With fewer, the probability that they are equal by
 * chance is above 5 % (a sign test). Times and large counts are equal only if chance has no part in them.
 */
const EQUAL_MIN = 6;
const SMALL_COUNT_MAX = 10;

/** Returns true if the interval is meaningful: one run, or a few equal counts, do not show how much others would differ. */
export const isIntervalMeaningful = ({ low, high, count }: ConfidenceInterval): boolean =>
  count >= (low === high && Number.isInteger(low) && Math.abs(low) < SMALL_COUNT_MAX ? EQUAL_MIN : 2);

/**
 * Returns whether the second variant has `less` or `more` than the first; undefined if the interval does not
 * distinguish them.
 */
export function significantDirection(difference: ConfidenceInterval): 'less' | 'more' | undefined {
  if (!isIntervalMeaningful(difference)) return undefined;
  return difference.high < 0 ? 'less' : difference.low > 0 ? 'more' : undefined;
}

export interface ExpectationResult {
  variant: string;
  /** What is expected, without the result: `today: p99 failoverMs below 1000`. */
  name: string;
  /** The number of values or pairs that it was judged by. With none, it neither holds nor is broken. */
  count: number;
  text: string;
  holds: boolean;
}

export function checkExpectations(results: Pick<ExperimentResults, 'experiment' | 'outcomes'>): ExpectationResult[] {
  const { experiment } = results;
  return experiment.expectations.flatMap((expectation) =>
    experiment.variants
      .filter(({ name }) => expectation.variant === undefined || expectation.variant === name)
      .flatMap(({ name }) => judgeOne(results, name, expectation)),
  );
}

function judgeOne(
  results: Pick<ExperimentResults, 'experiment' | 'outcomes'>,
  variant: string,
  expectation: ExperimentExpectation,
): ExpectationResult[] {
  const { measure, of, below, above, lessThan, moreThan } = expectation;
  const outcomes = measuredOutcomesOf(results, variant);
  const { experiment } = results;
  const hasFigures = (name: string): boolean => {
    const own = experiment.variants.find((one) => one.name === name);
    const world = own === undefined ? experiment.world : worldOfVariant(experiment, own);
    return (
      disqualifyingOutcome(results, name) === undefined &&
      measuredOutcomesOf(results, name).some((one) => hasMeasureBase(measure, one, world))
    );
  };
  const values = measureValuesByRun(hasFigures(variant) ? outcomes : [], measure);
  const found = computeStatistic(values, of);
  const about = (bound: string) => ({
    variant,
    count: countValues(values),
    name: `${variant}: ${nameOf(of, measure)} ${bound}`,
  });
  const judged: ExpectationResult[] = [];
  const told = `${variant}: ${nameOf(of, measure)} is ${formatMeasurement(found)}`;
  if (below !== undefined)
    judged.push({ ...about(`below ${below}`), text: `${told}, expected below ${below}`, holds: found < below });
  if (above !== undefined)
    judged.push({ ...about(`above ${above}`), text: `${told}, expected above ${above}`, holds: found > above });
  for (const [other, direction] of [[lessThan, 'less'] as const, [moreThan, 'more'] as const]) {
    if (other === undefined) continue;
    const difference = pairedDifference(results, { first: other, second: variant, measure });
    const { mean: by, low, high } = difference;
    const holds = significantDirection(difference) === direction;
    const text = `${variant}: mean ${measure} differs from ${other} by ${formatMeasurement(by)} (95 %: ${formatMeasurement(low)} to ${formatMeasurement(high)})`;
    const count = hasFigures(variant) && hasFigures(other) && isIntervalMeaningful(difference) ? difference.count : 0;
    const name = `${variant}: ${nameOf('mean', measure)} ${direction} than ${other}`;
    judged.push({ variant, count, name, text: `${text}, expected ${direction}`, holds });
  }
  return judged;
}

const nameOf = (of: ExpectationStatistic, measure: string): string => `${of} ${measure}`;

/** Formats a number with about three significant digits. */
export function formatMeasurement(value: number): string {
  if (!Number.isFinite(value)) return Number.isNaN(value) ? '–' : value > 0 ? '∞' : '-∞';
  const size = Math.abs(value);
  if (Number.isInteger(value)) return String(value);
  // Small values keep two significant digits, because 0.0012 would print as 0 with two decimals.
  if (size < 0.1) return value.toPrecision(2);
  return value.toFixed(size >= 100 ? 0 : size >= 10 ? 1 : 2);
}
