/**
 * Computes which clients of a Service get which of its endpoints, as numbers for packet rules. Pure. All lists of a Service
 * port are stored one at a time, so that one map holds the endpoints of all: a client of a list draws among `count`
 * places from `offset` on.
 */
import { hash } from 'node:crypto';
import type { ServiceEndpoint, ServicePort } from '#src/base/ports/dataplane.ts';

/** Kubernetes' default for a Service with affinity. */
const AFFINITY_SECONDS = 10_800;

export interface Target {
  endpoints: ServiceEndpoint[];
  offset: number;
  /**
   * The name under which clients with ClientIP affinity remember an endpoint. It stays the same while other endpoints come and
   * go.
   */
  ids: number[];
  /** The name of the chain that draws an endpoint; undefined when there is none. */
  chain: string | undefined;
}

export interface Targets {
  all: Target;
  /** The endpoints on this host, for the policy Local; see ServicePort. */
  host: Target | undefined;
  pods: { podCidr: string; target: Target }[];
  outside: Target | undefined;
}

export function targetsOf(service: ServicePort): Targets {
  let offset = 0;
  const used = new Set<number>();
  const next = (name: string, endpoints: ServiceEndpoint[]): Target => {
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

function chainOf(service: ServicePort, count: number, offset: number): string | undefined {
  if (count === 0) return undefined;
  const place = `${count}${offset === 0 ? '' : `o${offset}`}`;
  return service.sessionAffinity ? `h${place}t${service.affinitySeconds ?? AFFINITY_SECONDS}` : `r${place}`;
}

/** With the highest bit, which no place has. */
function idOf(text: string, used: Set<number>): number {
  let id = hash('sha256', text, 'buffer').readUInt32BE() | 0x80000000;
  while (used.has(id)) id = (id + 1) | 0x80000000;
  used.add(id);
  return id >>> 0;
}

/**
 * The key by which the kernel remembers clients: the client and the Service. With a key longer than 16 bytes nft 1.0.6 (Debian 12)
 * crashes, or writes the value into the key. So only the last four bytes of both IPv6 addresses count: clients that have the same
 * ones share an endpoint.
 */
const CLIENT = {
  ip: 'ip saddr . ip daddr . meta l4proto . th dport',
  ip6: 'meta l4proto . th dport . @nh,288,32 . @nh,160,32',
};
/** Clients whose endpoint is remembered; one more is served without. */
const AFFINITY_CLIENTS_MAX = 65_536;

/** The map `aff`, which the chains of Services with ClientIP affinity need. */
export const affinityMap = (ip: keyof typeof CLIENT): string[] => [
  ip === 'ip' ? 'type ipv4_addr . ipv4_addr . inet_proto . inet_service : mark' : `typeof ${CLIENT.ip6} : meta mark`,
  `size ${AFFINITY_CLIENTS_MAX}`,
  'flags dynamic,timeout',
];
export const needsAffinityMap = (chain: string): boolean => /^n?h/.test(chain);

/** The rules of a chain that `chainOf` named. `key` is how the address is matched; `prefix` that of the maps. */
export function drawingRules(
  chain: string,
  { key, prefix, ip }: { key: string; prefix: string; ip: 'ip' | 'ip6' },
): string[] {
  const [, kind = '', count = '', offset, seconds = ''] = /^([hr])(\d+)(?:o(\d+))?(?:t(\d+))?$/.exec(chain) ?? [];
  const draw = `meta mark set numgen random mod ${count}${offset === undefined ? '' : ` offset ${offset}`}`;
  const send = `dnat ${ip} to ${key} . meta mark map @${prefix}ep`;
  if (kind === 'r') return [draw, send];
  const client = CLIENT[ip];
  const remember = `update @aff { ${client} timeout ${seconds}s : meta mark }`;
  return [
    // Each lookup that finds nothing ends its rule: the endpoint is gone, or the client is new.
    `meta mark set ${client} map @aff ${remember} ${send}`,
    // An update of an existing element would only renew its time.
    `delete @aff { ${client} : meta mark }`,
    draw,
    `meta mark set ${key} . meta mark map @${prefix}pick`,
    remember,
    send,
  ];
}
