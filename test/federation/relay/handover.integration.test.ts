/** Tests that relayed connections survive a node exit, and that the restarted node's relay accepts new connections. */
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { once } from 'node:events';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { createHelperProcesses } from '#src/drivers/companions.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createFederationLinkCa, issueFederationLinkCredentials } from '#src/federation/links/credentials.ts';
import { CURRENT_RELAY_ID_FILE, RELAY_FOLDER } from '#src/federation/services/relay-keeper.ts';
import type { HelperProcess } from '#src/base/ports/companions.ts';
import type { MessageFromRelay, MessageToRelay, RelayRoutingTable } from '#src/federation/services/relay-table.ts';
import { freePort } from '#test/support/free-port.ts';
import { eventually } from '#test/support/lab.ts';

const host = '127.0.0.1';
const KEY = '00'.repeat(32);

async function say(socket: Socket, text: string): Promise<string> {
  socket.write(text);
  const [answer] = (await once(socket, 'data')) as [Buffer];
  return String(answer);
}

async function open(port: number): Promise<Socket | undefined> {
  const socket = connect({ host, port });
  socket.on('error', () => undefined);
  const answer = await Promise.race([say(socket, 'hello'), once(socket, 'close').then(() => 'closed')]);
  return answer === 'hello' ? socket : undefined;
}

test('a federation relay keeps serving after its node exits, hands its port to the next relay, and exits when its file is removed', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kt-relay-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const companions = createHelperProcesses({ directory });
  const crypto = createCrypto();
  const authority = await createFederationLinkCa(crypto, KEY);
  const echo = createServer((socket) => socket.pipe(socket)).listen(0, host);
  await once(echo, 'listening');
  t.teardown(() => echo.close());
  const port = await freePort();
  const outlet = await freePort();
  const service = (echo.address() as AddressInfo).port;
  // In this test, one relay acts as both the importing and the exporting cluster.
  const table: RelayRoutingTable = {
    peers: { self: { authorityPem: authority.certificatePem, addresses: [`${host}:${port}`] } },
    outlets: [{ port: outlet, service: 'shop/echo', servicePort: service, clusters: ['self'] }],
    exported: { 'shop/echo': { ip: host, ports: [service] } },
  };
  const credentials = await issueFederationLinkCredentials(crypto, KEY, authority);
  const start = async (): Promise<{ relay: HelperProcess; port: number }> => {
    const bound = Promise.withResolvers<number>();
    const on = {
      message: (message: unknown) =>
        (message as MessageFromRelay).type === 'listening' && bound.resolve((message as { port: number }).port),
      ended: (why: string) => bound.reject(new Error(why)),
    };
    const relay = companions.start('federation-relay', on, { folder: RELAY_FOLDER, confinement: { user: 'relay' } });
    relay.send({
      type: 'listen',
      host,
      port,
      podSide: host,
      datagramSide: host,
      ...credentials,
    } satisfies MessageToRelay);
    relay.send({ type: 'table', table } satisfies MessageToRelay);
    return { relay, port: await bound.promise };
  };

  const first = await start();
  const old = await eventually('the first connection', 20_000, () => open(outlet));
  const holder = join(directory, RELAY_FOLDER, CURRENT_RELAY_ID_FILE);
  const before = readFileSync(holder, 'utf8');
  first.relay.end();
  t.is(await say(old, 'still there'), 'still there', 'the node has ended');
  const meanwhile = await eventually('a new connection without a node', 20_000, () => open(outlet));

  const second = await start();
  t.is(second.port, port, 'the first one has given its port back');
  t.not(readFileSync(holder, 'utf8'), before);
  const next = await eventually('a connection by the next relay', 20_000, () => open(outlet));
  for (const socket of [old, meanwhile, next]) t.is(await say(socket, 'again'), 'again');

  second.relay.end();
  t.true(existsSync(holder));
  const closed = [old, next].map((socket) => once(socket, 'close', { signal: AbortSignal.timeout(60_000) }));
  rmSync(holder);
  await t.notThrowsAsync(Promise.all(closed), 'kontiki down ends them all');
});
