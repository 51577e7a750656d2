/**
 * Deletes Pods that no other controller would: Pods of deleted nodes, terminating Pods that were never scheduled, and
 * the oldest terminated Pods beyond the limit. After kubernetes/pkg/controller/podgc, 1.36.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { NODES } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { Write } from '#src/client/client.ts';
import type { ControllerContext } from './context.ts';
import { type ControlLoop, createSweepLoop } from './control-loop.ts';
import { findStoredObject } from './find-stored.ts';
import { BY_NODE_NAME_INDEX } from './informers.ts';
import { failAndDeletePods } from './pod-writes.ts';

/** The maximum number of Pods of each category that one sweep deletes. */
const PODS_PER_SWEEP = 500;
/** The wait before the Pods of a deleted Node are deleted, since the node may return (Kubernetes' quarantine). */
export const ORPHAN_POD_QUARANTINE_MS = 40_000;

export function collectGarbagePods(context: ControllerContext): ControlLoop {
  const { informers, client, clock, config } = context;
  const missingSinceMs = new Map<string, number>();
  /** A timer for each deleted Node. The node's Pods are deleted when it fires. */
  const timers = new Map<string, Timer>();
  let leading: number | undefined;
  informers.nodes.onChange((type, { metadata }) => {
    const { name = '' } = metadata;
    timers.get(name)?.cancel();
    timers.delete(name);
    if (type !== 'DELETED') {
      missingSinceMs.delete(name);
      return;
    }
    missingSinceMs.set(name, clock.monotonicMs());
    if (leading === undefined) return;
    const timer = clock.after(ORPHAN_POD_QUARANTINE_MS, () => void forsake(name));
    timers.set(name, timer);
    void forsakeIfUnheard(name, timer);
  });

  /**
   * Deletes the Pods of a deleted Node at once if the node is unreachable. Such a node is gone permanently, whereas a
   * reachable node would recreate its Node object.
   */
  async function forsakeIfUnheard(name: string, timer: Timer): Promise<void> {
    // If reachability cannot be determined, wait for the full quarantine.
    const isHeard = await Promise.resolve(config.isHeard?.(name) ?? true).catch(() => true);
    if (isHeard || timers.get(name) !== timer) return;
    timer.cancel();
    await forsake(name);
  }

  async function forsake(name: string): Promise<void> {
    timers.delete(name);
    const term = leading;
    if (term === undefined) return;
    try {
      if ((await findStoredObject(client, NODES, { name })) !== undefined) return;
      await removeOrphans(informers.pods.byIndex(BY_NODE_NAME_INDEX, name).slice(0, PODS_PER_SWEEP), term);
    } catch (error) {
      context.log.scope('sweeps').info('failed to delete the Pods of a deleted node; retrying later', {
        node: name,
        error: errorMessageOf(error),
      });
    }
  }

  const writer =
    (term: number) =>
    async (writes: readonly Write[]): Promise<void> => {
      if (writes.length > 0) await client.batch([...writes], { term });
    };

  async function removeOrphans(pods: readonly Pod[], term: number): Promise<void> {
    const why = { reason: 'DeletionByPodGC', message: 'PodGC: node no longer exists', nowMs: clock.wallMs() };
    await failAndDeletePods(pods, writer(term), why);
  }

  /** Returns the nodes that still have Pods and have been missing for the whole quarantine. */
  const goneNodes = (): string[] => {
    const names = new Set(informers.pods.list().map((pod) => pod.spec?.nodeName ?? ''));
    names.delete('');
    for (const name of missingSinceMs.keys()) if (!names.has(name)) missingSinceMs.delete(name);
    return [...names].filter((name) => {
      if (informers.nodes.get(undefined, name) !== undefined) {
        missingSinceMs.delete(name);
        return false;
      }
      const sinceMs = missingSinceMs.get(name) ?? clock.monotonicMs();
      missingSinceMs.set(name, sinceMs);
      return clock.monotonicMs() - sinceMs >= ORPHAN_POD_QUARANTINE_MS;
    });
  };
  const orphaned = async (): Promise<Pod[]> => {
    const pods: Pod[] = [];
    for (const name of goneNodes()) {
      if (pods.length >= PODS_PER_SWEEP) break;
      if ((await findStoredObject(client, NODES, { name })) === undefined)
        pods.push(...informers.pods.byIndex(BY_NODE_NAME_INDEX, name));
    }
    return pods;
  };
  const endsNowhere = (): Pod[] =>
    informers.pods.byIndex(BY_NODE_NAME_INDEX, '').filter(({ metadata }) => metadata.deletionTimestamp !== undefined);
  const endedLongAgo = (): Pod[] => {
    const ended = informers.pods.list().filter(isPodTerminal);
    const surplus = ended.length - config.endedPodsMax;
    return surplus <= 0 ? [] : ended.toSorted(byAge).slice(0, surplus);
  };

  const sweeps = createSweepLoop(context, 'pods', async (term) => {
    await removeOrphans((await orphaned()).slice(0, PODS_PER_SWEEP), term);
    await failAndDeletePods([...endsNowhere(), ...endedLongAgo()].slice(0, PODS_PER_SWEEP), writer(term));
  });
  return {
    start(term) {
      leading = term;
      sweeps.start(term);
    },
    stop() {
      leading = undefined;
      for (const timer of timers.values()) timer.cancel();
      timers.clear();
      sweeps.stop();
    },
  };
}

function byAge(a: Pod, b: Pod): number {
  return (a.metadata.creationTimestamp ?? '') < (b.metadata.creationTimestamp ?? '') ? -1 : 1;
}
