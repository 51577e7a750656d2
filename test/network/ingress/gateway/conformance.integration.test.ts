/**
 * Tests of what the Gateway API conformance tests check in the profiles GATEWAY-HTTP and GATEWAY-GRPC, for the core
 * features and those that the GatewayClass claims. Requests go through the real proxy to small servers that stand in
 * for Pods. Titles name the conformance tests.
 */
import { once } from 'node:events';
import { request as askPlainly, type IncomingHttpHeaders, type IncomingMessage, type ServerResponse } from 'node:http';
import { connect as connectHttp2, createServer as createHttp2, createSecureServer } from 'node:http2';
import { request as askSecurely } from 'node:https';
import { connect, type AddressInfo } from 'node:net';
import { connect as connectSecurely, createServer as createSecure } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import type { HttpMatch, RouteFilter, RouteRule } from '#src/network/ingress/gateway/objects.ts';
import { buildGatewayRoutingTable } from '#src/network/ingress/gateway/table.ts';
import { freePort } from '#test/support/free-port.ts';
import {
  factsOf,
  gateway,
  grant,
  grpcRoute,
  httpRoute,
  service,
  tlsPolicy,
  tlsRoute,
  type Objects,
} from '#test/support/gateways.ts';
import { HOST, pod, proxyLab, signed, type Signed } from '#test/support/ingress-proxy.ts';

const GROUP = 'gateway.networking.k8s.io';

interface Answer {
  status: number;
  headers: IncomingHttpHeaders;
  /** The name of the Pod that responded, or '' if the proxy responded itself. */
  pod: string;
  url: string;
  /** The request headers that the Pod received. */
  sent: IncomingHttpHeaders;
}

interface Asking {
  host?: string;
  method?: string;
  headers?: Record<string, string | string[]>;
  /** The Gateway port to send the request to. */
  port?: number;
  gateway?: string;
  authority?: string;
}

interface Lab {
  ask: (path: string, asking?: Asking) => Promise<Answer>;
  /** Sends a request and returns the name of the Pod that responded, or else the status code. */
  who: (path: string, asking?: Asking) => Promise<string>;
  use: (objects: Objects) => Promise<void>;
  portOf: (gateway: string, port: number) => number;
  /** The number of requests that each Pod received. */
  counts: Record<string, number>;
}

/** Starts a proxy with the Pods `v1`, `v2` and `v3` behind Services of the same names. */
async function lab(t: ExecutionContext, objects: Objects): Promise<Lab> {
  const proxy = await proxyLab(t);
  const counts: Record<string, number> = {};
  const pods = await Promise.all(
    ['v1', 'v2', 'v3'].map(async (name) => {
      const answer = (request: IncomingMessage, response: ServerResponse): void => {
        counts[name] = (counts[name] ?? 0) + 1;
        const delayMs = Number(new URL(request.url ?? '/', 'http://x').searchParams.get('delay') ?? 0);
        response.setHeader('x-from-pod', 'yes');
        const body = JSON.stringify({ pod: name, url: request.url, sent: request.headers });
        if (delayMs === 0) response.end(body);
        else setTimeout(() => response.end(body), delayMs).unref();
      };
      return service(name, { pods: [await pod(t, answer)] });
    }),
  );
  const ports = new Map<string, number>();
  const used = new Set(
    (objects.gateways ?? [gateway('gate')]).flatMap(({ metadata, spec }) =>
      spec.listeners.map(({ port }) => `${metadata.name} ${port}`),
    ),
  );
  for (const place of used) ports.set(place, await freePort());
  const portOf = (name: string, port: number): number => ports.get(`${name} ${port}`) ?? 0;
  const use = async (next: Objects): Promise<void> => {
    const facts = factsOf({ ...next, services: [...(next.services ?? []), ...pods] });
    facts.placeOf = ({ metadata }) => ({
      isShared: false,
      proxyPort: (port) => portOf(metadata.name ?? '', port),
      problemOf: () => undefined,
    });
    await proxy.use(buildGatewayRoutingTable(facts).part);
  };
  await use(objects);
  const ask: Lab['ask'] = async (
    path,
    { host = 'x.example', method = 'GET', headers = {}, port = 80, ...more } = {},
  ) => {
    const to = { host: HOST, port: portOf(more.gateway ?? 'gate', port), path, method, agent: false };
    const request =
      more.authority === undefined
        ? askPlainly({ ...to, headers: { host, ...headers } })
        : askSecurely({ ...to, headers: { host, ...headers }, servername: host, ca: more.authority });
    request.end();
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    let body = '';
    for await (const part of response) body += String(part);
    const seen = response.headers['x-from-pod'] === undefined ? {} : (JSON.parse(body || '{}') as Partial<Answer>);
    return { pod: '', url: '', sent: {}, ...seen, status: response.statusCode ?? 0, headers: response.headers };
  };
  const who: Lab['who'] = async (path, asking) => {
    const { pod: name, status } = await ask(path, asking);
    return name === '' ? String(status) : name;
  };
  return { ask, who, use, portOf, counts };
}

const ref = (name: string, more: object = {}) => ({ name, port: 80, ...more });
const rule = (
  name: string,
  matches: HttpMatch[] = [],
  more: Partial<RouteRule<HttpMatch>> = {},
): RouteRule<HttpMatch> => ({
  ...(matches.length === 0 ? {} : { matches }),
  backendRefs: [ref(name)],
  ...more,
});
const path = (value: string, type: 'PathPrefix' | 'Exact' | 'RegularExpression' = 'PathPrefix'): HttpMatch => ({
  path: { type, value },
});
const header = (name: string, value: string): HttpMatch => ({ headers: [{ name, value }] });
const route = (...rules: RouteRule<HttpMatch>[]) => httpRoute('route', { rules });

/** Matching cases. Each has the objects, then requests with the Pod or status code expected to answer them. */
const MATCHING: [title: string, objects: Objects, wanted: [path: string, want: string, asking?: Asking][]][] = [
  [
    'HTTPRouteSimpleSameNamespace',
    { routes: [route(rule('v1'))] },
    [
      ['/', 'v1'],
      ['/any/where', 'v1'],
    ],
  ],
  [
    'HTTPRouteMatching, HTTPRouteMatchingAcrossRoutes',
    {
      routes: [
        route(rule('v1', [path('/'), header('version', 'one')])),
        route(rule('v2', [path('/v2'), header('version', 'two')])),
      ],
    },
    [
      ...([
        ['/', 'v1'],
        ['/example', 'v1'],
        ['/v2', 'v2'],
        ['/v2/', 'v2'],
        ['/v2/example', 'v2'],
        ['/v2example', 'v1'],
      ] as [string, string][]),
      ['/', 'v2', { headers: { Version: 'two' } }],
      ['/', 'v1', { headers: { Version: 'one' } }],
      ['/v2', 'v2', { headers: { Version: 'one' } }],
    ],
  ],
  [
    'HTTPRouteExactPathMatching',
    { routes: [route(rule('v1', [path('/one', 'Exact')]), rule('v2', [path('/two', 'Exact')]))] },
    [
      ['/one', 'v1'],
      ['/two', 'v2'],
      ['/', '404'],
      ['/one/example', '404'],
      ['/two/', '404'],
      ['/Two', '404'],
    ],
  ],
  [
    'HTTPRoutePathMatchOrder',
    {
      routes: [
        route(
          rule('v3', [path('/match')]),
          rule('v2', [path('/match/prefix')]),
          rule('v1', [path('/match/exact', 'Exact')]),
        ),
      ],
    },
    [
      ['/match/exact', 'v1'],
      ['/match/exact/one', 'v3'],
      ['/match/prefix/one', 'v2'],
      ['/match/any', 'v3'],
    ],
  ],
  [
    'HTTPRouteHeaderMatching',
    {
      routes: [
        route(
          rule('v1', [header('version', 'one')]),
          rule('v2', [header('version', 'two'), header('color', 'blue')]),
          rule('v3', [
            {
              headers: [
                { name: 'version', value: 'two' },
                { name: 'color', value: 'orange' },
              ],
            },
          ]),
        ),
      ],
    },
    [
      ['/', 'v1', { headers: { Version: 'one' } }],
      ['/', 'v2', { headers: { Version: 'two' } }],
      ['/', 'v3', { headers: { Version: 'two', Color: 'orange' } }],
      ['/', 'v2', { headers: { Color: 'blue' } }],
      ['/', '404', { headers: { Color: 'orange' } }],
      ['/', '404', { headers: { Version: 'ONE' } }],
    ],
  ],
  [
    'HTTPRouteQueryParamMatching',
    {
      routes: [
        route(
          rule('v1', [{ queryParams: [{ name: 'animal', value: 'whale' }] }]),
          rule('v2', [{ queryParams: [{ name: 'animal', value: 'dolphin' }] }]),
          rule('v3', [
            {
              queryParams: [
                { name: 'animal', value: 'dolphin' },
                { name: 'color', value: 'blue' },
              ],
            },
          ]),
        ),
      ],
    },
    [
      ['/?animal=whale', 'v1'],
      ['/?animal=dolphin&color=red', 'v2'],
      ['/?color=blue&animal=dolphin', 'v3'],
      ['/?ANIMAL=whale', '404'],
      ['/', '404'],
      ['/?animal=whale&animal=dolphin', 'v1'],
    ],
  ],
  [
    'HTTPRouteMethodMatching',
    {
      routes: [
        route(
          rule('v1', [{ method: 'POST' }]),
          rule('v2', [{ method: 'GET' }]),
          rule('v3', [{ ...path('/path'), method: 'PUT' }, header('version', 'one')]),
        ),
      ],
    },
    [
      ['/', 'v1', { method: 'POST' }],
      ['/', 'v2'],
      ['/path', 'v3', { method: 'PUT' }],
      ['/', '404', { method: 'DELETE' }],
      ['/', 'v2', { headers: { version: 'one' } }],
    ],
  ],
  [
    'HTTPRouteHostnameIntersection',
    {
      gateways: [gateway('gate', { hostname: 'very.specific.example' }, { hostname: '*.wildcard.example' })],
      routes: [
        httpRoute('route', {
          hostnames: ['non.matching.example', '*.specific.example', 'a.wildcard.example'],
          rules: [rule('v1')],
        }),
      ],
    },
    [
      ['/', 'v1', { host: 'very.specific.example' }],
      ['/', 'v1', { host: 'a.wildcard.example:1234' }],
      ['/', '404', { host: 'other.specific.example' }],
      ['/', '404', { host: 'b.wildcard.example' }],
      ['/', '404', { host: 'non.matching.example' }],
    ],
  ],
  [
    'HTTPRouteListenerHostnameMatching, GatewayHTTPListenerIsolation',
    {
      gateways: [gateway('gate', { hostname: 'bar.com' }, { hostname: 'foo.bar.com' }, { hostname: '*.bar.com' }, {})],
      routes: ['bar', 'foo', 'wild', 'all'].map((name, i) =>
        httpRoute(name, {
          parentRefs: [{ name: 'gate', sectionName: `l${i}` }],
          rules: [rule(['v1', 'v2', 'v3', 'v1'][i] ?? '', [path(`/${name}`)])],
        }),
      ),
    },
    [
      ['/bar', 'v1', { host: 'bar.com' }],
      ['/foo', 'v2', { host: 'foo.bar.com' }],
      ['/wild', 'v3', { host: 'baz.bar.com' }],
      ['/wild', 'v3', { host: 'too.many.bar.com' }],
      ['/all', 'v1', { host: 'no.matching.host' }],
      ['/wild', '404', { host: 'foo.bar.com' }],
      ['/all', '404', { host: 'bar.com' }],
    ],
  ],
  [
    'HTTPRouteMultipleGateways',
    {
      gateways: [gateway('one'), gateway('two')],
      routes: [
        httpRoute('shared', { parentRefs: [{ name: 'one' }, { name: 'two' }], rules: [rule('v3', [path('/shared')])] }),
        httpRoute('one', { parentRefs: [{ name: 'one' }], rules: [rule('v1')] }),
        httpRoute('two', { parentRefs: [{ name: 'two' }], rules: [rule('v2')] }),
      ],
    },
    [
      ['/', 'v1', { gateway: 'one' }],
      ['/', 'v2', { gateway: 'two' }],
      ['/shared', 'v3', { gateway: 'one' }],
      ['/shared', 'v3', { gateway: 'two' }],
    ],
  ],
  [
    'HTTPRouteListenerPortMatching, GatewayPort8080',
    {
      gateways: [gateway('gate', {}, { port: 8080 })],
      routes: [
        httpRoute('a', { parentRefs: [{ name: 'gate', port: 80 }], rules: [rule('v1')] }),
        httpRoute('b', { parentRefs: [{ name: 'gate', port: 8080 }], rules: [rule('v2')] }),
      ],
    },
    [
      ['/', 'v1'],
      ['/', 'v2', { port: 8080 }],
    ],
  ],
  [
    'HTTPRouteNoBackendRefs, HTTPRouteInvalidBackendRefUnknownKind, HTTPRouteInvalidNonExistentBackendRef',
    {
      routes: [
        route(
          rule('', [path('/none')], { backendRefs: [] }),
          rule('', [path('/kind')], { backendRefs: [ref('v1', { kind: 'Unknown' })] }),
          rule('nobody', [path('/missing')]),
          rule('empty', [path('/empty')]),
          rule('v1', [path('/good')]),
        ),
      ],
      services: [service('empty', { pods: [] })],
    },
    [
      ['/none', '500'],
      ['/kind', '500'],
      ['/missing', '500'],
      ['/empty', '503'],
      ['/good', 'v1'],
      ['/', '404'],
    ],
  ],
  [
    'HTTPRouteNamedRule, and regular expressions, which take whole paths as they are written',
    {
      routes: [
        route(rule('v1', [path('/named')], { name: 'named' }), rule('v2', [path('/v[0-9]+/b?', 'RegularExpression')])),
      ],
    },
    [
      ['/named', 'v1'],
      ['/v12/b', 'v2'],
      ['/V12/b', '404'],
      ['/v12/bb', '404'],
    ],
  ],
];
for (const [title, objects, wanted] of MATCHING)
  test(title, async (t) => {
    const { who } = await lab(t, objects);
    for (const [at, want, asking] of wanted) t.is(await who(at, asking), want, `${at} ${JSON.stringify(asking)}`);
  });

test('HTTPRouteCrossNamespace, HTTPRouteReferenceGrant, HTTPRouteInvalidReferenceGrant, HTTPRoutePartiallyInvalidViaInvalidReferenceGrant: a backend in another namespace needs a ReferenceGrant', async (t) => {
  const gate = gateway('gate', {
    allowedRoutes: { namespaces: { from: 'Selector', selector: { matchLabels: { team: 'a' } } } },
  });
  const other = httpRoute('route', {
    namespace: 'other',
    parentRefs: [{ name: 'gate', namespace: 'web' }],
    rules: [
      rule('', [path('/far')], { backendRefs: [ref('v1', { namespace: 'web' })] }),
      rule('near', [path('/near')]),
    ],
  });
  const near = service('near', { namespace: 'other', pods: [] });
  const from = { group: GROUP, kind: 'HTTPRoute', namespace: 'other' };
  const objects = { gateways: [gate], routes: [other], services: [near], namespaceLabels: { other: { team: 'a' } } };
  const { who, use } = await lab(t, {
    ...objects,
    grants: [grant('web', from, { group: '', kind: 'Service', name: 'v1' })],
  });
  t.is(await who('/far'), 'v1');
  await use({ ...objects, grants: [grant('web', from, { group: '', kind: 'Service', name: 'v2' })] });
  t.is(await who('/far'), '500');
  await use(objects);
  t.is(await who('/far'), '500');
  t.is(await who('/near'), '503');
  await use({ ...objects, namespaceLabels: {} });
  t.is(await who('/near'), '404');
});

test('HTTPRouteWeight: requests are split by weight, and the share of a missing backend gets status 500', async (t) => {
  const weighed = (...weights: [string, number][]) =>
    route(rule('', [], { backendRefs: weights.map(([name, weight]) => ref(name, { weight })) }));
  const { who, use, counts } = await lab(t, { routes: [weighed(['v1', 70], ['v2', 30], ['v3', 0])] });
  for (let i = 0; i < 200; i += 1) await who('/');
  t.true(Math.abs((counts['v1'] ?? 0) - 140) < 38, String(counts['v1']));
  t.is(counts['v3'], undefined);
  await use({ routes: [weighed(['v1', 1], ['nobody', 1])] });
  const answers = new Set<string>();
  for (let i = 0; i < 25; i += 1) answers.add(await who('/'));
  t.deepEqual([...answers].toSorted(), ['500', 'v1']);
});

const filtered = (...filters: RouteFilter[]) => route(rule('v1', [], { filters }));

test('HTTPRouteRequestHeaderModifier, HTTPRouteResponseHeaderModifier: filters set, add and remove headers', async (t) => {
  const change = {
    set: [{ name: 'X-Set', value: 'new' }],
    add: [{ name: 'X-Add', value: 'more' }],
    remove: ['X-Remove'],
  };
  const objects = {
    routes: [
      filtered(
        { type: 'RequestHeaderModifier', requestHeaderModifier: change },
        { type: 'ResponseHeaderModifier', responseHeaderModifier: { ...change, remove: ['X-From-Nobody'] } },
      ),
    ],
  };
  const { ask } = await lab(t, objects);
  const { sent, headers } = await ask('/', { headers: { 'x-set': 'old', 'x-add': 'some', 'x-remove': 'gone' } });
  t.like(sent, { 'x-set': 'new', 'x-add': 'some,more' });
  t.is(sent['x-remove'], undefined);
  t.like(headers, { 'x-set': 'new', 'x-add': 'more' });
});

test('HTTPRouteBackendRequestHeaderModifier, HTTPRouteRequestHeaderModifierBackendWeights: each backend applies its own header filter', async (t) => {
  const backendRefs = ['v1', 'v2'].map((name) =>
    ref(name, {
      filters: [{ type: 'RequestHeaderModifier', requestHeaderModifier: { set: [{ name: 'backend', value: name }] } }],
    }),
  );
  const { ask } = await lab(t, { routes: [route(rule('', [], { backendRefs }))] });
  for (let i = 0; i < 30; i += 1) {
    const { pod: name, sent } = await ask('/');
    t.is(sent['backend'], name);
  }
});

const redirect = (requestRedirect: RouteFilter['requestRedirect'] & object): RouteFilter => ({
  type: 'RequestRedirect',
  requestRedirect,
});
const REDIRECTS: [
  title: string,
  redirect: RouteFilter['requestRedirect'] & object,
  status: number,
  location: string,
  asking?: Asking,
][] = [
  ['HTTPRouteRedirectHostAndStatus', { hostname: 'example.org', statusCode: 301 }, 301, 'http://example.org/a/b?c'],
  [
    'HTTPRouteRedirectPath, prefix',
    { path: { type: 'ReplacePrefixMatch', replacePrefixMatch: '/new' } },
    302,
    'http://x.example/new/b?c',
  ],
  [
    'HTTPRouteRedirectPath, all of it',
    { path: { type: 'ReplaceFullPath', replaceFullPath: '/full' }, hostname: 'y' },
    302,
    'http://y/full?c',
  ],
  ['HTTPRouteRedirectPort', { port: 8083 }, 302, 'http://x.example:8083/a/b?c'],
  ['HTTPRouteRedirectScheme', { scheme: 'https', statusCode: 301 }, 301, 'https://x.example/a/b?c'],
  ['HTTPRouteRedirectPortAndScheme, port 8080 stays', {}, 302, 'http://x.example:8080/a/b?c', { port: 8080 }],
  [
    'HTTPRouteRedirectPortAndScheme, usual port of the scheme',
    { scheme: 'https' },
    302,
    'https://x.example/a/b?c',
    { port: 8080 },
  ],
  ['HTTPRouteRedirectPortAndScheme, port 80 is left out', { port: 80 }, 302, 'http://x.example/a/b?c', { port: 8080 }],
  ['HTTPRoute303Redirect', { statusCode: 303 }, 303, 'http://x.example/a/b?c'],
  ['HTTPRoute307Redirect', { statusCode: 307 }, 307, 'http://x.example/a/b?c'],
  ['HTTPRoute308Redirect', { statusCode: 308 }, 308, 'http://x.example/a/b?c'],
];
test('a RequestRedirect filter responds with the expected status and Location header', async (t) => {
  const gateways = [gateway('gate', {}, { port: 8080 })];
  const { ask, use } = await lab(t, { gateways });
  for (const [title, to, status, location, asking] of REDIRECTS) {
    await use({ gateways, routes: [route({ matches: [path('/a')], filters: [redirect(to)] })] });
    const { status: found, headers } = await ask('/a/b?c', asking);
    t.deepEqual([found, headers.location], [status, location], title);
  }
});

test('HTTPRouteRewriteHost, HTTPRouteRewritePath: the Pod receives the rewritten host and path', async (t) => {
  const rewrite = (urlRewrite: RouteFilter['urlRewrite'] & object): RouteFilter[] => [
    { type: 'URLRewrite', urlRewrite },
  ];
  const prefix = (replacePrefixMatch: string) => rewrite({ path: { type: 'ReplacePrefixMatch', replacePrefixMatch } });
  const objects = {
    routes: [
      route(
        rule('v1', [path('/prefix/one')], { filters: prefix('/one') }),
        rule('v1', [path('/strip')], { filters: prefix('/') }),
        rule('v1', [path('/full')], {
          filters: rewrite({ path: { type: 'ReplaceFullPath', replaceFullPath: '/one' }, hostname: 'one.example' }),
        }),
      ),
    ],
  };
  const { ask } = await lab(t, objects);
  const urls = ['/prefix/one/two?q', '/prefix/one/', '/strip/a', '/strip', '/full/any?q'];
  t.deepEqual(await Promise.all(urls.map(async (url) => (await ask(url)).url)), [
    '/one/two?q',
    '/one/',
    '/a',
    '/',
    '/one?q',
  ]);
  t.is((await ask('/full')).sent.host, 'one.example');
});

test('HTTPRouteRequestMirror, HTTPRouteRequestMultipleMirrors, HTTPRouteRequestPercentageMirror: each mirror gets its share of requests', async (t) => {
  const mirror = (name: string, more: object = {}): RouteFilter => ({
    type: 'RequestMirror',
    requestMirror: { backendRef: ref(name), ...more },
  });
  const { who, counts } = await lab(t, {
    routes: [filtered(mirror('v2'), mirror('v3', { percent: 30 }), mirror('nobody'))],
  });
  for (let i = 0; i < 120; i += 1) t.is(await who('/'), 'v1');
  while ((counts['v2'] ?? 0) < 120) await who('/other');
  t.true(Math.abs((counts['v3'] ?? 0) - 36) < 30, String(counts['v3']));
});

test('HTTPRouteTimeoutRequest, HTTPRouteTimeoutBackendRequest: a slow Pod gives status 504 unless the timeout is 0s', async (t) => {
  const objects = {
    routes: [
      route(
        rule('v1', [path('/long')], { timeouts: { request: '60s' } }),
        rule('v1', [path('/request')], { timeouts: { request: '2s' } }),
        rule('v1', [path('/try')], { timeouts: { request: '0s', backendRequest: '2s' } }),
        rule('v1', [path('/off')], { timeouts: { request: '0s' } }),
      ),
    ],
  };
  const { who } = await lab(t, objects);
  const all = ['/request?delay=60000', '/try?delay=60000', '/off?delay=2500'];
  t.is(await who('/long'), 'v1');
  t.deepEqual(await Promise.all(all.map((one) => who(one))), ['504', '504', 'v1']);
});

test('HTTPRouteCORS: allowed origins get the configured CORS headers, and other origins are not allowed', async (t) => {
  const cors = (more: RouteFilter['cors'] & object): RouteFilter => ({ type: 'CORS', cors: more });
  const objects = {
    routes: [
      route(
        rule('v1', [path('/some')], {
          filters: [
            cors({
              allowOrigins: ['https://*.shop.example'],
              allowMethods: ['GET', 'PUT'],
              allowHeaders: ['x-one', 'x-two'],
              exposeHeaders: ['x-three'],
              maxAge: 60,
            }),
          ],
        }),
        rule('v1', [path('/any')], {
          filters: [cors({ allowOrigins: ['*'], allowMethods: ['*'], allowHeaders: ['*'], allowCredentials: true })],
        }),
      ),
    ],
  };
  const { ask } = await lab(t, objects);
  const preflight = { 'access-control-request-method': 'PUT', 'access-control-request-headers': 'x-one' };
  const origin = 'https://a.b.shop.example';
  const first = await ask('/some', { method: 'OPTIONS', headers: { origin, ...preflight } });
  t.true([200, 204].includes(first.status));
  t.like(first.headers, {
    'access-control-allow-origin': origin,
    'access-control-allow-methods': 'GET, PUT',
    'access-control-allow-headers': 'x-one, x-two',
    'access-control-expose-headers': 'x-three',
    'access-control-max-age': '60',
  });
  t.is(first.headers['access-control-allow-credentials'], undefined);
  const foreign = await ask('/some', { method: 'OPTIONS', headers: { origin: 'https://shop.other', ...preflight } });
  t.is(foreign.headers['access-control-allow-origin'], undefined);
  const any = await ask('/any', { method: 'OPTIONS', headers: { origin, ...preflight } });
  t.like(any.headers, {
    'access-control-allow-origin': origin,
    'access-control-allow-methods': 'PUT',
    'access-control-allow-headers': 'x-one',
    'access-control-allow-credentials': 'true',
  });
  const plain = await ask('/any', { headers: { origin } });
  t.is(plain.pod, 'v1');
  t.is(plain.headers['access-control-allow-origin'], origin);
});

const secretOf = ({ certificatePem, keyPem }: Signed) => ({ 'tls.crt': certificatePem, 'tls.key': keyPem });
const secure = (hostname: string, secret: string) => ({
  port: 443,
  protocol: 'HTTPS',
  hostname,
  tls: { certificateRefs: [{ name: secret }] },
});

test('HTTPRouteHTTPSListener, HTTPRouteHTTPSListenerDetectMisdirectedRequests: each host gets its certificate, and misdirected requests are rejected', async (t) => {
  const one = await signed('*.shop.example');
  const two = await signed('two.shop.example');
  const objects: Objects = {
    gateways: [gateway('gate', secure('one.shop.example', 'one'), secure('two.shop.example', 'two'))],
    secrets: { 'web/one': secretOf(one), 'web/two': secretOf(two) },
    routes: [httpRoute('r', { rules: [rule('v1')] })],
  };
  const { who, portOf } = await lab(t, objects);
  t.is(await who('/', { host: 'one.shop.example', port: 443, authority: one.authorityPem }), 'v1');
  t.is(await who('/', { host: 'two.shop.example', port: 443, authority: two.authorityPem }), 'v1');
  const client = connectHttp2(`https://${HOST}:${portOf('gate', 443)}`, {
    servername: 'one.shop.example',
    ca: one.authorityPem,
  });
  t.teardown(() => client.close());
  const statusFor = async (authority: string): Promise<number> => {
    const stream = client.request({ ':path': '/', ':authority': authority });
    const [headers] = (await once(stream, 'response')) as [{ ':status': number }];
    stream.close();
    return headers[':status'];
  };
  t.deepEqual(
    [await statusFor('one.shop.example'), await statusFor('two.shop.example'), await statusFor('other.example')],
    [200, 421, 404],
  );
});

test('HTTPRouteBackendProtocolWebSocket: a WebSocket upgrade reaches a backend with appProtocol kubernetes.io/ws', async (t) => {
  const server = (await import('node:http')).createServer().listen(0, HOST);
  await once(server, 'listening');
  t.teardown(() => server.close());
  server.on('upgrade', (_, socket, head) => {
    socket.write('HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n');
    socket.write(head);
    socket.pipe(socket);
  });
  const ws = service('ws', { appProtocol: 'kubernetes.io/ws', pods: [(server.address() as AddressInfo).port] });
  const { portOf } = await lab(t, { services: [ws], routes: [route(rule('ws'))] });
  const socket = connect(portOf('gate', 80), HOST);
  t.teardown(() => socket.destroy());
  socket.write(
    'GET / HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n',
  );
  let all = '';
  const until = async (want: string): Promise<void> => {
    while (!all.includes(want)) all += String((await once(socket, 'data'))[0]);
  };
  await until('\r\n\r\n');
  t.regex(all, /^HTTP\/1\.1 101 /);
  socket.write('a frame');
  await until('a frame');
  t.is(all.split('\r\n\r\n')[1], 'a frame');
});

/** Starts a Pod stand-in that speaks HTTP/2 without TLS and responds with its name. */
async function h2Pod(t: ExecutionContext, name: string): Promise<number> {
  const server = createHttp2((request, response) => {
    response.writeHead(200, {
      'x-pod': name,
      'content-type': request.headers['content-type'] ?? 'text/plain',
      'grpc-status': '0',
    });
    response.end();
  }).listen(0, HOST);
  await once(server, 'listening');
  t.teardown(() => server.close());
  return (server.address() as AddressInfo).port;
}

async function callHttp2(
  t: ExecutionContext,
  port: number,
): Promise<(path: string, headers?: Record<string, string>) => Promise<string>> {
  const client = connectHttp2(`http://${HOST}:${port}`);
  await once(client, 'connect');
  t.teardown(() => client.close());
  return async (at, headers = {}) => {
    const stream = client.request({
      ':method': 'POST',
      ':path': at,
      ':authority': 'x.example',
      'content-type': 'application/grpc',
      te: 'trailers',
      ...headers,
    });
    stream.end();
    const [found] = (await once(stream, 'response')) as [Record<string, string>];
    stream.close();
    return found['x-pod'] ?? `grpc-status ${found['grpc-status']}`;
  };
}

test('GRPCExactMethodMatching, GRPCRouteHeaderMatching, GRPCRouteListenerHostnameMatching, GRPCRouteNamedRule, GRPCRouteWeight: gRPC calls reach the matching backend', async (t) => {
  const services = await Promise.all(
    ['g1', 'g2', 'g3'].map(async (name) => service(name, { pods: [await h2Pod(t, name)] })),
  );
  const to = (name: string, method?: object, headers?: object[]) => ({
    matches: [{ ...(method && { method }), ...(headers && { headers }) }],
    backendRefs: [ref(name)],
  });
  const rules = [
    to('g1', { service: 'grpcecho.Echo', method: 'Echo' }),
    { ...to('g2', { service: 'grpcecho.Echo', method: 'EchoTwo' }), name: 'named' },
    to('g3', undefined, [{ name: 'version', value: 'three' }]),
  ];
  const gateways = [gateway('gate', { hostname: '*.example' })];
  const { portOf, use } = await lab(t, { gateways, services, routes: [grpcRoute('r', { rules } as object)] });
  const call = await callHttp2(t, portOf('gate', 80));
  t.is(await call('/grpcecho.Echo/Echo'), 'g1');
  t.is(await call('/grpcecho.Echo/EchoTwo'), 'g2');
  t.is(await call('/grpcecho.Echo/EchoThree', { version: 'three' }), 'g3');
  t.is(await call('/grpcecho.Echo/EchoThree'), 'grpc-status 12');
  t.is(await call('/grpcecho.Echo/Echo', { ':authority': 'other.test' }), 'grpc-status 12');
  const backendRefs = [ref('g1', { weight: 9 }), ref('g2', { weight: 1 }), ref('g3', { weight: 0 })];
  await use({ gateways, services, routes: [grpcRoute('r', { rules: [{ backendRefs }] })] });
  const counts: Record<string, number> = {};
  for (let i = 0; i < 200; i += 1) {
    const name = await call('/a.B/C');
    counts[name] = (counts[name] ?? 0) + 1;
  }
  t.true((counts['g1'] ?? 0) > 150 && (counts['g2'] ?? 0) > 2, JSON.stringify(counts));
  t.is(counts['g3'], undefined);
  await use({ gateways, services, routes: [grpcRoute('r', { rules: [{ backendRefs: [ref('nobody')] }] })] });
  t.is(await call('/a.B/C'), 'grpc-status 14');
});

test('HTTPRouteBackendProtocolH2C: a backend with appProtocol kubernetes.io/h2c is reached over HTTP/2', async (t) => {
  const h2 = service('h2', { appProtocol: 'kubernetes.io/h2c', pods: [await h2Pod(t, 'h2')] });
  const { portOf } = await lab(t, { services: [h2], routes: [route(rule('h2'))] });
  const call = await callHttp2(t, portOf('gate', 80));
  t.is(await call('/', { ':method': 'GET', 'content-type': 'text/plain' }), 'h2');
});

test("BackendTLSPolicy, BackendTLSPolicySANValidation: a Pod's certificate is verified against the policy's hostname and CA", async (t) => {
  const own = await signed('pod.example', 'other.example');
  const server = createSecureServer({ allowHTTP1: true, cert: own.certificatePem, key: own.keyPem }, (_, response) => {
    response.setHeader('x-from-pod', 'yes');
    response.end('{"pod":"secure"}');
  }).listen(0, HOST);
  await once(server, 'listening');
  t.teardown(() => server.close());
  const services = [service('secure', { pods: [(server.address() as AddressInfo).port] })];
  const caCertificateRefs = [{ group: '', kind: 'ConfigMap', name: 'ca' }];
  const objects = { services, routes: [route(rule('secure'))] };
  const { who, use } = await lab(t, objects);
  const withPolicy = async (validation: object, authority: string): Promise<string> => {
    const policies = [tlsPolicy('p', 'secure', { caCertificateRefs, ...validation })];
    await use({ ...objects, policies, configMaps: { 'web/ca': { 'ca.crt': authority } } });
    return await who('/');
  };
  t.is(await withPolicy({}, own.authorityPem), 'secure');
  t.is(await withPolicy({ hostname: 'wrong.example' }, own.authorityPem), '502');
  t.is(await withPolicy({}, (await signed('x')).authorityPem), '502');
  t.is(await withPolicy({}, 'no certificate'), '500');
  const names = (hostname: string) => ({
    hostname: 'sni.example',
    subjectAltNames: [
      { type: 'Hostname', hostname },
      { type: 'URI', uri: 'spiffe://x' },
    ],
  });
  t.is(await withPolicy(names('other.example'), own.authorityPem), 'secure');
  t.is(await withPolicy(names('wrong.example'), own.authorityPem), '502');
});

test('TLSRouteSimpleSameNamespace: TLS is passed through to the Pod, and the server name selects the route', async (t) => {
  const own = await signed('one.example');
  const server = createSecure({ cert: own.certificatePem, key: own.keyPem }, (socket) =>
    socket.end('from the Pod'),
  ).listen(0, HOST);
  await once(server, 'listening');
  t.teardown(() => server.close());
  const services = [service('closed', { pods: [(server.address() as AddressInfo).port] })];
  const gateways = [gateway('gate', { port: 443, protocol: 'TLS', tls: { mode: 'Passthrough' } })];
  const routes = [
    tlsRoute('r', { hostnames: ['one.example'], rules: [{ backendRefs: [ref('closed')] }] }),
    tlsRoute('lost', { hostnames: ['lost.example'], rules: [{ backendRefs: [ref('nobody')] }] }),
    tlsRoute('denied', {
      hostnames: ['denied.example'],
      rules: [{ backendRefs: [ref('closed', { namespace: 'elsewhere' })] }],
    }),
  ];
  const { portOf } = await lab(t, { gateways, services, routes });
  const say = async (servername: string): Promise<string> => {
    const socket = connectSecurely({ port: portOf('gate', 443), host: HOST, servername, ca: own.authorityPem });
    let all = '';
    socket.on('data', (part: Buffer) => (all += String(part)));
    socket.on('error', () => undefined);
    await new Promise((resolve) => socket.once('close', resolve));
    return all;
  };
  t.is(await say('one.example'), 'from the Pod');
  t.is(await say('two.example'), '');
  // The connection is refused if the backend does not exist or no ReferenceGrant allows it.
  t.is(await say('lost.example'), '');
  t.is(await say('denied.example'), '');
});
