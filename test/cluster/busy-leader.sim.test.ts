/**
 * Checks with simulated nodes whose work takes virtual time that a busy leader keeps its leadership, and that a leader
 * with a really slow disk hands it over.
 */
import test from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isConditionTrue } from '#src/api/object.ts';
import type { SimNodeProcess } from '#src/sim/node.ts';
import { Stage } from './stage.ts';

async function started(seed: number): Promise<{ stage: Stage; name: string; leader: SimNodeProcess; terms: number }> {
  const stage = new Stage({ seed, nodes: 3 });
  await stage.cluster.up();
  await stage.pass(3000);
  const { name } = stage.leader!;
  return { stage, name, leader: stage.cluster.node(name).process!, terms: stage.cluster.leaders.size };
}

const deployment = (name: string): object => ({
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name },
  spec: {
    replicas: 50,
    selector: { matchLabels: { app: name } },
    template: {
      metadata: { labels: { app: name } },
      spec: { nodeSelector: { fits: 'nowhere' }, containers: [{ name: 'c', image: 'web' }] },
    },
  },
});

test('a large rollout on slow CPUs causes no leader change and no NotReady node', async (t) => {
  const { stage, name, terms } = await started(1);
  const count = 20;
  for (let at = 0; at < count; at += 1)
    await stage.call(name, 'POST', '/apis/apps/v1/namespaces/default/deployments', deployment(`web-${at}`));
  stage.cluster.chargeWork(1.5);
  await stage.pass(30_000);
  stage.cluster.chargeWork(0);
  await stage.pass(500);

  t.is(stage.cluster.leaders.size, terms);
  const list = async <T>(path: string): Promise<T[]> =>
    ((await stage.call(name, 'GET', path)).body as { items: T[] }).items;
  const nodes = await list<Node>('/api/v1/nodes');
  t.deepEqual(
    nodes.map(({ status }) => isConditionTrue(status?.conditions, 'Ready')),
    [true, true, true],
  );
  t.deepEqual(await list('/api/v1/events?fieldSelector=reason=NodeNotReady'), []);
  const pods = await list<Pod>(`/api/v1/pods?labelSelector=app=web-${count - 1}`);
  t.is(pods.filter(({ status }) => status?.conditions?.[0]?.reason === 'Unschedulable').length, 50);
  t.deepEqual(stage.cluster.violations, []);
});

test("a hundred concurrent long LISTs do not stall the leader's event loop", async (t) => {
  const { stage, name, leader, terms } = await started(10);
  for (let at = 0; at < 10; at += 1)
    await stage.call(name, 'POST', '/apis/apps/v1/namespaces/default/deployments', deployment(`web-${at}`));
  await stage.pass(5000);
  let longestMs = 0;
  const look = (lastMs: number): void => {
    const nowMs = leader.clock.monotonicMs();
    longestMs = Math.max(longestMs, nowMs - lastMs);
    leader.clock.after(1, () => look(nowMs));
  };
  look(leader.clock.monotonicMs());
  leader.clock.charge(() => 0.05);
  const path = '/api/v1/pods?fieldSelector=status.phase=Running';
  t.deepEqual(new Set(await stage.getAtOnce(name, path, 100)), new Set([200]));
  t.true(longestMs < 200, `a timer waited ${longestMs} ms`);
  t.is(stage.cluster.leaders.size, terms);
});

/** Keeps the node busy with back-to-back event-loop turns of `turnMs` each. Returns a function that stops the load. */
function keepBusy({ clock }: SimNodeProcess, turnMs: number): () => void {
  const turn = (): void => {
    if (clock.loaded) clock.after(1, turn);
  };
  clock.load(() => turnMs);
  turn();
  return () => clock.load(undefined);
}

/** Keeps writing for `forMs`, so that the disks' latency is measured. */
async function write(stage: Stage, name: string, forMs: number): Promise<void> {
  const { world } = stage.cluster;
  for (const endMs = world.nowMs() + forMs; world.nowMs() < endMs; await stage.pass(300)) {
    const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { generateName: 'c-' } };
    await stage.call(name, 'POST', '/api/v1/namespaces/default/configmaps', object);
  }
}

test('a busy leader keeps its leadership, and reports that it is busy instead of blaming its disk', async (t) => {
  const { stage, name, leader, terms } = await started(2);
  const parts = (): string[] => leader.log.problems.list().map(({ part }) => part);
  const rest = keepBusy(leader, 60);
  await write(stage, name, 30_000);
  t.is(stage.cluster.leaders.size, terms);
  t.deepEqual(parts(), ['busy-leader']);
  t.true(leader.node.inspect()!.members.status().usualSyncMs! > 100, 'the replica waits for the thread');
  t.true(stage.status(name)!.replica.usualSyncMs! < 5);

  rest();
  await stage.pass(25_000);
  t.deepEqual(parts(), []);
  t.is(stage.cluster.leaders.size, terms, 'the round trips of the busy time do not count later');
});

for (const [what, workMs, syncMs] of [
  ['an idle', undefined, 50],
  ['a busy', 30, 300],
] as const)
  test(`${what} leader with a slow disk transfers its leadership`, async (t) => {
    const { stage, name, leader } = await started(3);
    if (workMs !== undefined) keepBusy(leader, workMs);
    leader.disk.faults.syncDelayMs = syncMs;
    await write(stage, name, 15_000);
    t.not(stage.leader?.name, name);
    t.regex(stage.reasons.join('\n'), new RegExp(`instead of ${name}, whose disk is slow`));
  });

test('under load, a leader does not treat a write that takes four seconds as a hanging disk', async (t) => {
  const { stage, name, leader, terms } = await loaded(11);
  leader.disk.faults.syncDelayMs = 4000;
  await write(stage, name, 1);
  leader.disk.faults.syncDelayMs = 0;
  await stage.pass(6000);
  t.is(stage.cluster.leaders.size, terms);
});

test('a busy leader whose disk hangs steps down', async (t) => {
  const { stage, name, leader } = await started(4);
  keepBusy(leader, 60);
  leader.disk.faults.syncDelayMs = Infinity;
  await stage.until('led by another', () => (stage.leader?.name ?? name) !== name, 30_000);
  t.regex(stage.status(name)?.replica.stalled ?? '', /^DISK_HANGS/);
});

/** Starts a cluster whose three servers are busy most of the time, as in a rollout. */
async function loaded(seed: number): ReturnType<typeof started> {
  const cluster = await started(seed);
  for (const name of ['n1', 'n2', 'n3']) keepBusy(cluster.stage.cluster.node(name).process!, 5);
  await cluster.stage.pass(2000);
  return cluster;
}

test('under load, a leader that stalls for most of a second keeps its leadership', async (t) => {
  const { stage, leader, terms } = await loaded(5);
  leader.clock.stallAfter(1, 900);
  await stage.pass(3000);
  t.is(stage.cluster.leaders.size, terms);
});

test('a leader keeps its leadership through a stall even if it was the only node that was recently busy', async (t) => {
  const { stage, leader, terms } = await started(9);
  const rest = keepBusy(leader, 5);
  await stage.pass(6000);
  rest();
  await stage.pass(5000);
  leader.clock.stallAfter(1, 1100);
  await stage.pass(2000);
  t.is(stage.cluster.leaders.size, terms);
});

test('under load, a leader that freezes permanently is replaced', async (t) => {
  const { stage, leader, terms } = await loaded(6);
  leader.clock.freeze();
  await stage.pass(3000);
  t.is(stage.cluster.leaders.size, terms + 1);
});

test('load does not lengthen the election after a leader was killed', async (t) => {
  const { stage, name } = await loaded(7);
  const timeoutsMs = (): number[] =>
    ['n1', 'n2', 'n3']
      .filter((one) => one !== name)
      .map((one) => stage.cluster.node(one).process!.node.inspect()!.members.status().electionMs);
  t.deepEqual(timeoutsMs(), [1200, 1200]);
  stage.cluster.crash(name, 'process');
  await stage.until('led by another', () => (stage.leader?.name ?? name) !== name, 450);
});

test('the election timeout returns to its setting when the load ends', async (t) => {
  const { stage, leader } = await started(8);
  const rest = keepBusy(leader, 5);
  await stage.pass(2000);
  rest();
  await stage.pass(9000);
  t.is(leader.node.inspect()!.members.status().electionMs, 300);
});
