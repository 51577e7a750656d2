/** Contract tests that every implementation of the Crypto port must pass. */
import { readFileSync } from 'node:fs';
import type { TestFn } from 'ava';

import type { Crypto } from '#src/base/ports/crypto.ts';

const dayMs = 86_400_000;

export function cryptoContract(test: TestFn, name: string, make: () => { crypto: Crypto; nowMs: number }): void {
  const issued = async (crypto: Crypto) => {
    const authority = await crypto.createAuthority({ commonName: 'peers', validityDays: 3650 });
    const keys = await crypto.generateKeyPair();
    const pem = await crypto.issueCertificate(authority, {
      publicKeyPem: keys.publicKeyPem,
      commonName: 'system:node:n1',
      organizations: ['system:nodes', 'second'],
      dnsNames: ['n1', 'n1.cluster.local'],
      ipAddresses: ['127.0.0.1', '::1'],
      usages: ['server', 'client'],
      validityDays: 30,
    });
    return { authority, pem };
  };

  test(`${name}: an issued certificate has the requested names, addresses and validity`, async (t) => {
    const { crypto, nowMs } = make();
    const { pem } = await issued(crypto);
    t.true(pem.startsWith('-----BEGIN CERTIFICATE-----\n'));
    const facts = crypto.describeCertificate(pem);
    t.like(facts, { commonName: 'system:node:n1', issuerCommonName: 'peers' });
    t.deepEqual(facts.organizations, ['system:nodes', 'second']);
    t.deepEqual(facts.dnsNames, ['n1', 'n1.cluster.local']);
    t.is(facts.ipAddresses[0], '127.0.0.1');
    t.is(facts.ipAddresses.length, 2);
    t.true(facts.notBeforeMs <= nowMs && Math.abs(facts.notAfterMs - nowMs - 30 * dayMs) < 60_000);
    t.regex(facts.fingerprint, /^[0-9a-f]{64}$/);
  });

  test(`${name}: certificate names with special or non-ASCII characters are preserved exactly`, async (t) => {
    const { crypto } = make();
    const authority = await crypto.createAuthority({ commonName: 'Hörde "7", a=b', validityDays: 1 });
    const { publicKeyPem } = await crypto.generateKeyPair();
    const organizations = ['#41', 'a+b, c', '組織', 'x'.repeat(300)];
    const spec = { publicKeyPem, commonName: 'Łukasz', organizations, usages: ['client' as const], validityDays: 1 };
    const pem = await crypto.issueCertificate(authority, spec);
    const names = { commonName: 'Łukasz', organizations, issuerCommonName: 'Hörde "7", a=b' };
    t.like(crypto.describeCertificate(pem), names);
  });

  test(`${name}: verifyCertificate checks the issuer, its key and the validity dates`, async (t) => {
    const { crypto, nowMs } = make();
    const { authority, pem } = await issued(crypto);
    // A certificate authority with the same name but another key must not pass verification.
    const impostor = await crypto.createAuthority({ commonName: 'peers', validityDays: 3650 });
    t.true(await crypto.verifyCertificate(pem, authority.certificatePem, nowMs));
    t.true(await crypto.verifyCertificate(authority.certificatePem, authority.certificatePem, nowMs));
    t.false(await crypto.verifyCertificate(pem, impostor.certificatePem, nowMs));
    t.false(await crypto.verifyCertificate(pem, pem, nowMs), 'a leaf is no authority');
    t.false(await crypto.verifyCertificate(pem, authority.certificatePem, nowMs + 31 * dayMs), 'expired');
    t.false(await crypto.verifyCertificate(pem, authority.certificatePem, nowMs - dayMs), 'not yet valid');
    t.false(await crypto.verifyCertificate('nonsense', authority.certificatePem, nowMs));
  });

  test(`${name}: signRequest keeps the request's names, and never signs beyond the authority's expiry`, async (t) => {
    const { crypto, nowMs } = make();
    const authority = await crypto.createAuthority({ commonName: 'clients', validityDays: 10 });
    const requestPem = readFileSync(new URL('../../../fixtures/signing-requests/serving.pem', import.meta.url), 'utf8');
    const usages = ['digital signature', 'server auth'];
    const pem = await crypto.signRequest(authority, { requestPem, usages, validityMs: 3_600_000 });
    const facts = crypto.describeCertificate(pem);
    t.like(facts, { commonName: 'system:node:n1', issuerCommonName: 'clients', organizations: ['system:nodes'] });
    t.deepEqual([facts.dnsNames, facts.ipAddresses.length], [['n1'], 2]);
    t.true(Math.abs(facts.notAfterMs - nowMs - 3_600_000) < 60_000);
    t.true(await crypto.verifyCertificate(pem, authority.certificatePem, nowMs));
    const long = await crypto.signRequest(authority, { requestPem, usages, validityMs: 365 * dayMs });
    t.true(crypto.describeCertificate(long).notAfterMs <= nowMs + 10 * dayMs + 1000, 'not past its authority');
    const nonsense = crypto.signRequest(authority, { requestPem: 'nonsense', usages, validityMs: 1000 });
    await t.throwsAsync(nonsense, { code: 'CERTIFICATE_INVALID' });
  });

  test(`${name}: an invalid certificate or public key fails with CERTIFICATE_INVALID`, async (t) => {
    const { crypto } = make();
    t.throws(() => crypto.describeCertificate('nonsense'), { code: 'CERTIFICATE_INVALID' });
    const authority = await crypto.createAuthority({ commonName: 'a', validityDays: 1 });
    const spec = { publicKeyPem: 'nonsense', commonName: 'x', usages: ['client' as const], validityDays: 1 };
    await t.throwsAsync(crypto.issueCertificate(authority, spec), { code: 'CERTIFICATE_INVALID' });
  });

  test(`${name}: a signature verifies only with its own key and the signed bytes`, async (t) => {
    const { crypto } = make();
    const own = await crypto.generateKeyPair();
    const other = await crypto.generateKeyPair();
    const bytes = new TextEncoder().encode('header.claims');
    const signature = await crypto.sign(own.privateKeyPem, bytes);
    t.is(signature.length, 64);
    t.true(await crypto.verifySignature(own.publicKeyPem, bytes, signature));
    t.false(await crypto.verifySignature(other.publicKeyPem, bytes, signature));
    t.false(await crypto.verifySignature(own.publicKeyPem, new TextEncoder().encode('header.claim5'), signature));
    t.false(await crypto.verifySignature(own.publicKeyPem, bytes, signature.with(3, (signature[3] ?? 0) ^ 1)));
    t.false(await crypto.verifySignature(own.publicKeyPem, bytes, new Uint8Array()));
    t.false(await crypto.verifySignature('nonsense', bytes, signature));
  });

  test(`${name}: a certificate can be used as a public key for signature verification and key agreement`, async (t) => {
    const { crypto } = make();
    const authority = () => crypto.createAuthority({ commonName: 'site', validityDays: 1 });
    const a = await authority();
    const b = await authority();
    const c = await authority();
    const bytes = new TextEncoder().encode('record');
    const signature = await crypto.sign(a.privateKeyPem, bytes);
    t.true(await crypto.verifySignature(a.certificatePem, bytes, signature));
    t.false(await crypto.verifySignature(b.certificatePem, bytes, signature));
    const shared = crypto.agree(a.privateKeyPem, b.certificatePem);
    t.is(shared.length, 32);
    t.deepEqual(crypto.agree(b.privateKeyPem, a.certificatePem), shared);
    t.notDeepEqual(crypto.agree(c.privateKeyPem, a.certificatePem), shared);
    t.throws(() => crypto.agree(a.privateKeyPem, 'nonsense'), { code: 'CERTIFICATE_INVALID' });
  });

  test(`${name}: describePublicKey returns a stable, unique key id and two coordinates`, async (t) => {
    const { crypto } = make();
    const own = await crypto.generateKeyPair();
    const other = await crypto.generateKeyPair();
    const facts = crypto.describePublicKey(own.publicKeyPem);
    t.deepEqual(crypto.describePublicKey(own.publicKeyPem), facts);
    t.not(facts.keyId, crypto.describePublicKey(other.publicKeyPem).keyId);
    for (const text of Object.values(facts)) t.regex(text, /^[\w-]{43,64}$/);
    t.throws(() => crypto.describePublicKey('nonsense'), { code: 'CERTIFICATE_INVALID' });
  });

  test(`${name}: a leaf certificate expires no later than its authority`, async (t) => {
    const { crypto } = make();
    const authority = await crypto.createAuthority({ commonName: 'a', validityDays: 1 });
    const { publicKeyPem } = await crypto.generateKeyPair();
    const spec = { publicKeyPem, commonName: 'x', usages: ['client' as const], validityDays: 30 };
    const leaf = crypto.describeCertificate(await crypto.issueCertificate(authority, spec));
    t.is(leaf.notAfterMs, crypto.describeCertificate(authority.certificatePem).notAfterMs);
  });

  test(`${name}: a certificate can be backdated, but not before its authority's notBefore`, async (t) => {
    const { crypto, nowMs } = make();
    const authority = await crypto.createAuthority({ commonName: 'a', validityDays: 900, backdatedDays: 100 });
    const { publicKeyPem } = await crypto.generateKeyPair();
    const spec = { publicKeyPem, commonName: 'x', usages: ['client' as const], validityDays: 30 };
    const issue = async (backdatedDays: number) =>
      crypto.describeCertificate(await crypto.issueCertificate(authority, { ...spec, backdatedDays }));
    const aDayAgoMs = nowMs - dayMs;
    t.true(Math.abs((await issue(1)).notBeforeMs - aDayAgoMs) < dayMs / 2);
    const { notBeforeMs } = crypto.describeCertificate(authority.certificatePem);
    t.is((await issue(200)).notBeforeMs, notBeforeMs);
  });

  test(`${name}: extendAuthority postpones an authority's expiry, and its existing certificates remain valid`, async (t) => {
    const { crypto, nowMs } = make();
    const short = await crypto.createAuthority({ commonName: 'a', validityDays: 1 });
    const { publicKeyPem } = await crypto.generateKeyPair();
    const spec = { publicKeyPem, commonName: 'x', usages: ['client' as const], validityDays: 30 };
    const long = await crypto.extendAuthority(short, 900);
    const leaf = await crypto.issueCertificate(long, spec);
    t.true(await crypto.verifyCertificate(leaf, long.certificatePem, nowMs + 20 * dayMs));
    t.false(await crypto.verifyCertificate(leaf, short.certificatePem, nowMs + 20 * dayMs));
    t.true(await crypto.verifyCertificate(await crypto.issueCertificate(short, spec), long.certificatePem, nowMs));
  });

  test(`${name}: a bundle of several authorities is trusted, and one authority can cross-sign another`, async (t) => {
    const { crypto, nowMs } = make();
    const old = await crypto.createAuthority({ commonName: 'old', validityDays: 30 });
    const next = await crypto.createAuthority({ commonName: 'next', validityDays: 900 });
    const { publicKeyPem } = await crypto.generateKeyPair();
    const spec = { publicKeyPem, commonName: 'x', usages: ['client' as const], validityDays: 10 };
    const leaf = await crypto.issueCertificate(next, spec);
    t.false(await crypto.verifyCertificate(leaf, old.certificatePem, nowMs));
    t.true(await crypto.verifyCertificate(leaf, old.certificatePem + next.certificatePem, nowMs));
    const crossed = await crypto.crossSign(old, next.certificatePem);
    t.true(await crypto.verifyCertificate(crossed, old.certificatePem, nowMs));
    t.true(await crypto.verifyCertificate(leaf, crossed, nowMs), 'it has the name and the key of the next one');
    const { notAfterMs } = crypto.describeCertificate(old.certificatePem);
    t.is(crypto.describeCertificate(crossed).notAfterMs, notAfterMs);
  });

  test(`${name}: encrypted bytes decrypt only with the same key and context`, async (t) => {
    const { crypto } = make();
    const key = crypto.sha256(new TextEncoder().encode('key'));
    const plain = new TextEncoder().encode('a secret');
    const sealed = await crypto.seal(key, plain, 'keys/peers');
    t.is(sealed.length, 12 + plain.length + 16);
    t.notDeepEqual(await crypto.seal(key, plain, 'keys/peers'), sealed, 'a nonce is never used twice');
    t.deepEqual(await crypto.open(key, sealed, 'keys/peers'), plain);
    const broken = { code: 'SEAL_BROKEN' };
    await t.throwsAsync(crypto.open(key, sealed, 'keys/other'), broken);
    await t.throwsAsync(crypto.open(crypto.sha256(key), sealed, 'keys/peers'), broken);
    const damaged = sealed.slice();
    damaged[14] = (damaged[14] ?? 0) ^ 1;
    await t.throwsAsync(crypto.open(key, damaged, 'keys/peers'), broken);
    await t.throwsAsync(crypto.open(key, sealed.subarray(0, 5), 'keys/peers'), broken);
    t.deepEqual(crypto.openNow(key, sealed, 'keys/peers'), plain, 'both forms are one');
    t.deepEqual(await crypto.open(key, crypto.sealNow(key, plain, 'a'), 'a'), plain);
    t.throws(() => crypto.openNow(key, damaged, 'keys/peers'), broken);
  });

  test(`${name}: a long text opens into the given memory, and damage at its end is detected`, (t) => {
    const { crypto } = make();
    const key = new Uint8Array(32).fill(3);
    const plain = Uint8Array.from({ length: 100_001 }, (_, at) => at % 251);
    const sealed = crypto.sealNow(key, plain, 'a');
    const into = new Uint8Array(sealed.length);
    const opened = crypto.openNow(key, sealed, 'a', into);
    t.true(opened.buffer === into.buffer);
    t.is(Buffer.compare(opened, plain), 0);
    sealed[plain.length] = sealed[plain.length]! ^ 1;
    t.throws(() => crypto.openNow(key, sealed, 'a', into), { code: 'SEAL_BROKEN' });
  });

  test(`${name}: sha256 matches the FIPS 180-4 vector, and equal compares byte arrays`, (t) => {
    const { crypto } = make();
    const digest = crypto.sha256(new TextEncoder().encode('abc'));
    const hex = Array.from(digest, (byte) => byte.toString(16).padStart(2, '0')).join('');
    t.is(hex, 'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad', 'FIPS 180-4, example B.1');
    t.true(crypto.equal(digest, digest.slice()));
    t.false(crypto.equal(digest, digest.subarray(1)));
  });
}
