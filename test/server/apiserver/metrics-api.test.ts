/** Tests of metrics.k8s.io as `kubectl top` and other clients read it. */
import test, { type ExecutionContext } from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { NodeUsageReport } from '#src/api/usage.ts';
import { serverFixture, type ServerFixture } from '#test/support/server-fixture.ts';

const GROUP = '/apis/metrics.k8s.io/v1beta1';
const TABLE = { accept: 'application/json;as=Table;v=v1;g=meta.k8s.io' };

interface Item {
  metadata: { name: string; labels?: Record<string, string> };
  usage?: object;
  containers?: object[];
}

/**
 * Sets up a cluster in which node a responds and node b does not. Two Pods run on a, one of them not yet measured; one
 * runs on b; one is pending.
 */
async function cluster(): Promise<ServerFixture & { asked: string[] }> {
  const asked: string[] = [];
  const uids = new Map<string, string>();
  const measureNode = async (node: string): Promise<NodeUsageReport | undefined> => {
    asked.push(node);
    if (node !== 'a') return undefined;
    const main = { name: 'main', cpuNanos: 1_500_000, memoryBytes: 20 * 1024 * 1024 };
    const side = { name: 'side', cpuNanos: 123_456, memoryBytes: 1_000_000 };
    const pods = [{ uid: uids.get('web') ?? '', containers: [main, side] }];
    const atMs = Date.parse('2026-12-17T12:00:00Z');
    return await Promise.resolve({ atMs, windowMs: 15_021, node: { cpuNanos: 2e9, memoryBytes: 2 ** 30 }, pods });
  };
  const f = await serverFixture(undefined, { measureNode });
  for (const [name, zone] of [
    ['a', 'z1'],
    ['b', 'z2'],
  ] as const)
    await f.run(
      f.admin.create({ group: '', version: 'v1', resource: 'nodes' }, { metadata: { name, labels: { zone } } }),
    );
  const pods = { group: '', version: 'v1', resource: 'pods' };
  for (const [name, nodeName, phase] of [
    ['web', 'a', 'Running'],
    ['new', 'a', 'Running'],
    ['far', 'b', 'Running'],
    ['waits', '', 'Pending'],
  ] as const) {
    const containers = [{ name: 'main', image: 'x' }];
    const spec = { containers, ...(nodeName === '' ? {} : { nodeName }) };
    const metadata = { name, namespace: 'default', labels: { app: name } };
    const made = await f.run(f.admin.create(pods, { metadata, spec } as KubeObject));
    uids.set(name, made.metadata?.uid ?? '');
    await f.run(f.admin.update(pods, { ...made, status: { phase } } as KubeObject, { subresource: 'status' }));
  }
  return { ...f, asked };
}

async function names(t: ExecutionContext, f: ServerFixture, path: string): Promise<string[]> {
  const { json, status } = await f.ask({ url: `${GROUP}${path}` });
  t.is(status, 200);
  return (json as { items: Item[] }).items.map(({ metadata }) => metadata.name);
}

test("NodeMetrics has Kubernetes' format, and omits an unresponsive node instead of reporting zero", async (t) => {
  const f = await cluster();
  const { json } = await f.ask({ url: `${GROUP}/nodes` });
  t.deepEqual(json, {
    kind: 'NodeMetricsList',
    apiVersion: 'metrics.k8s.io/v1beta1',
    metadata: { resourceVersion: (json as { metadata: { resourceVersion: string } }).metadata.resourceVersion },
    items: [
      {
        kind: 'NodeMetrics',
        apiVersion: 'metrics.k8s.io/v1beta1',
        metadata: { name: 'a', creationTimestamp: '2026-12-17T12:00:00Z', labels: { zone: 'z1' } },
        timestamp: '2026-12-17T12:00:00Z',
        window: '15.021s',
        usage: { cpu: '2', memory: '1Gi' },
      },
    ],
  } as never);
  t.deepEqual(new Set(f.asked), new Set(['a', 'b']));
  t.is((await f.ask({ url: `${GROUP}/nodes/a` })).status, 200);
  const missing = await f.ask({ url: `${GROUP}/nodes/b` });
  t.like(missing.json, { code: 404, message: 'nodemetrics.metrics.k8s.io "b" not found' });
});

test('PodMetrics lists running Pods by namespace, label and name, and queries each node once', async (t) => {
  const f = await cluster();
  const { json } = await f.ask({ url: `${GROUP}/namespaces/default/pods/web` });
  t.deepEqual((json as Item).containers, [
    { name: 'main', usage: { cpu: '1500u', memory: '20Mi' } },
    { name: 'side', usage: { cpu: '123456n', memory: '977Ki' } },
  ]);
  f.asked.length = 0;
  t.deepEqual(await names(t, f, '/pods'), ['web']);
  t.deepEqual(f.asked.toSorted(), ['a', 'b']);
  t.deepEqual(await names(t, f, '/namespaces/kube-system/pods'), []);
  t.deepEqual(await names(t, f, '/namespaces/default/pods?labelSelector=app%3Dweb'), ['web']);
  t.deepEqual(await names(t, f, '/namespaces/default/pods?labelSelector=app%3Dnew'), []);
  t.deepEqual(await names(t, f, '/pods?fieldSelector=metadata.name%3Dweb&limit=500'), ['web']);
  t.is((await f.ask({ url: `${GROUP}/pods?fieldSelector=spec.nodeName%3Da` })).status, 400);
  t.like((await f.ask({ url: `${GROUP}/namespaces/default/pods/new` })).json, {
    code: 404,
    message: 'podmetrics.metrics.k8s.io "default/new" not found',
  });
  t.like((await f.ask({ url: `${GROUP}/namespaces/default/pods/none` })).json, {
    code: 404,
    message: 'pods "none" not found',
  });
});

test('the PodMetrics table sums the containers, and metrics cannot be watched or written', async (t) => {
  const f = await cluster();
  const { columnDefinitions, rows } = (await f.ask({ url: `${GROUP}/pods`, headers: TABLE })).json as {
    columnDefinitions: { name: string }[];
    rows: { cells: unknown[] }[];
  };
  t.deepEqual(
    columnDefinitions.map(({ name }) => name),
    ['Name', 'cpu', 'memory', 'Window'],
  );
  t.deepEqual(rows[0]?.cells, ['web', '1623456n', '21457Ki', '15.021s']);
  t.is((await f.ask({ url: `${GROUP}/pods?watch=true` })).status, 405);
  t.is((await f.ask({ method: 'DELETE', url: `${GROUP}/nodes/a` })).status, 405);
});

test('metrics.k8s.io/v1 is the preferred version, and its objects name it', async (t) => {
  const f = await cluster();
  t.like((await f.ask({ url: '/apis/metrics.k8s.io' })).json, { preferredVersion: { version: 'v1' } });
  const apiVersion = 'metrics.k8s.io/v1';
  const { json } = await f.ask({ url: `/apis/${apiVersion}/nodes` });
  t.like(json, { apiVersion, items: [{ apiVersion, usage: { cpu: '2' } }] });
});
