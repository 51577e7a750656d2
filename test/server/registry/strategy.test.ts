/** Tests of the fields that the API server itself writes into objects of certain kinds. */
import test from 'ava';
import type { ApiKind } from '#src/api/kinds.ts';
import type { NamedObject } from '#src/server/registry/reads/raw.ts';
import { prepareForCreate, prepareForUpdate } from '#src/server/registry/strategy.ts';
import { kindNamed, makeObject, type Json } from '#test/support/api-object.ts';

const NOW_MS = Date.parse('2026-11-23T10:00:00Z');
const identity = { user: 'jane', groups: ['devs'] };
const at = (subresource = '') => ({ identity, nowMs: NOW_MS, subresource });
const plain = (value: unknown): Json => JSON.parse(JSON.stringify(value)) as Json;

function created(kind: ApiKind, fields: Json): Json {
  const object = makeObject(kind, {
    ...fields,
    metadata: { uid: 'u1', ...(fields['metadata'] as Json) },
  }) as NamedObject;
  prepareForCreate(kind, object, at());
  return plain(object);
}

function updated(kind: ApiKind, after: Json, before: Json, subresource = ''): Json {
  const object = makeObject(kind, after) as NamedObject;
  prepareForUpdate(kind, object, makeObject(kind, before) as NamedObject, at(subresource));
  return plain(object);
}

const template = {
  metadata: { labels: { app: 'x' } },
  spec: { restartPolicy: 'Never', containers: [{ name: 'c', image: 'i' }] },
};

test('a Job gets a selector and Pod labels from its uid, unless it has a manual selector', (t) => {
  const job = kindNamed('batch/v1', 'Job');
  const labels = {
    app: 'x',
    'batch.kubernetes.io/controller-uid': 'u1',
    'batch.kubernetes.io/job-name': 'x',
    'controller-uid': 'u1',
    'job-name': 'x',
  };
  t.like(created(job, { spec: { template } }), {
    spec: {
      selector: { matchLabels: { 'batch.kubernetes.io/controller-uid': 'u1' } },
      template: { metadata: { labels } },
    },
  });
  const selector = { matchLabels: { app: 'x' } };
  const manual = created(job, { spec: { template, selector, manualSelector: true } }) as { spec: { selector: Json } };
  t.deepEqual(manual.spec.selector, selector);
});

test("a new object's status is initialized as in Kubernetes, whatever status was sent", (t) => {
  const cases: [string, string, Json, Json][] = [
    ['apps/v1', 'StatefulSet', { replicas: 7, currentRevision: 'x' }, { replicas: 0, availableReplicas: 0 }],
    ['batch/v1', 'Job', { active: 3 }, {}],
    [
      'policy/v1',
      'PodDisruptionBudget',
      { disruptionsAllowed: 9 },
      { disruptionsAllowed: 0, currentHealthy: 0, desiredHealthy: 0, expectedPods: 0 },
    ],
    ['networking.k8s.io/v1', 'Ingress', { loadBalancer: { ingress: [{ ip: '10.0.0.1' }] } }, { loadBalancer: {} }],
    ['v1', 'PersistentVolumeClaim', { phase: 'Bound' }, { phase: 'Pending' }],
    [
      'v1',
      'PersistentVolume',
      { phase: 'Bound' },
      { phase: 'Pending', lastPhaseTransitionTime: '2026-11-23T10:00:00Z' },
    ],
    ['storage.k8s.io/v1', 'VolumeAttachment', { attached: true }, { attached: false }],
  ];
  for (const [apiVersion, kind, sent, want] of cases) {
    t.deepEqual(created(kindNamed(apiVersion, kind), { status: sent })['status'], want, kind);
  }
  const custom: ApiKind = {
    ...kindNamed('batch/v1', 'Job'),
    apiVersion: 'example.com/v1',
    typeName: 'com.example.v1.Job',
  };
  const object = { metadata: { name: 'x' }, status: { any: 'thing' } };
  prepareForCreate(custom, object, at());
  t.deepEqual(plain(object), { metadata: { name: 'x' } });
});

test('a new Pod is Pending with its QoS class, and a gated Pod gets a condition that says so', (t) => {
  const pod = kindNamed('v1', 'Pod');
  const containers = [{ name: 'c', image: 'i', resources: { limits: { cpu: '1', memory: '1Gi' } } }];
  const sent = { status: { phase: 'Running' } };
  t.deepEqual(created(pod, { ...sent, spec: { containers } })['status'], { phase: 'Pending', qosClass: 'Guaranteed' });
  const gated = created(pod, { spec: { containers, schedulingGates: [{ name: 'example.com/quota' }] } });
  t.deepEqual((gated['status'] as Json)['conditions'], [
    {
      type: 'PodScheduled',
      status: 'False',
      lastProbeTime: null,
      lastTransitionTime: '2026-11-23T10:00:00Z',
      reason: 'SchedulingGated',
      message: 'Scheduling is blocked due to non-empty scheduling gates',
    },
  ]);
});

test("a DaemonSet's template generation annotation increases only when its template changes", (t) => {
  const daemonSet = kindNamed('apps/v1', 'DaemonSet');
  const key = 'deprecated.daemonset.template.generation';
  const spec = { selector: { matchLabels: { app: 'x' } }, template };
  const before = created(daemonSet, { spec, metadata: { annotations: { [key]: '9' } } });
  t.like(before, { metadata: { annotations: { [key]: '1' } } });
  const same = updated(daemonSet, { spec, metadata: {} }, before);
  t.like(same, { metadata: { annotations: { [key]: '1' } } });
  const changed = { ...spec, template: { ...template, metadata: { labels: { app: 'x', b: 'c' } } } };
  t.like(updated(daemonSet, { spec: changed }, before), { metadata: { annotations: { [key]: '2' } } });
});

test("a PersistentVolume's lastPhaseTransitionTime is updated when its phase changes", (t) => {
  const volume = kindNamed('v1', 'PersistentVolume');
  const before = { status: { phase: 'Pending', lastPhaseTransitionTime: '2026-11-23T09:00:00Z' } };
  const bound = { status: { ...before.status, phase: 'Bound' } };
  t.like(updated(volume, bound, before, 'status'), { status: { lastPhaseTransitionTime: '2026-11-23T10:00:00Z' } });
  t.like(updated(volume, before, before, 'status'), before);
});

test("a claim's dataSource and dataSourceRef are kept in sync, except for a source in another namespace", (t) => {
  const claim = kindNamed('v1', 'PersistentVolumeClaim');
  const source = { kind: 'PersistentVolumeClaim', name: 'other' };
  t.like(created(claim, { spec: { dataSource: source } }), { spec: { dataSourceRef: source } });
  t.like(created(claim, { spec: { dataSourceRef: source } }), { spec: { dataSource: source } });
  const elsewhere = created(claim, { spec: { dataSourceRef: { ...source, namespace: 'b' } } }) as { spec: Json };
  t.is(elsewhere.spec['dataSource'], undefined);
});

test("a ResourceClaim's device status is dropped for devices that are no longer allocated", (t) => {
  const claim = kindNamed('resource.k8s.io/v1', 'ResourceClaim');
  const device = (name: string): Json => ({ driver: 'd.io', pool: 'n1', device: name });
  const allocation = (...names: string[]): Json => ({
    devices: { results: names.map((name) => ({ request: 'r', ...device(name) })) },
  });
  const devices = [device('g0'), device('g1')];
  const before = { status: { allocation: allocation('g0', 'g1'), devices } };
  t.deepEqual(updated(claim, { status: { devices } }, before, 'status')['status'], {});
  const less = { allocation: allocation('g1'), devices };
  t.like(updated(claim, { status: less }, before, 'status'), { status: { devices: [device('g1')] } });
  t.like(updated(claim, before, before, 'status'), before);
});
