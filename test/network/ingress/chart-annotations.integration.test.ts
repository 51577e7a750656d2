/** Tests of the annotations that popular charts use: headers, `upstream-hash-by` and `ssl-passthrough`. */
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect, createServer } from 'node:tls';
import test from 'ava';
import type { Ingress } from '#src/api/objects/networking.ts';
import { emptyKeyedRoutingTable } from '#src/network/ingress/parts.ts';
import { createPodBalancer, type PodBalancerChoice } from '#src/network/ingress/process/balance.ts';
import { IngressRouteIndex } from '#src/network/ingress/sites.ts';
import { buildRoutingTable, type RoutingTableInputs } from '#src/network/ingress/table.ts';
import { CONFIG_MAPS, INGRESSES, ingressLab } from '#test/support/ingress-lab.ts';
import {
  certificate,
  echo,
  get,
  HOST,
  pod,
  poolOf,
  portOf,
  proxyLab,
  routeOf,
  say,
  seen,
  signed,
} from '#test/support/ingress-proxy.ts';

function ingress(annotations: Record<string, string>, { name = 'web', host = 'x.example', path = '/' } = {}): Ingress {
  const backend = { service: { name: 'web', port: { number: 80 } } };
  const prefixed = Object.entries(annotations).map(([key, value]) => [`nginx.ingress.kubernetes.io/${key}`, value]);
  return {
    metadata: { name, namespace: 'default', annotations: Object.fromEntries(prefixed) as Record<string, string> },
    spec: { rules: [{ host, http: { paths: [{ path, pathType: 'Prefix', backend }] } }] },
  };
}

const referencesTo = (ports: readonly number[]): Omit<RoutingTableInputs, 'ingresses' | 'classes'> => ({
  service: () => ({ metadata: { name: 'web' }, spec: { ports: [{ port: 80 }] } }),
  slices: () =>
    ports.map((port) => ({ metadata: {}, addressType: 'IPv4', endpoints: [{ addresses: [HOST] }], ports: [{ port }] })),
  secret: () => undefined,
  configMap: () => ({ metadata: {}, data: { 'X-Price': '$5' } }),
});

function built(ports: readonly number[], ...ingresses: Ingress[]) {
  const { table, reports } = buildRoutingTable({ ...referencesTo(ports), classes: [], ingresses });
  return { table, problems: reports.flatMap(({ problems }) => problems.map(({ message }) => message)) };
}

test('snippets and custom-headers change the headers of requests and responses', async (t) => {
  const { http, use } = await proxyLab(t);
  const port = await pod(t, (request, response) => {
    response.statusCode = request.url === '/missing' ? 404 : 200;
    echo(
      request,
      response.setHeader('X-Powered-By', 'PHP').setHeader('X-Debug-Id', 'PHP').setHeader('X-Frame-Options', 'ALLOWALL'),
    );
  });
  const { table, problems } = built(
    [port],
    ingress({
      'custom-headers': 'default/headers',
      'proxy-body-size': '1',
      'server-snippet': 'add_header X-Server "a; b" always;',
      'configuration-snippet': `
        # A comment; deny all;
        more_set_headers "X-Frame-Options: deny" 'X-Seen: \${host}!';
        add_header Cache-Control immutable;
        proxy_hide_header X-Powered-By; more_clear_headers "x-DEBUG*";
        proxy_http_version 1.1; proxy_set_header Connection $connection_upgrade;
        proxy_set_header X-Tenant $remote_user; proxy_set_header X-Copy "$http_x_in $arg_q $cookie_c";
        proxy_set_header Accept-Encoding "";`,
    }),
  );
  t.deepEqual(problems, []);
  await use(table);
  const sent = ['X-Tenant: forged', 'X-In: 1', 'Cookie: b=0; c=3', 'Accept-Encoding: br'];
  const page = await say(http, get('/?q=2', ...sent, `Authorization: Basic ${btoa('ann:secret')}`));
  t.like(seen(page).headers, { 'x-tenant': 'ann', 'x-copy': '1 2 3', 'accept-encoding': undefined });
  t.regex(page, /Cache-Control: immutable\r\n/);
  t.notRegex(page, /PHP|ALLOWALL/);
  const missing = await say(http, get('/missing', ...sent));
  t.is(seen(missing).headers['x-tenant'], undefined);
  t.notRegex(missing, /immutable/);
  const ownAnswer = await say(http, get('/', 'Content-Length: 2'));
  t.regex(ownAnswer, /^HTTP\/1\.1 413 /);
  for (const answer of [page, missing, ownAnswer])
    for (const line of ['X-Frame-Options: deny', 'X-Seen: x.example!', 'X-Server: a; b', 'X-Price: $5'])
      t.true(answer.includes(`\r\n${line}\r\n`), `${line} in ${answer}`);
});

test('a 413 names the limit to the visitor, and the limit and its annotation in the log', async (t) => {
  const { http, use, logged } = await proxyLab(t);
  const small = ingress({ 'proxy-body-size': '2' }, { name: 'small', path: '/small' });
  await use(built([await pod(t, echo)], ingress({}), small).table);
  t.regex(await say(http, get('/', 'Content-Length: 3000000')), /413: the request body is larger than 1 MiB\n$/);
  const inChunks = `${get('/small', 'Transfer-Encoding: chunked')}3\r\nabc\r\n0\r\n\r\n`;
  t.regex(await say(http, inChunks), /413: the request body is larger than 2 bytes\n$/);
  t.is((await logged(/" 413 .*(?:1 MiB|2 bytes); raise the annotation \S+\/proxy-body-size"/g, 2)).length, 2);
});

const CAUSES: [snippet: string, cause: string][] = [
  ['add_header A b', 'a ";" is missing after add_header'],
  ['more_set_headers "A: b"\nmore_set_headers "C: d";', 'a ";" is missing after more_set_headers'],
  ['add_header A "b;', 'a quote is not closed'],
  ['add_header A $upstream_addr;', 'the variable "$upstream_addr" is unknown'],
  ['add_header "A B" c;', '"A B" in add_header is not a header name'],
  ['proxy_hide_header A*;', '"A*" in proxy_hide_header is not a header name'],
  ['add_header A;', 'add_header takes a name, a value and optionally "always"'],
  ['more_set_headers -s 404 "A: b";', '"-s" in more_set_headers is not a header name'],
  ['if ($arg_a) { add_header A b; }', 'the directive "if" does not set headers'],
  ['add_header A b; rewrite ^ /x;', 'the directive "rewrite" does not set headers'],
  [`add_header A ${'$uri'.repeat(201)};`, 'it has more than 200 variables'],
  ['add_header A b;'.repeat(201), 'it has more than 200 headers'],
];
for (const [snippet, cause] of CAUSES)
  test(`a snippet has no effect, and its Event names the cause: ${JSON.stringify(snippet.slice(0, 80))}`, (t) => {
    const { table, problems } = built([80], ingress({ 'configuration-snippet': snippet }));
    t.is(table.routes[0]?.handling.headerEdits, undefined);
    t.deepEqual(problems, [
      `annotation nginx.ingress.kubernetes.io/configuration-snippet is not supported: it has no effect (${cause})`,
    ]);
  });

const NAMING_A_HEADER: [annotation: string, snippet: string][] = [
  ['configuration-snippet', 'auth_request_set $user $upstream_http_x_user;\nproxy_set_header X-User $user;'],
  ['configuration-snippet', 'proxy_set_header X-User $ssl_client_s_dn;'],
  ['configuration-snippet', 'rewrite ^/a /b; proxy_set_header "x-user" "";'],
  ['configuration-snippet', 'add_header A b\nproxy_set_header X-User ann;'],
  ['configuration-snippet', 'if ($arg_a) { more_set_input_headers -r "A: b" "X-User: ann"; }'],
  ['configuration-snippet', 'more_clear_input_headers "X-Us*";'],
  ['configuration-snippet', 'grpc_set_header X_User ann;'],
  ['configuration-snippet', 'proxy_set_header X-User "";'],
  ['server-snippet', 'more_clear_input_headers X-User;'],
  ['server-snippet', 'location / { proxy_set_header X-User ann; }'],
];

test('a request header that a snippet names never comes from the client, even if the snippet is not applied', async (t) => {
  const { http, use } = await proxyLab(t);
  const port = await pod(t, echo);
  const sibling = ingress({}, { name: 'sibling', path: '/sibling' });
  for (const [annotation, snippet] of NAMING_A_HEADER) {
    await use(
      built([port], ingress({ [annotation]: snippet, 'enable-underscores-in-headers': 'true' }), sibling).table,
    );
    const { headers } = seen(await say(http, get('/', 'X-User: admin', 'X_User: admin', 'X-Other: 1')));
    t.like(headers, { 'x-user': undefined, x_user: undefined, 'x-other': '1' }, snippet);
    const atSibling = seen(await say(http, get('/sibling', 'X-User: admin'))).headers['x-user'];
    t.is(atSibling, annotation === 'server-snippet' ? undefined : 'admin', snippet);
  }
});

test("a snippet that is not applied leaves the proxy's own headers, and those that it only passes on", async (t) => {
  const { http, use } = await proxyLab(t);
  const snippet = `proxy_pass_header Authorization; proxy_set_header Authorization $http_authorization;
    proxy_set_header X-Real-IP $remote_addr; proxy_set_header Host $host;`;
  const { table, problems } = built([await pod(t, echo)], ingress({ 'configuration-snippet': snippet }));
  t.regex(problems.join(), /its only effect is that requests lose x-real-ip \(/);
  await use(table);
  const { headers } = seen(await say(http, get('/', 'Authorization: Bearer a')));
  t.like(headers, { authorization: 'Bearer a', 'x-real-ip': HOST, host: 'x.example' });
});

test('a snippet closes the path if it may set request headers whose names cannot be read', (t) => {
  for (const snippet of [
    'proxy_set_header $name ann;',
    'add_header A "b; proxy_set_header X-User ann;',
    'rewrite_by_lua_block { ngx.req.clear_header("X-User") }',
    'proxy_pass_request_headers off;',
  ])
    t.truthy(built([80], ingress({ 'configuration-snippet': snippet })).table.routes[0]?.handling.closed, snippet);
});

test('a text that expands beyond its bound fails that request alone, and names the cause in the log', async (t) => {
  const { http, use, logged } = await proxyLab(t);
  const port = await pod(t, echo);
  const often = '$args'.repeat(150);
  const cases: Record<string, string>[] = [
    { 'configuration-snippet': `more_set_headers "X-Long: ${often}";` },
    { 'configuration-snippet': `more_set_headers "X-Long: ${often}";`, 'proxy-body-size': '1' },
    { 'configuration-snippet': Array.from({ length: 150 }, (_, i) => `proxy_set_header X-${i} $args;`).join('') },
    { 'upstream-hash-by': often },
    { 'rewrite-target': `https://y.example/${often}` },
    { 'auth-url': `http://web.default.svc/${often}` },
  ];
  for (const annotations of cases) {
    await use(built([port], ingress(annotations)).table);
    const long = `${get(`/?${'a'.repeat(10_000)}`, 'Content-Length: 2')}ab`;
    t.regex(await say(http, long), /^HTTP\/1\.1 500 /);
    t.notRegex(await say(http, get('/?a')), /^HTTP\/1\.1 500 /);
  }
  t.is((await logged(/" 500 .*yield more than 64 KiB/g, cases.length)).length, cases.length);
});

test('a response that HTTP/2 cannot carry fails only its request', async (t) => {
  const { http, use } = await proxyLab(t);
  const port = await pod(t, echo);
  const handling = { answer: { status: 99, text: 'no such status' } };
  await use({ pools: { pods: poolOf([port]) }, routes: [routeOf('/odd', 'pods', { handling }), routeOf('/', 'pods')] });
  const session = connectHttp2(`http://${HOST}:${http}`);
  t.teardown(() => session.destroy());
  t.like((await once(session.request({ ':path': '/odd' }), 'response'))[0], { ':status': 500 });
  t.like((await once(session.request(), 'response'))[0], { ':status': 200 });
});

test('an auth-snippet that sets headers reaches the login service, and any other closes the path', async (t) => {
  const { http, use } = await proxyLab(t);
  const port = await pod(t, ({ url, headers }, response) => {
    response.statusCode = url !== '/auth' || headers['x-site'] === 'x.example GET' ? 200 : 401;
    response.end();
  });
  const statusWith = async (snippet: string): Promise<string | undefined> => {
    const login = { 'auth-url': 'http://web.default.svc.cluster.local/auth', 'auth-snippet': snippet };
    await use(built([port], ingress(login)).table);
    return (await say(http, get('/'))).split(' ')[1];
  };
  t.is(await statusWith('proxy_set_header X-Site "$http_host $request_method";'), '200');
  t.is(await statusWith('proxy_set_header X-Forwarded-Host $http_host;'), '401');
  t.is(await statusWith('if ($request_method = POST) { return 403; }'), '503');
});

test('custom-headers follows its ConfigMap, and a missing one gives an Event', async (t) => {
  const c = await ingressLab();
  await c.addNode('n1', '192.0.2.1', 1);
  await c.create(INGRESSES, ingress({ 'custom-headers': 'headers' }));
  const headers = async (): Promise<unknown> => {
    await c.pass(3000);
    return c.routesAt('n1')[0]?.handling.responseHeaders?.set;
  };
  t.is(await headers(), undefined);
  t.regex((await c.events('BadAnnotation')).join(), /"headers" is not a ConfigMap that exists/);
  await c.create(CONFIG_MAPS, { metadata: { name: 'headers', namespace: 'default' }, data: { A: '1' } });
  t.deepEqual(await headers(), [{ name: 'A', value: '1' }]);
  await c.run(
    c.admin.patch(CONFIG_MAPS, 'headers', { type: 'merge', body: { data: { A: '2' } } }, { namespace: 'default' }),
  );
  t.deepEqual(await headers(), [{ name: 'A', value: '2' }]);
});

test('custom-headers cannot read a ConfigMap of another namespace', (t) => {
  const { table, problems } = built([80], ingress({ 'custom-headers': 'kube-system/headers' }));
  t.is(table.routes[0]?.handling.responseHeaders, undefined);
  t.regex(problems.join(), /is not a ConfigMap that exists in the namespace of the Ingress/);
});

test('custom-headers reports the headers that only the proxy sets', (t) => {
  const { reports } = buildRoutingTable({
    ...referencesTo([80]),
    configMap: () => ({ metadata: {}, data: { A: '1', 'Content-Length': '5' } }),
    classes: [],
    ingresses: [ingress({ 'custom-headers': 'headers' })],
  });
  t.regex(reports[0]?.problems[0]?.message ?? '', /custom-headers: remove Content-Length from ConfigMap headers;/);
});

test('upstream-hash-by sends requests with the same key to the same Pod', async (t) => {
  const { http, use } = await proxyLab(t);
  const ports = await Promise.all(['a', 'b', 'c'].map((name) => pod(t, (_, response) => response.end(name))));
  await use(built(ports, ingress({ 'upstream-hash-by': '$arg_user' })).table);
  const round = async (): Promise<string[]> =>
    await Promise.all(Array.from({ length: 40 }, async (_, i) => (await say(http, get(`/?user=${i}`))).slice(-1)));
  const first = await round();
  t.true(new Set(first).size > 1);
  t.deepEqual(await round(), first);
});

test('the Pod of a silent node gets a turn only when no other is left, but keeps its hash keys', (t) => {
  const held = emptyKeyedRoutingTable();
  held.pools.set('pods', poolOf([81, 82]));
  const balancer = createPodBalancer(held, () => 0, { isSilent: ({ port }) => port === 81 });
  const route = routeOf('/', 'pods');
  const choose = (tried: string[], key?: string) =>
    (balancer.choose(route, [], tried, key) as PodBalancerChoice).endpoint;
  t.deepEqual([choose([]).port, choose([]).port], [82, 82]);
  t.is(choose([choose([]).name]).port, 81);
  t.true(Array.from({ length: 20 }, (_, i) => choose([], `/user/${i}`).port).includes(81));
});

test('hashing spreads keys evenly, and a Pod that leaves moves only its own keys', (t) => {
  const portsFor = (ports: number[]): (number | undefined)[] => {
    const held = emptyKeyedRoutingTable();
    held.pools.set('pods', poolOf(ports));
    const balancer = createPodBalancer(held, Math.random);
    const route = routeOf('/', 'pods');
    return Array.from({ length: 4000 }, (_, i) => {
      const choice = balancer.choose(route, [], [], `/user/${i}`);
      return typeof choice === 'object' ? choice.endpoint.port : undefined;
    });
  };
  const before = portsFor([81, 82, 83, 84]);
  for (const [, keys] of Map.groupBy(before, (port) => port))
    t.true(Math.abs(keys.length - 1000) < 120, `${keys.length}`);
  t.true(portsFor([81, 82, 83]).every((port, i) => port === before[i] || before[i] === 84));
});

test("with ssl-passthrough a host's clients see the Pod's certificate, and other hosts the proxy's", async (t) => {
  const { certificatePem: cert, keyPem: key } = await signed('pod.example');
  const server = createServer({ cert, key }, (socket) => socket.on('error', () => undefined)).listen(0, HOST);
  await once(server, 'listening');
  t.teardown(() => server.close());
  const { https, use } = await proxyLab(t);
  const other = ingress({}, { name: 'other', host: 'y.example' });
  const { table, problems } = built([portOf(server)], ingress({ 'ssl-passthrough': 'true' }), other);
  t.deepEqual(problems, []);
  await use({ ...table, certificates: [await certificate('proxy.example', '')] });
  const shownFor = async (servername: string): Promise<unknown> => {
    const socket = connect({ host: HOST, port: https, servername, rejectUnauthorized: false });
    t.teardown(() => void socket.destroy());
    await once(socket, 'secureConnect');
    return socket.getPeerCertificate().subject.CN;
  };
  t.deepEqual([await shownFor('x.example'), await shownFor('y.example')], ['pod.example', 'proxy.example']);
});

test('a request for a host with ssl-passthrough gets 421 on a connection that was made for another host', async (t) => {
  const { https, use } = await proxyLab(t);
  const others = ['y', 'z'].map((name) => ingress({}, { name, host: `${name}.example` }));
  const { table } = built([await pod(t, echo)], ingress({ 'ssl-passthrough': 'true' }), ...others);
  await use({ ...table, certificates: [await certificate('*.example', '')] });
  const session = connectHttp2(`https://${HOST}:${https}`, { servername: 'y.example', rejectUnauthorized: false });
  t.teardown(() => session.destroy());
  t.like((await once(session.request({ ':authority': 'x.example' }), 'response'))[0], { ':status': 421 });
  t.like((await once(session.request({ ':authority': 'z.example' }), 'response'))[0], { ':status': 200 });
});

const PASSED = { 'ssl-passthrough': 'true' };
const NOT_PASSED: [title: string, ingresses: Ingress[], message: RegExp][] = [
  ['an address list', [ingress({ ...PASSED, 'allowlist-source-range': '10.0.0.0/8' })], /other annotations protect/],
  ['no rule for /', [ingress(PASSED, { path: '/app' })], /needs a rule with the prefix \//],
  ['a wildcard host', [ingress(PASSED, { host: '*.example' })], /without a wildcard/],
];
for (const [title, ingresses, message] of NOT_PASSED)
  test(`ssl-passthrough has no effect, and says so, with ${title}`, (t) => {
    const { table, problems } = built([443], ...ingresses);
    t.false(table.routes.some(({ handling }) => handling.isTlsPassedThrough));
    t.regex(problems.join(), message);
  });

test('ssl-passthrough pauses while another Ingress has a rule for the host, except for an ACME challenge', (t) => {
  const { routes } = emptyKeyedRoutingTable();
  const sites = new IngressRouteIndex(referencesTo([443]), (_, key, part) => {
    if (part === undefined) routes.delete(key);
    else if ('handling' in part) routes.set(key, part);
  });
  const state = (): [boolean, string | undefined] => {
    const message = sites.settle().get('default/web')?.problems[0]?.message;
    return [[...routes.values()].some(({ handling }) => handling.isTlsPassedThrough), message];
  };
  sites.put(ingress(PASSED));
  sites.put(ingress({}, { name: 'solver', path: '/.well-known/acme-challenge/token' }));
  t.deepEqual(state(), [true, undefined]);
  sites.put(ingress({}, { name: 'admin', path: '/admin' }));
  t.deepEqual(state(), [false, 'ssl-passthrough has no effect: Ingress default/admin also has rules for x.example']);
  sites.drop('default/admin');
  t.deepEqual(state(), [true, undefined]);
});

test('a login service that is asked by its URL may answer with as large a head as a Pod', async (t) => {
  const { http, use } = await proxyLab(t);
  const port = await pod(t, ({ url }, response) =>
    response.setHeader('X-Token', url === '/auth' ? 'a'.repeat(40_000) : '').end(),
  );
  await use(
    built([port], ingress({ 'auth-url': 'http://$host/auth' }), ingress({}, { name: 'login', path: '/auth' })).table,
  );
  t.regex(await say(http, get('/')), /^HTTP\/1\.1 200 /);
});
