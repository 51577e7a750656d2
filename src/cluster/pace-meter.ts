/**
 * Distinguishes a slow disk or link from a busy thread. The replica times a write until it sees the response, and on a
 * busy server most of that time is spent waiting for its own thread. The meter wraps the replica's clock and disk, and
 * sets no timer of its own.
 * Read next: slow-leader.ts (acts on the measurements).
 */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Disk, DiskFile } from '#src/base/ports/disk.ts';

/** The number of recent syncs whose median is the typical sync time. */
const SYNCS_KEPT = 15;
/**
 * The time over which a recorded timer delay decays to zero. By then a slow sample has lost 99% of its weight in a
 * link's average round-trip time.
 */
const DELAY_FORGOTTEN_MS = 20_000;
/**
 * The number of timer delays that are subtracted from a round trip. A round trip waits for this thread both when it is
 * sent and when it is answered, and a timer sees only part of a delay.
 */
const DELAYS_PER_ROUND_TRIP = 3;

export interface ReplicaLatencyMeter {
  /** The metered clock and disk ports to pass to the replica. */
  readonly clock: Clock;
  readonly disk: Disk;
  /** Corrects the replica's typical write time by removing the time spent waiting for this thread. */
  diskMs(measuredMs: number): number;
  /** Corrects a measured round-trip time by removing the time that may have been spent waiting for this thread. */
  linkMs(measuredMs: number): number;
}

export function createReplicaLatencyMeter({ clock, disk }: { clock: Clock; disk: Disk }): ReplicaLatencyMeter {
  const syncsMs: number[] = [];
  let syncs = 0;
  /** The longest recent delay of a timer. */
  const delay = { ms: 0, atMs: 0 };
  /**
   * The times at which timers fired in the last two event-loop turns. The loop polls for I/O between turns, so a disk
   * call that is still pending in the last turn had not finished in the turn before.
   */
  const turns = { lastMs: -Infinity, beforeMs: -Infinity };

  const delayAt = (nowMs: number): number => delay.ms * Math.max(0, 1 - (nowMs - delay.atMs) / DELAY_FORGOTTEN_MS);

  function fired({ setMs, dueMs }: { setMs: number; dueMs: number }): void {
    const nowMs = clock.monotonicMs();
    if (nowMs - dueMs > delayAt(nowMs)) Object.assign(delay, { ms: nowMs - dueMs, atMs: nowMs });
    // A timer that was set before the last recorded turn may have fired in that same turn.
    if (setMs >= turns.lastMs) Object.assign(turns, { beforeMs: turns.lastMs, lastMs: nowMs });
  }

  /**
   * Times a disk call, reporting only the time that the disk is known to have spent on it. The result is exact while
   * the thread is otherwise idle.
   */
  function timed(call: () => Promise<void>, took: (ms: number) => void): Promise<void> {
    const calledMs = clock.monotonicMs();
    const answer = call();
    // Small writes and fast syncs complete synchronously within the call.
    const beganMs = clock.monotonicMs();
    const busyMs = clock.busyMs?.() ?? 0;
    const answered = (): void => {
      const idleMs = clock.monotonicMs() - beganMs - ((clock.busyMs?.() ?? 0) - busyMs);
      took(beganMs - calledMs + Math.max(0, idleMs, turns.beforeMs - beganMs));
    };
    answer.then(answered, () => undefined); // The caller handles the failure.
    return answer;
  }

  function metered(file: DiskFile): DiskFile {
    let writesMs = 0;
    const wrote = (ms: number): void => void (writesMs += ms);
    const synced = (ms: number): void => {
      syncsMs[syncs++ % SYNCS_KEPT] = writesMs + ms;
      writesMs = 0;
    };
    return {
      path: file.path,
      write: (offset, chunks) => timed(() => file.write(offset, chunks), wrote),
      sync: () => timed(() => file.sync(), synced),
      size: () => file.size(),
      read: (offset, length) => file.read(offset, length),
      truncate: (size) => file.truncate(size),
      close: () => file.close(),
    };
  }

  return {
    clock: {
      ...(clock.neverStops && { neverStops: true }),
      ...(clock.shared && { shared: clock.shared.bind(clock) }),
      ...(clock.busyMs && { busyMs: clock.busyMs.bind(clock) }),
      monotonicMs: () => clock.monotonicMs(),
      wallMs: () => clock.wallMs(),
      soon: (fire) => clock.soon(fire),
      endOfTurn: (fire) => clock.endOfTurn(fire),
      after(delayMs, fire) {
        const setMs = clock.monotonicMs();
        return clock.after(delayMs, () => {
          fired({ setMs, dueMs: setMs + Math.max(0, delayMs) });
          fire();
        });
      },
    },
    disk: {
      ...(disk.sha256 && { sha256: disk.sha256.bind(disk) }),
      open: async (path, options) => metered(await disk.open(path, options)),
      exists: (path) => disk.exists(path),
      list: (directory) => disk.list(directory),
      makeDirectory: (directory) => disk.makeDirectory(directory),
      rename: (from, to) => disk.rename(from, to),
      remove: (path) => disk.remove(path),
      syncDirectory: (directory) => disk.syncDirectory(directory),
      freeBytes: () => disk.freeBytes(),
      lock: (lost) => disk.lock(lost),
    },
    // The measured syncs include the large syncs of snapshots, so the replica's own figure serves as an upper bound for
    // the sync time of its log.
    diskMs: (measuredMs) => Math.min(measuredMs, syncsMs.toSorted((a, b) => a - b)[syncsMs.length >> 1] ?? Infinity),
    linkMs: (measuredMs) => Math.max(0, measuredMs - DELAYS_PER_ROUND_TRIP * delayAt(clock.monotonicMs())),
  };
}
