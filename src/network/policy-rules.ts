/**
 * NetworkPolicies in, what each Pod may receive and send out. Pure.
 * After the API's definition (networking.k8s.io/v1): policies add up, a Pod that none selects is open, and one that is selected
 * gets only what some rule lets through. Pods in the network of their node are no subject and no peer.
 */
import { isWithin, parseCidr, widestRanges } from '#src/api/cidr.ts';
import type { NetworkPod } from '#src/api/network-pod.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort } from '#src/api/objects/networking.ts';
import { hasEnded } from '#src/api/pod-state.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { MIRROR_ANNOTATION } from '#src/api/well-known.ts';
import type { PodPolicy, PolicyPort, PolicyRule } from '#src/base/ports/dataplane.ts';

export type Direction = 'ingress' | 'egress';

/** A Pod with an address in the Pods' network. */
export interface Connected {
  ip: string;
  pod: NetworkPod;
}

export interface PolicyFacts {
  policies: readonly NetworkPolicy[];
  namespaces: readonly Namespace[];
  /** The Pods of the whole cluster. */
  pods: readonly Connected[];
  /** The family of the addresses of `pods`, and so of the ranges that count; absent: IPv4. */
  family?: 4 | 6;
}

/**
 * The uid by which the node of a Pod knows it: for a static Pod that of its file, while its mirror in the API has another one.
 */
export function nodeUidOf({ metadata }: NetworkPod): string {
  const hash = metadata.annotations?.[MIRROR_ANNOTATION];
  return hash?.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, '$1-$2-$3-$4-$5') ?? metadata.uid ?? '';
}

/** Pods that have an address and use it. `known`: addresses that their node has just given, by `nodeUidOf`. */
export function connectedPods(
  pods: readonly NetworkPod[],
  known: ReadonlyMap<string, string> = new Map(),
): Connected[] {
  const taken = new Set(known.values());
  return pods.flatMap((pod) => {
    if (pod.spec?.hostNetwork || hasEnded(pod)) return [];
    const own = known.get(nodeUidOf(pod));
    if (own !== undefined) return [{ ip: own, pod }];
    const ip = pod.status?.podIP ?? '';
    // Another Pod may have its address by now.
    return ip === '' || taken.has(ip) ? [] : [{ ip, pod }];
  });
}

/** The rules of each Pod in `own`; Pods that no policy selects are left out. */
export function podPolicies(facts: PolicyFacts, own: readonly Connected[]): PodPolicy[] {
  const policies = facts.policies.map((policy) => compile(policy, facts));
  return own
    .map(({ ip, pod }) => {
      const mine = policies.filter((policy) => policy.selects(pod));
      const of = (direction: Direction): readonly PolicyRule[] | undefined => {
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

/** Returns the same list for the same rules. Pods of one policy then share it, and the driver processes it once. */
function shared(parts: readonly (readonly PolicyRule[])[]): readonly PolicyRule[] {
  const [only] = parts;
  return parts.length === 1 && only ? only : parts.flat();
}

interface Compiled {
  selects: (pod: NetworkPod) => boolean;
  /** Absent: the policy says nothing of this direction. */
  ingress?: (pod: NetworkPod) => (readonly PolicyRule[])[];
  egress?: (pod: NetworkPod) => (readonly PolicyRule[])[];
}

export const nameOf = ({ metadata }: NetworkPolicy): string => `${metadata.namespace}/${metadata.name}`;

/** The directions that the API's defaults give, for policies that were written before there were defaults. */
export function directionsOf({ spec }: NetworkPolicy): Set<Direction> {
  const types = spec?.policyTypes ?? ['Ingress', ...(spec?.egress === undefined ? [] : ['Egress'])];
  return new Set(types.map((type) => type.toLowerCase() as Direction));
}

export function selects(policy: NetworkPolicy, pod: NetworkPod): boolean {
  return (
    policy.metadata.namespace === pod.metadata.namespace &&
    labelSelectorMatcher(policy.spec?.podSelector ?? {}).matches(pod.metadata.labels)
  );
}

function compile(policy: NetworkPolicy, facts: PolicyFacts): Compiled {
  const name = nameOf(policy);
  const namespace = policy.metadata.namespace ?? '';
  const matcher = labelSelectorMatcher(policy.spec?.podSelector ?? {});
  const directions = directionsOf(policy);
  const compiled: Compiled = {
    selects: ({ metadata }) => metadata.namespace === namespace && matcher.matches(metadata.labels),
  };
  if (directions.has('ingress')) {
    const rules = (policy.spec?.ingress ?? []).map(({ from, ports }) => ({
      ports: ports ?? [],
      peers: peersOf(from, { namespace, facts }),
    }));
    const isNamed = rules.some(({ ports }) => ports.some(({ port }) => typeof port === 'string'));
    const ofPod = (pod: NetworkPod | undefined): PolicyRule[] =>
      rules.flatMap(({ ports, peers }) => ruleOf(name, peers?.value, ports, pod));
    // A port's name is that of the receiving Pod, and another number in each.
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
  pods: Connected[];
  value: NonNullable<PolicyRule['peers']>;
}

/** The peers of a rule; undefined: all. */
function peersOf(
  peers: readonly NetworkPolicyPeer[] | undefined,
  { namespace, facts }: { namespace: string; facts: PolicyFacts },
): Peers | undefined {
  if (peers === undefined || peers.length === 0) return undefined;
  const found = new Map<string, Connected>();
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

/** The ranges of one family. Exceptions outside of the range change nothing, nor do those inside of other exceptions. */
function blockOf(
  cidr: string,
  except: readonly string[],
  family: 4 | 6 = 4,
): { cidr: string; except: string[] } | undefined {
  const range = parseCidr(cidr);
  if (range?.family !== family) return undefined;
  const inside = except.filter((one) => {
    const parsed = parseCidr(one);
    return parsed !== undefined && isWithin(parsed, range);
  });
  return { cidr, except: widestRanges(inside, family) };
}

/** None when ports were named and the Pod has none of them: then nothing is let through. */
function ruleOf(
  policy: string,
  peers: PolicyRule['peers'],
  ports: readonly NetworkPolicyPort[],
  pod: NetworkPod | undefined,
): PolicyRule[] {
  const numbers = ports.flatMap((port) => portOf(port, pod));
  if (ports.length > 0 && numbers.length === 0) return [];
  return [{ policy, ...(peers ? { peers } : {}), ...(ports.length > 0 ? { ports: numbers } : {}) }];
}

/** A named port has the number that each receiving Pod gives it. Outside of the cluster ports have no names. */
function egressRules(
  policy: string,
  peers: Peers | undefined,
  ports: readonly NetworkPolicyPort[],
  facts: PolicyFacts,
): PolicyRule[] {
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

function portOf({ protocol = 'TCP', port, endPort }: NetworkPolicyPort, pod: NetworkPod | undefined): PolicyPort[] {
  const known = protocol as PolicyPort['protocol'];
  if (port === undefined) return [{ protocol: known }];
  if (typeof port === 'number') return [{ protocol: known, from: port, to: endPort ?? port }];
  const containers = [...(pod?.spec?.containers ?? []), ...(pod?.spec?.initContainers ?? [])];
  return containers
    .flatMap((container) => container.ports ?? [])
    .filter((one) => one.name === port && (one.protocol ?? 'TCP') === protocol)
    .map(({ containerPort }) => ({ protocol: known, from: containerPort, to: containerPort }));
}
