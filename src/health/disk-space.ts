/**
 * Detects a full data disk before the Raft log stalls. The log can continue for minutes or hours in preallocated files,
 * but a voter with a full disk is unreliable and should not lead.
 */
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Disk } from '#src/base/ports/disk.ts';

/** The free space needed for the next log segment (`walSegmentBytesDefault` in src/consensus/wal/wal.ts). */
const NEEDED_BYTES = 16 * 1024 * 1024;
const ROOM_POLL_MS = 5000;
const MB = 1_000_000;

export interface DiskSpaceMonitor {
  start(): void;
  stop(): void;
  /** Returns the alarm message while the disk is full. */
  alarm(): string | undefined;
}

export function createDiskSpaceMonitor(options: {
  disk: Pick<Disk, 'freeBytes'>;
  clock: Clock;
  log: Log;
}): DiskSpaceMonitor {
  const { disk, clock } = options;
  const log = options.log.scope('disk');
  let alarm: string | undefined;

  async function checkFreeSpace(): Promise<void> {
    // A failure to read the free space is ignored, because the next write will give a better error.
    const free = await disk.freeBytes().catch(() => Infinity);
    const now = diskFullAlarm(free);
    if (now !== undefined && alarm === undefined) log.warn(now);
    if (now === undefined && alarm !== undefined) log.info('the data disk has free space again');
    alarm = now;
  }

  const loop = createLoop({ clock, run: checkFreeSpace, pauseMs: ROOM_POLL_MS });
  return {
    start: () => loop.start(0),
    stop: () => loop.stop(),
    alarm: () => alarm,
  };
}

/** The alarm for this much free space; undefined if it is enough. */
export function diskFullAlarm(freeBytes: number): string | undefined {
  if (freeBytes >= NEEDED_BYTES) return undefined;
  const left = `${Math.floor(freeBytes / MB)} MB are free on the data disk`;
  return `DISK_FULL: ${left}; this node keeps working only until its log needs a new segment, and does not lead while others can: free some space`;
}
