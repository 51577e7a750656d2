/**
 * Gives back the memory that a process needed for moments. V8 collects garbage by itself only when more objects are made, and an idle
 * node makes few: it would keep for days what it needed for the seconds of its start.
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { createLoop } from '#src/base/loop.ts';
import { quietClock } from '#src/drivers/clock.ts';
import { giveBackMemory } from './release-memory.ts';

/** A start leaves about 20 MB of garbage. It is collected as soon as the process has been idle for this long. */
const FIRST_CHECK_MS = 2500;
/** Long enough for the first lists and for Pods that were adopted. Then all is collected once more. */
const SETTLED_MS = 60_000;
/** Young objects fill memory that V8 keeps for the next ones. Collected this often, they fill little; it takes about 2 ms. */
const CHECK_MS = 10_000;
/** The time between two collections of all objects. */
const ALL_MS = 10 * 60_000;
/** The same in a small process that was busy. */
const AFTER_WORK_MS = 60_000;
/** The part of a core that an idle process uses at most. V8 collects the garbage of a busy one often enough by itself. */
const IDLE_USE_MAX = 0.1;
/** The process pauses during a full collection, for about 70 ms with a heap of half this size. */
const HEAP_BYTES_MAX = 64 * 1024 * 1024;
/** With a heap of this size it takes a moment, so that work that was much is followed by a collection soon. */
const SMALL_HEAP_BYTES = 24 * 1024 * 1024;

type Collection = 'all' | 'young' | 'none';
type Collect = (options: { type: 'major' | 'minor'; flavor: 'last-resort' | 'regular' }) => void;

/** What is collected now; `use` is the part of a core that the process used of late. `hasWorked`: it was busy since all was collected. */
export function collectionFor(now: {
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

/** Looks after the memory until the process ends. */
export function spareMemory(mayStandStill: () => boolean = () => true): void {
  let allMs = -Infinity;
  let lookedMs = performance.now();
  let used = process.cpuUsage();
  let hasWorked = false;
  const settledMs = lookedMs + SETTLED_MS;
  const look = (): number | undefined => {
    const nowMs = performance.now();
    const { user, system } = process.cpuUsage(used);
    const use = (user + system) / 1000 / (nowMs - lookedMs);
    hasWorked ||= use > IDLE_USE_MAX;
    const collection = collectionFor({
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
      giveBackMemory();
    } else if (collection === 'young') collector()({ type: 'minor', flavor: 'regular' });
    lookedMs = performance.now();
    used = process.cpuUsage();
    return allMs === -Infinity && nowMs < settledMs ? FIRST_CHECK_MS : undefined;
  };
  createLoop({ clock: quietClock, look, pauseMs: CHECK_MS }).start(FIRST_CHECK_MS);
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
