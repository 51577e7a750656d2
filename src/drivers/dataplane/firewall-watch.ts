/** Polls the host's other firewalls; each poll lists all their rules. */
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { errorMessageOf } from '#src/base/fault.ts';
import { reportOrClearProblem, runReportingProblem } from '#src/base/problems.ts';
import { runSystemCommand } from '../system/commands.ts';
import { describeFirewallBlocks, findFirewalldChain, parseNftChains } from './firewall.ts';
import { allowPodForwardingInFirewall } from './forwarding-rules.ts';

const FIREWALL_UNREAD: ProblemKind = {
  part: 'firewall',
  effect: 'The firewall of this machine may drop the traffic of Pods.',
};

const FIREWALL_DROPS: ProblemKind = {
  part: 'firewall',
  effect: 'Some traffic of Pods is dropped.',
  afterMs: 0,
};

const LIMITS_MS = 30_000;
/**
 * The minimum interval between two updates of the firewall's accept rules for Pod traffic. It is shorter than the
 * interval at which unchanged Service rules are reapplied, so that both always happen together.
 */
const PASS_MS = 25_000;

interface FirewallWatch {
  /** Opens the firewall for Pod traffic, unless that was done a moment ago. Never rejects. */
  pass(network: NodeNetwork): Promise<void>;
  /** Requests an early poll. Called when traffic has failed, because the cached firewall state may be out of date. */
  pollSoon(): void;
  /** Describes the traffic that other firewalls of this host block, one sentence each. */
  limits(network: NodeNetwork | undefined): Promise<string[]>;
  /** Whether firewalld was found by the last call of `limits`. */
  hasFirewalld(): boolean;
}

export function createFirewallWatch(nft: string, log: Log): FirewallWatch {
  let passedMs = -Infinity;
  let listedMs = -Infinity;
  let limits: string[] = [];
  let hasFirewalld = false;
  return {
    hasFirewalld: () => hasFirewalld,
    async pass(network) {
      if (performance.now() - passedMs < PASS_MS) return;
      passedMs = performance.now();
      await runReportingProblem(log, FIREWALL_UNREAD, async () => {
        if (await allowPodForwardingInFirewall(nft, network))
          log.info('added rules to the host firewall to allow Pod traffic');
      });
    },
    pollSoon() {
      passedMs = -Infinity;
      listedMs = -Infinity;
    },
    async limits(network) {
      if (network && performance.now() - listedMs > LIMITS_MS) {
        listedMs = performance.now();
        try {
          const chains = await runSystemCommand(nft, ['list', 'chains']);
          hasFirewalld = findFirewalldChain(parseNftChains(chains)) !== undefined;
          limits = await describeFirewallBlocks(network, async (...what) =>
            what[0] === 'chains' ? chains : await runSystemCommand(nft, ['list', ...what]),
          );
          reportOrClearProblem(log.problems, FIREWALL_DROPS, limits.join('; ') || undefined);
        } catch (error) {
          limits = [`the firewall of this host cannot be read: ${errorMessageOf(error)}`];
        }
      }
      return limits;
    },
  };
}
