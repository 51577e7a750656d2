/** The oldest `iptables` and `nft` that Debian's packages provide. `.ci/old-netfilter DIR` unpacks them; KONTIKI_OLD_NETFILTER is that DIR. */
import { realpathSync } from 'node:fs';
import { findProgram } from '#src/drivers/system/commands.ts';

const folder = process.env['KONTIKI_OLD_NETFILTER'];
const iptables = findProgram('iptables-nft');

export const OLD_NETFILTER = "Debian 11's iptables and nft in KONTIKI_OLD_NETFILTER (.ci/old-netfilter)";
export const hasOldNetfilter = folder !== undefined && iptables !== undefined;

/** The path of nft 0.9.8. */
export const oldNft = `${folder}/bin/nft`;

/**
 * A command prefix that runs the command with iptables 1.8.7 in place of the machine's, if available. It needs its own
 * mount namespace.
 */
export const withOldIptables: string[] =
  folder !== undefined && iptables !== undefined
    ? [
        'sh',
        '-c',
        'mount --bind "$0" "$1" && shift && exec "$@"',
        `${folder}/bin/xtables-nft-multi`,
        realpathSync(iptables),
      ]
    : [];
