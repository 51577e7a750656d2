import test from 'ava';
import type { HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import { createMetricsRoutes } from '#src/node/routes/metrics-routes.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { gateOf } from '#test/support/gate.ts';

test('permission to query all metrics does not allow remote write', async (t) => {
  const { registry, admin, run, clock, log } = await apiFixture();
  const group = 'rbac.authorization.k8s.io';
  const version = 'v1';
  const ref = (resource: string) => ({ group, version, resource });
  for (const [user, nonResourceURLs, verbs] of [
    ['reader', ['/prometheus/*'], ['get', 'post']],
    ['agent', ['/prometheus/api/v1/write'], ['create']],
  ] as const) {
    const common = { apiVersion: `${group}/${version}`, metadata: { name: user } };
    const rules = [{ nonResourceURLs: [...nonResourceURLs], verbs: [...verbs] }];
    await run(admin.create(ref('clusterroles'), { ...common, kind: 'ClusterRole', rules }));
    const roleRef = { apiGroup: group, kind: 'ClusterRole', name: user };
    const subjects = [{ apiGroup: group, kind: 'User', name: user }];
    await run(admin.create(ref('clusterrolebindings'), { ...common, kind: 'ClusterRoleBinding', roleRef, subjects }));
  }
  const written: Uint8Array[] = [];
  const routes = createMetricsRoutes({
    registry,
    telemetry: {
      ask(question, body) {
        if (question === 'metrics.write') written.push(body as Uint8Array);
        return Promise.resolve({ status: 204, message: '' });
      },
    },
  });
  const serve = gateOf({ registry, clock, log }).port(routes).handle;
  const write = (commonName: string, changes: { method?: string; type?: string } = {}) =>
    run(
      new Promise<number>((resolve) => {
        const response = { closed: false, head: resolve, end: () => undefined } as unknown as HttpResponse;
        const { method = 'POST', type = 'application/x-protobuf' } = changes;
        const body = (): Promise<Uint8Array> => Promise.resolve(Uint8Array.of(1, 2));
        const client = { commonName, organizations: [] };
        const request = { method, url: '/prometheus/api/v1/write', headers: { 'content-type': type }, client, body };
        serve(request as unknown as HttpRequest, response);
      }),
    );
  t.is(await write('reader'), 403);
  t.is(await write('agent'), 204);
  t.deepEqual(written, [Uint8Array.of(1, 2)]);
  t.is(await write('agent', { method: 'GET' }), 405);
  t.is(await write('agent', { type: 'application/x-protobuf;proto=io.prometheus.write.v2.Request' }), 415);
});

test('a namespaced permission shows metrics only since the namespace was created, and a cluster-wide one shows older metrics', async (t) => {
  const { registry, admin, run, clock, log } = await apiFixture();
  const group = 'rbac.authorization.k8s.io';
  const version = 'v1';
  const metadata = { name: 'metrics', namespace: 'default' };
  const rules = [{ apiGroups: ['metrics.k8s.io'], resources: ['pods'], verbs: ['get'] }];
  await run(admin.create({ group, version, resource: 'roles' }, { metadata, rules } as never));
  const binding = {
    roleRef: { apiGroup: group, kind: 'Role', name: 'metrics' },
    subjects: [{ kind: 'User', name: 'ann' }],
  };
  await run(admin.create({ group, version, resource: 'rolebindings' }, { metadata, ...binding } as never));
  const asked: (number | undefined)[] = [];
  const ask = (_question: string, body: unknown): Promise<unknown> => {
    asked.push((body as { sinceMs?: number }).sinceMs);
    return Promise.resolve({ status: 200, body: new Uint8Array() });
  };
  const serve = gateOf({ registry, clock, log }).port(createMetricsRoutes({ registry, telemetry: { ask } })).handle;
  for (const organizations of [[], ['system:masters']]) {
    const url = '/prometheus/namespaces/default/api/v1/labels';
    const request = { method: 'GET', url, headers: {}, client: { commonName: 'ann', organizations } };
    await run(new Promise((head) => serve(request as never, { closed: false, head, end: () => undefined } as never)));
  }
  t.deepEqual(asked, [registry.incarnationOf('default').ownSinceMs, undefined]);
});
