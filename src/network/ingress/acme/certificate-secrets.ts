/**
 * The Secrets that hold certificates ordered through ACME. A Secret that a user created, or whose certificate a user
 * has replaced, is never changed. Pure.
 */
import { formatTime } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { CertificateInfo } from '#src/base/ports/crypto.ts';
import { decodeSecretValue, encodeSecretValue } from './orders.ts';
import type { AcmeAuthoritySettings } from './settings.ts';
import type { DesiredCertificate } from './wanted.ts';

const NAMES = 'kontiki/acme-names';
const DIRECTORY = 'kontiki/acme-directory';
const RENEW = 'kontiki/acme-renew-at';
/**
 * The annotation with the fingerprint of the ordered certificate. If the Secret holds a different certificate, somebody
 * else has put it there.
 */
const FINGERPRINT = 'kontiki/acme-fingerprint';

/**
 * Returns whether a new or a renewed certificate is needed. `metadata` belongs to the certificate's Secret, and is
 * undefined if there is none.
 */
export function neededCertificateAction(
  metadata: Secret['metadata'] | undefined,
  { names }: DesiredCertificate,
  { directory }: AcmeAuthoritySettings,
  nowMs: number,
): 'new' | 'renewed' | 'none' | 'foreign' {
  if (metadata === undefined) return 'new';
  const { annotations = {} } = metadata;
  if (annotations[FINGERPRINT] === undefined) return 'foreign';
  if (annotations[NAMES] !== names.join(',') || annotations[DIRECTORY] !== directory) return 'new';
  // An unparsable time counts as being in the past.
  return Date.parse(annotations[RENEW] ?? '') > nowMs ? 'none' : 'renewed';
}

/** Returns the time until the certificate is due for renewal. */
export const msUntilCertificateRenewal = ({ metadata }: Secret, nowMs: number): number =>
  Math.max(Date.parse(metadata.annotations?.[RENEW] ?? '') - nowMs, 0);

export function isUserManagedSecret(secret: Secret, describe: (pem: string) => CertificateInfo): boolean {
  const mark = secret.metadata.annotations?.[FINGERPRINT];
  const pem = decodeSecretValue(secret.data?.['tls.crt']);
  if (mark === undefined) return true;
  if (pem === '') return false;
  try {
    return describe(pem).fingerprint !== mark;
  } catch {
    return true;
  }
}

/** Builds the Secret for an issued certificate. `before` is the Secret that is being renewed, if any. */
export function buildCertificateSecret(
  { namespace, secretName, names }: DesiredCertificate,
  { directory }: AcmeAuthoritySettings,
  made: { certificatePem: string; keyPem: string; facts: CertificateInfo; before: Secret | undefined },
): Secret {
  const { certificatePem, keyPem, facts, before } = made;
  const lifeMs = facts.notAfterMs - facts.notBeforeMs;
  const annotations = {
    ...before?.metadata.annotations,
    [NAMES]: names.join(','),
    [DIRECTORY]: directory,
    [FINGERPRINT]: facts.fingerprint,
    [RENEW]: formatTime(facts.notAfterMs - Math.floor(lifeMs / 3)),
  };
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    ...(before ?? { type: 'kubernetes.io/tls' }),
    metadata: { ...before?.metadata, namespace, name: secretName, annotations },
    data: { ...before?.data, 'tls.crt': encodeSecretValue(certificatePem), 'tls.key': encodeSecretValue(keyPem) },
  };
}
