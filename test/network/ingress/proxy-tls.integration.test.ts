/**
 * Tests of TLS at the proxy, as in ingress-nginx and Gateway API: client certificates, the default certificate, and
 * HSTS.
 */
import { once } from 'node:events';
import { connect as connectSecurely, type ConnectionOptions } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import type { MutualTlsSettings, RouteProxySettings } from '#src/network/ingress/route.ts';
import { freePort } from '#test/support/free-port.ts';
import { INGRESSES, ingressLab } from '#test/support/ingress-lab.ts';
import { ingressAt } from '#test/support/ingress-objects.ts';
import {
  certificate,
  echo,
  getFrom,
  HOST,
  listenerOf,
  pod,
  poolOf,
  proxyLab,
  routeOf,
  seen,
} from '#test/support/ingress-proxy.ts';
import { revocationListOf } from '#test/support/revocation-list.ts';

async function ask(port: number, name: string, host: string, more: ConnectionOptions = {}, ...fields: string[]) {
  const socket = connectSecurely({ port, host: HOST, servername: name, rejectUnauthorized: false, ...more });
  socket.write(getFrom(host, '/', ...fields), 'latin1');
  let all = '';
  socket.on('data', (part: Buffer) => (all += part.toString('latin1')));
  socket.on('error', () => undefined);
  await once(socket, 'close');
  return all;
}

const crypto = createCrypto();
async function clientOf(commonName: string) {
  const authority = await crypto.createAuthority({ commonName: `CA of ${commonName}`, validityDays: 1 });
  const { publicKeyPem, privateKeyPem } = await crypto.generateKeyPair();
  const spec = { publicKeyPem, commonName, usages: ['client' as const], validityDays: 1 };
  const cert = await crypto.issueCertificate(authority, spec);
  const revoke = () => revocationListOf(authority, [cert]);
  return { authoritiesPem: authority.certificatePem, shown: { cert, key: privateKeyPem }, revoke };
}

async function lab(t: ExecutionContext, handling: RouteProxySettings, trust: Omit<MutualTlsSettings, 'names' | 'id'>) {
  const proxy = await proxyLab(t);
  const clients = handling.clients ?? { trust: 'default/ca', mode: 'on' };
  const table = {
    pools: { pods: poolOf([await pod(t, echo)]) },
    routes: [
      routeOf('/', 'pods', { host: 'safe.example', handling: { ...handling, clients } }),
      routeOf('/', 'pods', { host: 'open.example' }),
    ],
    certificates: [
      await certificate('safe.example', 'default/safe'),
      await certificate('open.example', 'default/open'),
    ],
  };
  const useTrust = ({ authoritiesPem, revocationsPem }: typeof trust) => {
    const given = { authoritiesPem, ...(revocationsPem && { revocationsPem }) };
    return proxy.use({ ...table, clientTrusts: [{ id: 'default/ca', names: ['safe.example'], ...given }] });
  };
  await useTrust(trust);
  return { ...proxy, useTrust };
}

test('auth-tls-secret admits only clients with a certificate from the CA, and passes the certificate to the Pod', async (t) => {
  const friend = await clientOf('friend');
  const stranger = await clientOf('stranger');
  const clients = { trust: 'default/ca', mode: 'on', isPassedOn: true } as const;
  const { https } = await lab(t, { clients }, friend);
  const forged = ['ssl-client-verify: SUCCESS', 'ssl-client-subject-dn: CN=forged'];
  const answer = await ask(https, 'safe.example', 'safe.example', friend.shown, ...forged);
  t.regex(answer, /^HTTP\/1\.1 200 /);
  t.like(seen(answer).headers, {
    'ssl-client-verify': 'SUCCESS',
    'ssl-client-subject-dn': 'CN=friend',
    'ssl-client-issuer-dn': 'CN=CA of friend',
  });
  t.is(decodeURIComponent(seen(answer).headers['ssl-client-cert'] ?? '').trim(), friend.shown.cert.trim());
  for (const shown of [{}, stranger.shown])
    t.regex(await ask(https, 'safe.example', 'safe.example', shown), /^HTTP\/1\.1 400 /);
  t.regex(await ask(https, 'open.example', 'open.example'), /^HTTP\/1\.1 200 /);
  t.regex(await ask(https, 'open.example', 'safe.example', friend.shown), /^HTTP\/1\.1 400 /);
});

test('a new revocation list ends the open connection of a revoked client, and refuses its next one', async (t) => {
  const friend = await clientOf('friend');
  const { https, useTrust } = await lab(t, {}, friend);
  const options = { port: https, host: HOST, servername: 'safe.example', rejectUnauthorized: false };
  const kept = connectSecurely({ ...options, ...friend.shown });
  kept.write('GET / HTTP/1.1\r\nHost: safe.example\r\n\r\n');
  t.regex(String(await once(kept, 'data')), /^HTTP\/1\.1 200 /);
  const closed = once(kept.resume(), 'close');
  await useTrust({ ...friend, revocationsPem: [await friend.revoke()] });
  await closed;
  t.regex(await ask(https, 'safe.example', 'safe.example', friend.shown), /^HTTP\/1\.1 400 /);
});

test('a revocation list that OpenSSL cannot read admits nobody, and leaves other hosts alone', async (t) => {
  const friend = await clientOf('friend');
  const revocationsPem = ['-----BEGIN X509 CRL-----\nMAYFAAUABQA=\n-----END X509 CRL-----'];
  const { https } = await lab(t, {}, { ...friend, revocationsPem });
  t.regex(await ask(https, 'safe.example', 'safe.example', friend.shown), /^HTTP\/1\.1 400 /);
  t.regex(await ask(https, 'open.example', 'open.example'), /^HTTP\/1\.1 200 /);
});

test('auth-tls-verify-client admits a client without a certificate in optional mode, and any certificate when the Pod decides', async (t) => {
  const friend = await clientOf('friend');
  const stranger = await clientOf('stranger');
  const { https } = await lab(t, { clients: { trust: 'default/ca', mode: 'optional' } }, friend);
  t.is(seen(await ask(https, 'safe.example', 'safe.example')).headers['ssl-client-verify'], 'NONE');
  t.regex(await ask(https, 'safe.example', 'safe.example', stranger.shown), /^HTTP\/1\.1 400 /);
  const other = await lab(t, { clients: { trust: 'default/ca', mode: 'ask' } }, friend);
  const told = seen(await ask(other.https, 'safe.example', 'safe.example', stranger.shown)).headers;
  t.regex(told['ssl-client-verify'] ?? '', /^FAILED:/);
});

test('auth-tls-error-page redirects clients without a certificate to that page', async (t) => {
  const errorPage = 'https://help.example/certificates';
  const { https } = await lab(t, { clients: { trust: 'default/ca', mode: 'on', errorPage } }, await clientOf('friend'));
  t.regex(
    await ask(https, 'safe.example', 'safe.example'),
    /^HTTP\/1\.1 302 [^]*Location: https:\/\/help\.example\/cert/,
  );
});

test('a TLS session with one host cannot be resumed with another host that trusts a different CA', async (t) => {
  const friend = await clientOf('friend');
  const stranger = await clientOf('stranger');
  const { https, use } = await proxyLab(t);
  const hosts = { a: friend, b: stranger };
  await use({
    pools: { pods: poolOf([await pod(t, echo)]) },
    routes: Object.keys(hosts).map((name) =>
      routeOf('/', 'pods', { host: `${name}.example`, handling: { clients: { trust: name, mode: 'on' } } }),
    ),
    certificates: [await certificate('a.example', 'default/a'), await certificate('b.example', 'default/b')],
    clientTrusts: Object.entries(hosts).map(([id, { authoritiesPem }]) => ({
      id,
      names: [`${id}.example`],
      authoritiesPem,
    })),
  });
  let session: Buffer | undefined;
  const socket = connectSecurely({
    port: https,
    host: HOST,
    servername: 'a.example',
    rejectUnauthorized: false,
    ...friend.shown,
  });
  socket.on('session', (one) => (session = one));
  socket.write(getFrom('a.example', '/'));
  socket.resume();
  await once(socket, 'close');
  const more = session === undefined ? friend.shown : { ...friend.shown, session };
  t.regex(await ask(https, 'b.example', 'b.example', more), /^HTTP\/1\.1 400 /);
});

test('GatewayFrontendClientCertificateValidation: the listener closes connections without a valid certificate', async (t) => {
  const friend = await clientOf('friend');
  const stranger = await clientOf('stranger');
  const { use } = await proxyLab(t);
  const port = await freePort();
  const listener = listenerOf(port, '', { protocol: 'https' });
  const table = {
    pools: { pods: poolOf([await pod(t, echo)]) },
    routes: [routeOf('/', 'pods', { listener: listener.id })],
    certificates: [await certificate('a.example', 'default/a', listener.id)],
    listeners: [listener],
  };
  const trust = { id: listener.id, names: [''], listener: listener.id, authoritiesPem: friend.authoritiesPem };
  await use({ ...table, clientTrusts: [{ ...trust, isRequired: true }] });
  t.regex(await ask(port, 'a.example', 'a.example', friend.shown), /^HTTP\/1\.1 200 /);
  for (const shown of [{}, stranger.shown]) t.is(await ask(port, 'a.example', 'a.example', shown), '');
  await use({ ...table, clientTrusts: [trust] });
  t.regex(await ask(port, 'a.example', 'a.example'), /^HTTP\/1\.1 200 /);
});

test('the default certificate is presented when no other matches, and Strict-Transport-Security is sent only over TLS', async (t) => {
  const { http, https, use } = await proxyLab(t);
  const strictTransport = 'max-age=31536000; includeSubDomains';
  const pods = await pod(t, (request, response) => {
    if (request.url === '/own') response.setHeader('strict-transport-security', 'max-age=0');
    response.end('page');
  });
  await use({
    pools: { pods: poolOf([pods]) },
    routes: [routeOf('/', 'pods', { handling: { strictTransport } })],
    certificates: [
      { ...(await certificate('any.example', 'default/any')), names: [], isDefault: true },
      await certificate('ingress.invalid', ''),
    ],
  });
  const socket = connectSecurely({ port: https, host: HOST, servername: 'x.example', rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  t.is(socket.getPeerCertificate().subject.CN, 'any.example');
  socket.destroy();
  const found = (answer: string): string | undefined => /strict-transport-security: (.*)/i.exec(answer)?.[1]?.trim();
  t.is(found(await ask(https, 'x.example', 'x.example')), strictTransport);
  const plain = await fetch(`http://${HOST}:${http}/`);
  t.is(plain.headers.get('strict-transport-security'), null);
});

test("a certificate that lacks one Ingress's host gives no Event to the other Ingresses that share its Secret", async (t) => {
  const proxy = await proxyLab(t);
  const shared = await certificate('a.example', 'default/tls');
  await proxy.use({ certificates: [shared, { ...shared, names: ['b.example'] }] });
  const c = await ingressLab();
  const node = await c.addNode('n1', '192.0.2.1', 1);
  for (const name of ['a', 'b']) {
    const one = ingressAt(`default/${name}`, `${name}.example/`);
    await c.create(INGRESSES, { ...one, spec: { ...one.spec, tls: [{ secretName: 'tls' }] } });
  }
  await c.pass(3000);
  for (const message of proxy.told) if (message.type === 'certificates') node.sayAsProxy(message);
  await c.pass(3000);
  t.deepEqual(await c.events('BadCertificate'), ['Secret tls: its certificate is not for b.example']);
});
