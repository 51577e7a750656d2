/**
 * Plans a StatefulSet: the Pods to create or delete, in order, and its status. Pure.
 * After kubernetes/pkg/controller/statefulset (stateful_set_control.go), 1.36.
 * Read next: identity.ts, ../revisions.ts (the history of its template).
 */
import { controllerOf, deepEqual } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ControllerRevision, StatefulSet, StatefulSetStatus } from '#src/api/objects/workloads.ts';
import { countAvailablePods, isPodReady } from '#src/api/pod-state.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { REVISION_HASH_LABEL } from '#src/api/well-known.ts';
import type { PlannedEvent, ReconcilePlanContext } from '../plan.ts';
import { planControllerRevisions, surplusControllerRevisions } from '../revisions.ts';
import type { StatefulSetInput, StatefulSetPlan } from './facts.ts';
import { claimHasOtherController, podOrdinalOf, statefulClaimNames, statefulSetAsOwner } from './identity.ts';
import { type StatefulPodState, statefulPodStateOf } from './life.ts';
import { nextStatefulSetSteps } from './steps.ts';

export function planStatefulSet(facts: StatefulSetInput, now: ReconcilePlanContext): StatefulSetPlan {
  const plan = planSteps(facts, now);
  const isDeleting = facts.set.metadata.deletionTimestamp !== undefined;
  return isDeleting ? { ...plan, state: 'ending' } : plan;
}

function planSteps(facts: StatefulSetInput, { nowMs }: ReconcilePlanContext): StatefulSetPlan {
  const { set, claimOf } = facts;
  const isDeleting = set.metadata.deletionTimestamp !== undefined;
  const { owned, adopt, disown } = claimsOf(set, facts.pods);
  if (adopt.length + disown.length > 0) return { state: 'claiming', intents: [{ kind: 'claimPods', adopt, disown }] };
  const { revisions, isTaken } = facts;
  const recorded = planControllerRevisions({
    owner: statefulSetAsOwner(set),
    revisions,
    isTaken,
    hashLabel: 'controller.kubernetes.io/hash',
  });
  const { history, newest, collisionCount } = recorded;
  if (recorded.intents.length > 0) return { state: 'recording', intents: recorded.intents };
  if (newest === undefined) {
    // Another object has the revision's name, so store the new collisionCount before trying the next name.
    const status = { ...(set.status ?? { replicas: 0 }), collisionCount };
    return isDeleting ? { state: 'ending', intents: [] } : { state: 'recording', intents: [], status };
  }
  const current = history.find(({ metadata }) => metadata.name === set.status?.currentRevision) ?? newest;
  const { next, wakeAfterMs } = statusOf(set, { owned, current, newest, nowMs });
  // Write the status first, because it is the only record of which template the Pods with lower ordinals have.
  if (!deepEqual(essence(set.status), essence(next))) return { state: 'recording', intents: [], status: next };
  const rest = {
    status: deepEqual(set.status, next) ? undefined : next,
    wakeAfterMs,
    parts: ordinalStatesOf(set, owned),
    notes: conflictsOf(facts, owned),
  };
  if (isDeleting) return { ...rest, state: 'ending', intents: [] };
  const steps = nextStatefulSetSteps({ set, pods: owned, current, newest, claimOf, nowMs });
  if (steps.intents.length > 0 || steps.waitsFor !== undefined) return { ...rest, ...steps };
  const live = new Set([current, newest].map(({ metadata }) => metadata.name));
  for (const { metadata } of owned) live.add(metadata.labels?.[REVISION_HASH_LABEL]);
  const old = surplusControllerRevisions(
    history,
    ({ metadata }) => live.has(metadata.name),
    set.spec?.revisionHistoryLimit,
  );
  return { ...rest, state: 'idle', intents: old.length > 0 ? [{ kind: 'deleteRevisions', revisions: old }] : [] };
}

/** Returns warnings about claims that the retention policy should delete but cannot. */
function conflictsOf({ set, claimOf }: StatefulSetInput, pods: readonly Pod[]): PlannedEvent[] {
  const { whenDeleted, whenScaled } = set.spec?.persistentVolumeClaimRetentionPolicy ?? {};
  if (whenDeleted !== 'Delete' && whenScaled !== 'Delete') return [];
  return pods.flatMap((pod) =>
    statefulClaimNames(set, podOrdinalOf(set, pod) ?? -1).flatMap((name): PlannedEvent[] => {
      const claim = claimOf(name);
      if (claim === undefined || !claimHasOtherController(set, claim, pod)) return [];
      const message = `PersistentVolumeClaim ${name} has another controller, so the retention policy is ignored for it`;
      return [{ type: 'Warning', reason: 'ConflictingController', message }];
    }),
  );
}

function ordinalStatesOf(set: StatefulSet, pods: readonly Pod[]): ReadonlyMap<number, StatefulPodState> {
  const states = new Map<number, StatefulPodState>();
  for (const pod of pods) {
    const ordinal = podOrdinalOf(set, pod);
    if (ordinal !== undefined) states.set(ordinal, statefulPodStateOf(pod));
  }
  return states;
}

function claimsOf(set: StatefulSet, pods: readonly Pod[]): { owned: Pod[]; adopt: Pod[]; disown: Pod[] } {
  const matcher = labelSelectorMatcher(set.spec?.selector);
  const isDeleting = set.metadata.deletionTimestamp !== undefined;
  const claims = { owned: [] as Pod[], adopt: [] as Pod[], disown: [] as Pod[] };
  for (const pod of pods) {
    const controller = controllerOf(pod);
    const isMember = podOrdinalOf(set, pod) !== undefined && matcher.matches(pod.metadata.labels);
    if (controller?.uid === set.metadata.uid) (isMember || isDeleting ? claims.owned : claims.disown).push(pod);
    else if (controller === undefined && isMember && !isDeleting && pod.metadata.deletionTimestamp === undefined)
      claims.adopt.push(pod);
  }
  return claims;
}

/**
 * Returns the part of the StatefulSet's status that must be stored before any Pods are created or deleted based on it.
 */
function essence(status: StatefulSetStatus | undefined): unknown {
  return [status?.currentRevision, status?.updateRevision, status?.collisionCount];
}

function statusOf(
  set: StatefulSet,
  seen: { owned: readonly Pod[]; current: ControllerRevision; newest: ControllerRevision; nowMs: number },
): { next: StatefulSetStatus; wakeAfterMs: number | undefined } {
  const { owned, newest, nowMs } = seen;
  const updateRevision = newest.metadata.name ?? '';
  let currentRevision = seen.current.metadata.name ?? '';
  const lasting = owned.filter(({ metadata }) => metadata.deletionTimestamp === undefined);
  const countOf = (revision: string): number =>
    lasting.filter(({ metadata }) => metadata.labels?.[REVISION_HASH_LABEL] === revision).length;
  const running = owned.filter(({ status }) => status?.phase === 'Running');
  const ready = running.filter(isPodReady).length;
  const { available, wakeAfterMs } = countAvailablePods(running, set.spec?.minReadySeconds ?? 0, nowMs);
  const updated = countOf(updateRevision);
  const wanted = set.spec?.replicas ?? 1;
  const isRolling = set.spec?.updateStrategy?.type !== 'OnDelete';
  if (isRolling && [updated, ready, owned.length].every((count) => count === wanted)) currentRevision = updateRevision;
  const current = countOf(currentRevision);
  const conditions = set.status?.conditions;
  const next: StatefulSetStatus = {
    observedGeneration: set.metadata.generation ?? 0,
    replicas: owned.length,
    ...(ready > 0 ? { readyReplicas: ready } : {}),
    ...(current > 0 ? { currentReplicas: current } : {}),
    ...(updated > 0 ? { updatedReplicas: updated } : {}),
    currentRevision,
    updateRevision,
    // collisionCount is always set, unlike in a Deployment's status.
    collisionCount: set.status?.collisionCount ?? 0,
    ...(conditions === undefined ? {} : { conditions }),
    availableReplicas: available,
  };
  return { next, wakeAfterMs };
}
