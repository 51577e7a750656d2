/**
 * Schedules the runs of a measurement on real node processes: which is next, when it needs a new cluster, and when a
 * variant is abandoned.
 */
import { worldAndVariantOf } from '#src/lab/measurement/campaign.ts';
import type { Experiment, ExperimentRun, ExperimentRunOutcome, LabVariant } from '#src/lab/measurement/experiment.ts';
import { failedRunOutcome, isAcceptedFailure, outcomeOfThrownError } from '#src/lab/measurement/failed-runs.ts';
import { withTimelineOfFirstSeed } from '#src/lab/measurement/run-timeline.ts';

/** The number of runs that could not be played after which a variant is abandoned. */
const STARTS_FAILED_MAX = 2;

export interface StartedLocalCluster {
  play(run: ExperimentRun): Promise<ExperimentRunOutcome>;
  /** The error of a user's rule that has ended a node. */
  brokenRule(): string | undefined;
  /** Why a fault did not last as it should. */
  faultLapse(): string | undefined;
}

/**
 * Yields the outcome of each run. The variants alternate, first to last for one seed and last to first for the next, so
 * that a busy period on the machine affects all of them. `replaceCluster` ends the cluster before, and returns a failed
 * outcome if the new one does not start.
 */
export async function* playLocalTurns(
  experiment: Experiment,
  replaceCluster: (run: ExperimentRun) => Promise<StartedLocalCluster | ExperimentRunOutcome>,
): AsyncGenerator<ExperimentRunOutcome> {
  const { variants, seeds } = experiment;
  const turns = Array.from({ length: seeds.count }, (_, i) =>
    (i % 2 === 0 ? variants : variants.toReversed()).map((variant) => ({ variant, seed: seeds.first + i })),
  ).flat();
  const failures: ExperimentRunOutcome[] = [];
  let kept: { variant: LabVariant; cluster: StartedLocalCluster } | undefined;
  for (const { variant, seed } of turns) {
    const own = failures.filter((one) => one.variant === variant.name);
    if (own.length >= STARTS_FAILED_MAX || own.some(({ ending }) => ending !== 'not-started')) continue;
    const run = { ...worldAndVariantOf(experiment, variant), seed };
    const cluster = kept?.variant === variant ? kept.cluster : await replaceCluster(run);
    const outcome = 'ending' in cluster ? cluster : await playOn(cluster, run);
    // A failure may have damaged the cluster, and a story has changed it.
    const isReusable = outcome.ending === 'measured' && run.world.story === undefined;
    kept = isReusable && !('ending' in cluster) ? { variant, cluster } : undefined;
    if (outcome.ending !== 'measured' && !isAcceptedFailure(experiment, outcome)) failures.push(outcome);
    yield withTimelineOfFirstSeed(outcome, experiment);
  }
}

async function playOn(cluster: StartedLocalCluster, run: ExperimentRun): Promise<ExperimentRunOutcome> {
  const outcome = await cluster.play(run).catch((error: unknown) => outcomeOfThrownError(run, error));
  const broken = cluster.brokenRule();
  if (broken !== undefined) return failedRunOutcome(run, 'broken-rule', broken);
  const lapse = cluster.faultLapse();
  // A violation counts under any faults, and a measurement does not.
  return lapse !== undefined && outcome.ending !== 'unsafe' ? failedRunOutcome(run, 'not-started', lapse) : outcome;
}
