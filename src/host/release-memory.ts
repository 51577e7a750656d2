/**
 * Returns unneeded memory to the system: freed memory that the C library still holds, and pages of programs and
 * libraries that were read once at startup. Such a page is reloaded from the kernel's cache when it is used again.
 */
import { readFileSync } from 'node:fs';
import { type ForeignFunction, loadFfi } from '#src/drivers/system/ffi.ts';
import { trimHeap } from './malloc.ts';

/** The Linux madvise flag that drops pages; the next access reads them from the file again. */
const MADV_DONTNEED = 4;
const FUNCTIONS = {
  madvise: { arguments: ['uint64', 'uint64', 'int32'], return: 'int32' },
};

interface Mapping {
  /** The address of the first byte. */
  start: bigint;
  bytes: bigint;
}

/** The libc functions; undefined until the first call, and false if the system or its C library lacks them. */
let libc: Record<string, ForeignFunction> | false | undefined;

/** Returns unneeded memory to the system, or does nothing where that is not possible. */
export function releaseUnusedMemory(): void {
  if (libc === false) return;
  try {
    libc ??= loadFfi().dlopen(null, FUNCTIONS).functions;
    trimHeap();
    for (const { start, bytes } of findCleanFileMappings(readFileSync('/proc/self/smaps', 'utf8')))
      libc['madvise']!(start, bytes, MADV_DONTNEED);
  } catch {
    libc = false;
  }
}

/**
 * Finds the file mappings in which this process has modified no page, from the text of `/proc/PID/smaps`. A modified
 * page is in no file and would be lost; it shows up as anonymous or swapped. No regular expressions are used, because
 * they would keep the text in memory until their next use.
 */
export function findCleanFileMappings(smaps: string): Mapping[] {
  const found: Mapping[] = [];
  let isFile = false;
  for (const line of smaps.split('\n')) {
    // A line is either ADDRESSES PERMISSIONS OFFSET DEVICE INODE PATH, or a figure such as 'Rss: 4 kB'.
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
