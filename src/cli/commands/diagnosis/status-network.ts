/** The lines of `kontiki status` that follow from the Nodes: fallbacks to the tunnel, and the addresses of the sites. */
import type { Node } from '#src/api/objects/node.ts';
import { isLocalNode } from '#src/network/node-facts.ts';
import { describeTunnels } from '#src/network/pod-paths.ts';
import { describeSiteAddresses, type SeenMembers } from '#src/network/site-address/losses.ts';
import { readRequestCredentials, sendRequestToNode } from '#src/local/admin.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';

const ANSWER_MS_MAX = 3000;

/** `node` is the node to query: the leader, or another node that responds. */
export async function fetchNetworkStatusLines(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  { node, ...seen }: SeenMembers & { node: string | undefined },
): Promise<{ tunnels: string[]; sites: string[] }> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0];
  // A local cluster runs on one machine, so it has no tunnels, and loses all addresses at once.
  if (node === undefined || asked === undefined || !shape.partial) return { tunnels: [], sites: [] };
  // A node answers this from its own state, also without a leader.
  const request = { method: 'GET', path: '/api/v1/nodes?resourceVersion=0', timeoutMs: ANSWER_MS_MAX };
  const { items } = ((await sendRequestToNode(readRequestCredentials(layout), asked, request)) ?? {}) as {
    items?: Node[];
  };
  if (items === undefined) return { tunnels: [], sites: [`unknown, because ${asked.name} did not list the Nodes`] };
  // A local cluster that was reached through KUBECONFIG shows only now what it is.
  if (items.every(isLocalNode)) return { tunnels: [], sites: [] };
  return { tunnels: describeTunnels(items), sites: describeSiteAddresses(items, seen) };
}
