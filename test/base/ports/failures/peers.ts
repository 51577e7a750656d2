/**
 * Provokes the failures of the Peers port, both over real TLS links and on the plain network that replaces them in
 * consensus simulations.
 */
import type { ExecutionContext } from 'ava';
import { pause } from '#src/base/loop.ts';
import type { ByteStream, Peers } from '#src/base/ports/peers.ts';
import { STREAMS_PER_LINK_MAX } from '#src/consensus/wire/bulk-link.ts';
import { STREAM_WINDOW_BYTES } from '#src/consensus/wire/byte-stream.ts';
import { PEER_REQUESTS_MAX } from '#src/consensus/wire/peer-link.ts';
import { createWire, type Wire } from '#src/consensus/wire/wire.ts';
import { createRandom } from '#src/drivers/random.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { calmPeerNetworkQuality, SimPeerNetwork } from '#src/sim/consensus/network.ts';
import { createPrng } from '#src/sim/random.ts';
import { createEventTraceHash } from '#src/sim/state-checks.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { settle } from '#test/support/virtual.ts';
import type { PortFailures, Provoke } from '../contracts/failures.ts';
import { HOST, issuer, PATIENCE_MS, realMachine, SHORT_MS } from './machines.ts';

/** The failures of the peer network, as `operation CODE`. */
const PEER_FAILURES = [
  'request WIRE_UNREACHABLE',
  'request WIRE_TIMEOUT',
  'request WIRE_LOST',
  'request WIRE_OVERLOADED',
  'request WIRE_NO_METHOD',
  'request WIRE_HANDLER',
  'openStream WIRE_UNREACHABLE',
  'openStream WIRE_REFUSED',
  'openStream WIRE_OVERLOADED',
  'openStream WIRE_LOST',
  'read WIRE_LOST',
  'read WIRE_CANCELLED',
  'write WIRE_LOST',
] as const;

interface Pair {
  a: Peers;
  b: Peers;
  /** Kills the process of peer b. */
  kill: () => void;
  /** Repeats the call until the link is overloaded. */
  flood: (call: () => Promise<unknown>, limit: number) => Promise<unknown>;
}
type On = (act: (pair: Pair) => Promise<unknown>) => Provoke;

const never = (): Promise<never> => new Promise(() => undefined);
const ask = (a: Peers, timeoutMs = PATIENCE_MS): Promise<unknown> => a.request('b', 'method', 1, { timeoutMs });

const real: On = (act) => async (t: ExecutionContext) => {
  const { clock, crypto, transport } = realMachine();
  const issue = await issuer(crypto);
  const start = async (self: string): Promise<Wire> => {
    const wire = await createWire({
      transport,
      clock,
      random: createRandom(),
      log: memoryLog(),
      self,
      clusterId: 'c1',
      incarnation: self,
      version: 'test',
      identity: await issue(self),
      listen: { host: HOST, port: 0 },
    });
    t.teardown(() => wire.close());
    return wire;
  };
  const a = await start('a');
  const b = await start('b');
  a.setAddress('b', `${HOST}:${b.port}`);
  const endMs = clock.monotonicMs() + PATIENCE_MS;
  while (a.states()[0]?.connected !== true && clock.monotonicMs() < endMs) await pause(clock, 5);
  return act({
    a,
    b,
    kill: () => void b.close(),
    flood: (call, limit) => Promise.all(Array.from({ length: limit + 1 }, call)),
  });
};

const simulated: On = (act) => () => {
  const world = createSimWorld();
  const network = new SimPeerNetwork({ world, prng: createPrng(7), trace: createEventTraceHash() });
  network.quality = { ...calmPeerNetworkQuality, breakChance: 0 };
  const b = network.enter('b', world.clock());
  const a = network.enter('a', world.clock());
  const flood: Pair['flood'] = (call) => {
    network.quality = { ...network.quality, overloadChance: 1 };
    return call();
  };
  return settle(world, act({ a, b, kill: () => network.leave('b', 'process'), flood }));
};

/** Opens a stream to peer b, which accepts it and passes its end to `then`. */
function accepted({ a, b }: Pair, then: (stream: ByteStream) => void): Promise<ByteStream> {
  b.onStream('method', async (_from, _header, stream) => then(stream));
  return a.openStream('b', 'method', null);
}

const onAny = (on: On) => ({
  'request WIRE_UNREACHABLE': on(({ a }) => a.request('c', 'method', 1, { timeoutMs: PATIENCE_MS })),
  'request WIRE_TIMEOUT': on(({ a, b }) => {
    b.onRequest('method', never);
    return ask(a, SHORT_MS);
  }),
  'request WIRE_LOST': on(({ a, b, kill }) => {
    b.onRequest('method', () => {
      kill();
      return never();
    });
    return ask(a);
  }),
  'request WIRE_OVERLOADED': on(({ a, b, flood }) => {
    b.onRequest('method', never);
    return flood(() => ask(a), PEER_REQUESTS_MAX);
  }),
  'request WIRE_NO_METHOD': on(({ a }) => ask(a)),
  'request WIRE_HANDLER': on(({ a, b }) => {
    b.onRequest('method', () => Promise.reject(new TypeError('a mistake')));
    return ask(a);
  }),
  'openStream WIRE_UNREACHABLE': on(({ a }) => a.openStream('c', 'method', null)),
  'openStream WIRE_REFUSED': on(({ a }) => a.openStream('b', 'method', null)),
  'openStream WIRE_OVERLOADED': on(({ a, b, flood }) => {
    b.onStream('method', never);
    return flood(() => a.openStream('b', 'method', null), STREAMS_PER_LINK_MAX);
  }),
  'read WIRE_CANCELLED': on(async (pair) => {
    const stream = await accepted(pair, (far) => void far.read().then(() => far.cancel('enough')));
    await stream.write(Uint8Array.of(1));
    return stream.read();
  }),
  'read WIRE_LOST': on(async (pair) => {
    const stream = await accepted(pair, () => undefined);
    pair.kill();
    return stream.read();
  }),
  'write WIRE_LOST': on(async (pair) => {
    const stream = await accepted(pair, () => undefined);
    pair.kill();
    return stream.write(new Uint8Array(2 * STREAM_WINDOW_BYTES));
  }),
});

export const peerFailures: PortFailures<(typeof PEER_FAILURES)[number]> = {
  port: 'peers',
  failures: PEER_FAILURES,
  sources: ['wire', 'links', 'peer-link', 'request-server', 'bulk-link', 'byte-stream'].map(
    (name) => `src/consensus/wire/${name}.ts`,
  ),
  // WIRE_FRAME and WIRE_CLOSED are excluded because they close a link, and callers see them as WIRE_LOST.
  codes: /^WIRE_(?!FRAME|CLOSED)/,
  real: {
    ...onAny(real),
    'openStream WIRE_LOST': real(({ a, b, kill }) => {
      b.onStream('method', () => {
        kill();
        return never();
      });
      return a.openStream('b', 'method', null);
    }),
  },
  simulated: {
    ...onAny(simulated),
    'openStream WIRE_LOST'() {
      const world = createSimWorld();
      const network = new SimPeerNetwork({ world, prng: createPrng(7), trace: createEventTraceHash() });
      network.quality = { ...calmPeerNetworkQuality, breakChance: 1 };
      network.enter('b', world.clock());
      return network.enter('a', world.clock()).openStream('b', 'method', null);
    },
  },
};
