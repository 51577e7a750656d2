/**
 * The authorizer: one chain for both requests and access reviews. It checks the group system:masters, the built-in
 * rules for nodes (node-authorizer.ts) and components (fixed-rules.ts), roles and bindings (rbac.ts), and the webhook.
 * Each step may allow a request; none can deny it.
 */
import type { Identity } from '#src/client/client.ts';
import { type Attributes, type Grant, NotPermitted } from './access-questions.ts';
import { COMPONENTS, fits } from './fixed-rules.ts';
import { nodeRuleOf } from './node-authorizer.ts';
import { qualified } from './refusals.ts';

/** The users that may do everything. system:kube-controller-manager represents the leader's controllers. */
export const UNLIMITED_USERS: readonly string[] = ['system:kube-controller-manager', 'system:apiserver'];

/** The reviews in which callers ask about themselves. They need no permission, only an authenticated user. */
const SELF_REVIEWS: Record<string, readonly string[]> = {
  'authentication.k8s.io': ['selfsubjectreviews'],
  'authorization.k8s.io': ['selfsubjectaccessreviews', 'selfsubjectrulesreviews'],
};

/** The name of the node that this identity belongs to; undefined for other identities. */
export function nodeNameOf(identity: Identity): string | undefined {
  const prefix = 'system:node:';
  return identity.user.startsWith(prefix) && identity.groups.includes('system:nodes')
    ? identity.user.slice(prefix.length)
    : undefined;
}

/**
 * Returns the node whose restrictions apply to this identity. The kubelet inside a server is unrestricted, since its
 * process holds the complete state and all keys.
 */
export function limitedNodeOf(identity: Identity): string | undefined {
  const node = nodeNameOf(identity);
  return node === undefined || isUnlimited(identity) ? undefined : node;
}

/** Whether the identity may do everything, regardless of roles and bindings. */
export function isUnlimited(identity: Identity): boolean {
  return identity.groups.includes('system:masters') || UNLIMITED_USERS.includes(identity.user);
}

/** Whether the identity has built-in permissions that appear in no role. */
export function hasFixedRules(identity: Identity): boolean {
  return nodeNameOf(identity) !== undefined || Object.hasOwn(COMPONENTS, identity.user);
}

export function isAllowed(asked: Attributes): boolean {
  return grantOf(asked) !== undefined;
}

/** Returns the first grant that allows the request; undefined if nothing does. */
export function grantOf(asked: Attributes): Grant | undefined {
  if (isUnlimited(asked.identity)) return { by: 'unlimited' };
  const { rbac } = asked;
  return (
    reviewGrantOf(asked) ??
    nodeGrantOf(asked) ??
    componentGrantOf(asked) ??
    rbac?.grantOf(asked) ??
    rbac?.webhook?.grantOf(asked)
  );
}

function reviewGrantOf({ identity, verb, resource: { group, resource } }: Attributes): Grant | undefined {
  const isReview =
    verb === 'create' && Object.hasOwn(SELF_REVIEWS, group) && SELF_REVIEWS[group]?.includes(resource) === true;
  return isReview && identity.groups.includes('system:authenticated') ? { by: 'review' } : undefined;
}

function nodeGrantOf(asked: Attributes): Grant | undefined {
  const node = nodeNameOf(asked.identity);
  const rule = node === undefined ? undefined : nodeRuleOf(node, asked, asked.rbac?.isRelated);
  return rule === undefined ? undefined : { by: 'node', rule };
}

function componentGrantOf(asked: Attributes): Grant | undefined {
  const { user } = asked.identity;
  // `Object.hasOwn` is needed because users choose their names, and one may be called `constructor`.
  const at = Object.hasOwn(COMPONENTS, user) ? (COMPONENTS[user]?.findIndex((rule) => fits(rule, asked)) ?? -1) : -1;
  return at === -1 ? undefined : { by: 'component', rule: at + 1 };
}

/** Requires permission for a request. @throws ApiError 403 with Kubernetes' wording. */
export function requireAllowed(asked: Attributes): void {
  if (isAllowed(asked)) return;
  const resource =
    asked.subresource === undefined ? asked.resource.resource : `${asked.resource.resource}/${asked.subresource}`;
  const subject = asked.name === undefined ? qualified(asked.resource) : `${qualified(asked.resource)} "${asked.name}"`;
  const where = asked.namespace === undefined ? 'at the cluster scope' : `in the namespace "${asked.namespace}"`;
  throw new NotPermitted(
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
