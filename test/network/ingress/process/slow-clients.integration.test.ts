/** Tests of the ingress proxy with clients that read slowly, stop reading, or vanish. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import test, { type ExecutionContext } from 'ava';
import type { RouteProxySettings } from '#src/network/ingress/route.ts';
import {
  HOST,
  pod,
  podHttp2,
  poolOf,
  proxyLab,
  type ProxyLab,
  rawPod,
  routeOf,
  say,
  until,
} from '#test/support/ingress-proxy.ts';

async function proxyTo(t: ExecutionContext, port: number, handling: RouteProxySettings = {}): Promise<ProxyLab> {
  const proxy = await proxyLab(t);
  await proxy.use({ pools: { pods: poolOf([port]) }, routes: [routeOf('/', 'pods', { handling })] });
  return proxy;
}

/** Connects a client that reads nothing yet. `queuedBytes` are those that wait for it in the proxy, outside the kernel. */
async function stalledClient(t: ExecutionContext, port: number) {
  const accepted: Socket[] = [];
  const note = (message: unknown): void => void accepted.push((message as { socket: Socket }).socket);
  subscribe('net.server.socket', note);
  t.teardown(() => void unsubscribe('net.server.socket', note));
  const client = connect(port, HOST).pause();
  client.on('error', () => undefined);
  t.teardown(() => void client.destroy());
  await once(client, 'connect');
  const inProxy = await until(() =>
    accepted.find((one) => one.localPort === port && one.remotePort === client.localPort),
  );
  return { client, queuedBytes: () => inProxy.writableLength };
}

const readAll = async (socket: Socket): Promise<string> => Buffer.concat(await socket.toArray()).toString('latin1');

test('a client that pipelines requests and reads nothing costs the proxy one response', async (t) => {
  const count = 400;
  const size = 30_000;
  let fetched = 0;
  const port = await pod(t, (request, response) => {
    if (request.url === '/pipelined') fetched += 1;
    response.end('x'.repeat(size));
  });
  const { http } = await proxyTo(t, port);
  const { client, queuedBytes } = await stalledClient(t, http);
  const request = 'GET /pipelined HTTP/1.1\r\nHost: x.example\r\n';
  client.write(`${`${request}\r\n`.repeat(count - 1)}${request}Connection: close\r\n\r\n`);
  await until(() => queuedBytes() > 0);
  // Other clients are served meanwhile, which would give the proxy the time to fetch more.
  for (let i = 0; i < 30; i += 1) await (await fetch(`http://${HOST}:${http}/other`)).text();
  t.true(queuedBytes() < size + 1000, `${queuedBytes()} bytes wait`);
  t.true(fetched < count);
  t.is((await readAll(client)).match(/HTTP\/1\.1 200 /g)?.length, count);
});

const UPGRADE = 'Connection: upgrade\r\nUpgrade: websocket\r\n';
const OPEN_ENDED = 'HTTP/1.1 200 OK\r\n\r\n';
/** Exchanges after which the proxy closes the connection: the request, and the head of the Pod's response. */
const LAST_EXCHANGES = {
  'Connection: close': ['GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n', OPEN_ENDED],
  'HTTP/1.0': ['GET / HTTP/1.0\r\n\r\n', OPEN_ENDED],
  WebSocket: [`GET / HTTP/1.1\r\nHost: x\r\n${UPGRADE}\r\n`, `HTTP/1.1 101 Switching Protocols\r\n${UPGRADE}\r\n`],
} as const;

/** Makes a Pod send `~` until the kernel takes no more for the client, and then end its response. */
async function responseWithQueuedEnd(t: ExecutionContext, [request, head]: readonly [string, string]) {
  const { promise: asked, resolve } = Promise.withResolvers<Socket>();
  const proxy = await proxyTo(t, await rawPod(t, (socket) => socket.once('data', () => resolve(socket))));
  const { client, queuedBytes } = await stalledClient(t, proxy.http);
  client.write(request);
  const toProxy = (await asked).setNoDelay(true);
  toProxy.write(head);
  let size = 0;
  for (; queuedBytes() < 20_000; size += 10_000) {
    toProxy.write('~'.repeat(10_000));
    await nextTurn();
  }
  await once(toProxy.end(), 'close');
  return { proxy, client, size };
}

const tildesIn = (text: string): number => text.length - text.replaceAll('~', '').length;

for (const [name, exchange] of Object.entries(LAST_EXCHANGES)) {
  test(`a client that pauses for 50 s gets the end of the last response: ${name}`, async (t) => {
    const { proxy, client, size } = await responseWithQueuedEnd(t, exchange);
    t.is(proxy.skipTime(50_000), 1);
    t.is(tildesIn(await readAll(client)), size);
    t.notRegex((await proxy.logged(/.+/g, 1)).join(), /cut/);
  });

  test(`a client that has stopped reading is dropped, and its response is logged as cut: ${name}`, async (t) => {
    const { proxy } = await responseWithQueuedEnd(t, exchange);
    proxy.skipTime(61_000);
    t.regex((await proxy.logged(/.+/g, 1)).join(), /"cut: the client stopped reading"$/);
    await until(() => proxy.skipTime(0) === 0);
  });
}

test('a proxy that is told to stop waits until a slow client has the end of its response', async (t) => {
  const { proxy, client, size } = await responseWithQueuedEnd(t, ['GET / HTTP/1.1\r\nHost: x\r\n\r\n', OPEN_ENDED]);
  let hasEnded = false;
  void proxy.ended.then(() => (hasEnded = true));
  await proxy.take({ type: 'end' });
  // An idle proxy that is told later has ended by now, so the first one has looked at its clients, too.
  const idle = await proxyLab(t);
  await idle.take({ type: 'end' });
  await idle.ended;
  t.false(hasEnded);
  t.is(tildesIn(await readAll(client)), size);
  await proxy.ended;
});

test("a slow client is not cut by the route's short timeout for silent Pods, and one that leaves is logged as cut", async (t) => {
  const port = await pod(t, (_, response) => response.end(Buffer.alloc(30_000_000)));
  const proxy = await proxyTo(t, port, { readTimeoutMs: 5000 });
  const { client, queuedBytes } = await stalledClient(t, proxy.http);
  client.write('GET / HTTP/1.1\r\nHost: x\r\n\r\n');
  await until(() => queuedBytes() >= 65_536);
  proxy.skipTime(50_000);
  client.destroy();
  t.regex((await proxy.logged(/.+/g, 1)).join(), /" 200 .*"cut: the client left"$/);
});

/** Connects an HTTP/2 client whose streams accept `windowBytes` before they are read. */
function http2Client(t: ExecutionContext, port: number, windowBytes = 65_535): ClientHttp2Session {
  const session = connectHttp2(`http://${HOST}:${port}`, { settings: { initialWindowSize: windowBytes } });
  t.teardown(() => session.destroy());
  return session.on('error', () => undefined);
}

/** Requests a response that the proxy has in full, but that waits for the client's window. */
async function queuedHttp2Response(t: ExecutionContext) {
  const proxy = await proxyTo(t, await pod(t, (_, response) => response.end('~'.repeat(5000))));
  const session = http2Client(t, proxy.http, 0);
  await once(session, 'localSettings');
  const stream = session.request().on('error', () => undefined);
  await once(stream, 'response');
  return { proxy, session, stream };
}

test('an HTTP/2 client that pauses for 50 s during a shutdown gets its whole response, which is logged as whole', async (t) => {
  const { proxy, session, stream } = await queuedHttp2Response(t);
  const toldToLeave = once(session, 'goaway');
  await proxy.take({ type: 'end' });
  await toldToLeave;
  proxy.skipTime(50_000);
  session.settings({ initialWindowSize: 65_535 });
  t.is((await stream.toArray()).join('').length, 5000);
  t.notRegex((await proxy.logged(/.+/g, 1)).join(), /cut/);
});

test('the stream of an HTTP/2 client that has stopped reading is reset, and logged as cut', async (t) => {
  const { proxy, stream } = await queuedHttp2Response(t);
  proxy.skipTime(61_000);
  await t.throwsAsync(stream.toArray());
  t.regex((await proxy.logged(/.+/g, 1)).join(), /"cut: the client stopped reading"$/);
});

test('a response whose HTTP/2 client leaves before its end is logged as cut', async (t) => {
  const { proxy, session } = await queuedHttp2Response(t);
  session.destroy();
  t.regex((await proxy.logged(/.+/g, 1)).join(), /"cut: the client left"$/);
});

test('an HTTP/2 connection is closed when it is idle after a long poll', async (t) => {
  const { promise: asked, resolve } = Promise.withResolvers<ServerResponse>();
  const proxy = await proxyTo(t, await pod(t, (_, response) => resolve(response)), { readTimeoutMs: 600_000 });
  const session = http2Client(t, proxy.http);
  const stream = session.request();
  const response = await asked;
  proxy.skipTime(80_000);
  response.end('late');
  t.is((await stream.toArray()).join(''), 'late');
  t.false(session.closed);
  await until(() => proxy.skipTime(76_000) === 0);
});

test('an HTTP/2 client whose upload was refused is told to stop, without an error', async (t) => {
  const proxy = await proxyTo(t, await pod(t, () => undefined));
  const stream = http2Client(t, proxy.http).request({ ':method': 'POST', 'content-length': 5_000_000 });
  t.like((await once(stream.resume(), 'response'))[0], { ':status': 413 });
  await until(() => proxy.skipTime(3000) === 1 && stream.closed);
  t.is(stream.rstCode, 0);
});

test('a connection is closed although its client ignores GOAWAY and never closes', async (t) => {
  const proxy = await proxyLab(t);
  const client = connect({ host: HOST, port: proxy.http, allowHalfOpen: true }).on('error', () => undefined);
  t.teardown(() => void client.destroy());
  const emptySettingsFrame = '\0\0\0\x04\0\0\0\0\0';
  client.write(`PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n${emptySettingsFrame}`, 'latin1');
  await once(client, 'data');
  t.is(proxy.skipTime(70_000), 1);
  await until(() => proxy.skipTime(76_000) === 0);
});

test('a client that stops in the middle of a streamed body gets 408', async (t) => {
  const { promise: asked, resolve } = Promise.withResolvers<unknown>();
  const proxy = await proxyTo(t, await pod(t, resolve), { isBodyStreamed: true });
  const answer = say(proxy.http, 'POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nhalf');
  await asked;
  proxy.skipTime(62_000);
  t.regex(await answer, /^HTTP\/1\.1 408 /);
});

const REFUSAL = 'no'.repeat(200_000);
const UPLOAD = Buffer.alloc(8_000_000);

test('the 401 of a Pod that closes without reading a large upload reaches the client', async (t) => {
  // In a thread of its own, the Pod's reset can arrive between two of the proxy's writes.
  const refuser = new Worker(
    `const server = require('node:net').createServer((socket) => socket.on('error', () => {}).once('data', () =>
      socket.write('HTTP/1.1 401 Unauthorized\\r\\nContent-Length: 0\\r\\n\\r\\n', () => socket.destroy())));
    server.listen(0, '${HOST}', () => require('node:worker_threads').parentPort.postMessage(server.address().port));`,
    { eval: true },
  );
  t.teardown(async () => void (await refuser.terminate()));
  const [port] = (await once(refuser, 'message')) as [number];
  const streaming = await proxyTo(t, port, { bodyBytesMax: 0, isBodyStreamed: true });
  const buffering = await proxyTo(t, port, { bodyBytesMax: 0 });
  for (let i = 0; i < 25; i += 1) {
    const { http } = i < 20 ? streaming : buffering;
    // Like Python's clients, this one reads only when it has sent everything.
    const client = connect(http, HOST).pause();
    client.write(`POST / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: ${UPLOAD.length}\r\n\r\n`);
    await new Promise((resolve) => client.write(UPLOAD, resolve));
    t.regex(await readAll(client), /^HTTP\/1\.1 401 /);
  }
});

for (const [name, fields, trailers] of [
  ['a length', { 'content-length': REFUSAL.length }, undefined],
  ['trailers', {}, { 'grpc-status': '7' }],
  ['a length and trailers', { 'content-length': REFUSAL.length }, { 'grpc-status': '7' }],
] as const)
  test(`the early response of an HTTP/2 Pod that stops an upload reaches the client whole, with ${name}`, async (t) => {
    const { promise: hasReset, resolve } = Promise.withResolvers<void>();
    const { port } = await podHttp2(t, (stream) => {
      stream.on('close', resolve).respond({ ':status': 401, ...fields }, { waitForTrailers: trailers !== undefined });
      stream.on('wantTrailers', () => stream.sendTrailers({ ...trailers }));
      stream.end(REFUSAL);
    });
    const proxy = await proxyLab(t);
    const routes = [routeOf('/', 'pods', { handling: { bodyBytesMax: 0 } })];
    await proxy.use({ pools: { pods: poolOf([port], { protocol: 'h2c' }) }, routes });
    const stream = http2Client(t, proxy.http).request({ ':method': 'POST' });
    stream.write(UPLOAD);
    await hasReset;
    let body = '';
    let status: unknown;
    stream.on('trailers', (sent) => (status = sent['grpc-status'])).on('data', (part) => (body += String(part)));
    await once(stream, 'end');
    t.deepEqual([body.length, status], [REFUSAL.length, trailers?.['grpc-status']]);
  });
