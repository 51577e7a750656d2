/** Probes of a node whose process stood still: what answered in time is well, and what does not answer is not. */
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test from 'ava';
import { createProber } from '#src/drivers/probes/probes.ts';
import type { ProbeTarget } from '#src/base/ports/prober.ts';
import { standStill } from '#test/support/stand-still.ts';

const LIMIT_MS = 200;

for (const type of ['tcp', 'http'] as const)
  test(`${type}: a standstill of the node is no failure of the Pod`, async (t) => {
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

test('a server that never answers fails its probe', async (t) => {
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

test('the path of a probe cannot choose its host', async (t) => {
  const listen = async (text: string): Promise<number> => {
    const server = createServer((_, response) => response.end(text));
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    t.teardown(() => server.close());
    return (server.address() as AddressInfo).port;
  };
  const [port, other] = [await listen('pod'), await listen('other')];
  const path = `@127.0.0.1:${other}/`;
  const target: ProbeTarget = { type: 'http', host: '127.0.0.1', port, path, scheme: 'http', headers: [] };
  t.like(await createProber().probe(target, 10_000), { body: 'pod' });
});
