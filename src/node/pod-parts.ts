/** The components that run and connect Pods on every node, whether server or agent. */
import { LOCAL_PATH_ROOT_ANNOTATION } from '#src/api/local-path.ts';
import { CLUSTER_DOMAIN } from '#src/api/well-known.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { NodeCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { nodeIpInPodCidr } from '#src/kubelet/addresses.ts';
import { createAgentDialCheck } from '#src/network/agent-dials.ts';
import { type ClusterDns, createClusterDns } from '#src/network/dns/dns.ts';
import { createKubelet, type Kubelet } from '#src/kubelet/kubelet.ts';
import { LOCAL_NODE_ANNOTATION, nodeAddressAnnotations, nodeNetworkAnnotations } from '#src/network/node-facts.ts';
import { createNetworkPolicyEnforcer, type NetworkPolicyEnforcer } from '#src/network/policy-enforcer.ts';
import { createServiceProxy, type ServiceProxy } from '#src/network/proxy.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { DataplaneCapabilities } from '#src/base/ports/dataplane.ts';
import { serveClaimFileBackups } from '#src/backups/claim-files.ts';
import { floatingAddresses } from './network/moving-addresses.ts';
import type { NodeAddresses } from './network/network-address.ts';
import { kubeletSettings } from './settings/kubelet-settings.ts';
import type { NodeIdentityAndLinks } from './membership/links.ts';
import type { NodeOptions } from './options.ts';
import { createUpstreamResolvers } from './settings/resolvers.ts';
import type { IngressController } from '#src/network/ingress/ingress.ts';
import type { Telemetry } from '#src/telemetry/telemetry.ts';
import { createNodeHealthMonitor, type MemberHealthState, type NodeHealthMonitor } from '#src/health/health.ts';
import { containerSelfTestProbe } from '#src/health/container-probe.ts';
import { firewallSelfTestProbe } from './network/firewall-probe.ts';
import { crossHostSelfTestProbe } from '#src/health/machines-probe.ts';
import { ingressSelfTestProbe, networkSelfTestProbe, telemetrySelfTestProbe } from '#src/health/probes.ts';

const NO_IPV6 = 'Pods here have no IPv6 addresses (setting network.ipv6): that needs root, and a kernel with IPv6';

/** The context that the Pod components share. */
export interface PodComponentContext extends Pick<NodeIdentityAndLinks, 'own' | 'wire' | 'podNetwork'> {
  options: NodeOptions;
  cache: NodeCache;
  /** The API client with the node's own identity. */
  nodeClient: Client;
  metrics: Metrics;
  /** The peer links, addressed by node name instead of member name. */
  peers: Peers;
  addresses: NodeAddresses;
  secondPods: string | undefined;
  isRouted: boolean;
  /** Returns additional annotations for the Node object. */
  annotations?: () => Record<string, string>;
}

export function createNodePolicyEnforcer({
  options: { ports, config },
  cache,
  secondPods,
}: PodComponentContext): NetworkPolicyEnforcer {
  const { clock, log, dataplane } = ports;
  return createNetworkPolicyEnforcer({ cache, clock, log, dataplane, nodeName: config.name, secondPods });
}

export function createNodeDns({
  options: { ports, config, host },
  own: { identity },
  cache,
  metrics,
  addresses,
}: PodComponentContext): ClusterDns {
  const { clock, random } = ports;
  return createClusterDns({
    cache,
    clock,
    random,
    log: ports.log,
    datagrams: ports.datagrams,
    claimAddress: (ip) => ports.dataplane.claimAddress(ip),
    onOwnAddressUsed: () => ports.dataplane.reserveNodeDnsPort?.(),
    surroundings: createUpstreamResolvers({ clock, settings: config.dns, resolvers: host.resolvers }),
    metrics,
    config: {
      zone: CLUSTER_DOMAIN,
      clusterId: identity.clusterId,
      nodeIp: nodeIpInPodCidr(identity.podCidr),
      // A node on the computer has its address there. One in a container without a network has no way to the computer.
      computerIp: config.local === true && host.forwardedFrom === undefined ? addresses.node : host.computerIp,
      ranges: [identity.ranges.pods, identity.ranges.services, ...Object.values(config.network.ipv6 ?? {})],
    },
  });
}

export function createNodeKubelet(
  context: PodComponentContext,
  { dns, network }: { dns: ClusterDns; network: NetworkPolicyEnforcer },
): Kubelet {
  const { options, own, wire, cache, nodeClient, podNetwork, addresses, secondPods } = context;
  const { config } = options;
  const ports = options.steps?.ports(options.ports) ?? options.ports;
  /**
   * The data plane's capabilities. The promise is shared because the kubelet requests the node's limitations and its
   * annotations in the same status update, and the kernel should be queried only once.
   */
  let capabilities: Promise<DataplaneCapabilities> | undefined;
  const { archives } = options.host;
  if (archives !== undefined) serveClaimFileBackups(wire, { volumes: ports.volumes, archives });
  return createKubelet({
    client: nodeClient,
    cache,
    clock: ports.clock,
    random: ports.random,
    log: ports.log,
    runtime: ports.runtime,
    volumes: ports.volumes,
    prober: ports.prober,
    dataplane: network.guarded(ports.dataplane),
    peers: wire,
    plugins: ports.plugins,
    containerLogs: ports.containerLogs,
    config: {
      ...kubeletSettings(options, own.identity, addresses),
      secondPods,
      refusalOfDial: createAgentDialCheck(cache, { hasPolicies: context.isRouted }),
      limits: async () => [
        ...(await (capabilities = ports.dataplane.capabilities())).limits,
        ...dns.limits(),
        ...(config.network.ipv6 && secondPods === undefined ? [NO_IPV6] : []),
      ],
      annotations: async () => ({
        ...nodeNetworkAnnotations(await (capabilities ?? ports.dataplane.capabilities())),
        ...nodeAddressAnnotations(addresses.machine, own.identity.role === 'agent' ? undefined : addresses.api),
        ...(ports.volumes.root !== undefined && { [LOCAL_PATH_ROOT_ANNOTATION]: ports.volumes.root }),
        ...(config.local !== undefined && { [LOCAL_NODE_ANNOTATION]: String(config.local) }),
        ...context.annotations?.(),
      }),
      // Service addresses are not reachable from the container engine's own network.
      answersNames: () => podNetwork !== 'bridge' && dns.isReachable(),
      nameServer: async () => {
        await dns.looked();
        return dns.ownAddress();
      },
    },
  });
}

export function createNodeServiceProxy(
  { options: { ports, config, steps }, own, cache, peers, metrics }: PodComponentContext,
  given: { client: Client; isCutOff: (() => boolean) | undefined; onApplied: () => void },
): ServiceProxy {
  return createServiceProxy({
    ...given,
    cache,
    metrics,
    clock: ports.clock,
    random: ports.random,
    log: ports.log,
    dataplane: (steps?.ports(ports) ?? ports).dataplane,
    nodeName: config.name,
    hasCloudProvider: config.cloudProvider !== undefined,
    balancerAddresses: floatingAddresses(config, own.identity),
    dialRemotePod: ({ node, ...place }, port) => peers.openStream(node, 'kubelet.dial', { ...place, port }),
  });
}

export function createNodeHealthChecks(
  { options: { ports, config, host }, cache, metrics, podNetwork, nodeClient, isRouted }: PodComponentContext,
  parts: {
    kubelet: Kubelet;
    proxy: ServiceProxy;
    dns: ClusterDns;
    ingress?: IngressController | undefined;
    telemetry: Telemetry | undefined;
  },
  member: () => MemberHealthState,
): NodeHealthMonitor {
  const { clock, log, dataplane, prober } = ports;
  const { kubelet, proxy, dns, ingress, telemetry } = parts;
  // The nodes of a local cluster share an engine and a network, so only the first one runs the test container.
  const provideImage = config.hostShare.index === 0 ? host.selfTestImage : undefined;
  const isSimulated = isRouted && dataplane.testRoutes === undefined;
  const health = createNodeHealthMonitor({
    clock,
    log,
    metrics,
    member,
    probes: [
      networkSelfTestProbe({ clock, dataplane, cache, proxy, dns, podNetwork }),
      ...(provideImage === undefined ? [] : [containerSelfTestProbe({ provideImage, dataplane, kubelet })]),
      ...(isSimulated
        ? []
        : [crossHostSelfTestProbe({ clock, log, dataplane, cache, client: nodeClient, nodeName: config.name })]),
      ...(dataplane.checkFirewall
        ? [firewallSelfTestProbe({ dataplane, cache, config, hasIngress: ingress !== undefined })]
        : []),
      ...(ingress ? [ingressSelfTestProbe(ingress, prober)] : []),
      ...(telemetry ? [telemetrySelfTestProbe(telemetry)] : []),
    ],
    onChange: () => kubelet.problemsChanged(),
  });
  // A new firewall can cut off all Pods, and work leaves the machine only after a self-test has shown that.
  dataplane.onFirewallChanged?.(() => health.changed());
  return health;
}
