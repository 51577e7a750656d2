/**
 * Tests of Gateway route features in the proxy: header and path changes, redirects, mirrors, timeouts, weights and
 * CORS.
 */
import test, { type ExecutionContext } from 'ava';
import type {
  IngressRoute,
  RouteBackend,
  RouteProxySettings,
  RouteMatchCondition,
} from '#src/network/ingress/route.ts';
import {
  echo,
  get,
  listenerOf,
  pod,
  poolOf,
  proxyLab,
  routeOf,
  say,
  seen,
  type ProxyLab,
} from '#test/support/ingress-proxy.ts';

const LISTENER = 'default/gateway/all';

interface Lab extends ProxyLab {
  /** Installs one route to a Pod that echoes the request. */
  serve: (route: Partial<IngressRoute>, path?: string) => Promise<void>;
}

async function lab(t: ExecutionContext): Promise<Lab> {
  const proxy = await proxyLab(t);
  const pools = { pods: poolOf([await pod(t, echo)]) };
  return {
    ...proxy,
    serve: (route, path = '/') =>
      proxy.use({
        pools,
        listeners: [listenerOf(proxy.http, '', { publicPort: 8080 })],
        routes: [routeOf(path, 'pods', { listener: LISTENER, ...route })],
      }),
  };
}

const method = (value: string): RouteMatchCondition => ({ of: 'method', name: '', type: 'exact', value });
const query = (name: string, value: string): RouteMatchCondition => ({ of: 'query', name, type: 'exact', value });
const CONDITIONS: [conditions: RouteMatchCondition[], path: string, want: string][] = [
  [[method('GET')], '/', '200'],
  [[method('POST')], '/', '404'],
  [[query('a', 'b c')], '/?x=y&a=b%20c&a=d', '200'],
  [[query('a', 'd')], '/?a=b&a=d', '404'],
  [[query('a', '')], '/?a', '200'],
  [[query('a', 'b')], '/', '404'],
  [[{ of: 'query', name: 'a', type: 'regex', value: 'b+$' }], '/?a=bbb', '200'],
  [[method('GET'), query('a', 'b')], '/?a=c', '404'],
];
for (const [conditions, path, want] of CONDITIONS)
  test(`with the route conditions ${conditions.map(({ of, name, value }) => `${of} ${name}=${value}`).join(', ')}, a request for ${path} gets status ${want}`, async (t) => {
    const { http, serve } = await lab(t);
    await serve({ conditions });
    t.is((await say(http, get(path))).slice(9, 12), want);
  });

test("request headers are set, added and removed by the route's filter and then by the backend's", async (t) => {
  const { http, serve } = await lab(t);
  const backends: RouteBackend[] = [
    { pool: 'pods', weight: 1, requestHeaders: { set: [{ name: 'X-Set', value: 'backend' }], remove: ['x-late'] } },
  ];
  const requestHeaders = {
    set: [
      { name: 'x-SET', value: 'route' },
      { name: 'Host', value: 'inside.example' },
      { name: 'X-Broken', value: 'a\r\nX-Smuggled: Ċ' },
      { name: 'Content-Length', value: '7' },
    ],
    add: [
      { name: 'X-Add', value: 'new' },
      { name: 'X-Late', value: 'gone' },
    ],
    remove: ['X-REMOVE'],
  };
  await serve({ backends, handling: { requestHeaders } });
  const { headers, body } = seen(await say(http, get('/', 'X-Set: client', 'X-Add: old', 'X-Remove: 1')));
  t.like(headers, { host: 'inside.example', 'x-set': 'backend', 'x-add': 'old,new' });
  t.is(body, '');
  for (const name of ['x-remove', 'x-late', 'x-smuggled', 'content-length']) t.is(headers[name], undefined, name);
});

test('response headers are changed by the filters of both the backend and the route', async (t) => {
  const { http, serve } = await lab(t);
  const backends: RouteBackend[] = [
    { pool: 'pods', weight: 1, responseHeaders: { add: [{ name: 'X-A', value: '1' }] } },
  ];
  const responseHeaders = { add: [{ name: 'x-a', value: '2' }], remove: ['Content-Type'] };
  await serve({ backends, handling: { responseHeaders } });
  const answer = await say(http, get('/'));
  t.regex(answer, /\r\nX-A: 1,2\r\n/);
  t.notRegex(answer, /content-type/i);
});

/** The cases from the Gateway API documentation of ReplacePrefixMatch, plus other unusual paths. */
const PATHS: [from: string, value: string, path: string, want: string][] = [
  ['/foo', '/xyz', '/foo/bar', '/xyz/bar'],
  ['/foo', '/xyz/', '/foo/bar', '/xyz/bar'],
  ['/foo/', '/xyz', '/foo/bar', '/xyz/bar'],
  ['/foo', '/xyz', '/foo', '/xyz'],
  ['/foo', '/xyz', '/foo/', '/xyz/'],
  ['/foo', '', '/foo/bar', '/bar'],
  ['/foo', '', '/foo/', '/'],
  ['/foo', '', '/foo', '/'],
  ['/foo', '/', '/foo/', '/'],
  ['/foo', '/', '/foo', '/'],
  ['/foo', '/xyz', '/foo/a%20b?c=%2F', '/xyz/a%20b?c=%2F'],
  ['/foo', '/x y\r\nz', '/f%6fo/a%20b', '/x%20y%0D%0Az/a%20b'],
];
for (const [from, value, path, want] of PATHS)
  test(`ReplacePrefixMatch of ${from} with ${JSON.stringify(value)} rewrites ${path} to ${want}`, async (t) => {
    const { http, serve } = await lab(t);
    await serve({ handling: { pathChange: { type: 'prefix', from, value } } }, '/foo');
    t.is(seen(await say(http, get(path))).url, want);
  });

const REDIRECTS: [to: Omit<NonNullable<RouteProxySettings['redirectTo']>, 'status'>, want: string][] = [
  [{ host: 'y.example' }, 'http://y.example:8080/foo/a?b'],
  [{ scheme: 'https' }, 'https://x.example/foo/a?b'],
  [{ scheme: 'https', port: 8443 }, 'https://x.example:8443/foo/a?b'],
  [{ port: 80 }, 'http://x.example/foo/a?b'],
  [{ path: { type: 'full', value: '/new' } }, 'http://x.example:8080/new?b'],
  [{ path: { type: 'prefix', from: '/foo', value: '/' }, port: 81 }, 'http://x.example:81/a?b'],
];
for (const [redirectTo, want] of REDIRECTS)
  test(`a redirect to ${JSON.stringify(redirectTo)} leads to ${want}`, async (t) => {
    const { http, serve } = await lab(t);
    await serve({ handling: { redirectTo: { ...redirectTo, status: 303 } } });
    const answer = await say(http, get('/foo/a?b'));
    t.regex(answer, /^HTTP\/1\.1 303 /);
    t.is(/\r\nLocation: (.*)\r\n/.exec(answer)?.[1], want);
  });

test('a route with a fixed response is served without any Pod', async (t) => {
  const { http, serve } = await lab(t);
  await serve({ backends: [], handling: { answer: { status: 200, text: 'token.thumbprint' }, httpsOnly: true } });
  t.regex(await say(http, get('/')), /^HTTP\/1\.1 200 [^]*\r\n\r\ntoken\.thumbprint\n?$/);
});

test('each request mirror gets its share of requests, and the proxy does not wait for mirrors', async (t) => {
  const { http, use } = await lab(t);
  const copied = Promise.withResolvers<{ url: string | undefined; header: unknown; body: string }>();
  let never = 0;
  const silent = await pod(t, (request) => {
    let body = '';
    request.on('data', (part: Buffer) => (body += part.toString()));
    request.on('end', () => copied.resolve({ url: request.url, header: request.headers['x-a'], body }));
  });
  const mirrors = [
    { pool: 'mirror', percent: 100 },
    { pool: 'none', percent: 0 },
    { pool: 'gone', percent: 100 },
  ];
  await use({
    pools: {
      pods: poolOf([await pod(t, echo)]),
      mirror: poolOf([silent]),
      none: poolOf([await pod(t, () => (never += 1))]),
    },
    routes: [routeOf('/', 'pods', { handling: { mirrors, requestHeaders: { set: [{ name: 'X-A', value: 'b' }] } } })],
  });
  const text = 'POST /a HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 2\r\n\r\nhi';
  t.is(seen(await say(http, text)).body, 'hi');
  t.deepEqual(await copied.promise, { url: '/a', header: 'b', body: 'hi' });
  t.is(never, 0);
});

for (const name of ['requestTimeoutMs', 'tryTimeoutMs'] as const)
  test(`the proxy responds with 504 when a Pod takes longer than ${name}`, async (t) => {
    const { http, use } = await lab(t);
    const pools = { slow: poolOf([await pod(t, () => undefined)]) };
    await use({ pools, routes: [routeOf('/', 'slow', { handling: { [name]: 50 } })] });
    t.regex(await say(http, get('/')), /^HTTP\/1\.1 504 /);
  });

test('the request timeout also aborts a response that has already begun', async (t) => {
  const { http, use } = await lab(t);
  const pools = { slow: poolOf([await pod(t, (_, response) => response.write('begun'))]) };
  await use({ pools, routes: [routeOf('/', 'slow', { handling: { requestTimeoutMs: 500 } })] });
  // On a busy machine the response may not have begun before the timeout.
  t.regex(await say(http, get('/')), /^HTTP\/1\.1 (?:200 [^]*begun\r\n$|504 )/);
});

const NOWHERE: [title: string, backends: RouteBackend[], isGateway: boolean, want: string][] = [
  ['no backends', [], true, '500'],
  ['no backends in an Ingress', [], false, '503'],
  ['an unresolved backend reference', [{ pool: '', weight: 1 }], true, '500'],
  ['a weight of 0', [{ pool: 'pods', weight: 0 }], true, '500'],
  ['a Service without Pods', [{ pool: 'empty', weight: 1 }], true, '503'],
];
for (const [title, backends, isGateway, want] of NOWHERE)
  test(`a route with ${title} responds with status ${want}`, async (t) => {
    const { http, use } = await lab(t);
    await use({
      pools: { pods: poolOf([await pod(t, echo)]), empty: poolOf([]) },
      listeners: [listenerOf(http)],
      routes: [routeOf('/', 'pods', { backends, ...(isGateway ? { listener: LISTENER } : {}) })],
    });
    t.is((await say(http, get('/'))).slice(9, 12), want);
  });

test('an invalid backend keeps its weighted share of requests, which get status 500', async (t) => {
  const { http, serve } = await lab(t);
  await serve({
    backends: [
      { pool: 'pods', weight: 1 },
      { pool: '', weight: 1 },
    ],
  });
  const statuses = new Set<string>();
  while (statuses.size < 2) statuses.add((await say(http, get('/'))).slice(9, 12));
  t.deepEqual([...statuses].toSorted(), ['200', '500']);
});

const cors = {
  origins: ['https://*.y.example'],
  methods: 'GET, PUT',
  headers: '*',
  hasCredentials: true,
  maxAgeSeconds: 5,
};
const preflight = (origin: string): string =>
  get('/', `Origin: ${origin}`, 'Access-Control-Request-Method: PUT', 'Access-Control-Request-Headers: x-a').replace(
    'GET',
    'OPTIONS',
  );
const CORS: [title: string, text: string, want: RegExp][] = [
  [
    'a preflight',
    preflight('https://a.b.y.example'),
    /^HTTP\/1\.1 204 (?=[^]*Allow-Origin: https:\/\/a\.b\.y\.example\r)(?=[^]*Allow-Methods: GET, PUT\r)(?=[^]*Allow-Headers: x-a\r)(?=[^]*Allow-Credentials: true\r)/,
  ],
  [
    'a preflight from an origin that is not allowed',
    preflight('https://y.example'),
    /^HTTP\/1\.1 204 (?![^]*Access-Control)/,
  ],
  [
    'an OPTIONS request that is not a preflight',
    get('/').replace('GET', 'OPTIONS'),
    /^HTTP\/1\.1 200 [^]*"method":"OPTIONS"/,
  ],
  [
    'a request',
    get('/', 'Origin: https://a.y.example'),
    /^HTTP\/1\.1 200 (?![^]*Allow-Methods)[^]*Allow-Origin: https/,
  ],
];
for (const [title, text, want] of CORS)
  test(`CORS of a Gateway: ${title}`, async (t) => {
    const { http, serve } = await lab(t);
    await serve({ handling: { cors } });
    t.regex(await say(http, text), want);
  });

test('when the proxy gets two routing tables concurrently, the later one wins', async (t) => {
  const { http, use } = await lab(t);
  const answer = (text: string): Partial<IngressRoute> => ({ handling: { answer: { status: 200, text } } });
  await Promise.all([
    use({ routes: [routeOf('/', '', { ...answer('first'), path: { type: 'regex', value: '/.*' } })] }),
    use({ routes: [routeOf('/', '', answer('second'))] }),
  ]);
  t.regex(await say(http, get('/')), /second/);
});

test('requests with identical headers on one connection each get the header changes of their own route', async (t) => {
  const { http, use } = await lab(t);
  const handlings: [path: string, handling: RouteProxySettings][] = [
    ['/plain', {}],
    ['/host', { upstreamHost: 'inside' }],
    ['/login', { basic: { realm: 'R', users: { a: '{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=' } } }],
    ['/set', { requestHeaders: { set: [{ name: 'X-A', value: 'changed' }] } }],
  ];
  const pools = { pods: poolOf([await pod(t, echo)]) };
  await use({ pools, routes: handlings.map(([path, handling]) => routeOf(path, 'pods', { handling })) });
  // The user `a` with the password `password`.
  const login = 'Basic YTpwYXNzd29yZA==';
  const paths = ['/plain', '/host', '/plain', '/login', '/set', '/plain', '/host'];
  const fields = `Host: x.example\r\nAuthorization: ${login}\r\nX-A: b\r\n`;
  const requests = paths.map((path) => `GET ${path} HTTP/1.1\r\n${fields}\r\n`).join('');
  const answer = await say(http, requests + get('/end'));
  const got = answer
    .split('HTTP/1.1 200 OK')
    .slice(1)
    .map((one) => seen(one.split('HTTP/1.1 404')[0] ?? ''));
  const plain = ['x.example', login, 'b'];
  t.deepEqual(
    got.map(({ url, headers }) => [url, headers['host'], headers['authorization'], headers['x-a']]),
    [
      ['/plain', ...plain],
      ['/host', 'inside', login, 'b'],
      ['/plain', ...plain],
      ['/login', 'x.example', undefined, 'b'],
      ['/set', 'x.example', login, 'changed'],
      ['/plain', ...plain],
      ['/host', 'inside', login, 'b'],
    ],
  );
  t.is(new Set(got.map(({ headers }) => headers['x-request-id'])).size, paths.length);
});
