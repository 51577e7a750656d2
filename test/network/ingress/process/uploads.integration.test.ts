/** Tests that uploads are buffered before a Pod is asked, within a budget, and arrive whole whatever happens to the buffer. */
import { hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { type IncomingMessage, request as sendRequest } from 'node:http';
import { connect as connectHttp2, type IncomingHttpHeaders } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer, text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import type { RouteProxySettings } from '#src/network/ingress/route.ts';
import { freePort } from '#test/support/free-port.ts';
import { get, HOST, pod, podHttp2, poolOf, proxyLab, routeOf, say, until } from '#test/support/ingress-proxy.ts';

const MIB = 1024 ** 2;
/** More than the kernel's buffers on loopback take, so that the proxy has read most of it when it is sent. */
const LARGE = randomBytes(16 * MIB);

function folderFor(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'kt-spool-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  return folder;
}

async function site(
  t: ExecutionContext,
  spool: { folder: string; bytesMax?: number },
  handling: RouteProxySettings = {},
) {
  const proxy = await proxyLab(t, { spool });
  const asked: string[] = [];
  const port = await pod(t, (request, response) => {
    asked.push(request.url ?? '');
    buffer(request).then(
      (body) => response.end(`${request.headers['content-length']} ${hash('sha1', body)}`),
      () => undefined,
    );
  });
  const routes = [routeOf('/', 'pods', { handling: { bodyBytesMax: 0, ...handling } })];
  await proxy.use({ pools: { pods: poolOf([await freePort(), port]) }, routes });

  /** Sends all of a body but its last byte. */
  async function begin(path: string, body: Buffer, { isChunked = false, localAddress = HOST } = {}) {
    const headers = isChunked ? {} : { 'content-length': body.length };
    const request = sendRequest({
      host: HOST,
      port: proxy.http,
      method: 'POST',
      path,
      headers,
      localAddress,
      agent: false,
    });
    request.on('error', () => undefined);
    t.teardown(() => void request.destroy());
    await new Promise((sent) => request.write(body.subarray(0, -1), sent));
    return {
      leave: () => request.destroy(),
      async end(): Promise<string> {
        const [response] = (await once(request.end(body.subarray(-1)), 'response')) as [IncomingMessage];
        return await text(response);
      },
    };
  }
  return { ...proxy, asked, begin };
}

const whole = (body: Buffer): string => `${body.length} ${hash('sha1', body)}`;

test.serial(
  'a Pod is asked only when an upload is complete, and gets its length, also after another Pod refused',
  async (t) => {
    const folder = folderFor(t);
    const { asked, begin } = await site(t, { folder });
    for (const body of [LARGE.subarray(0, 100), LARGE.subarray(0, MIB + 1), LARGE])
      for (const isChunked of [false, true]) {
        asked.length = 0;
        const slow = await begin('/slow', body, { isChunked });
        await (await begin('/quick', Buffer.from('ab'))).end();
        t.deepEqual(asked, ['/quick']);
        t.is(await slow.end(), whole(body));
      }
    t.deepEqual(readdirSync(folder), []);
  },
);

test.serial('with buffering off, a Pod is asked while the upload is under way', async (t) => {
  const { asked, begin } = await site(t, { folder: folderFor(t) }, { isBodyStreamed: true });
  const upload = await begin('/', LARGE);
  await until(() => asked.length > 0);
  t.is(await upload.end(), whole(LARGE));
});

test.serial(
  "beyond its half of the budget an address's uploads are streamed, whole, and others are still buffered",
  async (t) => {
    const { asked, begin, told } = await site(t, { folder: folderFor(t), bytesMax: 40 * MIB });
    const first = await begin('/first', LARGE);
    const second = await begin('/second', LARGE);
    await until(() => asked.length > 0);
    const other = await begin('/other', LARGE, { localAddress: '127.0.0.9' });
    t.false(asked.includes('/other'));
    t.deepEqual(await Promise.all([first.end(), second.end(), other.end()]), Array(3).fill(whole(LARGE)));
    t.false(told.some(({ type }) => type === 'unbuffered'));
  },
);

test.serial('an upload that is abandoned or stalls gives its space back, and never reaches a Pod', async (t) => {
  const { asked, begin, logged, skipTime } = await site(t, { folder: folderFor(t), bytesMax: 40 * MIB });
  (await begin('/left', LARGE)).leave();
  await logged(/POST \/left .*" 499 /g, 1);
  await begin('/stalled', LARGE);
  skipTime(62_000);
  await logged(/POST \/stalled .*" 408 /g, 1);
  const next = await begin('/next', LARGE);
  t.deepEqual(asked, []);
  t.is(await next.end(), whole(LARGE));
});

test.serial('if the folder cannot be written, uploads are streamed and the node is told', async (t) => {
  const folder = join(folderFor(t), 'file');
  writeFileSync(folder, '');
  const { begin, told } = await site(t, { folder });
  t.is(await (await begin('/', LARGE)).end(), whole(LARGE));
  t.regex(told.find((message) => message.type === 'unbuffered')?.why ?? '', /EEXIST/);
});

test.serial(
  '300 uploads from one address to a busy Pod are slowed down and all arrive, also beyond the budget',
  async (t) => {
    t.timeout(120_000);
    const proxy = await proxyLab(t, { spool: { folder: folderFor(t), bytesMax: 16 * MIB } });
    const waiting: (() => void)[] = [];
    // Unlike TCP's buffers, the small windows of an HTTP/2 Pod let the backlog reach the proxy with photos of this size.
    const { port } = await podHttp2(t, (stream) => {
      waiting.push(() => stream.resume().on('end', () => stream.closed || stream.respond({}, { endStream: true })));
    });
    const photo = LARGE.subarray(0, 1.5 * MIB);
    const routes = [routeOf('/', 'pods', { handling: { bodyBytesMax: 0, isBodyStreamed: false } })];
    await proxy.use({ pools: { pods: poolOf([port], { protocol: 'h2c' }) }, routes });
    const sessions = [1, 2, 3].map(() => connectHttp2(`http://${HOST}:${proxy.http}`, { maxSessionMemory: 4000 }));
    t.teardown(() => sessions.forEach((session) => session.destroy()));
    const statuses = Array.from({ length: 300 }, async (_, i) => {
      const stream = sessions[i % 3]!.request({ ':method': 'PUT', 'content-length': photo.length }).end(photo);
      return ((await once(stream.resume(), 'response')) as [IncomingHttpHeaders])[0][':status'];
    });
    const sentBytes = (): number => sessions.reduce((sum, { socket }) => sum + socket.bytesWritten, 0);
    await until(async () => {
      const before = sentBytes();
      await sleep(300);
      return waiting.length === 300 && sentBytes() === before;
    });
    t.true(sentBytes() < 200 * MIB, `${sentBytes()} bytes were accepted`);
    proxy.skipTime(0);
    for (const read of waiting) read();
    t.deepEqual(new Set(await Promise.all(statuses)), new Set([200]));
  },
);

test('an upload goes to the new Service if its rule changes while it is buffered', async (t) => {
  const { http, use } = await proxyLab(t);
  const serve = async (name: string): Promise<void> => {
    const port = await pod(t, (request, response) => request.resume().on('end', () => response.end(name)));
    await use({ pools: { [name]: poolOf([port]) }, routes: [routeOf('/', name)] });
  };
  await serve('old');
  const request = sendRequest({
    host: HOST,
    port: http,
    method: 'POST',
    agent: false,
    headers: { 'content-length': 2, expect: '100-continue' },
  });
  await once(request, 'continue');
  await serve('new');
  const [response] = (await once(request.end('ab'), 'response')) as [IncomingMessage];
  t.is(await text(response), 'new');
});

test('a client that expects 100 Continue gets it also for an empty body', async (t) => {
  const { http, use } = await proxyLab(t);
  await use({
    pools: { pods: poolOf([await pod(t, (_, response) => response.end())]) },
    routes: [routeOf('/', 'pods')],
  });
  const answer = await say(http, get('/', 'Content-Length: 0', 'Expect: 100-continue').replace('GET', 'PUT'));
  t.regex(answer, /^HTTP\/1\.1 100 Continue\r\n\r\nHTTP\/1\.1 200 /);
});
