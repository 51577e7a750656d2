/**
 * Doubt about the last write of a log, which was cut off when the node stopped. Mostly it was never acknowledged: the power went in the
 * middle of it. But a disk that loses a write which it had called safe leaves the same traces. Then a committed entry may be missing here,
 * and nobody would notice (etcd has this gap). The readable front of the write says how far the log went. Until it is known that nothing of
 * the write was committed, this member does not campaign, and does not vote for a log that ends before it.
 *
 * The doubt is settled by a leader's entries, since a leader has everything that is committed, or by the logs of the others. After a power
 * cut of all nodes each may have such a write, so one disk at a time is assumed to lie: a committed entry is whole on another voter. A member
 * in doubt therefore asks all voters where their logs end, in two rounds:
 *
 * 1. When all logs end before the write, the leader that got the acknowledgement is gone, and commits nothing more with it.
 * 2. Whatever it has committed is in one of the logs now. The doubt is lowered to the longest: a write may have several entries, of which
 *    only the first ones were committed.
 *
 * A voter that does not answer may have the entry, and is waited for during `doubtTicks`: a cluster that lost a machine with its power has
 * to come back without it.
 */
import type { RaftLog } from './log.ts';
import type { RaftMark } from './marks.ts';
import type { Outbox } from './replication.ts';
import type { Message, NodeId } from './types.ts';

type EntryId = { index: number; term: number };

/** A write that was cut off, and may have been acknowledged. */
export interface Doubt {
  /** The last entry that may have been committed with this member's acknowledgement. */
  index: number;
  term: number;
  /** The number of this round of questions: answers to an earlier round say nothing. */
  inquiry: number;
  /** The number of rounds that all voters have answered. */
  answeredRounds: number;
  readonly untilTick: number;
  /** The members to ask: the voters of this log, and those that answers have named. */
  readonly asked: Set<NodeId>;
  /** Members whose logs end before that entry, with the ends that they have reported in this round. */
  readonly lacking: Map<NodeId, EntryId>;
  /** The last member that has asked for a vote. If the lost write was the first one, this log names nobody else to ask. */
  candidate?: NodeId;
}

export function newDoubt({ index, term }: EntryId, inquiry: number, untilTick: number): Doubt {
  return { index, term, inquiry, answeredRounds: 0, untilTick, asked: new Set(), lacking: new Map() };
}

/** What this file needs of the core, which imports it. */
export interface Doubter {
  readonly id: NodeId;
  readonly log: RaftLog;
  readonly currentTerm: number;
  readonly commitIndex: number;
  readonly tick: number;
  readonly impaired: boolean;
  readonly outbox: Outbox;
  readonly mark: (mark: RaftMark) => void;
  readonly safeguards: {
    remainingDoubt(longest: EntryId): EntryId;
    inquiryRounds(): number;
    unheardMax(voters: number): number;
    votersToHear(named: readonly NodeId[]): readonly NodeId[];
  };
  doubt: Doubt | undefined;
  doubtGivenUp: boolean;
}

type LogEnd = { lastLogIndex: number; lastLogTerm: number };

export function endsBefore(
  { index, term }: Pick<Doubt, 'index' | 'term'>,
  { lastLogIndex, lastLogTerm }: LogEnd,
): boolean {
  return lastLogTerm < term || (lastLogTerm === term && lastLogIndex < index);
}

/**
 * The doubt ends when the log has come to the end of the lost write, or has an entry of a newer term: it then equals that of a leader up to
 * there, which had everything of it that was committed. This member need not know of the commit: members that wait for that may wait
 * for each other. A member that is the only voter has nobody to ask. An empty log names no voters, and there are some.
 */
export function isInDoubt(core: Doubter): boolean {
  const { doubt, log } = core;
  if (doubt === undefined) return false;
  const end = { lastLogIndex: log.lastIndex, lastLogTerm: log.lastTerm };
  const voters = votersOf(core);
  const isAlone = voters.length === 1 && voters[0] === core.id;
  if (!isAlone && endsBefore(doubt, end)) return true;
  core.doubt = undefined;
  return false;
}

/** Ask all voters where their logs end, instead of standing for election. True when they have been waited for long enough. */
export function inquire(core: Doubter): boolean {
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

function beginRound(core: Doubter, doubt: Doubt): void {
  doubt.inquiry += 1;
  doubt.lacking.clear();
  doubt.asked.clear();
  const voters = votersOf(core);
  ask(core, doubt, voters.length === 0 && doubt.candidate !== undefined ? [doubt.candidate] : voters);
}

function ask(core: Doubter, doubt: Doubt, voters: readonly NodeId[]): void {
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
function votersOf({ log, commitIndex }: Doubter): NodeId[] {
  const all = log
    .configurationsSince(commitIndex)
    .flatMap(({ voters, votersOutgoing }) => [...voters, ...votersOutgoing]);
  return [...new Set(all)];
}

/** The answer of a member that has lost entries says nothing of its log: it does not know what it had. */
export function answerTo(
  core: Doubter,
  { inquiry }: Message & { type: 'vote' },
): Partial<LogEnd> & { inquiry?: number; voters?: NodeId[] } {
  if (inquiry === undefined) return {};
  if (core.impaired) return { inquiry };
  return { inquiry, lastLogIndex: core.log.lastIndex, lastLogTerm: core.log.lastTerm, voters: votersOf(core) };
}

/** Take an answer. True when it ends the doubt. */
export function onAnswer(core: Doubter, from: NodeId, message: Message & { type: 'voteReply' }): boolean {
  const { doubt, safeguards } = core;
  const { inquiry, lastLogIndex, lastLogTerm, voters = [] } = message;
  if (doubt === undefined || doubt.inquiry !== inquiry || !doubt.asked.has(from)) return false;
  if (lastLogIndex === undefined || lastLogTerm === undefined) return false;
  if (!endsBefore(doubt, { lastLogIndex, lastLogTerm })) return false;
  doubt.lacking.set(from, { index: lastLogIndex, term: lastLogTerm });
  ask(core, doubt, safeguards.votersToHear(voters));
  if (doubt.asked.size - doubt.lacking.size > safeguards.unheardMax(doubt.asked.size + 1)) return false;
  doubt.answeredRounds += 1;
  if (doubt.answeredRounds < safeguards.inquiryRounds()) {
    beginRound(core, doubt);
    return false;
  }
  const ends = [...doubt.lacking.values()].sort((a, b) => b.term - a.term || b.index - a.index);
  Object.assign(doubt, safeguards.remainingDoubt(ends[0]!));
  doubt.asked.clear();
  if (isInDoubt(core)) {
    core.mark('raft: doubt about the last write lowered to the longest log');
    return false;
  }
  core.mark('raft: doubt about the last write settled by the others');
  return true;
}
