/**
 * Tests with a member that has a valid certificate but sends nonsense, as one with another release, faulty memory or an
 * intruder might. Every method of the peer links must reject it with a clear error, no node may crash, and the cluster
 * must keep working.
 */
import test from 'ava';
import { readNodeIdentity } from '#src/cluster/identity.ts';
import { createSimDisk } from '#src/sim/disk.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { createWire, type Wire } from '#src/consensus/wire/wire.ts';
import { Stage } from '#test/cluster/stage.ts';

const PEER_PORT = 7443;
const ATTEMPTS_MAX = 20;
const HUGE = 'x'.repeat(4 * 1024 * 1024);
/** A string longer than any valid field. `HUGE` is sent to each method only once, as the whole payload. */
const LONG = 'x'.repeat(64 * 1024);

/** Payloads that no method accepts. */
const NONSENSE: readonly unknown[] = [
  null,
  undefined,
  0,
  -1,
  Number.NaN,
  2 ** 60,
  true,
  '',
  'x',
  HUGE,
  [],
  [null],
  ['a', {}],
  {},
  { a: { b: [{}] } },
  new Uint8Array(3),
  new Date(0),
  new Map([['name', null]]),
];

/** Returns variants of a valid payload in which one field is missing, null, of another type or too long. */
function near(whole: Record<string, unknown>): unknown[] {
  return Object.keys(whole).flatMap((field) => {
    const { [field]: _gone, ...missing } = whole;
    return [missing, ...[null, -1.5, {}, [null], LONG].map((value) => ({ ...whole, [field]: value }))];
  });
}

const place = { namespace: 'default', pod: 'p' };
const META = {
  index: 9,
  term: 1,
  configuration: { voters: ['n1'], votersOutgoing: [], learners: [], addresses: { n1: 'a:1' } },
  configurationIndex: 1,
};

const REQUESTS: readonly [string, unknown[]][] = [
  [
    'cluster.join',
    near({
      secret: 'no',
      nodeName: 'n9',
      incarnation: 'i',
      peerAddress: '10.0.0.9:1',
      apiAddresses: { dnsNames: [], ipAddresses: [] },
    }),
  ],
  ['cluster.members', [...near({ action: 'promote', name: 'n2' }), { action: 'command-version', name: LONG }]],
  ['cluster.address', [...near({ name: 'n3', address: '10.0.0.3:7443' }), { name: 'n8', address: '10.0.0.8:7443' }]],
  ['kubelet.path', near({ path: '/pods' }).filter((_, i) => i < 5)],
  [
    'replica.propose',
    [
      ...near({ items: [new Uint8Array(4)], open: 's', version: 1 }),
      { items: [new Uint8Array(0)] },
      { items: [new Uint8Array(4)] },
    ],
  ],
];

const STREAMS: readonly [string, unknown[]][] = [
  ['kubelet.logs', near({ ...place, container: 'c', follow: true, tailLines: 1, sinceTime: '2026-01-01T00:00:00Z' })],
  ['kubelet.exec', near({ ...place, container: 'c', attach: false, command: ['ls'], stdin: false, tty: false })],
  ['kubelet.dial', near({ ...place, uid: '', port: 80, tls: false })],
  ['replica.snapshot', near({ term: 1, meta: META, bytes: 10, sha256: 'a'.repeat(64) })],
  ['replica.refill', near({ atLeast: 1 })],
];

const MESSAGES: readonly [string, unknown[]][] = [
  [
    'raft',
    [
      { type: 'toString' },
      ...near({ type: 'vote', term: 1, preVote: true, lastLogIndex: 1, lastLogTerm: 1, transfer: false }),
      ...near({ type: 'append', term: 1, prevIndex: 1, prevTerm: 1, entries: [], commitIndex: 1 }),
      { type: 'append', term: 1, prevIndex: 1, prevTerm: 1, entries: [null], commitIndex: 1 },
      {
        type: 'append',
        term: 1,
        prevIndex: 1,
        prevTerm: 1,
        entries: [{ index: 2, term: 1, type: 'x', data: null }],
        commitIndex: 1,
      },
      ...near({ type: 'appendReply', term: 1, rejected: false, index: 1, hintIndex: 0, hintTerm: 0 }),
      ...near({ type: 'heartbeat', term: 1, commitIndex: 1, context: 1 }),
      ...near({ type: 'readIndex', term: 1, id: 1 }),
    ],
  ],
  ['replica.check', near({ type: 'report', index: 1, term: 1, hash: 'a' })],
];

/**
 * Starts a cluster of three in which the test impersonates the third member, with its certificate, its name and a
 * higher start count.
 */
async function withTraitor(): Promise<{ stage: Stage; traitor: Wire; at: (name: string) => Promise<void> }> {
  const stage = new Stage({ seed: 11, nodes: 3 });
  const { cluster } = stage;
  await cluster.up();
  cluster.crash('n3', 'process');
  const node = cluster.node('n3');
  if (node.medium === undefined) throw new Error('n3 left no disk');
  const clock = cluster.world.clock();
  const disk = createSimDisk({ clock, prng: createPrng(1), medium: node.medium });
  let wire: Wire | undefined;
  let failed: unknown;
  const begin = async (): Promise<void> => {
    const found = await readNodeIdentity(disk, 'n3');
    if (found === undefined) throw new Error('n3 has no identity');
    const { identity, keys } = found;
    wire = await createWire({
      transport: cluster.network.of('n3', clock, node.host),
      clock,
      random: createSimRandom(createPrng(2)),
      log: createSimLog(clock),
      self: 'n3',
      clusterId: identity.clusterId,
      incarnation: 'traitor',
      version: 'test',
      boots: 1000,
      identity: { ...keys.peer, authorityPem: keys.trust.peer },
      listen: { host: node.host, port: PEER_PORT },
    });
  };
  begin().catch((error: unknown) => (failed = error));
  await stage.until('the traitor listens', () => wire !== undefined || failed !== undefined);
  if (wire === undefined) throw failed;
  const traitor = wire;
  for (const name of ['n1', 'n2']) traitor.setAddress(name, `${cluster.node(name).host}:${PEER_PORT}`);
  traitor.reachOut(true);
  const at = async (name: string): Promise<void> =>
    await stage.until(`linked to ${name}`, () =>
      traitor.states().some((state) => state.name === name && state.connected),
    );
  return { stage, traitor, at };
}

function brief(value: unknown): string {
  const text = typeof value === 'string' ? value : (JSON.stringify(value) ?? String(value));
  return text.slice(0, 120);
}

test("every peer method rejects a member's invalid messages with a clear error, and no node crashes", async (t) => {
  t.timeout(900_000);
  const { stage, traitor, at } = await withTraitor();
  const { cluster } = stage;
  /** Asserts that a request is rejected with a suitable `KontikiError`. */
  const refusal = async (what: string, asked: Promise<unknown>): Promise<void> => {
    let outcome: unknown = 'nothing yet';
    asked.then(
      (answer) => (outcome = { answered: answer }),
      (error: unknown) => (outcome = error),
    );
    await stage.until(`${what} is answered`, () => outcome !== 'nothing yet');
    if (!isKontikiError(outcome)) t.fail(`${what}: ${brief(outcome)}`);
    else {
      // These codes would mean that the wire layer is masking an internal error.
      t.false(
        ['WIRE_HANDLER', 'WIRE_REFUSED', 'WIRE_TIMEOUT', 'WIRE_LOST'].includes(outcome.code),
        `${what}: ${outcome.message.slice(0, 200)}`,
      );
      t.true(outcome.message.length < 1000, `${what}: the message repeats what was sent`);
    }
  };
  const refused = (name: string): number =>
    cluster.node(name).process?.log.lines.filter(({ fields }) => fields['code'] === 'REPLICA_MESSAGE').length ?? -1;
  /**
   * Asserts that a message makes the receiver close the link. Both sides then redial, and anything sent on the
   * discarded link is lost.
   */
  const closesOn = async (to: string, channel: string, message: unknown): Promise<void> => {
    const before = refused(to);
    for (let attempt = 0; attempt < ATTEMPTS_MAX && refused(to) === before; attempt += 1) {
      await at(to);
      traitor.send(to, channel, message);
      await stage.pass(50);
    }
    t.true(refused(to) > before, `${to} ${channel} ${brief(message)} is refused`);
  };
  for (const to of ['n1', 'n2']) {
    // Only n1 gets the NONSENSE payloads, because all nodes validate with the same code before leadership matters. The
    // almost valid requests are sent to both nodes.
    const nonsense = to === 'n1' ? NONSENSE : [];
    await at(to);
    for (const [method, payloads] of REQUESTS) {
      for (const payload of [...nonsense, ...payloads])
        await refusal(`${to} ${method} ${brief(payload)}`, traitor.request(to, method, payload, { timeoutMs: 15_000 }));
    }
    for (const [method, headers] of STREAMS) {
      for (const header of [...nonsense, ...headers])
        await refusal(`${to} ${method} ${brief(header)}`, traitor.openStream(to, method, header));
    }
    for (const [channel, messages] of MESSAGES) {
      for (const message of [...nonsense, ...messages]) {
        await closesOn(to, channel, message);
      }
    }
  }
  t.deepEqual(cluster.violations, []);
  t.deepEqual(
    cluster.nodes.map(({ fatals }) => fatals),
    [[], [], []],
  );
  const { leader } = stage;
  t.truthy(leader, 'two of three go on');
  t.regex((await stage.ask('n1', 'promote', 'n1')).message, /is a voter already/);
});
