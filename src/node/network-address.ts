/**
 * Finds the addresses at which a node is reached. In a local cluster each node says that its machine is at 127.0.0.1, and to a Pod
 * that is the Pod itself: there a node has an address of its own, which its Pods, those of other nodes and the machine reach alike.
 * Pure.
 */
import type { RuntimeInfo } from '#src/base/ports/runtime.ts';
import type { Identity } from '#src/cluster/identity.ts';
import { nodeAddressOf } from '#src/kubelet/addresses.ts';
import { apiAddressOf, type NodeConfig } from './config.ts';
import type { NodeOptions } from './options.ts';

export interface NodeAddresses {
  /** The address of the machine for others. Nodes of one machine have it in common. */
  machine: string;
  /** The address of the node: its InternalIP, and the hostIP of its Pods. */
  node: string;
  /** The address at which Pods reach the API of this node. */
  api: { ip: string; port: number };
  /** The address of the API for clients that may be anywhere, as HOST:PORT. */
  server: string;
}

export const isLoopback = (address: string): boolean => /^127\.|^localhost$/.test(address);

/**
 * The port of the API for Pods. Nodes of one machine with addresses of their own share a port; a node that shares none has its
 * own.
 */
export const servicePortOf = ({ sharedPort, port }: NodeConfig['api']): number =>
  sharedPort === 0 ? port : sharedPort;

export function networkAddresses(
  { config, host }: Pick<NodeOptions, 'config' | 'host'>,
  { podCidr }: Pick<Identity, 'podCidr'>,
  podNetwork: RuntimeInfo['network'],
): NodeAddresses {
  const machine = host.ip ?? config.api.host;
  const own = nodeAddressOf(podCidr);
  // Pods in the engine's network reach no other address of the node's than those of the machine.
  const isEngines = podNetwork === 'bridge';
  // The API of a local cluster is not opened to other machines.
  const api = { ip: (isEngines ? host.engineIp : undefined) ?? own, port: servicePortOf(config.api) };
  const isLocal = isLoopback(machine);
  const local = (isEngines ? (host.engineIp ?? host.outsideIp) : undefined) ?? own;
  return {
    machine,
    node: isLocal ? local : machine,
    api,
    server: isLocal ? `${api.ip}:${api.port}` : apiAddressOf(config),
  };
}
