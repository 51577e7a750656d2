/** The questions that authorizers are asked, their answers, and the interfaces of RBAC and of the webhook. */
import { ApiError } from '#src/api/api-error.ts';
import type { PolicyRule, Subject } from '#src/api/objects/access.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Identity } from '#src/client/client.ts';
import type { IsRelated, NodeQuestion } from './node-authorizer.ts';
import type { PathQuestion } from './path-rules.ts';

export interface Attributes extends NodeQuestion {
  identity: Identity;
  /** Roles and bindings; without them only the fixed identities have permissions. */
  rbac?: Rbac | undefined;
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
  /** Authorizes what nothing else allows; absent if there is no webhook. */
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
