/** Tests of the ingress proxy with clients that read slowly, stop reading, or vanish. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { HOST, pod, poolOf, proxyLab, type ProxyLab, routeOf, until } from '#test/support/ingress-proxy.ts';

async function proxyTo(t: ExecutionContext, port: number): Promise<ProxyLab> {
  const proxy = await proxyLab(t);
  await proxy.use({ pools: { pods: poolOf([port]) }, routes: [routeOf('/', 'pods')] });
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
  const inProxy = await until(() => accepted.find((one) => one.localPort === port && one.remotePort === client.localPort));
  return { client, queuedBytes: () => inProxy.writableLength };
}

const readAll = async (socket: Socket): Promise<string> => Buffer.concat(await socket.toArray()).toString('latin1');

test('a client that pipelines requests and reads nothing costs the proxy one response', async (t) => {
  const [count, size] = [400, 30_000];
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
