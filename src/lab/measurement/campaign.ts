/**
 * A campaign is the schedule of all runs of a measurement: first the safety runs with random faults, then each seed
 * with every variant, so that paired results are complete early. A variant that has failed gets no more runs, unless
 * the file accepts that. Workers request the next run; this file does not manage processes. Results include only the
 * runs that a single worker would have executed, so they do not depend on the number or speed of workers.
 */
import { KontikiError } from '#src/base/errors.ts';
import {
  type Experiment,
  type ExperimentRun,
  type ExperimentRunOutcome,
  type LabVariant,
  worldOfVariant,
} from './experiment.ts';
import { isAcceptedFailure } from './failed-runs.ts';
import {
  LEADERLESS_RUNS_MAX,
  measuredOutcomesOf,
  pairedDifference,
  reportedMeasures,
  summarizeMeasure,
} from './results.ts';
import { withTimelineOfFirstSeed } from './run-timeline.ts';

/**
 * The minimum number of paired runs before an experiment may stop early. With fewer, a narrow confidence interval can
 * be due to chance.
 */
const PAIRS_MIN = 20;
/** The default number of safety runs for a variant with its own rules, core, controllers or planted bugs. */
const HUNTS = 4;

export interface CampaignOptions {
  precision?: number;
  /** Is asked once about each run whose turn has come. By default all are played. */
  includes?: (run: ExperimentRun) => boolean;
  /** False if the caller stores the outcomes. */
  keepsOutcomes?: boolean;
  /** Returns an equal outcome that takes less memory, to be kept in its place. */
  compact?: (outcome: ExperimentRunOutcome) => ExperimentRunOutcome;
}

export class ExperimentCampaign {
  readonly experiment: Experiment;
  /** The outcomes of all runs, in the order in which they end. */
  readonly outcomes: ExperimentRunOutcome[] = [];
  readonly total: number;
  /**
   * The target precision: the experiment stops early when every difference between variants is known to within this
   * fraction of the first variant's mean. 0 disables early stopping.
   */
  readonly precision: number;
  readonly #runs: Generator<ExperimentRun, void, void>;
  /** The runs that were given to workers but are not yet included in the results, in order. */
  readonly #open: { run: ExperimentRun; outcome?: ExperimentRunOutcome }[] = [];
  /** Verdicts from all runs that have ended. A variant that has failed gets no more runs. */
  readonly #verdicts = new Verdicts();
  readonly #counted: ExperimentRunOutcome[] = [];
  readonly #countedVerdicts = new Verdicts();
  readonly #includes: (run: ExperimentRun) => boolean;
  readonly #keepsOutcomes: boolean;
  readonly #compact: NonNullable<CampaignOptions['compact']>;
  #isOver = false;

  constructor(
    experiment: Experiment,
    {
      precision = 0,
      includes = () => true,
      keepsOutcomes = true,
      compact = (outcome) => outcome,
    }: CampaignOptions = {},
  ) {
    this.#compact = compact;
    this.#includes = includes;
    this.#keepsOutcomes = keepsOutcomes;
    this.experiment = experiment;
    this.precision = precision;
    const { variants, seeds, safety } = experiment;
    this.total = variants.reduce((sum, one) => sum + countSafetyRuns(one, safety.count) + seeds.count, 0);
    this.#runs = runsOf(experiment);
  }

  /**
   * Throws if the experiment has no runs, which would otherwise yield an empty result without an error.
   * @throws LAB_NO_RUNS.
   */
  requireRuns(): void {
    if (this.total > 0) return;
    const { name } = this.experiment;
    const message = `${name} has no runs: 'seeds' is 0, and no run under random faults is asked for; set 'seeds', or 'seeds' under 'safety'`;
    throw new KontikiError('LAB_NO_RUNS', message, 'never');
  }

  /** Stops giving runs to workers. Runs that have already finished stay in the results. */
  stop(): void {
    this.#isOver = true;
  }

  next(): ExperimentRun | undefined {
    while (!this.#isOver) {
      const { value } = this.#runs.next();
      if (value === undefined) this.#isOver = true;
      else if (!this.#verdicts.isAgainst(value.variant.name) && this.#includes(value)) {
        if (this.#keepsOutcomes) this.#open.push({ run: value });
        return value;
      }
    }
    return undefined;
  }

  /** Records the outcome of a run. Outcomes may arrive in any order. */
  done(played: ExperimentRunOutcome): void {
    this.#verdicts.add(played, this.experiment);
    if (!this.#keepsOutcomes) return;
    const outcome = this.#compact(withTimelineOfFirstSeed(played, this.experiment));
    this.outcomes.push(outcome);
    const found = this.#open.filter(
      ({ run, outcome: had }) => had === undefined && run.variant.name === outcome.variant && run.seed === outcome.seed,
    );
    const its = found.find(({ run }) => (run.hunt !== undefined) === (outcome.isHunt === true));
    if (its !== undefined) its.outcome = outcome;
    this.#count();
  }

  /** Returns the outcomes that are included in the results, in run order. */
  sorted(): ExperimentRunOutcome[] {
    return [...this.#counted];
  }

  #count(): void {
    for (let [its] = this.#open; its?.outcome !== undefined; [its] = this.#open) {
      const { run, outcome } = its;
      this.#open.shift();
      if (this.#countedVerdicts.isAgainst(run.variant.name)) continue;
      this.#counted.push(outcome);
      this.#countedVerdicts.add(outcome, this.experiment);
      if (this.precision === 0 || run.hunt !== undefined || !this.#isLastOf(run) || !this.#isKnown()) continue;
      this.#isOver = true;
      this.#open.length = 0;
      // Trim the experiment's seed range, so that the results list only the counted seeds.
      const { seeds } = this.experiment;
      seeds.count = run.seed - seeds.first + 1;
    }
  }

  /** Returns true if this is the last run of its seed, so that every variant has been run with that seed. */
  #isLastOf({ variant }: ExperimentRun): boolean {
    const { variants } = this.experiment;
    const later = variants.slice(variants.findIndex(({ name }) => name === variant.name) + 1);
    return later.every(({ name }) => this.#countedVerdicts.isAgainst(name));
  }

  #isKnown(): boolean {
    const results = { experiment: this.experiment, outcomes: this.#counted };
    const measured = this.experiment.variants.filter(({ name }) => !this.#countedVerdicts.isAgainst(name));
    const [first, ...others] = measured;
    const [measure] = reportedMeasures(results);
    if (first === undefined || measure === undefined || others.length === 0) return false;
    const scale = Math.abs(summarizeMeasure(measuredOutcomesOf(results, first.name), measure).mean);
    return others.every(({ name }) => {
      const { low, high, count } = pairedDifference(results, { first: first.name, second: name, measure });
      return count >= PAIRS_MIN && (high - low) / 2 <= this.precision * scale;
    });
  }
}

/** Decides which variants get no more runs: after one that failed, or several that had no leader or could not be played. */
class Verdicts {
  readonly #counts = new Map<string, number>();
  readonly #ended = new Set<string>();

  isAgainst(variant: string): boolean {
    return this.#ended.has(variant);
  }

  add(outcome: ExperimentRunOutcome, experiment: Experiment): void {
    const { variant, ending } = outcome;
    if (ending === 'measured' || isAcceptedFailure(experiment, outcome)) return;
    const count = (this.#counts.get(`${ending} ${variant}`) ?? 0) + 1;
    this.#counts.set(`${ending} ${variant}`, count);
    if (count >= (ending === 'leaderless' || ending === 'not-started' ? LEADERLESS_RUNS_MAX : 1))
      this.#ended.add(variant);
  }
}

function* runsOf(experiment: Experiment): Generator<ExperimentRun, void, void> {
  const { variants, seeds, safety } = experiment;
  const most = Math.max(...variants.map((one) => countSafetyRuns(one, safety.count)));
  for (let i = 0; i < most; i += 1)
    for (const variant of variants)
      if (i < countSafetyRuns(variant, safety.count))
        yield {
          ...worldAndVariantOf(experiment, variant),
          seed: safety.first + i,
          hunt: safetyConditionsOf(experiment),
        };
  for (let i = 0; i < seeds.count; i += 1)
    for (const variant of variants) yield { ...worldAndVariantOf(experiment, variant), seed: seeds.first + i };
}

/**
 * Returns a run's simulated conditions (`world`) and its variant. The variant's own `world` is removed, so that the run
 * holds it only once.
 */
export function worldAndVariantOf(
  experiment: Experiment,
  variant: LabVariant,
): Pick<ExperimentRun, 'world' | 'variant'> {
  const { world: _own, ...rest } = variant;
  return { world: worldOfVariant(experiment, variant), variant: rest };
}

export function safetyConditionsOf({ safety }: Experiment): NonNullable<ExperimentRun['hunt']> {
  const { first: _first, count: _count, ...conditions } = safety;
  return conditions;
}

export function countSafetyRuns({ rules, core, lifecycle, mutations }: LabVariant, count: number | undefined): number {
  return count ?? ((rules ?? core ?? lifecycle) !== undefined || mutations.length > 0 ? HUNTS : 0);
}
