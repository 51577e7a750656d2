/**
 * Tests of HTTP/2 and gRPC from clients and to Pods: many requests on one session, trailers, bidirectional streams and
 * resets.
 */
import { once } from 'node:events';
import {
  connect,
  constants,
  type ClientHttp2Session,
  type ClientHttp2Stream,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2';
import { connect as connectTcp } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import type { BackendPool, BackendTlsTrust, RouteProxySettings } from '#src/network/ingress/route.ts';
import { freePort } from '#test/support/free-port.ts';
import {
  echo,
  get,
  HOST,
  type Http2Answer,
  pod,
  podHttp2,
  poolOf,
  proxyLab,
  rawPod,
  routeOf,
  say,
  seen,
  signed,
  type Signed,
} from '#test/support/ingress-proxy.ts';

/** Echoes the request in the style of gRPC: the whole body first, then a status in the trailers. */
const call: Http2Answer = (stream, headers) => {
  stream.respond(
    { ':status': 200, 'content-type': 'application/grpc', 'x-te': headers.te ?? '', 'x-path': headers[':path'] ?? '' },
    { waitForTrailers: true },
  );
  stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0', 'grpc-message': 'done' }));
  stream.pipe(stream);
};

async function client(t: ExecutionContext, port: number): Promise<ClientHttp2Session> {
  const session = connect(`http://${HOST}:${port}`);
  t.teardown(() => session.destroy());
  await once(session, 'connect');
  return session;
}

interface Whole {
  headers: IncomingHttpHeaders & { ':status'?: number };
  body: string;
  trailers: IncomingHttpHeaders;
  /** Whether the response consisted only of headers. */
  isBare: boolean;
}

async function wholeOf(stream: ClientHttp2Stream): Promise<Whole> {
  let trailers: IncomingHttpHeaders = {};
  stream.on('trailers', (sent) => (trailers = sent));
  const [headers, flags] = (await once(stream, 'response')) as [Whole['headers'], number];
  let body = '';
  for await (const part of stream) body += String(part);
  return { headers, body, trailers, isBare: (flags & constants.NGHTTP2_FLAG_END_STREAM) !== 0 };
}

async function lab(t: ExecutionContext, pool: BackendPool, handling: RouteProxySettings = {}) {
  const proxy = await proxyLab(t);
  await proxy.use({ pools: { pods: pool }, routes: [routeOf('/', 'pods', { handling })] });
  return { ...proxy, session: await client(t, proxy.http) };
}

const GRPC = { ':method': 'POST', 'content-type': 'application/grpc', te: 'trailers' };

test('the proxy passes a gRPC call with its trailers, streaming in both directions at once', async (t) => {
  const { port, sessions } = await podHttp2(t, call);
  const { session } = await lab(t, poolOf([port], { protocol: 'h2c' }), { isGrpc: true });
  const stream = session.request({ ...GRPC, ':path': '/shop.Cart/Watch' });
  stream.write('one');
  const [headers] = (await once(stream, 'response')) as [IncomingHttpHeaders];
  t.like(headers, { 'content-type': 'application/grpc', 'x-te': 'trailers', 'x-path': '/shop.Cart/Watch' });
  t.is(String((await once(stream, 'data'))[0]), 'one');
  stream.write('two');
  t.is(String((await once(stream, 'data'))[0]), 'two');
  stream.end();
  const [trailers] = (await once(stream, 'trailers')) as [IncomingHttpHeaders];
  t.like(trailers, { 'grpc-status': '0', 'grpc-message': 'done' });

  const calls = Array.from({ length: 20 }, async (_, i) => {
    const one = session.request({ ...GRPC, ':path': `/${i}` });
    one.end(`body ${i}`);
    return (await wholeOf(one)).body;
  });
  t.deepEqual(
    await Promise.all(calls),
    calls.map((_, i) => `body ${i}`),
  );
  t.is(sessions.size, 1);
});

test('the proxy connects an HTTP/1.1 client to a Pod that speaks HTTP/2', async (t) => {
  const { port } = await podHttp2(t, (stream, headers) => {
    stream.respond({ ':status': 200, 'set-cookie': ['a=1', 'b=2'] });
    stream.end(JSON.stringify({ url: headers[':path'], headers }));
  });
  const { http } = await lab(t, poolOf([port], { protocol: 'h2c' }));
  const answer = await say(http, get('/a?b', 'Cookie: c=d'));
  t.like(seen(answer), { url: '/a?b' });
  t.like(seen(answer).headers, { ':authority': 'x.example', cookie: 'c=d', 'x-forwarded-proto': 'http' });
  t.regex(answer, /set-cookie: a=1\r\nset-cookie: b=2\r\n/);
});

test('the proxy passes a large HTTP/2 body intact in both directions when both sides read slowly', async (t) => {
  const { port } = await podHttp2(t, (stream) => {
    stream.respond({ ':status': 200 });
    stream.pipe(stream);
  });
  const { session } = await lab(t, poolOf([port], { protocol: 'h2c' }), { bodyBytesMax: 0 });
  const part = Buffer.alloc(1024 * 1024, 'x');
  const stream = session.request({ ':method': 'POST', ':path': '/' });
  const sent = (async () => {
    for (let i = 0; i < 16; i += 1) if (!stream.write(part)) await once(stream, 'drain');
    stream.end();
  })();
  let bytes = 0;
  for await (const slice of stream) bytes += (slice as Buffer).length;
  await sent;
  t.is(bytes, 16 * part.length);
});

const REFUSED: [title: string, pool: BackendPool, want: string][] = [
  ['a backend without Pods gives UNAVAILABLE', poolOf([], { protocol: 'h2c' }), '14'],
];
for (const [title, pool, want] of REFUSED)
  test(`the proxy reports an error as a gRPC status: ${title}`, async (t) => {
    const { session } = await lab(t, pool, { isGrpc: true });
    const { headers, isBare } = await wholeOf(session.request({ ...GRPC, ':path': '/' }, { endStream: true }));
    t.like(headers, { ':status': 200, 'content-type': 'application/grpc', 'grpc-status': want });
    t.true(isBare);
  });

test('the proxy reports a missing route as gRPC UNIMPLEMENTED and a slow Pod as DEADLINE_EXCEEDED', async (t) => {
  const { port } = await podHttp2(t, () => undefined);
  const { use, http } = await proxyLab(t);
  const handling = { isGrpc: true, requestTimeoutMs: 50 };
  await use({ pools: { pods: poolOf([port], { protocol: 'h2c' }) }, routes: [routeOf('/a', 'pods', { handling })] });
  const session = await client(t, http);
  const statusOf = async (path: string) =>
    (await wholeOf(session.request({ ...GRPC, ':path': path }, { endStream: true }))).headers['grpc-status'];
  t.deepEqual([await statusOf('/b'), await statusOf('/a')], ['12', '4']);
});

// Serial, because each proxy of this process advances the same coarse clock: with many, one pause can pass a deadline.
test.serial('the proxy retries on another Pod after REFUSED_STREAM, but not after other HTTP/2 resets', async (t) => {
  let refused = 0;
  let reset = 0;
  const [refusing, resetting, good] = await Promise.all([
    podHttp2(t, (stream) => {
      refused += 1;
      stream.resume().on('end', () => stream.close(constants.NGHTTP2_REFUSED_STREAM));
    }),
    podHttp2(t, (stream) => {
      reset += 1;
      stream.close(constants.NGHTTP2_INTERNAL_ERROR);
    }),
    podHttp2(t, (stream) => {
      stream.respond({ ':status': 200 });
      stream.pipe(stream);
    }),
  ]);
  const { http, use } = await proxyLab(t);
  const serve = (...ports: number[]) =>
    use({ pools: { pods: poolOf(ports, { protocol: 'h2c' }) }, routes: [routeOf('/', 'pods')] });
  const post = 'POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 4\r\n\r\ngood';
  // Open the good Pod's session first. If it seemed slow to connect, it would be skipped, and all retries would be refused.
  await serve(good.port);
  await say(http, post);
  await serve(refusing.port, good.port);
  for (let i = 0; i < 3; i += 1) t.regex(await say(http, post), /^HTTP\/1\.1 200 [^]*good/);
  t.true(refused > 0);
  t.is(good.sessions.size, 1);
  await serve(resetting.port);
  t.regex(await say(http, get('/').replace('GET', 'POST')), /^HTTP\/1\.1 502 /);
  t.is(reset, 1);
});

test("after a Pod's GOAWAY, requests in flight complete and new requests use a new session", async (t) => {
  const held: ServerHttp2Stream[] = [];
  const { port, sessions } = await podHttp2(t, (stream, headers) => {
    stream.respond({ ':status': 200 });
    if (headers[':path'] === '/slow') held.push(stream);
    else stream.end('quick');
  });
  const { session } = await lab(t, poolOf([port], { protocol: 'h2c' }));
  const slow = session.request({ ':path': '/slow' });
  await once(slow, 'response');
  for (const one of sessions) one.close();
  const ask = async (): Promise<string> => (await wholeOf(session.request({ ':path': '/' }))).body;
  t.is(await ask(), 'quick');
  // The GOAWAY may arrive after that request has started; then the next request sees it.
  t.is(await ask(), 'quick');
  held[0]?.end('at last');
  let body = '';
  for await (const part of slow) body += String(part);
  t.is(body, 'at last');
  t.is(sessions.size, 2);
});

test("requests that a Pod's GOAWAY marks as unprocessed are retried and not lost", async (t) => {
  let count = 0;
  const { port } = await podHttp2(t, (stream) => {
    stream.resume().on('end', () => {
      count += 1;
      // The GOAWAY names the previous stream as the last one that the Pod processes.
      if (count === 3) stream.session?.goaway(constants.NGHTTP2_NO_ERROR, (stream.id ?? 0) - 2);
      else if (!stream.destroyed) {
        stream.respond({ ':status': 200 });
        stream.end('served');
      }
    });
  });
  const { session } = await lab(t, poolOf([port], { protocol: 'h2c' }));
  for (let i = 0; i < 5; i += 1) {
    const stream = session.request({ ':method': 'POST', ':path': '/' });
    stream.end('a body');
    t.is((await wholeOf(stream)).body, 'served');
  }
  t.is(count, 6);
});

test('an HTTP/2 client may cancel many started responses, but endless rapid resets close its session', async (t) => {
  const { port } = await podHttp2(t, (stream, headers) => {
    if (headers[':path'] === '/') stream.respond({ ':status': 200 });
  });
  const { session } = await lab(t, poolOf([port], { protocol: 'h2c' }));
  const resetAfter = async (event: string, path: string): Promise<void> => {
    const stream = session.request({ ':path': path });
    stream.on('error', () => undefined);
    if (event !== '') await once(stream, event);
    stream.close(constants.NGHTTP2_CANCEL);
    await once(stream, 'close');
  };
  const many = (event: string, path: string) => Promise.all(Array.from({ length: 100 }, () => resetAfter(event, path)));
  for (let i = 0; i < 6; i += 1) await many('response', '/');
  t.false(session.closed);
  const left = once(session, 'goaway');
  for (let i = 0; i < 20 && !session.closed; i += 1) await many('', '/silent');
  t.is((await left)[0], constants.NGHTTP2_NO_ERROR);
});

test('when an HTTP/2 client cancels its request, the proxy cancels the stream to the Pod', async (t) => {
  const { promise, resolve } = Promise.withResolvers<number>();
  const { port } = await podHttp2(t, (stream) => {
    stream.respond({ ':status': 200 });
    stream.write('begun');
    stream.on('close', () => resolve(stream.rstCode ?? 0));
  });
  const { session } = await lab(t, poolOf([port], { protocol: 'h2c' }));
  const stream = session.request({ ':path': '/' });
  await once(stream, 'data');
  stream.close(constants.NGHTTP2_CANCEL);
  t.is(await promise, constants.NGHTTP2_CANCEL);
});

const TRUSTED: [title: string, trust: (own: Signed, other: Signed) => BackendTlsTrust | undefined, want: string][] = [
  ['skipped when no trust is configured', () => undefined, '200'],
  ['with the right name and CA', (own) => ({ serverName: 'pod.example', authoritiesPem: own.authorityPem }), '200'],
  ['with the wrong name', (own) => ({ serverName: 'other.example', authoritiesPem: own.authorityPem }), '502'],
  ['with the wrong CA', (_, other) => ({ serverName: 'pod.example', authoritiesPem: other.authorityPem }), '502'],
  ["with the system's CAs", () => ({ serverName: 'pod.example' }), '502'],
  [
    'with a matching subject alternative name',
    (own) => ({
      serverName: 'sni.example',
      authoritiesPem: own.authorityPem,
      altNames: ['URI:spiffe://a/b', 'DNS:alt.example'],
    }),
    '200',
  ],
  [
    'with no matching subject alternative name',
    (own) => ({ serverName: 'pod.example', authoritiesPem: own.authorityPem, altNames: ['URI:spiffe://a/b'] }),
    '502',
  ],
  ['with an unreadable CA', () => ({ serverName: 'pod.example', authoritiesPem: 'nonsense' }), '502'],
];
for (const [title, trustOf, want] of TRUSTED)
  test(`the proxy verifies a Pod's certificate, ${title}: status ${want}`, async (t) => {
    const [own, other] = await Promise.all([signed('pod.example', 'alt.example'), signed('pod.example')]);
    const { port } = await podHttp2(t, (stream) => stream.respond({ ':status': 200 }, { endStream: true }), own);
    const trust = trustOf(own, other);
    const { http } = await lab(t, poolOf([port], { protocol: 'h2', ...(trust === undefined ? {} : { trust }) }));
    t.is((await say(http, get('/'))).slice(9, 12), want);
  });

const BAD: [title: string, headers: Record<string, string>][] = [
  ['a path with a .. segment', { ':path': '/a/../b' }],
  ['a path with a percent-encoded .. segment', { ':path': '/a/%2e%2e/b' }],
  ['a broken escape', { ':path': '/a%zz' }],
];
for (const [title, headers] of BAD)
  test(`the proxy rejects an HTTP/2 request with status 400: ${title}`, async (t) => {
    const { session } = await lab(t, poolOf([await pod(t, echo)]));
    t.is((await wholeOf(session.request(headers))).headers[':status'], 400);
  });

test('an HTTP/2 body that does not match its Content-Length never reaches the Pod as a complete request', async (t) => {
  const bodies: string[] = [];
  const port = await pod(t, (request, response) => {
    request.on('end', () => bodies.push('whole'));
    request.on('error', () => undefined);
    request.resume();
    request.on('close', () => response.end());
  });
  const { http } = await lab(t, poolOf([port]));
  for (const body of ['too long', 'x']) {
    const session = await client(t, http);
    session.on('error', () => undefined); // Node.js closes the whole session on this error.
    const stream = session.request({ ':method': 'POST', ':path': '/', 'content-length': '3' });
    stream.on('error', () => undefined);
    stream.end(body);
    await new Promise((resolve) => stream.on('close', resolve));
    t.not(stream.rstCode, constants.NGHTTP2_NO_ERROR);
  }
  t.deepEqual(bodies, []);
});

test('a response that the Pod aborts never looks complete to the client', async (t) => {
  const answer = 'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n';
  const pods: [string, BackendPool][] = [
    ['HTTP/1.1', poolOf([await rawPod(t, (socket) => socket.once('data', () => socket.end(answer)))])],
    [
      'HTTP/2',
      poolOf(
        [
          (
            await podHttp2(t, (stream) => {
              stream.respond({ ':status': 200 });
              stream.write('half', () => stream.session?.socket.destroy());
            })
          ).port,
        ],
        { protocol: 'h2c' },
      ),
    ],
  ];
  for (const [title, pool] of pods) {
    const { http, session } = await lab(t, pool);
    const stream = session.request({ ':path': '/' });
    stream.on('error', () => undefined);
    stream.resume();
    await new Promise((resolve) => stream.on('close', resolve));
    t.is(stream.rstCode, constants.NGHTTP2_INTERNAL_ERROR, title);
    t.notRegex(await say(http, get('/')), /\r\n0\r\n\r\n$/, title);
    const old = connectTcp(http, HOST);
    old.write('GET / HTTP/1.0\r\nHost: x\r\n\r\n');
    old.resume();
    t.is(((await once(old, 'error')) as [NodeJS.ErrnoException])[0].code, 'ECONNRESET', title);
  }
});

test('the proxy responds with 502 when an HTTP/2 Pod is unreachable', async (t) => {
  const { http } = await lab(t, poolOf([await freePort()], { protocol: 'h2c' }));
  t.regex(await say(http, get('/')), /^HTTP\/1\.1 502 /);
});
