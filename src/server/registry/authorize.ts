/**
 * The authorizer, one chain for requests and reviews alike: the group system:masters, the fixed rules of nodes
 * (node-authorizer.ts) and components (fixed-rules.ts), roles and bindings (rbac.ts), and the webhook. Each link may allow; none
 * forbids.
 */
import type { ResourceRef } from '#src/api/resources.ts';
import type { Reader } from '#src/base/store/view.ts';
import type { Identity } from '#src/client/client.ts';
import { qualified } from './refusals.ts';
import { findKind } from '#src/api/kinds.ts';
import { COMPONENTS, fits } from './fixed-rules.ts';
import { nodeRuleOf, type IsRelated, type NodeQuestion } from './node-authorizer.ts';
import { objectKey } from './keys.ts';
import { ApiError } from '#src/api/api-error.ts';
import type { PolicyRule, Subject } from '#src/api/objects/access.ts';

export interface Attributes extends NodeQuestion {
  identity: Identity;
  /** Roles and bindings; without them only the fixed identities have permissions. */
  rbac?: Rbac | undefined;
}

/** system:kube-controller-manager stands for the controllers of the leader, which may do everything. */
export const UNLIMITED_USERS: readonly string[] = ['system:kube-controller-manager', 'system:apiserver'];

/** Questions about the caller need no permission, only an authenticated user. */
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
 * The node whose limits apply to this identity. The kubelet inside a server has none: its process holds the whole state and all
 * keys.
 */
export function limitedNodeOf(identity: Identity): string | undefined {
  const node = nodeNameOf(identity);
  return node === undefined || isUnlimited(identity) ? undefined : node;
}

/** Returns true if the fixed permissions allow it, without roles and bindings. */
function isUnlimited(identity: Identity): boolean {
  return identity.groups.includes('system:masters') || UNLIMITED_USERS.includes(identity.user);
}

/** Returns true if this identity has permissions that are fixed here and appear in no role. */
export function hasFixedRules(identity: Identity): boolean {
  return nodeNameOf(identity) !== undefined || Object.hasOwn(COMPONENTS, identity.user);
}

export function isAllowed(asked: Attributes): boolean {
  return grantOf(asked) !== undefined;
}

/** The first rule that allows the request; undefined: nothing does. */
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
  // Users choose their names: one may be called `constructor`.
  const at = Object.hasOwn(COMPONENTS, user) ? (COMPONENTS[user]?.findIndex((rule) => fits(rule, asked)) ?? -1) : -1;
  return at === -1 ? undefined : { by: 'component', rule: at + 1 };
}

/** @throws ApiError 403 in the words of Kubernetes. */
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

// Permission for paths that are no resources: roles with nonResourceURLs, and health checks for everybody.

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

// Rules for paths that are no resources. They come from roles and from the fixed rules.

const FIRST_ROLE = 'cluster-admin';

export interface PathQuestion {
  identity: Identity;
  /** The HTTP method in lower case. */
  verb: string;
  path: string;
}

/** Returns true if the roles that every cluster starts with have been written. */
export function hasFirstRoles(reader: Reader): boolean {
  const kind = findKind({ group: 'rbac.authorization.k8s.io', version: 'v1', resource: 'clusterroles' });
  return kind !== undefined && reader.local().get(objectKey(kind, undefined, FIRST_ROLE)) !== undefined;
}

export function holdsUrl(own: string, url: string): boolean {
  return own === url || own === '*' || (own.endsWith('*') && url.startsWith(own.slice(0, -1)));
}

export type AccessQuestion = Omit<Attributes, 'rbac'> | PathQuestion;

/** A refusal that a webhook may turn round. */
export class NotPermitted extends ApiError {
  readonly question: AccessQuestion;

  constructor(question: AccessQuestion, ...refusal: ConstructorParameters<typeof ApiError>) {
    super(...refusal);
    this.question = question;
  }
}

export interface Verdict {
  allowed: boolean;
  reason: string;
}

export interface AccessWebhook {
  /** The remembered permission; undefined: refused, or not asked yet. */
  grantOf(question: AccessQuestion): Grant | undefined;
  /** Never rejects: a webhook that does not answer allows nothing. */
  ask(question: AccessQuestion): Promise<Verdict>;
}

export interface Question {
  identity: Identity;
  verb: string;
  resource: ResourceRef;
  subresource?: string | undefined;
  namespace?: string | undefined;
  name?: string | undefined;
}

export interface RoleRefLike {
  kind: string;
  name: string;
}

export interface Rbac {
  /** The first rule of a role that allows it; undefined: none does. */
  grantOf(question: Question): RoleGrant | undefined;
  pathGrantOf(question: PathQuestion): RoleGrant | undefined;
  /** For the Node authorizer; absent: no object is related to any node. */
  isRelated?: IsRelated;
  /** Judges what nothing else allows; absent: nobody does. */
  webhook?: AccessWebhook | undefined;
  /** Returns true if the roles that every cluster starts with exist. */
  isSeeded(): boolean;
  /** All rules of the identity in the namespace, cluster-wide ones included; without a namespace only the cluster-wide ones. */
  rulesOf(identity: Identity, namespace: string | undefined): PolicyRule[];
  /** The rules of a role, with those of the roles that it aggregates; undefined: the role does not exist. */
  rulesOfRole(ref: RoleRefLike, namespace: string | undefined): PolicyRule[] | undefined;
}

export interface RoleGrant {
  by: 'role';
  binding: { name: string; /** Absent: a ClusterRoleBinding. */ namespace?: string | undefined };
  role: { kind: string; name: string };
  subject: Subject;
  /** The position of the rule in the role, from 1. */
  rule: number;
  held: PolicyRule;
}

export type Grant =
  | { by: 'unlimited' | 'review' | 'path' | 'first' }
  /** The position of a fixed rule, from 1. */
  | { by: 'node' | 'component'; rule: number }
  | { by: 'webhook'; reason: string }
  | RoleGrant;
