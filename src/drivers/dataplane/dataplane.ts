/**
 * The data plane driver: picks what this process may do. Root with ip, nft and nsenter: routed
 * veths and nftables. Otherwise: addresses of the engine or of loopback, and a userspace proxy.
 * Read next: routed.ts, ruleset.ts (the table as text), remains.ts.
 */
import { hash, randomBytes } from 'node:crypto';
import type { Dataplane, Carrier, NodeNetwork } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/clock.ts';
import { messageOf, assert } from '#src/base/fault.ts';
import { run } from '../system/commands.ts';
import type { HostPortRules } from './host-port-rules.ts';
import { createRoutedDataplane, findTools } from './routed.ts';
import { isIPv4 } from 'node:net';
import { isLoopback } from '../host-ports/places.ts';
import { createHealthChecks } from './announcer.ts';
import { createOwnership, type Ownership } from './remains.ts';
import { testFromHost } from './self-test.ts';
import { createServiceListeners } from './service-listeners.ts';

export interface DataplaneChoice {
  dataplane: Dataplane;
  mode: 'routed' | 'userspace';
  /** The reason why the data plane is not routed, as a sentence; empty when it is. */
  reason: string;
  /** The rules of host ports, for the runtime whose Pods this data plane connects. */
  hostPorts: HostPortRules;
}

/** Try what routed needs on a throw-away device; a container may be root and still lack it. Empty: it works. */
export async function whyNotRouted(): Promise<string> {
  if (process.getuid?.() !== 0)
    return 'not root: Pods have no network namespace of their own, Services go through a userspace proxy';
  const { tools, missing } = findTools();
  if (!tools)
    return `the programs ${missing.join(', ')} are missing (Debian: iproute2, nftables, util-linux): Services go through a userspace proxy`;
  const probe = `kq${hash('sha256', randomBytes(8), 'hex').slice(0, 8)}`;
  const tryDevice = async (): Promise<void> => {
    await run(tools.ip, ['link', 'add', probe, 'type', 'veth', 'peer', 'name', `${probe}p`]);
    await run(tools.ip, ['link', 'del', 'dev', probe]);
  };
  const rules = 'table ip kontiki-probe { chain c { type nat hook output priority -100; }; }\n';
  try {
    // All else in a node's start waits for this.
    await Promise.all([tryDevice(), run(tools.nft, ['-c', '-f', '-'], rules)]);
    return '';
  } catch (error) {
    return `this root may not make network devices or nftables rules (${messageOf(error)}): Services go through a userspace proxy`;
  }
}

export async function createDataplane(options: { log: Log }): Promise<DataplaneChoice> {
  const reason = await whyNotRouted();
  const { tools } = findTools();
  if (reason === '' && tools) {
    const dataplane = createRoutedDataplane({ tools, log: options.log });
    return { dataplane, mode: 'routed', reason, hostPorts: dataplane.hostPorts };
  }
  const dataplane = createUserspaceDataplane({ log: options.log, reason });
  return { dataplane, mode: 'userspace', reason, hostPorts: dataplane.hostPorts };
}

/** The address of the machine in the settings of the node, if it is an address. */
function machineIpOf({ hostIp = '' }: Partial<NodeNetwork> = {}): string | undefined {
  return isIPv4(hostIp) && hostIp !== '0.0.0.0' ? hostIp : undefined;
}

/** Connections are carried. Pods listen on addresses of the loopback: all together would be their port, too. */
const hostPortsOf = (network: () => NodeNetwork | undefined): HostPortRules => ({
  lead: () => Promise.resolve(),
  isForNames: () => false,
  isLimited: () => false,
  places() {
    const known = network();
    if (!known) return undefined;
    const ip = machineIpOf(known);
    return { own: ip === undefined || isLoopback(ip) ? known.nodeIp : ip, shared: () => ['127.0.0.1'] };
  },
});

/**
 * The data plane without privileges: Pods have loopback or engine addresses, and this process
 * listens on each ClusterIP and copies bytes to a ready endpoint, in turn.
 * A Service port below 1024 that may not be bound moves to an announced high port.
 */
export function createUserspaceDataplane(options: {
  log: Log;
  /** Why this machine has no routed data plane, for the node's condition. */
  reason: string;
  connectTimeoutMs?: number;
}): Dataplane & {
  hostPorts: HostPortRules;
} {
  const { log, reason, connectTimeoutMs } = options;
  let network: NodeNetwork | undefined;
  let ownership: Ownership | undefined;
  let carrier: Carrier | undefined;
  let hasPolicies = false;
  let hasBalancers = false;
  const health = createHealthChecks(log);
  const listeners = createServiceListeners({ log, connectTimeoutMs, carrier: () => carrier });
  const owns = (): boolean => ownership?.owns() ?? false;

  async function closeAll(): Promise<void> {
    health.close();
    await listeners.close();
  }

  return {
    hostPorts: hostPortsOf(() => network),
    capabilities() {
      const limits = [
        reason,
        ...(hasPolicies ? ['NetworkPolicies select Pods here and keep nobody from them'] : []),
        ...(hasBalancers ? ['no machine without nftables answers for the addresses of load balancers'] : []),
        ...listeners.moved(),
      ];
      return Promise.resolve({ mode: 'userspace', limits, ipv6: false, subnets: [] });
    },
    prepareNode(next) {
      network = next;
      ownership ??= createOwnership(next.clusterId);
      return Promise.resolve();
    },
    async acquire() {
      assert(network && ownership, 'prepareNode comes before acquire');
      await ownership.acquire();
    },
    owns,
    // All of 127.0.0.0/8 is this host's.
    claimAddress: () => Promise.resolve(),
    useCarrier(given) {
      carrier = given;
      return true;
    },
    attachPod: () => Promise.resolve(),
    detachPod: () => Promise.resolve(),
    async applyServices(services, ofNodes = []) {
      assert(ownership?.owns() === true, 'only the owner of the data plane applies rules');
      const nodeIps = ['127.0.0.1', machineIpOf(network) ?? '127.0.0.1', ...ofNodes];
      await ownership.during(() => listeners.apply(services, nodeIps, owns));
    },
    selfTest: testFromHost,
    applyRoutes: () => Promise.resolve(),
    applyPolicies(policies) {
      hasPolicies = policies.length > 0;
      return Promise.resolve();
    },
    announce(ips) {
      hasBalancers = ips.length > 0;
      return Promise.resolve();
    },
    applyHealthChecks(checks) {
      health.apply(owns() ? checks : []);
      return Promise.resolve();
    },
    async release() {
      await (ownership ? ownership.release(closeAll) : closeAll());
    },
    removeAll: closeAll,
  };
}
