/**
 * The authorizer: one chain for both requests and access reviews. It checks the group system:masters, the built-in
 * rules for nodes (node-authorizer.ts) and components (fixed-rules.ts), roles and bindings (rbac.ts), and the webhook.
 * Each step may allow a request; none can deny it.
 */
import type { Identity } from '#src/client/client.ts';
import { type AuthorizationAttributes, type AuthorizationGrant, NotPermittedError } from './authorization-queries.ts';
import { builtInRuleAllows, COMPONENT_ACCESS_RULES } from './fixed-rules.ts';
import { matchingNodeAuthorizerRule } from './node-authorizer.ts';
import { qualifiedResourceName } from '../refusals.ts';

/** The users that may do everything. system:kube-controller-manager represents the leader's controllers. */
export const SUPERUSER_NAMES: readonly string[] = ['system:kube-controller-manager', 'system:apiserver'];

/** The reviews in which callers ask about themselves. They need no permission, only an authenticated user. */
const SELF_REVIEWS: Record<string, readonly string[]> = {
  'authentication.k8s.io': ['selfsubjectreviews'],
  'authorization.k8s.io': ['selfsubjectaccessreviews', 'selfsubjectrulesreviews'],
};

/** The name of the node that this identity belongs to; undefined for other identities. */
export function nodeNameOfIdentity(identity: Identity): string | undefined {
  const prefix = 'system:node:';
  return identity.user.startsWith(prefix) && identity.groups.includes('system:nodes')
    ? identity.user.slice(prefix.length)
    : undefined;
}

/**
 * Returns the node whose restrictions apply to this identity. The kubelet inside a server is unrestricted, since its
 * process holds the complete state and all keys.
 */
export function restrictedNodeOf(identity: Identity): string | undefined {
  const node = nodeNameOfIdentity(identity);
  return node === undefined || isSuperuser(identity) ? undefined : node;
}

/** Whether the identity may do everything, regardless of roles and bindings. */
export function isSuperuser(identity: Identity): boolean {
  return identity.groups.includes('system:masters') || SUPERUSER_NAMES.includes(identity.user);
}

/** Whether the identity has built-in permissions that appear in no role. */
export function hasBuiltInPermissions(identity: Identity): boolean {
  return nodeNameOfIdentity(identity) !== undefined || Object.hasOwn(COMPONENT_ACCESS_RULES, identity.user);
}

export function isRequestAuthorized(asked: AuthorizationAttributes): boolean {
  return findAuthorizationGrant(asked) !== undefined;
}

/** Returns the first grant that allows the request; undefined if nothing does. */
export function findAuthorizationGrant(asked: AuthorizationAttributes): AuthorizationGrant | undefined {
  if (isSuperuser(asked.identity)) return { by: 'unlimited' };
  const { rbac } = asked;
  return (
    reviewGrantOf(asked) ??
    nodeGrantOf(asked) ??
    componentGrantOf(asked) ??
    rbac?.grantOf(asked) ??
    rbac?.webhook?.grantOf(asked)
  );
}

function reviewGrantOf({
  identity,
  verb,
  resource: { group, resource },
}: AuthorizationAttributes): AuthorizationGrant | undefined {
  const isReview =
    verb === 'create' && Object.hasOwn(SELF_REVIEWS, group) && SELF_REVIEWS[group]?.includes(resource) === true;
  return isReview && identity.groups.includes('system:authenticated') ? { by: 'review' } : undefined;
}

function nodeGrantOf(asked: AuthorizationAttributes): AuthorizationGrant | undefined {
  const node = nodeNameOfIdentity(asked.identity);
  const rule = node === undefined ? undefined : matchingNodeAuthorizerRule(node, asked, asked.rbac?.isRelated);
  return rule === undefined ? undefined : { by: 'node', rule };
}

function componentGrantOf(asked: AuthorizationAttributes): AuthorizationGrant | undefined {
  const { user } = asked.identity;
  // `Object.hasOwn` is needed because users choose their names, and one may be called `constructor`.
  const at = Object.hasOwn(COMPONENT_ACCESS_RULES, user)
    ? (COMPONENT_ACCESS_RULES[user]?.findIndex((rule) => builtInRuleAllows(rule, asked)) ?? -1)
    : -1;
  return at === -1 ? undefined : { by: 'component', rule: at + 1 };
}

/** Requires permission for a request. @throws ApiError 403 with Kubernetes' wording. */
export function requireAllowed(asked: AuthorizationAttributes): void {
  if (isRequestAuthorized(asked)) return;
  const resource =
    asked.subresource === undefined ? asked.resource.resource : `${asked.resource.resource}/${asked.subresource}`;
  const subject =
    asked.name === undefined
      ? qualifiedResourceName(asked.resource)
      : `${qualifiedResourceName(asked.resource)} "${asked.name}"`;
  const where = asked.namespace === undefined ? 'at the cluster scope' : `in the namespace "${asked.namespace}"`;
  throw new NotPermittedError(
    asked,
    403,
    'Forbidden',
    `${subject} is forbidden: User "${asked.identity.user}" cannot ${asked.verb} resource "${resource}" in API group "${asked.resource.group}" ${where}`,
    {
      details: {
        ...(asked.name === undefined ? {} : { name: asked.name }),
        ...(asked.resource.group === '' ? {} : { group: asked.resource.group }),
        kind: asked.resource.resource,
      },
    },
  );
}
