/**
 * The differences between the IPv4 and IPv6 tables. They are separate because an nftables map cannot hold addresses of
 * both families.
 */
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';

export interface NftFamily {
  /** The name of the family in tables and in matches: `ip6 saddr`. */
  ip: 'ip' | 'ip6';
  address: 'ipv4_addr' | 'ipv6_addr';
  loopback: string;
  /** The loopback address that local clients use. */
  localhost: string;
  unreachable: string;
  /** Matches an ICMP "port unreachable" reply, which quotes the original packet including its port. */
  closedPort: string;
  /** The prefix length of a single address, as in `/32`. */
  bits: 32 | 128;
}

export const NFT_IPV4: NftFamily = {
  ip: 'ip',
  address: 'ipv4_addr',
  loopback: '127.0.0.0/8',
  localhost: '127.0.0.1',
  unreachable: 'icmp type host-unreachable',
  closedPort: 'icmp type destination-unreachable @th,240,16',
  bits: 32,
};
export const NFT_IPV6: NftFamily = {
  ip: 'ip6',
  address: 'ipv6_addr',
  loopback: '::1',
  localhost: '::1',
  unreachable: 'icmpv6 type addr-unreachable',
  closedPort: 'icmpv6 type destination-unreachable @th,400,16',
  bits: 128,
};

export const nftFamilyOfIp = (ip: string): NftFamily => (ip.includes(':') ? NFT_IPV6 : NFT_IPV4);

/**
 * The node's network with the given family's ranges in place of the IPv4 ones; undefined if the node has no ranges in
 * that family.
 */
export function nodeNetworkForIpFamily(network: NodeNetwork, family: NftFamily): NodeNetwork | undefined {
  return family === NFT_IPV4 ? network : network.ipv6 && { ...network, ...network.ipv6 };
}

export const nftFamiliesOfNetwork = (network: NodeNetwork): NftFamily[] =>
  network.ipv6 ? [NFT_IPV4, NFT_IPV6] : [NFT_IPV4];
