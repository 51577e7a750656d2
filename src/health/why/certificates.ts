/** Explains which certificate the proxy presents for a host name, and whether browsers accept it. */
import { formatTime } from '#src/api/object.ts';
import { createCertificateChooser } from '#src/network/ingress/match.ts';
import type { IngressCertificate, RoutingTable } from '#src/network/ingress/route.ts';

export interface CertificateSummary {
  dnsNames: readonly string[];
  notBeforeMs: number;
  notAfterMs: number;
}

export const isCertificateNameFor = (name: string, host: string): boolean =>
  name.toLowerCase() === host ||
  (name.startsWith('*.') && host.slice(host.indexOf('.')) === name.slice(1).toLowerCase());

/** Returns why browsers reject a certificate because of its validity period; undefined if it is currently valid. */
function certificateValidityProblem(
  { notBeforeMs, notAfterMs }: Pick<CertificateSummary, 'notBeforeMs' | 'notAfterMs'>,
  nowMs: number,
): string | undefined {
  if (notAfterMs < nowMs) return 'browsers refuse it: the certificate has expired';
  return notBeforeMs > nowMs ? 'browsers refuse it: the certificate is not valid yet' : undefined;
}

/**
 * Explains the certificate for a host. `way` is the port at which the client connects. In the result, `trouble` is why
 * a browser rejects the certificate.
 */
export function explainCertificate(
  host: string,
  way: { listenPort: number; isForIngresses: boolean },
  facts: { table: RoutingTable; nowMs: number; describe: (certificatePem: string) => CertificateSummary | undefined },
): { step: string; trouble?: string } {
  const { certificates, listeners } = facts.table;
  const held = ({ certificatePem }: IngressCertificate): string[] => [
    ...(facts.describe(certificatePem)?.dnsNames ?? []),
  ];
  const choose = createCertificateChooser(certificates, listeners, held);
  const shown = choose({ port: way.listenPort, isForIngresses: way.isForIngresses, name: host });
  if (shown === undefined) {
    const trouble = `browsers refuse it: no certificate is for ${host}`;
    return { step: `certificate: one that no browser trusts, since no Secret has one for ${host}`, trouble };
  }
  const found = facts.describe(shown.certificatePem);
  if (found === undefined) return { step: `certificate: Secret ${shown.secret}, which you may not read` };
  const { dnsNames, notAfterMs } = found;
  const step = `certificate: Secret ${shown.secret}, for ${dnsNames.join(', ') || 'no name'}, valid until ${formatTime(notAfterMs)}`;
  const covers = (name: string): boolean => isCertificateNameFor(name, host);
  const trouble = certificateValidityProblem(found, facts.nowMs);
  if (trouble !== undefined) return { step, trouble };
  return dnsNames.some(covers) ? { step } : { step, trouble: `browsers refuse it: the certificate is not for ${host}` };
}
