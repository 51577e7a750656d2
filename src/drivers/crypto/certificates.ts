/**
 * Issues X.509 certificates with @peculiar/x509: ECDSA P-256 with SHA-256.
 * This file is loaded when the first certificate is issued: the library is a fifth of all the code that a node would
 * load, and most starts issue none.
 * Owns: the extensions and validity of issued certificates.
 * Imports: ports, base.
 */
import './reflect-metadata.ts';

import { createPrivateKey, createPublicKey, KeyObject, randomBytes, webcrypto } from 'node:crypto';
import { isIP, isIPv6 } from 'node:net';

import * as x509 from '@peculiar/x509';

import type { CertificateAuthority, CertificateRequestSpec, CertificateSpec } from '#src/base/ports/crypto.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
/** RSA is supported for the keys that are certified, but never for signing keys. */
const rsaAlgorithm = { name: 'RSASSA-PKCS1-v1_5', hash: 'SHA-256' };
const dayMs = 86_400_000;
/** Certificates are backdated by this much, for peers whose clocks are behind ours. */
const clockSkewMs = 5 * 60_000;

const authorityUsage =
  x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign | x509.KeyUsageFlags.digitalSignature;

export async function createCertificateAuthority(spec: {
  commonName: string;
  validityDays: number;
  backdatedDays?: number;
}): Promise<CertificateAuthority> {
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  const certificate = await x509.X509CertificateGenerator.createSelfSigned(
    {
      ...validity(spec.validityDays, { backdatedDays: spec.backdatedDays }),
      serialNumber: serialNumber(),
      name: new x509.Name([{ CN: [asWritten(spec.commonName)] }]),
      keys,
      signingAlgorithm: algorithm,
      extensions: [
        new x509.BasicConstraintsExtension(true, undefined, true),
        new x509.KeyUsagesExtension(authorityUsage, true),
        await x509.SubjectKeyIdentifierExtension.create(keys.publicKey, false, webcrypto as never),
      ],
    },
    webcrypto as never,
  );
  const privateKeyPem = KeyObject.from(keys.privateKey).export({ type: 'pkcs8', format: 'pem' });
  return { certificatePem: `${certificate.toString('pem')}\n`, privateKeyPem: String(privateKeyPem) };
}

/** Cross-signs another authority: issues a certificate with its name and key, signed by this authority. */
export async function crossSignAuthority(authority: CertificateAuthority, certificatePem: string): Promise<string> {
  const issuer = parse(authority.certificatePem);
  const other = parse(certificatePem);
  return await signAuthority(authority, other, {
    notBefore: new Date(Math.max(issuer.notBefore.getTime(), other.notBefore.getTime())),
    notAfter: new Date(Math.min(issuer.notAfter.getTime(), other.notAfter.getTime())),
  });
}

export async function extendCaValidity(
  authority: CertificateAuthority,
  validityDays: number,
): Promise<CertificateAuthority> {
  const own = parse(authority.certificatePem);
  const { notAfter } = validity(validityDays);
  const certificatePem = await signAuthority(authority, own, { notBefore: own.notBefore, notAfter });
  return { certificatePem, privateKeyPem: authority.privateKeyPem };
}

/** Issues a CA certificate with the name and the key of `subject`. */
async function signAuthority(
  authority: CertificateAuthority,
  subject: x509.X509Certificate,
  dates: { notBefore: Date; notAfter: Date },
): Promise<string> {
  const issuer = parse(authority.certificatePem);
  const certificate = await x509.X509CertificateGenerator.create(
    {
      ...dates,
      serialNumber: serialNumber(),
      subject: subject.subjectName,
      issuer: issuer.subjectName,
      publicKey: subject.publicKey,
      signingKey: await importPrivateKey(authority.privateKeyPem),
      signingAlgorithm: algorithm,
      extensions: [
        new x509.BasicConstraintsExtension(true, undefined, true),
        new x509.KeyUsagesExtension(authorityUsage, true),
        await x509.SubjectKeyIdentifierExtension.create(subject.publicKey, false, webcrypto as never),
        await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey, false, webcrypto as never),
      ],
    },
    webcrypto as never,
  );
  return `${certificate.toString('pem')}\n`;
}

export async function issueCertificate(authority: CertificateAuthority, spec: CertificateSpec): Promise<string> {
  const issuer = parse(authority.certificatePem);
  const publicKey = await importPublicKey(spec.publicKeyPem);
  const certificate = await x509.X509CertificateGenerator.create(
    {
      ...validity(spec.validityDays, { issuer, backdatedDays: spec.backdatedDays }),
      serialNumber: serialNumber(),
      subject: new x509.Name([
        { CN: [asWritten(spec.commonName)] },
        ...(spec.organizations ?? []).map((name) => ({ O: [asWritten(name)] })),
      ]),
      issuer: issuer.subjectName,
      publicKey,
      signingKey: await importPrivateKey(authority.privateKeyPem),
      signingAlgorithm: algorithm,
      extensions: [
        new x509.BasicConstraintsExtension(false, undefined, true),
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
        new x509.ExtendedKeyUsageExtension(spec.usages.map((usage) => extendedUsages[usage])),
        await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey, false, webcrypto as never),
        ...alternativeNames(spec),
      ],
    },
    webcrypto as never,
  );
  return `${certificate.toString('pem')}\n`;
}

export async function signCertificateRequest(
  authority: CertificateAuthority,
  spec: CertificateRequestSpec,
): Promise<string> {
  const issuer = parse(authority.certificatePem);
  const request = await readRequest(spec.requestPem);
  const { notBefore, notAfter } = validity(spec.validityMs / dayMs, { issuer });
  const names = request.getExtension(subjectAlternativeName);
  const keyUsages = spec.usages.reduce((flags, usage) => flags | (requestedKeyUsages[usage] ?? 0), 0);
  const purposes = spec.usages.flatMap((usage) => requestedPurposes[usage] ?? []);
  const certificate = await x509.X509CertificateGenerator.create(
    {
      notBefore,
      // For a long-lived certificate the requested duration includes the backdating; for a short-lived certificate it
      // is measured from now.
      notAfter: spec.validityMs < shortMs ? notAfter : new Date(notAfter.getTime() - clockSkewMs),
      serialNumber: serialNumber(),
      subject: request.subjectName,
      issuer: issuer.subjectName,
      publicKey: request.publicKey,
      signingKey: await importPrivateKey(authority.privateKeyPem),
      signingAlgorithm: algorithm,
      extensions: [
        new x509.BasicConstraintsExtension(false, undefined, true),
        // A key usage extension with no bit set is invalid, and TLS rejects the certificate.
        ...(keyUsages === 0 ? [] : [new x509.KeyUsagesExtension(keyUsages, true)]),
        new x509.ExtendedKeyUsageExtension(purposes),
        await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey, false, webcrypto as never),
        ...(names === null ? [] : [names]),
      ],
    },
    webcrypto as never,
  );
  return `${certificate.toString('pem')}\n`;
}

const subjectAlternativeName = '2.5.29.17';
const shortMs = 8 * 3_600_000;
const requestedKeyUsages: Readonly<Record<string, x509.KeyUsageFlags>> = {
  'digital signature': x509.KeyUsageFlags.digitalSignature,
  'key encipherment': x509.KeyUsageFlags.keyEncipherment,
};
const requestedPurposes: Readonly<Record<string, x509.ExtendedKeyUsage>> = {
  'client auth': x509.ExtendedKeyUsage.clientAuth,
  'server auth': x509.ExtendedKeyUsage.serverAuth,
};

async function readRequest(pem: string): Promise<x509.Pkcs10CertificateRequest> {
  try {
    const request = new x509.Pkcs10CertificateRequest(pem);
    if (await request.verify(webcrypto as never)) return request;
  } catch (error) {
    const message = `this is not a certificate request in PEM: ${errorMessageOf(error)}`;
    throw new KontikiError('CERTIFICATE_INVALID', message, 'never', error);
  }
  throw new KontikiError('CERTIFICATE_INVALID', 'the request is not signed with the key it names', 'never');
}

const extendedUsages = { server: x509.ExtendedKeyUsage.serverAuth, client: x509.ExtendedKeyUsage.clientAuth };

/**
 * Gives a name value an explicit string type. Otherwise the library would interpret quotes and a leading '#' as its own
 * notation.
 */
const asWritten = (text: string): { printableString: string } | { utf8String: string } =>
  x509.Name.isPrintableString(text) ? { printableString: text } : { utf8String: text };

/**
 * Rewrites an IPv6 address with an IPv4 suffix in hexadecimal, because the library cannot parse that form.
 * @throws CERTIFICATE_INVALID.
 */
function plainAddress(address: string): string {
  if (isIP(address) === 0) throw new KontikiError('CERTIFICATE_INVALID', `'${address}' is no IP address`, 'never');
  return isIPv6(address) && address.includes('.') ? new URL(`http://[${address}]`).hostname.slice(1, -1) : address;
}

function alternativeNames(spec: CertificateSpec): x509.SubjectAlternativeNameExtension[] {
  const names = [
    ...(spec.dnsNames ?? []).map((value) => ({ type: 'dns' as const, value })),
    ...(spec.ipAddresses ?? []).map((value) => ({ type: 'ip' as const, value: plainAddress(value) })),
  ];
  return names.length > 0 ? [new x509.SubjectAlternativeNameExtension(names)] : [];
}

/**
 * The validity period of a new certificate. A leaf never outlives its authority, because verifiers would then reject it
 * with a confusing message.
 */
function validity(
  days: number,
  { issuer, backdatedDays }: { issuer?: x509.X509Certificate; backdatedDays?: number | undefined } = {},
): { notBefore: Date; notAfter: Date } {
  const nowMs = Date.now();
  const earliestMs = backdatedDays === undefined ? -Infinity : (issuer?.notBefore.getTime() ?? -Infinity);
  const backMs = backdatedDays === undefined ? clockSkewMs : backdatedDays * dayMs;
  return {
    notBefore: new Date(Math.max(nowMs - backMs, earliestMs)),
    notAfter: new Date(Math.min(nowMs + days * dayMs, issuer?.notAfter.getTime() ?? Infinity)),
  };
}

/** 16 random bytes, positive and without a leading zero (RFC 5280 §4.1.2.2). */
function serialNumber(): string {
  const bytes = randomBytes(16);
  bytes[0] = ((bytes[0] ?? 0) & 0x7f) | 0x40;
  return bytes.toString('hex');
}

function importPrivateKey(pem: string): Promise<webcrypto.CryptoKey> {
  try {
    const der = createPrivateKey(pem).export({ format: 'der', type: 'pkcs8' });
    return webcrypto.subtle.importKey('pkcs8', new Uint8Array(der), algorithm, true, ['sign']);
  } catch (error) {
    throw new KontikiError(
      'CERTIFICATE_INVALID',
      `the authority's private key is not readable: ${errorMessageOf(error)}`,
      'never',
    );
  }
}

async function importPublicKey(pem: string): Promise<webcrypto.CryptoKey> {
  try {
    const der = x509.PemConverter.decodeFirst(pem);
    const isRsa = createPublicKey(pem).asymmetricKeyType === 'rsa';
    return await webcrypto.subtle.importKey('spki', der, isRsa ? rsaAlgorithm : algorithm, true, ['verify']);
  } catch (error) {
    const message = `the public key is not a P-256 or RSA key in PEM: ${errorMessageOf(error)}`;
    throw new KontikiError('CERTIFICATE_INVALID', message, 'never', error);
  }
}

function parse(pem: string): x509.X509Certificate {
  try {
    return new x509.X509Certificate(pem);
  } catch (error) {
    const message = `this is not an X.509 certificate in PEM: ${errorMessageOf(error)}`;
    throw new KontikiError('CERTIFICATE_INVALID', message, 'never', error);
  }
}
