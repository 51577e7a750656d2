/**
 * Takes an order through its steps: create it, let the proxies answer its challenges, let the authority check them, fetch the certificate.
 * All progress is stored in the order itself, so that another node can take the next step.
 */
import type { Node } from '#src/api/objects/node.ts';
import { errorMessageOf, isFault } from '#src/base/fault.ts';
import { type AcmeAccount, type AcmeProgress, acmeRetryAfterMs } from '#src/base/ports/acme.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Http } from '#src/base/ports/http.ts';
import { isInFuture } from '#src/base/stored-time.ts';
import { countAnswering } from './challenge-check.ts';
import { type Order, type OrderState, waitAfter, untilRetryMs } from './orders.ts';

/** How long to wait for all proxies to serve a challenge. After that, it is enough if some of them do. */
const SPREAD_MS_MAX = 30_000;
/** The time limit for validation. Authorities usually need seconds, but some have a queue. */
const CHECK_MS_MAX = 15 * 60_000;
const LOOK_MS = 1000;
/** The longest interval between two polls of an order; polling backs off. */
const LOOK_MS_MAX = 15_000;

export type Step =
  /** The order is still open, and the next poll is due after `againMs`. */
  | { is: 'open'; order: Order; againMs: number }
  | { is: 'failed'; order: Order; why: string }
  | { is: 'done'; certificatePem: string };

interface Ground {
  clock: Clock;
  http: Http;
  nodes: () => readonly Node[];
  account: () => Promise<AcmeAccount>;
}

export async function begin(
  draft: Omit<Order, 'state'>,
  { clock, account }: Pick<Ground, 'clock' | 'account'>,
  /** The certificate that is being renewed. */
  replacedPem?: string,
): Promise<Step> {
  try {
    const { url, challenges } = await (await account()).order(draft.names, replacedPem);
    const state: OrderState = { is: 'spreading', url, sinceMs: clock.wallMs(), challenges };
    return { is: 'open', order: { ...draft, state }, againMs: LOOK_MS };
  } catch (error) {
    return failed(draft, clock, errorMessageOf(error), acmeRetryAfterMs(error));
  }
}

export async function step(order: Order, keyPem: string, ground: Ground): Promise<Step> {
  const { clock } = ground;
  const { state } = order;
  if (state.is === 'waiting') return { is: 'open', order, againMs: untilRetryMs(state, clock.wallMs()) };
  const ageMs = isInFuture(state.sinceMs, clock.wallMs()) ? Infinity : clock.wallMs() - state.sinceMs;
  const later: Extract<Step, { is: 'open' }> = {
    is: 'open',
    order,
    againMs: Math.min(Math.max(ageMs / 4, LOOK_MS), LOOK_MS_MAX),
  };
  try {
    if (state.is === 'spreading') {
      const { answering, all } = await countAnswering(ground.http, ground.nodes(), state.challenges);
      if ((answering < all || all === 0) && ageMs < SPREAD_MS_MAX) return later;
      if (answering === 0) return failed(order, clock, 'no proxy of this cluster answers the challenge');
      await (await ground.account()).validate(state.url);
      return { is: 'open', order: { ...order, state: { ...state, is: 'checked' } }, againMs: LOOK_MS };
    }
    const account = await ground.account();
    const progress = await account.look(state.url);
    if (progress.status === 'valid') return { is: 'done', certificatePem: await account.download(state.url) };
    if (progress.status === 'invalid') return failed(order, clock, reasonOf(progress));
    if (progress.status === 'ready') {
      await account.finalize(state.url, { names: order.names, keyPem });
      return { is: 'open', order, againMs: LOOK_MS };
    }
    if (ageMs < CHECK_MS_MAX) return afterWait(later, Math.min(progress.againMs ?? 0, CHECK_MS_MAX));
    return failed(order, clock, `the authority has not decided within ${CHECK_MS_MAX / 60_000} minutes`);
  } catch (error) {
    const mayAnswerLater = isFault(error) && error.retry === 'later' && ageMs < CHECK_MS_MAX;
    const waitMs = acmeRetryAfterMs(error);
    return mayAnswerLater ? afterWait(later, waitMs) : failed(order, clock, errorMessageOf(error), waitMs);
  }
}

function reasonOf({ problems }: AcmeProgress): string {
  const all = problems.map(({ host, message }) => (message.includes(host) ? message : `${host}: ${message}`));
  return all.join('; ') || 'the authority gives no reason';
}

/** Delays the next poll to respect the authority's Retry-After. */
const afterWait = (step: Extract<Step, { is: 'open' }>, waitMs = 0): Step => ({
  ...step,
  againMs: Math.max(step.againMs, waitMs),
});

function failed(order: Omit<Order, 'state'>, clock: Clock, why: string, waitMs = 0): Step {
  const failures = order.failures + 1;
  const failedMs = clock.wallMs();
  const state: OrderState = { is: 'waiting', failedMs, untilMs: failedMs + Math.max(waitAfter(failures), waitMs) };
  return { is: 'failed', order: { ...order, failures, state }, why };
}
