/**
 * Tells the place of earlier backups from another one at the same path or URL: the folder below a share that is not mounted, another
 * disk, or a bucket that was created again.
 *
 * A place is identified by the last backup that was written to it. A device number would change with a reboot. A marker file would
 * expire by a bucket's rules, be absent from the places of earlier releases, and also be in the outdated copy that stays below the
 * mount point when somebody moves their backups to a new disk.
 * Read next: ../place-history.ts (what the leader expects of each server).
 */
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { isInFuture } from '#src/base/stored-time.ts';
import { backupTimeFromName, formatBackupTimestamp } from '../format/backup-names.ts';
import { manifestFolderOf, manifestsAmong } from '../format/manifest.ts';
import type { BackupTarget } from './target.ts';

export interface BackupPlaceIdentity {
  /** The name of the last backup that was written there. */
  lastBackup: string;
  /** Another server wrote it, perhaps to a folder of its own. So any backup of this cluster identifies the place. */
  isOfOtherServer?: true;
}

export interface GuardedBackupTarget extends BackupTarget {
  /** @throws BACKUP_PLACE_CHANGED, and those of the place. */
  requireSamePlace(): Promise<void>;
}

interface PlaceGuardOptions {
  clusterId: string;
  clock: Clock;
  node: string;
  /** Undefined for a place that is new, or that the user has confirmed. */
  identity: BackupPlaceIdentity | undefined;
  /** A share can be unmounted between any two files. Requests to a bucket cost money, and it is not swapped so quickly. */
  checksEachFile: boolean;
}

/** Returns a target that writes nothing once the place has changed. */
export function guardBackupPlace(target: BackupTarget, options: PlaceGuardOptions): GuardedBackupTarget {
  let { identity } = options;
  async function requireSamePlace(ignoredFile?: string): Promise<void> {
    if (identity === undefined || (await isSamePlace(target, identity, { ...options, ignoredFile }))) return;
    const message = `${target.place} on ${options.node} is not the place of the earlier backups: it lacks ${identity.lastBackup}`;
    const remedy =
      "mount its share or disk; if it was emptied or replaced on purpose, run 'kontiki backup now --new-place'";
    throw new KontikiError('BACKUP_PLACE_CHANGED', `${message}; ${remedy}`, 'later');
  }
  async function create<T>(name: string, write: () => Promise<T>): Promise<T> {
    if (!options.checksEachFile) return await write();
    await requireSamePlace();
    const result = await write();
    // The share may have gone just after the first check. A file that stayed below its mount point could pass for the last backup.
    await requireSamePlace(name).catch(async (error: unknown) => {
      if (isKontikiError(error, 'BACKUP_PLACE_CHANGED')) await target.remove(name);
      throw error;
    });
    return result;
  }
  return {
    place: target.place,
    list: target.list.bind(target),
    names: target.names.bind(target),
    sizes: target.sizes.bind(target),
    open: target.open.bind(target),
    remove: target.remove.bind(target),
    sweep: target.sweep.bind(target),
    ...(target.removeUnlessLocked && { removeUnlessLocked: target.removeUnlessLocked.bind(target) }),
    ...(target.renewLocks && { renewLocks: target.renewLocks.bind(target) }),
    ...(target.findings && { findings: target.findings.bind(target) }),
    requireSamePlace,
    async write(name, chunks) {
      const bytes = await create(name, () => target.write(name, chunks));
      identity = { lastBackup: name };
      return bytes;
    },
    put: (name, bytes) => create(name, () => target.put(name, bytes)),
  };
}

async function isSamePlace(
  target: BackupTarget,
  { lastBackup, isOfOtherServer }: BackupPlaceIdentity,
  { clusterId, clock, ignoredFile }: PlaceGuardOptions & { ignoredFile: string | undefined },
): Promise<boolean> {
  const lastMs = backupTimeFromName(clusterId, lastBackup);
  // The status came with the snapshot of another cluster, and this one has no place yet.
  if (lastMs === undefined) return true;
  const times = (await target.list())
    .filter((name) => name !== ignoredFile)
    .flatMap((name) => backupTimeFromName(clusterId, name) ?? []);
  if (times.includes(lastMs) || (isOfOtherServer === true && times.length > 0)) return true;
  // A later backup may have pruned it: that of another server, or one whose leader crashed before it recorded it.
  if (times.some((atMs) => atMs > lastMs && !isInFuture(atMs, clock.wallMs()))) return true;
  // The loss of one file does not make another place.
  const { folder } = manifestFolderOf({ place: target, clusterId });
  const manifests = (await target.names(folder)).filter((name) => `${folder}/${name}` !== ignoredFile);
  return manifestsAmong(manifests).has(formatBackupTimestamp(lastMs));
}
