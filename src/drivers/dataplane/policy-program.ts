/** Keeps the nftables table with the NetworkPolicies of this node's Pods in the desired state. */
import type { NodeNetwork, PodNetworkPolicy } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import { run } from '../system/commands.ts';
import { familiesOf, familyOf } from './family.ts';
import type { HostPortProgram } from './host-port-rules.ts';
import { policyRuleset, policyTableName } from './network-policy-nftables.ts';
import { reportRestored } from './restored.ts';
import { isMissing } from './service-nftables.ts';

interface PolicyProgram {
  apply(network: NodeNetwork, policies: readonly PodNetworkPolicy[]): Promise<void>;
  /** Stops all further writes. */
  end(): void;
}

/** The text of the table for each IP family that the node has. */
const rulesetOf = (network: NodeNetwork, policies: readonly PodNetworkPolicy[]): string =>
  familiesOf(network)
    .map((family) =>
      policyRuleset(
        network,
        policies.filter(({ ip }) => familyOf(ip) === family),
        family,
      ),
    )
    .join('');

export function createPolicyProgram(nft: string, hostPorts: HostPortProgram, log: Log): PolicyProgram {
  /** The rules that are currently loaded in the kernel. */
  let loaded: { policies?: readonly PodNetworkPolicy[]; network?: NodeNetwork; text: string } = { text: '' };
  let isEnded = false;

  /** Checks that the rules still exist, because reloading the machine's own firewall removes them. */
  async function isIntact(network: NodeNetwork): Promise<boolean> {
    const table = policyTableName(network);
    const all = familiesOf(network).map(({ ip }) => run(nft, ['list', 'chain', ip, table, 'forward']));
    const listed = await Promise.all(all).catch((error: unknown) => {
      if (isMissing(error)) return [''];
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
      await run(nft, ['-f', '-'], text);
      if (text === loaded.text) reportRestored(log, 'the rules of NetworkPolicies were removed');
      loaded = { policies, network, text };
    },
    end() {
      isEnded = true;
    },
  };
}
