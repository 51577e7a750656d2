/**
 * The unprivileged data plane. Pods have loopback or engine addresses, and this process listens on each ClusterIP and
 * copies bytes to the ready endpoints in round-robin order. A Service port below 1024 that cannot be bound moves to a
 * high port, which is reported.
 * Read next: service-listeners.ts (which addresses), service-address.ts (which endpoint), userspace-tcp.ts,
 * userspace-udp.ts.
 */
import { isIPv4 } from 'node:net';
import { assert } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Dataplane, NodeNetwork, RemotePodDialer } from '#src/base/ports/dataplane.ts';
import { isIpv4Loopback } from '../host-ports/listen-addresses.ts';
import { createHealthCheckServers } from './health-checks.ts';
import type { HostPortRules } from './host-port-rules.ts';
import { createDataplaneLock, type DataplaneLock } from './ownership.ts';
import { testNetworkFromHost } from './self-test.ts';
import { createServiceListeners } from './service-listeners.ts';

/** The machine's IP address from the node's settings, if it is a specific IPv4 address. */
function machineIpOf({ hostIp = '' }: Partial<NodeNetwork> = {}): string | undefined {
  return isIPv4(hostIp) && hostIp !== '0.0.0.0' ? hostIp : undefined;
}

/**
 * Host ports without kernel rules: the node proxies the connections. Pods listen on loopback addresses, so a wildcard
 * listener would also occupy their port.
 */
const hostPortsOf = (network: () => NodeNetwork | undefined): HostPortRules => ({
  lead: () => Promise.resolve(),
  isForNames: () => false,
  isUnusedDnsPort: () => false,
  isLimited: () => false,
  places() {
    const known = network();
    if (!known) return undefined;
    const ip = machineIpOf(known);
    const own = ip === undefined || isIpv4Loopback(ip) ? known.nodeIp : ip;
    return { own, shared: () => ['127.0.0.1'], isLocal: known.isLocal === true };
  },
});

/** Creates the unprivileged data plane, which proxies Services in this process. */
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
  let ownership: DataplaneLock | undefined;
  let remotePodDialer: RemotePodDialer | undefined;
  let hasPolicies = false;
  let hasBalancers = false;
  const isLocal = (): boolean => network?.isLocal === true;
  const health = createHealthCheckServers(log, isLocal);
  const listeners = createServiceListeners({ log, connectTimeoutMs, remotePodDialer: () => remotePodDialer, isLocal });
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
        ...(hasPolicies ? ['NetworkPolicies select Pods on this node but are not enforced'] : []),
        ...(hasBalancers ? ['no machine without nftables answers for the addresses of load balancers'] : []),
        ...listeners.warnings().flatMap(({ kind, message }) => (kind === 'moved' ? [message] : [])),
      ];
      return Promise.resolve({ mode: 'userspace', limits, ipv6: false, subnets: [] });
    },
    prepareNode(next) {
      network = next;
      ownership ??= createDataplaneLock(next.clusterId);
      return Promise.resolve();
    },
    async acquire() {
      assert(network && ownership, 'prepareNode comes before acquire');
      await ownership.acquire();
    },
    owns,
    // Nothing needs to be added, because all of 127.0.0.0/8 belongs to this host.
    claimAddress: () => Promise.resolve(),
    useRemotePodDialer(given) {
      remotePodDialer = given;
      return true;
    },
    attachPod: () => Promise.resolve(),
    detachPod: () => Promise.resolve(),
    async applyServices(services, ofNodes = []) {
      assert(ownership?.owns() === true, 'only the owner of the data plane applies rules');
      const nodeIps = ['127.0.0.1', machineIpOf(network) ?? '127.0.0.1', ...ofNodes];
      health.setNodeIps(ofNodes);
      await ownership.during(() => listeners.apply(services, nodeIps, owns));
    },
    servicePortWarnings: () => listeners.warnings(),
    selfTest: testNetworkFromHost,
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
