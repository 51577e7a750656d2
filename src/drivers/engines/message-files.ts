/** The termination message of a container: a file of the host that the container finds at a path of its own. */
import { chmodSync, closeSync, fstatSync, openSync, readSync, writeFileSync } from 'node:fs';

/** The limit of Kubernetes' kubelet. */
const FILE_BYTES_MAX = 4096;

/** Makes a file that all users may write to, since the program may run as any user. */
export function makeMessageFile(path: string): void {
  writeFileSync(path, '');
  chmodSync(path, 0o666);
}

/** The end of the file, if it is too long. */
export function readMessageFile(path: string): string {
  let file: number | undefined;
  try {
    file = openSync(path, 'r');
    const buffer = Buffer.alloc(FILE_BYTES_MAX);
    const from = Math.max(0, fstatSync(file).size - FILE_BYTES_MAX);
    return buffer.toString('utf8', 0, readSync(file, buffer, 0, FILE_BYTES_MAX, from));
  } catch {
    return ''; // Removed with its sandbox.
  } finally {
    if (file !== undefined) closeSync(file);
  }
}
