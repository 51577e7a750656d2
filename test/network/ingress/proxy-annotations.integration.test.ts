/** End-to-end tests of Ingress annotations, from the object to the response that a client gets. */
import { once } from 'node:events';
import { createServer as createSecureServer } from 'node:https';
import type { ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import test from 'ava';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { RoutingTable } from '#src/network/ingress/route.ts';
import { headerField } from '#src/network/ingress/process/downstream.ts';
import { createBasicAuthChecker } from '#src/network/ingress/process/logins.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import { echo, get, HOST, pod, proxyLab, say, seen, signed } from '#test/support/ingress-proxy.ts';

const NGINX = 'nginx.ingress.kubernetes.io/';

/** Builds the routing table for an Ingress that matches all hosts and paths, and for its Service with one Pod. */
function tabled(port: number, annotations: Record<string, string>, secret?: Secret): RoutingTable {
  const backend = { service: { name: 'web', port: { number: 80 } } };
  const { table, reports } = buildRoutingTable({
    classes: [],
    ingresses: [
      {
        metadata: {
          name: 'web',
          namespace: 'default',
          annotations: Object.fromEntries(Object.entries(annotations).map(([key, value]) => [NGINX + key, value])),
        },
        spec: { rules: [{ http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }] },
      },
    ],
    service: () => ({ metadata: { name: 'web' }, spec: { ports: [{ port: 80 }] } }),
    slices: () => [
      { metadata: { name: 'web' }, addressType: 'IPv4', endpoints: [{ addresses: [HOST] }], ports: [{ port }] },
    ],
    secret: () => secret,
  });
  if (reports.some(({ problems }) => problems.length > 0)) throw new Error(JSON.stringify(reports));
  return table;
}

test('limit-connections rejects a request over the concurrency limit until another request has finished', async (t) => {
  const { http, use } = await proxyLab(t);
  const held: ServerResponse[] = [];
  let came = Promise.withResolvers<void>();
  const port = await pod(t, (_, response) => {
    held.push(response);
    came.resolve();
  });
  await use(tabled(port, { 'limit-connections': '2' }));
  const first = say(http, get('/'));
  const second = say(http, get('/'));
  while (held.length < 2) {
    await came.promise;
    came = Promise.withResolvers();
  }
  t.regex(await say(http, get('/')), /^HTTP\/1\.1 503 [^]*too many requests at once/);
  held[0]?.end('a');
  await Promise.race([first, second]);
  const third = say(http, get('/'));
  while (held.length < 3) {
    await came.promise;
    came = Promise.withResolvers();
  }
  for (const response of held) response.end('a');
  for (const answer of [first, second, third]) t.regex(await answer, /^HTTP\/1\.1 200 /);

  held.length = 0;
  await use(tabled(port, { 'limit-connections': '1', 'limit-whitelist': '127.0.0.0/8' }));
  const free = [say(http, get('/')), say(http, get('/'))];
  while (held.length < 2) {
    await came.promise;
    came = Promise.withResolvers();
  }
  for (const response of held) response.end('a');
  for (const answer of free) t.regex(await answer, /^HTTP\/1\.1 200 /);
});

test('auth-secret-type: auth-map reads one user from each key of the Secret', async (t) => {
  const { http, use } = await proxyLab(t);
  // The hash of `password`.
  const hash = Buffer.from('{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n').toString('base64');
  const annotations = { 'auth-type': 'basic', 'auth-secret': 'users', 'auth-secret-type': 'auth-map' };
  await use(tabled(await pod(t, echo), annotations, { metadata: {}, data: { ann: hash, bob: hash } }));
  const as = async (login: string): Promise<string> =>
    (await say(http, get('/', `Authorization: Basic ${Buffer.from(login).toString('base64')}`))).slice(9, 12);
  t.deepEqual(
    await Promise.all(['ann:password', 'bob:password', 'ann:wrong', 'cat:password', 'auth:password'].map(as)),
    [...['200', '200'], ...['401', '401', '401']],
  );
  t.regex(await say(http, get('/')), /^HTTP\/1\.1 401 [^]*WWW-Authenticate: Basic/);
});

test('many concurrent requests with the same basic auth credentials all pass', async (t) => {
  // A test vector of crypt_blowfish: the hash of `U*U`.
  const users = { ann: '$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW' };
  const fields = [headerField('Authorization', `Basic ${Buffer.from('ann:U*U').toString('base64')}`)];
  const page = { method: 'GET', target: '/', host: 'x.example', authority: 'x.example', fields, length: 0 };
  const logins = createBasicAuthChecker();
  const all = await Promise.all(Array.from({ length: 30 }, () => logins.check(users, page, HOST)));
  t.deepEqual([...new Set(all)], ['valid']);
});

test('a login that cannot be checked now is not called wrong, and a guesser does not lock out other addresses', async (t) => {
  const users = { ann: '{PLAIN}right' };
  const logins = createBasicAuthChecker();
  const check = async (password: string, address: string): Promise<string> => {
    const fields = [headerField('Authorization', `Basic ${btoa(`ann:${password}`)}`)];
    return await logins.check(
      users,
      { method: 'GET', target: '/', host: '', authority: '', fields, length: 0 },
      address,
    );
  };
  const guesses = Array.from({ length: 100 }, (_, i) => check(`guess ${i}`, '192.0.2.1'));
  t.deepEqual(await Promise.all([check('right', '192.0.2.1'), check('right', '192.0.2.2')]), ['busy', 'valid']);
  t.deepEqual([...new Set(await Promise.all(guesses))], ['invalid', 'busy']);
});

test('backend-protocol: HTTPS connects to Pods over TLS, with the host as the server name', async (t) => {
  const { http, use } = await proxyLab(t);
  const { certificatePem: cert, keyPem: key } = await signed('pod.example');
  const names: string[] = [];
  const server = createSecureServer({ cert, key }, echo).listen(0, HOST);
  server.on('secureConnection', ({ servername }) => names.push(String(servername)));
  await once(server, 'listening');
  t.teardown(() => {
    server.close();
    server.closeAllConnections();
  });
  await use(tabled((server.address() as AddressInfo).port, { 'backend-protocol': 'HTTPS' }));
  const text = 'POST /a HTTP/1.1\r\nHost: x.example\r\nConnection: close\r\nContent-Length: 2\r\n\r\nhi';
  for (let i = 0; i < 3; i += 1) t.like(seen(await say(http, text)), { url: '/a', body: 'hi' });
  t.deepEqual(names, ['x.example']);
});
