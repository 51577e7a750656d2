/** Determines who sent a request. */
import type { HttpRequest } from '#src/base/ports/http.ts';
import type { Identity } from '#src/client/client.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import {
  ANONYMOUS_IDENTITY,
  isImpersonating,
  authenticateRequest,
  clientCertificateIdentity,
  type AuthenticatedCaller,
} from '../authenticate.ts';
import { withWebhookAuthorization } from '../webhook-authorization.ts';
import { type GateHandler, isRoute } from './handler.ts';

/** With `authError` the identity is anonymous, and the request must be refused with that error. */
export type GateCaller = AuthenticatedCaller & { authError?: unknown };

/**
 * Authenticates the request. A failure is returned instead of thrown, so that it is counted and audited like any other
 * response. Returns a promise only for tokens.
 */
export function authenticateCaller(
  registry: Registry,
  handler: GateHandler,
  given: HttpRequest,
): GateCaller | Promise<GateCaller> {
  const failed = (authError: unknown): GateCaller => {
    const impersonator = clientCertificateIdentity(given);
    return { identity: ANONYMOUS_IDENTITY, authError, ...(impersonator === undefined ? {} : { impersonator }) };
  };
  try {
    const request = isRoute(handler) ? (handler.credentials?.(given) ?? given) : given;
    // A token sent to an open route belongs to that route, such as a dashboard login, and must not be shown to any
    // webhook.
    if (isRoute(handler) && handler.needs === 'open')
      return { identity: clientCertificateIdentity(request) ?? ANONYMOUS_IDENTITY };
    if (registry.webhook !== undefined && isImpersonating(request))
      return withWebhookAuthorization(registry, () => authenticateRequest(registry, request)).catch(failed);
    const authenticated = authenticateRequest(registry, request);
    return authenticated instanceof Promise ? authenticated.catch(failed) : authenticated;
  } catch (authError) {
    return failed(authError);
  }
}

/** Returns the users for the audit record: the authenticated user, and the impersonated user if there is one. */
export function auditedUser({ identity, impersonator }: AuthenticatedCaller): { identity: Identity; as?: Identity } {
  return impersonator === undefined ? { identity } : { identity: impersonator, as: identity };
}
