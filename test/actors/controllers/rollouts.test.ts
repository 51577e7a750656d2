/**
 * Tests edge cases of Deployments and ReplicaSets: rejected Pods, name collisions, changes to single fields, and the
 * number of writes.
 */
import test from 'ava';
import { findCondition, type KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import { DEPLOYMENT_REVISION_ANNOTATION } from '#src/api/well-known.ts';
import { DEPLOYMENTS, EVENTS, PODS, REPLICA_SETS } from '#src/api/resources.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const namespace = 'default';
const labels = { app: 'web' };
const withImage = (image: string) => ({ spec: { template: { spec: { containers: [{ name: 'c', image }] } } } });

async function lab() {
  const plane = await controlPlane();
  plane.controllers.start(1);
  await plane.pass(1_000);
  const { admin } = plane;
  const list = async <T extends KubeObject>(resource: typeof PODS): Promise<T[]> =>
    (await plane.run(admin.list<T>(resource, { namespace }))).items;
  const patch = async (resource: typeof PODS, name: string, body: object): Promise<void> => {
    await plane.run(admin.patch(resource, name, { type: 'merge', body }, { namespace }));
  };
  return {
    ...plane,
    list,
    patch,
    async create(replicas: number, spec: object = {}): Promise<void> {
      const template = { metadata: { labels }, spec: { containers: [{ name: 'c', image: 'one' }] } };
      const object = {
        metadata: { name: 'web', namespace },
        spec: { replicas, selector: { matchLabels: labels }, template, ...spec },
      };
      await plane.run(admin.create(DEPLOYMENTS, object as KubeObject));
      await plane.pass(5_000);
    },
    get: async () => await plane.run(admin.get<Deployment>(DEPLOYMENTS, 'web', { namespace })),
    sets: async () => await list<ReplicaSet>(REPLICA_SETS),
    /** Advances the clock by `ms` and returns the number of Raft proposals made meanwhile. */
    async proposalsIn(ms: number): Promise<number> {
      const before = plane.replica.counts.proposed;
      await plane.pass(ms);
      return plane.replica.counts.proposed - before;
    },
  };
}

test('a Deployment creates a hundred Pods in one commit, and writes nothing once it has settled', async (t) => {
  const l = await lab();
  l.kubelet.readyAfterMs = undefined;
  const before = l.replica.counts.proposed;
  await l.create(100);
  const pods = await l.list<Pod>(PODS);
  t.is(pods.length, 100);
  const revisions = pods.map(({ metadata }) => Number(metadata.resourceVersion)).toSorted((a, b) => a - b);
  t.is((revisions.at(-1) ?? 0) - (revisions[0] ?? 0), 99, 'nothing was written in between');
  const made = l.replica.counts.proposed - before;
  t.true(made < 20, `${made} proposals`);
  t.is(await l.proposalsIn(60_000), 0);
});

test('a ReplicaSet whose Pods exceed a quota retries with backoff, and writes the ReplicaFailure condition once', async (t) => {
  const l = await lab();
  const quotas = { group: '', version: 'v1', resource: 'resourcequotas' };
  const quota = { metadata: { name: 'few', namespace }, spec: { hard: { pods: '3' } } };
  await l.run(l.admin.create(quotas, quota as KubeObject));
  await l.run(l.registry.quotas.round());
  await l.create(50);
  t.is((await l.list(PODS)).length, 3);
  const events = await l.list<Event>(EVENTS);
  t.is(events.filter(({ reason }) => reason === 'SuccessfulCreate').length, 3, 'those that passed are told of');
  const [set] = await l.sets();
  t.regex(findCondition(set?.status?.conditions, 'ReplicaFailure')?.message ?? '', /exceeded quota: few/);
  const generation = set?.metadata.resourceVersion;
  await l.pass(120_000);
  // After two minutes of backoff, the controller makes one attempt per minute, and records an Event for each.
  const written = await l.proposalsIn(600_000);
  t.true(written <= 40, `${written} proposals in ten minutes`);
  t.is((await l.sets())[0]?.metadata.resourceVersion, generation, 'the status says the same');
});

test("two Deployments with the same selector do not take each other's Pods", async (t) => {
  const l = await lab();
  await l.create(2);
  const { metadata: _, status: __, ...rest } = await l.get();
  await l.run(l.admin.create(DEPLOYMENTS, { ...rest, metadata: { name: 'other', namespace } } as KubeObject));
  await l.pass(10_000);
  const pods = await l.list<Pod>(PODS);
  t.is(pods.length, 4);
  t.is(new Set(pods.map(({ metadata }) => metadata.ownerReferences?.[0]?.uid)).size, 2);
  t.is(await l.proposalsIn(60_000), 0);
});

test('a Deployment whose ReplicaSet name is taken increments collisionCount and uses another name', async (t) => {
  const l = await lab();
  await l.create(1);
  const [set] = await l.sets();
  const name = set?.metadata.name ?? '';
  await l.run(l.admin.delete(DEPLOYMENTS, 'web', { namespace }));
  await l.pass(5_000);
  const other = {
    metadata: { name, namespace, labels: { other: 'yes' } },
    spec: {
      replicas: 0,
      selector: { matchLabels: { other: 'yes' } },
      template: { metadata: { labels: { other: 'yes' } }, spec: { containers: [{ name: 'c', image: 'x' }] } },
    },
  };
  await l.run(l.admin.create(REPLICA_SETS, other as KubeObject));
  await l.create(1);
  t.is((await l.get()).status?.collisionCount, 1);
  t.like((await l.get()).status, { availableReplicas: 1 });
  t.is((await l.sets()).length, 2);
});

test('a Deployment copies minReadySeconds and annotations to its ReplicaSet without starting a rollout', async (t) => {
  const l = await lab();
  await l.create(1);
  await l.patch(DEPLOYMENTS, 'web', { metadata: { annotations: { team: 'blue' } }, spec: { minReadySeconds: 7 } });
  await l.pass(5_000);
  const [set, ...others] = await l.sets();
  t.deepEqual(others, []);
  t.is(set?.spec?.minReadySeconds, 7);
  t.like(set?.metadata.annotations, { team: 'blue', [DEPLOYMENT_REVISION_ANNOTATION]: '1' });
});

test('a Deployment releases a ReplicaSet whose labels no longer match, and creates a new one', async (t) => {
  const l = await lab();
  await l.create(1);
  const [set] = await l.sets();
  const name = set?.metadata.name ?? '';
  await l.patch(REPLICA_SETS, name, { metadata: { labels: { app: 'mine' } } });
  await l.pass(5_000);
  const sets = await l.sets();
  t.is(sets.find(({ metadata }) => metadata.name === name)?.metadata.ownerReferences, undefined);
  t.is(sets.filter(({ metadata }) => metadata.ownerReferences !== undefined).length, 1);
  t.is((await l.get()).status?.collisionCount, 1, 'its name is taken by the one that left');
});

test("a Deployment's Progressing condition tracks a rollout from start to end, and scaling does not start the deadline", async (t) => {
  const l = await lab();
  const reason = async () => findCondition((await l.get()).status?.conditions, 'Progressing')?.reason;
  await l.create(2);
  t.is(await reason(), 'NewReplicaSetAvailable');
  l.kubelet.readyAfterMs = undefined;
  await l.patch(DEPLOYMENTS, 'web', { spec: { replicas: 3, progressDeadlineSeconds: 20 } });
  await l.pass(60_000);
  t.is(await reason(), 'NewReplicaSetAvailable', 'no deadline runs for it');
  await l.patch(DEPLOYMENTS, 'web', withImage('two'));
  await l.pass(5_000);
  const condition = findCondition((await l.get()).status?.conditions, 'Progressing');
  t.like(condition, { status: 'True', reason: 'ReplicaSetUpdated' });
  await l.pass(30_000);
  t.is(await reason(), 'ProgressDeadlineExceeded');
  await l.patch(DEPLOYMENTS, 'web', { spec: { paused: true } });
  await l.pass(1_000);
  t.is(await reason(), 'ProgressDeadlineExceeded', 'a pause does not hide it');
});

test('a rollout first deletes a Pod from the node that runs Pods of both templates', async (t) => {
  const l = await lab();
  const onNode = async (name: string, image: string, node: string, owner: KubeObject | undefined): Promise<void> => {
    const { uid = '', name: ownerName = '', labels: own } = owner?.metadata ?? {};
    const reference = { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: ownerName, uid, controller: true };
    const metadata = { name, namespace, labels: own, ownerReferences: [reference] };
    const spec = { nodeName: node, containers: [{ name: 'c', image }] };
    await l.run(l.admin.create(PODS, { metadata, spec } as KubeObject));
  };
  // `maxSurge` is 0 because the Deployment would give a surge Pod to the larger ReplicaSet.
  await l.create(0, { paused: true, strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } } });
  const set = (name: string, image: string): KubeObject =>
    ({
      metadata: { name, namespace, labels: { ...labels, set: name } },
      spec: {
        replicas: name === 'old' ? 2 : 1,
        selector: { matchLabels: { ...labels, set: name } },
        template: { metadata: { labels: { ...labels, set: name } }, spec: { containers: [{ name: 'c', image }] } },
      },
    }) as KubeObject;
  l.controllers.stop();
  const old = await l.run(l.admin.create(REPLICA_SETS, set('old', 'one')));
  const fresh = await l.run(l.admin.create(REPLICA_SETS, set('fresh', 'two')));
  const { uid = '' } = (await l.get()).metadata;
  const parent = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web', uid, controller: true };
  for (const name of ['old', 'fresh']) await l.patch(REPLICA_SETS, name, { metadata: { ownerReferences: [parent] } });
  await onNode('a-alone', 'one', 'n1', old);
  await onNode('b-crowded', 'one', 'n2', old);
  await onNode('c-new', 'two', 'n2', fresh);
  await l.pass(2_000);
  await l.patch(REPLICA_SETS, 'old', { spec: { replicas: 1 } });
  await l.patch(DEPLOYMENTS, 'web', { spec: { replicas: 2 } });
  l.controllers.start(1);
  await l.pass(2_000);
  const left = (await l.list<Pod>(PODS)).map(({ metadata }) => metadata.name);
  t.true(left.includes('a-alone'), left.join());
  t.false(left.includes('b-crowded'), left.join());
});

test('controllers do not keep writing for an impossible cron date, an owner cycle or a PodDisruptionBudget without Pods', async (t) => {
  const l = await lab();
  const batch = (resource: string) => ({ group: 'batch', version: 'v1', resource });
  const template = { spec: { restartPolicy: 'Never', containers: [{ name: 'c', image: 'i' }] } };
  const spec = { schedule: '0 0 30 2 *', jobTemplate: { spec: { template } } };
  await l.run(l.admin.create(batch('cronjobs'), { metadata: { name: 'never', namespace }, spec } as KubeObject));
  const budgets = { group: 'policy', version: 'v1', resource: 'poddisruptionbudgets' };
  const budget = {
    metadata: { name: 'none', namespace },
    spec: { minAvailable: '50%', selector: { matchLabels: labels } },
  };
  await l.run(l.admin.create(budgets, budget as KubeObject));
  const maps = { group: '', version: 'v1', resource: 'configmaps' };
  const uids = new Map<string, string>();
  for (const name of ['a', 'b', 'c']) {
    const { metadata } = await l.run(l.admin.create(maps, { metadata: { name, namespace } } as KubeObject));
    uids.set(name, metadata?.uid ?? '');
  }
  for (const [name, owner] of [
    ['a', 'b'],
    ['b', 'c'],
    ['c', 'a'],
  ] as const) {
    const reference = {
      apiVersion: 'v1',
      kind: 'ConfigMap',
      name: owner,
      uid: uids.get(owner),
      blockOwnerDeletion: true,
    };
    await l.patch(maps, name, { metadata: { ownerReferences: [reference] } });
  }
  await l.pass(10_000);
  t.is(await l.proposalsIn(3_600_000), 0);
  await l.run(l.admin.delete(maps, 'a', { namespace, propagationPolicy: 'Foreground' }));
  await l.pass(30_000);
  t.is(
    (await l.list(maps)).filter(({ metadata }) => uids.has(metadata?.name ?? '')).length,
    0,
    'a circle does not block',
  );
});
