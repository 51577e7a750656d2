/** Tests the ACME driver against a real certificate authority (Pebble). */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test from 'ava';
import { type AcmeAccount, type AcmeProgress, acmeRetryAfterMs, type AcmeSettings } from '#src/base/ports/acme.ts';
import { createAcme } from '#src/drivers/acme/acme.ts';
import { createRenewalInfoReader } from '#src/drivers/acme/renewal.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { eventually } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { pebblePath, startPebble } from '#test/support/pebble.ts';

const withPebble = needs('pebble', pebblePath !== undefined);

/**
 * The fixture that all tests share: a web server with configurable responses, and a certificate authority that
 * validates challenges against it.
 */
let shared: ReturnType<typeof start> | undefined;
async function start() {
  const answers = new Map<string, string>();
  const server = createServer((request, response) => {
    const text = answers.get(`${request.headers.host?.split(':')[0]}${request.url}`);
    response.writeHead(text === undefined ? 404 : 200).end(text);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return { answers, server, pebble: await startPebble((server.address() as AddressInfo).port) };
}

test.after.always(async () => {
  const { server, pebble } = (await shared) ?? {};
  server?.close();
  await pebble?.stop();
});

async function lab() {
  const { answers, pebble } = await (shared ??= start());
  const { privateKeyPem } = await createCrypto().generateKeyPair();
  const { directory, authorityPem } = pebble;
  const settings = { directory, authorityPem, accountKeyPem: privateKeyPem, email: 'admin@shop.example' };
  return { answers, settings, account: await createAcme(createHttp()).open(settings) };
}

const until = (account: AcmeAccount, url: string, wanted: AcmeProgress['status']): Promise<AcmeProgress> =>
  eventually(`the order is ${wanted}`, 10_000, async () => {
    const progress = await account.poll(url);
    return progress.status === wanted && progress;
  });

withPebble(
  'ACME: a host that answers its challenge gets a certificate, even when another process finishes the order',
  async (t) => {
    const { answers, settings, account } = await lab();
    const names = ['shop.example', 'www.shop.example'];
    const { url, challenges } = await account.order(names);
    t.deepEqual(challenges.map(({ host }) => host).toSorted(), names);
    for (const { host, token, text } of challenges) answers.set(`${host}/.well-known/acme-challenge/${token}`, text);
    await account.validate(url);
    const other = await createAcme(createHttp()).open({ ...settings, email: undefined });
    await other.validate(url);
    await until(other, url, 'ready');
    const { privateKeyPem } = await createCrypto().generateKeyPair();
    await other.finalize(url, { names, keyPem: privateKeyPem });
    await until(other, url, 'valid');
    const { dnsNames } = createCrypto().describeCertificate(await other.download(url));
    t.deepEqual(dnsNames.toSorted(), names);
  },
);

withPebble("ACME: the authority's reason for rejecting a host name is reported", async (t) => {
  const { account } = await lab();
  const { url } = await account.order(['shop.lost']);
  await account.validate(url);
  const { problems } = await until(account, url, 'invalid');
  t.is(problems[0]?.host, 'shop.lost');
  t.regex(problems[0]?.message ?? '', /shop\.lost/);
  const refused = await t.throwsAsync(account.order(['no name']));
  t.true(isKontikiError(refused, 'ACME_REFUSED'), refused.message);
});

withPebble(
  'ACME: an authority that drops the connection, is busy or is untrusted gives ACME_UNREACHABLE, with any Retry-After',
  async (t) => {
    const { settings } = await lab();
    const broken = createServer((request, response) => {
      if (request.url === '/busy')
        response.writeHead(503, { 'retry-after': '90' }).end('{"detail":"come back at noon"}');
      else request.destroy();
    }).listen(0, '127.0.0.1');
    await once(broken, 'listening');
    t.teardown(() => void broken.close());
    const url = `http://127.0.0.1:${(broken.address() as AddressInfo).port}`;
    const cases: [Partial<AcmeSettings>, RegExp][] = [
      [{ directory: `${url}/gone` }, /hang up/],
      [{ directory: `${url}/busy` }, /answers 503: come back at noon/],
      [{ authorityPem: undefined }, /not trusted/],
    ];
    for (const [other, message] of cases) {
      const error = await t.throwsAsync(createAcme(createHttp()).open({ ...settings, ...other }), { message });
      t.true(isKontikiError(error, 'ACME_UNREACHABLE'), error.message);
      t.is(acmeRetryAfterMs(error), /noon/.test(error.message) ? 90_000 : 0);
    }
  },
);

withPebble(
  'ACME: an authority that requires external account binding accepts only an account with its key',
  async (t) => {
    const key = Buffer.from('a key of thirty-two bytes, always').toString('base64url');
    const pebble = await startPebble(80, { externalAccounts: { customer: key } });
    t.teardown(() => pebble.stop());
    const { privateKeyPem } = await createCrypto().generateKeyPair();
    const { directory, authorityPem } = pebble;
    const settings = { directory, authorityPem, accountKeyPem: privateKeyPem };
    const acme = createAcme(createHttp());
    const refused = await t.throwsAsync(acme.open(settings));
    t.true(isKontikiError(refused, 'ACME_REFUSED'), refused.message);
    const account = await acme.open({ ...settings, externalAccount: { id: 'customer', key } });
    t.is((await account.order(['shop.example'])).challenges.length, 1);
    t.is(await account.renewal?.(EXAMPLE), undefined, 'this authority says nothing about renewals');
  },
);

/** The certificate of RFC 9773, appendix A. */
const EXAMPLE = `-----BEGIN CERTIFICATE-----
MIIBQzCB66ADAgECAgUAh2VDITAKBggqhkjOPQQDAjAVMRMwEQYDVQQDEwpFeGFt
cGxlIENBMCIYDzAwMDEwMTAxMDAwMDAwWhgPMDAwMTAxMDEwMDAwMDBaMBYxFDAS
BgNVBAMTC2V4YW1wbGUuY29tMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEeBZu
7cbpAYNXZLbbh8rNIzuOoqOOtmxA1v7cRm//AwyMwWxyHz4zfwmBhcSrf47NUAFf
qzLQ2PPQxdTXREYEnKMjMCEwHwYDVR0jBBgwFoAUaYhba4dGQEHhs3uEe6CuLN4B
yNQwCgYIKoZIzj0EAwIDRwAwRAIge09+S5TZAlw5tgtiVvuERV6cT4mfutXIlwTb
+FYN/8oCIClDsqBklhB9KAelFiYt9+6FDj3z4KGVelYM5MdsO3pK
-----END CERTIFICATE-----
`;

test("ACME: the driver fetches a certificate's renewal information, and does not fetch it again too early", async (t) => {
  const asked: string[] = [];
  const server = createServer((request, response) => {
    asked.push(request.url ?? '');
    const { port } = server.address() as AddressInfo;
    if (request.url === '/directory')
      response.end(JSON.stringify({ renewalInfo: `http://127.0.0.1:${port}/renewal-info` }));
    else {
      response.setHeader('retry-after', '7200');
      const suggestedWindow = { start: '2027-01-02T04:00:00Z', end: '2027-01-03T04:00:00Z' };
      response.end(JSON.stringify({ suggestedWindow }));
    }
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => void server.close());
  const directory = `http://127.0.0.1:${(server.address() as AddressInfo).port}/directory`;
  const renewal = createRenewalInfoReader(createHttp(), directory, {});
  const fromMs = Date.parse('2027-01-02T04:00:00Z');
  const untilMs = Date.parse('2027-01-03T04:00:00Z');
  for (let i = 0; i < 2; i += 1) t.deepEqual(await renewal(EXAMPLE), { fromMs, untilMs, againMs: 7_200_000 });
  t.deepEqual(asked, ['/directory', '/renewal-info/aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE']);
});
