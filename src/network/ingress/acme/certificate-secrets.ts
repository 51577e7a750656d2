/** Secrets with ordered certificates. A Secret that a person has made, or whose certificate a person has replaced, is not changed. Pure. */
import { formatTime } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { CertificateFacts } from '#src/base/ports/crypto.ts';
import { decode, encode } from './orders.ts';
import type { Settings } from './settings.ts';
import type { Wanted } from './wanted.ts';

const NAMES = 'kontiki/acme-names';
const DIRECTORY = 'kontiki/acme-directory';
const RENEW = 'kontiki/acme-renew-at';
/** The fingerprint of the ordered certificate; if the Secret holds another certificate, somebody else has put it there. */
const FINGERPRINT = 'kontiki/acme-fingerprint';

/** `metadata` belongs to the Secret; it is undefined if there is none. */
export function needOf(
  metadata: Secret['metadata'] | undefined,
  { names }: Wanted,
  { directory }: Settings,
  nowMs: number,
): 'new' | 'renewed' | 'none' | 'foreign' {
  if (metadata === undefined) return 'new';
  const { annotations = {} } = metadata;
  if (annotations[FINGERPRINT] === undefined) return 'foreign';
  if (annotations[NAMES] !== names.join(',') || annotations[DIRECTORY] !== directory) return 'new';
  // A time that cannot be read counts as past.
  return Date.parse(annotations[RENEW] ?? '') > nowMs ? 'none' : 'renewed';
}

/** The time until the certificate is renewed. */
export const lastsMs = ({ metadata }: Secret, nowMs: number): number =>
  Math.max(Date.parse(metadata.annotations?.[RENEW] ?? '') - nowMs, 0);

export function isForeign(secret: Secret, describe: (pem: string) => CertificateFacts): boolean {
  const mark = secret.metadata.annotations?.[FINGERPRINT];
  const pem = decode(secret.data?.['tls.crt']);
  if (mark === undefined) return true;
  if (pem === '') return false;
  try {
    return describe(pem).fingerprint !== mark;
  } catch {
    return true;
  }
}

/** `before` is the Secret that is renewed. */
export function keptSecret(
  { namespace, secretName, names }: Wanted,
  { directory }: Settings,
  made: { certificatePem: string; keyPem: string; facts: CertificateFacts; before: Secret | undefined },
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
    data: { ...before?.data, 'tls.crt': encode(certificatePem), 'tls.key': encode(keyPem) },
  };
}
