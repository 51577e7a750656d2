import test from 'ava';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import {
  createTrustBundle,
  issueAgentCertificate,
  rootCaCreatedAtMs,
  TRUST_ROOT_NAMES,
  issueAdminCertificate,
  issuePeerClientCertificate,
  issueFrontProxyCertificate,
  issuePeerCertificate,
  issueServingCertificate,
} from '#src/cluster/pki.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';

const DAY_MS = 86_400_000;
const YEAR_MS = 365 * DAY_MS;

test("node certificates are valid for a month, and the administrator's as long as its root", async (t) => {
  const crypto = createCrypto();
  const trust = await createTrustBundle(crypto);
  const factsOf = ({ certificatePem }: { certificatePem: string }) => crypto.describeCertificate(certificatePem);
  const rootsEnd = factsOf(trust.peer).notAfterMs;
  t.true(rootsEnd > Date.now() + 9 * YEAR_MS);
  const own = {
    peer: await issuePeerCertificate(crypto, trust, 'n1'),
    serving: await issueServingCertificate(crypto, trust, 'n1', { dnsNames: [], ipAddresses: [] }),
    frontProxy: await issueFrontProxyCertificate(crypto, trust),
  };
  for (const [name, leaf] of Object.entries(own)) {
    const { notBeforeMs, notAfterMs } = factsOf(leaf);
    t.true(Math.abs(notAfterMs - Date.now() - 30 * DAY_MS) < 60_000, name);
    t.true(
      Math.abs(notBeforeMs - factsOf(trust.peer).notBeforeMs) < 60_000,
      'a node whose clock is behind takes it, too',
    );
  }
  t.true(factsOf(await issueAdminCertificate(crypto, trust)).notAfterMs >= rootsEnd - 60_000);
  const tool = factsOf(await issuePeerClientCertificate(crypto, trust, 'bench'));
  t.true(tool.notAfterMs < Date.now() + 2 * YEAR_MS, 'a tool asks again');
});

test("the administrator's private key is RSA in PKCS #1 form, which every client can read", async (t) => {
  const crypto = createCrypto();
  const { certificatePem, privateKeyPem } = await issueAdminCertificate(crypto, await createTrustBundle(crypto));
  // fabric8 reads EC keys only if BouncyCastle is installed, and none in PKCS #8.
  t.regex(privateKeyPem, /^-----BEGIN RSA PRIVATE KEY-----\n/);
  t.true(new X509Certificate(certificatePem).checkPrivateKey(createPrivateKey(privateKeyPem)));
});

test('every certificate of a new cluster stays valid when the clock is set back by months', async (t) => {
  const crypto = createCrypto();
  const trust = await createTrustBundle(crypto);
  const all = [
    ...TRUST_ROOT_NAMES.map((root) => trust[root]),
    await issueAdminCertificate(crypto, trust),
    await issuePeerCertificate(crypto, trust, 'n1'),
    await issueAgentCertificate(crypto, trust, 'n2'),
    await issuePeerClientCertificate(crypto, trust, 'bench'),
    await issueServingCertificate(crypto, trust, 'n1', { dnsNames: [], ipAddresses: [] }),
  ].map(({ certificatePem }) => crypto.describeCertificate(certificatePem));
  for (const { commonName, notBeforeMs } of all) t.true(notBeforeMs < Date.now() - 360 * DAY_MS, commonName);
  t.true(Math.abs(rootCaCreatedAtMs(all[0]!) - Date.now()) < 60_000, 'the age of a root does not count that time');
});
