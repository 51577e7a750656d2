/**
 * `kontiki down`: stops the nodes of a local cluster, or the single node of a data directory, and removes what they
 * leave behind.
 */
import { basename, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { dataDirectoryHolderPid } from '#src/drivers/disk/lock.ts';
import { pathExistsOrThrow } from '#src/host/cluster-files.ts';
import { readSystemdUnitState, type SystemdUnit } from '#src/host/supervisor.ts';
import { dismissKeeper, listLiveKeepers } from '#src/drivers/node-faults/keeper-files.ts';
import { describeLocalCluster } from '../../local/cluster-list.ts';
import { writeClusterStoppedMarker } from '../../local/down-notice.ts';
import { type ClusterFileLayout, clusterFileLayoutOf, readLocalTopology } from '#src/local/layout.ts';
import { processStartTimeOf, runningNodePid, stopNodeProcess } from '#src/local/processes.ts';
import { removeNodeLeftovers } from '../../local/leftovers.ts';
import { hasSupervisor } from '../../machine/machine.ts';
import { findSupervisor } from '../../machine/supervisor.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { DATA_FLAG, dataFlagSuffix, readFlags, readTextFlag } from '../../usage.ts';
import { exitStopsContainer } from '../node/own-container.ts';

export const NODE_STOP_GRACE_MS = 20_000;
/** The exit code of a command that Ctrl-C has ended. */
const INTERRUPTED = 130;
const KILLED_MS = 5000;
const POLL_MS = 30;

export const DOWN_COMMAND_FLAGS = {
  data: DATA_FLAG,
  keep: { type: 'boolean', meaning: 'stop only the nodes; their containers keep running' },
} as const;

export async function downCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, DOWN_COMMAND_FLAGS);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', ''));
  const keep = flags.values['keep'] === true;
  const isNode =
    hasSupervisor(layout.directory) ||
    ['identity.json', 'lock'].some((name) => pathExistsOrThrow(join(layout.directory, name)));
  if (isNode && !pathExistsOrThrow(layout.shapeFile)) return await endServer(layout.directory, keep);
  // The marker is also written first, or a foreground `up` would take a slow stop for the loss of its nodes.
  await writeClusterStoppedMarker(layout);
  const code = await stopAllNodes(layout, { keep });
  await writeClusterStoppedMarker(layout);
  return code;
}

/**
 * Stops all running nodes other than those in `except`. Without `keep`, all containers are stopped too, including those
 * of crashed nodes. With `isQuiet`, nothing is printed unless a node was stopped.
 */
export async function stopAllNodes(
  layout: ClusterFileLayout,
  options: { keep: boolean; except?: readonly string[]; isQuiet?: boolean },
): Promise<number> {
  const { nodes, runtime } = readLocalTopology(layout);
  const names = nodes.map(({ name }) => name).filter((name) => options.except?.includes(name) !== true);
  // The end of an injected fault would start a killed node again.
  for (const name of names) listLiveKeepers(layout.data(name)).forEach(dismissKeeper);
  const running = names.filter((name) => runningNodePid(layout, name) !== undefined);
  const outcomes = await Promise.all(
    running.map(async (name) => [name, await stopNodeProcess(layout, name, NODE_STOP_GRACE_MS)] as const),
  );
  for (const [name, outcome] of outcomes) if (outcome === 'killed') printKilled(name);
  const isClean =
    options.keep || (await removeNodeLeftovers(names.map((name) => ({ directory: layout.data(name), runtime }))));
  const cluster = describeLocalCluster(layout.directory);
  const ended = running.length === 0 ? `${cluster}: no node was running` : `stopped ${running.join(' ')} of ${cluster}`;
  const left = options.keep || running.length > 0 ? '' : '; leftover containers were removed and the data is kept';
  if (running.length > 0 || options.isQuiet !== true) console.log(`  ${ended}${isClean ? left : ''}`);
  return isClean ? 0 : 1;
}

function printKilled(name: string): void {
  console.error(`  ! ${name} did not stop within ${NODE_STOP_GRACE_MS / 1000} s and was killed`);
}

async function endServer(directory: string, keep: boolean): Promise<number> {
  const pid = await dataDirectoryHolderPid(directory);
  if (pid !== undefined && exitStopsContainer(pid)) return await endContainer(directory, pid, keep);
  const { unit, isClean } = await stopNode(directory, keep);
  const by = unit === undefined ? '' : ` by its unit ${unit.name}`;
  const ended = pid === undefined ? 'no node was running' : `stopped the node (pid ${pid})${by}`;
  console.log(`  ${ended}${keep || !isClean ? '' : '; its containers and their network are removed, its data stays'}`);
  if (unit !== undefined && (await readSystemdUnitState(unit)).isEnabled)
    console.log(withUserInvocation(`  'kontiki up${dataFlagSuffix(directory)}' starts it again, and so does a reboot`));
  return isClean ? 0 : 1;
}

/**
 * Stops the single node of a data directory through its service unit, or with a signal if it was started by hand.
 * Without `keep`, its containers, mounts and network are removed too.
 */
export async function stopNode(
  directory: string,
  keep: boolean,
): Promise<{ unit: SystemdUnit | undefined; isClean: boolean }> {
  const pid = await dataDirectoryHolderPid(directory);
  const started = pid === undefined ? undefined : processStartTimeOf(pid);
  const supervisor = await findSupervisor(directory);
  const unit = supervisor?.unit;
  // Stop the unit even if no process is running, because systemd may be about to restart it.
  if (unit !== undefined) await supervisor?.stop();
  if (pid !== undefined && started !== undefined && processStartTimeOf(pid) === started) {
    signal(pid, 'SIGTERM');
    if (!(await hasEnded(pid, started, NODE_STOP_GRACE_MS))) {
      printKilled(basename(directory));
      signal(pid, 'SIGKILL');
      if (!(await hasEnded(pid, started, KILLED_MS)))
        throw new KontikiError('CLI_TIMEOUT', `process ${pid} did not exit; it may be blocked on a hung disk`, 'later');
    }
  }
  return { unit, isClean: keep || (await removeNodeLeftovers([{ directory, runtime: 'auto' }])) };
}

/**
 * Stops a node that is the main process of a container. The node is paused while its Pods' containers are removed, or
 * it would restart them. (The kernel does not pause a node that is PID 1, but in that case its Pods' containers exit
 * with it.) This command prints all its output and exits before the node does.
 */
async function endContainer(directory: string, pid: number, keep: boolean): Promise<number> {
  // Resume the node if this command is interrupted: a node left paused would neither serve nor exit.
  const interrupted = (): void => {
    signal(pid, 'SIGCONT');
    process.exit(INTERRUPTED);
  };
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(name, interrupted);
  signal(pid, 'SIGSTOP');
  let isClean = keep;
  try {
    isClean ||= await removeNodeLeftovers([{ directory, runtime: 'auto' }], { isHeld: true });
    console.log('  stopping the node and this container; its data stays in the volume');
  } finally {
    signal(pid, 'SIGTERM');
    signal(pid, 'SIGCONT');
  }
  return isClean ? 0 : 1;
}

/** Sends a signal to a node process. @throws CLI_FORBIDDEN if the process belongs to another user. */
function signal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return; // The process has already exited.
    const message = `the node (process ${pid}) cannot be stopped: ${errorMessageOf(error)}; run this as the user who started it`;
    throw new KontikiError('CLI_FORBIDDEN', message, 'never', error);
  }
}

/**
 * Waits until the process has exited. The node releases its data directory shortly before it exits, but the kernel
 * releases the lock only at exit.
 */
async function hasEnded(pid: number, started: string, withinMs: number): Promise<boolean> {
  const endMs = performance.now() + withinMs;
  while (processStartTimeOf(pid) === started) {
    if (performance.now() > endMs) return false;
    await sleep(POLL_MS);
  }
  return true;
}
