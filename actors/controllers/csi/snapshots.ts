/**
 * Manages volume snapshots, as snapshot-controller does in Kubernetes. Each VolumeSnapshot gets a
 * VolumeSnapshotContent, which represents the data in the driver, and mirrors that content's status. If
 * snapshot-controller runs in the cluster, this loop leaves that work to it. The kinds are custom resources, which a
 * cluster may lack, so only their names are cached and an object is read when it changes.
 * After external-snapshotter/pkg/common-controller, 8.
 * Read next: snapshot-contents.ts (the driver calls).
 */
import { formatTime } from '#src/api/object.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { formatQuantity, parseQuantity } from '#src/api/quantity.ts';
import { PERSISTENT_VOLUMES, splitObjectKey, VOLUME_CLAIMS } from '#src/api/resources.ts';
import {
  SNAPSHOT_DELETING_ANNOTATION,
  isContentOfSnapshot,
  CLAIM_SNAPSHOT_FINALIZER,
  claimDataSourceOf,
  claimPredatesSnapshotDeletion,
  SNAPSHOT_CONTENT_FINALIZER,
  generatedSnapshotContentName,
  snapshotContentNameOf,
  DEFAULT_SNAPSHOT_CLASS_ANNOTATION,
  VOLUME_SNAPSHOT_CLASSES,
  VOLUME_SNAPSHOT_CONTENTS,
  SNAPSHOT_DELETION_SECRET_PREFIX,
  VOLUME_SNAPSHOT_API_GROUP,
  SNAPSHOT_BOUND_FINALIZER,
  SNAPSHOT_SOURCE_FINALIZER,
  VOLUME_SNAPSHOTS,
  type VolumeSnapshot,
  type VolumeSnapshotClass,
  type VolumeSnapshotContent,
} from '#src/api/snapshots.ts';
import { isClaimBound, LOCAL_PATH_DRIVER } from '#src/api/volume-binding.ts';
import type { MetadataOnlyObject } from '#src/client/cache.ts';
import type { EventInput } from '#src/client/event-recorder.ts';
import type { Informer } from '#src/client/informer.ts';
import { KontikiError } from '#src/base/errors.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import type { ControllerContext } from '../context.ts';
import { createKeyedLoop, type ControlLoop } from '../control-loop.ts';
import { findStoredObject } from '../find-stored.ts';
import { BY_NAMESPACE_INDEX, BY_VOLUME_SOURCE_INDEX } from '../informers.ts';
import { watchCsiDrivers } from './calls.ts';
import { externalSnapshotterValidMs } from './sidecars.ts';
import {
  createSnapshotContentReconciler,
  snapshotSecretOf,
  type VolumeSnapshotStepContext,
} from './snapshot-contents.ts';

/**
 * The number of workers. Most may be waiting for a driver; snapshot-contents.ts keeps one driver from occupying all of
 * them.
 */
const WORKERS = 64;
/**
 * The bounds of the retry delay for a failed snapshot. Retries use a timer, because the cause may clear without a watch
 * event.
 */
const RETRY_MIN_MS = 1_000;
const RETRY_MAX_MS = 60_000;
const API_VERSION = `${VOLUME_SNAPSHOT_API_GROUP}/v1`;

type Subject = 'snapshot' | 'content' | 'claim';
const keyFor = (subject: Subject, key: string): string => `${subject}:${key}`;

export function createSnapshotController(context: ControllerContext): ControlLoop {
  const { informers, client } = context;
  const claims = informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS);
  const names = new Map<Subject, Informer<MetadataOnlyObject>>();
  /** The key of each VolumeSnapshot, keyed by the name of its content. */
  const bound = new Map<string, string>();
  const enqueue = (subject: Subject, key: string): void => loop.enqueue(keyFor(subject, key));
  const contents = createSnapshotContentReconciler(context, (name, delayMs) =>
    loop.enqueueAfter(keyFor('content', name), delayMs),
  );

  const handle = async (key: string, term: number): Promise<void> => {
    const colon = key.indexOf(':');
    const subject = key.slice(0, colon) as Subject;
    const [namespace, name] = splitObjectKey(key.slice(colon + 1));
    const claim = subject === 'claim' ? claims.get(namespace, name) : undefined;
    if (subject === 'claim' && (claim === undefined || !isHeld(claim))) return;
    const duty = { context, term };
    const otherMs = externalSnapshotterValidMs(informers, context.clock.wallMs());
    const isOurs = otherMs === 0;
    // Recheck an existing object later, to take over the work if the external snapshot-controller stops.
    if (!isOurs && (claim ?? names.get(subject)?.get(namespace, name)) !== undefined) loop.enqueueAfter(key, otherMs);
    if (claim !== undefined) {
      if (isOurs) await releaseClaim(duty, claim);
    } else if (subject === 'snapshot') {
      const snapshot = isOurs
        ? await findStoredObject<VolumeSnapshot>(client, VOLUME_SNAPSHOTS, { namespace, name })
        : undefined;
      if (snapshot === undefined) return;
      const of = snapshotContentNameOf(snapshot);
      const content = await findStoredObject<VolumeSnapshotContent>(client, VOLUME_SNAPSHOT_CONTENTS, { name: of });
      // The map entry is removed when the VolumeSnapshotContent is deleted.
      if (content !== undefined) bound.set(of, objectCacheKey(snapshot));
      const trouble = await reconcileSnapshot(duty, snapshot, content);
      if (trouble !== undefined) loop.enqueueAfter(key, retryAfterMs(context, trouble));
      const source = snapshot.spec.source.persistentVolumeClaimName;
      if (source !== undefined) enqueue('claim', `${namespace}/${source}`);
    } else {
      const content = await findStoredObject<VolumeSnapshotContent>(client, VOLUME_SNAPSHOT_CONTENTS, { name });
      if (content === undefined) return contents.forget(name);
      const isNext = isOurs && (await reconcileContent(duty, content));
      const { volumeSnapshotRef: of } = content.spec;
      if (isOurs) enqueue('snapshot', `${of.namespace}/${of.name}`);
      // If the VolumeSnapshotContent was just written, its watch event requeues it.
      if (!isNext) await contents.serve(duty, content);
    }
  };

  const loop = createKeyedLoop(context, {
    name: 'volume-snapshots',
    workers: WORKERS,
    *keys() {
      for (const [subject, informer] of names)
        for (const one of informer.list()) yield keyFor(subject, objectCacheKey(one));
    },
    handle,
    outdated: ['Conflict', 'NotFound', 'AlreadyExists'],
  });

  informers.custom.follow((kind, informer) => {
    const subject = ({ volumesnapshots: 'snapshot', volumesnapshotcontents: 'content' } as const)[kind.resource];
    if (kind.apiVersion !== API_VERSION || subject === undefined) return () => undefined;
    names.set(subject, informer);
    const end = informer.onChange((type, one) => {
      const key = objectCacheKey(one);
      if (type !== 'DELETED') enqueue(subject, key);
      else if (subject === 'snapshot') enqueueSourceClaims(one.metadata?.namespace ?? '');
      else {
        contents.forget(key);
        const snapshot = bound.get(key);
        bound.delete(key);
        if (snapshot !== undefined) enqueue('snapshot', snapshot);
      }
    });
    return () => {
      names.delete(subject);
      end();
    };
  });
  /**
   * Requeues the protected claims of a namespace, since a force-deleted snapshot may have left its finalizer on one.
   */
  const enqueueSourceClaims = (namespace: string): void => {
    for (const claim of claims.byIndex(BY_NAMESPACE_INDEX, namespace))
      if (isHeld(claim)) enqueue('claim', objectCacheKey(claim));
  };
  claims.onChange((type, claim) => {
    // This informer may lag: the snapshot can be ready, and its claim handled, before the finalizer shows here.
    if (isHeld(claim) && (names.has('snapshot') || claim.metadata.deletionTimestamp !== undefined))
      enqueue('claim', objectCacheKey(claim));
    const source = claimDataSourceOf(claim);
    // A snapshot that is being deleted may have waited for this claim to get its volume.
    if (source?.kind === 'snapshot' && names.has('snapshot') && (type === 'DELETED' || isClaimBound(claim)))
      enqueue('snapshot', `${claim.metadata.namespace}/${source.name}`);
  });
  watchCsiDrivers(informers, () => {
    for (const name of contents.waiting()) enqueue('content', name);
  });
  return loop;
}

const isHeld = ({ metadata }: PersistentVolumeClaim): boolean =>
  metadata.finalizers?.includes(CLAIM_SNAPSHOT_FINALIZER) === true;

/** Removes the snapshot finalizer from a claim that has it, once no snapshot of the claim is being taken. */
async function releaseClaim({ context, term }: VolumeSnapshotStepContext, claim: PersistentVolumeClaim): Promise<void> {
  const { namespace = '', name = '', uid = '' } = claim.metadata;
  const { items } = await context.client.list<VolumeSnapshot>(VOLUME_SNAPSHOTS, { namespace });
  const isTaken = items.some(
    ({ metadata, spec, status }) =>
      spec.source.persistentVolumeClaimName === name &&
      metadata.deletionTimestamp === undefined &&
      status?.readyToUse !== true,
  );
  if (isTaken) return;
  const body = { metadata: { uid, '$deleteFromPrimitiveList/finalizers': [CLAIM_SNAPSHOT_FINALIZER] } };
  await context.write(term, {
    verb: 'patch',
    resource: VOLUME_CLAIMS,
    namespace,
    name,
    patch: { type: 'strategic', body },
  });
}

/** Reconciles a VolumeSnapshot. Returns the time at which its current error began, or undefined if it has none. */
async function reconcileSnapshot(
  duty: VolumeSnapshotStepContext,
  snapshot: VolumeSnapshot,
  content: VolumeSnapshotContent | undefined,
): Promise<string | undefined> {
  const { context, term } = duty;
  const { metadata } = snapshot;
  if (metadata.deletionTimestamp !== undefined) {
    await endSnapshot(duty, snapshot, content);
    return undefined;
  }
  const finalizers = new Set(metadata.finalizers).union(new Set([SNAPSHOT_SOURCE_FINALIZER, SNAPSHOT_BOUND_FINALIZER]));
  if (finalizers.size > (metadata.finalizers?.length ?? 0)) {
    const object = { ...snapshot, metadata: { ...metadata, finalizers: [...finalizers] } };
    await context.write(term, { verb: 'update', resource: VOLUME_SNAPSHOTS, object });
    return undefined; // The watch event of this write requeues the snapshot.
  }
  try {
    const its = content === undefined ? await makeContent(duty, snapshot) : await bindContent(duty, snapshot, content);
    if (its !== undefined) await showContent(duty, snapshot, its);
    return undefined;
  } catch (error) {
    if (!(error instanceof SnapshotError)) throw error;
    return await reportSnapshotError(duty, snapshot, error);
  }
}

/** Returns the retry delay for a failing snapshot: half of the time since its error began, within the bounds. */
function retryAfterMs({ clock }: ControllerContext, since: string): number {
  return Math.min(Math.max((clock.wallMs() - Date.parse(since)) / 2, RETRY_MIN_MS), RETRY_MAX_MS);
}

/** A snapshot's failure, as reported in its Event and status. The snapshot is retried. */
class SnapshotError extends KontikiError {
  readonly reason: string;
  constructor(reason: string, message: string) {
    super('CONTROLLER_SNAPSHOT', message, 'later');
    this.reason = reason;
  }
}
const failed = (why: string): SnapshotError =>
  new SnapshotError('SnapshotContentCreationFailed', `Failed to create snapshot content with error ${why}`);

/**
 * Creates the content for a snapshot of a claim. Returns undefined if the default class had to be written to the
 * snapshot first, which requeues it.
 * @throws `SnapshotError`.
 */
async function makeContent(
  duty: VolumeSnapshotStepContext,
  snapshot: VolumeSnapshot,
): Promise<VolumeSnapshotContent | undefined> {
  const { context, term } = duty;
  const { metadata, spec, status } = snapshot;
  const claimName = spec.source.persistentVolumeClaimName;
  if (claimName === undefined || status?.boundVolumeSnapshotContentName !== undefined)
    throw new SnapshotError(
      'SnapshotContentMissing',
      `VolumeSnapshotContent ${snapshotContentNameOf(snapshot)} is missing`,
    );
  const { namespace = '', name = '', uid = '' } = metadata;
  const { claim, volume } = sourceOf(context, { namespace, name: claimName });
  const { driver = '', volumeHandle = '' } = volume.spec?.csi ?? {};
  const snapshotClass = await classFor(duty, snapshot, driver);
  if (spec.volumeSnapshotClassName === undefined) {
    const object = { ...snapshot, spec: { ...spec, volumeSnapshotClassName: snapshotClass.metadata.name ?? '' } };
    await context.write(term, { verb: 'update', resource: VOLUME_SNAPSHOTS, object });
    return undefined;
  }
  if (!isHeld(claim)) {
    const body = { metadata: { uid: claim.metadata.uid, finalizers: [CLAIM_SNAPSHOT_FINALIZER] } };
    await context.write(term, {
      verb: 'patch',
      resource: VOLUME_CLAIMS,
      namespace,
      name: claimName,
      patch: { type: 'strategic', body },
    });
  }
  const content: VolumeSnapshotContent = {
    apiVersion: API_VERSION,
    kind: 'VolumeSnapshotContent',
    metadata: { name: generatedSnapshotContentName(snapshot), finalizers: [SNAPSHOT_CONTENT_FINALIZER] },
    spec: {
      driver,
      deletionPolicy: snapshotClass.deletionPolicy,
      source: { volumeHandle },
      sourceVolumeMode: volume.spec?.volumeMode ?? 'Filesystem',
      volumeSnapshotClassName: snapshotClass.metadata.name ?? '',
      volumeSnapshotRef: { apiVersion: API_VERSION, kind: 'VolumeSnapshot', namespace, name, uid },
    },
  };
  const secret = snapshotSecretOf(snapshotClass, content);
  if (secret !== undefined)
    content.metadata.annotations = {
      [`${SNAPSHOT_DELETION_SECRET_PREFIX}-name`]: secret.name ?? '',
      [`${SNAPSHOT_DELETION_SECRET_PREFIX}-namespace`]: secret.namespace ?? '',
    };
  const made = await context.write(term, { verb: 'create', resource: VOLUME_SNAPSHOT_CONTENTS, object: content });
  const message = `Waiting for a snapshot ${namespace}/${name} to be created by the CSI driver.`;
  recordEvent(context, snapshot, { type: 'Normal', reason: 'CreatingSnapshot', message });
  return made as VolumeSnapshotContent;
}

/** Returns the claim and the volume that a snapshot is to be taken of. @throws `SnapshotError`. */
function sourceOf(
  { informers }: ControllerContext,
  { namespace, name }: { namespace: string; name: string },
): { claim: PersistentVolumeClaim; volume: PersistentVolume } {
  const claim = informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS).get(namespace, name);
  if (claim === undefined) throw failed(`persistentvolumeclaim "${name}" not found`);
  if (claim.metadata.deletionTimestamp !== undefined && !isHeld(claim))
    throw failed(`persistentvolumeclaim "${name}" is being deleted`);
  const volume = informers.whole<PersistentVolume>(PERSISTENT_VOLUMES).get(undefined, claim.spec?.volumeName ?? '');
  if (!isClaimBound(claim) || volume === undefined)
    throw failed(`the PVC ${name} is not yet bound to a PV, will not attempt to take a snapshot`);
  if (volume.spec?.csi === undefined || volume.spec.csi.driver === LOCAL_PATH_DRIVER)
    throw failed(
      `the volume of ${name} is a directory of its node; snapshots are taken of volumes that a CSI driver has made`,
    );
  return { claim, volume };
}

/** Returns the VolumeSnapshotClass that a snapshot names, or the driver's default class. @throws `SnapshotError`. */
async function classFor(
  { context }: VolumeSnapshotStepContext,
  { spec }: VolumeSnapshot,
  driver: string,
): Promise<VolumeSnapshotClass> {
  const { client } = context;
  const name = spec.volumeSnapshotClassName;
  if (name !== undefined) {
    const named = await findStoredObject<VolumeSnapshotClass>(client, VOLUME_SNAPSHOT_CLASSES, { name });
    if (named === undefined) throw failed(`volumesnapshotclass "${name}" not found`);
    if (named.driver === driver) return named;
    throw failed(`VolumeSnapshotClass ${name} is for the driver ${named.driver}, and the volume is from ${driver}`);
  }
  const { items } = await client.list<VolumeSnapshotClass>(VOLUME_SNAPSHOT_CLASSES);
  const defaults = items.filter(
    (one) => one.driver === driver && one.metadata.annotations?.[DEFAULT_SNAPSHOT_CLASS_ANNOTATION] === 'true',
  );
  const [only] = defaults;
  if (only !== undefined && defaults.length === 1) return only;
  if (only === undefined)
    throw failed(
      `cannot find default snapshot class for the driver ${driver}: name one in spec.volumeSnapshotClassName, ` +
        `or give one the annotation ${DEFAULT_SNAPSHOT_CLASS_ANNOTATION}: "true"`,
    );
  const all = defaults.map(({ metadata }) => metadata.name).join(', ');
  throw failed(`${defaults.length} default snapshot classes were found for the driver ${driver}: ${all}`);
}

/** Binds a pre-provisioned content to its snapshot. @throws `SnapshotError`, if the content refers to another snapshot. */
async function bindContent(
  { context, term }: VolumeSnapshotStepContext,
  { metadata, spec }: VolumeSnapshot,
  content: VolumeSnapshotContent,
): Promise<VolumeSnapshotContent> {
  const { name } = content.metadata;
  const { volumeSnapshotRef: of } = content.spec;
  if (!isContentOfSnapshot({ metadata, spec }, content))
    throw new SnapshotError(
      'SnapshotContentMisbound',
      `VolumeSnapshotContent [${name}] is bound to a different snapshot`,
    );
  if (spec.source.volumeSnapshotContentName !== undefined && content.spec.source.snapshotHandle === undefined) {
    const why = 'VolumeSnapshotContent is dynamically provisioned while expecting a pre-provisioned one';
    throw new SnapshotError('SnapshotContentMismatch', why);
  }
  if ((of.uid ?? '') !== '') return content;
  const className = spec.volumeSnapshotClassName;
  const changed: VolumeSnapshotContent['spec'] = {
    ...content.spec,
    volumeSnapshotRef: { ...of, uid: metadata.uid ?? '' },
    ...(className === undefined ? {} : { volumeSnapshotClassName: className }),
  };
  const object = { ...content, spec: changed };
  return (await context.write(term, {
    verb: 'update',
    resource: VOLUME_SNAPSHOT_CONTENTS,
    object,
  })) as VolumeSnapshotContent;
}

/** Copies the status of the VolumeSnapshotContent into the status of the VolumeSnapshot. */
async function showContent(
  duty: VolumeSnapshotStepContext,
  snapshot: VolumeSnapshot,
  content: VolumeSnapshotContent,
): Promise<void> {
  const { context } = duty;
  const { creationTime, readyToUse = false, restoreSize, error } = content.status ?? {};
  const { error: _before, ...before } = snapshot.status ?? {};
  const status: VolumeSnapshot['status'] = {
    ...before,
    boundVolumeSnapshotContentName: content.metadata.name ?? '',
    readyToUse,
    ...(creationTime === undefined ? {} : { creationTime: formatTime(Number(creationTime) / 1e6) }),
    ...(restoreSize === undefined ? {} : { restoreSize: binaryText(restoreSize) }),
    ...(error === undefined || readyToUse ? {} : { error }),
  };
  if (!(await writeStatus(duty, snapshot, status))) return;
  const key = objectCacheKey(snapshot);
  const note = (reason: string, message: string): void =>
    recordEvent(context, snapshot, { type: 'Normal', reason, message });
  if (before.creationTime === undefined && creationTime !== undefined)
    note('SnapshotCreated', `Snapshot ${key} was successfully created by the CSI driver.`);
  if (before.readyToUse !== true && readyToUse) note('SnapshotReady', `Snapshot ${key} is ready to use.`);
}

const binaryText = (bytes: number | bigint): string =>
  formatQuantity({ ...parseQuantity(String(bytes)), format: 'BinarySI' });

/** Reports an error in the snapshot's status and as an Event. Returns the time at which that error began. */
async function reportSnapshotError(
  duty: VolumeSnapshotStepContext,
  snapshot: VolumeSnapshot,
  { reason, message }: SnapshotError,
): Promise<string> {
  recordEvent(duty.context, snapshot, { type: 'Warning', reason, message });
  const now = formatTime(duty.context.clock.wallMs());
  const { error } = snapshot.status ?? {};
  if (error?.message === message) return error.time ?? now;
  await writeStatus(duty, snapshot, { ...snapshot.status, readyToUse: false, error: { message, time: now } });
  return now;
}

/** Writes the snapshot's status if it differs, and returns true if it did. */
async function writeStatus(
  { context, term }: VolumeSnapshotStepContext,
  snapshot: VolumeSnapshot,
  status: NonNullable<VolumeSnapshot['status']>,
): Promise<boolean> {
  const before: Record<string, unknown> = { ...snapshot.status };
  const names = new Set([...Object.keys(before), ...Object.keys(status)]);
  const now: Record<string, unknown> = { ...status };
  if ([...names].every((name) => JSON.stringify(before[name]) === JSON.stringify(now[name]))) return false;
  const object = { ...snapshot, status };
  await context.write(term, { verb: 'update', resource: VOLUME_SNAPSHOTS, subresource: 'status', object });
  return true;
}

/** Finalizes a deleted snapshot. With deletionPolicy Delete, the snapshot remains until its content is deleted. */
async function endSnapshot(
  duty: VolumeSnapshotStepContext,
  snapshot: VolumeSnapshot,
  content: VolumeSnapshotContent | undefined,
): Promise<void> {
  const { context, term } = duty;
  const { metadata } = snapshot;
  const { namespace = '', name = '', finalizers = [] } = metadata;
  const its = content !== undefined && isContentOfSnapshot(snapshot, content) ? content : undefined;
  const isUsed = context.informers
    .whole<PersistentVolumeClaim>(VOLUME_CLAIMS)
    .byIndex(BY_VOLUME_SOURCE_INDEX, `snapshot/${namespace}/${name}`)
    .some((claim) => claimPredatesSnapshotDeletion(claim, metadata.deletionTimestamp));
  if (its !== undefined && isUsed && finalizers.includes(SNAPSHOT_SOURCE_FINALIZER)) {
    const message = 'Snapshot is being used to restore a PVC';
    recordEvent(context, snapshot, { type: 'Warning', reason: 'SnapshotDeletePending', message });
    return; // The snapshot is requeued when the restore finishes.
  }
  if (its !== undefined) await markDeleted(duty, its);
  const goesAlong = its?.spec.deletionPolicy === 'Delete';
  if (its !== undefined && goesAlong && its.metadata.deletionTimestamp === undefined) {
    const options = { preconditions: { uid: its.metadata.uid ?? '' } };
    const write = {
      verb: 'delete',
      resource: VOLUME_SNAPSHOT_CONTENTS,
      name: its.metadata.name ?? '',
      options,
    } as const;
    await context.write(term, write);
  }
  const ended = new Set(
    goesAlong ? [SNAPSHOT_SOURCE_FINALIZER] : [SNAPSHOT_SOURCE_FINALIZER, SNAPSHOT_BOUND_FINALIZER],
  );
  const kept = finalizers.filter((one) => !ended.has(one));
  if (kept.length === finalizers.length) return;
  const object = { ...snapshot, metadata: { ...metadata, finalizers: kept } };
  await context.write(term, { verb: 'update', resource: VOLUME_SNAPSHOTS, object });
}

/** Annotates a VolumeSnapshotContent to allow the deletion of its data. Returns true if the annotation is new. */
async function markDeleted(
  { context, term }: VolumeSnapshotStepContext,
  { metadata }: VolumeSnapshotContent,
): Promise<boolean> {
  if (metadata.annotations?.[SNAPSHOT_DELETING_ANNOTATION] !== undefined) return false;
  const { name = '', uid = '' } = metadata;
  const body = { metadata: { uid, annotations: { [SNAPSHOT_DELETING_ANNOTATION]: 'yes' } } };
  await context.write(term, {
    verb: 'patch',
    resource: VOLUME_SNAPSHOT_CONTENTS,
    name,
    patch: { type: 'merge', body },
  });
  return true;
}

/** Reconciles a VolumeSnapshotContent as snapshot-controller does. Returns true if the object was changed. */
async function reconcileContent(duty: VolumeSnapshotStepContext, content: VolumeSnapshotContent): Promise<boolean> {
  const { context, term } = duty;
  const { metadata, spec } = content;
  const { finalizers = [], deletionTimestamp } = metadata;
  if (deletionTimestamp === undefined && !finalizers.includes(SNAPSHOT_CONTENT_FINALIZER)) {
    const object = { ...content, metadata: { ...metadata, finalizers: [...finalizers, SNAPSHOT_CONTENT_FINALIZER] } };
    await context.write(term, { verb: 'update', resource: VOLUME_SNAPSHOT_CONTENTS, object });
    return true;
  }
  const { namespace, name = '', uid = '' } = spec.volumeSnapshotRef;
  if (uid === '') return false;
  const snapshot = await findStoredObject<VolumeSnapshot>(context.client, VOLUME_SNAPSHOTS, { namespace, name });
  if (snapshot?.metadata.uid === uid) return false;
  // The VolumeSnapshotContent itself remains until a user deletes it, because its missing VolumeSnapshot may be
  // restored from a backup.
  return await markDeleted(duty, content);
}

function recordEvent(context: ControllerContext, snapshot: VolumeSnapshot, note: EventInput): void {
  const subject = { ...snapshot, apiVersion: API_VERSION, kind: 'VolumeSnapshot' };
  context.recorder('snapshot-controller').record(subject, note);
}
