/** Tests of what an attacker can do on the peer links with the certificate from a stolen agent disk. */
import test from 'ava';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { readNodeIdentity } from '#src/cluster/identity.ts';
import { createWire, type Wire } from '#src/consensus/wire/wire.ts';
import { createSimDisk } from '#src/sim/disk.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { Stage } from '#test/cluster/stage.ts';
import { settle } from '#test/support/virtual.ts';

const PEER_PORT = 7443;
const DEFAULT = '/api/v1/namespaces/default';

const pod = (name: string, nodeName: string, imagePullSecrets: object[] = []): object => ({
  metadata: { name, labels: { app: name } },
  spec: { nodeName, imagePullSecrets, containers: [{ name: 'c', image: 'kontiki/demo' }] },
});

/**
 * Sets up the stolen agent. The Pod `web` runs on n1 behind a Service, and the agent's own Pod uses the pull Secret
 * `own`.
 */
async function steal(): Promise<{ stage: Stage; thief: Wire; outcome: (asked: Promise<unknown>) => Promise<string> }> {
  const stage = new Stage({ seed: 11, nodes: 1, agents: 1 });
  const { cluster } = stage;
  await cluster.up();
  await stage.call('n1', 'POST', `${DEFAULT}/pods`, pod('web', 'n1', [{ name: 'foreign' }]));
  await stage.call('n1', 'POST', `${DEFAULT}/pods`, pod('own', 'a1', [{ name: 'own' }]));
  await stage.call('n1', 'POST', `${DEFAULT}/services`, {
    metadata: { name: 'web' },
    spec: { selector: { app: 'web' }, ports: [{ port: 80 }] },
  });
  await stage.pass(8000);
  cluster.crash('a1', 'process');
  const node = cluster.node('a1');
  const clock = cluster.world.clock();
  const disk = createSimDisk({ clock, prng: createPrng(1), medium: node.medium! });
  const { identity, keys } = (await settle(cluster.world, readNodeIdentity(disk, 'a1')))!;
  const thief = await settle(
    cluster.world,
    createWire({
      clock,
      random: createSimRandom(createPrng(2)),
      log: createSimLog(clock),
      self: 'a1',
      clusterId: identity.clusterId,
      incarnation: identity.incarnation,
      version: 'test',
      boots: 1000,
      transport: cluster.network.of('a1', clock, node.host),
      identity: { ...keys.peer, authorityPem: keys.trust.peer },
      listen: { host: node.host, port: PEER_PORT },
    }),
  );
  thief.setAddress('n1', `${cluster.node('n1').host}:${PEER_PORT}`);
  thief.reachOut(true);
  await stage.until('linked', () => thief.states().some(({ name, connected }) => name === 'n1' && connected));
  const outcome = (asked: Promise<unknown>): Promise<string> =>
    settle(
      cluster.world,
      asked.then(
        () => 'answered',
        (error: unknown) => `${isKontikiError(error) ? error.code : ''}: ${errorMessageOf(error)}`,
      ),
    );
  return { stage, thief, outcome };
}

test('an agent certificate cannot change membership, list images or exec into containers', async (t) => {
  const { thief, outcome } = await steal();
  for (const method of [
    'cluster.members',
    'cluster.join',
    'cluster.address',
    'cluster.why',
    'federation.call',
    'ingress.answers',
    'ingress.log',
    'kubelet.images',
    'kubelet.observe',
    'kubelet.path',
  ])
    t.regex(await outcome(thief.request('n1', method, {}, { timeoutMs: 5000 })), /^WIRE_REFUSED/, method);
  for (const method of ['kubelet.exec', 'kubelet.logs', 'kubelet.image.load', 'kubelet.dial.for-agent'])
    t.regex(await outcome(thief.openStream('n1', method, {})), /^WIRE_REFUSED/, method);
  const report = {
    incarnation: 'i',
    run: 'r',
    apiAddress: 'a:1',
    version: 'v',
    boots: 9,
    runs: [],
    peerAddress: 'a:2',
  };
  const huge = { ...report, keys: { endsMs: 0, authority: '', trustHash: '' }, zone: 'x'.repeat(100_000) };
  t.regex(await outcome(thief.request('n1', 'agent.report', huge, { timeoutMs: 5000 })), /^AGENT_REPORT/);
});

test('an agent can dial only Pod ports that a Service targets, and cannot bypass a NetworkPolicy', async (t) => {
  const { stage, thief, outcome } = await steal();
  const dial = (port: number) =>
    outcome(thief.openStream('n1', 'kubelet.dial', { namespace: 'default', pod: 'web', uid: '', port }));
  t.regex(await dial(80), /the simulated engine has no ports to dial/);
  t.regex(await dial(9000), /^KUBELET_RIGHTS.*no Service leads to this port/);
  const policy = { metadata: { name: 'closed' }, spec: { podSelector: {} } };
  await stage.call('n1', 'POST', '/apis/networking.k8s.io/v1/namespaces/default/networkpolicies', policy);
  await stage.pass(500);
  t.regex(await dial(80), /^KUBELET_RIGHTS.*NetworkPolicy/);
});

test('an agent cannot fetch an image using a pull Secret that none of its Pods has', async (t) => {
  const { thief, outcome } = await steal();
  const save = (name: string) =>
    outcome(
      thief.openStream('n1', 'kubelet.image.save', {
        image: 'private',
        for: { kind: 'Secret', namespace: 'default', name, uid: 'u' },
      }),
    );
  t.regex(await save('foreign'), /^KUBELET_RIGHTS/);
  t.regex(await save('own'), /^KUBELET_NO_IMAGE/);
});

test('an agent-only join token cannot join a server, and a single-use token cannot join a second node', async (t) => {
  const stage = new Stage({ seed: 3, nodes: 1 });
  await stage.cluster.up();
  const joinWith = async (terms: object) => {
    const { token } = (await stage.call('n1', 'POST', '/cluster/v1/join-tokens', terms)).body as { token: string };
    return async (nodeName: string, more: object): Promise<string> => {
      const { status, body } = await stage.call('n1', 'POST', '/cluster/v1/join', {
        secret: token.split('.')[2],
        nodeName,
        incarnation: 'same',
        peerAddress: '10.0.9.9:7443',
        apiAddresses: { dnsNames: [], ipAddresses: [] },
        ...more,
      });
      const { keys, message } = body as { keys?: { clusterKey: string }; message?: string };
      return status === 200 ? `joined with the key '${keys?.clusterKey}'` : `${status} ${message}`;
    };
  };
  const { token } = (await stage.call('n1', 'POST', '/cluster/v1/join-tokens', { role: 'agent' })).body as {
    token: string;
  };
  for (const [role, status] of [
    ['server', 401],
    ['agent', 200],
  ] as const)
    t.like(
      await stage.call('n1', 'POST', '/cluster/v1/reach', { secret: token.split('.')[2], role }),
      { status },
      'it can be asked beforehand',
    );
  const forAgents = await joinWith({ role: 'agent' });
  t.regex(await forAgents('x', {}), /^401 the join token admits agents only/);
  t.is(await forAgents('x', { role: 'agent' }), "joined with the key ''");
  t.regex(await forAgents('x', { former: 'same' }), /^401 the join token admits agents only/);
  const once = await joinWith({ once: true });
  for (const _repeated of [1, 2]) t.is(await once('y', { role: 'agent' }), "joined with the key ''");
  t.regex(await once('z', {}), /^401 the join token was for one node/);
  t.regex(await once('y', { former: 'same' }), /^401 the join token was for one node/);
  t.like((await stage.call('n1', 'POST', '/cluster/v1/join-tokens', { role: 'boss' })).body, {
    message: 'role must be server or agent',
  });
});
