/**
 * The record of damage at a place. Whoever reads a damaged file writes NAME.damaged beside it. From then on the file
 * counts as absent, for every node and for the plan of every restore, and the next backup sends its content again.
 */
import { isKontikiError } from '#src/base/errors.ts';
import { fnvText } from '#src/base/fnv1a.ts';
import type { BackupFolder } from '../places/target.ts';

const MARK = '.damaged';

export const damageMarkOf = (name: string): string => name + MARK;

/** Returns the file that a mark is about; any other name is returned as it is. */
export const markedFileOf = (name: string): string => (name.endsWith(MARK) ? name.slice(0, -MARK.length) : name);

/**
 * Identifies a set of damaged files in a few bytes. It ignores the top folder, since a pack is named both by the folder of
 * its index and by the one that holds it.
 */
export function damageFingerprintOf(paths: Iterable<string>): string {
  const names = Array.from(paths, (path) => path.slice(path.indexOf('/') + 1)).toSorted();
  return `${names.length}-${(fnvText(names.join('\n')) >>> 0).toString(16)}`;
}

/** Returns the files that a folder's listing marks as damaged. */
export const markedAsDamaged = (names: readonly string[]): Set<string> =>
  new Set(names.filter((name) => name.endsWith(MARK)).map(markedFileOf));

export async function markAsDamaged({ place, folder }: BackupFolder, name: string): Promise<void> {
  const mark = damageMarkOf(name);
  if ((await place.names(folder)).includes(mark)) return;
  await place.put(`${folder}/${mark}`, new TextEncoder().encode(`${name} could not be read back\n`));
}

export type FileReading<T> = { state: 'read'; value: T } | { state: 'absent' | 'damaged'; error: unknown };

/**
 * Reads a file, and tells damage from a place that is away. A file is damaged only if it fails twice, and the place
 * answers in between.
 * @throws those of the place.
 */
export async function readOrFindDamage<T>(of: BackupFolder, read: () => Promise<T>): Promise<FileReading<T>> {
  for (let isRepeated = false; ; isRepeated = true) {
    try {
      return { state: 'read', value: await read() };
    } catch (error) {
      if (isKontikiError(error, 'BACKUP_ABSENT') || isKontikiError(error, 'DISK_NOT_FOUND'))
        return { state: 'absent', error };
      if (!isKontikiError(error, 'BACKUP_BROKEN') && !isKontikiError(error, 'DISK_IO')) throw error;
      if (isRepeated) return { state: 'damaged', error };
    }
    await of.place.names(of.folder);
  }
}

/** Returns the files of `suffix` that can be used, with their sizes. Empty files and marked ones cannot. */
export async function listUsableFiles({ place, folder }: BackupFolder, suffix: string): Promise<Map<string, number>> {
  const marked = markedAsDamaged(await place.names(folder));
  return new Map([...(await place.sizes(folder, suffix))].filter(([name, size]) => size !== 0 && !marked.has(name)));
}
