/**
 * Writes a small file on which a start depends, always in this one way: after any failure, also of the machine's power, there is
 * either the old file or the new one, never an empty or a torn one. Logs and files of many MB are written in other ways.
 * Imports: std, ./disk.ts.
 */
import type { Disk } from './disk.ts';

/** The suffix of a file that is being written. A crash may leave such a file, and the next write replaces it. */
export const ASIDE = '.new';

type Files = Pick<Disk, 'open' | 'remove' | 'rename' | 'syncDirectory'>;

/** Durable when resolved. Faults: the disk's. */
export async function writeWhole(disk: Files, path: string, content: Uint8Array | string): Promise<void> {
  const aside = path + ASIDE;
  await disk.remove(aside);
  const file = await disk.open(aside, { create: true });
  try {
    await file.write(0, [typeof content === 'string' ? new TextEncoder().encode(content) : content]);
    // Synced before the rename: a file system may reorder names and bytes.
    await file.sync();
  } finally {
    await file.close();
  }
  await disk.rename(aside, path);
  await disk.syncDirectory(path.includes('/') ? path.slice(0, path.lastIndexOf('/')) : '');
}
