/**
 * The cancellation and waiting that all concurrent tasks of an application run share: polling with time limits,
 * progress messages, and stopping the run early.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { ApplicationTestbed } from './testbed.ts';
import { stalledMsIn } from './stalls.ts';

export const RUN_POLL_MS = 250;
/** A wait is shown once it has lasted this long, then whenever its reason changes, and at least at the longer interval. */
const SHOWN_AFTER_MS = 5000;
const SHOWN_AGAIN_MS = 20_000;
const STALLED_MS_MAX = 300_000;

/** The codes of the faults that end a run, by whom they blame. With any other the run is not judged. */
export const RUN_END_CODES = {
  application: 'LAB_APPLICATION_FAILED',
  replica: 'LAB_REPLICA_BEHIND',
  experiment: 'LAB_EXPERIMENT_MISTAKE',
  instrument: 'LAB_INSTRUMENT_FAILED',
  load: 'LAB_OVERLOADED',
  nobody: 'LAB_NOT_JUDGED',
} as const;
export type RunBlame = keyof typeof RUN_END_CODES;

export const runEndError = (blame: RunBlame, message: string): KontikiError =>
  new KontikiError(RUN_END_CODES[blame], message, 'never');

export interface RunWait {
  /** Completes "waiting for …". */
  what: string;
  /** Begins the message if time runs out. */
  failure: string;
  blame: RunBlame;
  limitMs: number;
  /** How long the wait goes on beyond the limit that it shows. */
  graceMs?: number;
  pollMs?: number;
}

type RunClock = Pick<ApplicationTestbed, 'nowMs' | 'sleep'> & Partial<Pick<ApplicationTestbed, 'stalls'>>;

const FAILS = ' fails: ';
const COMMAND_FAILURE = new RegExp(`('\\w+')${FAILS}(.*)`, 's');

export const describeCommandFailure = (command: string, summary: string): string => `'${command}'${FAILS}${summary}`;

/** While an application starts, its clients are expected to fail. A line of progress must not read like a finding. */
export const asProgress = (why: string): string => why.replace(COMMAND_FAILURE, 'retrying $1 (last attempt: $2)');

export class RunControl {
  readonly show: (line: string) => void;
  readonly #clock: RunClock;
  readonly #stopped = Promise.withResolvers<never>();
  #cause: Error | undefined;

  constructor(clock: RunClock, show: (line: string) => void) {
    this.#clock = clock;
    this.show = (line) => void (this.isOver || show(line));
    this.#stopped.promise.catch(() => undefined); // A run that ends by itself has nobody who waits for this.
  }

  get isOver(): boolean {
    return this.#cause !== undefined;
  }

  /** Ends the run. The first cause counts. */
  stop(cause: Error): void {
    this.#cause ??= cause;
    this.#stopped.reject(this.#cause);
  }

  /** Rejects as soon as the run is stopped, even if `work` hangs in a request to a cluster that no longer answers. */
  async unlessStopped(work: Promise<void>): Promise<void> {
    await Promise.race([work, this.#stopped.promise]);
  }

  /** Throws afterwards if the run has been stopped, so that nothing more is injected. */
  async sleep(ms: number): Promise<void> {
    const endMs = this.#clock.nowMs() + ms;
    for (let leftMs = ms; leftMs > 0 && !this.isOver; leftMs = endMs - this.#clock.nowMs())
      await this.#clock.sleep(Math.min(RUN_POLL_MS, leftMs));
    if (this.#cause !== undefined) throw this.#cause;
  }

  /** The time in which Kontiki has stood still does not count towards a limit. */
  deadlineMs(beganMs: number, limitMs: number): number {
    const stalledMs = stalledMsIn(this.#clock.stalls?.() ?? [], { atMs: beganMs, latencyMs: Infinity });
    if (stalledMs > STALLED_MS_MAX)
      throw runEndError(
        'instrument',
        `it stood still for ${Math.round(stalledMs / 1000)} s of one wait; this machine is too busy`,
      );
    return beganMs + limitMs + stalledMs;
  }

  /** Polls until `whyNot` has no objection. */
  async until(wait: RunWait, whyNot: () => Promise<string | undefined>): Promise<void> {
    const { what, failure, blame, limitMs, graceMs = 0, pollMs = RUN_POLL_MS } = wait;
    const beganMs = this.#clock.nowMs();
    let shown = { atMs: beganMs, why: '' };
    for (; ; await this.sleep(pollMs)) {
      const why = await whyNot();
      if (why === undefined) return;
      const nowMs = this.#clock.nowMs();
      if (nowMs >= this.deadlineMs(beganMs, limitMs + graceMs))
        throw runEndError(blame, `${failure} within ${limitMs / 1000} s: ${why}`);
      if (nowMs - shown.atMs < (why === shown.why ? SHOWN_AGAIN_MS : SHOWN_AFTER_MS)) continue;
      shown = { atMs: nowMs, why };
      this.show(
        `waiting for ${what} (${Math.round((nowMs - beganMs) / 1000)} s of ${limitMs / 1000}): ${asProgress(why)}`,
      );
    }
  }
}
