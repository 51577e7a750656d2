/**
 * This machine as one node of a multi-machine cluster: `kontiki up --host` starts such a cluster, and `kontiki join`
 * joins one. Where possible, systemd runs the node, with its settings in /etc/kontiki. Otherwise the node is a
 * background process, and its data directory also holds its settings and its log. Either way, a later start needs no
 * flags.
 * Read next: supervisor.ts, first-start.ts, start.ts, src/local/default-data.ts (how commands find the node).
 */
import { join } from 'node:path';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { AGENT_STATUS_FILE } from '#src/host/last-addresses.ts';
import type { NodeConfig } from '#src/node/settings/config.ts';
import { clusterFileLayoutOf, type ClusterFileLayout } from '#src/local/layout.ts';
import { dataFlagSuffix, quoteShellWord } from '../usage.ts';
import { systemdUnitsOfDirectory } from '#src/local/installed-units.ts';
import type { NodeSettingsFile } from './preflight.ts';

export const SUPERVISOR_STOP_GRACE_MS = 20_000;
export const NODE_IDENTITY_FILE = 'identity.json';

/** Returns the file layout of a node that runs as a background process in this data directory. */
export function backgroundNodeLayout(directory: string): ClusterFileLayout {
  const layout = clusterFileLayoutOf(directory);
  const within = (name: string) => () => join(layout.directory, name);
  const [settings, log, pid] = ['settings.yaml', 'node.log', 'node.pid'].map(within) as [
    () => string,
    () => string,
    () => string,
  ];
  return { ...layout, settings, log, pid, data: () => layout.directory };
}

/** Whether a node has been started as a background process in this directory. */
export const hasBackgroundNode = (directory: string): boolean =>
  pathExistsOrThrow(backgroundNodeLayout(directory).settings(''));

/** Whether the directory belongs to a background node or to a systemd unit, running or not. */
export const hasSupervisor = (directory: string): boolean =>
  systemdUnitsOfDirectory(directory).length > 0 || hasBackgroundNode(directory);

/** Names the command that starts the stopped node of this directory. */
export function nodeStartAdvice(directory: string): string {
  if (hasSupervisor(directory)) return `'kontiki up${dataFlagSuffix(directory)}' starts it`;
  const command = pathExistsOrThrow(join(directory, AGENT_STATUS_FILE)) ? 'agent' : 'server';
  return `'kontiki ${command} --data ${quoteShellWord(directory)}' starts it, with the other flags of its last start`;
}

/** Whether the node of the directory belongs to a cluster. */
export const hasNodeIdentity = (directory: string): boolean => pathExistsOrThrow(join(directory, NODE_IDENTITY_FILE));

export function buildFirstNodeSettings(options: {
  name: string;
  host: string;
  port: number;
  peerPort: number;
  runtime: NodeConfig['runtime'];
  join?: { server: string; token: string };
  isAgent?: boolean;
  /** The address that clients use; '' means the servers' own addresses. */
  clientAddress?: string;
  siteAddress?: string | undefined;
}): NodeSettingsFile {
  const {
    name,
    host,
    port,
    peerPort,
    runtime,
    join: joining,
    isAgent = false,
    clientAddress = '',
    siteAddress,
  } = options;
  const network = { ...(clientAddress !== '' && { clientAddress }), ...(siteAddress !== undefined && { siteAddress }) };
  return {
    name,
    ...(isAgent ? { role: 'agent' } : {}),
    api: { host, port },
    peer: { host, port: peerPort, advertise: `${host}:${peerPort}` },
    runtime,
    ...(Object.keys(network).length === 0 ? {} : { network }),
    ...(joining === undefined ? {} : { join: joining }),
  };
}
