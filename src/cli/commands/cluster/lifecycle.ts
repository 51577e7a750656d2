/** `kontiki start`, `stop` and `kill-leader`: starts, stops and kills single nodes of a local cluster. */
import { nodeHasData, configureEmptyNodeToJoin } from '../../local/rejoin.ts';
import { NODE_STOP_GRACE_MS } from './down.ts';
import {
  clusterFileLayoutOf,
  requireTopologyNode,
  readLocalTopology,
  readClusterTopology,
  type ClusterFileLayout,
  type ClusterTopology,
  type TopologyNode,
} from '#src/local/layout.ts';
import { stopNodeProcess, runningNodePid, spawnServer, waitFor, readNodeLogTail } from '#src/local/processes.ts';
import { archiveMembershipFiles, readNodeIdentityFile } from '../../machine/anew.ts';
import { KONTIKI_INVOCATION } from '#src/local/self.ts';
import { fetchClusterStatus, removedNodeMessage } from '../diagnosis/status.ts';
import { DATA_FLAG, dataFlagSuffix, readFlags, readTextFlag } from '../../usage.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { requestWithFailover } from '#src/local/admin.ts';
import { gitExcludeStdoutFile } from '#src/host/git-ignore.ts';

const START_DEADLINE_MS = 60_000;

export const NODE_LIFECYCLE_FLAGS = { data: DATA_FLAG };
export const START_COMMAND_FLAGS = {
  data: DATA_FLAG,
  anew: { type: 'boolean', meaning: 'rejoin a removed node; its volumes are kept' },
} as const;

export async function stopCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, NODE_LIFECYCLE_FLAGS, 1);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', '.kontiki'));
  const node = requireTopologyNode(readLocalTopology(layout), flags.positionals[0] ?? '');
  const outcome = await stopNodeProcess(layout, node.name, NODE_STOP_GRACE_MS);
  console.log(
    {
      stopped: `${node.name} stopped; its containers keep running`,
      killed: `${node.name} had to be killed`,
      absent: `${node.name} was not running`,
    }[outcome],
  );
  return outcome === 'killed' ? 1 : 0;
}

export async function startCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, START_COMMAND_FLAGS, 1);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', '.kontiki'));
  const shape = readLocalTopology(layout);
  const node = requireTopologyNode(shape, flags.positionals[0] ?? '');
  const isAnew = flags.values['anew'] === true;
  const running = runningNodePid(layout, node.name);
  if (running !== undefined && !isAnew) {
    console.log(`${node.name} is already running (pid ${running})`);
    return 0;
  }
  const before = nodeHasData(layout, node) ? await fetchClusterStatus(layout, shape) : undefined;
  const isRemoved = before?.nodes.some(({ name, removed }) => removed && name === node.name) === true;
  if (isRemoved && !isAnew)
    throw new KontikiError('CLI_REMOVED', `${node.name} was not started: ${removedNodeMessage(node.name)}`, 'never');
  const isOutside = isRemoved || isOfAnother(layout, shape, node);
  if (isAnew && before !== undefined && !isOutside)
    throw new KontikiError(
      'CLI_MEMBER',
      `${node.name} is still a member; remove it first ('kontiki member remove ${node.name}'), or leave out --anew`,
      'never',
    );
  if (isAnew && isOutside) {
    await stopNodeProcess(layout, node.name, NODE_STOP_GRACE_MS);
    console.log(`the old membership data of ${node.name} is in ${archiveMembershipFiles(layout.data(node.name))}`);
  }
  await configureEmptyNodeToJoin(layout, shape, node);
  const started = performance.now();
  const pid = await spawnServer(layout, node.name);
  /** The latest reason why the node is not ready, updated while this command waits. */
  let unready = 'it does not answer';
  const caughtUp = async (): Promise<true | undefined> => {
    if (runningNodePid(layout, node.name) === undefined) {
      throw new KontikiError(
        'CLI_NODE_DIED',
        `${node.name} exited while starting; last log lines (${layout.log(node.name)}):\n${readNodeLogTail(layout, node.name)}`,
        'never',
      );
    }
    const status = await fetchClusterStatus(layout, shape);
    const own = status.nodes.find((candidate) => candidate.name === node.name);
    unready = own?.unready ?? unready;
    return own?.ready ? true : undefined;
  };
  await waitFor(`${node.name} catching up`, START_DEADLINE_MS, caughtUp).catch((error: unknown) => {
    if (!isKontikiError(error, 'CLI_TIMEOUT')) throw error;
    const after = `within ${START_DEADLINE_MS / 1000} s: ${unready}`;
    const message = `${node.name} runs (pid ${pid}) and keeps trying, but was not ready ${after}`;
    throw new KontikiError(
      'CLI_TIMEOUT',
      `${message}; see ${layout.log(node.name)} and 'kontiki status'`,
      'later',
      error,
    );
  });
  console.log(`${node.name} is ready (pid ${pid})   ${((performance.now() - started) / 1000).toFixed(1)} s`);
  return 0;
}

/** Whether the node belongs to a different cluster than the running nodes, as happens after a recovery or a restore. */
function isOfAnother(layout: ClusterFileLayout, shape: ClusterTopology, node: TopologyNode): boolean {
  if (!nodeHasData(layout, node)) return false;
  const clusterOf = ({ name }: TopologyNode): string =>
    readNodeIdentityFile(clusterFileLayoutOf(layout.data(name))).clusterId;
  const others = shape.nodes.filter((one) => one !== node && runningNodePid(layout, one.name) !== undefined);
  return others.some((one) => nodeHasData(layout, one) && clusterOf(one) !== clusterOf(node));
}

export async function killLeaderCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, NODE_LIFECYCLE_FLAGS);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', '.kontiki'));
  const shape = readLocalTopology(layout);
  const before = await fetchClusterStatus(layout, shape);
  const leader = before.nodes.find((node) => node.name === before.leader);
  if (!leader || leader.pid === null) {
    throw new KontikiError(
      'CLI_NO_LEADER',
      `there is no leader to kill; 'kontiki status' shows the state of each node`,
      'later',
    );
  }
  process.kill(leader.pid, 'SIGKILL');
  const killed = performance.now();
  console.log(`killed ${leader.name} (pid ${leader.pid}, leader of term ${before.term}) with SIGKILL`);
  if (shape.nodes.length < 3) {
    console.log(
      `a cluster of ${shape.nodes.length} cannot elect another; '${KONTIKI_INVOCATION} start ${leader.name}' brings it back`,
    );
    return 0;
  }
  // A voter that is not in the topology runs elsewhere, and may be alive.
  const stopped = before.voters.filter(
    (voter) =>
      voter === leader.name ||
      (shape.nodes.some(({ name }) => name === voter) && runningNodePid(layout, voter) === undefined),
  );
  if (2 * stopped.length >= before.voters.length) {
    const message = `no leader can be elected, and the cluster takes no changes: ${stopped.length} of ${before.voters.length} voters are down (${stopped.join(', ')})`;
    throw new KontikiError(
      'CLI_NO_LEADER',
      `${message}; 'kontiki start ${leader.name}${dataFlagSuffix(layout.directory)}' brings one back`,
      'later',
    );
  }
  const after = await waitFor('a new leader', START_DEADLINE_MS, async () => {
    const status = await fetchClusterStatus(layout, shape);
    return status.leader !== null && status.leader !== leader.name ? status : undefined;
  }).catch((error: unknown) => {
    if (!isKontikiError(error, 'CLI_TIMEOUT')) throw error;
    const message = `no new leader within ${START_DEADLINE_MS / 1000} s: too few voters are left`;
    throw new KontikiError('CLI_TIMEOUT', `${message}; 'kontiki start ${leader.name}' brings one back`, 'later', error);
  });
  console.log(`${after.leader} leads term ${after.term} after ${((performance.now() - killed) / 1000).toFixed(2)} s`);
  const warning = 2 * (stopped.length + 1) >= before.voters.length ? '; until then, one more loss ends the quorum' : '';
  console.log(
    `'${KONTIKI_INVOCATION} start ${leader.name}${dataFlagSuffix(layout.directory)}' brings ${leader.name} back${warning}`,
  );
  return 0;
}

const TIMEOUT_MS = 15_000;

/**
 * `kontiki join-token`: prints the token that another node needs to join. Any node can provide it, even if the first
 * node's machine is lost.
 */
export async function joinTokenCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, NODE_LIFECYCLE_FLAGS);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', ''));
  const request = { method: 'POST', path: '/cluster/v1/join-token', body: {}, timeoutMs: TIMEOUT_MS };
  const { token } = (await requestWithFailover(layout, readClusterTopology(layout), request)) as { token: string };
  // The token is the only output, for `> FILE`.
  gitExcludeStdoutFile();
  console.log(token);
  return 0;
}
