/** Links whose connection is broken in ways that nobody tells: over the simulated network, in virtual time. */
import test, { type ExecutionContext } from 'ava';
import { createWorld, type World } from '#src/lab/sim/clock.ts';
import { createSimCrypto } from '#src/lab/sim/crypto.ts';
import { createSimNetwork, type SimNetwork } from '#src/lab/sim/transport.ts';
import { createPrng, createSimRandom } from '#src/lab/sim/random.ts';
import { isFault } from '#src/base/fault.ts';
import { createWire, type Wire } from '#src/consensus/wire/wire.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { runFor, settle } from '#test/support/virtual.ts';

interface Pair {
  world: World;
  network: SimNetwork;
  a: Wire;
  b: Wire;
  log: ReturnType<typeof memoryLog>;
}

async function twoWires(refusal?: (name: string) => string | undefined): Promise<Pair> {
  const world = createWorld();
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
      ...(refusal === undefined || name !== 'a' ? {} : { refusal }),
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

/** Both ways, now. */
async function works(t: ExecutionContext, { world, a, b }: Pair): Promise<void> {
  for (const wire of [a, b]) wire.onRequest('echo', (_from, payload) => Promise.resolve(payload));
  t.is(await settle(world, a.request('b', 'echo', 1, { timeoutMs: 500 })), 1);
  t.is(await settle(world, b.request('a', 'echo', 2, { timeoutMs: 500 })), 2);
}

test('a connection of streams that the other side has forgotten is found out, and the next stream has a new one', async (t) => {
  const pair = await twoWires();
  const { world, network, a, b } = pair;
  b.onStream('say', async (_from, _header, stream) => {
    await stream.write(Uint8Array.of(7));
    // It stays open, as a log that is followed.
  });
  const before = new Set(network.fabric.endsOf('b'));
  const first = await settle(world, a.openStream('b', 'say', {}));
  t.deepEqual([...((await settle(world, first.read())) ?? [])], [7]);
  for (const end of network.fabric.endsOf('b')) if (!before.has(end)) end.forget();
  const lost: unknown[] = [];
  for (const waiting of [first.read(), a.openStream('b', 'say', {})])
    waiting.catch((error: unknown) => lost.push(isFault(error) ? error.code : error));
  await runFor(world, 8000);
  t.true(isConnected(a), 'the link of messages is as it was');
  t.deepEqual(lost, ['WIRE_LOST', 'WIRE_LOST']);
  const third = await settle(world, a.openStream('b', 'say', {}));
  t.deepEqual([...((await settle(world, third.read())) ?? [])], [7]);
});

test('who has taken streams learns as well that the other side has forgotten the connection', async (t) => {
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

test('a long silence on a stream is no silence of the connection', async (t) => {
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

test('a peer that sends and never reads: what waits for it has an end, and so has the link', async (t) => {
  const pair = await twoWires();
  const { world, network, a, b } = pair;
  const megabyte = new Uint8Array(1024 * 1024);
  a.onRequest('much', () => Promise.resolve(megabyte));
  network.fabric.setUnread('a', 'b', true);
  for (let i = 0; i < 200; i += 1) {
    b.request('a', 'much', null, { timeoutMs: 60_000 }).catch(() => undefined); // Nobody reads the answers.
    await runFor(world, 10);
  }
  t.true(network.fabric.mostBuffered < 80 * 1024 * 1024, `${network.fabric.mostBuffered} bytes waited`);
  network.fabric.setUnread('a', 'b', false);
  await runFor(world, 3000);
  await works(t, pair);
});

test('a link of which one side hears nothing is begun anew, though the other side hears it', async (t) => {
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

test('a link that ended before the other side had introduced itself is dialled again', async (t) => {
  const pair = await twoWires();
  const { world, network, a, b } = pair;
  for (const end of network.fabric.endsOf('a')) end.spoil();
  // In place of the other side's first word.
  network.garble('a', Uint8Array.of(1, 2, 3));
  await runFor(world, 2000);
  t.true(isConnected(a) && isConnected(b));
  await works(t, pair);
});

test('bytes that are no frame end the link, which comes back; the node does not', async (t) => {
  const pair = await twoWires();
  const { world, network, a, log } = pair;
  const prng = createPrng(5);
  for (let i = 0; i < 50; i += 1) {
    network.garble('b', prng.bytes(1 + prng.below(64)));
    a.send('b', 'raft', i);
    await runFor(world, 3000);
  }
  t.true(log.lines.filter(({ message }) => message === 'a peer link is refused').length >= 45);
  await works(t, pair);
});

test('a peer that is refused again and again is in the log once, until it was let in', async (t) => {
  let reason: string | undefined = 'b was removed from the cluster';
  const pair = await twoWires(() => reason);
  const { world, log } = pair;
  const refusals = (): number =>
    log.lines.filter(({ level, message }) => level === 'warn' && message === 'a peer link is refused').length;
  await runFor(world, 120_000);
  t.is(refusals(), 1);
  t.true(log.lines.filter(({ message }) => message === 'a peer link is refused').length > 5);
  reason = undefined;
  await runFor(world, 15_000);
  await works(t, pair);
  reason = 'b was removed from the cluster';
  pair.a.judgeAgain();
  await runFor(world, 120_000);
  t.is(refusals(), 2);
});
