/**
 * Makes the CSI calls for a VolumeSnapshotContent: creating the snapshot, polling its readiness, and deleting it. In
 * Kubernetes the driver's csi-snapshotter sidecar does this, and where that sidecar runs the work is left to it. After
 * external-snapshotter/pkg/sidecar-controller, 8.
 */
import { addAlwaysSerializedFields } from '#src/api/always-written.ts';
import { csiControllerCapabilities } from '#src/api/csi-volumes.ts';
import { decodeObject } from '#src/api/decode.ts';
import { formatTime } from '#src/api/object.ts';
import type { CSINode, PersistentVolume, SecretReference } from '#src/api/objects/storage.ts';
import { CSI_NODES, PERSISTENT_VOLUMES } from '#src/api/resources.ts';
import {
  SNAPSHOT_CONTENT_FINALIZER,
  SNAPSHOT_CREATING_ANNOTATION,
  SNAPSHOT_DELETING_ANNOTATION,
  SNAPSHOT_DELETION_SECRET_PREFIX,
  VOLUME_SNAPSHOT_API_GROUP,
  VOLUME_SNAPSHOT_CLASSES,
  VOLUME_SNAPSHOT_CONTENTS,
  type VolumeSnapshotClass,
  type VolumeSnapshotContent,
} from '#src/api/snapshots.ts';
import { REPLICATED_VOLUME_DRIVER } from '#src/api/volume-binding.ts';
import { isApiError } from '#src/api/api-error.ts';
import { backoffMs } from '#src/base/backoff.ts';
import { parseExactInteger } from '#src/base/exact-integers.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { grpcStatusIn } from '#src/base/fixed-texts.ts';
import type { ControllerContext } from '../context.ts';
import { findStoredObject } from '../find-stored.ts';
import {
  callCsiController,
  chooseCsiDriverNode,
  CSI_PARAMETER_PREFIX,
  csiCreateParameters,
  readCsiSecret,
} from './calls.ts';
import { isHandledByCsiSidecar } from './sidecars.ts';

/**
 * The annotation of a VolumeSnapshotContent that holds its volume's node affinity as JSON, because a snapshot often
 * outlives its volume.
 */
const NODE_AFFINITY = 'csi.kontiki/node-affinity';
/** The maximum number of concurrent calls per driver, so that a hanging driver blocks only its own snapshots. */
const DRIVER_CALLS_MAX = 8;
const BUSY_MS = 1_000;
/** The first retry delay after a failed call. It doubles with each failure. */
const RETRY_MIN_MS = 500;
const RETRY_MAX_MS = 60_000;
/**
 * The bounds of the polling interval for a snapshot that is not ready yet. The interval is a tenth of the snapshot's
 * age.
 */
const READY_MIN_MS = 1_000;
const READY_MAX_MS = 60_000;

/** The controller context and the leader term under which a snapshot step writes. */
export interface VolumeSnapshotStepContext {
  readonly context: ControllerContext;
  readonly term: number;
}

interface Snapshot {
  sizeBytes: number;
  snapshotId: string;
  creationTime: { seconds: number; nanos: number } | null;
  readyToUse: boolean;
}

export interface SnapshotContentReconciler {
  serve(duty: VolumeSnapshotStepContext, content: VolumeSnapshotContent): Promise<void>;
  /**
   * The names of the contents that need a driver call which cannot be made now, because the driver is on no node or has
   * its own sidecar.
   */
  waiting(): Iterable<string>;
  forget(name: string): void;
}

export function createSnapshotContentReconciler(
  context: ControllerContext,
  lookAfter: (name: string, delayMs: number) => void,
): SnapshotContentReconciler {
  const { clock, informers } = context;
  const waiting = new Set<string>();
  const calls = new Map<string, number>();
  /**
   * Back-off state, keyed by content name. Until `untilMs` (monotonic) the driver is not called again unless the
   * content is deleted. This is needed because the controller's own writes also requeue the content.
   */
  const resting = new Map<string, { failures: number; untilMs: number; isEnding: boolean }>();

  const serve = async (duty: VolumeSnapshotStepContext, content: VolumeSnapshotContent): Promise<void> => {
    const { name = '', creationTimestamp = '', deletionTimestamp } = content.metadata;
    const { driver, deletionPolicy } = content.spec;
    const isEnding = deletionTimestamp !== undefined;
    waiting.delete(name);
    const volume = volumeOf(context, content);
    const affinity = volume?.spec?.nodeAffinity;
    const isNoted = content.metadata.annotations?.[NODE_AFFINITY] !== undefined;
    if (affinity !== undefined && !isNoted && !isEnding && driver !== REPLICATED_VOLUME_DRIVER) {
      // The watch event of this write requeues the content.
      await patch(duty, content, { metadata: { annotations: { [NODE_AFFINITY]: JSON.stringify(affinity) } } });
      return;
    }
    if (!needsDriverCall(content)) return;
    // A retained snapshot needs no driver call, and the driver may have been uninstalled long ago.
    if (isEnding && deletionPolicy === 'Retain' && !isHandledByCsiSidecar(informers, driver, 'csi-snapshotter'))
      return await release(duty, content);
    const node = chooseCsiDriverNode(informers, { driver, ability: 'snapshot', sidecar: 'csi-snapshotter', volume });
    if (node === undefined) {
      waiting.add(name);
      return;
    }
    const last = resting.get(name)?.isEnding === isEnding ? resting.get(name) : undefined;
    const restMs = (last?.untilMs ?? 0) - clock.monotonicMs();
    if (restMs > 0) return lookAfter(name, restMs);
    const open = calls.get(driver) ?? 0;
    if (open >= DRIVER_CALLS_MAX) return lookAfter(name, BUSY_MS);
    calls.set(driver, open + 1);
    const rest = (failures: number, delayMs: number): void => {
      resting.set(name, { failures, isEnding, untilMs: clock.monotonicMs() + delayMs });
      lookAfter(name, delayMs);
    };
    try {
      const result = await callDriverForContent(duty, content, node);
      const ageMs = clock.wallMs() - Date.parse(creationTimestamp);
      const failures = last?.failures ?? 0;
      if (result === 'done') resting.delete(name);
      else if (result === 'atWork') rest(0, Math.min(Math.max(ageMs / 10, READY_MIN_MS), READY_MAX_MS));
      else rest(failures + 1, backoffMs({ firstMs: RETRY_MIN_MS, maxMs: RETRY_MAX_MS }, failures + 1));
    } finally {
      const left = (calls.get(driver) ?? 1) - 1;
      if (left > 0) calls.set(driver, left);
      else calls.delete(driver);
    }
  };
  return {
    serve,
    waiting: () => [...waiting],
    forget(name) {
      waiting.delete(name);
      resting.delete(name);
    },
  };
}

/** Returns true if the driver has something to do for this content. */
function needsDriverCall({ metadata, spec, status }: VolumeSnapshotContent): boolean {
  const { deletionTimestamp, annotations = {}, finalizers = [] } = metadata;
  // If the VolumeSnapshot was deleted before the driver created the snapshot, the snapshot is no longer needed.
  const isVain = annotations[SNAPSHOT_DELETING_ANNOTATION] !== undefined && spec.source.snapshotHandle === undefined;
  if (deletionTimestamp === undefined) return status?.readyToUse !== true && !isVain;
  // A VolumeSnapshotContent that is being deleted is retained for as long as its VolumeSnapshot exists.
  const isUnbound = spec.source.snapshotHandle !== undefined && (spec.volumeSnapshotRef.uid ?? '') === '';
  return (
    finalizers.includes(SNAPSHOT_CONTENT_FINALIZER) &&
    (isUnbound || annotations[SNAPSHOT_DELETING_ANNOTATION] !== undefined)
  );
}

/** Returns the snapshot's source volume. If that is deleted, returns a placeholder with the same node affinity. */
function volumeOf(
  { informers }: ControllerContext,
  { metadata, spec }: VolumeSnapshotContent,
): PersistentVolume | undefined {
  const { driver, source } = spec;
  const volume = informers
    .whole<PersistentVolume>(PERSISTENT_VOLUMES)
    .list()
    .find(({ spec: one }) => one?.csi?.driver === driver && one.csi.volumeHandle === source.volumeHandle);
  const noted = metadata.annotations?.[NODE_AFFINITY];
  if (volume !== undefined || noted === undefined) return volume;
  try {
    const typeName = 'io.k8s.api.core.v1.PersistentVolume';
    const given = { metadata: {}, spec: { nodeAffinity: JSON.parse(noted) as unknown } };
    const { object } = decodeObject(given, typeName, { fieldValidation: 'Ignore' });
    addAlwaysSerializedFields(typeName, object);
    return object as unknown as PersistentVolume;
  } catch {
    return undefined; // The annotation was overwritten with an invalid value.
  }
}

/**
 * Makes the driver call that a content needs. `atWork` means that the driver must be polled again. A failure is
 * recorded in the content's status and as an Event.
 */
async function callDriverForContent(
  duty: VolumeSnapshotStepContext,
  content: VolumeSnapshotContent,
  node: string,
): Promise<'done' | 'atWork' | 'failed'> {
  const isEnding = content.metadata.deletionTimestamp !== undefined;
  try {
    if (!isEnding) return (await takeSnapshot(duty, content, node)) ? 'done' : 'atWork';
    await remove(duty, content, node);
    return 'done';
  } catch (error) {
    if (isApiError(error)) throw error;
    const [reason, message] = isEnding
      ? ['SnapshotDeleteError', `Failed to delete snapshot: ${errorMessageOf(error)}`]
      : ['SnapshotCreationFailed', failureOf(content, error)];
    const subject = { ...content, apiVersion: `${VOLUME_SNAPSHOT_API_GROUP}/v1`, kind: 'VolumeSnapshotContent' };
    duty.context.recorder('csi-snapshotter').record(subject, { type: 'Warning', reason, message });
    if (content.status?.error?.message !== message) {
      // Earlier writes have changed the content's resourceVersion, so set the status with a patch.
      const time = formatTime(duty.context.clock.wallMs());
      const status = { error: { message, time }, ...(isEnding ? {} : { readyToUse: false }) };
      await patch(duty, content, { status }, 'status');
    }
    return 'failed';
  }
}

function failureOf({ spec }: VolumeSnapshotContent, error: unknown): string {
  const { volumeHandle, snapshotHandle } = spec.source;
  return volumeHandle === undefined
    ? `Failed to check and update snapshot content: failed to get the snapshot ${snapshotHandle}: ${errorMessageOf(error)}`
    : `Failed to check and update snapshot content: failed to take snapshot of the volume ${volumeHandle}: ${errorMessageOf(error)}`;
}

/** Creates or looks up the snapshot in the driver, and returns true if it is ready. */
async function takeSnapshot(
  duty: VolumeSnapshotStepContext,
  content: VolumeSnapshotContent,
  node: string,
): Promise<boolean> {
  const { context } = duty;
  const { snapshotHandle } = content.spec.source;
  const found =
    snapshotHandle === undefined
      ? await create(duty, content, node)
      : await find(context, { content, node, snapshotHandle });
  const { seconds, nanos } = found.creationTime ?? { seconds: Math.floor(context.clock.wallMs() / 1000), nanos: 0 };
  const status = {
    snapshotHandle: found.snapshotId,
    creationTime: parseExactInteger(String(BigInt(seconds) * 1_000_000_000n + BigInt(nanos))),
    readyToUse: found.readyToUse,
    restoreSize: found.sizeBytes,
    error: null,
  };
  await patch(duty, content, { status }, 'status');
  return found.readyToUse;
}

/** Calls CreateSnapshot. The driver recognises a retry by the snapshot's name. */
async function create(
  duty: VolumeSnapshotStepContext,
  content: VolumeSnapshotContent,
  node: string,
): Promise<Snapshot> {
  const { context } = duty;
  const { driver, source, volumeSnapshotRef, volumeSnapshotClassName: name = '' } = content.spec;
  const snapshotClass = await findStoredObject<VolumeSnapshotClass>(context.client, VOLUME_SNAPSHOT_CLASSES, { name });
  if (snapshotClass === undefined && name !== '') throw new Error(`volumesnapshotclass "${name}" not found`);
  const request = {
    sourceVolumeId: source.volumeHandle ?? '',
    name: `snapshot-${volumeSnapshotRef.uid}`,
    parameters: csiCreateParameters(driver, snapshotClass?.parameters ?? {}, {
      'volumesnapshot/name': volumeSnapshotRef.name ?? '',
      'volumesnapshot/namespace': volumeSnapshotRef.namespace ?? '',
      'volumesnapshotcontent/name': content.metadata.name ?? '',
    }),
    secrets: await readCsiSecret(context, snapshotClass && snapshotSecretOf(snapshotClass, content)),
  };
  // Annotate the VolumeSnapshotContent before calling the driver, so that a later deletion knows that the driver may
  // hold a snapshot for it.
  if (content.metadata.annotations?.[SNAPSHOT_CREATING_ANNOTATION] === undefined)
    await patch(duty, content, { metadata: { annotations: { [SNAPSHOT_CREATING_ANNOTATION]: 'yes' } } });
  const done = () => patch(duty, content, { metadata: { annotations: { [SNAPSHOT_CREATING_ANNOTATION]: null } } });
  try {
    const answer = await callCsiController(context, { node, driver, method: 'CreateSnapshot', request });
    const { snapshot } = answer as { snapshot: Snapshot | null };
    if (!snapshot?.snapshotId) throw new Error(`the driver ${driver} gave no id of the snapshot that it took`);
    if (content.metadata.deletionTimestamp === undefined) await done();
    return snapshot;
  } catch (error) {
    if (isRefusal(error)) await done();
    throw error;
  }
}

/** Returns true for a final gRPC error, after which the driver is no longer working on the request. */
function isRefusal(error: unknown): boolean {
  const status = grpcStatusIn(errorMessageOf(error));
  return status !== undefined && !['ABORTED', 'CANCELLED', 'DEADLINE_EXCEEDED', 'UNAVAILABLE'].includes(status);
}

/** Looks up an existing snapshot in the driver. A driver that cannot list snapshots is assumed to have it. */
async function find(
  context: ControllerContext,
  { content, node, snapshotHandle }: { content: VolumeSnapshotContent; node: string; snapshotHandle: string },
): Promise<Snapshot> {
  const { driver, volumeSnapshotClassName: name = '' } = content.spec;
  const csiNode = context.informers.whole<CSINode>(CSI_NODES).get(undefined, node);
  if (csiNode === undefined || !csiControllerCapabilities(csiNode, driver).includes('listSnapshots'))
    return { snapshotId: snapshotHandle, readyToUse: true, sizeBytes: 0, creationTime: null };
  const snapshotClass = await findStoredObject<VolumeSnapshotClass>(context.client, VOLUME_SNAPSHOT_CLASSES, { name });
  const secrets = await readCsiSecret(
    context,
    snapshotClass && snapshotSecretOf(snapshotClass, content, 'snapshotter-list'),
  );
  const request = { snapshotId: snapshotHandle, secrets };
  const answer = await callCsiController(context, { node, driver, method: 'ListSnapshots', request });
  const { entries } = answer as { entries: { snapshot: Snapshot | null }[] };
  const found = entries.find(({ snapshot }) => snapshot?.snapshotId === snapshotHandle)?.snapshot;
  if (!found) throw new Error(`the driver ${driver} has no snapshot ${snapshotHandle}`);
  return found;
}

/** Deletes the snapshot in the driver, and removes the content's finalizer. */
async function remove(duty: VolumeSnapshotStepContext, content: VolumeSnapshotContent, node: string): Promise<void> {
  const { context } = duty;
  const { metadata, spec, status } = content;
  let snapshotId = status?.snapshotHandle ?? spec.source.snapshotHandle;
  // The response to CreateSnapshot was lost. Repeat the call to learn the snapshot's id.
  if (snapshotId === undefined && metadata.annotations?.[SNAPSHOT_CREATING_ANNOTATION] !== undefined)
    snapshotId = await create(duty, content, node).then(
      (one) => one.snapshotId,
      (error: unknown) => {
        if (isRefusal(error)) return undefined;
        throw error;
      },
    );
  const {
    [`${SNAPSHOT_DELETION_SECRET_PREFIX}-name`]: name = '',
    [`${SNAPSHOT_DELETION_SECRET_PREFIX}-namespace`]: namespace = '',
  } = metadata.annotations ?? {};
  if (snapshotId !== undefined) {
    const request = { snapshotId, secrets: await readCsiSecret(context, { name, namespace }) };
    await callCsiController(context, { node, driver: spec.driver, method: 'DeleteSnapshot', request });
  }
  await release(duty, content);
}

async function release(
  { context, term }: VolumeSnapshotStepContext,
  { metadata }: VolumeSnapshotContent,
): Promise<void> {
  const stored = await findStoredObject<VolumeSnapshotContent>(context.client, VOLUME_SNAPSHOT_CONTENTS, {
    name: metadata.name ?? '',
  });
  if (stored?.metadata.uid !== metadata.uid || stored === undefined) return;
  const finalizers = (stored.metadata.finalizers ?? []).filter((one) => one !== SNAPSHOT_CONTENT_FINALIZER);
  const object = { ...stored, metadata: { ...stored.metadata, finalizers } };
  await context.write(term, { verb: 'update', resource: VOLUME_SNAPSHOT_CONTENTS, object });
}

async function patch(
  { context, term }: VolumeSnapshotStepContext,
  { metadata }: VolumeSnapshotContent,
  change: { metadata?: object; status?: object },
  subresource?: string,
): Promise<void> {
  const { name = '', uid = '' } = metadata;
  const body = { ...change, metadata: { uid, ...change.metadata } };
  await context.write(term, {
    verb: 'patch',
    resource: VOLUME_SNAPSHOT_CONTENTS,
    name,
    patch: { type: 'merge', body },
    ...(subresource === undefined ? {} : { subresource }),
  });
}

/**
 * Returns the Secret reference that a VolumeSnapshotClass specifies, with the variables in its name and namespace
 * expanded.
 */
export function snapshotSecretOf(
  { parameters = {} }: VolumeSnapshotClass,
  { metadata, spec }: VolumeSnapshotContent,
  purpose = 'snapshotter',
): SecretReference | undefined {
  const name = parameters[`${CSI_PARAMETER_PREFIX}${purpose}-secret-name`];
  const namespace = parameters[`${CSI_PARAMETER_PREFIX}${purpose}-secret-namespace`];
  if (name === undefined) return undefined;
  const filled = (template: string): string =>
    template
      .replaceAll('${volumesnapshot.name}', spec.volumeSnapshotRef.name ?? '')
      .replaceAll('${volumesnapshot.namespace}', spec.volumeSnapshotRef.namespace ?? '')
      .replaceAll('${volumesnapshotcontent.name}', metadata.name ?? '');
  return { name: filled(name), namespace: filled(namespace ?? spec.volumeSnapshotRef.namespace ?? '') };
}
