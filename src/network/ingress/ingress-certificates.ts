/** The certificates of one Ingress, and the hosts that it keeps other namespaces' certificates off. Pure. */
import type { Ingress } from '#src/api/objects/networking.ts';
import { requestsAcmeCertificate } from './acme/wanted.ts';
import type { AnnotationReferences } from './annotations.ts';
import { wildcardOverHost } from './listeners.ts';
import type { IngressAnnotationProblem } from './problem.ts';
import type { IngressCertificate } from './route.ts';

export interface CertificateReferences extends Pick<AnnotationReferences, 'secret'> {
  /**
   * Returns the reason why the newest certificate in a Secret cannot be used. `secret` then returns the last usable
   * one.
   */
  spoiled?: (namespace: string, name: string) => string | undefined;
  /** Whether hosts without a certificate of their own get one that clients may trust. */
  hasDefaultCertificate?: boolean;
}

/** Each entry of `spec.tls` carries a copy of its Secret to every proxy. */
const CERTIFICATE_BYTES_MAX = 32 * 1024 ** 2;

export const coversHost = (names: ReadonlySet<string>, host: string): boolean =>
  names.has(host) || names.has(wildcardOverHost(host) ?? host);

const textOf = (value: string | undefined): string => Buffer.from(value ?? '', 'base64').toString();

/** Returns the hosts of an entry of `spec.tls`. */
export const certificateHostsOf = ({ spec }: Ingress, hosts: readonly string[] = []): string[] =>
  (hosts.length > 0 ? hosts : (spec?.rules ?? []).map(({ host = '' }) => host)).map((one) => one.toLowerCase());

/** Returns the certificates of an Ingress, and the hosts that have one. */
export function certificatesOfIngress(
  ingress: Ingress,
  facts: CertificateReferences,
  problems: IngressAnnotationProblem[],
): { certificates: IngressCertificate[]; secured: Set<string> } {
  const { namespace = '' } = ingress.metadata;
  const certificates: IngressCertificate[] = [];
  const secured = new Set<string>();
  let bytes = 0;
  for (const [at, { hosts, secretName = '' }] of (ingress.spec?.tls ?? []).entries()) {
    const names = certificateHostsOf(ingress, hosts);
    const { data } = (secretName === '' ? undefined : facts.secret(namespace, secretName)) ?? {};
    bytes += names.join().length + (data?.['tls.crt']?.length ?? 0) + (data?.['tls.key']?.length ?? 0);
    if (bytes > CERTIFICATE_BYTES_MAX) {
      const message = `spec.tls needs more than ${CERTIFICATE_BYTES_MAX / 1024 ** 2} MiB, so its entries from ${at} on are not used: split the Ingress`;
      problems.push({ reason: 'NoCertificate', message });
      break;
    }
    const certificatePem = textOf(data?.['tls.crt']);
    const keyPem = textOf(data?.['tls.key']);
    // A host without a Secret is served with the default certificate.
    if (secretName !== '') {
      // A missing Secret is no problem if its certificate is being ordered through ACME; Events report the progress.
      if (data === undefined && requestsAcmeCertificate(ingress)) continue;
      if (certificatePem === '' || keyPem === '') {
        const what = data === undefined ? 'does not exist' : "has no 'tls.crt' and 'tls.key'";
        const message = `Secret ${secretName} ${what}: ${names.join(', ')} has a certificate that no browser trusts`;
        problems.push({ reason: 'NoCertificate', message });
        continue;
      }
      const spoiled = facts.spoiled?.(namespace, secretName);
      if (spoiled !== undefined)
        problems.push({ reason: 'CertificateFailed', message: `Secret ${secretName} ${spoiled}` });
      certificates.push({ secret: `${namespace}/${secretName}`, names, certificatePem, keyPem });
    }
    for (const name of names) secured.add(name);
  }
  return { certificates, secured };
}

/**
 * Returns the claim to those hosts of the rules that get a wildcard or the default certificate, which a newer certificate
 * for the very host would otherwise replace. A host that has neither loses nothing by another namespace's certificate.
 */
export function claimOfIngress(
  ingress: Ingress,
  made: {
    certificates: readonly IngressCertificate[];
    secured: ReadonlySet<string>;
    hosts: readonly string[];
    isExclusive?: true;
  },
  { hasDefaultCertificate }: CertificateReferences,
): IngressCertificate[] {
  const own = new Set(made.certificates.flatMap(({ names }) => names));
  const covered = hasDefaultCertificate === true ? made.secured : own;
  const names = made.hosts.filter((host) => made.isExclusive ?? (!own.has(host) && coversHost(covered, host)));
  const secret = `${ingress.metadata.namespace ?? ''}/`;
  const claim = made.isExclusive === true ? 'exclusive' : 'plain';
  return names.length === 0 ? [] : [{ secret, claim, names, certificatePem: '', keyPem: '' }];
}
