/**
 * The termination message file of a container: a host file that is mounted at the container's `terminationMessagePath`.
 */
import { chmodSync, closeSync, fstatSync, openSync, readSync, writeFileSync } from 'node:fs';

/** The size limit of a termination message, the same as in Kubernetes' kubelet. */
const FILE_BYTES_MAX = 4096;

/** Creates a world-writable file, since the container may run as any user. */
export function createTerminationMessageFile(path: string): void {
  writeFileSync(path, '');
  chmodSync(path, 0o666);
}

/** Reads a container's termination message. If the file is too long, only its end is returned. */
export function readTerminationMessageFile(path: string): string {
  let file: number | undefined;
  try {
    file = openSync(path, 'r');
    const buffer = Buffer.alloc(FILE_BYTES_MAX);
    const from = Math.max(0, fstatSync(file).size - FILE_BYTES_MAX);
    return buffer.toString('utf8', 0, readSync(file, buffer, 0, FILE_BYTES_MAX, from));
  } catch {
    return ''; // The file was removed with its sandbox.
  } finally {
    if (file !== undefined) closeSync(file);
  }
}
