/** Decides when an Ingress certificate is near enough to its expiry for a warning, and writes the metrics of expiry. Pure. */
import { isKontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { IngressCertificate } from './route.ts';

/** Renewal normally happens much earlier, and two weeks leave time to find out why it failed. */
const SOON_MS = 14 * 86_400_000;
/** The renewal of a short-lived certificate is overdue when only this fraction of its lifetime remains. */
const LATE_PART = 0.15;

interface Validity {
  notBeforeMs: number;
  notAfterMs: number;
}

/** Returns when a certificate that is not renewed becomes a warning, and when a problem: halfway from there to its end. */
export function certificateDeadlinesOf({ notBeforeMs, notAfterMs }: Validity): {
  warningMs: number;
  problemMs: number;
} {
  const marginMs = Math.min(SOON_MS, (notAfterMs - notBeforeMs) * LATE_PART);
  return { warningMs: notAfterMs - marginMs, problemMs: notAfterMs - marginMs / 2 };
}

const GAUGES: readonly (readonly [name: string, help: string, timeMsOf: (validity: Validity) => number])[] = [
  ['kontiki_site_certificate_expiry_timestamp_seconds', 'When a served certificate expires', (one) => one.notAfterMs],
  [
    'kontiki_site_certificate_deadline_timestamp_seconds',
    'When a served certificate becomes a problem unless it is renewed',
    (one) => certificateDeadlinesOf(one).problemMs,
  ],
];

/** Creates a function that writes the metrics of served certificates. It parses each certificate once. */
export function createCertificateMetricsWriter(
  crypto: Pick<Crypto, 'describeCertificate'>,
): (certificates: Iterable<IngressCertificate>) => string {
  const parsed = new WeakMap<IngressCertificate, Validity | undefined>();
  const parse = ({ certificatePem }: IngressCertificate): Validity | undefined => {
    try {
      return crypto.describeCertificate(certificatePem);
    } catch (error) {
      // The routing table reports an invalid certificate.
      if (isKontikiError(error, 'CERTIFICATE_INVALID')) return undefined;
      throw error;
    }
  };
  return (certificates) => {
    const bySecret = new Map<string, Validity>();
    for (const certificate of certificates) {
      const [namespace, secret] = certificate.secret.split('/');
      const validity = secret ? parsed.getOrInsertComputed(certificate, parse) : undefined;
      if (validity !== undefined) bySecret.set(`{namespace="${namespace}",secret="${secret}"}`, validity);
    }
    if (bySecret.size === 0) return '';
    const lines = GAUGES.flatMap(([name, help, timeMsOf]) => [
      `# HELP ${name} ${help}`,
      `# TYPE ${name} gauge`,
      ...Array.from(bySecret, ([labels, validity]) => `${name}${labels} ${Math.floor(timeMsOf(validity) / 1000)}`),
    ]);
    return `${lines.join('\n')}\n`;
  };
}
