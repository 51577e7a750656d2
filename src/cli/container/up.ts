/** `kontiki up` for a cluster whose nodes run in a container: prepares that container, and runs `up` in it. */
import { randomBytes } from 'node:crypto';
import { readFileSync, rmSync } from 'node:fs';
import { posix } from 'node:path';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { callDockerOrDefault } from '#src/drivers/docker/engine.ts';
import {
  isNonEmptyFile,
  createGitIgnoredDirectory,
  pathExistsOrThrow,
  writeFileIfAbsent,
} from '#src/host/cluster-files.ts';
import {
  type ClusterFileLayout,
  type ClusterTopology,
  type NodeContainerInfo,
  readNodeContainerInfo,
} from '#src/local/layout.ts';
import { abortOnInterrupt } from '../local/interruption.ts';
import type { RunningCluster } from '../local/running-cluster.ts';
import { printStatusLine } from '../local/start-lines.ts';
import { withUserInvocation } from '#src/local/self.ts';
import type { ParsedFlags } from '../usage.ts';
import { stopContainerCluster } from '../commands/cluster/in-container.ts';
import { connectToContainerEngine, type InspectedContainerEngine } from './engine.ts';
import { copyFilesToContainer, execAndCaptureOutput } from './exec.ts';
import { ensurePortForwarder } from './forwarder.ts';
import { nodeContainerImage } from './image.ts';
import { updateKubeconfigCredentials } from './kubeconfig.ts';
import {
  createClusterDataVolume,
  findNodeContainer,
  hasPodContainers,
  killNodeContainer,
  type NodeContainer,
  removeContainerAndVolume,
  runningNodeContainerImage,
  startNodeContainer,
  stopNodesAndRemovePods,
} from './node-container.ts';
import { runKontikiInContainer } from './run-inside.ts';

/** The flags that the outer command handles. All others are passed to `kontiki up` in the container. */
const OWN_FLAGS = ['data', 'config', 'fresh', 'detach', 'keep', 'nodes-in', 'json'];
const CONFIG_INSIDE = '/tmp/up.yaml';

export interface NodeContainerStartOptions {
  layout: ClusterFileLayout;
  shape: ClusterTopology;
  flags: ParsedFlags;
  /** Throws if this machine cannot listen on the cluster's ports. */
  checkPorts(): Promise<void>;
  /** Puts data into a new cluster's container before its nodes start. */
  seed?: ((container: NodeContainer) => Promise<void>) | undefined;
}

export type NodeContainerStartResult =
  /** `exitCode` means that the start failed, and that `kontiki up` in the container has already printed the reason. */
  { exitCode: number } | RunningCluster;

/**
 * Starts the nodes' container and the cluster in it.
 * @throws CLI_STARTING, CLI_NO_IMAGE, CLI_NO_VOLUME, CLI_FORWARDER, RUNTIME_*.
 */
export async function startClusterInContainer(start: NodeContainerStartOptions): Promise<NodeContainerStartResult> {
  const { layout, flags } = start;
  const engine = await connectToContainerEngine();
  const isNew = !pathExistsOrThrow(layout.containerFile);
  const record = isNew ? newRecord(engine, start.shape) : readNodeContainerInfo(layout);
  // Create the volume if no kubeconfig exists yet, because the first start may have been killed before it did so.
  if (!isNew && !isNonEmptyFile(layout.kubeconfig) && record.engine === engine.where)
    await createClusterDataVolume(engine, record.name, layout);
  if (!isNew) await findNodeContainer(engine, layout, record);
  const running = await runningNodeContainerImage({ engine, name: record.name });
  const image = nodeContainerImage(engine);
  if (running === undefined) {
    await start.checkPorts();
    await image.ensure((doing) => printStatusLine(' ', 'image', doing));
  }
  // Handle Ctrl-C from here on. Before this point there is nothing to clean up.
  const signal = abortOnInterrupt();
  if (isNew) await createCluster(engine, layout, record);
  const container = await findNodeContainer(engine, layout, record);
  let isStarted = false;
  try {
    if (running === undefined) await startNodeContainer(container, image.name);
    // The container was killed, and the Pods' network was lost with it, so remove those Pods.
    if (running === undefined && !isNew && (await hasPodContainers(container))) await stopNodesAndRemovePods(container);
    printStatusLine('✔', 'container', `the nodes run in ${record.name} on the engine at ${engine.where}`);
    if (running !== undefined && !running.endsWith(image.name))
      printStatusLine(
        '!',
        'container',
        withUserInvocation("it has an earlier version of the program until you stop it ('kontiki down')"),
      );
    if (isNew) await start.seed?.(container);
    const exitCode = await upInside(container, { shape: record.shape, flags, signal });
    if (exitCode !== 0) return { exitCode };
    await ensurePortForwarder(layout);
    isStarted = true;
    return {
      signal,
      wasRunning: running !== undefined,
      isRunning: async () => (await runningNodeContainerImage(container)) !== undefined,
      stop: (options) => stopContainerCluster(container, options),
    };
  } finally {
    if (!isStarted && running === undefined) await undoStart(container, isNew);
  }
}

/**
 * Builds the nodes' image in advance, so that `up --fresh` deletes nothing until the image exists.
 * @throws CLI_NO_IMAGE, RUNTIME_*.
 */
export async function buildNodeContainerImage(): Promise<void> {
  await nodeContainerImage(await connectToContainerEngine()).ensure((doing) => printStatusLine(' ', 'image', doing));
}

function newRecord({ where }: InspectedContainerEngine, shape: ClusterTopology): NodeContainerInfo {
  return { version: 1, name: `kontiki-${randomBytes(4).toString('hex')}`, engine: where, shape };
}

async function createCluster(
  engine: InspectedContainerEngine,
  layout: ClusterFileLayout,
  record: NodeContainerInfo,
): Promise<void> {
  await createGitIgnoredDirectory(layout.directory);
  if (!(await writeFileIfAbsent(layout.containerFile, `${JSON.stringify(record, null, 2)}\n`))) {
    const message = `another 'kontiki up' has just started a cluster in ${layout.directory}; wait for that one`;
    throw new KontikiError('CLI_STARTING', message, 'later');
  }
  await createClusterDataVolume(engine, record.name, layout);
}

async function upInside(
  container: NodeContainer,
  { shape, flags, signal }: { shape: ClusterTopology; flags: ParsedFlags; signal: AbortSignal },
): Promise<number> {
  const { engine, name, directory, layout } = container;
  const { config } = flags.values;
  const args = ['up', '--detach', '--nodes-in', 'machine', '--data', directory, ...upFlagsForContainer(shape, flags)];
  if (typeof config === 'string') {
    await copyFilesToContainer(engine, name, [
      { path: CONFIG_INSIDE.slice(1), type: 'file', content: readFileSync(config) },
    ]);
    args.push('--config', CONFIG_INSIDE);
  }
  const exitCode = await runKontikiInContainer(container, args, { signal });
  if (exitCode !== 0) return exitCode;
  const kubeconfig = await execAndCaptureOutput(engine, name, {
    command: ['cat', posix.join(directory, 'kubeconfig')],
  });
  await updateKubeconfigCredentials(layout, shape, kubeconfig.toString());
  return 0;
}

/** Returns the flags for `kontiki up` in the container: the user's flags, with defaults from the recorded topology. */
export function upFlagsForContainer(
  { nodes, sharedPort, runtime, faults, clusterName }: ClusterTopology,
  { values }: ParsedFlags,
): string[] {
  const all: ParsedFlags['values'] = {
    nodes: String(nodes.length),
    port: String(sharedPort),
    runtime,
    ...(faults && { faults }),
    ...values,
    // The container may still run an earlier release, which knows no names.
    name: clusterName,
  };
  // With `auto`, nodes that cannot reach the engine would silently run processes instead of images.
  if (all['runtime'] === 'auto') all['runtime'] = 'docker';
  return Object.entries(all)
    .filter(([name, value]) => !OWN_FLAGS.includes(name) && value !== undefined)
    .map(([name, value]) => (value === true ? `--${name}` : `--${name}=${value}`));
}

/**
 * Cleans up after a failed start. A failed first start leaves nothing behind, so that the next start can use different
 * flags.
 */
async function undoStart(container: NodeContainer, isNew: boolean): Promise<void> {
  if ((await runningNodeContainerImage(container)) !== undefined) {
    // Ignore cleanup errors: the start's own error matters more, and the next `up` or `down` removes any leftovers.
    await stopNodesAndRemovePods(container).catch(() => undefined);
    await killNodeContainer(container);
  }
  if (!isNew) return;
  await removeContainerAndVolume(container);
  const { kubeconfig, containerFile, shapeFile } = container.layout;
  // After a failed move, the cluster on the machine still needs its kubeconfig.
  if (!pathExistsOrThrow(shapeFile)) rmSync(kubeconfig, { force: true });
  rmSync(containerFile, { force: true });
}

/**
 * Returns the IPv4 subnets of the engine's default network. The nodes' container gets an address near the start of one
 * of these subnets.
 */
export async function containerEngineSubnets(): Promise<string[]> {
  const engine = await connectToContainerEngine();
  const network = await callDockerOrDefault(
    engine,
    'network bridge',
    engine.calls.getNetwork('bridge').inspect(),
    undefined,
  );
  return (network?.IPAM?.Config ?? []).flatMap(({ Subnet }) => (Subnet?.includes('.') === true ? [Subnet] : []));
}

export async function isContainerRunning(layout: ClusterFileLayout): Promise<boolean> {
  return (
    (await runningNodeContainerImage({
      engine: await connectToContainerEngine(),
      name: readNodeContainerInfo(layout).name,
    })) !== undefined
  );
}

/** For `up --fresh`: stops the cluster, and removes its container and its data from the engine. */
export async function removeContainerizedCluster(layout: ClusterFileLayout): Promise<void> {
  const engine = await connectToContainerEngine();
  const record = readNodeContainerInfo(layout);
  try {
    const container = await findNodeContainer(engine, layout, record);
    await stopContainerCluster(container, { keep: false, isQuiet: true });
    await removeContainerAndVolume(container);
  } catch (error) {
    // If the user has switched container engines, the cluster may still run on the old engine, and this directory is
    // the only record of it.
    if (!isKontikiError(error, 'CLI_NO_VOLUME') || record.engine !== engine.where) throw error;
  }
}
