/**
 * Tests of opening a Pod's port in the browser: who gets access, and what is forwarded. The "Pod" is a server on
 * loopback.
 */
import { createServer, type Server } from 'node:http';
import { connect, createServer as createTcp, type AddressInfo, type Socket } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import type { ByteStream } from '#src/base/ports/peers.ts';
import { createBrowserPortForwards } from '#src/dashboard/port-forwards.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { createRandom } from '#src/drivers/random.ts';
import { freePort } from '#test/support/free-port.ts';
import { gateOf } from '#test/support/gate.ts';

/** Opens a connection like the one that the kubelet makes to a Pod. */
async function dial(port: number): Promise<ByteStream> {
  const socket: Socket = connect(port, '127.0.0.1');
  await new Promise<void>((resolve, reject) => socket.once('connect', resolve).once('error', reject));
  const chunks = socket[Symbol.asyncIterator]();
  return {
    write: async (chunk) => await new Promise<void>((resolve) => socket.write(chunk, () => resolve())),
    end: () => void socket.end(),
    cancel: () => void socket.destroy(),
    read: async () => (await chunks.next()).value as Uint8Array | undefined,
    onClose: (handle) => void socket.once('close', handle),
  };
}

async function portOf(t: ExecutionContext, server: Server | ReturnType<typeof createTcp>): Promise<number> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => void server.close());
  return (server.address() as AddressInfo).port;
}

async function fixture(ports?: number[]) {
  const http = createHttp();
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'test', validityDays: 1 });
  const keys = await crypto.generateKeyPair();
  const spec = { commonName: 'api', ipAddresses: ['127.0.0.1'], usages: ['server' as const], validityDays: 1 };
  const certificatePem = await crypto.issueCertificate(authority, { publicKeyPem: keys.publicKeyPem, ...spec });
  const state = { isOver: false, may: true };
  const pod = { metadata: { name: 'site', namespace: 'default', uid: 'u' }, spec: { nodeName: 'n1', containers: [] } };
  const registry = {
    authenticateToken: () => Promise.resolve(state.isOver ? { ok: false, why: '' } : { ok: true, identity: ANN }),
    requireAllowed() {
      if (!state.may) throw new Error('forbidden');
    },
    verbsFor: () => ({ require: () => registry.requireAllowed() }),
    clientFor: () => ({ get: () => Promise.resolve(pod) }),
  };
  const streams = {
    openStream: (_node: string, _method: string, { port, tls }: { port: number; tls: boolean }) =>
      tls ? Promise.reject(new Error('no TLS there')) : dial(port),
  };
  const doors = createBrowserPortForwards({
    http,
    clock: createClock(),
    random: createRandom(),
    host: '127.0.0.1',
    ports,
    registry: registry as never,
    gate: () => gateOf({ registry: registry as never, clock: createClock(), log: createLog({ level: 'error' }) }),
    streams: streams as never,
    certificate: () => Promise.resolve({ certificatePem, privateKeyPem: keys.privateKeyPem }),
  });
  const open = async (port: number) =>
    await doors.open(ANN, { namespace: 'default', name: 'site', port, token: 'session' });
  const ask = async (port: number, path: string, headers: Record<string, string> = {}) => {
    const asked = {
      url: `https://127.0.0.1:${port}${path}`,
      method: 'GET',
      headers,
      timeoutMs: 5_000,
      bodyBytesMax: 99_999,
    };
    const { status, headers: answered, body } = await http.fetch(asked);
    return { status, headers: answered, text: new TextDecoder().decode(body) };
  };
  return { state, open, ask };
}

const ANN = { user: 'ann', groups: ['system:authenticated'] };

test('only the browser that opened a forwarded port gets access, and its headers and cookies pass through without the access key', async (t) => {
  const f = await fixture();
  const site = createServer((request, response) => {
    const { authorization, cookie } = request.headers;
    response.setHeader('set-cookie', ['a=1', 'b=2']).end(JSON.stringify({ url: request.url, authorization, cookie }));
  });
  const door = await f.open(await portOf(t, site));
  t.is((await f.ask(door.port, '/')).status, 403);
  const entered = await f.ask(door.port, door.path);
  t.is(entered.status, 200);
  const cookie = entered.headers['set-cookie']?.split(';')[0] ?? '';
  t.is((await f.ask(door.port, door.path)).status, 403, 'the address works once');
  const own = { cookie: `${cookie}; theirs=x`, authorization: 'Basic abc' };
  const answer = await f.ask(door.port, '/app?q=1', own);
  t.deepEqual(JSON.parse(answer.text), { url: '/app?q=1', authorization: 'Basic abc', cookie: 'theirs=x' });
  t.regex(answer.headers['set-cookie'] ?? '', /a=1.*b=2/);
  const foreign = { ...own, 'sec-fetch-site': 'same-site', 'sec-fetch-mode': 'cors' };
  t.is((await f.ask(door.port, '/', foreign)).status, 403, 'pages at other ports of this host');
  f.state.may = false;
  t.not((await f.ask(door.port, '/', own)).status, 200, 'without the right to forward ports');
  f.state.may = true;
  f.state.isOver = true;
  t.is((await f.ask(door.port, '/', own)).status, 401, 'after the session');
});

test('opening a port in the browser fails with a clear message if the port does not speak HTTP or is unreachable', async (t) => {
  const f = await fixture();
  const other = createTcp((socket) => void socket.end('220 mail.example ESMTP\r\n'));
  await t.throwsAsync(f.open(await portOf(t, other)), { message: /does not speak HTTP; use kubectl port-forward/ });
  await t.throwsAsync(f.open(1), { message: /cannot be reached/ });
});

test("a node in a container listens only on the ports that are published to the browser's machine", async (t) => {
  const site = (): Promise<number> =>
    portOf(
      t,
      createServer((_request, response) => response.end()),
    );
  const taken = await site();
  const other = await site();
  const free = await freePort();
  const { open } = await fixture([taken, free]);
  t.is((await open(taken)).port, free);
  await t.throwsAsync(open(other), { message: /2 ports are open in this cluster/ });
});
