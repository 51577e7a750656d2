/**
 * Tests that an agent's Ingress ports stay open across its restart, using the real helper process that holds them
 * meanwhile.
 */
import { createHash, hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { createRestartSafeRelay } from '#src/drivers/lasting-relay.ts';
import { stopWaitingProxy } from '#src/host/waiting-proxy.ts';

const BLOCK_BYTES = 256 * 1024;
/**
 * The time without progress after which a transfer is considered stalled. It is longer than a delayed TCP
 * acknowledgement.
 */
const STALLED_MS = 500;
const PORT = 18_180;
let hosts = 0;

/** Starts a TCP server, and returns its HOST:PORT. */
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
    host,
    startAgent: async (targets: string[], targetsKnown = Promise.resolve()) => {
      const ports = [{ port: PORT, targets: () => targets }];
      const listener = await createRestartSafeRelay(directory).listen({ host, ports, targetsKnown });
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

test('a port with an address of its own is relayed beside the same port at the usual address', async (t) => {
  const { directory, host, dial } = machine(t);
  const [usual, listed] = await Promise.all([targetNamed(t, 'usual'), targetNamed(t, 'listed')]);
  const other = host.replace(/\d+$/, '201');
  const ports = [
    { port: PORT, targets: () => [usual] },
    { host: other, port: PORT, targets: () => [listed] },
  ];
  const listener = await createRestartSafeRelay(directory).listen({ host, ports, targetsKnown: Promise.resolve() });
  t.teardown(() => listener.close());
  t.deepEqual([await answerTo(dial()), await answerTo(connect(PORT, other))], ['usual', 'listed']);
});

test('while an agent restarts, no Ingress connection is refused or dropped, and the restarted agent gets the new connections', async (t) => {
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

test('an Ingress transfer whose receiver has stalled continues in the relay helper process without a lost or repeated byte', async (t) => {
  const { startAgent, dial } = machine(t);
  const old = await startAgent([await target(t, (socket) => socket.pipe(socket))]);
  const client = dial();
  const sent = createHash('sha1');
  // The client does not read the echo, so the buffers of both directions fill up.
  for (let isFlowing = true; isFlowing;) {
    const block = randomBytes(BLOCK_BYTES);
    sent.update(block);
    const written = new Promise<boolean>((resolve) => client.write(block, () => resolve(true)));
    isFlowing = await Promise.race([written, sleep(STALLED_MS, false)]);
  }
  client.end();
  await old.leaveToStandIn();
  t.is(hash('sha1', await buffer(client)), sent.digest('hex'));
});

test("an agent's Ingress ports close when the relay helper process is dismissed, and at once if the cluster has no Ingress", async (t) => {
  const { directory, startAgent, dial } = machine(t);
  await (await startAgent([await targetNamed(t, 'old')])).leaveToStandIn();
  t.is(await answerTo(dial()), 'old');
  await stopWaitingProxy(directory);
  await t.throwsAsync(once(dial(), 'connect'), { code: 'ECONNREFUSED' });

  const unused = await startAgent([]);
  await unused.leaveToStandIn();
  unused.close();
  await t.throwsAsync(once(dial(), 'connect'), { code: 'ECONNREFUSED' });
});
