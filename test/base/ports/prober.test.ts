/**
 * Tests probes on a node whose process was paused: a target that responded in time passes, and one that does not
 * respond fails.
 */
import { createServer, type RequestListener } from 'node:http';
import { type AddressInfo, createServer as createTcpServer } from 'node:net';
import { createServer as createTlsServer } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import { createProber } from '#src/drivers/probes/probes.ts';
import type { ProbeResponse, ProbeTarget } from '#src/base/ports/prober.ts';
import { standStill } from '#test/support/stand-still.ts';

const LIMIT_MS = 200;

for (const type of ['tcp', 'http'] as const)
  test(`a ${type} probe does not fail because the node's own process was paused`, async (t) => {
    const server = createServer((_, response) => response.end('well'));
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    t.teardown(() => server.close());
    const { port } = server.address() as AddressInfo;
    const at = { host: '127.0.0.1', port };
    const target = type === 'tcp' ? { type, ...at } : { type, ...at, path: '/', scheme: 'http' as const, headers: [] };
    const probed = createProber().probe(target, LIMIT_MS);
    standStill(3 * LIMIT_MS);
    await t.notThrowsAsync(probed);
  });

test('a TCP probe with bytes waits for the reaction of a TLS server, which a process that hangs does not give', async (t) => {
  const outcomes = [createTlsServer(), createTcpServer((socket) => socket.resume())].map(async (server) => {
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    t.teardown(() => server.close());
    const at = { type: 'tcp', host: '127.0.0.1', port: (server.address() as AddressInfo).port } as const;
    const probes = [16, 10_000].map((bytes) => createProber().probe({ ...at, bytes }, 5 * LIMIT_MS));
    return (await Promise.allSettled(probes)).map(({ status }) => status).join();
  });
  t.deepEqual(await Promise.all(outcomes), ['fulfilled,fulfilled', 'rejected,rejected']);
});

test('an HTTP probe fails with a timeout if the server never responds', async (t) => {
  const server = createServer(() => undefined);
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => {
    server.closeAllConnections();
    server.close();
  });
  const { port } = server.address() as AddressInfo;
  const target: ProbeTarget = { type: 'http', host: '127.0.0.1', port, path: '/', scheme: 'http', headers: [] };
  await t.throwsAsync(createProber().probe(target, LIMIT_MS), { message: /context deadline exceeded/ });
});

test("an HTTP probe's path cannot redirect the request to another host", async (t) => {
  const listen = async (text: string): Promise<number> => {
    const server = createServer((_, response) => response.end(text));
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    t.teardown(() => server.close());
    return (server.address() as AddressInfo).port;
  };
  const port = await listen('pod');
  const other = await listen('other');
  const path = `@127.0.0.1:${other}/`;
  const target: ProbeTarget = { type: 'http', host: '127.0.0.1', port, path, scheme: 'http', headers: [] };
  t.like(await createProber().probe(target, 10_000), { body: 'pod' });
});

async function probeOf(
  t: ExecutionContext,
  answer: RequestListener,
  more: Partial<ProbeTarget> = {},
): Promise<ProbeResponse> {
  const server = createServer(answer);
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => {
    server.closeAllConnections();
    server.close();
  });
  const { port } = server.address() as AddressInfo;
  const target = { type: 'http', host: '127.0.0.1', port, path: '/', scheme: 'http', headers: [], ...more };
  return await createProber().probe(target as ProbeTarget, 10_000);
}

test('a response with 100 KB of headers passes an HTTP probe', async (t) => {
  t.like(await probeOf(t, (_, response) => response.setHeader('x-large', 'x'.repeat(100_000)).end()), { status: 200 });
});

test('an endless response body passes an HTTP probe after 10 KiB, and passes a lifecycle hook at once', async (t) => {
  t.like(await probeOf(t, (_, response) => response.write('x'.repeat(20_000))), {
    status: 200,
    body: 'x'.repeat(10_240),
  });
  t.like(await probeOf(t, (_, response) => response.flushHeaders(), { isHook: true }), { status: 200 });
});

test('an HTTP probe sends its path and repeated headers as they were written', async (t) => {
  const headers = [
    { name: 'X-Two', value: 'a' },
    { name: 'x-two', value: 'b' },
    { name: 'Accept', value: '' },
  ];
  const echo: RequestListener = ({ url, headers: sent }, response) =>
    response.end(JSON.stringify([url, sent['x-two'], sent.accept]));
  const { body } = await probeOf(t, echo, { path: '/a/../b c%2F?q={1}', headers });
  t.is(body, JSON.stringify(['/a/../b%20c%2F?q={1}', 'a, b', null]));
});
