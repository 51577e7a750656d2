/**
 * Saves each run of a measurement as it ends and skips those already saved, so that it can be resumed or sharded. The
 * results are read from the saved runs.
 */
import type { RunKey, RunStore } from '#src/lab/spread/run-store.ts';
import { type CampaignOptions, ExperimentCampaign } from './campaign.ts';
import type { Experiment, ExperimentRun, ExperimentRunOutcome, LabVariant } from './experiment.ts';
import { withTimelineOfFirstSeed } from './run-timeline.ts';
import type { RunSource } from './worker-pool.ts';
import { KontikiError } from '#src/base/errors.ts';

/** `factors` is for readers that do not know the experiment's file, such as a notebook. */
export type StoredRun = ExperimentRunOutcome & Pick<LabVariant, 'factors'>;

/** The positions of one variant follow each other, so that each shard gets its share of a slow variant. */
function keyOf(
  { variants, seeds, safety }: Experiment,
  { variant, seed, isHunt }: { variant: string; seed: number; isHunt?: boolean },
): RunKey {
  const at = variants.findIndex(({ name }) => name === variant);
  return {
    name: `${isHunt ? 'safety' : 'runs'}/${at + 1}-${seed}`,
    position: at * seeds.count + seed - (isHunt ? safety : seeds).first,
  };
}

const keyOfRun = (experiment: Experiment, { variant, seed, hunt }: ExperimentRun): RunKey =>
  keyOf(experiment, { variant: variant.name, seed, isHunt: hunt !== undefined });

const wasPlayed = ({ ending }: ExperimentRunOutcome): boolean => ending !== 'not-started';

/**
 * Hands out the runs that the store lacks, or that could not be played before, and stores each as it ends. It keeps no
 * outcome, unless a `precision` needs them.
 *
 * A shard leaves a variant after the variant has failed in that shard. The merge misses none of those runs, since it takes
 * the runs in the same order, and so leaves the variant at that failure or at an earlier one.
 */
export class StoringCampaign implements RunSource {
  /** For a shard it is an estimate. */
  readonly total: number;
  /** The number of runs that were found in the store. */
  stored = 0;
  failed = 0;
  /** Why runs could not be played. The campaign leaves a variant after a few of them. */
  readonly doubts: string[] = [];
  readonly #campaign: ExperimentCampaign;
  readonly #store: RunStore<StoredRun>;

  constructor(experiment: Experiment, store: RunStore<StoredRun>, options: CampaignOptions = {}) {
    const includes = (run: ExperimentRun): boolean => store.includes(keyOfRun(experiment, run));
    this.#campaign = new ExperimentCampaign(experiment, {
      ...options,
      includes,
      keepsOutcomes: (options.precision ?? 0) > 0,
    });
    this.#store = store;
    this.total = Math.ceil(this.#campaign.total / (store.shard?.count ?? 1));
  }

  next(): ExperimentRun | undefined {
    for (let run = this.#campaign.next(); run !== undefined; run = this.#campaign.next()) {
      const stored = this.#store.read(keyOfRun(this.#campaign.experiment, run)).find(wasPlayed);
      if (stored === undefined) return run;
      this.stored += 1;
      this.#count(stored);
    }
    return undefined;
  }

  done(outcome: ExperimentRunOutcome): void {
    const { experiment } = this.#campaign;
    const { factors } = experiment.variants.find(({ name }) => name === outcome.variant)!;
    this.#store.write(keyOf(experiment, outcome), { ...withTimelineOfFirstSeed(outcome, experiment), factors });
    this.#count(outcome);
  }

  stop(): void {
    this.#campaign.stop();
  }

  #count(outcome: ExperimentRunOutcome): void {
    const { variant, seed, ending, why } = outcome;
    if (!wasPlayed(outcome)) this.doubts.push(`${variant}, seed ${seed} could not be played: ${why.join('; ')}`);
    else if (ending !== 'measured') this.failed += 1;
    this.#campaign.done(outcome);
  }
}

/** Returns the stored outcomes that one worker would have played, in its order. */
export function collectStoredRuns(
  experiment: Experiment,
  store: RunStore<StoredRun>,
  options: CampaignOptions = {},
): { outcomes: ExperimentRunOutcome[]; doubts: string[]; isComplete: boolean } {
  const doubts = new Map<string, string>();
  let isComplete = true;
  let copies: StoredRun[] = [];
  const includes = (run: ExperimentRun): boolean => {
    const key = keyOfRun(experiment, run);
    copies = store.includes(key) ? store.read(key) : [];
    isComplete &&= copies.length > 0;
    return copies.length > 0;
  };
  const campaign = new ExperimentCampaign(experiment, { ...options, includes });
  for (let run = campaign.next(); run !== undefined; run = campaign.next()) {
    const played = copies.filter(wasPlayed);
    const { factors: _factors, ...outcome } = played[0] ?? copies[0]!;
    const { variant, seed, traceHash } = outcome;
    if (variant !== run.variant.name || seed !== run.seed)
      throw new KontikiError(
        'LAB_RESULTS',
        `${keyOfRun(experiment, run).name}.json holds another run: ${variant}, seed ${seed}; remove it`,
        'never',
      );
    if (played.some((copy) => copy.traceHash !== traceHash))
      doubts.set(
        variant,
        `${variant}, seed ${seed} differs between two folders: its modules or programs do not repeat exactly`,
      );
    campaign.done(outcome);
  }
  return { outcomes: campaign.sorted(), doubts: [...doubts.values()], isComplete };
}
