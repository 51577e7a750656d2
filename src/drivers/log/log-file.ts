/**
 * A log that rotates itself: FILE, and FILE.1 with the lines before. The file is copied and then emptied, not renamed: the process
 * may have the same file as its error output, where Node itself writes when it crashes.
 */
import { fstatSync, ftruncateSync, openSync, readSync, writeFileSync, writeSync } from 'node:fs';
import { rotateLog } from '#src/base/rotate-log.js';

/** Copied at once, in a few ms. */
const FILE_BYTES_MAX = 8 * 1024 * 1024;

/** The function by which `createLog` writes its lines. Faults: those of openSync. */
export function createLogFile(path: string, bytesMax = FILE_BYTES_MAX): (line: string) => void {
  const file = openSync(path, 'a+', 0o600);
  let size = fstatSync(file).size;

  function copyAndTruncate(_from: string, to: string): void {
    const all = fstatSync(file).size;
    // The file may have grown before there was a bound.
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
      // A full disk costs lines of the log, not the node; the node reports a full disk elsewhere.
    }
  };
}
