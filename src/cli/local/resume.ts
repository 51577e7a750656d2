/** Decides where an existing local cluster starts again. One that has had no container engine takes the one that answers now. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isLoopbackRange } from '#src/cluster/address-ranges.ts';
import type { StoredNodeIdentity } from '#src/cluster/identity.ts';
import { keptRuntimeKind } from '#src/drivers/runtime.ts';
import { isNonEmptyFile, writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { stopAllNodes } from '../commands/cluster/down.ts';
import { chooseNodeHostingMode, type NodeHostingMode } from '../container/placement.ts';
import { editNodeSettingsFile } from '../machine/settings-file.ts';
import { dataFlagSuffix, type ParsedFlags, UsageError } from '../usage.ts';
import { nodeHostingModeOf, topologyFromFlags } from './cluster-shape.ts';
import { type ClusterFileLayout, type ClusterTopology, readLocalTopology } from '#src/local/layout.ts';
import { detectContainerEngine } from '#src/local/preflight.ts';
import { runningNodePid } from '#src/local/processes.ts';
import { nodeHasData } from './rejoin.ts';
import { requireSuitableContainerEngine } from './start-checks.ts';
import type { LocalClusterDefaults } from './up-flags.ts';

/**
 * Returns undefined if the directory has no cluster. `container` for a cluster on the machine means that it moves
 * (../container/move-in.ts).
 * @throws CLI_NO_ENGINE, UsageError.
 */
export async function resumedHostingMode(
  layout: ClusterFileLayout,
  { flags, defaults, wanted }: { flags: ParsedFlags; defaults: LocalClusterDefaults; wanted: NodeHostingMode },
): Promise<NodeHostingMode | undefined> {
  if (!isNonEmptyFile(layout.shapeFile)) return nodeHostingModeOf(layout);
  if (existsSync(layout.containerFile)) await (await import('../container/move-in.ts')).discardInterruptedMove(layout);
  const shape = readLocalTopology(layout);
  if (shape.runtime === 'process' || shape.runtime === 'containerd') return 'machine';
  const hadNoEngine = shape.nodes.some(({ name }) => keptRuntimeKind(layout.data(name)) === 'process');
  const runtime = flags.values['runtime'] === undefined ? shape.runtime : topologyFromFlags(flags, defaults).runtime;
  if (hadNoEngine && runtime !== shape.runtime && (runtime === 'process' || runtime === 'docker'))
    await setRuntime(layout, { ...shape, runtime });
  if (wanted === 'machine' || runtime === 'process') return 'machine';
  if (wanted === 'container') {
    requireStopped(layout, shape, '--nodes-in container');
    if (hasReplicatedVolumes(layout, shape))
      throw new UsageError(
        "--nodes-in container cannot move replicated volumes; make a backup, and use 'kontiki restore --cluster --nodes-in container'",
      );
    return await chooseNodeHostingMode(wanted, runtime);
  }
  if (!hadNoEngine || isRunning(layout, shape) || hasReplicatedVolumes(layout, shape)) return 'machine';
  const node = shape.nodes.find((one) => nodeHasData(layout, one));
  if (node === undefined || (await detectContainerEngine()).version === undefined) return 'machine';
  // Only a move gives the cluster addresses that containers can reach.
  const { ranges } = JSON.parse(
    readFileSync(join(layout.data(node.name), 'identity.json'), 'utf8'),
  ) as StoredNodeIdentity;
  return isLoopbackRange(ranges.pods) ? 'container' : await chooseNodeHostingMode(wanted, runtime);
}

const isRunning = (layout: ClusterFileLayout, { nodes }: ClusterTopology): boolean =>
  nodes.some(({ name }) => runningNodePid(layout, name) !== undefined);

function requireStopped(layout: ClusterFileLayout, shape: ClusterTopology, flag: string): void {
  if (!isRunning(layout, shape)) return;
  const remedy = `stop the cluster with 'kontiki down${dataFlagSuffix(layout.directory)}', and repeat this command`;
  throw new UsageError(`${flag} needs a restart of the nodes; ${remedy}`);
}

const hasReplicatedVolumes = (layout: ClusterFileLayout, { nodes }: ClusterTopology): boolean =>
  nodes
    .map(({ name }) => join(layout.data(name), 'volumes/copies'))
    .some((folder) => existsSync(folder) && readdirSync(folder).length > 0);

/** Stores the runtime of `shape`, as if the cluster's first start had had that flag. */
async function setRuntime(layout: ClusterFileLayout, shape: ClusterTopology): Promise<void> {
  await requireSuitableContainerEngine(shape, false);
  requireStopped(layout, shape, `--runtime ${shape.runtime}`);
  // Containers that have outlived their nodes would stay confined.
  await stopAllNodes(layout, { keep: false, isQuiet: true });
  for (const file of shape.nodes.map(({ name }) => layout.settings(name)).filter(isNonEmptyFile))
    await editNodeSettingsFile(file, (settings) => settings.set('runtime', shape.runtime));
  await writePrivateFileAtomically(layout.shapeFile, `${JSON.stringify(shape, null, 2)}\n`);
}
