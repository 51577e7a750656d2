/**
 * Plans a cluster's work for the placements that include it: the copies to write and delete, and the status to report
 * about them. Pure.
 */
import { isPropagationSuspended } from '#src/api/policy-selection.ts';
import { propagatedCopyEditsOf } from '#src/api/copy-changes.ts';
import { localClusterView, buildRunNoPodsSpecPatch } from '#src/api/local-share.ts';
import { formatTime, type KubeObject } from '#src/api/object.ts';
import {
  FEDERATION_LOCAL_SHARE_ANNOTATION,
  OWNER_CLUSTER_LABEL,
  PROPAGATED_EDITS_ANNOTATION,
} from '#src/api/well-known.ts';
import { isKontikiError } from '#src/base/errors.ts';
import type { ClusterAuthorId } from '#src/federation/identities.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import { propagatedCopyHealth } from '../placement/health.ts';
import type { PlacementCluster } from '../placement/member.ts';
import type { PropagatedCopyRejection } from './acceptance.ts';
import {
  buildCopyForCluster,
  isPlacedInCluster,
  KEEP_PROPAGATED_COPY_ANNOTATION,
  ownerClusterPatch,
} from './copies.ts';
import { copyChangesAsMergePatch, unreportedCopyChanges } from './edit-log.ts';
import { COPY_DESIRED_STATE_ANNOTATION, type CopyEditToReport, type PropagatedCopyStep } from './edits.ts';
import { hasAggregatedStatus } from './home-status.ts';
import {
  apiVersionKindOf,
  type ClusterPlacementRecord,
  type CopyStatusRecord,
  type KeyedMemo,
  type PropagatedObjectKey,
  propagatedObjectKeyOf,
  type PropagatedObjectRecord,
} from './records.ts';
import { desiredWorkloadReplicas, replicasKeptInCluster } from './replicas.ts';
import { FORMER_OWNER_CLUSTER_ANNOTATION } from './sent-form.ts';

export interface PropagatedCopyPlanInput {
  self: PlacementCluster;
  author: ClusterAuthorId;
  /** All clusters of the federation. */
  members: ReadonlySet<ClusterName>;
  objects: Map<PropagatedObjectKey, KubeObject>;
  records: Map<PropagatedObjectKey, PropagatedObjectRecord>;
  /** The records whose author could not be verified. Their existing copies stay unchanged. */
  unproven?: { has(key: PropagatedObjectKey): boolean };
  placements: Map<PropagatedObjectKey, ClusterPlacementRecord>;
  nowMs: number;
  /** The status that this cluster last reported for each of its shares. */
  reported: ReadonlyMap<PropagatedObjectKey, CopyStatusRecord>;
  /** This cluster's objects that have no placement yet, and so run no Pods. */
  awaiting: ReadonlySet<PropagatedObjectKey>;
  /** The records of the objects that this cluster propagates, computed from its own store. */
  own?: ReadonlyMap<PropagatedObjectKey, PropagatedObjectRecord>;
  /** The objects that this cluster does not accept, with the reason. */
  unaccepted?: ReadonlyMap<PropagatedObjectKey, PropagatedCopyRejection>;
  /**
   * Returns the change that users made to the `stored` copy, relative to its desired content `form`; undefined if there
   * is none.
   */
  edited: (key: PropagatedObjectKey, form: KubeObject, stored: KubeObject) => object | undefined;
  remembered: KeyedMemo<PropagatedCopyPlanResult>;
  /** Returns a short hash of a desired form. */
  digest: (form: string) => string;
}

export interface PropagatedCopyPlan {
  steps: PropagatedCopyStep[];
  /** The changes made to local copies that must be propagated to all clusters. */
  edits: Map<PropagatedObjectKey, CopyEditToReport>;
  reported: Map<PropagatedObjectKey, CopyStatusRecord>;
}

/** Plans the copies of all objects, and yields after each object. */
export function* planPropagatedCopies(input: PropagatedCopyPlanInput): Generator<undefined, PropagatedCopyPlan> {
  const steps: PropagatedCopyStep[] = [];
  const reported = new Map<PropagatedObjectKey, CopyStatusRecord>();
  const edits = new Map<PropagatedObjectKey, CopyEditToReport>();
  for (const [key, placement] of input.placements) {
    const record = input.records.get(key);
    if (record === undefined) continue;
    yield;
    const { step, share, edit } = cachedCopyPlan(key, record, placement, input);
    if (edit !== undefined) edits.set(key, edit);
    if (step !== undefined) steps.push(step);
    if (share !== undefined) reported.set(key, share);
  }
  for (const [key, object] of input.objects) {
    if (edits.has(key) || input.unproven?.has(key) === true) continue;
    if (isWaitingForKey(object, input.records.get(key), input.author)) continue;
    const step = leftOver(key, object, input);
    if (step !== undefined) steps.push(step);
  }
  return { steps, reported, edits };
}

export interface PropagatedCopyPlanResult {
  edit?: CopyEditToReport | undefined;
  step?: PropagatedCopyStep | undefined;
  share?: CopyStatusRecord;
}

/** Plans one copy, with a cache. A plan that has nothing to do is reused while its inputs are unchanged. */
function cachedCopyPlan(
  key: PropagatedObjectKey,
  record: PropagatedObjectRecord,
  placement: ClusterPlacementRecord,
  input: PropagatedCopyPlanInput,
): PropagatedCopyPlanResult {
  const inputs = [
    input.objects.get(key),
    record,
    placement,
    input.self,
    input.unaccepted?.get(key),
    input.own?.get(key),
  ];
  const result = input.remembered.of(key, inputs, () => planCopy(key, record, placement, input));
  if (result.step !== undefined || result.edit !== undefined) input.remembered.forget(key);
  return result;
}

function planCopy(
  key: PropagatedObjectKey,
  record: PropagatedObjectRecord,
  planned: ClusterPlacementRecord,
  input: PropagatedCopyPlanInput,
): PropagatedCopyPlanResult {
  const { self, objects } = input;
  const object = objects.get(key);
  const placement = withKept(record, planned, self, object);
  const isHome = record.home === self.name;
  const why = input.unaccepted?.get(key);
  if (!isHome && !isPlacedInCluster(placement, self.name)) {
    // The rejection is reported for as long as it lasts, so that other clusters keep running the replicas.
    const isCopy = object?.metadata?.labels?.[OWNER_CLUSTER_LABEL] === record.home;
    if (why !== undefined && why.isWaiting !== true && !isCopy)
      return { share: { ...failedCopyStatusRecord(record, why.message), isRefused: true } };
    return { edit: lastEdit(key, record, placement, input) };
  }
  const refusal = (message: string): PropagatedCopyPlanResult => ({ share: failedCopyStatusRecord(record, message) });
  try {
    if (isHome) {
      if (object === undefined) return {};
      const policy = input.own?.get(key)?.policy ?? record.policy;
      if (policy !== undefined && isPropagationSuspended(policy.spec, self.name))
        return runsNothing(object) ? {} : shareOf(object, record, placement, input);
      // The overrides come from this cluster's own store, so that no other cluster can decide how an object is changed
      // in its owner cluster.
      const own = { ...record, overrides: input.own?.get(key)?.overrides ?? record.overrides };
      return { step: marking(key, object, own, placement, self), ...shareOf(object, record, placement, input) };
    }
    if (record.sealed !== undefined) {
      if (object !== undefined) return shareOf(object, record, placement, input);
      return record.isWithheld === true ? refusal(withheld(record.home, self.name)) : {};
    }
    if (why !== undefined) return unaccepted(key, why, { record, placement, object }, input);
    if (isPropagationSuspended(record.policy?.spec ?? {}, self.name))
      return object === undefined ? {} : shareOf(object, record, placement, input);
    const { copy, form } = formOf(record, placement, input);
    const takesOver = object !== undefined && object.metadata?.labels?.[OWNER_CLUSTER_LABEL] !== record.home;
    const isFormer = object?.metadata?.annotations?.[FORMER_OWNER_CLUSTER_ANNOTATION] === record.home;
    if (takesOver && !isFormer && !mayTakeOver(record)) {
      return refusal(`${key} exists in this cluster already; conflictResolution: Overwrite would take it over`);
    }
    const last = object === undefined || takesOver ? undefined : propagatedCopyEditsOf(object).at(-1);
    if (object !== undefined && !takesOver) {
      const edit = reportOf(record, { key, copy, object }, input);
      // A difference without a recorded user change is reverted, because it can only have been left by a leader that
      // crashed during a write.
      const isInForm = (): boolean =>
        last === undefined &&
        object.metadata?.annotations?.[COPY_DESIRED_STATE_ANNOTATION] === form &&
        input.edited(key, copy, object) === undefined;
      if (edit !== undefined || isInForm()) return { ...shareOf(object, record, placement, input), edit };
    }
    const annotations = {
      ...copy.metadata?.annotations,
      [COPY_DESIRED_STATE_ANNOTATION]: form,
      ...(last === undefined ? {} : { [PROPAGATED_EDITS_ANNOTATION]: last.id }),
    };
    const wanted = { ...copy, metadata: { ...copy.metadata, annotations } };
    return { step: { type: 'apply', key, copy: wanted, takesOver, over: takesOver ? undefined : object } };
  } catch (error) {
    if (isKontikiError(error) && error.code === 'FEDERATION_OVERRIDE') return refusal(error.message);
    throw error;
  }
}

const withheld = (home: ClusterName, self: ClusterName): string =>
  `cluster ${home} does not give this Secret to cluster ${self}; if the policy names ${self}, and ${self} has joined again, 'kontiki federation accept --from ${self}' in ${home} allows it`;

/** Kinds that hold no data, and whose deletion revokes what they grant. */
const GRANTS_PERMISSIONS = new Set([
  'RoleBinding',
  'ClusterRoleBinding',
  'MutatingWebhookConfiguration',
  'ValidatingWebhookConfiguration',
  'MutatingAdmissionPolicyBinding',
  'ValidatingAdmissionPolicyBinding',
  'APIService',
]);

/**
 * Plans the handling of an object that this cluster does not accept. An existing copy is deleted only if it grants
 * permissions. Any other copy stays unchanged, whether it dates from an earlier release or from before the grant was
 * revoked.
 */
function unaccepted(
  key: PropagatedObjectKey,
  { message, isWaiting }: PropagatedCopyRejection,
  {
    record,
    placement,
    object,
  }: { record: PropagatedObjectRecord; placement: ClusterPlacementRecord; object: KubeObject | undefined },
  input: PropagatedCopyPlanInput,
): PropagatedCopyPlanResult {
  const refused = failedCopyStatusRecord(record, message);
  if (object?.metadata?.labels?.[OWNER_CLUSTER_LABEL] !== record.home)
    return { share: isWaiting === true ? refused : { ...refused, isRefused: true } };
  const share = shareOf(object, record, placement, input);
  // A copy that is already up to date needs no write, and so no confirmation.
  const isAsWanted =
    object.metadata.annotations?.[COPY_DESIRED_STATE_ANNOTATION] === formOf(record, placement, input).form;
  if (isWaiting === true && isAsWanted) return share;
  if (isWaiting !== true && GRANTS_PERMISSIONS.has(object.kind ?? ''))
    return { step: { type: 'delete', key, copy: object }, share: refused };
  return { share: { ...refused, ...share.share, applied: false } };
}

/**
 * Returns the placement with this cluster's share raised to include replicas that already run here but that the
 * placement does not list yet.
 */
function withKept(
  record: PropagatedObjectRecord,
  placement: ClusterPlacementRecord,
  { name }: PlacementCluster,
  object: KubeObject | undefined,
): ClusterPlacementRecord {
  // A cluster that has returned is listed as lost until the next placement.
  const share = placement.shares[name] ?? placement.lost?.[name];
  if (object === undefined || share === undefined) return placement;
  const replicas = replicasKeptInCluster(
    record,
    placement,
    name,
    desiredWorkloadReplicas(localClusterView(object)) ?? 0,
  );
  return replicas === share.replicas
    ? placement
    : { ...placement, shares: { ...placement.shares, [name]: { replicas } } };
}

interface Form {
  placement: ClusterPlacementRecord;
  place: string;
  copy: KubeObject;
  form: string;
}

const forms = new WeakMap<PropagatedObjectRecord, Form>();

/**
 * Returns the desired copy and its digest, cached per shared record so that they are not recomputed in each
 * reconciliation round.
 */
function formOf(
  record: PropagatedObjectRecord,
  placement: ClusterPlacementRecord,
  { self, digest }: PropagatedCopyPlanInput,
): Form {
  const place = JSON.stringify([self.name, self.labels, self.region, self.provider, self.zones]);
  const known = forms.get(record);
  if (known?.placement === placement && known.place === place) return known;
  const copy = buildCopyForCluster(record, placement, self);
  const made = { placement, place, copy, form: digest(JSON.stringify(copy)) };
  forms.set(record, made);
  return made;
}

/** The status to report for an object that could not be written here. */
export const failedCopyStatusRecord = (record: PropagatedObjectRecord, message: string): CopyStatusRecord => ({
  type: apiVersionKindOf(record.object),
  uid: record.uid,
  generation: record.generation,
  applied: false,
  message,
  health: 'Unknown',
  available: 0,
});

const CONFLICT_ANNOTATION = 'work.karmada.io/conflict-resolution';

function mayTakeOver({ object, policy }: PropagatedObjectRecord): boolean {
  const own = object.metadata?.annotations?.[CONFLICT_ANNOTATION];
  return own === undefined ? policy?.spec.conflictResolution === 'Overwrite' : own === 'overwrite';
}

/** Whether the object has not been started in its owner cluster. */
const runsNothing = (object: KubeObject): boolean =>
  object.metadata?.annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION] ===
  JSON.stringify({ spec: buildRunNoPodsSpecPatch(object) });

function marking(
  key: PropagatedObjectKey,
  object: KubeObject,
  record: PropagatedObjectRecord,
  placement: ClusterPlacementRecord,
  self: PlacementCluster,
): PropagatedCopyStep | undefined {
  const isFinished = isFinishedJob(object);
  const patch = ownerClusterPatch(record, placement, self, { isFinished });
  // If the status is not aggregated, an object that is unchanged here needs no annotation.
  const here = hasAggregatedStatus(object) || Object.keys(patch).length > 0 ? JSON.stringify(patch) : undefined;
  return object.metadata?.annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION] === here
    ? undefined
    : { type: 'mark', key, object, here };
}

/** Whether a Job has finished in all clusters. Its status in the owner cluster is the aggregate. */
const isFinishedJob = ({ kind, status }: WithStatus): boolean =>
  kind === 'Job' &&
  ((status?.['conditions'] ?? []) as { type: string; status: string }[]).some(
    (one) => (one.type === 'Complete' || one.type === 'Failed') && one.status === 'True',
  );

interface WithStatus extends KubeObject {
  status?: Record<string, unknown>;
  spec?: object;
}

/** The status to report for this cluster's share. In the owner cluster it covers only the part that runs there. */
function shareOf(
  object: WithStatus,
  record: PropagatedObjectRecord,
  placement: ClusterPlacementRecord,
  { self, nowMs, reported }: PropagatedCopyPlanInput,
): Pick<PropagatedCopyPlanResult, 'share'> {
  if (!isPlacedInCluster(placement, self.name)) return {};
  const { status } = localClusterView(object);
  const replicas = placement.shares[self.name]?.replicas;
  const seen = { ...object, status, ...(replicas === undefined ? {} : { spec: { ...object.spec, replicas } }) };
  const health = propagatedCopyHealth(seen);
  const before = reported.get(propagatedObjectKeyOf(record.object));
  const since = (before?.uid === record.uid ? before.unhealthySince : undefined) ?? formatTime(nowMs);
  const available = status?.['availableReplicas'] ?? status?.['active'] ?? 0;
  return {
    share: {
      type: apiVersionKindOf(record.object),
      uid: record.uid,
      generation: record.generation,
      applied: true,
      health,
      ...(health === 'Unhealthy' ? { unhealthySince: since } : {}),
      available: typeof available === 'number' ? available : 0,
      ...(status === undefined ? {} : { status }),
    },
  };
}

/**
 * Plans the cleanup of a copy that should no longer run here, or of an owned object that is no longer propagated.
 *
 * Deleting a copy destroys a running workload, so the absence of information must not trigger it. A record that has no
 * placement yet leaves its copy alone. If the copy's owner cluster has left the federation, its records disappear
 * although nobody deleted the object, so the copy is released as an ordinary object instead. Otherwise removing one
 * cluster would delete its workloads in all the others. A copy is also released if its policy preserves it on deletion,
 * or if failover has released it.
 */
function leftOver(
  key: PropagatedObjectKey,
  object: KubeObject,
  input: PropagatedCopyPlanInput,
): PropagatedCopyStep | undefined {
  const { self, members, records, placements } = input;
  const { labels, annotations, deletionTimestamp } = object.metadata ?? {};
  const record = records.get(key);
  const home = labels?.[OWNER_CLUSTER_LABEL];
  if (deletionTimestamp !== undefined) return undefined;
  if (home === undefined) {
    const isSpread = record?.home === self.name || input.awaiting.has(key);
    return annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION] === undefined || isSpread
      ? undefined
      : { type: 'mark', key, object, here: undefined };
  }
  if (home === self.name) return undefined;
  const placement = placements.get(key);
  // An object whose placement is not known yet must not be treated as deleted.
  if (record !== undefined && (placement === undefined || isPlacedInCluster(placement, self.name))) return undefined;
  const isReleased = placement?.failed?.[self.name]?.isReleased === true;
  const isKept = annotations?.[KEEP_PROPAGATED_COPY_ANNOTATION] === 'true' || isReleased || !members.has(home);
  return { type: isKept ? 'release' : 'delete', key, copy: object };
}

interface Noted {
  key: PropagatedObjectKey;
  copy: KubeObject;
  object: KubeObject;
}

/**
 * The changes recorded on a copy that have not been reported to the other clusters yet. They are reported even if the
 * copy is about to be deleted.
 */
function reportOf(
  record: PropagatedObjectRecord,
  { key, copy, object }: Noted,
  input: PropagatedCopyPlanInput,
): CopyEditToReport | undefined {
  const changes = unreportedCopyChanges(object, record, input.author);
  const last = changes.at(-1);
  if (last === undefined) return undefined;
  const isWhole = changes.some(({ patch }) => patch === undefined);
  return {
    id: last.id,
    change: isWhole ? input.edited(key, copy, object) : copyChangesAsMergePatch(record.object, changes),
  };
}

/** Whether a Secret was changed here, and this cluster cannot report the change until it gets the key. */
const isWaitingForKey = (
  copy: KubeObject,
  record: PropagatedObjectRecord | undefined,
  self: ClusterAuthorId,
): boolean =>
  record?.sealed !== undefined && record.isWithheld !== true && unreportedCopyChanges(copy, record, self).length > 0;

/**
 * The edit that a copy still has to report before it is deleted. The copy is kept until the other clusters have the
 * edit.
 */
function lastEdit(
  key: PropagatedObjectKey,
  record: PropagatedObjectRecord,
  placement: ClusterPlacementRecord,
  input: PropagatedCopyPlanInput,
): CopyEditToReport | undefined {
  const { self, objects } = input;
  const object = objects.get(key);
  if (object?.metadata?.labels?.[OWNER_CLUSTER_LABEL] !== record.home || record.sealed !== undefined) return undefined;
  if (propagatedCopyEditsOf(object).length === 0) return undefined;
  // The copy is compared using its current replica count, so that losing its share of the replicas is not mistaken for
  // a user's edit.
  const shares = { ...placement.shares, [self.name]: { replicas: desiredWorkloadReplicas(object) ?? 0 } };
  const copy = buildCopyForCluster(record, { ...placement, shares }, self);
  return reportOf(record, { key, copy, object }, input);
}
