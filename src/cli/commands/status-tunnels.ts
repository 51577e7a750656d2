/** The line of `kontiki status` about nodes that have automatically fallen back to the tunnel. */
import type { Node } from '#src/api/objects/node.ts';
import { describeTunnels } from '#src/network/pod-paths.ts';
import { askNode, readCredentials } from '../local/admin.ts';
import type { Layout, Shape } from '../local/layout.ts';

const ANSWER_MS_MAX = 3000;

/**
 * Queries the Nodes and returns the lines about tunnel fallback. `node` is the node to query: the leader, or another
 * node that responds.
 */
export async function tunnelLines(layout: Layout, shape: Shape, node: string): Promise<string[]> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0];
  // A local cluster runs on one machine, so it has no tunnels.
  if (asked === undefined || !shape.partial) return [];
  const request = { method: 'GET', path: '/api/v1/nodes', timeoutMs: ANSWER_MS_MAX };
  const nodes = (await askNode(readCredentials(layout), asked, request)) as { items?: Node[] } | undefined;
  return describeTunnels(nodes?.items ?? []);
}
