/**
 * The data plane of a privileged node: a routed point-to-point veth per Pod, host routes, and Services as nftables
 * maps. It is the same for every container engine.
 * Read next: pod-links.ts (the links of Pods), host-network.ts (bridge and settings), service-families.ts (Services),
 * routes.ts (other machines), policy-program.ts, self-test.ts, crossing.ts.
 */
import { networkInterfaces, type NetworkInterfaceInfo } from 'node:os';
import type { Dataplane, NetworkCheckResult, NodeNetwork } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import { assert, errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { createAddressAnnouncer, createSiteAddressAnnouncer } from './announcer.ts';
import { createConnectionResets } from './connection-resets.ts';
import { createConntrackFlowCleaner } from './conntrack.ts';
import { createHealthCheckServers } from './health-checks.ts';
import { createDataplaneLock, type DataplaneLock } from './ownership.ts';
import { createNetworkPathFinder } from './paths.ts';
import { createPodNetworkLinks, type PodNetworkLinks } from './pod-links.ts';
import { logRestoredNetworkState } from './restored.ts';
import { createTakenNodePorts } from './taken-node-ports.ts';
import { watchNftTable } from './table-watch.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { clusterNetDevicePrefix } from './devices.ts';
import { nftFamilyOfIp } from './family.ts';
import { createHostPortRuleWriter, type HostPortRules } from './host-port-rules.ts';
import {
  ensureBridgeRoutes,
  ensureIpForwarding,
  hasKernelIpv6,
  hasNetworkDevice,
  prepareHostNetwork,
  runIpBatch,
} from './host-network.ts';
import { removeClusterNetwork } from './leftovers.ts';
import { createLocalGuard } from './local-guard.ts';
import { createPodRouteReconciler } from './routes.ts';
import { createWireguard, type Wireguard } from './wireguard.ts';
import { createDualStackServiceRules } from './service-families.ts';
import { createNetworkPolicyNftWriter } from './policy-program.ts';
import { createFirewallWatch } from './firewall-watch.ts';
import { clusterNftTableName } from './service-nftables.ts';
import { buildSelfTestService, testNetworkFromPod } from './self-test.ts';
import { createSelfTestNetns, firstAddressOfCidr, lastAddressOfCidr, type SelfTestNetns } from './test-namespace.ts';
import { createCrossNodeNetworkTest } from './crossing.ts';
import { reportOrClearProblem, runReportingProblem } from '#src/base/problems.ts';
import type { ExpiringProblemKind, ProblemKind } from '#src/base/ports/problems.ts';

const NOT_REPAIRED: ProblemKind = {
  part: 'pod-network',
  effect: 'Some Pods on this node have no network.',
};

const UNREACHED: ProblemKind = {
  part: 'pod-routes',
  effect: 'Pods on this machine do not reach those of other machines.',
  afterMs: 30_000,
};

const STALE_FLOWS: ProblemKind = {
  part: 'conntrack',
  effect: 'A UDP client that keeps its socket gets no answer from a Service after its Pod was replaced.',
  remedy: 'Repair or reinstall conntrack.',
  afterMs: 0,
};

const NO_OWN_ROUTES: ProblemKind = {
  part: 'pod-routes',
  effect: 'This machine does not reach Services.',
  afterMs: 0,
};

const NOT_GUARDED: ProblemKind = {
  part: 'pod-network',
  effect: 'A computer that has a route through this one can reach the Pods and Services of this local cluster.',
  remedy: 'Repair or reinstall nft.',
  afterMs: 0,
};

const NOT_ATTACHED: ExpiringProblemKind = {
  part: 'pod-network',
  effect: 'New Pods on this node do not start.',
  expiresMs: 60_000,
};

interface Tools {
  ip: string;
  nft: string;
  nsenter: string;
}

const NO_CONNTRACK =
  'the program conntrack is missing (Debian: conntrack): a UDP client that keeps its socket gets no answer from a Service or a hostPort after its Pod was replaced';

/** Locates the required programs, or returns the names of the missing ones. */
export function findNetworkTools(): { tools?: Tools; missing: string[] } {
  const ip = findProgram('ip');
  const nft = findProgram('nft');
  const nsenter = findProgram('nsenter');
  if (ip && nft && nsenter) return { tools: { ip, nft, nsenter }, missing: [] };
  const missing = Object.entries({ ip, nft, nsenter }).filter(([, path]) => path === undefined);
  return { missing: missing.map(([name]) => name) };
}

/**
 * How long the host's subnets are cached. Listing all addresses takes half a millisecond, and each Lease update needs
 * the subnets.
 */
const SUBNETS_KEPT_MS = 15_000;
let interfaces: { all: NodeJS.Dict<NetworkInterfaceInfo[]>; atMs: number } | undefined;

/** The host's subnets, excluding Pod links and tunnels, which have /32 addresses. */
export function subnetsOfHost(hostIp: string | undefined): string[] {
  const nowMs = performance.now();
  if (interfaces === undefined || nowMs - interfaces.atMs > SUBNETS_KEPT_MS)
    interfaces = { all: networkInterfaces(), atMs: nowMs };
  const all = Object.values(interfaces.all).flatMap((addresses) => addresses ?? []);
  const found = all.flatMap(({ family, internal, cidr }) =>
    family === 'IPv4' && !internal && cidr !== null && !cidr.endsWith('/32') ? [cidr] : [],
  );
  // In some clouds the machine's own address is a /32, too. An empty list would mean that the machine cannot hold
  // further addresses.
  return found.length === 0 && hostIp !== undefined ? [`${hostIp}/32`] : found;
}

async function factsOf(wireguard: Wireguard): Promise<{ publicKey?: string; wireguardPort?: number }> {
  const publicKey = await wireguard.publicKey();
  const wireguardPort = publicKey === undefined ? undefined : await wireguard.port?.();
  return {
    ...(publicKey === undefined ? {} : { publicKey }),
    ...(wireguardPort === undefined ? {} : { wireguardPort }),
  };
}

/** Creates the routed data plane. `findNetworkTools` must have found all programs. */
export function createRoutedDataplane(options: { tools: Tools; log: Log }): Dataplane & { hostPorts: HostPortRules } {
  const { tools, log } = options;
  let network: NodeNetwork | undefined;
  let ownership: DataplaneLock | undefined;
  /** True once the data plane has been removed; this process then creates nothing again. */
  let ended = false;
  const conntrack = findProgram('conntrack');
  const forgetFlows = conntrack === undefined ? undefined : createConntrackFlowCleaner(conntrack);
  const paths = createNetworkPathFinder(tools.ip);
  const wireguard = createWireguard(tools.ip);
  const routes = createPodRouteReconciler({ ip: tools.ip, bridge: findProgram('bridge') }, paths, wireguard);
  const firewalls = createFirewallWatch(tools.nft, log);
  const owns = (): boolean => ownership?.owns() ?? false;
  const services = createDualStackServiceRules(tools, log, owns);
  const announcer = createAddressAnnouncer(tools, log);
  const siteAddress = createSiteAddressAnnouncer(tools, log, () => (ended ? undefined : network));
  const health = createHealthCheckServers(log, () => network?.isLocal === true);
  const takenPorts = createTakenNodePorts();
  const guard = createLocalGuard(tools.nft);
  const hostPorts = createHostPortRuleWriter({ nft: tools.nft, conntrack, log });
  const policies = createNetworkPolicyNftWriter(tools.nft, hostPorts, log);
  const linksOf = (): PodNetworkLinks => createPodNetworkLinks({ tools, log, uplinkMtu: () => paths.uplinkMtu() });
  // The self-tests' links are tracked separately, because the self-tests replace them on their own.
  const links = linksOf();
  const ownLinks = linksOf();
  const namespaceAt = (addressOf: (range: string) => string): SelfTestNetns =>
    createSelfTestNetns({
      nsenter: tools.nsenter,
      ip: () => addressOf(known().podCidr),
      attach: (pod) => ownLinks.attach(pod, known()),
    });
  const testNamespace = namespaceAt(firstAddressOfCidr);
  const otherWayNamespace = namespaceAt(lastAddressOfCidr);
  const crossings = createCrossNodeNetworkTest({ main: testNamespace, otherWay: otherWayNamespace, paths });
  const closeTests = (): void => {
    testNamespace.close();
    otherWayNamespace.close();
  };
  const removalListeners: (() => void)[] = [];
  const changeListeners: (() => void)[] = [];
  let stopWatching: (() => void) | undefined;
  let hasPassed = false;
  let hasFailed = false;

  function known(): NodeNetwork {
    assert(network, 'prepareNode comes before every other call of the data plane');
    return network;
  }

  const keepOutsidersOut = (): Promise<unknown> => runReportingProblem(log, NOT_GUARDED, () => guard.ensure(known()));

  function reportRemoval(): void {
    guard.forget();
    firewalls.pollSoon();
    for (const listener of removalListeners) listener();
  }

  function reportChange(): void {
    for (const listener of changeListeners) listener();
  }

  /** Restores the parts of this node's network that other programs have removed. */
  async function repair(): Promise<void> {
    const bridge = clusterNetDevicePrefix(known().clusterId);
    const isGone = !hasNetworkDevice(bridge);
    // After a failed self-test the bridge may also be down, or lack its address.
    if (isGone || hasFailed) await prepareHostNetwork(tools.ip, known());
    if (isGone) logRestoredNetworkState(log, `the link ${bridge} was removed`);
    await links.repair(known());
  }

  /** Does work that only the owner of the data plane may do. */
  async function asOwner(what: string, work: () => Promise<void>): Promise<void> {
    assert(ownership?.owns() === true, `only the owner of the data plane ${what}`);
    // Skip the work once the data plane has been removed. During shutdown each other node that stops triggers an
    // update, and a table recreated then would never be removed.
    if (!ended) await ownership.during(work);
  }

  return {
    hostPorts,
    async capabilities() {
      const { blocks: limits, closedPorts } = await firewalls.limits(network);
      return {
        mode: 'routed',
        answersSelfTest: true,
        needsPodSource: firewalls.hasFirewalld(),
        ...(limits.length > 0 && { closedPorts }),
        limits: [...(forgetFlows ? [] : [NO_CONNTRACK]), ...limits, ...routes.limits()],
        ipv6: hasKernelIpv6(),
        subnets: subnetsOfHost(network?.hostIp),
        ...(await factsOf(wireguard)),
      };
    },
    async prepareNode(next) {
      network = next;
      hostPorts.prepare(next);
      services.prepare();
      ownership ??= createDataplaneLock(next.clusterId);
      stopWatching ??= watchNftTable(clusterNftTableName(next.clusterId), reportRemoval, reportChange);
      // The guard comes first, because the node's servers listen at the bridge's address as soon as it exists.
      await keepOutsidersOut();
      await prepareHostNetwork(tools.ip, next);
      if (next.tunnel === 'wireguard') await wireguard.prepare(next);
    },
    async acquire() {
      known();
      await ownership?.acquire();
      // The owner of the data plane lock must open the firewall, since no other process can. This is retried whenever
      // the Service rules are applied.
      await firewalls.pass(known());
    },
    owns,
    claimAddress: (ip) =>
      runIpBatch(tools.ip, [
        `address replace ${ip}/${nftFamilyOfIp(ip).bits} dev ${clusterNetDevicePrefix(known().clusterId)}`,
      ]),
    reserveNodeDnsPort: () => hostPorts.reserveDnsPort(),
    useRemotePodDialer: () => false,
    async attachPod(pod) {
      try {
        await links.attach(pod, known());
        log.problems.ended(NOT_ATTACHED);
      } catch (error) {
        // A Pod that has exited says nothing about the network of others.
        if (isKontikiError(error, 'DATAPLANE_POD_GONE')) throw error;
        log.problems.failed(NOT_ATTACHED, errorMessageOf(error));
        // The next self-test finds out whether any Pod can be connected.
        testNamespace.close();
        throw error;
      }
      await hostPorts.connected(pod);
    },
    async detachPod(podUid) {
      hostPorts.disconnected(podUid);
      await links.detach(podUid, known());
    },
    servicePortWarnings: () => takenPorts.warnings(),
    applyServices: (asked, nodeIps = [], around) =>
      asOwner('applies rules', async () => {
        const wanted = known().isLocal === true ? await takenPorts.without(asked) : asked;
        health.setNodeIps(nodeIps);
        await keepOutsidersOut();
        await services.apply(known(), wanted, { nodeIps, podCidrs: [], hasPolicies: false, ...around });
        // The Service rules are in force even if the following steps fail.
        await runReportingProblem(log, NO_OWN_ROUTES, () => ensureBridgeRoutes(tools.ip, known(), log));
        await runReportingProblem(log, STALE_FLOWS, async () => await forgetFlows?.(wanted));
        await firewalls.pass(known());
      }),
    checkFirewall: async (served) =>
      network === undefined || ended ? PENDING.services : await firewalls.check(network, served),
    async selfTest(request) {
      if (ended) return PENDING;
      if (!hasPassed && !owns() && (await lacksSelfTest(tools.nft, known()))) return PENDING;
      await runReportingProblem(log, NOT_REPAIRED, repair);
      const results = await testNetworkFromPod(testNamespace, known(), request);
      hasFailed = results.services.result === 'failed';
      hasPassed = results.services.result === 'passed';
      if (ended) closeTests();
      if (!hasFailed) return results;
      firewalls.pollSoon();
      return owns() || !(await lacksSelfTest(tools.nft, known())) ? results : PENDING;
    },
    async testRoutes(wanted) {
      if (ended) throw new KontikiError('DATAPLANE_RELEASED', 'the data plane was removed', 'never');
      try {
        return await crossings(known(), wanted);
      } finally {
        if (ended) closeTests();
      }
    },
    applyRoutes: (wanted) =>
      asOwner('applies routes', async () => {
        ensureIpForwarding(known(), log);
        await routes.apply(known(), wanted);
        reportOrClearProblem(log.problems, UNREACHED, routes.limits().join('; ') || undefined);
      }),
    // The Service rules lead this machine's clients to a load balancer. Only other machines would need its address on a link.
    announce: (ips) => asOwner('announces addresses', () => announcer.apply(known(), known().isLocal ? [] : ips)),
    siteAddress,
    resets: createConnectionResets(tools.nsenter, links, known),
    applyHealthChecks(checks) {
      health.apply(ended || !ownership?.owns() ? [] : checks);
      return Promise.resolve();
    },
    applyPolicies: (wanted) => policies.apply(known(), wanted),
    onRulesRemoved: (listener) => void removalListeners.push(listener),
    onFirewallChanged: (listener) => void changeListeners.push(listener),
    async release() {
      stopWatching?.();
      health.close();
      closeTests();
      await ownership?.release(() => services.release(network));
    },
    async removeAll() {
      if (!network) return;
      ended = true;
      stopWatching?.();
      closeTests();
      policies.end();
      await hostPorts.end();
      await ownership?.settled();
      await announcer.apply(network, []);
      await siteAddress.release();
      health.close();
      await removeClusterNetwork(tools, network.clusterId);
    },
  };
}

const WAITING: NetworkCheckResult = {
  result: 'pending',
  detail: 'the node that writes the rules of this machine does not know this one yet',
};
const PENDING = { services: WAITING, dns: WAITING };

/**
 * Whether the table exists but lacks this node's self-test Service, because its writer lags behind or runs an older
 * release.
 */
async function lacksSelfTest(nft: string, network: NodeNetwork): Promise<boolean> {
  const { clusterIps, port } = buildSelfTestService(network, network.podCidr);
  const table = ['ip', clusterNftTableName(network.clusterId)];
  const exists = (args: string[]): Promise<boolean> =>
    runSystemCommand(nft, args).then(
      () => true,
      () => false,
    );
  if (await exists(['get', 'element', ...table, 'cnt', `{ ${clusterIps[0]} . 6 . ${port} }`])) return false;
  return await exists(['list', 'set', ...table, 'stamp']);
}
