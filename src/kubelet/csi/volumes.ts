/**
 * Volumes of CSI drivers, mounted for the Pods of this node. Each mount is noted first, in a file beside the mounts: the next
 * process of the node goes on with it, and unmounts what belongs to no Pod any more.
 */
import { isForOnePod, REPLICATED, volumeInUse, toldTo, type VolumeCapability } from '#src/api/volume-binding.ts';
import type { Log } from '#src/base/ports/clock.ts';
import type { PluginFolder } from '#src/base/ports/plugins.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { createSweeper } from '../devices.ts';
import type { Drivers, Driver } from './drivers.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import { createSequences } from '#src/base/loop.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const MOUNTS_UNKNOWN: ExpiringProblemKind = {
  part: 'csi-volumes',
  effect: 'Volumes of deleted Pods may stay mounted.',
  remedy: 'Remove the cause and restart the node.',
  afterMs: 0,
  expiresMs: Infinity,
};

export interface CsiVolume {
  podUid: string;
  /** The name of the PersistentVolume, or of the volume in the Pod. */
  name: string;
  driver: string;
  handle: string;
  context: Record<string, string>;
  /** The publish context of the attachment. */
  publishContext: Record<string, string>;
  capability: VolumeCapability;
  isReadOnly: boolean;
  /** The volume is defined in the Pod itself, so that the mount is all there is. */
  isInline: boolean;
  secrets: { stage: Record<string, string>; publish: Record<string, string> };
  /** The group that gets the files. */
  fsGroup?: number | undefined;
}

export interface GrownVolume extends Pick<CsiVolume, 'podUid' | 'name' | 'capability'> {
  secrets: Record<string, string>;
}

export interface CsiVolumes {
  /** Reads what an earlier process of this node had mounted. */
  recover(): Promise<void>;
  /**
   * Mounts the volume and returns where it lies on this host. `isRunning`: its Pod runs on from an earlier process, and what is
   * mounted stays as it is.
   */
  publish(volume: CsiVolume, options: { isRunning: boolean }): Promise<string>;
  /** True if `publish` has returned this path, and a file system must be mounted there. Some drivers only fill a folder. */
  isWatched(hostPath: string): boolean;
  /** Names the file system that is mounted there now; undefined: none is. */
  mountedAt(hostPath: string): string | undefined;
  /** The same as it was when a container was started last. */
  notedAt(hostPath: string): string | undefined;
  /** A container is about to start. Returns the name of the file system. Faults: KUBELET_VOLUME if there is none, PLUGIN_*. */
  confirm(hostPath: string): Promise<string>;
  /** The Pod needs its volumes no more. */
  unpublish(podUid: string): Promise<void>;
  expand(volume: GrownVolume, bytes: number): Promise<void>;
  /** Undoes what is of no Pod. Only with a confirmed list of them. */
  sweep(podUids: ReadonlySet<string>): void;
  /** A path of the host that a Pod names. */
  ownPath(path: string): string;
  /** Volumes for the status of the node, which are not to be detached. Undefined: not known yet. */
  inUse(): string[] | undefined;
}

const idOf = ({ podUid, name }: Pick<MountNote, 'podUid' | 'name'>): string => `${podUid}.${name}`;
const keyOf = ({ driver, handle }: Pick<MountNote, 'driver' | 'handle'>): string => `${driver}/${handle}`;

/** Waits for all of the work, and then throws the first failure. */
async function allDone(work: Promise<void>[]): Promise<void> {
  const failed = (await Promise.allSettled(work)).find((result) => result.status === 'rejected');
  if (failed !== undefined) throw failed.reason;
}

export function createCsiVolumes(options: {
  drivers: Drivers;
  folder: PluginFolder;
  log: Log;
  nodeName: string;
  /** Called when the set of volumes in use has changed. */
  changed: () => void;
}): CsiVolumes {
  const { drivers, folder, log, nodeName, changed } = options;
  const notes = new Map<string, MountNote>();
  /** Work on one volume is done in sequence: the last Pod that leaves must not take the volume from one that comes. */
  const sequences = createSequences();
  /** Volumes staged since this process began: what an earlier one had staged may have gone with a restart of the machine. */
  const staged = new Set<string>();
  const recovered = Promise.withResolvers<void>();
  let isRecovered = false;

  const inSequence = async <T>(key: string, work: () => Promise<T>): Promise<T> => {
    await recovered.promise;
    return await sequences(key, work);
  };

  const othersOf = (note: MountNote): MountNote[] =>
    [...notes.values()].filter((other) => other !== note && other.staging !== '' && keyOf(other) === keyOf(note));

  const fileSystemOf = (note: MountNote): string | undefined => folder.fileSystemAt?.(note.target);
  const isWatched = (note: MountNote): boolean =>
    note.fileSystem !== undefined || (note.driver === REPLICATED && folder.fileSystemAt !== undefined);
  const isLost = (note: MountNote): boolean => isWatched(note) && fileSystemOf(note) === undefined;
  /** By their paths on this host, as `publish` has returned them. */
  const published = new Map<string, MountNote>();

  async function confirm(hostPath: string): Promise<string> {
    const note = published.get(hostPath);
    // Its file systems look mounted after its process has died. A process that answers has unmounted them.
    if (note?.driver === REPLICATED) await drivers.driver(REPLICATED).call('csi.v1.Node/NodeGetInfo', {}, ALIVE_MS);
    const fileSystem = note && fileSystemOf(note);
    if (note === undefined || fileSystem === undefined) throw new Fault('KUBELET_VOLUME', 'it is not mounted', 'later');
    if (note.fileSystem !== fileSystem)
      await inSequence(keyOf(note), async () => {
        note.fileSystem = fileSystem;
        if (notes.get(idOf(note)) === note) await folder.save(idOf(note), note);
      });
    return fileSystem;
  }

  const mount = async (volume: CsiVolume): Promise<MountNote> => {
    const driver = drivers.driver(volume.driver);
    const note = noteOf(volume, driver, nodeName);
    const isTaken = [...notes.values()].some((one) => keyOf(one) === keyOf(note) && one.podUid !== note.podUid);
    // Also while the volume is being mounted for the other, or still is after its end.
    if (isForOnePod(volume.capability) && isTaken) {
      const why = 'volume uses the ReadWriteOncePod access mode and is already in use by another pod';
      throw new Fault('KUBELET_VOLUME', why, 'later');
    }
    const at = { note, driver, folder };
    note.fileSystem = notes.get(idOf(note))?.fileSystem;
    await folder.save(idOf(note), note);
    notes.set(idOf(note), note);
    changed();
    const isStaged = staged.has(keyOf(note)) && othersOf(note).some((other) => other.isMounted && !isLost(other));
    if (note.staging !== '' && !isStaged) {
      await stage(at, volume);
      staged.add(keyOf(note));
    }
    await publish(at, volume);
    note.isMounted = true;
    note.fileSystem = fileSystemOf(note);
    await folder.save(idOf(note), note);
    return note;
  };

  const unmount = async (note: MountNote): Promise<void> => {
    // Another call has removed the note meanwhile.
    if (notes.get(idOf(note)) !== note) return;
    const at = { note, driver: drivers.driver(note.driver), folder };
    await unpublish(at);
    if (note.staging !== '' && othersOf(note).length === 0) {
      staged.delete(keyOf(note));
      await unstage(at);
    }
    notes.delete(idOf(note));
    published.delete(folder.hostPath(note.target));
    await folder.forget(idOf(note));
    changed();
  };

  const unmountAll = async (podUid: string): Promise<void> => {
    await recovered.promise;
    const own = [...notes.values()].filter((note) => note.podUid === podUid);
    await allDone(own.map((note) => inSequence(keyOf(note), () => unmount(note))));
  };

  const sweep = createSweeper({ log, failure: 'a volume stays mounted', takeBack: unmountAll });

  return {
    async recover() {
      try {
        for (const note of (await folder.notes()) as MountNote[]) if ('handle' in note) notes.set(idOf(note), note);
      } catch (error) {
        log.error('what was mounted before is not known', { error: messageOf(error) }, MOUNTS_UNKNOWN);
      }
      isRecovered = true;
      recovered.resolve();
      if (notes.size > 0) changed();
    },
    publish: (volume, { isRunning }) =>
      inSequence(keyOf(volume), async () => {
        const known = notes.get(idOf(volume));
        const note = isRunning && known?.isMounted === true ? known : await mount(volume);
        // Earlier releases have not noted it.
        note.fileSystem ??= fileSystemOf(note);
        const hostPath = folder.hostPath(note.target);
        published.set(hostPath, note);
        return hostPath;
      }),
    isWatched: (hostPath) => published.has(hostPath) && isWatched(published.get(hostPath)!),
    mountedAt: (hostPath) => (published.has(hostPath) ? fileSystemOf(published.get(hostPath)!) : undefined),
    notedAt: (hostPath) => published.get(hostPath)?.fileSystem,
    confirm,
    unpublish: unmountAll,
    async expand(volume, bytes) {
      const note = notes.get(idOf(volume));
      if (note === undefined) return;
      const driver = drivers.driver(note.driver);
      if (driver.expands) await inSequence(keyOf(note), () => expand({ note, driver, folder }, volume, bytes));
    },
    sweep(podUids) {
      sweep(new Set([...notes.values()].map(({ podUid }) => podUid)).difference(podUids));
    },
    ownPath: (path) => folder.ownPath(path),
    inUse() {
      if (!isRecovered) return undefined;
      return [...new Set([...notes.values()].map(({ driver, handle }) => volumeInUse(driver, handle)))].toSorted();
    },
  };
}

// The calls to a CSI driver that mount a volume on this node and unmount it (CSI: NodeStageVolume to NodeUnstageVolume).

/** The time that Kubernetes, too, waits for one call. A driver that hangs holds up the Pods that use it for so long at a time. */
export const CALL_MS = 120_000;
const ALIVE_MS = 10_000;

/** A mount as the file beside the mounts keeps it. */
interface MountNote {
  /** The two together name it. */
  podUid: string;
  name: string;
  driver: string;
  handle: string;
  /** The mount point, below the folder that is shared with the drivers. */
  target: string;
  /** '': it has none. */
  staging: string;
  /** The driver has confirmed the mount. */
  isMounted: boolean;
  /** What was mounted there when a container was started last; absent: the driver mounts nothing. */
  fileSystem?: string | undefined;
}

/** One mount with what is needed to call its driver. */
export interface Mount {
  note: MountNote;
  driver: Driver;
  folder: PluginFolder;
}

function noteOf(volume: CsiVolume, driver: Driver, nodeName: string): MountNote {
  const { podUid, name, handle } = volume;
  // Nodes that share a host, and its driver, stage each for itself.
  const hash = toHex(sha256(new TextEncoder().encode(`${nodeName} ${handle}`)));
  const staging =
    driver.stages && !volume.isInline ? `plugins/kubernetes.io/csi/${volume.driver}/${hash}/globalmount` : '';
  const target =
    volume.capability.block === undefined
      ? `pods/${podUid}/volumes/kubernetes.io~csi/${name}/mount`
      : // The driver puts the device itself there.
        `plugins/kubernetes.io/csi/volumeDevices/publish/${name}/${podUid}`;
  return { podUid, name, driver: volume.driver, handle, target, staging, isMounted: false };
}

const parentOf = (path: string): string => path.slice(0, path.lastIndexOf('/'));

/** The group that gets the files of the volume; undefined: they stay as they are. */
const groupOf = ({ capability, isReadOnly, fsGroup }: CsiVolume): number | undefined =>
  capability.mount !== undefined && !isReadOnly ? fsGroup : undefined;

/** The part that the requests to stage and to publish have in common. */
function requestOf({ note, driver, folder }: Mount, volume: CsiVolume): object {
  const group = groupOf(volume);
  const capability = toldTo(volume.capability, driver.tellsOnePod);
  const volumeCapability =
    group !== undefined && driver.takesGroup
      ? { ...capability, mount: { ...capability.mount, volumeMountGroup: String(group) } }
      : capability;
  return {
    volumeId: note.handle,
    publishContext: volume.publishContext,
    volumeCapability,
    volumeContext: volume.context,
    ...(note.staging === '' ? {} : { stagingTargetPath: folder.pathFor(driver.plugin, note.staging) }),
  };
}

async function stage(mount: Mount, volume: CsiVolume): Promise<void> {
  await mount.folder.make(mount.note.staging);
  const request = { ...requestOf(mount, volume), secrets: volume.secrets.stage };
  await mount.driver.call('csi.v1.Node/NodeStageVolume', request, CALL_MS);
}

async function publish(mount: Mount, volume: CsiVolume): Promise<void> {
  const { note, driver, folder } = mount;
  await folder.make(parentOf(note.target));
  const request = {
    ...requestOf(mount, volume),
    targetPath: folder.pathFor(driver.plugin, note.target),
    readonly: volume.isReadOnly,
    secrets: volume.secrets.publish,
  };
  await driver.call('csi.v1.Node/NodePublishVolume', request, CALL_MS);
  const group = groupOf(volume);
  if (group !== undefined && !driver.takesGroup) await folder.giveToGroup(note.target, group);
}

async function unpublish({ note, driver, folder }: Mount): Promise<void> {
  const targetPath = folder.pathFor(driver.plugin, note.target);
  await driver.call('csi.v1.Node/NodeUnpublishVolume', { volumeId: note.handle, targetPath }, CALL_MS);
  await folder.removeEmpty(note.target);
  await folder.removeEmpty(parentOf(note.target));
}

async function unstage({ note, driver, folder }: Mount): Promise<void> {
  const stagingTargetPath = folder.pathFor(driver.plugin, note.staging);
  await driver.call('csi.v1.Node/NodeUnstageVolume', { volumeId: note.handle, stagingTargetPath }, CALL_MS);
  await folder.removeEmpty(note.staging);
}

async function expand(
  { note, driver, folder }: Mount,
  { capability, secrets }: GrownVolume,
  bytes: number,
): Promise<void> {
  const request = {
    volumeId: note.handle,
    volumePath: folder.pathFor(driver.plugin, note.target),
    capacityRange: { requiredBytes: bytes },
    volumeCapability: toldTo(capability, driver.tellsOnePod),
    secrets,
    ...(note.staging === '' ? {} : { stagingTargetPath: folder.pathFor(driver.plugin, note.staging) }),
  };
  await driver.call('csi.v1.Node/NodeExpandVolume', request, CALL_MS);
}
