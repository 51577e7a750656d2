/** Tests of the ingress proxy with clients that read slowly, stop reading, or vanish. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import type { RouteProxySettings } from '#src/network/ingress/route.ts';
import { HOST, pod, poolOf, proxyLab, type ProxyLab, rawPod, routeOf, until } from '#test/support/ingress-proxy.ts';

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
