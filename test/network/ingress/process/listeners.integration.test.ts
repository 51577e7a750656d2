/**
 * Tests of Gateway listeners in the proxy: their ports open and close with the table, and each request goes to the
 * listener with the most specific host.
 */
import { once } from 'node:events';
import { connect as connectHttp2, type IncomingHttpHeaders } from 'node:http2';
import type { ServerResponse } from 'node:http';
import { connect, createServer } from 'node:net';
import { connect as connectSecurely, createServer as createSecureServer } from 'node:tls';
import test from 'ava';
import { createIngressProxy } from '#src/network/ingress/process/proxy.ts';
import { freePort } from '#test/support/free-port.ts';
import {
  certificate,
  echo,
  get,
  getFrom,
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

test("a listener's port is open while the routing table has it, and existing connections outlive the listener", async (t) => {
  const { use } = await proxyLab(t);
  const port = await freePort();
  const pools = { pods: poolOf([await pod(t, echo)]) };
  const listeners = [listenerOf(port)];
  await use({ pools, listeners, routes: [routeOf('/', 'pods', { listener: 'default/gateway/all' })] });
  t.regex(await say(port, get('/')), /^HTTP\/1\.1 200 /);

  const socket = connect(port, HOST);
  socket.write('POST / HTTP/1.1\r\nHost: x.example\r\nContent-Length: 4\r\n\r\nab');
  await once(socket, 'connect');
  // Once this later request has been answered, the earlier request has reached its Pod.
  await say(port, get('/'));
  await use({ pools });
  const refused = connect(port, HOST);
  const [error] = (await once(refused, 'error')) as [NodeJS.ErrnoException];
  t.is(error.code, 'ECONNREFUSED');
  socket.write('cd');
  let all = '';
  for await (const part of socket) all += String(part);
  t.regex(all, /^HTTP\/1\.1 200 [^]*"body":"abcd"/);
});

test('a listener port that another program uses is reported with the reason, and opened once it is free', async (t) => {
  const { use, heard, told } = await proxyLab(t);
  const other = createServer().listen(0, HOST);
  await once(other, 'listening');
  const port = portOf(other);
  await use({
    listeners: [listenerOf(port)],
    pools: { pods: poolOf([await pod(t, echo)]) },
    routes: [routeOf('/', 'pods', { listener: 'default/gateway/all' })],
  });
  t.deepEqual(told.at(-1), { type: 'listeners', problems: { [port]: 'another program is using it' } });
  other.close();
  await heard((message) => message.type === 'listeners' && Object.keys(message.problems).length === 0);
  t.regex(await say(port, get('/')), /^HTTP\/1\.1 200 /);
});

const ISOLATED: [host: string, path: string, want: string][] = [
  ['a.b.example', '/exact', '200'],
  ['a.b.example', '/two', '404'],
  ['x.b.example', '/two', '200'],
  ['y.x.b.example', '/two', '200'],
  ['x.b.example', '/one', '404'],
  ['b.example', '/one', '200'],
  ['other.test', '/all', '200'],
  ['other.test:8080', '/all', '200'],
  ['a.b.example', '/all', '404'],
];
test("a request goes to the listener with the most specific host, and only that listener's routes apply", async (t) => {
  const { use } = await proxyLab(t);
  const port = await freePort();
  const hosts = { 'a.b.example': '/exact', '*.b.example': '/two', '*.example': '/one', '': '/all' };
  await use({
    listeners: Object.keys(hosts).map((host) => listenerOf(port, host)),
    pools: { pods: poolOf([await pod(t, echo)]) },
    routes: Object.entries(hosts).map(([host, path]) =>
      routeOf(path, 'pods', { host, listener: `default/gateway/${host || 'all'}` }),
    ),
  });
  for (const [host, path, want] of ISOLATED)
    t.is((await say(port, getFrom(host, path))).slice(9, 12), want, `${host}${path}`);
});

test('on a port shared by Ingresses and Gateway listeners, the more specific host wins, and Ingresses win ties', async (t) => {
  const { http, use } = await proxyLab(t);
  const answering = async (text: string) => poolOf([await pod(t, (_, response) => response.end(text))]);
  await use({
    listeners: [listenerOf(http, 'shop.example'), listenerOf(http)],
    pools: { ingress: await answering('ingress'), gateway: await answering('gateway') },
    routes: [
      routeOf('/', 'ingress', { host: '*.example' }),
      routeOf('/only', 'ingress'),
      routeOf('/', 'gateway', { listener: 'default/gateway/shop.example' }),
      routeOf('/', 'gateway', { listener: 'default/gateway/all' }),
    ],
  });
  const ask = async (host: string, path: string) => (await say(http, getFrom(host, path))).split('\r\n\r\n')[1];
  t.is(await ask('shop.example', '/'), 'gateway');
  t.is(await ask('www.example', '/'), 'ingress');
  t.is(await ask('other.test', '/only'), 'ingress');
  t.is(await ask('other.test', '/'), 'gateway');
});

test('an ACME challenge is served on the port of any Gateway, whatever the hosts of its listeners', async (t) => {
  const { use } = await proxyLab(t);
  const port = await freePort();
  const value = '/.well-known/acme-challenge/token';
  const challenge = { host: 'shop.example', path: { type: 'exact' as const, value }, backends: [] };
  await use({
    listeners: [listenerOf(port, 'www.example')],
    pools: { pods: poolOf([await pod(t, echo)]) },
    routes: [
      routeOf('/', '', { ...challenge, handling: { answer: { status: 200, text: 'token.thumbprint' } } }),
      routeOf('/.well-known/acme-challenge', 'pods', { host: 'shop.example' }),
      routeOf('/', 'pods', { listener: 'default/gateway/www.example' }),
    ],
  });
  t.regex(await say(port, getFrom('shop.example', value)), /^HTTP\/1\.1 200 [^]*\r\n\r\ntoken\.thumbprint\n$/);
  // Ingress routes are served only on the Ingress ports, and so are challenges for other hosts.
  t.regex(await say(port, getFrom('shop.example', `${value}2`)), /^HTTP\/1\.1 404 /);
  t.is(seen(await say(port, getFrom('www.example', value))).url, value);
});

async function commonName(port: number, servername?: string): Promise<string> {
  const socket = connectSecurely({ host: HOST, port, rejectUnauthorized: false, ...(servername && { servername }) });
  await once(socket, 'secureConnect');
  const { CN } = socket.getPeerCertificate().subject;
  socket.destroy();
  return String(CN);
}

test("each listener presents its own certificate, and an HTTP/2 request for another listener's host gets status 421", async (t) => {
  const { use } = await proxyLab(t);
  const port = await freePort();
  const shop = 'default/gateway/shop.example';
  const any = 'default/gateway/*.example';
  await use({
    listeners: ['shop.example', '*.example'].map((host) => listenerOf(port, host, { protocol: 'https' })),
    pools: { pods: poolOf([await pod(t, echo)]) },
    routes: [routeOf('/', 'pods', { listener: shop }), routeOf('/', 'pods', { listener: any })],
    certificates: [
      await certificate('shop.example', 'default/shop', shop),
      await certificate('*.example', 'default/any', any),
      await certificate('a.example', 'default/a', any),
      await certificate('fallback.invalid', ''),
    ],
  });
  const names = ['shop.example', 'x.example', 'a.example', 'other.test', undefined];
  const shown = await Promise.all(names.map((name) => commonName(port, name)));
  t.deepEqual(shown, ['shop.example', '*.example', 'a.example', 'fallback.invalid', 'fallback.invalid']);

  const session = connectHttp2(`https://${HOST}:${port}`, { servername: 'x.example', rejectUnauthorized: false });
  t.teardown(() => session.close());
  const ask = async (authority: string): Promise<number | undefined> => {
    const stream = session.request({ ':path': '/', ':authority': authority });
    const [headers] = (await once(stream, 'response')) as [IncomingHttpHeaders & { ':status'?: number }];
    stream.resume();
    return headers[':status'];
  };
  t.deepEqual(await Promise.all(['y.example', 'shop.example', 'other.test'].map(ask)), [200, 421, 404]);
});

test('a listener with several certificates presents the one that matches the server name, or else the first', async (t) => {
  const { use } = await proxyLab(t);
  const port = await freePort();
  const listener = 'default/gateway/all';
  const made = await Promise.all(
    ['first.test', 'shop.example', '*.example'].map((name) => signed(name, `also.${name}`)),
  );
  await use({
    listeners: [listenerOf(port, '', { protocol: 'https' })],
    // As in the real table, each certificate is registered for the listener's host.
    certificates: made.map((one, i) => ({ ...one, listener, secret: `default/${i}`, names: [''] })),
  });
  const names = [
    'shop.example',
    'also.shop.example',
    'x.example',
    'x.y.example',
    'First.test',
    'other.test',
    undefined,
  ];
  t.deepEqual(await Promise.all(names.map((name) => commonName(port, name))), [
    ...['shop.example', 'shop.example', '*.example'],
    ...['first.test', 'first.test', 'first.test', 'first.test'],
  ]);
});

test('a TLS passthrough listener forwards the connection unchanged, while other listeners on its port terminate TLS', async (t) => {
  const { use, logged } = await proxyLab(t);
  const port = await freePort();
  const { certificatePem: cert, keyPem: key } = await signed('pod.example');
  const server = createSecureServer({ cert, key }, (socket) => socket.pipe(socket)).listen(0, HOST);
  await once(server, 'listening');
  t.teardown(() => server.close());
  await use({
    listeners: [
      listenerOf(port, 'pod.example', { protocol: 'tls' }),
      listenerOf(port, '*.example', { protocol: 'https' }),
    ],
    pools: { closed: poolOf([await freePort(), portOf(server)]), pods: poolOf([await pod(t, echo)]) },
    routes: [
      routeOf('/', 'closed', { listener: 'default/gateway/pod.example' }),
      routeOf('/', 'pods', { listener: 'default/gateway/*.example' }),
    ],
    certificates: [await certificate('*.example', 'default/any', 'default/gateway/*.example')],
  });
  for (let i = 0; i < 2; i += 1) {
    const socket = connectSecurely({
      host: HOST,
      port,
      servername: 'pod.example',
      ca: cert,
      rejectUnauthorized: false,
    });
    socket.write('hello');
    const [back] = (await once(socket, 'data')) as [Buffer];
    t.is(back.toString(), 'hello');
    t.is(socket.getPeerCertificate().subject.CN, 'pod.example');
    socket.destroy();
  }
  const place = String.raw`pod\.example \d\.\d{3} default/web ${HOST}:${portOf(server)} - -`;
  const line = new RegExp(
    `^${HOST} - - \\[.*?\\] "CONNECT pod\\.example:${port} TLS" 200 [1-9]\\d+ "-" "-" ${place}$`,
    'gm',
  );
  t.is((await logged(line, 2)).length, 2);
  t.is(await commonName(port, 'x.example'), '*.example');
  const socket = connectSecurely({ host: HOST, port, servername: 'x.example', rejectUnauthorized: false });
  socket.write(getFrom('x.example', '/'));
  const [answer] = (await once(socket, 'data')) as [Buffer];
  t.regex(answer.toString(), /^HTTP\/1\.1 200 /);
  socket.destroy();
});

test('on a port with only passthrough listeners, a connection for an unknown server name is closed without a certificate', async (t) => {
  const { use, logged } = await proxyLab(t);
  const port = await freePort();
  await use({
    listeners: [listenerOf(port, 'pod.example', { protocol: 'tls' })],
    certificates: [await certificate('fallback.invalid', '')],
  });
  for (const servername of ['other.example', '']) {
    const socket = connectSecurely({ host: HOST, port, servername, rejectUnauthorized: false });
    const [error] = (await once(socket, 'error')) as [NodeJS.ErrnoException];
    t.is(error.code, 'ECONNRESET');
  }
  t.is((await logged(/"CONNECT other\.example:\d+ TLS" 404 .*"no route is for this name"$/gm, 1)).length, 1);
});

test('a stopping proxy frees its ports at once and completes the requests in flight', async (t) => {
  const first = await proxyLab(t);
  const asked = Promise.withResolvers<ServerResponse>();
  const pools = { pods: poolOf([await pod(t, (_, response) => asked.resolve(response))]) };
  await first.use({ pools, routes: [routeOf('/', 'pods')] });
  const answer = say(first.http, get('/'));
  const response = await asked.promise;
  await first.take({ type: 'end' });

  const next = createIngressProxy(
    () => undefined,
    () => undefined,
  );
  t.teardown(() => next.take({ type: 'end' }));
  const ports = { http: first.http, https: first.https };
  t.deepEqual(await next.listenOn(ports, HOST), ports);
  t.regex(await say(first.http, get('/')), /^HTTP\/1\.1 404 /);
  response.end('at last');
  t.regex(await answer, /^HTTP\/1\.1 200 [^]*at last$/);
  await first.ended;
});
