/** Address ranges of IPv4 and IPv6. */
import { formatIpv6, ipv4Number, ipv6Number } from '#src/base/ip-numbers.ts';
import { isIpv4, isIpv6 } from './names.ts';

interface Cidr {
  readonly family: 4 | 6;
  /** The address as a number, host bits included. */
  readonly address: bigint;
  readonly prefix: number;
}

/** Undefined for a text that is no `ADDRESS/PREFIX`. */
export function parseCidr(text: string): Cidr | undefined {
  const [address = '', prefixText, ...more] = text.split('/');
  if (more.length > 0 || prefixText === undefined || !/^(?:0|[1-9]\d{0,2})$/.test(prefixText)) return undefined;
  const prefix = Number(prefixText);
  if (isIpv4(address)) return prefix > 32 ? undefined : { family: 4, address: ipv4Number(address), prefix };
  if (isIpv6(address)) return prefix > 128 ? undefined : { family: 6, address: ipv6Number(address), prefix };
  return undefined;
}

export function isCidr(text: string): boolean {
  return parseCidr(text) !== undefined;
}

/** Returns true if `outer` contains every address of `inner`. */
export function isWithin(inner: Cidr, outer: Cidr): boolean {
  if (inner.family !== outer.family || inner.prefix < outer.prefix) return false;
  const hostBits = BigInt((outer.family === 4 ? 32 : 128) - outer.prefix);
  return inner.address >> hostBits === outer.address >> hostBits;
}

/** Ranges of one family without those inside of others: the kernel refuses overlapping ranges. */
export function widestRanges(ranges: readonly string[], family: 4 | 6 = 4): string[] {
  const known = [...new Set(ranges)].flatMap((text) => {
    const cidr = parseCidr(text);
    return cidr?.family === family ? [{ text, cidr }] : [];
  });
  return known
    .filter(
      ({ cidr }, i) =>
        !known.some((other, j) => i !== j && isWithin(cidr, other.cidr) && (!isWithin(other.cidr, cidr) || j < i)),
    )
    .map(({ text }) => text);
}

const SPECIAL = [
  ['unspecified', '0.0.0.0/32', '::/128'],
  ['in the loopback range', '127.0.0.0/8', '::1/128'],
  ['in the link-local range', '169.254.0.0/16', 'fe80::/10'],
  ['in the link-local multicast range', '224.0.0.0/24', 'ff02::/16'],
].map(([what = '', ...ranges]) => ({ what, ranges: ranges.flatMap((range) => parseCidr(range) ?? []) }));

/** The special range, such as loopback, that an address is in. No packet from another machine can have such a destination. */
export function specialRangeOf(ip: string): string | undefined {
  const address = parseCidr(`${ip}/${ip.includes(':') ? 128 : 32}`);
  return address && SPECIAL.find(({ ranges }) => ranges.some((range) => isWithin(address, range)))?.what;
}

// Addresses that Services of type LoadBalancer get: `192.0.2.10`, `192.0.2.10-192.0.2.20` or `192.0.2.64/28`. IPv4.

export interface AddressRange {
  first: number;
  last: number;
}

const numberOf = (ip: string): number | undefined => {
  const cidr = parseCidr(`${ip}/32`);
  return cidr?.family === 4 ? Number(cidr.address) : undefined;
};

export const addressText = (value: number): string =>
  [24, 16, 8, 0].map((shift) => Math.floor(value / 2 ** shift) % 256).join('.');

/** Undefined for a text that is no pool, and for addresses that nobody could reach. */
export function parseAddressRange(text: string): AddressRange | undefined {
  const cidr = parseCidr(text);
  if (cidr?.family === 4) {
    const size = 2 ** (32 - cidr.prefix);
    const first = Math.floor(Number(cidr.address) / size) * size;
    // The first and the last address of a subnet cannot be assigned.
    const edge = cidr.prefix < 31 ? 1 : 0;
    return usable({ first: first + edge, last: first + size - 1 - edge });
  }
  const [from = '', to = from, ...more] = text.split('-').map((part) => part.trim());
  const [first, last] = [numberOf(from), numberOf(to)];
  return first === undefined || last === undefined || first > last || more.length > 0
    ? undefined
    : usable({ first, last });
}

function usable(range: AddressRange): AddressRange | undefined {
  const isSpecial = [range.first, range.last].some((end) => specialRangeOf(addressText(end)) !== undefined);
  return isSpecial ? undefined : range;
}

export function isInPool(pool: readonly AddressRange[], ip: string): boolean {
  const value = numberOf(ip);
  return value !== undefined && pool.some(({ first, last }) => value >= first && value <= last);
}

/** The first free address of the pool. */
export function freeAddress(pool: readonly AddressRange[], taken: ReadonlySet<string>): string | undefined {
  for (const { first, last } of pool)
    for (let value = first; value <= last; value += 1) if (!taken.has(addressText(value))) return addressText(value);
  return undefined;
}

// IPv6 beside IPv4. Every owner of an IPv4 address in the range of the Pods also has an IPv6 address: the same 32 bits at the
// end of the cluster's IPv6 range. So no second allocation is needed, and a cluster can be switched over at any time.
//
//   10.64.0.7 in fd00:10:64::/64  →  fd00:10:64::a40:7

/** The prefix is the same on every node. */
export interface Ipv6Ranges {
  pods: string;
  services: string;
}

const IPV4_BITS = 32n;
const ALL_BITS = 128;
/** Bits that hold the IPv4 address. */
const PODS_PREFIX_MAX = 96;
/** Bits that a small cluster needs for its Services. */
const SERVICES_PREFIX_MAX = 120;

/** The first address of a range. */
export function baseOf({ address, prefix, family }: Cidr): bigint {
  const hostBits = BigInt((family === 6 ? ALL_BITS : 32) - prefix);
  return (address >> hostBits) << hostBits;
}

/** `range` must be one that `ipv6RangesFault` accepts. */
export function secondAddress(range: string, ipv4: string): string {
  const [outer, inner] = [parseCidr(range), parseCidr(`${ipv4}/32`)];
  return outer && inner ? formatIpv6(baseOf(outer) | inner.address) : '';
}

/** The IPv6 range of a node's Pods: `10.64.3.0/24` → `fd00:10:64::a40:300/120`. */
export function secondRange(range: string, ipv4Range: string): string {
  const [ip = '', bits = ''] = ipv4Range.split('/');
  return `${secondAddress(range, ip)}/${ALL_BITS - Number(IPV4_BITS) + Number(bits)}`;
}

/** The problem with a range, in the words of a setting's message; undefined when there is none. */
export function ipv6RangeFault(name: keyof Ipv6Ranges, text: unknown): string | undefined {
  const max = name === 'pods' ? PODS_PREFIX_MAX : SERVICES_PREFIX_MAX;
  const want = `an IPv6 range such as ${name === 'pods' ? 'fd00:10:64::/64' : 'fd00:10:65::/112'}, from /32 to /${max}`;
  const range = typeof text === 'string' ? parseCidr(text) : undefined;
  if (range?.family !== 6 || range.prefix < 32 || range.prefix > max) return want;
  return specialRangeOf(formatIpv6(range.address)) === undefined ? undefined : want;
}

export function overlap(a: string, b: string): boolean {
  const [one, other] = [parseCidr(a), parseCidr(b)];
  return one !== undefined && other !== undefined && (isWithin(one, other) || isWithin(other, one));
}
