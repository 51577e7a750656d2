/** Tests that the proxy sees a visitor's own address through an agent, and that nobody else can name a client. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import { encodeRelayHeader } from '#src/drivers/relay-header.ts';
import type { IngressProxySettings } from '#src/network/ingress/messages.ts';
import { parseProxyProtocolHeader } from '#src/network/ingress/process/proxy-protocol.ts';
import { AGENT, agentBefore } from '#test/support/ingress-agent.ts';
import { certificate, echo, get, HOST, pod, poolOf, proxyLab, routeOf, seen } from '#test/support/ingress-proxy.ts';

const VISITOR = '127.0.9.1';
const OFFICE = '127.0.9.2';
const PATHS = ['/', '/private', '/office', '/banned'];

async function site(t: ExecutionContext, settings: IngressProxySettings = {}) {
  const proxy = await proxyLab(t, settings);
  await proxy.use({
    pools: { pods: poolOf([await pod(t, echo)]) },
    certificates: [await certificate('x.example', '')],
    routes: [
      routeOf('/private', 'pods', { handling: { allow: ['127.0.0.0/24'] } }),
      routeOf('/office', 'pods', { handling: { allow: [`${OFFICE}/32`] } }),
      routeOf('/banned', 'pods', { handling: { deny: [`${VISITOR}/32`] } }),
      routeOf('/limited', 'pods', { handling: { limits: { perMinute: 1, burstMultiplier: 1, free: [] } } }),
      routeOf('/', 'pods'),
    ],
  });
  return proxy;
}

const dial = (port: number, localAddress: string): Socket => connect({ host: HOST, port, localAddress });

function answerOn(socket: Socket, request: string): Promise<string> {
  socket.write(request, 'latin1');
  return text(socket).catch(() => '');
}

const statusesAt = (port: number, from: string, preface = ''): Promise<number[]> =>
  Promise.all(PATHS.map(async (path) => Number((await answerOn(dial(port, from), preface + get(path))).slice(9, 12))));

const headerNaming = (remoteAddress: string, key: string): string =>
  encodeRelayHeader({ remoteAddress, remotePort: 5000, localAddress: HOST, localPort: 80 }, key)!.toString('latin1');

test('address lists, headers and the log see the visitor through an agent as at a server', async (t) => {
  const proxy = await site(t);
  for (const { http, https } of [proxy, await agentBefore(t, proxy)]) {
    t.deepEqual(await statusesAt(http, VISITOR), [200, 403, 403, 403]);
    t.deepEqual(await statusesAt(http, OFFICE), [200, 403, 200, 200]);
    const secure = connectTls({ socket: dial(https, VISITOR), rejectUnauthorized: false });
    const told = { 'x-real-ip': VISITOR, 'x-forwarded-for': VISITOR, 'x-forwarded-port': String(https) };
    t.like(seen(await answerOn(secure, get('/secure'))).headers, told);
  }
  t.is((await proxy.logged(/^127\.0\.9\.1 .*GET \/secure/gm, 2)).length, 2);
});

test('through an agent, each visitor has its own rate limit and its own quota of connections', async (t) => {
  const { http } = await agentBefore(t, await site(t, { connectionsPerClient: 5 }));
  const limited = async (from: string): Promise<string> =>
    (await answerOn(dial(http, from), get('/limited'))).slice(9, 12);
  t.is([await limited(VISITOR), await limited(VISITOR), await limited(VISITOR)].at(-1), '503');
  t.is(await limited(OFFICE), '200');
  const greedy = '127.0.9.3';
  for (let i = 0; i < 5; i += 1) {
    const kept = dial(http, greedy).on('error', () => undefined);
    t.teardown(() => void kept.destroy());
    kept.write('GET / HTTP/1.1\r\nHost: x\r\n\r\n');
    await once(kept, 'data');
  }
  t.is(await answerOn(dial(http, greedy), get('/')), '');
  t.regex(await answerOn(dial(http, OFFICE), get('/')), /^HTTP\/1\.1 200/);
});

test("neither a visitor nor a program on the agent's machine can name a client", async (t) => {
  const proxy = await site(t);
  const { http } = await agentBefore(t, proxy);
  const guessed = headerNaming(OFFICE, '0'.repeat(64));
  const plain = `PROXY TCP4 ${OFFICE} ${HOST} 5000 80\r\n`;
  for (const preface of [guessed, plain]) t.deepEqual(await statusesAt(http, VISITOR, preface), [400, 400, 400, 400]);
  t.deepEqual(await statusesAt(proxy.http, AGENT, plain), [400, 400, 400, 400]);
  t.deepEqual(await statusesAt(proxy.http, AGENT, guessed), [200, 503, 503, 503]);
  t.deepEqual(await statusesAt(proxy.http, AGENT), [200, 200, 403, 200], 'the machine is a client like any other');
});

test('a listed balancer in front of an agent names its clients', async (t) => {
  const balancer = '127.0.9.4';
  const listed = [`${balancer}/32`];
  const { http } = await agentBefore(t, await site(t, { proxyProtocolFrom: listed, forwardedFrom: listed }));
  t.deepEqual(await statusesAt(http, balancer, `PROXY TCP4 ${OFFICE} ${HOST} 5000 80\r\n`), [200, 403, 200, 200]);
  const named = get('/', `X-Forwarded-For: ${OFFICE}`);
  t.is(seen(await answerOn(dial(http, balancer), named)).headers['x-real-ip'], OFFICE);
  t.is(seen(await answerOn(dial(http, VISITOR), named)).headers['x-real-ip'], VISITOR);
});

for (const earlier of ['agent', 'server'] as const)
  test(`while the ${earlier} is announced as of an earlier release, sites are served and address lists are closed`, async (t) => {
    const proxy = await site(t);
    const { http } = await agentBefore(t, proxy, earlier);
    t.deepEqual(await statusesAt(http, VISITOR), [200, 503, 503, 503]);
    t.deepEqual(await statusesAt(http, VISITOR, headerNaming(OFFICE, 'guess')), [200, 503, 503, 503]);
    t.is((await proxy.logged(/" 503 .*did not pass on the client's address/g, 6)).length, 6);
  });

test('visitors keep their addresses while an agent restarts, and afterwards without a new announcement', async (t) => {
  t.timeout(120_000);
  const { http, forwarder, start } = await agentBefore(t, await site(t));
  await forwarder.leaveOpen();
  forwarder.stop();
  t.deepEqual(await statusesAt(http, OFFICE), [200, 403, 200, 200]);
  await start();
  t.deepEqual(await statusesAt(http, OFFICE), [200, 403, 200, 200]);
});

test("the proxy reads the addresses that an agent's header names, of both families", (t) => {
  for (const [written, address] of [
    ['192.0.2.1', '192.0.2.1'],
    ['::ffff:192.0.2.1', '192.0.2.1'],
    ['2001:db8::a:1', '2001:db8::a:1'],
    ['::1', '::1'],
    ['fe80::1%eth0', 'fe80::1'],
  ] as const) {
    const bytes = encodeRelayHeader(
      { remoteAddress: written, remotePort: 1, localAddress: written, localPort: 443 },
      'k',
    )!;
    t.deepEqual(parseProxyProtocolHeader(bytes), {
      client: { address, port: 443 },
      destination: address,
      key: Buffer.from('k'),
      end: bytes.length,
    });
  }
});
