/** An agent's Ingress ports across its restart, with the real stand-in process. */
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { createLastingRelay } from '#src/drivers/lasting-relay.ts';
import { dismissProxy } from '#src/host/waiting-proxy.ts';
import { eventually } from '#test/support/lab.ts';

/** More than the buffers of four sockets hold. */
const LARGE_BYTES = 48 * 1024 ** 2;
const PORT = 18_180;
let hosts = 0;

/** Returns HOST:PORT. */
async function target(t: ExecutionContext, serve: (socket: Socket) => void): Promise<string> {
  const server = createServer({ allowHalfOpen: true }, (socket) => serve(socket.on('error', () => socket.destroy())));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const targetNamed = (t: ExecutionContext, name: string): Promise<string> =>
  target(t, (socket) => socket.on('data', () => socket.write(name)).on('end', () => socket.end()));

function machine(t: ExecutionContext) {
  t.timeout(120_000);
  hosts += 1;
  // An address that no other test has, so that its port is free.
  const host = `127.${1 + (process.pid % 250)}.${1 + ((process.pid >> 8) % 250)}.${60 + hosts}`;
  const directory = mkdtempSync(join(tmpdir(), 'kt-relay-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  return {
    directory,
    startAgent: async (targets: string[], targetsKnown = Promise.resolve()) => {
      const ports = [{ port: PORT, targets: () => targets }];
      const listener = await createLastingRelay(directory).listen({ host, ports, targetsKnown });
      t.teardown(() => listener.close());
      return listener;
    },
    dial: (): Socket => {
      const socket = connect({ host, port: PORT });
      t.teardown(() => socket.destroy());
      return socket;
    },
  };
}

async function answerTo(socket: Socket): Promise<string> {
  socket.write('?');
  return String(await once(socket, 'data'));
}

test('while an agent restarts, no connection is refused or cut, and the next agent gets the new ones', async (t) => {
  const { startAgent, dial } = machine(t);
  const old = await startAgent([await targetNamed(t, 'old')]);
  const kept = dial();
  t.is(await answerTo(kept), 'old');
  const leaving = old.leaveToStandIn();
  const during = dial();
  t.is(await answerTo(during), 'old');
  await leaving;

  const targets: string[] = [];
  const listed = Promise.withResolvers<void>();
  await startAgent(targets, listed.promise);
  const early = answerTo(dial());
  targets.push(await targetNamed(t, 'new'));
  t.deepEqual([await answerTo(kept), await answerTo(during)], ['old', 'old']);
  listed.resolve();
  t.is(await early, 'new');
});

test('a transfer whose receiver has stalled continues in the stand-in without a lost or repeated byte', async (t) => {
  const { startAgent, dial } = machine(t);
  const old = await startAgent([await target(t, (socket) => socket.pipe(socket))]);
  const sent = randomBytes(LARGE_BYTES);
  const client = dial();
  for (let at = 0; at < sent.length; at += 65_536) client.write(sent.subarray(at, at + 65_536));
  client.end();
  await once(client, 'readable');
  // Both directions are stalled when the client's queue in libuv no longer shrinks.
  const queued = (): number => (client as unknown as { _handle: { writeQueueSize: number } })._handle.writeQueueSize;
  let before = -1;
  await eventually('the transfer stalls', 30_000, () => Promise.resolve(before === (before = queued())));
  await old.leaveToStandIn();
  const digest = (bytes: Buffer): string => createHash('sha1').update(bytes).digest('hex');
  t.is(digest(await buffer(client)), digest(sent));
});

test('the ports close when the stand-in is dismissed, and at once if the cluster has no Ingress', async (t) => {
  const { directory, startAgent, dial } = machine(t);
  await (await startAgent([await targetNamed(t, 'old')])).leaveToStandIn();
  t.is(await answerTo(dial()), 'old');
  await dismissProxy(directory);
  await t.throwsAsync(once(dial(), 'connect'), { code: 'ECONNREFUSED' });

  const unused = await startAgent([]);
  await unused.leaveToStandIn();
  unused.close();
  await t.throwsAsync(once(dial(), 'connect'), { code: 'ECONNREFUSED' });
});
