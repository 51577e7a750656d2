/** The TLS settings for connections to Pods, and which certificates of Pods are accepted. */
import { createHash } from 'node:crypto';
import { checkServerIdentity, type ConnectionOptions, createSecureContext, type PeerCertificate } from 'node:tls';
import { tlsServerNameOptions, tlsTrustOptions } from '#src/drivers/trust.ts';
import type { BackendTlsTrust } from '#src/network/ingress/route.ts';

export interface UpstreamTlsSettings {
  /**
   * Identifies the verification settings. Connections with the same key were verified in the same way, so a request may
   * reuse any of them.
   */
  key: string;
  options: ConnectionOptions;
}

const known = new WeakMap<BackendTlsTrust, UpstreamTlsSettings>();
const ALT_NAME = /([A-Za-z][\w ]*):("(?:[^"\\]|\\.)*"|[^,]*)(?:, |$)/g;

/**
 * Returns the TLS settings for a connection to a Pod. `host` is sent as the server name, since a Pod may have several
 * certificates. @throws if the CA certificates are invalid
 */
export function upstreamTlsSettingsOf(trust: BackendTlsTrust | undefined, host: string): UpstreamTlsSettings {
  if (trust === undefined) {
    // No public authority signs the certificates of Pods, so without a `trust` they are not checked.
    const isName = /[a-z]/i.test(host) && !host.includes(':');
    return { key: host, options: { rejectUnauthorized: false, ...(isName ? { servername: host } : {}) } };
  }
  const found = known.get(trust);
  if (found !== undefined) return found;
  const { serverName, authoritiesPem, altNames = [] } = trust;
  const made: UpstreamTlsSettings = {
    key: createHash('sha256').update(JSON.stringify(trust)).digest('base64'),
    options: {
      ...tlsServerNameOptions(serverName),
      rejectUnauthorized: true,
      secureContext: createSecureContext({
        ...tlsTrustOptions({ authorityPem: authoritiesPem }),
        minVersion: 'TLSv1.2',
      }),
      checkServerIdentity: (_, certificate) =>
        altNames.length === 0 ? checkServerIdentity(serverName, certificate) : doubtOf(certificate, altNames),
    },
  };
  known.set(trust, made);
  return made;
}

function doubtOf(certificate: PeerCertificate, wanted: readonly string[]): Error | undefined {
  const uris = [...(certificate.subjectaltname ?? '').matchAll(ALT_NAME)].flatMap(([, type, value = '']) =>
    type === 'URI' ? [value.startsWith('"') ? String(JSON.parse(value)) : value] : [],
  );
  const has = (name: string): boolean =>
    name.startsWith('URI:')
      ? uris.includes(name.slice(4))
      : checkServerIdentity(name.replace(/^DNS:/, ''), certificate) === undefined;
  return wanted.some(has) ? undefined : new Error(`its certificate is for none of ${wanted.join(', ')}`);
}
