/** Gives a new local cluster its name, and a cluster that `kontiki up --name` asks for its directory and its ports. */
import { basename, dirname, resolve } from 'node:path';
import { DEFAULT_CLUSTER_NAME, formatKubeconfigText } from '#src/cluster/kubeconfig.ts';
import { nodeContainerName } from '#src/drivers/system/node-container.ts';
import type { KubeconfigAdminCredentials } from '#src/host/kubeconfig-file.ts';
import { readLocalClusterName } from '#src/host/local-cluster-name.ts';
import { LOCAL_CLUSTER_DIRECTORY } from '#src/local/default-data.ts';
import { type ParsedFlags, UsageError } from '../usage.ts';
import { findLocalClusters, holdsLocalCluster, type ListedCluster } from './cluster-list.ts';
import {
  type ClusterFileLayout,
  clusterFileLayoutOf,
  type ClusterTopology,
  readClusterTopology,
} from '#src/local/layout.ts';
import { isPortListening } from '#src/local/preflight.ts';

const NAME_CHARS_MAX = 40;
/** The contexts of the default cluster's nodes are `kontiki-n1` and so on. A kubeconfig reads the other words as no text. */
const RESERVED_NAME = /-n\d$|^(y|n|yes|no|on|off|true|false|null)$/;

const isClusterName = (name: string): boolean =>
  /^[a-z]([-a-z0-9]*[a-z0-9])?$/.test(name) && name.length <= NAME_CHARS_MAX && !RESERVED_NAME.test(name);

/** Whether the cluster belongs in the user's list. The `up` in the nodes' container leaves that to the one outside. */
export const isListedCluster = (): boolean =>
  process.env['KONTIKI_THROWAWAY'] === undefined && nodeContainerName() === undefined;

/** Returns the value of `up --name` for a local cluster. @throws UsageError. */
export function readClusterNameFlag({ values: { name, host } }: ParsedFlags): string | undefined {
  if (typeof name !== 'string' || host !== undefined) return undefined;
  if (isClusterName(name)) return name;
  const rule = `lower-case letters, digits and -, begin with a letter, and have at most ${NAME_CHARS_MAX} characters`;
  throw new UsageError(
    `--name is '${name}'; ${RESERVED_NAME.test(name) ? 'that name is reserved, so choose another' : `it must be ${rule}`}`,
  );
}

/** Returns the directory of the cluster with this name, or the one for a new cluster. */
export function directoryForClusterName(name: string): string {
  if (name === DEFAULT_CLUSTER_NAME) return LOCAL_CLUSTER_DIRECTORY;
  return findLocalClusters().find((one) => one.name === name)?.directory ?? `${LOCAL_CLUSTER_DIRECTORY}-${name}`;
}

/** The name that a directory suggests. Projects all have `.kontiki`, so there it is that of the project. */
function nameOfDirectory(directory: string): string {
  const own = basename(directory) === LOCAL_CLUSTER_DIRECTORY ? basename(dirname(directory)) : basename(directory);
  const words = own.toLowerCase().match(/[a-z0-9]+/g) ?? [];
  // The end is left free for a number.
  const name = words
    .join('-')
    .slice(0, NAME_CHARS_MAX - 4)
    .replace(/-$/, '');
  return isClusterName(name) ? name : 'cluster';
}

async function isRunning({ directory }: ListedCluster): Promise<boolean> {
  try {
    return await isPortListening('127.0.0.1', readClusterTopology(clusterFileLayoutOf(directory)).sharedPort);
  } catch {
    return false; // Its files are damaged, or belong to another user.
  }
}

/**
 * Returns the name of the cluster that `up` starts in `layout`. An existing cluster keeps its name, also through
 * `--fresh`.
 * @throws UsageError if another cluster has the name of the flag.
 */
export async function chooseClusterName(layout: ClusterFileLayout, flags: ParsedFlags): Promise<string> {
  const wanted = readClusterNameFlag(flags);
  if (wanted === undefined && holdsLocalCluster(layout.directory)) return readLocalClusterName(layout.directory);
  if (!isListedCluster() || wanted === DEFAULT_CLUSTER_NAME) return wanted ?? DEFAULT_CLUSTER_NAME;
  const others = findLocalClusters().filter(({ directory }) => directory !== layout.directory);
  const holderOf = (name: string): ListedCluster | undefined => others.find((one) => one.name === name);
  if (wanted !== undefined) {
    const holder = holderOf(wanted);
    if (holder === undefined) return wanted;
    throw new UsageError(`--name is '${wanted}', which the cluster in ${holder.directory} has; choose another name`);
  }
  if (layout.directory === resolve(LOCAL_CLUSTER_DIRECTORY)) {
    const rivals = await Promise.all(others.filter(({ name }) => name === DEFAULT_CLUSTER_NAME).map(isRunning));
    if (!rivals.includes(true)) return DEFAULT_CLUSTER_NAME;
  }
  const base = nameOfDirectory(layout.directory);
  const numbered = others.map((_, at) => `${base}-${at + 2}`);
  return [base, ...numbered].find((name) => holderOf(name) === undefined)!;
}

/** Returns the API ports of the other clusters, which keep them while they are stopped. */
export function basePortsOfOtherClusters(layout: ClusterFileLayout): number[] {
  return findLocalClusters().flatMap(({ directory }) => {
    try {
      return directory === layout.directory ? [] : [readClusterTopology(clusterFileLayoutOf(directory)).sharedPort];
    } catch {
      return []; // Its files are damaged, or belong to another user.
    }
  });
}

export function formatLocalKubeconfig(
  { directory }: ClusterFileLayout,
  { clusterName = DEFAULT_CLUSTER_NAME, sharedPort, nodes }: ClusterTopology,
  { authorityPem, certificatePem, privateKeyPem }: KubeconfigAdminCredentials,
): string {
  return formatKubeconfigText({
    clusterName,
    // Scripts of earlier releases name only the directory, and may use the contexts kontiki and kontiki-n1.
    hasUnnamedContexts: clusterName.replace(/-\d+$/, '') === nameOfDirectory(directory).replace(/-\d+$/, ''),
    authorityPem,
    certificatePem,
    privateKeyPem,
    defaultServer: `https://127.0.0.1:${sharedPort}`,
    nodes: nodes.map(({ name, apiPort }) => ({ name, server: `https://127.0.0.1:${apiPort}` })),
  });
}
