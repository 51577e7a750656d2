/**
 * This machine as one node of a cluster of several machines: `kontiki up --host` starts one, and `kontiki join` joins one. systemd
 * runs the node where it can, with its settings in /etc/kontiki. Otherwise it is a background process, and its data directory also
 * holds its settings and its log. Either way a later start needs no flags.
 * Read next: supervisor.ts, first-start.ts, start.ts, default-data.ts (how commands find the node).
 */
import { join } from 'node:path';
import { isThere } from '#src/host/cluster-files.ts';
import { AGENT_STATUS } from '#src/host/last-addresses.ts';
import type { NodeConfig } from '#src/node/config.ts';
import { layoutOf, type Layout } from '../local/layout.ts';
import { dataWords, shellWord } from '../usage.ts';
import { unitsOfDirectory } from './installed-units.ts';
import type { Settings } from './preflight.ts';

export const STOP_GRACE_MS = 20_000;
export const IDENTITY = 'identity.json';

/** The files of a background node whose data directory is the given one. */
export function layoutOfMachine(directory: string): Layout {
  const layout = layoutOf(directory);
  const within = (name: string) => () => join(layout.directory, name);
  const [settings, log, pid] = ['settings.yaml', 'node.log', 'node.pid'].map(within) as [
    () => string,
    () => string,
    () => string,
  ];
  return { ...layout, settings, log, pid, data: () => layout.directory };
}

/** Whether a background node was started there before. */
export const isMachine = (directory: string): boolean => isThere(layoutOfMachine(directory).settings(''));

/** Whether the directory is that of a background node or of a unit, running or not. */
export const hasSupervisor = (directory: string): boolean =>
  unitsOfDirectory(directory).length > 0 || isMachine(directory);

/** Names the command that starts the stopped node of this directory. */
export function startAdvice(directory: string): string {
  if (hasSupervisor(directory)) return `'kontiki up${dataWords(directory)}' starts it`;
  const command = isThere(join(directory, AGENT_STATUS)) ? 'agent' : 'server';
  return `'kontiki ${command} --data ${shellWord(directory)}' starts it, with the other flags of its last start`;
}

/** Whether the node of the directory belongs to a cluster. */
export const hasIdentity = (directory: string): boolean => isThere(join(directory, IDENTITY));

export function settingsFor(options: {
  name: string;
  host: string;
  port: number;
  peerPort: number;
  runtime: NodeConfig['runtime'];
  join?: { server: string; token: string };
  isAgent?: boolean;
  /** '' : the servers' own. */
  clientAddress?: string;
}): Settings {
  const { name, host, port, peerPort, runtime, join: joining, isAgent = false, clientAddress = '' } = options;
  return {
    name,
    ...(isAgent ? { role: 'agent' } : {}),
    api: { host, port },
    peer: { host, port: peerPort, advertise: `${host}:${peerPort}` },
    runtime,
    ...(clientAddress === '' ? {} : { network: { clientAddress } }),
    ...(joining === undefined ? {} : { join: joining }),
  };
}
