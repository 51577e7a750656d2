/**
 * `kontiki up --host`, and `kontiki up` on a node of a multi-machine cluster: the first start, a restart, and a start
 * at a new address.
 */
import { parsePeersFlag } from '../commands/node/node-settings.ts';
import { applyDefaultClassFlag, requireDefaultClassUsable } from '../local/default-class-flag.ts';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { addressRangeSettingsOnHost } from '../local/range-flags.ts';
import { readHostFlag, type ParsedFlags, readTextFlag, UsageError } from '../usage.ts';
import { LOCAL_CLUSTER_DIRECTORY } from '#src/local/default-data.ts';
import { startNewNode } from './first-start.ts';
import { buildFirstNodeSettings, hasNodeIdentity, hasSupervisor } from './machine.ts';
import { startNodeAtAddress } from './moved.ts';
import {
  chooseNodeDataDirectory,
  readNodeNameFlag,
  readPortAndRuntimeFlags,
  supervisorPreferencesOf,
} from './node-flags.ts';
import { readNodeSettingsFile } from './settings-file.ts';
import { requireDataOrJoinToken, startNode } from './start.ts';
import { findSupervisor, settingsFileOf } from './supervisor.ts';
import { changeSiteAddress, readSiteAddressFlag } from './site-address-flag.ts';

const LOCAL_FLAGS = ['nodes', 'config', 'keep'];

/**
 * Chooses the data directory for `kontiki up`. Without `--data` it is this machine's node, unless the user asks for a
 * local cluster or cannot start that node.
 */
export function dataDirectoryForUpCommand(flags: ParsedFlags): string {
  const { values } = flags;
  if (values['host'] !== undefined)
    return chooseNodeDataDirectory(flags, supervisorPreferencesOf(flags, readHostFlag(flags)));
  const found = readTextFlag(flags, 'data', LOCAL_CLUSTER_DIRECTORY);
  if (values['data'] !== undefined) return found;
  const isLocal = [...LOCAL_FLAGS, 'fresh', 'nodes-in', 'port', 'json'].some((name) => values[name] !== undefined);
  if (isLocal || found === LOCAL_CLUSTER_DIRECTORY) return LOCAL_CLUSTER_DIRECTORY;
  if (process.getuid?.() === 0) return hasSupervisor(found) ? found : LOCAL_CLUSTER_DIRECTORY;
  console.error(`  ! only root can start this machine's node in ${found}; starting a separate local cluster`);
  return LOCAL_CLUSTER_DIRECTORY;
}

/** Starts this machine as the first node of a multi-machine cluster, or restarts its existing node. */
export async function bringUpFirstHostNode(directory: string, flags: ParsedFlags): Promise<number> {
  const hasHost = flags.values['host'] !== undefined;
  // Here --fresh deletes nothing: it only allows a new cluster where a node has lost its data.
  const isFresh = flags.values['fresh'] === true;
  const local =
    LOCAL_FLAGS.find((name) => flags.values[name] !== undefined) ??
    (isFresh && (!hasHost || hasNodeIdentity(directory)) ? 'fresh' : undefined);
  if (local !== undefined)
    throw new UsageError(`--${local} is for a local cluster; leave it out for a node that others join`);
  await requireDefaultClassUsable(flags);
  const applyDefaultClass = (): Promise<void> => applyDefaultClassFlag(clusterFileLayoutOf(directory), flags);
  const peers = parsePeersFlag(readTextFlag(flags, 'peers', ''));
  const ranges = await addressRangeSettingsOnHost(flags, { nodes: 1, data: directory });
  const wish = supervisorPreferencesOf(flags, readHostFlag(flags));
  const supervisor = await findSupervisor(directory);
  if (supervisor !== undefined && !isFresh) {
    requireDataOrJoinToken(supervisor);
    if (hasHost) requireSame(settingsFileOf(supervisor), flags);
    await changeSiteAddress(supervisor, flags);
    if (hasHost) await startNodeAtAddress(supervisor, wish, peers);
    else await startNode(supervisor);
    await applyDefaultClass();
    return 0;
  }
  if (Object.keys(peers).length > 0)
    throw new UsageError(`--peers is for a node that has moved, and ${directory} has none; leave it out`);
  const earlier = readNodeSettingsFile(supervisor?.settings);
  const settings = buildFirstNodeSettings({
    name: readNodeNameFlag(flags, earlier),
    host: wish.host,
    ...readPortAndRuntimeFlags(flags, earlier),
    clientAddress: readTextFlag(flags, 'address-for-clients', ''),
    siteAddress: readSiteAddressFlag(flags, wish.host),
  });
  return await startNewNode(directory, { ...settings, ...ranges }, { ...wish, onReady: applyDefaultClass });
}

/** Checks that the flags match the settings that are fixed at a node's first start. @throws UsageError. */
function requireSame(file: string, { values }: ParsedFlags): void {
  const { name, api, runtime = 'auto', network } = readNodeSettingsFile(file);
  const kept = { name, port: String(api?.port), runtime, 'address-for-clients': network?.clientAddress };
  for (const [flag, value] of Object.entries(kept))
    if (values[flag] !== undefined && values[flag] !== value)
      throw new UsageError(
        `--${flag} is ${String(values[flag])}, and the node there has ${value ?? 'none'}; change ${file} for that`,
      );
}
