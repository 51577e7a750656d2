/**
 * Starts the workload of a measurement on simulated nodes: its scripted scenario (`story`), with the models and meters
 * that this needs.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import {
  type ExperimentRunOutcome,
  type ExperimentWorld,
  joinRunMeasures,
  type RunMeasures,
} from '#src/lab/measurement/experiment.ts';
import { type MeasuredStory, STORY_SETUP_MS } from '#src/lab/story/measured-story.ts';
import { allowedPodsOf, type PodRange } from '#src/lab/story/pods-story.ts';
import { loadStoryContainers, runStoryContainers } from '#src/lab/story/simulated-containers.ts';
import { provisionVolumes, taintServers } from '#src/lab/story/worker-nodes.ts';
import type { SimCluster } from '#src/sim/cluster.ts';
import { manifestsOfStory } from '#src/sim/story/steps.ts';
import { podHostsOfCluster, RunningPodMeter } from '../running-pods.ts';
import { type ExperimentCluster, FOUNDING_MS } from './cluster.ts';
import { StoredPodMeter } from './stored-pods.ts';

export interface NodeWorkload {
  /** Begins the window. */
  play(): Promise<void>;
  endWindow(): void;
  /** True if all that has begun has ended. */
  isSettled(): boolean;
  /** Ends the drain. */
  finish(): RunMeasures & Pick<ExperimentRunOutcome, 'gaps'>;
}

export const runInBackground = (sim: SimCluster, work: Promise<unknown>): void =>
  void work.catch((error: unknown) => sim.report({ kind: 'mistake', message: errorMessageOf(error) }));

/** Applies the story's `setup`, and waits until that runs. */
export async function startStoryWorkload(
  cluster: ExperimentCluster,
  story: MeasuredStory,
  world: ExperimentWorld,
): Promise<NodeWorkload> {
  const { sim, moduleFaults } = cluster;
  if (world.story !== undefined) {
    const manifests = manifestsOfStory(world.story);
    if (manifests.some(({ kind }) => kind === 'HorizontalPodAutoscaler'))
      loadStoryContainers(sim, story.cluster, story.loads);
    sim.models
      .add(runStoryContainers(sim, story.cluster, [], new Set()))
      .add(provisionVolumes(story.cluster, story.fail, manifests));
  }
  const withoutPods = sim.agents.length > 0 ? sim.nodes.map(({ name }) => name) : [];
  let isSetUp = false;
  void taintServers(story.cluster, withoutPods)
    .then(() => story.setUp())
    .catch(story.fail)
    .then(() => void (isSetUp = true));
  await sim.demand("'setup' has not ended", FOUNDING_MS + STORY_SETUP_MS, () => isSetUp || moduleFaults.size > 0);
  return world.story === undefined ? withPodMeters(cluster, story, world.pods) : workloadOfStory(story);
}

/** Only for `pods` is it known how many Pods there should be at each moment. */
function withPodMeters(cluster: ExperimentCluster, story: MeasuredStory, spec: ExperimentWorld['pods']): NodeWorkload {
  const { sim } = cluster;
  const allowed = (): PodRange => allowedPodsOf(spec, story.step);
  const hasChanges = (spec.rollouts ?? 0) + (spec.starts ?? 0) > 0;
  const pods = new RunningPodMeter(podHostsOfCluster(sim), spec.replicas, hasChanges ? allowed : undefined);
  const stored = new StoredPodMeter(sim.nodes, () => allowed().most);
  sim.checks.push(() => stored.sample());
  const workload = workloadOfStory(story);
  return {
    play() {
      pods.begin();
      stored.begin();
      cluster.refusedCreates = 0;
      return workload.play();
    },
    endWindow() {
      pods.end();
      workload.endWindow();
    },
    isSettled: () => pods.isSettled() && workload.isSettled(),
    finish() {
      const { gaps, ...missing } = pods.measures();
      const refused = spec.quota !== undefined && { refusedCreates: cluster.refusedCreates };
      const values = { freeNodes: pods.freeNodes, ...stored.values(), ...refused };
      return { ...joinRunMeasures(missing, { values }, workload.finish()), gaps };
    },
  };
}

export function workloadOfStory(story: MeasuredStory): NodeWorkload {
  return {
    play: () => story.play(),
    endWindow: () => story.endWindow(),
    isSettled: () => story.isSettled(),
    finish() {
      story.stop();
      return story.measures();
    },
  };
}
