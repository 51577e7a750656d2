/**
 * Tests the data plane's rules against real old versions of nft and iptables, each time in a separate network
 * namespace.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { NodeNetwork, PodNetworkPolicy } from '#src/base/ports/dataplane.ts';
import { clusterNetDevicePrefix } from '#src/drivers/dataplane/devices.ts';
import { networkPolicyNftRuleset } from '#src/drivers/dataplane/network-policy-nftables.ts';
import { findProgram, runSystemCommand } from '#src/drivers/system/commands.ts';
import { canMakeNetns, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { hasOldNetfilter, OLD_NETFILTER, oldNft, withOldIptables } from '#test/support/old-netfilter.ts';

const [NFT, UNSHARE] = ['nft', 'unshare'].map((name) => findProgram(name) ?? name) as [string, string];
const hasNft = canMakeNetns() && findProgram('nft') !== undefined;
const withNft = needs('root, network namespaces and nft', hasNft);
const withIptables = needs(
  'root, network namespaces, nft and iptables',
  hasNft && findProgram('iptables-nft') !== undefined,
);
const withOld = needs(`root, network namespaces and ${OLD_NETFILTER}`, hasNft && hasOldNetfilter);

const network: NodeNetwork = {
  clusterId: 'abcdef01-2345',
  podCidr: '10.1.0.0/24',
  nodeIp: '10.1.0.1',
  clusterPodCidr: '10.1.0.0/16',
  serviceCidr: '10.2.0.0/16',
};
const prefix = clusterNetDevicePrefix(network.clusterId);

withOld('nft 0.9.8 loads the NetworkPolicy rules, and no name in them is a keyword of nft 1.0.2', async (t) => {
  const peers = { ips: ['10.1.0.3'], blocks: [{ cidr: '192.0.2.0/24', except: ['192.0.2.7/32'] }] };
  const rules = [{ policy: 'default/web', peers, ports: [{ protocol: 'TCP' as const, from: 80, to: 90 }] }];
  const policies: PodNetworkPolicy[] = [{ ip: '10.1.0.2', ingress: rules, egress: [] }];
  const script = `${oldNft} -f - && ${oldNft} list ruleset`;
  t.regex(
    await runSystemCommand(UNSHARE, ['--net', 'sh', '-c', script], networkPolicyNftRuleset(network, policies)),
    /10\.1\.0\.2 : jump/,
  );
  // Neither `to` nor `from` may be used as a name. nft 0.9.8 rejects only `to`, so the ruleset's text is checked too.
  t.notRegex(networkPolicyNftRuleset(network, policies), /\b(map|set|chain) (to|from) /);
});

/** Runs the shell commands, lets the node open the firewall twice, and returns the rules as `iptables-save` writes them. */
async function savedAfter(before: string, { isOld }: { isOld: boolean }): Promise<string[]> {
  const program = `
    import { execSync } from 'node:child_process';
    import { removePodForwardingRules, allowPodForwardingInFirewall } from '#src/drivers/dataplane/forwarding-rules.ts';
    const [nft, network] = [${JSON.stringify(NFT)}, ${JSON.stringify(network)}];
    const sh = (command) => execSync(command, { encoding: 'utf8', env: { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' } });
    sh('iptables-nft -N DOCKER-USER && ' + ${JSON.stringify(before)});
    await allowPodForwardingInFirewall(nft, network);
    const saved = sh('iptables-nft-save');
    // Save and restore the rules, as a reboot would.
    sh('iptables-nft-save | iptables-nft-restore');
    if (await allowPodForwardingInFirewall(nft, network)) throw new Error('the rules were changed again');
    await removePodForwardingRules(nft, network.clusterId);
    console.log(saved, sh('iptables-nft-save').includes('-A ') ? '\\n-A rules are left' : '');`;
  const command = [
    '--net',
    '--mount',
    ...(isOld ? withOldIptables : []),
    process.execPath,
    '--input-type=module',
    '-e',
    program,
  ];
  const { stdout } = await promisify(execFile)(UNSHARE, command, { cwd: PROJECT });
  if (isOld && !stdout.includes('v1.8.7')) throw new Error(`this is another iptables: ${stdout}`);
  return (stdout.match(/^-A .*/gm) ?? []).toSorted();
}

const SAVED = [
  `-A DOCKER-USER ! -i ${prefix}+ -m mark --mark 0x6b740000 -j ACCEPT`,
  `-A DOCKER-USER -i ${prefix}+ -j ACCEPT`,
  `-A DOCKER-USER -o ${prefix}+ -j ACCEPT`,
];
const OF_EARLIER_RELEASE = `nft 'insert rule ip filter DOCKER-USER iifname != "${prefix}*" meta mark 0x6b740000 accept'`;

for (const [title, before] of [
  ['in an empty chain', 'true'],
  ["in place of an earlier release's rule", OF_EARLIER_RELEASE],
  [
    'in place of that rule as it was restored, without its mark',
    `${OF_EARLIER_RELEASE} && iptables-nft-save | iptables-nft-restore`,
  ],
] as const)
  withOld(`iptables-save 1.8.7 keeps the mark of the rule in DOCKER-USER, ${title}`, async (t) => {
    t.deepEqual(await savedAfter(before, { isOld: true }), SAVED);
  });

withIptables("this machine's iptables-save keeps the mark of the rule in DOCKER-USER", async (t) => {
  t.deepEqual(await savedAfter(OF_EARLIER_RELEASE, { isOld: false }), SAVED);
});

withNft(
  "the error of a failed nft run has nft's message and the rejected part of the input, without the ^^^ line",
  async (t) => {
    const many = Array.from({ length: 200 }, (_, i) => `10.0.0.${i}`).join(', ');
    const text = `table ip t { set s { type ipv4_addr; }; }\nadd element ip t s { ${many}, 10.0.0.0/8, ${many} }\n`;
    const error = await t.throwsAsync(runSystemCommand(UNSHARE, ['--net', NFT, '-f', '-'], text));
    t.regex(error?.message ?? '', /failed: Error: .*interval.* \(in '….*10\.0\.0\.0\/8.*…'\)$/);
    t.notRegex(error?.message ?? '', /\^/);
  },
);
