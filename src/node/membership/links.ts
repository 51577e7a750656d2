/**
 * The first startup steps of every server and agent: finding its cluster, opening its links to other nodes, and
 * preparing its network.
 * Read next: bootstrap.ts.
 */
import { ipv6AddressFor, ipv6PodRangeFor, type Ipv6Ranges } from '#src/api/dual-stack.ts';
import {
  checkDirectoryUsable,
  recordNodeStart,
  memberNameOf,
  type StoredNodeIdentity,
  type NodeStartHistory,
} from '#src/cluster/identity.ts';
import { nodeIpInPodCidr } from '#src/kubelet/addresses.ts';
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';
import type { RuntimeInfo } from '#src/base/ports/runtime.ts';
import { createWire, type Wire, type WireOptions } from '#src/consensus/wire/wire.ts';
import { bootstrapOrJoin, type NodeIdentity } from './bootstrap.ts';
import { sharedApiAddressOf } from '../network/moving-addresses.ts';
import { type NodeAddresses, resolveNodeAddresses } from '../network/network-address.ts';
import type { NodeOptions } from '../options.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NO_CLIENT_ADDRESS: ExpiringProblemKind = {
  part: 'client-address',
  effect: 'This node cannot take over the address for clients.',
  remedy: 'Run it as root, with ip and nft installed.',
  afterMs: 0,
  expiresMs: Infinity,
};

/** A node's identity and peer links, which it has before it joins consensus. */
export interface NodeIdentityAndLinks {
  own: NodeIdentity;
  wire: Wire;
  /** The record of this start of the node. */
  begun: NodeStartHistory & { run: string };
  /** The kind of network that the runtime gives to Pods. */
  podNetwork: RuntimeInfo['network'];
}

/**
 * Obtains the node's identity (from its data directory, by creating a cluster, or by joining one), and opens its links
 * to other nodes.
 */
export async function openNodeLinks(
  options: NodeOptions,
  {
    version,
    prepare,
    ...judges
  }: {
    version: string;
    /** Called before the first link is opened. */
    prepare?: (own: NodeIdentity) => Promise<void>;
  } & Pick<
    WireOptions,
    'checkAdmission' | 'acceptsCluster' | 'onAdmitted' | 'isWithdrawn' | 'sharedPortServers' | 'dialTimeoutMs'
  >,
): Promise<NodeIdentityAndLinks> {
  const { ports, config } = options;
  await checkDirectoryUsable(ports.disk);
  const info = await ports.runtime.info();
  const own = await bootstrapOrJoin({
    ports,
    config,
    mode: info.network === 'netns' ? 'routed' : 'loopback',
    routes: options.host.routes ?? [],
    isInstalled: options.host.isInstalled,
  });
  await prepare?.(own);
  const { identity, keys } = own;
  const member = memberNameOf(identity);
  const run = ports.random.uuid();
  const begun = await recordNodeStart(ports.disk, run);
  const wire = await createWire({
    transport: ports.transport,
    clock: ports.clock,
    random: ports.random,
    log: ports.log,
    self: member,
    clusterId: identity.heir ?? identity.clusterId,
    incarnation: run,
    version,
    ...begun,
    ...judges,
    identity: { ...keys.peer, authorityPem: keys.trust.peer },
    listen: config.peer,
  });
  return { own, wire, begun: { ...begun, run }, podNetwork: info.network };
}

export interface PreparedNetwork {
  addresses: NodeAddresses;
  /** The IPv6 Pod range, if this node can assign IPv6 addresses. */
  secondPods: string | undefined;
  /** Whether the node has network privileges on its machine, and so can hold additional addresses there. */
  isRouted: boolean;
}

export async function prepareNetwork(
  options: NodeOptions,
  identity: StoredNodeIdentity,
  podNetwork: RuntimeInfo['network'],
): Promise<PreparedNetwork> {
  const { ports, config } = options;
  const { ipv6: canSecond, mode } = await ports.dataplane.capabilities();
  const second = canSecond ? config.network.ipv6 : undefined;
  const addresses = resolveNodeAddresses(options, identity, podNetwork);
  await ports.dataplane.prepareNode(nodeNetworkOf(config, identity, { hostIp: addresses.machine, second }));
  const isRouted = mode !== 'userspace';
  const moving = sharedApiAddressOf(config, identity);
  if (moving !== undefined && !isRouted)
    ports.log.warn(
      `cannot assign the virtual IP ${moving.ip} (setting network.clientAddress) to this node: that needs root and the commands ip and nft`,
      {},
      NO_CLIENT_ADDRESS,
    );
  return { addresses, secondPods: second?.pods, isRouted };
}

/**
 * Returns this node's network in the form that the data plane needs. `second` holds the IPv6 ranges, if the machine has
 * IPv6.
 */
function nodeNetworkOf(
  { network, local }: NodeOptions['config'],
  identity: StoredNodeIdentity,
  { hostIp, second }: { hostIp: string; second: Ipv6Ranges | undefined },
): NodeNetwork {
  const { clusterId, podCidr, ranges } = identity;
  return {
    clusterId,
    podCidr,
    nodeIp: nodeIpInPodCidr(podCidr),
    hostIp,
    clusterPodCidr: ranges.pods,
    serviceCidr: ranges.services,
    tunnel: network.tunnel,
    ...(local === true && { isLocal: true }),
    ...(network.wireguardPort === undefined ? {} : { wireguardPort: network.wireguardPort }),
    ...(second ? { ipv6: secondNetwork(second, podCidr) } : {}),
  };
}

function secondNetwork({ pods, services }: Ipv6Ranges, podCidr: string): NonNullable<NodeNetwork['ipv6']> {
  return {
    podCidr: ipv6PodRangeFor(pods, podCidr),
    nodeIp: ipv6AddressFor(pods, nodeIpInPodCidr(podCidr)),
    clusterPodCidr: pods,
    serviceCidr: services,
  };
}
