/**
 * RBAC: the permissions that the stored roles and bindings give an identity. They are read from the local state each
 * time, so a binding takes effect as soon as it is applied here. RBAC can allow a request, but never deny it.
 */
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import type { ClusterRole, ClusterRoleBinding, PolicyRule, RoleBinding, Subject } from '#src/api/objects/access.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import type { StoreReader, StoreView } from '#src/base/store/view.ts';
import type { Identity } from '#src/client/client.ts';
import type { Rbac, ResourceAccessQuery, RoleGrant, RoleRefLike } from './authorization-queries.ts';
import { objectStoreKey } from '../keys.ts';
import { hasDefaultRoles, nonResourceUrlMatches } from './path-rules.ts';
import type { DecodedObjectCache, NamedObject } from '../reads/raw.ts';
import { StoredObjectCache } from '../stored-objects.ts';

const GROUP = 'rbac.authorization.k8s.io';

export function createRbac(reader: StoreReader, decoded: DecodedObjectCache): Rbac {
  /** A cache, so that reads between two writes reuse the same decoded bindings. */
  const objectCache = new StoredObjectCache(decoded);
  const kindOf = (resource: string): ApiKind | undefined =>
    findKindByResource({ group: GROUP, version: 'v1', resource });

  function all<T>(view: StoreView, resource: string, namespace: string | undefined): readonly T[] {
    const kind = kindOf(resource);
    if (kind === undefined) return [];
    const found: readonly unknown[] = objectCache.all(view, kind, { namespace });
    return found as readonly T[];
  }

  function rulesOfRole({ kind: kindName, name }: RoleRefLike, namespace: string | undefined): PolicyRule[] | undefined {
    const view = reader.local();
    const kind = kindOf(kindName === 'Role' ? 'roles' : 'clusterroles');
    const value = kind && view.get(objectStoreKey(kind, kind.namespaced ? namespace : undefined, name));
    if (kind === undefined || value === undefined) return undefined;
    const role = decoded.peek(kind, value) as NamedObject & ClusterRole;
    const selectors = role.aggregationRule?.clusterRoleSelectors ?? [];
    if (selectors.length === 0) return role.rules ?? [];
    // The stored rules of an aggregated role are only the last computed result (controllers/definitions.ts), so its
    // current component roles are used instead.
    return aggregated(view, role.metadata.name ?? '', selectors.map(labelSelectorMatcher), [], new Set());
  }

  /**
   * Collects the rules of an aggregated role. Its components may be aggregated themselves: `admin` contains `edit`,
   * which contains `view`.
   */
  function aggregated(
    view: StoreView,
    name: string,
    matchers: { matches(labels: Record<string, string>): boolean }[],
    own: PolicyRule[],
    seen: Set<string>,
  ): PolicyRule[] {
    seen.add(name);
    const parts = all<NamedObject & ClusterRole>(view, 'clusterroles', undefined).filter(
      ({ metadata }) =>
        !seen.has(metadata.name ?? '') && matchers.some((matcher) => matcher.matches(metadata.labels ?? {})),
    );
    return parts.reduce<PolicyRule[]>((rules, part) => {
      const selectors = part.aggregationRule?.clusterRoleSelectors ?? [];
      const nested = selectors.map(labelSelectorMatcher);
      const held = nested.length === 0 ? (part.rules ?? []) : [];
      return [...rules, ...aggregated(view, part.metadata.name ?? '', nested, held, seen)];
    }, own);
  }

  /** The bindings that name the identity, cluster-wide ones first. */
  function bindingsOf(identity: Identity, namespace: string | undefined): Bound[] {
    const view = reader.local();
    const everywhere = all<ClusterRoleBinding>(view, 'clusterrolebindings', undefined);
    const here = namespace === undefined ? [] : all<RoleBinding>(view, 'rolebindings', namespace);
    const found: Bound[] = [];
    for (const bindings of [everywhere, here])
      for (const { subjects, metadata, roleRef } of bindings) {
        const subject = subjects?.find((one) => isSubject(one, identity, metadata.namespace));
        if (subject !== undefined) found.push({ subject, metadata, roleRef });
      }
    return found;
  }

  function firstGrant(
    identity: Identity,
    namespace: string | undefined,
    fits: (rule: PolicyRule) => boolean,
  ): RoleGrant | undefined {
    for (const { subject, metadata, roleRef } of bindingsOf(identity, namespace)) {
      const rules = rulesOfRole(roleRef, metadata.namespace) ?? [];
      const at = rules.findIndex(fits);
      const held = rules[at];
      if (held === undefined) continue;
      const binding = { name: metadata.name ?? '', namespace: metadata.namespace };
      return { by: 'role', binding, role: roleRef, subject, rule: at + 1, held };
    }
    return undefined;
  }

  return {
    rulesOf: (identity, namespace) =>
      bindingsOf(identity, namespace).flatMap(
        ({ roleRef, metadata }) => rulesOfRole(roleRef, metadata.namespace) ?? [],
      ),
    rulesOfRole,
    isSeeded: () => hasDefaultRoles(reader),
    pathGrantOf: ({ identity, verb, path }) =>
      firstGrant(
        identity,
        undefined,
        (rule) =>
          has(rule.verbs, verb) && rule.nonResourceURLs?.some((own) => nonResourceUrlMatches(own, path)) === true,
      ),
    grantOf: (question) =>
      firstGrant(question.identity, question.namespace, (rule) => policyRuleAllows(rule, question)),
  };
}

type Bound = Pick<RoleBinding, 'metadata' | 'roleRef'> & { subject: Subject };

function isSubject(subject: Subject, identity: Identity, home: string | undefined): boolean {
  if (subject.kind === 'User') return subject.name === identity.user;
  if (subject.kind === 'Group') return identity.groups.includes(subject.name);
  const namespace = subject.namespace ?? home ?? '';
  return subject.kind === 'ServiceAccount' && identity.user === `system:serviceaccount:${namespace}:${subject.name}`;
}

function has(list: readonly string[] | undefined, value: string): boolean {
  return list?.includes('*') === true || list?.includes(value) === true;
}

export function policyRuleAllows(rule: PolicyRule, question: Omit<ResourceAccessQuery, 'identity'>): boolean {
  const { resource, subresource, verb, name } = question;
  if (!has(rule.verbs, verb) || !has(rule.apiGroups, resource.group)) return false;
  const whole = subresource === undefined ? resource.resource : `${resource.resource}/${subresource}`;
  const isResource =
    has(rule.resources, whole) || (subresource !== undefined && rule.resources?.includes(`*/${subresource}`) === true);
  if (!isResource) return false;
  const names = rule.resourceNames ?? [];
  return names.length === 0 || (name !== undefined && names.includes(name));
}

/** Returns true if `held` together allow everything that `wanted` allows, compared permission by permission. */
export function rbacRulesCoverRule(held: readonly PolicyRule[], wanted: PolicyRule): boolean {
  const each = (list: readonly string[] | undefined): readonly string[] => list ?? [];
  for (const verb of wanted.verbs) {
    for (const url of each(wanted.nonResourceURLs)) {
      const isHeld = held.some(
        (rule) => has(rule.verbs, verb) && each(rule.nonResourceURLs).some((own) => nonResourceUrlMatches(own, url)),
      );
      if (!isHeld) return false;
    }
    for (const group of each(wanted.apiGroups)) {
      for (const resource of each(wanted.resources)) {
        const names = each(wanted.resourceNames).length === 0 ? [undefined] : each(wanted.resourceNames);
        for (const name of names) {
          const [main = '', subresource] = resource.split('/');
          const question = { verb, resource: { group, version: '*', resource: main }, subresource, name };
          if (!held.some((rule) => policyRuleAllows(rule, question))) return false;
        }
      }
    }
  }
  return true;
}
