/** Tests garbage collection, Namespace deletion and housekeeping against the real registry, in virtual time. */
import test from 'ava';
import { EVENT_DELETIONS_PER_SWEEP } from '#actors/controllers/event-expiry.ts';
import { deleteNamespaceContent } from '#actors/namespace/namespace-content.ts';
import { ApiError } from '#src/api/api-error.ts';
import { findCondition, type KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { ConfigMap, Namespace } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import { createControllers } from '#actors/controllers/controllers.ts';
import { CRD_CLEANUP_BATCH_OBJECTS } from '#actors/controllers/definitions.ts';
import { createInformers } from '#actors/controllers/informers.ts';
import type { Write, Client } from '#src/client/client.ts';
import { changeLoadedImages, readLoadedImages } from '#src/client/loaded-images.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import {
  API_SERVICES,
  CONFIG_MAPS,
  DEPLOYMENTS,
  EVENTS,
  NAMESPACES,
  NODES,
  PODS,
  REPLICA_SETS,
  SECRETS,
  SERVICE_ACCOUNTS,
  SERVICES,
} from '#src/api/resources.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { controlPlane, type ControlPlane } from '#test/support/control-plane.ts';
import { runFor } from '#test/support/virtual.ts';

function deployment(namespace = 'default', replicas = 2): Deployment {
  const template = { metadata: { labels: { app: 'web' } }, spec: { containers: [{ name: 'c', image: 'i' }] } };
  return {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name: 'web', namespace },
    spec: { replicas, selector: { matchLabels: { app: 'web' } }, template },
  };
}
async function running(config = {}): Promise<ControlPlane> {
  const plane = await controlPlane(config);
  plane.controllers.start(1);
  await plane.pass(500);
  return plane;
}
const count = async (plane: ControlPlane, resource: typeof PODS, namespace = 'default') =>
  (await plane.run(plane.admin.list(resource, { namespace }))).items.length;
const namespaceOf = (name: string): Namespace => ({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } });
const configMap = (name: string, owners: KubeObject[], extra: object = {}): ConfigMap => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: {
    name,
    namespace: 'default',
    ownerReferences: owners.map((owner) => ({
      apiVersion: 'v1',
      kind: 'ConfigMap',
      name: owner.metadata?.name ?? '',
      uid: owner.metadata?.uid ?? '',
      ...extra,
    })),
  },
});

test('background deletion of a Deployment deletes its ReplicaSet and then its Pods', async (t) => {
  const plane = await running();
  await plane.run(plane.admin.create(DEPLOYMENTS, deployment()));
  await plane.pass(3_000);
  t.is(await count(plane, PODS), 2);
  await plane.run(plane.admin.delete(DEPLOYMENTS, 'web', { namespace: 'default', propagationPolicy: 'Background' }));
  await plane.pass(3_000);
  t.is(await count(plane, REPLICA_SETS), 0);
  t.is(await count(plane, PODS), 0);
});

test('foreground deletion keeps a Deployment until its ReplicaSet and Pods are deleted', async (t) => {
  const plane = await running();
  await plane.run(plane.admin.create(DEPLOYMENTS, deployment()));
  await plane.pass(3_000);
  const [pod] = (await plane.run(plane.admin.list<Pod>(PODS, { namespace: 'default' }))).items;
  const hold = { metadata: { finalizers: ['example.org/hold'] } };
  await plane.run(
    plane.admin.patch(PODS, pod?.metadata.name ?? '', { type: 'merge', body: hold }, { namespace: 'default' }),
  );
  await plane.run(plane.admin.delete(DEPLOYMENTS, 'web', { namespace: 'default', propagationPolicy: 'Foreground' }));
  await plane.pass(3_000);
  t.is(await count(plane, PODS), 1);
  t.is(await count(plane, REPLICA_SETS), 1);
  t.is(await count(plane, DEPLOYMENTS), 1);
  const release = { metadata: { finalizers: [] } };
  await plane.run(
    plane.admin.patch(PODS, pod?.metadata.name ?? '', { type: 'merge', body: release }, { namespace: 'default' }),
  );
  await plane.pass(3_000);
  t.is(await count(plane, PODS), 0);
  t.is(await count(plane, DEPLOYMENTS), 0);
});

test('orphan deletion of a Deployment keeps its ReplicaSet and removes the owner reference', async (t) => {
  const plane = await running();
  await plane.run(plane.admin.create(DEPLOYMENTS, deployment()));
  await plane.pass(3_000);
  await plane.run(plane.admin.delete(DEPLOYMENTS, 'web', { namespace: 'default', propagationPolicy: 'Orphan' }));
  await plane.pass(3_000);
  t.is(await count(plane, DEPLOYMENTS), 0);
  const [set] = (await plane.run(plane.admin.list<ReplicaSet>(REPLICA_SETS, { namespace: 'default' }))).items;
  t.is((set?.metadata.ownerReferences ?? []).length, 0);
  t.is(await count(plane, PODS), 2);
});

test('orphan deletion also keeps dependents that were created at the same moment', async (t) => {
  const plane = await running();
  const owner = await plane.run(plane.admin.create(CONFIG_MAPS, configMap('owner', [])));
  const many = 400;
  const secrets = Array.from({ length: many }, (_, at) => {
    const object = { apiVersion: 'v1', kind: 'Secret', metadata: configMap(`s${at}`, [owner]).metadata };
    return { verb: 'create' as const, resource: SECRETS, namespace: 'default', object };
  });
  const options = { propagationPolicy: 'Orphan' as const };
  const deletion = { verb: 'delete' as const, resource: CONFIG_MAPS, namespace: 'default', name: 'owner', options };
  await plane.run(plane.admin.batch([...secrets, deletion]));
  await plane.pass(5_000);
  await t.throwsAsync(plane.run(plane.admin.get(CONFIG_MAPS, 'owner', { namespace: 'default' })));
  t.is(await count(plane, SECRETS), many);
});

test('the garbage collector keeps an object with one existing owner, is not blocked by cycles, and treats a wrong uid as a missing owner', async (t) => {
  const plane = await running();
  const make = (map: ConfigMap) => plane.run(plane.admin.create(CONFIG_MAPS, map));
  const one = await make(configMap('one', []));
  const two = await make(configMap('two', []));
  await make(configMap('both', [one, two]));
  await make(configMap('stranger', [{ metadata: { name: 'one', uid: 'not-the-uid-of-one' } }]));
  await plane.run(plane.admin.delete(CONFIG_MAPS, 'two', { namespace: 'default' }));
  await plane.pass(2_000);
  const both = await plane.run(plane.admin.get<ConfigMap>(CONFIG_MAPS, 'both', { namespace: 'default' }));
  t.deepEqual(
    both.metadata.ownerReferences?.map(({ name }) => name),
    ['one'],
  );
  await t.throwsAsync(plane.run(plane.admin.get(CONFIG_MAPS, 'stranger', { namespace: 'default' })), {
    message: /not found/,
  });

  const a = await make(configMap('a', []));
  const b = await make(configMap('b', [a], { blockOwnerDeletion: true }));
  const back = { metadata: configMap('a', [b], { blockOwnerDeletion: true }).metadata };
  await plane.run(plane.admin.patch(CONFIG_MAPS, 'a', { type: 'merge', body: back }, { namespace: 'default' }));
  await plane.run(plane.admin.delete(CONFIG_MAPS, 'a', { namespace: 'default', propagationPolicy: 'Foreground' }));
  await plane.pass(5_000);
  const left = (await plane.run(plane.admin.list(CONFIG_MAPS, { namespace: 'default' }))).items.map(
    ({ metadata }) => metadata?.name,
  );
  t.deepEqual(new Set(left), new Set(['both', 'one']));
});

test('the garbage collector deletes a dependent whose owner is in another namespace, and emits an Event with the reason', async (t) => {
  const plane = await running();
  await plane.run(plane.admin.create(NAMESPACES, namespaceOf('shop')));
  const owner = await plane.run(plane.admin.create(CONFIG_MAPS, configMap('owner', [])));
  const stray = configMap('stray', [owner]);
  stray.metadata.namespace = 'shop';
  await plane.run(plane.admin.create(CONFIG_MAPS, stray));
  const member = {
    ...namespaceOf('member'),
    metadata: { name: 'member', ownerReferences: stray.metadata.ownerReferences },
  };
  await plane.run(plane.admin.create(NAMESPACES, member as Namespace));
  await plane.pass(5_000);
  await t.throwsAsync(plane.run(plane.admin.get(CONFIG_MAPS, 'stray', { namespace: 'shop' })), {
    message: /not found/,
  });
  const { items } = await plane.run(plane.admin.list<Event>(EVENTS, {}));
  const notes = items.filter(({ reason }) => reason === 'OwnerRefInvalidNamespace');
  const uid = owner.metadata?.uid ?? '';
  const said = (namespace: string) =>
    `ownerRef [v1/ConfigMap, namespace: ${namespace}, name: owner, uid: ${uid}] does not exist in namespace "${namespace}"`;
  t.true(notes.some(({ message, involvedObject }) => involvedObject.name === 'stray' && message === said('shop')));
  t.true(notes.some(({ message, involvedObject }) => involvedObject.name === 'member' && message === said('')));
  const left = await plane.run(plane.admin.get<Namespace>(NAMESPACES, 'member'));
  t.is(left.status?.phase, 'Active', 'an object of the cluster with such an owner is left alone');
  await plane.run(plane.admin.get(CONFIG_MAPS, 'owner', { namespace: 'default' }));
});

test('the garbage collector deletes a dependent whose owner reference has the right uid but a wrong name or kind', async (t) => {
  const plane = await running();
  const owner = await plane.run(plane.admin.create(CONFIG_MAPS, configMap('owner', [])));
  const renamed = { metadata: { name: 'another', uid: owner.metadata?.uid ?? '' } };
  await plane.run(plane.admin.create(CONFIG_MAPS, configMap('by-name', [renamed])));
  await plane.run(plane.admin.create(CONFIG_MAPS, configMap('by-kind', [owner], { kind: 'Secret' })));
  await plane.run(plane.admin.create(CONFIG_MAPS, configMap('unserved', [owner], { kind: 'Gadget' })));
  await plane.pass(5_000);
  const left = (await plane.run(plane.admin.list(CONFIG_MAPS, { namespace: 'default' }))).items;
  // The ConfigMap whose owner is of an unserved kind remains, because the collector cannot check whether that owner
  // exists.
  t.deepEqual(
    left.map(({ metadata }) => metadata?.name),
    ['owner', 'unserved'],
  );
});

test('informers cache only the metadata of kinds that only the garbage collector reads', async (t) => {
  const plane = await controlPlane();
  const informers = createInformers({ ...plane, client: plane.admin, random: createSimRandom(createPrng(5)) });
  informers.start();
  const owner = await plane.run(plane.admin.create(CONFIG_MAPS, configMap('owner', [])));
  const data = { password: 'aHVudGVyMg==' };
  const { metadata } = configMap('held', [owner]);
  await plane.run(plane.admin.create(SECRETS, { apiVersion: 'v1', kind: 'Secret', metadata, data } as KubeObject));
  await plane.pass(1_000);
  const [held] = informers.metadata(SECRETS)?.list() ?? [];
  t.like(held, { metadata: { name: 'held', ownerReferences: { length: 1 } } });
  t.false('data' in (held ?? {}));
  informers.stop();
});

test('a deleted Namespace is emptied and removed, and its conditions name the content that delays this', async (t) => {
  const plane = await running();
  await plane.run(plane.admin.create(NAMESPACES, namespaceOf('shop')));
  await plane.run(plane.admin.create(DEPLOYMENTS, deployment('shop', 3)));
  await plane.run(
    plane.admin.create(SERVICES, {
      apiVersion: 'v1',
      kind: 'Service',
      metadata: { name: 'web', namespace: 'shop' },
      spec: { selector: { app: 'web' }, ports: [{ port: 80 }] },
    } as KubeObject),
  );
  await plane.run(
    plane.admin.create(CONFIG_MAPS, {
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name: 'held', namespace: 'shop', finalizers: ['example.org/hold'] },
    } as ConfigMap),
  );
  await plane.pass(3_000);
  t.is(await count(plane, PODS, 'shop'), 3);
  await plane.run(plane.admin.delete(NAMESPACES, 'shop'));
  await plane.pass(15_000);
  t.is(await count(plane, PODS, 'shop'), 0);
  const shop = await plane.run(plane.admin.get<Namespace>(NAMESPACES, 'shop'));
  t.is(shop.status?.phase, 'Terminating');
  t.like(findCondition(shop.status?.conditions, 'NamespaceContentRemaining'), {
    status: 'True',
    reason: 'SomeResourcesRemain',
    message: 'Some resources are remaining: configmaps. has 1 resource instances',
  });
  t.like(findCondition(shop.status?.conditions, 'NamespaceFinalizersRemaining'), {
    message: 'Some content in the namespace has finalizers remaining: example.org/hold in 1 resource instances',
  });
  t.like(
    plane.controllers.listActors().find(({ kind }) => kind === 'Namespace'),
    { name: 'shop', waitsFor: 'its content to be deleted: 1 configmaps' },
  );
  await plane.run(
    plane.admin.patch(
      CONFIG_MAPS,
      'held',
      { type: 'merge', body: { metadata: { finalizers: [] } } },
      { namespace: 'shop' },
    ),
  );
  await plane.pass(10_000);
  await t.throwsAsync(plane.run(plane.admin.get(NAMESPACES, 'shop')), { message: /not found/ });
});

test('a deleted Namespace keeps its NetworkPolicies until its last Pod is removed, and no new Pods are created in it', async (t) => {
  const plane = await running();
  await plane.run(plane.admin.create(NAMESPACES, namespaceOf('shop')));
  const web = deployment('shop', 3);
  Object.assign(web.spec?.template.spec ?? {}, { nodeName: 'n1' });
  await plane.run(plane.admin.create(DEPLOYMENTS, web));
  const policies = { group: 'networking.k8s.io', version: 'v1', resource: 'networkpolicies' };
  const closed = { metadata: { name: 'closed', namespace: 'shop' }, spec: { podSelector: {} } };
  await plane.run(plane.admin.create(policies, closed as KubeObject));
  await plane.pass(3_000);
  // The Pods take a long time to terminate.
  plane.kubelet.readyAfterMs = 20_000;
  const before = plane.replica.counts.proposed;
  await plane.run(plane.admin.delete(NAMESPACES, 'shop'));
  await plane.pass(15_000);
  t.deepEqual([await count(plane, PODS, 'shop'), await count(plane, policies, 'shop')], [3, 1]);
  const proposed = plane.replica.counts.proposed - before;
  t.true(proposed < 20, `${proposed} proposals`);
  t.is(
    plane.controllers.listActors().find(({ kind }) => kind === 'Namespace')?.waitsFor,
    'its content to be deleted: 3 pods',
  );
  const [set] = (await plane.run(plane.admin.list<ReplicaSet>(REPLICA_SETS, { namespace: 'shop' }))).items;
  t.is(set?.status?.conditions, undefined, 'it did not try to make others');
  await plane.pass(7_000);
  await t.throwsAsync(plane.run(plane.admin.get(NAMESPACES, 'shop')), { message: /not found/ });
});

test('a deleted empty Namespace is removed within a second', async (t) => {
  const plane = await running();
  await plane.run(plane.admin.create(NAMESPACES, namespaceOf('empty')));
  await plane.pass(1_000);
  await plane.run(plane.admin.delete(NAMESPACES, 'empty'));
  await plane.pass(1_000);
  await t.throwsAsync(plane.run(plane.admin.get(NAMESPACES, 'empty')), { message: /not found/ });
});

test('deleting a Namespace removes the images loaded for it, and keeps those of the cluster and of other namespaces', async (t) => {
  const plane = await running();
  await plane.run(plane.admin.create(NAMESPACES, namespaceOf('shop')));
  const image = { name: 'docker.io/library/app:1', digest: 'sha256:1', imageId: 'sha256:1', loadedAt: 'now' };
  const kept = [image, { ...image, namespace: 'default' }];
  await plane.run(changeLoadedImages(plane.admin, () => [...kept, { ...image, namespace: 'shop' }]));
  await plane.run(plane.admin.delete(NAMESPACES, 'shop'));
  await plane.pass(1_000);
  await t.throwsAsync(plane.run(plane.admin.get(NAMESPACES, 'shop')), { message: /not found/ });
  t.deepEqual(await plane.run(readLoadedImages(plane.admin)), kept);
});

/** A fake aggregated API server. Only its `gauges` resource supports deletecollection. */
function otherServer() {
  const other = { isUp: false, held: ['gauges/shop/a', 'gauges/shop/b', 'gauges/default/a', 'dials/shop/a'] };
  const verbs = ['get', 'list', 'delete'];
  const resources = [
    { name: 'gauges', namespaced: true, verbs },
    { name: 'gauges/status', namespaced: true, verbs },
    { name: 'dials', namespaced: true, verbs },
    { name: 'makers', namespaced: false, verbs },
    { name: 'readings', namespaced: true, verbs: ['list'] },
  ];
  const answer = (method: string, path: string): { status: number; body: unknown } => {
    const [, namespace = '', resource = '', name = ''] = /^\/namespaces\/(\w+)\/(\w+)(?:\/(\w+))?/.exec(path) ?? [];
    const prefix = `${resource}/${namespace}/${name}`;
    const chosen = other.held.filter((one) => one.startsWith(prefix));
    if (method === 'DELETE' && name === '' && resource !== 'gauges') return { status: 405, body: {} };
    if (method === 'DELETE') other.held = other.held.filter((one) => !chosen.includes(one));
    return { status: 200, body: { items: chosen.map((one) => ({ metadata: { name: one.split('/')[2] } })) } };
  };
  return {
    other,
    readApi: async () => (other.isUp ? { resources } : Promise.reject(new Error('down'))),
    askApi: async ({ method, path }: { method: string; path: string }) => Promise.resolve(answer(method, path)),
  };
}

test('deleting a Namespace also deletes its objects in an aggregated API server, and reports a discovery failure while that is down', async (t) => {
  const { other, ...calls } = otherServer();
  const plane = await controlPlane({}, calls);
  plane.controllers.start(1);
  const service = { name: 'metrics', namespace: 'default' };
  const outside = { type: 'ExternalName', externalName: 'metrics.example.com' };
  await plane.run(plane.admin.create(SERVICES, { metadata: service, spec: outside } as KubeObject));
  const group = { group: 'example.com', version: 'v1', groupPriorityMinimum: 100, versionPriority: 100 };
  const named = { metadata: { name: 'v1.example.com' }, spec: { ...group, service, insecureSkipTLSVerify: true } };
  await plane.run(plane.admin.create(API_SERVICES, named as KubeObject));
  await plane.run(plane.admin.create(NAMESPACES, namespaceOf('shop')));
  await plane.pass(1_000);
  await plane.run(plane.admin.delete(NAMESPACES, 'shop'));
  await plane.pass(2_000);
  const shop = await plane.run(plane.admin.get<Namespace>(NAMESPACES, 'shop'));
  t.like(findCondition(shop.status?.conditions, 'NamespaceDeletionDiscoveryFailure'), {
    status: 'True',
    message:
      'Discovery failed for some groups, 1 failing: unable to retrieve the complete list of server APIs: example.com/v1: stale GroupVersion discovery: example.com/v1',
  });
  t.is(
    plane.controllers.listActors().find(({ kind }) => kind === 'Namespace')?.waitsFor,
    'its content to be deleted: what the API server of example.com/v1 has, which does not answer',
  );
  other.isUp = true;
  await plane.pass(10_000);
  t.deepEqual(other.held, ['gauges/default/a']);
  await t.throwsAsync(plane.run(plane.admin.get(NAMESPACES, 'shop')), { message: /not found/ });
});

test('the default ServiceAccount and the root CA ConfigMap of a Namespace are restored after they are deleted or changed', async (t) => {
  const plane = await running({ rootCa: 'PEM' });
  await plane.run(plane.admin.create(NAMESPACES, namespaceOf('shop')));
  await plane.pass(1_000);
  await plane.run(plane.admin.delete(SERVICE_ACCOUNTS, 'default', { namespace: 'shop' }));
  await plane.run(
    plane.admin.patch(
      CONFIG_MAPS,
      'kube-root-ca.crt',
      { type: 'merge', body: { data: { 'ca.crt': 'forged' } } },
      { namespace: 'shop' },
    ),
  );
  await plane.pass(1_000);
  for (const namespace of ['shop', 'default', 'kube-system']) {
    t.is(
      (await plane.run(plane.admin.get<ConfigMap>(CONFIG_MAPS, 'kube-root-ca.crt', { namespace }))).data?.['ca.crt'],
      'PEM',
    );
    await t.notThrowsAsync(plane.run(plane.admin.get(SERVICE_ACCOUNTS, 'default', { namespace })));
  }
  plane.controllers.configure({ rootCa: 'NEWER' });
  await plane.pass(1_000);
  t.is(
    (await plane.run(plane.admin.get<ConfigMap>(CONFIG_MAPS, 'kube-root-ca.crt', { namespace: 'shop' }))).data?.[
      'ca.crt'
    ],
    'NEWER',
  );
});

test('Events are deleted after an hour', async (t) => {
  const plane = await running({ sweepMs: 60_000 });
  await plane.run(plane.admin.create(DEPLOYMENTS, deployment()));
  await plane.pass(3_000);
  const events = async () => (await plane.run(plane.admin.list<Event>(EVENTS, { namespace: 'default' }))).items.length;
  // This Event comes from a machine whose clock is wrong.
  await plane.run(plane.admin.create(EVENTS, event('next-year', plane.clock.wallMs() + 365 * 86_400_000)));
  t.true((await events()) > 0);
  await plane.pass(3_500_000);
  t.true((await events()) > 0);
  await plane.pass(200_000);
  t.is(await events(), 0);
});

function event(name: string, lastMs: number): Event {
  return {
    apiVersion: 'v1',
    kind: 'Event',
    metadata: { name, namespace: 'default' },
    involvedObject: { kind: 'Pod', namespace: 'default', name: 'p' },
    lastTimestamp: new Date(lastMs).toISOString(),
  };
}

const eventNames = async (plane: ControlPlane): Promise<string[]> =>
  (await plane.run(plane.admin.list<Event>(EVENTS, { namespace: 'default' }))).items.map(
    ({ metadata }) => metadata.name ?? '',
  );

test("the Event sweep deletes an expired Event that is listed after more than one sweep's worth of recent Events", async (t) => {
  const plane = await running({ sweepMs: 60_000 });
  // No Event expires until the controller has observed the clock for the whole Event TTL.
  await plane.pass(3_600_000 - 30_000);
  const nowMs = plane.clock.wallMs();
  for (let at = 0; at < EVENT_DELETIONS_PER_SWEEP + 100; at += 100) {
    const lot = Array.from({ length: 100 }, (_, i) => plane.admin.create(EVENTS, event(`a-${at + i}`, nowMs)));
    await plane.run(Promise.all(lot));
  }
  await plane.run(plane.admin.create(EVENTS, event('z-old', nowMs - 7_200_000)));
  await plane.pass(61_000);
  const left = await eventNames(plane);
  t.is(left.length, EVENT_DELETIONS_PER_SWEEP + 100);
  t.false(left.includes('z-old'));
});

test('the oldest Events are deleted before their TTL when there are more than eventsMax', async (t) => {
  const plane = await running({ sweepMs: 60_000, eventsMax: 3 });
  const nowMs = plane.clock.wallMs();
  for (const [name, ageMs] of [
    ['a', 1_000],
    ['b', 5_000],
    ['c', 2_000],
    ['d', 4_000],
    ['e', 3_000],
  ] as const)
    await plane.run(plane.admin.create(EVENTS, event(name, nowMs - ageMs)));
  await plane.pass(61_000);
  t.deepEqual(await eventNames(plane), ['a', 'c', 'e']);
});

test('an Event sweep reads only the Events that are due, and keeps an Event that was repeated', async (t) => {
  const f = await apiFixture();
  const client = f.registry.clientFor({ user: 'system:kube-controller-manager', groups: ['system:authenticated'] });
  let read = 0;
  const controllers = createControllers({
    ...f,
    random: createSimRandom(createPrng(7)),
    config: { sweepMs: 60_000 },
    client: {
      ...client,
      async list<T extends KubeObject>(...asked: Parameters<Client['list']>) {
        const list = await client.list<T>(...asked);
        if (asked[0].resource === 'events') read += list.items.length;
        return list;
      },
    },
  });
  controllers.warm();
  await runFor(f.world, 3_600_000);
  const nowMs = f.clock.wallMs();
  // One Event expires in each sweep.
  const many = Array.from({ length: 60 }, (_, at) => f.admin.create(EVENTS, event(`e${at}`, nowMs - at * 60_000)));
  await f.run(Promise.all(many));
  controllers.start(1);
  await runFor(f.world, 61_000);
  const body = { lastTimestamp: new Date(nowMs).toISOString(), count: 2 };
  await f.run(f.admin.patch(EVENTS, 'e55', { type: 'merge', body }, { namespace: 'default' }));
  await runFor(f.world, 9 * 60_000);
  const left = (await f.run(f.admin.list<Event>(EVENTS, { namespace: 'default' }))).items;
  t.deepEqual([left.length, left.some(({ metadata }) => metadata.name === 'e55')], [51, true]);
  t.true(read < 80, `${read} Events were read`);
  await runFor(f.world, 70 * 60_000);
  t.is((await f.run(f.admin.list<Event>(EVENTS, { namespace: 'default' }))).items.length, 0);
  controllers.close();
});

test('the garbage collector retries the deletion of a dependent that changed concurrently, whatever the change was', async (t) => {
  const f = await apiFixture();
  const client = f.registry.clientFor({ user: 'system:kube-controller-manager', groups: ['system:authenticated'] });
  const place = { namespace: 'default' };
  let changes = 0;
  const controllers = createControllers({
    ...f,
    random: createSimRandom(createPrng(7)),
    client: {
      ...client,
      // Changes the dependent just before the write, like the status update of a starting Pod, so that the collector's
      // revision is stale.
      async batch(writes, options) {
        const body = { data: { changed: 'yes' } };
        if (writes.some((write) => write.verb === 'delete' && write.name === 'dependent') && changes++ === 0)
          await f.admin.patch(CONFIG_MAPS, 'dependent', { type: 'merge', body }, place);
        return await client.batch(writes, options);
      },
    },
  });
  controllers.warm();
  controllers.start(1);
  await runFor(f.world, 1_000);
  const owner = await f.run(f.admin.create(CONFIG_MAPS, configMap('owner', [])));
  await f.run(f.admin.create(CONFIG_MAPS, configMap('dependent', [owner])));
  await f.run(f.admin.delete(CONFIG_MAPS, 'owner', place));
  await runFor(f.world, 5_000);
  const left = (await f.run(f.admin.list(CONFIG_MAPS, place))).items.map(({ metadata }) => metadata?.name);
  t.deepEqual([changes, left.includes('dependent')], [2, false]);
  controllers.close();
});

test('Namespace deletion, cascading deletion and orphaning each process hundreds of objects in a few Raft proposals', async (t) => {
  const plane = await running();
  const many = CRD_CLEANUP_BATCH_OBJECTS + 100;
  const make = async (namespace: string, owners: KubeObject[]) => {
    const writes = Array.from({ length: many }, (_, at) => {
      const made = configMap(`m${at}`, owners);
      return {
        verb: 'create' as const,
        resource: CONFIG_MAPS,
        namespace,
        object: { ...made, metadata: { ...made.metadata, namespace } },
      };
    });
    await plane.run(plane.admin.batch(writes));
    await plane.pass(1_000);
  };
  const proposalsOf = async (act: () => Promise<unknown>) => {
    const before = plane.replica.counts.proposed;
    await plane.run(act());
    await plane.pass(1_000);
    return plane.replica.counts.proposed - before;
  };
  await plane.run(plane.admin.create(NAMESPACES, namespaceOf('full')));
  await make('full', []);
  const emptied = await proposalsOf(() => plane.admin.delete(NAMESPACES, 'full'));
  await t.throwsAsync(plane.run(plane.admin.get(NAMESPACES, 'full')), { message: /not found/ });
  for (const propagationPolicy of ['Orphan', 'Background'] as const) {
    const owner = await plane.run(plane.admin.create(CONFIG_MAPS, configMap('owner', [])));
    await make('default', [owner]);
    const proposals = await proposalsOf(() =>
      plane.admin.delete(CONFIG_MAPS, 'owner', { namespace: 'default', propagationPolicy }),
    );
    const left = (await plane.run(plane.admin.list(CONFIG_MAPS, { namespace: 'default' }))).items;
    t.is(
      left.filter(({ metadata }) => metadata?.ownerReferences === undefined).length >= many,
      propagationPolicy === 'Orphan',
    );
    t.is(left.length >= many, propagationPolicy === 'Orphan');
    t.true(proposals < 20, `${proposals} proposals for ${many} dependents of policy ${propagationPolicy}`);
    const rest = left.map(({ metadata }) => metadata?.name ?? '').filter((name) => name.startsWith('m'));
    const away = rest.map((name) => ({ verb: 'delete' as const, resource: CONFIG_MAPS, namespace: 'default', name }));
    await plane.run(plane.admin.batch(away));
  }
  t.true(emptied < 20, `${emptied} proposals for a namespace with ${many} objects`);
});

test('Namespace deletion still deletes the other kinds when one kind cannot be listed', async (t) => {
  const f = await apiFixture();
  const pod = { metadata: { name: 'a' }, spec: { containers: [{ name: 'c', image: 'i' }] } } as Pod;
  await f.run(f.admin.create(PODS, pod, { namespace: 'default' }));
  const client: Client = {
    ...f.admin,
    list: async (resource, options) => {
      if (resource.resource === 'configmaps') throw new ApiError(500, 'InternalError', 'conversion failed');
      return (await f.admin.list(resource, options)) as never;
    },
  };
  const write = (writes: readonly Write[]) => client.batch([...writes]);
  const swept = await f.run(deleteNamespaceContent({ client, namespace: 'default', write }));
  t.deepEqual(swept.failures, ['conversion failed']);
  t.deepEqual(swept.remaining, {});
  t.is((await f.run(f.admin.list(PODS, { namespace: 'default' }))).items.length, 0);
});

for (const [isHeard, lifeMs] of [
  [false, 0],
  [true, 40_000],
] as const)
  test(`the Pods of a deleted Node that ${isHeard ? 'is reachable but does not register again' : 'is unreachable'} are deleted after ${lifeMs} ms`, async (t) => {
    const plane = await running({ isHeard: () => isHeard });
    const node = { apiVersion: 'v1', kind: 'Node', metadata: { name: 'gone' } };
    await plane.run(plane.admin.create(NODES, node));
    const spec = { nodeName: 'gone', containers: [{ name: 'c', image: 'i' }] };
    const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'p', namespace: 'default' }, spec };
    await plane.run(plane.admin.create(PODS, pod));
    await plane.pass(1000);
    await plane.run(plane.admin.delete(NODES, 'gone'));
    if (lifeMs > 0) {
      await plane.pass(lifeMs - 1000);
      t.is(await count(plane, PODS), 1);
    }
    await plane.pass(2000);
    t.is(await count(plane, PODS), 0);
  });

test('informers cache the data of no ConfigMap but those with the root CA', async (t) => {
  const plane = await controlPlane();
  const informers = createInformers({ ...plane, client: plane.admin, random: createSimRandom(createPrng(5)) });
  informers.start();
  const names = ['dashboards', 'kube-root-ca.crt'];
  for (const name of names)
    await plane.run(plane.admin.create(CONFIG_MAPS, { ...configMap(name, []), data: { a: 'b' } }));
  await plane.pass(1000);
  t.deepEqual(
    names.map((name) => 'data' in informers.metadata(CONFIG_MAPS)!.get('default', name)!),
    [false, true],
  );
});
