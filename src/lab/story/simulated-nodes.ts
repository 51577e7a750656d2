/**
 * The cluster for a story in the simulator: three servers, and an agent with the real kubelet for each worker node.
 */
import { KontikiError } from '#src/base/errors.ts';
import { readExperiment } from '#src/lab/measurement/read.ts';
import { ExperimentCluster } from '#src/lab/simulated/nodes/cluster.ts';
import { createNodeFaultTarget } from '#src/lab/simulated/nodes/faults.ts';
import type { LabFinding } from '#src/lab/verdict/verdict.ts';
import { type ActorStory, storyNodeName } from '#src/search/model-checker/story.ts';
import { manifestsOfStory, type StoryStep } from '#src/sim/story/steps.ts';
import { playStoryOnNodes, type StoryNodes, type StoryRunSetup } from './on-nodes.ts';
import {
  crashSimContainer,
  loadStoryContainers,
  runStoryContainers,
  type SleepingContainers,
} from './simulated-containers.ts';
import { provisionVolumes, STORY_SERVER_LABELS, taintServers } from './worker-nodes.ts';

const RUN_MS_MAX = 24 * 3_600_000;
/** The size of a node of the search. */
export const STORY_MACHINE = { cpuMillis: 8000, memoryBytes: 2 ** 34, diskBytes: 100 * 2 ** 30 };

interface SimulatedStoryHost {
  settle: () => Promise<void>;
  /** The default export of the story's module. */
  lifecycle?: unknown;
  signal?: AbortSignal;
}

/** @throws those of `playStoryOnNodes`, and LAB_LIFECYCLE. */
export async function playStoryOnSimulatedNodes(
  setup: StoryRunSetup,
  { settle, lifecycle, signal }: SimulatedStoryHost,
): Promise<LabFinding[]> {
  const { story, seed } = setup;
  const subject = { settings: {}, mutations: [], nodeFaults: [], locate: () => undefined };
  const { world, variants } = readExperiment('', `{ tier: nodes, agents: ${story.nodes} }`, subject);
  const variant = { ...variants[0]!, lifecycle: story.lifecycle, without: [...story.without] };
  const cluster = new ExperimentCluster(
    { world, variant, seed, machine: STORY_MACHINE },
    { lifecycle, lifecycleCalls: setup.tally.lifecycleCalls },
    settle,
  );
  const { sim, moduleFaults } = cluster;
  nameStoryNodes(cluster);
  let ended: Promise<LabFinding[]> | undefined;
  await sim.play(async () => {
    await cluster.found();
    const playing = playStoryOnNodes(simulatedStoryNodesOf(cluster, story), setup);
    void Promise.allSettled([playing]).then(() => void (ended = playing));
    await sim.demand(
      'the story is not over',
      RUN_MS_MAX,
      () => ended !== undefined || moduleFaults.size > 0 || signal?.aborted === true,
    );
  });
  await cluster.replicas.close();
  for (const why of moduleFaults) throw new KontikiError('LAB_LIFECYCLE', why, 'never');
  if (ended !== undefined && sim.violations.length === 0) return await ended;
  throw new KontikiError('LAB_CLUSTER', `a part of Kontiki has failed: ${sim.violations[0]?.message}`, 'never');
}

/** Call it before the cluster is founded. */
export function nameStoryNodes({ sim }: ExperimentCluster): void {
  for (const [at, { config }] of sim.agents.entries()) config.name = storyNodeName(at);
  for (const { config } of sim.nodes) config.labels = { ...config.labels, ...STORY_SERVER_LABELS };
}

/** `sleeping` is for a story whose steps are timed. */
export function simulatedStoryNodesOf(
  experiment: ExperimentCluster,
  story: ActorStory,
  sleeping?: SleepingContainers,
): StoryNodes {
  const { sim } = experiment;
  const api = experiment.api();
  const machineOf = (name: string | undefined) =>
    [...sim.nodes, ...sim.agents].find(({ config }) => config.name === name)!;
  return {
    api,
    time: { nowMs: () => sim.world.epochMs + sim.world.nowMs(), sleep: (ms) => api.wait(ms) },
    faults: createNodeFaultTarget(experiment),
    async prepare(cluster, failed) {
      await taintServers(
        cluster,
        sim.nodes.map(({ name }) => name),
      );
      const loads: StoryStep[] = [];
      if (manifestsOfStory(story).some(({ kind }) => kind === 'HorizontalPodAutoscaler'))
        loadStoryContainers(sim, cluster, loads);
      return {
        models: [
          ...sim.models,
          runStoryContainers(sim, cluster, story.neverReady, sleeping),
          provisionVolumes(cluster, failed, manifestsOfStory(story)),
        ],
        hasSleepingContainer: () => sleeping?.values().some(({ state }) => state.state === 'running') === true,
        setLoad: (step) => void loads.push(step),
        loseNode: (name) => sim.crash(machineOf(name).name, 'power'),
        crashContainer: (pod) => crashSimContainer(machineOf(pod.spec?.nodeName), pod),
      };
    },
  };
}
