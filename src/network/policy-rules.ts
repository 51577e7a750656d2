/**
 * NetworkPolicies in, what each Pod may receive and send out. Pure.
 * After the API's definition (networking.k8s.io/v1): policies add up, a Pod that none selects is open, and one that is selected
 * gets only what some rule lets through. Pods in the network of their node are no subject and no peer.
 */
import { isWithin, parseCidr, widestRanges, secondAddress } from '#src/api/cidr.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort } from '#src/api/objects/networking.ts';
import type { NetworkPod } from '#src/api/node-fit.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import { hasEnded } from '#src/api/pod-state.ts';
import { MIRROR_ANNOTATION } from '#src/api/well-known.ts';
import type { PodPolicy, PolicyPort, PolicyRule, Dataplane, PodAttachment } from '#src/base/ports/dataplane.ts';
import type { Clock, Log } from '#src/base/ports/clock.ts';
import type { NodeCache } from '#src/client/cache.ts';
import type { Informer } from '#src/client/informer.ts';
import { Fault } from '#src/base/fault.ts';
import { createApplier } from './node-facts.ts';

export type Direction = 'ingress' | 'egress';

/** A Pod with an address in the Pods' network. */
interface Connected {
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
function nodeUidOf({ metadata }: NetworkPod): string {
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
      const [ingress, egress] = [of('ingress'), of('egress')];
      return { ip, ...(ingress ? { ingress } : {}), ...(egress ? { egress } : {}) };
    })
    .filter(({ ingress, egress }) => ingress !== undefined || egress !== undefined)
    .toSorted((a, b) => (a.ip < b.ip ? -1 : 1));
}

/** Returns the same list for the same rules. Pods of one policy then share it, and the driver looks at it once. */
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

/** How long a Pod waits to be connected while its policies are not known; then it is tried again with its sandbox. */
const KNOWN_WAIT_MS = 10_000;
/** Rules are applied again this often even without a change, in case they were removed. */
const REPAIR_MS = 30_000;

export interface PodNetwork {
  start(): void;
  stop(): void;
  /** The data plane for the code that connects Pods: no packet of a Pod passes before its policies are in force. */
  guarded(dataplane: Dataplane): Dataplane;
}

/**
 * Enforces what Pods may receive and send: it makes NetworkPolicies rules of the data plane, on each node for its own Pods.
 * Owns: `given`, the addresses that this node gave to Pods, which the API learns of later; the order of rules before packets.
 * Imports: std, ports, api, the node's cache. Never: the kubelet, controllers, nft.
 * Read next: proxy.ts (the way to other machines), explain-flow.ts (what decides about one flow).
 */
export function createPodNetwork(options: {
  cache: NodeCache;
  clock: Clock;
  log: Log;
  dataplane: Dataplane;
  nodeName: string;
  /** The cluster's IPv6 range, of which Pods have addresses, too; absent: IPv4 only. */
  secondPods?: string | undefined;
}): PodNetwork {
  const { cache, clock, dataplane, nodeName, secondPods } = options;
  const policies = cache.shared<NetworkPolicy>('networkPolicies');
  const pods = cache.networkPods({ indices: { uid: (pod) => [nodeUidOf(pod)] } });
  const namespaces = cache.shared<Namespace>('namespaces');
  const all = [policies, pods, namespaces];
  const synced = (): Promise<unknown> => Promise.all(all.map((one) => one.synced()));
  const given = new Map<string, string>();
  /** The rules that are to be in force; undefined: something that they depend on has changed. */
  let wanted: readonly PodPolicy[] | undefined;

  const applier = createApplier({
    clock,
    log: options.log.scope('network'),
    what: 'the rules of NetworkPolicies',
    repairMs: REPAIR_MS,
    async apply() {
      wanted ??= rulesFor(
        { policies: policies.list(), pods, namespaces: namespaces.list() },
        { given, nodeName, secondPods },
      );
      await dataplane.applyPolicies(wanted);
    },
    problem: {
      part: 'network-policies',
      effect: 'Changes of NetworkPolicies are not enforced on this node, and Pods that they select do not start.',
    },
  });

  function changed(): void {
    wanted = undefined;
    applier.changed();
  }

  /** Rules first, with the new address in them. */
  async function admit({ podUid, ip }: PodAttachment): Promise<void> {
    given.set(podUid, ip);
    await within(clock, KNOWN_WAIT_MS, synced());
    if (policies.list().length === 0) return;
    await seen(clock, pods, podUid);
    wanted = undefined;
    await applier.now();
  }

  return {
    start() {
      for (const one of all) one.start();
      void synced().then(() => {
        policies.onChange(changed);
        namespaces.onChange(() => {
          if (policies.list().length > 0) changed();
        });
        pods.onChange((type, pod, previous) => {
          if (policies.list().length === 0) return;
          if (type !== 'MODIFIED' || previous === undefined || factsOf(pod) !== factsOf(previous)) changed();
        });
        // An earlier process of this node may have left rules of policies that are gone.
        changed();
      });
    },
    stop() {
      applier.stop();
      for (const one of all) one.stop();
    },
    guarded: (inner) => ({
      ...inner,
      async attachPod(pod) {
        await admit(pod);
        await inner.attachPod(pod);
      },
      async detachPod(podUid) {
        await inner.detachPod(podUid);
        if (given.delete(podUid) && policies.list().length > 0) changed();
      },
    }),
  };
}

/** The rules for the Pods of this node. `given`: the addresses that it gave to them, by the uid of the Pod. */
function rulesFor(
  { policies, pods, namespaces }: { policies: NetworkPolicy[]; pods: Informer<NetworkPod>; namespaces: Namespace[] },
  own: { given: ReadonlyMap<string, string>; nodeName: string; secondPods: string | undefined },
): PodPolicy[] {
  const { given, nodeName, secondPods } = own;
  // Without a policy there is no need to look at the Pods.
  if (policies.length === 0) return [];
  const connected = connectedPods(pods.list(), given);
  const mine = connected.filter(({ pod }) => pod.spec?.nodeName === nodeName);
  // With two that say they have one address the kernel would refuse the rules of all.
  const unique = [...new Map(mine.map((one) => [one.ip, one])).values()];
  const facts = { policies, namespaces, pods: connected };
  const rules = podPolicies(facts, unique);
  if (secondPods === undefined) return rules;
  const inIpv6 = (all: readonly Connected[]): Connected[] =>
    all.map(({ ip, pod }) => ({ ip: secondAddress(secondPods, ip), pod }));
  return [...rules, ...podPolicies({ ...facts, pods: inIpv6(connected), family: 6 }, inIpv6(unique))];
}

/** Waits until the cache has the Pod: the kubelet that connects it may have heard of it a moment earlier. */
async function seen(clock: Clock, pods: Informer<NetworkPod>, podUid: string): Promise<void> {
  if (pods.byIndex('uid', podUid).length > 0) return;
  const { promise: done, resolve } = Promise.withResolvers<void>();
  const leave = pods.onChange((_, pod) => {
    if (nodeUidOf(pod) === podUid) resolve();
  });
  try {
    await within(clock, KNOWN_WAIT_MS, done);
  } finally {
    leave();
  }
}

async function within(clock: Clock, deadlineMs: number, work: Promise<unknown>): Promise<void> {
  const late = Promise.withResolvers<never>();
  const timer = clock.after(deadlineMs, () =>
    late.reject(new Fault('NETWORK_POLICIES_UNKNOWN', 'its NetworkPolicies are not known yet', 'later')),
  );
  try {
    await Promise.race([work, late.promise]);
  } finally {
    timer.cancel();
  }
}

/** The fields of a Pod that policies look at, as text. */
function factsOf(pod: NetworkPod): string {
  return JSON.stringify([pod.metadata.labels, pod.status?.podIP, hasEnded(pod), pod.spec?.nodeName]);
}
