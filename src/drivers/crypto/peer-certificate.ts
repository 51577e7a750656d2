/** Checks an open TLS connection against trust roots that have changed since its handshake. */
import { X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import { splitPemBlocks } from '#src/base/pem.ts';

/** The parsed roots of the last call, since all connections of a server are checked against the same ones. */
let parsed: { pem: string; authorities: X509Certificate[] } | undefined;

/** Whether one of the CAs in `authorityPem` has signed the certificate of the connection's other end. */
export function isPeerSignedBy(socket: TLSSocket, authorityPem: string): boolean {
  if (parsed?.pem !== authorityPem)
    parsed = { pem: authorityPem, authorities: splitPemBlocks(authorityPem).map((pem) => new X509Certificate(pem)) };
  const certificate = socket.getPeerX509Certificate();
  return parsed.authorities.some(
    (authority) => certificate?.checkIssued(authority) === true && certificate.verify(authority.publicKey),
  );
}
