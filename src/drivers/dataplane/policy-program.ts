/** Keeps the nftables table with the NetworkPolicies of this node's Pods in the desired state. */
import type { NodeNetwork, PodNetworkPolicy } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import { runSystemCommand } from '../system/commands.ts';
import { nftFamiliesOfNetwork, nftFamilyOfIp } from './family.ts';
import type { HostPortRuleWriter } from './host-port-rules.ts';
import { networkPolicyNftRuleset, networkPolicyNftTableName } from './network-policy-nftables.ts';
import { logRestoredNetworkState } from './restored.ts';
import { isNftObjectMissing } from './service-nftables.ts';

interface PolicyProgram {
  apply(network: NodeNetwork, policies: readonly PodNetworkPolicy[]): Promise<void>;
  /** Stops all further writes. */
  end(): void;
}

/** The text of the table for each IP family that the node has. */
const rulesetOf = (network: NodeNetwork, policies: readonly PodNetworkPolicy[]): string =>
  nftFamiliesOfNetwork(network)
    .map((family) =>
      networkPolicyNftRuleset(
        network,
        policies.filter(({ ip }) => nftFamilyOfIp(ip) === family),
        family,
      ),
    )
    .join('');

export function createNetworkPolicyNftWriter(nft: string, hostPorts: HostPortRuleWriter, log: Log): PolicyProgram {
  /** The rules that are currently loaded in the kernel. */
  let loaded: { policies?: readonly PodNetworkPolicy[]; network?: NodeNetwork; text: string } = { text: '' };
  let isEnded = false;

  /** Checks that the rules still exist, because reloading the machine's own firewall removes them. */
  async function isIntact(network: NodeNetwork): Promise<boolean> {
    const table = networkPolicyNftTableName(network);
    const all = nftFamiliesOfNetwork(network).map(({ ip }) =>
      runSystemCommand(nft, ['list', 'chain', ip, table, 'forward']),
    );
    const listed = await Promise.all(all).catch((error: unknown) => {
      if (isNftObjectMissing(error)) return [''];
      throw error;
    });
    return listed.every((text) => text.includes('@senders'));
  }

  return {
    async apply(network, policies) {
      hostPorts.limit(policies);
      const isSame = policies === loaded.policies && network === loaded.network;
      const text = isSame ? loaded.text : rulesetOf(network, policies);
      if (text === loaded.text) {
        await hostPorts.repair();
        if (policies.length === 0 || (await isIntact(network))) return;
      }
      if (isEnded) return;
      await runSystemCommand(nft, ['-f', '-'], text);
      if (text === loaded.text) logRestoredNetworkState(log, 'the rules of NetworkPolicies were removed');
      loaded = { policies, network, text };
    },
    end() {
      isEnded = true;
    },
  };
}
