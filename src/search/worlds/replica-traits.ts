/** Summarizes the state of the `replicas` world as a few traits of each node, one bit per trait. */
import { isJoint } from '#src/consensus/raft/configuration.ts';
import type { RaftGroupNode } from '#src/sim/consensus/group-state.ts';
import type { SimRaftGroup } from '#src/sim/consensus/group.ts';
import type { SimStateSummary } from '../world.ts';

const TRAITS = {
  'is down': 1,
  starts: 2,
  leads: 4,
  stands: 8,
  'has several writes under way': 16,
  'installs a snapshot': 32,
  'is in doubt': 64,
  'is damaged': 128,
  'changes the voters': 256,
  'hands over': 512,
  'lacks entries that a log has dropped': 1024,
  'lacks entries that another log still has': 2048,
} as const;

/**
 * The node traits that occur rarely. The simulator's search prefers situations in which one node has several of them.
 */
const RARE = [
  TRAITS['installs a snapshot'],
  TRAITS['is in doubt'],
  TRAITS['is damaged'],
  TRAITS['changes the voters'],
  TRAITS['lacks entries that a log has dropped'],
  TRAITS['lacks entries that another log still has'],
];

/** The traits that a member has only briefly. */
const BRIEF =
  TRAITS['installs a snapshot'] |
  TRAITS['is in doubt'] |
  TRAITS['is damaged'] |
  TRAITS['changes the voters'] |
  TRAITS['hands over'];

/** A bitmask of the short-lived traits that any member has now. */
export function transientReplicaTraits({ nodes, isForeign }: SimRaftGroup): number {
  let all = 0;
  for (const node of nodes.values()) all |= ownTraits(node, isForeign);
  return all & BRIEF;
}

/** One bit for each member that leads. */
export function leaderBitmask({ nodes }: SimRaftGroup): number {
  let bits = 0;
  for (const { process } of nodes.values()) bits = 2 * bits + (process?.replica?.raft.role === 'leader' ? 1 : 0);
  return bits;
}

export function replicaTraitBits({ nodes, isForeign }: SimRaftGroup): number[] {
  const all: number[] = [];
  // A custom protocol core exposes only its role.
  for (const node of nodes.values())
    all.push(ownTraits(node, isForeign) | (isForeign ? 0 : lagOf(node, nodes.values())));
  return all;
}

function ownTraits({ process }: RaftGroupNode, isForeign: boolean): number {
  if (process?.replica === undefined) return process === undefined ? TRAITS['is down'] : TRAITS.starts;
  const { raft, state } = process.replica;
  const { role, log } = raft;
  const office = role === 'leader' ? TRAITS.leads : role === 'follower' ? 0 : TRAITS.stands;
  if (isForeign) return office;
  return (
    office |
    (log.lastIndex - log.persistedIndex > 1 ? TRAITS['has several writes under way'] : 0) |
    (state.snapshotReceiver.installing === undefined ? 0 : TRAITS['installs a snapshot']) |
    (raft.doubt === undefined ? 0 : TRAITS['is in doubt']) |
    (raft.impaired ? TRAITS['is damaged'] : 0) |
    (role === 'leader' && isJoint(raft.configuration) ? TRAITS['changes the voters'] : 0) |
    (raft.transferee === undefined ? 0 : TRAITS['hands over'])
  );
}

function lagOf({ raft }: RaftGroupNode, others: Iterable<RaftGroupNode>): number {
  if (raft === undefined) return 0;
  const { lastIndex } = raft.log;
  let isDropped = false;
  let isKept = false;
  for (const { raft: other } of others) {
    if (other === undefined || other.log.lastIndex <= lastIndex) continue;
    if (other.log.firstIndex > lastIndex + 1) isDropped = true;
    else isKept = true;
  }
  if (!isDropped) return 0;
  return (
    TRAITS['lacks entries that a log has dropped'] | (isKept ? TRAITS['lacks entries that another log still has'] : 0)
  );
}

export function summarizeReplicaSimState(group: SimRaftGroup): SimStateSummary {
  const all = replicaTraitBits(group);
  const rarest = Math.max(...all.map((traits) => RARE.filter((trait) => traits & trait).length));
  // Nodes with equal traits are merged. Otherwise five nodes would yield too many distinct situations for the
  // simulator's search to revisit any.
  return { name: [...new Set(all)].sort((a, b) => a - b).join(), worth: 5 ** rarest };
}

export function describeReplicaTraits(group: SimRaftGroup): string {
  const all = replicaTraitBits(group);
  const lines = [...group.nodes.values()].map(({ id, process }, at) => {
    const words = Object.entries(TRAITS).flatMap(([name, bit]) => (all[at]! & bit ? [name] : []));
    const raft = group.isForeign ? undefined : process?.replica?.raft;
    const where = raft && ` (term ${raft.currentTerm}, log to ${raft.log.lastIndex}, commit ${raft.commitIndex})`;
    return `${id} ${words.join(', ') || 'follows'}${where ?? ''}`;
  });
  return lines.join('; ');
}
