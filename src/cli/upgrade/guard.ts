/**
 * The guard of `kontiki upgrade`: a running server is restarted only after it has answered, the cluster can spare it,
 * and it has handed over leadership. A missing answer never passes.
 * Read next: health.ts (when the cluster can spare a server).
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';
import { readAdminCredentials, requestWithFailover, sendRequestToNode } from '#src/local/admin.ts';
import { readAgentStatusFile } from '../local/agent-status.ts';
import { type ClusterFileLayout, readClusterTopology } from '#src/local/layout.ts';
import { processStartTimeOf, waitFor } from '#src/local/processes.ts';
import { fetchRestartSafety, type RestartSafety } from './health.ts';

const TRANSFER_MS = 20_000;

export type OwnNode =
  | { state: 'stopped'; status?: undefined }
  /** A process holds the data directory and has not answered. It may well be voting. */
  | { state: 'silent'; status?: undefined }
  | { state: 'server'; status: KontikiNodeStatus }
  /** Agents of earlier releases do not report their version. */
  | { state: 'agent'; status: { ready: boolean; unready?: string; version?: string } };

export interface UpgradeGuard {
  layout: ClusterFileLayout;
  waitMs: number;
  isForced: boolean;
  printStep: (mark: string, text: string) => void;
}

/**
 * Observes this machine's node. A server is queried through its API; an agent's status is read from a file, since an
 * agent has no permission to query the cluster.
 */
export async function observeOwnNode(layout: ClusterFileLayout): Promise<OwnNode> {
  const agent = readAgentStatusFile(layout.directory);
  // The status file remains after the agent exits, so check that its process is still running.
  if (agent !== undefined)
    return processStartTimeOf(agent.pid) === undefined ? { state: 'stopped' } : { state: 'agent', status: agent };
  const [own] = readClusterTopology(layout).nodes;
  const answer =
    own && (await sendRequestToNode(readAdminCredentials(layout), own, { method: 'GET', path: '/cluster/v1/status' }));
  if (answer !== undefined) return { state: 'server', status: answer as KontikiNodeStatus };
  return { state: (await dataDirectoryHolderPid(layout.directory)) === undefined ? 'stopped' : 'silent' };
}

/** Waits until the node has answered or stopped. Only with --force may it stay silent. @throws CLI_NO_ANSWER. */
export async function waitForOwnNode({ layout, waitMs, isForced, printStep }: UpgradeGuard): Promise<OwnNode> {
  const first = await observeOwnNode(layout);
  if (first.state !== 'silent') return first;
  const silence = 'the node runs, but does not answer';
  printStep(isForced ? '!' : '…', isForced ? silence : `waiting: ${silence}`);
  if (isForced) return first;
  try {
    return await waitFor('an answer', waitMs, async () => {
      const node = await observeOwnNode(layout);
      return node.state === 'silent' ? undefined : node;
    });
  } catch (error) {
    const message = `${silence}, so the cluster may need its vote; nothing was changed; to restart it anyway, add --force`;
    throw new KontikiError('CLI_NO_ANSWER', message, 'later', error);
  }
}

/**
 * Waits until the cluster can spare this server, and transfers leadership away from it, so that no write waits for an
 * election.
 * @throws CLI_UNHEALTHY, and those of the transfer.
 */
export async function prepareServerRestart(guard: UpgradeGuard, { replica, name }: KontikiNodeStatus): Promise<void> {
  const { layout, isForced, printStep } = guard;
  const { leader, voters } = isForced
    ? await fetchRestartSafety(layout, readClusterTopology(layout))
    : await waitForHealthyCluster(guard, 'nothing was changed');
  if (leader !== replica.self || voters < 2) return;
  const body = { action: 'transfer', name: '' };
  const request = { method: 'POST', path: '/cluster/v1/members', body, timeoutMs: TRANSFER_MS };
  try {
    const { message } = (await requestWithFailover(layout, readClusterTopology(layout), request)) as {
      message: string;
    };
    printStep('✔', `${name} hands over leadership: ${message}`);
  } catch (error) {
    if (!isForced) throw error;
    printStep('!', errorMessageOf(error));
  }
}

/** @throws CLI_UNHEALTHY, which says what is wrong, followed by `consequence`. */
export async function waitForHealthyCluster(
  { layout, waitMs, printStep }: UpgradeGuard,
  consequence: string,
): Promise<RestartSafety> {
  let last: string | undefined;
  try {
    return await waitFor('good health', waitMs, async () => {
      const safety = await fetchRestartSafety(layout, readClusterTopology(layout));
      if (safety.trouble !== undefined && safety.trouble !== last) printStep('…', `waiting: ${safety.trouble}`);
      last = safety.trouble;
      return last === undefined ? safety : undefined;
    });
  } catch (error) {
    throw new KontikiError('CLI_UNHEALTHY', `${last ?? errorMessageOf(error)}; ${consequence}`, 'later', error);
  }
}
