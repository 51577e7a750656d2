/**
 * Tests of the routing table built from Ingresses: which rule wins, where it leads, and how invalid Ingresses are
 * reported.
 */
import test from 'ava';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { createRouteMatcher } from '#src/network/ingress/match.ts';
import { pathsBlockedBySnippet } from '#src/network/ingress/snippets.ts';
import { buildRoutingTable, type RoutingTableResult } from '#src/network/ingress/table.ts';
import { compileRegexp } from '#src/base/re2.ts';

const NGINX = 'nginx.ingress.kubernetes.io/';
const AUTHORITY = '-----BEGIN CERTIFICATE-----\nMAAA\n-----END CERTIFICATE-----\n';

interface Given {
  name?: string;
  namespace?: string;
  age?: number;
  className?: string;
  annotations?: Record<string, string>;
  /** The Ingress rules, each as `HOST PATH TYPE SERVICE:PORT`. */
  rules?: string[];
  defaultBackend?: string;
  tls?: { hosts: string[]; secretName: string }[];
}

const backendOf = (text = ''): { service: { name: string; port: { number?: number; name?: string } } } => {
  const [name = '', port = '80'] = text.split(':');
  return { service: { name, port: /^\d+$/.test(port) ? { number: Number(port) } : { name: port } } };
};

function ingress({ name = 'web', namespace = 'default', age = 0, annotations = {}, ...given }: Given): Ingress {
  return {
    metadata: {
      name,
      namespace,
      uid: `${namespace}/${name}`,
      creationTimestamp: `2026-01-01T00:00:${String(50 - age).padStart(2, '0')}Z`,
      annotations: Object.fromEntries(
        Object.entries(annotations).map(([key, value]) => [key.includes('/') ? key : NGINX + key, value]),
      ),
    },
    spec: {
      ...(given.className === undefined ? {} : { ingressClassName: given.className }),
      ...(given.defaultBackend === undefined ? {} : { defaultBackend: backendOf(given.defaultBackend) }),
      ...(given.tls === undefined ? {} : { tls: given.tls }),
      rules: (given.rules ?? []).map((rule) => {
        const [host = '', path = '/', pathType = 'Prefix', backend] = rule.split(' ');
        return {
          ...(host === '*' ? {} : { host }),
          http: { paths: [{ path, pathType, backend: backendOf(backend) }] },
        };
      }),
    },
  };
}

const SERVICES = ['a', 'b', 'c', 'd'];
const service = (_: string, name: string): Service | undefined =>
  SERVICES.includes(name) ? { metadata: { name }, spec: { ports: [{ name: 'http', port: 80 }] } } : undefined;
const slices = (_: string, name: string): EndpointSlice[] => [
  {
    metadata: { name },
    addressType: 'IPv4',
    endpoints: [
      { addresses: [`10.0.0.${SERVICES.indexOf(name) + 1}`], conditions: { ready: true } },
      { addresses: ['10.0.9.9'], conditions: { ready: false, serving: true, terminating: true } },
    ],
    ports: [{ name: 'http', port: 8080 }],
  },
];

function made(
  ingresses: Ingress[],
  more: { classes?: IngressClass[]; secrets?: Record<string, Secret> } = {},
): RoutingTableResult {
  const { classes = [], secrets = {} } = more;
  return buildRoutingTable({
    ingresses,
    classes,
    service,
    slices,
    secret: (namespace, name) => secrets[`${namespace}/${name}`],
  });
}

const ask = ({ table }: RoutingTableResult, url: string, headers: Record<string, string> = {}): string => {
  const { host, pathname } = new URL(`http://${url}`);
  const matcher = createRouteMatcher(table, (pattern) => {
    const regexp = compileRegexp(`(?i)${pattern}`);
    return (text) => regexp.groups(text);
  });
  const found = matcher.find({ host, path: pathname, header: (name) => headers[name], cookie: () => undefined });
  if (found === undefined) return 'nothing';
  if ('refused' in found) return 'refused';
  return found.route.backends.map(({ pool }) => pool.replace(/^.*\/(.*):.*$/, '$1')).join();
};

/** The path matching examples from the Ingress API documentation, plus cases for hosts. */
const PATHS: [rules: string[], url: string, want: string][] = [
  [['x.example / Prefix a'], 'x.example/any/path', 'a'],
  [['x.example /foo Exact a'], 'x.example/foo', 'a'],
  [['x.example /foo Exact a'], 'x.example/bar', 'nothing'],
  [['x.example /foo Exact a'], 'x.example/foo/', 'nothing'],
  [['x.example /foo/ Exact a'], 'x.example/foo', 'nothing'],
  [['x.example /foo Prefix a'], 'x.example/foo/', 'a'],
  [['x.example /foo/ Prefix a'], 'x.example/foo', 'a'],
  [['x.example /aaa/bb Prefix a'], 'x.example/aaa/bbb', 'nothing'],
  [['x.example /aaa/bbb/ Prefix a'], 'x.example/aaa/bbb/ccc', 'a'],
  [['x.example / Prefix a', 'x.example /aaa Prefix b'], 'x.example/aaa/ccc', 'b'],
  [['x.example / Prefix a', 'x.example /aaa Prefix b', 'x.example /aaa/bbb Prefix c'], 'x.example/aaa/bbb', 'c'],
  [['x.example /foo Prefix a', 'x.example /foo Exact b'], 'x.example/foo', 'b'],
  [['x.example /foo Prefix a', 'x.example /foo Exact b'], 'x.example/foo/x', 'a'],
  [['x.example /foo ImplementationSpecific a'], 'x.example/foobar', 'nothing'],
  [['*.example / Prefix a', 'x.example / Prefix b'], 'x.example/', 'b'],
  [['*.example / Prefix a'], 'y.example/', 'a'],
  [['*.example / Prefix a'], 'x.y.example/', 'nothing'],
  [['*.example / Prefix a'], 'example/', 'nothing'],
  [['* / Prefix a', 'x.example /foo Prefix b'], 'x.example/bar', 'a'],
  // Different spellings of a path must match the same rule.
  [['x.example / Prefix a', 'x.example /admin Prefix b'], 'x.example/%61dmin/x', 'b'],
  [['x.example / Prefix a', 'x.example /admin Prefix b'], 'x.example//admin', 'b'],
  [['x.example / Prefix a', 'x.example /admin Prefix b'], 'x.example/admin%2fx', 'refused'],
  [['x.example / Prefix a', 'x.example /admin Prefix b'], 'x.example/admin;x=1/y', 'refused'],
  [['x.example / Prefix a', 'x.example /admin Prefix b'], 'x.example/y%2fz', 'a'],
  [['x.example / Prefix a'], 'x.example/a/..%2fb', 'refused'],
  [['x.example / Prefix a'], 'x.example/a/..;/b', 'refused'],
  [['x.example / Prefix a'], 'x.example/a%00b', 'refused'],
  [['x.example / Prefix a'], 'x.example/CORP%5cbob/Icon%0D/a%09b', 'a'],
  [['x.example / Prefix a'], 'x.example/a%5c..%5cb', 'refused'],
  [['x.example / Prefix a'], 'x.example/a/.%09./b', 'refused'],
  [['x.example / Prefix a', 'x.example /admin Prefix b'], 'x.example/admin%5cx', 'refused'],
  [['x.example / Prefix a', 'x.example /admin Prefix b'], 'x.example/ad%0amin', 'refused'],
  [['x.example / Prefix a', 'x.example /v1/admin Prefix b'], 'x.example/v1;p%5cq/admin%5cx', 'refused'],
  [['x.example / Prefix a'], 'x.example/a%b', 'refused'],
];
for (const [rules, url, want] of PATHS)
  test(`with the Ingress rules ${rules.join(', ')}, ${url} is routed to ${want}`, (t) => {
    t.is(ask(made([ingress({ rules })]), url), want);
  });

const CLASS = (name: string, controller: string, isDefault = false): IngressClass => ({
  metadata: { name, ...(isDefault ? { annotations: { 'ingressclass.kubernetes.io/is-default-class': 'true' } } : {}) },
  spec: { controller },
});
const OURS = CLASS('kontiki', 'kontiki/ingress');
const CLASSES: [title: string, given: Given, classes: IngressClass[], isOurs: boolean][] = [
  ['no class', {}, [OURS], true],
  ['no class, and another is the default', {}, [OURS, CLASS('nginx', 'k8s.io/ingress-nginx', true)], false],
  ['our class', { className: 'kontiki' }, [OURS], true],
  ['our class, which somebody deleted', { className: 'kontiki' }, [], true],
  ['a class of another name with our controller', { className: 'web' }, [CLASS('web', 'kontiki/ingress')], true],
  ['the class of another controller', { className: 'nginx' }, [CLASS('nginx', 'k8s.io/ingress-nginx')], false],
  ['a class that does not exist', { className: 'nginx' }, [OURS], false],
  ['the old annotation', { annotations: { 'kubernetes.io/ingress.class': 'traefik' } }, [OURS], false],
];
for (const [title, given, classes, isOurs] of CLASSES)
  test(`an Ingress with ${title} is ${isOurs ? '' : 'not '}served`, (t) => {
    const tabled = made([ingress({ ...given, rules: ['x.example / Prefix a'] })], { classes });
    t.is(ask(tabled, 'x.example/'), isOurs ? 'a' : 'nothing');
  });

test('a default backend serves the hosts of its Ingress, and all others only if the Ingress has no rules', (t) => {
  const sites = [
    ingress({ defaultBackend: 'a', rules: ['x.example /x Prefix b'] }),
    ingress({ name: 'y', defaultBackend: 'b', rules: ['y.example /y Prefix a'] }),
    ingress({ name: 'z', rules: ['* /z Prefix c'] }),
  ];
  const urls = ['x.example/x', 'x.example/y', 'y.example/', 'other.example/z', 'other.example/'];
  const answers = (all: Ingress[]): string[] => urls.map((url) => ask(made(all), url));
  t.deepEqual(answers(sites), ['b', 'a', 'b', 'c', 'nothing']);
  t.deepEqual(answers([...sites, ingress({ name: 'rest', defaultBackend: 'd' })]), ['b', 'a', 'b', 'c', 'd']);
  t.deepEqual(
    made(sites).reports.flatMap(({ problems }) => problems),
    [],
  );
});

test('when two Ingresses have the same path, the older one wins and the newer one is reported as Overlap', (t) => {
  const young = ingress({ name: 'young', rules: ['x.example / Prefix a'] });
  const old = ingress({ name: 'old', age: 9, rules: ['x.example / Prefix b'] });
  const tabled = made([young, old]);
  t.is(ask(tabled, 'x.example/'), 'b');
  t.deepEqual(
    tabled.reports.map(({ ingress: one, problems }) => [one.metadata.name, problems.map(({ reason }) => reason)]),
    [
      ['old', []],
      ['young', ['Overlap']],
    ],
  );
});

test('Service ports are resolved by name and by number, and terminating Pods are used only when there are no others', (t) => {
  const { table } = made([ingress({ rules: ['x.example /a Prefix a:http', 'x.example /b Prefix b:80'] })]);
  t.deepEqual(
    Object.values(table.pools).map(({ endpoints }) => endpoints),
    [[{ host: '10.0.0.1', port: 8080 }], [{ host: '10.0.0.2', port: 8080 }]],
  );
});

const WRONG: [given: Given, message: RegExp][] = [
  [{ rules: ['x.example / Prefix missing'] }, /^Service missing does not exist in namespace default$/],
  [{ rules: ['x.example / Prefix a:81'] }, /^Service a has no port 81; it has 80 \(http\)$/],
  [
    { tls: [{ hosts: ['x.example'], secretName: 'none' }] },
    /^Secret none does not exist: x\.example has a certificate that no browser trusts$/,
  ],
  [{ annotations: { 'proxy-body-size': '8 apples' } }, /proxy-body-size: "8 apples" is not a size such as 8m$/],
  [{ annotations: { 'configuration-snippet': 'x' } }, /configuration-snippet is not supported: it has no effect \(/],
  [
    { annotations: { 'auth-tls-secret': 'x' } },
    /auth-tls-secret: "x" is not a Secret in the namespace of the Ingress with certificates in its key 'ca.crt'$/,
  ],
  [{ annotations: { 'whitelist-source-range': 'home' } }, /whitelist-source-range: "home" is not a list of addresses/],
  [
    { annotations: { 'auth-type': 'basic', 'auth-secret': 'kube-system/x' } },
    /auth-secret: "kube-system\/x" is not a Secret that exists in the namespace/,
  ],
  [
    { annotations: { 'use-regex': 'true' }, rules: ['x.example /a(b ImplementationSpecific a'] },
    /^path \/a\(b: the path is no regular expression/,
  ],
  [
    { annotations: { 'auth-secret': 'logins' }, rules: ['x.example / Prefix a'] },
    /auth-secret has no effect without auth-type: its paths answer 503 until auth-type is added$/,
  ],
  [
    { annotations: { 'auth-signin': 'https://login.example' } },
    /auth-signin has no effect without auth-url: its paths answer 503 until auth-url is added$/,
  ],
  [{ annotations: { 'session-cookie-name': 'a' } }, /session-cookie-name has no effect without affinity$/],
  [
    { annotations: { 'limit-rps': '5', 'limit-allowlist': 'office' } },
    /limit-allowlist: "office" is not a list of addresses/,
  ],
  [{ annotations: { 'force-ssl-redirect': 'yes' } }, /force-ssl-redirect: "yes" is not true or false$/],
  [{ annotations: { satisfy: 'either' } }, /satisfy: "either" is not all or any$/],
  [
    { annotations: { 'allowlist-source-range': '10.0.0.0/8', 'whitelist-source-range': '0.0.0.0/0' } },
    /whitelist-source-range: "0\.0\.0\.0\/0" is not used beside allowlist-source-range$/,
  ],
  [
    { annotations: { 'traefik.ingress.kubernetes.io/router.middlewares': 'default-compress@crd' } },
    /^annotations of other controllers have no effect here: traefik\.ingress\.kubernetes\.io\/router\.middlewares$/,
  ],
  [
    { annotations: { canary: 'true' }, rules: ['x.example / Prefix a'] },
    /^this canary does nothing: no other Ingress has its host and path$/,
  ],
];
for (const [given, message] of WRONG)
  test(`an invalid Ingress gets an Event that matches ${message.source}`, (t) => {
    const [reports] = made([ingress(given)]).reports;
    t.regex(reports?.problems[0]?.message ?? '', message);
  });

test('an Ingress path denies all requests when its access control annotation cannot be applied', (t) => {
  const protections: Record<string, string>[] = [
    { 'whitelist-source-range': 'home' },
    { 'auth-type': 'basic', 'auth-secret': 'gone' },
    { 'auth-tls-secret': 'x' },
    { 'auth-type': 'digest' },
    { 'auth-url': 'x' },
    { 'auth-url': 'http://127.0.0.1:8080/' },
    { 'auth-url': 'http://judge/', 'auth-response-headers': 'X-User X-Groups' },
    { 'auth-type': 'basic', 'auth-secret': 'logins', 'auth-secret-type': 'auth-maps' },
    { 'auth-secret': 'logins' },
    { 'auth-signin': 'https://login.example' },
    { 'auth-tls-verify-client': 'on' },
    { 'auth-tls-match-cn': 'CN=ann' },
    { 'auth-url': 'http://judge/', 'auth-proxy-set-headers': 'headers' },
    { 'enable-global-auth': 'true' },
    { 'enable-modsecurity': 'true' },
    { 'whitelist-source-ranges': '10.0.0.0/8' },
    { 'rewrite-target': '/ HTTP/1.1\r\n\r\nGET /' },
    { 'ingress.kubernetes.io/auth-type': 'basic' },
    { 'haproxy.org/allow-list': '10.0.0.0/8' },
    { 'traefik.ingress.kubernetes.io/router.middlewares': 'default-redirect@crd,default-staff@crd' },
    { 'traefik.ingress.kubernetes.io/router.middlewares': 'default-auth-headers@crd' },
  ];
  for (const annotations of protections)
    t.truthy(made([ingress({ annotations, rules: ['x.example / Prefix a'] })]).table.routes[0]?.handling.closed);
});

test('an ignored annotation leaves the path open if it protects nothing, or if the Ingress has a protection that applies', (t) => {
  const harmless: Record<string, string>[] = [
    { 'auth-url': 'http://judge/', 'auth-cache-key': '$cookie_a', 'auth-keepalive': '5' },
    { 'enable-global-auth': 'false' },
    { 'auth-tls-verify-client': 'off' },
    { 'auth-realm': 'Staff' },
    { 'proxy-buffering': 'on' },
    { 'alb.ingress.kubernetes.io/inbound-cidrs': '0.0.0.0/0', 'alb.ingress.kubernetes.io/auth-type': 'none' },
    { 'allowlist-source-range': '10.0.0.0/8', 'haproxy.org/allow-list': '10.0.0.0/8' },
  ];
  for (const annotations of harmless) {
    const { table, reports } = made([ingress({ annotations, rules: ['x.example / Prefix a'] })]);
    t.is(table.routes[0]?.handling.closed, undefined);
    t.deepEqual(
      reports[0]?.problems.map(({ reason }) => reason),
      ['UnsupportedAnnotation'],
      JSON.stringify(annotations),
    );
  }
});

test("auth-tls-secret makes the Ingress's hosts request a client certificate from the CAs in the Secret", (t) => {
  const secrets = {
    'default/ca': { metadata: { namespace: 'default', name: 'ca' }, data: { 'ca.crt': btoa(AUTHORITY) } },
  };
  const tabled = (annotations: Record<string, string>) =>
    made(
      [ingress({ annotations: { 'auth-tls-secret': 'default/ca', ...annotations }, rules: ['x.example / Prefix a'] })],
      {
        secrets,
      },
    );
  const { table } = tabled({ 'auth-tls-verify-client': 'optional', 'auth-tls-verify-depth': '2' });
  t.deepEqual(table.clientTrusts, [{ id: 'default/ca', names: ['x.example'], authoritiesPem: AUTHORITY, depth: 2 }]);
  t.deepEqual(table.routes[0]?.handling.clients, { trust: 'default/ca', mode: 'optional' });
  const other = ingress({ name: 'other', rules: ['x.example /b Prefix b', 'y.example / Prefix b'] });
  const own = ingress({ annotations: { 'auth-tls-secret': 'ca' }, rules: ['x.example / Prefix a'] });
  t.deepEqual(
    made([own, other], { secrets }).table.routes.map(({ host, path, handling }) => [
      host + path.value,
      handling.clients?.mode,
    ]),
    [
      ['x.example/b', 'on'],
      ['y.example', undefined],
      ['x.example', 'on'],
    ],
    'as in nginx, the whole host needs them',
  );
  t.deepEqual(tabled({ 'auth-tls-verify-client': 'off' }).table.clientTrusts, []);
  t.truthy(tabled({ 'auth-tls-verify-client': 'yes' }).table.routes[0]?.handling.closed);
});

const SNIPPETS: [isClosing: boolean, snippet: string][] = [
  [false, 'add_header X-Frame-Options deny;'],
  [false, 'add_header X-Frame-Options deny always;\nclient_max_body_size 5m;'],
  [false, 'if ($arg_a) { proxy_set_header X-Zone internal; }'],
  [true, 'add_header X-Frame-Options sameorigin; deny all;'],
  [true, 'add_header X-Frame-Options deny\ndeny all;'],
  [true, 'more_set_headers "A: b"\ndeny all;'],
  [true, 'add_header A "b;\ndeny all;'],
  [true, 'set $color "is #fff"; deny all;'],
  [true, "expires 1h; # it's private\ndeny all; # it's so"],
  [true, 'allow 10.0.0.0/8;\ndeny all;'],
  [true, 'location / { if ($http_x_key != "a") { return 403; } }'],
  [true, 'if ($http_x_key != "a") { return 403; }'],
  [true, 'auth_basic "Members";\nauth_basic_user_file /etc/users;'],
  [true, 'auth_request /check;'],
  [false, 'more_set_headers "X-Frame-Options: deny";'],
  [false, '# deny all;\nproxy_set_header X-Denied no;'],
  [false, 'auth_request_set $user $upstream_http_x_user;\nauth_basic off;'],
  [false, 'return 301 https://new.example/;'],
];
for (const [isClosing, snippet] of SNIPPETS)
  test(`an Ingress path is ${isClosing ? 'blocked because the proxy cannot apply' : 'served despite'} the nginx snippet: ${snippet}`, (t) => {
    const rules = ['x.example / Prefix a'];
    const of = (name: string): boolean =>
      made([ingress({ annotations: { [name]: snippet }, rules })]).table.routes[0]?.handling.closed === name;
    t.deepEqual([of('configuration-snippet'), of('server-snippet')], [isClosing, isClosing]);
  });

test('an nginx server-snippet that restricts individual locations blocks only those locations', (t) => {
  const snippet = `
    location ~ /\\.git { deny all; return 404; }
    location = /metrics { allow 10.0.0.0/8; deny all; }
    location ^~ /admin { auth_basic "Admins"; }
    location /old { return 301 /new; } # deny all;`;
  const [reports] = made([ingress({ annotations: { 'server-snippet': snippet } })]).reports;
  t.regex(
    reports?.problems[0]?.message ?? '',
    /server-snippet is not supported: the paths that it protects answer 503/,
  );
  const { closed, closedPaths } = pathsBlockedBySnippet('server-snippet', snippet);
  t.is(closed, undefined);
  const isClosed = (path: string) => closedPaths?.some((one) => compileRegexp(`(?i)${one}`).groups(path) !== undefined);
  const closing = ['/.git/config', '/a/.git', '/metrics', '/admin', '/administrator'];
  t.deepEqual([...closing, '/', '/a.git', '/metrics/a', '/x/admin', '/old'].filter(isClosed), closing);
});

test("an nginx server-snippet that restricts the whole host also blocks that host's paths in other Ingresses of the namespace", (t) => {
  const { table, reports } = made([
    ingress({ annotations: { 'server-snippet': 'deny all;' }, rules: ['x.example /a Prefix a'] }),
    ingress({ name: 'same', rules: ['x.example /b Prefix b', 'y.example / Prefix b'] }),
    ingress({ name: 'foreign', namespace: 'other', rules: ['x.example /c Prefix c'] }),
  ]);
  t.deepEqual(
    table.routes.filter(({ handling }) => handling.closed !== undefined).map(({ path }) => path.value),
    ['/b', '/a'],
  );
  const problems = reports.find(({ ingress: one }) => one.metadata.name === 'same')?.problems;
  t.regex(
    problems?.[0]?.message ?? '',
    /^x\.example answers 503: annotation .*server-snippet of Ingress default\/web protects/,
  );
});

test('an invalid annotation value never grants more access than the default', (t) => {
  const handlingOf = (annotations: Record<string, string>) =>
    made([ingress({ annotations, rules: ['x.example / Prefix a'] })]).table.routes[0]?.handling;
  const origins = { 'enable-cors': 'true', 'cors-allow-origin': 'https://x.example' };
  t.true(handlingOf(origins)?.cors?.hasCredentials);
  t.false(handlingOf({ ...origins, 'cors-allow-credentials': 'no' })?.cors?.hasCredentials);
  t.deepEqual(handlingOf({ 'limit-rps': '5', 'limit-allowlist': 'office' })?.limits?.free, []);
  t.is(handlingOf({ 'enable-access-log': 'yes' })?.isUnlogged, undefined);
  t.is(handlingOf({ 'enable-access-log': 'False' })?.isUnlogged, true);
  const lists = { 'allowlist-source-range': '10.0.0.0/8', 'whitelist-source-range': '0.0.0.0/0' };
  t.deepEqual(handlingOf(lists)?.allow, ['10.0.0.0/8']);
});

test('an empty whitelist-source-range does not override allowlist-source-range', (t) => {
  const annotations = { 'allowlist-source-range': '10.0.0.0/8', 'whitelist-source-range': '' };
  const { table } = made([ingress({ annotations, rules: ['x.example / Prefix a'] })]);
  t.deepEqual(table.routes[0]?.handling.allow, ['10.0.0.0/8']);
});

test("auth-url uses the endpoints of the Service that it names, and leaves other hosts to the node's DNS", (t) => {
  const poolFor = (url: string) => {
    const { table, reports } = made([ingress({ annotations: { 'auth-url': url }, rules: ['x.example / Prefix b'] })]);
    const pool = table.pools[table.routes[0]?.handling.external?.pool ?? ''];
    return reports[0]?.problems[0]?.message ?? pool?.endpoints[0]?.host;
  };
  t.is(poolFor('http://a.login.svc.cluster.local/oauth2/auth'), '10.0.0.1');
  t.is(poolFor('http://a.login.svc:80/oauth2/auth'), '10.0.0.1');
  t.is(poolFor('https://$host/oauth2/auth'), undefined);
  t.is(poolFor('http://a.login.svc.other.example/'), undefined);
  t.regex(poolFor('http://gone.login.svc/') ?? '', /^auth-url: Service gone does not exist in namespace login/);
});

test('from-to-www-redirect redirects between the host names with and without www', (t) => {
  const annotations = { 'from-to-www-redirect': 'true' };
  const one = ingress({ annotations, rules: ['shop.example / Prefix a', 'www.b.example /b Prefix b'] });
  const redirects = (...more: Ingress[]) =>
    made([one, ...more]).table.routes.flatMap(({ host, handling }) =>
      handling.redirectTo === undefined ? [] : [`${host} to ${handling.redirectTo.host}`],
    );
  t.deepEqual(redirects().toSorted(), ['b.example to www.b.example', 'www.shop.example to shop.example']);
  t.deepEqual(redirects(ingress({ name: 'own', rules: ['b.example /x Prefix c'] })), [
    'www.shop.example to shop.example',
  ]);
});

test('the default-backend annotation serves requests when no Pod is ready, and the errors listed in custom-http-errors', (t) => {
  const annotations = { 'default-backend': 'b', 'custom-http-errors': '404, 503' };
  const given = ingress({ annotations, rules: ['x.example / Prefix a'] });
  const pods = (isReady: boolean) =>
    buildRoutingTable({
      ingresses: [given],
      classes: [],
      secret: () => undefined,
      service,
      slices: (_, name) => (name === 'a' && !isReady ? [] : slices('', name)),
    });
  t.is(ask(pods(true), 'x.example/'), 'a');
  t.is(ask(pods(false), 'x.example/'), 'b');
  const pages = pods(true).table.routes[0]?.handling.errorPages;
  t.deepEqual(pages?.statuses, [404, 503]);
  t.is(pods(true).table.pools[pages?.pool ?? '']?.endpoints[0]?.host, '10.0.0.2');
  t.regex(
    made([ingress({ annotations: { 'custom-http-errors': '404' } })]).reports[0]?.problems[0]?.message ?? '',
    /custom-http-errors has no effect without default-backend$/,
  );
});

test('an ExternalName Service routes to an external host or to a Service in another namespace', (t) => {
  const poolFor = (externalName: string, backend = 'away:8080') => {
    const away = { metadata: {}, spec: { type: 'ExternalName', externalName } } as Service;
    const { table, reports } = buildRoutingTable({
      ingresses: [ingress({ rules: [`x.example / Prefix ${backend}`] })],
      classes: [],
      slices,
      service: (space, name) => (name === 'away' ? away : service(space, name)),
      secret: () => undefined,
    });
    const pool = table.pools[table.routes[0]?.backends[0]?.pool ?? ''];
    return pool?.external ?? pool?.endpoints[0]?.host ?? reports[0]?.problems[0]?.message;
  };
  t.deepEqual(poolFor('away.example'), { host: 'away.example', port: 8080 });
  t.is(poolFor('a.shop.svc.cluster.local', 'away:80'), '10.0.0.1');
  t.is(
    poolFor('away.shop.svc.cluster.local'),
    'Service away leads to Service away, which is of type ExternalName, too',
  );
  t.is(poolFor('localhost'), "Service away leads to 'localhost', where no Service may lead");
  t.is(poolFor('away.example', 'away:http'), 'Service away is of type ExternalName: name the port by its number');
});

test('a canary Ingress splits the traffic of its main Ingress by header first, then by weight', (t) => {
  const main = ingress({ rules: ['x.example / Prefix a'] });
  const canary = ingress({
    name: 'next',
    annotations: { canary: 'true', 'canary-by-header': 'X-Next', 'canary-weight': '20' },
    rules: ['x.example / Prefix b'],
  });
  const tabled = made([main, canary]);
  t.is(ask(tabled, 'x.example/', { 'x-next': 'always' }), 'b');
  t.is(ask(tabled, 'x.example/', { 'x-next': 'never' }), 'a');
  t.is(ask(tabled, 'x.example/'), 'a,b');
  t.deepEqual(
    tabled.table.routes.at(-1)?.backends.map(({ weight }) => weight),
    [80, 20],
  );
});

test('canary-by-header-pattern matches anywhere in the header value and is case-sensitive', (t) => {
  const annotations = { canary: 'true', 'canary-by-header': 'X-Group', 'canary-by-header-pattern': 'beta|^new$' };
  const tabled = made([
    ingress({ rules: ['x.example / Prefix a'] }),
    ingress({ name: 'next', annotations, rules: ['x.example / Prefix b'] }),
  ]);
  const groups = ['team-beta', 'Beta', 'new', 'newer', 'other'];
  t.deepEqual(
    groups.map((group) => ask(tabled, 'x.example/', { 'x-group': group })),
    ['b', 'a', 'b', 'a', 'a'],
  );
});

test('a host with a certificate is served only over TLS, unless the Ingress sets ssl-redirect to false', (t) => {
  const secrets = { 'default/tls': { metadata: {}, data: { 'tls.crt': 'YQ==', 'tls.key': 'YQ==' } } };
  const one = (annotations: Record<string, string>): boolean =>
    made(
      [ingress({ annotations, tls: [{ hosts: ['x.example'], secretName: 'tls' }], rules: ['x.example / Prefix a'] })],
      { secrets },
    ).table.routes[0]?.handling.httpsOnly === true;
  t.true(one({}));
  t.false(one({ 'ssl-redirect': 'false' }));
  const tls = [{ hosts: ['x.example'], secretName: 'tls' }];
  const { table } = buildRoutingTable({
    ingresses: [ingress({ tls, rules: ['x.example / Prefix a', 'y.example / Prefix a'] })],
    classes: [],
    service,
    slices,
    secret: (_, name) => (name === 'tls' ? secrets['default/tls'] : undefined),
    strictTransport: 'max-age=1',
  });
  t.deepEqual(Object.fromEntries(table.routes.map(({ host, handling }) => [host, handling.strictTransport])), {
    'x.example': 'max-age=1',
    'y.example': undefined,
  });
});

test('backend-protocol GRPC and GRPCS use HTTP/2 to the Pods and report errors as gRPC statuses', (t) => {
  for (const [asked, protocol] of [
    ['GRPC', 'h2c'],
    ['grpcs', 'h2'],
    ['HTTPS', 'https'],
  ] as const) {
    const { table, reports } = made([ingress({ rules: ['x / Prefix a'], annotations: { 'backend-protocol': asked } })]);
    const [route] = table.routes;
    t.is(table.pools[route?.backends[0]?.pool ?? '']?.protocol, protocol);
    t.is(route?.handling.isGrpc, protocol === 'https' ? undefined : true);
    t.deepEqual(reports[0]?.problems, []);
  }
});
