/** The worker pool that executes a measurement's runs. It decides what happens to a run whose worker dies. */
import { errorMessageOf } from '#src/base/errors.ts';
import type { ExperimentCampaign } from './campaign.ts';
import type { ExperimentRun, ExperimentRunOutcome } from './experiment.ts';
import { failedRunOutcome } from './failed-runs.ts';

/**
 * The number of runs after which a worker is replaced. It reloads the experiment's modules for each run, and Node never frees
 * them.
 */
const READINGS_MAX = 500;

/** How often a run is begun whose worker dies, as under a limit of memory. Runs repeat exactly, so nothing is lost. */
const ATTEMPTS_MAX = 3;

export type RunSource = Pick<ExperimentCampaign, 'total' | 'next' | 'done' | 'stop'>;

export interface LabWorker {
  /** Rejects with the reason if the worker dies. */
  play(run: ExperimentRun): Promise<ExperimentRunOutcome>;
  /** True if it was killed because it gave no sign of life. */
  readonly isSilent: boolean;
  end(): void;
}

/** Resolves when no run is left. `progress` is called after each run. */
export async function playCampaignInPool(
  campaign: RunSource,
  {
    count,
    startWorker,
    progress,
  }: { count: number; startWorker: () => LabWorker; progress?: (() => void) | undefined },
): Promise<void> {
  const work = async (): Promise<void> => {
    let worker: LabWorker | undefined;
    let readings = 0;
    const end = (): void => {
      worker?.end();
      worker = undefined;
      readings = 0;
    };
    const play = async (run: ExperimentRun, attempt = 1): Promise<ExperimentRunOutcome> => {
      const asked = (worker ??= startWorker());
      try {
        return await asked.play(run);
      } catch (error) {
        worker = undefined;
        const why = errorMessageOf(error);
        const { rules, core, policy, lifecycle } = run.variant;
        if (asked.isSilent && (rules ?? core ?? policy ?? lifecycle) !== undefined)
          return failedRunOutcome(run, 'hung', `${why}: a rule does not return`);
        if (attempt < ATTEMPTS_MAX) return await play(run, attempt + 1);
        return failedRunOutcome(run, 'not-started', `${why}, in ${attempt} attempts; fewer --workers need less memory`);
      }
    };
    try {
      for (let run = campaign.next(); run !== undefined; run = campaign.next()) {
        campaign.done(await play(run));
        progress?.();
        if ((run.variant.rules ?? run.variant.core ?? run.variant.policy ?? run.variant.lifecycle) !== undefined)
          readings += 1;
        if (readings >= READINGS_MAX) end();
      }
    } finally {
      // If an outcome could not be stored, the other workers must not play on.
      campaign.stop();
      end();
    }
  };
  await Promise.all(Array.from({ length: Math.min(count, Math.max(1, campaign.total)) }, work));
}
