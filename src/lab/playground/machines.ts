/** Bootstraps the simulated cluster of the browser playground, with its network links, containers and volumes. */
import type { KubeObject } from '#src/api/object.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { ExperimentLinks } from '#src/lab/measurement/links.ts';
import { createMachineFaultTarget } from '#src/lab/simulated/machine-target.ts';
import { runStoryContainers } from '#src/lab/story/simulated-containers.ts';
import { SimApiClient } from '#src/sim/api-client.ts';
import { createSimCluster, type SimCluster } from '#src/sim/cluster.ts';
import type { FaultTarget } from '#src/sim/fault-target.ts';
import { newestStoreView } from '#src/sim/node.ts';
import { buildStoryVolume } from '#src/sim/story/volumes.ts';
import { isNeededAtStart } from './manifests.ts';
import { PLANTED_BUG } from './scenarios.ts';
import type { PlaygroundScript } from './script.ts';

/** Those of cluster-config/local.yaml, so that the playground behaves as the cluster of `npm start`. */
export const PLAYGROUND_TIMES = {
  leaseRenewMs: 3300,
  nodeGraceMs: 10_000,
  podEvictionMs: 10_000,
  voterReplaceMs: 10_000,
  powerCutWaitMs: 10_000,
};
/** Slow enough that a request for votes, a vote and a victory are separate steps. */
const NETWORK = { delayMs: 4, jitterMs: 2, loss: 0 };
/** All nodes and their disks share the memory of one tab. */
const LOG_LIMITS = { snapshotEntries: 2000, trailingEntries: 1000 };
const PROVISION_EVERY_MS = 1000;

export interface PlaygroundHost {
  /** Resolves when every promise that can settle has settled. */
  settle: () => Promise<void>;
  /** The objects with which a real cluster starts. */
  defaults: readonly KubeObject[];
}

export async function foundPlaygroundCluster(
  { seed, nodes, hasBug }: PlaygroundScript,
  { settle, defaults }: PlaygroundHost,
): Promise<{ sim: SimCluster; target: FaultTarget }> {
  const sim = createSimCluster({
    seed,
    nodes,
    settle,
    manifests: defaults.filter(isNeededAtStart),
    mutations: hasBug ? [PLANTED_BUG] : [],
    replica: LOG_LIMITS,
  });
  for (const { config } of sim.nodes) config.times = { ...config.times, ...PLAYGROUND_TIMES };
  await sim.up();
  const names = sim.nodes.map(({ name }) => name);
  const links = new ExperimentLinks({ network: NETWORK }, seed);
  sim.network.fabric.conditions = (from, to) =>
    from !== to && names.includes(from) && names.includes(to)
      ? links.connectionDelayMs(from, to, sim.world.nowMs())
      : undefined;
  const pods = createObjectReader(sim, 'pods');
  runStoryContainers(sim, { objects: { get: (uid) => pods().get(uid) } }, []);
  provisionVolumes(sim);
  const target = createMachineFaultTarget({
    sim,
    nodes: names,
    network: sim.network.fabric,
    links,
    processOf: (name) => sim.node(name).process,
    // A script names its victims, and never a role.
    running: () => [],
    leader: () => undefined,
  });
  return { sim, target };
}

function provisionVolumes(sim: SimCluster): void {
  const client = new SimApiClient(sim, 'provisioner');
  const claims = createObjectReader(sim, 'persistentvolumeclaims');
  const volumes = createObjectReader(sim, 'persistentvolumes');
  const provision = (): void => {
    const all = [...volumes().values()];
    const pasted = all.filter(({ metadata }) => !metadata?.name?.startsWith('story-'));
    for (const claim of claims().values()) {
      const volume = buildStoryVolume(claim as PersistentVolumeClaim, pasted);
      if (volume !== undefined && !all.some(({ metadata }) => metadata?.name === volume.metadata.name))
        void client.send('POST', '/api/v1/persistentvolumes', volume, undefined, { isOfUser: true });
    }
    sim.world.after(PROVISION_EVERY_MS, provision);
  };
  provision();
}

/** Reads the objects of a core resource by uid, from the newest store. */
function createObjectReader(sim: SimCluster, resource: string): () => Map<string, KubeObject> {
  const range = { from: `/registry/core/${resource}/`, to: `/registry/core/${resource}0`, ...UNLIMITED_RANGE_READ };
  let known = { revision: 0, objects: new Map<string, KubeObject>() };
  return () => {
    const view = newestStoreView(sim.nodes);
    if (view !== undefined && view.revision !== known.revision) {
      const all = view
        .range(range)
        .items.map(({ value }) => JSON.parse(new TextDecoder().decode(value.bytes)) as KubeObject);
      known = { revision: view.revision, objects: new Map(all.map((one) => [one.metadata?.uid ?? '', one])) };
    }
    return known.objects;
  };
}
