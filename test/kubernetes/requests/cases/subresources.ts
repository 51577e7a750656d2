/**
 * Cases for subresources as autoscalers, schedulers, drains and debuggers use them. The node `nowhere` does not exist,
 * so no Pod runs.
 */
import {
  apply,
  get,
  jsonPatch,
  merge,
  post,
  put,
  remove,
  strategic,
  type Case,
  type Fields,
  type Json,
} from '../case.ts';
import { inside, pod, workload } from '../objects.ts';

const pods = inside('pods');
const scale = (spec?: Fields, metadata?: Fields) => ({
  apiVersion: 'autoscaling/v1',
  kind: 'Scale',
  metadata: { name: 'a', namespace: '$ns', ...metadata },
  spec,
});
const sized = (resources: Fields, more?: Fields) => ({
  containers: [{ name: 'web', image: 'nginx', resources }],
  ...more,
});
const resize = (resources: Fields) =>
  strategic(
    `${pods}/a/resize?dryRun=All`,
    { spec: { containers: [{ name: 'web', resources }] } },
    { only: ['spec.containers.0.resources'] },
  );
const debug = (container: Fields) =>
  strategic(
    `${pods}/a/ephemeralcontainers?dryRun=All`,
    { spec: { ephemeralContainers: [{ name: 'debug', image: 'busybox', ...container }] } },
    { only: ['spec.ephemeralContainers'] },
  );
const evict = (more?: Fields, query = '') =>
  post(`${pods}/a/eviction${query}`, { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name: 'a' }, ...more });
const bind = (target: Fields, metadata?: Fields) =>
  post(`${pods}/a/binding`, { apiVersion: 'v1', kind: 'Binding', metadata: { name: 'a', ...metadata }, target });
const token = (spec?: Fields) =>
  post(`${inside('serviceaccounts')}/default/token`, {
    apiVersion: 'authentication.k8s.io/v1',
    kind: 'TokenRequest',
    spec,
  });
const budgets = inside('poddisruptionbudgets', 'policy/v1');
const running = merge(
  `${pods}/a/status`,
  { status: { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] } },
  { only: ['status'] },
);
/** Creates the object, then tries each status in a dry run. */
const statuses = (path: string, object: Json, list: Fields[]) => ({
  name: `status of ${object.kind}:`,
  variations: true,
  steps: [
    post(path, object),
    ...list.map((status) =>
      merge(
        `${path}/${object.metadata.name}/status?dryRun=All`,
        { status },
        { name: JSON.stringify(status).slice(0, 90), only: ['kind'] },
      ),
    ),
  ],
});
const named = (apiVersion: string, kind: string, spec?: Fields, name = 'a') => ({
  apiVersion,
  kind,
  metadata: { name },
  spec,
});
const condition = (more?: Fields) => ({
  conditions: [
    { type: 'Ready', status: 'True', reason: 'Fine', message: '', lastTransitionTime: '2026-01-02T03:04:05Z', ...more },
  ],
});
const conditions = [
  condition(),
  condition({ status: 'Perhaps' }),
  condition({ reason: 'two words' }),
  condition({ lastTransitionTime: null }),
];

const cases: Case[] = [
  ...['Deployment', 'StatefulSet', 'ReplicaSet'].map((kind) => {
    const path = inside(`${kind.toLowerCase()}s`, 'apps/v1');
    const steps = [
      get(`${path}/a/scale`),
      put(`${path}/a/scale?dryRun=All`, scale({ replicas: 2 })),
      put(`${path}/a/scale`, scale({ replicas: -1 })),
      put(`${path}/a/scale`, scale({ replicas: 1 }, { resourceVersion: '1' })),
      put(`${path}/a/scale`, scale({ replicas: 1 }, { uid: 'other' })),
      jsonPatch(`${path}/a/scale?dryRun=All`, [{ op: 'replace', path: '/spec/replicas', value: 1 }]),
      apply(`${path}/a/scale?fieldManager=hpa`, scale({ replicas: 1 })),
      apply(`${path}/a/scale?fieldManager=hpa&force=true`, scale({ replicas: 1 })),
      apply(`${path}/a?fieldManager=git`, workload(kind, 'a')),
    ];
    return {
      name: `scale of a ${kind}`,
      ignore: ['body.status'],
      steps: [apply(`${path}/a?fieldManager=git`, workload(kind, 'a')), ...steps],
    };
  }),
  {
    name: 'resize',
    steps: [
      post(pods, pod('a', sized({ requests: { cpu: '100m', memory: '64Mi' }, limits: { cpu: '1', memory: '128Mi' } }))),
      resize({ requests: { cpu: '200m' } }),
      resize({ requests: { cpu: '2' } }),
      resize({ requests: { cpu: '1', memory: '128Mi' } }),
      resize({ limits: { memory: '100Mi' } }),
      resize({ limits: { cpu: null } }),
      resize({ requests: { 'ephemeral-storage': '1Gi' } }),
      strategic(
        `${pods}/a/resize?dryRun=All`,
        { metadata: { labels: { a: 'b' } }, spec: { containers: [{ name: 'web', image: 'other' }] } },
        { only: ['metadata.labels', 'spec.containers.0.image'] },
      ),
      strategic(`${pods}/a`, { spec: sized({ requests: { cpu: '200m' } }) }),
    ],
  },
  {
    name: 'ephemeral containers',
    steps: [
      post(pods, pod('a')),
      debug({ targetContainerName: 'web', stdin: true, tty: true }),
      debug({ targetContainerName: 'none' }),
      debug({ name: 'web' }),
      debug({ ports: [{ containerPort: 80 }] }),
      debug({ resources: { limits: { cpu: '1' } } }),
      debug({ readinessProbe: { exec: { command: ['true'] } } }),
      debug({ volumeMounts: [{ name: 'none', mountPath: '/a' }] }),
      debug({ env: [{ name: '' }] }),
      debug({ image: '' }),
      post(pods, pod('b', { ephemeralContainers: [{ name: 'debug', image: 'busybox' }] })),
    ],
  },
  {
    name: 'binding',
    steps: [
      post(pods, pod('a')),
      bind({ name: 'nowhere' }, { uid: 'other' }),
      bind({ kind: 'Node', name: 'nowhere' }, { annotations: { by: 'me' } }),
      get(`${pods}/a`, { only: ['spec.nodeName', 'metadata.annotations', 'status.conditions'] }),
      bind({ name: 'elsewhere' }),
      remove(`${pods}/a?gracePeriodSeconds=0`, undefined, { only: ['kind'] }),
    ],
  },
  {
    name: 'binding: of a gated Pod, and at the old path',
    steps: [
      post(pods, pod('a', { schedulingGates: [{ name: 'example.com/wait' }] })),
      bind({ name: 'nowhere' }),
      merge(`${pods}/a`, { spec: { schedulingGates: null } }, { only: ['spec.schedulingGates'] }),
      post(inside('bindings'), { metadata: { name: 'a' }, target: { name: 'nowhere' } }),
      remove(`${pods}/a?gracePeriodSeconds=0`, undefined, { only: ['kind'] }),
    ],
  },
  {
    name: 'eviction: budgets',
    steps: [
      post(pods, pod('a')),
      running,
      post(
        budgets,
        named('policy/v1', 'PodDisruptionBudget', { minAvailable: 1, selector: { matchLabels: { app: 'web' } } }),
      ),
      get(`${budgets}/a`, { until: '"currentHealthy":1', only: ['status'] }),
      evict(),
      evict({}, '?dryRun=All'),
      merge(`${budgets}/a`, { spec: { minAvailable: 0 } }, { only: ['spec'] }),
      get(`${budgets}/a`, { until: '"disruptionsAllowed":1', only: ['status'] }),
      evict({ deleteOptions: { dryRun: ['All'] } }),
      evict({ apiVersion: 'policy/v1beta1' }, '?dryRun=All'),
      post(budgets, named('policy/v1', 'PodDisruptionBudget', { maxUnavailable: 1, selector: {} }, 'b')),
      evict(),
    ],
  },
  {
    name: 'tokens',
    steps: [
      token({}),
      token({ audiences: ['vault'], expirationSeconds: 600 }),
      token({ expirationSeconds: 599 }),
      token({ expirationSeconds: 2 ** 33 }),
      post(pods, pod('a')),
      token({ audiences: ['a'], boundObjectRef: { apiVersion: 'v1', kind: 'Pod', name: 'a' } }),
      token({ boundObjectRef: { apiVersion: 'v1', kind: 'Pod', name: 'a', uid: 'other' } }),
      token({ boundObjectRef: { apiVersion: 'v1', kind: 'Pod', name: 'none' } }),
      token({ boundObjectRef: { apiVersion: 'v1', kind: 'ConfigMap', name: 'a' } }),
      ...[['a'], ['b']].map((audiences) =>
        post(
          '/apis/authentication.k8s.io/v1/tokenreviews',
          { spec: { token: '{{6.status.token}}', audiences } },
          { only: ['status'] },
        ),
      ),
    ],
  },
  statuses(pods, pod('a'), [
    { phase: 'Flying' },
    { podIP: 'nonsense' },
    { podIPs: [{ ip: '192.0.2.1' }, { ip: '192.0.2.2' }] },
    { hostIPs: [{ ip: 'x' }] },
    { qosClass: 'Guaranteed' },
    { conditions: [{ type: 'not valid!', status: 'True' }] },
    { nominatedNodeName: 'Not Valid' },
    { observedGeneration: -1 },
    { resourceClaimStatuses: [{ name: 'none' }] },
  ]),
  statuses(
    inside('services'),
    named('v1', 'Service', { type: 'LoadBalancer', loadBalancerClass: 'example.com/none', ports: [{ port: 80 }] }),
    [
      [{ ip: '192.0.2.1' }],
      [{ ip: 'name.example.com' }],
      [{ hostname: '192.0.2.1' }],
      [{ hostname: 'a.example.com', ipMode: 'VIP' }],
      [{ ip: '192.0.2.1', ipMode: 'x' }],
    ].map((ingress) => ({ loadBalancer: { ingress } })),
  ),
  statuses(
    inside('ingresses', 'networking.k8s.io/v1'),
    named('networking.k8s.io/v1', 'Ingress', { ingressClassName: 'none', rules: [{ host: 'a.example.com' }] }),
    [[{ ip: '192.0.2.1' }], [{ ip: 'x' }], [{ hostname: 'Not Valid' }]].map((ingress) => ({
      loadBalancer: { ingress },
    })),
  ),
  statuses(inside('deployments', 'apps/v1'), workload('Deployment', 'a'), [
    { replicas: 1, readyReplicas: 1 },
    { readyReplicas: 2 },
    { availableReplicas: -1 },
    { collisionCount: -1 },
  ]),
  statuses(inside('statefulsets', 'apps/v1'), workload('StatefulSet', 'a'), [
    { readyReplicas: 2 },
    { currentReplicas: -1 },
  ]),
  statuses(
    inside('jobs', 'batch/v1'),
    named('batch/v1', 'Job', {
      managedBy: 'example.com/queue',
      template: { spec: pod('a', { restartPolicy: 'Never' }).spec },
    }),
    [
      { active: 1, startTime: '2026-01-02T03:04:05Z' },
      { active: -1 },
      { ready: 2, active: 1 },
      { completionTime: '2026-01-02T03:04:05Z' },
      { completedIndexes: '1' },
      { conditions: [{ type: 'Complete', status: 'True' }] },
      { conditions: [{ type: 'Failed', status: 'True' }] },
    ],
  ),
  statuses(
    inside('persistentvolumeclaims'),
    named('v1', 'PersistentVolumeClaim', {
      storageClassName: 'none',
      accessModes: ['ReadWriteOnce'],
      resources: { requests: { storage: '1Gi' } },
    }),
    [{ capacity: { storage: '-1' } }, { allocatedResourceStatuses: { storage: 'x' } }],
  ),
  statuses(budgets, named('policy/v1', 'PodDisruptionBudget', { minAvailable: 1 }), [
    { disruptionsAllowed: -1 },
    ...conditions,
  ]),
  statuses(inside('resourcequotas'), named('v1', 'ResourceQuota', {}), [
    { used: { pods: '-1' } },
    { hard: { 'not valid': '1' } },
  ]),
  statuses('/api/v1/nodes', named('v1', 'Node', { unschedulable: true }, 'node-$ns'), [
    { capacity: { cpu: '-1' } },
    { capacity: { 'example.com/gpu': '0.5' } },
    {
      addresses: [
        { type: 'InternalIP', address: '192.0.2.1' },
        { type: 'InternalIP', address: '192.0.2.1' },
      ],
    },
  ]),
];

export default cases;
