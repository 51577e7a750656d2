/**
 * Tests of graceful node shutdown (KEP-2000), which stops Pods in order of priority, on the simulated engine in virtual
 * time.
 */
import test from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import { pause } from '#src/base/loop.ts';
import type { Client } from '#src/client/client.ts';
import { POD_SHUTDOWN_TOTAL_MS_MAX } from '#src/kubelet/shutdown.ts';
import { app, type Bench, bench, condition, PODS } from './bench.ts';
import { csiLab } from './csi-lab.ts';

async function giveController(b: Bench, name: string): Promise<void> {
  const owner = { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'r', uid: 'r', controller: true };
  const body = { metadata: { ownerReferences: [owner] } };
  await b.run(b.admin.patch(PODS, name, { type: 'merge', body }, { namespace: 'default' }));
}

/** Restarts the kubelet with an API whose writes take `delay.ms` longer. */
async function slowDown(b: Bench, delay: { ms: number }): Promise<void> {
  const client = b.registry.clientFor({ user: 'system:node:n1', groups: ['system:nodes', 'system:authenticated'] });
  const slow: Client = {
    ...client,
    update: (...args) => pause(b.clock, delay.ms).then(() => client.update(...args)),
    batch: (...args) => pause(b.clock, delay.ms).then(() => client.batch(...args)),
  };
  b.crash();
  b.boot(slow);
  await b.pass(2000);
}

test('node shutdown stops ordinary Pods first and critical Pods after them, and starts no new Pods', async (t) => {
  const b = await bench(t, (host) => {
    host.programs.set('slow', { termMs: 5000 });
    host.programs.set('stubborn', { termMs: 'never' });
  });
  await b.create({ containers: [app({ name: 'critical' })], priorityClassName: 'system-node-critical' }, 'critical');
  await b.create({ containers: [app({ name: 'slow', image: 'slow' })] }, 'slow');
  await b.create({ containers: [app({ name: 'stubborn', image: 'stubborn' })], terminationGracePeriodSeconds: 8 }, 's');
  await b.create({ containers: [app({ name: 'alone' })] }, 'alone');
  for (const name of ['critical', 'slow', 's']) await giveController(b, name);
  await b.pass(3000);
  let over = false;
  void b.kubelet.endPods().then(() => (over = true));
  await b.pass(4000);
  t.deepEqual(b.host.signals.toSorted(), ['SIGTERM alone', 'SIGTERM slow', 'SIGTERM stubborn']);
  const node = await b.run(b.admin.get<Node>({ group: '', version: 'v1', resource: 'nodes' }, 'n1'));
  t.like(
    node.status?.conditions?.find(({ type }) => type === 'Ready'),
    { status: 'False', message: 'node is shutting down' },
  );
  await b.create({ containers: [app()] }, 'late');
  await b.pass(8000);
  t.deepEqual(b.host.signals.slice(3), ['SIGKILL stubborn', 'SIGTERM critical']);
  t.true(over);
  t.is(b.running().length, 0);
  t.is((await b.pod('alone')).status?.phase, 'Running', 'nobody would replace it');
  const slow = await b.pod('slow');
  t.like(slow.status, { phase: 'Failed', reason: 'Terminated' });
  t.is(condition(slow, 'DisruptionTarget'), 'True');
});

test('node shutdown reports Pods as not ready before sending the stop signal, including Pods without a controller', async (t) => {
  const b = await bench(t);
  const delay = { ms: 0 };
  await slowDown(b, delay);
  for (const name of ['p', 'alone']) await b.create({ containers: [app()] }, name);
  await giveController(b, 'p');
  await b.pass(3000);
  delay.ms = 2000;
  void b.kubelet.endPods();
  await b.pass(2800);
  t.deepEqual([condition(await b.pod(), 'Ready'), condition(await b.pod('alone'), 'Ready')], ['False', 'False']);
  t.deepEqual(b.host.signals, []);
  await b.pass(1000);
  t.deepEqual(b.host.signals, ['SIGTERM c', 'SIGTERM c']);
});

for (const isDeleted of [false, true])
  test(`node shutdown waits until a slow API has recorded that the volume of a ${isDeleted ? 'deleted' : 'running'} Pod is no longer in use`, async (t) => {
    const l = await csiLab(t);
    const delay = { ms: 0 };
    await slowDown(l.bench, delay);
    l.host.programs.set('app', { termMs: 6000 });
    await l.addVolume('data');
    await l.addPod('db', 'data');
    await giveController(l.bench, 'db');
    await l.pass(3000);
    t.is(l.driver.published.size, 1);
    delay.ms = 2000;
    if (isDeleted) await l.remove(30, 'db');
    await l.run(l.bench.kubelet.endPods());
    t.is(l.driver.staged.size, 0);
    t.deepEqual((await l.run(l.admin.get<Node>(NODES, 'n1'))).status?.volumesInUse ?? [], []);
    t.true(isDeleted ? await l.gone('db') : (await l.pod('db')).status?.phase === 'Failed');
  });

test('node shutdown unmounts the volume of a Pod without a controller after its exit, and the next start mounts it again', async (t) => {
  const l = await csiLab(t);
  l.host.programs.set('app', { termMs: 6000 });
  await l.addVolume('data');
  await l.addPod('db', 'data');
  await l.pass(3000);
  const ended = l.bench.kubelet.endPods();
  await l.pass(5000);
  t.is(l.driver.published.size, 1);
  await l.run(ended);
  t.deepEqual([l.bench.running().length, l.driver.staged.size], [0, 0]);
  l.bench.crash();
  l.bench.boot();
  await l.pass(15_000);
  t.deepEqual([l.bench.running().length, l.driver.published.size], [1, 1]);
});

test('node shutdown stops Pods and finishes in time even when the API is unreachable and a CSI driver hangs', async (t) => {
  const l = await csiLab(t);
  const delay = { ms: 0 };
  await slowDown(l.bench, delay);
  await l.addVolume('data');
  await l.addPod('db', 'data');
  await giveController(l.bench, 'db');
  await l.pass(3000);
  delay.ms = 3_600_000;
  l.driver.hangs = () => true;
  const beganMs = l.clock.monotonicMs();
  await l.run(l.bench.kubelet.endPods());
  t.true(l.clock.monotonicMs() - beganMs <= POD_SHUTDOWN_TOTAL_MS_MAX + 100);
  t.deepEqual(l.host.signals, ['SIGTERM c']);
});
