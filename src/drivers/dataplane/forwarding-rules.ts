/**
 * The rules that let Pod traffic through the iptables tables, which Docker and ufw use. An accept in Kontiki's own
 * table cannot override a drop there.
 *
 * Administrators save these tables with `iptables-save` and restore them at boot. So each rule must be one that this
 * machine's iptables reads correctly: iptables rejects a chain with a rule that it cannot express or, worse, skips the
 * part that it does not understand.
 */
import { readFileSync } from 'node:fs';
import { errorMessageOf } from '#src/base/errors.ts';
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { clusterNetDevicePrefix } from './devices.ts';
import { nftFamiliesOfNetwork, type NftFamily } from './family.ts';
import { type NftChain, parseNftChains } from './firewall.ts';
import { FORWARDED_TRAFFIC_MARK } from './service-nftables.ts';

/** The chains that get accept rules. DOCKER-USER is the chain that Docker provides for user rules. */
const FORWARD_CHAINS = ['DOCKER-USER', 'FORWARD'];
const LEGACY_TABLES = '/proc/net/ip_tables_names';

interface ForwardChain {
  family: NftFamily['ip'];
  name: string;
}

const forwardChains = (chains: readonly NftChain[], family: NftFamily['ip']): ForwardChain[] =>
  FORWARD_CHAINS.flatMap((name) =>
    chains.some((chain) => chain.table === `${family} filter` && chain.name === name) ? { family, name } : [],
  );

/** Lists a chain, including the handles of its rules. */
const listChain = (nft: string, { family, name }: ForwardChain): Promise<string> =>
  runSystemCommand(nft, ['-a', 'list', 'chain', family, 'filter', name]);

async function deleteRules(nft: string, { family, name }: ForwardChain, lines: readonly string[]): Promise<void> {
  for (const line of lines) {
    const handle = /# handle (\d+)/.exec(line)?.[1];
    if (handle !== undefined) await runSystemCommand(nft, ['delete', 'rule', family, 'filter', name, 'handle', handle]);
  }
}

const legacyProgram = (): string | undefined => {
  try {
    // /proc is checked first, because running iptables-legacy would itself create the legacy tables.
    return readFileSync(LEGACY_TABLES, 'utf8').split('\n').includes('filter')
      ? findProgram('iptables-legacy')
      : undefined;
  } catch {
    return undefined; // This kernel has no legacy tables.
  }
};

/**
 * The rule that accepts packets marked by Kontiki's own rules: traffic between a client and an endpoint that are both
 * on other machines. It is written as iptables lists it.
 */
const markRule = (prefix: string): string => `! -i ${prefix}+ -m mark --mark ${FORWARDED_TRAFFIC_MARK} -j ACCEPT`;

/** Lets packets of our Pods pass the firewall. Returns true if rules were changed. */
export async function allowPodForwardingInFirewall(nft: string, network: NodeNetwork): Promise<boolean> {
  const prefix = clusterNetDevicePrefix(network.clusterId);
  const chains = parseNftChains(await runSystemCommand(nft, ['list', 'chains']));
  const changes: boolean[] = [];
  for (const { ip: family } of nftFamiliesOfNetwork(network)) {
    const [chain] = forwardChains(chains, family);
    if (chain !== undefined) changes.push(await openChain(nft, chain, prefix));
  }
  changes.push(await openLegacy(prefix));
  return changes.includes(true);
}

async function openChain(nft: string, chain: ForwardChain, prefix: string): Promise<boolean> {
  const listed = await listChain(nft, chain);
  const links = `"${prefix}*"`;
  const lines = listed.split('\n').map((line) => line.trim());
  const ofOthers = lines.filter((line) => line.startsWith(`iifname != ${links} `));
  // Delete copies of the mark rule that lack the mark match, because they accept all forwarded traffic. They appear
  // when the rule of an earlier release is saved with iptables-save 1.8.7 and restored.
  const unmarked = ofOthers.filter((line) => !line.includes('mark'));
  await deleteRules(nft, chain, unmarked);
  if (chain.name === 'FORWARD' && ofOthers.length === 0 && !/\b(drop|reject|jump|goto)\b/.test(listed)) return false;
  const insert = (rules: readonly string[]): Promise<string> =>
    runSystemCommand(
      nft,
      ['-f', '-'],
      rules.map((rule) => `insert rule ${chain.family} filter ${chain.name} ${rule}\n`).join(''),
    );
  const missing = [`iifname ${links} `, `oifname ${links} `].filter(
    (match) => !lines.some((line) => line.startsWith(match)),
  );
  if (missing.length > 0) await insert(missing.map((match) => `${match}accept`));
  const marked = ofOthers.filter((line) => line.includes('mark'));
  // Rules written by iptables always have a counter; rules that we write with nft never do.
  const native = marked.filter((line) => !line.includes(' counter '));
  const isChanged = unmarked.length + missing.length > 0;
  if (marked.length > native.length || (await insertWithIptables(chain, markRule(prefix)))) {
    await deleteRules(nft, chain, native);
    return isChanged || marked.length === 0 || native.length > 0;
  }
  if (native.length === 0) await insert([`iifname != ${links} meta mark ${FORWARDED_TRAFFIC_MARK} accept`]);
  return isChanged || native.length === 0;
}

/**
 * Inserts a rule with iptables. Returns false if no iptables program on this machine can read the chain, in which case
 * no iptables program can save the chain incorrectly either.
 */
async function insertWithIptables({ family, name }: ForwardChain, rule: string): Promise<boolean> {
  const iptables = findProgram(`${family}tables-nft`);
  if (iptables === undefined) return false;
  try {
    await runSystemCommand(iptables, ['-w', '-I', name, ...rule.split(' ')]);
    return true;
  } catch (error) {
    if (errorMessageOf(error).includes('incompatible')) return false;
    throw error;
  }
}

async function openLegacy(prefix: string): Promise<boolean> {
  const legacy = legacyProgram();
  if (legacy === undefined) return false;
  const rules = await runSystemCommand(legacy, ['-S', 'FORWARD']);
  const wanted = [`-i ${prefix}+ -j ACCEPT`, `-o ${prefix}+ -j ACCEPT`, markRule(prefix)];
  const missing = wanted.filter((rule) => !rules.includes(`FORWARD ${rule}`));
  if (missing.length === 0 || rules.trim() === '-P FORWARD ACCEPT') return false;
  for (const rule of missing) await runSystemCommand(legacy, ['-w', '-I', 'FORWARD', ...rule.split(' ')]);
  return true;
}

/** Removes what `allowPodForwardingInFirewall` added. */
export async function removePodForwardingRules(nft: string, clusterId: string): Promise<void> {
  const prefix = clusterNetDevicePrefix(clusterId);
  const chains = parseNftChains(await runSystemCommand(nft, ['list', 'chains']));
  for (const chain of [...forwardChains(chains, 'ip'), ...forwardChains(chains, 'ip6')]) {
    const listed = await listChain(nft, chain).catch(() => ''); // The chain no longer exists.
    await deleteRules(
      nft,
      chain,
      listed.split('\n').filter((line) => line.includes(`"${prefix}*"`)),
    );
  }
  const legacy = legacyProgram();
  if (legacy === undefined) return;
  const rules = await runSystemCommand(legacy, ['-S', 'FORWARD']);
  for (const [, rule = ''] of rules.matchAll(/^-A (FORWARD .*)$/gm))
    if (rule.includes(` ${prefix}+ `)) await runSystemCommand(legacy, ['-w', '-D', ...rule.trim().split(' ')]);
}
