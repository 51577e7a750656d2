/** The address ranges that Kubernetes refuses in Services and endpoints. Ranges in general are in src/base/cidr.ts. */
import { isCidrWithin, parseCidr } from '#src/base/cidr.ts';

const SPECIAL = [
  ['unspecified', '0.0.0.0/32', '::/128'],
  ['in the loopback range', '127.0.0.0/8', '::1/128'],
  ['in the link-local range', '169.254.0.0/16', 'fe80::/10'],
  ['in the link-local multicast range', '224.0.0.0/24', 'ff02::/16'],
].map(([what = '', ...ranges]) => ({ what, ranges: ranges.flatMap((range) => parseCidr(range) ?? []) }));

/**
 * Returns the name of the special range, such as loopback, that contains the address; undefined for an ordinary
 * address. No packet from another machine can have a destination in such a range.
 */
export function specialIpRangeOf(ip: string): string | undefined {
  const address = parseCidr(`${ip}/${ip.includes(':') ? 128 : 32}`);
  return address && SPECIAL.find(({ ranges }) => ranges.some((range) => isCidrWithin(address, range)))?.what;
}
