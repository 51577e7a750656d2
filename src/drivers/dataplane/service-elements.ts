/**
 * The elements that one Service port adds to the table's maps and sets, expressed as claims on addresses. Pure. If
 * several Services claim one address, service-table.ts decides. Node ports have no address, so they have their own maps
 * and chains, whose names begin with `n`.
 */
import type { DataplaneServicePort } from '#src/base/ports/dataplane.ts';
import type { NftFamily } from './family.ts';
import { computeEndpointPools, type EndpointPool, type ServiceEndpointPools } from './targets.ts';

/**
 * Protocol numbers. Elements are written as compactly as nft allows, because with 10,000 Services nft spends most of
 * its time parsing text and looking up names.
 */
const PROTOCOL: Record<DataplaneServicePort['protocol'], number> = { TCP: 6, UDP: 17, SCTP: 132 };

const NODE_PORT = 'inet_proto . inet_service';
type Container = readonly [kind: string, name: string, type: string];

const mapsOf = (type: string, prefix: string, address: string): Container[] => [
  ['map', `${prefix}cnt`, `${type} : verdict`],
  ['map', `${prefix}out`, `${type} : verdict`],
  ['map', `${prefix}ep`, `${type} . classid : ${address} . inet_service`],
  ['map', `${prefix}pick`, `${type} . classid : classid`],
];

/** All maps and sets that hold elements. */
export function serviceNftMapsAndSets({ address }: NftFamily): readonly Container[] {
  const key = `${address} . inet_proto . inet_service`;
  return [
    ...mapsOf(key, '', address),
    ...mapsOf(NODE_PORT, 'n', address),
    ['map', 'pods', `${address} . ${key} : verdict; flags interval`],
    ['set', 'nport', NODE_PORT],
    ['set', 'noep', key],
    ['set', 'hairpin', `${address} . ${address}`],
    ['set', 'hosts', address],
    ['set', 'closed', key],
    ['set', 'allowed', `${address} . ${key}; flags interval`],
  ];
}

export interface ServiceAddressClaim {
  /**
   * The priority of a Service's claim on an address. The lowest rank wins, so an external IP can never take over a
   * ClusterIP.
   */
  rank: 0 | 1;
  /** Passes each element to `emit`: `cnt`, `10.0.0.1. 6. 80: goto r3`. */
  elements: (emit: EmitElement) => void;
  chains: string[];
}

type EmitElement = (container: string, element: string) => void;

/**
 * The addresses that a Service port claims, keyed by the address and port that only one Service port can own. They are
 * recomputed and not cached, because their strings would make up most of the table's memory.
 */
export type ServiceAddressClaims = ReadonlyMap<string, ServiceAddressClaim>;

interface Way {
  target: EndpointPool;
  pods: ServiceEndpointPools['pods'];
  outside: EndpointPool | undefined;
}

export type PodIpPredicate = (ip: string) => boolean;

export function computeServiceAddressClaims(
  service: DataplaneServicePort,
  isPod: PodIpPredicate,
): ServiceAddressClaims {
  const targets = computeEndpointPools(service);
  const { port, nodePort, clusterIps, externalIps = [], restricted } = service;
  const protocol = PROTOCOL[service.protocol];
  const keyOf = (ip: string): string => `${ip}. ${protocol}. ${port}`;
  const inner: Way = { target: targets.host ?? targets.all, pods: targets.pods, outside: undefined };
  const outer: Way = { target: targets.all, pods: [], outside: targets.outside };
  const claims = new Map<string, ServiceAddressClaim>();
  if (nodePort !== undefined) {
    const key = `${protocol}. ${nodePort}`;
    claims.set(`n${key}`, addressClaim(key, outer, 'n', 1));
  }
  for (const key of externalIps.map(keyOf)) claims.set(key, addressClaim(key, outer, '', 1));
  for (const key of clusterIps.map(keyOf)) claims.set(key, addressClaim(key, inner, '', 0));
  for (const key of (restricted?.ips ?? []).map(keyOf)) {
    const elements = (emit: EmitElement): void => {
      emit('closed', key);
      for (const range of restricted?.ranges ?? []) emit('allowed', `${range}. ${key}`);
    };
    claims.set(`closed ${key}`, { rank: 0, elements, chains: [] });
  }
  // Only a Pod on this machine can reach itself through the Service (hairpin).
  for (const all of [service.endpoints, service.internal?.host ?? [], service.outside ?? []])
    for (const { ip, away } of all)
      if (!away)
        claims.set(`hairpin ${ip}`, { rank: 0, elements: (emit) => emit('hairpin', `${ip}. ${ip}`), chains: [] });
  // Without masquerading, replies from another machine or from a host-network Pod on it would bypass this machine.
  for (const { ip, node, away } of service.endpoints)
    if ((away !== undefined || node === undefined) && !isPod(ip))
      claims.set(`host ${ip}`, { rank: 0, elements: (emit) => emit('hosts', ip), chains: [] });
  return claims;
}

function addressClaim(key: string, way: Way, prefix: '' | 'n', rank: 0 | 1): ServiceAddressClaim {
  const chains = targetsIn(way).flatMap(({ chain }) => (chain ? [`${prefix}${chain}`] : []));
  return { rank, elements: (emit) => emitElements(key, way, prefix, emit), chains };
}

const targetsIn = ({ target, pods, outside }: Way): EndpointPool[] => [
  target,
  ...pods.map((one) => one.target),
  ...(outside ? [outside] : []),
];

function emitElements(key: string, way: Way, prefix: '' | 'n', emit: EmitElement): void {
  const { target, pods, outside } = way;
  const verdict = ({ chain }: EndpointPool): string => (chain === undefined ? 'return' : `goto ${prefix}${chain}`);
  const all = targetsIn(way);
  if (target.chain !== undefined) emit(`${prefix}cnt`, `${key}: ${verdict(target)}`);
  if (target.chain !== undefined && prefix === 'n') emit('nport', key);
  if (outside) emit(`${prefix}out`, `${key}: ${verdict(outside)}`);
  for (const { endpoints, ids, offset } of all) {
    endpoints.forEach(({ ip, port }, i) => emit(`${prefix}ep`, `${key}. ${ids[i] ?? offset + i}: ${ip}. ${port}`));
    ids.forEach((id, i) => emit(`${prefix}pick`, `${key}. ${offset + i}: ${id}`));
  }
  for (const { podCidr, target: own } of pods) emit('pods', `${podCidr}. ${key}: ${verdict(own)}`);
  // Node ports never get a reject rule, because they share their addresses with the machine.
  if (prefix === '' && all.some(({ chain }) => chain === undefined)) emit('noep', key);
}
