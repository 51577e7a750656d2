/**
 * Finds the disks that are much slower than their peers, as evidence for the verdict on their machines.
 *
 * It compares the in-sync copies of one volume, since they get the same writes: a disk that is slow under a database's load
 * has an equally slow peer. Each copy times its own disk. The writer's view would include the link, and a writer with a bad
 * cable would blame the healthy copy.
 */
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { NodeStorageReports } from './reports.ts';

/** The floor. A spinning disk beside an SSD stays below it. */
const SLOW_SYNC_MS = 200;
const TIMES_SLOWER = 8;
/** Below this time the exact figure decides nothing. */
export const FAST_SYNC_MS = SLOW_SYNC_MS / TIMES_SLOWER;
/** An idle copy keeps reporting its last window, which counts only for this long. */
const FRESH_MS = 12_000;

/** An unbroken run of measurements in which a disk was slow: the times of the first and the last, and their number. */
export interface SlowDiskRun {
  sinceMs: number;
  lastMs: number;
  count: number;
}

/** When a copy was last seen in sync, and whether its disk was slow at about that time. */
interface LastInSync {
  atMs: number;
  wasSlow: boolean;
}

export class SlowDiskObserver {
  /** Keyed by node. */
  runs: ReadonlyMap<string, SlowDiskRun> = new Map();
  /** When the window of each slow copy was first seen. */
  #seenMs = new Map<string, number>();
  /** Keyed by node and volume. */
  #lastInSync = new Map<string, LastInSync>();

  observe(records: readonly VolumeRecord[], reports: NodeStorageReports, nowMs: number): void {
    const seenMs = new Map<string, number>();
    const runs = new Map<string, SlowDiskRun>();
    const loaded = new Set<string>();
    const lastInSync = new Map<string, LastInSync>();
    for (const { id, copies } of records) {
      const paceOn = (node: string) => reports.get(node)?.states[id]?.pace;
      const whole = copies.filter(({ state }) => state === 'whole');
      // The peer counts with its whole time and the suspect with its disk's, so that a busy processor blames neither.
      const bestMs = Math.min(...whole.map(({ node }) => paceOn(node)?.medianMs ?? Infinity));
      for (const { node, state } of copies) {
        const last = state === 'whole' ? { atMs: nowMs, wasSlow: false } : this.#lastInSync.get(`${node} ${id}`);
        if (last !== undefined) lastInSync.set(`${node} ${id}`, last);
        const { window, diskMs = 0 } = paceOn(node) ?? {};
        if (diskMs < SLOW_SYNC_MS) continue;
        const key = `${node} ${id} ${window}`;
        const atMs = this.#seenMs.get(key) ?? nowMs;
        seenMs.set(key, atMs);
        if (nowMs - atMs > FRESH_MS) continue;
        // The sync that made the writer give up on the copy is reported only when it has ended.
        if (last !== undefined && atMs - diskMs - last.atMs <= FRESH_MS) last.wasSlow = true;
        // A resync, or a volume without a fast peer, may be the load that slows the node's other volumes too. But a very slow
        // disk makes its own copies fall behind again and again. If their resyncs excused it, it would never be found.
        if (last?.wasSlow !== true || diskMs < TIMES_SLOWER * bestMs) loaded.add(node);
        const run = runs.get(node) ?? this.runs.get(node);
        // A copy that is behind only keeps a run from ending.
        if (state === 'whole') runs.set(node, extendRun(run, { atMs, nowMs }));
        else if (run !== undefined) runs.set(node, run);
      }
    }
    for (const node of loaded) runs.delete(node);
    this.#seenMs = seenMs;
    this.#lastInSync = lastInSync;
    this.runs = runs;
  }
}

function extendRun(run: SlowDiskRun | undefined, { atMs, nowMs }: { atMs: number; nowMs: number }): SlowDiskRun {
  if (run === undefined) return { sinceMs: nowMs, lastMs: nowMs, count: 1 };
  return atMs > run.lastMs ? { ...run, lastMs: atMs, count: run.count + 1 } : run;
}
