/** Checks that WebSocket messages sent together do not share a TLS record. See `wrapWebSocket` in the driver. */
import { once } from 'node:events';
import { createServer, connect } from 'node:net';
import { connect as connectTls } from 'node:tls';

import test from 'ava';

import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';

const APPLICATION_DATA = 23;
/** The bytes that a TLS 1.2 AES-GCM record adds to its payload: the nonce and the tag. */
const RECORD_OVERHEAD_BYTES = 24;

/** Returns the payload length of each TLS application data record. */
function payloads(bytes: Buffer): number[] {
  const lengths: number[] = [];
  for (let at = 0; at + 5 <= bytes.length; at += 5 + bytes.readUInt16BE(at + 3)) {
    if (bytes[at] === APPLICATION_DATA) lengths.push(bytes.readUInt16BE(at + 3) - RECORD_OVERHEAD_BYTES);
  }
  return lengths;
}

test('three WebSocket messages and a close frame sent in one event-loop turn use four TLS records', async (t) => {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'serving', validityDays: 1 });
  const clients = await crypto.createAuthority({ commonName: 'clients', validityDays: 1 });
  const keys = await crypto.generateKeyPair();
  const certificatePem = await crypto.issueCertificate(authority, {
    publicKeyPem: keys.publicKeyPem,
    commonName: 'kube-apiserver',
    organizations: [],
    ipAddresses: ['127.0.0.1'],
    usages: ['server'],
    validityDays: 1,
  });
  const server = await createHttp().serve({
    listen: [{ host: '127.0.0.1', port: 0 }],
    certificatePem,
    privateKeyPem: keys.privateKeyPem,
    clientAuthorityPem: clients.certificatePem,
    handle: (_request, response) => response.end(),
    upgrade: (upgrade) => {
      void upgrade.acceptWebSocket('v4.channel.k8s.io').then((socket) => {
        for (const length of [10, 20, 30]) socket.send(Buffer.alloc(length, 1));
        t.true(socket.bufferedBytes() >= 50, 'what waits counts as buffered');
        socket.close(1000, '');
      });
    },
  });
  const seen: Buffer[] = [];
  const between = createServer((client) => {
    const upstream = connect(server.ports[0] ?? 0, '127.0.0.1');
    upstream.on('data', (chunk: Buffer) => void seen.push(chunk));
    client.pipe(upstream).pipe(client);
  }).listen(0, '127.0.0.1');
  await once(between, 'listening');
  t.teardown(() => between.close());
  const bound = between.address();
  const client = connectTls({
    host: '127.0.0.1',
    port: typeof bound === 'object' && bound ? bound.port : 0,
    ca: authority.certificatePem,
    maxVersion: 'TLSv1.2',
    ciphers: 'ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256',
  });
  await once(client, 'secureConnect');
  client.write(
    'GET / HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n' +
      'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: v4.channel.k8s.io\r\n\r\n',
  );
  // The close frame is the last record: a two-byte header and a two-byte status code.
  let carried: number[] = [];
  do {
    await once(client, 'data');
    carried = payloads(Buffer.concat(seen)).slice(1);
  } while (carried.at(-1) !== 4);
  t.deepEqual(carried, [12, 22, 32, 4]);
  client.destroy();
  await server.close(0);
});
