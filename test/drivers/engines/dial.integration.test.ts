/**
 * Tests of connections into Pods, with and without entering a network namespace. Each direction closes independently.
 */
import { readFileSync } from 'node:fs';
import { createServer, type AddressInfo, type Server } from 'node:net';
import type { ExecutionContext } from 'ava';
import test from 'ava';
import { dialInsideNetns } from '#src/drivers/engines/dial-inside.ts';
import type { DialedConnection } from '#src/base/ports/runtime.ts';
import { dialTcp } from '#src/drivers/engines/dial.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';

async function greeter(t: ExecutionContext): Promise<{ server: Server; port: number; heard: Promise<number> }> {
  const done = Promise.withResolvers<number>();
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    let bytes = 0;
    socket.on('data', (chunk: Buffer) => (bytes += chunk.length));
    socket.on('end', () => done.resolve(bytes));
    socket.end('greeting');
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => void server.close());
  return { server, port: (server.address() as AddressInfo).port, heard: done.promise };
}

for (const [name, declare, dial] of [
  ['from outside', test, (port: number) => dialTcp('127.0.0.1', port)],
  [
    'inside a namespace',
    needs('root', isPrivilegedRoot, {}),
    (port: number) => dialInsideNetns('/proc/self/ns/net', ['127.0.0.1'], port),
  ],
] as [string, typeof test, (port: number) => Promise<DialedConnection>][]) {
  declare(`dial ${name}: a server that has half-closed its side still receives data`, async (t) => {
    const { port, heard } = await greeter(t);
    const connection = await dial(port);
    let text = '';
    await connection.output.pump((chunk) => void (text += new TextDecoder().decode(chunk)));
    t.is(text, 'greeting');
    for (let i = 0; i < 10; i += 1) await connection.write(new Uint8Array(100_000));
    connection.end();
    t.is(await heard, 1_000_000);
  });

  declare(`dial ${name}: a port without a listener fails with connection refused`, async (t) => {
    const { server, port } = await greeter(t);
    await new Promise((resolve) => server.close(resolve));
    await t.throwsAsync(dial(port), { code: 'RUNTIME_DIAL', message: /connection refused$/ });
  });
}

needs(
  'root',
  isPrivilegedRoot,
  {},
)('dial inside a namespace: many connections share one helper process', async (t) => {
  const server = createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => void server.close());
  const { port } = server.address() as AddressInfo;
  const children = (): string[] =>
    readFileSync(`/proc/self/task/${process.pid}/children`, 'utf8').trim().split(' ').filter(Boolean);
  const before = new Set(children());
  const echoed = async (i: number): Promise<string> => {
    const connection = await dialInsideNetns('/proc/self/ns/net', ['127.0.0.1'], port);
    await connection.write(new TextEncoder().encode(`number ${i}`));
    connection.end();
    let text = '';
    await connection.output.pump((chunk) => void (text += new TextDecoder().decode(chunk)));
    return text;
  };
  const numbers = Array.from({ length: 50 }, (_, i) => i);
  t.deepEqual(
    await Promise.all(numbers.map(echoed)),
    numbers.map((i) => `number ${i}`),
  );
  t.true(children().filter((pid) => !before.has(pid)).length <= 1);
});
