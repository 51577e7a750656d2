/**
 * Notes next to the log that have to outlive the process: what is wrong with the data on this disk. A note is one line of JSON with its
 * checksum, written whole or not at all. A repair of the log leaves the notes where they are.
 * Imports: ports, std.
 */
import { crc32c } from '#src/base/crc32c.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import { writeWhole } from '#src/base/ports/whole-file.ts';
import { openWorn } from './worn-file.ts';

const NOTE_BYTES_MAX = 64 * 1024;
const suffix = '.json';

/** Notes are kept in the directory of the log. */
export const notePath = (directory: string, name: string): string => `${directory}/${name}${suffix}`;
export const isNote = (name: string): boolean => name.endsWith(suffix);

/** `broken`: there is a note, and it cannot be read. */
export type Note<T> = { says: T } | { broken: true };

export async function readNote<T>(disk: Disk, path: string): Promise<Note<T> | undefined> {
  if (!(await disk.exists(path))) return undefined;
  const file = await openWorn(disk, path);
  try {
    const [text = '', checksum] = new TextDecoder().decode(await file.read(0, NOTE_BYTES_MAX)).split('\n');
    // The checksum is needed: with a wrong digit the text would still be JSON.
    return checksum === checksumOf(text) ? { says: JSON.parse(text) as T } : { broken: true };
  } finally {
    await file.close();
  }
}

/** The note is durable when this resolves. */
export async function writeNote(disk: Disk, path: string, says: object): Promise<void> {
  const text = JSON.stringify(says);
  await writeWhole(disk, path, `${text}\n${checksumOf(text)}\n`);
}

export async function removeNote(disk: Disk, path: string): Promise<void> {
  await disk.remove(path);
  await disk.syncDirectory(path.slice(0, path.lastIndexOf('/')));
}

function checksumOf(text: string): string {
  return crc32c(new TextEncoder().encode(text)).toString(16).padStart(8, '0');
}
