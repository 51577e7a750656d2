/** `kontiki up --nodes COUNT` on a local cluster that has fewer nodes: adds the others to its files, for the start that follows. */
import { readFileSync } from 'node:fs';
import { isNonEmptyFile, writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { parseKubeconfigAdmin, withMissingKubeconfigEntries } from '#src/host/kubeconfig-file.ts';
import { writeOutputFile } from '#src/host/output-file.ts';
import { stopAllNodes } from '../commands/cluster/down.ts';
import { editNodeSettingsFile } from '../machine/settings-file.ts';
import { type ParsedFlags, readIntegerFlag } from '../usage.ts';
import { formatLocalKubeconfig } from './cluster-naming.ts';
import { listTopologyNodes, nodeHostingModeOf, resolveClusterTopology } from './cluster-shape.ts';
import { writeClusterStoppedMarker } from './down-notice.ts';
import { readCommonSettings, writeMissingSettings } from './first-start.ts';
import { type ClusterFileLayout, type ClusterTopology, readNodeContainerInfo } from '#src/local/layout.ts';
import { portsOfStoppedNodes, requireClusterPortsFree } from './start-checks.ts';
import { printStatusLine } from './start-lines.ts';
import { type LocalClusterDefaults, NODE_COUNT_RANGE } from './up-flags.ts';

/** Does nothing unless `--nodes` exceeds the nodes of a cluster that has run. @throws UsageError, and those of a stop. */
export async function addRequestedNodes(
  layout: ClusterFileLayout,
  flags: ParsedFlags,
  defaults: LocalClusterDefaults,
): Promise<void> {
  if (flags.values['nodes'] === undefined || !isNonEmptyFile(layout.kubeconfig)) return;
  if (![layout.shapeFile, layout.containerFile].some(isNonEmptyFile)) return;
  // Other flags that contradict the cluster are refused before anything changes.
  const others = { ...flags, values: { ...flags.values, nodes: undefined, faults: undefined } };
  const { shape: before } = resolveClusterTopology(layout, others, defaults);
  const count = readIntegerFlag(flags, 'nodes', defaults.nodes, NODE_COUNT_RANGE);
  const added = listTopologyNodes(before.sharedPort, count).slice(before.nodes.length);
  if (added.length === 0) return;
  const shape = { ...before, nodes: [...before.nodes, ...added] };
  const ports = portsOfStoppedNodes(layout, { ...shape, nodes: added }).filter(({ port }) => port !== shape.sharedPort);
  await requireClusterPortsFree(ports, { shape, isNew: false });
  const names = added.map(({ name }) => name).join(' ');
  printStatusLine(' ', 'adding', `${names}; the other nodes and their Pods start again`);
  // A node's ports and limits depend on how many others share its machine, so all of them restart.
  await writeClusterStoppedMarker(layout);
  await addKubeconfigContexts(layout, shape);
  await (nodeHostingModeOf(layout) === 'container' ? addInContainer : addOnMachine)(layout, shape);
}

/** The topology is written last, so an interrupted command leaves the former cluster, and can be repeated. */
async function addOnMachine(layout: ClusterFileLayout, shape: ClusterTopology): Promise<void> {
  await stopAllNodes(layout, { keep: false, isQuiet: true });
  await writeMissingSettings(layout, shape, readCommonSettings(layout, shape));
  for (const { name } of shape.nodes)
    await editNodeSettingsFile(layout.settings(name), (file) => file.setIn(['hostShare', 'count'], shape.nodes.length));
  await writePrivateFileAtomically(layout.shapeFile, `${JSON.stringify(shape, null, 2)}\n`);
}

/** The `up` in the container gets the recorded count as `--nodes`, and adds the nodes there. */
async function addInContainer(layout: ClusterFileLayout, shape: ClusterTopology): Promise<void> {
  const { stopClusterInContainer } = await import('../commands/cluster/in-container.ts');
  await stopClusterInContainer(layout, { keep: false, isQuiet: true });
  const record = { ...readNodeContainerInfo(layout), shape };
  await writePrivateFileAtomically(layout.containerFile, `${JSON.stringify(record, null, 2)}\n`);
}

async function addKubeconfigContexts(layout: ClusterFileLayout, shape: ClusterTopology): Promise<void> {
  const own = readFileSync(layout.kubeconfig, 'utf8');
  const credentials = parseKubeconfigAdmin(own, shape.clusterName);
  if (credentials === undefined) return;
  const text = withMissingKubeconfigEntries(own, formatLocalKubeconfig(layout, shape, credentials));
  await writeOutputFile(layout.kubeconfig, text, { isSecret: true });
}
