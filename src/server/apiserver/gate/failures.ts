/** Turns the error of a failed request into its response. */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { WebhookCallError } from '#src/server/registry/admission/webhook-failures.ts';
import type { ApiExchange } from '../exchange.ts';
import type { RouteReply } from '../route.ts';
import { toApiError, toFailureStatus } from '../status.ts';
import type { GateContext } from './context.ts';
import { type GateHandler, isRoute } from './handler.ts';

export const LOG_AGAIN_MS = 60_000;

export function errorReply({ options }: GateContext, handler: GateHandler, error: unknown): RouteReply {
  const own = isRoute(handler) ? handler.refusal?.(error) : undefined;
  if (own !== undefined) return own;
  const refusal = toApiError(error, options.outage);
  return { status: refusal.status, body: toFailureStatus(refusal) };
}

/** Responds with an error. Returns true if the error is a bug in our code. */
export function failApiRequest({ options, loggedAtMs }: GateContext, exchange: ApiExchange, error: unknown): boolean {
  const refusal = toApiError(error, options.outage);
  const isInternalError = !isKontikiError(error);
  const nowMs = options.clock.monotonicMs();
  const isLogDue = (): boolean => nowMs - (loggedAtMs.get(refusal.message) ?? -Infinity) >= LOG_AGAIN_MS;
  // These errors are already reported as cluster problems.
  const isReported = error instanceof WebhookCallError || refusal.reason === 'InsufficientStorage';
  if (refusal.status >= 500 && !isReported && isLogDue()) {
    loggedAtMs.set(refusal.message, nowMs);
    const { method, url } = exchange.request;
    options.log.warn('an API request failed with a server error', {
      method,
      url,
      status: refusal.status,
      error: errorMessageOf(error),
    });
    if (isInternalError && error instanceof Error)
      options.log.error('internal error in an API request; please report it', { stack: error.stack });
  }
  if (!exchange.answered) {
    exchange.sendError(refusal);
    return isInternalError;
  }
  // The head has already been sent, so only aborting the connection tells the client that the response is incomplete.
  if (!exchange.response.closed) exchange.response.abort(refusal.message);
  return isInternalError;
}
