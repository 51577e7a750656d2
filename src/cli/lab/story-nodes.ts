/** Gives each run of a story a new cluster of whole nodes: simulated ones, or processes of this machine. */
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { KontikiError } from '#src/base/errors.ts';
import { loadFreshModule, loadFreshModuleExport } from '#src/host/rules-module.ts';
import { playStoryOnNodes, type StoryRunSetup } from '#src/lab/story/on-nodes.ts';
import { storyNodesOnServers } from '#src/lab/story/real-nodes.ts';
import { STORY_SERVER_LABELS } from '#src/lab/story/worker-nodes.ts';
import { playSeedsOfStory, type StorySeedsOptions } from '#src/lab/story/seeds.ts';
import { playStoryOnSimulatedNodes } from '#src/lab/story/simulated-nodes.ts';
import type { StoryOutcome } from '#src/lab/story/verdict.ts';
import type { LabFinding } from '#src/lab/verdict/verdict.ts';
import { KUBERNETES_DEFAULT_TIMINGS } from '#src/node/settings/times.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { runAsyncSimulation } from '#src/lab/real/simulation/event-loop.ts';
import { type ParsedFlags, readTextFlag } from '../usage.ts';
import { LocalLabCluster } from '#src/lab/real/nodes/local-cluster.ts';
import { createLocalApi } from '#src/lab/real/nodes/local-load.ts';

type Options = Omit<StorySeedsOptions, 'invariants' | 'play'> & { flags: ParsedFlags; port: number };

export async function playStorySeeds(story: ActorStory, options: Options): Promise<StoryOutcome> {
  const { target, signal } = options;
  const play = async (setup: StoryRunSetup): Promise<LabFinding[]> => {
    if (target === 'local') return playOnProcesses(setup, options);
    const lifecycle = await loadFreshModuleExport(story.lifecycle);
    return runAsyncSimulation((settle) => playStoryOnSimulatedNodes(setup, { settle, lifecycle, signal }));
  };
  const invariants = story.invariants === undefined ? undefined : await loadFreshModule(story.invariants);
  return playSeedsOfStory(story, { ...options, invariants, play });
}

async function playOnProcesses(setup: StoryRunSetup, { flags, port, signal }: Options): Promise<LabFinding[]> {
  const cluster = new LocalLabCluster(resolve(readTextFlag(flags, 'data', '')), { settings: {}, rules: undefined });
  const over = new AbortController();
  const ended = AbortSignal.any([signal, over.signal]);
  // A local cluster's own times are shorter than those that the guarantees know.
  const { leaseRenewMs, nodeGraceMs, podEvictionMs } = KUBERNETES_DEFAULT_TIMINGS;
  const config = {
    times: { leaseRenewMs, nodeGraceMs, podEvictionMs },
    ...(setup.story.pods === 'real' ? { runtime: undefined } : { labels: STORY_SERVER_LABELS }),
  };
  try {
    await cluster.up({ nodes: 3, port, config });
    const servers = {
      api: createLocalApi(cluster.layout, cluster.shape),
      time: { nowMs: () => Date.now(), sleep: (ms: number) => sleep(ms, undefined, { signal: ended }) },
      faults: cluster.faultTarget(),
    };
    // The accident also replaces a finding or an error, since it may have caused them.
    return await playStoryOnNodes(storyNodesOnServers(servers, setup.story), setup).finally(() => {
      const death = cluster.unprovokedDeath();
      if (death !== undefined) throw new KontikiError('LAB_CLUSTER', death, 'later');
    });
  } finally {
    over.abort();
    await cluster.down();
  }
}
