/** Tests of the dashboard's search by partial name, and of its lifecycle diagrams. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { createObjectSearch, listReadableNamespaces } from '#src/dashboard/find.ts';
import { buildLifecycleGraphs } from '#src/dashboard/lifecycle-charts.ts';
import { ADMIN, apiFixture } from '#test/support/api-fixture.ts';

const CONFIG_MAPS = { group: '', version: 'v1', resource: 'configmaps' };

test('the dashboard search ranks the best match first and finds only objects that the user may list', async (t) => {
  const f = await apiFixture();
  for (const [namespace, name] of [
    ['default', 'cobweb'],
    ['default', 'web-2'],
    ['kube-public', 'web'],
  ])
    await f.run(
      f.admin.create(
        CONFIG_MAPS,
        { apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace, name } },
        { namespace },
      ),
    );
  const find = createObjectSearch({ registry: f.registry, clock: f.clock, view: () => f.replica.reader.local() });
  const names = async (query: string, as = ADMIN) => (await f.run(find(as, query))).map(({ name }) => name);
  t.deepEqual(await names('web'), ['web', 'web-2', 'cobweb']);
  t.deepEqual(await names('cm default web'), ['web-2', 'cobweb']);
  t.deepEqual(await names('svc web'), []);
  t.deepEqual(await names(' '), []);
  t.deepEqual(await names('web', { user: 'ann', groups: ['system:authenticated'] }), []);
});

test('the namespace picker offers a namespace in which the user may read only ConfigMaps', async (t) => {
  const f = await apiFixture();
  const rbac = (resource: string) => ({ group: 'rbac.authorization.k8s.io', version: 'v1', resource });
  const metadata = { name: 'settings', namespace: 'kube-public' };
  const apiVersion = 'rbac.authorization.k8s.io/v1';
  const rules = [{ apiGroups: [''], resources: ['configmaps'], verbs: ['get', 'list'] }];
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: 'settings' };
  const subjects = [{ apiGroup: 'rbac.authorization.k8s.io', kind: 'User', name: 'ann' }];
  const place = { namespace: 'kube-public' };
  await f.run(f.admin.create(rbac('roles'), { apiVersion, kind: 'Role', metadata, rules } as KubeObject, place));
  const binding = { apiVersion, kind: 'RoleBinding', metadata, roleRef, subjects } as KubeObject;
  await f.run(f.admin.create(rbac('rolebindings'), binding, place));
  const of = { registry: f.registry, view: () => f.replica.reader.local() };
  const ann = { user: 'ann', groups: ['system:authenticated'] };
  t.deepEqual(await f.run(listReadableNamespaces(of, ann)), ['kube-public']);
  t.deepEqual(await f.run(listReadableNamespaces(of, ann, CONFIG_MAPS)), ['kube-public']);
  t.deepEqual(await f.run(listReadableNamespaces(of, ann, { group: '', resource: 'pods' })), []);
  t.deepEqual(await f.run(listReadableNamespaces(of, { user: 'ben', groups: ['system:authenticated'] })), []);
});

test('every transition in a lifecycle diagram leads from a known state or group to a known state', (t) => {
  for (const [kind, { initial, states, arrows }] of Object.entries(buildLifecycleGraphs())) {
    const known = new Set(states.flatMap(({ name, group }) => [name, group]));
    t.true(known.has(initial), kind);
    for (const { from, to } of arrows)
      t.true((from === '*' || known.has(from)) && known.has(to), `${kind}: ${from} → ${to}`);
  }
});
