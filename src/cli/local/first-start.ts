/**
 * Prepares a local cluster: bootstraps the first node, and writes the kubeconfig and each node's settings. An
 * interrupted first start resumes from the files that exist.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { KontikiError } from '#src/base/errors.ts';
import { isNonEmptyFile } from '#src/host/cluster-files.ts';
import type { KubeconfigAdminCredentials } from '#src/host/kubeconfig-file.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import { readSettingsFile } from '#src/host/user-files.ts';
import type { NodeConfig, NodeTimingSettings } from '#src/node/settings/config.ts';
import type { TelemetrySettings } from '#src/telemetry/settings.ts';
import { formatLocalKubeconfig } from './cluster-naming.ts';
import type { ClusterFileLayout, ClusterTopology, TopologyNode } from '#src/local/layout.ts';
import { readNodeLogTail, runningNodePid, spawnServer, waitFor } from '#src/local/processes.ts';
import { nodeHasData } from './rejoin.ts';

/**
 * How long to wait for nodes to become ready. It is long enough for a small, busy machine; a node that exits is noticed
 * immediately.
 */
export const NODE_READY_DEADLINE_MS = 180_000;

/** The settings that all nodes of a new local cluster share. */
export interface CommonNodeSettings {
  times: NodeTimingSettings;
  /** The telemetry settings. If absent, each node uses its defaults. */
  telemetry?: TelemetrySettings | false;
  controllers?: NodeConfig['controllers'];
  labels?: NodeConfig['labels'];
  /** False for the defaults of real machines. */
  local?: boolean;
  volumeWriteBack?: boolean;
  /** The Pod and Service address ranges. If absent, the first node chooses them. */
  ranges?: NodeConfig['ranges'];
}

async function writeSettings(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: TopologyNode,
  common: CommonNodeSettings,
  join?: { server: string; token: string },
): Promise<void> {
  const settings = {
    name: node.name,
    api: { host: '127.0.0.1', port: node.apiPort, sharedPort: shape.sharedPort },
    peer: { host: '127.0.0.1', port: node.peerPort, advertise: `127.0.0.1:${node.peerPort}` },
    ...(join ? { join } : {}),
    runtime: shape.runtime,
    hostShare: { index: shape.nodes.indexOf(node), count: shape.nodes.length },
    // With a sync each second, an injected power cut would lose less than that of a plain disk.
    ...(shape.faults && { faults: true, volumeWriteBack: false }),
    ...common,
  };
  await writeOutputFile(layout.settings(node.name), stringify(settings), { isSecret: true });
}

/** Returns the first node's settings, without those that `writeSettings` gives each node for itself. */
export function readCommonSettings(layout: ClusterFileLayout, { nodes }: ClusterTopology): CommonNodeSettings {
  const settings = readSettingsFile(layout.settings((nodes[0] as TopologyNode).name)) as Record<string, unknown>;
  const { name: _name, api: _api, peer: _peer, join: _join, hostShare: _hostShare, ...common } = settings;
  return common as unknown as CommonNodeSettings;
}

async function waitForFile(layout: ClusterFileLayout, node: string, file: string): Promise<string> {
  return await waitFor(`the first start of ${node}`, NODE_READY_DEADLINE_MS, async () => {
    const path = `${layout.data(node)}/${file}`;
    if (existsSync(path)) {
      const text = readFileSync(path, 'utf8');
      if (text.endsWith('\n')) return text;
    }
    requireNodeProcessRunning(layout, node);
    return undefined;
  });
}

export function requireNodeProcessRunning(layout: ClusterFileLayout, node: string): void {
  if (runningNodePid(layout, node) === undefined) {
    throw new KontikiError(
      'CLI_NODE_DIED',
      `node ${node} exited while starting; last log lines (${layout.log(node)}):\n${readNodeLogTail(layout, node)}`,
      'never',
    );
  }
}

/**
 * Starts the first node and writes the kubeconfig. After an interrupted start, it resumes and keeps the files already
 * written.
 */
export async function startFirstNode(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  common: CommonNodeSettings,
): Promise<void> {
  const first = shape.nodes[0] as TopologyNode;
  const has = (file: string): boolean => existsSync(join(layout.data(first.name), file));
  if (nodeHasData(layout, first) && !has('birth.json') && !has('admin.json')) {
    const remedy = `copy it back; if it is lost, 'kontiki snapshot save FILE --from ${layout.data(first.name)}' and a restore create a new one`;
    throw new KontikiError('CLI_NO_KUBECONFIG', `${layout.kubeconfig} is missing; ${remedy}`, 'never');
  }
  if (!isNonEmptyFile(layout.settings(first.name))) await writeSettings(layout, shape, first, common);
  await spawnServer(layout, first.name);
  const admin = JSON.parse(await waitForFile(layout, first.name, 'admin.json')) as KubeconfigAdminCredentials;
  await writeOutputFile(layout.kubeconfig, formatLocalKubeconfig(layout, shape, admin), { isSecret: true });
}

/**
 * Writes settings files for the nodes that have none. All other nodes join through the first node.
 * @throws CLI_NO_SETTINGS.
 */
export async function writeMissingSettings(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  common: CommonNodeSettings,
): Promise<void> {
  const [first, ...others] = shape.nodes as [TopologyNode, ...TopologyNode[]];
  if (!isNonEmptyFile(layout.settings(first.name))) await writeSettings(layout, shape, first, common);
  const missing = others.filter(({ name }) => !isNonEmptyFile(layout.settings(name)));
  const tokenFile = join(layout.data(first.name), 'join-token');
  for (const node of missing) {
    if (!existsSync(tokenFile)) {
      const message = `${layout.settings(node.name)} is missing, and so is ${tokenFile}, from which it could be recreated`;
      throw new KontikiError('CLI_NO_SETTINGS', `${message}; copy one of them back`, 'never');
    }
    const token = readFileSync(tokenFile, 'utf8').trim();
    await writeSettings(layout, shape, node, common, { server: `https://127.0.0.1:${first.apiPort}`, token });
  }
}
