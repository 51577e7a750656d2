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
  const records = new Map<string, CsiMountRecord>();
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

  const othersOf = (record: CsiMountRecord): CsiMountRecord[] =>
    [...records.values()].filter((other) => other !== record && other.staging !== '' && keyOf(other) === keyOf(record));

  const fileSystemOf = (record: CsiMountRecord): string | undefined => folder.fileSystemAt?.(record.target);
  const isWatched = (record: CsiMountRecord): boolean =>
    record.fileSystem !== undefined ||
    (record.driver === REPLICATED_VOLUME_DRIVER && folder.fileSystemAt !== undefined);
  const isLost = (record: CsiMountRecord): boolean => isWatched(record) && fileSystemOf(record) === undefined;
  /** The mount records, keyed by the host paths that `publish` has returned. */
  const published = new Map<string, CsiMountRecord>();

  async function confirm(hostPath: string): Promise<string> {
    const record = published.get(hostPath);
    // The replicated volume driver is pinged first, because its file systems still look mounted after its process has
    // died. If a driver process responds, it has already unmounted such stale file systems.
    if (record?.driver === REPLICATED_VOLUME_DRIVER)
      await drivers.driver(REPLICATED_VOLUME_DRIVER).call('csi.v1.Node/NodeGetInfo', {}, CSI_LIVENESS_TIMEOUT_MS);
    const fileSystem = record && fileSystemOf(record);
    if (record === undefined || fileSystem === undefined)
      throw new KontikiError('KUBELET_VOLUME', 'it is not mounted', 'later');
    if (record.fileSystem !== fileSystem)
      await inSequence(keyOf(record), async () => {
        record.fileSystem = fileSystem;
        if (records.get(idOf(record)) === record) await folder.save(idOf(record), record);
      });
    return fileSystem;
  }

  const mount = async (volume: CsiVolume, signal?: AbortSignal): Promise<CsiMountRecord> => {
    const driver = drivers.driver(volume.driver);
    const record = buildCsiMountRecord(volume, driver, nodeName);
    const isTaken = [...records.values()].some((one) => keyOf(one) === keyOf(record) && one.podUid !== record.podUid);
    // A single-Pod volume is also in use while it is being mounted for another Pod, or is still mounted after that Pod
    // has terminated.
    if (isSinglePodCapability(volume.capability) && isTaken) {
      const why = 'volume uses the ReadWriteOncePod access mode and is already in use by another pod';
      throw new KontikiError('KUBELET_VOLUME', why, 'later');
    }
    const at = { record, driver, folder };
    record.fileSystem = records.get(idOf(record))?.fileSystem;
    await folder.save(idOf(record), record);
    records.set(idOf(record), record);
    changed();
    const isStaged = staged.has(keyOf(record)) && othersOf(record).some((other) => other.isMounted && !isLost(other));
    if (record.staging !== '' && !isStaged) {
      await stageCsiVolume(at, volume, signal);
      staged.add(keyOf(record));
    }
    await publishCsiVolume(at, volume);
    record.isMounted = true;
    record.fileSystem = fileSystemOf(record);
    await folder.save(idOf(record), record);
    return record;
  };

  const unmount = async (record: CsiMountRecord): Promise<void> => {
    // Another call has removed the mount record in the meantime.
    if (records.get(idOf(record)) !== record) return;
    const at = { record, driver: drivers.driver(record.driver), folder };
    await unpublishCsiVolume(at);
    if (record.staging !== '' && othersOf(record).length === 0) {
      staged.delete(keyOf(record));
      await unstageCsiVolume(at);
    }
    records.delete(idOf(record));
    published.delete(folder.hostPath(record.target));
    await folder.forget(idOf(record));
    changed();
  };

  const unmountAll = async (podUid: string): Promise<void> => {
    await recovered.promise;
    const own = [...records.values()].filter((record) => record.podUid === podUid);
    // While the volume works, no attempt waits for its copies.
    for (const record of own) if (!record.isMounted || isLost(record)) pending.cancel(record);
    await allDone(own.map((record) => inSequence(keyOf(record), () => unmount(record))));
  };

  const sweep = createPodResourceSweeper({ log, failure: 'failed to unmount a CSI volume', takeBack: unmountAll });

  return {
    async recover() {
      try {
        for (const record of (await folder.notes()) as CsiMountRecord[])
          if ('handle' in record) records.set(idOf(record), record);
      } catch (error) {
        log.error('failed to read the saved list of CSI mounts', { error: errorMessageOf(error) }, MOUNTS_UNKNOWN);
      }
      isRecovered = true;
      recovered.resolve();
      if (records.size > 0) changed();
    },
    publish: (volume, { isRunning, podEnded }) =>
      pending.run(volume, podEnded, (signal) =>
        inSequence(keyOf(volume), async () => {
          const known = records.get(idOf(volume));
          const record = isRunning && known?.isMounted === true ? known : await mount(volume, signal);
          // Earlier releases did not record the file system.
          record.fileSystem ??= fileSystemOf(record);
          const hostPath = folder.hostPath(record.target);
          published.set(hostPath, record);
          return hostPath;
        }),
      ),
    isWatched: (hostPath) => published.has(hostPath) && isWatched(published.get(hostPath)!),
    isReplicated: (hostPath) => published.get(hostPath)?.driver === REPLICATED_VOLUME_DRIVER,
    mountedAt: (hostPath) => (published.has(hostPath) ? fileSystemOf(published.get(hostPath)!) : undefined),
    notedAt: (hostPath) => published.get(hostPath)?.fileSystem,
    confirm,
    unpublish: unmountAll,
    mounts: () => [...records.values()],
    async expand(volume, bytes) {
      const record = records.get(idOf(volume));
      if (record === undefined) return;
      const driver = drivers.driver(record.driver);
      if (driver.expands)
        await inSequence(keyOf(record), () => expandCsiVolumeOnNode({ record, driver, folder }, volume, bytes));
    },
    sweep(podUids) {
      sweep(new Set([...records.values()].map(({ podUid }) => podUid)).difference(podUids));
    },
    ownPath: (path) => folder.ownPath(path),
    inUse() {
      if (!isRecovered) return undefined;
      return [
        ...new Set([...records.values()].map(({ driver, handle }) => csiVolumeInUseName(driver, handle))),
      ].toSorted();
    },
  };
}
