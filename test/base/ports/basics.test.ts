/**
 * Runs the contract tests of the Clock, Random, Disk, Crypto and Datagrams ports on the real and the simulated drivers.
 */
import { X509Certificate } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import test from 'ava';

import { createClock } from '#src/drivers/clock.ts';
import { createRandom } from '#src/drivers/random.ts';
import { readProcessStats } from '#src/host/machine.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createSocketDatagrams } from '#src/drivers/datagrams/datagrams.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createSimDatagramNet, createSimDatagrams } from '#src/sim/datagrams.ts';
import { createSimDisk } from '#src/sim/disk.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { standStill } from '#test/support/stand-still.ts';
import { settle } from '#test/support/virtual.ts';
import { clockContract } from './contracts/clock.ts';
import { cryptoContract } from './contracts/crypto.ts';
import { datagramsContract } from './contracts/datagrams.ts';
import { diskContract } from './contracts/disk.ts';
import { randomContract } from './contracts/random.ts';

clockContract(test, 'real clock', () => ({ clock: createClock(), run: (promise) => promise }));
clockContract(test, 'virtual clock', () => {
  const world = createSimWorld();
  return { clock: world.clock(), run: (promise) => settle(world, promise) };
});

randomContract(test, 'real random', createRandom);
randomContract(test, 'seeded random', () => createSimRandom(createPrng(7)));

cryptoContract(test, 'real crypto', () => ({ crypto: createCrypto(), nowMs: Date.now() }));
cryptoContract(test, 'simulated crypto', () => {
  const clock = createSimWorld().clock();
  return { crypto: createSimCrypto({ clock, prng: createPrng(7) }), nowMs: clock.wallMs() };
});

test('real crypto: a certificate is valid for each of its IP addresses in any notation, and for no other', async (t) => {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'a', validityDays: 1 });
  const { publicKeyPem } = await crypto.generateKeyPair();
  const issue = async (...ipAddresses: string[]): Promise<X509Certificate> => {
    const spec = { publicKeyPem, commonName: 'x', usages: ['server' as const], validityDays: 1 };
    return new X509Certificate(await crypto.issueCertificate(authority, { ...spec, ipAddresses }));
  };
  const addresses = ['10.0.0.1', '::', '::1', 'fd00::', 'FD00:0:0:1::2', '1:2:3:4:5:6:7:8', '::ffff:10.0.0.9'];
  const certificate = await issue(...addresses);
  for (const address of addresses) t.truthy(certificate.checkIP(address), address);
  for (const address of ['10.0.0.2', '::2', 'fd00::1']) t.falsy(certificate.checkIP(address), address);
  for (const wrong of ['', '10.0.0', 'localhost', '1::2::3'])
    await t.throwsAsync(issue(wrong), { code: 'CERTIFICATE_INVALID' }, wrong);
});

diskContract(test, 'real disk', async () => {
  const root = await mkdtemp(join(tmpdir(), 'kontiki-disk-'));
  const dispose = (): Promise<void> => rm(root, { recursive: true });
  return { disk: createDisk(root), second: createDisk(root), run: (promise) => promise, dispose };
});
diskContract(test, 'simulated disk', async () => {
  const world = createSimWorld();
  const disk = createSimDisk({ clock: world.clock(), prng: createPrng(7) });
  return { disk, run: (promise) => settle(world, promise) };
});

datagramsContract(test, 'real datagrams', () => ({ datagrams: createSocketDatagrams(), within: (work) => work }));
datagramsContract(test, 'simulated datagrams', () => {
  const world = createSimWorld();
  const datagrams = createSimDatagrams(createSimDatagramNet(), { clock: world.clock(), address: '127.0.0.1' });
  return { datagrams, within: (work) => settle(world, work) };
});

test('real datagrams: each of many concurrent queries gets its own response, short or long', async (t) => {
  const host = '127.0.0.1';
  const server = await createSocketDatagrams().serve({
    host,
    port: 0,
    // Some responses are delayed, so that they are sent outside a burst.
    handle(message, { address }, answer) {
      const [number = 0] = message;
      const reply = Buffer.concat([message, Buffer.from(address), Buffer.alloc(number % 10 === 0 ? 3000 : 0)]);
      if (number % 3 === 0) setImmediate(answer, reply);
      else answer(reply);
    },
  });
  const client = createSocket('udp4').bind(0, host);
  const seen = new Set<number>();
  const all = new Promise<void>((resolve) => {
    client.on('message', (reply) => {
      const [number = 0] = reply;
      t.is(reply.length, 1 + host.length + (number % 10 === 0 ? 3000 : 0));
      t.is(reply.toString('latin1', 1, 1 + host.length), host);
      if (seen.add(number).size === 80) resolve();
    });
  });
  await once(client, 'listening');
  for (let i = 0; i < 80; i += 1) client.send(Uint8Array.of(i), server.port, host);
  await all;
  client.close();
  await server.close();
});

test('real datagrams: slow queries do not block the event loop, however many are queued', async (t) => {
  const host = '127.0.0.1';
  const count = 500;
  const all = Promise.withResolvers<void>();
  let seen = 0;
  const server = await createSocketDatagrams().serve({
    host,
    port: 0,
    handle() {
      standStill(0.4);
      seen += 1;
      if (seen === count) all.resolve();
    },
  });
  let most = 0;
  let before = 0;
  const turn = (): void => {
    most = Math.max(most, seen - before);
    before = seen;
    if (before < count) setImmediate(turn);
  };
  const client = createSocket('udp4').bind(0, host);
  await once(client, 'listening');
  for (let i = 0; i < count; i += 1) client.send(Uint8Array.of(i), server.port, host);
  turn();
  await all.promise;
  await new Promise((resolve) => setImmediate(resolve));
  t.true(most < 200, `${most} in one turn`);
  client.close();
  await server.close();
});

test('real datagrams: a TCP client that keeps sending queries without reading the responses is disconnected', async (t) => {
  const answer = new Uint8Array(60_000);
  const host = '127.0.0.1';
  const server = await createSocketDatagrams().serve({ host, port: 0, handle: (_, __, send) => send(answer) });
  const client = connect(server.port, host).resume();
  client.on('error', () => undefined);
  client.write(Buffer.concat(Array.from({ length: 1000 }, () => Uint8Array.of(0, 1, 7))));
  await new Promise((resolve) => client.on('close', resolve));
  t.true(client.bytesRead < 10 * 1024 * 1024);
  await server.close();
});

test('processFacts reports the open files, their limit and the event loop lag', async (t) => {
  const clock = createClock();
  await new Promise<void>((resolve) => {
    clock.after(1, resolve);
    const untilMs = clock.monotonicMs() + 60;
    while (clock.monotonicMs() < untilMs);
  });
  const { openFiles = 0, openFilesMax = 0, loopLagSeconds = 0 } = readProcessStats();
  t.true(openFiles > 0 && openFilesMax >= openFiles, `${openFiles} of ${openFilesMax}`);
  t.true(loopLagSeconds >= 0.05, String(loopLagSeconds));
});
