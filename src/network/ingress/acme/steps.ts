/**
 * Advances an ACME order step by step: create it, have the proxies serve its challenges, have the authority validate
 * them, and fetch the certificate. All progress is stored in the order itself, so that another node can perform the
 * next step.
 */
import type { Node } from '#src/api/objects/node.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { type AcmeAccount, type AcmeProgress, acmeRetryAfterMs } from '#src/base/ports/acme.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Http } from '#src/base/ports/http.ts';
import { isInFuture } from '#src/base/stored-time.ts';
import { countProxiesWithChallenges } from './challenge-check.ts';
import { type StoredAcmeOrder, type AcmeOrderState, acmeRetryDelayMs, msUntilAcmeOrderRetry } from './orders.ts';

/** How long to wait for all proxies to serve a challenge. After that, it is enough if some of them do. */
const SPREAD_MS_MAX = 30_000;
/** The time limit for validation. Authorities usually need seconds, but some have a queue. */
const CHECK_MS_MAX = 15 * 60_000;
const POLL_MS = 1000;
/** The longest interval between two polls of an order; polling backs off. */
const POLL_MS_MAX = 15_000;

export type AcmeStepResult =
  /** The order is still open, and the next poll is due after `againMs`. */
  | { is: 'open'; order: StoredAcmeOrder; againMs: number }
  | { is: 'failed'; order: StoredAcmeOrder; why: string }
  | { is: 'done'; certificatePem: string };

interface Ground {
  clock: Clock;
  http: Http;
  nodes: () => readonly Node[];
  account: () => Promise<AcmeAccount>;
}

export async function beginAcmeOrder(
  draft: Omit<StoredAcmeOrder, 'state'>,
  { clock, account }: Pick<Ground, 'clock' | 'account'>,
  /** The certificate that is being renewed. */
  replacedPem?: string,
): Promise<AcmeStepResult> {
  try {
    const { url, challenges } = await (await account()).order(draft.names, replacedPem);
    const state: AcmeOrderState = { is: 'spreading', url, sinceMs: clock.wallMs(), challenges };
    return { is: 'open', order: { ...draft, state }, againMs: POLL_MS };
  } catch (error) {
    return failed(draft, clock, errorMessageOf(error), acmeRetryAfterMs(error));
  }
}

export async function stepAcmeOrder(order: StoredAcmeOrder, keyPem: string, ground: Ground): Promise<AcmeStepResult> {
  const { clock } = ground;
  const { state } = order;
  if (state.is === 'waiting') return { is: 'open', order, againMs: msUntilAcmeOrderRetry(state, clock.wallMs()) };
  const ageMs = isInFuture(state.sinceMs, clock.wallMs()) ? Infinity : clock.wallMs() - state.sinceMs;
  const later: Extract<AcmeStepResult, { is: 'open' }> = {
    is: 'open',
    order,
    againMs: Math.min(Math.max(ageMs / 4, POLL_MS), POLL_MS_MAX),
  };
  try {
    if (state.is === 'spreading') {
      const { answering, all } = await countProxiesWithChallenges(ground.http, ground.nodes(), state.challenges);
      if ((answering < all || all === 0) && ageMs < SPREAD_MS_MAX) return later;
      if (answering === 0) return failed(order, clock, 'no proxy of this cluster answers the challenge');
      await (await ground.account()).validate(state.url);
      return { is: 'open', order: { ...order, state: { ...state, is: 'checked' } }, againMs: POLL_MS };
    }
    const account = await ground.account();
    const progress = await account.poll(state.url);
    if (progress.status === 'valid') return { is: 'done', certificatePem: await account.download(state.url) };
    if (progress.status === 'invalid') return failed(order, clock, reasonOf(progress));
    if (progress.status === 'ready') {
      await account.finalize(state.url, { names: order.names, keyPem });
      return { is: 'open', order, againMs: POLL_MS };
    }
    if (ageMs < CHECK_MS_MAX) return afterWait(later, Math.min(progress.againMs ?? 0, CHECK_MS_MAX));
    return failed(order, clock, `the authority has not decided within ${CHECK_MS_MAX / 60_000} minutes`);
  } catch (error) {
    const mayAnswerLater = isKontikiError(error) && error.retry === 'later' && ageMs < CHECK_MS_MAX;
    const waitMs = acmeRetryAfterMs(error);
    return mayAnswerLater ? afterWait(later, waitMs) : failed(order, clock, errorMessageOf(error), waitMs);
  }
}

function reasonOf({ problems }: AcmeProgress): string {
  const all = problems.map(({ host, message }) => (message.includes(host) ? message : `${host}: ${message}`));
  return all.join('; ') || 'the authority gives no reason';
}

/** Delays the next poll to respect the authority's Retry-After. */
const afterWait = (step: Extract<AcmeStepResult, { is: 'open' }>, waitMs = 0): AcmeStepResult => ({
  ...step,
  againMs: Math.max(step.againMs, waitMs),
});

function failed(order: Omit<StoredAcmeOrder, 'state'>, clock: Clock, why: string, waitMs = 0): AcmeStepResult {
  const failures = order.failures + 1;
  const failedMs = clock.wallMs();
  const state: AcmeOrderState = {
    is: 'waiting',
    failedMs,
    untilMs: failedMs + Math.max(acmeRetryDelayMs(failures), waitMs),
  };
  return { is: 'failed', order: { ...order, failures, state }, why };
}
