/** `up --json`: one line of JSON on the standard output when the cluster is ready, for the script that has started it. */
import { DEFAULT_CLUSTER_NAME } from '#src/cluster/kubeconfig.ts';
import { localIngressPorts } from '#src/network/ingress/local-ports.ts';
import { type ClusterFileLayout, nodeApiUrl, readClusterTopology } from '#src/local/layout.ts';

/**
 * Redirects all other output to stderr, including that of `up` in a container. Returns the function that prints the
 * JSON line.
 */
export function reserveOutputForJson(layout: ClusterFileLayout): () => void {
  const write = process.stdout.write.bind(process.stdout);
  process.stdout.write = process.stderr.write.bind(process.stderr);
  return () => {
    const { sharedPort, nodes, clusterName = DEFAULT_CLUSTER_NAME } = readClusterTopology(layout);
    const started = {
      name: clusterName,
      kubeconfig: layout.kubeconfig,
      server: `https://127.0.0.1:${sharedPort}`,
      data: layout.directory,
      nodes: nodes.map((node) => ({ name: node.name, server: nodeApiUrl(node) })),
      ingress: localIngressPorts(sharedPort),
    };
    write(`${JSON.stringify(started)}\n`);
  };
}
