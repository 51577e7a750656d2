/**
 * Sends the same requests and responses through the proxy and through the real nginx. Every difference is listed here
 * and, with its reason, in docs/reference/ingress.md.
 */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect as connectHttp2, type IncomingHttpHeaders, type OutgoingHttpHeaders } from 'node:http2';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { freePort } from '#test/support/free-port.ts';
import { certificate, HOST, poolOf, proxyLab, rawPod, routeOf, say, until } from '#test/support/ingress-proxy.ts';
import { needs } from '#test/support/needs.ts';
import { NGINX, startNginx } from '#test/support/nginx.ts';

interface Ports {
  http: number;
  https: number;
}

const OK = 'HTTP/1.1 200 OK\r\n';
/** `à` in UTF-8, one character for each byte. Its second byte is a no-break space in Latin-1. */
const A_GRAVE = '\xc3\xa0';
const request = (line: string, ...fields: string[]): string =>
  `${[line, 'Host: x.example', 'Connection: close', ...fields].join('\r\n')}\r\n\r\n`;
const getting = (target: string, ...fields: string[]): string => request(`GET ${target} HTTP/1.1`, ...fields);
const posting = (body: string, ...fields: string[]): string => request('POST / HTTP/1.1', ...fields) + body;
/** A request to which the Pod sends these bytes as its whole response. */
const answeredBy = (bytes: string, method = 'GET'): string =>
  request(`${method} /raw/${Buffer.from(bytes, 'latin1').toString('hex')} HTTP/1.1`);
const many = (count: number, line: (i: number) => string): string[] => Array.from({ length: count }, (_, i) => line(i));

const ALIKE: Record<string, string> = {
  'a query with brackets and bars': getting('/a?b[]=1|2&c={"d"}'),
  'an escaped slash': getting('/a%2Fb'),
  'an escaped backslash, return and tab': getting('/CORP%5Cbob/Icon%0D/a%09b'),
  'a backslash': getting('/a\\b'),
  'an escaped line feed': getting('/a%0Ab'),
  'an escaped zero': getting('/a%00b'),
  'a bad escape in the path': getting('/100%'),
  'a bad escape in the query': getting('/?a=100%'),
  'UTF-8 in the path': getting(`/citt${A_GRAVE}`),
  'double slashes and parameters': getting('//a;b=c//d'),
  'names with dots': getting('/.well-known/a..b/...'),
  'an absolute target with a port': getting('http://x.example:80/a'),
  'an absolute target for another host': getting('http://y.example/a'),
  'an absolute target without Host': 'GET http://x.example/a HTTP/1.0\r\n\r\n',
  'no Host': 'GET / HTTP/1.1\r\n\r\n',
  'two Hosts': getting('/', 'Host: y.example'),
  'an empty line before the request': `\r\n${getting('/')}`,
  'a method of WebDAV': request('PROPFIND / HTTP/1.1'),
  'OPTIONS for the whole server': request('OPTIONS * HTTP/1.1'),
  'a header that ends in a byte above 127': getting('/', `X-Probe: citt${A_GRAVE}`),
  'an empty header': getting('/', 'X-Probe:'),
  'a header twice': getting('/', 'X-Probe: a', 'X-Probe: b'),
  'a header with an underscore': getting('/', 'X_Probe: a'),
  'a space before a colon': getting('/', 'X-Probe : a'),
  '300 headers': getting('/', ...many(300, (i) => `X-Probe-${i}: a`)),
  'a cookie of 7 KB': getting('/', `Cookie: a=${'b'.repeat(7000)}`),
  'a body': posting('abc', 'Content-Length: 3'),
  'a body in chunks with extensions and trailers': posting(
    '2;a=b\r\nab\r\n1 \r\nc\r\n0\r\nT: 1\r\n\r\n',
    'Transfer-Encoding: chunked',
  ),
  'a length beside chunks': posting('0\r\n\r\n', 'Content-Length: 5', 'Transfer-Encoding: chunked'),
  'two lengths': posting('abc', 'Content-Length: 3', 'Content-Length: 3'),
  'too large a body': posting('', 'Content-Length: 2000000'),
  'a response without a reason': answeredBy('HTTP/1.1 200\r\nContent-Length: 1\r\n\r\na'),
  'a response of HTTP/1.0 that ends with its connection': answeredBy('HTTP/1.0 200 OK\r\n\r\na'),
  'a response with bare line feeds': answeredBy('HTTP/1.1 200 OK\nContent-Length: 1\n\na'),
  'a response with a padded chunk size': answeredBy(`${OK}Transfer-Encoding: chunked\r\n\r\n1 \r\na\r\n0\r\n\r\n`),
  'a redirect that ends in a byte above 127': answeredBy(
    `HTTP/1.1 302 Found\r\nLocation: http://x.example/citt${A_GRAVE}\r\n\r\n`,
  ),
  'a response with 120 cookies': answeredBy(`${OK}${many(120, (i) => `Set-Cookie:${i}=\r\n`).join('')}\r\n`),
  'a response to HEAD': answeredBy(`${OK}Content-Length: 5\r\n\r\n`, 'HEAD'),
  'a 304 with a length': answeredBy('HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\n'),
  'no response': answeredBy(''),
};

/** The titles are those of the table in the manual. Each row has the request, and the statuses of nginx and of the proxy. */
const DIFFERENT: Record<string, [request: string, nginx: number, proxy: number]> = {
  '`.` or `..` in a path': [getting('/a/../b'), 200, 400],
  '`#` in a target': [getting('/a#b'), 200, 400],
  'several spaces in a request line': [request('GET  / HTTP/1.1'), 200, 400],
  'a control character in a header': [getting('/', 'X-Probe: a\x01b'), 200, 400],
  '`Expect` other than `100-continue`': [getting('/', 'Expect: gold'), 200, 417],
  'a status above 599': [answeredBy('HTTP/1.1 999 Denied\r\nContent-Length: 0\r\n\r\n'), 999, 502],
  'a header of more than 8 KiB': [getting('/', `X-Probe: ${'a'.repeat(10_000)}`), 400, 200],
};

const ALIKE_OVER_HTTP2: Record<string, OutgoingHttpHeaders> = {
  '130 cookies': { cookie: many(130, (i) => `c${i}=1`) },
  'a header that ends in a byte above 127': { 'x-probe': `citt${A_GRAVE}` },
  'an escaped backslash': { ':path': '/CORP%5Cbob' },
  HEAD: { ':method': 'HEAD' },
};

/** Responds with the bytes that the path names, or else with the parts of the request that no proxy should change. */
function servePod(socket: Socket): void {
  let text = '';
  socket.on('error', () => undefined);
  socket.on('data', (part: Buffer) => {
    text += part.toString('latin1');
    const [head = '', body] = text.split('\r\n\r\n');
    if (body === undefined || body.length < Number(/^content-length: (\d+)/im.exec(head)?.[1] ?? 0)) return;
    const raw = /^\w+ \/raw\/(\w*)/.exec(head)?.[1];
    if (raw !== undefined) return void socket.end(Buffer.from(raw, 'hex'));
    const [line, ...fields] = head.split('\r\n');
    const kept = fields.filter((one) => /^(?:x.probe|cookie|host)/i.test(one)).map((one) => one.replace(/:80$/, ''));
    const seen = [line, ...kept.map((one) => one.toLowerCase()).toSorted(), body].join('\n');
    socket.end(`${OK}Connection: close\r\nContent-Length: ${seen.length}\r\n\r\n${seen}`, 'latin1');
  });
}

/** What a client learns from a response. The text of an error page is each proxy's own. */
async function outcomeOf({ http }: Ports, text: string): Promise<{ status: number }> {
  const answer = await say(http, text);
  const end = answer.indexOf('\r\n\r\n');
  const [line = '', ...fields] = answer.slice(0, end).split('\r\n');
  const status = Number(line.split(' ')[1]);
  const isChunked = fields.includes('Transfer-Encoding: chunked');
  const body = answer.slice(end + 4);
  const outcome = {
    status,
    hasDate: fields.some((one) => one.startsWith('Date: ')),
    fields: fields.filter((one) => /^(?:location|set-cookie):/i.test(one)),
    body: status >= 400 ? '' : isChunked ? body.replaceAll(/(?:^|\r\n)[\da-f]+\r\n(?:\r\n$)?/g, '') : body,
  };
  return outcome;
}

async function outcomeOverHttp2({ https }: Ports, headers: OutgoingHttpHeaders): Promise<object> {
  const session = connectHttp2(`https://${HOST}:${https}`, { rejectUnauthorized: false });
  try {
    const stream = session.request({ ':authority': 'x.example', ...headers });
    const [{ ':status': status, date }] = (await once(stream, 'response')) as [IncomingHttpHeaders];
    return { status, hasDate: date !== undefined, body: Buffer.concat(await stream.toArray()).toString('latin1') };
  } finally {
    session.destroy();
  }
}

async function bothProxies(t: ExecutionContext) {
  const backendPort = await rawPod(t, servePod);
  const shown = await certificate('x.example', '');
  const proxy = await proxyLab(t);
  await proxy.use({ certificates: [shown], pools: { pods: poolOf([backendPort]) }, routes: [routeOf('/', 'pods')] });
  const directory = mkdtempSync(join(tmpdir(), 'kt-nginx-'));
  const pemFile = join(directory, 'site.pem');
  writeFileSync(pemFile, `${shown.certificatePem.trimEnd()}\n${shown.keyPem}`);
  const nginx = { http: await freePort(), https: await freePort() };
  const child = startNginx({ directory, host: HOST, ports: nginx, backendPort, pemFile });
  t.teardown(() => {
    child.kill('SIGKILL');
    rmSync(directory, { recursive: true, force: true });
  });
  await until(async () => (await say(nginx.http, getting('/')).catch(() => '')).startsWith('HTTP/1.1 200'));
  return { proxy, nginx, nginxLog: () => readFileSync(join(directory, 'access.log'), 'latin1') };
}

const withNginx = needs('nginx', NGINX !== undefined);

withNginx(
  'ordinary requests and responses pass the proxy as they pass nginx, and are logged in its format',
  async (t) => {
    const { proxy, nginx, nginxLog } = await bothProxies(t);
    for (const [title, text] of Object.entries(ALIKE))
      t.deepEqual(await outcomeOf(proxy, text), await outcomeOf(nginx, text), title);
    for (const [title, headers] of Object.entries(ALIKE_OVER_HTTP2))
      t.deepEqual(await outcomeOverHttp2(proxy, headers), await outcomeOverHttp2(nginx, headers), title);
    const combined =
      /^127\.0\.0\.1 - - \[\d\d\/[A-Z][a-z]{2}\/\d{4}(?::\d\d){3} [+-]\d{4}\] "GET \/a%2Fb HTTP\/1\.1" 200 \d+ "-" "-" /gm;
    t.truthy(await until(() => nginxLog().match(combined)));
    t.is((await proxy.logged(combined, 1)).length, 1);
  },
);

withNginx('the proxy differs from nginx as listed', async (t) => {
  const { proxy, nginx } = await bothProxies(t);
  for (const [title, [text, ...statuses]] of Object.entries(DIFFERENT))
    t.deepEqual([(await outcomeOf(nginx, text)).status, (await outcomeOf(proxy, text)).status], statuses, title);
});

test('the manual gives a reason for each difference from nginx', (t) => {
  const page = readFileSync(new URL('../../../docs/reference/ingress.md', import.meta.url), 'utf8').replaceAll(
    / +/g,
    ' ',
  );
  for (const [title, [, nginx, proxy]] of Object.entries(DIFFERENT))
    t.true(page.includes(`| ${title} | ${nginx} | ${proxy} | `), title);
});
