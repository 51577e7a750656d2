/** Tests the relay through which an agent forwards connections to the servers. */
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { createTcpRelay } from '#src/drivers/relay.ts';
import { freePort } from '#test/support/free-port.ts';

const HOST = '127.0.0.1';

/** Starts a server that responds to any input with its own name. */
async function serverNamed(t: ExecutionContext, name: string): Promise<{ place: string; server: Server }> {
  const server = createServer((socket) => {
    socket.on('error', () => socket.destroy());
    socket.on('data', () => socket.write(name));
  }).listen(0, HOST);
  await once(server, 'listening');
  t.teardown(() => server.close());
  return { place: `${HOST}:${(server.address() as AddressInfo).port}`, server };
}

async function answerTo(socket: Socket): Promise<string> {
  socket.write('?');
  const [answer] = (await once(socket, 'data')) as [Buffer];
  return answer.toString();
}

test('the relay forwards a connection to the first server that accepts it, and closes it when that server is no longer a target', async (t) => {
  const a = await serverNamed(t, 'a');
  const b = await serverNamed(t, 'b');
  const dead = `${HOST}:${await freePort()}`;
  let targets = [dead, a.place, b.place];
  const port = await freePort();
  const listener = await createTcpRelay().listen({ host: HOST, port }, () => targets);
  t.teardown(() => listener.close());
  const dial = (): Socket => connect({ host: HOST, port });
  const first = dial();
  t.is(await answerTo(first), 'a');
  targets = [b.place];
  await once(first, 'close');
  const second = dial();
  t.is(await answerTo(second), 'b');
  second.destroy();
  targets = [dead];
  await t.notThrowsAsync(
    once(dial(), 'close', { signal: AbortSignal.timeout(60_000) }),
    'without a server the connection is closed',
  );
});

test('the relay fails with HTTP_ADDRESS_IN_USE when its port is taken', async (t) => {
  const { server } = await serverNamed(t, 'a');
  const { port } = server.address() as AddressInfo;
  await t.throwsAsync(
    createTcpRelay().listen({ host: HOST, port }, () => []),
    { code: 'HTTP_ADDRESS_IN_USE' },
  );
});
