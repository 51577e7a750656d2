/**
 * Atomically writes small files that startup depends on. After any failure, including a power loss, either the old or
 * the new file exists, never an empty or torn one. Logs and files of many megabytes are written differently.
 * Imports: base, ./disk.ts.
 */
import type { Disk } from './disk.ts';

/** The suffix of a file that is being written. A crash may leave such a file, and the next write replaces it. */
export const TEMP_FILE_SUFFIX = '.new';

type Files = Pick<Disk, 'open' | 'remove' | 'rename' | 'syncDirectory'>;

/**
 * Replaces the file atomically. The new content is durable when the promise resolves.
 * @throws those of the Disk port.
 */
export async function writeFileAtomic(disk: Files, path: string, content: Uint8Array | string): Promise<void> {
  const aside = path + TEMP_FILE_SUFFIX;
  await disk.remove(aside);
  const file = await disk.open(aside, { create: true });
  try {
    await file.write(0, [typeof content === 'string' ? new TextEncoder().encode(content) : content]);
    // Sync before the rename, because a file system may persist the rename before the data.
    await file.sync();
  } finally {
    await file.close();
  }
  await disk.rename(aside, path);
  await disk.syncDirectory(path.includes('/') ? path.slice(0, path.lastIndexOf('/')) : '');
}
