/** Reads the flags and settings that `kontiki server` and `kontiki agent` need to start a node. */
import { join } from 'node:path';
import { USED_JOIN_TOKEN_PLACEHOLDER } from '#src/cluster/join.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { withLocalSetting } from '#src/host/local-node.ts';
import { resolveNodeHostIp } from '#src/host/machine.ts';
import { requireListenableAddresses } from '#src/host/own-addresses.ts';
import { isInstalledNode } from '#src/host/supervisor.ts';
import type { NodeProcessOptions } from '#src/host/world.ts';
import { parseNodeConfig } from '#src/node/settings/config.ts';
import { requireBootstrapAllowed } from '#src/node/membership/founding.ts';
import { removeUsedJoinToken } from '../../machine/used-token.ts';
import { readFlags, readTextFlag, UsageError, type ParsedFlags } from '../../usage.ts';
import { NODE_CONFIG_FILE_FLAGS, NODE_INLINE_FLAGS, readNodeSettings } from './node-settings.ts';

/**
 * Builds a node's start options from the command line.
 * @throws UsageError, CONFIG_INVALID, and the faults for addresses that this machine does not have.
 */
export async function readNodeStartOptions(args: string[], role?: 'agent'): Promise<NodeProcessOptions> {
  const flags = readFlags(args, { ...NODE_INLINE_FLAGS, ...NODE_CONFIG_FILE_FLAGS });
  hideToken(flags);
  const data = readTextFlag(flags, 'data', '');
  if (data === '') throw new UsageError("--data DIR is required: this node's data directory");
  const config = withLocalSetting(data, parseNodeConfig(readNodeSettings(flags, data)));
  // Reject an invalid start before anything is written to the directory, which may be a mount point. The node repeats
  // this check while holding its lock.
  const cannotJoin =
    config.join === undefined
      ? config.role !== 'agent'
      : config.join.token === USED_JOIN_TOKEN_PLACEHOLDER && isInstalledNode();
  if (cannotJoin && !pathExistsOrThrow(join(data, 'identity.json')))
    await requireBootstrapAllowed(
      { exists: (name) => Promise.resolve(pathExistsOrThrow(join(data, name))) },
      isInstalledNode(),
    );
  const ip = await resolveNodeHostIp(config);
  if (config.join !== undefined && !pathExistsOrThrow(join(data, 'identity.json')))
    await requireListenableAddresses([
      { ...config.api, use: 'its API', flag: '--port' },
      { ...config.peer, use: 'its links to other nodes', flag: '--peer-port' },
    ]);
  const places = {
    data,
    isAgent: (role ?? config.role) === 'agent',
    settingsFile: readTextFlag(flags, 'config', ''),
    tokenFile: readTextFlag(flags, 'join-token-file', ''),
  };
  return {
    data,
    config,
    ip,
    logFile: readTextFlag(flags, 'log-file', ''),
    ...(config.join !== undefined && { joined: (log) => removeUsedJoinToken(places, log) }),
  };
}

/**
 * Removes the join token from the process title, which `ps` shows to every user of the host. The token is then visible
 * only briefly at startup.
 */
function hideToken({ values }: ParsedFlags): void {
  const token = values['join-token'];
  if (typeof token !== 'string') return;
  process.title = [process.execPath, ...process.argv.slice(1)].join(' ').replaceAll(token, 'hidden');
}
