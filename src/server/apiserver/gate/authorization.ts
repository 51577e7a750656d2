/** Authorizes requests for a node's routes and for non-resource paths. The registry authorizes those for resources. */
import { ApiError } from '#src/api/api-error.ts';
import type { HttpRequest } from '#src/base/ports/http.ts';
import type { Identity } from '#src/client/client.ts';
import { AuthorizationDeniedError, NotPermittedError } from '#src/server/registry/auth/authorization-queries.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { ANONYMOUS_IDENTITY, isImpersonating, clientCertificateIdentity, unauthorizedError } from '../authenticate.ts';
import type { RouteRequestLine, RoutePermission, NodeHttpRoute } from '../route.ts';
import { withWebhookAuthorization } from '../webhook-authorization.ts';
import { permissionsOf } from './handler.ts';

const EVERYTHING: RoutePermission = { verb: '*', resource: { group: '*', version: '*', resource: '*' } };

export const isAdministrator = (request: HttpRequest): boolean =>
  !isImpersonating(request) && clientCertificateIdentity(request)?.groups.includes('system:masters') === true;

/** Checks that the caller meets the route's `needs`. @throws ApiError 401, 403. */
export async function authorizeRoute(
  registry: Registry,
  route: NodeHttpRoute,
  { request, identity, ...line }: RouteRequestLine & { request: HttpRequest; identity: Identity },
): Promise<void> {
  const { needs } = route;
  if (needs === 'open') return;
  const isAnonymous = identity.user === ANONYMOUS_IDENTITY.user;
  if (needs === 'administrator') {
    if (isAdministrator(request)) return;
    const message = `${line.path} is for administrators (group system:masters), who show a client certificate`;
    throw isAnonymous
      ? new ApiError(401, 'Unauthorized', message)
      : new AuthorizationDeniedError(403, 'Forbidden', `${message}; user "${identity.user}" cannot use it`);
  }
  if (isAnonymous && typeof needs !== 'function') throw unauthorizedError();
  if (needs === 'cluster-admin')
    await requireAnyPermission(registry, identity, [EVERYTHING]).catch((error: unknown) => {
      if (!(error instanceof NotPermittedError)) throw error;
      const message = `${line.path} is forbidden: it needs the role cluster-admin, which user "${identity.user}" lacks`;
      throw new AuthorizationDeniedError(403, 'Forbidden', message);
    });
  else if (needs !== 'signed-in') await requireAnyPermission(registry, identity, permissionsOf(route, line));
}

/**
 * Requires at least one of the permissions. If all are denied, the first permission's denial is thrown. @throws
 * ApiError 403.
 */
export async function requireAnyPermission(
  registry: Registry,
  identity: Identity,
  permissions: readonly RoutePermission[],
): Promise<void> {
  await withWebhookAuthorization(registry, () => {
    let refusal: NotPermittedError | undefined;
    for (const one of permissions) {
      try {
        if ('path' in one) registry.requirePath(identity, one.verb, one.path);
        else registry.requireAllowed({ ...one, identity });
        return;
      } catch (error) {
        if (!(error instanceof NotPermittedError)) throw error;
        refusal ??= error;
      }
    }
    throw refusal ?? unauthorizedError();
  });
}
