/**
 * Which servers of others are believed, for every program of a node: without an authority of their own by those that the machine
 * trusts. Names and authorities are read as by Go, since users know them from there. And which servers a user may name.
 */
import { lookup, type LookupAddress } from 'node:dns';
import { isIP, type LookupFunction } from 'node:net';
import { checkServerIdentity, getCACertificates, setDefaultCACertificates, type ConnectionOptions } from 'node:tls';
import { localRangeOf } from '#src/base/local-addresses.ts';

export interface Trusted {
  /**
   * PEM of what alone is trusted: a root, an issuing authority, or the server's own certificate. Absent: the authorities of the
   * machine.
   */
  authorityPem?: string | undefined;
  /** The name or address that the certificate must have; absent: that of the URL. */
  serverName?: string | undefined;
}

/** Options for `tls.connect`, `https.request` and `createSecureContext`. */
export function trustIn({ authorityPem, serverName }: Trusted): ConnectionOptions {
  if (authorityPem === undefined) trustMachine();
  return {
    ...(authorityPem === undefined ? {} : { ca: authorityPem, allowPartialTrustChain: true }),
    ...(serverName === undefined ? {} : namedAs(serverName)),
  };
}

/** An address is never sent as a server name (RFC 6066 §3), and Node refuses one there. */
export function namedAs(serverName: string): ConnectionOptions {
  if (isIP(serverName) === 0) return { servername: serverName };
  return { servername: '', checkServerIdentity: (_, certificate) => checkServerIdentity(serverName, certificate) };
}

let isMachineTrusted = false;

/**
 * By itself Node knows only the list that it brings along. The machine's own takes about 50 ms to read, so that is left to the first
 * connection that needs it.
 */
function trustMachine(): void {
  if (isMachineTrusted) return;
  isMachineTrusted = true;
  const own = getCACertificates('system');
  if (own.length > 0) setDefaultCACertificates([...new Set([...getCACertificates('default'), ...own])]);
}

/** Returns true for an address that no name or field of a user may lead to. A name is judged when it is looked up. */
export function isLocalAddress(ip: string): boolean {
  return isIP(ip) > 0 && localRangeOf(ip) !== undefined;
}

/**
 * Options for a connection to a host that a user has named. A name is judged at the moment of the connection, since it may lead
 * elsewhere at the next lookup. @throws what `refusal` returns, for a local address; for a name the connection fails with it.
 */
export function outsideOnly(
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
