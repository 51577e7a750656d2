/** Takes the lock of a data directory whose node has just ended. */
import { setTimeout as sleep } from 'node:timers/promises';
import { isFault } from '#src/base/fault.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';

/** The kernel keeps the lock of a process until its last thread has ended, on a busy machine for seconds. */
const LOCK_GONE_MS = 10_000;
const POLL_MS = 50;

/** Returns the function that releases it. Faults: DISK_LOCKED, and those of the disk. */
export async function takeLock(directory: string): Promise<() => Promise<void>> {
  const disk = createDisk(directory);
  for (const endMs = performance.now() + LOCK_GONE_MS; ; await sleep(POLL_MS)) {
    try {
      await disk.lock();
      return async () => await disk.unlock();
    } catch (error) {
      if (!isFault(error, 'DISK_LOCKED') || performance.now() > endMs) throw error;
    }
  }
}
