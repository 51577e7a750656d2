/**
 * Client certificates: what the TLS handshake established about them, and which requests may pass as a result. The host
 * that a client names in the handshake decides whether a certificate is requested, so a request for another host on the
 * same connection gets 421.
 */
import type { X509Certificate } from 'node:crypto';
import { createSecureContext, type SecureContextOptions, type TLSSocket } from 'node:tls';
import type { HttpHeaderField } from '#src/network/ingress/head.ts';
import { expandNginxVariables } from '#src/network/ingress/nginx-variables.ts';
import type { MutualTlsSettings, RouteProxySettings } from '#src/network/ingress/route.ts';
import { type LocalProxyReply, redirectTo } from './answers.ts';
import { type ClientCertificateInfo, type ConnectionOrigin, headerField, type ProxyRequest } from './downstream.ts';

/** Formats a distinguished name with its parts in reverse order, as nginx does (RFC 2253). */
const nameOf = (lines: string): string => lines.split('\n').toReversed().join(',');

/** Returns the options with which a handshake verifies a client. If OpenSSL cannot read a revocation list, no client is valid. */
export function clientVerificationOptions({
  authoritiesPem,
  revocationsPem: crl,
}: MutualTlsSettings): SecureContextOptions {
  if (crl === undefined) return { ca: authoritiesPem };
  try {
    createSecureContext({ ca: [], crl });
    return { ca: authoritiesPem, crl };
  } catch {
    // The access log has each refusal.
    return { ca: [] };
  }
}

/** Reads the result of a handshake in which the client was asked for a certificate. */
export function readClientCertificate(socket: TLSSocket, { id, depth = 1 }: MutualTlsSettings): ClientCertificateInfo {
  const found = socket.getPeerX509Certificate();
  if (found === undefined) return { trust: id, verdict: 'NONE', subject: '', issuer: '', pem: '' };
  const why = socket.authorized ? undefined : String(socket.authorizationError ?? 'unknown');
  const verdict = why ?? (isDeeper(found, depth) ? 'CERT_CHAIN_TOO_LONG' : undefined);
  return {
    trust: id,
    verdict: verdict === undefined ? 'SUCCESS' : `FAILED:${verdict}`,
    subject: nameOf(found.subject),
    issuer: nameOf(found.issuer),
    pem: found.toString(),
  };
}

/** Whether the client sent more than `depth` intermediate certificates. A root that it sent is none. */
function isDeeper(leaf: X509Certificate, depth: number): boolean {
  let between = 0;
  for (let one = leaf.issuerCertificate; one !== undefined && between <= depth; one = one.issuerCertificate) {
    if (one.subject === one.issuer) break;
    between += 1;
  }
  return between > depth;
}

/** Returns the response for a client that the route rejects; undefined if the client may pass. */
export function checkClientCertificate(
  { clients }: RouteProxySettings,
  request: ProxyRequest,
  origin: ConnectionOrigin,
): LocalProxyReply | undefined {
  if (clients === undefined) return undefined;
  const { client } = origin;
  const refuse = (cause: string): LocalProxyReply => {
    const why = `the client's certificate: ${cause}`;
    if (clients.errorPage === undefined)
      return { status: 400, text: '400: this site needs a certificate of yours', why };
    return { ...redirectTo(expandNginxVariables(clients.errorPage, { request, origin }), 302), why };
  };
  if (client?.trust !== clients.trust) return client === undefined ? refuse('without TLS') : { status: 421 };
  const { verdict } = client;
  if (verdict === 'SUCCESS' || clients.mode === 'ask') return undefined;
  if (verdict === 'NONE') return clients.mode === 'optional' ? undefined : refuse('it has sent none');
  return refuse(verdict);
}

/** Returns what a Pod and a login service are told of the client's certificate. */
export function clientCertificateFields(
  { clients }: RouteProxySettings,
  { client }: ConnectionOrigin,
): HttpHeaderField[] {
  if (clients === undefined) return [];
  return [
    headerField('ssl-client-verify', client?.verdict ?? 'NONE'),
    headerField('ssl-client-subject-dn', latin1Of(client?.subject)),
    headerField('ssl-client-issuer-dn', latin1Of(client?.issuer)),
    ...(clients.isPassedOn === true ? [headerField('ssl-client-cert', encodeURIComponent(client?.pem ?? ''))] : []),
  ].filter(({ value }) => value !== '');
}

const latin1Of = (text = ''): string =>
  Buffer.from(text)
    .toString('latin1')
    .replaceAll(/[^ -~\x80-\xff]/g, ' ');
