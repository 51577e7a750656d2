/** The reconciliation rounds of a cluster's leader for propagated objects. Each round starts from the stored state. */
import { isApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { localClusterView } from '#src/api/local-share.ts';
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import { FEDERATION_LOCAL_SHARE_ANNOTATION, OWNER_CLUSTER_LABEL } from '#src/api/well-known.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import { runInTimeSlices } from '#src/base/slices.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { createEventRecorder, type EventRecorder } from '#src/client/event-recorder.ts';
import { CLUSTER_RECORD_DEADLINE_MS } from '#src/cluster/record-data.ts';
import type { Federation } from '#src/federation/federation.ts';
import { federationGroupName } from '#src/federation/identities.ts';
import { FEDERATION_COPY_STATUS_PREFIX, FEDERATION_OBJECTS_PREFIX } from '#src/federation/shared-records.ts';
import type { PlacementCluster } from '../placement/member.ts';
import { COPY_AUTHORIZER_WATCHED_TYPES, PropagatedCopyAuthorizer, type PropagatedCopyRejection } from './acceptance.ts';
import { policyAdmitsCluster } from './audience.ts';
import {
  CLUSTER_LABELS_PREFIX,
  type ClusterObjectLabels,
  readClusterLabelChanges,
  reconcileClusterLabels,
} from './cluster-labels.ts';
import { installFederationCrds, syncClusterObjects, writeClusterProperties } from './cluster-objects.ts';
import {
  CLUSTER_TAINTS_PREFIX,
  type ClusterObjectTaints,
  readSharedClusterTaints,
  reconcileClusterTaints,
} from './cluster-taints.ts';
import { buildCopyForCluster, isPlacedInCluster } from './copies.ts';
import {
  failedCopyStatusRecord,
  planPropagatedCopies,
  type PropagatedCopyPlan,
  type PropagatedCopyPlanResult,
} from './copy-plan.ts';
import {
  FEDERATION_CLUSTER_ROLE_BINDINGS,
  FEDERATION_ROLES,
  type LocalClusterWriter,
  setNewNamespacesAllowed,
  setUpDefaultFederationAccess,
} from './default-access.ts';
import { unreportedCopyChanges } from './edit-log.ts';
import { type PropagatedCopyStep, userEditOfCopy, withLocallyAddedFields } from './edits.ts';
import { FederationRecordEnvelope } from './envelope.ts';
import { FederatedObjectPublisher } from './home-objects.ts';
import { OwnerClusterStatusWriter } from './home-status.ts';
import { KARMADA_CLUSTER_TYPE, KARMADA_POLICY_TYPES, LocalObjectCache } from './local-objects.ts';
import { performPropagatedCopyStep, removeExtraCopyFields } from './local-writes.ts';
import { PropagationErrors } from './object-errors.ts';
import { FederationSyncScheduler } from './round-scheduler.ts';
import { ClusterPlacementPlanner } from './placements.ts';
import {
  type ApiVersionKind,
  apiVersionKindOf,
  type CopyStatusRecord,
  KeyedMemo,
  type PropagatedObjectKey,
  type PropagatedObjectRecord,
} from './records.ts';
import {
  createFederationSyncTimeSlicer,
  FederationStateReader,
  type FederationSyncContext,
  type FederationSyncState,
  type WorkloadPropagationOptions,
} from './round.ts';
import { FederationStateWriter } from './shared-writes.ts';
import { CopyWarningCollector } from './warnings.ts';

/** The kinds that are propagated as dependencies of a workload. */
const NEEDED_TYPES = ['v1/ConfigMap', 'v1/Secret', 'v1/PersistentVolumeClaim', 'v1/ServiceAccount'];
/** How long a reconciliation round waits for a quorum before it continues with the work that needs no quorum. */
const FIRST_READ_MS = 2_000;
const UNREADABLE: ExpiringProblemKind = {
  part: 'federation',
  effect: 'This cluster does not create or change its copy of the object.',
  remedy: "See 'kontiki federation status'. A record that its home has not signed comes from the cluster that leads.",
  afterMs: 20_000,
  expiresMs: 30_000,
};
const DIGEST_DIGITS = 16;

const digest = (form: string): string => toHex(sha256(new TextEncoder().encode(form))).slice(0, DIGEST_DIGITS);

export class PropagationSyncLoop {
  readonly #options: WorkloadPropagationOptions;
  readonly #federation: Federation;
  readonly #local: LocalObjectCache;
  readonly #recorder: EventRecorder;
  readonly #unfollow: () => void;
  /** The version of each copy when this process last wrote it. While it is unchanged, nobody has edited the copy. */
  readonly #written = new Map<PropagatedObjectKey, string>();
  readonly #copyPlans = new KeyedMemo<PropagatedCopyPlanResult>();
  readonly #copies = new KeyedMemo<KubeObject | undefined>();
  /** Maps each computed copy status to the published record that it is known to equal. */
  readonly #reported = new WeakMap<CopyStatusRecord, CopyStatusRecord>();
  readonly #warnings: CopyWarningCollector;
  /** The Cluster objects as they were last written. */
  readonly #clusters: Parameters<typeof syncClusterObjects>[2] = new Map();
  #hasKinds = false;
  /** True once the local shared state is at least as new as any that an earlier leader of this cluster has acted on. */
  #isCurrent = false;
  readonly #errors: PropagationErrors;
  /** The term in which this cluster leads the federation, and since when; undefined if it does not lead. */
  #leading: { term: number; sinceMs: number } | undefined;
  readonly #pace: FederationSyncScheduler;
  readonly #acceptance: PropagatedCopyAuthorizer;
  /** The objects that were rejected, remembered so that each is reported only once. */
  #unaccepted: ReadonlyMap<PropagatedObjectKey, PropagatedCopyRejection> = new Map();
  readonly #context: FederationSyncContext;
  readonly #reader: FederationStateReader;
  readonly #publisher: FederatedObjectPublisher;
  readonly #planner: ClusterPlacementPlanner;
  readonly #homeStatus: OwnerClusterStatusWriter;

  constructor(options: WorkloadPropagationOptions, federation: Federation) {
    this.#options = options;
    this.#federation = federation;
    this.#errors = new PropagationErrors(options.log, () => options.term() !== undefined);
    this.#pace = new FederationSyncScheduler({
      clock: options.clock,
      log: options.log,
      what: 'objects of the federation',
      revision: () => federation.reader.local().revision,
      round: () => this.#round(),
    });
    this.#local = new LocalObjectCache(options, this.#pace.changed);
    this.#recorder = createEventRecorder({ ...options, component: 'federation' });
    this.#acceptance = new PropagatedCopyAuthorizer({ client: options.client, federation, local: this.#local });
    this.#context = {
      acceptance: this.#acceptance,
      options,
      federation,
      local: this.#local,
      errors: this.#errors,
      again: this.#pace.changed,
      envelope: new FederationRecordEnvelope(options, federation),
      note: (...event) => this.#note(...event),
    };
    this.#warnings = new CopyWarningCollector(options);
    this.#reader = new FederationStateReader(this.#context);
    this.#publisher = new FederatedObjectPublisher(this.#context);
    this.#planner = new ClusterPlacementPlanner(this.#context);
    this.#homeStatus = new OwnerClusterStatusWriter(this.#context);
    this.#unfollow = federation.onLeadership((term) => {
      this.#leading = term === undefined ? undefined : { term, sinceMs: options.clock.wallMs() };
      this.#pace.changed();
    });
  }

  stop(): void {
    this.#errors.stop();
    this.#pace.stop();
    this.#unfollow();
    this.#local.stop();
    this.#recorder.stop();
  }

  async #round(): Promise<void> {
    const term = this.#options.term();
    if (term === undefined) return;
    const writer = { client: this.#options.client, term, federation: this.#federation };
    this.#errors.beginRound();
    await this.#give(writer);
    const isCurrent = await this.#becomeCurrent();
    const view = this.#federation.reader.local();
    const writes = new FederationStateWriter(this.#federation, view);
    if (await this.#context.envelope.prepare(view, writer, writes)) this.#pace.changed();
    const shared = await this.#read(view);
    // The informer caches must catch up first. They may be older than the records that this cluster has already
    // published, and publishing from them would revert those records.
    if (!this.#local.use(this.#types(shared)) || !(await this.#local.catchUp())) {
      this.#pace.changed();
      return;
    }
    await this.#showClusters(view, writer, writes);
    const awaiting = await this.#publisher.publish(shared, writer, writes);
    // Nothing is placed until this cluster is listed; the founding cluster writes its own member record a moment after
    // it starts.
    const isKnown = shared.members.some(({ name }) => name === this.#federation.self);
    if (this.#leading !== undefined && isKnown) await this.#planner.place(shared, this.#leading.term, writes);
    if (isCurrent) {
      await this.#applyPlan({ shared, awaiting }, writer, writes);
      await this.#homeStatus.show(shared, writer);
      if (await this.#context.envelope.finishUpgrade(shared, writer)) this.#pace.changed();
    }
    if (!(await writes.send()) || !isCurrent) this.#pace.changed();
  }

  /**
   * Waits, once, until the local shared state is current. Invariant: this cluster never acts on a state that is older
   * than one that an earlier leader of the cluster has already applied. A member that has just been opened replays its
   * log, so its local view passes through past states. Copies that followed that view would go back in time: old
   * versions would be rolled out again, and deleted objects recreated. One linearizable read rules this out. After it
   * the local view only moves forward, so later rounds can use that view without a quorum.
   */
  async #becomeCurrent(): Promise<boolean> {
    const { reader } = this.#federation;
    if (this.#isCurrent || reader.ageMs() === undefined) return this.#isCurrent;
    // If no majority of the clusters responds, the next reconciliation round tries again.
    const view = await reader.confirm({ type: 'linearizable' }, { deadlineMs: FIRST_READ_MS }).catch(() => undefined);
    this.#isCurrent = view !== undefined;
    return this.#isCurrent;
  }

  async #give(writer: LocalClusterWriter): Promise<void> {
    if (!this.#hasKinds) {
      await installFederationCrds(writer, [...(await this.#options.definitions()), ...FEDERATION_ROLES]);
      await writeClusterProperties(writer, this.#federation);
      for (const name of await setUpDefaultFederationAccess(
        writer,
        this.#federation,
        this.#federation.reader.local(),
      )) {
        const message = `is shared with the federation, since other clusters run something in it; 'kontiki federation refuse --namespace ${name}' ends that`;
        this.#note({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } }, 'Normal', 'TakesPart', message);
      }
      this.#hasKinds = true;
    }
    // If an administrator deleted the binding that lets other clusters create namespaces, it is recreated so that it
    // allows none. Otherwise the next leader would mistake its absence for the first setup.
    if (this.#local.has(COPY_AUTHORIZER_WATCHED_TYPES[1]!) && !this.#acceptance.isReady())
      await this.#keepClosed(writer);
  }

  /**
   * Recreates the new-namespaces binding so that it allows no new namespaces. It checks the API first, because the
   * informer may not have seen a recent write yet.
   */
  async #keepClosed(writer: LocalClusterWriter): Promise<void> {
    try {
      await writer.client.get(FEDERATION_CLUSTER_ROLE_BINDINGS, federationGroupName(this.#federation.name));
    } catch (error) {
      if (!isApiError(error, 'NotFound')) throw error;
      await setNewNamespacesAllowed(writer, this.#federation.name, false);
    }
  }

  /** Syncs the Cluster objects, in which users also change the taints and labels of clusters. */
  async #showClusters(view: StoreView, writer: LocalClusterWriter, writes: FederationStateWriter): Promise<void> {
    const nowMs = this.#options.clock.wallMs();
    const views = this.#federation.members();
    const shared = readSharedClusterTaints(view);
    const objects = new Map(
      this.#local.of(KARMADA_CLUSTER_TYPE).map((object) => [object.metadata?.name ?? '', object]),
    );
    const taints = new Map<string, ClusterObjectTaints>();
    const labels = new Map<string, ClusterObjectLabels>();
    const changes = readClusterLabelChanges(view);
    for (const { name, labels: own } of views) {
      const labelling = reconcileClusterLabels(objects.get(name), own, changes.get(name));
      labels.set(name, labelling.shown);
      if (labelling.wanted !== undefined) writes.put(CLUSTER_LABELS_PREFIX + name, { labels: labelling.wanted });
      const { shown, wanted } = reconcileClusterTaints(objects.get(name), shared.get(name) ?? [], nowMs);
      taints.set(name, shown);
      if (wanted?.length === 0) writes.remove(CLUSTER_TAINTS_PREFIX + name);
      else if (wanted !== undefined) writes.put(CLUSTER_TAINTS_PREFIX + name, { taints: wanted });
    }
    // The taint and label records of a removed cluster are deleted, because they would apply to the next cluster with
    // its name.
    if (this.#leading !== undefined && views.some(({ isSelf }) => isSelf))
      for (const [prefix, names] of [
        [CLUSTER_TAINTS_PREFIX, shared] as const,
        [CLUSTER_LABELS_PREFIX, changes] as const,
      ])
        for (const name of names.keys()) if (!taints.has(name)) writes.remove(prefix + name);
    if (!(await syncClusterObjects(writer, { views, taints, labels, objects, nowMs }, this.#clusters)))
      this.#pace.changed();
  }

  async #read(view: StoreView): Promise<FederationSyncState> {
    const { clock, graceMs } = this.#options;
    const nowMs = clock.wallMs();
    const hearing = { nowMs, leadingSinceMs: this.#leading?.sinceMs ?? nowMs, graceMs: graceMs() };
    return await this.#reader.read(view, hearing);
  }

  /** The resource types to watch: the types that policies select, that are propagated, or that may have a copy here. */
  #types({ records, reported }: FederationSyncState): Set<ApiVersionKind> {
    const isSharing = records.size > 0;
    const types = new Set([...KARMADA_POLICY_TYPES, KARMADA_CLUSTER_TYPE]);
    for (const { object } of records.values()) types.add(apiVersionKindOf(object));
    for (const { spec } of this.#local.policies()) {
      for (const selector of spec.resourceSelectors) types.add(apiVersionKindOf(selector));
      if (spec.propagateDeps === true) for (const type of NEEDED_TYPES) types.add(type);
    }
    for (const { type } of reported.get(this.#federation.self)?.values() ?? []) types.add(type);
    if (isSharing) for (const type of COPY_AUTHORIZER_WATCHED_TYPES) types.add(type);
    return types;
  }

  async #applyPlan(
    { shared, awaiting }: { shared: FederationSyncState; awaiting: ReadonlySet<PropagatedObjectKey> },
    writer: LocalClusterWriter,
    writes: FederationStateWriter,
  ): Promise<void> {
    const { self } = this.#federation;
    await this.#authorize(shared);
    const planned = await this.#planCopies(shared, awaiting);
    /** The reason why each failed copy could not be written. */
    const refused = new Map<PropagatedObjectKey, string>();
    const isApply = ({ type }: PropagatedCopyStep): boolean => type === 'apply';
    for (const [key, edit] of planned.edits)
      writes.put(
        FEDERATION_OBJECTS_PREFIX + key,
        await this.#context.envelope.report(key, shared.records.get(key)!, edit),
      );
    const awaitedKeys = this.#awaitedKeys(shared);
    const present = awaitedKeys.length === 0 ? undefined : this.#local.objects();
    const absent = awaitedKeys.filter((key) => present?.has(key) !== true);
    const waiting = new Set(absent.flatMap((key) => shared.records.get(key)?.neededBy ?? []));
    this.#reportUnreadable(shared, awaitedKeys);
    // Dependencies are applied first, so that a Pod finds its Secret at once and does not fail first.
    const isNeeded = ({ key }: PropagatedCopyStep): boolean => shared.records.get(key)?.neededBy !== undefined;
    const applied = planned.steps.filter(isApply).toSorted((a, b) => Number(isNeeded(b)) - Number(isNeeded(a)));
    for (const step of applied) if (!waiting.has(step.key)) await this.#perform(writer, step, refused);
    if (!planned.steps.every(isApply)) {
      // Deletions are planned again from a linearizable read. Creating or updating a copy from a stale view is
      // harmless, because a later round corrects it. Deleting one is not: it stops running Pods and can destroy data,
      // for an object that may have been placed here again in the meantime. So a deletion must be confirmed by a
      // majority of the clusters. It follows that a cluster that is cut off from the federation deletes nothing, and
      // keeps running what it has.
      const view = await this.#federation.reader.confirm(
        { type: 'linearizable' },
        { deadlineMs: CLUSTER_RECORD_DEADLINE_MS },
      );
      const { steps } = await this.#planCopies(await this.#read(view), awaiting);
      for (const step of steps.filter((one) => !isApply(one))) {
        await this.#perform(writer, step, refused);
        this.#warnUnreported(step, shared.records.get(step.key));
      }
    }
    const reported = new Map(planned.reported);
    for (const [key, message] of refused) {
      const record = shared.records.get(key);
      if (record !== undefined) reported.set(key, failedCopyStatusRecord(record, message));
    }
    const objects = this.#local.objects();
    const isSick = ([key, share]: [PropagatedObjectKey, CopyStatusRecord]): boolean =>
      share.health === 'Unhealthy' && shared.records.get(key)?.home !== self && objects.has(key);
    const sick = new Map([...reported].filter(isSick).map(([key]) => [key, objects.get(key)!]));
    for (const [key, warnings] of await this.#warnings.about(sick))
      reported.set(key, { ...reported.get(key)!, warnings });
    const before = shared.reported.get(self) ?? new Map<PropagatedObjectKey, CopyStatusRecord>();
    for (const [key, share] of reported) {
      const known = before.get(key);
      if (known !== undefined && this.#reported.get(share) === known) continue;
      if (deepEqual(share, known)) this.#reported.set(share, known!);
      else writes.put(`${FEDERATION_COPY_STATUS_PREFIX}${self}/${key}`, share);
    }
    // A cluster's status record for a copy is removed only after the copy is gone, because the copy's type must be
    // watched until then.
    for (const key of before.keys()) {
      const placement = shared.placements.get(key);
      const object = objects.get(key);
      const isGone =
        placement === undefined
          ? !isMarked(object)
          : !isPlacedInCluster(placement, self) && !reported.has(key) && runsNothing(object, shared.records.get(key));
      if (isGone) writes.remove(`${FEDERATION_COPY_STATUS_PREFIX}${self}/${key}`);
    }
    this.#copyPlans.keep(shared.records);
    for (const key of this.#written.keys()) if (!shared.records.has(key)) this.#written.delete(key);
  }

  /** The Secrets that are placed in this cluster, but whose keys have not arrived yet. */
  #awaitedKeys({ records, placements }: FederationSyncState): PropagatedObjectKey[] {
    const { self } = this.#federation;
    return [...records].flatMap(([key, { home, sealed, isWithheld }]) => {
      if (sealed === undefined || isWithheld === true || home === self) return [];
      const placement = placements.get(key);
      return placement !== undefined && isPlacedInCluster(placement, self) ? [key] : [];
    });
  }

  #reportUnreadable({ unproven, records }: FederationSyncState, awaitedKeys: PropagatedObjectKey[]): void {
    const { problems } = this.#options.log;
    for (const [key, { why }] of unproven) problems.failed(UNREADABLE, `its record is ignored: ${why}`, key);
    for (const key of awaitedKeys)
      problems.failed(UNREADABLE, `cluster ${records.get(key)?.home} has not given its key`, key);
  }

  /**
   * Warns that a change to a Secret's copy is lost, because this cluster may no longer read the Secret and so cannot
   * report the change.
   */
  #warnUnreported(step: PropagatedCopyStep, record: PropagatedObjectRecord | undefined): void {
    if (step.type !== 'delete' || record?.isWithheld !== true) return;
    if (unreportedCopyChanges(step.copy, record, this.#context.envelope.author).length === 0) return;
    const message = `a change that was made here is lost: cluster ${record.home} has taken this Secret away from this cluster`;
    this.#note(step.copy, 'Warning', 'ChangeRefused', message);
  }

  /** Rejects a placement in this cluster that the object's policy does not allow. */
  #misplaced(
    record: PropagatedObjectRecord,
    self: PlacementCluster,
    records: FederationSyncState['records'],
  ): PropagatedCopyRejection | undefined {
    const sites = this.#context.envelope.originOf(record).audience?.sites;
    if (sites === undefined || sites.includes(self.name) || policyAdmitsCluster(record, self, false, records))
      return undefined;
    return { message: `it is placed in cluster ${self.name}, where its policy does not let it run`, isWaiting: true };
  }

  /**
   * Authorizes everything that other clusters want to run here, including existing copies, before any of it is applied.
   */
  async #authorize({ records: bases, current: records, placements, members }: FederationSyncState): Promise<void> {
    const self = members.find(({ name }) => name === this.#federation.self);
    if (self === undefined) return;
    const slices = createFederationSyncTimeSlicer(this.#context);
    const objects = this.#local.objects();
    const unaccepted = new Map<PropagatedObjectKey, PropagatedCopyRejection>();
    for (const [key, placement] of placements) {
      const record = records.get(key);
      const isAsked = isPlacedInCluster(placement, self.name) || placement.refused?.includes(self.name) === true;
      if (record === undefined || record.home === self.name || record.sealed !== undefined || !isAsked) continue;
      if (slices.isOver(1)) await slices.next();
      const copy = this.#copies.of(key, [record, placement, self], () => copyOrNone(record, placement, self));
      const stored = objects.get(key);
      // An override that cannot be applied is reported later, when the copy is written.
      const base = bases.get(key)!;
      const why =
        (isPlacedInCluster(placement, self.name) ? this.#misplaced(base, self, bases) : undefined) ??
        (copy && (await this.#acceptance.refusal({ key, record, base: base.object, copy, stored })));
      if (why === undefined) continue;
      const before = this.#unaccepted.get(key);
      const isKnown = deepEqual(before, why);
      unaccepted.set(key, isKnown ? before! : why);
      if (isKnown || why.isWaiting === true) continue;
      const sender = this.#local.of(KARMADA_CLUSTER_TYPE).find(({ metadata }) => metadata?.name === record.home);
      this.#note(
        stored?.metadata?.labels?.[OWNER_CLUSTER_LABEL] === record.home ? stored : sender,
        'Warning',
        'NotAccepted',
        why.message,
      );
    }
    this.#unaccepted = unaccepted;
    this.#acceptance.keep(records);
    this.#copies.keep(records);
  }

  async #planCopies(
    { current: records, unproven, placements, members, reported }: FederationSyncState,
    awaiting: ReadonlySet<PropagatedObjectKey>,
  ): Promise<PropagatedCopyPlan> {
    const self = members.find(({ name }) => name === this.#federation.self);
    if (self === undefined) return { steps: [], reported: new Map(), edits: new Map() };
    const work = planPropagatedCopies({
      self,
      members: new Set(members.map(({ name }) => name)),
      objects: this.#local.objects(),
      records,
      placements,
      awaiting,
      digest,
      remembered: this.#copyPlans,
      unaccepted: this.#unaccepted,
      own: this.#publisher.selected,
      author: this.#context.envelope.author,
      unproven,
      nowMs: this.#options.clock.wallMs(),
      reported: reported.get(self.name) ?? new Map(),
      edited: (key, form, stored) => this.#edited(key, form, stored),
    });
    return await runInTimeSlices(work, createFederationSyncTimeSlicer(this.#context));
  }

  #edited(key: PropagatedObjectKey, form: KubeObject, stored: KubeObject): object | undefined {
    if (this.#written.get(key) === versionOf(stored)) return undefined;
    const kind = this.#kindOf(stored);
    const edit = kind && userEditOfCopy(kind, withLocallyAddedFields(form, stored), stored);
    // An unedited copy is not compared again until it changes.
    if (edit === undefined) this.#written.set(key, versionOf(stored));
    return edit;
  }

  #kindOf(object: KubeObject): ApiKind | undefined {
    return this.#options.client.kinds().find((one) => apiVersionKindOf(one) === apiVersionKindOf(object));
  }

  async #perform(
    writer: LocalClusterWriter,
    step: PropagatedCopyStep,
    refused: Map<PropagatedObjectKey, string>,
  ): Promise<void> {
    const object = step.type === 'mark' ? step.object : step.copy;
    const resource = this.#local.resourceOf(apiVersionKindOf(object));
    if (resource === undefined) {
      refused.set(step.key, `this cluster does not serve ${apiVersionKindOf(object)}`);
      return;
    }
    try {
      const written = await this.#errors.attempt(() => performPropagatedCopyStep(writer, resource, step));
      const kind = this.#kindOf(object);
      if (written === undefined || kind === undefined) return;
      const exact = await removeExtraCopyFields(writer, kind, { form: object, written });
      this.#written.set(step.key, versionOf(exact));
    } catch (error) {
      if (!this.#errors.isOfOne(error)) throw error;
      refused.set(step.key, errorMessageOf(error));
    }
  }

  #note(object: KubeObject | undefined, type: 'Normal' | 'Warning', reason: string, message: string): void {
    const { apiVersion, kind } = object ?? {};
    if (apiVersion !== undefined && kind !== undefined) {
      this.#recorder.record({ ...object, apiVersion, kind }, { type, reason, message });
    }
  }
}

function copyOrNone(...[record, placement, self]: Parameters<typeof buildCopyForCluster>): KubeObject | undefined {
  try {
    return buildCopyForCluster(record, placement, self);
  } catch (error) {
    if (isKontikiError(error, 'FEDERATION_OVERRIDE')) return undefined;
    throw error;
  }
}

/** Whether an object is a copy, or a propagated original. */
const isMarked = ({ metadata }: KubeObject = {}): boolean =>
  metadata?.labels?.[OWNER_CLUSTER_LABEL] !== undefined ||
  metadata?.annotations?.[FEDERATION_LOCAL_SHARE_ANNOTATION] !== undefined;

/**
 * Whether nothing of an object runs here any more: its copy is deleted or, in the owner cluster, its last Pod is gone.
 */
function runsNothing(object: KubeObject | undefined, record: PropagatedObjectRecord | undefined): boolean {
  if (object === undefined) return true;
  const { replicas = 0, active = 0 } =
    (localClusterView(object) as { status?: { replicas?: number; active?: number } }).status ?? {};
  return (
    object.metadata?.labels?.[OWNER_CLUSTER_LABEL] === undefined && record !== undefined && replicas + active === 0
  );
}

/**
 * A version string that changes when an object's spec does. Kinds without a generation change only through users'
 * writes, so their resourceVersion is used.
 */
const versionOf = ({ metadata = {} }: KubeObject): string =>
  `${metadata.uid} ${metadata.generation ?? metadata.resourceVersion}`;
