/** Runs the Transport contract tests on the real driver and the simulated one. */
import { connect as connectTls } from 'node:tls';

import test, { type ExecutionContext } from 'ava';

import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createTransport } from '#src/drivers/transport.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { LinkTlsCredentials, SharedPortServers, Transport, TransportLink } from '#src/base/ports/transport.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createSimNetwork } from '#src/sim/transport.ts';
import { createPrng } from '#src/sim/random.ts';
import { settle } from '#test/support/virtual.ts';
import { transportContract } from './contracts/transport.ts';

transportContract(test, 'real network', () => {
  const network = createTransport();
  return {
    crypto: createCrypto(),
    server: network,
    client: network,
    addressOf: (port) => `127.0.0.1:${port}`,
    run: (promise) => promise,
  };
});

transportContract(test, 'simulated network', () => {
  const world = createSimWorld();
  const prng = createPrng(7);
  const network = createSimNetwork({ world, prng });
  const clock = world.clock();
  const port = network.of('host', clock);
  return {
    crypto: createSimCrypto({ clock, prng }),
    server: port,
    client: port,
    addressOf: (at) => `127.0.0.1:${at}`,
    run: (promise) => settle(world, promise),
  };
});

const guestsOf = async (
  t: ExecutionContext,
  { crypto, transport, run }: { crypto: Crypto; transport: Transport; run: <T>(promise: Promise<T>) => Promise<T> },
): Promise<void> => {
  const identity = async (commonName: string): Promise<LinkTlsCredentials> => {
    const authority = await crypto.createAuthority({ commonName: `${commonName}-ca`, validityDays: 1 });
    const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
    const spec = { publicKeyPem, commonName, usages: ['server' as const, 'client' as const], validityDays: 1 };
    const certificatePem = await crypto.issueCertificate(authority, spec);
    return { certificatePem, privateKeyPem, authorityPem: authority.certificatePem };
  };
  const [own, host, guest] = await Promise.all([identity('node'), identity('host'), identity('guest')]);
  const came: string[] = [];
  const accept =
    (whom: string) =>
    (link: TransportLink, kind: string, serverName = ''): void => {
      came.push(`${whom} ${link.peer.commonName} ${kind} ${serverName}`);
      link.onFrame((frame) => link.send(frame));
    };
  const sharedPortServers: SharedPortServers = {
    suffix: '.guests',
    identityFor: (name) =>
      Promise.resolve(name === 'known.guests' ? { ...host, authorityPem: guest.authorityPem } : undefined),
    accept: accept('guest'),
  };
  const listener = await transport.listen({
    host: '127.0.0.1',
    port: 0,
    identity: own,
    frameBytesMax: 1000,
    accept: accept('node'),
    sharedPortServers,
  });
  t.teardown(() => listener.close());
  const connect = (as: LinkTlsCredentials, authorityPem: string, serverName?: string): Promise<TransportLink> =>
    transport.connect({
      address: `127.0.0.1:${listener.port}`,
      kind: 'peer',
      frameBytesMax: 1000,
      timeoutMs: 20_000,
      identity: { ...as, authorityPem },
      ...(serverName === undefined ? {} : { serverName }),
    });
  const echoed = async (link: TransportLink): Promise<number> => {
    const answer = Promise.withResolvers<number>();
    link.onFrame((frame) => answer.resolve(frame.length));
    link.send(new Uint8Array(7));
    return await answer.promise;
  };
  t.is(await run(connect(own, own.authorityPem).then(echoed)), 7);
  t.is(await run(connect(guest, host.authorityPem, 'known.guests').then(echoed)), 7);
  t.deepEqual(came, ['node node peer ', 'guest guest peer known.guests']);
  const refused: [string, () => Promise<TransportLink>][] = [
    ['a guest is no node', () => connect(guest, own.authorityPem)],
    ['a guest under another name', () => connect(guest, own.authorityPem, 'node.example')],
    ['a node is no guest', () => connect(own, host.authorityPem, 'known.guests')],
    ['a guest that nobody knows', () => connect(guest, host.authorityPem, 'unknown.guests')],
    ['a node by an unknown name', () => connect(own, own.authorityPem, 'unknown.guests')],
  ];
  for (const [whom, dial] of refused) await t.throwsAsync(run(dial().then(echoed)), undefined, whom);
  t.is(came.length, 2);
};

const GUESTS =
  'a second server on a shared port has its own certificates, and each server rejects the clients of the other';

test(`real network: ${GUESTS}`, async (t) => {
  await guestsOf(t, { crypto: createCrypto(), transport: createTransport(), run: (promise) => promise });
});

test(`simulated network: ${GUESTS}`, async (t) => {
  const world = createSimWorld();
  const prng = createPrng(7);
  const clock = world.clock();
  const transport = createSimNetwork({ world, prng }).of('host', clock);
  await guestsOf(t, { crypto: createSimCrypto({ clock, prng }), transport, run: (promise) => settle(world, promise) });
});

test("a TLS session from a second (guest) server that shares a port cannot be resumed to reach the node's own server on that port", async (t) => {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'one', validityDays: 1 });
  const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
  const usages = ['server' as const, 'client' as const];
  const spec = { publicKeyPem, commonName: 'guest', usages, validityDays: 1 };
  const certificatePem = await crypto.issueCertificate(authority, spec);
  const guest = { certificatePem, privateKeyPem, authorityPem: authority.certificatePem };
  const others = await crypto.createAuthority({ commonName: 'other', validityDays: 1 });
  const certificate = await crypto.issueCertificate(others, { ...spec, commonName: 'node' });
  const accepted: string[] = [];
  const listener = await createTransport().listen({
    host: '127.0.0.1',
    port: 0,
    frameBytesMax: 1000,
    identity: { certificatePem: certificate, privateKeyPem, authorityPem: others.certificatePem },
    accept: () => void accepted.push('node'),
    sharedPortServers: {
      suffix: '.guests',
      identityFor: () => Promise.resolve(guest),
      accept: () => void accepted.push('guest'),
    },
  });
  t.teardown(() => listener.close());
  const upgrade = [
    'GET /wire/peer HTTP/1.1',
    'Host: x',
    'Connection: Upgrade',
    'Upgrade: websocket',
    'Sec-WebSocket-Version: 13',
    `Sec-WebSocket-Key: ${Buffer.alloc(16).toString('base64')}`,
  ];
  const open = async (serverName: string, session?: Buffer): Promise<{ session: Buffer | undefined; said: string }> => {
    const socket = connectTls({
      host: '127.0.0.1',
      port: listener.port,
      servername: serverName,
      rejectUnauthorized: false,
      cert: certificatePem,
      key: privateKeyPem,
      ...(session === undefined ? {} : { session }),
    });
    let said = '';
    let kept: Buffer | undefined;
    socket.on('session', (one: Buffer) => (kept = one));
    socket.on('error', () => undefined); // An error here is the expected rejection.
    socket.on('secureConnect', () => socket.write(`${upgrade.join('\r\n')}\r\n\r\n`));
    const over = new Promise<void>((resolve) => {
      socket.on('data', (chunk: Buffer) => {
        said += chunk.toString('latin1');
        if (said.includes('\r\n\r\n')) resolve();
      });
      socket.on('close', () => resolve());
    });
    await over;
    socket.destroy();
    return { session: kept, said };
  };
  const first = await open('a.guests');
  t.regex(first.said, /^HTTP\/1.1 101/);
  t.deepEqual(accepted, ['guest']);
  const second = await open('node.example', first.session);
  t.notRegex(second.said, /101/);
  t.deepEqual(accepted, ['guest']);
});
