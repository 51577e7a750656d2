/**
 * Tests of connection timeouts: quiet streams stay open while their client answers pings, and idle connections are
 * closed.
 */
import { once } from 'node:events';
import { connect as connectHttp2, type ClientHttp2Session } from 'node:http2';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import type { HttpResponse } from '#src/base/ports/http.ts';
import { HTTP_IDLE_TIMEOUTS, type HttpIdleTimeouts } from '#src/drivers/http/idle-connections.ts';

const SHORT: HttpIdleTimeouts = { idleMs: 200, pingMs: 2_000 };

/**
 * Starts a server that answers `/quiet` with headers only and keeps the stream open. It answers all other paths
 * immediately.
 */
async function served(
  t: ExecutionContext,
  times: HttpIdleTimeouts,
): Promise<{ port: number; ca: string; quiet: HttpResponse[] }> {
  const own = await createCrypto().createAuthority({ commonName: 'localhost', validityDays: 1 });
  const quiet: HttpResponse[] = [];
  const server = await createHttp(times).serve({
    listen: [{ host: '127.0.0.1', port: 0 }],
    ...own,
    clientAuthorityPem: own.certificatePem,
    handle(request, response) {
      response.head(200, {});
      if (request.url === '/quiet') quiet.push(response);
      else response.end(new TextEncoder().encode('done'));
    },
  });
  t.teardown(async () => await server.close(0));
  return { port: server.ports[0] ?? 0, ca: own.certificatePem, quiet };
}

function session(t: ExecutionContext, { port, ca }: { port: number; ca: string }): ClientHttp2Session {
  const client = connectHttp2(`https://127.0.0.1:${port}`, { ca, checkServerIdentity: () => undefined });
  client.on('error', () => undefined);
  t.teardown(() => client.destroy());
  return client;
}

test('a quiet HTTP/2 stream stays open past the idle timeout, while a connection without streams is closed', async (t) => {
  const server = await served(t, SHORT);
  const watching = session(t, server);
  let pings = 0;
  const asked = new Promise<void>((resolve) => watching.on('ping', () => (pings += 1) === 3 && resolve()));
  const stream = watching.request({ ':path': '/quiet' });
  await once(stream, 'response');
  const idle = session(t, server);
  const answered = idle.request({ ':path': '/' }).resume();
  const ended = once(idle, 'close');
  await once(answered, 'end');
  await ended;
  await asked;
  t.false(stream.closed);
  server.quiet[0]?.end(new TextEncoder().encode('at last'));
  stream.setEncoding('utf8');
  t.is((await once(stream, 'data'))[0], 'at last');
});

/** Builds an HTTP/2 frame (RFC 9113): length, type, flags and stream id, then the payload. */
function frame(type: number, flags: number, stream: number, payload: number[] = []): Buffer {
  const head = Buffer.alloc(9);
  head.writeUIntBE(payload.length, 0, 3);
  head.writeUInt8(type, 3);
  head.writeUInt8(flags, 4);
  head.writeUInt32BE(stream, 5);
  return Buffer.concat([head, Buffer.from(payload)]);
}

const tls = async ({ port, ca }: { port: number; ca: string }, protocol: string): Promise<TLSSocket> => {
  const socket = connectTls({
    port,
    host: '127.0.0.1',
    ca,
    ALPNProtocols: [protocol],
    checkServerIdentity: () => undefined,
  });
  await once(socket, 'secureConnect');
  return socket;
};

test('an HTTP/2 client that does not answer pings is disconnected, and its streams are closed', async (t) => {
  const server = await served(t, { idleMs: 100, pingMs: 100 });
  const socket = await tls(server, 'h2');
  const closed = once(socket, 'close');
  const path = Buffer.from('/quiet');
  // RFC 7541: GET and https from the static table, :path and :authority spelled out.
  const headers = [0x82, 0x87, 0x04, path.length, ...path, 0x01, 1, 0x78];
  socket.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
  socket.write(Buffer.concat([frame(4, 0, 0), frame(1, 5, 1, headers)]));
  socket.resume();
  await closed;
  t.is(server.quiet.length, 1);
  t.true(server.quiet[0]?.closed);
});

test('the HTTP/1.1 keep-alive timeout is 90 seconds, as in kube-apiserver', async (t) => {
  const socket = await tls(await served(t, HTTP_IDLE_TIMEOUTS), 'http/1.1');
  t.teardown(() => void socket.destroy());
  socket.write('GET / HTTP/1.1\r\nHost: x\r\n\r\n');
  const [answer] = (await once(socket, 'data')) as [Buffer];
  t.regex(answer.toString(), /keep-alive: timeout=90/i);
});
