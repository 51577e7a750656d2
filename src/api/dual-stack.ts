/**
 * Dual-stack addressing. Everything that has an IPv4 address in the Pod range also has an IPv6 address: the same 32
 * bits at the end of the cluster's IPv6 range. So no second allocation is needed, and a cluster can switch to
 * dual-stack at any time.
 *
 *   10.64.0.7 in fd00:10:64::/64  →  fd00:10:64::a40:7
 */
import { cidrBaseAddress, parseCidr, splitCidr } from '#src/base/cidr.ts';
import { formatIpv6 } from '#src/base/ip-numbers.ts';
import { specialIpRangeOf } from './cidr.ts';

/** The cluster's IPv6 ranges, which are the same on every node. */
export interface Ipv6Ranges {
  pods: string;
  services: string;
}

const IPV4_BITS = 32;
const ALL_BITS = 128;
/** The longest prefix of the Pod range, which leaves 32 bits for the IPv4 address. */
const PODS_PREFIX_MAX = 96;
/** The longest prefix of the Service range, which leaves enough addresses for a small cluster. */
const SERVICES_PREFIX_MAX = 120;

/** Derives the IPv6 address that corresponds to an IPv4 address. `range` must be one that `ipv6RangeErrorMessage` accepts. */
export function ipv6AddressFor(range: string, ipv4: string): string {
  const outer = parseCidr(range);
  const inner = parseCidr(`${ipv4}/32`);
  return outer && inner ? formatIpv6(cidrBaseAddress(outer) | inner.address) : '';
}

/** The IPv6 range of a node's Pods: `10.64.3.0/24` → `fd00:10:64::a40:300/120`. */
export function ipv6PodRangeFor(range: string, ipv4Range: string): string {
  const { address, prefix } = splitCidr(ipv4Range);
  return `${ipv6AddressFor(range, address)}/${ALL_BITS - IPV4_BITS + prefix}`;
}

/** Returns the error message for an invalid IPv6 range setting; undefined if it is valid. */
export function ipv6RangeErrorMessage(name: keyof Ipv6Ranges, text: unknown): string | undefined {
  const max = name === 'pods' ? PODS_PREFIX_MAX : SERVICES_PREFIX_MAX;
  const want = `an IPv6 range such as ${name === 'pods' ? 'fd00:10:64::/64' : 'fd00:10:65::/112'}, from /32 to /${max}`;
  const range = typeof text === 'string' ? parseCidr(text) : undefined;
  if (range?.family !== 6 || range.prefix < 32 || range.prefix > max) return want;
  return specialIpRangeOf(formatIpv6(range.address)) === undefined ? undefined : want;
}
