/**
 * Computes the observation from which a ReplicaSet's machine (life.ts) decides: the Pods that are missing, surplus, or
 * to be adopted or released, and the status. Pure: the time is an argument. After kubernetes/pkg/controller/replicaset
 * and controller_utils.go, 1.36.
 */
import { controllerOf, deepEqual, findCondition, formatTime } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ReplicaSet, ReplicaSetCondition, ReplicaSetStatus } from '#src/api/objects/workloads.ts';
import { countAvailablePods, isPodActive, isPodBeingDeleted, isPodReady, isPodTerminal } from '#src/api/pod-state.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { rankPodsForDeletion } from './ranking.ts';

/**
 * The maximum number of Pods created or deleted at once. The rest follow when these are observed (Kubernetes'
 * BurstReplicas).
 */
export const REPLICA_SET_BURST_PODS_MAX = 500;

/** The API server cuts a longer `generateName`. */
const GENERATED_NAME_PREFIX_MAX = 58;

export interface PodRef {
  readonly namespace: string;
  readonly name: string;
  readonly uid: string;
}

export interface ReplicaSetObservation {
  readonly isDeleted: boolean;
  readonly missing: number;
  readonly surplus: readonly PodRef[];
  readonly adopt: readonly PodRef[];
  readonly release: readonly PodRef[];
  /** The status to write; undefined if the stored one is the same. */
  readonly status: ReplicaSetStatus | undefined;
  /** The time until a Pod becomes available by time alone (minReadySeconds). */
  readonly wakeAfterMs: number | undefined;
}

export interface ReplicaSetInput {
  replicaSet: ReplicaSet;
  /** The Pods that the ReplicaSet owns, and ownerless Pods that it selects. Any others in the list are ignored. */
  pods: readonly Pod[];
  nowMs: number;
  /** The error of the last intent, which becomes the ReplicaFailure condition. */
  failure?: { reason: 'FailedCreate' | 'FailedDelete'; message: string } | undefined;
  /**
   * Returns the active Pods of this and the other ReplicaSets of the same owner. All of them count when ranking Pods by
   * how many share a node.
   */
  related?: () => readonly Pod[];
  /** True if the object is a ReplicationController, whose status has no terminatingReplicas. */
  isController?: boolean;
}

export function planReplicaSet(input: ReplicaSetInput): ReplicaSetObservation {
  const { replicaSet, nowMs } = input;
  const matcher = labelSelectorMatcher(replicaSet.spec?.selector);
  const uid = replicaSet.metadata.uid;
  const deleting = replicaSet.metadata.deletionTimestamp !== undefined;
  const owned: Pod[] = [];
  const adopt: Pod[] = [];
  const release: Pod[] = [];
  for (const pod of input.pods) {
    const controller = controllerOf(pod);
    const selected = matcher.matches(pod.metadata.labels);
    if (controller?.uid === uid) (selected ? owned : release).push(pod);
    else if (controller === undefined && selected && isPodActive(pod) && !deleting) adopt.push(pod);
  }

  const active = [...owned.filter(isPodActive), ...adopt];
  const wanted = replicaSet.spec?.replicas ?? 1;
  const missing = deleting ? 0 : Math.max(0, wanted - active.length);
  const surplusCount = deleting ? 0 : Math.min(REPLICA_SET_BURST_PODS_MAX, Math.max(0, active.length - wanted));
  const { available, wakeAfterMs } = countAvailablePods(active, replicaSet.spec?.minReadySeconds ?? 0, nowMs);
  return {
    isDeleted: deleting,
    missing: Math.min(missing, REPLICA_SET_BURST_PODS_MAX),
    surplus:
      surplusCount === 0 ? [] : rankPodsForDeletion(active, nowMs, input.related?.()).slice(0, surplusCount).map(refOf),
    adopt: adopt.map(refOf),
    release: deleting ? [] : release.map(refOf),
    // Report a failure only while there are too few or too many Pods, since otherwise there is nothing to retry.
    status: changedStatus(missing + surplusCount > 0 ? input : { ...input, failure: undefined }, {
      active,
      available,
      owned,
    }),
    wakeAfterMs,
  };
}

function changedStatus(
  input: ReplicaSetInput,
  counted: { active: Pod[]; available: number; owned: Pod[] },
): ReplicaSetStatus | undefined {
  const { replicaSet } = input;
  const before = replicaSet.status;
  const labels = Object.entries(replicaSet.spec?.template?.metadata?.labels ?? {});
  const fullyLabeled = counted.active.filter((pod) =>
    labels.every(([key, value]) => pod.metadata.labels?.[key] === value),
  ).length;
  const terminating = counted.owned.filter((pod) => isPodBeingDeleted(pod) && !isPodTerminal(pod)).length;
  const conditions = failureConditions(input);
  const status: ReplicaSetStatus = {
    replicas: counted.active.length,
    ...countUnlessZero('fullyLabeledReplicas', fullyLabeled),
    ...countUnlessZero('readyReplicas', counted.active.filter(isPodReady).length),
    ...countUnlessZero('availableReplicas', counted.available),
    ...(input.isController === true ? {} : { terminatingReplicas: terminating }),
    ...countUnlessZero('observedGeneration', replicaSet.metadata.generation ?? 0),
    ...(conditions.length > 0 ? { conditions } : {}),
  };
  return deepEqual(before, status) ? undefined : status;
}

/** Returns `{ [key]: value }`, or {} for zero, because Kubernetes omits zero counts from a status. */
export function countUnlessZero<K extends string>(key: K, value: number): Partial<Record<K, number>> {
  return value > 0 ? ({ [key]: value } as Record<K, number>) : {};
}

function failureConditions({ replicaSet, failure, nowMs }: ReplicaSetInput): ReplicaSetCondition[] {
  const others = (replicaSet.status?.conditions ?? []).filter((condition) => condition.type !== 'ReplicaFailure');
  if (failure === undefined) return others;
  const before = findCondition(replicaSet.status?.conditions, 'ReplicaFailure');
  if (before?.reason !== failure.reason)
    return [...others, { type: 'ReplicaFailure', status: 'True', lastTransitionTime: formatTime(nowMs), ...failure }];
  // Kubernetes keeps the first message, which then names a cause that may have passed long ago.
  const isSameCause = causeIn(before.message ?? '', replicaSet) === causeIn(failure.message, replicaSet);
  return [...others, isSameCause ? before : { ...before, message: failure.message }];
}

/** Removes from an error message what differs between attempts: the Pod's name, and numbers such as ports and times. */
function causeIn(message: string, { metadata: { name = '' } }: ReplicaSet): string {
  const podName = `${RegExp.escape(`${name}-`.slice(0, GENERATED_NAME_PREFIX_MAX))}\\w*`;
  return message.replaceAll(new RegExp(`${podName}|\\d+`, 'g'), '');
}

function refOf(pod: Pod): PodRef {
  return { namespace: pod.metadata.namespace ?? '', name: pod.metadata.name ?? '', uid: pod.metadata.uid ?? '' };
}
