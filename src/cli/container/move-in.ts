/**
 * Moves a stopped local cluster from this machine into a container, after the user has got Docker. Its nodes could not
 * connect that engine's containers from here. The move is a restore from the nodes' own logs.
 *
 * The cluster on the machine stays whole, and counts as long as its cluster.json is there. That file goes only after
 * the nodes have started in the container, so an interrupted move begins again.
 */
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { basename, join, posix } from 'node:path';
import { stringify } from 'yaml';
import { KontikiError } from '#src/base/errors.ts';
import { keyringForStoreState } from '#src/cluster/own-key.ts';
import { type TarEntry, tarEntriesOfTree } from '#src/drivers/engines/tar.ts';
import { isNonEmptyFile } from '#src/host/cluster-files.ts';
import { readSettingsFile } from '#src/host/user-files.ts';
import { lastLogEntryIdOf, readStoppedNodeRaftLog, replayLogIntoStore } from '#src/node/recovery/stopped-node-data.ts';
import { stopAllNodes } from '../commands/cluster/down.ts';
import { type OpenedDataDirectory, openStoppedNodeDirectory, syncPath } from '../local/data-directory.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';
import { nodeHasData } from '../local/rejoin.ts';
import { printStatusLine } from '../local/start-lines.ts';
import type { RestoredState } from '../machine/restored-node.ts';
import { copyFilesToContainer } from './exec.ts';
import type { NodeContainer } from './node-container.ts';
import { copyRestoredNodeInto } from './restore.ts';
import {
  type NodeContainerStartOptions,
  type NodeContainerStartResult,
  removeContainerizedCluster,
  startClusterInContainer,
} from './up.ts';

/** Where the files of the cluster on the machine are kept afterwards. */
const FORMER_FILES = 'before-docker';
/** What a user has put into a node's directory. `runtime/volumes` has the local-path volumes. */
const USER_FILES = ['runtime/volumes', 'static-pods', 'credential-providers', 'credential-providers.yaml'];
const STAY = "'--nodes-in machine' starts it where it is";

/** Removes what a move has left in the engine if it was killed. */
export async function discardInterruptedMove(layout: ClusterFileLayout): Promise<void> {
  await removeContainerizedCluster(layout);
  rmSync(layout.containerFile);
}

/** @throws CLI_NOT_WHOLE, DISK_LOCKED, and those of `startClusterInContainer`. */
export async function moveClusterIntoContainer(start: NodeContainerStartOptions): Promise<NodeContainerStartResult> {
  const { layout } = start;
  const shape: ClusterTopology = { ...start.shape, runtime: 'docker' };
  printStatusLine(' ', 'docker', 'moving the cluster into a container, with its objects and volumes');
  await stopAllNodes(layout, { keep: false, isQuiet: true });
  // The locks are held to the end, so that no node takes a write that the copy would lack.
  const opened: OpenedDataDirectory[] = [];
  try {
    for (const node of shape.nodes)
      if (nodeHasData(layout, node)) opened.push(await openStoppedNodeDirectory(layout.data(node.name)));
    const state = await readNewestState(opened, shape);
    const started = await startClusterInContainer({
      ...start,
      shape,
      async seed(container) {
        await copyRestoredNodeInto(container, { shape, state });
        await copyFilesToContainer(container.engine, container.name, userFilesOf(container, shape));
      },
    });
    if ('exitCode' in started) printStatusLine('!', 'docker', `the cluster has not moved, and is unchanged; ${STAY}`);
    else retireFiles(layout, shape);
    return started;
  } finally {
    for (const { disk } of opened) await disk.unlock();
  }
}

/** The most up-to-date log of a majority has every committed entry (Raft §5.4.1). */
async function readNewestState(opened: readonly OpenedDataDirectory[], shape: ClusterTopology): Promise<RestoredState> {
  const read = await Array.fromAsync(opened, async (directory) => {
    const log = await readStoppedNodeRaftLog(directory);
    return { directory, log, last: lastLogEntryIdOf(log) };
  });
  const whole = read.filter(({ log }) => log.repairTo === undefined && log.diverged === undefined);
  const [newest] = whole.toSorted((a, b) => b.last.term - a.last.term || b.last.index - a.last.index);
  const { voters = [], votersOutgoing = [] } = newest?.log.configuration ?? {};
  const hasMajorityOf = (members: readonly string[]): boolean =>
    2 * whole.filter(({ directory }) => members.includes(directory.place.nodeId)).length > members.length;
  if (newest === undefined || !hasMajorityOf(voters) || (votersOutgoing.length > 0 && !hasMajorityOf(votersOutgoing))) {
    const message = `the cluster cannot move into a container, because no majority of its voters has an intact log here; ${STAY}`;
    throw new KontikiError('CLI_NOT_WHOLE', message, 'never');
  }
  const store = await replayLogIntoStore(newest.directory, newest.log);
  const { name, apiPort: port, peerPort } = shape.nodes[0]!;
  return {
    store,
    header: { term: Math.max(...read.map(({ log }) => log.hardState.currentTerm)) },
    clusterKey: keyringForStoreState(newest.directory.keys, store).clusterKey,
    knownRevision: store.revision,
    node: { name, host: '127.0.0.1', port, peerPort, runtime: shape.runtime },
  };
}

function userFilesOf({ layout, directory }: NodeContainer, { nodes, runtime }: ClusterTopology): TarEntry[] {
  const inside = (...names: string[]): string => posix.join(directory, ...names).slice(1);
  return nodes.flatMap(({ name }) => {
    const present = USER_FILES.filter((path) => existsSync(join(layout.data(name), path)));
    const entries = present.flatMap((path) => tarEntriesOfTree(join(layout.data(name), path), inside(name, path)));
    if (isNonEmptyFile(layout.settings(name))) {
      const { ranges: _renumbered, ...settings } = readSettingsFile(layout.settings(name)) as Record<string, unknown>;
      const content = Buffer.from(stringify({ ...settings, runtime }));
      entries.push({ path: inside(basename(layout.settings(name))), type: 'file', content, mode: 0o600 });
    }
    return [{ path: inside(name), type: 'directory', mode: 0o700 } as const, ...entries];
  });
}

function retireFiles(layout: ClusterFileLayout, { nodes }: ClusterTopology): void {
  const folder = join(layout.directory, FORMER_FILES);
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const ofNodes = nodes.flatMap(({ name }) =>
    [layout.data, layout.settings, layout.log, layout.pid].map((path) => path(name)),
  );
  for (const path of [layout.shapeFile, ...ofNodes])
    if (existsSync(path)) renameSync(path, join(folder, basename(path)));
  // If a power cut brought cluster.json back, the next start would discard the container's newer data.
  syncPath(layout.directory);
  printStatusLine('✔', 'moved', `Pods are containers now. You can delete the old files in ${folder}`);
}
