/** Reads the proxy's options of TLS and HTTP/2 off the wire. */
import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { connect as connectHttp2, type Http2Session, type IncomingHttpHeaders } from 'node:http2';
import { connect as connectTcp } from 'node:net';
import { connect, type ConnectionOptions, type TLSSocket } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import type { IngressProxySettings } from '#src/network/ingress/messages.ts';
import type { IngressCertificate, RoutingTable } from '#src/network/ingress/route.ts';
import { freePort } from '#test/support/free-port.ts';
import {
  echo,
  HOST,
  listenerOf,
  pod,
  podHttp2,
  poolOf,
  proxyLab,
  routeOf,
  seen,
  until,
} from '#test/support/ingress-proxy.ts';
import { needs } from '#test/support/needs.ts';

const MIB = 1024 ** 2;
const NAME = 'x.example';
const withOpenssl = needs('openssl', spawnSync('openssl', ['version']).status === 0);

let rsaPem: string | undefined;

/** The old key exchange needs an RSA key, which the project's own authority does not issue. */
function rsaCertificate(): IngressCertificate {
  const command = `req -x509 -newkey rsa:2048 -nodes -keyout - -days 1 -subj /CN=${NAME}`;
  rsaPem ??= execFileSync('openssl', command.split(' '), { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] });
  return { secret: 'default/tls', names: [NAME], certificatePem: rsaPem, keyPem: rsaPem };
}

async function secured(t: ExecutionContext, settings: IngressProxySettings = {}, more: Partial<RoutingTable> = {}) {
  const proxy = await proxyLab(t, settings);
  const own = rsaCertificate();
  const port = await freePort();
  const listener = listenerOf(port, '', { protocol: 'tls', isOpened: true });
  await proxy.use({
    certificates: [own, { ...own, secret: '', names: [] }, { ...own, listener: listener.id }],
    listeners: [listener],
    pools: { pods: poolOf([await pod(t, echo)]) },
    routes: [routeOf('/', 'pods', { listener: listener.id })],
    ...more,
  });
  return { ...proxy, terminating: port };
}

/** Resolves with the connection, or with undefined if the handshake fails. */
async function handshake(
  t: ExecutionContext,
  port: number,
  options: ConnectionOptions,
): Promise<TLSSocket | undefined> {
  const socket = connect({ host: HOST, port, servername: NAME, rejectUnauthorized: false, ...options });
  t.teardown(() => void socket.destroy());
  socket.on('error', () => undefined);
  return await once(socket, 'secureConnect').then(
    () => socket,
    () => undefined,
  );
}

const MODERN = ['ECDHE-RSA-AES128-GCM-SHA256', 'ECDHE-RSA-CHACHA20-POLY1305'];
const OLD = ['AES128-SHA', 'AES256-GCM-SHA384', 'ECDHE-RSA-AES128-SHA', 'ECDHE-RSA-AES128-SHA256'];

for (const [legacyCiphers, want] of [
  [false, MODERN],
  [true, [...MODERN, ...OLD]],
] as const)
  withOpenssl(`with legacyCiphers ${legacyCiphers}, TLS 1.2 accepts ${want.length} of the tried ciphers`, async (t) => {
    const { https, terminating } = await secured(t, { legacyCiphers });
    for (const [port, servername] of [
      [https, NAME],
      [https, ''],
      [terminating, NAME],
    ] as const) {
      const accepted: string[] = [];
      for (const ciphers of [...MODERN, ...OLD])
        if (await handshake(t, port, { ciphers, servername, maxVersion: 'TLSv1.2' })) accepted.push(ciphers);
      t.deepEqual(accepted, [...want]);
    }
  });

/** Begins a TLS 1.2 session, and returns a function that tells whether the proxy still resumes it. */
async function resumable(t: ExecutionContext, port: number): Promise<() => Promise<boolean | undefined>> {
  const session = (await handshake(t, port, { maxVersion: 'TLSv1.2' }))?.getSession();
  return async () => (await handshake(t, port, { maxVersion: 'TLSv1.2', session }))?.isSessionReused();
}

withOpenssl('a TLS session is resumed until the ticket key is replaced after an hour', async (t) => {
  const proxy = await secured(t);
  const isResumed = await resumable(t, proxy.https);
  t.true(await isResumed());
  proxy.skipTime(3_601_000);
  t.false(await isResumed());
});

withOpenssl('a host that asks for client certificates resumes no TLS session', async (t) => {
  const trust = { id: 'default/ca', names: [NAME], authoritiesPem: rsaCertificate().certificatePem };
  const { https } = await secured(t, {}, { clientTrusts: [trust] });
  t.false(await (await resumable(t, https))());
});

withOpenssl('a client may offer only http/1.0 in ALPN', async (t) => {
  const { https } = await secured(t);
  t.is((await handshake(t, https, { ALPNProtocols: ['http/1.0'] }))?.alpnProtocol, 'http/1.0');
});

test('clients and Pods may have 1 MiB in flight on an HTTP/2 stream, and 16 MiB on a connection', async (t) => {
  const { port, sessions } = await podHttp2(t, (stream) => stream.respond({}, { endStream: true }));
  const proxy = await proxyLab(t);
  await proxy.use({ pools: { pods: poolOf([port], { protocol: 'h2c' }) }, routes: [routeOf('/', 'pods')] });
  const client = connectHttp2(`http://${HOST}:${proxy.http}`);
  t.teardown(() => client.destroy());
  await once(client.request().resume(), 'close');
  const peers: Http2Session[] = [client, ...sessions];
  t.deepEqual(
    peers.map(({ remoteSettings, state }) => [remoteSettings.initialWindowSize, state.remoteWindowSize]),
    [
      [MIB, 16 * MIB],
      [MIB, 16 * MIB],
    ],
  );
});

test('an HTTP/2 request may have 500 cookies, and one with too large a head gets 431', async (t) => {
  const proxy = await proxyLab(t);
  await proxy.use({ pools: { pods: poolOf([await pod(t, echo)]) }, routes: [routeOf('/', 'pods')] });
  const client = connectHttp2(`http://${HOST}:${proxy.http}`);
  t.teardown(() => client.destroy());
  const cookie = Array.from({ length: 500 }, (_, i) => `c${i}=1`);
  t.is(seen((await client.request({ cookie }).toArray()).join('')).headers['cookie'], cookie.join('; '));
  const [headers] = (await once(client.request({ long: 'x'.repeat(40_000) }), 'response')) as [IncomingHttpHeaders];
  t.like(headers, { ':status': 431 });
  t.is((await proxy.logged(/"-" 431 .*more than 32768 bytes/g, 1)).length, 1);
});

needs('ss', spawnSync('ss', ['-V']).status === 0)("the kernel probes a client's silent connection", async (t) => {
  const proxy = await proxyLab(t);
  const client = connectTcp(proxy.http, HOST);
  t.teardown(() => void client.destroy());
  await until(() => proxy.skipTime(0) === 1);
  t.regex(execFileSync('ss', ['-tno', 'sport', `:${proxy.http}`], { encoding: 'utf8' }), /timer:\(keepalive,/);
});
