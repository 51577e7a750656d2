/**
 * Leader duties that do not follow an object's lifecycle: a control loop over a queue of keys, or a periodic sweep.
 * Both stop when the term ends, and their writes are fenced by it.
 * Read next: define-controller.ts (controllers that follow one object), controllers.ts (the table of all).
 */
import { isApiError, type StatusReason } from '#src/api/api-error.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { isWriteFencedError } from './actor-host.ts';
import type { ControllerContext } from './context.ts';
import { createWorkQueue } from './work-queue.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NOT_LISTED: ExpiringProblemKind = {
  part: 'controllers',
  effect: 'Some objects are not reconciled until they change.',
  afterMs: 0,
  expiresMs: 300_000,
};

export interface ControlLoop {
  /** Starts the loop when this node becomes the leader. */
  start(term: number): void;
  stop(): void;
  /** Reconciles everything again after a change of settings. */
  refresh?(): void;
}

export interface KeyedControlLoop extends ControlLoop {
  /** Enqueues a key for reconciling because something about it changed. On a follower it does nothing. */
  enqueue(key: string): void;
  /**
   * Enqueues a key after a delay, regardless of reconciles in between. A later call for the same key replaces the
   * timer.
   */
  enqueueAfter(key: string, delayMs: number): void;
  refresh(): void;
}

export interface KeyedControlLoopOptions {
  /** The name of the loop's queue in logs and metrics. */
  name: string;
  /** The number of keys handled concurrently. Loops whose writes are batched use many workers. */
  workers?: number;
  /** Returns the keys to reconcile when this node becomes the leader. */
  keys: () => Iterable<string>;
  handle: (key: string, term: number) => Promise<void>;
  /**
   * Error reasons that only mean that the cache was stale, so that the pending watch event requeues the key. The
   * default is Conflict and NotFound. Other errors are retried after a delay.
   */
  outdated?: readonly StatusReason[];
}

export function createKeyedLoop(context: ControllerContext, parts: KeyedControlLoopOptions): KeyedControlLoop {
  const { clock, log, metrics } = context;
  const { name, workers, keys, handle, outdated = ['Conflict', 'NotFound'] } = parts;
  const timers = new Map<string, Timer>();
  let term = 0;
  const queue = createWorkQueue({
    name,
    clock,
    log,
    metrics,
    ...(workers === undefined ? {} : { workers }),
    async handle(key) {
      try {
        await handle(key, term);
      } catch (error) {
        if (!isWriteFencedError(error) && !outdated.some((reason) => isApiError(error, reason))) throw error;
      }
    },
  });
  const enqueue = (key: string): void => {
    if (term > 0) queue.add(key);
  };
  const refresh = (): void => {
    if (term === 0) return;
    queue.addAll(keys()).catch((error: unknown) => {
      log.error(
        'failed to queue all objects for reconciliation',
        { queue: name, error: errorMessageOf(error) },
        NOT_LISTED,
      );
    });
  };
  return {
    enqueue,
    refresh,
    enqueueAfter(key, delayMs) {
      if (term === 0) return;
      timers.get(key)?.cancel();
      const due = (): void => {
        timers.delete(key);
        enqueue(key);
      };
      timers.set(key, clock.after(delayMs, due));
    },
    start(newTerm) {
      term = newTerm;
      queue.start();
      refresh();
    },
    stop() {
      term = 0;
      for (const timer of timers.values()) timer.cancel();
      timers.clear();
      queue.stop();
    },
  };
}

/** Creates a loop that runs a sweep periodically. The next sweep is scheduled when the previous one has finished. */
export function createSweepLoop(
  context: ControllerContext,
  name: string,
  sweep: (term: number) => Promise<void>,
): ControlLoop {
  const { clock, config } = context;
  const log = context.log.scope('sweeps');
  let office = 0;
  const loop = createLoop({
    clock,
    run: () => sweep(office),
    pauseMs: config.sweepMs,
    failed: (error) =>
      log.warn('a periodic controller task failed; retrying at the next interval', {
        task: name,
        error: errorMessageOf(error),
      }),
    log,
    problem: {
      part: `controller ${name}`,
      effect: `Old ${name} are not removed.`,
      needsLeader: true,
    },
  });
  return {
    start(term) {
      office = term;
      loop.stop();
      loop.start();
    },
    stop: () => loop.stop(),
  };
}
