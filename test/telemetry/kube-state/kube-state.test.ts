import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { KubeStateMetrics } from '#src/telemetry/kube-state/kube-state.ts';
import { STALE_MARKER } from '#src/telemetry/series/series.ts';

const told = (state: KubeStateMetrics): Record<string, number | 'stale'> =>
  Object.fromEntries(
    [...state.samples()].map(({ labels, value }) => {
      const { __name__: name, job: _job, ...others } = labels;
      return [`${name} ${Object.values(others).toSorted().join(' ')}`, value === STALE_MARKER ? 'stale' : value];
    }),
  );

const pod = (phase: string, waiting?: string) =>
  ({
    metadata: {
      name: 'web-1',
      namespace: 'shop',
      uid: 'u1',
      creationTimestamp: '2026-12-20T12:00:00Z',
      ownerReferences: [{ kind: 'ReplicaSet', name: 'web', controller: true }],
    },
    spec: {
      nodeName: 'n1',
      containers: [{ name: 'c', resources: { requests: { cpu: '250m', memory: '64Mi' } } }],
    },
    status: {
      phase,
      conditions: [{ type: 'Ready', status: 'True' }],
      containerStatuses: [
        {
          name: 'c',
          ready: true,
          restartCount: 3,
          image: 'i',
          imageID: 'x',
          state: waiting ? { waiting: { reason: waiting } } : { running: {} },
        },
      ],
    },
  }) as unknown as KubeObject;

test("KubeStateMetrics reports a Pod's node, owner, phase, requests and containers, and marks outdated series as stale", (t) => {
  const state = new KubeStateMetrics({ job: 'kube-state-metrics' });
  state.take({ resource: 'pods', key: 'shop/web-1', object: pod('Running') });
  const first = told(state);
  for (const [name, value] of Object.entries({
    'kube_pod_info ReplicaSet false n1 shop u1 web web-1': 1,
    'kube_pod_owner ReplicaSet shop true u1 web web-1': 1,
    'kube_pod_created shop u1 web-1': 1_797_768_000,
    'kube_pod_status_phase Running shop u1 web-1': 1,
    'kube_pod_status_phase Pending shop u1 web-1': 0,
    'kube_pod_status_ready shop true u1 web-1': 1,
    'kube_pod_container_resource_requests c core cpu n1 shop u1 web-1': 0.25,
    'kube_pod_container_resource_requests byte c memory n1 shop u1 web-1': 67_108_864,
    'kube_pod_container_status_restarts_total c shop u1 web-1': 3,
  }))
    t.is(first[name], value, name);
  state.take({ resource: 'pods', key: 'shop/web-1', object: pod('Running', 'CrashLoopBackOff') });
  const waits = 'kube_pod_container_status_waiting_reason CrashLoopBackOff c shop u1 web-1';
  t.is(told(state)[waits], 1);
  state.take({ resource: 'pods', key: 'shop/web-1', object: pod('Running') });
  t.is(told(state)[waits], 'stale');
  t.false(waits in told(state));
  state.take({ resource: 'pods', key: 'shop/web-1' });
  t.true(Object.values(told(state)).every((value) => value === 'stale'));
  t.deepEqual(told(state), {});
});

const rows: [string, object, Record<string, number>][] = [
  [
    'nodes',
    {
      metadata: { name: 'n1', labels: { 'node-role.kubernetes.io/control-plane': '' } },
      spec: { unschedulable: true, taints: [{ key: 'k', effect: 'NoSchedule' }] },
      status: { conditions: [{ type: 'Ready', status: 'True' }], allocatable: { cpu: '2', pods: '110' } },
    },
    {
      'kube_node_status_condition Ready n1 true': 1,
      'kube_node_status_condition Ready false n1': 0,
      'kube_node_status_allocatable core cpu n1': 2,
      'kube_node_status_allocatable integer n1 pods': 110,
      'kube_node_spec_unschedulable n1': 1,
      'kube_node_spec_taint NoSchedule k n1': 1,
      'kube_node_role control-plane n1': 1,
    },
  ],
  [
    'deployments',
    {
      metadata: { name: 'web', namespace: 'shop', generation: 4 },
      spec: { replicas: 3 },
      status: { availableReplicas: 2 },
    },
    {
      'kube_deployment_spec_replicas shop web': 3,
      'kube_deployment_status_replicas_available shop web': 2,
      'kube_deployment_status_replicas_updated shop web': 0,
      'kube_deployment_metadata_generation shop web': 4,
    },
  ],
  [
    'jobs',
    {
      metadata: { name: 'once', namespace: 'shop' },
      status: { failed: 2, conditions: [{ type: 'Failed', status: 'True', reason: 'BackoffLimitExceeded' }] },
    },
    {
      'kube_job_failed once shop true': 1,
      'kube_job_failed false once shop': 0,
      'kube_job_info once shop': 1,
      'kube_job_status_failed BackoffLimitExceeded once shop': 2,
      'kube_job_owner once shop': 1,
    },
  ],
  [
    'cronjobs',
    {
      metadata: { name: 'night', namespace: 'shop' },
      spec: { schedule: '0 3 * * *', timeZone: 'Europe/Berlin' },
      status: { lastScheduleTime: '2026-12-20T02:00:00Z' },
    },
    { 'kube_cronjob_next_schedule_time night shop': Date.parse('2026-12-21T02:00:00Z') / 1000 },
  ],
  [
    'horizontalpodautoscalers',
    {
      metadata: { name: 'web', namespace: 'shop' },
      spec: { metrics: [{ resource: { name: 'cpu', target: { averageUtilization: 80 } } }] },
      status: { currentMetrics: [{ pods: { metric: { name: 'rps' }, current: { averageValue: '1500m' } } }] },
    },
    {
      'kube_horizontalpodautoscaler_spec_target_metric cpu shop utilization web': 80,
      'kube_horizontalpodautoscaler_status_target_metric average rps shop web': 1.5,
    },
  ],
  [
    'resourcequotas',
    {
      metadata: { name: 'q', namespace: 'shop' },
      status: { hard: { 'requests.cpu': '4' }, used: { 'requests.cpu': '500m' } },
    },
    { 'kube_resourcequota hard q requests.cpu shop': 4, 'kube_resourcequota q requests.cpu shop used': 0.5 },
  ],
  [
    'persistentvolumeclaims',
    {
      metadata: { name: 'data', namespace: 'shop', labels: { 'excluded-from-alerts': 'true' } },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
      status: { phase: 'Bound' },
    },
    {
      'kube_persistentvolumeclaim_access_mode ReadWriteOnce data shop': 1,
      'kube_persistentvolumeclaim_status_phase Bound data shop': 1,
      'kube_persistentvolumeclaim_resource_requests_storage_bytes data shop': 2 ** 30,
      'kube_persistentvolumeclaim_labels data shop true': 1,
    },
  ],
  [
    'services',
    {
      metadata: { name: 'web', namespace: 'shop', uid: 'u' },
      spec: { clusterIP: '10.96.0.9', type: 'LoadBalancer', externalIPs: ['192.0.2.1'] },
      status: { loadBalancer: { ingress: [{ ip: '192.0.2.2' }] } },
    },
    {
      'kube_service_info 10.96.0.9 shop u web': 1,
      'kube_service_spec_type LoadBalancer shop u web': 1,
      'kube_service_spec_external_ip 192.0.2.1 shop u web': 1,
      'kube_service_status_load_balancer_ingress 192.0.2.2 shop u web': 1,
    },
  ],
  [
    'ingresses',
    {
      metadata: { name: 'web', namespace: 'shop', resourceVersion: '7' },
      spec: {
        tls: [{ hosts: ['a.example'], secretName: 'cert' }],
        rules: [
          {
            host: 'a.example',
            http: {
              paths: [{ path: '/', pathType: 'Prefix', backend: { service: { name: 's', port: { number: 80 } } } }],
            },
          },
        ],
      },
    },
    {
      'kube_ingress_info _default shop web': 1,
      'kube_ingress_metadata_resource_version shop web': 7,
      'kube_ingress_path / 80 Prefix a.example s shop web': 1,
      'kube_ingress_tls a.example cert shop web': 1,
    },
  ],
  [
    'secrets',
    {
      metadata: { name: 'cert', namespace: 'shop', resourceVersion: '9', creationTimestamp: '2026-12-20T12:00:00Z' },
      type: 'kubernetes.io/tls',
    },
    {
      'kube_secret_info cert shop': 1,
      'kube_secret_type cert kubernetes.io/tls shop': 1,
      'kube_secret_created cert shop': 1_797_768_000,
      'kube_secret_metadata_resource_version cert shop': 9,
    },
  ],
  ['configmaps', { metadata: { name: 'c', namespace: 'shop' } }, { 'kube_configmap_info c shop': 1 }],
  [
    'storageclasses',
    { metadata: { name: 'fast' }, provisioner: 'p', reclaimPolicy: 'Delete' },
    { 'kube_storageclass_info Delete fast p': 1 },
  ],
  [
    'networkpolicies',
    { metadata: { name: 'n', namespace: 'shop' }, spec: { ingress: [{}, {}] } },
    { 'kube_networkpolicy_spec_ingress_rules n shop': 2, 'kube_networkpolicy_spec_egress_rules n shop': 0 },
  ],
];

for (const [resource, object, want] of rows)
  test(`KubeStateMetrics reports ${resource} under the metric names of kube-state-metrics`, (t) => {
    const state = new KubeStateMetrics({ job: 'kube-state-metrics' });
    state.take({ resource, key: 'x', object: object as KubeObject });
    const found = told(state);
    for (const [name, value] of Object.entries(want))
      t.is(found[name], value, `${name}\n${Object.keys(found).join('\n')}`);
  });

const made = '2026-12-20T12:00:00Z';
const metadata = {
  name: 'a',
  namespace: 'shop',
  creationTimestamp: made,
  deletionTimestamp: made,
  generation: 1,
  resourceVersion: '7',
  labels: { 'node-role.kubernetes.io/control-plane': '', 'excluded-from-alerts': 'true' },
};
const conditions = ['Ready', 'PodScheduled', 'Complete', 'Failed'].map((type) => ({ type, status: 'True' }));
const resources = { requests: { cpu: '1', storage: '1Gi' }, limits: { cpu: '1' } };
const ended = { reason: 'Error', exitCode: 1, startedAt: made, finishedAt: made };
const containers = [{ name: 'c', resources }];
const containerStatuses = [
  { name: 'c', ready: true, restartCount: 1, image: 'i', imageID: 'x', lastState: { terminated: ended } },
].flatMap((one) => [
  { ...one, state: { terminated: ended } },
  { ...one, name: 'd', state: { waiting: { reason: 'CrashLoopBackOff' } } },
]);
const backend = { service: { name: 's', port: { number: 80 } } };
/** An object of each resource with every field that produces a series. */
const FULL: Record<string, object> = {
  configmaps: {},
  cronjobs: {
    spec: { schedule: '@daily', failedJobsHistoryLimit: 1, successfulJobsHistoryLimit: 3, startingDeadlineSeconds: 9 },
    status: { lastScheduleTime: made, lastSuccessfulTime: made },
  },
  daemonsets: { status: { observedGeneration: 1 } },
  deployments: {
    spec: { strategy: { rollingUpdate: { maxSurge: '25%', maxUnavailable: 1 } } },
    status: { observedGeneration: 1, conditions },
  },
  horizontalpodautoscalers: {
    spec: { maxReplicas: 2, metrics: [{ resource: { target: { value: '1' } } }] },
    status: { conditions, currentMetrics: [{ resource: { current: { value: '1' } } }] },
  },
  ingresses: {
    spec: {
      tls: [{ hosts: ['a.example'], secretName: 'cert' }],
      rules: [{ http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }],
    },
  },
  jobs: {
    spec: { parallelism: 1, completions: 1, activeDeadlineSeconds: 9 },
    status: { startTime: made, completionTime: made, conditions },
  },
  namespaces: {},
  networkpolicies: {},
  nodes: {
    spec: { taints: [{ key: 'k', effect: 'NoSchedule' }] },
    status: {
      addresses: [{ type: 'Hostname', address: 'a' }],
      conditions,
      capacity: { cpu: '2' },
      allocatable: { cpu: '2' },
    },
  },
  persistentvolumeclaims: { spec: { accessModes: ['ReadWriteOnce'], resources }, status: { conditions } },
  persistentvolumes: { spec: { capacity: { storage: '1Gi' }, claimRef: { name: 'data' } } },
  poddisruptionbudgets: { status: { observedGeneration: 1 } },
  pods: {
    spec: {
      containers,
      initContainers: containers,
      volumes: [{ name: 'v', persistentVolumeClaim: { claimName: 'p' } }],
    },
    status: {
      reason: 'Evicted',
      qosClass: 'Burstable',
      startTime: made,
      containerStatuses,
      initContainerStatuses: containerStatuses,
      conditions: [
        { type: 'Ready', status: 'True' },
        { type: 'PodScheduled', status: 'False', reason: 'Unschedulable' },
      ],
    },
  },
  replicasets: { status: { observedGeneration: 1 } },
  resourcequotas: { status: { hard: { pods: '4' } } },
  secrets: {},
  services: { spec: { externalIPs: ['192.0.2.1'] }, status: { loadBalancer: { ingress: [{ ip: '192.0.2.2' }] } } },
  statefulsets: { status: { observedGeneration: 1, currentRevision: 'a', updateRevision: 'b' } },
  storageclasses: { provisioner: 'p' },
};

test('KubeStateMetrics registers type and help for exactly the series that it can produce, before any object exists', (t) => {
  const explained = new Map<string, { type?: string; help?: string }>();
  const state = new KubeStateMetrics({ job: 'kube-state-metrics' }, (name, about) => explained.set(name, about));
  t.deepEqual(explained.get('kube_pod_info'), { type: 'gauge', help: 'Facts about a Pod, as labels' });
  t.is(explained.get('kube_pod_container_status_restarts_total')?.type, 'counter');
  for (const [resource, object] of Object.entries(FULL))
    state.take({ resource, key: 'x', object: { metadata, ...object } as unknown as KubeObject });
  const names = new Set([...state.samples()].map(({ labels }) => labels['__name__'] ?? ''));
  t.deepEqual([...explained.keys()].toSorted(), [...names].toSorted());
});

test('above its series limit, KubeStateMetrics keeps Nodes and failing Pods, reports what it omits, and recovers when there is space', (t) => {
  const state = new KubeStateMetrics({}, undefined, 100);
  const take = (name: string, object?: KubeObject): void =>
    state.take({ resource: 'pods', key: name, ...(object && { object: { ...object, metadata: { name } } }) });
  const healthy = { status: { phase: 'Running' } } as KubeObject;
  const names = Array.from({ length: 50 }, (_, at) => `web-${at}`);
  for (const name of names) take(name, healthy);
  take('broken', pod('Running', 'CrashLoopBackOff'));
  state.take({ resource: 'nodes', key: 'n1', object: { metadata: { name: 'n1' } } });

  const samples = [...state.samples()];
  t.true(samples.length <= 100, 'series that were never stored have no end');
  t.true(samples.some(({ labels }) => labels['__name__'] === 'kube_node_info'));
  t.true(samples.some(({ labels }) => labels['reason'] === 'CrashLoopBackOff'));
  const kept = new Set(samples.flatMap(({ labels }) => labels['pod'] ?? []));
  t.regex(state.omitted() ?? '', new RegExp(`left out: ${51 - kept.size} pods$`));
  t.false(state.hasRoomAgain);

  const left = names.find((name) => !kept.has(name));
  for (const name of names) if (name !== left) take(name);
  t.true(state.hasRoomAgain);
  take(left!);
  t.is(state.omitted(), undefined);
});
