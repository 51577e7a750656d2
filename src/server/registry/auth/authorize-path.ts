/** Authorizes non-resource paths: by roles with nonResourceURLs, with health checks open to everybody. */
import { type AuthorizationGrant, NotPermittedError, type Rbac } from './authorization-queries.ts';
import { isSuperuser } from './authorize.ts';
import { nonResourceUrlMatches, type PathAccessQuery } from './path-rules.ts';

/**
 * The paths that are always allowed, because load balancers must be able to read them whatever has happened to the
 * roles.
 */
const ALWAYS_ALLOWED = ['/healthz', '/readyz', '/livez'];
/** The rules of system:discovery and system:public-info-viewer, which apply until the first leader has written its roles. */
const PUBLIC = ['/healthz', '/livez', '/readyz', '/version', '/version/'];
const DISCOVERY = [...PUBLIC, '/api', '/api/*', '/apis', '/apis/*', '/openapi', '/openapi/*'];

export function isPathAllowed(question: PathAccessQuery, rbac: Rbac | undefined): boolean {
  return findNonResourcePathGrant(question, rbac) !== undefined;
}

/** Returns the grant that allows the request; undefined if nothing does. */
export function findNonResourcePathGrant(
  question: PathAccessQuery,
  rbac: Rbac | undefined,
): AuthorizationGrant | undefined {
  const { identity, verb, path } = question;
  if (isSuperuser(identity)) return { by: 'unlimited' };
  if (ALWAYS_ALLOWED.includes(path) && (verb === 'get' || verb === 'head')) return { by: 'path' };
  const held = rbac?.pathGrantOf(question);
  if (held !== undefined) return held;
  if (verb === 'get' && rbac?.isSeeded() === false && isFirst(question)) return { by: 'first' };
  return rbac?.webhook?.grantOf(question);
}

function isFirst({ identity, path }: PathAccessQuery): boolean {
  const paths = identity.groups.includes('system:authenticated') ? DISCOVERY : PUBLIC;
  return paths.some((own) => nonResourceUrlMatches(own, path));
}

/** Requires permission for a path. @throws ApiError 403 with Kubernetes' wording. */
export function requirePathAllowed(question: PathAccessQuery, rbac: Rbac): void {
  if (isPathAllowed(question, rbac)) return;
  const { identity, verb, path } = question;
  throw new NotPermittedError(
    question,
    403,
    'Forbidden',
    `forbidden: User "${identity.user}" cannot ${verb} path "${path}"`,
    {
      details: {},
    },
  );
}
