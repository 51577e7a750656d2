/** Tests of which server certificates outgoing connections trust, over real TLS on loopback. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import type { HttpFetchOptions } from '#src/base/ports/http.ts';
import { postToAlertReceiver } from '#src/telemetry/notify/post.ts';
import { validateMetricsSettings } from '#src/telemetry/settings-object.ts';

const http = createHttp();
const crypto = createCrypto();
const folder = mkdtempSync(join(tmpdir(), 'kontiki-trust-'));
let port = 0;
let pems: Record<'root' | 'issuing' | 'own' | 'stranger', string>;
let stop: () => Promise<void>;

test.before(async () => {
  const [root, issuing, stranger] = await Promise.all(
    ['root', 'issuing', 'stranger'].map((commonName) => crypto.createAuthority({ commonName, validityDays: 1 })),
  );
  const signed = await crypto.crossSign(root!, issuing!.certificatePem);
  const keys = await crypto.generateKeyPair();
  const own = await crypto.issueCertificate(
    { ...issuing!, certificatePem: signed },
    {
      publicKeyPem: keys.publicKeyPem,
      commonName: 'hook',
      usages: ['server'],
      validityDays: 1,
      dnsNames: ['hook.default.svc'],
      ipAddresses: ['127.0.0.1', '192.0.2.7'],
    },
  );
  pems = { root: root!.certificatePem, issuing: signed, own, stranger: stranger!.certificatePem };
  const server = await http.serve({
    listen: [{ host: '127.0.0.1', port: 0 }],
    certificatePem: own + signed,
    privateKeyPem: keys.privateKeyPem,
    clientAuthorityPem: pems.root,
    handle(_request, response) {
      response.head(200, {});
      response.end();
    },
  });
  port = server.ports[0] ?? 0;
  stop = () => server.close(0);
  // Add an authority to the machine, as an administrator would. The file is read when the first connection needs it.
  writeFileSync(join(folder, 'machine.pem'), pems.root);
  process.env['SSL_CERT_FILE'] = join(folder, 'machine.pem');
});
test.after.always(async () => {
  await stop();
  rmSync(folder, { recursive: true });
});

const ask = async (trust: Partial<HttpFetchOptions>): Promise<number | string> => {
  const asked = { method: 'GET', url: `https://127.0.0.1:${port}/`, timeoutMs: 20_000, bodyBytesMax: 100 };
  return await http.fetch({ ...asked, ...trust }).then(
    ({ status }) => status,
    (error: { code: string }) => error.code,
  );
};

const NOT_TRUSTED = 'HTTP_CERTIFICATE';
for (const [what, trust, want] of [
  ['the root', () => ({ authorityPem: pems.root }), 200],
  ['the issuing authority alone', () => ({ authorityPem: pems.issuing }), 200],
  ["the server's own certificate", () => ({ authorityPem: pems.own }), 200],
  ['an authority that has not signed it', () => ({ authorityPem: pems.stranger }), NOT_TRUSTED],
  ['the authorities of the machine', () => ({ systemAuthorities: true }), 200],
  ['an address as the name', () => ({ authorityPem: pems.root, serverName: '192.0.2.7' }), 200],
  ['another address as the name', () => ({ authorityPem: pems.root, serverName: '192.0.2.8' }), NOT_TRUSTED],
  ['the name of a Service', () => ({ systemAuthorities: true, serverName: 'hook.default.svc' }), 200],
  ['another name', () => ({ systemAuthorities: true, serverName: 'other.default.svc' }), NOT_TRUSTED],
] as [string, () => Partial<HttpFetchOptions>, number | string][])
  test(`an HTTPS request verified against ${what} results in ${want}`, async (t) => {
    t.is(await ask(trust()), want);
  });

test('an alert webhook behind a Service is contacted at its address, and its certificate is verified against the configured name', async (t) => {
  for (const [name, ca, want] of [
    ['hook.default.svc', pems.own, 200],
    ['other.default.svc', pems.own, 'ERR_TLS_CERT_ALTNAME_INVALID'],
    ['hook.default.svc', pems.stranger, 'UNABLE_TO_GET_ISSUER_CERT_LOCALLY'],
  ] as const) {
    const { alerts = [] } = validateMetricsSettings({ alerts: [{ webhook: `https://${name}/alerts`, ca }] });
    const request = { headers: {}, body: '{}', timeoutMs: 20_000, trust: alerts[0]! };
    const told = postToAlertReceiver(`https://127.0.0.1:${port}/alerts`, request).then(
      ({ status }) => status,
      (error: { code: string }) => error.code,
    );
    t.is(await told, want, name);
  }
  t.throws(() => validateMetricsSettings({ alerts: [{ webhook: 'https://a', ca: 'none' }] }), {
    message: /'alerts\[0\]\.ca' is/,
  });
});
