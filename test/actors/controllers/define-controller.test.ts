/** Tests `defineController` with a sample controller that writes each PriorityClass's value into a ConfigMap. */
import test from 'ava';
import { wakeActorWithSameKey, wakeOwnerOf } from '#actors/controllers/wakes.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ReplicaSet } from '#src/api/objects/workloads.ts';
import { type ControllerDefinition, defineController } from '#actors/controllers/define-controller.ts';
import { CONFIG_MAPS, PODS, REPLICA_SETS } from '#src/api/resources.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const CLASSES = { group: 'scheduling.k8s.io', version: 'v1', resource: 'priorityclasses' };
type PriorityClass = KubeObject & { value?: number };
type Tell = { kind: 'tell'; value: string; exists: boolean };
type TellPlan = { state: 'telling' | 'settled'; intents: Tell[] };

const trial: ControllerDefinition<PriorityClass, { value: string; told: string | undefined }, TellPlan, Tell> = {
  kind: 'PriorityClass',
  apiVersion: 'scheduling.k8s.io/v1',
  resource: CLASSES,
  component: 'trial',
  wakes: [wakeActorWithSameKey(CONFIG_MAPS, ({ metadata }) => metadata?.name)],
  observe: ({ value, metadata }, { configMaps }) => ({
    value: String(value),
    told: configMaps.get('default', metadata?.name ?? '')?.data?.['value'],
  }),
  plan({ value, told }) {
    if (told === value) return { state: 'settled', intents: [] };
    return { state: 'telling', intents: [{ kind: 'tell', value, exists: told !== undefined }] };
  },
  life: { telling: { waitsFor: 'its ConfigMap' }, settled: { isSettled: true } },
  perform: {
    async tell({ value, exists }, { object, write }) {
      const metadata = { name: object.metadata?.name ?? '', namespace: 'default' };
      const map: ConfigMap = { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { value } };
      await write([{ verb: exists ? 'update' : 'create', resource: CONFIG_MAPS, namespace: 'default', object: map }]);
    },
  },
};
const classOf = (name: string, value: number): PriorityClass => ({
  apiVersion: 'scheduling.k8s.io/v1',
  kind: 'PriorityClass',
  metadata: { name },
  value,
});

test('a controller made with defineController reconciles when its objects or their dependents change, and batches writes into few Raft proposals', async (t) => {
  const plane = await controlPlane({}, { more: [defineController(trial)] });
  const { admin, replica, controllers } = plane;
  const told = async (name: string) =>
    (await plane.run(admin.get<ConfigMap>(CONFIG_MAPS, name, { namespace: 'default' }))).data?.['value'];
  const writes = Array.from({ length: 200 }, (_, at) => {
    return { verb: 'create' as const, resource: CLASSES, object: classOf(`c${at}`, at) };
  });
  await plane.run(admin.batch(writes));
  const before = replica.counts.proposed;
  controllers.start(1);
  await plane.pass(1_000);
  t.true(replica.counts.proposed - before < 50, `${replica.counts.proposed - before} proposals`);
  t.is(await told('c199'), '199');
  t.deepEqual(controllers.listActors(), []);
  await plane.run(admin.delete(CONFIG_MAPS, 'c7', { namespace: 'default' }));
  await plane.pass(1_000);
  t.is(await told('c7'), '7');
});

test('a controller made with defineController retries a rejected write after a backoff, and `kontiki actors` shows the reason', async (t) => {
  const plane = await controlPlane({}, { more: [defineController(trial)] });
  plane.controllers.start(1);
  await plane.pass(500);
  const quota = {
    apiVersion: 'v1',
    kind: 'ResourceQuota',
    metadata: { name: 'q' },
    spec: { hard: { configmaps: '0' } },
  };
  const quotas = { group: '', version: 'v1', resource: 'resourcequotas' };
  await plane.run(plane.admin.create(quotas, quota, { namespace: 'default' }));
  await plane.run(plane.admin.create(CLASSES, classOf('high', 5)));
  await plane.pass(1_000);
  const [actor] = plane.controllers.listActors();
  t.like(actor, { kind: 'PriorityClass', name: 'high', state: 'backingOff' });
  t.regex(actor?.waitsFor ?? '', /^retry after: .* is forbidden: .*quota/);
  await plane.run(plane.admin.delete(quotas, 'q', { namespace: 'default' }));
  await plane.pass(60_000);
  t.deepEqual(plane.controllers.listActors(), []);
});

test('a Pod without an owner triggers a reconcile only of the objects that select it, not of the whole namespace', async (t) => {
  const looks: string[] = [];
  const watcher: ControllerDefinition<ReplicaSet, string, { state: string; intents: never[] }, never> = {
    kind: 'ReplicaSet',
    apiVersion: 'apps/v1',
    resource: REPLICA_SETS,
    component: 'trial',
    wakes: [wakeOwnerOf(PODS)],
    observe({ metadata }) {
      looks.push(metadata.name ?? '');
      return '';
    },
    plan: () => ({ state: 'settled', intents: [] }),
    life: { settled: { isSettled: true } },
    perform: {},
  };
  const plane = await controlPlane({}, { more: [defineController(watcher)] });
  plane.controllers.start(1);
  await plane.pass(500);
  const spec = { containers: [{ name: 'c', image: 'i' }] };
  for (const app of ['a', 'b', 'c']) {
    const labels = { app };
    const template = { metadata: { labels }, spec };
    const set = { metadata: { name: app }, spec: { replicas: 1, selector: { matchLabels: labels }, template } };
    await plane.run(plane.admin.create(REPLICA_SETS, set as ReplicaSet, { namespace: 'default' }));
  }
  await plane.pass(60_000);
  looks.length = 0;
  const pod = { metadata: { name: 'bare', labels: { app: 'b' } }, spec } as Pod;
  await plane.run(plane.admin.create(PODS, pod, { namespace: 'default' }));
  await plane.pass(1_000);
  t.deepEqual([...new Set(looks)], ['b']);
});

test('a controller that reads a kind cached only as metadata fails at startup', async (t) => {
  const careless: typeof trial = {
    ...trial,
    wakes: [wakeActorWithSameKey({ group: '', version: 'v1', resource: 'limitranges' })],
  };
  await t.throwsAsync(controlPlane({}, { more: [defineController(careless)] }), {
    message: /of limitranges only metadata/,
  });
});
