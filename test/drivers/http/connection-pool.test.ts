/** Tests of reused connections to servers such as webhooks, over real TLS on loopback. */
import { once } from 'node:events';
import type { RequestListener } from 'node:http';
import { createServer } from 'node:https';
import { type AddressInfo, createServer as createTcpServer, type Socket } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import type { HttpFetchOptions } from '#src/base/ports/http.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { POOL_HANDSHAKES_MAX } from '#src/drivers/http/connection-pool.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { describeWebhookFailure } from '#src/server/registry/extensions/webhook-client.ts';

const http = createHttp();
const authority = () => createCrypto().createAuthority({ commonName: 'hook.test', validityDays: 1 });

async function startServer(t: ExecutionContext, handle: RequestListener = (_, response) => response.end()) {
  const { certificatePem, privateKeyPem } = await authority();
  const secure = createServer({ cert: certificatePem, key: privateKeyPem }, handle);
  const sockets: Socket[] = [];
  const state = { hangs: false };
  const listener = createTcpServer((socket) => {
    sockets.push(socket.on('error', () => undefined));
    if (!state.hangs) secure.emit('connection', socket);
  });
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => {
    listener.close();
    for (const socket of sockets) socket.destroy();
  });
  const post = (options: Partial<HttpFetchOptions> = {}) =>
    http.fetch({
      method: 'POST',
      url: `https://127.0.0.1:${(listener.address() as AddressInfo).port}/`,
      authorityPem: certificatePem,
      serverName: 'hook.test',
      isRepeatable: true,
      timeoutMs: 30_000,
      bodyBytesMax: 100,
      ...options,
    });
  return { post, sockets, state, secure, listener };
}

test('repeatable requests share a connection, and other requests get their own', async (t) => {
  const { post, sockets } = await startServer(t);
  for (let at = 0; at < 5; at += 1) t.like(await post(), { status: 200 });
  t.is(sockets.length, 1);
  await post({ isRepeatable: false });
  t.is(sockets.length, 2);
});

test('an open connection is not used for a request that would not trust its server', async (t) => {
  const { post } = await startServer(t);
  await post();
  const { certificatePem } = await authority();
  for (const other of [{ serverName: 'other.test' }, { serverName: '192.0.2.1' }, { authorityPem: certificatePem }])
    await t.throwsAsync(post(other), { code: 'HTTP_CERTIFICATE' });
});

test('a request on a connection that the server closes is sent once more, and not a third time', async (t) => {
  const answers = [true, false, true, true, false, false, true];
  const { post } = await startServer(t, ({ socket }, response) =>
    answers.shift() ? response.end() : socket.destroy(),
  );
  for (let at = 0; at < 3; at += 1) t.like(await post(), { status: 200 });
  const error = await t.throwsAsync(post(), { code: 'HTTP_UNREACHABLE' });
  t.is(describeWebhookFailure(error), 'socket hang up');
  t.is(answers.length, 1);
});

test('a server that hangs gets few connections; waiting requests keep their deadline, or go on when it recovers', async (t) => {
  const { post, sockets, state, secure, listener } = await startServer(t);
  state.hangs = true;
  const patient = Promise.all(Array.from({ length: 3 * POOL_HANDSHAKES_MAX }, () => post()));
  while (sockets.length < POOL_HANDSHAKES_MAX) await once(listener, 'connection');
  await t.throwsAsync(post({ timeoutMs: 100 }), { code: 'HTTP_TIMEOUT' });
  t.is(sockets.length, POOL_HANDSHAKES_MAX);
  state.hangs = false;
  for (const socket of sockets) secure.emit('connection', socket);
  t.true((await patient).every(({ status }) => status === 200));
});

test('slow answers do not limit the number of concurrent requests', async (t) => {
  const count = 3 * POOL_HANDSHAKES_MAX;
  const held: (() => void)[] = [];
  const { post } = await startServer(t, (_, response) => {
    if (held.push(() => response.end()) === count) for (const answer of held) answer();
  });
  await t.notThrowsAsync(Promise.all(Array.from({ length: count }, () => post())));
});
