import test from 'ava';
import type { ResourceRef } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import { isApiError } from '#src/api/api-error.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';
import { manifests } from '#test/support/kubectl-server.ts';
import { core, NAMESPACES, object, pod, PODS, refusal, type Loose } from './admission/support.ts';

const rbac = (resource: string): ResourceRef => ({ group: 'rbac.authorization.k8s.io', version: 'v1', resource });
const API = 'rbac.authorization.k8s.io/v1';
const jane = (f: ApiFixture, ...groups: string[]): Client =>
  f.registry.clientFor({ user: 'jane', groups: [...groups, 'system:authenticated'] });

type Rules = Record<string, string[] | undefined>[];
const role = (name: string, rules: Rules): Loose => object(API, 'Role', name, { rules });
const clusterRole = (name: string, rules: Rules, rest: Record<string, unknown> = {}): Loose => ({
  apiVersion: API,
  kind: 'ClusterRole',
  metadata: { name },
  rules,
  ...rest,
});
const USER = { kind: 'User', name: 'jane', apiGroup: 'rbac.authorization.k8s.io' };
const bind = (kind: string, to: string, toKind: string, subjects: unknown[] = [USER]): Loose => ({
  ...object(API, kind, 'b', { subjects, roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: toKind, name: to } }),
  metadata: kind === 'RoleBinding' ? { name: 'b', namespace: 'default' } : { name: 'b' },
});

test("a user without a binding is denied with Kubernetes' message", async (t) => {
  const f = await apiFixture();
  t.deepEqual(await refusal(f, jane(f).list(PODS, { namespace: 'default' })), {
    code: 403,
    message: 'pods is forbidden: User "jane" cannot list resource "pods" in API group "" in the namespace "default"',
  });
});

test('a Role allows only its verbs, resources and resource names, and only in its namespace', async (t) => {
  const f = await apiFixture();
  const rules = [
    { apiGroups: [''], resources: ['pods'], verbs: ['get', 'list'] },
    { apiGroups: [''], resources: ['configmaps'], resourceNames: ['mine'], verbs: ['get', 'list', 'watch'] },
  ];
  await f.run(f.admin.create(rbac('roles'), role('r', rules)));
  await f.run(f.admin.create(rbac('rolebindings'), bind('RoleBinding', 'r', 'Role')));
  await f.run(f.admin.create(PODS, pod('p')));
  t.is((await f.run(jane(f).get(PODS, 'p', { namespace: 'default' }))).metadata?.name, 'p');
  t.is((await f.run(jane(f).list(PODS, { namespace: 'default' }))).items.length, 1);
  for (const refused of [
    jane(f).list(PODS, { namespace: 'kube-system' }),
    jane(f).list(PODS),
    jane(f).create(PODS, pod('q')),
    jane(f).get(core('configmaps'), 'other', { namespace: 'default' }),
    jane(f).list(core('configmaps'), { namespace: 'default' }),
    jane(f).list(core('configmaps'), { namespace: 'default', fieldSelector: 'metadata.name=other' }),
    jane(f).list(core('configmaps'), { namespace: 'default', fieldSelector: 'metadata.name!=mine' }),
    jane(f).list(core('configmaps'), { namespace: 'default', fieldSelector: 'metadata.name=mine,nonsense=1' }),
    f.registry.clientFor({ user: 'joe', groups: ['system:authenticated'] }).list(PODS, { namespace: 'default' }),
  ]) {
    t.is((await refusal(f, refused)).code, 403);
  }
  t.is((await refusal(f, jane(f).get(core('configmaps'), 'mine', { namespace: 'default' }))).code, 404);
  // List by a name selector, as `kubectl wait` and single-object informers do.
  const mine = { namespace: 'default', fieldSelector: 'metadata.name=mine' };
  t.deepEqual((await f.run(jane(f).list(core('configmaps'), mine))).items, []);
  const watch = await f.run(jane(f).watch(core('configmaps'), mine));
  watch.cancel();
});

test('a RoleBinding grants access to its own Namespace object, and to no other', async (t) => {
  const f = await apiFixture();
  const rules = [{ apiGroups: [''], resources: ['namespaces'], verbs: ['get', 'list'] }];
  await f.run(f.admin.create(rbac('clusterroles'), clusterRole('r', rules)));
  await f.run(f.admin.create(rbac('rolebindings'), bind('RoleBinding', 'r', 'ClusterRole')));
  t.is((await f.run(jane(f).get(NAMESPACES, 'default'))).metadata?.name, 'default');
  t.deepEqual(await refusal(f, jane(f).get(NAMESPACES, 'kube-system')), {
    code: 403,
    message:
      'namespaces "kube-system" is forbidden: User "jane" cannot get resource "namespaces" in API group "" in the namespace "kube-system"',
  });
  t.is((await refusal(f, jane(f).list(NAMESPACES))).code, 403);
});

test("a user named 'constructor' gets an ordinary 403, despite the Object.prototype member of that name", async (t) => {
  const f = await apiFixture();
  const user = f.registry.clientFor({ user: 'constructor', groups: ['system:authenticated'] });
  t.is((await refusal(f, user.list(PODS, { namespace: 'default' }))).code, 403);
});

for (const [what, subject, identity] of [
  ['a group', { kind: 'Group', name: 'team', apiGroup: 'rbac.authorization.k8s.io' }, { user: 'x', groups: ['team'] }],
  [
    'an account',
    { kind: 'ServiceAccount', name: 'robot', namespace: 'default' },
    { user: 'system:serviceaccount:default:robot', groups: [] },
  ],
] as const) {
  test(`a ClusterRoleBinding grants exactly its role's verbs to ${what}`, async (t) => {
    const f = await apiFixture();
    const rules = [{ apiGroups: ['*'], resources: ['*'], verbs: ['list'] }];
    await f.run(f.admin.create(rbac('clusterroles'), clusterRole('lister', rules)));
    await f.run(
      f.admin.create(rbac('clusterrolebindings'), bind('ClusterRoleBinding', 'lister', 'ClusterRole', [subject])),
    );
    const client = f.registry.clientFor({ user: identity.user, groups: [...identity.groups] });
    t.true((await f.run(client.list(NAMESPACES))).items.length > 0);
    t.is((await refusal(f, client.get(NAMESPACES, 'default'))).code, 403);
  });
}

test('an aggregated ClusterRole has the rules of the roles that it selects, transitively', async (t) => {
  const f = await apiFixture();
  const gathers = (label: string) => ({
    aggregationRule: { clusterRoleSelectors: [{ matchLabels: { [label]: 'true' } }] },
  });
  const view = clusterRole('view', [], gathers('to-view'));
  view.metadata = { name: 'view', labels: { 'to-edit': 'true' } };
  const part = clusterRole('part', [{ apiGroups: [''], resources: ['pods'], verbs: ['list'] }]);
  part.metadata = { name: 'part', labels: { 'to-view': 'true' } };
  for (const one of [clusterRole('edit', [], gathers('to-edit')), view, part]) {
    await f.run(f.admin.create(rbac('clusterroles'), one));
  }
  await f.run(f.admin.create(rbac('rolebindings'), bind('RoleBinding', 'edit', 'ClusterRole')));
  t.deepEqual((await f.run(jane(f).list(PODS, { namespace: 'default' }))).items, []);
});

test('a user cannot grant permissions that they lack, unless they have the verb escalate or bind', async (t) => {
  const f = await apiFixture();
  const rules = [
    { apiGroups: ['rbac.authorization.k8s.io'], resources: ['roles', 'rolebindings'], verbs: ['create'] },
    { apiGroups: [''], resources: ['pods'], verbs: ['get'] },
  ];
  await f.run(f.admin.create(rbac('roles'), role('maker', rules)));
  await f.run(f.admin.create(rbac('roles'), role('power', [{ apiGroups: ['*'], resources: ['*'], verbs: ['*'] }])));
  await f.run(f.admin.create(rbac('rolebindings'), bind('RoleBinding', 'maker', 'Role')));
  const pods = [{ apiGroups: [''], resources: ['pods'], verbs: ['get'] }];
  await f.run(jane(f).create(rbac('roles'), role('small', pods)));
  const secrets = [{ apiGroups: [''], resources: ['secrets'], verbs: ['get', 'list'] }];
  t.deepEqual(await refusal(f, jane(f).create(rbac('roles'), role('big', secrets))), {
    code: 403,
    message:
      'roles.rbac.authorization.k8s.io "big" is forbidden: user "jane" (groups=["system:authenticated"]) is attempting to grant RBAC permissions not currently held:\n{APIGroups:[""], Resources:["secrets"], Verbs:["get", "list"]}',
  });
  const grab = { ...bind('RoleBinding', 'power', 'Role'), metadata: { name: 'grab', namespace: 'default' } };
  t.regex((await refusal(f, jane(f).create(rbac('rolebindings'), grab))).message, /not currently held/);
  const binder = [
    { apiGroups: ['rbac.authorization.k8s.io'], resources: ['roles'], resourceNames: ['power'], verbs: ['bind'] },
  ];
  await f.run(f.admin.create(rbac('roles'), role('binder', binder)));
  const second = { ...bind('RoleBinding', 'binder', 'Role'), metadata: { name: 'second', namespace: 'default' } };
  await f.run(f.admin.create(rbac('rolebindings'), second));
  t.is((await f.run(jane(f).create(rbac('rolebindings'), grab))).metadata?.name, 'grab');
  t.is((await f.run(jane(f).create(PODS, pod('now')))).metadata?.name, 'now');
});

test('a SelfSubjectAccessReview gives the same decision as the real request, with the granting rule', async (t) => {
  const f = await apiFixture();
  const reviews = { group: 'authorization.k8s.io', version: 'v1', resource: 'selfsubjectaccessreviews' };
  const ask = async (): Promise<unknown> => {
    const spec = { resourceAttributes: { namespace: 'default', verb: 'list', resource: 'pods' } };
    const review = { apiVersion: 'authorization.k8s.io/v1', kind: 'SelfSubjectAccessReview', metadata: {}, spec };
    return (await f.run(jane(f).create<Loose>(reviews, review)))['status'];
  };
  t.like(await ask(), { allowed: false });
  await f.run(f.admin.create(rbac('roles'), role('r', [{ apiGroups: [''], resources: ['pods'], verbs: ['list'] }])));
  await f.run(f.admin.create(rbac('rolebindings'), bind('RoleBinding', 'r', 'Role')));
  t.deepEqual(await ask(), {
    allowed: true,
    reason: 'RBAC: allowed by RoleBinding "b/default" of Role "r" to User "jane", rule 1: list of pods',
  });
});

test('the default roles view, edit and admin allow reading, writing and granting, and nothing more', async (t) => {
  const f = await apiFixture();
  await f.run(createMissingObjects(f.admin, manifests()));
  const secrets = core('secrets');
  const roles = rbac('roles');
  const read = [{ apiGroups: [''], resources: ['pods'], verbs: ['get'] }];
  const may = async (act: Promise<unknown>): Promise<boolean> => {
    try {
      await f.run(act);
      return true;
    } catch (error) {
      if (isApiError(error, 'Forbidden')) return false;
      throw error;
    }
  };
  const seen: Record<string, boolean[]> = {};
  for (const name of ['view', 'edit', 'admin']) {
    await f.run(f.admin.create(rbac('rolebindings'), bind('RoleBinding', name, 'ClusterRole')));
    seen[name] = [
      await may(jane(f).list(PODS, { namespace: 'default' })),
      await may(jane(f).list(secrets, { namespace: 'default' })),
      await may(jane(f).create(PODS, pod(`of-${name}`))),
      await may(jane(f).create(roles, role(`of-${name}`, read))),
      await may(jane(f).create(core('resourcequotas'), object('v1', 'ResourceQuota', 'q', { spec: { hard: {} } }))),
      await may(jane(f).list(core('nodes'))),
    ];
    await f.run(f.admin.delete(rbac('rolebindings'), 'b', { namespace: 'default' }));
  }
  t.deepEqual(seen, {
    view: [true, false, false, false, false, false],
    edit: [true, true, true, false, false, false],
    admin: [true, true, true, true, false, false],
  });
});

test("a SelfSubjectRulesReview returns the roles' rules as written, including resource names and custom kinds", async (t) => {
  const f = await apiFixture();
  const rules = [
    { apiGroups: ['example.com'], resources: ['widgets'], verbs: ['get', 'list'] },
    { apiGroups: [''], resources: ['configmaps'], resourceNames: ['one'], verbs: ['get'] },
  ];
  await f.run(f.admin.create(rbac('roles'), role('r', rules)));
  await f.run(f.admin.create(rbac('rolebindings'), bind('RoleBinding', 'r', 'Role')));
  const reviews: ResourceRef = { group: 'authorization.k8s.io', version: 'v1', resource: 'selfsubjectrulesreviews' };
  const asked = {
    apiVersion: 'authorization.k8s.io/v1',
    kind: 'SelfSubjectRulesReview',
    spec: { namespace: 'default' },
  };
  const answer = await f.run(jane(f).create<Loose>(reviews, asked as unknown as Loose));
  const { resourceRules } = answer['status'] as { resourceRules: unknown[] };
  t.deepEqual(resourceRules.slice(-2), rules);
});

test('an apply or a PUT that creates the object needs the verb create', async (t) => {
  const f = await apiFixture();
  const leases = { group: 'coordination.k8s.io', version: 'v1', resource: 'leases' };
  const rule = (...verbs: string[]): Rules => [{ apiGroups: [leases.group], resources: ['leases'], verbs }];
  await f.run(f.admin.create(rbac('roles'), role('r', rule('update', 'patch'))));
  await f.run(f.admin.create(rbac('rolebindings'), bind('RoleBinding', 'r', 'Role')));
  const lease = (name: string): Loose => object('coordination.k8s.io/v1', 'Lease', name);
  const apply = (name: string) =>
    jane(f).patch(leases, name, { type: 'apply', body: lease(name) }, { namespace: 'default', fieldManager: 'jane' });
  t.regex((await refusal(f, apply('a'))).message, /cannot create resource "leases"/);
  t.regex((await refusal(f, jane(f).update(leases, lease('b')))).message, /cannot create resource "leases"/);
  await f.run(f.admin.create(leases, lease('there')));
  await f.run(apply('there'));
  await f.run(f.admin.update(rbac('roles'), role('r', rule('update', 'patch', 'create'))));
  await f.run(apply('a'));
  await f.run(jane(f).update(leases, lease('b')));
});

test("a user who lacks a ClusterRole's permissions cannot change its labels or aggregation rule, but may change its finalizers", async (t) => {
  const f = await apiFixture();
  const roles = rbac('clusterroles');
  const clerk = [{ apiGroups: [roles.group], resources: ['clusterroles'], verbs: ['patch'] }];
  await f.run(f.admin.create(roles, clusterRole('clerk', clerk)));
  await f.run(f.admin.create(rbac('clusterrolebindings'), bind('ClusterRoleBinding', 'clerk', 'ClusterRole')));
  await f.run(
    f.admin.create(roles, clusterRole('strong', [{ apiGroups: [''], resources: ['secrets'], verbs: ['get'] }])),
  );
  const aggregationRule = { clusterRoleSelectors: [{ matchLabels: { a: 'b' } }] };
  await f.run(f.admin.create(roles, clusterRole('sum', [], { aggregationRule })));
  const patch = (name: string, body: object) => jane(f).patch(roles, name, { type: 'merge', body });
  const labels = { 'rbac.authorization.k8s.io/aggregate-to-view': 'true' };
  t.regex((await refusal(f, patch('strong', { metadata: { labels } }))).message, /not currently held/);
  t.is((await refusal(f, patch('sum', { aggregationRule: null }))).code, 403);
  await f.run(patch('strong', { metadata: { finalizers: ['example.com/hold'] } }));
  await f.run(patch('clerk', { metadata: { labels } }));
});
