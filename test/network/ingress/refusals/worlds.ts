/** Generates Ingresses and HTTPRoutes that share hosts, and the ways in which a part of one can become unusable. */
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import type { HttpMatch, RouteFilter, RouteRule } from '#src/network/ingress/gateway/objects.ts';
import { buildGatewayRoutingTable } from '#src/network/ingress/gateway/table.ts';
import { mergeRoutingTables, type RoutingTable } from '#src/network/ingress/route.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import fc from '#test/support/fast-check.ts';
import { factsOf, gateway, httpRoute, service } from '#test/support/gateways.ts';
import { withNginxPrefix } from '#test/support/ingress-objects.ts';

type Annotations = Readonly<Record<string, string>>;

type Feature =
  | 'addresses'
  | 'password'
  | 'login'
  | 'certificate'
  | 'redirect'
  | 'regex'
  | 'rewrite'
  | 'alias'
  | 'canary';

const TRAEFIK = 'traefik.ingress.kubernetes.io/router.';
export const OFFICE = '192.0.2.7';
export const PRIVATE_ADDRESS = '10.0.0.1';

/** Each feature as it works, followed by the ways in which it does not. */
const FEATURES: Readonly<Record<Feature, readonly Annotations[]>> = {
  addresses: [
    { 'allowlist-source-range': OFFICE },
    { 'allowlist-source-range': 'office' },
    { 'allowlist-source-ranges': OFFICE },
    { 'haproxy.org/allow-list': OFFICE },
    { [`${TRAEFIK}middlewares`]: 'web-ip-allowlist@kubernetescrd' },
  ],
  password: [
    { 'auth-type': 'basic', 'auth-secret': 'users' },
    { 'auth-type': 'digest', 'auth-secret': 'users' },
    { 'auth-type': 'basic', 'auth-secret': 'missing' },
    { 'auth-type': 'basic', 'auth-secret': 'ca' },
    { 'auth-secret': 'users' },
  ],
  login: [
    { 'auth-url': 'http://app.web.svc/auth' },
    { 'auth-url': 'app/auth' },
    { 'auth-url': 'http://app.web.svc/auth?for=$geoip_city' },
    { 'auth-url': 'http://app.web.svc/auth', 'auth-snippet': 'if ($arg_a) { return 200; }' },
  ],
  certificate: [
    { 'auth-tls-secret': 'web/ca' },
    { 'auth-tls-secret': 'web/missing' },
    { 'auth-tls-secret': 'web/users' },
    { 'auth-tls-secret': 'web/ca-with-bad-list' },
    { 'auth-tls-secret': 'web/ca', 'auth-tls-verify-client': 'yes' },
    { 'auth-tls-secret': 'web/ca', 'auth-tls-match-cn': 'CN=ann' },
    { [`${TRAEFIK}tls.options`]: 'web-staff@kubernetescrd' },
  ],
  redirect: [{ 'temporal-redirect': 'https://pause.example/' }, { 'temporal-redirect': 'pause.example' }],
  regex: [{ 'use-regex': 'true' }, { 'use-regex': 'yes' }],
  rewrite: [{ 'rewrite-target': '/' }, { 'rewrite-target': '/a b' }],
  alias: [{ 'server-alias': 'alias.example' }, { 'server-alias': 'alias.example, ~^a' }],
  canary: [
    { canary: 'true', 'canary-weight': '50' },
    { canary: 'yes', 'canary-weight': '50' },
  ],
};

/** The same for the class `guarded`. */
const CLASS_FEATURES: readonly (readonly Annotations[])[] = [
  [
    { 'kontiki/listen-addresses': PRIVATE_ADDRESS },
    { 'kontiki/listen-addresses': 'lan' },
    { 'kontiki/listen-address': PRIVATE_ADDRESS },
  ],
  [{ 'allowlist-source-range': OFFICE }, { 'allowlist-source-range': '192.0.2.7/33' }],
  [
    { 'auth-type': 'basic', 'auth-secret': 'web/users' },
    { 'auth-type': 'basic', 'auth-secret': 'web/missing' },
    { 'auth-secret': 'web/users' },
  ],
  FEATURES.certificate,
  [{ 'allowlist-source-range': OFFICE }, { [`${TRAEFIK}entrypoints`]: 'internal' }],
];

const LOGIN = { protocol: 'HTTP', backendRef: { name: 'app', port: 80 }, http: {} };
const FILTERS = [
  { type: 'ExternalAuth', externalAuth: LOGIN },
  { type: 'ExternalAuth', externalAuth: { ...LOGIN, protocol: 'GRPC' } },
  { type: 'ExternalAuth', externalAuth: { ...LOGIN, backendRef: { name: 'missing', port: 80 } } },
  { type: 'ExternalAuth' },
  { type: 'ExtensionRef', extensionRef: { group: 'example.org', kind: 'Login', name: 'staff' } },
  { type: 'Login' },
] as RouteFilter[];

const HOSTS = ['a.example', 'a.example', 'a.example', '*.example', ''];
const PLAIN_PATHS = ['/', '/', '/admin', '/admin/x'];
const PATTERNS = ['/admin/.+', '/(admin|api)/.*', '/admins?/.*', '/api/.*|/admin/.*'];
/** RE2 has no look-ahead. This one excludes no path that is asked for. */
const LOOK_AHEAD = '(?!nothing)';

/** A part is damaged if its number is above 0. Half of them stay whole. */
const damage = fc.oneof(fc.constant(0), fc.integer({ min: 1, max: 60 }));
const place = {
  host: fc.constantFrom(...HOSTS),
  path: fc.oneof(fc.constantFrom(...PLAIN_PATHS), fc.constantFrom(...PATTERNS)),
  pathDamage: damage,
};
const feature = fc.tuple(fc.constantFrom(...(Object.keys(FEATURES) as Feature[])), damage);

export const worlds = fc.record({
  ingresses: fc.array(
    fc.record({
      ...place,
      features: fc.uniqueArray(feature, { maxLength: 2, selector: ([name]) => name }),
      patternBy: fc.tuple(fc.constantFrom('regex' as const, 'rewrite' as const), damage),
      isGuarded: fc.constantFrom(false, false, false, true),
      hasDefaultBackend: fc.constantFrom(false, false, false, true),
    }),
    { maxLength: 4 },
  ),
  routes: fc.array(
    fc.record({
      ...place,
      hasLogin: fc.boolean(),
      filterDamage: damage,
      hasHeader: fc.boolean(),
      isOfExactListener: fc.boolean(),
    }),
    { maxLength: 3 },
  ),
  ofClass: fc.tuple(fc.constantFrom(...CLASS_FEATURES), damage),
  listenerDamage: damage,
});

export type World = typeof worlds extends fc.Arbitrary<infer T> ? T : never;

const pem = (what: string): string => `-----BEGIN ${what}-----\nMAAA\n-----END ${what}-----\n`;
const SECRETS = {
  'web/users': { auth: 'ann:{PLAIN}secret' },
  'web/ca': { 'ca.crt': pem('CERTIFICATE') },
  'web/ca-with-bad-list': { 'ca.crt': pem('CERTIFICATE'), 'ca.crl': 'no list' },
  'web/tls': { 'tls.crt': pem('CERTIFICATE'), 'tls.key': pem('PRIVATE KEY') },
};

/** Builds the table of a world, with or without its damage. */
export function tableOf(world: World, isDamaged: boolean): RoutingTable {
  const variantOf = <T>(variants: readonly T[], number: number): T =>
    variants[isDamaged && number > 0 ? 1 + (number % (variants.length - 1)) : 0] as T;
  const pathOf = (path: string, number: number): string =>
    PATTERNS.includes(path) ? variantOf([path, path + LOOK_AHEAD, `${path}(`], number) : path;
  const backend = { service: { name: 'app', port: { number: 80 } } };

  const ingresses = world.ingresses.map(({ host, path, pathDamage, features, patternBy, ...more }, i): Ingress => {
    const all = PATTERNS.includes(path) ? [...features, patternBy] : features;
    const annotations = all.map(([name, number]) => variantOf<Annotations>(FEATURES[name], number));
    return {
      metadata: {
        name: `i${i}`,
        namespace: 'web',
        annotations: withNginxPrefix(Object.assign({}, ...annotations) as Annotations),
      },
      spec: {
        ingressClassName: more.isGuarded ? 'guarded' : 'kontiki',
        ...(more.hasDefaultBackend && { defaultBackend: backend }),
        rules: [
          { host, http: { paths: [{ path: pathOf(path, pathDamage), pathType: 'ImplementationSpecific', backend }] } },
        ],
      },
    };
  });
  const guarded: IngressClass = {
    metadata: { name: 'guarded', annotations: withNginxPrefix(variantOf(...world.ofClass)) },
    spec: { controller: 'kontiki/ingress' },
  };

  const routes = world.routes.map(
    ({ host, path, pathDamage, hasLogin, filterDamage, hasHeader, isOfExactListener }, i) => {
      const value = variantOf(['.*', `.*${LOOK_AHEAD}`], pathDamage % 2);
      const match: HttpMatch = {
        path: { type: PATTERNS.includes(path) ? 'RegularExpression' : 'PathPrefix', value: pathOf(path, pathDamage) },
        headers: hasHeader ? [{ type: 'RegularExpression', name: 'accept', value }] : [],
      };
      const filters = hasLogin ? [variantOf(FILTERS, filterDamage)] : [];
      const rule: RouteRule<HttpMatch> = { matches: [match], filters, backendRefs: [{ name: 'app', port: 80 }] };
      const parentRefs = [{ name: 'gate', sectionName: isOfExactListener ? 'l0' : 'l1' }];
      return httpRoute(`r${i}`, { parentRefs, hostnames: host === '' ? [] : [host], rules: [rule] });
    },
  );
  const listener = (hostname: string, name: string) => ({
    hostname,
    port: 443,
    protocol: 'HTTPS',
    tls: { certificateRefs: [{ name }] },
  });
  const secretOfListener = variantOf(['tls', 'missing', 'users'], world.listenerDamage);
  const gateways = [gateway('gate', listener('a.example', secretOfListener), listener('*.example', 'tls'))];

  const facts = factsOf({ gateways, routes, services: [service('app')], secrets: SECRETS });
  const { table } = buildRoutingTable({ ...facts, ingresses, classes: [guarded] });
  return mergeRoutingTables(table, buildGatewayRoutingTable(facts).part);
}
