/** The cluster's own visits through the real proxy, to small servers on loopback that stand in for Pods. */
import { once } from 'node:events';
import { get, type IncomingMessage, type ServerResponse } from 'node:http';
import { deflateRawSync, deflateSync, gzipSync } from 'node:zlib';
import test, { type ExecutionContext } from 'ava';
import type { IngressRoute, RoutingTable } from '#src/network/ingress/route.ts';
import { planVisits } from '#src/network/ingress/visits/plan.ts';
import { isVisitResult } from '#src/network/ingress/visits/visits.ts';
import { HOST, listenerOf, pod, poolOf, proxyLab, routeOf } from '#test/support/ingress-proxy.ts';
import type { RouteAnswers } from '#src/network/ingress/recent-answers.ts';

type Answer = (request: IncomingMessage, response: ServerResponse) => void;

/** Visits the first site of a table, as the node would order it. */
async function visited(
  t: ExecutionContext,
  answer: Answer,
  routes: Partial<IngressRoute>[] = [{}],
  more: Partial<RoutingTable> = {},
) {
  const lab = await proxyLab(t);
  const seen: IncomingMessage[] = [];
  const port = await pod(t, (request, response) => {
    seen.push(request);
    answer(request, response);
  });
  const table: RoutingTable = {
    routes: routes.map((one) => routeOf('/', 'web', { host: 'shop.example', ...one })),
    pools: { web: poolOf([port]), outside: poolOf([], { external: { host: HOST, port } }) },
    certificates: [],
    ...more,
  };
  await lab.use(table);
  const ask = async (query: Extract<Parameters<typeof lab.take>[0], { type: 'query' }>['query']): Promise<unknown> => {
    await lab.take({ type: 'query', id: 1, query });
    return lab.told.findLast((message) => message.type === 'reply')?.reply;
  };
  const [plan] = planVisits({
    routes: () => table.routes,
    listeners: () => table.listeners ?? [],
    pool: (id) => table.pools[id],
  });
  if (typeof plan?.order !== 'object') throw new Error(`nothing is visited: ${plan?.order}`);
  const result = await ask({ of: 'visit', order: plan.order });
  if (!isVisitResult(result)) throw new Error(`the node would refuse ${JSON.stringify(result)}`);
  return { lab, result, seen, ask, port, order: plan.order };
}

const status =
  (code: number, body = ''): Answer =>
  (_, response) =>
    void response.writeHead(code).end(body);
const redirect =
  (location: string): Answer =>
  (_, response) =>
    void response.writeHead(302, { location }).end();

test('a visit says who it is, comes from no real address, and counts in no figure of the visitors', async (t) => {
  const { result, seen, ask, port } = await visited(t, status(200), [{ handling: { httpsOnly: true } }]);
  t.like(result, { verdict: 'page', status: 200, endpoint: `${HOST}:${port}` });
  t.is(seen.length, 1);
  t.like(seen[0], {
    method: 'GET',
    url: '/',
    headers: { host: 'shop.example', 'x-forwarded-proto': 'https', 'x-forwarded-for': '192.0.0.8' },
  });
  t.regex(seen[0]?.headers['user-agent'] ?? '', /^Kontiki-Visit/);
  t.deepEqual(await ask({ of: 'answers', namespace: 'default' }), []);
});

const cut: Answer = (request, response) =>
  void response.writeHead(200, { 'content-length': 9 }).write('a', () => request.socket.destroy());
const inTwoParts: Answer = (_, response) =>
  void response.write('<h1>Wel', () => setImmediate(() => response.end('come</h1>')));
const endless: Answer = (_, response) => void response.write(Buffer.alloc(3 * 2 ** 20));

const begin =
  (type: string): Answer =>
  (_, response) =>
    void response.writeHead(200, { 'content-type': type }).write('<html>');
const encoded =
  (encoding: string, body: Buffer | string): Answer =>
  (_, response) =>
    void response.writeHead(200, { 'content-encoding': encoding }).end(body);
const compressed = (body: string): Answer => encoded('gzip', gzipSync(body));
const leadTo =
  (path: string): Answer =>
  (request, response) =>
    (request.url === '/' ? redirect(path) : status(200, 'a page'))(request, response);

for (const [title, answer, route, expected] of [
  ['a server error', status(500), {}, { verdict: 'failed', status: 500 }],
  ['an API without a home page', status(404), {}, { verdict: 'answer', status: 404 }],
  ['a 404 at the path of the annotation', status(404), { visit: { path: '/up' } }, { verdict: 'failed' }],
  ['the expected text in two parts', inTwoParts, { visit: { text: 'Welcome' } }, { verdict: 'page' }],
  ['another text', status(200, 'It works!'), { visit: { text: 'Welcome' } }, { verdict: 'failed', flaw: 'text' }],
  ['a page that breaks off', cut, {}, { verdict: 'failed', flaw: 'cut' }],
  [
    'half of a compressed page',
    encoded('gzip', gzipSync('a page').subarray(0, 14)),
    {},
    { verdict: 'failed', flaw: 'cut' },
  ],
  [
    'a warning in front of a compressed page',
    encoded('gzip', 'Warning: \u001f\u008b'),
    {},
    { verdict: 'failed', flaw: 'cut' },
  ],
  ['a compressed page that is too long to read', compressed('a'.repeat(9 * 2 ** 20)), {}, { verdict: 'page' }],
  ['deflate with its header', encoded('deflate', deflateSync('Hi')), { visit: { text: 'Hi' } }, { verdict: 'page' }],
  ['deflate without it', encoded('deflate', deflateRawSync('Hi')), { visit: { text: 'Hi' } }, { verdict: 'page' }],
  ['a page without an end', endless, {}, { verdict: 'page' }],
  ['a page that stalls', begin('text/html'), {}, { verdict: 'failed', flaw: 'timeout', status: 200 }],
  ['a stream of events', begin('text/event-stream'), {}, { verdict: 'page' }],
  ['a form for a password', status(200, '<input type="password">'), {}, { verdict: 'answer', sort: 'page' }],
  [
    'an error with the status 200',
    status(200, '<title>Setup Error</title>'),
    {},
    { verdict: 'answer', sort: 'detour' },
  ],
  ['a long page about errors', status(200, '<h1>Trial and error</h1>'.repeat(200)), {}, { verdict: 'page' }],
  ['a short post about errors', status(200, '<h1>Bread by trial and error</h1>'), {}, { verdict: 'page' }],
  ['the last words of a script', status(200, 'Connection failed: Connection refused'), {}, { sort: 'detour' }],
  ["a manual's page on installing", leadTo('/docs/install/'), {}, { verdict: 'page' }],
  ['an answer that is meant to be empty', status(204), {}, { sort: 'page' }],
  ['its text in a compressed page', compressed('Welcome'), { visit: { text: 'Welcome' } }, { verdict: 'page' }],
  ['a compressed traceback', compressed('<pre>Traceback (most recent call last):'), {}, { sort: 'detour' }],
  ['an unused error', status(200, '<template><h1>Server Error</h1></template>'), {}, { verdict: 'page' }],
  ['a hidden error', status(200, '<p style="display:none"><h1>Server Error</h1></p>'), {}, { verdict: 'page' }],
  ['a redirect to a login', leadTo('/user/login'), {}, { verdict: 'answer', sort: 'page' }],
  ['a redirect to an installer', leadTo('/wp-admin/install.php'), {}, { verdict: 'answer', sort: 'detour' }],
  ["the program's rate limit", status(429), {}, { verdict: 'skipped' }],
  ['a redirect loop', redirect('/'), {}, { verdict: 'failed', flaw: 'loop' }],
] as const)
  test(`a visit that meets ${title}: ${expected.verdict}`, async (t) => {
    t.like((await visited(t, answer, [route])).result, expected);
  });

test('a visit follows a redirect within its site, with the cookie that came with it', async (t) => {
  const { result, seen } = await visited(t, ({ headers }, response) => {
    if (headers.cookie === 'lang=en') response.end();
    else response.writeHead(302, { location: 'https://shop.example/en', 'set-cookie': 'lang=en; Path=/' }).end();
  });
  t.is(result.verdict, 'page');
  t.deepEqual(
    seen.map(({ url }) => url),
    ['/', '/en'],
  );
});

// As in Chromium 156. `home.arpa` is a public suffix.
for (const [host, cookie] of [
  ['wiki', 'a=1'],
  ['home.arpa', 'b=1'],
  ['wiki.home.arpa', undefined],
] as const)
  test(`a visit to ${host} keeps a cookie for a public suffix only if that is the host`, async (t) => {
    const fields = { location: '/en', 'set-cookie': ['a=1; Domain=wiki', 'b=1; Domain=home.arpa'] };
    const { seen } = await visited(
      t,
      ({ url }, response) => response.writeHead(url === '/' ? 302 : 200, fields).end(),
      [{ host }],
    );
    t.is(seen[1]!.headers.cookie, cookie);
  });

test("a visit follows no redirect to an address, to another namespace's site, or to a backend outside", async (t) => {
  const others = [
    { host: 'other.example', from: { kind: 'Ingress', namespace: 'other', name: 'web' } },
    { host: 'zz.example', backends: [{ pool: 'outside', weight: 1 }] },
  ];
  const toItsAddress: Answer = (request, response) =>
    redirect(`http://${HOST}:${request.socket.localPort}/`)(request, response);
  for (const answer of [toItsAddress, redirect('http://other.example/'), redirect('http://zz.example/')]) {
    const { result, seen } = await visited(t, answer, [{}, ...others]);
    t.like(result, { verdict: 'answer', status: 302 });
    t.is(seen.length, 1);
  }
});

test('a backend outside the cluster is visited only if an annotation names the path', async (t) => {
  const backends = [{ pool: 'outside', weight: 1 }];
  t.like(await visited(t, status(200), [{ backends }]), { result: { verdict: 'skipped' }, seen: { length: 0 } });
  t.not((await visited(t, status(200), [{ backends, visit: { path: '/' } }])).result.verdict, 'skipped');
});

for (const [title, handling, verdict] of [
  ['a password', { basic: { realm: 'shop', users: {} } }, 'guarded'],
  ['a list that allows this machine', { allow: ['127.0.0.0/8', '10.0.0.0/8'] }, 'guarded'],
  [
    'a login service outside the cluster',
    { external: { url: `http://${HOST}:1/`, method: 'GET', responseHeaders: [] } },
    'skipped',
  ],
] satisfies [string, IngressRoute['handling'], string][])
  test(`a visit does not pass ${title}`, async (t) => {
    t.like(await visited(t, status(200), [{ handling }]), { result: { verdict }, seen: { length: 0 } });
  });

test("a visit enters at a private class's address, and at a Gateway's listener", async (t) => {
  const entrance = { addresses: ['192.0.2.0/24'] };
  t.is((await visited(t, status(200), [{ handling: { entrance } }])).result.verdict, 'page');
  const listener = listenerOf((await proxyLab(t)).http, '', { entrance, publicPort: 8080 });
  const { result, seen } = await visited(t, status(200), [{ listener: listener.id }], { listeners: [listener] });
  t.is(result.verdict, 'page');
  t.is(seen[0]?.headers.host, 'shop.example:8080');
});

test("a visit that the site's rate limit refuses is no failure", async (t) => {
  const limits = { perMinute: 1, burstMultiplier: 1, free: [] };
  const { ask, order } = await visited(t, status(200), [{ handling: { limits } }]);
  await ask({ of: 'visit', order });
  t.like(await ask({ of: 'visit', order }), { verdict: 'skipped', why: 'its rate limit does not allow it now' });
});

test('a visitor who is redirected back and forth counts as failed', async (t) => {
  const { lab, ask } = await visited(
    t,
    (request, response) => redirect(request.url === '/a' ? '/a/' : '/a')(request, response),
    [{ host: '' }],
  );
  await t.throwsAsync(fetch(`http://${HOST}:${lab.http}/a`));
  t.like(await ask({ of: 'answers', namespace: 'default' }), [{ tallies: [{ status: 508, count: 1 }] }]);
});

// Serial, since the proxy skips a Pod that is slow to connect, and all tests here share one event loop.
test.serial('a visit gets to the Pod that its order names', async (t) => {
  const ports = await Promise.all([200, 500, 200].map((code) => pod(t, status(code))));
  const { ask, order } = await visited(t, status(200), [{}], { pools: { web: poolOf(ports) } });
  for (let count = 0; count < 3; count += 1)
    t.like(await ask({ of: 'visit', order: { ...order, endpoint: `${HOST}:${ports[1]}` } }), { status: 500 });
});

test('a page that breaks off counts as a failed visitor, and a WebSocket as a served one while it is open', async (t) => {
  const { lab, ask } = await visited(t, (request, response) => {
    if (request.url === '/socket')
      request.socket.write('HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n');
    else cut(request, response);
  });
  const open = (path: string, more = {}) =>
    get({ host: HOST, port: lab.http, path, headers: { host: 'shop.example', ...more } }).on('error', () => undefined);
  const counted = async () =>
    ((await ask({ of: 'answers', namespace: 'default' })) as RouteAnswers[])[0]?.tallies
      ?.map((one) => one.status)
      .toSorted((a, b) => a - b);
  await new Promise((resolve) => open('/').on('close', resolve));
  const [, socket] = (await once(open('/socket', { connection: 'upgrade', upgrade: 'websocket' }), 'upgrade')) as [
    unknown,
    { destroy(): void },
  ];
  t.deepEqual(await counted(), [200, 502]);
  socket.destroy();
});
