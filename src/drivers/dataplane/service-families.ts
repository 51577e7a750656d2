/**
 * Applies Services for both IP families: one nftables table for each family that the node has, or else the userspace
 * proxy.
 */
import type { DataplaneServicePort, NodeNetwork, ServiceRuleContext } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { runReportingProblem } from '#src/base/problems.ts';
import { clusterNetDevicePrefix } from './devices.ts';
import { NFT_IPV4, NFT_IPV6, nodeNetworkForIpFamily } from './family.ts';
import { readIpv6ProcTable } from './host-network.ts';
import { hasIpv6Entries, removeClusterIpv6 } from './leftovers.ts';
import { buildSelfTestService } from './self-test.ts';
import { createFallbackServiceProxy } from './service-fallback.ts';
import { createServiceTableWriter } from './service-program.ts';

const NO_IPV6_RULES: ProblemKind = {
  part: 'service-rules',
  effect: 'The IPv6 addresses of Services do not answer on this machine.',
  afterMs: 0,
};

interface ServiceFamilies {
  /** Called after the node's settings were reloaded, since IPv6 may have been switched off. */
  prepare(): void;
  apply(
    network: NodeNetwork,
    services: readonly DataplaneServicePort[],
    around: ServiceRuleContext & { nodeIps: readonly string[] },
  ): Promise<void>;
  /** Hands the Services over to the next owner of the data plane. */
  release(network: NodeNetwork | undefined): Promise<void>;
}

export function createDualStackServiceRules(
  tools: { ip: string; nft: string },
  log: Log,
  owns: () => boolean,
): ServiceFamilies {
  const ipv4 = createServiceTableWriter({ nft: tools.nft, log, family: NFT_IPV4 });
  const ipv6 = createServiceTableWriter({ nft: tools.nft, log, family: NFT_IPV6 });
  const fallback = createFallbackServiceProxy(tools, log, owns);
  /** True if the last attempt to apply the IPv4 rules failed. */
  let hasFailed = false;
  /**
   * The self-test Services, keyed by node Pod CIDR. They are cached because an unchanged Service must be the same
   * object.
   */
  const selfTests = new Map<string, DataplaneServicePort>();
  /** True once leftovers of an earlier IPv6 setting have been checked for. */
  let isIpv6Over = false;

  /** Removes the IPv6 rules after IPv6 was removed from the settings. */
  async function endIpv6({ clusterId }: NodeNetwork): Promise<void> {
    if (isIpv6Over) return;
    if (hasIpv6Entries(readIpv6ProcTable('self', 'ipv6_route'), clusterNetDevicePrefix(clusterId))) {
      await removeClusterIpv6(tools, clusterId);
      log.info('IPv6 is disabled; removed the IPv6 configuration of Pods and Services');
    }
    isIpv6Over = true;
  }

  return {
    prepare() {
      isIpv6Over = false;
    },
    async apply(network, services, { nodeIps, podCidrs, hasPolicies, needPodSource = [] }) {
      for (const range of podCidrs)
        if (!selfTests.has(range)) selfTests.set(range, buildSelfTestService(network, range));
      const first = [
        ...services.filter(({ family }) => family !== 6),
        ...podCidrs.map((range) => selfTests.get(range)!),
      ];
      const second = nodeNetworkForIpFamily(network, NFT_IPV6);
      const applied = runReportingProblem(log, NO_IPV6_RULES, () =>
        second === undefined
          ? endIpv6(network)
          : ipv6.apply(
              second,
              services.filter(({ family }) => family === 6),
            ),
      );
      try {
        await ipv4.apply({ ...network, needPodSource }, first);
        hasFailed = false;
        await fallback.end(network);
      } catch (error) {
        // A single failure may be transient, so the fallback proxy starts only after a second failure.
        const isLasting = hasFailed;
        hasFailed = true;
        if (hasPolicies) await fallback.end(network);
        if (hasPolicies || !isLasting) throw error;
        await fallback.serve(network, { services: first, nodeIps }, errorMessageOf(error));
      } finally {
        await applied;
      }
    },
    async release(network) {
      if (network !== undefined && hasFailed) await fallback.end(network);
    },
  };
}
