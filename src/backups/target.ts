/** The destinations of backups: a directory or a bucket (writer.ts). */
import { openBackup, type BackupSource } from './backup.ts';
import { Fault } from '#src/base/fault.ts';

/** Files of at most some megabytes, in folders. */
export interface BackupPlace {
  /** How users find it: a path or an address, without credentials. */
  readonly place: string;
  /** Writes a file atomically. */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** Faults: BACKUP_ABSENT. */
  open(name: string): Promise<BackupSource>;
  /** The names in a folder, of files and of folders; [] when it does not exist. */
  names(folder: string): Promise<string[]>;
  /** Nothing happens when it is absent. */
  remove(name: string): Promise<void>;
}

export interface BackupTarget extends BackupPlace {
  /**
   * Writes a backup and reads it back. The name exists only once it is complete. Returns its size in bytes. Faults:
   * BACKUP_BROKEN if the bytes read differ from those written, and those of the destination.
   */
  write(name: string, chunks: AsyncIterable<Uint8Array>): Promise<number>;
  /** The names of all files here, of whatever kind. */
  list(): Promise<string[]>;
  /** Removes what interrupted backups have left, whose names pass `isOurs`. */
  sweep(isOurs: (name: string) => boolean): Promise<void>;
}

/** Reads a backup whole. Faults: BACKUP_BROKEN. */
export async function readBack(source: BackupSource): Promise<void> {
  await openBackup(source);
}

export const absent = (place: string, name: string): Fault =>
  new Fault('BACKUP_ABSENT', `there is no ${place.replace(/\/$/, '')}/${name}`, 'never');
