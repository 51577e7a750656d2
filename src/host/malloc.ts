/**
 * When glibc's malloc returns freed memory to the system. A node returns it early, to stay small. Code that streams data
 * would then get new pages from the kernel for each buffer, which costs more than encrypting it.
 */
import { type ForeignFunction, loadFfi } from '#src/drivers/system/ffi.ts';

interface Thresholds {
  /** An allocation of this size gets a mapping of its own. */
  mmapBytes: number;
  /** This much free memory may stay at the top of the heap. */
  trimBytes: number;
}

const MIB = 1024 * 1024;
/** The parameters of mallopt(3). */
const M_TRIM_THRESHOLD = -1;
const M_MMAP_THRESHOLD = -3;
export const NODE_MALLOC_THRESHOLDS: Thresholds = { mmapBytes: 128 * 1024, trimBytes: 256 * 1024 };
const STREAMING_THRESHOLDS: Thresholds = { mmapBytes: 16 * MIB, trimBytes: 32 * MIB };
const STREAM_ENDED_MS = 5000;

let streamEnd: NodeJS.Timeout | undefined;

/** Lets malloc keep freed memory until this process is idle (idle-gc.ts). */
export const keepFreedMemory = (): void => setThresholds(STREAMING_THRESHOLDS);

/** Lets malloc keep freed memory until a few seconds have passed without another call. */
export function keepFreedMemoryWhileStreaming(): void {
  if (streamEnd !== undefined) return void streamEnd.refresh();
  keepFreedMemory();
  streamEnd = setTimeout(() => {
    streamEnd = undefined;
    setThresholds(NODE_MALLOC_THRESHOLDS);
    trimHeap();
  }, STREAM_ENDED_MS).unref();
}

/** Returns the memory that malloc holds free to the system. */
export const trimHeap = (): void => void loadGlibc()?.['malloc_trim']!(0n);

function setThresholds({ mmapBytes, trimBytes }: Thresholds): void {
  loadGlibc()?.['mallopt']!(M_MMAP_THRESHOLD, mmapBytes);
  loadGlibc()?.['mallopt']!(M_TRIM_THRESHOLD, trimBytes);
}

let glibc: Record<string, ForeignFunction> | false | undefined;

/** Returns undefined with another C library, or without `node:ffi`. */
function loadGlibc(): Record<string, ForeignFunction> | undefined {
  try {
    glibc ??= loadFfi().dlopen(null, {
      mallopt: { arguments: ['int32', 'int32'], return: 'int32' },
      malloc_trim: { arguments: ['uint64'], return: 'int32' },
    }).functions;
  } catch {
    glibc = false;
  }
  return glibc || undefined;
}
