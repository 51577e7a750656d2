/**
 * Notices a shortage of memory or process ids within a fraction of a second, and keeps the limits of the Pods' cgroup
 * current. Those limits save the node, but Pods that have reached them together stall each other until one ends.
 */
import { formatBinaryQuantity } from '#src/api/quantity.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { MachineReading, PodsCgroup } from '#src/base/ports/pods-cgroup.ts';
import { detectResourcePressure, MEMORY_BYTES_MIN, PIDS_PART_MIN } from './pressure.ts';

const CHECK_MS = 250;
const LIMITS_MS = 500;
/** Pods are stalled if they have waited for memory during STALLED_PART of each check, for STALLED_MS. */
const STALLED_PART = 0.5;
const STALLED_MS = 750;
/**
 * A stall counts only while less than this is available, or less than this part of the memory. Otherwise it is that of a
 * container at its own limit, or of a large read.
 */
const SCARCE_BYTES = 256 * 1024 * 1024;
const SCARCE_PART = 0.05;
/** How long an eviction gets to end the shortage, before the next one. */
const RELIEF_MS = 10_000;

export interface UrgentShortage {
  resource: 'memory' | 'pids';
  /** Kubernetes' sentence about the shortage. */
  words: string;
  /** How far a Pod must be above its request to be the cause. Smaller ones are left to the regular eviction. */
  excessMin: number;
  /** Measures again, since the kernel may have killed the cause in the meantime. */
  lasts(): boolean;
}

const isScarce = ({ memoryBytes, memoryAvailableBytes }: MachineReading): boolean =>
  memoryAvailableBytes < Math.max(SCARCE_BYTES, memoryBytes * SCARCE_PART);

/** `evict` resolves to true if it has ended a Pod. */
export function createUrgentShortageWatch(options: {
  clock: Clock;
  log: Log;
  cgroup: PodsCgroup;
  evict: (shortage: UrgentShortage) => Promise<boolean>;
}): { start(): void; stop(): void } {
  const { clock, log, cgroup } = options;
  let last: { atMs: number; stalledMs: number } | undefined;
  let flowingMs = 0;
  let evictedMs = -Infinity;

  function isStalled(now: MachineReading): boolean {
    const atMs = clock.monotonicMs();
    const waits = last !== undefined && now.stalledMs - last.stalledMs > (atMs - last.atMs) * STALLED_PART;
    last = { atMs, stalledMs: now.stalledMs };
    if (!waits || !isScarce(now)) flowingMs = atMs;
    return atMs - flowingMs >= STALLED_MS;
  }

  function shortageOf(now: MachineReading): UrgentShortage | undefined {
    const hasStalled = isStalled(now);
    const found = detectResourcePressure(now);
    for (const resource of ['memory', 'pids'] as const) {
      const words = found.get(resource);
      if (words === undefined) continue;
      const excessMin = resource === 'memory' ? MEMORY_BYTES_MIN : (now.pids?.max ?? 0) * PIDS_PART_MIN;
      return { resource, words, excessMin, lasts: () => detectResourcePressure(cgroup.measure()).has(resource) };
    }
    if (!hasStalled) return undefined;
    const words = `The node was low on resource: memory. Pods were stalled, available: ${formatBinaryQuantity(now.memoryAvailableBytes)}. `;
    return { resource: 'memory', words, excessMin: MEMORY_BYTES_MIN, lasts: () => isScarce(cgroup.measure()) };
  }

  async function check(): Promise<number> {
    const shortage = shortageOf(cgroup.measure());
    if (shortage === undefined) evictedMs = -Infinity;
    else if (clock.monotonicMs() - evictedMs >= RELIEF_MS && (await options.evict(shortage)))
      evictedMs = clock.monotonicMs();
    return CHECK_MS;
  }

  const problem = (effect: string) => ({ part: 'eviction', effect });
  const loops = [
    createLoop({
      clock,
      log,
      run: check,
      pauseMs: CHECK_MS,
      problem: problem('A Pod that takes all memory or process ids can stall the others for ten seconds.'),
    }),
    createLoop({
      clock,
      log,
      run: () => cgroup.applyLimits(),
      pauseMs: LIMITS_MS,
      problem: problem('A Pod that takes all memory or process ids can stall this machine.'),
    }),
  ];
  return {
    start() {
      for (const loop of loops) loop.start(0);
    },
    stop() {
      for (const loop of loops) loop.stop();
    },
  };
}
