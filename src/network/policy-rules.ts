/**
 * Computes from NetworkPolicies what each Pod may receive and send. Pure.
 * Follows the API's definition (networking.k8s.io/v1): policies are additive, a Pod that no policy selects is
 * unrestricted, and a selected Pod gets only the traffic that some rule allows. Host-network Pods are neither selected
 * nor matched as peers. The Ingress proxies can be sources (ingress/proxy-identity.ts).
 */
import type { PodNetworkView } from '#src/api/network-pod.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort } from '#src/api/objects/networking.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { MIRROR_POD_ANNOTATION } from '#src/api/well-known.ts';
import { isCidrWithin, outermostCidrs, parseCidr } from '#src/base/cidr.ts';
import type { DataplanePolicyRule, NetworkPolicyPortRange, PodNetworkPolicy } from '#src/base/ports/dataplane.ts';
import { selectsIngressProxy } from './ingress/proxy-identity.ts';

export type NetworkPolicyDirection = 'ingress' | 'egress';

/** A Pod with an address in the Pod network. */
export interface PodWithIp {
  ip: string;
  pod: PodNetworkView;
}

export interface NetworkPolicyInputs {
  policies: readonly NetworkPolicy[];
  namespaces: readonly Namespace[];
  /** The Pods of the whole cluster. */
  pods: readonly PodWithIp[];
  /** The source addresses of the Ingress proxies. */
  ingressProxyIps?: readonly string[];
  /** The IP family of the addresses in `pods`, and so of the CIDR ranges that apply. Absent means IPv4. */
  family?: 4 | 6;
}

/**
 * Returns the uid that the Pod's node uses for it. For a static Pod this is the uid derived from its file, which
 * differs from that of its mirror Pod in the API.
 */
export function kubeletPodUidOf({ metadata }: PodNetworkView): string {
  const hash = metadata.annotations?.[MIRROR_POD_ANNOTATION];
  return hash?.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, '$1-$2-$3-$4-$5') ?? metadata.uid ?? '';
}

/**
 * Returns the Pods that currently use an address. `known` holds addresses that the node has just assigned, keyed by
 * `kubeletPodUidOf`.
 */
export function podsWithIps(
  pods: readonly PodNetworkView[],
  known: ReadonlyMap<string, string> = new Map(),
): PodWithIp[] {
  const taken = new Set(known.values());
  return pods.flatMap((pod) => {
    if (pod.spec?.hostNetwork || isPodTerminal(pod)) return [];
    const own = known.get(kubeletPodUidOf(pod));
    if (own !== undefined) return [{ ip: own, pod }];
    const ip = pod.status?.podIP ?? '';
    // The Pod is skipped if its address has since been assigned to another Pod.
    return ip === '' || taken.has(ip) ? [] : [{ ip, pod }];
  });
}

/** The rules of each Pod in `own`; Pods that no policy selects are left out. */
export function computePodNetworkPolicies(facts: NetworkPolicyInputs, own: readonly PodWithIp[]): PodNetworkPolicy[] {
  const policies = facts.policies.map((policy) => compile(policy, facts));
  return own
    .map(({ ip, pod }) => {
      const mine = policies.filter((policy) => policy.selects(pod));
      const of = (direction: NetworkPolicyDirection): readonly DataplanePolicyRule[] | undefined => {
        const parts = mine.flatMap((policy) => policy[direction]?.(pod) ?? []);
        return mine.some((policy) => policy[direction]) ? shared(parts) : undefined;
      };
      const ingress = of('ingress');
      const egress = of('egress');
      return { ip, ...(ingress ? { ingress } : {}), ...(egress ? { egress } : {}) };
    })
    .filter(({ ingress, egress }) => ingress !== undefined || egress !== undefined)
    .toSorted((a, b) => (a.ip < b.ip ? -1 : 1));
}

/**
 * Returns the identical list object for equal rules, so that the Pods of one policy share it and the driver processes
 * it once.
 */
function shared(parts: readonly (readonly DataplanePolicyRule[])[]): readonly DataplanePolicyRule[] {
  const [only] = parts;
  return parts.length === 1 && only ? only : parts.flat();
}

interface Compiled {
  selects: (pod: PodNetworkView) => boolean;
  /** Returns the ingress rules for a Pod. Absent if the policy does not cover this direction. */
  ingress?: (pod: PodNetworkView) => (readonly DataplanePolicyRule[])[];
  egress?: (pod: PodNetworkView) => (readonly DataplanePolicyRule[])[];
}

export const networkPolicyKeyOf = ({ metadata }: NetworkPolicy): string => `${metadata.namespace}/${metadata.name}`;

/**
 * Returns the directions that a policy covers. The API's default for `policyTypes` is applied here too, for policies
 * stored before defaulting existed.
 */
export function networkPolicyDirectionsOf({ spec }: NetworkPolicy): Set<NetworkPolicyDirection> {
  const types = spec?.policyTypes ?? ['Ingress', ...(spec?.egress === undefined ? [] : ['Egress'])];
  return new Set(types.map((type) => type.toLowerCase() as NetworkPolicyDirection));
}

export function networkPolicySelectsPod(policy: NetworkPolicy, pod: PodNetworkView): boolean {
  return (
    policy.metadata.namespace === pod.metadata.namespace &&
    labelSelectorMatcher(policy.spec?.podSelector ?? {}).matches(pod.metadata.labels)
  );
}

function compile(policy: NetworkPolicy, facts: NetworkPolicyInputs): Compiled {
  const name = networkPolicyKeyOf(policy);
  const namespace = policy.metadata.namespace ?? '';
  const matcher = labelSelectorMatcher(policy.spec?.podSelector ?? {});
  const directions = networkPolicyDirectionsOf(policy);
  const compiled: Compiled = {
    selects: ({ metadata }) => metadata.namespace === namespace && matcher.matches(metadata.labels),
  };
  if (directions.has('ingress')) {
    const rules = (policy.spec?.ingress ?? []).map(({ from, ports }) => ({
      ports: ports ?? [],
      peers: sourcesOf(from, { namespace, facts }),
    }));
    const isNamed = rules.some(({ ports }) => ports.some(({ port }) => typeof port === 'string'));
    const ofPod = (pod: PodNetworkView | undefined): DataplanePolicyRule[] =>
      rules.flatMap(({ ports, peers }) => ruleOf(name, peers, ports, pod));
    // A named port refers to the receiving Pod and may have a different number in each, so such rules cannot be shared
    // between Pods.
    const common = isNamed ? undefined : [ofPod(undefined)];
    compiled.ingress = (pod) => common ?? [ofPod(pod)];
  }
  if (directions.has('egress')) {
    const common = [
      (policy.spec?.egress ?? []).flatMap(({ to, ports }) =>
        egressRules(name, peersOf(to, { namespace, facts }), ports ?? [], facts),
      ),
    ];
    compiled.egress = () => common;
  }
  return compiled;
}

interface Peers {
  pods: PodWithIp[];
  value: NonNullable<DataplanePolicyRule['peers']>;
}

/** Resolves the peers of an ingress rule. Undefined means all peers. */
function sourcesOf(
  from: readonly NetworkPolicyPeer[] | undefined,
  place: { namespace: string; facts: NetworkPolicyInputs },
): Peers['value'] | undefined {
  const { namespaces, ingressProxyIps = [] } = place.facts;
  const peers = peersOf(from, place)?.value;
  if (peers === undefined || from?.some((peer) => selectsIngressProxy(peer, namespaces)) !== true) return peers;
  return { ...peers, ips: [...new Set([...peers.ips, ...ingressProxyIps])] };
}

/** Resolves the peers of a rule. Undefined means all peers. */
function peersOf(
  peers: readonly NetworkPolicyPeer[] | undefined,
  { namespace, facts }: { namespace: string; facts: NetworkPolicyInputs },
): Peers | undefined {
  if (peers === undefined || peers.length === 0) return undefined;
  const found = new Map<string, PodWithIp>();
  const blocks: Peers['value']['blocks'][number][] = [];
  for (const { ipBlock, podSelector, namespaceSelector } of peers) {
    if (ipBlock) {
      const block = blockOf(ipBlock.cidr, ipBlock.except ?? [], facts.family);
      if (block) blocks.push(block);
      continue;
    }
    const spaces = namespaceSelector && labelSelectorMatcher(namespaceSelector);
    const names = spaces
      ? new Set(
          facts.namespaces.filter(({ metadata }) => spaces.matches(metadata.labels)).map((one) => one.metadata.name),
        )
      : new Set([namespace]);
    const matcher = labelSelectorMatcher(podSelector ?? {});
    for (const one of facts.pods) {
      const { metadata } = one.pod;
      if (names.has(metadata.namespace) && matcher.matches(metadata.labels)) found.set(one.ip, one);
    }
  }
  const pods = [...found.values()].toSorted((a, b) => (a.ip < b.ip ? -1 : 1));
  return { pods, value: { ips: pods.map(({ ip }) => ip), blocks } };
}

/**
 * Converts an ipBlock of one IP family. Exceptions outside the range, or inside other exceptions, have no effect and
 * are dropped.
 */
function blockOf(
  cidr: string,
  except: readonly string[],
  family: 4 | 6 = 4,
): { cidr: string; except: string[] } | undefined {
  const range = parseCidr(cidr);
  if (range?.family !== family) return undefined;
  const inside = except.filter((one) => {
    const parsed = parseCidr(one);
    return parsed !== undefined && isCidrWithin(parsed, range);
  });
  return { cidr, except: outermostCidrs(inside, family) };
}

/**
 * Builds one rule. Returns none if the rule uses only named ports and the Pod has none of them, so that nothing is
 * allowed.
 */
function ruleOf(
  policy: string,
  peers: DataplanePolicyRule['peers'],
  ports: readonly NetworkPolicyPort[],
  pod: PodNetworkView | undefined,
): DataplanePolicyRule[] {
  const numbers = ports.flatMap((port) => portOf(port, pod));
  if (ports.length > 0 && numbers.length === 0) return [];
  return [{ policy, ...(peers ? { peers } : {}), ...(ports.length > 0 ? { ports: numbers } : {}) }];
}

/**
 * Builds egress rules. A named port resolves to the number that each receiving Pod gives it; destinations outside the
 * cluster have no named ports.
 */
function egressRules(
  policy: string,
  peers: Peers | undefined,
  ports: readonly NetworkPolicyPort[],
  facts: NetworkPolicyInputs,
): DataplanePolicyRule[] {
  const named = ports.filter(({ port }) => typeof port === 'string');
  const numbered = ports.filter(({ port }) => typeof port !== 'string');
  const rules = ports.length === 0 || numbered.length > 0 ? ruleOf(policy, peers?.value, numbered, undefined) : [];
  for (const port of named) {
    const receivers = (peers?.pods ?? facts.pods).flatMap(({ ip, pod }) =>
      portOf(port, pod).map((number) => ({ ip, number })),
    );
    for (const [, group] of Map.groupBy(receivers, ({ number }) => `${number.protocol}:${number.from}`)) {
      const ips = group.map(({ ip }) => ip);
      rules.push({ policy, peers: { ips, blocks: [] }, ports: [group[0]!.number] });
    }
  }
  return rules;
}

function portOf(
  { protocol = 'TCP', port, endPort }: NetworkPolicyPort,
  pod: PodNetworkView | undefined,
): NetworkPolicyPortRange[] {
  const known = protocol as NetworkPolicyPortRange['protocol'];
  if (port === undefined) return [{ protocol: known }];
  if (typeof port === 'number') return [{ protocol: known, from: port, to: endPort ?? port }];
  const containers = [...(pod?.spec?.containers ?? []), ...(pod?.spec?.initContainers ?? [])];
  return containers
    .flatMap((container) => container.ports ?? [])
    .filter((one) => one.name === port && (one.protocol ?? 'TCP') === protocol)
    .map(({ containerPort }) => ({ protocol: known, from: containerPort, to: containerPort }));
}
