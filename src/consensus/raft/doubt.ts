/**
 * Handles doubt about a log whose last write was torn when the node stopped. Usually such a write was never
 * acknowledged, because the power failed in the middle of it. But a disk that loses a write after reporting it as
 * durable leaves the same traces. A committed entry may then be missing here, and nobody would notice (etcd has this
 * gap). The readable header of the write says how far the log went. Until it is known that no entry of the write was
 * committed, this member does not campaign, and does not vote for a log that ends before the write's end.
 *
 * The doubt is resolved by a leader's entries, since a leader has every committed entry, or by the other members' logs.
 * After a power failure of all nodes, each may have a torn write, so at most one disk at a time is assumed to have lost
 * acknowledged data: a committed entry is intact on another voter. A member in doubt therefore asks all voters where
 * their logs end, in two rounds:
 *
 * 1. If all logs end before the write, the leader that received the acknowledgement is gone, and can commit nothing
 *    more with it.
 * 2. Whatever that leader committed is now in one of the logs. The doubt is lowered to the end of the longest log,
 *    because a write may contain several entries of which only the first ones were committed.
 *
 * A voter that does not respond may have the entry, so the member waits for it, but only for `doubtTicks`: a cluster
 * that lost a machine in the power failure must recover without it.
 */
import type { RaftLog } from './log.ts';
import type { RaftMark } from './marks.ts';
import type { RaftOutbox } from './replication.ts';
import type { NodeId, RaftMessage } from './types.ts';

type EntryId = { index: number; term: number };

/** The state of a member's check whether its torn last write was acknowledged and committed ("doubt"). */
export interface TornWriteDoubt {
  /** The last entry that may have been committed with this member's acknowledgement. */
  index: number;
  term: number;
  /** The number of the current round of queries for the voters' log ends. Responses to an earlier round are ignored. */
  inquiry: number;
  /** The number of query rounds in which all voters have reported where their logs end. */
  answeredRounds: number;
  readonly untilTick: number;
  /**
   * The members asked for their log ends in this query round: the voters of this log, and the voters named in
   * responses.
   */
  readonly asked: Set<NodeId>;
  /**
   * The members whose logs end before the possibly lost entry, with the last entry that each reported in this query
   * round.
   */
  readonly lacking: Map<NodeId, EntryId>;
  /**
   * The last member that requested a vote. If the lost write was the log's first, the log names no other member to
   * query.
   */
  candidate?: NodeId;
}

export function createTornWriteDoubt({ index, term }: EntryId, inquiry: number, untilTick: number): TornWriteDoubt {
  return { index, term, inquiry, answeredRounds: 0, untilTick, asked: new Set(), lacking: new Map() };
}

/** The parts of the core that this file uses. It cannot import the core, which imports this file. */
export interface TornWriteDoubtContext {
  readonly id: NodeId;
  readonly log: RaftLog;
  readonly currentTerm: number;
  readonly commitIndex: number;
  readonly tick: number;
  readonly impaired: boolean;
  readonly outbox: RaftOutbox;
  readonly mark: (mark: RaftMark) => void;
  readonly safeguards: {
    remainingDoubt(longest: EntryId): EntryId;
    inquiryRounds(): number;
    unheardMax(voters: number): number;
    votersToHear(named: readonly NodeId[]): readonly NodeId[];
  };
  doubt: TornWriteDoubt | undefined;
  doubtGivenUp: boolean;
}

type LogEnd = { lastLogIndex: number; lastLogTerm: number };

export function logEndsBefore(
  { index, term }: Pick<TornWriteDoubt, 'index' | 'term'>,
  { lastLogIndex, lastLogTerm }: LogEnd,
): boolean {
  return lastLogTerm < term || (lastLogTerm === term && lastLogIndex < index);
}

/**
 * Returns true while it is unknown whether the torn last write contained a committed entry, and clears that state once
 * it is resolved. It is resolved when the log reaches the end of the lost write or has an entry of a newer term. Up to
 * there the log then equals a leader's log, which had every committed entry of the write. This member need not learn of
 * the commit, since members that waited for that could deadlock. A sole voter has nobody to ask, so it never waits. An
 * empty log names no voters although voters exist, so the question stays open.
 */
export function isLastWriteInDoubt(core: TornWriteDoubtContext): boolean {
  const { doubt, log } = core;
  if (doubt === undefined) return false;
  const end = { lastLogIndex: log.lastIndex, lastLogTerm: log.lastTerm };
  const voters = votersOf(core);
  const isAlone = voters.length === 1 && voters[0] === core.id;
  if (!isAlone && logEndsBefore(doubt, end)) return true;
  core.doubt = undefined;
  return false;
}

/**
 * Asks all voters where their logs end, instead of campaigning. Returns true if the wait has timed out, after which the
 * member disregards its torn last write.
 */
export function queryVoterLogEnds(core: TornWriteDoubtContext): boolean {
  const { doubt } = core;
  if (doubt === undefined) return true;
  if (core.tick >= doubt.untilTick) {
    core.mark('raft: doubt about the last write given up, since a voter stays away');
    core.doubt = undefined;
    core.doubtGivenUp = true;
    return true;
  }
  beginRound(core, doubt);
  return false;
}

function beginRound(core: TornWriteDoubtContext, doubt: TornWriteDoubt): void {
  doubt.inquiry += 1;
  doubt.lacking.clear();
  doubt.asked.clear();
  const voters = votersOf(core);
  sendInquiries(core, doubt, voters.length === 0 && doubt.candidate !== undefined ? [doubt.candidate] : voters);
}

function sendInquiries(core: TornWriteDoubtContext, doubt: TornWriteDoubt, voters: readonly NodeId[]): void {
  for (const to of voters) {
    if (to === core.id || doubt.asked.has(to)) continue;
    doubt.asked.add(to);
    core.outbox.sendAfterPersist(to, {
      type: 'vote',
      term: core.currentTerm + 1,
      preVote: true,
      lastLogIndex: core.log.lastIndex,
      lastLogTerm: core.log.lastTerm,
      transfer: false,
      inquiry: doubt.inquiry,
    });
  }
}

/** The voters of every configuration in this log that may be in force. */
function votersOf({ log, commitIndex }: TornWriteDoubtContext): NodeId[] {
  const all = log
    .configurationsSince(commitIndex)
    .flatMap(({ voters, votersOutgoing }) => [...voters, ...votersOutgoing]);
  return [...new Set(all)];
}

/**
 * Builds the response to an inquiry about this member's log. A member that has lost entries reports no log end, because
 * it does not know what it had.
 */
export function buildInquiryResponse(
  core: TornWriteDoubtContext,
  { inquiry }: RaftMessage & { type: 'vote' },
): Partial<LogEnd> & { inquiry?: number; voters?: NodeId[] } {
  if (inquiry === undefined) return {};
  if (core.impaired) return { inquiry };
  return { inquiry, lastLogIndex: core.log.lastIndex, lastLogTerm: core.log.lastTerm, voters: votersOf(core) };
}

/**
 * Handles a voter's report of where its log ends. Returns true if that settles whether the torn last write was
 * committed.
 */
export function onInquiryResponse(
  core: TornWriteDoubtContext,
  from: NodeId,
  message: RaftMessage & { type: 'voteReply' },
): boolean {
  const { doubt, safeguards } = core;
  const { inquiry, lastLogIndex, lastLogTerm, voters = [] } = message;
  if (doubt === undefined || doubt.inquiry !== inquiry || !doubt.asked.has(from)) return false;
  if (lastLogIndex === undefined || lastLogTerm === undefined) return false;
  if (!logEndsBefore(doubt, { lastLogIndex, lastLogTerm })) return false;
  doubt.lacking.set(from, { index: lastLogIndex, term: lastLogTerm });
  sendInquiries(core, doubt, safeguards.votersToHear(voters));
  if (doubt.asked.size - doubt.lacking.size > safeguards.unheardMax(doubt.asked.size + 1)) return false;
  doubt.answeredRounds += 1;
  if (doubt.answeredRounds < safeguards.inquiryRounds()) {
    beginRound(core, doubt);
    return false;
  }
  const ends = [...doubt.lacking.values()].sort((a, b) => b.term - a.term || b.index - a.index);
  Object.assign(doubt, safeguards.remainingDoubt(ends[0]!));
  doubt.asked.clear();
  if (isLastWriteInDoubt(core)) {
    core.mark('raft: doubt about the last write lowered to the longest log');
    return false;
  }
  core.mark('raft: doubt about the last write settled by the others');
  return true;
}

/** @deprecated Earlier releases exported these names, and users' modules may import them. */
export {
  type TornWriteDoubt as Doubt,
  createTornWriteDoubt as newDoubt,
  type TornWriteDoubtContext as Doubter,
  logEndsBefore as endsBefore,
  isLastWriteInDoubt as isInDoubt,
  queryVoterLogEnds as inquire,
  buildInquiryResponse as answerTo,
  onInquiryResponse as onAnswer,
};
