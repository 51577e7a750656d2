/** The destinations of backups: a directory or a bucket (../write/writer.ts). */
import { openBackup, type BackupSource } from '../format/backup.ts';
import { KontikiError } from '#src/base/errors.ts';

/** How many small calls to a place overlap. Their time is that of the round trip. */
export const PLACE_CALLS_AT_ONCE = 16;

/** Storage for files of at most a few megabytes, in folders. */
export interface BackupFileStore {
  /** The location as shown to users: a path or a URL, without credentials. */
  readonly place: string;
  /** Writes a file atomically. */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** Opens a file for reading. @throws BACKUP_ABSENT. */
  open(name: string): Promise<BackupSource>;
  /** Lists the files and folders in a folder, apart from those of others (own-names.ts); [] if it does not exist. */
  names(folder: string): Promise<string[]>;
  /**
   * Returns the sizes of the files in a folder whose names end with `suffix`, by name; NaN if a server omits one. A bucket's
   * listing has them, but a directory takes a call for each. If that is more than `callsMax`, all are NaN.
   */
  sizes(folder: string, suffix: string, callsMax?: number): Promise<Map<string, number>>;
  /** Deletes a file, if it exists. */
  remove(name: string): Promise<void>;
  /** Like `remove`, but leaves a locked file in view, so that it is tried again. Absent where nothing has locks. */
  removeUnlessLocked?(name: string): Promise<'removed' | 'locked'>;
}

export interface BackupFolder {
  place: BackupFileStore;
  folder: string;
}

/** What a user should know about a destination. Warnings mean that backups are in danger. */
export interface PlaceFindings {
  warnings: string[];
  notes: string[];
}

/** The files whose locks this node has renewed. It forgets them when the locks must last longer. */
export class LockRenewals {
  #current = { end: '', files: new Set<string>() };

  until(end: string): Set<string> {
    if (this.#current.end !== end) this.#current = { end, files: new Set() };
    return this.#current.files;
  }
}

export interface BackupTarget extends BackupFileStore {
  /**
   * Writes a backup and reads it back. The name exists only once it is complete. Returns its size in bytes.
   * @throws BACKUP_BROKEN if the bytes read differ from those written, and those of the destination.
   */
  write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<number>;
  /** Lists all files at the destination, not only backups. */
  list(): Promise<string[]>;
  /** Removes the leftovers of interrupted backups whose names pass `isOurs`. */
  sweep(isOurs: (name: string) => boolean): Promise<void>;
  /** If the backup `name` is locked, locks the files that it needs for as long. A failure shows in `findings`. */
  renewLocks?(name: string, needed: () => Promise<string[]>, renewals: LockRenewals): Promise<void>;
  /** Returns what the destination's own retention does to backups, including what earlier calls have met. */
  findings?(): Promise<PlaceFindings>;
}

/** Locks end in the order of age, so after this many locked files the newer ones are not tried. */
const LOCKED_TRIES_MAX = 10;

/** Removes files, given oldest first, and returns those that stay because of locks. */
export async function removeUnlockedFiles(
  store: BackupFileStore,
  names: readonly string[],
  folder?: string,
): Promise<string[]> {
  const locked: string[] = [];
  for (const name of names) {
    const path = folder === undefined ? name : `${folder}/${name}`;
    if (store.removeUnlessLocked === undefined) await store.remove(path);
    else if (locked.length >= LOCKED_TRIES_MAX || (await store.removeUnlessLocked(path)) === 'locked')
      locked.push(name);
  }
  return locked;
}

/** Reads a whole backup to verify it. @throws BACKUP_BROKEN. */
export async function verifyWrittenBackup(source: BackupSource): Promise<void> {
  await openBackup(source);
}

/** Returns the path or URL of a file. A bucket's prefix need not end with a slash. */
export const backupLocationOf = ({ place }: Pick<BackupFileStore, 'place'>, name: string): string =>
  place.includes('://') ? place + name : `${place.replace(/\/$/, '')}/${name}`;

export const backupAbsentError = (place: string, name: string): KontikiError =>
  new KontikiError('BACKUP_ABSENT', `there is no ${backupLocationOf({ place }, name)}`, 'never');
