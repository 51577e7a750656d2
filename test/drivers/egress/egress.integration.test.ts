/**
 * Tests connections that leave the cluster, on a machine whose environment names a proxy. All servers are on loopback.
 */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import { type AddressInfo, connect, type LookupFunction, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { createServer as createTlsServer } from 'node:tls';
import test from 'ava';
import { createRenewalInfoReader } from '#src/drivers/acme/renewal.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { type EgressRoute, openEgressConnection, sendEgressRequest } from '#src/drivers/egress/egress.ts';
import { sendMail } from '#src/drivers/egress/mail.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { postLogBatch } from '#src/telemetry/logs/send/outcome.ts';
import { postToAlertReceiver } from '#src/telemetry/notify/post.ts';
import { createScrapeRequester } from '#src/telemetry/scrape/request.ts';
import { startForwardProxy } from '#test/support/forward-proxy.ts';
import { mailServer } from '#test/telemetry/notify/smtp.ts';

const crypto = createCrypto();
const http = createHttp();
const authority = await crypto.createAuthority({ commonName: 'company', validityDays: 1 });
const { publicKeyPem, privateKeyPem: key } = await crypto.generateKeyPair();
const cert = await crypto.issueCertificate(authority, {
  publicKeyPem,
  commonName: 'outside',
  usages: ['server'],
  validityDays: 1,
  dnsNames: ['outside.test'],
});
const folder = mkdtempSync(join(tmpdir(), 'kontiki-egress-'));
writeFileSync(join(folder, 'machine.pem'), authority.certificatePem);

const servers: Server[] = [];
async function portOf(server: Server): Promise<number> {
  servers.push(server);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as AddressInfo).port;
}
const received: IncomingMessage['headers'][] = [];
function answer(request: IncomingMessage, response: ServerResponse): void {
  received.push(request.headers);
  void text(request).then((body) => response.end(JSON.stringify({ url: request.url, body })));
}
const plain = `outside.test:${await portOf(createServer(answer))}`;
const securePort = await portOf(createSecureServer({ cert, key }, answer));
const secure = `outside.test:${securePort}`;
const proxy = await startForwardProxy();
for (const name of ['https_proxy', 'http_proxy', 'no_proxy']) delete process.env[name];
Object.assign(process.env, {
  SSL_CERT_FILE: join(folder, 'machine.pem'),
  HTTPS_PROXY: `http://bob:p%40ss@${proxy.address}`,
  HTTP_PROXY: proxy.address,
  NO_PROXY: 'near.test',
});

test.beforeEach(() => {
  proxy.asked.length = 0;
  received.length = 0;
});
test.after.always(() => {
  proxy.close();
  for (const server of servers) server.close();
  rmSync(folder, { recursive: true });
});

const LIMITS = { timeoutMs: 20_000, bodyBytesMax: 1000 };
const get = (url: string, timeoutMs = LIMITS.timeoutMs) =>
  http.fetch({ ...LIMITS, method: 'GET', url, systemAuthorities: true, timeoutMs });
const toLoopback: LookupFunction = (_host, _options, done) => done(null, [{ address: '127.0.0.1', family: 4 }]);
const unresolved: LookupFunction = (_host, _options, done) => done(new Error('no such name'), '');

async function statusOf(url: string, route: EgressRoute): Promise<number | undefined> {
  const [response] = (await once(sendEgressRequest(new URL(url), {}, route).end(), 'response')) as [IncomingMessage];
  return response.resume().statusCode;
}

const SENDERS: Record<string, (url: string) => Promise<unknown>> = {
  'the Http port': get,
  'a streamed request': async (url) =>
    await (await http.open({ ...LIMITS, method: 'GET', url, systemAuthorities: true })).read(),
  'an ACME renewal': (url) => createRenewalInfoReader(http, url, { systemAuthorities: true })(''),
  'an alert': (url) => postToAlertReceiver(url, { headers: {}, body: '{}', timeoutMs: LIMITS.timeoutMs }),
  'a batch of logs': (url) =>
    postLogBatch({ url, headers: {}, lookup: unresolved }, '', { type: 'text/plain', body: 'a' }),
  "a monitor's request": async (url) => {
    const asked = { url, headers: {}, server: {}, tls: { isVerified: true }, timeoutMs: LIMITS.timeoutMs };
    return await text(await createScrapeRequester({ lookup: unresolved }).send(asked));
  },
};
for (const [name, send] of Object.entries(SENDERS))
  test.serial(`${name} uses the machine's proxy and certificate authorities, and sends a User-Agent`, async (t) => {
    await send(`https://${secure}/a`);
    await send(`http://${plain}/b?c=d`);
    t.is(proxy.asked.length, 2);
    t.is(proxy.asked[0], `CONNECT ${secure} as bob:p@ss`);
    t.true(proxy.asked[1]?.endsWith(` http://${plain}/b?c=d`));
    t.deepEqual(
      received.map((headers) => [headers.host, headers['user-agent'], headers['proxy-authorization']]),
      [secure, plain].map((host) => [host, 'Kontiki', undefined]),
    );
  });

test.serial(
  "a request body, the URL's credentials and the caller's User-Agent arrive through a proxy tunnel",
  async (t) => {
    const { body } = await http.fetch({
      ...LIMITS,
      method: 'PUT',
      url: `https://ann:pw@${secure}/a?b`,
      headers: { 'User-Agent': 'own' },
      body: Buffer.from('data'),
      authorityPem: authority.certificatePem,
    });
    t.deepEqual(JSON.parse(Buffer.from(body).toString()), { url: '/a?b', body: 'data' });
    t.like(received[0], { 'user-agent': 'own', authorization: `Basic ${btoa('ann:pw')}` });
  },
);

test.serial("the server certificate's name and authority are verified inside a proxy tunnel", async (t) => {
  await t.throwsAsync(get(`https://other.test:${securePort}/`), { code: 'HTTP_CERTIFICATE' });
  const { certificatePem: authorityPem } = await crypto.createAuthority({ commonName: 'stranger', validityDays: 1 });
  await t.throwsAsync(http.fetch({ ...LIMITS, method: 'GET', url: `https://${secure}/`, authorityPem }), {
    code: 'HTTP_CERTIFICATE',
  });
  t.deepEqual(received, []);
});

test.serial('a node, a Service and a host in NO_PROXY are reached directly', async (t) => {
  const url = `http://${plain}/`;
  t.is(await statusOf(url, { isInCluster: true, lookup: toLoopback }), 200);
  t.is(await statusOf(url, { address: '127.0.0.1' }), 200);
  t.is(await statusOf(url.replace('outside', 'near'), { lookup: toLoopback }), 200);
  t.deepEqual(proxy.asked, []);
});

test.serial(
  'a user-supplied host name that resolves to a local address is rejected before the proxy is contacted',
  async (t) => {
    const guard = { refusal: () => new Error('local') };
    await t.throwsAsync(statusOf(`http://${plain}/`, { guard, lookup: toLoopback }), { message: 'local' });
    await t.throwsAsync(statusOf(`https://${secure}/`, { guard, lookup: toLoopback }), { message: 'local' });
    t.deepEqual(proxy.asked, []);
  },
);

test.serial(
  "the error for a proxy's refusal names the proxy, the variable and the NO_PROXY workaround, but not the password",
  async (t) => {
    await t.throwsAsync(get('https://denied.test/'), {
      code: 'HTTP_UNREACHABLE',
      message: `no connection through the proxy ${proxy.address} (HTTPS_PROXY): the proxy answered 403; to connect directly, add denied.test to NO_PROXY`,
    });
  },
);

test.serial('each kind of connection through an unresponsive proxy fails at its deadline', async (t) => {
  await t.throwsAsync(get('https://silent.test/', 100), { code: 'HTTP_TIMEOUT' });
  await t.throwsAsync(postToAlertReceiver('https://silent.test/', { headers: {}, body: '', timeoutMs: 100 }), {
    message: /through the proxy .* did not answer in time/,
  });
  await t.throwsAsync(openEgressConnection({ host: 'silent.test', port: 25 }, { timeoutMs: 100 }), {
    message: /through the proxy .* did not answer in time/,
  });
});

const MAIL = { from: 'a@example.com', to: 'b@example.com', subject: 'Disk full', text: 'x' };

test.serial(
  "mail is sent through a proxy tunnel, even when the SMTP greeting arrives together with the proxy's response",
  async (t) => {
    const { port, mail } = await mailServer(t);
    await sendMail({ host: 'mail.test', port, tls: 'optional', timeoutMs: LIMITS.timeoutMs }, MAIL);
    t.regex(await mail, /Subject: Disk full/);
    t.deepEqual(proxy.asked, [`CONNECT mail.test:${port} as bob:p@ss`]);
  },
);

test.serial("mail over TLS trusts the machine's certificate authorities and verifies the server's name", async (t) => {
  const inner = await mailServer(t);
  const port = await portOf(
    createTlsServer({ cert, key }, (socket) => {
      const to = connect(inner.port, '127.0.0.1').on('error', () => undefined);
      socket
        .on('error', () => undefined)
        .pipe(to)
        .pipe(socket);
    }),
  );
  const server = { host: 'outside.test', port, tls: 'implicit', timeoutMs: LIMITS.timeoutMs } as const;
  await t.throwsAsync(sendMail({ ...server, host: 'other.test' }, MAIL), { message: /altnames/ });
  await sendMail(server, MAIL);
  t.regex(await inner.mail, /Subject: Disk full/);
});
