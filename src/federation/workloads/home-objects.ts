/** The work of an owner cluster (`home`): it publishes its objects, and applies the edits made to their copies. */
import { isApiError } from '#src/api/api-error.ts';
import { findGoverningPropagationPolicy, isPropagationSuspended } from '#src/api/policy-selection.ts';
import { EDITABLE_PROPAGATED_KINDS } from '#src/api/copy-changes.ts';
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import { applyMergePatch } from '#src/api/patch/merge-patch.ts';
import { FEDERATION_LOCAL_SHARE_ANNOTATION } from '#src/api/well-known.ts';
import { KontikiError } from '#src/base/errors.ts';
import { runInTimeSlices } from '#src/base/slices.ts';
import { type ClusterName, FEDERATION_OBJECTS_PREFIX } from '#src/federation/shared-records.ts';
import { confirmsOwnObjectRecord, OWNER_CLUSTER_CONFIRM_PATH } from './acceptance.ts';
import { computePropagationAudience, type PropagationAudience } from './audience.ts';
import type { LocalClusterWriter } from './default-access.ts';
import {
  editPatchForOwnerCluster,
  editPatchWithAcknowledgement,
  type UnappliedCopyEdit,
  withoutEditAuthorship,
} from './edit-log.ts';
import { KARMADA_CLUSTER_TYPE } from './local-objects.ts';
import { performPropagatedCopyStep, writeEditToOriginal } from './local-writes.ts';
import { mayRunWithoutPlacement } from './placements.ts';
import { type FederationPublishPlan, type ObjectWithPendingEdits, planFederationPublish } from './publication.ts';
import {
  apiVersionKindOf,
  type PropagatedObjectKey,
  propagatedObjectKeyOf,
  type PropagatedObjectRecord,
} from './records.ts';
import { createFederationSyncTimeSlicer, type FederationSyncContext, type FederationSyncState } from './round.ts';
import { FORMER_OWNER_CLUSTER_ANNOTATION, toPropagatedForm } from './sent-form.ts';
import type { FederationStateWriter } from './shared-writes.ts';

/**
 * How long a new object waits for its placement. After that it starts in its owner cluster, if its policy allows that.
 */
export const FEDERATION_PLACEMENT_WAIT_MS = 15_000;

/** The HTTP statuses (400, 403, 422) for which a retry would be rejected again. */
const REFUSALS = new Set([400, 403, 422]);

export class FederatedObjectPublisher {
  readonly #context: FederationSyncContext;
  /** The objects that another cluster already propagates, remembered so that each is reported only once. */
  #taken: ReadonlyMap<PropagatedObjectKey, ClusterName> = new Map();
  /**
   * For each object that waits for its placement, keyed by uid: the monotonic time at which it began to wait, and
   * whether the delay was reported.
   */
  #waiting = new Map<string, { sinceMs: number; isReported: boolean }>();
  #selected: FederationPublishPlan['selected'] = new Map();
  /** The clusters that may read each selected Secret. */
  #readers: ReadonlyMap<PropagatedObjectKey, readonly string[]> = new Map();

  /**
   * The state of the warning about objects that were once copies and are not propagated. `keys` has their keys, joined
   * into one string.
   */
  #former = { keys: '', sinceMs: 0, isReported: false };

  constructor(context: FederationSyncContext) {
    this.#context = context;
    context.federation.onAsk(
      OWNER_CLUSTER_CONFIRM_PATH,
      async (from, asked) => await Promise.resolve(this.#confirm(from, asked)),
    );
  }

  #confirm(from: ClusterName, asked: unknown): { isMine: boolean; signs: boolean } {
    const { signs, known } = this.#context.envelope;
    if (signs === undefined) throw new KontikiError('FEDERATION_NOT_RUNNING', 'this cluster has a new leader', 'later');
    const { object } = (asked ?? {}) as { object?: KubeObject };
    const key = object === undefined ? '' : propagatedObjectKeyOf(object);
    // A Secret's content is confirmed only to clusters that may read it, because other clusters could use the response
    // to guess passwords.
    const mayKnow = object?.kind !== 'Secret' || this.#readers.get(key)?.includes(known.authorOf(from) ?? '') === true;
    return { isMine: mayKnow && confirmsOwnObjectRecord(this.#selected.get(key), asked), signs };
  }

  /** The records of the objects that this cluster propagates, computed from its own store. */
  get selected(): ReadonlyMap<PropagatedObjectKey, PropagatedObjectRecord> {
    return this.#selected;
  }

  /**
   * Publishes this cluster's objects to the federation. Returns the objects that must not run until they have a
   * placement.
   */
  async publish(
    shared: FederationSyncState,
    writer: LocalClusterWriter,
    writes: FederationStateWriter,
  ): Promise<Set<PropagatedObjectKey>> {
    const { records, unproven, placements, members } = shared;
    const { local, federation, errors } = this.#context;
    const { self } = federation;
    const objects = local.objects();
    const input = { self, objects, policies: local.policies(), overrides: local.overrides(), records, unproven };
    const names = new Set(members.map(({ name }) => name));
    const plan = await runInTimeSlices(
      planFederationPublish({ ...input, members: names }),
      createFederationSyncTimeSlicer(this.#context),
    );
    this.#selected = plan.selected;
    await this.#putRecords({ plan, shared }, writer, writes);
    for (const key of plan.remove) writes.remove(FEDERATION_OBJECTS_PREFIX + key);
    this.#warnTaken(plan, objects);
    this.#warnFormer(plan.former);
    const awaiting = new Set([...plan.selected.keys(), ...plan.held].filter((key) => !placements.has(key)));
    const own = members.find(({ name }) => name === self);
    const waiting = new Map<string, { sinceMs: number; isReported: boolean }>();
    for (const key of awaiting) {
      const object = objects.get(key);
      if (object?.metadata?.annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION] === undefined) continue;
      const uid = object.metadata.uid ?? '';
      const nowMs = this.#context.options.clock.monotonicMs();
      const wait = this.#waiting.get(uid) ?? { sinceMs: nowMs, isReported: false };
      waiting.set(uid, wait);
      if (nowMs - wait.sinceMs <= FEDERATION_PLACEMENT_WAIT_MS) continue;
      const record = plan.selected.get(key);
      const isAllowed =
        record !== undefined &&
        own !== undefined &&
        !isPropagationSuspended(record.policy?.spec ?? {}, self) &&
        mayRunWithoutPlacement(record, own);
      if (!wait.isReported) this.#warnLate(object, record, isAllowed);
      wait.isReported = true;
      if (isAllowed) await errors.apart('placement', key, () => this.#begin(writer, key, object));
    }
    this.#waiting = waiting;
    return awaiting;
  }

  async #putRecords(
    { plan, shared }: { plan: FederationPublishPlan; shared: FederationSyncState },
    writer: LocalClusterWriter,
    writes: FederationStateWriter,
  ): Promise<void> {
    const { envelope, federation, errors } = this.#context;
    const slices = createFederationSyncTimeSlicer(this.#context);
    const hasWitness = federation.members().some(({ isWitness }) => isWitness);
    const readers = new Map<PropagatedObjectKey, readonly string[]>();
    /** A shared record from an earlier release lists no allowed clusters, and is treated as open to all. */
    const everybody = { sites: shared.members.map(({ name }) => name) };
    for (const [key, record] of plan.selected) {
      if (slices.isOver(1)) await slices.next();
      const known = shared.records.get(key);
      const origin = known && envelope.originOf(known);
      const audience: PropagationAudience = computePropagationAudience({
        record,
        records: plan.selected,
        members: shared.members,
        hasWitness,
        known: envelope.known,
        placement: shared.placements.get(key),
        before: origin && (origin.audience ?? everybody),
        hasCopy: (cluster) => shared.reported.get(cluster)?.get(key)?.applied === true,
      });
      if (audience.keys !== undefined) readers.set(key, audience.keys.readers);
      const behind = plan.behind.get(key);
      const isStale = origin === undefined || origin.rejected.length > 0 || !deepEqual(origin.audience, audience);
      if (origin?.isUndecided === true || !(behind !== undefined || plan.put.has(key) || isStale)) continue;
      await errors.apart('record', key, async () => {
        const next = behind === undefined ? record : await this.#applyEdits(writer, behind);
        // The object has just changed, so it is left to the next reconciliation round.
        if (next === undefined) return this.#context.again();
        writes.put(FEDERATION_OBJECTS_PREFIX + key, await envelope.close(key, next, audience));
        for (const why of origin?.rejected ?? []) this.#warnRefused(this.#context.local.objects().get(key), why);
      });
    }
    this.#readers = readers;
  }

  #warnRefused(object: KubeObject | undefined, why: string): void {
    this.#context.note(
      object,
      'Warning',
      'ChangeRefused',
      `a change that was made in another cluster is undone: ${why}`,
    );
  }

  /**
   * Applies the edits of an object's copies to the original, and returns the original's shared record; undefined after
   * a write conflict. An edit that is invalid for the original is invalid for its copies too.
   */
  async #applyEdits(
    writer: LocalClusterWriter,
    one: ObjectWithPendingEdits,
  ): Promise<PropagatedObjectRecord | undefined> {
    let { object } = one;
    const refused: object[] = [];
    for (const edit of one.edits) {
      const taken = await this.#take(writer, object, edit);
      if (taken === 'conflict') return undefined;
      object = taken.object;
      if (taken.refusal === undefined) continue;
      refused.push(withoutEditAuthorship(edit.edit));
      this.#warnRefused(object, taken.refusal);
    }
    const generation = object.metadata?.generation ?? 0;
    return { ...one.without, object: toPropagatedForm(object), generation, ...(refused.length > 0 && { refused }) };
  }

  async #take(
    writer: LocalClusterWriter,
    object: KubeObject,
    edit: UnappliedCopyEdit,
  ): Promise<{ object: KubeObject; refusal?: string } | 'conflict'> {
    const { local, acceptance } = this.#context;
    const resource = local.resourceOf(apiVersionKindOf(object));
    const change = editPatchWithAcknowledgement(edit, object);
    if (resource === undefined) return 'conflict';
    if (change === undefined) return { object };
    const changed = applyMergePatch(object, change) as KubeObject;
    const refusal = await acceptance.refusedEdit(object, changed, EDITABLE_PROPAGATED_KINDS.has(object.kind ?? ''));
    if (refusal !== undefined) return { object, refusal };
    try {
      const { apiVersion, kind } = object;
      const written = {
        apiVersion,
        kind,
        ...(await writeEditToOriginal(writer, resource, object, change)),
      } as KubeObject;
      const isSetBack = editPatchForOwnerCluster(edit, written) !== undefined;
      return { object: written, ...(isSetBack && { refusal: 'something in its home cluster reverts it' }) };
    } catch (error) {
      if (isApiError(error, 'Conflict')) return 'conflict';
      if (!isApiError(error) || !REFUSALS.has(error.status)) throw error;
      return { object, refusal: error.message };
    }
  }

  #warnTaken({ taken }: FederationPublishPlan, objects: Map<PropagatedObjectKey, KubeObject>): void {
    const reported = this.#taken;
    this.#taken = taken;
    for (const [key, home] of taken) {
      if (reported.get(key) === home) continue;
      const message = `cluster ${home} of the federation already propagates an object of this name; this one stays local`;
      this.#context.note(objects.get(key), 'Warning', 'AlreadySpread', message);
    }
  }

  /**
   * Records one warning Event about the objects that used to be copies, after their owner cluster has had time to
   * publish them again.
   */
  #warnFormer(former: FederationPublishPlan['former']): void {
    const { options, local, federation } = this.#context;
    const keys = [...former.keys()].toSorted().join(', ');
    const nowMs = options.clock.monotonicMs();
    if (keys !== this.#former.keys) this.#former = { keys, sinceMs: nowMs, isReported: false };
    if (keys === '' || this.#former.isReported || nowMs - this.#former.sinceMs <= FEDERATION_PLACEMENT_WAIT_MS) return;
    this.#former.isReported = true;
    const homes = [...new Set(former.values())].join(', ');
    const message = `earlier copies that are not propagated, since their home (${homes}) no longer has them: ${keys}; delete them, or remove their annotation ${FORMER_OWNER_CLUSTER_ANNOTATION} to keep them as objects of this cluster`;
    const self = local.of(KARMADA_CLUSTER_TYPE).find(({ metadata }) => metadata?.name === federation.self);
    this.#context.note(self, 'Warning', 'FormerCopies', message);
  }

  #warnLate(object: KubeObject, record: PropagatedObjectRecord | undefined, isAllowed: boolean): void {
    const then = isAllowed ? 'it starts in this cluster only' : 'its policy does not let it run in this cluster alone';
    const why = record === undefined ? this.#missingOverrides(object) : `${this.#whyNotPlaced()}; ${then}`;
    this.#context.note(object, 'Warning', 'NotPlaced', why);
  }

  #whyNotPlaced(): string {
    const { federation } = this.#context;
    const ageMs = federation.reader.ageMs();
    if (ageMs === undefined || ageMs > FEDERATION_PLACEMENT_WAIT_MS) return 'no majority of the clusters has placed it';
    const leader = federation.members().find(({ isLeader }) => isLeader);
    if (leader === undefined) return 'no cluster leads the federation now, so it cannot be placed';
    return `cluster ${leader.name}, which leads the federation, has not placed it; its log says why`;
  }

  #missingOverrides(object: KubeObject): string {
    const { local } = this.#context;
    const policy = findGoverningPropagationPolicy(object, local.policies());
    const present = new Set(local.overrides().map(({ metadata }) => `${metadata?.namespace}/${metadata?.name}`));
    const missing = (policy?.spec.dependentOverrides ?? []).filter(
      (name) => !present.has(`${policy?.metadata?.namespace}/${name}`),
    );
    return `its policy ${policy?.metadata?.name} waits for overrides that are not there: ${missing.join(', ')}`;
  }

  async #begin(writer: LocalClusterWriter, key: PropagatedObjectKey, object: KubeObject): Promise<void> {
    const resource = this.#context.local.resourceOf(apiVersionKindOf(object));
    if (resource !== undefined)
      await performPropagatedCopyStep(writer, resource, { type: 'mark', key, object, here: undefined });
  }
}
