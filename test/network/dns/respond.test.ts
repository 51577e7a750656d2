/**
 * Packet-level tests of the DNS responder in virtual time: caching, search lists, and upstream resolvers that are slow,
 * wrong or unresponsive, or that forward back to us.
 */
import { decode, encode, type Answer, type DecodedPacket, type RecordType } from 'dns-packet';
import test from 'ava';

import { createSimDatagramNet, createSimDatagrams } from '#src/sim/datagrams.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createDnsForwarder } from '#src/network/dns/forward.ts';
import { createDnsResponder, type DnsResponder, type HostDnsConfig } from '#src/network/dns/respond.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { runFor, settle } from '#test/support/virtual.ts';
import { pod, service, slice, viewFrom } from './objects.ts';

const POD = '10.64.0.2';
const RESOLVER = { host: '192.0.2.53', port: 53 };
const OTHER = { host: '192.0.2.54', port: 53 };

type Resolver = (
  name: string,
  transport: 'udp' | 'tcp',
  message: Uint8Array,
) => (Partial<DecodedPacket> & { code?: number }) | 'silence';

/** The OPT record that resolvers with EDNS support append to their answers. */
const EDNS = { type: 'OPT', name: '.', udpPayloadSize: 1232, flags: 0, options: [] } as unknown as Answer;
const hasEdns = (message: Uint8Array): boolean => (decode(Buffer.from(message)).additionals ?? []).length > 0;

interface Stage {
  responder: DnsResponder;
  trouble: () => string | undefined;
  /** The names that the upstream resolver was queried for, in lower case. */
  asked: string[];
  ask: (
    name: string,
    options?: { type?: RecordType; from?: string; edns?: number },
  ) => Promise<DecodedPacket | undefined>;
  run: (ms: number) => Promise<void>;
}

async function stage(resolver: Resolver, surroundings: Partial<HostDnsConfig> = {}): Promise<Stage> {
  const world = createSimWorld();
  const clock = world.clock();
  const net = createSimDatagramNet();
  const log = createSimLog(clock);
  const asked: string[] = [];
  await createSimDatagrams(net, { clock, address: RESOLVER.host }).serve({
    ...RESOLVER,
    handle(message, { transport }, answer) {
      const { id, questions = [] } = decode(Buffer.from(message));
      const name = questions[0]?.name.toLowerCase() ?? '';
      asked.push(transport === 'tcp' ? `${name} by TCP` : name);
      const told = resolver(name, transport, message);
      if (told === 'silence') return;
      const { code = 0, flags = 0, ...rest } = told;
      answer(encode({ type: 'response', id, questions, flags: flags | code, additionals: [EDNS], ...rest }));
    },
  });
  const view = viewFrom({
    services: [
      service('web', { clusterIP: '10.65.0.7' }),
      service('db', { clusterIP: 'None' }),
      service('old', { type: 'ExternalName', externalName: 'example.com' }),
    ],
    slices: [
      slice(
        'db',
        Array.from({ length: 40 }, (_, i) => ({ addresses: [`10.64.1.${i + 1}`] })),
      ),
    ],
    pods: [pod('one', POD)],
  });
  const around = (): HostDnsConfig => ({
    servers: [RESOLVER],
    stubDomains: {},
    searches: ['corp.example'],
    ...surroundings,
  });
  const datagrams = createSimDatagrams(net, { clock, address: '10.65.0.10' });
  const random = createSimRandom(createPrng(7));
  const forwarder = createDnsForwarder({ datagrams, clock, random, log, upstreams: around });
  const responder = createDnsResponder({ view, forwarder, log, surroundings: around });
  let id = 0;
  return {
    responder,
    trouble: () => forwarder.trouble(),
    asked,
    run: (ms) => runFor(world, ms),
    async ask(name, { type = 'A', from = '10.64.9.9', edns } = {}) {
      let reply: DecodedPacket | undefined;
      id += 1;
      const option = { type: 'OPT', name: '.', udpPayloadSize: edns ?? 0, flags: 0, options: [] } as unknown as Answer;
      const question = encode({ id, flags: 0x0100, questions: [{ name, type }], additionals: edns ? [option] : [] });
      responder.handle(
        question,
        { address: from, transport: 'udp' },
        (bytes) => void (reply = decode(Buffer.from(bytes))),
      );
      await runFor(world, 6000);
      if (reply) t_is(reply.id, id);
      return reply;
    },
  };
}

function t_is(got: number | undefined, want: number): void {
  if (got !== want) throw new Error(`the answer has id ${got}, not ${want}`);
}

const address = (name: string, data = '192.0.2.80', ttl = 60): Answer => ({ type: 'A', name, data, ttl });
const start: Answer = {
  type: 'SOA',
  name: 'example.com',
  ttl: 20,
  data: { mname: 'ns.example.com', rname: 'root.example.com', minimum: 10 },
};
const onlyExample: Resolver = (name) =>
  name === 'example.com' ? { answers: [address(name)] } : { code: 3, authorities: [start] };
const dataOf = (reply: DecodedPacket | undefined): unknown[] =>
  (reply?.answers ?? []).map((one) => ('data' in one ? one.data : one.type));
const codeOf = (reply: DecodedPacket | undefined): number => (reply?.flags ?? 0) & 15;

test('a Service name gets an authoritative DNS answer that preserves the case of the query', async (t) => {
  const { ask, asked } = await stage(onlyExample);
  for (const name of ['web.shop.svc.cluster.local', 'Web.shop.svc.Cluster.local', 'web.shop.svc.cluster.local']) {
    const reply = await ask(name);
    t.deepEqual(dataOf(reply), ['10.65.0.7']);
    t.is(reply?.questions?.[0]?.name, name);
    t.true(reply?.flag_aa);
  }
  t.deepEqual(asked, []);
});

test('a DNS answer with too many endpoints is truncated with the TC flag, and its records rotate between queries', async (t) => {
  const { ask } = await stage(onlyExample);
  const name = 'db.shop.svc.cluster.local';
  const cut = await ask(name);
  t.true(cut?.flag_tc);
  t.is(cut?.answers?.length, 29);
  const first = await ask(name, { edns: 4096 });
  const second = await ask(name, { edns: 4096 });
  t.false(first?.flag_tc);
  t.is(first?.answers?.length, 40);
  t.notDeepEqual(dataOf(first)[0], dataOf(second)[0]);
});

test('an external name is cached for its TTL, which counts down in later answers', async (t) => {
  const { ask, asked, run } = await stage(onlyExample);
  t.deepEqual(dataOf(await ask('example.com')), ['192.0.2.80']);
  await run(10_000);
  const later = await ask('example.com');
  t.like(later?.answers?.[0], { ttl: 45 });
  t.deepEqual(asked, ['example.com']);
  await run(60_000);
  await ask('example.com');
  t.is(asked.length, 2);
});

test('an NXDOMAIN answer is cached for the negative TTL of its zone', async (t) => {
  const { ask, asked, run } = await stage(onlyExample);
  t.is(codeOf(await ask('none.example.com')), 3);
  t.is(codeOf(await ask('none.example.com')), 3);
  t.is(asked.length, 1);
  await run(10_000);
  await ask('none.example.com');
  t.is(asked.length, 2);
});

test("a CNAME whose target has no address yet is cached for the negative TTL, not for the CNAME's TTL", async (t) => {
  const alias: Answer = { type: 'CNAME', name: 'new.example.com', data: 'example.com', ttl: 3600 };
  let answers: Answer[] = [alias];
  const { ask, run } = await stage(() => ({ answers, authorities: answers.length > 1 ? [] : [start] }));
  t.deepEqual(dataOf(await ask('new.example.com')), ['example.com']);
  answers = [alias, address('example.com')];
  await run(10_000);
  t.deepEqual(dataOf(await ask('new.example.com')), ['example.com', '192.0.2.80']);
});

test("a Pod's first search-list query for an external name already returns the final answer", async (t) => {
  const { ask, asked } = await stage(onlyExample);
  const reply = await ask('example.com.shop.svc.cluster.local', { from: POD });
  t.deepEqual(dataOf(reply), ['example.com', '192.0.2.80']);
  t.deepEqual(asked, ['example.com.corp.example', 'example.com']);
  // For a client that is not a Pod of that namespace, the name is taken literally and not as a search-list expansion.
  t.is(codeOf(await ask('example.com.shop.svc.cluster.local')), 3);
  // A name that exists nowhere also gets NXDOMAIN, and the Pod continues through its search list by itself.
  t.is(codeOf(await ask('nowhere.shop.svc.cluster.local', { from: POD })), 3);
  t.deepEqual(dataOf(await ask('web.shop.shop.svc.cluster.local', { from: POD })), [
    'web.shop.svc.cluster.local',
    '10.65.0.7',
  ]);
});

test("systemd's search domain '.' causes no extra upstream query", async (t) => {
  const { ask, asked } = await stage(onlyExample, { searches: ['.'] });
  const reply = await ask('example.com.shop.svc.cluster.local', { from: POD });
  t.deepEqual(dataOf(reply), ['example.com', '192.0.2.80']);
  t.is(codeOf(await ask('word.shop.svc.cluster.local', { from: POD })), 3);
  t.deepEqual(asked, ['example.com']);
});

test('the name of an endpoint that is not ready gets NXDOMAIN without an upstream query', async (t) => {
  const { ask, asked } = await stage((name) => ({ answers: [address(name)] }));
  t.is(codeOf(await ask('db-9.db.shop.svc.cluster.local', { from: POD })), 3);
  t.deepEqual(asked, []);
});

test('a DNS record of an unknown type is forwarded unchanged', async (t) => {
  const data = Buffer.from('\0\x01\0');
  const type = 'UNKNOWN_65' as RecordType;
  const { ask } = await stage((name) => ({ answers: [{ name, type, data, ttl: 60 } as Answer] }));
  t.deepEqual(dataOf(await ask('example.com', { type })), [data]);
});

test('the answer for an ExternalName Service includes the address of its target', async (t) => {
  const { ask } = await stage(onlyExample);
  t.deepEqual(dataOf(await ask('old.shop.svc.cluster.local')), ['example.com', '192.0.2.80']);
});

test('a truncated upstream answer is retried over TCP', async (t) => {
  const { ask, asked } = await stage((name, transport) =>
    transport === 'udp' ? { flags: 0x0200 } : { answers: [address(name)] },
  );
  t.deepEqual(dataOf(await ask('long.example.com')), ['192.0.2.80']);
  t.deepEqual(asked, ['long.example.com', 'long.example.com by TCP']);
});

test('a truncated upstream answer is used as it is when the resolver does not respond over TCP', async (t) => {
  const { ask } = await stage((name, transport) =>
    transport === 'tcp' ? 'silence' : { flags: 0x0200, answers: name === 'empty.example.com' ? [] : [address(name)] },
  );
  t.deepEqual(dataOf(await ask('long.example.com')), ['192.0.2.80']);
  t.is(codeOf(await ask('empty.example.com')), 2);
});

for (const [said, told] of [
  ['FORMERR', { code: 1 }],
  ['FORMERR without the question', { code: 1, questions: [] as never }],
  ['NOTIMP', { code: 4 }],
  ['SERVFAIL', { code: 2 }],
] as const)
  test(`a resolver that responds to EDNS with ${said} is queried again without EDNS, and later queries skip EDNS`, async (t) => {
    const { ask, asked } = await stage((name, _way, message) =>
      hasEdns(message) ? { ...told, additionals: [] } : { answers: [address(name)] },
    );
    t.deepEqual(dataOf(await ask('a.example.com')), ['192.0.2.80']);
    t.deepEqual(dataOf(await ask('b.example.com')), ['192.0.2.80']);
    t.deepEqual(asked, ['a.example.com', 'a.example.com', 'b.example.com']);
  });

test('EDNS is turned off for a resolver that drops EDNS queries, but not after a single lost packet', async (t) => {
  const { ask, asked } = await stage((name, _way, message) =>
    hasEdns(message) ? 'silence' : { answers: [address(name)] },
  );
  const names = ['a', 'b', 'c', 'd'].map((letter) => `${letter}.example.com`);
  for (const name of names) t.deepEqual(dataOf(await ask(name)), ['192.0.2.80']);
  t.deepEqual(asked, [...names.slice(0, 2).flatMap((name) => [name, name]), ...names.slice(2)]);

  let isLost = true;
  const lossy = await stage((name, _way, message) => {
    const isDropped = isLost;
    isLost = false;
    return isDropped ? 'silence' : { answers: [address(name, hasEdns(message) ? '192.0.2.1' : '192.0.2.2')] };
  });
  t.deepEqual(dataOf(await lossy.ask('a.example.com')), ['192.0.2.2']);
  t.deepEqual(dataOf(await lossy.ask('b.example.com')), ['192.0.2.1'], 'with EDNS again');
});

test('when an upstream resolver fails, the next one is queried and becomes the preferred one', async (t) => {
  const { ask, asked } = await stage(onlyExample, { servers: [OTHER, RESOLVER] });
  t.deepEqual(dataOf(await ask('example.com')), ['192.0.2.80']);
  t.is(asked.length, 1);
  const alone = await stage(() => ({ code: 2 }));
  t.is(codeOf(await alone.ask('example.com')), 2);
  t.is(alone.asked.length, 1);
  const nobody = await stage(onlyExample, { servers: [] });
  t.is(codeOf(await nobody.ask('example.com')), 5);
});

test('stub domains are forwarded to their own servers, and the most specific domain wins', async (t) => {
  const { ask, asked } = await stage(onlyExample, {
    servers: [],
    stubDomains: { com: [OTHER], 'example.com': [RESOLVER] },
  });
  t.deepEqual(dataOf(await ask('example.com')), ['192.0.2.80']);
  t.is(codeOf(await ask('example.org')), 5);
  t.deepEqual(asked, ['example.com']);
});

test('a forwarding loop through an upstream resolver is detected at once and reported', async (t) => {
  let back: DnsResponder | undefined;
  const { ask, responder, trouble, asked } = await stage((_, __, message) => {
    let code = 0;
    back?.handle(message, { address: '127.0.0.1', transport: 'udp' }, (reply) => void (code = (reply[3] ?? 0) & 15));
    return { code };
  });
  back = responder;
  t.is(trouble(), undefined);
  t.is(codeOf(await ask('somewhere.example.com')), 2);
  t.is(asked.length, 1);
  t.regex(trouble() ?? '', /in a circle.*192\.0\.2\.53.*dns\.upstream/);
});

test('a forwarded name whose randomized case happens to be all lower case is not mistaken for a loop when another client queries it', async (t) => {
  const world = createSimWorld();
  const clock = world.clock();
  const forwarder = createDnsForwarder({
    datagrams: createSimDatagrams(createSimDatagramNet(), { clock, address: '10.65.0.10' }),
    clock,
    random: { ...createSimRandom(createPrng(7)), bytes: (length) => new Uint8Array(length) },
    log: createSimLog(clock),
    upstreams: () => ({ servers: [RESOLVER], stubDomains: {} }),
  });
  const asked = forwarder.ask({ name: 'api.github.com', type: 'A' }, { dnssec: false });
  t.false(forwarder.isEcho('api.github.com'));
  await settle(world, asked);
});

test('the randomized case of an upstream query does not appear in the answer to the client', async (t) => {
  const world = createSimWorld();
  const clock = world.clock();
  const net = createSimDatagramNet();
  await createSimDatagrams(net, { clock, address: RESOLVER.host }).serve({
    ...RESOLVER,
    handle(message, _, answer) {
      const { id, questions = [] } = decode(Buffer.from(message));
      const reply = encode({ type: 'response', id, questions });
      reply.writeUInt16BE(1, 6);
      // The queried name is a CNAME for `www` below it. Both names are compression pointers to the question section.
      answer(Buffer.concat([reply, Buffer.from('c00c000500010000003c000603777777c00c', 'hex')]));
    },
  });
  const forwarder = createDnsForwarder({
    datagrams: createSimDatagrams(net, { clock, address: '10.65.0.10' }),
    clock,
    random: createSimRandom(createPrng(7)),
    log: createSimLog(clock),
    upstreams: () => ({ servers: [RESOLVER], stubDomains: {} }),
  });
  const told = await settle(world, forwarder.ask({ name: 'api.example.com', type: 'A' }, { dnssec: false }));
  t.like(told.answers[0], { name: 'api.example.com', data: 'www.api.example.com' });
});

test('an upstream resolver that fails for one name is still queried first for the next name', async (t) => {
  const world = createSimWorld();
  const clock = world.clock();
  const net = createSimDatagramNet();
  const asked: string[] = [];
  for (const { host, port } of [RESOLVER, OTHER])
    await createSimDatagrams(net, { clock, address: host }).serve({
      host,
      port,
      handle(message, _, answer) {
        const { id, questions = [] } = decode(Buffer.from(message));
        const isBroken = host === RESOLVER.host && questions[0]?.name.toLowerCase() === 'broken.example.com';
        asked.push(host);
        answer(encode({ type: 'response', id, questions, flags: isBroken ? 2 : 0, additionals: [EDNS] }));
      },
    });
  const forwarder = createDnsForwarder({
    datagrams: createSimDatagrams(net, { clock, address: '10.65.0.10' }),
    clock,
    random: createSimRandom(createPrng(7)),
    log: createSimLog(clock),
    upstreams: () => ({ servers: [RESOLVER, OTHER], stubDomains: {} }),
  });
  for (const name of ['broken.example.com', 'intern.example.com'])
    await settle(world, forwarder.ask({ name, type: 'A' }, { dnssec: false }));
  t.deepEqual(asked, [RESOLVER.host, OTHER.host, RESOLVER.host]);
});

test('a malformed DNS packet gets an error or no reply, and the next query is still answered', async (t) => {
  const { ask, responder } = await stage(onlyExample);
  const prng = createPrng(11);
  const good = encode({ id: 1, flags: 0x0100, questions: [{ name: 'web.shop.svc.cluster.local', type: 'A' }] });
  let refusals = 0;
  for (let i = 0; i < 5000; i += 1) {
    const bytes = Uint8Array.from(prng.chance(0.5) ? good : prng.bytes(prng.below(80)));
    for (let flips = prng.below(6); flips > 0 && bytes.length > 0; flips -= 1)
      bytes[prng.below(bytes.length)] = prng.below(256);
    responder.handle(bytes, { address: POD, transport: prng.chance(0.5) ? 'udp' : 'tcp' }, (reply) => {
      t_is(((reply[2] ?? 0) & 0x80) >> 7, 1);
      if (((reply[3] ?? 0) & 15) !== 0) refusals += 1;
    });
  }
  t.true(refusals > 500);
  t.deepEqual(dataOf(await ask('web.shop.svc.cluster.local')), ['10.65.0.7']);
});

test('a DNS response received as a query is dropped, so that two servers cannot loop', async (t) => {
  const { responder, ask } = await stage(onlyExample);
  const reply = encode({ type: 'response', id: 1, questions: [{ name: 'example.com', type: 'A' }] });
  responder.handle(reply, { address: POD, transport: 'udp' }, () => t.fail());
  // Send an ordinary forwarded query and wait for it, so that any reply to the dropped packet would have arrived by
  // then.
  t.not(dataOf(await ask('example.com')).length, 0);
});
