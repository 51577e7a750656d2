/**
 * Tests of web pages served through the API proxy: link rewriting with and without compression, and streamed request
 * bodies.
 */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { request as httpsRequest } from 'node:https';
import { deflateRawSync, deflateSync, gunzipSync, gzipSync } from 'node:zlib';
import test, { type ExecutionContext } from 'ava';
import fc from '#test/support/fast-check.ts';
import { HtmlLinkRewriter, type ProxiedPageAddress, rewriteProxiedLink } from '#src/server/apiserver/proxy-links.ts';
import { twoNodes } from '#test/support/two-nodes.ts';

const ADDRESS: ProxiedPageAddress = { hosts: ['10.0.0.7:80', 'localhost:8001'], prefix: '/api/v1/x/proxy' };

for (const [link, want] of [
  ['/style.css', '/api/v1/x/proxy/style.css'],
  ['/', '/api/v1/x/proxy/'],
  ['/a?b=/c#d', '/api/v1/x/proxy/a?b=/c#d'],
  ['/api/v1/x/proxy/known', '/api/v1/x/proxy/known'],
  ['/api/v1/x/proxying', '/api/v1/x/proxy/api/v1/x/proxying'],
  ['http://10.0.0.7:80/a', '/api/v1/x/proxy/a'],
  ['//localhost:8001/a', '/api/v1/x/proxy/a'],
  ['style.css', 'style.css'],
  ['../up', '../up'],
  ['#top', '#top'],
  ['?q=1', '?q=1'],
  ['https://example.com/a', 'https://example.com/a'],
  ['//example.com/a', '//example.com/a'],
  ['mailto:a@example.com', 'mailto:a@example.com'],
  ['data:image/png;base64,AA==', 'data:image/png;base64,AA=='],
] as const) {
  test(`rewriteProxiedLink turns ${link} into ${want}`, (t) => t.is(rewriteProxiedLink(link, ADDRESS), want));
}

const PAGE = `<!DOCTYPE html><HTML manifest=/m><head><title><a href="/title"></title>
<link rel="stylesheet" href="/style.css"><Script SRC='/app.js'>if (a<b) x = '<a href="/in-script">';</SCRIPT>
<!-- <img src="/comment"> --><style>a { background: url(/css) }</style></head>
<body><a title="a > b href=/no" href = "/a&amp;b">é</a><img alt=x src=/i.png><form action="http://10.0.0.7:80/go">
<p href="/p">1 < 2</p><textarea><a href="/text"></textarea><video poster="/v" src="https://example.com/v"></video><a href="/open`;
const REWRITTEN = PAGE.replace('=/m>', '=/api/v1/x/proxy/m>')
  .replace('"/style.css"', '"/api/v1/x/proxy/style.css"')
  .replace("'/app.js'", "'/api/v1/x/proxy/app.js'")
  .replace('"/a&amp;b"', '"/api/v1/x/proxy/a&amp;b"')
  .replace('=/i.png', '=/api/v1/x/proxy/i.png')
  .replace('"http://10.0.0.7:80/go"', '"/api/v1/x/proxy/go"')
  .replace('"/v"', '"/api/v1/x/proxy/v"');

function through(page: Buffer, cuts: number[]): string {
  const links = new HtmlLinkRewriter(ADDRESS);
  const ends = [...cuts.map((cut) => cut % (page.length + 1)).toSorted((a, b) => a - b), page.length];
  const parts = ends.flatMap((end, i) => links.push(page.subarray(i === 0 ? 0 : ends[i - 1], end)));
  return Buffer.concat([...parts, links.end()]).toString();
}

test('HtmlLinkRewriter changes only the HTML attributes that hold links', (t) =>
  t.is(through(Buffer.from(PAGE), []), REWRITTEN));

test('HtmlLinkRewriter gives the same output however the page is split into chunks', async (t) => {
  const page = Buffer.from(PAGE);
  const cuts = fc.array(fc.nat(page.length), { maxLength: 40 });
  await t.notThrowsAsync(
    fc.assert(
      fc.property(cuts, (at) => through(page, at) === REWRITTEN),
      { seed: 7, numRuns: 300 },
    ),
  );
});

test('HtmlLinkRewriter passes bytes that are not HTML through unchanged', async (t) => {
  const junk = fc
    .uint8Array({ maxLength: 300 })
    .map((bytes) => Buffer.from(bytes.map((byte) => (byte % 3 === 0 ? 0x3c : byte))));
  await t.notThrowsAsync(
    fc.assert(
      fc.property(junk, (bytes) => {
        const links = new HtmlLinkRewriter({ hosts: [], prefix: '' });
        return Buffer.concat([...links.push(bytes), links.end()]).equals(bytes);
      }),
      { seed: 7, numRuns: 300 },
    ),
  );
});

async function web(
  t: ExecutionContext,
  handle: (request: IncomingMessage, response: ServerResponse) => void,
): Promise<number> {
  const server = createServer(handle);
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => void server.close());
  return (server.address() as AddressInfo).port;
}

test('links in a proxied page are rewritten to go through the proxy, whether or not the page is compressed', async (t) => {
  const nodes = await twoNodes(t);
  const page = '<a href="/next">next</a>'.repeat(100);
  const packed: Record<string, Buffer> = {
    plain: Buffer.from(page),
    gzip: gzipSync(page),
    deflate: deflateSync(page),
    'deflate?raw': deflateRawSync(page),
    br: Buffer.from('not ours to read'),
  };
  const port = await web(t, (request, response) => {
    const name = decodeURIComponent(request.url?.slice(1) ?? '');
    const body = packed[name] ?? Buffer.from(request.headers['accept-encoding'] ?? '');
    if (name !== 'plain' && name in packed) response.setHeader('Content-Encoding', name.split('?')[0] ?? '');
    response.setHeader('Content-Type', name === 'asked' ? 'text/plain' : 'text/html; charset=utf-8');
    response.setHeader('Content-Length', body.length);
    response.end(body);
  });
  const proxy = `/api/v1/namespaces/default/pods/p:${port}/proxy`;
  const get = async (name: string, accepted = ''): Promise<{ headers: Record<string, string>; body: string }> =>
    await nodes.ask(
      `GET ${proxy}/${encodeURIComponent(name)} HTTP/1.1\r\nHost: api\r\nConnection: close\r\n${accepted === '' ? '' : `Accept-Encoding: ${accepted}\r\n`}\r\n`,
    );
  const want = page.replaceAll('/next', `${proxy}/next`);
  for (const name of ['plain', 'gzip', 'deflate', 'deflate?raw']) t.is((await get(name)).body, want, name);
  const zipped = await get('gzip', 'gzip');
  t.is(zipped.headers['content-encoding'], 'gzip');
  t.is(gunzipSync(Buffer.from(zipped.body, 'latin1')).toString(), want);
  t.is((await get('br')).body, 'not ours to read');
  t.is((await get('asked', 'gzip, deflate, br, zstd')).body, 'gzip, deflate');
});

test('the API proxy streams a request body of any length', async (t) => {
  const nodes = await twoNodes(t);
  const MIB = 1024 * 1024;
  // Other API requests are limited to 3 MiB.
  const SENT_MIB = 8;
  const begun = Promise.withResolvers<void>();
  const port = await web(t, (request, response) => {
    let bytes = 0;
    request.on('data', (chunk: Buffer) => {
      bytes += chunk.length;
      begun.resolve();
    });
    request.on('end', () => response.end(`${bytes} ${request.headers['transfer-encoding']}`));
  });
  const path = `/api/v1/namespaces/default/pods/p:${port}/proxy/upload`;
  const sent = httpsRequest({ host: '127.0.0.1', port: nodes.port, path, method: 'POST', ...nodes.tls });
  const answer = new Promise<string>((resolve, reject) => {
    sent.once('error', reject);
    sent.once('response', (response) => {
      let text = '';
      response.on('data', (chunk: Buffer) => (text += chunk.toString()));
      response.on('end', () => resolve(text));
    });
  });
  sent.write(Buffer.alloc(MIB));
  await begun.promise;
  for (let i = 1; i < SENT_MIB; i += 1)
    if (!sent.write(Buffer.alloc(MIB))) await new Promise((resolve) => sent.once('drain', resolve));
  sent.end();
  t.is(await answer, `${SENT_MIB * MIB} chunked`);
});

test("a proxied Pod can neither read nor set the dashboard's cookies", async (t) => {
  const nodes = await twoNodes(t);
  const port = await web(t, (request, response) => {
    response.setHeader('Set-Cookie', ['own=2', 'kontiki-door-4000=planted', '__Host-kontiki-openid=planted']);
    response.end(request.headers.cookie);
  });
  const cookies = 'kontiki-door-4000=key; own=1; __Host-kontiki-openid=a.b.c; list=a,b';
  const { headers, body } = await nodes.ask(
    `GET /api/v1/namespaces/default/pods/p:${port}/proxy/ HTTP/1.1\r\nHost: api\r\nConnection: close\r\nCookie: ${cookies}\r\n\r\n`,
  );
  t.is(body, 'own=1; list=a,b');
  t.is(headers['set-cookie'], 'own=2');
});
