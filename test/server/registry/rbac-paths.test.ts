import test from 'ava';
import { aggregateClusterRoleRules } from '#actors/controllers/cluster-roles.ts';
import type { ClusterRole } from '#src/api/objects/access.ts';
import { isApiError } from '#src/api/api-error.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';
import { manifests } from '#test/support/kubectl-server.ts';
import type { Loose } from './admission/support.ts';

const API = 'rbac.authorization.k8s.io/v1';
const rbac = (resource: string) => ({ group: 'rbac.authorization.k8s.io', version: 'v1', resource });
const ALL = 'system:authenticated';

async function seeded(): Promise<ApiFixture> {
  const f = await apiFixture();
  await f.run(createMissingObjects(f.admin, manifests()));
  return f;
}

function may(f: ApiFixture, who: { user: string; groups: string[] }, verb: string, path: string): boolean | string {
  try {
    f.registry.requirePath(who, verb, path);
    return true;
  } catch (error) {
    if (isApiError(error, 'Forbidden')) return error.message;
    throw error;
  }
}

for (const [user, groups, verb, path, want] of [
  ['system:anonymous', ['system:unauthenticated'], 'get', '/version', true],
  ['system:anonymous', ['system:unauthenticated'], 'get', '/livez', true],
  // No role grants this request, but kube-apiserver always answers health checks.
  ['system:anonymous', ['system:unauthenticated'], 'head', '/livez', true],
  ['system:anonymous', ['system:unauthenticated'], 'get', '/apis', false],
  ['system:anonymous', ['system:unauthenticated'], 'get', '/livez/ping', false],
  ['jane', [ALL], 'get', '/apis', true],
  ['jane', [ALL], 'get', '/apis/apps/v1', true],
  ['jane', [ALL], 'get', '/openapi/v3/apis/apps/v1', true],
  ['jane', [ALL], 'post', '/apis', false],
  ['jane', [ALL], 'get', '/metrics', false],
  ['jane', [ALL], 'get', '/apisother', false],
  ['prometheus', ['system:monitoring', ALL], 'get', '/metrics', true],
  ['prometheus', ['system:monitoring', ALL], 'get', '/readyz/ping', true],
  ['root', ['system:masters'], 'delete', '/anything', true],
] as const) {
  test(`the user ${user} in the groups ${groups.join()} may ${want ? '' : 'not '}${verb} ${path}`, async (t) => {
    const f = await seeded();
    const refusal = `forbidden: User "${user}" cannot ${verb} path "${path}"`;
    t.is(may(f, { user, groups: [...groups] }, verb, path), want || refusal);
  });
}

test('before the default roles exist, discovery and health have the same permissions as afterwards', async (t) => {
  const f = await apiFixture();
  t.true(may(f, { user: 'jane', groups: [ALL] }, 'get', '/apis'));
  t.not(may(f, { user: 'jane', groups: [ALL] }, 'get', '/metrics'), true);
  t.not(may(f, { user: 'eve', groups: ['system:unauthenticated'] }, 'get', '/apis'), true);
});

test('a ClusterRole with nonResourceURLs applies once it is bound, and shows in access and rules reviews', async (t) => {
  const f = await seeded();
  const jane = { user: 'jane', groups: [ALL] };
  const rules = [
    { nonResourceURLs: ['/logs', '/logs/*'], verbs: ['get'] },
    { apiGroups: [''], resources: ['configmaps'], resourceNames: ['one'], verbs: ['get'] },
  ];
  const role: Loose = { apiVersion: API, kind: 'ClusterRole', metadata: { name: 'logs' }, rules };
  await f.run(f.admin.create(rbac('clusterroles'), role));
  t.not(may(f, jane, 'get', '/logs/x'), true);
  const binding: Loose = {
    apiVersion: API,
    kind: 'ClusterRoleBinding',
    metadata: { name: 'logs' },
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'logs' },
    subjects: [{ kind: 'User', apiGroup: 'rbac.authorization.k8s.io', name: 'jane' }],
  };
  await f.run(f.admin.create(rbac('clusterrolebindings'), binding));
  t.true(may(f, jane, 'get', '/logs/x'));
  t.not(may(f, jane, 'get', '/logsx'), true);
  const client = f.registry.clientFor(jane);
  const ask = async (resource: string, kind: string, spec: unknown): Promise<unknown> => {
    const review: Loose = { apiVersion: 'authorization.k8s.io/v1', kind, metadata: {}, spec };
    const ref = { group: 'authorization.k8s.io', version: 'v1', resource };
    return (await f.run(client.create<Loose>(ref, review)))['status'];
  };
  const can = async (path: string) =>
    await ask('selfsubjectaccessreviews', 'SelfSubjectAccessReview', { nonResourceAttributes: { path, verb: 'get' } });
  t.like(await can('/logs/x'), { allowed: true });
  t.like(await can('/metrics'), { allowed: false });
  const held = (await ask('selfsubjectrulesreviews', 'SelfSubjectRulesReview', { namespace: 'default' })) as {
    resourceRules: { resources: string[]; resourceNames?: string[] }[];
    nonResourceRules: { nonResourceURLs: string[] }[];
  };
  t.true(held.nonResourceRules.some(({ nonResourceURLs }) => nonResourceURLs.includes('/logs/*')));
  t.true(held.nonResourceRules.some(({ nonResourceURLs }) => nonResourceURLs.includes('/openapi/*')));
  t.true(held.resourceRules.some(({ resourceNames }) => resourceNames?.includes('one') === true));
  t.true(held.resourceRules.some(({ resources }) => resources.includes('selfsubjectreviews')));
});

test('role aggregation selects ClusterRoles by label in name order, deduplicates rules, and skips the role itself', (t) => {
  const rule = (resource: string) => ({ apiGroups: [''], resources: [resource], verbs: ['get'] });
  const role = (name: string, resources: string[]): ClusterRole => ({
    metadata: { name, labels: { part: 'yes' } },
    rules: resources.map(rule),
  });
  const whole: ClusterRole = {
    ...role('whole', ['stale']),
    aggregationRule: { clusterRoleSelectors: [{ matchLabels: { part: 'yes' } }] },
  };
  const other: ClusterRole = { metadata: { name: 'other' }, rules: [rule('secrets')] };
  const found = aggregateClusterRoleRules(whole, [role('b', ['pods', 'nodes']), whole, other, role('a', ['nodes'])]);
  t.deepEqual(found, [rule('nodes'), rule('pods')]);
});
