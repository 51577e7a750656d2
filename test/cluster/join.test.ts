/** Tests the errors that a joining node gets for a wrong address, over real connections. */
import { createServer as createHttpServer } from 'node:http';
import { createServer, type AddressInfo, type Server } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { decodeHexOrZeros, encodeHex, formatJoinToken, joinCluster } from '#src/cluster/join.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createTransport } from '#src/drivers/transport.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { KontikiError } from '#src/base/errors.ts';

const crypto = createCrypto();
const clock = createClock();
const request = {
  nodeName: 'b',
  incarnation: 'i',
  peerAddress: '127.0.0.1:1',
  apiAddresses: { dnsNames: [], ipAddresses: [] },
};

async function identity(): Promise<{ certificatePem: string; privateKeyPem: string; authorityPem: string }> {
  const authority = await crypto.createAuthority({ commonName: 'test', validityDays: 1 });
  const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
  const subject = { publicKeyPem, commonName: 'a', dnsNames: ['localhost'], usages: ['server' as const] };
  const certificatePem = await crypto.issueCertificate(authority, { ...subject, validityDays: 1 });
  return { certificatePem, privateKeyPem, authorityPem: authority.certificatePem };
}

async function refusal(server: string, authorityPem = '', at: Pick<Clock, 'wallMs'> = clock): Promise<KontikiError> {
  const token = formatJoinToken(crypto, authorityPem, 'secret');
  const joined = joinCluster({ http: createHttp(), crypto, clock: at, server, token, request });
  return await joined.then(
    () => new KontikiError('JOINED', 'it was let in', 'never'),
    (error: KontikiError) => error,
  );
}

async function portOf(t: ExecutionContext, server: Server): Promise<number> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close());
  return (server.address() as AddressInfo).port;
}

test('joining at the peer port fails with an error that suggests the API port', async (t) => {
  const listener = await createTransport().listen({
    host: '127.0.0.1',
    port: 0,
    identity: await identity(),
    frameBytesMax: 1024,
    accept: (link) => link.close('nobody'),
  });
  t.teardown(() => listener.close());
  t.like(await refusal(`https://127.0.0.1:${listener.port}`), {
    code: 'CLUSTER_JOIN_ADDRESS',
    retry: 'never',
    message: `https://127.0.0.1:${listener.port} is the port for links between nodes; the join needs that of the API, mostly https://127.0.0.1:${listener.port - 1000}`,
  });
});

test('joining a cluster is retried if the port is closed, but not if a server without TLS or another program responds', async (t) => {
  const gone = createServer();
  const port = await portOf(t, gone);
  gone.close();
  const nobody = await refusal(`https://127.0.0.1:${port}`);
  t.regex(nobody.message, /nothing listens there; is that node running.*\(ECONNREFUSED\)$/);
  t.is(nobody.retry, 'later');

  const plain = await refusal(`https://127.0.0.1:${await portOf(t, createHttpServer())}`);
  t.regex(plain.message, /does not speak TLS; give HOST:PORT of the API/);
  t.is(plain.retry, 'never');

  const own = await identity();
  const other = await createHttp().serve({
    listen: [{ host: '127.0.0.1', port: 0 }],
    ...own,
    clientAuthorityPem: own.authorityPem,
    handle(_request, response) {
      response.head(403, { 'content-type': 'text/html' });
      response.end(new TextEncoder().encode('<html>'));
    },
  });
  t.teardown(() => other.close(0));
  const strange = await refusal(`https://127.0.0.1:${other.ports[0]}`);
  t.regex(strange.message, /no Kontiki API answers there, but something that answers with status 403/);
});

test("a join reports clock skew before TLS can fail on the certificate's dates", async (t) => {
  const own = await identity();
  const api = await createHttp().serve({
    listen: [{ host: '127.0.0.1', port: 0 }],
    ...own,
    clientAuthorityPem: own.authorityPem,
    // The handler sets no Date header. Node.js adds one, so the skew is also detected against a release that does not
    // set it.
    handle(_request, response) {
      response.head(200, { 'content-type': 'application/x-pem-file' });
      response.end(new TextEncoder().encode(own.authorityPem));
    },
  });
  t.teardown(() => api.close(0));
  const behind = { wallMs: () => clock.wallMs() - 600_000 };
  const late = await refusal(`https://localhost:${api.ports[0]}`, own.authorityPem, behind);
  t.is(late.code, 'CLUSTER_CLOCK');
  t.regex(late.message, /^the clock of the node that wants to join is 10 min behind that of https:/);
});

test('hex and unhex round-trip a key, and unhex turns invalid text into zeros of the same length', (t) => {
  const key = Uint8Array.of(0, 1, 127, 128, 255);
  t.is(encodeHex(key), '00017f80ff');
  t.deepEqual([decodeHexOrZeros(encodeHex(key)), decodeHexOrZeros('00017F80FF')], [key, key]);
  t.deepEqual([decodeHexOrZeros('0g01'), decodeHexOrZeros('12\n3')], [new Uint8Array(2), new Uint8Array(2)]);
});
