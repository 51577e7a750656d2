/**
 * Repeats the checks of Kubernetes' conformance tests for ResourceQuotas. The tests trigger the controller's usage
 * count instead of waiting for it.
 */
import test, { type ExecutionContext } from 'ava';
import { asked, type Asked, type Json } from './asked.ts';
import { QUOTA_ROWS } from './rows-more.ts';

const SPACE = '/api/v1/namespaces/default';
const QUOTAS = `${SPACE}/resourcequotas`;

function conformance(row: keyof typeof QUOTA_ROWS, body: (t: ExecutionContext, f: Asked) => Promise<void>): void {
  test(QUOTA_ROWS[row].name, async (t) => body(t, await asked(t)));
}

async function quota(f: Asked, name: string, hard: Record<string, string>, rest: object = {}): Promise<void> {
  const body = { apiVersion: 'v1', kind: 'ResourceQuota', metadata: { name }, spec: { hard, ...rest } };
  await f.done('POST', QUOTAS, body);
  await f.run(f.registry.quotas.round());
}

async function used(f: Asked, name: string): Promise<Record<string, string>> {
  await f.run(f.registry.quotas.round());
  return ((await f.done('GET', `${QUOTAS}/${name}`))['status'] as { used: Record<string, string> }).used;
}

const pod = (name: string, requests: Record<string, string> | undefined, spec: object = {}): object => {
  const resources = requests === undefined ? {} : { resources: { requests, limits: requests } };
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name },
    spec: { containers: [{ name: 'c', image: 'i', ...resources }], ...spec },
  };
};
const template = { metadata: { labels: { a: 'b' } }, spec: { containers: [{ name: 'c', image: 'i' }] } };

for (const [row, resource, url, body] of [
  ['configMap', 'configmaps', `${SPACE}/configmaps`, { apiVersion: 'v1', kind: 'ConfigMap' }],
  ['secret', 'secrets', `${SPACE}/secrets`, { apiVersion: 'v1', kind: 'Secret' }],
  ['service', 'services', `${SPACE}/services`, { apiVersion: 'v1', kind: 'Service', spec: { ports: [{ port: 80 }] } }],
  [
    'replicaSet',
    'count/replicasets.apps',
    '/apis/apps/v1/namespaces/default/replicasets',
    { apiVersion: 'apps/v1', kind: 'ReplicaSet', spec: { selector: { matchLabels: { a: 'b' } }, template } },
  ],
  [
    'controller',
    'replicationcontrollers',
    `${SPACE}/replicationcontrollers`,
    { apiVersion: 'v1', kind: 'ReplicationController', spec: { selector: { a: 'b' }, template } },
  ],
] as const) {
  conformance(row, async (t, f) => {
    await quota(f, 'q', { [resource]: '2' });
    const before = Number((await used(f, 'q'))[resource]);
    await f.done('POST', url, { ...body, metadata: { name: 'one' } });
    t.is(Number((await used(f, 'q'))[resource]), before + 1);
    // Deleting a ReplicationController orphans its Pods by default, which would first need the garbage collector.
    await f.done('DELETE', `${url}/one`, { propagationPolicy: 'Background' });
    t.is(Number((await used(f, 'q'))[resource]), before);
  });
}

conformance('pod', async (t, f) => {
  await quota(f, 'q', { pods: '5', 'requests.cpu': '1', 'requests.memory': '500Mi' });
  await f.done('POST', `${SPACE}/pods`, pod('a', { cpu: '500m', memory: '252Mi' }));
  t.deepEqual(await used(f, 'q'), { pods: '1', 'requests.cpu': '500m', 'requests.memory': '252Mi' });
  const refused = await f.call('POST', `${SPACE}/pods`, pod('b', { cpu: '600m', memory: '100Mi' }));
  t.is(refused.status, 403, refused.text);
  const current = await f.done('GET', `${SPACE}/pods/a`);
  const wanted = structuredClone(current) as Json & { spec: { containers: { resources: object }[] } };
  wanted.spec.containers[0]!.resources = { requests: { cpu: '100m', memory: '100Mi' } };
  t.is((await f.call('PUT', `${SPACE}/pods/a`, wanted)).status, 422);
  await f.done('DELETE', `${SPACE}/pods/a`, { gracePeriodSeconds: 0 });
  t.deepEqual(await used(f, 'q'), { pods: '0', 'requests.cpu': '0', 'requests.memory': '0' });
});

conformance('calculated', async (t, f) => {
  await quota(f, 'q', { services: '10', resourcequotas: '1' });
  const { status } = (await f.done('GET', `${QUOTAS}/q`)) as unknown as {
    status: Record<string, Record<string, string>>;
  };
  t.deepEqual(status['hard'], { services: '10', resourcequotas: '1' });
  t.is(status['used']?.['resourcequotas'], '1');
});

conformance('updateDelete', async (t, f) => {
  await quota(f, 'q', { cpu: '1', memory: '500Mi' });
  const current = await f.done('GET', `${QUOTAS}/q`);
  const updated = await f.done('PUT', `${QUOTAS}/q`, { ...current, spec: { hard: { cpu: '2', memory: '1Gi' } } });
  t.deepEqual(updated['spec'], { hard: { cpu: '2', memory: '1Gi' } });
  await f.done('DELETE', `${QUOTAS}/q`);
  t.is((await f.call('GET', `${QUOTAS}/q`)).status, 404);
});

conformance('lifecycle', async (t, f) => {
  const metadata = { name: 'q', labels: { e2e: 'quota' } };
  await f.done('POST', QUOTAS, {
    apiVersion: 'v1',
    kind: 'ResourceQuota',
    metadata,
    spec: { hard: { cpu: '1', memory: '500Mi' } },
  });
  const by = 'labelSelector=e2e%3Dquota';
  t.is((await f.items(`/api/v1/resourcequotas?${by}`)).length, 1);
  const patched = await f.merge(`${QUOTAS}/q`, {
    metadata: { labels: { q: 'patched' } },
    spec: { hard: { memory: '750Mi' } },
  });
  t.like(patched, {
    metadata: { labels: { q: 'patched', e2e: 'quota' } },
    spec: { hard: { cpu: '1', memory: '750Mi' } },
  });
  await f.done('DELETE', `${QUOTAS}?${by}`);
  t.deepEqual(await f.items(`/api/v1/resourcequotas?${by}`), []);
});

conformance('status', async (t, f) => {
  await quota(f, 'q', { cpu: '500m', memory: '500Mi' });
  const current = await f.done('GET', `${QUOTAS}/q/status`);
  t.like(current['status'], { hard: { cpu: '500m', memory: '500Mi' } });
  const hard = { cpu: '1', memory: '1Gi' };
  const updated = await f.done('PUT', `${QUOTAS}/q/status`, {
    ...current,
    status: { ...(current['status'] as object), hard },
  });
  t.like(updated, { spec: { hard: { cpu: '500m', memory: '500Mi' } }, status: { hard } });
  const patched = await f.merge(`${QUOTAS}/q/status`, { spec: { hard: { cpu: '9' } }, status: { hard: { cpu: '2' } } });
  t.like(patched, { spec: { hard: { cpu: '500m' } }, status: { hard: { cpu: '2', memory: '1Gi' } } });
});

for (const [row, scopes, first, second] of [
  ['bestEffort', ['BestEffort', 'NotBestEffort'], pod('a', undefined), pod('a', { cpu: '100m', memory: '10Mi' })],
  [
    'terminating',
    ['Terminating', 'NotTerminating'],
    pod('a', { cpu: '100m', memory: '10Mi' }, { activeDeadlineSeconds: 3600 }),
    pod('a', { cpu: '100m', memory: '10Mi' }),
  ],
] as const) {
  conformance(row, async (t, f) => {
    await quota(f, 'yes', { pods: '5' }, { scopes: [scopes[0]] });
    await quota(f, 'no', { pods: '5' }, { scopes: [scopes[1]] });
    for (const [body, counts] of [
      [first, ['1', '0']],
      [second, ['0', '1']],
    ] as const) {
      await f.done('POST', `${SPACE}/pods`, body);
      t.deepEqual([(await used(f, 'yes'))['pods'], (await used(f, 'no'))['pods']], [...counts]);
      await f.done('DELETE', `${SPACE}/pods/a`, { gracePeriodSeconds: 0 });
      t.deepEqual([(await used(f, 'yes'))['pods'], (await used(f, 'no'))['pods']], ['0', '0']);
    }
  });
}

test('a ResourceQuota lowered below its usage rejects new Pods, keeps existing ones, and reports both numbers', async (t) => {
  const f = await asked(t);
  await quota(f, 'q', { pods: '3' });
  for (const name of ['a', 'b', 'c']) await f.done('POST', `${SPACE}/pods`, pod(name, undefined));
  await f.merge(`${QUOTAS}/q`, { spec: { hard: { pods: '1' } } });
  t.deepEqual(await used(f, 'q'), { pods: '3' });
  const { status, text } = await f.call('POST', `${SPACE}/pods`, pod('d', undefined));
  t.is(status, 403);
  t.regex(text, /exceeded quota: q, requested: pods=1, used: pods=3, limited: pods=1/);
  await f.merge(`${SPACE}/pods/a`, { metadata: { labels: { still: 'changes' } } });
  const { proposed } = f.replica.counts;
  for (let round = 0; round < 5; round += 1) await f.run(f.registry.quotas.round());
  t.is(f.replica.counts.proposed, proposed, 'nothing is written over and over');
  for (const name of ['a', 'b', 'c']) await f.done('DELETE', `${SPACE}/pods/${name}`, { gracePeriodSeconds: 0 });
  t.is((await f.call('POST', `${SPACE}/pods`, pod('d', undefined))).status, 201);
});

test('a Pod long past its deletion grace period stops counting against a quota, and is released only once', async (t) => {
  const f = await asked(t);
  await quota(f, 'q', { pods: '1' });
  await f.done('POST', `${SPACE}/pods`, pod('lost', undefined, { nodeName: 'gone' }));
  await f.done('DELETE', `${SPACE}/pods/lost`, { gracePeriodSeconds: 5 });
  t.is((await f.call('POST', `${SPACE}/pods`, pod('next', undefined))).status, 403);
  await f.run(new Promise<void>((resolve) => void f.clock.after(400_000, resolve)));
  t.deepEqual(await used(f, 'q'), { pods: '0' });
  await f.done('POST', `${SPACE}/pods`, pod('next', undefined));
  await f.done('DELETE', `${SPACE}/pods/lost`, { gracePeriodSeconds: 0 });
  t.deepEqual(await used(f, 'q'), { pods: '1' });
});

test('removing a Pod long past its deletion grace period frees its quota at once', async (t) => {
  const f = await asked(t);
  await quota(f, 'q', { pods: '1' });
  await f.done('POST', `${SPACE}/pods`, pod('lost', undefined, { nodeName: 'gone' }));
  await f.done('DELETE', `${SPACE}/pods/lost`, { gracePeriodSeconds: 5 });
  await f.run(new Promise<void>((resolve) => void f.clock.after(100_000, resolve)));
  await f.done('DELETE', `${SPACE}/pods/lost`, { gracePeriodSeconds: 0 });
  t.deepEqual(await used(f, 'q'), { pods: '0' });
  t.is((await f.call('POST', `${SPACE}/pods`, pod('next', undefined))).status, 201);
  const { proposed } = f.replica.counts;
  t.deepEqual(await used(f, 'q'), { pods: '1' });
  await f.run(f.registry.quotas.round());
  t.is(f.replica.counts.proposed, proposed + 1, 'counted once, then only shown');
});

test('quota scopes select by PriorityClass and VolumeAttributesClass, and storage is counted per StorageClass', async (t) => {
  const f = await asked(t);
  const scope = (scopeName: string, value: string): object => ({
    scopeSelector: { matchExpressions: [{ scopeName, operator: 'In', values: [value] }] },
  });
  await f.done('POST', '/apis/scheduling.k8s.io/v1/priorityclasses', {
    apiVersion: 'scheduling.k8s.io/v1',
    kind: 'PriorityClass',
    metadata: { name: 'high' },
    value: 10,
  });
  await quota(f, 'high', { pods: '5' }, scope('PriorityClass', 'high'));
  await quota(f, 'gold', { persistentvolumeclaims: '5' }, scope('VolumeAttributesClass', 'gold'));
  const fast = 'fast.storageclass.storage.k8s.io';
  await quota(f, 'storage', { [`${fast}/requests.storage`]: '3Gi', [`${fast}/persistentvolumeclaims`]: '5' });
  await f.done('POST', `${SPACE}/pods`, pod('a', undefined));
  await f.done('POST', `${SPACE}/pods`, pod('b', undefined, { priorityClassName: 'high' }));
  const claim = async (name: string, spec: object) =>
    await f.call('POST', `${SPACE}/persistentvolumeclaims`, {
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { name },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '2Gi' } }, ...spec },
    });
  t.is((await claim('one', { storageClassName: 'fast', volumeAttributesClassName: 'gold' })).status, 201);
  t.is((await claim('two', { storageClassName: 'slow' })).status, 201);
  t.is((await claim('three', { storageClassName: 'fast' })).status, 403);
  t.deepEqual(await used(f, 'high'), { pods: '1' });
  t.deepEqual(await used(f, 'gold'), { persistentvolumeclaims: '1' });
  t.deepEqual(await used(f, 'storage'), {
    [`${fast}/persistentvolumeclaims`]: '1',
    [`${fast}/requests.storage`]: '2Gi',
  });
});
