/**
 * Reports a webhook that cannot be called: once in the log, and as a problem for as long as writes keep hitting the
 * failure.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { StateIndependentRejection } from '../writes/final-refusal.ts';

const REMEDY =
  "Repair its server, or find it with 'kubectl get validatingwebhookconfigurations,mutatingwebhookconfigurations' and delete it.";
const IGNORED: ExpiringProblemKind = {
  part: 'admission',
  effect: 'Objects are stored without the check of that webhook.',
  remedy: REMEDY,
  expiresMs: 120_000,
};
const REFUSED: ExpiringProblemKind = { ...IGNORED, effect: 'Writes that this webhook must check are refused.' };

/**
 * The error for a write whose webhook has failed. It has already been reported, and is not a failure of the API server.
 */
export class WebhookCallError extends StateIndependentRejection {
  constructor(message: string) {
    super(500, 'InternalError', `Internal error occurred: ${message}`);
  }
}

export class WebhookFailures {
  readonly #log: Log;
  /** The names of the webhooks whose last call failed. */
  readonly #failing = new BoundedCache<string, true>({ bytesMax: MIB });

  constructor(log: Log) {
    this.#log = log;
  }

  failed(webhook: string, { why, isIgnored }: { why: string; isIgnored: boolean }): void {
    this.#log.problems.failed(isIgnored ? IGNORED : REFUSED, why, `webhook ${webhook}`);
    if (this.#failing.get(webhook)) return;
    this.#failing.set(webhook, true);
    const effect = isIgnored ? 'is ignored, as its failurePolicy says' : 'the writes that it checks are refused';
    this.#log.warn(`a webhook failed and ${effect}`, { webhook, error: why });
  }

  answered(webhook: string): void {
    if (!this.#failing.get(webhook)) return;
    this.#failing.delete(webhook);
    for (const kind of [IGNORED, REFUSED]) this.#log.problems.ended(kind, `webhook ${webhook}`);
    this.#log.info('an admission webhook answers again', { webhook });
  }
}
