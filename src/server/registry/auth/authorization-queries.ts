/**
 * The types of authorization queries and their results, and the interfaces of RBAC and of the authorization webhook.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { PolicyRule, Subject } from '#src/api/objects/access.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Identity } from '#src/client/client.ts';
import type { IsRelatedToNode, NodeAccessQuery } from './node-authorizer.ts';
import type { PathAccessQuery } from './path-rules.ts';

export interface AuthorizationAttributes extends NodeAccessQuery {
  identity: Identity;
  /** The roles and bindings. Without them only the built-in identities have permissions. */
  rbac?: Rbac | undefined;
}

export type AuthorizationQuery = Omit<AuthorizationAttributes, 'rbac'> | PathAccessQuery;

/** The audit annotation that says whether a request was authorized: `allow` or `forbid`. */
export const AUDIT_DECISION = 'authorization.k8s.io/decision';

/** Records among a request's audit annotations that it has passed authorization. */
export function noteAuthorized(annotations: Record<string, string> | undefined): void {
  if (annotations !== undefined) annotations[AUDIT_DECISION] = 'allow';
}

/** A request that authorization denied. Other 403s, such as those of admission, refuse a request that it allowed. */
export class AuthorizationDeniedError extends ApiError {}

/** A denial that the authorization webhook may still overturn. */
export class NotPermittedError extends AuthorizationDeniedError {
  readonly question: AuthorizationQuery;

  constructor(question: AuthorizationQuery, ...refusal: ConstructorParameters<typeof ApiError>) {
    super(...refusal);
    this.question = question;
  }
}

export interface WebhookAccessDecision {
  allowed: boolean;
  reason: string;
}

export interface AuthorizationWebhook {
  /** Returns the webhook's cached grant; undefined if it denied the request or has not been asked yet. */
  grantOf(question: AuthorizationQuery): AuthorizationGrant | undefined;
  /** Queries the webhook. Never rejects: a webhook that does not respond allows nothing. */
  ask(question: AuthorizationQuery): Promise<WebhookAccessDecision>;
}

export interface ResourceAccessQuery {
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
  /** Returns the first role rule that allows the request; undefined if none does. */
  grantOf(question: ResourceAccessQuery): RoleGrant | undefined;
  pathGrantOf(question: PathAccessQuery): RoleGrant | undefined;
  /**
   * Reports to the Node authorizer whether an object is related to a node. If absent, no object is treated as related.
   */
  isRelated?: IsRelatedToNode;
  /** The authorization webhook, which decides requests that nothing else allows; absent if there is none. */
  webhook?: AuthorizationWebhook | undefined;
  /** Returns true if the roles that every cluster starts with exist. */
  isSeeded(): boolean;
  /**
   * Returns all rules of the identity in the namespace, including cluster-wide ones. Without a namespace, it returns
   * only the cluster-wide ones.
   */
  rulesOf(identity: Identity, namespace: string | undefined): PolicyRule[];
  /**
   * Returns the rules of a role, including those of the roles that it aggregates; undefined if the role does not exist.
   */
  rulesOfRole(ref: RoleRefLike, namespace: string | undefined): PolicyRule[] | undefined;
}

export interface RoleGrant {
  by: 'role';
  binding: {
    name: string;
    /** The binding's namespace; absent for a ClusterRoleBinding. */ namespace?: string | undefined;
  };
  role: { kind: string; name: string };
  subject: Subject;
  /** The position of the rule in the role, from 1. */
  rule: number;
  held: PolicyRule;
}

export type AuthorizationGrant =
  | { by: 'unlimited' | 'review' | 'path' | 'first' }
  /** Allowed by a built-in rule. `rule` is its position, starting at 1. */
  | { by: 'node' | 'component'; rule: number }
  | { by: 'webhook'; reason: string }
  | RoleGrant;
