/**
 * hostPath volumes: checks that the path has the type that the Pod declares, and creates it if the type allows that.
 */
import { closeSync, mkdirSync, openSync, type Stats, statSync } from 'node:fs';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';

const CHECKS: Record<string, [what: string, is: (stats: Stats) => boolean]> = {
  Directory: ['a directory', (stats) => stats.isDirectory()],
  DirectoryOrCreate: ['a directory', (stats) => stats.isDirectory()],
  File: ['a file', (stats) => stats.isFile()],
  FileOrCreate: ['a file', (stats) => stats.isFile()],
  Socket: ['a socket', (stats) => stats.isSocket()],
  CharDevice: ['a character device', (stats) => stats.isCharacterDevice()],
  BlockDevice: ['a block device', (stats) => stats.isBlockDevice()],
};

/**
 * Checks or creates a host path. Without a type, a missing path is created as a directory, as container engines do.
 * `found` is the path at which this process sees it.
 */
export function openHostPath({ path, type }: { path: string; type: string }, found = path): void {
  const stats = statSync(found, { throwIfNoEntry: false });
  const check = CHECKS[type];
  if (stats) {
    if (check && !check[1](stats))
      throw new KontikiError('RUNTIME_VOLUME', `hostPath type check failed: ${path} is not ${check[0]}`, 'later');
    return;
  }
  try {
    if (type === '' || type === 'DirectoryOrCreate') mkdirSync(found, { recursive: true, mode: 0o755 });
    else if (type === 'FileOrCreate') closeSync(openSync(found, 'a', 0o644));
    else throw new KontikiError('RUNTIME_VOLUME', `hostPath type check failed: ${path} is not ${check?.[0]}`, 'later');
  } catch (error) {
    if (error instanceof KontikiError) throw error;
    throw new KontikiError(
      'RUNTIME_VOLUME',
      `hostPath ${path} cannot be made: ${errorMessageOf(error)}`,
      'later',
      error,
    );
  }
}
