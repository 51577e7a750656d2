/** Test fixture: a certificate revocation list, as an authority publishes it. */
import '#src/drivers/crypto/reflect-metadata.ts';
import { createPrivateKey } from 'node:crypto';
import { X509Certificate, X509CrlGenerator } from '@peculiar/x509';

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const HOUR_MS = 3_600_000;

export async function revocationListOf(
  authority: { certificatePem: string; privateKeyPem: string },
  revokedPems: readonly string[],
): Promise<string> {
  const list = await X509CrlGenerator.create({
    issuer: new X509Certificate(authority.certificatePem).subjectName,
    thisUpdate: new Date(Date.now() - HOUR_MS),
    nextUpdate: new Date(Date.now() + 24 * HOUR_MS),
    entries: revokedPems.map((pem) => ({ serialNumber: new X509Certificate(pem).serialNumber })),
    signingAlgorithm: ALGORITHM,
    signingKey: createPrivateKey(authority.privateKeyPem).toCryptoKey(ALGORITHM, false, ['sign']),
  });
  const lines = Buffer.from(list.rawData)
    .toString('base64')
    .replaceAll(/.{1,64}/g, '$&\n');
  return `-----BEGIN X509 CRL-----\n${lines}-----END X509 CRL-----\n`;
}
