import test, { type ExecutionContext } from 'ava';
import { AGENT_CERTIFICATE_ORGANIZATION } from '#src/consensus/wire/agent-links.ts';
import {
  CLIENT_CERTIFICATE_ORGANIZATION,
  connectWireClient,
  type WireClient,
} from '#src/consensus/wire/client-links.ts';
import { LinkHeartbeat } from '#src/consensus/wire/heartbeat.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createRandom } from '#src/drivers/random.ts';
import { createTransport } from '#src/drivers/transport.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { CertificateAuthority } from '#src/base/ports/crypto.ts';
import type { LinkTlsCredentials, TransportLink } from '#src/base/ports/transport.ts';
import { KontikiError } from '#src/base/errors.ts';
import { decodeBulkFrame, decodePeerFrame, encodeWireFrame } from '#src/consensus/wire/frames.ts';
import { createWire, LINKS_PER_PEER_MAX, type Wire } from '#src/consensus/wire/wire.ts';
import { busyClock } from '#test/support/busy-clock.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const crypto = createCrypto();
let authority: CertificateAuthority;
test.before(async () => {
  authority = await crypto.createAuthority({ commonName: 'peers', validityDays: 1 });
});

async function identityOf(name: string, signer = authority, organizations: string[] = []): Promise<LinkTlsCredentials> {
  const pair = await crypto.generateKeyPair();
  const certificatePem = await crypto.issueCertificate(signer, {
    publicKeyPem: pair.publicKeyPem,
    commonName: name,
    organizations,
    usages: ['server', 'client'],
    validityDays: 1,
  });
  return { certificatePem, privateKeyPem: pair.privateKeyPem, authorityPem: authority.certificatePem };
}

const log = memoryLog();

async function node(
  t: ExecutionContext,
  name: string,
  overrides: { clusterId?: string; identity?: LinkTlsCredentials; incarnation?: string; clock?: Clock } = {},
): Promise<Wire> {
  const wire = await createWire({
    transport: createTransport(),
    clock: overrides.clock ?? createClock(),
    random: createRandom(),
    log,
    self: name,
    clusterId: overrides.clusterId ?? 'c1',
    incarnation: overrides.incarnation ?? `${name}-1`,
    version: 'test',
    identity: overrides.identity ?? (await identityOf(name)),
    listen: { host: '127.0.0.1', port: 0 },
  });
  // Close the listener even when an assertion fails, or it would keep the test run from exiting.
  t.teardown(() => wire.close());
  return wire;
}

function introduce(...wires: Wire[]): void {
  for (const a of wires) for (const b of wires) a.setAddress(b.self, `127.0.0.1:${b.port}`);
}

/** The timeout is generous so that a busy machine does not fail the tests. */
const PATIENCE_MS = 60_000;

async function until(holds: () => boolean): Promise<void> {
  const clock = createClock();
  const end = clock.monotonicMs() + PATIENCE_MS;
  while (!holds()) {
    if (clock.monotonicMs() > end) throw new Error(`not within ${PATIENCE_MS / 1000} s`);
    await new Promise<void>((resolve) => clock.after(5, resolve));
  }
}

const connected = (wire: Wire, name: string): boolean =>
  wire.states().some((state) => state.name === name && state.connected);

test('the wire carries messages, requests with Faults, and streams with back-pressure, between two nodes and from a node to itself', async (t) => {
  const a = await node(t, 'a');
  const b = await node(t, 'b');
  const got: unknown[] = [];
  b.onMessage('raft', (from, message) => got.push([from, message]));
  for (const wire of [a, b]) {
    wire.onRequest('add', (_, payload) => Promise.resolve((payload as number[]).reduce((sum, n) => sum + n, 0)));
    wire.onRequest('refuse', () => Promise.reject(new KontikiError('NOT_HERE', 'ask n9', 'elsewhere')));
    wire.onStream('count', async (_from, header, stream) => {
      t.deepEqual(header, { unit: 'bytes' });
      let total = 0;
      for (let chunk = await stream.read(); chunk; chunk = await stream.read()) total += chunk.length;
      await stream.write(new TextEncoder().encode(String(total)));
      stream.end();
    });
    wire.onStream('never', () => Promise.reject(new KontikiError('NO_SUCH_POD', 'pod x is not here', 'never')));
  }
  introduce(a, b);
  await until(() => connected(a, 'b') && connected(b, 'a'));
  a.send('b', 'raft', { term: 2 ** 40, data: new Uint8Array([1, 2]) });
  a.send('b', 'raft', 'second');
  await until(() => got.length === 2);
  t.deepEqual(got, [
    ['a', { term: 2 ** 40, data: Buffer.from([1, 2]) }],
    ['a', 'second'],
  ]);

  for (const [from, to] of [
    [a, 'b'],
    [b, 'a'],
    [a, 'a'],
  ] as const) {
    t.is(await from.request(to, 'add', [1, 2, 3], { timeoutMs: PATIENCE_MS }), 6);
    const refusal = await t.throwsAsync(from.request(to, 'refuse', null, { timeoutMs: PATIENCE_MS }), {
      instanceOf: KontikiError,
    });
    t.like(refusal, { code: 'NOT_HERE', message: 'ask n9', retry: 'elsewhere' });
    const stream = await from.openStream(to, 'count', { unit: 'bytes' });
    const bytes = 3 * 1024 * 1024;
    await stream.write(new Uint8Array(bytes));
    stream.end();
    t.is(new TextDecoder().decode(await stream.read()), String(bytes));
    t.is(await stream.read(), undefined);
    t.like(await t.throwsAsync(from.openStream(to, 'never', {}), { instanceOf: KontikiError }), {
      code: 'NO_SUCH_POD',
    });
  }
  t.like(await t.throwsAsync(a.request('z', 'add', [], { timeoutMs: 100 }), { instanceOf: KontikiError }), {
    code: 'WIRE_UNREACHABLE',
  });
  await Promise.all([a.close(), b.close()]);
});

test('both sides of a link measure the clock offset, and an older peer without this feature is sent no clock field', async (t) => {
  const clock = createClock();
  const a = await node(t, 'a', { clock: { ...clock, wallMs: () => clock.wallMs() + 600_000 } });
  const b = await node(t, 'b');
  introduce(a, b);
  const aheadOf = (wire: Wire): number | undefined => wire.states()[0]?.clockAheadMs;
  await until(() => aheadOf(a) !== undefined && aheadOf(b) !== undefined);
  t.true(Math.abs((aheadOf(b) ?? 0) - 600_000) < 1000, `${aheadOf(b)}`);
  t.true(Math.abs((aheadOf(a) ?? 0) + 600_000) < 1000, `${aheadOf(a)}`);

  const old = await createTransport().connect({
    address: `127.0.0.1:${b.port}`,
    kind: 'peer',
    identity: await identityOf('c'),
    frameBytesMax: 1024,
    timeoutMs: PATIENCE_MS,
  });
  const got: unknown[] = [];
  old.onFrame((frame) => got.push(...decodePeerFrame(frame)));
  const hello = { protocol: 1, clusterId: 'c1', node: 'c', incarnation: 'c-1', version: '0.1.0' };
  old.send(encodeWireFrame([['h', hello]]));
  old.send(encodeWireFrame([['p', 7]]));
  // The node's own ping may arrive before its pong.
  const pong = (): unknown => got.find((item) => Array.isArray(item) && item[0] === 'o');
  await until(() => pong() !== undefined);
  t.deepEqual(pong(), ['o', 7]);
  old.close('done');
});

async function client(at: Wire, identity: LinkTlsCredentials, clusterId = 'c1'): Promise<WireClient> {
  const address = `127.0.0.1:${at.port}`;
  const own = { identity, clusterId, name: 'client:x', incarnation: 'x1', address, node: at.self };
  return await connectWireClient({ transport: createTransport(), clock: createClock(), log, ...own });
}

test('a client that connects while a node is starting gets its response on the first link once the handler is registered', async (t) => {
  const a = await node(t, 'a');
  const early = await client(a, await identityOf('client:x', authority, [CLIENT_CERTIFICATE_ORGANIZATION]));
  const answered = early.request('add', [1, 2], PATIENCE_MS);
  // Connect another peer only to let time pass: once that link is up, the client's request has arrived.
  introduce(a, await node(t, 'b'));
  await until(() => connected(a, 'b'));
  a.onClientRequest('other', () => Promise.resolve('other'));
  a.onClientRequest('add', (name, payload) => Promise.resolve([name, ...(payload as number[])]));
  t.deepEqual(await answered, ['client:x', 1, 2]);
  early.close();
});

test('a client on the peer port can call only the methods registered for clients, and is never treated as a cluster member', async (t) => {
  const a = await node(t, 'a');
  const got: unknown[] = [];
  a.onMessage('raft', (from) => got.push(from));
  a.onRequest('secret', () => Promise.resolve('told'));
  a.onClientRequest('add', (name, payload) => Promise.resolve([name, ...(payload as number[])]));
  a.onClientRequest('refuse', () => Promise.reject(new KontikiError('BUSY', 'later', 'later')));
  a.onClientRequest('throw', () => {
    throw new KontikiError('CLIENT_MALFORMED', 'not like this', 'never');
  });
  const identity = await identityOf('client:x', authority, [CLIENT_CERTIFICATE_ORGANIZATION]);
  const one = await client(a, identity);
  t.deepEqual(await one.request('add', [1, 2], PATIENCE_MS), ['client:x', 1, 2]);
  for (const [method, code] of [
    ['secret', 'WIRE_NO_METHOD'],
    ['refuse', 'BUSY'],
    ['throw', 'CLIENT_MALFORMED'],
  ] as const) {
    t.like(await t.throwsAsync(one.request(method, null, PATIENCE_MS), { instanceOf: KontikiError }), { code });
  }
  t.deepEqual(a.states(), [], 'a client is no peer');
  const waiting = one.request('add', [1], PATIENCE_MS).catch((error: KontikiError) => error.code);
  one.close();
  t.is(await waiting, 'WIRE_LOST');
  t.like(await t.throwsAsync(one.request('add', [1], PATIENCE_MS), { instanceOf: KontikiError }), {
    code: 'WIRE_UNREACHABLE',
  });

  const foreign = await client(a, identity, 'c2');
  t.like(await t.throwsAsync(foreign.request('add', [], PATIENCE_MS), { instanceOf: KontikiError }), {
    code: 'WIRE_LOST',
  });
  // A node that uses the client's certificate is treated as a client by the other side, and gains no access.
  const disguised = await node(t, 'b', { identity });
  a.setAddress('b', `127.0.0.1:${disguised.port}`);
  disguised.setAddress('a', `127.0.0.1:${a.port}`);
  disguised.send('a', 'raft', {});
  const refused = await t.throwsAsync(disguised.openStream('a', 'any', {}), { instanceOf: KontikiError });
  t.true(refused.code.startsWith('WIRE_'), refused.message);
  t.deepEqual(got, []);
  t.false(connected(a, 'b'));
  await Promise.all([a.close(), disguised.close()]);
});

test('a lost link fails pending requests, notifies disconnect listeners, and reconnects automatically', async (t) => {
  const identity = await identityOf('b');
  const a = await node(t, 'a');
  const b = await node(t, 'b', { identity });
  b.onRequest('hang', () => new Promise(() => undefined));
  introduce(a, b);
  await until(() => connected(a, 'b'));
  const lost: string[] = [];
  a.onDisconnect((name) => lost.push(name));
  const waiting = a.request('b', 'hang', null, { timeoutMs: 60_000 });
  await b.close();
  t.like(await t.throwsAsync(waiting, { instanceOf: KontikiError }), { code: 'WIRE_LOST' });
  t.deepEqual(lost, ['b']);
  const [state] = a.states();
  t.false(state?.connected);
  t.true((state?.heardAgoMs ?? Infinity) < PATIENCE_MS, 'when it was heard last stays known');
  const again = await node(t, 'b', { identity, incarnation: 'b-2' });
  a.setAddress('b', `127.0.0.1:${again.port}`);
  await until(() => connected(a, 'b'));
  again.onRequest('name', () => Promise.resolve('b-2'));
  t.is(await a.request('b', 'name', null, { timeoutMs: 60_000 }), 'b-2');
  await Promise.all([a.close(), again.close()]);
});

test('when a node becomes unresponsive, its streams fail with WIRE_LOST, whichever side opened them', async (t) => {
  const real = createClock();
  let lateMs = 0;
  // Once `lateMs` is set, each read of the clock jumps 6 seconds ahead, so the peer appears unresponsive.
  const clock: Clock = { ...real, monotonicMs: () => real.monotonicMs() + (lateMs > 0 ? (lateMs += 6000) : 0) };
  const a = await node(t, 'a');
  const b = await node(t, 'b', { clock });
  const ended: string[] = [];
  for (const wire of [a, b]) {
    wire.onStream('wait', async (_from, _header, stream) => {
      await stream.write(new Uint8Array(1));
      await stream.read().catch((error: KontikiError) => ended.push(`${wire.self}: ${error.code}`));
    });
  }
  introduce(a, b);
  await until(() => connected(a, 'b') && connected(b, 'a'));
  const opened = [await a.openStream('b', 'wait', {}), await b.openStream('a', 'wait', {})];
  for (const stream of opened) await stream.read();
  lateMs = 1;
  for (const stream of opened) await t.throwsAsync(stream.read(), { code: 'WIRE_LOST' });
  await until(() => ended.length === 2);
  t.deepEqual(ended.toSorted(), ['a: WIRE_LOST', 'b: WIRE_LOST']);
  lateMs = 0;
  await a.close();
  await b.close();
});

test('a node of another cluster, an untrusted certificate and a second process with the same name are rejected with a reason', async (t) => {
  const a = await node(t, 'a');
  const b = await node(t, 'b');
  introduce(a, b);
  await until(() => connected(a, 'b'));
  const reasons = (): string =>
    log.lines.map((line) => `${line.message} ${String(line.fields?.['error'] ?? '')}`).join('\n');

  const foreign = await node(t, 'c', { clusterId: 'c2' });
  a.setAddress('c', `127.0.0.1:${foreign.port}`);
  await until(() => reasons().includes('belongs to cluster'));

  const stranger = await node(t, 'd', {
    identity: { ...(await identityOf('d', await crypto.createAuthority({ commonName: 'others', validityDays: 1 }))) },
  });
  a.setAddress('d', `127.0.0.1:${stranger.port}`);
  const twin = await node(t, 'b', { incarnation: 'b-twin' });
  a.setAddress('b', `127.0.0.1:${twin.port}`);
  twin.setAddress('a', `127.0.0.1:${a.port}`);
  await until(() => reasons().includes('trust each other'));
  t.true(connected(a, 'b'));
  t.false(connected(a, 'd'));
  t.false(connected(a, 'c'));
  await Promise.all([a, b, foreign, stranger, twin].map((wire) => wire.close()));
});

/** Nested lists in msgpackr's structured-clone encoding, where a list is encoded once and referenced twice. */
const SHARED = [0x92, 0xd6, 0x69, 0, 0, 0, 1, 0x91, 0, 0x92, 0xd6, 0x70, 0, 0, 0, 1, 0xd6, 0x70, 0, 0, 0, 1];

test('decoding a malformed frame throws a WIRE_FRAME KontikiError and never crashes', (t) => {
  for (const bytes of [
    new Uint8Array(),
    new Uint8Array([0xc1]),
    encodeWireFrame(['zz', 1] as never),
    new Uint8Array([0x91, 0x93, 0xa1, 0x71, 0xff, 0x01]),
    // ['m', 'raft', …] with a payload of shared references, which a few more bytes could expand to any size.
    new Uint8Array([0x91, 0x93, 0xa1, 0x6d, 0xa4, 0x72, 0x61, 0x66, 0x74, ...SHARED]),
    // Deeply nested lists and deeply nested maps.
    new Uint8Array(1_000_000).fill(0x91),
    new Uint8Array(1_000_000).fill(0x81),
    // A list that claims to have 2^32 - 1 elements.
    new Uint8Array([0xdd, 0xff, 0xff, 0xff, 0xff, 0x01]),
  ]) {
    t.throws(() => decodePeerFrame(bytes), { code: 'WIRE_FRAME' });
    t.throws(() => decodeBulkFrame(bytes), { code: 'WIRE_FRAME' });
  }
});

test('Object.prototype property names such as toString are rejected as message types', (t) => {
  for (const name of ['toString', 'valueOf', 'constructor', 'hasOwnProperty', '__proto__', '__defineGetter__']) {
    for (const rest of [[], [undefined], [1], [1, 2]]) {
      const message = [name, ...rest] as never;
      t.throws(() => decodePeerFrame(encodeWireFrame([message])), { code: 'WIRE_FRAME' }, name);
      t.throws(() => decodeBulkFrame(encodeWireFrame(message)), { code: 'WIRE_FRAME' }, name);
    }
  }
});

test("a frame with a trailing byte is rejected, and the error does not include the frame's content", (t) => {
  const frame = Buffer.concat([encodeWireFrame([['m', 'raft', 'what stands before']]), Uint8Array.of(0)]);
  const fault = t.throws(() => decodePeerFrame(frame), { code: 'WIRE_FRAME' });
  t.notRegex(`${fault.message} ${String(fault.cause)}`, /what stands before/);
});

for (const kind of ['peer', 'bulk'] as const) {
  test(`the number of ${kind} links per peer is limited, and the peer can open new ones after they close`, async (t) => {
    // The clock is frozen so that no link times out, however long the other links take to connect.
    const clock = { ...createClock(), monotonicMs: () => 0 };
    const a = await node(t, 'a', { clock });
    const identity = await identityOf('b');
    const dial = async (): Promise<TransportLink> =>
      await createTransport().connect({
        address: `127.0.0.1:${a.port}`,
        kind,
        identity,
        expectedCommonName: 'a',
        frameBytesMax: 1024,
        timeoutMs: PATIENCE_MS,
      });
    const refused = async (links: TransportLink[]): Promise<string[]> => {
      const reasons: string[] = [];
      for (const link of links) link.onClose((reason) => reasons.push(reason));
      // Every link that is not rejected receives a hello frame.
      const greeted = new Set<TransportLink>();
      for (const link of links) link.onFrame(() => greeted.add(link));
      await until(() => greeted.size + reasons.length >= links.length);
      return reasons;
    };
    const links: TransportLink[] = [];
    for (let i = 0; i < LINKS_PER_PEER_MAX + 4; i += 1) links.push(await dial());
    const reasons = await refused(links);
    // On a busy machine some links time out before all have connected.
    const full = reasons.filter((reason) => !reason.startsWith('silent for'));
    t.true(full.length > 0 && full.length <= 4, reasons.join());
    t.regex(full[0] ?? '', new RegExp(`${LINKS_PER_PEER_MAX} ${kind} links of b are open already`));
    for (const link of links) link.close('enough');
    const deadline = createClock();
    const end = deadline.monotonicMs() + PATIENCE_MS;
    let late = await refused([await dial()]);
    while (late.length > 0 && deadline.monotonicMs() < end) late = await refused([await dial()]);
    t.deepEqual(late, []);
    await a.close();
  });
}

test('an agent can call only the server methods opened to agents, while servers can call every method of an agent', async (t) => {
  const agent = await node(t, 'a', { identity: await identityOf('a', authority, [AGENT_CERTIFICATE_ORGANIZATION]) });
  const server = await node(t, 'b');
  const got: unknown[] = [];
  for (const wire of [agent, server]) {
    wire.onMessage('raft', (from) => got.push(from));
    wire.onRequest('agent.report', () => Promise.resolve('noted'));
    wire.onRequest('cluster.members', () => Promise.resolve('changed'));
    wire.onStream('kubelet.exec', (_from, _header, stream) => Promise.resolve(stream.end()));
  }
  introduce(agent, server);
  await until(() => connected(agent, 'b') && connected(server, 'a'));
  t.deepEqual([server.states()[0]?.isAgent, agent.states()[0]?.isAgent], [true, undefined]);
  const how = { timeoutMs: PATIENCE_MS };
  agent.send('b', 'raft', { term: 9 });
  t.is(await agent.request('b', 'agent.report', {}, how), 'noted');
  await t.throwsAsync(agent.request('b', 'cluster.members', {}, how), { message: /agents may not ask/ });
  await t.throwsAsync(agent.openStream('b', 'kubelet.exec', {}), { message: /no such stream method/ });
  t.deepEqual(got, [], 'no consensus message of an agent counts');
  t.is(await server.request('a', 'cluster.members', {}, how), 'changed');
  t.is(await (await server.openStream('a', 'kubelet.exec', {})).read(), undefined);
});

test("the heartbeat counts ping replies as late relative to the fastest round trip, whatever the peer's distance", (t) => {
  for (const farMs of [1, 180]) {
    const { clock, move } = byHand();
    let count = 0;
    const heartbeat: LinkHeartbeat = new LinkHeartbeat(
      clock,
      (id) => {
        count += 1;
        clock.after(
          count % 5 === 0 ? farMs + 220 : farMs,
          () => (heartbeat.heard(), heartbeat.answered(id, undefined)),
        );
      },
      () => t.fail('it is not silent'),
    );
    heartbeat.start();
    move(150_500);
    heartbeat.stop();
    t.deepEqual(heartbeat.late, { answers: 60, late: 12 });
  }
});

test('the heartbeat does not count a ping reply as late when the local event loop delayed it', (t) => {
  const { clock: inner, move } = byHand();
  const { clock, setBusy } = busyClock(inner);
  let count = 0;
  const heartbeat: LinkHeartbeat = new LinkHeartbeat(
    clock,
    (id) => {
      count += 1;
      setBusy(count % 5 === 0);
      clock.after(count % 5 === 0 ? 220 : 1, () => (heartbeat.heard(), heartbeat.answered(id, undefined)));
    },
    () => t.fail('it is not silent'),
  );
  heartbeat.start();
  move(150_500);
  heartbeat.stop();
  t.deepEqual(heartbeat.late, { answers: 60, late: 0 });
});

test('a due ping is sent with the next outgoing frame, or on its own if no frame is sent', (t) => {
  const { clock, move } = byHand();
  const pings: number[] = [];
  const heartbeat: LinkHeartbeat = new LinkHeartbeat(
    clock,
    (id) => {
      pings.push(clock.monotonicMs());
      clock.after(1, () => (heartbeat.heard(), heartbeat.answered(id, undefined)));
    },
    () => t.fail('it is not silent'),
  );
  heartbeat.start();
  for (let frames = 0; frames < 15; frames += 1) {
    move(200);
    heartbeat.ride();
  }
  t.deepEqual(pings, [1000, 2000, 3000]);
  move(4600);
  t.deepEqual(pings.slice(3), [5000, 7000]);
  heartbeat.stop();
  heartbeat.ride();
  t.is(pings.length, 5);
});
