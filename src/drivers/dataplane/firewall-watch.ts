/** Polls the host's other firewalls; each poll lists all their rules. */
import { networkInterfaces } from 'node:os';
import type { NetworkCheckResult, NodeNetwork, ServedPort } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { runReportingProblem } from '#src/base/problems.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { findFirewalldChain, type FirewallVerdict, judgeFirewalls, parseNftChains } from './firewall.ts';
import { allowPodForwardingInFirewall } from './forwarding-rules.ts';

const FIREWALL_UNREAD: ProblemKind = {
  part: 'firewall',
  effect: 'The firewall of this machine may drop the traffic of Pods.',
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
  /** Returns what other firewalls of this host block, from a recent poll. */
  limits(network: NodeNetwork | undefined): Promise<FirewallVerdict>;
  /** Polls now. Later polls look at these ports too. */
  check(network: NodeNetwork, served: readonly ServedPort[]): Promise<NetworkCheckResult | undefined>;
  /** Whether the last poll has found firewalld. */
  hasFirewalld(): boolean;
}

export function createFirewallWatch(nft: string, log: Log): FirewallWatch {
  let passedMs = -Infinity;
  let listedMs = -Infinity;
  let verdict: FirewallVerdict = { blocks: [], closedPorts: [], notes: [] };
  let served: readonly ServedPort[] = [];
  let hasFirewalld = false;

  async function poll(network: NodeNetwork): Promise<FirewallVerdict> {
    listedMs = performance.now();
    const chains = await runSystemCommand(nft, ['list', 'chains']);
    hasFirewalld = findFirewalldChain(parseNftChains(chains)) !== undefined;
    verdict = await judgeFirewalls(
      network,
      async (...what) => (what[0] === 'chains' ? chains : await runSystemCommand(nft, ['list', ...what])),
      {
        served,
        device: deviceWithAddress(network.hostIp),
        iptablesRules: () => runSystemCommand(findProgram('iptables') ?? 'iptables', ['-S']),
      },
    );
    return verdict;
  }

  function noteUnread(error: unknown): string {
    const why = `the firewall of this host cannot be read: ${errorMessageOf(error)}`;
    verdict = { ...verdict, blocks: [why] };
    return why;
  }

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
      if (network && performance.now() - listedMs > LIMITS_MS) await poll(network).catch(noteUnread);
      return verdict;
    },
    async check(network, ports) {
      served = ports;
      try {
        const { blocks, notes } = await poll(network);
        if (blocks.length > 0) return { result: 'failed', detail: blocks.join('; ') };
        return notes.length > 0 ? { result: 'passed', detail: notes.join('; ') } : undefined;
      } catch (error) {
        return { result: 'not measured', detail: noteUnread(error) };
      }
    },
  };
}

const deviceWithAddress = (ip: string | undefined): string | undefined =>
  Object.entries(networkInterfaces()).find(([, all]) => all?.some(({ address }) => address === ip))?.[0];
