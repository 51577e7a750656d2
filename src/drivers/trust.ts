/**
 * Decides which external servers a node's programs trust, and which hosts a user may point them at. Without an explicit
 * certificate authority, the machine's authorities are trusted. Names and authorities are interpreted as in Go, whose
 * behaviour users know.
 */
import { lookup, type LookupAddress } from 'node:dns';
import { isIP, type LookupFunction } from 'node:net';
import { checkServerIdentity, type ConnectionOptions } from 'node:tls';
import { localAddressRangeOf } from '#src/base/local-addresses.ts';
import { trustMachineAuthorities } from './machine-authorities.ts';

export interface TlsTrust {
  /**
   * The only trusted certificate, in PEM: a root, an issuing authority, or the server's own certificate. If absent, the
   * machine's authorities are trusted.
   */
  authorityPem?: string | undefined;
  /** The name or address that the certificate must have; by default the host of the URL. */
  serverName?: string | undefined;
}

/** The TLS trust options for `tls.connect`, `https.request` and `createSecureContext`. */
export function tlsTrustOptions({ authorityPem, serverName }: TlsTrust): ConnectionOptions {
  if (authorityPem === undefined) trustMachineAuthorities();
  return {
    ...(authorityPem === undefined ? {} : { ca: authorityPem, allowPartialTrustChain: true }),
    ...(serverName === undefined ? {} : tlsServerNameOptions(serverName)),
  };
}

/**
 * The TLS options that verify a server name. An IP address is never sent in SNI (RFC 6066 §3), and Node rejects one
 * there.
 */
export function tlsServerNameOptions(serverName: string): ConnectionOptions {
  if (isIP(serverName) === 0) return { servername: serverName };
  return { servername: '', checkServerIdentity: (_, certificate) => checkServerIdentity(serverName, certificate) };
}

/**
 * Returns true for a local IP address, which no user-supplied host may lead to. Host names are checked when they are
 * resolved.
 */
export function isLocalAddress(ip: string): boolean {
  return isIP(ip) > 0 && localAddressRangeOf(ip) !== undefined;
}

/**
 * Connection options that keep a user-supplied host from reaching a local address. A name is checked at connect time,
 * since it may resolve differently on each lookup. @throws the error from `refusal` for a local IP address; for a name,
 * the connection fails with that error.
 */
export function nonLocalConnectOptions(
  host: string,
  refusal: () => Error,
  {
    isForbidden = isLocalAddress,
    find = lookup,
  }: { isForbidden?: (ip: string) => boolean; find?: LookupFunction } = {},
): { lookup: LookupFunction } {
  const bare = host.replace(/^\[|\]$/g, '');
  if (isIP(bare) > 0 && isForbidden(bare)) throw refusal();
  return {
    lookup(name, options, done) {
      find(name, { ...options, all: true }, (error, found) => {
        const allowed = error === null ? (found as LookupAddress[]).filter((one) => !isForbidden(one.address)) : [];
        const [first] = allowed;
        if (first === undefined) done(error ?? refusal(), '');
        else if (options.all === true) done(null, allowed);
        else done(null, first.address, first.family);
      });
    },
  };
}
