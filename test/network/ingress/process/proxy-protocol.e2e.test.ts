/**
 * Tests that a trusted load balancer can pass on the client's address, by the PROXY protocol or in request headers, and
 * that nobody else can.
 */
import { once } from 'node:events';
import { request as requestPlainly } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import { connect } from 'node:net';
import { pipeline } from 'node:stream';
import { connect as connectSecurely } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import type { IngressProxySettings } from '#src/network/ingress/messages.ts';
import { parseProxyProtocolHeader } from '#src/network/ingress/process/proxy-protocol.ts';
import { createIngressProxy } from '#src/network/ingress/process/proxy.ts';
import type { BackendPool, RouteProxySettings, RoutingTable } from '#src/network/ingress/route.ts';
import { CHROMIUM, launchBrowser } from '#test/support/dashboard.ts';
import { freePort } from '#test/support/free-port.ts';
import { needs } from '#test/support/needs.ts';
import {
  certificate,
  echo,
  get,
  HOST,
  listenerOf,
  pod,
  poolOf,
  portOf,
  proxyLab,
  routeOf,
  say,
  seen,
  signed,
} from '#test/support/ingress-proxy.ts';

const SIGNATURE = '0d0a0d0a000d0a515549540a';
const v2 = (command: string, family: string, rest: string): string =>
  Buffer.from(
    `${SIGNATURE}${command}${family}${(rest.length / 2).toString(16).padStart(4, '0')}${rest}`,
    'hex',
  ).toString('latin1');

const IPV4 = 'c0000201cb007105c35001bb';
const IPV6 = `20010db8${'0'.repeat(23)}1${'0'.repeat(31)}2c35001bb`;
const HEADERS: [title: string, text: string, want: unknown][] = [
  ['version 1', 'PROXY TCP4 192.0.2.1 203.0.113.5 50000 443\r\n', { address: '192.0.2.1', port: 443 }],
  ['version 1 with IPv6', 'PROXY TCP6 2001:db8::1 ::2 50000 443\r\n', { address: '2001:db8::1', port: 443 }],
  ['version 1 of a health check', 'PROXY UNKNOWN\r\n', undefined],
  ['version 2', v2('21', '11', IPV4), { address: '192.0.2.1', port: 443 }],
  ['version 2 with IPv6', v2('21', '21', IPV6), { address: '2001:db8::1', port: 443 }],
  [
    'version 2 with more behind the addresses',
    v2('21', '11', `${IPV4}030004a9b879`),
    { address: '192.0.2.1', port: 443 },
  ],
  ['version 2 of a health check', v2('20', '00', ''), undefined],
  ['version 2 for a socket file', v2('21', '31', '00'.repeat(216)), undefined],
];
for (const [title, text, client] of HEADERS)
  test(`parseProxyProtocolHeader parses a header: ${title}`, (t) => {
    const bytes = Buffer.from(`${text}GET`, 'latin1');
    t.deepEqual(parseProxyProtocolHeader(bytes), { client, end: text.length });
    for (let end = 1; end < text.length; end += 1) t.is(parseProxyProtocolHeader(bytes.subarray(0, end)), 'more');
  });

const BROKEN: [title: string, text: string][] = [
  ['a host name instead of an address', 'PROXY TCP4 localhost 203.0.113.5 1 2\r\n'],
  ['the wrong family', 'PROXY TCP6 192.0.2.1 203.0.113.5 1 2\r\n'],
  ['a port above 65535', 'PROXY TCP4 192.0.2.1 203.0.113.5 1 70000\r\n'],
  ['a line without end', `PROXY TCP4 ${'1'.repeat(200)}`],
  ['another version', v2('31', '11', IPV4)],
  ['addresses that are too short', v2('21', '11', 'c0000201')],
];
for (const [title, text] of BROKEN)
  test(`parseProxyProtocolHeader rejects a header with ${title}`, (t) =>
    t.is(parseProxyProtocolHeader(Buffer.from(text, 'latin1')), 'broken'));

test('parseProxyProtocolHeader leaves input that is not a PROXY protocol header to the HTTP parser', (t) =>
  t.is(parseProxyProtocolHeader(Buffer.from('PUT /')), 'none'));

async function behindBalancer(t: ExecutionContext, settings: IngressProxySettings, given: Partial<RoutingTable> = {}) {
  const proxy = createIngressProxy(
    () => undefined,
    () => undefined,
  );
  t.teardown(() => proxy.take({ type: 'end' }));
  const ports = await proxy.listenOn({ http: 0, https: 0 }, HOST, settings);
  const table = {
    routes: [routeOf('/', 'pods')],
    pools: { pods: poolOf([await pod(t, echo)]) },
    certificates: [await certificate('x.example', 'default/x')],
    ...given,
  };
  await proxy.take({ type: 'table', table });
  return ports;
}

const HEADER = 'PROXY TCP4 192.0.2.1 203.0.113.5 50000 8443\r\n';

test("Pods receive the client address from a trusted balancer's PROXY protocol header, with and without TLS", async (t) => {
  const { http, https } = await behindBalancer(t, { proxyProtocolFrom: ['127.0.0.0/8'] });
  const told = { 'x-real-ip': '192.0.2.1', 'x-forwarded-for': '192.0.2.1', 'x-forwarded-port': '8443' };
  t.like(seen(await say(http, HEADER + get('/'))).headers, told);
  t.is(seen(await say(http, get('/'))).headers['x-real-ip'], HOST);
  t.is(await say(http, `PROXY nonsense\r\n${get('/')}`), '');

  const raw = connect(https, HOST);
  raw.write(HEADER);
  const socket = connectSecurely({ socket: raw, servername: 'x.example', rejectUnauthorized: false });
  socket.write(get('/'));
  let all = '';
  for await (const part of socket) all += String(part);
  t.like(seen(all).headers, { ...told, 'x-forwarded-proto': 'https' });
});

test('a PROXY protocol header from an untrusted address is rejected with status 400', async (t) => {
  const { http, use } = await proxyLab(t);
  await use({ pools: { pods: poolOf([await pod(t, echo)]) }, routes: [routeOf('/', 'pods')] });
  t.regex(await say(http, HEADER + get('/')), /^HTTP\/1\.1 400 /);
});

const FORWARDED: [title: string, fields: string[], want: Record<string, string>][] = [
  [
    'the client is the last address that is not a trusted balancer',
    ['X-Forwarded-For: 198.51.100.9, 192.0.2.1', 'X-Forwarded-For: 127.0.0.9', 'X-Forwarded-Proto: https'],
    {
      'x-forwarded-for': '192.0.2.1',
      'x-real-ip': '192.0.2.1',
      'x-forwarded-proto': 'https',
      'x-forwarded-port': '443',
    },
  ],
  ['an address with a port', ['X-Forwarded-For: 192.0.2.1:5000'], { 'x-real-ip': '192.0.2.1' }],
  ['an address of IPv6', ['X-Forwarded-For: [2001:db8::1]:5000'], { 'x-real-ip': '2001:db8::1' }],
  ['no address', ['X-Forwarded-For: unknown'], { 'x-real-ip': HOST, 'x-forwarded-proto': 'http' }],
  [
    'host and port',
    ['X-Forwarded-Host: shop.example', 'X-Forwarded-Port: 8443'],
    { host: 'x.example', 'x-forwarded-host': 'shop.example', 'x-forwarded-port': '8443' },
  ],
  ['an invalid X-Forwarded-Host is ignored', ['X-Forwarded-Host: a/b'], { 'x-forwarded-host': 'x.example' }],
];
test("Pods receive a trusted balancer's X-Forwarded headers for each request, including on a Gateway's port", async (t) => {
  const port = await freePort();
  const { http } = await behindBalancer(
    t,
    { forwardedFrom: ['127.0.0.0/8'] },
    {
      listeners: [listenerOf(port, '', { publicPort: 80 })],
      routes: [routeOf('/', 'pods'), routeOf('/', 'pods', { listener: 'default/gateway/all' })],
    },
  );
  for (const at of [http, port])
    for (const [title, fields, want] of FORWARDED)
      t.like(seen(await say(at, get('/', ...fields))).headers, want, title);
  const socket = connect(http, HOST);
  socket.write(get('/', 'X-Forwarded-For: 192.0.2.1').replace('Connection: close\r\n', '') + get('/'));
  let all = '';
  for await (const part of socket) all += String(part);
  t.deepEqual(
    [...all.matchAll(/"x-real-ip":"(.*?)"/g)].map(([, address]) => address),
    ['192.0.2.1', HOST],
  );
});

test("a request that a trusted balancer marks as HTTPS is served by the Gateway's HTTPS listener instead of being redirected", async (t) => {
  const plain = await freePort();
  const secure = await freePort();
  const redirectTo = { scheme: 'https', status: 301 };
  await behindBalancer(
    t,
    { forwardedFrom: [`${HOST}/32`] },
    {
      listeners: [
        listenerOf(plain, '', { id: 'default/gateway/http', publicPort: 80 }),
        listenerOf(secure, '', { id: 'default/gateway/https', publicPort: 443, protocol: 'https' }),
      ],
      routes: [
        routeOf('/', '', { listener: 'default/gateway/http', backends: [], handling: { redirectTo } }),
        routeOf('/', 'pods', { listener: 'default/gateway/https' }),
      ],
    },
  );
  t.regex(await say(plain, get('/a')), /^HTTP\/1\.1 301 [^]*Location: https:\/\/x\.example\/a\r\n/);
  t.is(seen(await say(plain, get('/a', 'X-Forwarded-Proto: https'))).url, '/a');
});

const GUARDED: [title: string, handling: RouteProxySettings, fields: string[], want: RegExp][] = [
  [
    'a request that arrived over HTTPS is not redirected',
    { httpsOnly: true },
    ['X-Forwarded-Proto: https'],
    /^HTTP\/1\.1 200 /,
  ],
  [
    'a redirect to the port of the balancer',
    { httpsOnly: true },
    ['X-Forwarded-Proto: http'],
    /^HTTP\/1\.1 308 [^]*Location: https:\/\/x\.example\/\r\n/,
  ],
  [
    'a client address in the allowlist is served',
    { allow: ['192.0.2.0/24'] },
    ['X-Forwarded-For: 192.0.2.1'],
    /^HTTP\/1\.1 200 /,
  ],
  [
    'a client address outside the allowlist is denied',
    { allow: ['192.0.2.0/24'] },
    ['X-Forwarded-For: 192.0.2.1, 198.51.100.1'],
    /^HTTP\/1\.1 403 /,
  ],
  [
    'the affinity cookie of an HTTPS request is Secure',
    { affinity: { cookie: 'C' } },
    ['X-Forwarded-Proto: https'],
    /Set-Cookie: C=.*; Secure/,
  ],
];
for (const [title, handling, fields, want] of GUARDED)
  test(`behind a trusted balancer that sends X-Forwarded headers: ${title}`, async (t) => {
    const routes = [routeOf('/', 'pods', { handling })];
    const { http } = await behindBalancer(t, { forwardedFrom: [`${HOST}/32`] }, { routes });
    t.regex(await say(http, get('/', ...fields)), want);
    const { http: strict } = await behindBalancer(t, { forwardedFrom: ['192.0.2.0/24'] }, { routes });
    if (!want.source.includes('308') && !want.source.includes('403'))
      t.notRegex(await say(strict, get('/', ...fields)), want, 'nobody else is believed');
  });

needs('Chromium', CHROMIUM !== undefined)(
  'behind a TLS-terminating balancer, a browser gets no redirect loop and one sticky Pod per Service, and its streams close with it',
  async (t) => {
    const handling: RouteProxySettings = { httpsOnly: true, affinity: { cookie: 'C' } };
    const left = Promise.withResolvers<void>();
    const podsOf = async (name: string): Promise<BackendPool> =>
      poolOf(
        await Promise.all(
          [1, 2, 3].map((n) =>
            pod(t, (request, response) => {
              if (request.url === '/api/events') {
                response.writeHead(200, { 'content-type': 'text/event-stream' }).write('data: hello\n\n');
                response.on('close', () => left.resolve());
              } else if (request.url === '/api/cut') response.write('half a page', () => response.destroy());
              else response.end(`${name}${n} ${String(request.headers['x-forwarded-proto'])}`);
            }),
          ),
        ),
      );
    const { http } = await behindBalancer(
      t,
      { forwardedFrom: [`${HOST}/32`] },
      {
        pools: { web: await podsOf('web'), api: await podsOf('api') },
        routes: [routeOf('/api', 'api', { handling }), routeOf('/', 'web', { handling })],
      },
    );
    // The balancer terminates TLS and forwards to the proxy in clear text, over HTTP/2 or HTTP/1.1 to match its client.
    const { certificatePem: cert, keyPem: key } = await signed('shop.example');
    const balancer = createSecureServer({ cert, key }, (request, response) => {
      const headers = { ...request.headers, 'x-forwarded-for': '192.0.2.7', 'x-forwarded-proto': 'https' };
      const asked = requestPlainly({ host: HOST, port: http, path: request.url, method: request.method, headers });
      asked.on('response', (answer) => {
        response.writeHead(answer.statusCode ?? 0, answer.headers);
        pipeline(answer, response, () => undefined);
      });
      asked.on('error', () => response.destroy());
      response.on('close', () => asked.destroy());
      request.pipe(asked);
    }).listen(0, HOST);
    await once(balancer, 'listening');
    t.teardown(() => {
      balancer.close();
      balancer.closeAllConnections();
    });
    const browser = await launchBrowser(`--host-resolver-rules=MAP shop.example:443 ${HOST}:${portOf(balancer)}`);
    t.teardown(() => browser.close());
    const page = await (await browser.newContext({ ignoreHTTPSErrors: true })).newPage();
    const first = await page.goto('https://shop.example/');
    t.regex((await first?.text()) ?? '', /^web\d https$/);
    const texts = await page.evaluate(async () => {
      const all: string[] = [];
      for (let i = 0; i < 4; i += 1)
        for (const path of ['/', '/api/x']) all.push(await (await fetch(path, { cache: 'no-store' })).text());
      return all;
    });
    t.is(new Set(texts).size, 2, texts.join(', '));
    t.is(
      await page.evaluate(() =>
        fetch('/api/cut')
          .then((answer) => answer.text(), String)
          .catch(String),
      ),
      'TypeError: Failed to fetch',
    );
    await page.evaluate(
      () => new Promise((resolve) => new EventSource('/api/events').addEventListener('message', resolve)),
    );
    await page.close();
    await left.promise;
  },
);
