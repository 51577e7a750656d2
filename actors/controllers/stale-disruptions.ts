/**
 * Resets the DisruptionTarget condition of a Pod that was marked but never deleted. Otherwise a later failure of the
 * Pod would count as a disruption. After pkg/controller/disruption (stalePodDisruption), 1.36.
 */
import { findCondition, formatTime, withCondition } from '#src/api/object.ts';
import type { Pod, PodCondition } from '#src/api/objects/pod.ts';
import { isPodBeingDeleted, isPodTerminal } from '#src/api/pod-state.ts';
import { PODS, splitObjectKey } from '#src/api/resources.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import type { ControllerContext } from './context.ts';
import { type ControlLoop, createKeyedLoop } from './control-loop.ts';

/**
 * The age at which a DisruptionTarget condition is stale. The component that sets it normally deletes the Pod right
 * afterwards.
 */
export const DISRUPTION_STALE_AFTER_MS = 120_000;
/** The reason used by kubelet evictions. It never goes stale, because such a Pod may take any time to terminate. */
const BY_KUBELET = 'TerminationByKubelet';

export function resetStaleDisruptions(context: ControllerContext): ControlLoop {
  const { informers, clock, write } = context;
  /**
   * Returns the time until the Pod's DisruptionTarget condition is stale; undefined if the Pod has none or is really
   * being disrupted.
   */
  const staleInMs = (pod: Pod): number | undefined => {
    const condition = findCondition(pod.status?.conditions, 'DisruptionTarget');
    if (condition?.status !== 'True' || condition.reason === BY_KUBELET || isPodBeingDeleted(pod) || isPodTerminal(pod))
      return undefined;
    return (Date.parse(condition.lastTransitionTime ?? '') || 0) + DISRUPTION_STALE_AFTER_MS - clock.wallMs();
  };
  const loop = createKeyedLoop(context, {
    name: 'stale-disruptions',
    *keys() {
      for (const pod of informers.pods.list()) if (staleInMs(pod) !== undefined) yield objectCacheKey(pod);
    },
    async handle(key, term) {
      const pod = informers.pods.get(...splitObjectKey(key));
      const leftMs = pod && staleInMs(pod);
      if (pod === undefined || leftMs === undefined) return;
      if (leftMs > 0) {
        loop.enqueueAfter(key, leftMs);
        return;
      }
      const condition: PodCondition = { type: 'DisruptionTarget', status: 'False' };
      const conditions = withCondition(pod.status?.conditions, condition, formatTime(clock.wallMs()));
      // Use an update, which is conditional on the resourceVersion, because the Pod may be deleted at this moment.
      const object: Pod = { ...pod, status: { ...pod.status, conditions } };
      await write(term, { verb: 'update', resource: PODS, subresource: 'status', object });
    },
  });
  informers.pods.onChange((type, pod) => {
    if (type !== 'DELETED' && staleInMs(pod) !== undefined) loop.enqueue(objectCacheKey(pod));
  });
  return loop;
}
