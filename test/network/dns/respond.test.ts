/** Packets in and packets out, in virtual time: caches, search lists, resolvers that are slow, wrong, silent or ask us back. */
import { decode, encode, type Answer, type DecodedPacket, type RecordType } from 'dns-packet';
import test from 'ava';

import { createSimDatagramNet, createSimDatagrams } from '#src/lab/sim/datagrams.ts';
import { createSimLog } from '#src/lab/sim/log.ts';
import { createForwarder } from '#src/network/dns/forward.ts';
import { createResponder, type DnsSurroundings, type Responder } from '#src/network/dns/respond.ts';
import { createWorld } from '#src/lab/sim/clock.ts';
import { createPrng, createSimRandom } from '#src/lab/sim/random.ts';
import { runFor, settle } from '#test/support/virtual.ts';
import { pod, service, slice, viewFrom } from './objects.ts';

const POD = '10.64.0.2';
const RESOLVER = { host: '192.0.2.53', port: 53 };
const OTHER = { host: '192.0.2.54', port: 53 };

type Resolver = (
  name: string,
  way: 'udp' | 'tcp',
  message: Uint8Array,
) => (Partial<DecodedPacket> & { code?: number }) | 'silence';

/** As resolvers end their answers that know it. */
const EDNS = { type: 'OPT', name: '.', udpPayloadSize: 1232, flags: 0, options: [] } as unknown as Answer;
const hasEdns = (message: Uint8Array): boolean => (decode(Buffer.from(message)).additionals ?? []).length > 0;

interface Stage {
  responder: Responder;
  trouble: () => string | undefined;
  /** What the resolver was asked for, in small letters. */
  asked: string[];
  ask: (
    name: string,
    options?: { type?: RecordType; from?: string; edns?: number },
  ) => Promise<DecodedPacket | undefined>;
  run: (ms: number) => Promise<void>;
}

async function stage(resolver: Resolver, surroundings: Partial<DnsSurroundings> = {}): Promise<Stage> {
  const world = createWorld();
  const clock = world.clock();
  const net = createSimDatagramNet();
  const log = createSimLog(clock);
  const asked: string[] = [];
  await createSimDatagrams(net, { clock, address: RESOLVER.host }).serve({
    ...RESOLVER,
    handle(message, { way }, answer) {
      const { id, questions = [] } = decode(Buffer.from(message));
      const name = questions[0]?.name.toLowerCase() ?? '';
      asked.push(way === 'tcp' ? `${name} by TCP` : name);
      const told = resolver(name, way, message);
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
  const around = (): DnsSurroundings => ({
    servers: [RESOLVER],
    stubDomains: {},
    searches: ['corp.example'],
    ...surroundings,
  });
  const datagrams = createSimDatagrams(net, { clock, address: '10.65.0.10' });
  const random = createSimRandom(createPrng(7));
  const forwarder = createForwarder({ datagrams, clock, random, log, upstreams: around });
  const responder = createResponder({ view, forwarder, log, surroundings: around });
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
      responder.handle(question, { address: from, way: 'udp' }, (bytes) => void (reply = decode(Buffer.from(bytes))));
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

test('a Service is answered with authority; the letters of the question come back', async (t) => {
  const { ask, asked } = await stage(onlyExample);
  for (const name of ['web.shop.svc.cluster.local', 'Web.shop.svc.Cluster.local', 'web.shop.svc.cluster.local']) {
    const reply = await ask(name);
    t.deepEqual(dataOf(reply), ['10.65.0.7']);
    t.is(reply?.questions?.[0]?.name, name);
    t.true(reply?.flag_aa);
  }
  t.deepEqual(asked, []);
});

test('many endpoints: what fits, a sign that there is more, and each its turn at being first', async (t) => {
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

test('other names are asked for once while they hold, and their time runs down', async (t) => {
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

test('what is not there is remembered as long as its zone says', async (t) => {
  const { ask, asked, run } = await stage(onlyExample);
  t.is(codeOf(await ask('none.example.com')), 3);
  t.is(codeOf(await ask('none.example.com')), 3);
  t.is(asked.length, 1);
  await run(10_000);
  await ask('none.example.com');
  t.is(asked.length, 2);
});

test('an alias to a name without an address yet is not remembered as long as the alias itself', async (t) => {
  const alias: Answer = { type: 'CNAME', name: 'new.example.com', data: 'example.com', ttl: 3600 };
  let answers: Answer[] = [alias];
  const { ask, run } = await stage(() => ({ answers, authorities: answers.length > 1 ? [] : [start] }));
  t.deepEqual(dataOf(await ask('new.example.com')), ['example.com']);
  answers = [alias, address('example.com')];
  await run(10_000);
  t.deepEqual(dataOf(await ask('new.example.com')), ['example.com', '192.0.2.80']);
});

test('a Pod that goes through its search list has the answer the first time', async (t) => {
  const { ask, asked } = await stage(onlyExample);
  const reply = await ask('example.com.shop.svc.cluster.local', { from: POD });
  t.deepEqual(dataOf(reply), ['example.com', '192.0.2.80']);
  t.deepEqual(asked, ['example.com.corp.example', 'example.com']);
  // Who is no Pod of that namespace asked for exactly this name.
  t.is(codeOf(await ask('example.com.shop.svc.cluster.local')), 3);
  // So did one whose name is nowhere: it goes on by itself.
  t.is(codeOf(await ask('nowhere.shop.svc.cluster.local', { from: POD })), 3);
  t.deepEqual(dataOf(await ask('web.shop.shop.svc.cluster.local', { from: POD })), [
    'web.shop.svc.cluster.local',
    '10.65.0.7',
  ]);
});

test('the domain of systemd, which is a dot, is no reason to ask in vain', async (t) => {
  const { ask, asked } = await stage(onlyExample, { searches: ['.'] });
  const reply = await ask('example.com.shop.svc.cluster.local', { from: POD });
  t.deepEqual(dataOf(reply), ['example.com', '192.0.2.80']);
  t.is(codeOf(await ask('word.shop.svc.cluster.local', { from: POD })), 3);
  t.deepEqual(asked, ['example.com']);
});

test('an endpoint that is not ready is looked for nowhere else', async (t) => {
  const { ask, asked } = await stage((name) => ({ answers: [address(name)] }));
  t.is(codeOf(await ask('db-9.db.shop.svc.cluster.local', { from: POD })), 3);
  t.deepEqual(asked, []);
});

test('a type that no library knows is passed on as it is', async (t) => {
  const data = Buffer.from('\0\x01\0');
  const type = 'UNKNOWN_65' as RecordType;
  const { ask } = await stage((name) => ({ answers: [{ name, type, data, ttl: 60 } as Answer] }));
  t.deepEqual(dataOf(await ask('example.com', { type })), [data]);
});

test('an ExternalName comes with the address behind it', async (t) => {
  const { ask } = await stage(onlyExample);
  t.deepEqual(dataOf(await ask('old.shop.svc.cluster.local')), ['example.com', '192.0.2.80']);
});

test('an answer that was cut is asked for again over TCP', async (t) => {
  const { ask, asked } = await stage((name, way) => (way === 'udp' ? { flags: 0x0200 } : { answers: [address(name)] }));
  t.deepEqual(dataOf(await ask('long.example.com')), ['192.0.2.80']);
  t.deepEqual(asked, ['long.example.com', 'long.example.com by TCP']);
});

test('a resolver that cuts its answers and has no TCP gives what it has told', async (t) => {
  const { ask } = await stage((name, way) =>
    way === 'tcp' ? 'silence' : { flags: 0x0200, answers: name === 'empty.example.com' ? [] : [address(name)] },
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
  test(`a resolver that knows no EDNS and says ${said} is asked without, from then on at once`, async (t) => {
    const { ask, asked } = await stage((name, _way, message) =>
      hasEdns(message) ? { ...told, additionals: [] } : { answers: [address(name)] },
    );
    t.deepEqual(dataOf(await ask('a.example.com')), ['192.0.2.80']);
    t.deepEqual(dataOf(await ask('b.example.com')), ['192.0.2.80']);
    t.deepEqual(asked, ['a.example.com', 'a.example.com', 'b.example.com']);
  });

test('a resolver that drops questions with EDNS is found out; one lost packet proves nothing', async (t) => {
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

test('a resolver that fails: the next one is asked, and then first', async (t) => {
  const { ask, asked } = await stage(onlyExample, { servers: [OTHER, RESOLVER] });
  t.deepEqual(dataOf(await ask('example.com')), ['192.0.2.80']);
  t.is(asked.length, 1);
  const alone = await stage(() => ({ code: 2 }));
  t.is(codeOf(await alone.ask('example.com')), 2);
  t.is(alone.asked.length, 1);
  const nobody = await stage(onlyExample, { servers: [] });
  t.is(codeOf(await nobody.ask('example.com')), 5);
});

test('stub domains have servers of their own, the closest domain first', async (t) => {
  const { ask, asked } = await stage(onlyExample, {
    servers: [],
    stubDomains: { com: [OTHER], 'example.com': [RESOLVER] },
  });
  t.deepEqual(dataOf(await ask('example.com')), ['192.0.2.80']);
  t.is(codeOf(await ask('example.org')), 5);
  t.deepEqual(asked, ['example.com']);
});

test('a resolver that asks us what we asked it is found out at once', async (t) => {
  let back: Responder | undefined;
  const { ask, responder, trouble, asked } = await stage((_, __, message) => {
    let code = 0;
    back?.handle(message, { address: '127.0.0.1', way: 'udp' }, (reply) => void (code = (reply[3] ?? 0) & 15));
    return { code };
  });
  back = responder;
  t.is(trouble(), undefined);
  t.is(codeOf(await ask('somewhere.example.com')), 2);
  t.is(asked.length, 1);
  t.regex(trouble() ?? '', /in a circle.*192\.0\.2\.53.*dns\.upstream/);
});

test('a name that is by chance asked for in small letters is no echo when the next program asks', async (t) => {
  const world = createWorld();
  const clock = world.clock();
  const forwarder = createForwarder({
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

test('nobody sees the letters in which a name was asked for elsewhere', async (t) => {
  const world = createWorld();
  const clock = world.clock();
  const net = createSimDatagramNet();
  await createSimDatagrams(net, { clock, address: RESOLVER.host }).serve({
    ...RESOLVER,
    handle(message, _, answer) {
      const { id, questions = [] } = decode(Buffer.from(message));
      const reply = encode({ type: 'response', id, questions });
      reply.writeUInt16BE(1, 6);
      // The name asked for is an alias of `www` below it; both are named by the place of the question.
      answer(Buffer.concat([reply, Buffer.from('c00c000500010000003c000603777777c00c', 'hex')]));
    },
  });
  const forwarder = createForwarder({
    datagrams: createSimDatagrams(net, { clock, address: '10.65.0.10' }),
    clock,
    random: createSimRandom(createPrng(7)),
    log: createSimLog(clock),
    upstreams: () => ({ servers: [RESOLVER], stubDomains: {} }),
  });
  const told = await settle(world, forwarder.ask({ name: 'api.example.com', type: 'A' }, { dnssec: false }));
  t.like(told.answers[0], { name: 'api.example.com', data: 'www.api.example.com' });
});

test('a resolver that cannot find one name is the first to be asked for the next', async (t) => {
  const world = createWorld();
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
  const forwarder = createForwarder({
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

test('junk gets a refusal or nothing, and the next question its answer', async (t) => {
  const { ask, responder } = await stage(onlyExample);
  const prng = createPrng(11);
  const good = encode({ id: 1, flags: 0x0100, questions: [{ name: 'web.shop.svc.cluster.local', type: 'A' }] });
  let refusals = 0;
  for (let i = 0; i < 5000; i += 1) {
    const bytes = Uint8Array.from(prng.chance(0.5) ? good : prng.bytes(prng.below(80)));
    for (let flips = prng.below(6); flips > 0 && bytes.length > 0; flips -= 1)
      bytes[prng.below(bytes.length)] = prng.below(256);
    responder.handle(bytes, { address: POD, way: prng.chance(0.5) ? 'udp' : 'tcp' }, (reply) => {
      t_is(((reply[2] ?? 0) & 0x80) >> 7, 1);
      if (((reply[3] ?? 0) & 15) !== 0) refusals += 1;
    });
  }
  t.true(refusals > 500);
  t.deepEqual(dataOf(await ask('web.shop.svc.cluster.local')), ['10.65.0.7']);
});

test('an answer that comes as a question is dropped, or two servers would talk for ever', async (t) => {
  const { responder, ask } = await stage(onlyExample);
  const reply = encode({ type: 'response', id: 1, questions: [{ name: 'example.com', type: 'A' }] });
  responder.handle(reply, { address: POD, way: 'udp' }, () => t.fail());
  // A forwarded question takes as long as an answer to the reply would.
  t.not(dataOf(await ask('example.com')).length, 0);
});
