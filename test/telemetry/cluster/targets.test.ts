import test from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import type { PrometheusMonitor, PrometheusMonitorSpec } from '#src/telemetry/cluster/monitors.ts';
import type { DiscoveredScrapeTargets } from '#src/telemetry/cluster/found-targets.ts';
import { discoverScrapeTargets, type TargetDiscoveryInputs } from '#src/telemetry/cluster/targets.ts';

const namespace = 'shop';
const pod = (changes: { annotations?: Record<string, string>; name?: string; podIP?: string } = {}): Pod =>
  ({
    metadata: {
      name: changes.name ?? 'web-5d8f-x',
      namespace,
      uid: 'u1',
      annotations: changes.annotations,
      labels: { app: 'web', 'pod-template-hash': '5d8f', tier: 'front' },
      ownerReferences: [{ kind: 'ReplicaSet', name: 'web-5d8f', controller: true }],
    },
    spec: {
      nodeName: 'n1',
      containers: [
        {
          name: 'c',
          ports: [
            { name: 'http', containerPort: 80 },
            { name: 'admin', containerPort: 9000 },
          ],
        },
      ],
    },
    status: { phase: 'Running', podIP: changes.podIP ?? '10.1.0.5' },
  }) as unknown as Pod;

const service = { metadata: { name: 'web', namespace, labels: { app: 'web', team: 'a' } } } as unknown as Service;
const slice = (names: string[]): EndpointSlice =>
  ({
    metadata: { namespace },
    endpoints: names.map((name) => ({ addresses: ['192.0.2.66'], targetRef: { kind: 'Pod', namespace, name } })),
    ports: [
      { name: 'web', port: 80 },
      { name: 'admin', port: 9000 },
    ],
  }) as unknown as EndpointSlice;

const find = (changes: Partial<TargetDiscoveryInputs>): DiscoveredScrapeTargets =>
  discoverScrapeTargets({
    pods: [pod()],
    services: [],
    slices: () => [],
    nodes: [],
    beyond: undefined,
    serviceMonitors: [],
    podMonitors: [],
    scrapeConfigs: [],
    probes: [],
    readTargets: () => [],
    ...changes,
  });
const monitor = (spec: PrometheusMonitorSpec): PrometheusMonitor =>
  ({ metadata: { name: 'm', namespace }, spec }) as unknown as PrometheusMonitor;

test('prometheus.io annotations select port, path and scheme, and without a port every declared port is scraped', (t) => {
  t.deepEqual(find({}).targets, []);
  const all = find({ pods: [pod({ annotations: { 'prometheus.io/scrape': 'true' } })] }).targets;
  t.deepEqual(
    all.map(({ url }) => url),
    ['http://10.1.0.5:80/metrics', 'http://10.1.0.5:9000/metrics'],
  );
  const annotations = {
    'prometheus.io/scrape': 'true',
    'prometheus.io/port': '9000',
    'prometheus.io/path': 'stats',
    'prometheus.io/scheme': 'https',
  };
  const [one] = find({ pods: [pod({ annotations })] }).targets;
  t.is(one?.url, 'https://10.1.0.5:9000/stats');
  t.deepEqual(one?.labels, {
    job: 'shop/web',
    namespace,
    pod: 'web-5d8f-x',
    container: 'c',
    node: 'n1',
    instance: '10.1.0.5:9000',
    metrics_path: 'stats',
  });
  const wrong = { 'prometheus.io/scrape': 'true', 'prometheus.io/port': 'http' };
  t.deepEqual(find({ pods: [pod({ annotations: wrong })] }).targets, []);
});

test('a PodMonitor selects Pods by label and port', (t) => {
  const found = find({
    podMonitors: [
      monitor({
        selector: { matchLabels: { app: 'web' } },
        podTargetLabels: ['tier'],
        podMetricsEndpoints: [{ port: 'admin', interval: '15s', params: { x: ['1'] } }],
        sampleLimit: 7,
      }),
      monitor({ selector: { matchLabels: { app: 'other' } }, podMetricsEndpoints: [{}] }),
    ],
  });
  t.like(found.targets, { length: 1 });
  t.like(found.targets[0], {
    pool: 'podMonitor/shop/m/0',
    url: 'http://10.1.0.5:9000/metrics?x=1',
    intervalMs: 15_000,
    labels: { job: 'shop/m', endpoint: 'admin', container: 'c', pod: 'web-5d8f-x', tier: 'front' },
  });
  t.is(found.targets[0]?.limits.samplesMax, 7);
});

test("a ServiceMonitor selects this node's Pods behind a Service", (t) => {
  const found = find({
    services: [service],
    slices: () => [slice(['web-5d8f-x', 'web-5d8f-of-another-node'])],
    serviceMonitors: [
      monitor({
        selector: { matchLabels: { app: 'web' } },
        jobLabel: 'team',
        endpoints: [{ port: 'web', path: '/m' }, { targetPort: 'admin' }],
      }),
      { ...monitor({ selector: {}, endpoints: [{}] }), metadata: { name: 'elsewhere', namespace: 'other' } },
    ],
  });
  t.deepEqual(
    found.targets.map(({ url }) => url),
    ['http://10.1.0.5:80/m', 'http://10.1.0.5:9000/metrics'],
  );
  t.like(found.targets[0]?.labels, {
    job: 'a',
    service: 'web',
    endpoint: 'web',
    container: 'c',
    instance: '10.1.0.5:80',
  });
});

test('monitor targets get exactly the labels that the Prometheus operator would give them', (t) => {
  const endpoint = { port: 'web' };
  const spec = {
    selector: {},
    jobLabel: 'none',
    targetLabels: ['team', 'job'],
    podTargetLabels: ['app.x', 'endpoint'],
  };
  const labels = { 'app.x': 'a', endpoint: 'of the Pod', none: '' };
  const labelled = { ...pod(), metadata: { ...pod().metadata, labels } };
  const found = find({
    pods: [labelled],
    slices: () => [slice(['web-5d8f-x'])],
    services: [{ ...service, metadata: { ...service.metadata, labels: { team: 'a', job: 'of the Service' } } }],
    serviceMonitors: [monitor({ ...spec, endpoints: [endpoint] })],
    podMonitors: [monitor({ ...spec, podMetricsEndpoints: [{ port: 'http' }, { portNumber: 9000 }] })],
  });
  const common = { namespace, pod: 'web-5d8f-x', container: 'c', app_x: 'a' };
  t.deepEqual(
    found.targets.map((one) => one.labels),
    [
      { ...common, job: 'shop/m', endpoint: 'http', instance: '10.1.0.5:80' },
      { ...common, job: 'shop/m', endpoint: 'of the Pod', instance: '10.1.0.5:9000' },
      { ...common, job: 'web', service: 'web', endpoint: 'web', team: 'a', instance: '10.1.0.5:80' },
    ],
  );
});

test('pending Pods, sidecars and containers without ports become targets as they do in Prometheus', (t) => {
  const containers = [{ name: 'c', ports: [{ name: 'http', containerPort: 80 }] }, { name: 'silent' }];
  const initContainers = [{ name: 'mesh', restartPolicy: 'Always', ports: [{ name: 'stats', containerPort: 15_020 }] }];
  const inPhase = (phase: string): Pod =>
    ({ ...pod(), spec: { containers, initContainers }, status: { phase, podIP: '10.1.0.5' } }) as unknown as Pod;
  const urlsOf = (phase: string, spec: PrometheusMonitorSpec): string[] =>
    find({
      pods: [inPhase(phase)],
      services: [service],
      slices: () => [slice(['web-5d8f-x'])],
      podMonitors: spec.podMetricsEndpoints ? [monitor(spec)] : [],
      serviceMonitors: spec.endpoints ? [monitor(spec)] : [],
    }).targets.map(({ url, labels }) => `${labels['container'] ?? ''} ${url.slice(7, -8)}`);
  const all = ['c 10.1.0.5:80', 'silent 10.1.0.5', 'mesh 10.1.0.5:15020'];
  for (const phase of ['Running', 'Pending', 'Unknown'])
    t.deepEqual(urlsOf(phase, { podMetricsEndpoints: [{}] }), all, phase);
  for (const phase of ['Failed', 'Succeeded']) {
    t.deepEqual(urlsOf(phase, { podMetricsEndpoints: [{}] }), [], phase);
    t.deepEqual(urlsOf(phase, { podMetricsEndpoints: [{ filterRunning: false }] }), all, phase);
    t.deepEqual(urlsOf(phase, { endpoints: [{}] }), [], phase);
  }
  t.deepEqual(urlsOf('Pending', { podMetricsEndpoints: [{ port: 'stats' }] }), ['mesh 10.1.0.5:15020']);
  t.deepEqual(urlsOf('Pending', { endpoints: [{ port: 'web' }] }), ['c 10.1.0.5:80']);
  t.deepEqual(urlsOf('Pending', { endpoints: [{ targetPort: 'stats' }] }), ['mesh 10.1.0.5:15020']);
  // An endpoint without a port also finds the ports that only the containers declare.
  t.deepEqual(urlsOf('Running', { endpoints: [{}] }), ['c 10.1.0.5:80', ' 10.1.0.5:9000', 'mesh 10.1.0.5:15020']);
  const annotations = { 'prometheus.io/scrape': 'true' };
  const asking = { ...inPhase('Running'), metadata: { ...pod().metadata, annotations } };
  t.deepEqual(
    find({ pods: [asking] }).targets.map(({ url }) => url),
    ['http://10.1.0.5:80/metrics', 'http://10.1.0.5:15020/metrics'],
  );
});

test("relabelings may change a target's labels, path and address, and a dropped target is reported with the reason", (t) => {
  const relabeled = (relabelings: object[]): DiscoveredScrapeTargets =>
    find({ podMonitors: [monitor({ selector: {}, podMetricsEndpoints: [{ port: 'http', relabelings }] })] });
  const kept = relabeled([
    { sourceLabels: ['__meta_kubernetes_pod_label_tier'], targetLabel: 'tier' },
    { targetLabel: '__metrics_path__', replacement: '/other' },
    { sourceLabels: ['__address__'], regex: '(.*):80', targetLabel: '__address__', replacement: '$1:81' },
  ]);
  t.like(kept.targets[0], { url: 'http://10.1.0.5:81/other', labels: { tier: 'front' } });
  t.false(Object.keys(kept.targets[0]?.labels ?? {}).some((name) => name.startsWith('__')));
  const away = relabeled([{ targetLabel: '__address__', replacement: '192.0.2.1:80' }]);
  t.like(away.targets[0], { url: 'http://192.0.2.1:80/metrics', outside: {} }, 'the process checks where it leads');
  t.is(kept.targets[0]?.outside, undefined);
  t.regex(relabeled([{ action: 'drop', regex: '.*' }]).dropped[0]?.why ?? '', /drops it/);
  t.is(relabeled([{ regex: '(' }]).dropped.length, 1);
  const asking = find({
    podMonitors: [monitor({ selector: {}, podMetricsEndpoints: [{ port: 'http', proxyUrl: 'gopher://a' } as object] })],
  });
  t.regex(asking.dropped[0]?.why ?? '', /proxyUrl must be an address/);
});

test('a monitor of metrics that Kontiki already collects is scraped, with a warning about double counting', (t) => {
  const relabelings = [{ targetLabel: 'job', replacement: 'node-exporter' }];
  const { targets, dropped } = find({
    podMonitors: [monitor({ selector: {}, podMetricsEndpoints: [{ port: 'http', relabelings }, { port: 'admin' }] })],
  });
  t.is(targets.length, 2);
  t.deepEqual(
    dropped.map(({ pool, mistake }) => [pool, mistake]),
    [['podMonitor/shop/m/0', 'twice']],
  );
});

test('the endpoints of a Service without Pods are scraped by one node, except those whose metrics Kontiki already collects', (t) => {
  const etcd = { metadata: { name: 'etcd', namespace, labels: { app: 'etcd' } } } as unknown as Service;
  const api = { metadata: { name: 'kubernetes', namespace: 'default', labels: { app: 'etcd' } } } as unknown as Service;
  const ends = (port: number): EndpointSlice =>
    ({
      metadata: {},
      endpoints: [{ addresses: ['192.0.2.7'] }],
      ports: [{ name: 'm', port }],
    }) as unknown as EndpointSlice;
  const node = {
    metadata: { name: 'n1' },
    status: { addresses: [{ address: '192.0.2.7' }], daemonEndpoints: { kubeletEndpoint: { Port: 10_250 } } },
  } as unknown as TargetDiscoveryInputs['nodes'][number];
  const around = {
    services: [etcd, api],
    nodes: [node],
    slices: () => [ends(2379), ends(10_250)],
    serviceMonitors: [
      monitor({
        selector: { matchLabels: { app: 'etcd' } },
        namespaceSelector: { any: true },
        endpoints: [{ port: 'm' }],
      }),
    ],
  };
  t.deepEqual(find(around).targets, []);
  const { targets } = find({ ...around, beyond: { ingresses: [] } });
  t.is(targets.length, 1);
  t.like(targets[0], {
    url: 'http://192.0.2.7:2379/metrics',
    outside: {},
    labels: { job: 'etcd', service: 'etcd', namespace, endpoint: 'm', instance: '192.0.2.7:2379' },
  });
});
