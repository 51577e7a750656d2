/**
 * Address ranges in CIDR notation, for all of Kontiki. `parseCidr` is for what users write, in both families.
 * `parseIpv4Range` is for the cluster's own ranges, and `splitCidr` for text that has been checked. Pure.
 * Read next: ip-numbers.ts (single addresses).
 */
import {
  formatIpv4,
  formatIpv6,
  ipv4ToBigInt,
  ipv4ToNumber,
  ipv6ToBigInt,
  isIpv4,
  isIpv6,
  parseIpv4,
} from './ip-numbers.ts';

export interface Cidr {
  readonly family: 4 | 6;
  /** The address as a number, host bits included. */
  readonly address: bigint;
  readonly prefix: number;
}

/** Parses `ADDRESS/PREFIX`; undefined if the text is invalid. */
export function parseCidr(text: string): Cidr | undefined {
  const [address = '', prefixText, ...more] = text.split('/');
  if (more.length > 0 || prefixText === undefined || !/^(?:0|[1-9]\d{0,2})$/.test(prefixText)) return undefined;
  const prefix = Number(prefixText);
  if (isIpv4(address)) return prefix > 32 ? undefined : { family: 4, address: ipv4ToBigInt(address), prefix };
  if (isIpv6(address)) return prefix > 128 ? undefined : { family: 6, address: ipv6ToBigInt(address), prefix };
  return undefined;
}

export function isCidr(text: string): boolean {
  return parseCidr(text) !== undefined;
}

/** Returns true if `outer` contains every address of `inner`. */
export function isCidrWithin(inner: Cidr, outer: Cidr): boolean {
  if (inner.family !== outer.family || inner.prefix < outer.prefix) return false;
  return cidrBaseAddress({ ...inner, prefix: outer.prefix }) === cidrBaseAddress(outer);
}

/** The first address of a range. */
export function cidrBaseAddress({ address, prefix, family }: Cidr): bigint {
  const hostBits = BigInt((family === 4 ? 32 : 128) - prefix);
  return (address >> hostBits) << hostBits;
}

/** Whether an IPv4 address is the first or last of a subnet. One with a prefix of 31 or 32 reserves neither (RFC 3021). */
export function isNetworkOrBroadcastOf(ip: string, subnet: string): boolean {
  const range = parseCidr(subnet);
  if (range?.family !== 4 || range.prefix > 30 || !isIpv4(ip)) return false;
  const offset = ipv4ToBigInt(ip) - cidrBaseAddress(range);
  return offset === 0n || offset === BigInt(ipv4RangeSize(range.prefix) - 1);
}

export function cidrsOverlap(a: string, b: string): boolean {
  const one = parseCidr(a);
  const other = parseCidr(b);
  return one !== undefined && other !== undefined && (isCidrWithin(one, other) || isCidrWithin(other, one));
}

/**
 * Returns the ranges of one family, without those contained in others, because the kernel rejects overlapping ranges.
 */
export function outermostCidrs(ranges: readonly string[], family: 4 | 6 = 4): string[] {
  const known = [...new Set(ranges)].flatMap((text) => {
    const cidr = parseCidr(text);
    return cidr?.family === family ? [{ text, cidr }] : [];
  });
  return known
    .filter(
      ({ cidr }, i) =>
        !known.some(
          (other, j) => i !== j && isCidrWithin(cidr, other.cidr) && (!isCidrWithin(other.cidr, cidr) || j < i),
        ),
    )
    .map(({ text }) => text);
}

/** Splits a valid range into its address, as it is written, and its prefix length. */
export function splitCidr(range: string): { address: string; prefix: number } {
  const [address = '', prefix] = range.split('/');
  return { address, prefix: Number(prefix) };
}

/** Writes a valid IPv6 range as the kernel does. Settings may spell it differently, or with host bits set. */
export function normalizeIpv6Range(range: string): string {
  const { address, prefix } = splitCidr(range);
  return `${formatIpv6(cidrBaseAddress({ family: 6, address: ipv6ToBigInt(address), prefix }))}/${prefix}`;
}

/**
 * Returns a predicate that checks whether an address of the same family is in this range. It runs for every endpoint,
 * so it avoids BigInt where it can.
 */
export function createCidrMatcher(range: string): (ip: string) => boolean {
  const { address: first, prefix } = splitCidr(range);
  if (first.includes(':')) {
    const hostBits = BigInt(128 - prefix);
    const start = ipv6ToBigInt(first) >> hostBits;
    return (ip) => ipv6ToBigInt(ip) >> hostBits === start;
  }
  const size = ipv4RangeSize(prefix);
  const start = Math.floor(ipv4ToNumber(first) / size);
  return (ip) => Math.floor(ipv4ToNumber(ip) / size) === start;
}

export interface Ipv4AddressRange {
  /** The first address. */
  base: number;
  /** The prefix length. */
  bits: number;
}

/** The number of addresses in an IPv4 range with this prefix length. */
export const ipv4RangeSize = (prefix: number): number => 2 ** (32 - prefix);

/** Parses an IPv4 range, and drops its host bits; undefined if it is invalid. Stored ranges may have leading zeros. */
export function parseIpv4Range(text: string): Ipv4AddressRange | undefined {
  const [ip = '', bitsText = ''] = text.split('/');
  const address = parseIpv4(ip);
  const bits = Number(bitsText);
  if (address === undefined || !/^\d{1,2}$/.test(bitsText) || bits > 32) return undefined;
  return { base: address - (address % ipv4RangeSize(bits)), bits };
}

export function formatIpv4AddressRange(range: Ipv4AddressRange): string {
  return `${formatIpv4(range.base)}/${range.bits}`;
}

export function addressRangesOverlap(a: Ipv4AddressRange, b: Ipv4AddressRange): boolean {
  const size = ipv4RangeSize(Math.min(a.bits, b.bits));
  return Math.floor(a.base / size) === Math.floor(b.base / size);
}

/** Returns the address at an offset from the start of an IPv4 range; '' if the range is invalid. */
export function ipv4AtOffset(range: string, offset: number): string {
  const parsed = parseIpv4Range(range);
  return parsed === undefined ? '' : formatIpv4(parsed.base + offset);
}
