/** What a rule that cannot be applied closes, what it leaves open, and what its Event advises. */
import test from 'ava';
import type { Ingress } from '#src/api/objects/networking.ts';
import { tryCompileRegexp } from '#src/base/re2.ts';
import { buildGatewayRoutingTable } from '#src/network/ingress/gateway/table.ts';
import { createRouteMatcher } from '#src/network/ingress/match.ts';
import type { TraefikObject } from '#src/network/ingress/migration/traefik.ts';
import { DEFINITIONS } from '#src/network/ingress/optional-watch.ts';
import { coverOfUnreadablePath } from '#src/network/ingress/refusals/unreadable-path.ts';
import type { RoutingTable } from '#src/network/ingress/route.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import { factsOf, gateway, httpRoute, service } from '#test/support/gateways.ts';
import { INGRESSES, ingressLab } from '#test/support/ingress-lab.ts';
import { ingressAt } from '#test/support/ingress-objects.ts';

const OFFICE = { 'allowlist-source-range': '192.0.2.0/24' };
const REGEX = { 'use-regex': 'true' };
const ROUTER = 'traefik.ingress.kubernetes.io/router.';
const services = [service('app'), service('app', { namespace: 'blog' })];

function built(ingresses: Ingress[], traefikObjects: TraefikObject[] = []) {
  const { table, reports } = buildRoutingTable({
    ...factsOf({ services }),
    ingresses,
    classes: [],
    traefikObjects: () => traefikObjects,
  });
  return { table, messages: reports.flatMap(({ problems }) => problems.map(({ message }) => message)) };
}

/** Returns, for each URL, the name of the object that serves it, or `closed`. */
function answers(table: Pick<RoutingTable, 'routes'>, urls: string[], listener?: string): string[] {
  const matcher = createRouteMatcher(table, (pattern) => (text) => tryCompileRegexp(`(?i)${pattern}`)?.groups(text));
  return urls.map((url) => {
    const { host, pathname } = new URL(`http://${url}`);
    const found = matcher.find({ host, path: pathname, header: () => undefined, cookie: () => undefined }, listener);
    if (found === undefined || 'refused' in found || found.route.handling.answer !== undefined) return 'nothing';
    return found.route.handling.closed !== undefined || found.route.backends.length === 0
      ? 'closed'
      : found.route.from.name;
  });
}

for (const [pattern, prefix] of [
  ['/admin/(?!public).+', '/admin/'],
  ['^/a\\.b/(?=c)', '/a\\.b/'],
  ['/admins?/(?!x)', '/admin'],
  ['/a/(b|c)(?!x)', '/a/'],
  ['/a/(?!x)|/b', '/'],
  ['/a/(x|/b', '/'],
  ['(?!/api).*', '/'],
] as const)
  test(`the unreadable path ${pattern} closes what begins with ${prefix}`, (t) => {
    t.is(coverOfUnreadablePath(pattern).path.value, prefix);
  });

const URLS = ['a.example/', 'a.example/admin/users', 'a.example/admin/x', 'a.example/admin/a/long/public/path'];
const neighbours = (namespace: string): Ingress[] => [
  ingressAt(`${namespace}/root`, 'a.example/'),
  ingressAt(`${namespace}/short`, 'a.example/admin/x'),
  ingressAt(`${namespace}/long`, 'a.example/admin/a/long/public/path'),
];

test('a protected path that cannot be read keeps its place among the rules of its namespace', (t) => {
  const { table, messages } = built([
    ...neighbours('web'),
    ingressAt('z', 'a.example/admin/(?!public).+', { ...REGEX, ...OFFICE }),
  ]);
  t.deepEqual(answers(table, URLS), ['root', 'closed', 'closed', 'long']);
  t.regex(messages.join(), /paths that begin with \/admin\/ answer 503$/);
});

test("a path that cannot be read closes no other namespace's path that is as long as its literal prefix", (t) => {
  const closing = (path: string): string[] =>
    answers(built([...neighbours('blog'), ingressAt('z', `a.example${path}`, { ...REGEX, ...OFFICE })]).table, URLS);
  t.deepEqual(closing('/admin/(?!public).+'), ['root', 'closed', 'short', 'long']);
  t.deepEqual(closing('/((?!a-very-long-look-ahead).*)'), ['root', 'root', 'short', 'long']);
});

test('a path without a protection that cannot be read closes only what no other rule has', (t) => {
  const { table } = built([ingressAt('api', 'a.example/api'), ingressAt('app', 'a.example/((?!api).*)', REGEX)]);
  t.deepEqual(answers(table, ['a.example/api/x', 'a.example/x']), ['api', 'closed']);
});

test('a protected pattern holds also if only another Ingress of the host has use-regex', (t) => {
  const { table } = built([ingressAt('root', 'a.example/', REGEX), ingressAt('z', 'a.example/admin/.+', OFFICE)]);
  t.deepEqual(answers(table, ['a.example/', 'a.example/admin/users']), ['root', 'z']);
});

test("an unusable demand for certificates closes the host's paths in its namespace, even from an Ingress without paths", (t) => {
  for (const key of ['auth-tls-secret', `${ROUTER}tls.options`]) {
    const annotations = { [key]: 'kube-system/staff' };
    const others = [
      ingressAt('api', 'a.example/api'),
      ingressAt('blog/blog', 'a.example/blog'),
      ingressAt('b', 'b.example/'),
    ];
    const { table, messages } = built([ingressAt('z', 'a.example', annotations), ...others]);
    t.deepEqual(answers(table, ['a.example/api', 'a.example/blog', 'b.example/']), ['closed', 'blog', 'b']);
    t.regex(messages.join('\n'), /^a\.example answers 503: annotation \S+ of Ingress web\/z protects the host/m);
  }
});

test("a Gateway's rule with an unreadable path closes its prefix if it has a login, and not the routes of other namespaces", (t) => {
  const backendRefs = [{ name: 'app', port: 80 }];
  const withFilters = (filters: { type: string }[]): string[] => {
    const routes = [
      httpRoute('root', { rules: [{ backendRefs }] }),
      httpRoute('z', {
        rules: [{ matches: [{ path: { type: 'RegularExpression', value: '/admin/(?!x).*' } }], filters, backendRefs }],
      }),
      httpRoute('blog', {
        namespace: 'blog',
        parentRefs: [{ name: 'gate', namespace: 'web' }],
        rules: [{ matches: [{ path: { value: '/admin/x' } }], backendRefs }],
      }),
    ];
    const gateways = [gateway('gate', { allowedRoutes: { namespaces: { from: 'All' } } })];
    return answers(
      buildGatewayRoutingTable(factsOf({ gateways, routes, services })).part,
      URLS.slice(0, 3),
      'web/gate/l0',
    );
  };
  t.deepEqual(withFilters([{ type: 'Login' }]), ['root', 'closed', 'blog']);
  t.deepEqual(withFilters([]), ['root', 'root', 'blog']);
});

const middleware = (name: string, spec: object, kind = 'Middleware'): TraefikObject => ({
  kind,
  metadata: { namespace: 'web', name },
  spec,
});
const OBJECTS = [
  middleware('secure-headers', { chain: { middlewares: [{ name: 'guard' }, { name: 'secure-headers' }] } }),
  middleware('guard', { forwardAuth: {} }),
  middleware('auth-pages', { errors: {} }),
  middleware('extra', { plugin: {} }),
  middleware('modern', { clientAuth: {} }, 'TLSOption'),
  middleware('strict', { minVersion: 'VersionTLS13' }, 'TLSOption'),
];
/** Whether an annotation closes the path by its name alone and beside the objects, and what its Event advises then. */
const FOREIGN: [key: string, text: string, closes: [byName: boolean, byObject: boolean], advice: RegExp][] = [
  ['middlewares', 'web-error-pages@kubernetescrd', [false, false], /custom-http-errors/],
  ['middlewares', 'authentik-redirect-https@kubernetescrd', [false, false], /force-ssl-redirect/],
  ['middlewares', 'web-strip-prefix@kubernetescrd', [false, false], /the Pod gets the whole path; rewrite-target/],
  ['middlewares', 'web-add-prefix@kubernetescrd', [true, true], /replaced by rewrite-target/],
  ['middlewares', 'cors-guard@kubernetescrd', [true, true], /replaced by auth-url/],
  ['middlewares', 'web-secure-headers@kubernetescrd', [false, true], /replaced by auth-url/],
  ['middlewares', 'web-auth-pages@kubernetescrd', [true, false], /custom-http-errors/],
  ['middlewares', 'web-extra@kubernetescrd', [true, true], /replaced by auth-url/],
  ['tls.options', 'web-modern@kubernetescrd', [false, true], /replaced by auth-tls-secret/],
  ['tls.options', 'web-strict@kubernetescrd', [true, false], /no effect/],
  ['entrypoints', 'internal', [true, true], /replaced by an IngressClass with kontiki\/listen-addresses/],
  ['entrypoints', 'web,websecure', [false, false], /no effect/],
];
for (const [key, text, closes, advice] of FOREIGN)
  test(`Traefik's ${key}: ${text} is judged by its object if there is one, and otherwise by its name`, (t) => {
    const results = [[], OBJECTS].map((objects) =>
      built([ingressAt('a', 'a.example/', { [ROUTER + key]: text })], objects),
    );
    t.deepEqual(
      results.map(({ table }) => answers(table, ['a.example/'])[0] === 'closed'),
      closes,
    );
    t.regex(results[1]?.messages.join() ?? '', advice);
  });

test("another controller's protection is replaced only by one of its kind", (t) => {
  const login = { [`${ROUTER}middlewares`]: 'web-authelia@kubernetescrd' };
  const beside = (more: Record<string, string>) =>
    answers(built([ingressAt('a', 'a.example/', { ...login, ...more })]).table, ['a.example/']);
  t.deepEqual([beside(OFFICE), beside({ 'auth-url': 'http://app.web.svc/' })].flat(), ['closed', 'a']);
});

test('an Event about a closed path names what takes the place of the protection', (t) => {
  const unsupported = [
    'auth-tls-match-cn',
    'auth-proxy-set-headers',
    'enable-global-auth',
    'enable-modsecurity',
    'proxy-ssl-secret',
  ];
  for (const key of [
    ...unsupported,
    'whitelist-source-ranges',
    'auth-secret',
    'haproxy.org/auth-type',
    'konghq.com/plugins',
    'server-snippet',
  ])
    t.regex(
      built([ingressAt('a', 'a.example/', { [key]: 'deny all;' })]).messages[0] ?? '',
      /503 until (?:it is replaced by \w|\S+ is added|what it refuses is refused by)/,
      key,
    );
});

test('a variable that is unknown is never passed on as text', (t) => {
  for (const key of ['permanent-redirect', 'temporal-redirect', 'auth-url', 'rewrite-target']) {
    const { table, messages } = built([ingressAt('a', 'a.example/', { [key]: 'https://b.example/$geoip_city' })]);
    t.is(table.routes[0]?.handling.closed, key);
    t.regex(messages.join(), /\$geoip_city is unknown/);
  }
  t.is(
    built([ingressAt('a', 'a.example/', { 'rewrite-target': '/$http_x_path' })]).table.routes[0]?.handling.closed,
    'rewrite-target',
  );
});

test("a node follows Traefik's Middlewares from when their definition appears", async (t) => {
  const c = await ingressLab();
  await c.addNode('n1', '192.0.2.1', 1);
  await c.create(
    INGRESSES,
    ingressAt('default/a', 'a.example/', { [`${ROUTER}middlewares`]: 'default-headers@kubernetescrd' }),
  );
  const isClosed = async (): Promise<boolean | undefined> => {
    await c.pass(3000);
    return c.routesAt('n1').map(({ handling }) => handling.closed !== undefined)[0];
  };
  t.false(await isClosed());
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  await c.create(DEFINITIONS, {
    metadata: { name: 'middlewares.traefik.io' },
    spec: {
      group: 'traefik.io',
      scope: 'Namespaced',
      names: { plural: 'middlewares', kind: 'Middleware' },
      versions: [{ name: 'v1alpha1', served: true, storage: true, schema }],
    },
  });
  t.false(await isClosed());
  const resource = { group: 'traefik.io', version: 'v1alpha1', resource: 'middlewares' };
  await c.create(resource, {
    apiVersion: 'traefik.io/v1alpha1',
    kind: 'Middleware',
    metadata: { namespace: 'default', name: 'headers' },
    spec: { basicAuth: {} },
  });
  t.true(await isClosed());
  await c.run(c.admin.delete(resource, 'headers', { namespace: 'default' }));
  t.false(await isClosed());
});

test('on a host with regular expressions, a protected path matches in any case', (t) => {
  const plain = [ingressAt('admin', 'a.example/admin', OFFICE), ingressAt('docs', 'a.example/docs')];
  const urls = ['a.example/ADMIN', 'a.example/Admin/x', 'a.example/ADMINS', 'a.example/DOCS'];
  const beside = (other: Ingress): string[] => answers(built([...plain, other]).table, urls);
  t.deepEqual(beside(ingressAt('rest', 'a.example/.*', REGEX)), ['admin', 'admin', 'rest', 'rest']);
  t.deepEqual(beside(ingressAt('blog/rest', 'a.example/', { 'rewrite-target': '/a' })), [
    'admin',
    'admin',
    'rest',
    'rest',
  ]);
  t.deepEqual(beside(ingressAt('rest', 'a.example/')), ['rest', 'rest', 'rest', 'rest']);
});

test('a protected path follows when another Ingress of its host starts and stops using regular expressions', async (t) => {
  const c = await ingressLab();
  await c.addNode('n1', '192.0.2.1', 1);
  const ignoresCase = async (): Promise<boolean> => {
    await c.pass(3000);
    return c.routesAt('n1').some(({ path }) => path.ignoresCase === true);
  };
  await c.create(INGRESSES, ingressAt('default/admin', 'a.example/admin', OFFICE));
  t.false(await ignoresCase());
  await c.create(INGRESSES, ingressAt('default/rest', 'a.example/.*', REGEX));
  t.true(await ignoresCase());
  await c.run(c.admin.delete(INGRESSES, 'rest', { namespace: 'default' }));
  t.false(await ignoresCase());
});
