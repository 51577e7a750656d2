/**
 * What every node does first, server or agent: it finds its cluster, opens its links to other nodes, and gets its network.
 * Read next: bootstrap.ts.
 */
import { type Ipv6Ranges, secondAddress, secondRange } from '#src/api/second-family.ts';
import { checkUsable, countBoot, memberNameOf, type Identity, type Start } from '#src/cluster/identity.ts';
import { nodeAddressOf } from '#src/kubelet/addresses.ts';
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';
import type { RuntimeInfo } from '#src/base/ports/runtime.ts';
import { createWire, type Wire, type WireOptions } from '#src/consensus/wire/wire.ts';
import { bootstrapOrJoin, type NodeIdentity } from './bootstrap.ts';
import { clientAddressOf } from './moving-addresses.ts';
import { networkAddresses, type NodeAddresses } from './network-address.ts';
import type { NodeOptions } from './options.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NO_CLIENT_ADDRESS: ExpiringProblemKind = {
  part: 'client-address',
  effect: 'This node cannot take over the address for clients.',
  remedy: 'Run it as root, with ip and nft installed.',
  afterMs: 0,
  expiresMs: Infinity,
};

/** What a node has before it joins consensus. */
export interface Links {
  own: NodeIdentity;
  wire: Wire;
  /** The record of this start of the node. */
  begun: Start & { run: string };
  /** The kind of network that the runtime gives to Pods. */
  podNetwork: RuntimeInfo['network'];
}

/** The identity of the node, from its directory, from a new cluster, or from the one that it joins; and its links to others. */
export async function openLinks(
  options: NodeOptions,
  {
    version,
    prepare,
    ...judges
  }: {
    version: string;
    /** Called before the first link. */
    prepare?: (own: NodeIdentity) => Promise<void>;
  } & Pick<WireOptions, 'refusal' | 'isKin' | 'onAdmitted' | 'isWithdrawn' | 'guests' | 'dialTimeoutMs'>,
): Promise<Links> {
  const { ports, config } = options;
  await checkUsable(ports.disk);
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
  const begun = await countBoot(ports.disk, run);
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
  /** IPv6 ranges of Pods, where this node can give them. */
  secondPods: string | undefined;
  /** The node has rights on the network of its machine, and can answer for further addresses there. */
  isRouted: boolean;
}

export async function prepareNetwork(
  options: NodeOptions,
  identity: Identity,
  podNetwork: RuntimeInfo['network'],
): Promise<PreparedNetwork> {
  const { ports, config } = options;
  const { ipv6: canSecond, mode } = await ports.dataplane.capabilities();
  const second = canSecond ? config.network.ipv6 : undefined;
  const addresses = networkAddresses(options, identity, podNetwork);
  await ports.dataplane.prepareNode(nodeNetworkOf(config, identity, { hostIp: addresses.machine, second }));
  const isRouted = mode !== 'userspace';
  const moving = clientAddressOf(config, identity);
  if (moving !== undefined && !isRouted)
    ports.log.warn(
      `this node cannot answer for ${moving.ip} (setting network.clientAddress): that needs root, ip and nft`,
      {},
      NO_CLIENT_ADDRESS,
    );
  return { addresses, secondPods: second?.pods, isRouted };
}

/** The network of this node, as the data plane needs it. `second`: the ranges of IPv6, where the machine has it. */
function nodeNetworkOf(
  { network }: NodeOptions['config'],
  identity: Identity,
  { hostIp, second }: { hostIp: string; second: Ipv6Ranges | undefined },
): NodeNetwork {
  const { clusterId, podCidr, ranges } = identity;
  return {
    clusterId,
    podCidr,
    nodeIp: nodeAddressOf(podCidr),
    hostIp,
    clusterPodCidr: ranges.pods,
    serviceCidr: ranges.services,
    tunnel: network.tunnel,
    ...(network.wireguardPort === undefined ? {} : { wireguardPort: network.wireguardPort }),
    ...(second ? { ipv6: secondNetwork(second, podCidr) } : {}),
  };
}

function secondNetwork({ pods, services }: Ipv6Ranges, podCidr: string): NonNullable<NodeNetwork['ipv6']> {
  return {
    podCidr: secondRange(pods, podCidr),
    nodeIp: secondAddress(pods, nodeAddressOf(podCidr)),
    clusterPodCidr: pods,
    serviceCidr: services,
  };
}
