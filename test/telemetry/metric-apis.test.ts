/**
 * Tests of custom.metrics.k8s.io and external.metrics.k8s.io, served from a small metrics history for the objects of a
 * real registry.
 */
import test from 'ava';
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import { PODS, SERVICES } from '#src/api/resources.ts';
import { COMPANION_JSON_PARTS_MAX } from '#src/base/strict-json.ts';
import { parseRequestTarget } from '#src/server/apiserver/request-path.ts';
import { createMetricApis } from '#src/telemetry/metric-apis.ts';
import type { TimeSeries } from '#src/telemetry/series/series.ts';
import type { NodeTelemetryResponses } from '#src/telemetry/telemetry.ts';
import { objectsFixture } from '#test/support/objects-fixture.ts';
import { metricsHistory, recentSeries } from '#test/support/metrics-history.ts';

const AT = { namespace: 'default' };
const pod = (name: string, app: string): KubeObject =>
  ({ metadata: { name, labels: { app } }, spec: { containers: [{ name: 'c', image: 'i' }] } }) as KubeObject;

async function lab() {
  const { admin, clock, run } = objectsFixture();
  for (const [name, app] of [
    ['web-1', 'web'],
    ['web-2', 'web'],
    ['db-1', 'db'],
  ] as const)
    await run(admin.create(PODS, pod(name, app), AT));
  const service = { metadata: { name: 'web' }, spec: { selector: { app: 'web' }, ports: [{ port: 80 }] } };
  await run(admin.create(SERVICES, service as KubeObject, AT));
  const series: TimeSeries[] = [];
  const away: NodeTelemetryResponses['away'] = [];
  const add = (name: string, labels: Record<string, string>, valueAt: (seconds: number) => number): void => {
    series.push(recentSeries(clock.wallMs(), { __name__: name, namespace: 'default', ...labels }, valueAt));
  };
  const apis = createMetricApis({ telemetry: metricsHistory(clock, () => series, away), client: admin, clock });
  const read = async (url: string): Promise<{ kind: string; items: Record<string, unknown>[] }> => {
    const { route, query } = parseRequestTarget(`/apis/${url}`);
    if (route.type !== 'resource') throw new Error(`${url} names no resource`);
    return (await run(apis.read(route, query))) as never;
  };
  /** Returns the values keyed by object name, or the error. */
  const values = async (path: string): Promise<unknown> => {
    try {
      const { items } = await read(`custom.metrics.k8s.io/v1beta2/namespaces/default/${path}`);
      return Object.fromEntries(
        items.map(({ describedObject, value }) => [(describedObject as { name: string }).name, value]),
      );
    } catch (error) {
      return isApiError(error) ? `${error.status} ${error.message}` : error;
    }
  };
  return { add, away, read, values };
}

test('a custom Pod metric from a counter is a rate under each of its names, for the Pods that the selector matches', async (t) => {
  const { add, values } = await lab();
  for (const [name, rate] of Object.entries({ 'web-1': 2.5, 'web-2': 4, 'db-1': 8 }))
    for (const code of ['200', '500'])
      add('http_requests_total', { pod: name, code }, (seconds) => seconds * (code === '200' ? rate : 1));
  add('http_requests_total', { pod: 'web-1', code: '200', namespace: 'other' }, (seconds) => seconds * 100);
  for (const name of ['http_requests', 'http_requests_total', 'http_requests_per_second'])
    t.deepEqual(await values(`pods/*/${name}?labelSelector=app%3Dweb`), { 'web-1': '3500m', 'web-2': '5' }, name);
  t.deepEqual(await values('pods/*/http_requests?labelSelector=app%3Ddb&metricLabelSelector=code+in+(200,404)'), {
    'db-1': '8',
  });
  t.deepEqual(await values('pods/web-2/http_requests?metricLabelSelector=code!%3D200'), { 'web-2': '1' });
});

test("a series with exactly the metric's name takes precedence over the rate of a _total counter", async (t) => {
  const { add, values } = await lab();
  add('jobs', { pod: 'web-1' }, () => 7);
  add('jobs_total', { pod: 'web-1' }, (seconds) => seconds);
  add('jobs', { pod: 'web-2' }, () => Number.NaN);
  t.deepEqual(await values('pods/*/jobs'), { 'web-1': '7' });
});

test('a custom Pod metric does not count both the containers and the Pod-level series', async (t) => {
  const { add, values } = await lab();
  for (const [container, bytes] of Object.entries({ a: 10, b: 20, '': 31 }))
    add('container_memory_rss', { pod: 'web-1', ...(container !== '' && { container }) }, () => bytes);
  add('container_network_receive_bytes_total', { pod: 'web-1' }, (seconds) => seconds * 5);
  t.deepEqual(await values('pods/*/container_memory_rss'), { 'web-1': '30' });
  t.deepEqual(await values('pods/*/container_network_receive_bytes'), { 'web-1': '5' });
});

test("an object's custom metric comes from the label that names the object, or for a Service from its Pods", async (t) => {
  const { add, values } = await lab();
  for (const name of ['web-1', 'web-2', 'db-1']) add('hits', { pod: name }, () => 3);
  t.deepEqual(await values('services/web/hits'), { web: '6' });
  add('hits', { service: 'web', ingress: 'shop' }, () => 50);
  t.deepEqual(await values('services/web/hits'), { web: '50' });
  t.deepEqual(await values('ingresses.networking.k8s.io/shop/hits'), { shop: '50' });
  t.deepEqual(await values('metrics/hits'), { default: '59' });
});

test('external metrics return each series with its labels, from the requested namespace only', async (t) => {
  const { add, read } = await lab();
  add('queue_length', { queue: 'a' }, () => 12);
  add('queue_length', { queue: 'b' }, () => 1);
  add('queue_length', { queue: 'a', namespace: 'other' }, () => 99);
  const { kind, items } = await read(
    'external.metrics.k8s.io/v1beta1/namespaces/default/queue_length?labelSelector=queue%3Da',
  );
  t.is(kind, 'ExternalMetricValueList');
  t.is(items.length, 1);
  t.like(items[0], { metricName: 'queue_length', metricLabels: { queue: 'a', namespace: 'default' }, value: '12' });
});

test('while a node is unresponsive, per-Pod metrics are served but sums that could be too low fail', async (t) => {
  const { add, away, read, values } = await lab();
  for (const name of ['web-1', 'web-2']) add('hits', { pod: name, ingress: 'shop' }, () => 3);
  away.push({ node: 'n3', why: 'no link' });
  const refusal = '503 the metrics history: n3 did not answer, and the value may be too low without it';
  t.deepEqual(await values('pods/*/hits'), { 'web-1': '3', 'web-2': '3' });
  t.is(await values('services/web/hits'), refusal);
  t.is(await values('ingresses.networking.k8s.io/shop/hits'), refusal);
  await t.throwsAsync(async () => await read('external.metrics.k8s.io/v1beta1/namespaces/default/hits'), {
    message: refusal.slice('503 '.length),
  });
});

test('custom metrics v1beta1 returns the name in metricName, and v1beta2 in metric.name', async (t) => {
  const { add, read } = await lab();
  add('hits', { pod: 'web-1' }, () => 3);
  const [older] = (await read('custom.metrics.k8s.io/v1beta1/namespaces/default/pods/*/hits')).items;
  const [newer] = (await read('custom.metrics.k8s.io/v1beta2/namespaces/default/pods/*/hits')).items;
  const describedObject = { kind: 'Pod', namespace: 'default', name: 'web-1', apiVersion: 'v1' };
  t.like(older, { metricName: 'hits', describedObject });
  t.like(newer, { metric: { name: 'hits' }, describedObject });
});

for (const [path, refusal] of [
  ['pods/*/no?labelSelector=app%3Dweb', '404 the server could not find the metric no for pods with selector app=web'],
  ['services/web/no', '404 the server could not find the metric no for services web'],
  ['services/none/no', '404 services "none" not found'],
  ['things/a/no', '404 the server could not find the requested resource'],
  ['pods/*/a%22%7D%20or%20up%7B', '404 the server could not find the metric a"} or up{ for pods'],
  [
    'pods/*/no?metricLabelSelector=a%3E1',
    "400 the selector compares a with '<' or '>'; metrics are chosen by =, !=, in and notin",
  ],
] as const)
  test(`the metrics API path ${path} responds with ${refusal}`, async (t) => {
    const { add, values } = await lab();
    add('up', { pod: 'web-1' }, () => 1);
    t.is(await values(path), refusal);
  });

for (const [what, padding] of [
  ['values', `[${'0,'.repeat(COMPANION_JSON_PARTS_MAX)}0]`],
  ['escapes', `"${'\\n'.repeat(COMPANION_JSON_PARTS_MAX)}"`],
])
  test(`an answer of the telemetry process with too many ${what} is refused`, async (t) => {
    const { admin, clock, run } = objectsFixture();
    const body = Buffer.from(`{"data":{"result":[]},"padding":${padding}}`);
    const apis = createMetricApis({ telemetry: { ask: () => Promise.resolve({ body }) }, client: admin, clock });
    const { route, query } = parseRequestTarget('/apis/external.metrics.k8s.io/v1beta1/namespaces/default/jobs');
    if (route.type !== 'resource') throw new Error('the path names no resource');
    await t.throwsAsync(run(apis.read(route, query)), { code: 'JSON_SIZE' });
  });
