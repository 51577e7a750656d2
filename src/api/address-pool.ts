/**
 * The IPv4 address pool for Services of type LoadBalancer. A range is written as `192.0.2.10`, `192.0.2.10-192.0.2.20`
 * or `192.0.2.64/28`.
 */
import { cidrBaseAddress, ipv4RangeSize, parseCidr } from '#src/base/cidr.ts';
import { formatIpv4 } from '#src/base/ip-numbers.ts';
import { specialIpRangeOf } from './cidr.ts';

export interface AddressRange {
  first: number;
  last: number;
}

const numberOf = (ip: string): number | undefined => {
  const cidr = parseCidr(`${ip}/32`);
  return cidr?.family === 4 ? Number(cidr.address) : undefined;
};

/** Parses an address range. Returns undefined for invalid text, and for addresses that no client could reach. */
export function parseAddressRange(text: string): AddressRange | undefined {
  const cidr = parseCidr(text);
  if (cidr?.family === 4) {
    const size = ipv4RangeSize(cidr.prefix);
    const first = Number(cidrBaseAddress(cidr));
    // The first and the last address of a subnet cannot be assigned.
    const edge = cidr.prefix < 31 ? 1 : 0;
    return usable({ first: first + edge, last: first + size - 1 - edge });
  }
  const [from = '', to = from, ...more] = text.split('-').map((part) => part.trim());
  const first = numberOf(from);
  const last = numberOf(to);
  return first === undefined || last === undefined || first > last || more.length > 0
    ? undefined
    : usable({ first, last });
}

function usable(range: AddressRange): AddressRange | undefined {
  const isSpecial = [range.first, range.last].some((end) => specialIpRangeOf(formatIpv4(end)) !== undefined);
  return isSpecial ? undefined : range;
}

export function isInAddressPool(pool: readonly AddressRange[], ip: string): boolean {
  const value = numberOf(ip);
  return value !== undefined && pool.some(({ first, last }) => value >= first && value <= last);
}

/** The first free address of the pool. */
export function findFreePoolAddress(pool: readonly AddressRange[], taken: ReadonlySet<string>): string | undefined {
  for (const { first, last } of pool)
    for (let value = first; value <= last; value += 1) if (!taken.has(formatIpv4(value))) return formatIpv4(value);
  return undefined;
}
