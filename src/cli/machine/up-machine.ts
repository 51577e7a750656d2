/** `kontiki up --host` and `kontiki up` where a node of several machines is: the first start, a later one, and one at another address. */
import { readSettings } from '#src/host/user-files.ts';
import { nameFlag } from '../commands/join.ts';
import { peersOf } from '../commands/node-settings.ts';
import type { Layout } from '../local/layout.ts';
import { rangeSettingsHere } from '../local/range-flags.ts';
import { choiceFlag, type Flags, hostFlag, portFlags, RUNTIMES, textFlag, UsageError } from '../usage.ts';
import { isMachine, layoutOfMachine, settingsFor, startMachine } from './machine.ts';
import { startMoved } from './moved.ts';
import type { Settings } from './preflight.ts';

/** This machine as the first of several, or what it was before. */
export async function upMachine({ directory }: Layout, flags: Flags): Promise<number> {
  const local = ['nodes', 'config', 'fresh', 'keep'].find((name) => flags.values[name] !== undefined);
  if (local !== undefined)
    throw new UsageError(`--${local} is for a local cluster; leave it out for a node that others join`);
  const peers = peersOf(textFlag(flags, 'peers', ''));
  const ranges = await rangeSettingsHere(flags, { nodes: 1, data: directory });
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
  return await startMachine(directory, { ...settings, ...ranges });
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
