/**
 * Tests of the ingress proxy over real sockets, with clients that write raw bytes and small servers that stand in for
 * Pods.
 */
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { createServer as createSecureServer, request as requestSecurely } from 'node:https';
import { connect } from 'node:net';
import { connect as connectSecurely, type TLSSocket } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import type { IngressCertificate, RouteProxySettings } from '#src/network/ingress/route.ts';
import { freePort } from '#test/support/free-port.ts';
import {
  certificate,
  echo,
  get,
  getFrom,
  HOST,
  pod,
  poolOf,
  portOf,
  proxyLab,
  rawPod,
  routeOf,
  say,
  seen,
  signed,
  until,
  type Routes,
} from '#test/support/ingress-proxy.ts';

interface Lab {
  http: number;
  https: number;
  use: (routes: Routes, pods: readonly number[]) => Promise<void>;
}

/** Starts a proxy whose routes match any host and are selected by path. */
async function lab(t: ExecutionContext, certificates: IngressCertificate[] = []): Promise<Lab> {
  const { http, https, use } = await proxyLab(t);
  return {
    http,
    https,
    use: (routes, pods) =>
      use({
        certificates,
        pools: { pods: poolOf(pods) },
        routes: Object.entries(routes).map(([path, handling = {}]) => routeOf(path, 'pods', { handling })),
      }),
  };
}

test("the proxy sends the real client address to the Pod and discards the client's own forwarding headers", async (t) => {
  const { http, use } = await lab(t);
  await use({ '/': {} }, [await pod(t, echo)]);
  const { url, headers } = seen(
    await say(http, get('/a?b=c', 'X-Forwarded-For: 1.2.3.4', 'X-Original-URL: /admin', 'X-Real-IP: 1.2.3.4')),
  );
  t.is(url, '/a?b=c');
  t.like(headers, { host: 'x.example', 'x-forwarded-for': HOST, 'x-real-ip': HOST, 'x-forwarded-proto': 'http' });
  t.is(headers['x-original-url'], undefined);
});

test('a visitor reaches no address that the routes do not name, by the target, by Host or by CONNECT', async (t) => {
  const { http, use } = await lab(t);
  const paths: unknown[] = [];
  const other = `${HOST}:${await pod(t, (request, response) => void response.end(String(paths.push(request.url))))}`;
  await use({ '/': {} }, [await pod(t, (_, response) => void response.end('routed'))]);
  const send = (line: string): Promise<string> =>
    say(http, `${line} HTTP/1.1\r\nHost: ${other}\r\nConnection: close\r\n\r\n`);
  for (const line of ['GET /', `GET http://${other}/`]) t.regex(await send(line), /routed$/);
  t.regex(await send(`CONNECT ${other}`), /^HTTP\/1.1 [45]/);
  t.deepEqual(paths, []);
});

test('pipelined requests on one connection are answered in order', async (t) => {
  const { http, use } = await lab(t);
  await use({ '/': {} }, [await pod(t, echo)]);
  const first = 'POST /1 HTTP/1.1\r\nHost: x.example\r\nContent-Length: 3\r\n\r\nabc';
  const second =
    'POST /2 HTTP/1.1\r\nHost: x.example\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nde\r\n1;x=y\r\nf\r\n0\r\nX: y\r\n\r\n';
  const answer = await say(http, first + second + get('/3'));
  t.deepEqual(
    [...answer.matchAll(/"url":"(.*?)".*?"body":"(.*?)"/g)].map(([, url, body]) => [url, body]),
    [
      ['/1', 'abc'],
      ['/2', 'def'],
      ['/3', ''],
    ],
  );
});

test('heads and bodies that arrive in fragments from concurrent clients are not mixed up', async (t) => {
  const { http, use } = await lab(t);
  await use({ '/': {} }, [await pod(t, echo)]);
  const clients = await Promise.all(
    ['a', 'b', 'c'].map(async (name) => {
      const socket = connect(http, HOST);
      socket.setNoDelay(true);
      await once(socket, 'connect');
      const text = `POST /${name.repeat(20)} HTTP/1.1\r\nHost: x.example\r\nConnection: close\r\nContent-Length: 30\r\n\r\n${name.repeat(30)}`;
      return { name, socket, text, answer: '' };
    }),
  );
  for (const client of clients) client.socket.on('data', (part: Buffer) => (client.answer += part.toString()));
  const ends = clients.map(({ socket }) => once(socket, 'end'));
  // The fragments end inside the first line, between two lines, and inside the body.
  for (const [from, to] of [
    [0, 12],
    [12, 51],
    [51, 110],
    [110, undefined],
  ])
    for (const { socket, text } of clients)
      await new Promise((resolve) => socket.write(text.slice(from, to), () => setImmediate(resolve)));
  await Promise.all(ends);
  for (const { name, answer } of clients) t.like(seen(answer), { url: `/${name.repeat(20)}`, body: name.repeat(30) });
});

const BROKEN: [title: string, text: string, want: RegExp][] = [
  [
    'broken chunks',
    'POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabcd\r\n0\r\n\r\n',
    /^HTTP\/1\.1 400 /,
  ],
  [
    'a chunk size with a bare line feed',
    'POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3\nabc\r\n0\r\n\r\n',
    /^HTTP\/1\.1 400 /,
  ],
  ['lines that end with line feeds', 'GET / HTTP/1.1\nHost: x\n\n', /^HTTP\/1\.1 400 /],
  ['an oversized head', `GET / HTTP/1.1\r\nHost: x\r\nA: ${'b'.repeat(40_000)}`, /^HTTP\/1\.1 431 /],
  ['a path with a percent-encoded .. segment', get('/a/%2e%2e/b'), /^HTTP\/1\.1 400 /],
  ['an oversized body', 'POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 9999999\r\n\r\n', /^HTTP\/1\.1 413 /],
];
for (const [title, text, want] of BROKEN)
  test(`the proxy rejects a request and reads nothing more from its connection: ${title}`, async (t) => {
    const { http, use } = await lab(t);
    await use({ '/': {} }, [await pod(t, echo)]);
    const answer = await say(http, text);
    t.regex(answer, want);
    t.is(answer.match(/HTTP\/1\.1/g)?.length, 1);
  });

test('the proxy skips a Pod that refuses connections, and responds with 503 when there are no Pods', async (t) => {
  const { http, use } = await lab(t);
  const port = await freePort();
  await use({ '/': {} }, [port, await pod(t, echo)]);
  for (let i = 0; i < 4; i += 1)
    t.regex(
      await say(http, 'POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 2\r\n\r\nhi'),
      /"body":"hi"/,
    );
  await use({ '/': {} }, [port]);
  t.regex(await say(http, get('/')), /^HTTP\/1\.1 502 /);
  await use({ '/': {} }, []);
  t.regex(await say(http, get('/')), /^HTTP\/1\.1 503 /);
  await use({}, []);
  t.regex(await say(http, get('/')), /^HTTP\/1\.1 404 /);
});

test('a request that a Pod may have received is retried only if it is idempotent', async (t) => {
  const { http, use } = await lab(t);
  let asked = 0;
  const port = await rawPod(t, (socket) => {
    let isFirst = true;
    socket.on('error', () => undefined);
    socket.on('data', () => {
      asked += 1;
      // Each connection serves one request and is closed when the next one arrives.
      if (isFirst) socket.write('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok');
      else socket.destroy();
      isFirst = false;
    });
  });
  await use({ '/': {} }, [port]);
  // On a slow machine the proxy may have closed an idle connection before the next request.
  let served = 0;
  for (; asked === served; served += 1) t.regex(await say(http, get('/')), /ok$/);
  t.is(asked, served + 1);
  const withBody = (method: string): Promise<string> =>
    say(http, `${method} / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 2\r\n\r\nhi`);
  let answer = '';
  for (served = asked; !answer.startsWith('HTTP/1.1 502 '); served += 1) answer = await withBody('POST');
  t.is(asked, served);
  const dying = await rawPod(t, (socket) => {
    socket.on('error', () => undefined);
    socket.on('data', () => socket.destroy());
  });
  const good = await pod(t, echo);
  await use({ '/': {} }, [dying, good]);
  for (let i = 0; i < 2; i += 1) t.regex(await withBody('PUT'), /"method":"PUT"[^]*"body":"hi"/);
  t.deepEqual([await withBody('POST'), await withBody('POST')].map((answer) => answer.slice(9, 12)).toSorted(), [
    '200',
    '502',
  ]);
  await use({ '/': {} }, [dying]);
  t.regex(await say(http, get('/')), /^HTTP\/1\.1 502 /);
});

test('the proxy forwards an event stream as it is sent, and a new routing table does not interrupt it', async (t) => {
  const { http, use } = await lab(t);
  let stream: ServerResponse | undefined;
  const port = await pod(t, (_, response) => {
    stream = response;
    response.writeHead(200, { 'content-type': 'text/event-stream' });
    response.write('data: 1\n\n');
  });
  await use({ '/': {} }, [port]);
  const socket = connect(http, HOST);
  socket.write(get('/'));
  let all = '';
  socket.on('data', (data) => (all += String(data)));
  await until(() => all.includes('data: 1'));
  await use({ '/other': {} }, [port]);
  stream?.write('data: 2\n\n');
  await until(() => all.includes('data: 2'));
  stream?.end();
  await until(() => all.endsWith('\r\n0\r\n\r\n'));
  t.deepEqual(all.match(/data: \d/g), ['data: 1', 'data: 2']);
});

const LEAVERS: [title: string, isSecure: boolean, protocol: 'h2' | 'http/1.1', method: string][] = [
  ['HTTP/1.1', false, 'http/1.1', 'GET'],
  ['HTTP/1.1 and TLS', true, 'http/1.1', 'GET'],
  ['HTTP/1.1 with a body', false, 'http/1.1', 'POST'],
  ['HTTP/2', false, 'h2', 'GET'],
  ['HTTP/2 and TLS', true, 'h2', 'GET'],
  ['HTTP/2 with a body', true, 'h2', 'POST'],
];
for (const [title, isSecure, protocol, method] of LEAVERS)
  for (const path of ['/silent', '/stream'])
    test(`the proxy closes the Pod's request at once when the client disconnects: ${title}, ${path}`, async (t) => {
      const { http, https, use } = await lab(t, [await certificate('x.example', 'default/x')]);
      const asked = Promise.withResolvers<ServerResponse>();
      const port = await pod(t, (request, response) => {
        request.resume();
        if (path === '/stream') response.write('data: 1\n\n');
        asked.resolve(response);
      });
      await use({ '/': {} }, [port]);
      const options = { host: HOST, port: https, servername: 'x.example', rejectUnauthorized: false };
      const socket = isSecure ? connectSecurely({ ...options, ALPNProtocols: [protocol] }) : connect(http, HOST);
      socket.on('error', () => undefined);
      if (protocol === 'h2') {
        const session = connectHttp2('http://x.example', { createConnection: () => socket });
        session.on('error', () => undefined);
        const stream = session.request({ ':path': path, ':method': method });
        stream.on('error', () => undefined);
        stream.end(method === 'POST' ? 'body' : undefined);
      } else
        socket.write(
          `${method} ${path} HTTP/1.1\r\nHost: x.example\r\n${method === 'POST' ? 'Content-Length: 4\r\n\r\nbody' : '\r\n'}`,
        );
      const atPod = await asked.promise;
      t.false(atPod.closed);
      // Drop the connection as a killed browser would, without an HTTP/2 or TLS shutdown.
      socket.destroy();
      // The deadline is shorter than the proxy's read timeout, which would close the request too.
      await t.notThrowsAsync(once(atPod, 'close', { signal: AbortSignal.timeout(30_000) }));
    });

test("the proxy forwards a Pod's 103 Early Hints, and accepts response heads with bare line feeds", async (t) => {
  const { http, use } = await lab(t);
  const link = 'Link: </a.css>; rel=preload\r\n';
  const port = await rawPod(t, (socket) => {
    socket.on('error', () => undefined);
    socket.on('data', (head: Buffer) => {
      if (head.includes('/plain')) socket.end('HTTP/1.1 200 OK\nSet_Up: yes\nContent-Length: 2\n\nok');
      else socket.write(`HTTP/1.1 103 Early Hints\r\n${link}\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok`);
    });
  });
  await use({ '/': {} }, [port]);
  t.regex(
    await say(http, get('/')),
    /^HTTP\/1\.1 103 Early Hints\r\nLink: <\/a\.css>; rel=preload\r\n\r\nHTTP\/1\.1 200 /,
  );
  t.regex(await say(http, get('/').replace('/1.1', '/1.0')), /^HTTP\/1\.1 200 /);
  t.regex(await say(http, get('/plain')), /^HTTP\/1\.1 200 OK\r\nSet_Up: yes\r\n[^]*\r\n\r\nok$/);

  const session = connectHttp2(`http://${HOST}:${http}`);
  t.teardown(() => session.close());
  const stream = session.request({ ':path': '/' });
  const [early] = (await once(stream, 'headers')) as [Record<string, unknown>];
  t.like(early, { ':status': 103, link: '</a.css>; rel=preload' });
  t.is(String((await once(stream, 'data'))[0]), 'ok');
});

test('an HTTP/2 client that sends Expect: 100-continue gets the interim response', async (t) => {
  const { http, use } = await lab(t);
  await use({ '/': {} }, [await pod(t, echo)]);
  const session = connectHttp2(`http://${HOST}:${http}`);
  t.teardown(() => session.close());
  const stream = session.request({ ':path': '/', ':method': 'POST', expect: '100-continue' });
  await once(stream, 'continue');
  stream.end('body');
  let all = '';
  for await (const part of stream) all += String(part);
  t.is(seen(all).body, 'body');
});

test('after a WebSocket upgrade, the proxy forwards bytes in both directions', async (t) => {
  const { http, use } = await lab(t);
  const port = await rawPod(t, (socket) => {
    socket.once('data', (head: Buffer) => {
      t.regex(head.toString(), /\r\nConnection: upgrade\r\nUpgrade: websocket\r\n/);
      socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nhello');
      socket.on('data', (more: Buffer) => socket.end(`got ${more.toString()}`));
    });
  });
  await use({ '/': {} }, [port]);
  const socket = connect(http, HOST);
  socket.write('GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
  let all = '';
  socket.on('data', (part: Buffer) => {
    all += part.toString();
    if (all.endsWith('hello')) socket.write('more');
  });
  await once(socket, 'close');
  t.regex(all, /^HTTP\/1\.1 101 [^]*hellogot more$/);
});

test('the proxy passes a large response body intact to a client that reads slowly', async (t) => {
  const { http, use } = await lab(t);
  const size = 30 * 1024 * 1024;
  await use({ '/': {} }, [await pod(t, (_, response) => response.end(Buffer.alloc(size, 'x')))]);
  const socket = connect(http, HOST);
  socket.write(get('/'));
  let bytes = 0;
  for await (const part of socket) bytes += (part as Buffer).length;
  t.true(bytes > size && bytes < size + 500);
});

const HANDLED: [title: string, handling: RouteProxySettings, text: string, want: RegExp][] = [
  [
    'rewrite-target',
    { rewrite: { pattern: '/app(/|$)(.*)', replacement: '/$2' } },
    get('/app/a%20b?c'),
    /"url":"\/a%20b\?c"/,
  ],
  ['rewrite-target without groups', { rewrite: { pattern: '/app', replacement: '/' } }, get('/app/x'), /"url":"\/"/],
  [
    'permanent-redirect',
    { redirect: { location: 'https://y.example/', status: 301 } },
    get('/x'),
    /^HTTP\/1\.1 301 [^]*Location: https:\/\/y\.example\/\r\n/,
  ],
  [
    'rewrite-target with a URL',
    { rewrite: { pattern: '/old/(.*)', replacement: 'https://new.example/$1' } },
    get('/old/page?a=b'),
    /^HTTP\/1\.1 302 [^]*Location: https:\/\/new\.example\/page\?a=b\r\n/,
  ],
  [
    'rewrite-target with variables',
    { rewrite: { pattern: '/', replacement: '$scheme://www.$host/' } },
    get('/'),
    /^HTTP\/1\.1 302 [^]*Location: http:\/\/www\.x\.example\/\r\n/,
  ],
  ['fields with underscores', {}, get('/', 'my_field: 1'), /^HTTP\/1\.1 200 (?![^]*my_field)/],
  [
    'enable-underscores-in-headers',
    { keepsUnderscores: true },
    get('/', 'my_field: 1', 'X_Real_IP: 192.0.2.1', 'Transfer_Encoding: chunked'),
    /^HTTP\/1\.1 200 (?![^]*(?:x_real|transfer_))[^]*"my_field":"1"/,
  ],
  ['app-root', { appRoot: '/app' }, get('/'), /^HTTP\/1\.1 302 [^]*Location: \/app\r\n/],
  [
    'ssl-redirect',
    { httpsOnly: true },
    get('/a?b'),
    /^HTTP\/1\.1 308 [^]*Location: https:\/\/x\.example:\d+\/a\?b\r\n/,
  ],
  [
    'ssl-redirect on an ACME challenge path',
    { httpsOnly: true },
    get('/.well-known/acme-challenge/x'),
    /^HTTP\/1\.1 200 /,
  ],
  ['allowlist-source-range, inside', { allow: ['127.0.0.0/8'] }, get('/'), /^HTTP\/1\.1 200 /],
  ['allowlist-source-range, outside', { allow: ['10.0.0.0/8'] }, get('/'), /^HTTP\/1\.1 403 /],
  ['denylist-source-range', { deny: ['127.0.0.1/32'] }, get('/'), /^HTTP\/1\.1 403 /],
  ['upstream-vhost', { upstreamHost: 'inside' }, get('/'), /"host":"inside"/],
  [
    'auth-type without a login',
    { basic: { realm: 'R', users: {} } },
    get('/'),
    /^HTTP\/1\.1 401 [^]*WWW-Authenticate: Basic realm="R"/,
  ],
  [
    'satisfy any, from a listed address',
    { basic: { realm: 'R', users: {} }, isAnyEnough: true, allow: ['127.0.0.0/8'] },
    get('/'),
    /^HTTP\/1\.1 200 /,
  ],
  [
    'satisfy any, without a list',
    { basic: { realm: 'R', users: {} }, isAnyEnough: true, allow: [] },
    get('/'),
    /^HTTP\/1\.1 401 /,
  ],
  // An `htpasswd` line for the user `a` with the password `password`.
  [
    'auth-type',
    { basic: { realm: 'R', users: { a: '{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=' } } },
    get('/', 'Authorization: Basic YTpwYXNzd29yZA=='),
    /^HTTP\/1\.1 200 (?![^]*YTpw)/,
  ],
  ['a path that a snippet protects', { closedPaths: ['/admin'] }, get('/%61dmin?a'), /^HTTP\/1\.1 503 /],
  ['a path beside it', { closedPaths: ['/admin'] }, get('/a/admin'), /^HTTP\/1\.1 200 /],
  ['an auth-secret that cannot be applied', { closed: 'auth-secret' }, get('/'), /^HTTP\/1\.1 503 /],
  ['affinity', { affinity: { cookie: 'C', path: '/' } }, get('/'), /Set-Cookie: C=[0-9a-f]{32}; Path=\/; HttpOnly\r\n/],
  [
    'enable-cors',
    {
      cors: { origins: ['https://*.y.example'], methods: 'GET', headers: 'A', hasCredentials: true, maxAgeSeconds: 9 },
    },
    get('/', 'Origin: https://a.y.example'),
    /Access-Control-Allow-Origin: https:\/\/a\.y\.example\r\n/,
  ],
  [
    'enable-cors, for others',
    {
      cors: { origins: ['https://*.y.example'], methods: 'GET', headers: 'A', hasCredentials: true, maxAgeSeconds: 9 },
    },
    get('/', 'Origin: https://a.b.y.example'),
    /^(?![^]*Access-Control)/,
  ],
];
for (const [title, handling, text, want] of HANDLED)
  test(`the proxy's response for ${title} matches ${want.source}`, async (t) => {
    const { http, use } = await lab(t);
    await use({ '/': handling }, [await pod(t, echo)]);
    t.regex(await say(http, text), want);
  });

test("a client with the proxy's affinity cookie is routed to the same Pod again", async (t) => {
  const { http, use } = await lab(t);
  const ports = await Promise.all([1, 2, 3].map((n) => pod(t, (_, response) => response.end(`pod ${n}`))));
  await use({ '/': { affinity: { cookie: 'C', path: '/' } } }, ports);
  const first = await say(http, get('/'));
  const cookie = /C=[0-9a-f]+/.exec(first)?.[0] ?? '';
  for (let i = 0; i < 5; i += 1) t.is((await say(http, get('/', `Cookie: ${cookie}`))).slice(-5), first.slice(-5));
});

test("Services on one host do not overwrite each other's affinity cookies", async (t) => {
  const { http, use } = await proxyLab(t);
  const named = async (name: string) =>
    poolOf(await Promise.all([1, 2, 3].map((n) => pod(t, (_, response) => response.end(`${name}${n}`)))));
  const handling = { affinity: { cookie: 'C' } };
  await use({
    pools: { web: await named('web'), api: await named('api') },
    routes: [
      routeOf('/assets', 'web', { handling }),
      routeOf('', 'api', { handling, path: { type: 'regex', value: '/api(/|$)(.*)' } }),
      routeOf('/', 'web', { handling }),
    ],
  });
  const jar = new Map<string, string>();
  const visit = async (path: string): Promise<string> => {
    const cookies = [...jar].filter(([of]) => of === '/' || path === of || path.startsWith(`${of}/`));
    // Browsers send the cookie with the longest path first.
    const sent = cookies.toSorted(([a], [b]) => b.length - a.length).map(([, value]) => `C=${value}`);
    const answer = await say(http, get(path, `Cookie: ${sent.join('; ')}`));
    const [, value, of] = /Set-Cookie: C=(\w+); Path=([^;]+)/.exec(answer) ?? [];
    if (value !== undefined && of !== undefined) jar.set(of, value);
    return answer.slice(-4);
  };
  const seenAt = new Set<string>();
  for (let i = 0; i < 4; i += 1) for (const path of ['/assets/a', '/api/x', '/']) seenAt.add(await visit(path));
  t.deepEqual([...jar.keys()], ['/', '/api']);
  t.is(seenAt.size, 2);
});

test('a chunked request body reaches the Pod with a Content-Length, unless the route streams bodies', async (t) => {
  const { http, use } = await lab(t);
  await use({ '/now': { isBodyStreamed: true }, '/': { bodyBytesMax: 0 } }, [await pod(t, echo)]);
  const send = async (path: string, body: string) => {
    const chunks = `${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`;
    const head = `POST ${path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n`;
    const { headers, body: got } = seen(await say(http, head + chunks));
    t.is(got, body);
    return headers['content-length'] ?? headers['transfer-encoding'];
  };
  t.deepEqual(
    [await send('/', 'name=ann'), await send('/now', 'name=ann'), await send('/', 'x'.repeat(1024 ** 2 + 1))],
    ['8', 'chunked', '1048577'],
  );
  const session = connectHttp2(`http://${HOST}:${http}`);
  t.teardown(() => session.close());
  const stream = session.request({ ':path': '/h2', ':method': 'POST' });
  stream.write('name=');
  stream.end('ann');
  let all = '';
  for await (const part of stream) all += String(part);
  t.like(seen(all), { body: 'name=ann', headers: { 'content-length': '8' } });
});

test('a Pod that fails to accept a connection is skipped for a while, even though another Pod served the request', async (t) => {
  const { http, use } = await proxyLab(t);
  let asked = 0;
  const deaf = await rawPod(t, (socket) => {
    asked += 1;
    socket.destroy(); // The connection closes before the TLS handshake completes.
  });
  const { certificatePem: cert, keyPem: key } = await signed('pod.example');
  const good = createSecureServer({ cert, key }, echo).listen(0, HOST);
  await once(good, 'listening');
  t.teardown(() => {
    good.close();
    good.closeAllConnections();
  });
  await use({ pools: { pods: poolOf([deaf, portOf(good)], { protocol: 'https' }) }, routes: [routeOf('/', 'pods')] });
  for (let i = 0; i < 6; i += 1) t.regex(await say(http, get('/')), /^HTTP\/1\.1 200 /);
  t.is(asked, 1);
});

test('a client that exceeds the rate limit gets status 503', async (t) => {
  const { http, use } = await lab(t);
  await use({ '/': { limits: { perMinute: 1, burstMultiplier: 2, free: [] } } }, [await pod(t, echo)]);
  const answers = [];
  for (let i = 0; i < 5; i += 1) answers.push((await say(http, get('/'))).slice(9, 12));
  t.deepEqual(answers, ['200', '200', '200', '503', '503']);
});

test("an external auth service decides which requests pass, and its user header replaces the client's", async (t) => {
  const { http, use } = await proxyLab(t);
  const judge = await pod(t, (request, response) => {
    response.writeHead(request.headers.cookie === 'k=1' ? 200 : 401, { 'X-User': 'ann' }).end();
  });
  const external = {
    url: 'http://judge.login.svc/',
    pool: 'judge',
    method: 'GET',
    signInUrl: 'https://login.example/?rd=$escaped_request_uri',
    responseHeaders: ['x-user'],
  };
  const pools = { pods: poolOf([await pod(t, echo)]), judge: poolOf([judge]) };
  await use({ certificates: [], pools, routes: [routeOf('/', 'pods', { handling: { external } })] });
  t.regex(
    await say(http, get('/a', 'X-User: root')),
    /^HTTP\/1\.1 302 [^]*Location: https:\/\/login\.example\/\?rd=%2Fa\r\n/,
  );
  t.is(seen(await say(http, get('/a', 'X-User: root', 'Cookie: k=1'))).headers['x-user'], 'ann');
  const body = 'POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nCookie: k=1\r\nContent-Length: 2\r\n\r\nhi';
  t.is(seen(await say(http, body)).body, 'hi');
});

test("auth-url cannot target the proxy's own machine, by address or by name", async (t) => {
  const { http, use } = await lab(t);
  let asked = 0;
  const port = await pod(t, (_request, response) => {
    asked += 1;
    response.end();
  });
  const hosts = [HOST, 'localhost', '2130706433', '[::ffff:127.0.0.1]'];
  const routes = hosts.map((host, i): [string, RouteProxySettings] => [
    `/${i}`,
    { external: { url: `http://${host}:${port}/`, method: 'GET', responseHeaders: [] } },
  ]);
  await use(Object.fromEntries(routes), [await pod(t, echo)]);
  for (const [path] of routes) t.regex(await say(http, get(path)), /^HTTP\/1\.1 500 /, path);
  t.is(asked, 0);
});

test('auth-url may name a Service or a path on the same host, without the node resolving it by DNS', async (t) => {
  const { http, https, use, logged } = await proxyLab(t);
  const judge = await pod(t, (request, response) => {
    response.writeHead(request.headers.cookie === 'k=1' ? 200 : 401, { 'X-Host': request.headers.host }).end();
  });
  const handling = (url: string, pool?: string): RouteProxySettings => ({
    external: { url, method: 'GET', responseHeaders: ['x-host'], ...(pool === undefined ? {} : { pool }) },
  });
  await use({
    certificates: [await certificate('fallback.invalid', '')],
    pools: { pods: poolOf([await pod(t, echo)]), judge: poolOf([judge]), none: poolOf([]) },
    routes: [
      routeOf('/service', 'pods', { handling: handling('http://judge.login.svc:4180/auth', 'judge') }),
      routeOf('/none', 'pods', { handling: handling('http://none.login.svc/auth', 'none') }),
      routeOf('/plain', 'pods', { handling: handling('http://$host/oauth2/auth') }),
      routeOf('/own', 'pods', { handling: handling('https://$http_host/oauth2/auth') }),
      routeOf('/oauth2', 'judge'),
      routeOf('/loop', 'pods', { handling: handling('http://$host/loop') }),
    ],
  });
  const ask = async (path: string, ...fields: string[]): Promise<string> => {
    const answer = await say(http, getFrom(`x.example:${http}`, path, ...fields));
    return answer.startsWith('HTTP/1.1 200 ') ? (seen(answer).headers['x-host'] ?? '') : answer.slice(9, 12);
  };
  t.is(await ask('/service', 'Cookie: k=1'), 'judge.login.svc:4180');
  t.is(await ask('/service'), '401');
  t.is(await ask('/plain', 'Cookie: k=1'), 'x.example');
  t.is(await ask('/own', 'Cookie: k=1'), `x.example:${http}`);
  t.is(await ask('/own'), '401');
  t.deepEqual([await ask('/none'), await ask('/loop')], ['500', '500']);
  t.is((await logged(/ 500 .* "auth-url: it has no ready Pod"$/gm, 1)).length, 1);
  t.true(https > 0);
});

test('each server name gets its own certificate and other names the fallback, and HTTP/2 reaches the same Pods', async (t) => {
  const certificates = [await certificate('x.example', 'default/x'), await certificate('fallback.invalid', '')];
  const { https, use } = await lab(t, certificates);
  await use({ '/': {} }, [await pod(t, echo)]);
  const shownFor = async (servername: string): Promise<string> => {
    const sent = requestSecurely({
      host: HOST,
      port: https,
      servername,
      rejectUnauthorized: false,
      headers: { host: servername },
      agent: false,
    });
    sent.end();
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    response.resume();
    return String((response.socket as TLSSocket).getPeerCertificate().subject.CN);
  };
  t.deepEqual([await shownFor('x.example'), await shownFor('y.example')], ['x.example', 'fallback.invalid']);
  const session = connectHttp2(`https://${HOST}:${https}`, { servername: 'x.example', rejectUnauthorized: false });
  t.teardown(() => session.close());
  const stream = session.request({ ':path': '/h2', ':method': 'POST', ':authority': 'x.example' });
  stream.end('body');
  let all = '';
  for await (const part of stream) all += String(part);
  t.like(seen(all), { url: '/h2', body: 'body' });
  t.is(seen(all).headers['x-forwarded-proto'], 'https');
});
