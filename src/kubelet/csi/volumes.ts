/**
 * Mounts the volumes of CSI drivers for the Pods of this node. Each mount is first recorded in a file next to the
 * mounts, so that the node's next process can take it over, and unmount whatever no longer belongs to a Pod.
 */
import { csiVolumeInUseName, isSinglePodCapability } from '#src/api/csi-volumes.ts';
import { REPLICATED_VOLUME_DRIVER } from '#src/api/volume-binding.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createPerKeyTaskQueue } from '#src/base/in-sequence.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { PluginFolder } from '#src/base/ports/plugins.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { createPodResourceSweeper } from '../devices.ts';
import type { CsiDriverRegistry } from './drivers.ts';
import {
  buildCsiMountRecord,
  CSI_LIVENESS_TIMEOUT_MS,
  type CsiMountRecord,
  type CsiVolume,
  expandCsiVolumeOnNode,
  type ExpandedCsiVolume,
  publishCsiVolume,
  stageCsiVolume,
  unpublishCsiVolume,
  unstageCsiVolume,
} from './mount-calls.ts';
import { PendingCsiMounts } from './pending-mounts.ts';

const MOUNTS_UNKNOWN: ExpiringProblemKind = {
  part: 'csi-volumes',
  effect: 'Volumes of deleted Pods may stay mounted.',
  remedy: 'Remove the cause and restart the node.',
  afterMs: 0,
  expiresMs: Infinity,
};

export interface CsiVolumes {
  /** Reads what an earlier process of this node had mounted. */
  recover(): Promise<void>;
  /**
   * Mounts the volume and returns its path on this host. `isRunning` means that its Pod is still running from an
   * earlier process, so an existing mount is left as it is.
   */
  publish(volume: CsiVolume, options: { isRunning: boolean; podEnded?: AbortSignal | undefined }): Promise<string>;
  /**
   * True if `publish` has returned this path and a file system must be mounted there. False for drivers that only write
   * files into a folder and mount nothing.
   */
  isWatched(hostPath: string): boolean;
  isReplicated(hostPath: string): boolean;
  /** The identity of the file system that is mounted at the path now; undefined if there is none. */
  mountedAt(hostPath: string): string | undefined;
  /** The identity of the file system that was mounted at the path when a container last started. */
  notedAt(hostPath: string): string | undefined;
  /**
   * Confirms the mount before a container starts, and returns the file system's identity.
   * @throws KUBELET_VOLUME if there is none, PLUGIN_*.
   */
  confirm(hostPath: string): Promise<string>;
  /** Unmounts all volumes of a Pod. */
  unpublish(podUid: string): Promise<void>;
  /** The volumes that are mounted, or are being mounted or unmounted. */
  mounts(): Pick<CsiMountRecord, 'podUid' | 'driver'>[];
  expand(volume: ExpandedCsiVolume, bytes: number): Promise<void>;
  /** Unmounts the volumes that belong to none of these Pods. Call it only with a confirmed list of Pods. */
  sweep(podUids: ReadonlySet<string>): void;
  /** Maps a host path that a Pod names to the corresponding path of this node. */
  ownPath(path: string): string;
  /** The volumes that are in use and must not be detached, for the node's status; undefined if not known yet. */
  inUse(): string[] | undefined;
}

const idOf = ({ podUid, name }: Pick<CsiMountRecord, 'podUid' | 'name'>): string => `${podUid}.${name}`;
const keyOf = ({ driver, handle }: Pick<CsiMountRecord, 'driver' | 'handle'>): string => `${driver}/${handle}`;

/** Waits for all of the work, and then throws the first failure. */
async function allDone(work: Promise<void>[]): Promise<void> {
  const failed = (await Promise.allSettled(work)).find((result) => result.status === 'rejected');
  if (failed !== undefined) throw failed.reason;
}

export function createCsiVolumes(options: {
  drivers: CsiDriverRegistry;
  folder: PluginFolder;
  log: Log;
  nodeName: string;
  /** Called when the set of volumes in use has changed. */
  changed: () => void;
}): CsiVolumes {
  const { drivers, folder, log, nodeName, changed } = options;
  const notes = new Map<string, CsiMountRecord>();
  /**
   * Operations on one volume run in sequence, so that the last Pod to leave does not unstage the volume while a new Pod
   * is mounting it.
   */
  const sequences = createPerKeyTaskQueue();
  const pending = new PendingCsiMounts();
  /** The volumes staged by this process. What an earlier process staged may have been lost in a reboot. */
  const staged = new Set<string>();
  const recovered = Promise.withResolvers<void>();
  let isRecovered = false;

  const inSequence = async <T>(key: string, work: () => Promise<T>): Promise<T> => {
    await recovered.promise;
    return await sequences(key, work);
  };

  const othersOf = (note: CsiMountRecord): CsiMountRecord[] =>
    [...notes.values()].filter((other) => other !== note && other.staging !== '' && keyOf(other) === keyOf(note));

  const fileSystemOf = (note: CsiMountRecord): string | undefined => folder.fileSystemAt?.(note.target);
  const isWatched = (note: CsiMountRecord): boolean =>
    note.fileSystem !== undefined || (note.driver === REPLICATED_VOLUME_DRIVER && folder.fileSystemAt !== undefined);
  const isLost = (note: CsiMountRecord): boolean => isWatched(note) && fileSystemOf(note) === undefined;
  /** The mount records, keyed by the host paths that `publish` has returned. */
  const published = new Map<string, CsiMountRecord>();

  async function confirm(hostPath: string): Promise<string> {
    const note = published.get(hostPath);
    // The replicated volume driver is pinged first, because its file systems still look mounted after its process has
    // died. If a driver process responds, it has already unmounted such stale file systems.
    if (note?.driver === REPLICATED_VOLUME_DRIVER)
      await drivers.driver(REPLICATED_VOLUME_DRIVER).call('csi.v1.Node/NodeGetInfo', {}, CSI_LIVENESS_TIMEOUT_MS);
    const fileSystem = note && fileSystemOf(note);
    if (note === undefined || fileSystem === undefined)
      throw new KontikiError('KUBELET_VOLUME', 'it is not mounted', 'later');
    if (note.fileSystem !== fileSystem)
      await inSequence(keyOf(note), async () => {
        note.fileSystem = fileSystem;
        if (notes.get(idOf(note)) === note) await folder.save(idOf(note), note);
      });
    return fileSystem;
  }

  const mount = async (volume: CsiVolume, signal?: AbortSignal): Promise<CsiMountRecord> => {
    const driver = drivers.driver(volume.driver);
    const note = buildCsiMountRecord(volume, driver, nodeName);
    const isTaken = [...notes.values()].some((one) => keyOf(one) === keyOf(note) && one.podUid !== note.podUid);
    // A single-Pod volume is also in use while it is being mounted for another Pod, or is still mounted after that Pod
    // has terminated.
    if (isSinglePodCapability(volume.capability) && isTaken) {
      const why = 'volume uses the ReadWriteOncePod access mode and is already in use by another pod';
      throw new KontikiError('KUBELET_VOLUME', why, 'later');
    }
    const at = { note, driver, folder };
    note.fileSystem = notes.get(idOf(note))?.fileSystem;
    await folder.save(idOf(note), note);
    notes.set(idOf(note), note);
    changed();
    const isStaged = staged.has(keyOf(note)) && othersOf(note).some((other) => other.isMounted && !isLost(other));
    if (note.staging !== '' && !isStaged) {
      await stageCsiVolume(at, volume, signal);
      staged.add(keyOf(note));
    }
    await publishCsiVolume(at, volume);
    note.isMounted = true;
    note.fileSystem = fileSystemOf(note);
    await folder.save(idOf(note), note);
    return note;
  };

  const unmount = async (note: CsiMountRecord): Promise<void> => {
    // Another call has removed the mount record in the meantime.
    if (notes.get(idOf(note)) !== note) return;
    const at = { note, driver: drivers.driver(note.driver), folder };
    await unpublishCsiVolume(at);
    if (note.staging !== '' && othersOf(note).length === 0) {
      staged.delete(keyOf(note));
      await unstageCsiVolume(at);
    }
    notes.delete(idOf(note));
    published.delete(folder.hostPath(note.target));
    await folder.forget(idOf(note));
    changed();
  };

  const unmountAll = async (podUid: string): Promise<void> => {
    await recovered.promise;
    const own = [...notes.values()].filter((note) => note.podUid === podUid);
    // While the volume works, no attempt waits for its copies.
    for (const note of own) if (!note.isMounted || isLost(note)) pending.cancel(note);
    await allDone(own.map((note) => inSequence(keyOf(note), () => unmount(note))));
  };

  const sweep = createPodResourceSweeper({ log, failure: 'failed to unmount a CSI volume', takeBack: unmountAll });

  return {
    async recover() {
      try {
        for (const note of (await folder.notes()) as CsiMountRecord[])
          if ('handle' in note) notes.set(idOf(note), note);
      } catch (error) {
        log.error('failed to read the saved list of CSI mounts', { error: errorMessageOf(error) }, MOUNTS_UNKNOWN);
      }
      isRecovered = true;
      recovered.resolve();
      if (notes.size > 0) changed();
    },
    publish: (volume, { isRunning, podEnded }) =>
      pending.run(volume, podEnded, (signal) =>
        inSequence(keyOf(volume), async () => {
          const known = notes.get(idOf(volume));
          const note = isRunning && known?.isMounted === true ? known : await mount(volume, signal);
          // Earlier releases did not record the file system.
          note.fileSystem ??= fileSystemOf(note);
          const hostPath = folder.hostPath(note.target);
          published.set(hostPath, note);
          return hostPath;
        }),
      ),
    isWatched: (hostPath) => published.has(hostPath) && isWatched(published.get(hostPath)!),
    isReplicated: (hostPath) => published.get(hostPath)?.driver === REPLICATED_VOLUME_DRIVER,
    mountedAt: (hostPath) => (published.has(hostPath) ? fileSystemOf(published.get(hostPath)!) : undefined),
    notedAt: (hostPath) => published.get(hostPath)?.fileSystem,
    confirm,
    unpublish: unmountAll,
    mounts: () => [...notes.values()],
    async expand(volume, bytes) {
      const note = notes.get(idOf(volume));
      if (note === undefined) return;
      const driver = drivers.driver(note.driver);
      if (driver.expands)
        await inSequence(keyOf(note), () => expandCsiVolumeOnNode({ note, driver, folder }, volume, bytes));
    },
    sweep(podUids) {
      sweep(new Set([...notes.values()].map(({ podUid }) => podUid)).difference(podUids));
    },
    ownPath: (path) => folder.ownPath(path),
    inUse() {
      if (!isRecovered) return undefined;
      return [
        ...new Set([...notes.values()].map(({ driver, handle }) => csiVolumeInUseName(driver, handle))),
      ].toSorted();
    },
  };
}
