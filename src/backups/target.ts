/** The destinations of backups: a directory or a bucket (writer.ts). */
import { openBackup, type BackupSource } from './backup.ts';
import { Fault } from '#src/base/fault.ts';

/** Storage for files of at most a few megabytes, in folders. */
export interface BackupFileStore {
  /** The location as shown to users: a path or a URL, without credentials. */
  readonly place: string;
  /** Writes a file atomically. */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** Opens a file for reading. Faults: BACKUP_ABSENT. */
  open(name: string): Promise<BackupSource>;
  /** Lists the files and folders in a folder; [] if it does not exist. */
  names(folder: string): Promise<string[]>;
  /** Deletes a file, if it exists. */
  remove(name: string): Promise<void>;
}

export interface BackupTarget extends BackupFileStore {
  /**
   * Writes a backup and reads it back. The name exists only once it is complete. Returns its size in bytes. Faults:
   * BACKUP_BROKEN if the bytes read differ from those written, and those of the destination.
   */
  write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<number>;
  /** Lists all files at the destination, not only backups. */
  list(): Promise<string[]>;
  /** Removes the leftovers of interrupted backups whose names pass `isOurs`. */
  sweep(isOurs: (name: string) => boolean): Promise<void>;
}

/** Reads a whole backup to verify it. Faults: BACKUP_BROKEN. */
export async function verifyWrittenBackup(source: BackupSource): Promise<void> {
  await openBackup(source);
}

export const backupAbsentFault = (place: string, name: string): Fault =>
  new Fault('BACKUP_ABSENT', `there is no ${place.replace(/\/$/, '')}/${name}`, 'never');
