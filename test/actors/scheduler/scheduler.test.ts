/** Tests the scheduler's loop against the real registry, in virtual time. */
import test from 'ava';
import type { Client } from '#src/client/client.ts';
import { findCondition, type KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { EVENTS, NODES, PODS } from '#src/api/resources.ts';
import { createScheduler } from '#actors/scheduler/scheduler.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createMetrics, type Metrics } from '#src/base/metrics.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { schedulerLab } from '#test/support/scheduler-lab.ts';
import { runFor } from '#test/support/virtual.ts';

async function fixture(metrics?: Metrics) {
  const api = await apiFixture();
  const client = api.registry.clientFor({ user: 'system:kube-scheduler', groups: ['system:authenticated'] });
  const scheduler = createScheduler({
    client,
    clock: api.clock,
    log: api.log,
    random: createSimRandom(createPrng(3)),
    metrics,
  });
  scheduler.warm();
  const addNode = async (name: string, cpu = '4') => {
    const status = { allocatable: { cpu, memory: '8Gi', pods: '110' }, capacity: { cpu, memory: '8Gi', pods: '110' } };
    await api.run(
      api.admin.create<Node>(NODES, {
        apiVersion: 'v1',
        kind: 'Node',
        metadata: { name },
        status: { conditions: [{ type: 'Ready', status: 'True' }] },
      }),
    );
    await api.run(api.admin.patch(NODES, name, { type: 'merge', body: { status } }, { subresource: 'status' }));
  };
  const pod = (name: string, cpu = '1'): Pod => ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace: 'default' },
    spec: { containers: [{ name: 'c', image: 'i', resources: { requests: { cpu } } }] },
  });
  return {
    ...api,
    scheduler,
    addNode,
    pass: (ms: number) => runFor(api.world, ms),
    addPod: (name: string, cpu?: string) => api.run(api.admin.create(PODS, pod(name, cpu))),
    pods: async () => (await api.run(api.admin.list<Pod>(PODS, { namespace: 'default' }))).items,
    events: async () => (await api.run(api.admin.list<Event>(EVENTS, { namespace: 'default' }))).items,
  };
}

test('the scheduler binds Pods created together in one Raft proposal, spreads them over the nodes and emits an Event for each', async (t) => {
  const f = await fixture();
  await f.addNode('n1');
  await f.addNode('n2');
  for (let i = 0; i < 8; i += 1) await f.addPod(`p${i}`);
  const before = f.replica.counts.proposed;
  f.scheduler.start(1);
  await f.pass(300);
  const pods = await f.pods();
  t.is(pods.filter((pod) => pod.spec?.nodeName === 'n1').length, 4);
  t.is(pods.filter((pod) => pod.spec?.nodeName === 'n2').length, 4);
  t.is(f.replica.counts.proposed - before, 1);
  await f.pass(1_000);
  const [event] = (await f.events()).filter(({ involvedObject }) => involvedObject.name === 'p0');
  t.like(event, { reason: 'Scheduled', type: 'Normal', source: { component: 'default-scheduler' }, count: 1 });
  t.regex(event?.message ?? '', /^Successfully assigned default\/p0 to n[12]$/);
});

test('a Pod that waits for a host port is bound once the Pod that holds the port has succeeded', async (t) => {
  const f = await fixture();
  await f.addNode('n1');
  f.scheduler.start(1);
  const spec = { containers: [{ name: 'c', image: 'i', ports: [{ containerPort: 80, hostPort: 80 }] }] };
  for (const name of ['first', 'second']) {
    const metadata = { name, namespace: 'default' };
    await f.run(f.admin.create<Pod>(PODS, { apiVersion: 'v1', kind: 'Pod', metadata, spec }));
    await f.pass(300);
  }
  const nodeNames = async () => (await f.pods()).map((pod) => pod.spec?.nodeName);
  t.deepEqual(await nodeNames(), ['n1', undefined]);
  const body = { status: { phase: 'Succeeded' } };
  await f.run(f.admin.patch(PODS, 'first', { type: 'merge', body }, { namespace: 'default', subresource: 'status' }));
  await f.pass(3000);
  t.deepEqual(await nodeNames(), ['n1', 'n1']);
});

test('an exception while scheduling one Pod loses no Pod of its batch and leaks no reserved capacity', async (t) => {
  const metrics = createMetrics();
  let asked = 0;
  const f = await fixture({
    ...metrics,
    counter: (...given) => ({
      ...metrics.counter(...given),
      add() {
        asked += 1;
        if (asked === 3) throw new Error('planted');
      },
    }),
  });
  await f.addNode('n1', '4');
  for (let i = 0; i < 4; i += 1) await f.addPod(`p${i}`);
  f.scheduler.start(1);
  await f.pass(300);
  t.is((await f.pods()).filter((pod) => pod.spec?.nodeName !== undefined).length, 0);
  await f.pass(5_000);
  t.is((await f.pods()).filter((pod) => pod.spec?.nodeName === 'n1').length, 4);
});

const BAD_SELECTOR = { matchExpressions: [{ key: 'app', operator: 'Near' }] };
const term = { labelSelector: BAD_SELECTOR, topologyKey: 'kubernetes.io/hostname' };
for (const [where, spec] of Object.entries({
  affinity: { affinity: { podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [term] } } },
  'spread constraint': { topologySpreadConstraints: [{ ...term, maxSkew: 1, whenUnsatisfiable: 'DoNotSchedule' }] },
})) {
  test(`a stored Pod with an invalid selector in its ${where} reports the error, and the other Pods are still scheduled`, async (t) => {
    // The API server rejects such a Pod, so the test alters a valid Pod on its way to the scheduler.
    const spoil = <T>(object: T): T => {
      const pod = object as Pod;
      return pod.metadata.name === 'bad' ? ({ ...pod, spec: { ...pod.spec, ...spec } } as T) : object;
    };
    const lab = await schedulerLab({
      through: (client) => ({
        ...client,
        async list<T extends KubeObject>(...given: Parameters<Client['list']>) {
          const list = await client.list<T>(...given);
          return { ...list, items: list.items.map(spoil) };
        },
      }),
    });
    await lab.addNode('n1');
    for (const name of ['a', 'bad', 'c']) await lab.addPod(name);
    await lab.begin();
    t.deepEqual([await lab.nodeOf('a'), await lab.nodeOf('c')], ['n1', 'n1']);
    t.regex(
      (await lab.events('bad')).find(({ reason }) => reason === 'FailedScheduling')?.message ?? '',
      /pod affinity|"Near"/,
    );
  });
}

test('an unschedulable Pod gets the reason in a condition and an Event, and is bound when capacity becomes free', async (t) => {
  const f = await fixture();
  await f.addNode('n1', '2');
  f.scheduler.start(1);
  await f.addPod('first', '2');
  await f.pass(1_000);
  await f.addPod('second', '2');
  await f.pass(1_000);
  const second = async () => (await f.pods()).find((pod) => pod.metadata.name === 'second');
  const message =
    '0/1 nodes are available: 1 Insufficient cpu. no new claims to deallocate, preemption: 0/1 nodes are available: 1 No preemption victims found for incoming pod.';
  t.like(findCondition((await second())?.status?.conditions, 'PodScheduled'), {
    status: 'False',
    reason: 'Unschedulable',
    message,
  });
  t.true((await f.events()).some((event) => event.reason === 'FailedScheduling' && event.message === message));
  await f.run(f.admin.delete(PODS, 'first', { namespace: 'default', gracePeriodSeconds: 0 }));
  await f.pass(10_000);
  t.is((await second())?.spec?.nodeName, 'n1');
  t.true(
    (await second())?.status?.conditions?.some(({ type, status }) => type === 'PodScheduled' && status === 'True'),
  );
});

test('only the leader of the current term binds Pods, and a new leader binds the pending Pods that it finds in the store', async (t) => {
  const f = await fixture();
  await f.addPod('p');
  await f.pass(2_000);
  t.is((await f.pods())[0]?.spec?.nodeName, undefined);
  f.scheduler.start(1);
  await f.pass(2_000);
  t.like(findCondition((await f.pods())[0]?.status?.conditions, 'PodScheduled'), {
    message: 'no nodes available to schedule pods',
  });
  f.replica.setTerm(2);
  await f.addNode('n1');
  await f.pass(20_000);
  t.is((await f.pods())[0]?.spec?.nodeName, undefined, 'a binding of term 1 is refused in term 2');
  f.scheduler.start(2);
  await f.pass(2_000);
  t.is((await f.pods())[0]?.spec?.nodeName, 'n1');
});

for (const [when, happensMs] of Object.entries({ already: 0, later: 700, never: undefined }))
  test(`capacity stays reserved while the outcome of a binding is unknown: the write is applied ${when}`, async (t) => {
    let doubts = 0;
    const l = await schedulerLab({
      through: (client, clock) => ({
        ...client,
        async batch(writes, options) {
          if (doubts > 0 || writes[0]?.verb !== 'bind') return await client.batch(writes, options);
          doubts += 1;
          if (happensMs === 0) await client.batch(writes, options);
          else if (happensMs !== undefined) clock.after(happensMs, () => void client.batch(writes, options));
          throw new KontikiError('REPLICA_OUTCOME_UNKNOWN', 'planted', 'later');
        },
      }),
    });
    await l.addNode('n1');
    await l.addPod('first', { requests: { cpu: '3' } });
    await l.begin();
    t.is(doubts, 1);
    await l.addPod('second', { requests: { cpu: '3' } });
    await l.pass(20_000);
    t.deepEqual([await l.nodeOf('first'), await l.nodeOf('second')], ['n1', undefined]);
    const told = (await l.events('first')).map(({ reason, count }) => [reason, count]);
    t.deepEqual(told, [['Scheduled', 1]]);
  });

test("while the outcome of one Pod's binding is unknown, other Pods are scheduled into the remaining capacity", async (t) => {
  let isUnknown = true;
  const l = await schedulerLab({
    through: (client) => ({
      ...client,
      async batch(writes, options) {
        const isFirst = writes.some((write) => write.verb === 'bind' && write.name === 'first');
        if (isUnknown && isFirst) throw new KontikiError('REPLICA_OUTCOME_UNKNOWN', 'planted', 'later');
        return await client.batch(writes, options);
      },
    }),
  });
  const places = async () => [await l.nodeOf('first'), await l.nodeOf('small'), await l.nodeOf('large')];
  await l.addNode('n1');
  await l.addPod('first', { requests: { cpu: '2' } });
  await l.begin();
  await l.addPod('small', { requests: { cpu: '1' } });
  await l.addPod('large', { requests: { cpu: '2' } });
  await l.pass(2_000);
  t.deepEqual(await places(), [undefined, 'n1', undefined]);
  // The scheduler of the next term waits until the previous term's binding has a known outcome.
  l.replica.setTerm(2);
  l.scheduler.start(2);
  await l.pass(500);
  isUnknown = false;
  await l.pass(20_000);
  t.deepEqual(await places(), ['n1', 'n1', undefined]);
});
