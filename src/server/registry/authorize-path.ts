/** Permission for paths that are no resources: roles with nonResourceURLs, and health checks for everybody. */
import { type Grant, NotPermitted, type Rbac } from './access-questions.ts';
import { isUnlimited } from './authorize.ts';
import { holdsUrl, type PathQuestion } from './path-rules.ts';

/** Load balancers read these, whatever has become of the roles. */
const ALWAYS_ALLOWED = ['/healthz', '/readyz', '/livez'];
/** The rules of system:discovery and system:public-info-viewer, which apply until the first leader has written its roles. */
const PUBLIC = ['/healthz', '/livez', '/readyz', '/version', '/version/'];
const DISCOVERY = [...PUBLIC, '/api', '/api/*', '/apis', '/apis/*', '/openapi', '/openapi/*'];

export function isPathAllowed(question: PathQuestion, rbac: Rbac | undefined): boolean {
  return pathGrantOf(question, rbac) !== undefined;
}

/** The rule that allows the request; undefined: nothing does. */
export function pathGrantOf(question: PathQuestion, rbac: Rbac | undefined): Grant | undefined {
  const { identity, verb, path } = question;
  if (isUnlimited(identity)) return { by: 'unlimited' };
  if (ALWAYS_ALLOWED.includes(path) && (verb === 'get' || verb === 'head')) return { by: 'path' };
  const held = rbac?.pathGrantOf(question);
  if (held !== undefined) return held;
  if (verb === 'get' && rbac?.isSeeded() === false && isFirst(question)) return { by: 'first' };
  return rbac?.webhook?.grantOf(question);
}

function isFirst({ identity, path }: PathQuestion): boolean {
  const paths = identity.groups.includes('system:authenticated') ? DISCOVERY : PUBLIC;
  return paths.some((own) => holdsUrl(own, path));
}

/** @throws ApiError 403 in the words of Kubernetes. */
export function requirePath(question: PathQuestion, rbac: Rbac): void {
  if (isPathAllowed(question, rbac)) return;
  const { identity, verb, path } = question;
  throw new NotPermitted(
    question,
    403,
    'Forbidden',
    `forbidden: User "${identity.user}" cannot ${verb} path "${path}"`,
    {
      details: {},
    },
  );
}
