/** Acquires the lock of a data directory whose node has just exited. */
import { setTimeout as sleep } from 'node:timers/promises';
import { isKontikiError } from '#src/base/errors.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';

/**
 * How long to wait for the lock. The kernel holds a process's lock until its last thread has exited, which can take
 * seconds on a busy machine.
 */
const LOCK_GONE_MS = 10_000;
const POLL_MS = 50;

/**
 * Acquires the lock of a data directory and returns a function that releases it.
 * @throws DISK_LOCKED, and those of the Disk port.
 */
export async function acquireDirectoryLock(directory: string): Promise<() => Promise<void>> {
  const disk = createDisk(directory);
  for (const endMs = performance.now() + LOCK_GONE_MS; ; await sleep(POLL_MS)) {
    try {
      await disk.lock();
      return async () => await disk.unlock();
    } catch (error) {
      if (!isKontikiError(error, 'DISK_LOCKED') || performance.now() > endMs) throw error;
    }
  }
}
