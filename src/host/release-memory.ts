/**
 * Gives memory back to the system that a process holds without need: what its C library keeps of freed memory, and pages of programs and
 * libraries that were read once, at the start. Such a page comes back from the kernel's cache when it is used again.
 */
import { readFileSync } from 'node:fs';
import { type ForeignFunction, loadFfi } from '#src/drivers/system/ffi.ts';

/** Linux: the process lets go of the pages, and finds the file's content there at the next use. */
const MADV_DONTNEED = 4;
const FUNCTIONS = {
  malloc_trim: { arguments: ['uint64'], return: 'int32' },
  madvise: { arguments: ['uint64', 'uint64', 'int32'], return: 'int32' },
};

interface Mapping {
  /** Address of the first byte. */
  start: bigint;
  bytes: bigint;
}

/** Undefined until the first call, and false where the system or its C library has no such functions. */
let libc: Record<string, ForeignFunction> | false | undefined;

/** Does nothing where that is not possible. */
export function giveBackMemory(): void {
  if (libc === false) return;
  try {
    libc ??= loadFfi().dlopen(null, FUNCTIONS).functions;
    libc['malloc_trim']!(0n);
    for (const { start, bytes } of unchangedFiles(readFileSync('/proc/self/smaps', 'utf8')))
      libc['madvise']!(start, bytes, MADV_DONTNEED);
  } catch {
    libc = false;
  }
}

/**
 * Finds the mapped files of which this process has changed no page, in the text of `/proc/PID/smaps`. A changed page is in no file, so it
 * would be lost: it counts as anonymous, or is swapped out. Patterns would keep the text in memory until their next use.
 */
export function unchangedFiles(smaps: string): Mapping[] {
  const found: Mapping[] = [];
  let isFile = false;
  for (const line of smaps.split('\n')) {
    // ADDRESSES RIGHTS OFFSET DEVICE INODE PATH, or a figure such as 'Rss: 4 kB'.
    const [first = '', second = '', , , inode] = line.split(' ', 5);
    if (!first.endsWith(':')) {
      const [start, end] = first.split('-').map((address) => BigInt(`0x${address || 0}`));
      isFile = inode !== '0' && (second === 'r-xp' || second === 'r--p');
      if (isFile) found.push({ start: start!, bytes: end! - start! });
    } else if (isFile && (first === 'Anonymous:' || first === 'Swap:') && !line.endsWith(' 0 kB')) {
      isFile = false;
      found.pop();
    }
  }
  return found;
}
