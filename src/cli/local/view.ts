/**
 * Collects what commands know about a cluster: the reports of the nodes that answer, and the leader's view of all members. One
 * node that answers is enough for that.
 */
import type { ReplicaStatus } from '#src/consensus/replica/replica.ts';
import type { NodeStatus } from '#src/node/node.ts';
import type { Overview } from '#src/node/overview.ts';
import { askAll, askNode, readCredentials } from './admin.ts';
import type { Layout, Shape } from './layout.ts';

export interface View {
  /** The report of each node that answers, by name. */
  answers: Map<string, NodeStatus>;
  /** By name in the shape: why a running node does not answer. */
  troubles: Map<string, string>;
  odd: ReadonlyMap<string, string>;
  /** The leader's own status, if there is a leader. */
  leader: NodeStatus | undefined;
  /** The node whose view is shown: the leader, or without one the best informed node; undefined when no node answers. */
  voice: NodeStatus | undefined;
  /** Members that answered no node, with the reason. */
  silent: Record<string, string>;
  /** The nodes that run an older release. */
  older: readonly string[];
  /** The losses that the cluster survives now; null without a leader. */
  survival: string | null;
}

export async function viewOf(layout: Layout, shape: Shape): Promise<View> {
  const asked = await askAll(layout, shape);
  const answers = new Map([...asked.answers].map(([name, answer]) => [shape.partial ? answer.name : name, answer]));
  const credentials = readCredentials(layout);
  let overview: Overview | undefined;
  // Asks the best informed nodes first, because an isolated node knows less than the others.
  for (const [name] of [...asked.answers].toSorted(([, a], [, b]) => byKnowledge(a, b))) {
    const node = shape.nodes.find((one) => one.name === name);
    const said = node && (await askNode(credentials, node, { method: 'GET', path: '/cluster/v1/overview' }));
    // An older program has no such route.
    if (said === undefined) continue;
    overview = said as Overview;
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

/** Sorts better informed nodes first: by a known leader, the term, membership, and the commit index. */
function byKnowledge({ replica: a }: NodeStatus, { replica: b }: NodeStatus): number {
  const isLed = ({ leader }: ReplicaStatus): number => Number(leader !== undefined);
  const isMember = ({ self, voters, learners }: ReplicaStatus): number =>
    Number(voters.includes(self) || learners.includes(self));
  return isLed(b) - isLed(a) || b.term - a.term || isMember(b) - isMember(a) || b.commitIndex - a.commitIndex;
}
