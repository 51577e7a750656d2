/**
 * Triggers garbage collection in an idle process, to return memory that it needed only briefly. V8 collects by itself
 * only when more objects are allocated, and an idle node allocates few, so it would keep the memory from its startup
 * for days.
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { createLoop } from '#src/base/loop.ts';
import { unrefClock } from '#src/drivers/clock.ts';
import { releaseUnusedMemory } from './release-memory.ts';

/** Startup leaves about 20 MB of garbage, which is collected as soon as the process has been idle for this long. */
const FIRST_CHECK_MS = 2500;
/**
 * The time after startup for one more full collection. It is long enough for the initial lists and for adopting Pods.
 */
const SETTLED_MS = 60_000;
/**
 * The interval between young-generation garbage collections, which take about 2 ms. V8 keeps all memory that the young
 * generation has ever used, and collecting this often keeps that amount small.
 */
const CHECK_MS = 10_000;
/** The interval between full collections. */
const ALL_MS = 10 * 60_000;
/** The interval between full collections in a small process that has been busy. */
const AFTER_WORK_MS = 60_000;
/**
 * The fraction of a core below which a process counts as idle. V8 collects a busy process's garbage often enough by
 * itself.
 */
const IDLE_USE_MAX = 0.1;
/**
 * The largest heap that gets a forced full collection. The process pauses during one, for about 70 ms with 32 MB of live
 * objects. The size includes garbage, so it must not be below a server's `--initial-old-space-size`: up to there, V8
 * never collects what the start has left.
 */
const HEAP_BYTES_MAX = 96 * 1024 * 1024;
/** A full collection of a heap up to this size is quick, so one follows soon after a busy period. */
const SMALL_HEAP_BYTES = 24 * 1024 * 1024;

type Collection = 'all' | 'young' | 'none';
type Collect = (options: { type: 'major' | 'minor'; flavor: 'last-resort' | 'regular' }) => void;

/**
 * Chooses the collection to run now. `use` is the fraction of a core that the process used recently, and `hasWorked` is
 * true if it was busy since the last full collection.
 */
export function chooseIdleGcKind(now: {
  sinceAllMs: number;
  use: number;
  heapBytes: number;
  mayStandStill: boolean;
  hasWorked: boolean;
}): Collection {
  if (now.use > IDLE_USE_MAX) return 'none';
  const pauseMs = now.hasWorked && now.heapBytes <= SMALL_HEAP_BYTES ? AFTER_WORK_MS : ALL_MS;
  return now.sinceAllMs >= pauseMs && now.heapBytes <= HEAP_BYTES_MAX && now.mayStandStill ? 'all' : 'young';
}

/** Collects garbage while the process is idle, until it exits. */
export function startIdleGc(mayStandStill: () => boolean = () => true): void {
  let allMs = -Infinity;
  let lookedMs = performance.now();
  let used = process.cpuUsage();
  let hasWorked = false;
  const settledMs = lookedMs + SETTLED_MS;
  const collectIfIdle = (): number | undefined => {
    const nowMs = performance.now();
    const { user, system } = process.cpuUsage(used);
    const use = (user + system) / 1000 / (nowMs - lookedMs);
    hasWorked ||= use > IDLE_USE_MAX;
    const collection = chooseIdleGcKind({
      sinceAllMs: allMs < settledMs && nowMs >= settledMs ? Infinity : nowMs - allMs,
      use,
      heapBytes: process.memoryUsage().heapUsed,
      mayStandStill: mayStandStill(),
      hasWorked,
    });
    if (collection === 'all') {
      hasWorked = false;
      allMs = nowMs;
      collector()({ type: 'major', flavor: 'last-resort' });
      releaseUnusedMemory();
    } else if (collection === 'young') collector()({ type: 'minor', flavor: 'regular' });
    lookedMs = performance.now();
    used = process.cpuUsage();
    return allMs === -Infinity && nowMs < settledMs ? FIRST_CHECK_MS : undefined;
  };
  createLoop({ clock: unrefClock, run: collectIfIdle, pauseMs: CHECK_MS }).start(FIRST_CHECK_MS);
}

let known: Collect | undefined;

function collector(): Collect {
  if (known === undefined) {
    setFlagsFromString('--expose-gc');
    known = runInNewContext('gc') as Collect;
    setFlagsFromString('--no-expose-gc');
  }
  return known;
}
