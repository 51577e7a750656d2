/** Explains why a Pod does not run, from one recorded state of a simulated or real cluster. Pure. */
import { findCondition, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { describeMissingPodSource } from '#src/api/pod-sources.ts';
import { isLive, isServingPod } from '#src/search/model-checker/guarantees.ts';
import { keyOfStoryObject } from '#src/search/model-checker/kind-facts.ts';

/** `objects` are keyed by `keyOfStoryObject`. They have only the story's own Secrets, so the kubelet's word comes first. */
export function whyRecordedPodWaits(pod: Pod, objects: ReadonlyMap<string, KubeObject>): string | undefined {
  if (!isLive(pod) || isServingPod(pod)) return undefined;
  const { status: { conditions, initContainerStatuses = [], containerStatuses = [], phase } = {}, ...unstarted } = pod;
  if (pod.spec?.nodeName === undefined)
    return findCondition(conditions, 'PodScheduled')?.message ?? `there is no scheduler ${pod.spec?.schedulerName}`;
  const waiting = [...initContainerStatuses, ...containerStatuses].find(({ state }) => state?.waiting?.message)?.state
    ?.waiting;
  if (waiting !== undefined) return `${waiting.reason}: ${waiting.message}`;
  const find = (kind: string, name = '') =>
    objects.get(keyOfStoryObject({ kind, metadata: { ...pod.metadata, name } }));
  const missing = phase === 'Pending' ? describeMissingPodSource(unstarted, find) : undefined;
  return (
    missing ??
    findCondition(conditions, 'Ready')?.message ??
    `the kubelet of ${pod.spec.nodeName} does not report on it`
  );
}
