/** Tests of servers and an agent that runs Pods for them, as full nodes in virtual time. */
import test from 'ava';
import type { NodeKeys, StoredNodeIdentity } from '#src/cluster/identity.ts';
import type { JoinResponse } from '#src/cluster/join.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { CertificatesView } from '#src/cluster/rotator.ts';
import { describeSimCertificate } from '#src/sim/crypto.ts';
import { Stage } from '#test/cluster/stage.ts';
import { settle } from '#test/support/virtual.ts';

const PODS = '/api/v1/namespaces/default/pods';

function pod(name: string, secret?: string): object {
  const env = secret === undefined ? [] : [{ name: 'KEY', valueFrom: { secretKeyRef: { name: secret, key: 'key' } } }];
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, labels: { app: name } },
    spec: { nodeName: 'a1', containers: [{ name: 'c', image: 'kontiki/demo', env }] },
  };
}

const secret = (name: string): object => ({
  apiVersion: 'v1',
  kind: 'Secret',
  metadata: { name },
  stringData: { key: `the key of ${name}` },
});

async function readWhole(disk: Disk, path: string): Promise<string> {
  const file = await disk.open(path);
  return new TextDecoder().decode(await file.read(0, await file.size()));
}

class AgentStage extends Stage {
  constructor(seed: number, nodes: number) {
    super({ seed, nodes, agents: 1 });
  }

  get agent() {
    return this.cluster.node('a1');
  }

  async create(path: string, object: object): Promise<void> {
    const { status, body } = await this.call('n1', 'POST', path, object);
    if (status !== 201) throw new Error(`${status} ${JSON.stringify(body)}`);
  }

  running(): string[] {
    return [...this.agent.engine.containers.values()].flatMap(({ state }) =>
      state.state === 'running' ? [`${state.name} ${state.id}`] : [],
    );
  }

  /** The server that the agent is connected to. */
  get asked(): string | undefined {
    return (this.agent.process?.node.status() as { server?: string } | undefined)?.server;
  }

  async untilRuns(count: number): Promise<void> {
    await this.until(`${count} containers on the agent`, () => this.running().length === count, 60_000);
  }
}

test('an agent runs Pods with their Secrets, but is not a Raft member and does not get the cluster key', async (t) => {
  const stage = new AgentStage(11, 1);
  await stage.cluster.up();
  await stage.create('/api/v1/namespaces/default/secrets', secret('own'));
  await stage.create('/api/v1/namespaces/default/secrets', secret('foreign'));
  await stage.create(PODS, pod('web', 'own'));
  await stage.untilRuns(1);
  t.is(stage.members, 'n1');
  await stage.until('shown as ready', () => stage.leader?.agents?.[0]?.ready === true, 5000);
  t.like(stage.leader?.agents?.[0], { name: 'a1', address: '10.0.1.1:6443' });
  const { disk } = stage.agent.process!;
  const onDisk = settle(stage.cluster.world, disk.list(''));
  t.false((await onDisk).includes('consensus'));
  const keys = settle(stage.cluster.world, readWhole(disk, 'pki.json'));
  t.is((JSON.parse(await keys) as { clusterKey: string }).clusterKey, '');
  const promoted = await stage.ask('n1', 'promote', 'a1');
  t.is(promoted.status, 400);
  t.regex(promoted.message, /a1 is an agent/);
});

test('an agent rejoins as a server with a token and its former identity, and gets a name conflict without that identity', async (t) => {
  const stage = new AgentStage(17, 1);
  await stage.cluster.up();
  await stage.until('a server that is asked', () => stage.asked !== undefined, 5000);
  const { token } = (await stage.call('n1', 'POST', '/cluster/v1/join-tokens', {})).body as { token: string };
  const { disk } = stage.agent.process!;
  const was = JSON.parse(await settle(stage.cluster.world, readWhole(disk, 'identity.json'))) as StoredNodeIdentity;
  stage.cluster.crash('a1', 'process');
  await stage.pass(5000);
  const asks = (more: object): Promise<{ status: number; body: unknown }> =>
    stage.call('n1', 'POST', '/cluster/v1/join', {
      secret: token.split('.')[2],
      nodeName: 'a1',
      incarnation: 'new',
      peerAddress: `${stage.agent.host}:7443`,
      apiAddresses: { dnsNames: [], ipAddresses: [stage.agent.host] },
      ...more,
    });
  t.is((await asks({})).status, 409);
  const { status, body } = await asks({ former: was.incarnation });
  t.is(status, 200, JSON.stringify(body));
  const answer = body as JoinResponse;
  t.like(answer, { member: 'a1.2', podCidr: was.podCidr, role: undefined });
  t.not(answer.keys.clusterKey, '');
});

test('an agent switches to another server when its server dies, and its Pods keep running', async (t) => {
  const stage = new AgentStage(12, 3);
  await stage.cluster.up();
  await stage.create(PODS, pod('web'));
  await stage.untilRuns(1);
  const [before] = stage.running();
  const first = stage.asked ?? '';
  stage.cluster.crash(first, 'power');
  await stage.until('another server', () => stage.asked !== undefined && stage.asked !== first, 5000);
  const left = stage.cluster.nodes.find(({ name }) => name !== first)!.name;
  await stage.until('a leader', () => stage.leader !== undefined && stage.leader.name !== first, 10_000);
  t.is((await stage.call(left, 'POST', PODS, pod('more'))).status, 201);
  await stage.untilRuns(2);
  t.true(stage.running().includes(before ?? ''), 'the first container was not touched');
});

test('an agent leaves a server that is partitioned from the other servers, and stays Ready', async (t) => {
  const stage = new AgentStage(15, 3);
  await stage.cluster.up();
  await stage.until('a server that is asked', () => stage.asked !== undefined, 5000);
  const first = stage.asked ?? '';
  stage.isolate(first);
  await stage.until('another server', () => stage.asked !== first, 10_000);
  await stage.pass(60_000);
  t.not(stage.asked, first);
  const left = stage.cluster.nodes.find(({ name }) => name !== first)!.name;
  const { body } = await stage.call(left, 'GET', '/api/v1/nodes/a1');
  const { conditions } = (body as { status: { conditions: { type: string; status: string }[] } }).status;
  t.is(conditions.find(({ type }) => type === 'Ready')?.status, 'True');
});

test('an agent restarted without a reachable server keeps its Pods running, and removes deleted Pods once a server is back', async (t) => {
  const stage = new AgentStage(13, 1);
  await stage.cluster.up();
  await stage.create(PODS, pod('stays'));
  await stage.create(PODS, pod('goes'));
  await stage.untilRuns(2);
  // The agent writes its cached objects to disk after a few seconds.
  await stage.pass(15_000);
  stage.cluster.crash('a1', 'process');
  t.is((await stage.call('n1', 'DELETE', `${PODS}/goes?gracePeriodSeconds=0`)).status, 200);
  stage.cluster.crash('n1', 'process');
  const before = stage.running();
  stage.cluster.start('a1');
  await stage.pass(60_000);
  t.deepEqual(stage.running(), before, 'nothing is removed without proof');
  t.is(stage.agent.fatals.length, 0, stage.agent.fatals.join());
  stage.cluster.start('n1');
  await stage.until('only the Pod that is left', () => stage.running().length === 1, 60_000);
  t.true(before.includes(stage.running()[0] ?? ''));
  const keys = JSON.parse(
    await settle(stage.cluster.world, readWhole(stage.cluster.node('n1').process!.disk, 'pki.json')),
  ) as NodeKeys;
  const { ipAddresses } = describeSimCertificate(keys.serving.certificatePem);
  t.true(ipAddresses.includes(stage.agent.host), 'a server that starts now is known at the address of the agent, too');
});

test('removing an agent is rejected while it responds, and frees its name once it is down', async (t) => {
  const stage = new AgentStage(14, 1);
  await stage.cluster.up();
  const refused = await stage.ask('n1', 'remove', 'a1');
  t.regex(refused.message, /a1 runs and answers/);
  stage.cluster.crash('a1', 'power');
  await stage.pass(10_000);
  const done = await stage.ask('n1', 'remove', 'a1');
  t.is(done.status, 200, done.message);
  await stage.pass(2000);
  t.deepEqual(stage.leader?.agents, []);
});

test("a server adds a joining agent's address to its serving certificate, with only one renewal", async (t) => {
  const stage = new AgentStage(16, 1);
  await stage.cluster.up();
  await stage.pass(30_000);
  const { disk, log } = stage.cluster.node('n1').process!;
  const keys = JSON.parse(await settle(stage.cluster.world, readWhole(disk, 'pki.json'))) as NodeKeys;
  t.true(describeSimCertificate(keys.serving.certificatePem).ipAddresses.includes(stage.agent.host));
  t.true(log.lines.filter(({ message }) => message === 'this node has new certificates').length <= 2);
});

test('rotation of the peer CA waits for an agent that is down, and that agent reconnects afterwards', async (t) => {
  const stage = new AgentStage(17, 3);
  await stage.cluster.up();
  const peer = async (): Promise<CertificatesView['roots'][number]> =>
    ((await stage.call('n1', 'GET', '/cluster/v1/certificates')).body as CertificatesView).roots[0]!;
  stage.cluster.crash('a1', 'power');
  const begun = await stage.call('n1', 'POST', '/cluster/v1/certificates', { action: 'rotate', roots: ['peer'] });
  t.is(begun.status, 200, JSON.stringify(begun.body));
  await stage.pass(60_000);
  t.like(await peer(), { state: 'spreading', waitsFor: ['node a1'] });
  stage.cluster.start('a1');
  for (let i = 0; i < 60 && (await peer()).state !== 'stable'; i += 1) await stage.pass(2000);
  t.like(await peer(), { state: 'stable', subject: 'kontiki-peer-ca-2', others: [] });
  for (const name of ['a1', 'n1', 'n2', 'n3']) stage.cluster.crash(name, 'process');
  for (const name of ['a1', 'n1', 'n2', 'n3']) stage.cluster.start(name);
  await stage.until('a leader', () => stage.leader !== undefined);
  await stage.create(PODS, pod('web'));
  await stage.untilRuns(1);
});

test('an agent does not keep switching servers while no server has a leader', async (t) => {
  const stage = new AgentStage(18, 3);
  await stage.cluster.up();
  for (const { name } of stage.cluster.nodes) stage.isolate(name);
  await stage.pass(10_000);
  const told = (): number =>
    stage.agent.process!.log.lines.filter(({ message }) => message === 'this agent switched to another server').length;
  const before = told();
  await stage.pass(30_000);
  t.not(stage.asked, undefined);
  t.is(told(), before);
});

test('an agent that is force-removed while running is rejected by the servers, and its Pods keep running', async (t) => {
  const stage = new AgentStage(19, 1);
  await stage.cluster.up();
  await stage.create(PODS, pod('web'));
  await stage.untilRuns(1);
  const done = await stage.ask('n1', 'remove', 'a1', { force: true });
  t.is(done.status, 200, done.message);
  await stage.pass(30_000);
  const { lines } = stage.agent.process!.log;
  t.true(lines.some(({ message }) => /was removed from this cluster/.test(message)));
  const knocks = stage.cluster
    .node('n1')
    .process!.log.lines.filter(({ message }) => /connection was refused/.test(message));
  t.true(knocks.length <= 2, `${knocks.length}`);
  t.is(stage.asked, undefined);
  t.is(stage.running().length, 1);
});
