/** `kontiki up --fresh`: checks that a new local cluster can start, and only then deletes the old cluster. */
import { existsSync, readdirSync, rmSync } from 'node:fs';
import { join, resolve, sep } from 'node:path';
import { KontikiError } from '#src/base/errors.ts';
import { isNonEmptyFile } from '#src/host/cluster-files.ts';
import {
  addressRangeSettings,
  addressRangeSettingsOnHost,
  requireNoSubnetOverlap,
  requireUsableAddressRanges,
} from './range-flags.ts';
import { stopAllNodes } from '../commands/cluster/down.ts';
import { runningNodePid } from '#src/local/processes.ts';
import { type ParsedFlags, UsageError } from '../usage.ts';
import {
  readNodeContainerInfo,
  readLocalTopology,
  type ClusterFileLayout,
  type ClusterTopology,
} from '#src/local/layout.ts';
import { GIT_IGNORE } from '#src/host/git-ignore.ts';
import type { NodeHostingMode } from '../container/placement.ts';
import { subnetsOfHost } from '#src/drivers/dataplane/routed.ts';
import { listLocalClusterPorts, nodeHostingModeOf } from './cluster-shape.ts';
import { requireClusterPortsFree, requireSuitableContainerEngine } from './start-checks.ts';
import { describeLocalCluster } from './cluster-list.ts';

/** Runs the checks of the new cluster's first start while the old cluster is still untouched. */
export async function requireClusterReplaceable(
  layout: ClusterFileLayout,
  flags: ParsedFlags,
  { shape, placement }: { shape: ClusterTopology; placement: NodeHostingMode },
): Promise<void> {
  const nodes = shape.nodes.length;
  if (placement === 'container') {
    const { ranges } = addressRangeSettings(flags, { nodes });
    if (ranges !== undefined) {
      requireUsableAddressRanges(ranges, { isRouted: true });
      requireNoSubnetOverlap(ranges, await (await import('../container/up.ts')).containerEngineSubnets());
    }
    const { config } = flags.values;
    if (typeof config === 'string' && resolve(config).startsWith(layout.directory + sep))
      throw new UsageError(`--config is ${config}, which --fresh would delete; move it out of ${layout.directory}`);
  } else {
    const { ranges = {} } = await addressRangeSettingsOnHost(flags, { nodes });
    requireNoSubnetOverlap(ranges, subnetsOfHost(undefined));
    if (shape.runtime === 'containerd') await requireContainerd();
    await requireSuitableContainerEngine(shape, true);
  }
  const held = await heldPorts(layout);
  const needed = listLocalClusterPorts(shape.sharedPort, nodes).filter(({ port }) => !held.includes(port));
  await requireClusterPortsFree(needed, { shape, isNew: true });
  if (placement === 'container') await (await import('../container/up.ts')).buildNodeContainerImage();
}

/** Checks that containerd can be used. @throws RUNTIME_*. */
async function requireContainerd(): Promise<void> {
  if (process.getuid?.() !== 0)
    throw new KontikiError('RUNTIME_PERMISSION', '--runtime containerd needs root; use docker or process', 'never');
  const engine = (await import('#src/drivers/cri/client.ts')).connectCri();
  try {
    await engine.call('Version', {});
  } finally {
    engine.close();
  }
}

/** The ports that become free when the cluster in the directory stops. */
async function heldPorts(layout: ClusterFileLayout): Promise<number[]> {
  const portsOf = ({ sharedPort }: ClusterTopology, nodes: ClusterTopology['nodes']): number[] =>
    nodes.length === 0 ? [] : [sharedPort, ...nodes.flatMap(({ apiPort, peerPort }) => [apiPort, peerPort])];
  if (nodeHostingModeOf(layout) === 'container') {
    const { shape } = readNodeContainerInfo(layout);
    const { isContainerRunning } = await import('../container/up.ts');
    return portsOf(shape, (await isContainerRunning(layout)) ? shape.nodes : []);
  }
  if (!isNonEmptyFile(layout.shapeFile)) return [];
  const shape = readLocalTopology(layout);
  return portsOf(
    shape,
    shape.nodes.filter(({ name }) => runningNodePid(layout, name) !== undefined),
  );
}

export async function deleteLocalCluster(layout: ClusterFileLayout): Promise<void> {
  if (!existsSync(layout.directory)) return;
  const placement = nodeHostingModeOf(layout);
  if (placement === undefined && readdirSync(layout.directory).some((name) => name !== GIT_IGNORE)) {
    throw new UsageError(
      `--fresh would remove ${layout.directory}, which holds no cluster; remove it by hand if you are sure`,
    );
  }
  const cluster = describeLocalCluster(layout.directory);
  if (isNonEmptyFile(layout.shapeFile)) await stopAllNodes(layout, { keep: false, isQuiet: true });
  if (placement === 'container') await (await import('../container/up.ts')).removeContainerizedCluster(layout);
  // Removes the content and keeps the directory, which may be a link or a mount point.
  for (const name of readdirSync(layout.directory))
    rmSync(join(layout.directory, name), { recursive: true, force: true });
  if (placement !== undefined) console.log(`  deleted the old ${cluster}, with its data`);
}
