/**
 * Starts additional clusters, so that a crash-consistency test can try disk states in parallel, as far as the machine
 * and the application allow.
 */
import { availableParallelism } from 'node:os';
import type { SpareClusters } from '#src/lab/application/crash-states/clusters.ts';
import { CRASH_CLUSTERS_MAX } from '#src/lab/application/crash-states/spec.ts';
import { withCrashTestbed } from './testbed.ts';

const CLUSTER_BYTES = 2 * 1024 ** 3;
/** The fields by which a Pod reaches something that the clusters of a machine would share. */
const SHARED_WITH_MACHINE = /"(hostPath|hostPort|hostNetwork|hostIPC|hostPID|nfs|local|externalName)":/;

type Setup = Parameters<typeof withCrashTestbed>[0];

/** Runs `work`, and waits until the clusters that it has started are removed. */
export async function withSpareClusters<T>(setup: Setup, work: (spares: SpareClusters) => Promise<T>): Promise<T> {
  const over = new AbortController();
  const signal = AbortSignal.any([setup.signal, over.signal]);
  const lives: Promise<void>[] = [];
  const given = setup.experiment.crashStates.clusters;
  try {
    return await work({
      count: (given ?? defaultClusterCountOf(setup)) - 1,
      use(inCluster) {
        const life = withCrashTestbed({ ...setup, signal }, inCluster);
        lives.push(life);
        return life;
      },
    });
  } finally {
    over.abort();
    await Promise.allSettled(lives);
  }
}

/** Commands on this machine may use its files and ports, so two clusters with them could disturb each other. */
export function defaultClusterCountOf(
  { experiment, variant }: Pick<Setup, 'experiment' | 'variant'>,
  { cores = availableParallelism(), freeBytes = process.availableMemory() } = {},
): number {
  const { install, client, crashStates, nodes } = experiment;
  const runsHere = install !== undefined || (client.image ?? crashStates.container) === undefined;
  if (runsHere || SHARED_WITH_MACHINE.test(JSON.stringify(variant.manifests))) return 1;
  return Math.min(CRASH_CLUSTERS_MAX, cores, 1 + Math.floor(freeBytes / (nodes * CLUSTER_BYTES)));
}
