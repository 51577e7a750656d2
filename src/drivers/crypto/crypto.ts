/**
 * Implements the Crypto port with node:crypto: keys, signatures, encryption, and parsing certificates.
 * Imports: ports, base.
 * Read next: certificates.ts (issuing certificates).
 */
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  generateKeyPair,
  sign,
  timingSafeEqual,
  verify as verifyBytes,
  X509Certificate as NodeCertificate,
} from 'node:crypto';
import { promisify } from 'node:util';

import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { splitPemBlocks } from '#src/base/pem.ts';
import type { CertificateInfo, Crypto, KeyPair, PublicKeyInfo } from '#src/base/ports/crypto.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { openSealedBytes, sealBytes } from './sealing.ts';

/** Creates the real implementation of the Crypto port. */
export function createCrypto(): Crypto {
  return {
    createAuthority: async (spec) => (await import('./certificates.ts')).createCertificateAuthority(spec),
    extendAuthority: async (authority, days) => (await import('./certificates.ts')).extendCaValidity(authority, days),
    crossSign: async (authority, pem) => (await import('./certificates.ts')).crossSignAuthority(authority, pem),
    generateKeyPair: makeKeyPair,
    generateToolKeyPair: makeToolKeyPair,
    issueCertificate: async (authority, spec) => (await import('./certificates.ts')).issueCertificate(authority, spec),
    signRequest: async (authority, spec) => (await import('./certificates.ts')).signCertificateRequest(authority, spec),
    describeCertificate,
    holdsKey,
    verifyCertificate: async (pem, authorityPem, atMs) => verify(pem, authorityPem, atMs),
    seal: async (key, plain, context) => sealBytes(key, plain, context),
    open: async (key, sealed, context) => openSealedBytes(key, sealed, context),
    sealNow: sealBytes,
    openNow: openSealedBytes,
    sign: async (privateKeyPem, bytes) => signBytes(privateKeyPem, bytes),
    verifySignature: async (publicKeyPem, bytes, signature) => isSignature(publicKeyPem, bytes, signature),
    agree,
    describePublicKey,
    sha256,
    equal: (a, b) => a.length === b.length && timingSafeEqual(a, b),
  };
}

const generateKeys = promisify(generateKeyPair);

async function makeKeyPair(): Promise<KeyPair> {
  const { privateKey, publicKey } = await generateKeys('ec', {
    namedCurve: 'P-256',
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
    publicKeyEncoding: { type: 'spki', format: 'pem' },
  });
  return { privateKeyPem: privateKey, publicKeyPem: publicKey };
}

async function makeToolKeyPair(): Promise<KeyPair> {
  const { privateKey, publicKey } = await generateKeys('rsa', {
    modulusLength: 2048,
    privateKeyEncoding: { type: 'pkcs1', format: 'pem' },
    publicKeyEncoding: { type: 'spki', format: 'pem' },
  });
  return { privateKeyPem: privateKey, publicKeyPem: publicKey };
}

/**
 * The size of the cache of parsed certificates. A node repeatedly inspects only a few: its own certificates and the
 * root CAs.
 */
const DESCRIBED_MAX = 32;
const described = new BoundedCache<string, CertificateInfo>({ bytesMax: MIB, entriesMax: DESCRIBED_MAX });

function describeCertificate(pem: string): CertificateInfo {
  const known = described.get(pem);
  if (known !== undefined) return known;
  const facts = readCertificate(pem);
  described.set(pem, facts);
  return facts;
}

function holdsKey(certificatePem: string, privateKeyPem: string): boolean {
  try {
    return new NodeCertificate(certificatePem).checkPrivateKey(createPrivateKey(privateKeyPem));
  } catch {
    return false; // The certificate or the key cannot be parsed.
  }
}

function readCertificate(pem: string): CertificateInfo {
  let certificate: NodeCertificate;
  try {
    certificate = new NodeCertificate(pem);
  } catch (error) {
    const message = `this is not an X.509 certificate in PEM: ${errorMessageOf(error)}`;
    throw new KontikiError('CERTIFICATE_INVALID', message, 'never', error);
  }
  const { subject, issuer } = certificate.toLegacyObject() as Record<'subject' | 'issuer', Name>;
  const alternatives = (certificate.subjectAltName ?? '').split(', ');
  const valuesOf = (type: string): string[] =>
    alternatives.filter((one) => one.startsWith(`${type}:`)).map((one) => one.slice(type.length + 1));
  return {
    commonName: all(subject.CN)[0] ?? '',
    organizations: all(subject.O),
    dnsNames: valuesOf('DNS'),
    ipAddresses: valuesOf('IP Address'),
    issuerCommonName: all(issuer.CN)[0] ?? '',
    notBeforeMs: certificate.validFromDate.getTime(),
    notAfterMs: certificate.validToDate.getTime(),
    fingerprint: createHash('sha256').update(certificate.raw).digest('hex'),
  };
}

/** The parts of a distinguished name that are used here; each has one value or several. */
type Name = Partial<Record<'CN' | 'O', string | string[]>>;

function all(value: string | string[] | undefined): string[] {
  return value === undefined ? [] : [value].flat();
}

/** Verifies a certificate. Returns false instead of throwing for invalid input, because a peer may send anything. */
function verify(pem: string, authorityPem: string, atMs: number): boolean {
  try {
    const certificate = new NodeCertificate(pem);
    const inDates = (one: NodeCertificate): boolean =>
      one.validFromDate.getTime() <= atMs && atMs < one.validToDate.getTime();
    return splitPemBlocks(authorityPem)
      .map((one) => new NodeCertificate(one))
      .some(
        (authority) =>
          authority.ca &&
          certificate.checkIssued(authority) &&
          certificate.verify(authority.publicKey) &&
          inDates(certificate) &&
          inDates(authority),
      );
  } catch {
    return false;
  }
}

function sha256(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(createHash('sha256').update(bytes).digest());
}

/** Signatures are encoded as r ‖ s instead of DER. */
const dsaEncoding = 'ieee-p1363';

function signBytes(privateKeyPem: string, bytes: Uint8Array): Uint8Array {
  return new Uint8Array(sign('sha256', bytes, { key: createPrivateKey(privateKeyPem), dsaEncoding }));
}

/** Verifies a signature. Returns false instead of throwing for invalid input, because a client may send anything. */
function isSignature(publicKeyPem: string, bytes: Uint8Array, signature: Uint8Array): boolean {
  try {
    return verifyBytes('sha256', bytes, { key: createPublicKey(publicKeyPem), dsaEncoding }, signature);
  } catch {
    return false;
  }
}

function agree(privateKeyPem: string, certificatePem: string): Uint8Array {
  try {
    const keys = { privateKey: createPrivateKey(privateKeyPem), publicKey: createPublicKey(certificatePem) };
    return new Uint8Array(diffieHellman(keys));
  } catch (error) {
    throw new KontikiError(
      'CERTIFICATE_INVALID',
      `the certificate has no usable key: ${errorMessageOf(error)}`,
      'never',
      error,
    );
  }
}

function describePublicKey(pem: string): PublicKeyInfo {
  try {
    const key = createPublicKey(pem);
    const { x = '', y = '' } = key.export({ format: 'jwk' });
    const der = key.export({ format: 'der', type: 'spki' });
    return { keyId: createHash('sha256').update(der).digest('base64url'), x, y };
  } catch (error) {
    throw new KontikiError(
      'CERTIFICATE_INVALID',
      `the public key is not readable: ${errorMessageOf(error)}`,
      'never',
      error,
    );
  }
}
