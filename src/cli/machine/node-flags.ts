/** The flags that describe a new node, for `up --host`, `join` and `restore --cluster`. */
import { resolve } from 'node:path';
import type { NodeConfig } from '#src/node/settings/config.ts';
import { CONTAINER_RUNTIME_CHOICES } from '#src/node/settings/setting-table.ts';
import { settingFlags } from '../commands/node/setting-flags.ts';
import { defaultNodeName } from '../commands/node/own-address.ts';
import {
  readChoiceFlag,
  type FlagTable,
  NODE_DATA_FLAG,
  type ParsedFlags,
  readPortFlags,
  readTextFlag,
  UsageError,
} from '../usage.ts';
import { findNodeDataDirectory, LOCAL_CLUSTER_DIRECTORY } from '#src/local/default-data.ts';
import { noSystemdUnitReason, type SupervisorPreferences } from './install.ts';
import type { NodeSettingsFile } from './preflight.ts';
import { INSTALLED_DATA_DIRECTORY } from '#src/local/unit.ts';

export const NEW_NODE_FLAGS = {
  data: {
    ...NODE_DATA_FLAG,
    meaning: `the node's data directory; ${INSTALLED_DATA_DIRECTORY} for a node that systemd runs`,
  },
  ...settingFlags('port', 'peer-port', 'runtime'),
  background: { type: 'boolean', meaning: 'run the node as a background process, and install no systemd unit' },
} as const satisfies FlagTable;

export const supervisorPreferencesOf = (flags: ParsedFlags, host: string): SupervisorPreferences => ({
  host,
  isBackground: flags.values['background'] === true,
});

/**
 * Returns the data directory to use: `--data`, else that of this machine's existing node, else the default for a new
 * node.
 */
export function chooseNodeDataDirectory({ values }: ParsedFlags, wish: SupervisorPreferences): string {
  const given = values['data'];
  if (typeof given === 'string') return resolve(given);
  return resolve(
    findNodeDataDirectory() ??
      (noSystemdUnitReason(wish) === undefined ? INSTALLED_DATA_DIRECTORY : LOCAL_CLUSTER_DIRECTORY),
  );
}

/**
 * Reads the port and runtime flags. Omitted flags default to `earlier`, the settings that this machine's node had
 * before it lost its data.
 */
export function readPortAndRuntimeFlags(
  flags: ParsedFlags,
  earlier: Partial<NodeSettingsFile> = {},
): { port: number; peerPort: number; runtime: NodeConfig['runtime'] } {
  const kept = { port: earlier.api?.port, 'peer-port': earlier.peer?.port, runtime: earlier.runtime };
  if (flags.values['port'] !== undefined) kept['peer-port'] = undefined;
  const values = { ...flags.values };
  for (const [name, value] of Object.entries(kept)) if (value !== undefined) values[name] ??= String(value);
  return {
    ...readPortFlags({ ...flags, values }),
    runtime: readChoiceFlag({ ...flags, values }, 'runtime', 'auto', CONTAINER_RUNTIME_CHOICES),
  };
}

/** Returns the node's name from --name, the earlier settings, or the host name. @throws UsageError. */
export function readNodeNameFlag(flags: ParsedFlags, earlier: Partial<NodeSettingsFile>): string {
  const name = readTextFlag(flags, 'name', earlier.name ?? defaultNodeName());
  if (name === '') throw new UsageError("this machine's host name is not a valid node name; give one with --name");
  return name;
}
