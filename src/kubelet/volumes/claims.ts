/**
 * PersistentVolumeClaim volumes: directories on this host that outlive their Pods. A local-path volume is stored next
 * to the Pod volumes, under the volume's name instead of a Pod's uid, and its directory is removed when the
 * PersistentVolume is deleted.
 */
import { type ClaimResizeStep, claimStatusAfter, isWaitingForNodeResize } from '#src/api/claim-resize.ts';
import { deepEqual, formatTime } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { parseQuantity, quantityWholeValue } from '#src/api/quantity.ts';
import { PERSISTENT_VOLUMES, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { localPathOf } from '#src/api/local-path.ts';
import {
  AWAITS_RESTORE_ANNOTATION,
  claimNameOf,
  foreignEphemeralClaimError,
  isClaimBound,
  LOCAL_PATH_DATA_DIRECTORY,
  LOCAL_PATH_EXISTED_MARKER,
  LOCAL_PATH_FINALIZER,
  LOCAL_PATH_HANDLE_PATTERN,
  PV_PROTECTION_FINALIZER,
} from '#src/api/volume-binding.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import type { NodeCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import type { CsiVolume } from '../csi/mount-calls.ts';
import { type CsiObjectLookup, csiVolumeOf, expandedCsiVolumeOf } from '../csi/volume-source.ts';
import type { CsiVolumes } from '../csi/volumes.ts';

const NOT_REMOVED: ExpiringProblemKind = {
  part: 'volumes',
  effect: 'The affected PersistentVolume stays, and keeps its disk space.',
  expiresMs: 120_000,
  needsLeader: true,
};

/** The retry delay after a directory could not be removed or the API server did not respond. */
const REMOVE_RETRY_MS = 10_000;

export interface ClaimMountContext {
  pod: Pod;
  nodeName: string;
  references: VolumeClaimLookup & CsiObjectLookup;
  /** True if the Pod was already running before this node process started. */
  isRunning?: boolean;
  neighbours?: () => readonly { pod: Pod; volumePaths: ReadonlyMap<string, string> }[];
}

export interface VolumeClaimLookup {
  claim(name: string): Promise<PersistentVolumeClaim | undefined>;
  volume(name: string): Promise<PersistentVolume | undefined>;
}

/** The path of a claim's volume on this host. @throws KUBELET_VOLUME, RUNTIME_VOLUME. */
export async function openClaimVolume(
  volumes: Volumes,
  name: string,
  place: ClaimMountContext & {
    isReadOnly: boolean;
    /** The volume's name in the Pod. */ mountName: string;
    publish: (volume: CsiVolume) => Promise<string>;
    client: Client;
  },
): Promise<string> {
  const { pod, nodeName, references } = place;
  const refuse = (why: string, retry: KontikiError['retry'] = 'later'): never => {
    throw new KontikiError('KUBELET_VOLUME', why, retry);
  };
  const claim = (await references.claim(name)) ?? refuse(`persistentvolumeclaim "${name}" not found`);
  const stranger = foreignEphemeralClaimError(pod, claim);
  if (stranger !== undefined) return refuse(stranger);
  if (!isClaimBound(claim)) return refuse(`persistentvolumeclaim "${name}" is not bound`);
  const volumeName = claim.spec?.volumeName ?? '';
  const volume = (await references.volume(volumeName)) ?? refuse(`persistentvolume "${volumeName}" not found`);
  const { claimRef, hostPath, local, csi, nfs, mountOptions = [], volumeMode } = volume.spec ?? {};
  if (claimRef?.uid !== claim.metadata.uid) return refuse(`persistentvolume "${volumeName}" is bound to another claim`);
  if (volume.metadata.annotations?.[AWAITS_RESTORE_ANNOTATION] !== undefined)
    return refuse(`persistentvolume "${volumeName}" waits for its data from 'kontiki restore --cluster'`);
  const misuse = misuseOf(pod, name, volumeMode);
  if (misuse !== undefined) return refuse(misuse, 'never');
  if (claim.spec?.accessModes?.includes('ReadWriteOncePod') === true && isUsedByOthers(place, name))
    return refuse('volume uses the ReadWriteOncePod access mode and is already in use by another pod');
  const directory = localPathOf(volume);
  if (volumeMode === 'Block' && local !== undefined && directory === undefined) {
    await volumes.openHostPath({ path: local.path, type: 'BlockDevice' });
    return local.path;
  }
  if (volumeMode === 'Block' && (csi === undefined || directory !== undefined))
    return refuse(`persistentvolume "${volumeName}" has volumeMode Block, which only csi and local volumes can have`);
  if (hostPath !== undefined) {
    await volumes.openHostPath({ path: hostPath.path, type: hostPath.type ?? '' });
    return hostPath.path;
  }
  // As in Kubernetes, fsGroup is not applied to an NFS server's files.
  if (nfs !== undefined) {
    const options = [...mountOptions, ...(place.isReadOnly || nfs.readOnly === true ? ['ro'] : [])];
    const at = { podUid: pod.metadata.uid ?? '', name: place.mountName };
    return (await volumes.mountNfs({ ...at, server: nfs.server, path: nfs.path, options })).hostPath;
  }
  const { fsGroup, fsGroupChangePolicy } = pod.spec?.securityContext ?? {};
  if (local !== undefined && directory === undefined) {
    await volumes.openHostPath({ path: local.path, type: 'Directory' });
    // As in Kubernetes, fsGroup is not applied again while any Pod is using the files.
    if (fsGroup !== undefined && !place.isReadOnly && !place.isRunning && !isUsedByOthers(place, name))
      await volumes.giveToGroup({ path: local.path, fsGroup, unlessRootHas: fsGroupChangePolicy === 'OnRootMismatch' });
    return local.path;
  }
  if (directory === undefined) {
    if (csi === undefined) return refuse('this kind of volume is not supported here', 'never');
    return await place.publish(await csiVolumeOf(volume, { ...place, node: nodeName }));
  }
  if (directory.node !== nodeName)
    return refuse(`persistentvolume "${volumeName}" is on the node ${directory.node}`, 'never');
  if (!LOCAL_PATH_HANDLE_PATTERN.test(directory.handle))
    return refuse(`volumeHandle "${directory.handle}" is not the name of a volume`, 'never');
  try {
    const made = await volumes.makeEmptyDir({
      podUid: directory.handle,
      name: LOCAL_PATH_DATA_DIRECTORY,
      medium: '',
      ...(fsGroup === undefined ? {} : { fsGroup }),
      mustExist: isMarked(volume),
    });
    // Marking the volume as used is not awaited, so that Pods can start without a quorum. `reconcileMountedClaim`
    // retries on failure.
    void markUsed(volume, place.client);
    return made.hostPath;
  } catch (error) {
    if (!isKontikiError(error, 'RUNTIME_VOLUME_LOST')) throw error;
    return refuse(
      `the data of persistentvolumeclaim "${name}" is not on the node ${nodeName} any more: ${errorMessageOf(error)}. ` +
        'Restore this directory, or delete the claim and its Pod to start empty',
    );
  }
}

/**
 * Returns true if another Pod on this node has the claim mounted. A Pod with a fixed nodeName bypasses the scheduler,
 * which would have kept it off this node.
 */
function isUsedByOthers({ pod, neighbours }: ClaimMountContext, claim: string): boolean {
  return (neighbours?.() ?? []).some(
    ({ pod: other, volumePaths }) =>
      other.metadata.uid !== pod.metadata.uid &&
      other.metadata.namespace === pod.metadata.namespace &&
      (other.spec?.volumes ?? []).some((one) => volumePaths.has(one.name) && claimNameOf(other, one) === claim),
  );
}

/**
 * Returns an error message if a container uses the claim in the wrong mode: a Block volume belongs in volumeDevices,
 * any other in volumeMounts.
 */
function misuseOf(pod: Pod, claim: string, volumeMode = 'Filesystem'): string | undefined {
  const { volumes = [], containers = [], initContainers = [] } = pod.spec ?? {};
  const names = new Set(volumes.filter((one) => claimNameOf(pod, one) === claim).map(({ name }) => name));
  const wrong = volumeMode === 'Block' ? 'volumeMounts' : 'volumeDevices';
  for (const container of [...initContainers, ...containers]) {
    const used = container[wrong]?.find(({ name }) => names.has(name));
    if (used !== undefined) return `volume ${used.name} has volumeMode ${volumeMode}, but is specified in ${wrong}`;
  }
  return undefined;
}

const isMarked = ({ metadata }: PersistentVolume): boolean =>
  metadata.annotations?.[LOCAL_PATH_EXISTED_MARKER] !== undefined;

/**
 * Annotates the PersistentVolume to record that its directory was created. From then on, a missing directory means data
 * loss rather than first use. Never rejects.
 */
async function markUsed(volume: PersistentVolume, client: Client): Promise<void> {
  if (isMarked(volume)) return;
  const { name = '', uid = '' } = volume.metadata;
  const body = { metadata: { uid, annotations: { [LOCAL_PATH_EXISTED_MARKER]: 'yes' } } };
  await client.patch(PERSISTENT_VOLUMES, name, { type: 'strategic', body }).catch(() => undefined);
}

/**
 * Reconciles a claim that a Pod uses: finishes the work that the Pod's start did not wait for, and applies later
 * changes.
 */
export async function reconcileMountedClaim(
  name: string,
  place: ClaimMountContext & { csi?: CsiVolumes | undefined; client: Client; nowMs?: (() => number) | undefined },
): Promise<void> {
  const { references, nodeName, client } = place;
  const volumeName = (await references.claim(name))?.spec?.volumeName ?? '';
  const volume = volumeName === '' ? undefined : await references.volume(volumeName);
  if (volume !== undefined && isHere(volume, nodeName)) void markUsed(volume, client);
  await expandClaimVolume(name, place);
}

/** Returns true if the PersistentVolume is a local-path directory on this node. */
const isHere = (volume: PersistentVolume, nodeName: string): boolean => localPathOf(volume)?.node === nodeName;

/** Expands the file system of a claim's volume, while it is in use, after the volume has been enlarged. */
async function expandClaimVolume(
  name: string,
  place: ClaimMountContext & { csi?: CsiVolumes | undefined; client: Client; nowMs?: (() => number) | undefined },
): Promise<void> {
  const { pod, references, csi, client, nowMs } = place;
  const found = await references.claim(name);
  if (csi === undefined || nowMs === undefined || found === undefined) return;
  const volume = await references.volume(found.spec?.volumeName ?? '');
  const size = volume?.spec?.capacity?.['storage'];
  if (volume === undefined || size === undefined || !isWaitingForNodeResize(found, size)) return;
  let claim = found;
  const record = async (step: ClaimResizeStep): Promise<void> => {
    const status = claimStatusAfter(claim.status ?? {}, step, formatTime(nowMs()));
    if (deepEqual(status, claim.status)) return;
    claim = await client.update(VOLUME_CLAIMS, { ...claim, status }, { subresource: 'status' });
  };
  if (claim.status?.allocatedResourceStatuses?.['storage'] === 'NodeResizePending')
    await record({ step: 'nodeStarted' });
  try {
    await csi.expand(await expandedCsiVolumeOf(volume, pod, references), quantityWholeValue(parseQuantity(size)));
  } catch (error) {
    await record({ step: 'nodeFailed', message: errorMessageOf(error) });
    throw error;
  }
  await record({ step: 'finished', size });
}

export interface VolumeRemover {
  start(): void;
  stop(): void;
}

/**
 * Removes the directories of PersistentVolumes that are being deleted, and then their finalizer, which completes the
 * deletion.
 */
export function createVolumeRemover(options: {
  client: Client;
  clock: Clock;
  log: Log;
  cache: NodeCache;
  /** The store of the volumes' directories. */
  directories: Pick<Volumes, 'remove'>;
  nodeName: string;
}): VolumeRemover {
  const { client, clock, log, directories, nodeName } = options;
  const volumes = options.cache.volumesOf(nodeName);
  const busy = new Set<string>();
  let timer: Timer | undefined;

  /**
   * Returns true if the directory can be removed: the volume is being deleted, and the binder has removed its
   * protection finalizer.
   */
  const isDue = (volume: PersistentVolume): boolean => {
    const { finalizers = [], deletionTimestamp } = volume.metadata;
    const isFree = finalizers.includes(LOCAL_PATH_FINALIZER) && !finalizers.includes(PV_PROTECTION_FINALIZER);
    return isHere(volume, nodeName) && isFree && deletionTimestamp !== undefined;
  };

  const remove = async (volume: PersistentVolume): Promise<void> => {
    const { metadata, spec } = volume;
    const { name = '', uid = '' } = metadata;
    if (busy.has(uid)) return;
    busy.add(uid);
    try {
      const handle = localPathOf(volume)?.handle ?? '';
      if (spec?.persistentVolumeReclaimPolicy === 'Delete' && LOCAL_PATH_HANDLE_PATTERN.test(handle))
        await directories.remove(handle);
      const body = { metadata: { uid, '$deleteFromPrimitiveList/finalizers': [LOCAL_PATH_FINALIZER] } };
      await client.patch(PERSISTENT_VOLUMES, name, { type: 'strategic', body });
    } catch (error) {
      log.warn(
        'failed to reclaim a local-path PersistentVolume; retrying',
        { volume: name, error: errorMessageOf(error) },
        NOT_REMOVED,
      );
      timer?.cancel();
      timer = clock.after(REMOVE_RETRY_MS, removeDueVolumes);
    } finally {
      busy.delete(uid);
    }
  };
  const removeDueVolumes = (): void => {
    for (const volume of volumes.list()) if (isDue(volume)) void remove(volume);
  };
  volumes.onChange((type, volume) => {
    if (type !== 'DELETED' && isDue(volume)) void remove(volume);
  });
  return {
    start: () => volumes.start(),
    stop() {
      timer?.cancel();
      volumes.stop();
    },
  };
}
