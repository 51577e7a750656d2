/** Tests HorizontalPodAutoscalers against the real registry, with load that rises and falls in virtual time. */
import test from 'ava';

import type { KubeObject } from '#src/api/object.ts';
import type { HorizontalPodAutoscaler } from '#src/api/objects/autoscaling-v2.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { NodeUsageReport } from '#src/api/usage.ts';
import { API_SERVICES, AUTOSCALERS, DEPLOYMENTS, EVENTS, PODS, SERVICES } from '#src/api/resources.ts';
import { type BuiltInMetricApis, createMetricApiFallback } from '#src/node/routes/own-metric-apis.ts';
import { createMetricApis } from '#src/telemetry/metric-apis.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';
import { metricsHistory, recentSeries } from '#test/support/metrics-history.ts';

const AT = { namespace: 'default' };
const MINUTE_MS = 60_000;

const web = (replicas: number): KubeObject =>
  ({
    metadata: { name: 'web' },
    spec: {
      replicas,
      selector: { matchLabels: { app: 'web' } },
      template: {
        metadata: { labels: { app: 'web' } },
        spec: { nodeName: 'n1', containers: [{ name: 'c', image: 'i', resources: { requests: { cpu: '200m' } } }] },
      },
    },
  }) as KubeObject;

const autoscaler = (name: string, metrics?: object[]): KubeObject =>
  ({
    metadata: { name },
    spec: {
      scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' },
      minReplicas: 1,
      maxReplicas: 10,
      metrics: metrics ?? [
        { type: 'Resource', resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization: 50 } } },
      ],
    },
  }) as KubeObject;

interface Stage extends ControlPlane {
  /** `milli` is the CPU usage of all Pods together in millicores, or undefined if there are no metrics. */
  load: { milli: number | undefined; asked: number };
  replicas: () => Promise<number>;
  status: (name?: string) => Promise<HorizontalPodAutoscaler['status']>;
  events: () => Promise<{ reason?: string; message?: string; count?: number }[]>;
}

async function stage(readApi?: (group: string, version: string, path: string) => Promise<unknown>): Promise<Stage> {
  const load: Stage['load'] = { milli: 100, asked: 0 };
  const holder: { plane?: ControlPlane } = {};
  const measureNode = async (): Promise<NodeUsageReport | undefined> => {
    const { plane } = holder;
    load.asked += 1;
    if (plane === undefined || load.milli === undefined) return undefined;
    const { items } = await plane.admin.list<Pod>(PODS, AT);
    const running = items.filter(({ status }) => status?.phase === 'Running');
    const cpuNanos = Math.round((load.milli * 1e6) / Math.max(1, running.length));
    const pods = running.map(({ metadata }) => ({
      uid: metadata.uid ?? '',
      containers: [{ name: 'c', cpuNanos, memoryBytes: 2 ** 20 }],
    }));
    return { atMs: plane.clock.wallMs(), windowMs: 5000, pods };
  };
  const plane = await controlPlane({}, readApi === undefined ? {} : { readApi }, { measureNode });
  holder.plane = plane;
  const { admin } = plane;
  plane.controllers.start(1);
  await plane.pass(500);
  return {
    ...plane,
    load,
    replicas: async () => (await admin.get<Deployment>(DEPLOYMENTS, 'web', AT)).spec?.replicas ?? -1,
    status: async (name = 'web') => (await admin.get<HorizontalPodAutoscaler>(AUTOSCALERS, name, AT)).status,
    events: async () =>
      (await admin.list<KubeObject & { reason?: string; message?: string; count?: number }>(EVENTS, AT)).items,
  };
}

test('an HPA adds Pods within a minute of rising load, and removes them five minutes after the load falls', async (t) => {
  const { admin, pass, load, replicas, status, events } = await stage();
  await admin.create(DEPLOYMENTS, web(1), AT);
  await pass(MINUTE_MS);
  await admin.create(AUTOSCALERS, autoscaler('web'), AT);
  await pass(MINUTE_MS);
  t.is(await replicas(), 1);
  t.like(await status(), { currentReplicas: 1, desiredReplicas: 1 });

  load.milli = 600;
  await pass(2 * MINUTE_MS);
  t.is(await replicas(), 6);
  t.like((await status())?.currentMetrics?.[0]?.resource?.current, { averageUtilization: 50, averageValue: '100m' });

  load.milli = 150;
  await pass(4 * MINUTE_MS);
  t.is(await replicas(), 6, 'held back');
  await pass(3 * MINUTE_MS);
  t.is(await replicas(), 2);
  const told = (await events()).filter(({ reason }) => reason === 'SuccessfulRescale').map(({ message }) => message);
  t.is(told[0], 'New size: 4; reason: cpu resource utilization (percentage of request) above target');
  t.is(told.at(-1), 'New size: 2; reason: All metrics below target');
});

test('an HPA without metrics reports that in its status, keeps the Pods and polls only every 15 seconds', async (t) => {
  const { admin, pass, load, replicas, status } = await stage();
  load.milli = undefined;
  await admin.create(DEPLOYMENTS, web(3), AT);
  await admin.create(AUTOSCALERS, autoscaler('web'), AT);
  await pass(MINUTE_MS);
  t.is(await replicas(), 3);
  const active = (await status())?.conditions?.find(({ type }) => type === 'ScalingActive');
  t.is(
    active?.message,
    'the HPA was unable to compute the replica count: failed to get cpu utilization: unable to get metrics for resource cpu: no metrics returned from resource metrics API',
  );
  const revision = async (): Promise<string | undefined> =>
    (await admin.get(AUTOSCALERS, 'web', AT)).metadata?.resourceVersion;
  const before = { asked: load.asked, revision: await revision() };
  await pass(10 * MINUTE_MS);
  t.is(load.asked - before.asked, 40);
  t.is(await revision(), before.revision, 'the same is not written again');
});

test('two HPAs for one Deployment report AmbiguousSelector until one is deleted', async (t) => {
  const { admin, pass, status } = await stage();
  await admin.create(DEPLOYMENTS, web(1), AT);
  for (const name of ['one', 'two']) await admin.create(AUTOSCALERS, autoscaler(name), AT);
  await pass(MINUTE_MS);
  const reason = async (): Promise<string | undefined> =>
    (await status('one'))?.conditions?.find(({ type }) => type === 'ScalingActive')?.reason;
  t.is(await reason(), 'AmbiguousSelector');
  await admin.delete(AUTOSCALERS, 'two', AT);
  await pass(MINUTE_MS);
  t.is(await reason(), 'ValidMetricFound');
});

test('an HPA reads external and custom metrics from their API paths, and names a metrics API that is not registered', async (t) => {
  const asked: string[] = [];
  const { admin, pass, replicas, status } = await stage((group, version, path) => {
    asked.push(`${group}/${version}${path}`);
    return Promise.resolve(group.startsWith('external') ? { items: [{ value: '90' }, { value: '10' }] } : undefined);
  });
  const queue = {
    metric: { name: 'queue', selector: { matchLabels: { q: 'a' } } },
    target: { type: 'AverageValue', averageValue: '20' },
  };
  await admin.create(DEPLOYMENTS, web(3), AT);
  await admin.create(AUTOSCALERS, autoscaler('web', [{ type: 'External', external: queue }]), AT);
  await pass(MINUTE_MS);
  t.is(await replicas(), 5);
  t.is(asked[0], 'external.metrics.k8s.io/v1beta1/namespaces/default/queue?labelSelector=q%3Da');
  const hits = { metric: { name: 'hits' }, target: { type: 'AverageValue', averageValue: '20' } };
  await admin.patch(
    AUTOSCALERS,
    'web',
    { type: 'merge', body: { spec: { metrics: [{ type: 'Pods', pods: hits }] } } },
    AT,
  );
  await pass(MINUTE_MS);
  t.is(asked.at(-1), 'custom.metrics.k8s.io/v1beta1/namespaces/default/pods/*/hits?labelSelector=app%3Dweb');
  t.is(
    (await status())?.conditions?.find(({ type }) => type === 'ScalingActive')?.message,
    'the HPA was unable to compute the replica count: unable to get metric hits: unable to fetch metrics from custom metrics API: no custom metrics API (custom.metrics.k8s.io) registered',
  );
});

test('without a metrics adapter, an HPA reads Pods, Object and External metrics from the metrics history', async (t) => {
  const holder: { own?: BuiltInMetricApis } = {};
  const { admin, clock, registry, pass, replicas, status } = await stage((group, version, path) =>
    Promise.resolve(holder.own?.readPath(`/apis/${group}/${version}${path}`)),
  );
  const pods = async (): Promise<string[]> =>
    (await admin.list<Pod>(PODS, AT)).items.map(({ metadata }) => metadata.name ?? '');
  let names: string[] = [];
  // The total load is 90 requests a second, regardless of the number of Pods.
  const history = metricsHistory(clock, () => [
    ...names.map((pod) =>
      recentSeries(
        clock.wallMs(),
        { __name__: 'http_requests_total', namespace: 'default', pod },
        (seconds) => (seconds * 90) / names.length,
      ),
    ),
    recentSeries(clock.wallMs(), { __name__: 'queue_length', namespace: 'default', queue: 'a' }, () => 40),
    recentSeries(clock.wallMs(), { __name__: 'queue_length', namespace: 'default', queue: 'b' }, () => 4000),
  ]);
  const telemetry: typeof history = {
    async ask(...asked) {
      names = await pods();
      return await history.ask(...asked);
    },
  };
  holder.own = createMetricApiFallback({ registry, apis: createMetricApis({ telemetry, client: admin, clock }) });

  const averageOf = (averageValue: string): object => ({ type: 'AverageValue', averageValue });
  const requests = { name: 'http_requests_per_second' };
  const describedObject = { apiVersion: 'v1', kind: 'Service', name: 'web' };
  const queue = { name: 'queue_length', selector: { matchLabels: { queue: 'a' } } };
  const service = { metadata: { name: 'web' }, spec: { selector: { app: 'web' }, ports: [{ port: 80 }] } };
  await admin.create(SERVICES, service as KubeObject, AT);
  await admin.create(DEPLOYMENTS, web(3), AT);
  await pass(MINUTE_MS);
  const metrics = [
    { type: 'Pods', pods: { metric: requests, target: averageOf('15') } },
    { type: 'Object', object: { metric: requests, describedObject, target: averageOf('30') } },
    { type: 'External', external: { metric: queue, target: averageOf('20') } },
  ];
  await admin.create(AUTOSCALERS, autoscaler('web', metrics), AT);
  await pass(MINUTE_MS);
  t.is(await replicas(), 6);
  const [ofPods, ofObject, ofQueue] = (await status())?.currentMetrics ?? [];
  t.is(ofPods?.pods?.current.averageValue, '15');
  t.is(ofObject?.object?.current.averageValue, '15');
  t.is(ofQueue?.external?.current.averageValue, '6667m');

  const spec = { group: 'custom.metrics.k8s.io', version: 'v1beta1', groupPriorityMinimum: 100, versionPriority: 100 };
  const adapter = { ...spec, insecureSkipTLSVerify: true, service: { namespace: 'default', name: 'adapter' } };
  const registered = { metadata: { name: 'v1beta1.custom.metrics.k8s.io' }, spec: adapter };
  await admin.create(API_SERVICES, registered as KubeObject, AT);
  const path = '/namespaces/default/pods/*/http_requests';
  for (const version of ['v1beta1', 'v1beta2'])
    t.is(await holder.own.readPath(`/apis/custom.metrics.k8s.io/${version}${path}`), undefined, 'the adapter has them');
});

const JOBS = {
  type: 'External',
  external: { metric: { name: 'jobs' }, target: { type: 'AverageValue', averageValue: '20' } },
};

test('an HPA does not overwrite a manual scale that happens while it reads the metrics', async (t) => {
  const meanwhile: { scale?: () => Promise<unknown> } = {};
  const { admin, pass, replicas } = await stage(async () => {
    const { scale } = meanwhile;
    delete meanwhile.scale;
    await scale?.();
    return { items: [{ value: '100' }] };
  });
  meanwhile.scale = () => admin.patch(DEPLOYMENTS, 'web', { type: 'merge', body: { spec: { replicas: 0 } } }, AT);
  await admin.create(DEPLOYMENTS, web(3), AT);
  await admin.create(AUTOSCALERS, autoscaler('web', [JOBS]), AT);
  await pass(MINUTE_MS);
  t.is(await replicas(), 0);
});

test('an HPA that is deleted during its reconcile does not cause AmbiguousSelector for the next HPA', async (t) => {
  const meanwhile: { remove?: () => Promise<unknown> } = {};
  const { admin, clock, pass, status } = await stage(async () => {
    const { remove } = meanwhile;
    delete meanwhile.remove;
    await remove?.();
    return { items: [{ value: '60' }] };
  });
  meanwhile.remove = async () => {
    await admin.delete(AUTOSCALERS, 'one', AT);
    await new Promise<void>((resolve) => void clock.after(100, resolve));
  };
  await admin.create(DEPLOYMENTS, web(3), AT);
  await admin.create(AUTOSCALERS, autoscaler('one', [JOBS]), AT);
  await pass(MINUTE_MS);
  await admin.create(AUTOSCALERS, autoscaler('two', [JOBS]), AT);
  await pass(MINUTE_MS);
  const active = (await status('two'))?.conditions?.find(({ type }) => type === 'ScalingActive');
  t.is(active?.reason, 'ValidMetricFound');
});

test('an HPA does not scale down immediately when a former leader becomes leader again', async (t) => {
  const { admin, controllers, replica, pass, load, replicas } = await stage();
  load.milli = 600;
  await admin.create(DEPLOYMENTS, web(6), AT);
  await admin.create(AUTOSCALERS, autoscaler('web'), AT);
  await pass(2 * MINUTE_MS);
  controllers.stop();
  load.milli = 150;
  await pass(10 * MINUTE_MS);
  replica.setTerm(2);
  controllers.start(2);
  await pass(2 * MINUTE_MS);
  t.is(await replicas(), 6);
});

test('an HPA that is deleted while it waits for slow metrics does not cause AmbiguousSelector for its successor', async (t) => {
  const held: (() => void)[] = [];
  let isSlow = true;
  const answer = { items: [{ value: '20' }] };
  const { admin, pass, status } = await stage(async () => {
    if (isSlow) await new Promise<void>((resolve) => held.push(resolve));
    return answer;
  });
  const metrics = [
    { type: 'External', external: { metric: { name: 'queue' }, target: { type: 'AverageValue', averageValue: '20' } } },
  ];
  await admin.create(DEPLOYMENTS, web(1), AT);
  await pass(1_000);
  await admin.create(AUTOSCALERS, autoscaler('first', metrics), AT);
  await pass(1_000);
  t.is(held.length, 1);
  await admin.delete(AUTOSCALERS, 'first', AT);
  await pass(1_000);
  isSlow = false;
  for (const go of held) go();
  await pass(1_000);
  await admin.create(AUTOSCALERS, autoscaler('second', metrics), AT);
  await pass(MINUTE_MS);
  t.is((await status('second'))?.conditions?.find(({ type }) => type === 'ScalingActive')?.reason, 'ValidMetricFound');
});

test('an HPA with minReplicas 0 scales to zero and back, but leaves a target alone that a user has scaled to zero', async (t) => {
  let value = '0';
  const { admin, pass, replicas, status } = await stage(() => Promise.resolve({ items: [{ value }] }));
  const external = { metric: { name: 'queue' }, target: { type: 'AverageValue', averageValue: '20' } };
  await admin.create(DEPLOYMENTS, web(2), AT);
  await admin.create(AUTOSCALERS, autoscaler('web', [{ type: 'External', external }]), AT);
  await admin.patch(AUTOSCALERS, 'web', { type: 'merge', body: { spec: { minReplicas: 0 } } }, AT);
  await pass(6 * MINUTE_MS);
  t.is(await replicas(), 0);
  const condition = (await status())?.conditions?.find(({ type }) => type === 'ScaledToZero');
  t.like(condition, { status: 'True', observedGeneration: 2 });
  value = '40';
  await pass(MINUTE_MS);
  t.is(await replicas(), 2);
  await admin.patch(DEPLOYMENTS, 'web', { type: 'merge', body: { spec: { replicas: 0 } } }, AT);
  await pass(MINUTE_MS);
  t.is(await replicas(), 0);
});
