/** The filter ExternalAuth of an HTTPRoute, from the object to what the client, the Pod and the login service receive. */
import type { IncomingHttpHeaders } from 'node:http';
import test, { type ExecutionContext } from 'ava';
import type { RouteFilter } from '#src/network/ingress/gateway/objects.ts';
import { buildGatewayRoutingTable } from '#src/network/ingress/gateway/table.ts';
import { freePort } from '#test/support/free-port.ts';
import { factsOf, gateway, httpRoute, service } from '#test/support/gateways.ts';
import { echo, get, pod, proxyLab, say, seen } from '#test/support/ingress-proxy.ts';

type Login = NonNullable<RouteFilter['externalAuth']>;

async function lab(t: ExecutionContext, settings: Partial<Login>) {
  const asked: { line: string; headers: IncomingHttpHeaders }[] = [];
  const login = await pod(t, ({ method, url, headers }, response) => {
    asked.push({ line: `${method} ${url}`, headers });
    const status = Number(headers.authorization ?? 302);
    const told =
      status === 200 ? { 'X-User': 'ann', 'X-Group': 'staff' } : { Location: '/login', 'Set-Cookie': 'state=1' };
    response.writeHead(status, { ...told, 'Content-Type': 'text/html' }).end('<p>log in</p>');
  });
  const port = await freePort();
  const externalAuth = { protocol: 'HTTP', backendRef: { name: 'login', port: 80 }, ...settings };
  const rules = [{ filters: [{ type: 'ExternalAuth', externalAuth }], backendRefs: [{ name: 'app', port: 80 }] }];
  const services = [
    service('app', { pods: [await pod(t, echo)] }),
    service('login', { pods: [login] }),
    service('login', { namespace: 'auth', pods: [login] }),
  ];
  const table = buildGatewayRoutingTable(
    factsOf({ gateways: [gateway('gate', { port })], routes: [httpRoute('r', { rules })], services }),
  );
  await (await proxyLab(t)).use(table.part);
  return { port, asked, state: table.routes[0] };
}

test("the service gets the client's method, host and path behind its prefix, and only the allowed headers", async (t) => {
  const { port, asked } = await lab(t, {
    http: { path: '/check/', allowedHeaders: ['Cookie', 'X-Real-IP'], allowedResponseHeaders: ['X-User', 'X-Role'] },
  });
  const fields = [
    'Authorization: 200',
    'Cookie: a=b',
    'X-Other: c',
    'X-Real-IP: 203.0.113.9',
    'X-User: admin',
    'X-Role: admin',
    'Content-Length: 2',
  ];
  const answer = seen(await say(port, `${get('/a?b', ...fields).replace('GET', 'PUT')}up`));
  t.like(asked[0], {
    line: 'PUT /check/a?b',
    headers: {
      host: 'x.example',
      cookie: 'a=b',
      'x-other': undefined,
      'x-real-ip': '127.0.0.1',
      'content-length': '0',
    },
  });
  t.like(answer, {
    body: 'up',
    headers: { 'x-user': 'ann', 'x-role': undefined, 'x-group': undefined, 'x-other': 'c' },
  });
});

test("without allowedResponseHeaders the Pod gets all of the service's headers, but for those of its body", async (t) => {
  const { port } = await lab(t, {});
  const { headers } = seen(
    await say(port, get('/', 'Authorization: 200', 'X-User: admin', 'Content-Type: application/json')),
  );
  t.like(headers, { 'x-user': 'ann', 'x-group': 'staff', 'content-type': 'application/json', host: 'x.example' });
});

test("a refused client gets the service's response, and only 200 admits", async (t) => {
  const { port } = await lab(t, {});
  t.regex(
    await say(port, get('/')),
    /^HTTP\/1\.1 302 [^]*Location: \/login\r\nSet-Cookie: state=1\r\nContent-Type: text\/html\r\n[^]*\r\n\r\n<p>log in<\/p>$/,
  );
  t.regex(await say(port, get('/', 'Authorization: 202')), /^HTTP\/1\.1 403 /);
});

const UNUSABLE: [title: string, settings: Partial<Login>, reason: RegExp][] = [
  ['gRPC', { protocol: 'GRPC' }, /only HTTP is supported/],
  ['forwardBody', { forwardBody: { maxSize: 1 } }, /sends no bodies/],
  ['a missing Service', { backendRef: { name: 'gone', port: 80 } }, /Service gone does not exist/],
  [
    'a Service of another namespace without a grant',
    { backendRef: { name: 'login', namespace: 'auth', port: 80 } },
    /no ReferenceGrant/,
  ],
];
for (const [title, settings, reason] of UNUSABLE)
  test(`with ${title}, every request gets 500 and the status says why`, async (t) => {
    const { port, asked, state } = await lab(t, settings);
    t.regex(await say(port, get('/', 'Authorization: 200')), /^HTTP\/1\.1 500 /);
    t.deepEqual(asked, []);
    t.regex(JSON.stringify([state?.dropped, state?.unresolved]), reason);
  });
