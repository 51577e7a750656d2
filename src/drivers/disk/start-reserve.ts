/**
 * Reserves space so that a node can start on a full disk, where it otherwise could not even write its lock.
 * Owns: the file `lock/room`. A starting node that finds too little space deletes it. A running node recreates it as
 * soon as there is space, and leaves some free for another start that may still be in progress.
 */
import { randomBytes } from 'node:crypto';
import { constants, rmSync, statfsSync, statSync } from 'node:fs';
import { open, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { createLoop } from '#src/base/loop.ts';
import { unrefClock } from '../clock.ts';

/** The size of the reserve: enough for several starts, should the disk be filled again after each. */
export const STARTUP_DISK_RESERVE_BYTES = 1024 * 1024;
/** The space that a start needs before the log is open, with a margin; the reserve file never takes it. */
const LEFT_BYTES_MIN = 128 * 1024;
/** The reserve file grows only if it can grow by at least this much. */
const GROWTH_BYTES_MIN = 64 * 1024;
/**
 * The interval at which the reserve file for starting on a full disk is grown back to its full size, if there is space.
 */
const POLL_MS = 5000;

const roomOf = (root: string): string => join(root, 'lock', 'room');

/**
 * Deletes the reserve if the disk is nearly full. Call it before writing anything to the data directory or elsewhere on
 * the same disk.
 */
export function releaseStartupDiskReserve(root: string): void {
  try {
    const { bavail, bsize } = statfsSync(root);
    if (bavail * bsize < STARTUP_DISK_RESERVE_BYTES) rmSync(roomOf(root), { force: true });
  } catch {
    // The directory does not exist yet, or is not writable. The next write reports that with a better message.
  }
}

/**
 * Fills the reserve file that lets a node start on a full disk, and tops it up periodically while a node holds `root`.
 * The returned function stops the top-ups and waits for any that is running, so that no file is created in a directory
 * that its owner has released and may be removing.
 */
export async function maintainStartupDiskReserve(root: string): Promise<() => Promise<void>> {
  let filling = growStartupDiskReserve(root);
  await filling;
  const loop = createLoop({
    clock: unrefClock,
    run: () => (filling = growStartupDiskReserve(root)),
    pauseMs: POLL_MS,
  });
  loop.start();
  return () => {
    loop.stop();
    return filling;
  };
}

/**
 * Grows the reserve file with random bytes, since some file systems compress. The node also runs without the reserve,
 * so errors are ignored.
 */
export async function growStartupDiskReserve(root: string): Promise<void> {
  const path = roomOf(root);
  try {
    // Check the size and not just that the file exists, because a power loss may have left it empty.
    const size = statSync(path, { throwIfNoEntry: false })?.size ?? 0;
    if (size >= STARTUP_DISK_RESERVE_BYTES) return;
    const { bavail, bsize } = await statfs(root);
    const growth = Math.min(STARTUP_DISK_RESERVE_BYTES - size, bavail * bsize - LEFT_BYTES_MIN);
    if (growth < GROWTH_BYTES_MIN) return;
    const file = await open(path, constants.O_WRONLY | constants.O_CREAT, 0o600);
    try {
      await file.write(randomBytes(growth), 0, growth, size);
    } finally {
      await file.close();
    }
  } catch {
    // Other programs took the space, or the directory was removed.
  }
}
