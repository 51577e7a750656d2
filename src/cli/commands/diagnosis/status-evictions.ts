/** The lines of `kontiki status` about nodes that are short of a resource, and about evicted Pods. */
import { formatEvictedCount, groupEvictedPodsByCause, nodePressuresOf } from '#src/api/evictions.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { readRequestCredentials, sendRequestToNode } from '#src/local/admin.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';

const ANSWER_MS_MAX = 3000;
const PODS_MAX = 1000;
const CAUSES_SHOWN = 5;
const FAILED = 'status.phase=Failed';

/**
 * Queries the cluster and returns the lines about resource pressure and evictions. `node` is the node to query: the
 * leader, or another node that responds.
 */
export async function fetchEvictionStatusLines(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: string,
): Promise<string[]> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0];
  if (asked === undefined) return [];
  const list = async <T>(path: string) =>
    (await sendRequestToNode(readRequestCredentials(layout), asked, {
      method: 'GET',
      path,
      timeoutMs: ANSWER_MS_MAX,
    })) as { items: T[]; metadata?: { continue?: string } } | undefined;
  const [nodes, pods] = await Promise.all([
    list<Node>('/api/v1/nodes'),
    list<Pod>(`/api/v1/pods?fieldSelector=${encodeURIComponent(FAILED)}&limit=${PODS_MAX}`),
  ]);
  const lines = describeEvictions(nodes?.items ?? [], pods?.items ?? []);
  if (pods?.metadata?.continue) lines.push(`more than ${PODS_MAX} Pods have failed; only these were checked`);
  return lines;
}

export function describeEvictions(nodes: readonly Node[], pods: readonly Pod[]): string[] {
  const short = nodes.flatMap((node) =>
    nodePressuresOf(node).map(
      ({ resource, remedy }) =>
        `${node.metadata.name} is short of ${resource}, so it evicts Pods and refuses new ones: ${remedy}`,
    ),
  );
  const evictions = groupEvictedPodsByCause(pods);
  const evicted = evictions.slice(0, CAUSES_SHOWN).map(({ cause, pods: group }) => {
    const { name, namespace } = (group[0] as Pod).metadata;
    return `${formatEvictedCount(group.length)}: ${cause} ('kontiki why pod/${name} -n ${namespace}')`;
  });
  const others = evictions.slice(CAUSES_SHOWN).flatMap((one) => one.pods).length;
  return [
    ...short,
    ...evicted,
    ...(others > 0 ? [`${formatEvictedCount(others)} for other causes`] : []),
    ...(evicted.length > 0 ? [`'kubectl delete pods -A --field-selector ${FAILED}' removes all failed Pods`] : []),
  ];
}
