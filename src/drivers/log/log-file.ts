/**
 * A self-rotating log: FILE, and FILE.1 with the earlier lines. The file is copied and then truncated, not renamed,
 * because it may also be the process's stderr, to which Node writes when it crashes.
 */
import { fstatSync, ftruncateSync, openSync, readSync, writeFileSync, writeSync } from 'node:fs';
import { rotateLog } from '#src/base/rotate-log.js';

/** The size at which the log is rotated. It is small enough to be copied synchronously in a few ms. */
const FILE_BYTES_MAX = 8 * 1024 * 1024;

/** Opens a log file, and returns the function with which `createLog` writes its lines. @throws those of openSync. */
export function createLogFile(path: string, bytesMax = FILE_BYTES_MAX): (line: string) => void {
  const file = openSync(path, 'a+', 0o600);
  let size = fstatSync(file).size;

  function copyAndTruncate(_from: string, to: string): void {
    const all = fstatSync(file).size;
    // The file may be much larger than the limit if it grew before there was one.
    const kept = Buffer.alloc(all < 2 * bytesMax ? all : bytesMax);
    const bytes = readSync(file, kept, 0, kept.length, all - kept.length);
    writeFileSync(to, kept.subarray(0, bytes), { mode: 0o600 });
    ftruncateSync(file, 0);
  }

  return (line) => {
    try {
      if (size >= bytesMax) rotateLog(path, { move: copyAndTruncate, reopen: () => void (size = 0) });
      size += writeSync(file, line);
    } catch {
      // A full disk loses log lines but must not stop the node, which reports a full disk elsewhere.
    }
  };
}
