/**
 * Collects a command's overview of a cluster: the status of each responding node, and the leader's view of all members.
 * One responding node is enough.
 */
import type { ReplicaStatus } from '#src/consensus/replica/replica.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';
import type { ClusterOverview } from '#src/health/overview.ts';
import { fetchAllNodeStatuses, readRequestCredentials, sendRequestToNode } from './admin.ts';
import type { ClusterFileLayout, ClusterTopology } from './layout.ts';

export interface ClusterStatusView {
  /** The status of each node that responded, keyed by node name. */
  answers: Map<string, KontikiNodeStatus>;
  /** The reason why each running node did not respond, keyed by its name in the topology. */
  troubles: Map<string, string>;
  odd: ReadonlyMap<string, string>;
  /** The leader's own status, if there is a leader. */
  leader: KontikiNodeStatus | undefined;
  /**
   * The status of the node whose view is shown: the leader, or else the best-informed node. Undefined if no node
   * responds.
   */
  voice: KontikiNodeStatus | undefined;
  /** The members that no node could reach, each with the reason. */
  silent: Record<string, string>;
  /** The nodes that run an older release. */
  older: readonly string[];
  /** A description of the failures that the cluster can currently tolerate; null if there is no leader. */
  survival: string | null;
}

export async function fetchClusterStatusView(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
): Promise<ClusterStatusView> {
  const asked = await fetchAllNodeStatuses(layout, shape);
  const answers = new Map([...asked.answers].map(([name, answer]) => [shape.partial ? answer.name : name, answer]));
  const credentials = readRequestCredentials(layout);
  let overview: ClusterOverview | undefined;
  // Query the nodes with the most recent cluster state first, because an isolated node has less information than the
  // rest.
  for (const [name] of [...asked.answers].toSorted(([, a], [, b]) => byKnowledge(a, b))) {
    const node = shape.nodes.find((one) => one.name === name);
    const said = node && (await sendRequestToNode(credentials, node, { method: 'GET', path: '/cluster/v1/overview' }));
    // Try the next node: this one did not respond, or runs an older release without this endpoint.
    if (said === undefined) continue;
    overview = said as ClusterOverview;
    break;
  }
  for (const answer of overview?.nodes ?? []) if (!answers.has(answer.name)) answers.set(answer.name, answer);
  const byTerm = [...answers.values()].toSorted(byKnowledge);
  const leader = byTerm.find(({ replica }) => replica.role === 'leader');
  const by = overview?.nodes.find(({ replica }) => replica.self === overview.by);
  const isOfLeader = by !== undefined && by.replica.self === leader?.replica.self;
  const survival = isOfLeader ? overview?.survival : leader?.survival;
  const voice = leader ?? byTerm[0];
  return {
    answers,
    troubles: asked.troubles,
    odd: asked.odd,
    leader,
    voice,
    silent: overview?.silent ?? {},
    older: overview?.older ?? [],
    survival: survival ?? null,
  };
}

/**
 * Sorts nodes with more recent cluster state first: by whether they know a leader, then by term, membership and commit
 * index.
 */
function byKnowledge({ replica: a }: KontikiNodeStatus, { replica: b }: KontikiNodeStatus): number {
  const isLed = ({ leader }: ReplicaStatus): number => Number(leader !== undefined);
  const isMember = ({ self, voters, learners }: ReplicaStatus): number =>
    Number(voters.includes(self) || learners.includes(self));
  return isLed(b) - isLed(a) || b.term - a.term || isMember(b) - isMember(a) || b.commitIndex - a.commitIndex;
}
