/** The timeouts and retries of a measurement's clients. They are the same in every simulation and on real nodes. */
import { backoffMs } from '#src/base/backoff.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import type { ClientPatience } from './experiment.ts';
import type { ClientRequest } from './load-pacer.ts';
import type { RequestLog, RequestResult } from './request-log.ts';

/** The time for which a client without `timeout` goes from member to member. */
export const PATIENT_CLIENT_MS = 10_000;
/** A budget saves up no more retries than this, or a long calm would pay for a whole storm. */
const SAVED_RETRIES_MAX = 10;

/** One try of a request. It goes on to the next member while the asked one is down, or knows no leader. */
export interface RequestTry {
  /** The number of members that it skips. */
  firstTurn: number;
  /** Set for an impatient client, whose try also ends when a member says that it is overloaded, or all are down. */
  timeoutMs?: number;
}

export interface TrySender {
  nowMs(): number;
  after(delayMs: number, fire: () => void): void;
  ask(request: ClientRequest, one: RequestTry, ended: (result: RequestResult) => void): void;
}

export class ClientRetries {
  readonly #log: RequestLog;
  readonly #sender: TrySender;
  readonly #prng: Prng;
  /** The retries that the budget of each group allows now. */
  readonly #savedRetries = new Map<string, number>();

  constructor(log: RequestLog, seed: number, sender: TrySender) {
    this.#log = log;
    this.#sender = sender;
    this.#prng = createPrng(seed, 'lab/backoff');
  }

  send(request: ClientRequest, ended: () => void): void {
    const { name, patience } = request.group;
    const record = this.#log.began(request.kind, name, this.#sender.nowMs());
    const end = (result: RequestResult): void => {
      record(result, this.#sender.nowMs());
      ended();
    };
    if (patience === undefined) return this.#sender.ask(request, { firstTurn: 0 }, end);
    const saved = this.#savedRetries.get(name) ?? SAVED_RETRIES_MAX;
    this.#savedRetries.set(name, Math.min(SAVED_RETRIES_MAX, saved + (patience.retryBudget ?? 0)));
    this.#sendImpatiently(request, patience, end);
  }

  #sendImpatiently(request: ClientRequest, patience: ClientPatience, end: (result: RequestResult) => void): void {
    const { timeoutMs, backoff } = patience;
    const { name, via = 'all' } = request.group;
    let mayHaveHappened = false;
    const tryOnce = (failures: number): void => {
      let isOver = false;
      // An answer after the timeout is lost on the client. The member has done the work all the same, which feeds a storm.
      const ended = (result: RequestResult): void => {
        if (isOver) return;
        isOver = true;
        if (result === 'ok' || result === 'stale') return end(result);
        mayHaveHappened ||= result === 'unknown';
        if (failures >= patience.retries || !this.#takeRetry(name, patience))
          return end(mayHaveHappened ? 'unknown' : 'refused');
        const pauseMs = backoff && backoffMs(backoff, failures + 1, backoff.hasJitter ? this.#prng : undefined);
        this.#sender.after(pauseMs ?? 0, () => tryOnce(failures + 1));
      };
      this.#sender.after(timeoutMs, () => ended('unknown'));
      this.#sender.ask(request, { firstTurn: via === 'all' ? failures : 0, timeoutMs }, ended);
    };
    tryOnce(0);
  }

  #takeRetry(group: string, { retryBudget }: ClientPatience): boolean {
    if (retryBudget === undefined) return true;
    const saved = this.#savedRetries.get(group)!;
    if (saved >= 1) this.#savedRetries.set(group, saved - 1);
    return saved >= 1;
  }
}
