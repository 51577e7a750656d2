/**
 * Plans a StatefulSet: Pods to make or to end, in their order, and its status. Pure.
 * After kubernetes/pkg/controller/statefulset (stateful_set_control.go), 1.36.
 * Read next: identity.ts, ../revisions.ts (the history of its template).
 */
import { controllerOf, deepEqual, type OwnerReference } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ControllerRevision, StatefulSet, StatefulSetStatus } from '#src/api/objects/workloads.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import type { Note, Now, Plan } from '../plan.ts';
import { availability, isReady, hasEnded, isAvailable as isAvailableFor, isEnding } from '#src/api/pod-state.ts';
import { REVISION_HASH_LABEL } from '#src/api/well-known.ts';
import { BURST_PODS } from '../replicaset/plan.ts';
import { planRevisions, surplusRevisions, templateOf, type RevisionIntent, type RevisionsInput } from '../revisions.ts';
import {
  ordinalOf,
  ownerOf,
  claimNames,
  claimOwners,
  claimsAt,
  hasOtherController,
  identityLabels,
  isLeaving,
  podAt,
} from './identity.ts';
import { ordinalStateOf, type OrdinalState, type StatefulSetState } from './life.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { resolvePercent } from '#src/api/disruptions.ts';

export function planStatefulSet(facts: StatefulSetFacts, now: Now): StatefulSetPlan {
  const plan = planSteps(facts, now);
  const isDeleting = facts.set.metadata.deletionTimestamp !== undefined;
  return isDeleting ? { ...plan, state: 'ending' } : plan;
}

function planSteps(facts: StatefulSetFacts, { nowMs }: Now): StatefulSetPlan {
  const { set, claimOf } = facts;
  const isDeleting = set.metadata.deletionTimestamp !== undefined;
  const { owned, adopt, disown } = claimsOf(set, facts.pods);
  if (adopt.length + disown.length > 0) return { state: 'claiming', intents: [{ kind: 'claimPods', adopt, disown }] };
  const { revisions, isTaken } = facts;
  const recorded = planRevisions({
    owner: ownerOf(set),
    revisions,
    isTaken,
    hashLabel: 'controller.kubernetes.io/hash',
  });
  const { history, newest, collisionCount } = recorded;
  if (recorded.intents.length > 0) return { state: 'recording', intents: recorded.intents };
  if (newest === undefined) {
    // Another object has the revision's name: the collision is stored before the next name is tried.
    const status = { ...(set.status ?? { replicas: 0 }), collisionCount };
    return isDeleting ? { state: 'ending', intents: [] } : { state: 'recording', intents: [], status };
  }
  const current = history.find(({ metadata }) => metadata.name === set.status?.currentRevision) ?? newest;
  const { next, wakeAfterMs } = statusOf(set, { owned, current, newest, nowMs });
  // The status alone tells which template the lower ordinals have, so it is stored first.
  if (!deepEqual(essence(set.status), essence(next))) return { state: 'recording', intents: [], status: next };
  const rest = {
    status: deepEqual(set.status, next) ? undefined : next,
    wakeAfterMs,
    parts: ordinalStatesOf(set, owned),
    notes: conflictsOf(facts, owned),
  };
  if (isDeleting) return { ...rest, state: 'ending', intents: [] };
  const steps = nextSteps({ set, pods: owned, current, newest, claimOf, nowMs });
  if (steps.intents.length > 0 || steps.waitsFor !== undefined) return { ...rest, ...steps };
  const live = new Set([current, newest].map(({ metadata }) => metadata.name));
  for (const { metadata } of owned) live.add(metadata.labels?.[REVISION_HASH_LABEL]);
  const old = surplusRevisions(history, ({ metadata }) => live.has(metadata.name), set.spec?.revisionHistoryLimit);
  return { ...rest, state: 'idle', intents: old.length > 0 ? [{ kind: 'deleteRevisions', revisions: old }] : [] };
}

/** Warnings about claims that the retention policy should delete, and cannot. */
function conflictsOf({ set, claimOf }: StatefulSetFacts, pods: readonly Pod[]): Note[] {
  const { whenDeleted, whenScaled } = set.spec?.persistentVolumeClaimRetentionPolicy ?? {};
  if (whenDeleted !== 'Delete' && whenScaled !== 'Delete') return [];
  return pods.flatMap((pod) =>
    claimNames(set, ordinalOf(set, pod) ?? -1).flatMap((name): Note[] => {
      const claim = claimOf(name);
      if (claim === undefined || !hasOtherController(set, claim, pod)) return [];
      const message = `PersistentVolumeClaim ${name} has another controller, so the retention policy is ignored for it`;
      return [{ type: 'Warning', reason: 'ConflictingController', message }];
    }),
  );
}

function ordinalStatesOf(set: StatefulSet, pods: readonly Pod[]): ReadonlyMap<number, OrdinalState> {
  const states = new Map<number, OrdinalState>();
  for (const pod of pods) {
    const ordinal = ordinalOf(set, pod);
    if (ordinal !== undefined) states.set(ordinal, ordinalStateOf(pod));
  }
  return states;
}

function claimsOf(set: StatefulSet, pods: readonly Pod[]): { owned: Pod[]; adopt: Pod[]; disown: Pod[] } {
  const matcher = labelSelectorMatcher(set.spec?.selector);
  const isDeleting = set.metadata.deletionTimestamp !== undefined;
  const claims = { owned: [] as Pod[], adopt: [] as Pod[], disown: [] as Pod[] };
  for (const pod of pods) {
    const controller = controllerOf(pod);
    const isMember = ordinalOf(set, pod) !== undefined && matcher.matches(pod.metadata.labels);
    if (controller?.uid === set.metadata.uid) (isMember || isDeleting ? claims.owned : claims.disown).push(pod);
    else if (controller === undefined && isMember && !isDeleting && pod.metadata.deletionTimestamp === undefined)
      claims.adopt.push(pod);
  }
  return claims;
}

/** The part of the status that must be stored before Pods are made or deleted because of it. */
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
  const ready = running.filter(isReady).length;
  const { available, wakeAfterMs } = availability(running, set.spec?.minReadySeconds ?? 0, nowMs);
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
    // Always there, unlike that of a Deployment.
    collisionCount: set.status?.collisionCount ?? 0,
    ...(conditions === undefined ? {} : { conditions }),
    availableReplicas: available,
  };
  return { next, wakeAfterMs };
}

// The facts that a StatefulSet's plan is made from, and the steps that it may contain.

export interface StatefulSetFacts extends Pick<RevisionsInput, 'revisions' | 'isTaken'> {
  readonly set: StatefulSet;
  /** Owned by it, or without an owner in its namespace. */
  readonly pods: readonly Pod[];
  /** Finds a claim of the namespace by its name. */
  readonly claimOf: (name: string) => PersistentVolumeClaim | undefined;
}

/** A new Pod, and those of its claims that there are not yet. */
export interface NewPod {
  readonly pod: Pod;
  readonly claims: readonly PersistentVolumeClaim[];
}

export type StatefulSetIntent =
  | RevisionIntent
  | { readonly kind: 'claimPods'; readonly adopt: readonly Pod[]; readonly disown: readonly Pod[] }
  | { readonly kind: 'createPods'; readonly pods: readonly NewPod[] }
  /** `ended`: they finished, and are made again. */
  | { readonly kind: 'deletePods'; readonly pods: readonly Pod[]; readonly ended: boolean }
  | { readonly kind: 'labelPods'; readonly pods: readonly { pod: Pod; labels: Record<string, string> }[] }
  | { readonly kind: 'createClaims'; readonly missing: readonly { pod: Pod; claim: PersistentVolumeClaim }[] }
  | {
      readonly kind: 'ownClaims';
      readonly claims: readonly { claim: PersistentVolumeClaim; ownerReferences: readonly OwnerReference[] }[];
    };

export interface StatefulSetPlan extends Plan<StatefulSetIntent, StatefulSetState> {
  /** Completes "waits for …". */
  readonly waitsFor?: string | undefined;
}

export interface Scene extends Pick<StatefulSetFacts, 'set' | 'pods' | 'claimOf'> {
  readonly current: ControllerRevision;
  readonly newest: ControllerRevision;
  readonly nowMs: number;
}

type Steps = Pick<StatefulSetPlan, 'state' | 'intents' | 'waitsFor'>;

const IDLE: Steps = { state: 'idle', intents: [] };

/** The Pods by ordinal; `kept` are those within the wanted range. */
interface Ranks {
  first: number;
  end: number;
  kept: ReadonlyMap<number, Pod>;
  /** The highest first. */
  surplus: readonly Pod[];
}

/**
 * Chooses the Pods of a StatefulSet that come and go next: missing Pods from the lowest ordinal, then surplus Pods from the
 * highest, then Pods of an older template. With OrderedReady it is one Pod at a time, and only while all Pods before it are
 * available.
 */
function nextSteps(scene: Scene): Steps {
  const ranks = ranksOf(scene);
  const mending = mend(scene, ranks);
  if (mending.length > 0) return { state: 'scaling', intents: mending };
  const steps = fill(scene, ranks);
  if (steps !== IDLE) return steps;
  const fewer = shrink(scene, ranks);
  return fewer === IDLE ? update(scene, ranks) : fewer;
}

function ranksOf({ set, pods }: Scene): Ranks {
  const first = set.spec?.ordinals?.start ?? 0;
  const end = first + (set.spec?.replicas ?? 1);
  const kept = new Map<number, Pod>();
  const surplus: { ordinal: number; pod: Pod }[] = [];
  for (const pod of pods) {
    const ordinal = ordinalOf(set, pod) ?? -1;
    if (ordinal >= first && ordinal < end) kept.set(ordinal, pod);
    else surplus.push({ ordinal, pod });
  }
  surplus.sort((a, b) => b.ordinal - a.ordinal);
  return { first, end, kept, surplus: surplus.map(({ pod }) => pod) };
}

/** Labels and claims as they should be, for the Pods that there are. */
function mend({ set, pods, claimOf }: Scene, { kept }: Ranks): StatefulSetIntent[] {
  const labelled: { pod: Pod; labels: Record<string, string> }[] = [];
  const owners: Extract<StatefulSetIntent, { kind: 'ownClaims' }>['claims'][number][] = [];
  const missing: Extract<StatefulSetIntent, { kind: 'createClaims' }>['missing'][number][] = [];
  for (const pod of pods) {
    const ordinal = ordinalOf(set, pod);
    if (ordinal === undefined) continue;
    const isSurplus = kept.get(ordinal) !== pod;
    const isStaying = !isSurplus && !isEnding(pod);
    const labels = identityLabels(set, ordinal);
    if (isStaying && Object.entries(labels).some(([key, value]) => pod.metadata.labels?.[key] !== value))
      labelled.push({ pod, labels });
    let lacksClaim = false;
    for (const name of claimNames(set, ordinal)) {
      const claim = claimOf(name);
      if (claim === undefined) {
        lacksClaim = true;
        continue;
      }
      // A surplus Pod that ends takes its claim along, even if its ordinal is wanted again by now.
      const isItsOwn = claim.metadata.ownerReferences?.some(({ uid }) => uid === pod.metadata.uid) === true;
      const ownerReferences = claimOwners(set, claim, { pod, isSurplus: isSurplus || (isEnding(pod) && isItsOwn) });
      if (ownerReferences !== undefined) owners.push({ claim, ownerReferences });
    }
    if (!lacksClaim || !isStaying || pod.status?.phase !== 'Pending') continue;
    for (const claim of claimsAt(set, ordinal))
      if (claimOf(claim.metadata.name ?? '') === undefined) missing.push({ pod, claim });
  }
  return [
    ...(labelled.length > 0 ? [{ kind: 'labelPods' as const, pods: labelled }] : []),
    ...(owners.length > 0 ? [{ kind: 'ownClaims' as const, claims: owners }] : []),
    ...(missing.length > 0 ? [{ kind: 'createClaims' as const, missing }] : []),
  ];
}

function fill(scene: Scene, { first, end, kept }: Ranks): Steps {
  const isOrdered = scene.set.spec?.podManagementPolicy !== 'Parallel';
  const made: NewPod[] = [];
  const ended: Pod[] = [];
  let waitsFor: string | undefined;
  for (let ordinal = first; ordinal < end && made.length < BURST_PODS; ordinal += 1) {
    const pod = kept.get(ordinal);
    if (pod === undefined) {
      const one = newPod(scene, ordinal);
      if (typeof one === 'string') waitsFor = one;
      else made.push(one);
    } else if (hasEnded(pod)) {
      if (isEnding(pod)) waitsFor = `${pod.metadata.name ?? ''} to be gone`;
      else ended.push(pod);
    } else if (!isOrdered || isAvailable(scene, pod)) continue;
    else waitsFor = `${pod.metadata.name ?? ''} to be ${isEnding(pod) ? 'gone' : healthOf(scene, pod)}`;
    if (isOrdered) break;
  }
  const intents: StatefulSetIntent[] = [
    ...(ended.length > 0 ? [{ kind: 'deletePods' as const, pods: ended, ended: true }] : []),
    ...(made.length > 0 ? [{ kind: 'createPods' as const, pods: made }] : []),
  ];
  if (intents.length > 0) return { state: 'scaling', intents };
  return waitsFor === undefined ? IDLE : { state: 'waiting', intents, waitsFor };
}

/** As in Kubernetes, a Pod of a bad template is not replaced by a better one until someone deletes it. */
function healthOf({ newest }: Scene, { metadata }: Pod): string {
  const isOld = metadata.labels?.[REVISION_HASH_LABEL] !== newest.metadata.name;
  return isOld ? 'available, or deleted by you: its template is not the newest' : 'available';
}

/** A text that says what has to happen before the Pod can be made. */
function newPod(scene: Scene, ordinal: number): NewPod | string {
  const { set, claimOf, current, newest } = scene;
  const revision = isBeforeRollout(scene, ordinal) ? current : newest;
  const pod = podAt(set, ordinal, { template: templateOf(revision), revision: revision.metadata.name ?? '' });
  const claims = claimsAt(set, ordinal);
  for (const { metadata } of claims) {
    const claim = claimOf(metadata.name ?? '');
    if (claim !== undefined && isLeaving(claim, pod.metadata.name ?? ''))
      return `claim ${metadata.name ?? ''} to be gone`;
  }
  return { pod, claims: claims.filter(({ metadata }) => claimOf(metadata.name ?? '') === undefined) };
}

/**
 * Whether a missing Pod comes back with the template from before the rollout. With a partition that alone decides. Without one the
 * rollout has come down to the Pods that still have the old template, and a stuck rollout must not spread to a Pod that is lost.
 */
function isBeforeRollout(scene: Scene, ordinal: number): boolean {
  const { set, pods, current, newest } = scene;
  const { updateStrategy, ordinals } = set.spec ?? {};
  const first = ordinals?.start ?? 0;
  if (updateStrategy?.type === 'OnDelete' || current === newest) return false;
  if (updateStrategy?.rollingUpdate !== undefined)
    return ordinal < first + (updateStrategy.rollingUpdate.partition ?? 0);
  const has = (pod: Pod, { metadata }: ControllerRevision): boolean =>
    pod.metadata.labels?.[REVISION_HASH_LABEL] === metadata.name;
  const above = pods.filter((pod) => (ordinalOf(set, pod) ?? -1) > ordinal);
  if (pods.some((pod) => (ordinalOf(set, pod) ?? Infinity) < ordinal && has(pod, newest))) return false;
  // In parallel a Pod that is not ready is replaced out of turn, as long as the new template works.
  const isOrdered = set.spec?.podManagementPolicy !== 'Parallel';
  return above.some((pod) => (has(pod, newest) ? !isAvailable(scene, pod) : isOrdered && has(pod, current)));
}

function shrink(scene: Scene, { surplus }: Ranks): Steps {
  const [highest] = surplus;
  if (highest === undefined) return IDLE;
  if (scene.set.spec?.podManagementPolicy === 'Parallel') {
    const pods = surplus.filter((pod) => !isEnding(pod)).slice(0, BURST_PODS);
    return pods.length > 0 ? { state: 'scaling', intents: [{ kind: 'deletePods', pods, ended: false }] } : IDLE;
  }
  const wait = (pod: Pod, until: string): Steps => ({
    state: 'waiting',
    intents: [],
    waitsFor: `${pod.metadata.name ?? ''} to be ${until}`,
  });
  if (isEnding(highest)) return wait(highest, 'gone');
  // The Pods before it must become healthy first, unless it is the only unhealthy one.
  const lowestUnavailable = surplus.findLast((pod) => !isAvailable(scene, pod));
  if (!isAvailable(scene, highest) && lowestUnavailable !== undefined && lowestUnavailable !== highest)
    return wait(lowestUnavailable, 'available');
  return { state: 'scaling', intents: [{ kind: 'deletePods', pods: [highest], ended: false }] };
}

/**
 * Updates Pods from the highest ordinal down to the partition. Pods that are not ready anyway do not count as a loss, but they too wait
 * until the Pods that were replaced before them are available: the new template may be worse.
 */
function update(scene: Scene, { first, end, kept }: Ranks): Steps {
  const { updateStrategy, replicas = 1 } = scene.set.spec ?? {};
  if (updateStrategy?.type === 'OnDelete') return IDLE;
  const { partition = 0, maxUnavailable = 1 } = updateStrategy?.rollingUpdate ?? {};
  const most = Math.max(1, resolvePercent(maxUnavailable, replicas, 'down') ?? 1);
  const unavailable = [...kept.values()].filter((pod) => !isAvailable(scene, pod));
  let lost = unavailable.length;
  const isUpdated = ({ metadata }: Pod) => metadata.labels?.[REVISION_HASH_LABEL] === scene.newest.metadata.name;
  const underWay = unavailable.filter((pod) => isUpdated(pod) || isEnding(pod)).length;
  const pods: Pod[] = [];
  let isBehind = false;
  for (let ordinal = end - 1; ordinal >= first + partition; ordinal -= 1) {
    const pod = kept.get(ordinal);
    // All Pods are there, or `fill` waits for a claim.
    if (pod === undefined) break;
    if (isUpdated(pod)) continue;
    isBehind = true;
    if (isEnding(pod)) continue;
    if (isRunningAndReady(pod)) {
      if (lost >= most) continue;
      lost += 1;
    } else if (underWay + pods.length >= most || isBeforeRollout(scene, ordinal)) continue;
    pods.push(pod);
  }
  if (pods.length > 0) return { state: 'updating', intents: [{ kind: 'deletePods', pods, ended: false }] };
  if (!isBehind) return IDLE;
  const names = unavailable.map(({ metadata }) => metadata.name ?? '').slice(0, 3);
  return { state: 'updating', intents: [], waitsFor: `${names.join(', ')} to be available` };
}

function isRunningAndReady(pod: Pod): boolean {
  return pod.status?.phase === 'Running' && isReady(pod);
}

function isAvailable({ set, nowMs }: Scene, pod: Pod): boolean {
  return !isEnding(pod) && isRunningAndReady(pod) && isAvailableFor(pod, set.spec?.minReadySeconds, nowMs);
}
