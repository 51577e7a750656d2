/** Tests of custom.metrics.k8s.io and external.metrics.k8s.io as clients read them, from a small metrics history. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { API_SERVICES, PODS } from '#src/api/resources.ts';
import { createMetricApiFallback } from '#src/node/routes/own-metric-apis.ts';
import { createMetricApis } from '#src/telemetry/metric-apis.ts';
import type { FakeRequest } from '#test/support/fake-exchange.ts';
import { metricsHistory, recentSeries } from '#test/support/metrics-history.ts';
import { serverFixture } from '#test/support/server-fixture.ts';

const CUSTOM = '/apis/custom.metrics.k8s.io';
const EXTERNAL = '/apis/external.metrics.k8s.io';
const HITS = `${CUSTOM}/v1beta2/namespaces/default/pods/*/hits`;
const QUEUE = `${EXTERNAL}/v1beta1/namespaces/default/queue`;
const DISCOVERY = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList';

async function lab() {
  const f = await serverFixture(({ clock, registry, admin }) => {
    const series = (labels: Record<string, string>) =>
      recentSeries(clock.wallMs(), { namespace: 'default', ...labels }, () => 4);
    const telemetry = metricsHistory(clock, () => [
      series({ __name__: 'hits', pod: 'web-1' }),
      series({ __name__: 'queue', queue: 'a' }),
    ]);
    return {
      computed: createMetricApiFallback({ registry, apis: createMetricApis({ telemetry, client: admin, clock }) }),
    };
  });
  const pod = { metadata: { name: 'web-1' }, spec: { containers: [{ name: 'c', image: 'i' }] } };
  await f.run(f.admin.create(PODS, pod as KubeObject, { namespace: 'default' }));
  return { ...f, ask: (request: FakeRequest) => f.ask(request) };
}

test('the custom and external metrics APIs serve values and discovery documents', async (t) => {
  const { ask } = await lab();
  const hits = await ask({ url: HITS });
  t.is(hits.status, 200);
  t.like(hits.json, { kind: 'MetricValueList', apiVersion: 'custom.metrics.k8s.io/v1beta2' });
  t.like((hits.json as { items: object[] }).items[0], { describedObject: { name: 'web-1' }, value: '4' });
  t.is((await ask({ url: QUEUE })).status, 200);
  t.is((await ask({ url: HITS, method: 'DELETE' })).status, 405);
  t.is((await ask({ url: HITS.replace('v1beta2', 'v2') })).status, 404);

  t.like((await ask({ url: CUSTOM })).json, { kind: 'APIGroup', preferredVersion: { version: 'v1beta2' } });
  const { resources } = (await ask({ url: `${EXTERNAL}/v1beta1` })).json as { resources: object[] };
  t.like(resources[0], { name: 'externalmetrics', namespaced: true, verbs: ['get'] });
  const { groups } = (await ask({ url: '/apis' })).json as { groups: { name: string }[] };
  t.deepEqual(
    groups.slice(-2).map(({ name }) => name),
    ['custom.metrics.k8s.io', 'external.metrics.k8s.io'],
  );
  const { items } = (await ask({ url: '/apis', headers: { accept: DISCOVERY } })).json as { items: object[] };
  t.like(items.at(-1), { metadata: { name: 'external.metrics.k8s.io' } });
});

test('RBAC authorizes the custom and external metrics APIs by resource and namespace', async (t) => {
  const { ask, admin, run } = await lab();
  const client = { commonName: 'eve', organizations: [] };
  const refused = await ask({ url: HITS, client });
  t.is(refused.status, 403);
  t.regex(
    refused.text,
    /cannot get resource \\"pods\/hits\\" in API group \\"custom.metrics.k8s.io\\" in the namespace/,
  );
  const group = 'rbac.authorization.k8s.io';
  const at = { namespace: 'default' };
  const rules = [
    { apiGroups: ['custom.metrics.k8s.io'], resources: ['pods/hits'], verbs: ['get'] },
    { apiGroups: ['external.metrics.k8s.io'], resources: ['queue'], verbs: ['list'] },
  ];
  const role = { metadata: { name: 'hits' }, rules };
  await run(admin.create({ group, version: 'v1', resource: 'roles' }, role as KubeObject, at));
  const binding = {
    metadata: { name: 'hits' },
    roleRef: { apiGroup: group, kind: 'Role', name: 'hits' },
    subjects: [{ apiGroup: group, kind: 'User', name: 'eve' }],
  };
  await run(admin.create({ group, version: 'v1', resource: 'rolebindings' }, binding as KubeObject, at));
  t.is((await ask({ url: HITS, client })).status, 200);
  t.is((await ask({ url: QUEUE, client })).status, 200);
  t.is((await ask({ url: HITS.replace('/default/', '/kube-system/'), client })).status, 403);
  t.is((await ask({ url: HITS.replace('pods/*', 'services/web'), client })).status, 403);
});

test('an APIService for a metrics group takes over all versions of that group, and no other group', async (t) => {
  const { ask, admin, run } = await lab();
  const spec = {
    group: 'custom.metrics.k8s.io',
    version: 'v1beta1',
    groupPriorityMinimum: 100,
    versionPriority: 100,
    insecureSkipTLSVerify: true,
    service: { namespace: 'default', name: 'adapter' },
  };
  const service = { metadata: { name: 'v1beta1.custom.metrics.k8s.io' }, spec };
  await run(admin.create(API_SERVICES, service as KubeObject));
  t.is((await ask({ url: HITS })).status, 404);
  t.is((await ask({ url: HITS.replace('v1beta2', 'v1beta1') })).status, 503, 'the adapter is not available');
  t.is((await ask({ url: QUEUE })).status, 200);
});

test('the custom and external metrics APIs are not served without telemetry', async (t) => {
  const f = await serverFixture();
  for (const url of [HITS, QUEUE, CUSTOM, `${EXTERNAL}/v1beta1`]) t.is((await f.ask({ url })).status, 404, url);
});

test('requests for built-in kinds do not look up computed groups or APIServices', async (t) => {
  let asked = 0;
  const groups = () => {
    asked += 1;
    return [];
  };
  const f = await serverFixture(() => ({ computed: { groups, read: () => Promise.resolve({}) } }));
  const { status } = await f.ask({ url: '/apis/apps/v1/namespaces/default/deployments' });
  t.deepEqual({ status, asked }, { status: 200, asked: 0 });
  await f.ask({ url: '/apis/example.com/v1/namespaces/default/widgets' });
  t.is(asked, 1);
});

test('APIServices are decoded again only after one of them has changed', async (t) => {
  const { admin, run, registry } = await serverFixture();
  const create = (version: string) => {
    const spec = {
      group: 'example.com',
      version,
      groupPriorityMinimum: 100,
      versionPriority: 100,
      insecureSkipTLSVerify: true,
      service: { namespace: 'default', name: 'adapter' },
    };
    return run(admin.create(API_SERVICES, { metadata: { name: `${version}.example.com` }, spec } as KubeObject));
  };
  await create('v1');
  const before = registry.aggregation.all();
  t.is(before.length, 1);
  t.is(registry.aggregation.all(), before);
  await create('v2');
  t.is(registry.aggregation.all().length, 2);
});
