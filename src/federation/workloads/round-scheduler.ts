/** Schedules reconciliation rounds: soon after a change, never two at once, and periodically without changes. */
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';

/** How often changes are checked for; changes in between are batched. */
const ROUND_MS = 250;
/**
 * The interval between reconciliation rounds while nothing changes. These rounds are needed because an expired timeout
 * can require action.
 */
const IDLE_ROUND_MS = 5_000;
/** The delay before a failed reconciliation round is retried, even if nothing has changed. */
const RETRY_ROUND_MS = 1_000;

export interface FederationSyncSchedulerOptions {
  clock: Clock;
  log: Log;
  /** Returns a number that changes whenever the shared state does. */
  revision: () => number;
  round: () => Promise<void>;
  /** A description, for the log, of the work that is delayed while reconciliation fails. */
  what: string;
}

export class FederationSyncScheduler {
  readonly #options: FederationSyncSchedulerOptions;
  readonly #loop: PeriodicLoop;
  #isChanged = true;
  #seen = -1;
  #dueMs = 0;

  constructor(options: FederationSyncSchedulerOptions) {
    this.#options = options;
    const { clock, log, what } = options;
    this.#loop = createLoop({
      clock,
      run: () => this.#poll(),
      pauseMs: ROUND_MS,
      retryMs: RETRY_ROUND_MS,
      failed: (error) => log.warn(`failed to sync the ${what}; retrying`, { error: errorMessageOf(error) }),
      log,
      problem: {
        part: 'federation',
        effect: 'Changes of federated objects do not take effect in this cluster.',
        remedy: "See 'kontiki federation status'.",
        needsLeader: true,
        afterMs: 30_000,
      },
    });
    this.#loop.start();
  }

  /** Requests a reconciliation round, because there is new work or the last round could not finish. */
  readonly changed = (): void => {
    this.#isChanged = true;
  };

  stop(): void {
    this.#loop.stop();
  }

  async #poll(): Promise<void> {
    const { clock, revision, round } = this.#options;
    const nowMs = clock.monotonicMs();
    const now = revision();
    if (!this.#isChanged && now === this.#seen && nowMs < this.#dueMs) return;
    this.#isChanged = false;
    this.#seen = now;
    this.#dueMs = nowMs;
    await round();
    this.#dueMs = nowMs + IDLE_ROUND_MS;
  }
}
