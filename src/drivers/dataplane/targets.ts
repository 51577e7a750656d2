/**
 * Computes which clients of a Service get which endpoints, as numbers for packet rules. Pure. All endpoint lists of a
 * Service port are stored consecutively, so that one map holds them all: a client picks one of the `count` slots that
 * start at its list's `offset`.
 */
import { hash } from 'node:crypto';
import type { DataplaneServicePort, ServiceEndpoint } from '#src/base/ports/dataplane.ts';

/** Kubernetes' default timeout for ClientIP session affinity. */
const AFFINITY_SECONDS = 10_800;

export interface EndpointPool {
  endpoints: ServiceEndpoint[];
  offset: number;
  /**
   * The id of each endpoint, under which ClientIP affinity remembers it. An id stays the same while other endpoints are
   * added and removed.
   */
  ids: number[];
  /** The name of the chain that picks an endpoint; undefined if there are no endpoints. */
  chain: string | undefined;
}

export interface ServiceEndpointPools {
  all: EndpointPool;
  /** The endpoints on this host, for the traffic policy Local; see DataplaneServicePort. */
  host: EndpointPool | undefined;
  pods: { podCidr: string; target: EndpointPool }[];
  outside: EndpointPool | undefined;
}

export function computeEndpointPools(service: DataplaneServicePort): ServiceEndpointPools {
  let offset = 0;
  const used = new Set<number>();
  const next = (name: string, endpoints: ServiceEndpoint[]): EndpointPool => {
    const ids = service.sessionAffinity ? endpoints.map(({ ip, port }) => idOf(`${name} ${ip}:${port}`, used)) : [];
    const target = { endpoints, offset, ids, chain: chainOf(service, endpoints.length, offset) };
    offset += endpoints.length;
    return target;
  };
  const { internal, outside } = service;
  return {
    all: next('all', service.endpoints),
    host: internal && next('host', internal.host),
    pods: (internal?.pods ?? []).map(({ podCidr, endpoints }) => ({ podCidr, target: next(podCidr, endpoints) })),
    outside: outside && next('outside', outside),
  };
}

function chainOf(service: DataplaneServicePort, count: number, offset: number): string | undefined {
  if (count === 0) return undefined;
  const place = `${count}${offset === 0 ? '' : `o${offset}`}`;
  return service.sessionAffinity ? `h${place}t${service.affinitySeconds ?? AFFINITY_SECONDS}` : `r${place}`;
}

/** Derives a unique endpoint id. Its highest bit is set, so it never collides with a slot number. */
function idOf(text: string, used: Set<number>): number {
  let id = hash('sha256', text, 'buffer').readUInt32BE() | 0x80000000;
  while (used.has(id)) id = (id + 1) | 0x80000000;
  used.add(id);
  return id >>> 0;
}

/**
 * The key of the affinity map: the client and the Service. With a key longer than 16 bytes nft 1.0.6 (Debian 12)
 * crashes, or writes the value into the key. So only the last four bytes of both IPv6 addresses are used, and clients
 * whose addresses end in the same four bytes share an endpoint.
 */
const CLIENT = {
  ip: 'ip saddr . ip daddr . meta l4proto . th dport',
  ip6: 'meta l4proto . th dport . @nh,288,32 . @nh,160,32',
};
/** The maximum number of clients whose endpoint is remembered. Further clients are served without affinity. */
const AFFINITY_CLIENTS_MAX = 65_536;

/** The map `aff`, which the chains of Services with ClientIP affinity need. */
export const sessionAffinityNftMap = (ip: keyof typeof CLIENT): string[] => [
  ip === 'ip'
    ? 'type ipv4_addr . ipv4_addr . inet_proto . inet_service : classid'
    : `typeof ${CLIENT.ip6} : meta priority`,
  `size ${AFFINITY_CLIENTS_MAX}`,
  'flags dynamic,timeout',
];
export const needsSessionAffinityMap = (chain: string): boolean => /^n?h/.test(chain);

/**
 * The rules of a chain named by `chainOf`. `key` is the expression that matches the address; `prefix` is the name
 * prefix of the maps.
 *
 * nft has no variables, so the choice is kept in a field of the connection's first packet, and stays there while that
 * packet is routed. The field is its priority, which only picks a queue and which forwarding resets. The mark would
 * change its route on a machine with `ip rule … fwmark`, and replace the mark that a VPN has set.
 */
export function endpointSelectionRules(
  chain: string,
  { key, prefix, ip }: { key: string; prefix: string; ip: 'ip' | 'ip6' },
): string[] {
  const [, kind = '', count = '', offset, seconds = ''] = /^([hr])(\d+)(?:o(\d+))?(?:t(\d+))?$/.exec(chain) ?? [];
  const draw = `meta priority set numgen random mod ${count}${offset === undefined ? '' : ` offset ${offset}`}`;
  const send = `dnat ${ip} to ${key} . meta priority map @${prefix}ep`;
  if (kind === 'r') return [draw, send];
  const client = CLIENT[ip];
  const remember = `update @aff { ${client} timeout ${seconds}s : meta priority }`;
  return [
    // If a map lookup finds nothing, because the client is new or its endpoint was removed, nftables continues with the
    // next rule.
    `meta priority set ${client} map @aff ${remember} ${send}`,
    // The element is deleted first, because updating an existing element would only renew its timeout.
    `delete @aff { ${client} : meta priority }`,
    draw,
    `meta priority set ${key} . meta priority map @${prefix}pick`,
    remember,
    send,
  ];
}
