/** Tests cases that only the real HTTP driver can get wrong: large bodies and many connections. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import { request } from 'node:https';
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { Worker } from 'node:worker_threads';
import test from 'ava';

import { createHttp } from '#src/drivers/http/http.ts';
import { REPEATED_HEADER_SEPARATOR } from '#src/base/ports/http.ts';
import { servedAs } from '#test/support/served-as.ts';
import type { LargeWrites } from '#test/support/large-writes.ts';

const BYTES = 900_000;
/**
 * The number of requests. The regression that this test guards against closed the connection for one request in six, so
 * this many reveal it in 99 of 100 runs.
 */
const COUNT = 25;
const ANSWER_AFTER_MS = 5;

test('large requests with large responses over one HTTP/1.1 connection are never cut off', async (t) => {
  const { authorityPem, certificatePem, privateKeyPem } = await servedAs();
  const server = await createHttp().serve({
    listen: [{ host: '127.0.0.1', port: 0 }],
    certificatePem,
    privateKeyPem,
    clientAuthorityPem: authorityPem,
    handle(request, response) {
      void request.body({ bytesMax: 2 * BYTES, timeoutMs: 60_000 }).then(async (body) => {
        // Waits about as long as a real write takes, because the bug does not appear with an immediate response.
        await new Promise((resolve) => setTimeout(resolve, ANSWER_AFTER_MS));
        response.head(200, { 'content-length': String(body.length) });
        response.end(body);
      });
    },
  });
  t.teardown(() => server.close(0));
  const workerData: LargeWrites = {
    port: server.ports[0] ?? 0,
    authorityPem,
    bytes: BYTES,
    count: COUNT,
  };
  const client = new Worker(new URL('../../support/large-writes.ts', import.meta.url), { workerData });
  t.teardown(() => client.terminate());
  const outcomes = await new Promise<string[]>((resolve, reject) => {
    client.once('message', resolve);
    client.once('error', reject);
  });
  t.deepEqual([...new Set(outcomes)], [`200 with ${BYTES} bytes`]);
});

const GROUPS = Array.from({ length: 3000 }, (_, i) => `directory:group-${i}`);
const LONG_PATH = `/${'a'.repeat(40_000)}`;

/** Sends a request with one header per group over this HTTP version, and returns the response. */
async function askWithGroups(version: 'h2' | 'http/1.1', port: number, ca: string): Promise<string> {
  const headers = { 'impersonate-group': GROUPS };
  const address = `https://127.0.0.1:${port}`;
  if (version === 'http/1.1') {
    const sent = request(`${address}${LONG_PATH}`, { ca, headers, agent: false });
    sent.end();
    const [answer] = (await once(sent, 'response')) as [IncomingMessage];
    return await text(answer);
  }
  const session = connectHttp2(address, { ca, maxSendHeaderBlockLength: 1024 * 1024 });
  await once(session, 'remoteSettings');
  const answer = await text(session.request({ ':path': LONG_PATH, ...headers }));
  session.close();
  return answer;
}

for (const version of ['h2', 'http/1.1'] as const) {
  test(`${version}: the HTTP server accepts a request with thousands of headers and a long path`, async (t) => {
    const { authorityPem, certificatePem, privateKeyPem } = await servedAs();
    const server = await createHttp().serve({
      listen: [{ host: '127.0.0.1', port: 0 }],
      certificatePem,
      privateKeyPem,
      clientAuthorityPem: authorityPem,
      handle({ headers, url }, response) {
        const groups = (headers['impersonate-group'] ?? '').split(REPEATED_HEADER_SEPARATOR);
        response.head(200, {});
        response.end(new TextEncoder().encode(`${groups.length} groups, ${url.length} characters`));
      },
    });
    t.teardown(() => server.close(0));
    const said = await askWithGroups(version, server.ports[0] ?? 0, authorityPem);
    t.is(said, `${GROUPS.length} groups, ${LONG_PATH.length} characters`);
  });
}

const FILES_MAX = 128;
/** A server program that reports, for each line on its input, whether it can still open a file. */
const fewFiles = `
  import { readdirSync } from 'node:fs';
  import { createInterface } from 'node:readline';
  import { createCrypto } from '#src/drivers/crypto/crypto.ts';
  import { createHttp } from '#src/drivers/http/http.ts';
  const own = await createCrypto().createAuthority({ commonName: 'x', validityDays: 1 });
  const server = await createHttp().serve({
    listen: [{ host: '127.0.0.1', port: 0 }], ...own, clientAuthorityPem: own.certificatePem, handle: () => undefined,
  });
  console.log(server.ports[0]);
  createInterface({ input: process.stdin }).on('line', () => {
    try { readdirSync('/'); console.log('files are left'); } catch (error) { console.log(error.code); }
  });
`;

test('the HTTP server limits its connections, so that file descriptors remain for the log and the containers', async (t) => {
  const node = [process.execPath, '--input-type=module', '-e', fewFiles];
  const server = spawn('sh', ['-c', `ulimit -n ${FILES_MAX}; exec "$@"`, 'sh', ...node], {
    stdio: ['pipe', 'pipe', 'inherit'],
  });
  t.teardown(() => void server.kill('SIGKILL'));
  const lines = createInterface({ input: server.stdout })[Symbol.asyncIterator]();
  const port = Number((await lines.next()).value);
  const sockets = Array.from({ length: 2 * FILES_MAX }, () => connect(port, '127.0.0.1'));
  t.teardown(() => sockets.forEach((socket) => socket.destroy()));
  for (const socket of sockets) socket.on('error', () => undefined);
  // Connections beyond the limit are closed, so the first close means that the server has reached its limit.
  await Promise.race(sockets.map((socket) => once(socket, 'close')));
  server.stdin.write('look\n');
  t.is((await lines.next()).value, 'files are left');
});
