/** The nodes, ports and runtime of a local cluster: from the flags at its first start, and from its directory afterwards. */
import { readdirSync } from 'node:fs';
import { TEMP_FILE_SUFFIX } from '#src/base/ports/atomic-file.ts';
import { KontikiError } from '#src/base/errors.ts';
import { DEFAULT_CLUSTER_NAME } from '#src/cluster/kubeconfig.ts';
import {
  isNonEmptyFile,
  pathExistsOrThrow,
  writePrivateFileAtomically,
  writeFileIfAbsent,
} from '#src/host/cluster-files.ts';
import { CONTAINER_RUNTIME_CHOICES } from '#src/node/settings/setting-table.ts';
import { addressRangeSettings } from './range-flags.ts';
import { readChoiceFlag, readIntegerFlag, type ParsedFlags, PEER_PORT_OFFSET, UsageError } from '../usage.ts';
import {
  readClusterTopology,
  readNodeContainerInfo,
  readLocalTopology,
  type ClusterFileLayout,
  type ClusterTopology,
  type TopologyNode,
} from '#src/local/layout.ts';
import { basePortsOfOtherClusters, readClusterNameFlag } from './cluster-naming.ts';
import { findNextFreeBasePort, findRandomFreeBasePort } from '#src/local/preflight.ts';
import { hasSupervisor } from '../machine/machine.ts';
import type { NodeHostingMode } from '../container/placement.ts';
import {
  FIRST_PORT_RANGE,
  LOCAL_DEFAULTS_FILE,
  type LocalClusterDefaults,
  NODE_COUNT_RANGE,
  readLocalClusterDefaults,
} from './up-flags.ts';

/** Lists the ports that a cluster of `count` nodes uses, starting at `port`. */
export const listLocalClusterPorts = (port: number, count: number): { port: number; use: string }[] => [
  { port, use: 'API shared by all nodes' },
  ...Array.from({ length: count }, (_, i) => [
    { port: port + i + 1, use: `API of n${i + 1}` },
    { port: port + PEER_PORT_OFFSET + i + 1, use: `peer link of n${i + 1}` },
  ]).flat(),
];

/**
 * Replaces `--port 0` with the port of the existing cluster, or with a base port for which all needed ports are free. A
 * cluster with a name of its own and without `--port` gets the next ports that no other cluster has.
 */
export async function chooseClusterBasePort(
  layout: ClusterFileLayout,
  flags: ParsedFlags,
  defaults: LocalClusterDefaults,
): Promise<void> {
  const isNamed = (readClusterNameFlag(flags) ?? DEFAULT_CLUSTER_NAME) !== DEFAULT_CLUSTER_NAME;
  if (isNamed && flags.values['port'] === undefined && !hasSupervisor(layout.directory))
    flags.values['port'] = String(await basePortOfNamedCluster(layout, flags, defaults));
  if (flags.values['port'] !== '0') return;
  if (flags.values['host'] !== undefined || hasSupervisor(layout.directory))
    throw new UsageError('--port 0 is for a local cluster; other machines need a fixed port to join');
  const isResumed = flags.values['fresh'] !== true && [layout.shapeFile, layout.containerFile].some(isNonEmptyFile);
  const count = readIntegerFlag(flags, 'nodes', defaults.nodes, NODE_COUNT_RANGE);
  const port = isResumed
    ? readClusterTopology(layout).sharedPort
    : await findRandomFreeBasePort((first) => listLocalClusterPorts(first, count));
  flags.values['port'] = String(port);
}

async function basePortOfNamedCluster(
  layout: ClusterFileLayout,
  flags: ParsedFlags,
  defaults: LocalClusterDefaults,
): Promise<number> {
  if ([layout.shapeFile, layout.containerFile].some(isNonEmptyFile)) return readClusterTopology(layout).sharedPort;
  const builtIn = readLocalClusterDefaults(LOCAL_DEFAULTS_FILE).port;
  if (defaults.port !== builtIn) return defaults.port;
  // The search begins after the default port, which stays free for the default cluster.
  const count = readIntegerFlag(flags, 'nodes', defaults.nodes, NODE_COUNT_RANGE);
  const reserved = basePortsOfOtherClusters(layout);
  let port: number | undefined = builtIn;
  do port = await findNextFreeBasePort(port, FIRST_PORT_RANGE.max, (first) => listLocalClusterPorts(first, count));
  while (port !== undefined && reserved.includes(port));
  return port ?? 0;
}

export const listTopologyNodes = (sharedPort: number, count: number): TopologyNode[] =>
  Array.from({ length: count }, (_, i) => ({
    name: `n${i + 1}`,
    apiPort: sharedPort + i + 1,
    peerPort: sharedPort + PEER_PORT_OFFSET + i + 1,
  }));

export function topologyFromFlags(flags: ParsedFlags, defaults: LocalClusterDefaults): ClusterTopology {
  const count = readIntegerFlag(flags, 'nodes', defaults.nodes, NODE_COUNT_RANGE);
  const port = readIntegerFlag(flags, 'port', defaults.port, FIRST_PORT_RANGE);
  // Validate the address ranges with the other flags, before --fresh deletes anything.
  addressRangeSettings(flags, { nodes: flags.values['host'] === undefined ? count : 1 });
  const clusterName = readClusterNameFlag(flags) ?? DEFAULT_CLUSTER_NAME;
  return {
    version: 1,
    ...(clusterName !== DEFAULT_CLUSTER_NAME && { clusterName }),
    sharedPort: port,
    runtime: readChoiceFlag(flags, 'runtime', defaults.runtime, CONTAINER_RUNTIME_CHOICES),
    nodes: listTopologyNodes(port, count),
    ...(flags.values['faults'] === true && { faults: true }),
  };
}

/**
 * Lists the files in the data directory that belong to a cluster, ignoring logs and the incomplete files of a failed
 * start.
 */
export function clusterFilesIn({ directory }: ClusterFileLayout): string[] {
  return readdirSync(directory).filter(
    (name) => !name.startsWith('.') && !/\.log(\.1)?$/.test(name) && !name.endsWith(TEMP_FILE_SUFFIX),
  );
}

/**
 * Determines the cluster's topology. A topology stored on disk takes precedence, and a flag that contradicts it is
 * rejected rather than ignored.
 */
export function resolveClusterTopology(
  layout: ClusterFileLayout,
  flags: ParsedFlags,
  defaults: LocalClusterDefaults,
): { shape: ClusterTopology; isNew: boolean } {
  const wanted = topologyFromFlags(flags, defaults);
  const isInContainer = nodeHostingModeOf(layout) === 'container';
  if (nodeHostingModeOf(layout) === undefined) {
    const left = pathExistsOrThrow(layout.directory) ? clusterFilesIn(layout) : [];
    if (left.length > 0) {
      throw new UsageError(
        `--data ${layout.directory} is not empty and holds no cluster (found ${left.slice(0, 3).join(', ')}); name an empty directory`,
      );
    }
    return { shape: wanted, isNew: true };
  }
  if (!isInContainer && !isNonEmptyFile(layout.shapeFile)) {
    const note = `use the same flags as at the first start`;
    console.log(`  ! ${layout.shapeFile} was empty, probably after a power cut, and has been recreated; ${note}`);
    return { shape: wanted, isNew: false };
  }
  const shape = isInContainer ? readNodeContainerInfo(layout).shape : readLocalTopology(layout);
  const conflicts = [
    flags.values['name'] !== undefined &&
      wanted.clusterName !== shape.clusterName &&
      `--name ${wanted.clusterName ?? DEFAULT_CLUSTER_NAME} (its name is ${shape.clusterName ?? DEFAULT_CLUSTER_NAME})`,
    flags.values['nodes'] !== undefined &&
      wanted.nodes.length !== shape.nodes.length &&
      `--nodes ${wanted.nodes.length} (it has ${shape.nodes.length})`,
    flags.values['port'] !== undefined &&
      wanted.sharedPort !== shape.sharedPort &&
      `--port ${wanted.sharedPort} (it uses ${shape.sharedPort})`,
    flags.values['runtime'] !== undefined &&
      wanted.runtime !== shape.runtime &&
      `--runtime ${wanted.runtime} (it uses ${shape.runtime})`,
  ].filter((one) => one !== false);
  if (conflicts.length > 0) throw flagConflictError(layout, conflicts);
  if (wanted.faults === true && shape.faults !== true)
    console.log('  this cluster takes faults without --faults; for those of claims, use --default-class replicated');
  return { shape, isNew: false };
}

export const flagConflictError = ({ directory }: ClusterFileLayout, flags: readonly string[]): UsageError =>
  new UsageError(
    `the cluster in ${directory} was created with other flags: ${flags.join('; ')}; leave the flag out; --fresh removes this cluster with all its data, and creates a new one`,
  );

/**
 * Returns whether the directory's nodes run on the host or in a container, or undefined if the directory has no
 * cluster.
 */
export function nodeHostingModeOf(layout: ClusterFileLayout): NodeHostingMode | undefined {
  if (pathExistsOrThrow(layout.shapeFile)) return 'machine';
  return pathExistsOrThrow(layout.containerFile) ? 'container' : undefined;
}

/** Writes the cluster's topology file. @throws CLI_STARTING if another command has written it in the meantime. */
export async function writeClusterTopology(layout: ClusterFileLayout, shape: ClusterTopology): Promise<void> {
  const text = `${JSON.stringify(shape, null, 2)}\n`;
  // An empty topology file is left over from a power failure; it does not mean that another command has just begun.
  if (pathExistsOrThrow(layout.shapeFile) && !isNonEmptyFile(layout.shapeFile))
    await writePrivateFileAtomically(layout.shapeFile, text);
  else if (!(await writeFileIfAbsent(layout.shapeFile, text))) {
    const message = `another 'kontiki up' has just started a cluster in ${layout.directory}; wait for that one`;
    throw new KontikiError('CLI_STARTING', message, 'later');
  }
}
