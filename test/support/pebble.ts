/**
 * Starts Debian's pebble, an ACME certificate authority for tests. It and all names that it validates are on loopback
 * or in the test's own network namespaces, so no request leaves the machine.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createSocket } from 'node:dgram';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { decode, encode, RECURSION_AVAILABLE } from 'dns-packet';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { freePort } from './free-port.ts';
import { PREFIX } from './reap.ts';

const HOST = '127.0.0.1';
export const pebblePath = findProgram('pebble');

export interface Pebble {
  /** The URL of pebble's ACME directory. */
  directory: string;
  /** The CA of pebble's own serving certificate. The certificates that pebble issues come from a different CA. */
  authorityPem: string;
  stop: () => Promise<void>;
}

export interface PebbleOptions {
  /** The address to which every name resolves. */
  address?: string;
  /** The address at which pebble listens. */
  host?: string;
  /** If set, it accepts only these accounts and their keys. */
  externalAccounts?: Record<string, string> | undefined;
}

/** Starts pebble. It requests challenges at `httpPort`. */
export async function startPebble(
  httpPort: number,
  { address = HOST, host = HOST, externalAccounts }: PebbleOptions = {},
): Promise<Pebble> {
  const directory = mkdtempSync(join(tmpdir(), `${PREFIX}${process.pid}-pebble-`));
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'pebble', validityDays: 1 });
  const { privateKeyPem, publicKeyPem } = await crypto.generateKeyPair();
  const certificate = await crypto.issueCertificate(authority, {
    publicKeyPem,
    commonName: 'localhost',
    dnsNames: ['localhost'],
    ipAddresses: [host],
    usages: ['server'],
    validityDays: 1,
  });
  const [port, managementPort, tlsPort] = await Promise.all([freePort(), freePort(), freePort()]);
  const files = { certificate: join(directory, 'cert.pem'), privateKey: join(directory, 'key.pem') };
  writeFileSync(files.certificate, certificate);
  writeFileSync(files.privateKey, privateKeyPem);
  const pebble = {
    listenAddress: `${host}:${port}`,
    managementListenAddress: `${HOST}:${managementPort}`,
    httpPort,
    tlsPort,
    ...files,
    ...(externalAccounts === undefined
      ? {}
      : { externalAccountBindingRequired: true, externalAccountMACKeys: externalAccounts }),
  };
  const config = join(directory, 'config.json');
  writeFileSync(config, JSON.stringify({ pebble }));
  const names = await answerNames(address);
  const child = spawn(pebblePath ?? 'pebble', ['-config', config, '-dnsserver', `${HOST}:${names.port}`], {
    // Turn off pebble's default delay before validation and its random rejection of valid requests.
    env: { ...process.env, PEBBLE_VA_NOSLEEP: '1', PEBBLE_WFE_NONCEREJECT: '0', PEBBLE_AUTHZREUSE: '0' },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let said = '';
  const listens = Promise.withResolvers<void>();
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (part: Buffer) => {
      said = (said + part.toString()).slice(-10_000);
      if (said.includes('ACME directory available')) listens.resolve();
    });
  child.once('exit', () => listens.reject(new Error(`pebble ended: ${said}`)));
  await listens.promise;
  return {
    directory: `https://${host}:${port}/dir`,
    authorityPem: authority.certificatePem,
    async stop() {
      const ended = once(child, 'exit');
      child.kill();
      await ended;
      names.close();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

/** Starts a DNS server that resolves every name to this address, except names ending in `.lost`, which do not exist. */
async function answerNames(data: string): Promise<{ port: number; close: () => void }> {
  const socket = createSocket('udp4');
  socket.on('message', (question, from) => {
    const { id, questions = [] } = decode(question);
    const [{ name, type } = { name: '', type: 'A' as const }] = questions;
    const isLost = name.endsWith('.lost');
    const answers = type === 'A' && !isLost ? [{ type, name, ttl: 1, data }] : [];
    const flags = RECURSION_AVAILABLE | (isLost ? 3 : 0);
    socket.send(encode({ type: 'response', id: id ?? 0, flags, questions, answers }), from.port, from.address);
  });
  socket.bind(0, HOST);
  await once(socket, 'listening');
  return { port: socket.address().port, close: () => void socket.close() };
}
