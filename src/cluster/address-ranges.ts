/** Chooses a cluster's ranges for Pods and Services, and divides the Pod range among the nodes. Pure. */
import { ipv4RangeSize, parseIpv4Range, addressRangesOverlap, type Ipv4AddressRange } from '#src/base/cidr.ts';
import { KontikiError } from '#src/base/errors.ts';

/** Parses an IPv4 range in CIDR notation. @throws CLUSTER_RANGE. */
export function parseIpv4AddressRange(text: string): Ipv4AddressRange {
  const range = parseIpv4Range(text);
  if (range === undefined)
    throw new KontikiError('CLUSTER_RANGE', `'${text}' is not an IPv4 range such as 10.64.0.0/16`, 'never');
  return range;
}

export const isLoopbackRange = (range: string): boolean => range.startsWith('127.');

/** The prefix length of the range that each node gets for its Pods. */
export const NODE_POD_PREFIX_BITS = 24;

export function nodePodRangeCount(pods: Ipv4AddressRange): number {
  return 2 ** Math.max(0, NODE_POD_PREFIX_BITS - pods.bits);
}

export function nodePodRange(pods: Ipv4AddressRange, index: number): Ipv4AddressRange {
  return { base: pods.base + index * ipv4RangeSize(NODE_POD_PREFIX_BITS), bits: NODE_POD_PREFIX_BITS };
}

type Pair = { pods: string; services: string };

const pairsOf = (first: number, second: number, count: number): Pair[] =>
  Array.from({ length: count }, (_, i) => ({
    pods: `${first}.${second + 2 * i}.0.0/16`,
    services: `${first}.${second + 2 * i + 1}.0.0/16`,
  }));

/**
 * The candidate ranges, tried group by group. Loopback ranges are used when Pods have no network of their own. Docker
 * assigns 172.17.0.0/16 and the following ranges to its networks, so only the last ranges of that block are candidates.
 */
const CANDIDATES = { routed: [pairsOf(10, 64, 64), pairsOf(172, 24, 4)], loopback: [pairsOf(127, 64, 32)] };

/**
 * The shortest prefix of a real network. A wider route is treated as a default route, like OpenVPN's 0.0.0.0/1 and
 * 128.0.0.0/1.
 */
const NETWORK_BITS_MIN = 8;
const CANDIDATE_BITS = 16;

/**
 * Chooses two /16 ranges that the host does not route. If a VPN routes all private addresses, the ranges are taken from
 * within its widest route, since the cluster's narrower routes take precedence. The ranges never overlap `taken`.
 * @throws CLUSTER_RANGE.
 */
export function choosePodAndServiceRanges(
  mode: 'routed' | 'loopback',
  routes: string[],
  startAt: number,
  taken: string[] = [],
): Pair {
  const networks = routes.map(parseIpv4AddressRange).filter(({ bits }) => bits >= NETWORK_BITS_MIN);
  const excluded = taken.map(parseIpv4AddressRange);
  const touching = (ranges: Ipv4AddressRange[], { pods, services }: Pair): Ipv4AddressRange[] =>
    ranges.filter(
      (range) =>
        addressRangesOverlap(range, parseIpv4AddressRange(pods)) ||
        addressRangesOverlap(range, parseIpv4AddressRange(services)),
    );
  const [best] = CANDIDATES[mode]
    .flatMap((group) => group.map((_, i) => group[(startAt + i) % group.length]!))
    .filter((pair) => touching(excluded, pair).length === 0)
    .map((pair) => ({ pair, narrowest: Math.max(0, ...touching(networks, pair).map(({ bits }) => bits)) }))
    .filter(({ narrowest }) => narrowest < CANDIDATE_BITS)
    .toSorted((a, b) => a.narrowest - b.narrowest);
  if (best !== undefined) return best.pair;
  throw new KontikiError(
    'CLUSTER_RANGE',
    "no free pair of /16 ranges was found; choose two with --pod-range and --service-range of 'kontiki up', or the settings ranges.pods and ranges.services",
    'never',
  );
}

/** Returns the host's routes that overlap these ranges and would be partly shadowed by them. */
export function hostRoutesShadowedBy({ pods, services }: Pair, routes: readonly string[]): string[] {
  return routes.filter((route) => {
    const network = parseIpv4AddressRange(route);
    return (
      network.bits >= NETWORK_BITS_MIN &&
      [pods, services].some((range) => addressRangesOverlap(network, parseIpv4AddressRange(range)))
    );
  });
}
