/**
 * Load balancers and CDNs name their clients in the `X-Forwarded-*` headers. These are trusted only from configured
 * addresses, since anyone else could fake an allowed address.
 */
import { BlockList, isIP, isIPv6 } from 'node:net';
import { splitCidr } from '#src/base/cidr.ts';
import type { HttpHeaderField } from '#src/network/ingress/head.ts';
import type { ConnectionOrigin } from './downstream.ts';

/** Derives a request's origin from its `X-Forwarded-*` fields. */
export type ReadForwardedOrigin = (fields: readonly HttpHeaderField[]) => ConnectionOrigin;

export interface TrustedForwarders {
  trust(ranges: readonly string[]): void;
  /** Returns the origin reader for a connection; undefined if its fields are not trusted. */
  readerFor(connection: ConnectionOrigin): ReadForwardedOrigin | undefined;
}

export function createTrustedForwarders(): TrustedForwarders {
  const trusted = new BlockList();
  let hasAny = false;
  const isTrusted = (address: string): boolean => trusted.check(address, isIPv6(address) ? 'ipv6' : 'ipv4');

  /**
   * Each load balancer appends the address from which it received the request, so the last address that is not a
   * trusted balancer's is the client's.
   */
  function clientOf(chain: readonly string[], last: string): string {
    let client = last;
    for (let i = chain.length - 1; i >= 0 && isTrusted(client); i -= 1) {
      const address = addressIn(chain[i] ?? '');
      if (address === undefined) break;
      client = address;
    }
    return client;
  }

  return {
    trust(ranges) {
      hasAny ||= ranges.length > 0;
      addCidrsToBlockList(trusted, ranges);
    },
    readerFor(connection) {
      if (!hasAny || !isTrusted(connection.address)) return undefined;
      return (fields) => {
        const listOf = (name: string): string[] =>
          fields.flatMap(({ key, value }) => (key === name ? value.split(',').map((one) => one.trim()) : []));
        const scheme = listOf('x-forwarded-proto')[0]?.toLowerCase();
        const isSecure = scheme === undefined ? connection.isSecure : scheme === 'https' || scheme === 'wss';
        const [port = ''] = listOf('x-forwarded-port');
        const [authority = ''] = listOf('x-forwarded-host');
        return {
          ...connection,
          address: clientOf(listOf('x-forwarded-for'), connection.address),
          isSecure,
          forwarded: {
            connection,
            port: /^\d{1,5}$/.test(port) ? Number(port) : scheme === undefined ? undefined : isSecure ? 443 : 80,
            authority: /^(?:[\w.-]+|\[[\da-f:.]+\])(?::\d{1,5})?$/i.test(authority) ? authority : undefined,
          },
        };
      };
    },
  };
}

export function addCidrsToBlockList(list: BlockList, ranges: readonly string[]): void {
  for (const range of ranges) {
    const { address, prefix } = splitCidr(range);
    list.addSubnet(address, prefix, isIPv6(address) ? 'ipv6' : 'ipv4');
  }
}

/**
 * Parses an address, which some load balancers write with the client's port: `192.0.2.1:5000`, `[2001:db8::1]:5000`.
 */
function addressIn(text: string): string | undefined {
  const [, ipv6, ipv4] = /^(?:\[([^\]]+)\](?::\d+)?|([\d.]+):\d+)$/.exec(text) ?? [];
  const address = (ipv6 ?? ipv4 ?? text).replace(/^::ffff:(?=\d+\.)/i, '');
  return isIP(address) === 0 ? undefined : address;
}
