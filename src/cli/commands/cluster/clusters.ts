/** `kontiki clusters`: lists the local clusters of this user. */
import { errorMessageOf } from '#src/base/errors.ts';
import { formatTextTable } from '../../help.ts';
import { findLocalClusters, type ListedCluster } from '../../local/cluster-list.ts';
import { nodeHostingModeOf } from '../../local/cluster-shape.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { findClusterOfKubeconfig } from '../../local/meant-cluster.ts';
import { runningNodePid } from '#src/local/processes.ts';
import { CLUSTER_START_INVOCATION } from '#src/local/self.ts';
import { JSON_FLAG, readFlags } from '../../usage.ts';

export const CLUSTERS_FLAGS = { json: JSON_FLAG } as const;

type ClusterRow = ListedCluster & { kubeconfig: string } & (
    | { state: 'running' | 'stopped'; nodes: number; server: string }
    | { state: 'unknown'; error: string }
  );

export async function clustersCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, CLUSTERS_FLAGS);
  const used = findClusterOfKubeconfig()?.directory;
  const rows = await Promise.all(findLocalClusters().map(examineCluster));
  if (flags.values['json'] === true)
    console.log(JSON.stringify({ clusters: rows.map((row) => ({ ...row, isCurrent: row.directory === used })) }));
  else if (rows.length === 0) console.log(`no local clusters; start one with ${CLUSTER_START_INVOCATION}`);
  else {
    const cells = rows.map((row) => [
      row.directory === used ? '*' : '',
      row.name,
      row.state,
      ...(row.state === 'unknown' ? ['-', '-'] : [String(row.nodes), row.server]),
      row.directory,
    ]);
    console.log(formatTextTable([['CURRENT', 'NAME', 'STATE', 'NODES', 'API', 'DATA'], ...cells]));
    for (const row of rows) if (row.state === 'unknown') console.error(`! ${row.name}: ${row.error}`);
  }
  return 0;
}

async function examineCluster(cluster: ListedCluster): Promise<ClusterRow> {
  const layout = clusterFileLayoutOf(cluster.directory);
  const common = { ...cluster, kubeconfig: layout.kubeconfig };
  try {
    const { nodes, sharedPort } = readClusterTopology(layout);
    const isRunning =
      nodeHostingModeOf(layout) === 'container'
        ? await (await import('../../container/up.ts')).isContainerRunning(layout)
        : nodes.some(({ name }) => runningNodePid(layout, name) !== undefined);
    const server = `https://127.0.0.1:${sharedPort}`;
    return { ...common, state: isRunning ? 'running' : 'stopped', nodes: nodes.length, server };
  } catch (error) {
    return { ...common, state: 'unknown', error: errorMessageOf(error) };
  }
}
