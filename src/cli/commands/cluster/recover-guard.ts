/**
 * The guard of `kontiki recover`: a recovery beside a cluster that still runs would create a second one. A machine that
 * accepts no connection counts as lost, since that is what the command is for. One that accepts it and gives no answer
 * may still be running, and stops the recovery.
 */
import type { StoredNodeIdentity } from '#src/cluster/identity.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import { fetchAllNodeStatuses } from '#src/local/admin.ts';
import { clusterFileLayoutOf, readClusterTopology } from '#src/local/layout.ts';
import { isPortListening } from '#src/local/preflight.ts';

const CONNECT_MS = 5000;

export type ClusterLiveness =
  | { state: 'lost' }
  | { state: 'running'; leader: string }
  | { state: 'unknown'; why: string };

/** A node whose state is not known, and an address at which it would listen. */
interface Unheard {
  name: string;
  host: string;
  port: number;
}

/** Asks the nodes that the kubeconfig in a node's directory names. */
export async function observeClusterLiveness(
  directory: string,
  identity: StoredNodeIdentity,
): Promise<ClusterLiveness> {
  const { leader, unheard } = await askNodes(directory, identity).catch(() => ({
    leader: undefined,
    // Without a usable kubeconfig nobody can be asked, but a port still shows that a node is there.
    unheard: Object.entries(identity.peers).map(([member, address]): Unheard => {
      const { hostname, port } = new URL(`wss://${address}`);
      return { name: nodeNameOfMember(member), host: hostname, port: Number(port || 443) };
    }),
  }));
  if (leader !== undefined) return { state: 'running', leader };
  const others = unheard.filter(({ name }) => name !== identity.nodeName);
  const listens = await Promise.all(others.map(({ host, port }) => isPortListening(host, port, CONNECT_MS)));
  const there = others.filter((_node, at) => listens[at]).map(({ name }) => name);
  if (there.length === 0) return { state: 'lost' };
  const why = `this cluster may still be running: ${there.join(', ')} accepted a connection, but gave no status; try again, or stop what runs there`;
  return { state: 'unknown', why };
}

async function askNodes(
  directory: string,
  { clusterId }: StoredNodeIdentity,
): Promise<{ leader: string | undefined; unheard: Unheard[] }> {
  const layout = clusterFileLayoutOf(directory);
  const shape = readClusterTopology(layout);
  const { answers, late } = await fetchAllNodeStatuses(layout, shape);
  // Compare the cluster id, because a cluster restored from a backup accepts the same certificates.
  const ours = [...answers.values()].filter((status) => status.clusterId === clusterId);
  const [leader] = ours.flatMap(({ replica }) => replica.leader ?? []);
  return {
    leader: leader && nodeNameOfMember(leader),
    unheard: shape.nodes
      .filter(({ name }) => late.has(name))
      .map(({ name, host = '127.0.0.1', apiPort }) => ({ name, host, port: apiPort })),
  };
}
