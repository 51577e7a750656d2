/** Small JSON files that are written atomically, so that readers never see a partial one. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs';

export function readJsonFile<T>(path: string): T | undefined {
  try {
    return JSON.parse(readFileSync(path, 'utf8')) as T;
  } catch (error) {
    rethrowIfOutOfDescriptors(error);
    return undefined; // The file has not been written yet. It cannot be partial, because it appears by a rename.
  }
}

export function writeJsonFileAtomic(path: string, value: unknown): void {
  // Only the owner may read the file, because a container's environment may contain Secrets.
  writeFileSync(`${path}.new`, JSON.stringify(value), { mode: 0o600 });
  renameSync(`${path}.new`, path);
}

/**
 * Rethrows an error caused by running out of file descriptors, so that it is not mistaken for a sign that a container
 * has exited.
 */
export function rethrowIfOutOfDescriptors(error: unknown): void {
  const { code } = error as NodeJS.ErrnoException;
  if (code === 'EMFILE' || code === 'ENFILE') throw error;
}
