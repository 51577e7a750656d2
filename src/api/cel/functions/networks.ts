/** The CEL library for IP addresses and CIDRs: ip(), cidr() and their methods. */
import { parseCidr, cidrBaseAddress, splitCidr } from '#src/base/cidr.ts';
import { formatIpv4, formatIpv6, ipv4ToBigInt, ipv6ToBigInt, isIpv4, isIpv6 } from '#src/base/ip-numbers.ts';
import { CelFailure } from '../failure.ts';
import type { CelFunctionDefinitions } from '../library.ts';
import { CelOpaqueValue, type CelValue } from '../values.ts';

export interface CelIpAddress {
  readonly family: 4 | 6;
  readonly bits: bigint;
}

class IpValue extends CelOpaqueValue {
  readonly typeName = 'net.IP';
  readonly address: CelIpAddress;
  constructor(address: CelIpAddress) {
    super();
    this.address = address;
  }

  equals(other: CelOpaqueValue): boolean {
    return other instanceof IpValue && same(this.address, other.address);
  }
}

class CidrValue extends CelOpaqueValue {
  readonly typeName = 'net.CIDR';
  readonly address: CelIpAddress;
  readonly prefix: number;
  constructor(address: CelIpAddress, prefix: number) {
    super();
    this.address = address;
    this.prefix = prefix;
  }

  equals(other: CelOpaqueValue): boolean {
    return other instanceof CidrValue && same(this.address, other.address) && this.prefix === other.prefix;
  }
}

function same(a: CelIpAddress, b: CelIpAddress): boolean {
  return a.family === b.family && a.bits === b.bits;
}

/** Parses an IP address; undefined if it is invalid. Zones and IPv4-mapped addresses are rejected, as in Kubernetes. */
export function parseCelIpAddress(text: string): CelIpAddress | undefined {
  if (isIpv4(text)) return { family: 4, bits: ipv4ToBigInt(text) };
  if (text.length > 45 || !isIpv6(text)) return undefined;
  const bits = ipv6ToBigInt(text);
  // ::ffff:1.2.3.4 would be a second way to write an IPv4 address.
  return bits >> 32n === 0xffffn ? undefined : { family: 6, bits };
}

/** Formats an IP address in canonical form (RFC 5952 for IPv6). */
export function formatCelIpAddress({ family, bits }: CelIpAddress): string {
  return family === 4 ? formatIpv4(Number(bits)) : formatIpv6(bits);
}

function parseCelCidr(text: string): CidrValue | undefined {
  const cidr = parseCidr(text);
  const address = cidr && parseCelIpAddress(splitCidr(text).address);
  return cidr && address && new CidrValue(address, cidr.prefix);
}

function masked({ family, bits }: CelIpAddress, prefix: number): CelIpAddress {
  return { family, bits: cidrBaseAddress({ family, address: bits, prefix }) };
}

function contains(cidr: CidrValue, address: CelIpAddress): boolean {
  return (
    cidr.address.family === address.family && same(masked(cidr.address, cidr.prefix), masked(address, cidr.prefix))
  );
}

function containsCidr(outer: CidrValue, inner: CidrValue | undefined): boolean {
  return inner !== undefined && inner.prefix >= outer.prefix && contains(outer, inner.address);
}

function needAddress(text: CelValue | undefined): CelIpAddress {
  const address = parseCelIpAddress(text as string);
  if (address === undefined)
    throw new CelFailure(`IP Address ${JSON.stringify(text)} parse error during conversion from string`);
  return address;
}

function needCidr(text: CelValue | undefined): CidrValue {
  const cidr = parseCelCidr(text as string);
  if (cidr === undefined)
    throw new CelFailure(`network address parse error during conversion from string: ${text as string}`);
  return cidr;
}

function isCanonical(text: string): boolean {
  return formatCelIpAddress(needAddress(text)) === text;
}

/** Returns true if the address is in any of these CIDR ranges. */
function within(address: CelIpAddress, ...ranges: readonly string[]): boolean {
  return ranges.some((range) => contains(parseCelCidr(range) as CidrValue, address));
}

const address = (value: CelValue | undefined): CelIpAddress => (value as IpValue).address;

const IPS: CelFunctionDefinitions = {
  'ip(string): net.IP': ([text]) => new IpValue(needAddress(text)),
  'isIP(string): bool': ([text]) => parseCelIpAddress(text as string) !== undefined,
  'ip::isCanonical(string): bool': ([text]) => isCanonical(text as string),
  'string(net.IP): string': ([value]) => formatCelIpAddress(address(value)),
  'net.IP.family(): int': ([value]) => BigInt(address(value).family),
  'net.IP.isUnspecified(): bool': ([value]) => address(value).bits === 0n,
  'net.IP.isLoopback(): bool': ([value]) => within(address(value), '127.0.0.0/8', '::1/128'),
  'net.IP.isLinkLocalMulticast(): bool': ([value]) => linkLocalMulticast(address(value)),
  'net.IP.isLinkLocalUnicast(): bool': ([value]) => within(address(value), '169.254.0.0/16', 'fe80::/10'),
  'net.IP.isGlobalUnicast(): bool': ([value]) => globalUnicast(address(value)),
};

function linkLocalMulticast(given: CelIpAddress): boolean {
  // An IPv6 multicast address is link-local if its scope is 2, whatever its flags (RFC 4291 §2.7).
  return within(given, '224.0.0.0/24') || (within(given, 'ff00::/8') && ((given.bits >> 112n) & 0xfn) === 2n);
}

function globalUnicast(given: CelIpAddress): boolean {
  const special = ['127.0.0.0/8', '::1/128', '224.0.0.0/4', 'ff00::/8', '169.254.0.0/16', 'fe80::/10'];
  return given.bits !== 0n && !within(given, ...special, '255.255.255.255/32');
}

const CIDRS: CelFunctionDefinitions = {
  'cidr(string): net.CIDR': ([text]) => needCidr(text),
  'isCIDR(string): bool': ([text]) => parseCelCidr(text as string) !== undefined,
  'string(net.CIDR): string': ([value]) => {
    const cidr = value as CidrValue;
    return `${formatCelIpAddress(cidr.address)}/${cidr.prefix}`;
  },
  'net.CIDR.containsIP(net.IP): bool': ([cidr, ip]) => contains(cidr as CidrValue, address(ip)),
  'net.CIDR.containsIP(string): bool': ([cidr, ip]) => contains(cidr as CidrValue, needAddress(ip)),
  'net.CIDR.containsCIDR(net.CIDR): bool': ([outer, inner]) => containsCidr(outer as CidrValue, inner as CidrValue),
  'net.CIDR.containsCIDR(string): bool': ([outer, inner]) => containsCidr(outer as CidrValue, needCidr(inner)),
  'net.CIDR.ip(): net.IP': ([cidr]) => new IpValue((cidr as CidrValue).address),
  'net.CIDR.masked(): net.CIDR': ([given]) => {
    const cidr = given as CidrValue;
    return new CidrValue(masked(cidr.address, cidr.prefix), cidr.prefix);
  },
  'net.CIDR.prefixLength(): int': ([cidr]) => BigInt((cidr as CidrValue).prefix),
};

export const networkCelFunctions: CelFunctionDefinitions = { ...IPS, ...CIDRS };
