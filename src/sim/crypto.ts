/**
 * Certificates and encryption for simulated clusters. Behaves like the real Crypto, but is seeded and instantaneous.
 * Nothing here is secret: a signature is a hash over the signer's public key, which is enough to detect a different
 * issuer or subject, wrong dates or changed bytes.
 * Imports: ports, base.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { splitPemBlocks } from '#src/base/pem.ts';
import type {
  CertificateAuthority,
  CertificateInfo,
  CertificateSpec,
  Crypto,
  KeyPair,
} from '#src/base/ports/crypto.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { assert, KontikiError } from '#src/base/errors.ts';
import { readSigningRequest } from '#src/base/signing-request.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import type { Prng } from './random.ts';

const dayMs = 86_400_000;
const clockSkewMs = 5 * 60_000;
const nonceBytes = 12;
const tagBytes = 16;

interface Body {
  commonName: string;
  organizations: string[];
  dnsNames: string[];
  ipAddresses: string[];
  usages: string[];
  issuerCommonName: string;
  notBeforeMs: number;
  notAfterMs: number;
  authority: boolean;
  publicKey: string;
  serial: string;
}

export function createSimCrypto({ clock, prng }: { clock: Pick<Clock, 'wallMs'>; prng: Prng }): Crypto {
  const keyPair = (): KeyPair => keysOf(toHex(prng.bytes(32)));
  const dates = (
    days: number,
    { issuer, backdatedDays }: { issuer?: Body; backdatedDays?: number | undefined } = {},
  ): { notBeforeMs: number; notAfterMs: number } => ({
    notBeforeMs:
      backdatedDays === undefined
        ? clock.wallMs() - clockSkewMs
        : Math.max(clock.wallMs() - backdatedDays * dayMs, issuer?.notBeforeMs ?? -Infinity),
    notAfterMs: Math.min(clock.wallMs() + days * dayMs, issuer?.notAfterMs ?? Infinity),
  });
  return {
    createAuthority: async ({ commonName, validityDays, backdatedDays }) => {
      const { privateKeyPem } = keyPair();
      const body: Body = {
        commonName,
        organizations: [],
        dnsNames: [],
        ipAddresses: [],
        usages: [],
        issuerCommonName: commonName,
        ...dates(validityDays, { backdatedDays }),
        authority: true,
        publicKey: publicOf(privateKeyPem),
        serial: toHex(prng.bytes(8)),
      };
      return { certificatePem: sign(body, privateKeyPem), privateKeyPem };
    },
    extendAuthority: async ({ certificatePem, privateKeyPem }, days) => {
      const { notAfterMs } = dates(days);
      const body = { ...parse(certificatePem).body, notAfterMs, serial: toHex(prng.bytes(8)) };
      return { certificatePem: sign(body, privateKeyPem), privateKeyPem };
    },
    crossSign: async ({ certificatePem, privateKeyPem }, other) => {
      const issuer = parse(certificatePem).body;
      const { body } = parse(other);
      const notAfterMs = Math.min(issuer.notAfterMs, body.notAfterMs);
      const serial = toHex(prng.bytes(8));
      return sign({ ...body, issuerCommonName: issuer.commonName, notAfterMs, serial }, privateKeyPem);
    },
    generateKeyPair: async () => keyPair(),
    generateToolKeyPair: async () => keyPair(),
    issueCertificate: async (authority, spec) => {
      const issuer = parse(authority.certificatePem).body;
      const serial = toHex(prng.bytes(8));
      return issue(authority, spec, {
        ...dates(spec.validityDays, { issuer, backdatedDays: spec.backdatedDays }),
        issuer,
        serial,
      });
    },
    signRequest: async (authority, { requestPem, usages, validityMs }) => {
      const names = readSigningRequest(requestPem);
      if (names === undefined)
        throw new KontikiError('CERTIFICATE_INVALID', 'this is not a certificate request', 'never');
      const issuer = parse(authority.certificatePem).body;
      const made = { ...dates(validityMs / dayMs, { issuer }), issuer, serial: toHex(prng.bytes(8)) };
      const publicKeyPem = pem('PUBLIC KEY', hashText(requestPem));
      const of = usages.flatMap((usage) => (usage.endsWith(' auth') ? [usage.slice(0, 6) as 'client'] : []));
      const { commonName, organizations, dnsNames, ipAddresses } = names;
      const lists = {
        organizations: [...organizations],
        dnsNames: [...dnsNames],
        ipAddresses: [...ipAddresses],
        usages: of,
      };
      return issue(authority, { commonName, publicKeyPem, validityDays: 0, ...lists }, made);
    },
    holdsKey: simKeyMatchesCertificate,
    describeCertificate: describeSimCertificate,
    verifyCertificate: async (pem, authorityPem, atMs) => verifySimCertificate(pem, authorityPem, atMs),
    seal: async (key, plain, context) => seal({ key, plain, context, nonce: prng.bytes(nonceBytes) }),
    open: async (key, sealed, context) => unseal(key, sealed, context),
    sealNow: (key, plain, context) => seal({ key, plain, context, nonce: prng.bytes(nonceBytes) }),
    openNow: unseal,
    sign: async (privateKeyPem, bytes) => signatureOf(publicOf(privateKeyPem), bytes),
    verifySignature: async (publicKeyPem, bytes, signature) => isSignature(publicKeyPem, bytes, signature),
    agree: (privateKeyPem, certificatePem) => {
      const both = [publicOf(privateKeyPem), parse(certificatePem).body.publicKey].toSorted();
      return sha256(new TextEncoder().encode(both.join(' ')));
    },
    describePublicKey: (pemText) => {
      const content = contentOf('PUBLIC KEY', pemText);
      return { keyId: hashText(content), x: content, y: content };
    },
    sha256,
    equal: (a, b) => a.length === b.length && a.every((byte, i) => byte === b[i]),
  };
}

/** A signature with the length of a real one, 64 bytes. */
function signatureOf(publicKey: string, bytes: Uint8Array): Uint8Array {
  return new TextEncoder().encode(hashText(publicKey + toHex(sha256(bytes))));
}

function isSignature(publicKeyPem: string, bytes: Uint8Array, signature: Uint8Array): boolean {
  try {
    const isCertificate = publicKeyPem.startsWith('-----BEGIN CERTIFICATE');
    const publicKey = isCertificate ? parse(publicKeyPem).body.publicKey : contentOf('PUBLIC KEY', publicKeyPem);
    return toHex(signatureOf(publicKey, bytes)) === toHex(signature);
  } catch {
    // A text that is not a key cannot have signed anything.
    return false;
  }
}

function keysOf(secret: string): KeyPair {
  const privateKeyPem = pem('PRIVATE KEY', secret);
  return { privateKeyPem, publicKeyPem: pem('PUBLIC KEY', publicOf(privateKeyPem)) };
}

function publicOf(privateKeyPem: string): string {
  return hashText(`public of ${contentOf('PRIVATE KEY', privateKeyPem)}`);
}

function issue(
  authority: CertificateAuthority,
  spec: CertificateSpec,
  made: { issuer: Body; notBeforeMs: number; notAfterMs: number; serial: string },
): string {
  const body: Body = {
    commonName: spec.commonName,
    organizations: spec.organizations ?? [],
    dnsNames: spec.dnsNames ?? [],
    ipAddresses: spec.ipAddresses ?? [],
    usages: spec.usages,
    issuerCommonName: made.issuer.commonName,
    notBeforeMs: made.notBeforeMs,
    notAfterMs: made.notAfterMs,
    authority: false,
    publicKey: contentOf('PUBLIC KEY', spec.publicKeyPem),
    serial: made.serial,
  };
  return sign(body, authority.privateKeyPem);
}

function sign(body: Body, privateKeyPem: string): string {
  const text = JSON.stringify(body);
  const signature = hashText(publicOf(privateKeyPem) + text);
  return pem('CERTIFICATE', toHex(new TextEncoder().encode(JSON.stringify({ text, signature }))));
}

interface Parsed {
  body: Body;
  text: string;
  signature: string;
  /** The fingerprint, computed on first use. */
  fingerprint?: string;
  /** The public key that was verified to have signed this certificate. */
  signer?: string;
}

/** A cache of parsed certificates. They are read for every connection, and a cluster has only a few. */
const parsed = new BoundedCache<string, Parsed>({ bytesMax: 4 * MIB });

function parse(certificatePem: string): Parsed {
  const known = parsed.get(certificatePem);
  if (known !== undefined) return known;
  const certificate = parseAnew(certificatePem);
  parsed.set(certificatePem, certificate);
  return certificate;
}

function parseAnew(certificatePem: string): Parsed {
  try {
    const hex = contentOf('CERTIFICATE', certificatePem);
    const { text, signature } = JSON.parse(new TextDecoder().decode(fromHex(hex))) as Record<string, string>;
    assert(text !== undefined && signature !== undefined, 'a certificate has a text and a signature');
    return { body: JSON.parse(text) as Body, text, signature };
  } catch (error) {
    throw new KontikiError('CERTIFICATE_INVALID', 'this is not a simulated certificate in PEM', 'never', error);
  }
}

/** Reads the content of a simulated certificate. @throws CERTIFICATE_INVALID. */
export function describeSimCertificate(certificatePem: string): CertificateInfo {
  const certificate = parse(certificatePem);
  const { body, text, signature } = certificate;
  certificate.fingerprint ??= hashText(text + signature);
  return {
    commonName: body.commonName,
    organizations: body.organizations,
    dnsNames: body.dnsNames,
    ipAddresses: body.ipAddresses,
    issuerCommonName: body.issuerCommonName,
    notBeforeMs: body.notBeforeMs,
    notAfterMs: body.notAfterMs,
    fingerprint: certificate.fingerprint,
  };
}

/**
 * Returns true if an authority in `authorityPem` signed the certificate and both are valid at `atMs`. The certificate
 * may be followed by intermediate certificates that lead to a trusted authority.
 */
export function verifySimCertificate(certificatePem: string, authorityPem: string, atMs: number): boolean {
  const [own = '', ...between] = splitPemBlocks(certificatePem);
  const trusted = splitPemBlocks(authorityPem);
  for (const one of between) if (trusted.some((authority) => isSignedBy(one, authority, atMs))) trusted.push(one);
  return trusted.some((authority) => isSignedBy(own, authority, atMs));
}

function isSignedBy(certificatePem: string, authorityPem: string, atMs: number): boolean {
  try {
    const certificate = parse(certificatePem);
    const authority = parse(authorityPem).body;
    const inDates = ({ notBeforeMs, notAfterMs }: Body): boolean => notBeforeMs <= atMs && atMs < notAfterMs;
    return (
      authority.authority &&
      certificate.body.issuerCommonName === authority.commonName &&
      hasSigned(authority.publicKey, certificate) &&
      inDates(certificate.body) &&
      inDates(authority)
    );
  } catch {
    // A peer may send anything. A text that is not a certificate fails verification.
    return false;
  }
}

function hasSigned(publicKey: string, certificate: Parsed): boolean {
  if (certificate.signer === publicKey) return true;
  if (certificate.signature !== hashText(publicKey + certificate.text)) return false;
  certificate.signer = publicKey;
  return true;
}

/** Returns true if the private key matches the certificate. */
export function simKeyMatchesCertificate(certificatePem: string, privateKeyPem: string): boolean {
  try {
    return parse(certificatePem).body.publicKey === publicOf(privateKeyPem);
  } catch {
    // A text that is not a certificate or not a key matches nothing.
    return false;
  }
}

function seal(input: { key: Uint8Array; plain: Uint8Array; context: string; nonce: Uint8Array }): Uint8Array {
  const text = mask(input.plain, input.key, input.nonce);
  const tag = tagOf(input.key, text, input.context + toHex(input.nonce));
  const sealed = new Uint8Array(nonceBytes + text.length + tagBytes);
  sealed.set(input.nonce, 0);
  sealed.set(text, nonceBytes);
  sealed.set(tag, nonceBytes + text.length);
  return sealed;
}

function unseal(key: Uint8Array, sealed: Uint8Array, context: string, into?: Uint8Array): Uint8Array {
  const nonce = sealed.subarray(0, nonceBytes);
  const text = sealed.subarray(nonceBytes, Math.max(nonceBytes, sealed.length - tagBytes));
  const tag = sealed.subarray(sealed.length - tagBytes);
  if (sealed.length < nonceBytes + tagBytes || toHex(tag) !== toHex(tagOf(key, text, context + toHex(nonce)))) {
    const message = `the sealed bytes of ${context} do not open: another key, another context, or damage`;
    throw new KontikiError('SEAL_BROKEN', message, 'never');
  }
  const plain = mask(text, key, nonce);
  into?.set(plain);
  return into?.subarray(0, plain.length) ?? plain;
}

function mask(bytes: Uint8Array, key: Uint8Array, nonce: Uint8Array): Uint8Array {
  return bytes.map((byte, i) => byte ^ (key[i % key.length] ?? 0) ^ (nonce[i % nonceBytes] ?? 0));
}

function tagOf(key: Uint8Array, text: Uint8Array, context: string): Uint8Array {
  return sha256(new TextEncoder().encode(`${toHex(key)} ${toHex(text)} ${context}`)).subarray(0, tagBytes);
}

function hashText(text: string): string {
  return toHex(sha256(new TextEncoder().encode(text)));
}

function pem(label: string, hex: string): string {
  return `-----BEGIN ${label}-----\n${hex}\n-----END ${label}-----\n`;
}

function contentOf(label: string, text: string): string {
  const content = new RegExp(`-----BEGIN ${label}-----\\n([0-9a-f]+)\\n-----END ${label}-----`).exec(text)?.[1];
  if (content === undefined)
    throw new KontikiError('CERTIFICATE_INVALID', `this is not a simulated ${label} in PEM`, 'never');
  return content;
}

function fromHex(hex: string): Uint8Array {
  const bytes = new Uint8Array(hex.length >> 1);
  for (let i = 0; i < bytes.length; i += 1)
    bytes[i] = (nibble(hex.charCodeAt(2 * i)) << 4) | nibble(hex.charCodeAt(2 * i + 1));
  return bytes;
}

/** The value of a digit '0'–'9' or 'a'–'f'. */
function nibble(code: number): number {
  return code < 58 ? code - 48 : code - 87;
}
