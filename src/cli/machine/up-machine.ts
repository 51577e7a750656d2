/** `kontiki up --host` and `kontiki up` where a node of several machines is: the first start, a later one, and one at another address. */
import type { Document } from 'yaml';
import { readSettings, readSettingsDocument } from '#src/host/user-files.ts';
import { nameFlag } from '../commands/join.ts';
import { peersOf } from '../commands/node-settings.ts';
import type { Layout } from '../local/layout.ts';
import { choiceFlag, hostFlag, portFlags, RUNTIMES, textFlag, UsageError, shellWord, type Flags } from '../usage.ts';
import { isMachine, layoutOfMachine, settingsFor, startMachine } from './machine.ts';
import type { Settings } from './preflight.ts';
import { holderPidOf } from '#src/drivers/disk/lock.ts';
import { writeOutput } from '#src/host/output-file.ts';
import { Fault } from '#src/base/fault.ts';

/** This machine as the first of several, or what it was before. */
export async function upMachine({ directory }: Layout, flags: Flags): Promise<number> {
  const local = ['nodes', 'config', 'fresh', 'keep'].find((name) => flags.values[name] !== undefined);
  if (local !== undefined)
    throw new UsageError(`--${local} is for a cluster on this machine alone; leave it out for a node that others join`);
  const peers = peersOf(textFlag(flags, 'peers', ''));
  if (isMachine(directory)) {
    if (flags.values['host'] === undefined) return await startMachine(directory);
    requireSame(layoutOfMachine(directory).settings(''), flags);
    return await startMoved(directory, { host: hostFlag(flags), peers });
  }
  if (Object.keys(peers).length > 0)
    throw new UsageError(`--peers is for a node that has moved, and ${directory} has none; leave it out`);
  const settings = settingsFor({
    name: nameFlag(flags),
    host: hostFlag(flags),
    ...portFlags(flags),
    runtime: choiceFlag(flags, 'runtime', 'auto', RUNTIMES),
    clientAddress: textFlag(flags, 'address-for-clients', ''),
  });
  return await startMachine(directory, settings);
}

/** What a node has had since its first start. Faults: UsageError for a flag that names something else. */
function requireSame(file: string, { values }: Flags): void {
  const { name, api, runtime, network } = readSettings(file) as Settings;
  const kept = { name, port: String(api.port), runtime, 'address-for-clients': network?.clientAddress };
  for (const [flag, value] of Object.entries(kept))
    if (values[flag] !== undefined && values[flag] !== value)
      throw new UsageError(
        `--${flag} is ${String(values[flag])}, and the node there has ${value ?? 'none'}; change ${file} for that`,
      );
}

/** A machine of a cluster that has another address: the settings of its node follow. */

/** `peers`: the links of the other nodes, where all have moved. Faults: CLI_NODE_RUNS, those of `startMachine`. */
async function startMoved(
  directory: string,
  { host, peers }: { host: string; peers: Record<string, string> },
): Promise<number> {
  const file = layoutOfMachine(directory).settings('');
  const settings = readSettingsDocument(file).document;
  if (settings.getIn(['api', 'host']) !== host) {
    await requireStopped(directory);
    moveTo(settings, host);
  }
  const hasPeers = Object.keys(peers).length > 0;
  if (hasPeers) settings.set('peers', peers);
  const write = async (): Promise<void> => await writeOutput(file, settings.toString(), { isSecret: true });
  await write();
  const code = await startMachine(directory);
  // The cluster knows the addresses by now, and will know those that come after them.
  if (hasPeers && settings.delete('peers')) await write();
  return code;
}

/** The ports stay. */
export function moveTo(settings: Document, host: string): void {
  settings.setIn(['api', 'host'], host);
  settings.setIn(['peer', 'host'], host);
  settings.setIn(['peer', 'advertise'], `${host}:${Number(settings.getIn(['peer', 'port']))}`);
}

async function requireStopped(directory: string): Promise<void> {
  const pid = await holderPidOf(directory);
  if (pid === undefined) return;
  const remedy = `'kontiki down --keep --data ${shellWord(directory)}' stops it, and its containers go on`;
  throw new Fault('CLI_NODE_RUNS', `the node runs (pid ${pid}), and moves only when it starts; ${remedy}`, 'never');
}
