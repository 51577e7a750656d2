/**
 * Enforces NetworkPolicies: each node turns them into data plane rules for its own Pods.
 * Owns: `given`, the addresses that this node has assigned to Pods and that reach the API only later; installing a
 * Pod's rules before its first packet.
 * Imports: base, ports, api, the node's cache. Never: the kubelet, controllers, nft.
 * Read next: policy-rules.ts (the pure part), routes.ts (routes to other machines), explain-flow.ts (which policy
 * decides a flow).
 */
import type { PodNetworkView } from '#src/api/network-pod.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { NetworkPolicy } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { ipv6AddressFor } from '#src/api/dual-stack.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Dataplane, PodNetworkAttachment, PodNetworkPolicy } from '#src/base/ports/dataplane.ts';
import type { NodeCache } from '#src/client/cache.ts';
import type { Informer } from '#src/client/informer.ts';
import { createDebouncedApplier } from './applier.ts';
import { ingressProxyIps } from './ingress/proxy-identity.ts';
import { computePodNetworkPolicies, kubeletPodUidOf, podsWithIps, type PodWithIp } from './policy-rules.ts';

/**
 * How long connecting a Pod waits for the NetworkPolicies to be loaded. After that it fails, and is retried with the
 * Pod's sandbox.
 */
const KNOWN_WAIT_MS = 10_000;
/** Rules are applied again this often even without a change, in case they were removed. */
const REPAIR_MS = 30_000;

export interface NetworkPolicyEnforcer {
  start(): void;
  stop(): void;
  /**
   * Wraps the data plane for the code that connects Pods, so that no packet of a Pod passes before its policies are in
   * force.
   */
  guarded(dataplane: Dataplane): Dataplane;
}

/** Creates the NetworkPolicy enforcer of one node. */
export function createNetworkPolicyEnforcer(options: {
  cache: NodeCache;
  clock: Clock;
  log: Log;
  dataplane: Dataplane;
  nodeName: string;
  /** The cluster's IPv6 Pod range, in which Pods have a second address. Absent in an IPv4-only cluster. */
  secondPods?: string | undefined;
}): NetworkPolicyEnforcer {
  const { cache, clock, dataplane, nodeName, secondPods } = options;
  const policies = cache.shared<NetworkPolicy>('networkPolicies');
  const pods = cache.networkPods({ indices: { uid: (pod) => [kubeletPodUidOf(pod)] } });
  const namespaces = cache.shared<Namespace>('namespaces');
  const nodes = cache.shared<Node>('nodes');
  const all = [policies, pods, namespaces, nodes];
  const synced = (): Promise<unknown> => Promise.all(all.map((one) => one.synced()));
  const given = new Map<string, string>();
  /** The desired rules; undefined when one of their inputs has changed and they must be recomputed. */
  let wanted: readonly PodNetworkPolicy[] | undefined;

  const applier = createDebouncedApplier({
    clock,
    log: options.log.scope('network'),
    what: 'the rules of NetworkPolicies',
    repairMs: REPAIR_MS,
    async apply() {
      wanted ??= rulesFor(
        { policies: policies.list(), pods, namespaces: namespaces.list(), proxyIps: ingressProxyIps(nodes.list()) },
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

  /** Installs the rules, including those for the Pod's new address, before the Pod is connected. */
  async function admit({ podUid, ip }: PodNetworkAttachment): Promise<void> {
    given.set(podUid, ip);
    await within(clock, KNOWN_WAIT_MS, synced());
    if (policies.list().length === 0) return;
    await waitForPodInCache(clock, pods, podUid);
    wanted = undefined;
    await applier.now();
  }

  return {
    start() {
      for (const one of all) one.start();
      void synced().then(() => {
        policies.onChange(changed);
        dataplane.onRulesRemoved?.(() => applier.changed());
        namespaces.onChange(() => {
          if (policies.list().length > 0) changed();
        });
        nodes.onChange((type, node, previous) => {
          if (policies.list().length === 0) return;
          const isSame =
            previous !== undefined && ingressProxyIps([node]).join() === ingressProxyIps([previous]).join();
          if (type !== 'MODIFIED' || !isSame) changed();
        });
        pods.onChange((type, pod, previous) => {
          if (policies.list().length === 0) return;
          if (type !== 'MODIFIED' || previous === undefined || factsOf(pod) !== factsOf(previous)) changed();
        });
        // An earlier process of this node may have left rules behind for policies that have since been deleted.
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

/**
 * Computes the rules for the Pods of this node. `given` holds the addresses that the node assigned to them, keyed by
 * Pod uid.
 */
function rulesFor(
  {
    policies,
    pods,
    namespaces,
    proxyIps,
  }: { policies: NetworkPolicy[]; pods: Informer<PodNetworkView>; namespaces: Namespace[]; proxyIps: string[] },
  own: { given: ReadonlyMap<string, string>; nodeName: string; secondPods: string | undefined },
): PodNetworkPolicy[] {
  const { given, nodeName, secondPods } = own;
  // Without any NetworkPolicy, the Pods need not be examined.
  if (policies.length === 0) return [];
  const connected = podsWithIps(pods.list(), given);
  const mine = connected.filter(({ pod }) => pod.spec?.nodeName === nodeName);
  // If two Pods reported the same address, the kernel would reject the rules of all Pods, so only one is kept.
  const unique = [...new Map(mine.map((one) => [one.ip, one])).values()];
  const facts = { policies, namespaces, pods: connected, ingressProxyIps: proxyIps };
  const rules = computePodNetworkPolicies(facts, unique);
  if (secondPods === undefined) return rules;
  const inIpv6 = (all: readonly PodWithIp[]): PodWithIp[] =>
    all.map(({ ip, pod }) => ({ ip: ipv6AddressFor(secondPods, ip), pod }));
  const second = { pods: inIpv6(connected), ingressProxyIps: proxyIps.map((ip) => ipv6AddressFor(secondPods, ip)) };
  return [...rules, ...computePodNetworkPolicies({ ...facts, ...second, family: 6 }, inIpv6(unique))];
}

/** Waits until the cache has the Pod: the kubelet that connects it may have seen it a moment earlier. */
async function waitForPodInCache(clock: Clock, pods: Informer<PodNetworkView>, podUid: string): Promise<void> {
  if (pods.byIndex('uid', podUid).length > 0) return;
  const { promise: done, resolve } = Promise.withResolvers<void>();
  const leave = pods.onChange((_, pod) => {
    if (kubeletPodUidOf(pod) === podUid) resolve();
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
    late.reject(new KontikiError('NETWORK_POLICIES_UNKNOWN', 'its NetworkPolicies are not known yet', 'later')),
  );
  try {
    await Promise.race([work, late.promise]);
  } finally {
    timer.cancel();
  }
}

/** The fields of a Pod that policies depend on, as text. */
function factsOf(pod: PodNetworkView): string {
  return JSON.stringify([pod.metadata.labels, pod.status?.podIP, isPodTerminal(pod), pod.spec?.nodeName]);
}
