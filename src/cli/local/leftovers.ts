/**
 * Removes what stopped nodes have left on this machine. Containers and sandboxes outlive their node on purpose, because
 * a restarted node adopts them; network links and packet rules remain because nothing else removes them. `kontiki down`
 * removes all of these and keeps the data.
 */
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { StoredNodeIdentity } from '#src/cluster/identity.ts';
import { createClock } from '#src/drivers/clock.ts';
import { removeNodeNetwork, type NodeNetworkLeftovers } from '#src/drivers/dataplane/leftovers.ts';
import { findNetworkTools } from '#src/drivers/dataplane/routed.ts';
import { createContainerLogs } from '#src/drivers/container-logs.ts';
import { unlinkKubeletDirectories } from '#src/drivers/plugins/host-links.ts';
import { unmountBelow } from '#src/drivers/plugins/unmount.ts';
import { removeSecretTmpfs } from '#src/drivers/volumes/secret-memory.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { removeAllPods } from '#src/drivers/engines/remove-pods.ts';
import { openRuntime } from '#src/drivers/runtime.ts';
import { CURRENT_RELAY_ID_FILE, RELAY_FOLDER } from '#src/federation/services/relay-keeper.ts';
import { stopWaitingProxy } from '#src/host/waiting-proxy.ts';
import { stopVolumeProcess } from '#src/drivers/volume-process.ts';
import { cleanUp } from '#src/volumes/process/devices/device.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { acquireDirectoryLock } from './directory-lock.ts';
import type { ClusterTopology } from '#src/local/layout.ts';

export interface StoppedNode {
  /** The node's data directory, from which its name is read. */
  directory: string;
  /** The runtime in the node's settings. With `auto`, the node may have used any runtime. */
  runtime: ClusterTopology['runtime'];
}

/**
 * Removes everything that can be removed, and prints an error for the rest. Returns true if nothing is left. `isHeld`
 * means that the node is paused and still holds its lock.
 */
export async function removeNodeLeftovers(nodes: readonly StoppedNode[], { isHeld = false } = {}): Promise<boolean> {
  /** The network leftovers to remove, keyed by cluster id. */
  const remains = new Map<string, NodeNetworkLeftovers>();
  let isClean = true;
  const warn = (what: string, error: unknown): void => {
    isClean = false;
    console.error(`  ! ${what}: ${errorMessageOf(error)}`);
  };
  const endVolumes = async ({ directory }: StoppedNode): Promise<void> => {
    if (!existsSync(join(directory, 'volumes'))) return;
    const failed = (error: unknown): void => warn(`replicated volumes below ${directory} are still mounted`, error);
    await stopVolumeProcess(resolve(directory)).catch(failed);
    // A killed volume process leaves its mounts and loop devices behind.
    await cleanUp(resolve(directory, 'volumes/files')).catch(failed);
  };
  const clean = async (node: StoppedNode): Promise<void> => {
    const identity = identityIn(node.directory);
    // The node belongs to no cluster now, but it may be a former member that is about to rejoin.
    if (identity === undefined) return await endVolumes(node);
    const { clusterId, nodeName, podCidr } = identity;
    const left = remains.get(clusterId) ?? { podUids: [], podCidrs: [] };
    remains.set(clusterId, left);
    const alone = isHeld ? async (_: string, work: () => Promise<void>) => await work() : whileLocked;
    await alone(node.directory, async () => {
      await stopWaitingProxy(node.directory);
      try {
        left.podUids.push(...(await removeContainers(node, nodeName)));
      } finally {
        await endVolumes(node);
      }
      left.podCidrs.push(podCidr);
      endRelay(node.directory);
      hideFromHost(resolve(node.directory));
      await removeSecretTmpfs(resolve(node.directory, 'runtime/volumes')).catch((error: unknown) =>
        warn('the memory for Secret volumes was not freed', error),
      );
      await unmountBelow(resolve(node.directory, 'kubelet')).catch((error: unknown) =>
        warn(`volumes below ${node.directory} are still mounted; unmount them before you delete it`, error),
      );
    });
  };
  await Promise.all(
    nodes.map((node) =>
      clean(node).catch((error: unknown) => warn(`containers of the node in ${node.directory} may still run`, error)),
    ),
  );
  const { tools } = findNetworkTools();
  // Links and packet rules can exist only if the node ran as root with the network tools installed.
  if (process.getuid?.() !== 0 || !tools) return isClean;
  for (const [clusterId, left] of remains)
    await removeNodeNetwork(tools, clusterId, left).catch((error: unknown) =>
      warn('network links and packet rules may remain on this machine', error),
    );
  return isClean;
}

/**
 * Stops the federation relay by deleting the file with its id. The relay keeps running without its node for as long as
 * that file exists.
 */
function endRelay(directory: string): void {
  rmSync(join(directory, RELAY_FOLDER, CURRENT_RELAY_ID_FILE), { force: true });
}

/** Removes the links that a machine's only node creates in the host's own directories. */
function hideFromHost(directory: string): void {
  const logs = createContainerLogs({
    directory: join(directory, 'logs'),
    isAlone: true,
    log: createLog({ level: 'error' }),
  });
  logs.show([]);
  logs.stop();
  unlinkKubeletDirectories(join(directory, 'kubelet'));
}

function identityIn(directory: string): StoredNodeIdentity | undefined {
  const file = join(directory, 'identity.json');
  return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as StoredNodeIdentity) : undefined;
}

/** Runs `work` while holding the node's lock, because a supervisor may restart the node at any moment. */
async function whileLocked(directory: string, work: () => Promise<void>): Promise<void> {
  const release = await acquireDirectoryLock(directory).catch((error: unknown) => {
    if (isKontikiError(error, 'DISK_LOCKED')) throw error;
    return undefined; // Continue without the lock if the disk is full, because the containers must still be stopped.
  });
  try {
    await work();
  } finally {
    await release?.();
  }
}

const holds = (path: string): boolean => existsSync(path) && readdirSync(path).length > 0;

type Used = 'docker' | 'containerd' | 'process';

/** Removes the containers in every runtime that the node may have used. Returns the ids of their Pods. */
async function removeContainers({ directory, runtime }: StoppedNode, name: string): Promise<string[]> {
  const files = join(directory, 'runtime');
  const podUids = new Set<string>();
  const used: Used[] = [
    ...(runtime === 'process' || runtime === 'containerd' ? [] : (['docker'] as const)),
    ...(runtime === 'containerd' || holds(join(files, 'cri')) ? (['containerd'] as const) : []),
    ...(holds(join(files, 'sandboxes')) || holds(join(files, 'containers')) ? (['process'] as const) : []),
  ];
  for (const wanted of used) {
    try {
      for (const uid of await removeOf(wanted, name, directory)) podUids.add(uid);
    } catch (error) {
      // With `auto`, ignore a missing engine, since it was probably also missing when the node ran.
      if (runtime === 'docker' || wanted !== 'docker' || holds(join(files, 'docker'))) throw error;
    }
  }
  return [...podUids];
}

async function removeOf(wanted: Used, node: string, directory: string): Promise<string[]> {
  const clock = createClock();
  const runtime = await openRuntime({
    wanted,
    node,
    directory,
    routed: process.getuid?.() === 0 && findNetworkTools().tools !== undefined,
    clock,
    log: createLog({ level: 'error' }, node),
  });
  return await removeAllPods(runtime, clock);
}
