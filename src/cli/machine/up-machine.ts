/**
 * `kontiki up --host`, and `kontiki up` on a node of a multi-machine cluster: the first start, a restart, and a start
 * at a new address.
 */
import { peersOf } from '../commands/node-settings.ts';
import { rangeSettingsHere } from '../local/range-flags.ts';
import { type Flags, hostFlag, textFlag, UsageError } from '../usage.ts';
import { LOCAL_DATA } from './default-data.ts';
import { startNewNode } from './first-start.ts';
import { hasIdentity, hasSupervisor, settingsFor } from './machine.ts';
import { startAt } from './moved.ts';
import { directoryFor, nameFlag, portsAndRuntime, wishOf } from './node-flags.ts';
import { settingsIn } from './settings-file.ts';
import { requireData, startNode } from './start.ts';
import { findSupervisor, settingsFileOf } from './supervisor.ts';

const LOCAL_FLAGS = ['nodes', 'config', 'keep'];

/**
 * Chooses the data directory for `kontiki up`. Without `--data` it is this machine's node, unless the user asks for a
 * local cluster or cannot start that node.
 */
export function directoryOfUp(flags: Flags): string {
  const { values } = flags;
  if (values['host'] !== undefined) return directoryFor(flags, wishOf(flags, hostFlag(flags)));
  const found = textFlag(flags, 'data', LOCAL_DATA);
  if (values['data'] !== undefined) return found;
  const isLocal = [...LOCAL_FLAGS, 'fresh', 'nodes-in', 'port', 'json'].some((name) => values[name] !== undefined);
  if (isLocal || found === LOCAL_DATA) return LOCAL_DATA;
  if (process.getuid?.() === 0) return hasSupervisor(found) ? found : LOCAL_DATA;
  console.error(`  ! only root can start this machine's node in ${found}; starting a separate local cluster`);
  return LOCAL_DATA;
}

/** Starts this machine as the first node of a multi-machine cluster, or restarts its existing node. */
export async function upMachine(directory: string, flags: Flags): Promise<number> {
  const hasHost = flags.values['host'] !== undefined;
  // Here --fresh deletes nothing: it only allows a new cluster where a node has lost its data.
  const isFresh = flags.values['fresh'] === true;
  const local =
    LOCAL_FLAGS.find((name) => flags.values[name] !== undefined) ??
    (isFresh && (!hasHost || hasIdentity(directory)) ? 'fresh' : undefined);
  if (local !== undefined)
    throw new UsageError(`--${local} is for a local cluster; leave it out for a node that others join`);
  const peers = peersOf(textFlag(flags, 'peers', ''));
  const ranges = await rangeSettingsHere(flags, { nodes: 1, data: directory });
  const wish = wishOf(flags, hostFlag(flags));
  const supervisor = await findSupervisor(directory);
  if (supervisor !== undefined && !isFresh) {
    requireData(supervisor);
    if (hasHost) {
      requireSame(settingsFileOf(supervisor), flags);
      await startAt(supervisor, wish, peers);
    } else await startNode(supervisor);
    return 0;
  }
  if (Object.keys(peers).length > 0)
    throw new UsageError(`--peers is for a node that has moved, and ${directory} has none; leave it out`);
  const earlier = settingsIn(supervisor?.settings);
  const settings = settingsFor({
    name: nameFlag(flags, earlier),
    host: wish.host,
    ...portsAndRuntime(flags, earlier),
    clientAddress: textFlag(flags, 'address-for-clients', ''),
  });
  return await startNewNode(directory, { ...settings, ...ranges }, wish);
}

/** Checks that the flags match the settings that are fixed at a node's first start. Faults: UsageError. */
function requireSame(file: string, { values }: Flags): void {
  const { name, api, runtime = 'auto', network } = settingsIn(file);
  const kept = { name, port: String(api?.port), runtime, 'address-for-clients': network?.clientAddress };
  for (const [flag, value] of Object.entries(kept))
    if (values[flag] !== undefined && values[flag] !== value)
      throw new UsageError(
        `--${flag} is ${String(values[flag])}, and the node there has ${value ?? 'none'}; change ${file} for that`,
      );
}
