/**
 * Defines which IP addresses a user may specify as a destination (docs/reference/threat-model.md lists the fields). Local addresses are
 * rejected because they lead to services of the machine or its cloud provider, which trust anyone who can reach them.
 * Pure; `src/drivers/trust.ts` applies the rule to host names.
 */
import { ipv4ToBigInt, ipv6ToBigInt } from './ip-numbers.ts';

const METADATA = 'the metadata address of a provider';
const RANGES: readonly (readonly [first: string, prefix: number, what: string])[] = [
  ['0.0.0.0', 8, 'unspecified'],
  ['127.0.0.0', 8, 'in the loopback range'],
  ['169.254.0.0', 16, 'in the link-local range'],
  ['224.0.0.0', 24, 'in the link-local multicast range'],
  ['224.0.0.0', 4, 'a multicast address'],
  ['100.100.100.200', 32, METADATA],
  ['168.63.129.16', 32, METADATA],
  ['::', 128, 'unspecified'],
  ['::1', 128, 'in the loopback range'],
  ['fe80::', 10, 'in the link-local range'],
  ['ff02::', 16, 'in the link-local multicast range'],
  ['ff00::', 8, 'a multicast address'],
  ['fd00:ec2::254', 128, METADATA],
];
const IPV4_IN_IPV6 = 0xffffn << 32n;

/** Converts an address to a number. An IPv4 address gets that of `::ffff:ADDRESS`, which reaches the same host. */
const numberOf = (ip: string): bigint => (ip.includes(':') ? ipv6ToBigInt(ip) : IPV4_IN_IPV6 | ipv4ToBigInt(ip));

const LOCAL = RANGES.map(([first, prefix, what]) => {
  const hostBits = BigInt((first.includes(':') ? 128 : 32) - prefix);
  return { network: numberOf(first) >> hostBits, hostBits, what };
});

/** Returns why a valid IP address is local, such as "in the loopback range"; undefined if users may specify it. */
export function localAddressRangeOf(ip: string): string | undefined {
  const address = numberOf(ip.replace(/%.*/, ''));
  return LOCAL.find(({ network, hostBits }) => address >> hostBits === network)?.what;
}
