/** Pure functions on Raft configurations: quorums, the configuration after a change, and the encoding in the log. */
import { assert, KontikiError } from '#src/base/errors.ts';
import type { ConfigurationChange, NodeId, RaftConfiguration } from './types.ts';

export const MEMBERS_MAX = 64;
export const VOTERS_MAX = 7;
/** The maximum length of a membership change's reason, in characters. */
export const REASON_LENGTH_MAX = 200;
/**
 * The number of removed member ids that are remembered. By the time an id is forgotten, that member's certificate has
 * long expired.
 */
export const REMOVED_MAX = 256;

export const EMPTY_CONFIGURATION: RaftConfiguration = { voters: [], votersOutgoing: [], learners: [], addresses: {} };

/** Returns true if `holds` is true for a majority of these voters; without voters it returns false. */
function majority(voters: NodeId[], holds: (id: NodeId) => boolean): boolean {
  let count = 0;
  for (const id of voters) if (holds(id)) count += 1;
  return voters.length > 0 && count * 2 > voters.length;
}

/** Returns true if `holds` is true for a quorum: in a joint configuration, for both majorities (Raft §6). */
export function hasQuorum(
  configuration: Pick<RaftConfiguration, 'voters' | 'votersOutgoing'>,
  holds: (id: NodeId) => boolean,
): boolean {
  return (
    majority(configuration.voters, holds) &&
    (configuration.votersOutgoing.length === 0 || majority(configuration.votersOutgoing, holds))
  );
}

/** Returns true if so many voters have refused that a quorum can no longer be reached. */
export function isQuorumImpossible(configuration: RaftConfiguration, refused: (id: NodeId) => boolean): boolean {
  return !hasQuorum(configuration, (id) => !refused(id));
}

/**
 * Returns the highest index that a majority has; in a joint configuration, the lower of the two majorities' indexes.
 */
export function quorumIndex(configuration: RaftConfiguration, matchOf: (id: NodeId) => number): number {
  const incoming = majorityIndex(configuration.voters, matchOf);
  return configuration.votersOutgoing.length === 0
    ? incoming
    : Math.min(incoming, majorityIndex(configuration.votersOutgoing, matchOf));
}

function majorityIndex(voters: NodeId[], matchOf: (id: NodeId) => number): number {
  const sorted = voters.map(matchOf).sort((a, b) => b - a);
  return sorted[Math.floor(sorted.length / 2)] ?? 0;
}

export function isVoter(configuration: RaftConfiguration, id: NodeId): boolean {
  return configuration.voters.includes(id) || configuration.votersOutgoing.includes(id);
}

export function configurationMembers(configuration: RaftConfiguration): NodeId[] {
  return [...new Set([...configuration.voters, ...configuration.votersOutgoing, ...configuration.learners])];
}

export function isJoint(configuration: RaftConfiguration): boolean {
  return configuration.votersOutgoing.length > 0;
}

/** How many voters a joint configuration adds and removes; 0 when the configuration is not joint. */
export function changedVoters({ voters, votersOutgoing }: RaftConfiguration): number {
  if (votersOutgoing.length === 0) return 0;
  const added = voters.filter((id) => !votersOutgoing.includes(id));
  return added.length + votersOutgoing.filter((id) => !voters.includes(id)).length;
}

/** Returns the configuration that follows a joint configuration. */
export function leaveJoint(configuration: RaftConfiguration): RaftConfiguration {
  const next = { ...configuration, votersOutgoing: [] };
  const members = new Set(configurationMembers(next));
  return { ...next, addresses: Object.fromEntries(Object.entries(next.addresses).filter(([id]) => members.has(id))) };
}

function refuse(message: string): never {
  throw new KontikiError('RAFT_BAD_CHANGE', message, 'never');
}

/**
 * Returns the configuration after a change.
 * @throws RAFT_BAD_CHANGE.
 *
 * Any change of the voter set goes through a joint configuration, in which elections and commits need a majority of
 * both the old and the new voters (Raft §6). Members adopt a configuration at different times, so with a direct switch
 * the old and the new voters could form two disjoint majorities and elect two leaders. Changes to learners and
 * addresses affect no quorum and take one step. A removed id is never accepted again, because a node with a new disk
 * could otherwise vote twice in one term under the same id.
 */
export function nextConfiguration(before: RaftConfiguration, change: ConfigurationChange): RaftConfiguration {
  assert(!isJoint(before), 'a change while another is under way');
  const { reason: _old, ...rest } = before;
  const { reason } = change;
  if ((reason?.length ?? 0) > REASON_LENGTH_MAX)
    refuse(`a reason of ${reason?.length} characters; the limit is ${REASON_LENGTH_MAX}`);
  const current: RaftConfiguration = reason === undefined ? rest : { ...rest, reason };
  const { voters, learners } = current;
  if (change.type === 'setVoters') {
    const wanted = new Set(change.voters);
    for (const id of wanted) requireMember(current, id);
    const former = voters.filter((id) => !wanted.has(id));
    return joint(current, [...wanted], [...learners.filter((id) => !wanted.has(id)), ...former]);
  }
  const { id } = change;
  const without = (list: NodeId[]): NodeId[] => list.filter((member) => member !== id);
  switch (change.type) {
    case 'addLearner':
      if (configurationMembers(current).includes(id)) refuse(`'${id}' is a member already`);
      if (current.removed?.includes(id)) refuse(`'${id}' was removed, and ids never come back; join under another id`);
      if (configurationMembers(current).length >= MEMBERS_MAX) refuse(`a cluster has at most ${MEMBERS_MAX} members`);
      return { ...current, learners: [...learners, id], addresses: { ...current.addresses, [id]: change.address } };
    case 'promote':
      if (!learners.includes(id)) refuse(`'${id}' is no learner`);
      return joint(current, [...voters, id], without(learners));
    case 'demote':
      if (!voters.includes(id)) refuse(`'${id}' is no voter`);
      return joint(current, without(voters), [...learners, id]);
    case 'remove': {
      requireMember(current, id);
      const next = { ...current, removed: [...(current.removed ?? []), id].slice(-REMOVED_MAX) };
      if (voters.includes(id)) return joint(next, without(voters), learners);
      return leaveJoint({ ...next, learners: without(learners) });
    }
    case 'setAddress':
      requireMember(current, id);
      return { ...current, addresses: { ...current.addresses, [id]: change.address } };
  }
}

function requireMember(configuration: RaftConfiguration, id: NodeId): void {
  if (!configurationMembers(configuration).includes(id)) refuse(`'${id}' is no member`);
}

function joint(before: RaftConfiguration, voters: NodeId[], learners: NodeId[]): RaftConfiguration {
  if (voters.length === 0) {
    const last = before.voters.map((id) => `'${id}'`).join(', ');
    refuse(`${last} is the last voter; a cluster without voters cannot decide anything`);
  }
  if (voters.length > VOTERS_MAX) refuse(`a cluster has at most ${VOTERS_MAX} voters`);
  const same = voters.length === before.voters.length && voters.every((id) => before.voters.includes(id));
  if (same) return { ...before, voters, learners };
  return { ...before, voters, votersOutgoing: before.voters, learners };
}

export function encodeConfiguration(configuration: RaftConfiguration): Uint8Array {
  const { voters, votersOutgoing, learners, addresses, reason, removed } = configuration;
  return new TextEncoder().encode(JSON.stringify({ voters, votersOutgoing, learners, addresses, reason, removed }));
}

export function decodeConfiguration(data: Uint8Array): RaftConfiguration {
  return JSON.parse(new TextDecoder().decode(data)) as RaftConfiguration;
}

/** @deprecated Earlier releases exported these names, and users' modules may import them. */
export { isQuorumImpossible as isLost, configurationMembers as membersOf };
