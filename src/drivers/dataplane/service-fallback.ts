/**
 * Serves Services from the node's own process while the kernel rejects their rules. A local route makes all Service
 * addresses local to this machine, and the userspace proxy listens on them.
 */
import type { DataplaneServicePort, NodeNetwork } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { runSystemCommand } from '../system/commands.ts';
import { clusterNetDevicePrefix } from './devices.ts';
import { serviceWithoutRareFeatures } from './reduced-rules.ts';
import { isNftObjectMissing, renderServiceTableDisable } from './service-nftables.ts';
import { createServiceListeners } from './service-listeners.ts';

const PROXIED: ProblemKind = {
  part: 'service-rules',
  effect:
    'Services on this machine go through a slower userspace proxy, servers do not see the address of their clients, and Pods may not reach addresses outside of the cluster.',
  remedy: 'Update nftables or the kernel; the rules are tried again every 30 s.',
  blocks: 'traffic',
  afterMs: 0,
};
const STALE: ProblemKind = {
  ...PROXIED,
  effect:
    'The kernel keeps its old rules, so Services on this machine may lead to Pods that are gone. New Services go through a userspace proxy.',
  remedy: 'Repair or reinstall nft; the rules are tried again every 30 s.',
};

export interface FallbackServiceProxy {
  /** Starts or updates the fallback proxy. `cause` is the reason why the rules were rejected. */
  serve(
    network: NodeNetwork,
    wanted: { services: readonly DataplaneServicePort[]; nodeIps: readonly string[] },
    cause: string,
  ): Promise<void>;
  /** Stops the fallback proxy and closes the connections that go through it. */
  end(network: NodeNetwork): Promise<void>;
}

export function createFallbackServiceProxy(
  tools: { ip: string; nft: string },
  log: Log,
  owns: () => boolean,
): FallbackServiceProxy {
  let isLocal = false;
  const listeners = createServiceListeners({ log, remotePodDialer: () => undefined, isLocal: () => isLocal });
  /**
   * Whether the local route exists. It starts as `unknown`, because an earlier owner of the data plane may have left
   * its route.
   */
  let state: 'unknown' | 'off' | 'on' = 'unknown';
  const route = (verb: 'replace' | 'del', { serviceCidr, clusterId }: NodeNetwork): Promise<string> =>
    runSystemCommand(tools.ip, ['route', verb, 'local', serviceCidr, 'dev', clusterNetDevicePrefix(clusterId)]);

  return {
    async serve(network, { services, nodeIps }, cause) {
      if (state !== 'on')
        log.warn('failed to apply the nftables rules for Services; using the userspace proxy', { error: cause });
      state = 'on';
      isLocal = network.isLocal === true;
      await route('replace', network);
      await listeners.apply(
        services.map(serviceWithoutRareFeatures),
        ['127.0.0.1', network.hostIp ?? network.nodeIp, ...nodeIps],
        owns,
      );
      // Disable the Service rules from before the failure. They have outdated endpoints, and would take precedence over
      // the proxy.
      const isStale = await runSystemCommand(tools.nft, ['-f', '-'], renderServiceTableDisable(network)).then(
        () => false,
        (error: unknown) => !isNftObjectMissing(error),
      );
      log.problems.ended(isStale ? PROXIED : STALE);
      log.problems.failed(isStale ? STALE : PROXIED, cause);
    },
    async end(network) {
      if (state === 'off') return;
      const wasOn = state === 'on';
      state = 'off';
      await listeners.close();
      for (const kind of [PROXIED, STALE]) log.problems.ended(kind);
      await route('del', network).catch((error: unknown) => {
        if (wasOn) log.warn('failed to remove the route of the userspace proxy', { error: errorMessageOf(error) });
      });
    },
  };
}
