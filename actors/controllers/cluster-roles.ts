/**
 * Maintains aggregated ClusterRoles: each gets the rules of all roles that its selectors match.
 * After pkg/controller/clusterroleaggregation, 1.36.
 */
import { deepEqual } from '#src/api/object.ts';
import type { ClusterRole, PolicyRule } from '#src/api/objects/access.ts';
import { CLUSTER_ROLES } from '#src/api/resources.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import type { ControllerContext } from './context.ts';
import { type ControlLoop, createKeyedLoop } from './control-loop.ts';

const MANAGER = 'clusterrole-aggregation-controller';

export function aggregateClusterRoles(context: ControllerContext): ControlLoop {
  const { client, informers } = context;
  const roles = informers.whole<ClusterRole>(CLUSTER_ROLES);
  const loop = createKeyedLoop(context, {
    name: 'clusterrole_aggregation',
    // A change to any ClusterRole may affect the aggregated ClusterRoles. There are few of them, so all are reconciled.
    keys: () =>
      roles.list().flatMap(({ aggregationRule, metadata }) => (aggregationRule ? [metadata?.name ?? ''] : [])),
    async handle(name, term) {
      const role = roles.get(undefined, name);
      if (role?.aggregationRule === undefined || role.metadata?.deletionTimestamp !== undefined) return;
      const rules = aggregateClusterRoleRules(role, roles.list());
      if (deepEqual(rules, role.rules ?? [])) return;
      await client.update(CLUSTER_ROLES, { ...role, rules }, { term, fieldManager: MANAGER });
    },
  });
  roles.onChange(() => loop.refresh());
  return loop;
}

/** Returns the aggregated rules without duplicates, ordered by role name so that every leader writes the same list. */
export function aggregateClusterRoleRules(role: ClusterRole, roles: readonly ClusterRole[]): PolicyRule[] {
  const matchers = (role.aggregationRule?.clusterRoleSelectors ?? []).map(labelSelectorMatcher);
  const found: PolicyRule[] = [];
  const known = new Set<string>();
  const parts = roles
    .filter(({ metadata }) => metadata?.name !== role.metadata?.name)
    .filter(({ metadata }) => matchers.some((matcher) => matcher.matches(metadata?.labels ?? {})))
    .sort((a, b) => ((a.metadata?.name ?? '') < (b.metadata?.name ?? '') ? -1 : 1));
  for (const rule of parts.flatMap(({ rules }) => rules ?? [])) {
    const text = JSON.stringify(rule);
    if (!known.has(text)) found.push(rule);
    known.add(text);
  }
  return found;
}
