/**
 * Tests of the HTTP/2 server: Expect headers, CONNECT, unread request bodies, and responses without a frame for
 * trailers.
 */
import { once } from 'node:events';
import { connect, type ClientHttp2Session, type IncomingHttpHeaders } from 'node:http2';
import { text } from 'node:stream/consumers';
import test from 'ava';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import type { HttpServeOptions } from '#src/base/ports/http.ts';

const BODY_LIMITS = { bytesMax: 1000, timeoutMs: 60_000 };

let address: string;
let session: ClientHttp2Session | undefined;
/**
 * Connects on first use. In a full test run that may be minutes after the setup, and an idle connection would be closed
 * by then.
 */
const connected = (): ClientHttp2Session => (session ??= connect(address, { rejectUnauthorized: false }));
let stop: () => Promise<void>;

const handle: HttpServeOptions['handle'] = (request, response) => {
  const answer = (said: string): void => {
    response.head(200, { connection: 'keep-alive', 'content-type': 'text/plain' });
    response.end(new TextEncoder().encode(said));
  };
  if (request.url === '/unread') answer('not read');
  else if (request.url === '/later') setTimeout(answer, 50, 'later');
  else void request.body(BODY_LIMITS).then((body) => answer(`${request.method} ${body.length}`));
};

test.before(async () => {
  const own = await createCrypto().createAuthority({ commonName: 'x', validityDays: 1 });
  const listen = [{ host: '127.0.0.1', port: 0 }];
  const server = await createHttp().serve({ listen, ...own, clientAuthorityPem: own.certificatePem, handle });
  address = `https://127.0.0.1:${server.ports[0]}`;
  stop = () => server.close(0);
});
test.after.always(async () => {
  session?.destroy();
  await stop();
});

async function ask(headers: Record<string, string>, body?: Buffer): Promise<{ status: number; said: string }> {
  const stream = connected().request(headers, { endStream: body === undefined });
  if (body !== undefined) stream.end(body);
  const [head] = (await once(stream, 'response')) as [IncomingHttpHeaders & { ':status': number }];
  return { status: head[':status'], said: await text(stream) };
}

test('an HTTP/2 client that sends Expect: 100-continue gets the 100 response and can send its body', async (t) => {
  const stream = connected().request({ ':method': 'POST', ':path': '/', expect: '100-continue' });
  await once(stream, 'continue');
  stream.end('12345');
  t.is(await text(stream), 'POST 5');
});

test('the HTTP/2 server rejects other Expect values with 417 and CONNECT with 405', async (t) => {
  t.is((await ask({ ':path': '/', expect: 'a miracle' })).status, 417);
  t.is((await ask({ ':method': 'CONNECT', ':authority': 'elsewhere:80' })).status, 405);
});

test('an HTTP/2 response arrives even if the handler never reads the request body, and the connection stays usable', async (t) => {
  const body = Buffer.alloc(3_000_000);
  t.deepEqual(await ask({ ':method': 'POST', ':path': '/unread' }, body), { status: 200, said: 'not read' });
  t.deepEqual(await ask({ ':path': '/' }), { status: 200, said: 'GET 0' });
});

test('an HTTP/2 HEAD request gets its response, whether immediate or delayed, and the connection stays usable', async (t) => {
  for (const path of ['/unread', '/later', '/'])
    t.deepEqual(await ask({ ':method': 'HEAD', ':path': path }), { status: 200, said: '' }, path);
  t.deepEqual(await ask({ ':path': '/' }), { status: 200, said: 'GET 0' });
});
