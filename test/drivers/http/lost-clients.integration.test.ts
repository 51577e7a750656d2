/**
 * When a client resets its connection early, the request handler is notified and can release what it opened for the
 * request.
 */
import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import type { HttpServeOptions, HttpUpgrade } from '#src/base/ports/http.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';

const HOST = '127.0.0.1';
const UPGRADE = 'connection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n';
const KEY = 'sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n';

/** Sends a request to a new server. Returns the client's TCP socket as soon as the request is written. */
async function request(t: ExecutionContext, headers: string, handlers: Partial<HttpServeOptions>) {
  t.timeout(60_000);
  const own = await createCrypto().createAuthority({ commonName: 'localhost', validityDays: 1 });
  const server = await createHttp({ idleMs: 600_000, pingMs: 100 }).serve({
    listen: [{ host: HOST, port: 0 }],
    ...own,
    clientAuthorityPem: own.certificatePem,
    handle: () => undefined,
    ...handlers,
  });
  t.teardown(async () => await server.close(0));
  const tcp = connectTcp(server.ports[0] ?? 0, HOST);
  const socket = connectTls({ socket: tcp, ca: own.certificatePem, checkServerIdentity: () => undefined });
  socket.on('error', () => undefined);
  await new Promise((resolve) => socket.write(`GET / HTTP/1.1\r\nhost: a\r\n${headers}\r\n`, resolve));
  return tcp;
}

test('the HTTP server closes its response when the client resets the connection right after the handshake', async (t) => {
  const closed = Promise.withResolvers<void>();
  const tcp = await request(t, '', {
    handle(_, response) {
      response.onClose(closed.resolve);
      setImmediate(() => response.head(200, {}));
    },
  });
  tcp.resetAndDestroy();
  await t.notThrowsAsync(closed.promise);
});

const accepts: Record<string, (upgrade: HttpUpgrade) => Promise<{ onClose(handle: () => void): void }>> = {
  WebSocket: (upgrade) => upgrade.acceptWebSocket(undefined),
  'raw stream': (upgrade) => Promise.resolve(upgrade.acceptRaw({})),
};
for (const [name, accept] of Object.entries(accepts))
  test(`a ${name} that is accepted after its client disconnected still reports its close`, async (t) => {
    const asked = Promise.withResolvers<HttpUpgrade>();
    const tcp = await request(t, UPGRADE + KEY, { upgrade: asked.resolve });
    const upgrade = await asked.promise;
    await once(tcp.resetAndDestroy(), 'close');
    for (let turn = 0; turn < 10; turn += 1) await nextTurn();
    const accepted = await accept(upgrade);
    await t.notThrowsAsync(new Promise<void>((resolve) => accepted.onClose(resolve)));
  });

test('a WebSocket whose handshake is malformed reports its close', async (t) => {
  const asked = Promise.withResolvers<HttpUpgrade>();
  await request(t, UPGRADE, { upgrade: asked.resolve });
  const accepted = await (await asked.promise).acceptWebSocket(undefined);
  await t.notThrowsAsync(new Promise((resolve) => accepted.onClose(resolve)));
});
