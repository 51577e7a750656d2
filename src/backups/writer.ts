/** The part of scheduled backups that runs on every node: it writes a backup when the leader requests one. */
import type { Peers } from '#src/base/ports/peers.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { errorMessageOf, Fault } from '#src/base/fault.ts';
import { watchClockJumps } from '#src/base/stored-time.ts';
import {
  backupName,
  writeAndPruneBackups,
  backupLocationOf,
  backupTimeFromName,
  formatBackupTimestamp,
  type WrittenBackup,
  type VolumeBackupSummary,
} from './write-and-prune.ts';
import type { S3Credentials } from './s3-signature.ts';
import type { BackupSettings } from './settings.ts';
import type { BackupTarget } from './target.ts';
import type { BackupVolumeSnapshots, VolumeBackupService } from './volume-backups.ts';
import { createS3BackupTarget } from './s3-target.ts';
import { createDirectoryBackupTarget } from './directory-target.ts';

export const BACKUP_WRITE_RPC = 'backups.write';

export interface BackupWriteRequest {
  settings: BackupSettings;
  credentials: S3Credentials | undefined;
  /** True if the last successful backup in this directory was on another disk than the data. */
  wasApart?: boolean;
  /** The timestamp, in ms, of an earlier backup that is complete except for some volumes. */
  unfinishedMs?: number;
}

export function serveBackupWriteRequests(options: {
  wire: Peers;
  clock: Clock;
  ports: Pick<Ports, 'http' | 'crypto'>;
  clusterId: string;
  /** Opens a directory on the host; undefined if this node has no host file system. */
  openDirectory: ((path: string) => Disk) | undefined;
  /** Reports whether a path is on the data disk, and any mount point above it at which nothing is mounted. */
  placeOf: ((path: string) => Promise<{ isOnDataDisk: boolean; unmounted?: string }>) | undefined;
  /** Streams a new backup that includes all writes acknowledged before the call. */
  chunks: () => AsyncIterable<Uint8Array>;
  volumes?: VolumeBackupService;
}): (request: Pick<BackupWriteRequest, 'settings' | 'credentials'>) => BackupTarget {
  const { wire, clock, ports, clusterId, openDirectory, chunks, placeOf, volumes } = options;
  /**
   * The backup in progress. A new leader may request a backup while the backup that the previous leader requested is
   * still being written.
   */
  let running: Promise<WrittenBackup> | undefined;
  let lastMs = -Infinity;
  const readClock = watchClockJumps(clock);

  function targetOf({ settings, credentials }: Pick<BackupWriteRequest, 'settings' | 'credentials'>): BackupTarget {
    const { directory, s3 } = settings;
    if (s3 !== undefined && credentials !== undefined)
      return createS3BackupTarget({ settings: s3, credentials, ...ports, clock });
    if (directory === undefined || openDirectory === undefined)
      throw new Fault('BACKUP_NO_PLACE', `${wire.self} has no place for backups`, 'elsewhere');
    return createDirectoryBackupTarget(openDirectory(directory), directory);
  }

  /**
   * Returns true if the backup directory is on the data disk. Faults: BACKUP_NOT_MOUNTED, before anything is written to
   * the wrong disk.
   */
  async function isOnDataDisk({ settings: { directory }, wasApart }: BackupWriteRequest): Promise<boolean> {
    if (directory === undefined || placeOf === undefined) return false;
    const { isOnDataDisk, unmounted } = await placeOf(directory);
    const missing = unmounted ?? (isOnDataDisk && wasApart === true ? directory : undefined);
    if (missing === undefined) return isOnDataDisk;
    const message = `nothing is mounted at ${missing} on ${nodeNameOfMember(wire.self)}: the backup would be on the same disk as the data`;
    throw new Fault(
      'BACKUP_NOT_MOUNTED',
      `${message}; mount it ('mount ${missing}'), or name another directory`,
      'later',
    );
  }

  async function write(request: BackupWriteRequest): Promise<WrittenBackup> {
    const { settings, credentials, unfinishedMs } = request;
    const isWithData = await isOnDataDisk(request);
    const target = targetOf(request);
    // Backup names have a resolution of one second. A second backup with the same name would mistake the first backup's
    // volumes for its own.
    if (Math.floor(clock.wallMs() / 1000) === Math.floor(lastMs / 1000)) await pause(clock, 1000);
    // Take the volume snapshots before the objects are saved, so that the backup has the claim of each snapshot.
    const failed = (error: unknown): BackupVolumeSnapshots => ({
      volumes: [],
      directories: [],
      failed: [errorMessageOf(error)],
    });
    const taken = settings.volumes === false ? undefined : await volumes?.takeSnapshots().catch(failed);
    const name = unfinishedMs === undefined ? undefined : backupName(clusterId, unfinishedMs);
    const isThere = name !== undefined && (await target.list()).includes(name);
    const kept: WrittenBackup = isThere
      ? { place: backupLocationOf(target, name), bytes: (await target.open(name)).size, takenAtMs: unfinishedMs! }
      : await writeAndPruneBackups({ target, settings, clusterId, now: readClock(), chunks: chunks() });
    lastMs = kept.takenAtMs;
    if (taken?.trouble !== undefined) kept.trouble ??= taken.trouble;
    if (taken === undefined || taken.volumes.length + taken.directories.length + taken.failed.length === 0)
      return { ...kept, isWithData };
    const times = (await target.list())
      .flatMap((one) => backupTimeFromName(clusterId, one) ?? [])
      .map(formatBackupTimestamp);
    const bucket = settings.s3 && credentials && { s3: settings.s3, credentials };
    const saving = volumes!.save({ place: target, bucket, time: formatBackupTimestamp(kept.takenAtMs), taken, times });
    const none = { count: 0, usedBytes: 0, sentBytes: 0 };
    const saved = await saving.catch((error): VolumeBackupSummary => ({ ...none, failed: [errorMessageOf(error)] }));
    const trouble = kept.trouble ?? saved.trouble;
    return { ...kept, isWithData, volumes: saved, ...(trouble !== undefined && { trouble }) };
  }

  wire.onRequest(BACKUP_WRITE_RPC, async (_from, payload) => {
    const request = payload as BackupWriteRequest;
    running ??= write(request).finally(() => (running = undefined));
    return await running;
  });
  return targetOf;
}
