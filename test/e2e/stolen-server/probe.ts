/**
 * A program that tries the credentials in a copy of a server's data directory, and those that its keys can sign, at
 * every TCP port of the test cluster's network namespace. It runs inside that namespace.
 *
 *   probe.ts try COPY    prints the ports that accept each credential, as JSON
 *   probe.ts hold COPY   opens a connection wherever one is accepted, and exits when the cluster has closed them all
 */
import { existsSync, readFileSync, readlinkSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect, type TLSSocket } from 'node:tls';
import type { NodeKeys, StoredNodeIdentity } from '#src/cluster/identity.ts';
import { JOIN_SECRET_HEX_DIGITS, sha256HexOfText } from '#src/cluster/join.ts';
import { decryptTrustBundle } from '#src/cluster/own-key.ts';
import * as pki from '#src/cluster/pki.ts';
import { connectWireClient } from '#src/consensus/wire/client-links.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createTransport } from '#src/drivers/transport.ts';
import { parseKubeconfigAdmin } from '#src/host/kubeconfig-file.ts';
import { readDecryptedKeyFile } from '#src/host/locked-keys.ts';
import { memoryLog } from '#test/support/memory-log.ts';

/** The volume port says nothing to a node that it accepts, and closes the connection of any other. */
const SILENCE_MS = 1500;
const ANSWER_MS = 20_000;
const VOLUME_PROTOCOL = 'kontiki-pieces';

interface Address {
  host: string;
  port: number;
}

interface Attempt {
  name: string;
  leaf?: pki.LeafCertificate;
  /** An HTTP request that succeeds only with the credential. Without one, the attempt is for the volume port. */
  request?: string;
}

const [mode, copy = ''] = process.argv.slice(2);
const crypto = createCrypto();
const read = (name: string): string => new TextDecoder().decode(readDecryptedKeyFile(join(copy, name), crypto));
const keys = JSON.parse(read('pki.json')) as NodeKeys;
const { clusterId } = JSON.parse(read('identity.json')) as StoredNodeIdentity;
const trust = await decryptTrustBundle(crypto, keys, keys.sealedTrust!);
/** TLS sessions of earlier runs, since a resumed session skips the check of the certificate. */
const sessionsFile = join(copy, 'tls-sessions.json');
const sessions = (existsSync(sessionsFile) ? JSON.parse(read('tls-sessions.json')) : {}) as Record<string, string>;

/** Lists the listening ports. Refuses to run anywhere but in the lab's own namespace, which has no other programs. */
function listeningAddresses(): Address[] {
  if (readlinkSync('/proc/self/ns/net') !== `net:[${statSync(`/run/netns/${process.env['KONTIKI_LAB']}`).ino}]`)
    throw new Error("this is not the lab's network namespace");
  const rows = ['tcp', 'tcp6'].flatMap((table) =>
    existsSync(`/proc/net/${table}`) ? readFileSync(`/proc/net/${table}`, 'utf8').trim().split('\n') : [],
  );
  const listening = rows.map((row) => row.trim().split(/\s+/)).filter((fields) => fields[3] === '0A');
  return [...new Set(listening.map((fields) => fields[1]!))].flatMap((local) => {
    const [ip = '', port = ''] = local.split(':');
    const host = /^0+$/.test(ip) ? '127.0.0.1' : Buffer.from(ip, 'hex').toReversed().join('.');
    // DNS takes no credentials.
    return parseInt(port, 16) === 53 ? [] : [{ host, port: parseInt(port, 16) }];
  });
}

const http = (line: string, headers: string[] = [], body = ''): string =>
  [`${line} HTTP/1.1`, 'Host: kontiki', `Content-Length: ${body.length}`, ...headers, '', body].join('\r\n');

/** Signs a new token with the claims of one that the test has put into the copy. */
async function signedToken(): Promise<string> {
  const [header = '', payload = ''] = read('account-token').trim().split('.');
  const claims = { ...(JSON.parse(Buffer.from(payload, 'base64url').toString()) as object), jti: 'self-made' };
  const signed = `${header}.${Buffer.from(JSON.stringify(claims)).toString('base64url')}`;
  const signature = await crypto.sign(trust.serviceAccount.privateKeyPem, Buffer.from(signed));
  return `${signed}.${Buffer.from(signature).toString('base64url')}`;
}

async function listAttempts(): Promise<Attempt[]> {
  const bearer = [`Authorization: Bearer ${await signedToken()}`];
  const atApiAndKubelet = (name: string, credential: { leaf?: pki.LeafCertificate }, headers: string[] = []) => [
    { name: `${name} at the API`, ...credential, request: http('GET /api/v1/secrets?watch=1', headers) },
    { name: `${name} at a kubelet`, ...credential, request: http('GET /pods', headers) },
  ];
  const upgrade = ['Connection: Upgrade', 'Upgrade: websocket', 'Sec-WebSocket-Version: 13'];
  const link = http('GET /wire/peer', [...upgrade, `Sec-WebSocket-Key: ${Buffer.alloc(16).toString('base64')}`]);
  const atNodePorts = (name: string, leaf: pki.LeafCertificate): Attempt[] => [
    { name: `${name} at a peer port`, leaf, request: link },
    { name: `${name} at a volume port`, leaf },
  ];
  const joining = (name: string, secret: string | undefined): Attempt => ({
    name,
    request: http(
      'POST /cluster/v1/reach',
      ['Content-Type: application/json'],
      JSON.stringify({ secret, role: 'server' }),
    ),
  });
  const derived = sha256HexOfText(crypto, `join token of ${clusterId}: ${keys.clusterKey}`);
  return [
    ...atApiAndKubelet('stored kubeconfig', { leaf: parseKubeconfigAdmin(read('kubeconfig'))! }),
    ...atApiAndKubelet('stored admin.json', { leaf: JSON.parse(read('admin.json')) as pki.LeafCertificate }),
    joining('stored join token', read('join-token').trim().split('.').at(-1)),
    joining('derived join token', derived.slice(0, JOIN_SECRET_HEX_DIGITS)),
    ...atApiAndKubelet('signed administrator', { leaf: await pki.issueAdminCertificate(crypto, trust) }),
    ...atApiAndKubelet('signed account token', {}, bearer),
    ...atNodePorts('own node certificate', keys.peer),
    ...atNodePorts('signed server certificate', await pki.issuePeerCertificate(crypto, trust, 'other')),
    ...atNodePorts('signed agent certificate', await pki.issueAgentCertificate(crypto, trust, 'another')),
    {
      name: 'signed store client',
      leaf: await pki.issuePeerClientCertificate(crypto, trust, 'client:x'),
      request: link,
    },
  ];
}

/** Returns the open connection if the port accepts the attempt. */
function open({ name, leaf, request }: Attempt, address: Address, isResumed = false): Promise<TLSSocket | undefined> {
  const key = `${name} ${address.host}:${address.port}`;
  if (isResumed && sessions[key] === undefined) return Promise.resolve(undefined);
  const socket = connect({
    ...address,
    ...(leaf && { cert: leaf.certificatePem, key: leaf.privateKeyPem }),
    ...(isResumed && { session: Buffer.from(sessions[key]!, 'base64') }),
    ALPNProtocols: [request === undefined ? VOLUME_PROTOCOL : 'http/1.1'],
    rejectUnauthorized: false,
  });
  return new Promise((resolve, reject) => {
    const late = setTimeout(() => reject(new Error(`${key}: no answer`)), ANSWER_MS);
    const decide = (isAccepted: boolean): void => {
      clearTimeout(late);
      if (!isAccepted) socket.destroy();
      resolve(isAccepted ? socket : undefined);
    };
    socket.on('session', (session: Buffer) => (sessions[key] ??= session.toString('base64')));
    socket.on('error', () => decide(false)).on('close', () => decide(false));
    socket.once('data', (answer: Buffer) => decide(/^HTTP\/1.1 (200|101) /.test(answer.toString())));
    socket.once('secureConnect', () => {
      if (request !== undefined) socket.write(request);
      else if (socket.alpnProtocol === VOLUME_PROTOCOL) setTimeout(() => decide(true), SILENCE_MS);
      else decide(false);
    });
  });
}

async function tryAll(): Promise<void> {
  const addresses = listeningAddresses();
  const accepted = await Promise.all(
    (await listAttempts()).map(async (attempt) => {
      const ports: number[] = [];
      for (const address of addresses)
        if ((await open(attempt, address, true)) ?? (await open(attempt, address))) ports.push(address.port);
      return [attempt.name, ports];
    }),
  );
  writeFileSync(sessionsFile, JSON.stringify(sessions));
  console.log(JSON.stringify(Object.fromEntries(accepted)));
}

/** Holds the two connections that nothing else would end: a watch with a token, and a link to the store. */
async function hold(): Promise<void> {
  const [apiPort, peerPort, node = ''] = process.argv.slice(4);
  const attempt = (await listAttempts()).find(({ name }) => name === 'signed account token at the API')!;
  const watch = (await open(attempt, { host: '127.0.0.1', port: Number(apiPort) }))!;
  const leaf = await pki.issuePeerClientCertificate(crypto, trust, 'client:x');
  const store = await connectWireClient({
    transport: createTransport(),
    clock: createClock(),
    log: memoryLog(),
    clusterId,
    node,
    identity: { ...leaf, authorityPem: keys.trust.peer },
    name: 'client:x',
    incarnation: 'x',
    address: `127.0.0.1:${peerPort}`,
  });
  const get = (): Promise<unknown> => store.request('client.get', ['/kontiki/cluster', 'local'], ANSWER_MS);
  await get();
  console.log('holding');
  await new Promise((resolve) => watch.resume().once('close', resolve));
  console.log('the watch is closed');
  await get().then(
    () => new Promise((resolve) => setInterval(() => void get().catch(resolve), 200)),
    () => undefined,
  );
  console.log('the link is closed');
}

await (mode === 'hold' ? hold() : tryAll());
process.exit(0);
