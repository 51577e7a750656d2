/**
 * Tests of peer links whose connection breaks without any notification. They use the simulated network and virtual
 * time.
 */
import test, { type ExecutionContext } from 'ava';
import { createSimWorld, type SimWorld } from '#src/sim/clock.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createSimNetwork, type SimNetwork } from '#src/sim/transport.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { createWire, type Wire } from '#src/consensus/wire/wire.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { runFor, settle } from '#test/support/virtual.ts';

interface Pair {
  world: SimWorld;
  network: SimNetwork;
  a: Wire;
  b: Wire;
  log: ReturnType<typeof memoryLog>;
}

async function twoWires(checkAdmission?: (name: string) => string | undefined): Promise<Pair> {
  const world = createSimWorld();
  const network = createSimNetwork({ world, prng: createPrng(1) });
  const crypto = createSimCrypto({ clock: world.clock(), prng: createPrng(2) });
  const authority = await crypto.createAuthority({ commonName: 'peers', validityDays: 1 });
  const log = memoryLog();
  const wireOf = async (name: string, host: string): Promise<Wire> => {
    const clock = world.clock();
    const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
    const subject = { publicKeyPem, commonName: name, usages: [], validityDays: 1 };
    const certificatePem = await crypto.issueCertificate(authority, subject);
    return await createWire({
      transport: network.of(name, clock, host),
      clock,
      random: createSimRandom(createPrng(3)),
      log,
      self: name,
      clusterId: 'c1',
      incarnation: `${name}-1`,
      version: 'test',
      identity: { certificatePem, privateKeyPem, authorityPem: authority.certificatePem },
      listen: { host, port: 7443 },
      ...(checkAdmission === undefined || name !== 'a' ? {} : { checkAdmission }),
    });
  };
  const a = await wireOf('a', '10.0.0.1');
  const b = await wireOf('b', '10.0.0.2');
  a.setAddress('b', '10.0.0.2:7443');
  b.setAddress('a', '10.0.0.1:7443');
  await runFor(world, 100);
  return { world, network, a, b, log };
}

const isConnected = (wire: Wire): boolean => wire.states()[0]?.connected === true;

/** Asserts that requests currently succeed in both directions. */
async function works(t: ExecutionContext, { world, a, b }: Pair): Promise<void> {
  for (const wire of [a, b]) wire.onRequest('echo', (_from, payload) => Promise.resolve(payload));
  t.is(await settle(world, a.request('b', 'echo', 1, { timeoutMs: 500 })), 1);
  t.is(await settle(world, b.request('a', 'echo', 2, { timeoutMs: 500 })), 2);
}

test('a half-open stream connection is detected, its streams fail, and the next stream uses a new connection', async (t) => {
  const pair = await twoWires();
  const { world, network, a, b } = pair;
  b.onStream('say', async (_from, _header, stream) => {
    await stream.write(Uint8Array.of(7));
    // The stream stays open, like a followed container log.
  });
  const before = new Set(network.fabric.endsOf('b'));
  const first = await settle(world, a.openStream('b', 'say', {}));
  t.deepEqual([...((await settle(world, first.read())) ?? [])], [7]);
  for (const end of network.fabric.endsOf('b')) if (!before.has(end)) end.forget();
  const lost: unknown[] = [];
  for (const waiting of [first.read(), a.openStream('b', 'say', {})])
    waiting.catch((error: unknown) => lost.push(isKontikiError(error) ? error.code : error));
  await runFor(world, 8000);
  t.true(isConnected(a), 'the link of messages is as it was');
  t.deepEqual(lost, ['WIRE_LOST', 'WIRE_LOST']);
  const third = await settle(world, a.openStream('b', 'say', {}));
  t.deepEqual([...((await settle(world, third.read())) ?? [])], [7]);
});

test('the side that accepted a stream also detects a half-open connection', async (t) => {
  const { world, network, a, b } = await twoWires();
  let ended = '';
  b.onStream('listen', async (_from, _header, stream) => {
    await stream.read().catch((error: Error) => (ended = error.message));
  });
  const before = new Set(network.fabric.endsOf('a'));
  await settle(world, a.openStream('b', 'listen', {}));
  for (const end of network.fabric.endsOf('a')) if (!before.has(end)) end.forget();
  await runFor(world, 8000);
  t.regex(ended, /silent for/);
});

test('a stream that is idle for a long time does not make its connection time out', async (t) => {
  const { world, a, b } = await twoWires();
  b.onStream('say', async (_from, _header, stream) => {
    await stream.read();
    await stream.write(Uint8Array.of(8));
    stream.end();
  });
  const stream = await settle(world, a.openStream('b', 'say', {}));
  await runFor(world, 60_000);
  await stream.write(Uint8Array.of(1));
  t.deepEqual([...((await settle(world, stream.read())) ?? [])], [8]);
});

test('when a peer sends but never reads, the data buffered for it is bounded and the link is closed', async (t) => {
  const pair = await twoWires();
  const { world, network, a, b } = pair;
  const megabyte = new Uint8Array(1024 * 1024);
  a.onRequest('much', () => Promise.resolve(megabyte));
  network.fabric.setUnread('a', 'b', true);
  for (let i = 0; i < 200; i += 1) {
    b.request('a', 'much', null, { timeoutMs: 60_000 }).catch(() => undefined); // The responses are never read, so these requests are expected to fail.
    await runFor(world, 10);
  }
  t.true(network.fabric.mostBuffered < 80 * 1024 * 1024, `${network.fabric.mostBuffered} bytes waited`);
  network.fabric.setUnread('a', 'b', false);
  await runFor(world, 3000);
  await works(t, pair);
});

test('a peer link on which one side receives nothing is reconnected, although the other direction still works', async (t) => {
  const pair = await twoWires();
  const { world, network, a, b } = pair;
  network.fabric.setUnread('a', 'b', true);
  let reason = '';
  a.onDisconnect((_name, why) => (reason = why));
  for (let i = 0; i < 40; i += 1) {
    b.send('a', 'raft', i);
    await runFor(world, 1000);
  }
  t.regex(reason, /silent for/);
  network.fabric.setUnread('a', 'b', false);
  await runFor(world, 3000);
  await works(t, pair);
});

test("a link that closed before the peer's hello arrived is dialled again", async (t) => {
  const pair = await twoWires();
  const { world, network, a, b } = pair;
  for (const end of network.fabric.endsOf('a')) end.spoil();
  // Garbage arrives instead of the peer's hello.
  network.garble('a', Uint8Array.of(1, 2, 3));
  await runFor(world, 2000);
  t.true(isConnected(a) && isConnected(b));
  await works(t, pair);
});

test('bytes that are not a valid frame close the link, which reconnects, and the node keeps running', async (t) => {
  const pair = await twoWires();
  const { world, network, a, log } = pair;
  const prng = createPrng(5);
  for (let i = 0; i < 50; i += 1) {
    network.garble('b', prng.bytes(1 + prng.below(64)));
    a.send('b', 'raft', i);
    await runFor(world, 3000);
  }
  t.true(log.lines.filter(({ message }) => message === 'a peer connection was refused').length >= 45);
  await works(t, pair);
});

test('a peer that is rejected repeatedly is logged as a warning only once, until it has been admitted again', async (t) => {
  let reason: string | undefined = 'b was removed from the cluster';
  const pair = await twoWires(() => reason);
  const { world, log } = pair;
  const refusals = (): number =>
    log.lines.filter(({ level, message }) => level === 'warn' && message === 'a peer connection was refused').length;
  await runFor(world, 120_000);
  t.is(refusals(), 1);
  t.true(log.lines.filter(({ message }) => message === 'a peer connection was refused').length > 5);
  reason = undefined;
  await runFor(world, 15_000);
  await works(t, pair);
  reason = 'b was removed from the cluster';
  pair.a.judgeAgain();
  await runFor(world, 120_000);
  t.is(refusals(), 2);
});
