/** Nobody can grant permissions that they do not have: roles and bindings are compared with the permissions of the writer. */
import { deepEqual } from '#src/api/object.ts';
import type { ClusterRole, PolicyRule, RoleRef } from '#src/api/objects/access.ts';
import { isRequestAuthorized } from '../auth/authorize.ts';
import { rbacRulesCoverRule } from '../auth/rbac.ts';
import { forbiddenError, notFoundError } from '../refusals.ts';
import type { AdmissionAttributes, AdmissionPlugin } from './attributes.ts';
import type { NamedObject } from '../reads/raw.ts';

const GROUP = 'rbac.authorization.k8s.io';
const ROLES = ['roles', 'clusterroles'];
const BINDINGS = ['rolebindings', 'clusterrolebindings'];
/** The maximum number of missing rules listed in one error. */
const SHOWN_MAX = 32;

export const rbacEscalationPlugin: AdmissionPlugin = {
  name: 'RBACEscalation',
  validate(attributes) {
    const { kind, object, old, subresource } = attributes;
    if (kind.group !== GROUP || object === undefined || subresource !== '') return undefined;
    if (old !== undefined && deepEqual(grantOf(old), grantOf(object))) return undefined;
    if (ROLES.includes(kind.resource)) validateRole(attributes);
    if (BINDINGS.includes(kind.resource)) validateBinding(attributes);
    return undefined;
  },
};

/**
 * Returns the parts of an object that may influence who gets which permissions: labels aggregate roles, and controllers
 * read annotations. The garbage collector changes the other metadata without holding the object's permissions.
 */
function grantOf(object: NamedObject): object {
  const { labels = {}, annotations = {} } = object.metadata;
  return { ...object, metadata: { labels, annotations } };
}

function may(
  { core, identity, kind, namespace }: AdmissionAttributes,
  verb: string,
  name: string,
  resource: string,
): boolean {
  const asked = { group: GROUP, version: 'v1', resource };
  const where = kind.namespaced ? namespace : undefined;
  return isRequestAuthorized({ identity, verb, resource: asked, namespace: where, name, rbac: core.rbac });
}

function validateRole(attributes: AdmissionAttributes): void {
  const { kind, object, old, name } = attributes;
  const role = object as ClusterRole;
  const before = old as ClusterRole | undefined;
  if (may(attributes, 'escalate', name, kind.resource)) return;
  // An aggregated role may gain any rule later, so its writer must hold every permission.
  const all = [
    { verbs: ['*'], apiGroups: ['*'], resources: ['*'] },
    { verbs: ['*'], nonResourceURLs: ['*'] },
  ];
  const isAggregated = (role.aggregationRule ?? before?.aggregationRule) !== undefined;
  requireHeld(attributes, isAggregated ? all : (role.rules ?? []));
}

function validateBinding(attributes: AdmissionAttributes): void {
  const { core, object, namespace } = attributes;
  const { roleRef } = object as unknown as { roleRef: RoleRef };
  const resource = roleRef.kind === 'Role' ? 'roles' : 'clusterroles';
  if (may(attributes, 'bind', roleRef.name, resource)) return;
  const rules = core.rbac.rulesOfRole(roleRef, namespace);
  if (rules === undefined) throw notFoundError({ group: GROUP, version: 'v1', resource }, roleRef.name);
  requireHeld(attributes, rules);
}

/** Requires the writer to hold the given rules. @throws ApiError 403, which lists the missing permissions. */
function requireHeld(attributes: AdmissionAttributes, wanted: readonly PolicyRule[]): void {
  const { core, identity, kind, name, namespace } = attributes;
  const held = core.rbac.rulesOf(identity, kind.namespaced ? namespace : undefined);
  const missing = wanted.filter((rule) => !rbacRulesCoverRule(held, rule));
  if (missing.length === 0) return;
  const who = `user ${JSON.stringify(identity.user)} (groups=[${identity.groups.map((one) => JSON.stringify(one)).join(' ')}])`;
  const listed = missing.slice(0, SHOWN_MAX).map(textOf).join('\n');
  throw forbiddenError(kind, name, `${who} is attempting to grant RBAC permissions not currently held:\n${listed}`);
}

function textOf({ apiGroups, resources, resourceNames, nonResourceURLs, verbs }: PolicyRule): string {
  const parts = Object.entries({
    APIGroups: apiGroups,
    Resources: resources,
    ResourceNames: resourceNames,
    NonResourceURLs: nonResourceURLs,
    Verbs: verbs,
  }).flatMap(([name, list]) =>
    list === undefined || list.length === 0 ? [] : [`${name}:[${list.map((one) => JSON.stringify(one)).join(' ')}]`],
  );
  return `{${parts.join(', ')}}`.replaceAll('" "', '", "');
}
