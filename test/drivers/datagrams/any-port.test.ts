/** Tests that a server for port 0 finds a port that is free for both UDP and TCP. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import test from 'ava';
import { createSocketDatagrams } from '#src/drivers/datagrams/datagrams.ts';

const HOST = '127.0.0.1';
/** Linux has about 28,000 ports to choose from, so this many servers hit this many used ports about nine times. */
const COUNT = 500;

test('a server for port 0 starts although the first UDP port that it gets is in use for TCP', async (t) => {
  const others = Array.from({ length: COUNT }, () => createServer().listen(0, HOST));
  t.teardown(() => {
    for (const other of others) other.close();
  });
  await Promise.all(others.map((other) => once(other, 'listening')));
  const datagrams = createSocketDatagrams();
  for (let started = 0; started < COUNT; started += 1) {
    const server = await datagrams.serve({ host: HOST, port: 0, handle: () => undefined });
    t.true(server.port > 0);
    await server.close();
  }
});
