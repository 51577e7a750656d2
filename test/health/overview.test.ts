/**
 * Tests of what an operator and kubectl are told during an outage, whichever node they contact, on full nodes in
 * virtual time.
 */
import test from 'ava';
import type { Peers } from '#src/base/ports/peers.ts';
import { LEADERLESS_FAIL_AFTER_MS } from '#src/consensus/replica/consensus/leader-wait.ts';
import type { DoctorReport } from '#src/health/examination.ts';
import type { CauseChainExplanation } from '#src/health/why/read-objects.ts';
import { type ClusterOverview, createClusterOverview } from '#src/health/overview.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { KontikiError } from '#src/base/errors.ts';
import { Stage } from '#test/cluster/stage.ts';

const CONFIG_MAPS = '/api/v1/namespaces/default/configmaps';
const configMap = (name: string) => ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } });

async function overviewOf(stage: Stage, node: string): Promise<ClusterOverview> {
  const { status, body } = await stage.call(node, 'GET', '/cluster/v1/overview');
  if (status !== 200) throw new Error(`${status}: ${JSON.stringify(body)}`);
  return body as ClusterOverview;
}

const stage = new Stage({ seed: 21, nodes: 3 });
const { cluster } = stage;
test.before(async () => await cluster.up());
test.after((t) => t.deepEqual(cluster.violations, []));

test.serial(
  "every node returns the leader's cluster overview, which stops counting a voter as soon as it goes down",
  async (t) => {
    const leader = stage.leader?.name ?? '';
    const [dead = '', asked = ''] = stage.followers;
    for (const name of ['n1', 'n2', 'n3']) {
      const { by, nodes, survival, dispensable } = await overviewOf(stage, name);
      t.is(by, leader);
      t.deepEqual(dispensable?.toSorted(), ['n1', 'n2', 'n3']);
      t.deepEqual(nodes.map((node) => node.name).toSorted(), ['n1', 'n2', 'n3']);
      t.is(survival, '3 voters: survives the loss of 1');
    }
    cluster.crash(dead, 'power');
    const after = `3 voters, ${dead} does not answer: survives no further loss until ${dead} is back`;
    const now = await overviewOf(stage, asked);
    t.is(now.survival, after, 'at once');
    t.deepEqual(now.dispensable, [dead]);
    t.deepEqual(Object.keys(now.silent), [dead]);
    await stage.pass(3000);
    t.is(stage.leader?.survival, after, 'by heartbeats alone it takes some seconds');
    const why = await stage.call(asked, 'GET', `/cluster/v1/why?type=node&name=${dead}`);
    const [link] = (why.body as CauseChainExplanation).chain;
    t.is(link?.state, 'not responding', 'its condition is still Ready');
    t.regex(link?.waitsFor ?? '', /^a heartbeat, missing for [3-9] s$/);
    const { nodes } = (await stage.call(asked, 'GET', '/cluster/v1/examination')).body as DoctorReport;
    t.deepEqual(Object.keys(nodes).toSorted(), ['n1', 'n2', 'n3']);
    t.like(nodes[asked]?.[0], { check: 'node', level: 'ok' });
    t.like(nodes[dead]?.[0], { check: 'answers', level: 'error' });
    const alone = await stage.call(asked, 'GET', '/cluster/v1/examination?own');
    t.deepEqual(Object.keys((alone.body as DoctorReport).nodes), [asked]);
    const stranger = { secret: 'x', address: '192.0.2.1:7443' };
    t.is((await stage.call(asked, 'POST', '/cluster/v1/reach', stranger)).status, 401, 'only with a join token');
    cluster.start(dead);
    await stage.until('ready', () => stage.status(dead)?.ready === true);
    t.is((await overviewOf(stage, asked)).survival, '3 voters: survives the loss of 1');
  },
);

test('the overview treats a member that lacks the RPC method as an older release, not as unresponsive', async (t) => {
  const replica = { self: 'b', leader: 'a', voters: ['a', 'b', 'c'], votersOutgoing: [], learners: [] };
  const overview = createClusterOverview({
    membership: { status: () => replica } as unknown as RaftMembership,
    wire: {
      onRequest: () => undefined,
      request: (id: string) =>
        Promise.reject(new KontikiError(id === 'a' ? 'WIRE_NO_METHOD' : 'WIRE_UNREACHABLE', 'no method', 'never')),
    } as unknown as Peers,
    status: () => ({ name: 'b', replica }) as unknown as KontikiNodeStatus,
  });
  t.like(await overview(), {
    by: 'b',
    older: ['a'],
    silent: { a: 'no method', c: 'b does not reach it' },
    survival: null,
  });
});

test.serial("any node answers `kontiki why` by querying the leader and the Pod's node", async (t) => {
  const pod = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'web' },
    spec: { containers: [{ name: 'c', image: 'i' }], nodeName: stage.followers[0] },
  };
  t.is((await stage.call('n1', 'POST', '/api/v1/namespaces/default/pods', pod)).status, 201);
  await stage.pass(2000);
  for (const name of ['n1', 'n2', 'n3']) {
    const { status, body } = await stage.call(name, 'GET', '/cluster/v1/why?type=pod&name=web');
    t.is(status, 200);
    const [link] = (body as CauseChainExplanation).chain;
    t.like(link, { kind: 'Pod', name: 'web', state: 'ready' });
    t.true(link?.transitions.some(({ to }) => to === 'running'));
    const node = await stage.call(name, 'GET', '/cluster/v1/why?type=no&name=n1');
    t.is((node.body as CauseChainExplanation).chain[0]?.state, 'ready');
  }
  t.is((await stage.call('n1', 'GET', '/cluster/v1/why?type=pod')).status, 400);
  t.is((await stage.call('n1', 'GET', '/cluster/v1/why?type=pod&name=none')).status, 404);
});

test.serial(
  'a server whose disk is nearly full gives up leadership and is not counted for fault tolerance, before its log stalls',
  async (t) => {
    const full = stage.leader?.name ?? '';
    const { faults } = cluster.node(full).process!.disk;
    faults.spaceBytes = 5_000_000;
    await stage.until('another leader', () => stage.leader !== undefined && stage.leader.name !== full);
    const { survival, nodes } = await overviewOf(stage, full);
    t.is(survival, `3 voters, ${full} has a full disk: survives no further loss until ${full} has room again`);
    const { replica, ready } = nodes.find(({ name }) => name === full)!;
    t.regex(replica.alarms.join(), /^DISK_FULL: [45] MB are free on the data disk; .* free some space$/);
    t.true(ready, 'it goes on');
    await stage.untilTold(new RegExp(`leads instead of ${full}, whose disk is full$`, 'm'));
    faults.spaceBytes = Infinity;
    await stage.pass(6000);
    t.is((await overviewOf(stage, full)).survival, '3 voters: survives the loss of 1');
  },
);

test.serial('client writes and reads succeed across a leader failover', async (t) => {
  const [asked = ''] = stage.followers;
  const old = stage.leader?.name ?? '';
  cluster.crash(old, 'power');
  t.is((await stage.call(asked, 'POST', CONFIG_MAPS, configMap('b'))).status, 201);
  t.is((await stage.call(asked, 'GET', `${CONFIG_MAPS}/b`)).status, 200);
  cluster.start(old);
  await stage.until('ready', () => stage.status(old)?.ready === true);
});

test.serial(
  'without a quorum, clients get a 503 within seconds that names the missing voters and has no Retry-After',
  async (t) => {
    const [left = '', other = ''] = stage.followers;
    const leader = stage.leader?.name ?? '';
    for (const name of [leader, other]) cluster.crash(name, 'power');
    const sentence = new RegExp(
      `no leader at the moment: 2 of its 3 voters \\(n1, n2, n3\\) .*; ${left} does not reach ${[leader, other].toSorted().join(' and ')}; either the others are down, or ${left} is isolated; see 'No leader' in docs/troubleshooting.md`,
    );
    for (const [method, body] of [
      ['GET', undefined],
      ['POST', configMap('a')],
    ] as const) {
      const beganMs = cluster.world.nowMs();
      const answer = await stage.call(left, method, CONFIG_MAPS, body);
      t.true(
        cluster.world.nowMs() - beganMs < LEADERLESS_FAIL_AFTER_MS + 2000,
        `${method} took ${cluster.world.nowMs() - beganMs} ms`,
      );
      t.is(answer.status, 503, method);
      t.is(answer.headers['retry-after'], undefined, 'kubectl would try ten times without a word');
      t.regex((answer.body as { message: string }).message, sentence);
    }
    t.is((await stage.call(left, 'GET', `${CONFIG_MAPS}?resourceVersion=0`)).status, 200, 'what it has is served');
    await stage.pass(20_000);
    const told = (cluster.node(left).process?.log.lines ?? []).filter(
      ({ level }) => level === 'warn' || level === 'error',
    );
    t.is(told.filter(({ message }) => sentence.test(message)).length, 1, 'the log says so once');
    t.false(
      told.some(({ message }) => message.includes('list or watch')),
      'and not by every part of the node',
    );
    const { survival, nodes } = await overviewOf(stage, left);
    t.is(survival, null);
    t.regex(nodes[0]?.leaderless ?? '', sentence);
    t.regex((await stage.ask(left, 'remove', other)).message, sentence, 'the same words');
    cluster.start(other);
    await stage.until('a leader', () => stage.leader !== undefined);
    const isReported = (): boolean =>
      cluster.node(left).process?.log.lines.some(({ message }) => message === 'there is a leader again') === true;
    await stage.until('the log says so', isReported);
  },
);
