/** The part of scheduled backups that each node has: it writes one when the leader asks for it. */
import type { Peers } from '#src/base/ports/peers.ts';
import { nodeOf } from '#src/cluster/member-names.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import { watchClock } from '#src/base/stored-time.ts';
import { backupName, keepBackup, placeIn, takenAt, timeText, type Kept, type SavedVolumes } from './write-and-prune.ts';
import type { S3Credentials } from './s3-signature.ts';
import type { BackupSettings } from './settings.ts';
import type { BackupTarget } from './target.ts';
import type { TakenSnapshots, VolumeWork } from './volume-work.ts';
import { s3Target } from './s3-target.ts';
import { directoryTarget } from './directory-target.ts';

export const WRITE_METHOD = 'backups.write';

export interface WriteRequest {
  settings: BackupSettings;
  credentials: S3Credentials | undefined;
  /** The last good backup in this directory was on another disk than the data. */
  wasApart?: boolean;
  /** The time of a backup, ms, of which only volumes are missing. */
  unfinishedMs?: number;
}

export function serveBackups(options: {
  wire: Peers;
  clock: Clock;
  ports: Pick<Ports, 'http' | 'crypto'>;
  clusterId: string;
  /** Opens a directory of the machine; absent: this node has no machine. */
  openDirectory: ((path: string) => Disk) | undefined;
  /** The disk that a path is on, and any mount point above it at which nothing is mounted. */
  placeOf: ((path: string) => Promise<{ isOnDataDisk: boolean; unmounted?: string }>) | undefined;
  /** A new backup with everything that was acknowledged before. */
  chunks: () => AsyncIterable<Uint8Array>;
  volumes?: VolumeWork;
}): (request: Pick<WriteRequest, 'settings' | 'credentials'>) => BackupTarget {
  const { wire, clock, ports, clusterId, openDirectory, chunks, placeOf, volumes } = options;
  /** A new leader may ask while the backup of its predecessor is still being written. */
  let running: Promise<Kept> | undefined;
  let lastMs = -Infinity;
  const readClock = watchClock(clock);

  function targetOf({ settings, credentials }: Pick<WriteRequest, 'settings' | 'credentials'>): BackupTarget {
    const { directory, s3 } = settings;
    if (s3 !== undefined && credentials !== undefined) return s3Target({ settings: s3, credentials, ...ports, clock });
    if (directory === undefined || openDirectory === undefined)
      throw new Fault('BACKUP_NO_PLACE', `${wire.self} has no place for backups`, 'elsewhere');
    return directoryTarget(openDirectory(directory), directory);
  }

  /** Faults: BACKUP_NOT_MOUNTED, before anything is written to the wrong disk. */
  async function isOnDataDisk({ settings: { directory }, wasApart }: WriteRequest): Promise<boolean> {
    if (directory === undefined || placeOf === undefined) return false;
    const { isOnDataDisk, unmounted } = await placeOf(directory);
    const missing = unmounted ?? (isOnDataDisk && wasApart === true ? directory : undefined);
    if (missing === undefined) return isOnDataDisk;
    const message = `nothing is mounted at ${missing} on ${nodeOf(wire.self)}: the backup would be on the same disk as the data`;
    throw new Fault(
      'BACKUP_NOT_MOUNTED',
      `${message}; mount it ('mount ${missing}'), or name another directory`,
      'later',
    );
  }

  async function write(request: WriteRequest): Promise<Kept> {
    const { settings, credentials, unfinishedMs } = request;
    const isWithData = await isOnDataDisk(request);
    const target = targetOf(request);
    // Backups are named by the second. Another one with that name would mistake the first one's volumes for its own.
    if (Math.floor(clock.wallMs() / 1000) === Math.floor(lastMs / 1000)) await pause(clock, 1000);
    // Objects are saved after the volume snapshots, so that each of these has its claim.
    const failed = (error: unknown): TakenSnapshots => ({ volumes: [], directories: [], failed: [messageOf(error)] });
    const taken = settings.volumes === false ? undefined : await volumes?.takeSnapshots().catch(failed);
    const name = unfinishedMs === undefined ? undefined : backupName(clusterId, unfinishedMs);
    const isThere = name !== undefined && (await target.list()).includes(name);
    const kept: Kept = isThere
      ? { place: placeIn(target, name), bytes: (await target.open(name)).size, takenAtMs: unfinishedMs! }
      : await keepBackup({ target, settings, clusterId, now: readClock(), chunks: chunks() });
    lastMs = kept.takenAtMs;
    if (taken?.trouble !== undefined) kept.trouble ??= taken.trouble;
    if (taken === undefined || taken.volumes.length + taken.directories.length + taken.failed.length === 0)
      return { ...kept, isWithData };
    const times = (await target.list()).flatMap((one) => takenAt(clusterId, one) ?? []).map(timeText);
    const bucket = settings.s3 && credentials && { s3: settings.s3, credentials };
    const saving = volumes!.save({ place: target, bucket, time: timeText(kept.takenAtMs), taken, times });
    const none = { count: 0, usedBytes: 0, sentBytes: 0 };
    const saved = await saving.catch((error): SavedVolumes => ({ ...none, failed: [messageOf(error)] }));
    const trouble = kept.trouble ?? saved.trouble;
    return { ...kept, isWithData, volumes: saved, ...(trouble !== undefined && { trouble }) };
  }

  wire.onRequest(WRITE_METHOD, async (_from, payload) => {
    const request = payload as WriteRequest;
    running ??= write(request).finally(() => (running = undefined));
    return await running;
  });
  return targetOf;
}
