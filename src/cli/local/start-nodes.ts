/** Starts the nodes of a local cluster, on the machine or in a container, and prints the outcome. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { NodeTimingSettings } from '#src/node/settings/config.ts';
import { isNonEmptyFile, createGitIgnoredDirectory } from '#src/host/cluster-files.ts';
import { addressRangeSettingsOnHost } from './range-flags.ts';
import { areAllNodesLocal, nodeHasData, configureEmptyNodeToJoin, readLeaderTimings } from './rejoin.ts';
import { NODE_STOP_GRACE_MS, stopAllNodes } from '../commands/cluster/down.ts';
import { readNodeLogTail, runningNodePid, spawnServer, stopNodeProcess, waitFor } from '#src/local/processes.ts';
import {
  type CommonNodeSettings,
  NODE_READY_DEADLINE_MS,
  requireNodeProcessRunning,
  startFirstNode,
  writeMissingSettings,
} from './first-start.ts';
import { dataFlagSuffix, type ParsedFlags } from '../usage.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { showingProgress } from '../still-working.ts';
import { fetchClusterStatus, removedNodeMessage, type ClusterStatus } from '../commands/diagnosis/status.ts';
import { printRuntimes } from './runtime-lines.ts';
import { keptRuntimeKind } from '#src/drivers/runtime.ts';
import { printHealth } from './health-lines.ts';
import { abortOnInterrupt, runUnlessInterrupted } from './interruption.ts';
import { printIngressPorts, printNextSteps, printStatusLine, findOccupiedIngressPorts } from './start-lines.ts';
import { findNetworkTools } from '#src/drivers/dataplane/routed.ts';
import { nodeContainerName } from '#src/drivers/system/node-container.ts';
import { listLiveKeepers } from '#src/drivers/node-faults/keeper-files.ts';
import type { RunningCluster } from './running-cluster.ts';
import type { LocalClusterDefaults } from './up-flags.ts';
import { clusterFilesIn, nodeHostingModeOf, resolveClusterTopology, writeClusterTopology } from './cluster-shape.ts';
import { checkContainerEngineAndDisk, portsOfStoppedNodes, requireClusterPortsFree } from './start-checks.ts';

/** A stopped node's helper processes may still write to its directory for a moment. */
const REMOVE_WHILE_WRITTEN = { recursive: true, force: true, maxRetries: 10, retryDelay: 100 };

interface Started {
  status: ClusterStatus;
  /** The nodes that failed to start, each with the reason. The other nodes form a cluster without them. */
  missing: Map<string, string>;
}

export async function bringUpClusterInContainer(
  layout: ClusterFileLayout,
  flags: ParsedFlags,
  defaults: LocalClusterDefaults,
): Promise<RunningCluster | { exitCode: number }> {
  const settled = resolveClusterTopology(layout, flags, defaults);
  const { shape } = settled;
  let taken: number[] = [];
  const start =
    nodeHostingModeOf(layout) === 'machine'
      ? (await import('../container/move-in.ts')).moveClusterIntoContainer
      : (await import('../container/up.ts')).startClusterInContainer;
  const started = await start({
    layout,
    shape,
    flags,
    async checkPorts() {
      await requireClusterPortsFree(portsOfStoppedNodes(layout, shape), settled);
      taken = await findOccupiedIngressPorts(shape);
    },
  });
  if ('exitCode' in started) return started;
  printIngressPorts(shape, taken);
  printNextSteps(layout, shape.nodes.length);
  return started;
}

export async function bringUpClusterOnHost(
  layout: ClusterFileLayout,
  flags: ParsedFlags,
  defaults: LocalClusterDefaults,
): Promise<RunningCluster> {
  const { shape, isNew } = resolveClusterTopology(layout, flags, defaults);
  const first = { nodes: shape.nodes.length, data: layout.data(shape.nodes[0]?.name ?? '') };
  const common = { ...defaults.common, ...(await addressRangeSettingsOnHost(flags, first)) };
  const engine = await checkContainerEngineAndDisk(layout, shape, isNew);
  await requireClusterPortsFree(portsOfStoppedNodes(layout, shape), { shape, isNew });
  await createGitIgnoredDirectory(layout.directory);
  const started = performance.now();
  if (isNew || !isNonEmptyFile(layout.shapeFile)) await writeClusterTopology(layout, shape);
  const signal = abortOnInterrupt();
  const before = shape.nodes.map(({ name }) => name).filter((name) => runningNodePid(layout, name) !== undefined);
  const taken = before.length === 0 ? await findOccupiedIngressPorts(shape) : [];
  let outcome: Started;
  try {
    outcome = await showingProgress(
      'starting the nodes',
      runUnlessInterrupted(signal, () => startAll(layout, shape, { isNew, common, signal })),
    );
  } catch (error) {
    // Stop only the nodes that this command started. Nodes that were already running, and existing containers, keep
    // running.
    await stopAllNodes(layout, { keep: !isNew, except: before, isQuiet: true });
    // A failed first start removes its directory, which would otherwise make the next start fail.
    if (isNew && !isNonEmptyFile(layout.kubeconfig))
      for (const name of clusterFilesIn(layout)) rmSync(join(layout.directory, name), REMOVE_WHILE_WRITTEN);
    throw error;
  }
  await printSummary(
    layout,
    shape,
    readLeaderTimings(layout, shape, outcome.status.leader),
    outcome,
    performance.now() - started,
  );
  const nodes = shape.nodes.map(({ name }) => ({ name, data: layout.data(name) }));
  printRuntimes({ directory: layout.directory, nodes, setting: shape.runtime }, engine);
  await printLimits(layout, shape);
  // When the nodes run in a container, the outer command prints the ports and next steps instead.
  if (nodeContainerName() === undefined) {
    printIngressPorts(shape, taken);
    printNextSteps(layout, shape.nodes.length - outcome.missing.size);
  }
  return {
    signal,
    wasRunning: before.length > 0,
    // A node that a fault has killed comes back.
    isRunning: () =>
      Promise.resolve(
        shape.nodes.some(
          ({ name }) => listLiveKeepers(layout.data(name)).length > 0 || runningNodePid(layout, name) !== undefined,
        ),
      ),
    stop: (options) => stopAllNodes(layout, options),
  };
}

async function startAll(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  { isNew, common, signal }: { isNew: boolean; common: CommonNodeSettings; signal: AbortSignal },
): Promise<Started> {
  // The kubeconfig is the last file that a first start writes.
  if (!isNonEmptyFile(layout.kubeconfig)) await startFirstNode(layout, shape, common);
  signal.throwIfAborted();
  await writeMissingSettings(layout, shape, common);
  // Nodes with data start first, because a node without data joins through them.
  const idle = shape.nodes.filter(({ name }) => runningNodePid(layout, name) === undefined);
  const known = shape.nodes.filter((node) => nodeHasData(layout, node)).map(({ name }) => name);
  for (const node of idle.toSorted((a, b) => Number(known.includes(b.name)) - Number(known.includes(a.name)))) {
    await configureEmptyNodeToJoin(layout, shape, node);
    // Abort here if interrupted; an interrupted start stops the nodes that it has started.
    signal.throwIfAborted();
    await spawnServer(layout, node.name);
  }
  return await waitFor('a leader with every node ready', NODE_READY_DEADLINE_MS, async () => {
    const ended = shape.nodes.map(({ name }) => name).filter((name) => runningNodePid(layout, name) === undefined);
    const [first] = ended;
    // Continue despite a failed node if a majority remains: two of three nodes must be able to form the cluster when
    // the third node's disk is damaged.
    if (first !== undefined && (isNew || 2 * ended.length >= shape.nodes.length))
      requireNodeProcessRunning(layout, first);
    const status = await fetchClusterStatus(layout, shape);
    const missing = new Map(
      ended.map((name) => [
        name,
        `exited while starting; last log line (${layout.log(name)}): ${readNodeLogTail(layout, name, 1)}`,
      ]),
    );
    for (const { name, removed } of status.nodes)
      if (removed && known.includes(name)) missing.set(name, removedNodeMessage(name));
    if (status.leader === null || !status.nodes.every(({ name, ready }) => ready || missing.has(name)))
      return undefined;
    for (const name of missing.keys()) await stopNodeProcess(layout, name, NODE_STOP_GRACE_MS);
    return { status, missing };
  });
}

async function printSummary(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  times: NodeTimingSettings,
  { status, missing }: Started,
  elapsedMs: number,
): Promise<void> {
  const running = status.nodes.filter(({ name }) => !missing.has(name));
  const names = running.map((node) => node.name).join(' ');
  const pids = running.map((node) => node.pid).join(' ');
  const ports = shape.nodes.map((node) => `:${node.apiPort} ${node.name}`).join(' ');
  const seconds = (ms: number): number => Math.round(ms / 100) / 10;
  printStatusLine(
    '✔',
    `${running.length} node${running.length === 1 ? '' : 's'}`,
    `${names} (pids ${pids}) · leader ${status.leader}, term ${status.term}   ${seconds(elapsedMs)} s`,
  );
  for (const [name, why] of missing) printStatusLine('!', name, withUserInvocation(why));
  printStatusLine('✔', 'api', `https://127.0.0.1:${shape.sharedPort} (any node) · ${ports}`);
  const isRunning = ({ name }: { name: string }): boolean => running.some((node) => node.name === name);
  await printHealth(async () => (await fetchClusterStatus(layout, shape)).health.filter(isRunning), printStatusLine);
  printReach(layout, shape);
  printStatusLine(
    ' ',
    'failover',
    `a node that stops answering is not ready after ${seconds(times.nodeGraceMs)} s, and its Pods move ${seconds(times.podEvictionMs)} s later (Kubernetes: 40 s and 300 s)`,
  );
}

function printReach(layout: ClusterFileLayout, shape: ClusterTopology): void {
  if (!areAllNodesLocal(layout, shape))
    return printStatusLine(
      '!',
      'reached by',
      "other machines too, at node ports and host ports: a node has 'local: false'",
    );
  printStatusLine(
    ' ',
    'reached by',
    "this machine only, including Ingresses; use '--host ADDRESS' to serve other machines",
  );
  const runsProcesses = keptRuntimeKind(layout.data(shape.nodes[0]?.name ?? '')) === 'process';
  // Only root can give a process a network of its own.
  if (runsProcesses && (process.getuid?.() !== 0 || findNetworkTools().tools === undefined))
    printStatusLine(
      ' ',
      '',
      "Pods share this machine's network, so others reach a program that listens on 0.0.0.0 and not on $POD_IP",
    );
}

/** Prints the limitations that follow from where the nodes run. */
async function printLimits(layout: ClusterFileLayout, shape: ClusterTopology): Promise<void> {
  if (nodeContainerName() !== undefined) {
    const { missingHere } = await import('#src/volumes/process/devices/device.ts');
    const missing = missingHere();
    if (missing !== undefined) printStatusLine('!', 'volumes', `only local volumes work: ${missing}`);
    return;
  }
  const usesDocker = keptRuntimeKind(layout.data(shape.nodes[0]?.name ?? '')) === 'docker';
  if (!usesDocker || (process.getuid?.() === 0 && findNetworkTools().tools !== undefined)) return;
  const limit = 'Pods reach no Service, DNS or API, since the nodes run on this machine without root or network tools';
  printStatusLine('!', 'limited', limit);
  const data = dataFlagSuffix(layout.directory);
  const move = `'kontiki down${data}' and 'kontiki up --nodes-in container${data}' move it into a container, where they do`;
  printStatusLine(' ', '', withUserInvocation(move));
}
