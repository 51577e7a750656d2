/**
 * Makes a local cluster's node with an empty data directory join through a running node. This includes the first node,
 * which with its original settings would bootstrap a new cluster at the same addresses.
 */
import { existsSync } from 'node:fs';
import { stringify } from 'yaml';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { isNonEmptyFile } from '#src/host/cluster-files.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import { readSettingsFile } from '#src/host/user-files.ts';
import { type NodeTimingSettings, parseNodeTimingSettings } from '#src/node/settings/config.ts';
import type { ClusterFileLayout, ClusterTopology, TopologyNode } from '#src/local/layout.ts';
import { runningNodePid } from '#src/local/processes.ts';
import { readAdminCredentials, sendRequestToNode } from '#src/local/admin.ts';

const TOKEN_TIMEOUT_MS = 10_000;

interface Settings {
  join?: { server: string; token: string };
  times?: unknown;
  local?: unknown;
}

const settingsOf = (layout: ClusterFileLayout, name: string): Settings =>
  readSettingsFile(layout.settings(name)) as Settings;

/**
 * Returns the leader's timing settings, which are the ones that apply to the other nodes too. If the leader is on
 * another machine, the first node's settings are used.
 */
export function readLeaderTimings(
  layout: ClusterFileLayout,
  { nodes }: ClusterTopology,
  leader: string | null,
): NodeTimingSettings {
  const { name } = nodes.find((node) => node.name === leader) ?? (nodes[0] as TopologyNode);
  return parseNodeTimingSettings(settingsOf(layout, name).times);
}

/** Whether no node's settings have turned `local` off. */
export const areAllNodesLocal = (layout: ClusterFileLayout, { nodes }: ClusterTopology): boolean =>
  nodes.every(({ name }) => settingsOf(layout, name).local !== false);

export const nodeHasData = (layout: ClusterFileLayout, { name }: TopologyNode): boolean =>
  existsSync(`${layout.data(name)}/identity.json`);

/**
 * Configures a node without data to join through a running node; does nothing for a node with data.
 * @throws CLI_EMPTY_NODE if no running node can admit it.
 */
export async function configureEmptyNodeToJoin(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: TopologyNode,
): Promise<void> {
  const others = shape.nodes.filter((one) => one !== node);
  // Only a cluster that has run before can have lost data.
  if (others.length === 0 || !isNonEmptyFile(layout.kubeconfig) || nodeHasData(layout, node)) return;
  if (!others.some((one) => nodeHasData(layout, one))) {
    throw new KontikiError(
      'CLI_EMPTY_NODE',
      `no node of the cluster in ${layout.directory} has its data any more; create a new one with 'kontiki up --fresh'`,
      'never',
    );
  }
  const token = others.map(({ name }) => settingsOf(layout, name).join?.token).find((one) => one !== undefined);
  const own = settingsOf(layout, node.name);
  const through = others.find(({ name }) => runningNodePid(layout, name) !== undefined);
  const known = token ?? own.join?.token;
  if (through === undefined || known === undefined) {
    throw new KontikiError(
      'CLI_EMPTY_NODE',
      `${node.name} has no data (${layout.data(node.name)}), and on its own it would create another cluster; start the other nodes first`,
      'later',
    );
  }
  // The token in the settings is withdrawn if the first node was removed.
  const current = await askForJoinToken(layout, through);
  const join = { server: `https://127.0.0.1:${through.apiPort}`, token: current ?? known };
  await writeOutputFile(layout.settings(node.name), stringify({ ...own, join }), { isSecret: true });
}

/** Returns undefined if the node does not answer, or the cluster's kubeconfig is lost. */
async function askForJoinToken(layout: ClusterFileLayout, node: TopologyNode): Promise<string | undefined> {
  const request = { method: 'POST', path: '/cluster/v1/join-token', timeoutMs: TOKEN_TIMEOUT_MS };
  try {
    const answer = await sendRequestToNode(readAdminCredentials(layout), node, request);
    return (answer as { token: string } | undefined)?.token;
  } catch (error) {
    if (isKontikiError(error, 'CLI_NO_KUBECONFIG')) return undefined;
    throw error;
  }
}
