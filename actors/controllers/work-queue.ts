/**
 * A queue of keys to reconcile. Each key is handled by one worker at a time, and a key that changes while it is being
 * handled is handled exactly once more. The queue's length is bounded by the number of objects, since a key is queued
 * at most once.
 */
import { backoffMs } from '#src/base/backoff.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import { TimeSlicer } from '#src/base/slices.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { eventLoopBudgetFor } from './turn-budget.ts';

/** The default number of keys that a queue handles concurrently. */
export const DEFAULT_QUEUE_WORKERS = 16;
/** The minimum interval between two runs for the same key, so that a burst of changes causes one write. */
export const QUEUE_KEY_INTERVAL_MS = 50;
/**
 * The back-pressure factor for a busy thread. A key's next run is delayed by this factor times the thread's busy time
 * while the key was handled, up to a maximum. A rollout then writes fewer intermediate statuses and EndpointSlices,
 * each of which would slow the rollout down further.
 */
const BUSY_WAVES = 4;
export const QUEUE_KEY_INTERVAL_MS_MAX = 500;
/** The number of dequeued keys that may remain in the array before it is compacted. */
const TAKEN_MAX = 1024;
export const QUEUE_RETRY_MIN_MS = 100;
export const QUEUE_RETRY_MAX_MS = 60_000;
/**
 * The time for which a key must keep failing before it is reported as a problem. Races with other writers resolve
 * sooner.
 */
const PROBLEM_AFTER_MS = 20_000;

export interface WorkQueue {
  add(key: string): void;
  /** Adds many keys, some in each turn of the event loop, until the queue is stopped. */
  addAll(keys: Iterable<string>): Promise<void>;
  /** Starts the workers. Keys that were added before this call are handled from now on. */
  start(): void;
  /** Starts no new work, and forgets all keys and timers. Work in progress runs to completion. */
  stop(): void;
  readonly length: number;
}

interface Key {
  state: 'waiting' | 'resting' | 'running' | 'runningDirty';
  failures: number;
  /** The time from which the key may be handled again, monotonic ms. */
  notBeforeMs: number;
  timer: Timer | undefined;
  /** The time at which the key was enqueued, in monotonic ms. */
  addedMs: number;
}

/** A FIFO queue of keys. */
class KeyFifo {
  /**
   * The keys before `#next` are already dequeued. This avoids `shift`, which moves the whole of an array of 100,000
   * keys.
   */
  #keys: string[] = [];
  #next = 0;

  get length(): number {
    return this.#keys.length - this.#next;
  }

  push(key: string): void {
    this.#keys.push(key);
  }

  take(): string {
    const key = this.#keys[this.#next] ?? '';
    this.#next += 1;
    if (this.#next === this.#keys.length || (this.#next > TAKEN_MAX && this.#next * 2 > this.#keys.length)) {
      this.#keys = this.#keys.slice(this.#next);
      this.#next = 0;
    }
    return key;
  }

  clear(): void {
    this.#keys = [];
    this.#next = 0;
  }
}

interface QueueSetup {
  name: string;
  clock: Clock;
  log: Log;
  handle: (key: string) => Promise<void>;
  metrics?: Metrics | undefined;
  /** The number of keys handled concurrently. Queues whose writes are batched use many workers. */
  workers?: number;
}

/**
 * Creates a work queue. `handle` must not throw for expected outcomes. An exception is logged and the key is retried
 * with back-off; a key that keeps failing is reported as a problem of the node.
 */
export function createWorkQueue(setup: QueueSetup): WorkQueue {
  const { clock, log, workers = DEFAULT_QUEUE_WORKERS } = setup;
  const meters = createQueueMeters(setup.metrics, setup.name, clock);
  meters.depth(() => line.length);
  const problem: ProblemKind = {
    part: `controller ${setup.name}`,
    effect: 'The objects named here do not reach their desired state.',
    afterMs: PROBLEM_AFTER_MS,
    needsLeader: true,
  };
  const keys = new Map<string, Key>();
  const line = new KeyFifo();
  let running = 0;
  let started = false;
  let run = 0;
  const hasTime = eventLoopBudgetFor(clock);

  const putInLine = (name: string, key: Key) => {
    key.state = 'waiting';
    key.timer = undefined;
    line.push(name);
    pump();
  };

  const enqueue = (name: string, key: Key) => {
    key.addedMs = clock.monotonicMs();
    const waitMs = key.notBeforeMs - clock.monotonicMs();
    key.timer?.cancel();
    if (waitMs <= 0) return putInLine(name, key);
    key.state = 'resting';
    key.timer = clock.after(waitMs, () => putInLine(name, key));
  };

  const pump = (): void => {
    while (started && running < workers && line.length > 0 && hasTime(pump)) {
      const name = line.take();
      const key = keys.get(name);
      if (key?.state !== 'waiting') continue;
      key.state = 'running';
      running += 1;
      const worked = meters.began(key.addedMs);
      const thisRun = run;
      const busyBeforeMs = clock.busyMs?.() ?? 0;
      const finished = (error?: unknown) => {
        worked();
        running -= 1;
        if (thisRun === run) settle(name, key, { error, busyMs: (clock.busyMs?.() ?? 0) - busyBeforeMs });
        pump();
      };
      setup.handle(name).then(() => finished(), finished);
    }
  };

  /** Requeues a handled key if it has changed meanwhile or the work has failed. */
  const settle = (name: string, key: Key, { error, busyMs }: { error: unknown; busyMs: number }) => {
    const isDirty = key.state === 'runningDirty';
    if (error === undefined && key.failures > 0) log.problems.ended(problem, name);
    key.failures = error === undefined ? 0 : key.failures + 1;
    let delayMs = Math.min(Math.max(QUEUE_KEY_INTERVAL_MS, BUSY_WAVES * busyMs), QUEUE_KEY_INTERVAL_MS_MAX);
    if (error !== undefined) {
      meters.retried();
      log.problems.failed(problem, errorMessageOf(error), name);
      delayMs = backoffMs({ firstMs: QUEUE_RETRY_MIN_MS, maxMs: QUEUE_RETRY_MAX_MS }, key.failures);
      log.warn('failed to reconcile an object; retrying', {
        queue: setup.name,
        key: name,
        delayMs,
        error: errorMessageOf(error),
      });
    } else if (!isDirty) {
      keys.delete(name);
      return;
    }
    key.notBeforeMs = clock.monotonicMs() + delayMs;
    enqueue(name, key);
  };

  const add = (name: string) => {
    const known = keys.get(name);
    if (known?.state === 'running') known.state = 'runningDirty';
    if (known !== undefined) return;
    const key: Key = { state: 'waiting', failures: 0, notBeforeMs: 0, timer: undefined, addedMs: 0 };
    keys.set(name, key);
    meters.added();
    enqueue(name, key);
  };

  return {
    add,
    async addAll(names) {
      const ofRun = run;
      const slices = new TimeSlicer(clock, Infinity);
      for (const name of names) {
        add(name);
        if (slices.isOver(1)) await slices.next();
        if (ofRun !== run) return;
      }
    },
    start() {
      started = true;
      pump();
    },
    stop() {
      started = false;
      run += 1;
      for (const key of keys.values()) key.timer?.cancel();
      keys.clear();
      log.problems.ended(problem);
      line.clear();
    },
    get length() {
      return keys.size;
    },
  };
}

const SECONDS = [1e-8, 1e-7, 1e-6, 1e-5, 1e-4, 1e-3, 1e-2, 0.1, 1, 10];

interface QueueMeters {
  /** Registers the function that returns the length of the queue. It is called whenever metrics are collected. */
  depth(length: () => number): void;
  added(): void;
  retried(): void;
  /** Records that work has begun on a key enqueued at `addedMs`. Call the returned function when the work ends. */
  began(addedMs: number): () => void;
}

/** The metrics of a work queue, under client-go's names (k8s.io/client-go/util/workqueue, 1.36). */
function createQueueMeters(metrics: Metrics | undefined, name: string, clock: Clock): QueueMeters {
  if (metrics === undefined) return SILENT;
  const labels = { name };
  const names = ['name'];
  const depth = metrics.gauge('workqueue_depth', 'Keys that wait', names);
  const adds = metrics.counter('workqueue_adds_total', 'Keys added', names);
  const retries = metrics.counter('workqueue_retries_total', 'Keys tried again after a failure', names);
  const waited = metrics.histogram('workqueue_queue_duration_seconds', 'Time a key waits', names, SECONDS);
  const worked = metrics.histogram('workqueue_work_duration_seconds', 'Time a key takes', names, SECONDS);
  const unfinished = metrics.gauge('workqueue_unfinished_work_seconds', 'Work under way, summed', names);
  const longest = metrics.gauge('workqueue_longest_running_processor_seconds', 'The oldest work under way', names);
  const running = new Set<{ sinceMs: number }>();
  metrics.onCollect(() => {
    const ages = [...running].map(({ sinceMs }) => (clock.monotonicMs() - sinceMs) / 1000);
    unfinished.set(
      labels,
      ages.reduce((sum, age) => sum + age, 0),
    );
    longest.set(labels, Math.max(0, ...ages));
  });
  return {
    depth: (length) => metrics.onCollect(() => depth.set(labels, length())),
    added: () => adds.add(labels),
    retried: () => retries.add(labels),
    began(addedMs) {
      const work = { sinceMs: clock.monotonicMs() };
      running.add(work);
      waited.observe(labels, (work.sinceMs - addedMs) / 1000);
      return () => {
        running.delete(work);
        worked.observe(labels, (clock.monotonicMs() - work.sinceMs) / 1000);
      };
    },
  };
}

const SILENT: QueueMeters = {
  depth: () => undefined,
  added: () => undefined,
  retried: () => undefined,
  began: () => () => undefined,
};
