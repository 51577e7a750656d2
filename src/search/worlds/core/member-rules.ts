/**
 * The rules that one member of the `core` world can break in one step. They are the lemmas of the safety argument, so a
 * bug shows up here many steps before it loses an entry.
 */
import type { GuaranteeViolation } from '../../world.ts';
import { raftEntryNameOnSimDisk } from './disk.ts';
import {
  isMemberRestartInput,
  type RaftSimStepEffect,
  type RaftSimMemberInput,
  type RaftSimMemberView,
} from './member.ts';

/**
 * Returns the first rule that the step broke, if any. `isOlder` is true if the member runs an older release, whose
 * lost writes are a documented limit (docs/developers/raft-traps.md).
 */
export function findRaftStepViolation(
  input: RaftSimMemberInput,
  before: RaftSimMemberView,
  effect: RaftSimStepEffect,
  isOlder: boolean,
): GuaranteeViolation | undefined {
  const { view } = effect;
  return (
    soundDisk(view) ??
    durableVote(view) ??
    durableAnswers(effect) ??
    truePersistedIndex(before, view) ??
    risingCommit(input, before, view) ??
    justifiedCut(input, before, view) ??
    (isOlder ? undefined : allVotersHeard(input, before, view))
  );
}

function soundDisk({ id, impaired, lost }: RaftSimMemberView): GuaranteeViolation | undefined {
  if (!impaired || lost.length > 0) return undefined;
  const message = `${id} lacks an entry that it had acknowledged, although its disk has lost nothing`;
  return { rule: 'Kept promises', message };
}

/** Checks that a leader's own vote is on disk. Otherwise it could vote again in its term after a power cut. */
function durableVote({ id, role, term, disk: { hardState } }: RaftSimMemberView): GuaranteeViolation | undefined {
  if (role !== 'leader' || (hardState?.currentTerm === term && hardState.votedFor === id)) return undefined;
  return { rule: 'One vote', message: `${id} leads term ${term}, and its own vote is not on its disk` };
}

/** Checks that a vote is sent only after that vote, or a newer term, is on disk. */
function durableAnswers({ view: { id, disk }, sent }: RaftSimStepEffect): GuaranteeViolation | undefined {
  const { currentTerm = 0, votedFor } = disk.hardState ?? {};
  for (const { to, message } of sent) {
    if (message.type !== 'voteReply' || message.preVote || !message.granted) continue;
    if (currentTerm > message.term || (currentTerm === message.term && votedFor === to)) continue;
    return {
      rule: 'One vote',
      message: `${id} votes for ${to} in term ${message.term}, and the vote is not on its disk`,
    };
  }
  return undefined;
}

/**
 * Checks that the entries up to `persisted` really are on disk, because a leader counts itself towards their quorum and
 * any member applies them.
 */
function truePersistedIndex(
  before: RaftSimMemberView,
  { id, log, disk, persisted }: RaftSimMemberView,
): GuaranteeViolation | undefined {
  if (persisted === before.persisted && log === before.log && disk === before.disk) return undefined;
  // Only the last persisted entry is compared, because by Raft's Log Matching property the entries before it then match
  // too.
  const name = log[persisted - 1];
  const stored = raftEntryNameOnSimDisk(disk, persisted);
  if (name === stored) return undefined;
  const message = `${id} takes entry ${persisted} (${name}) for durable, and its disk has ${stored ?? 'nothing'} there`;
  return { rule: 'Durability', message };
}

/**
 * Checks that only a restart lowers the commit index. Otherwise a process would serve an older state than it has
 * already served.
 */
function risingCommit(
  input: RaftSimMemberInput,
  before: RaftSimMemberView,
  { id, commit }: RaftSimMemberView,
): GuaranteeViolation | undefined {
  if (commit >= before.commit || isMemberRestartInput(input)) return undefined;
  return { rule: 'State Machine Safety', message: `${id} lowers its commit index from ${before.commit} to ${commit}` };
}

/**
 * Checks that a candidate replaces its entries with a voter's only if the voter's log is more up to date, and the
 * candidate either has voted for itself or moves to a new term (docs/developers/raft-traps.md).
 */
function justifiedCut(
  input: RaftSimMemberInput,
  before: RaftSimMemberView,
  { id, log, term, votedFor }: RaftSimMemberView,
): GuaranteeViolation | undefined {
  if (input.do !== 'receive' || input.letter.message.type !== 'missing') return undefined;
  if (before.log.every((name, at) => name === log[at])) return undefined;
  const { from, message } = input.letter;
  const lead =
    message.lastLogTerm - Number.parseInt(before.log.at(-1)!, 10) || message.lastLogIndex - before.log.length;
  if (lead <= 0)
    return {
      rule: 'Cut entries',
      message: `${id} cuts entries for those of ${from}, whose log is not more up to date`,
    };
  if (term > before.term || votedFor === id) return undefined;
  return { rule: 'Cut entries', message: `${id} cuts entries on which a leader of its term ${term} may count` };
}

/**
 * Checks that a member that may have lost a write has received a reply from all voters before it resolves that doubt. A
 * committed entry of the write is intact on one other voter, which this member's own configuration may not list.
 */
function allVotersHeard(
  input: RaftSimMemberInput,
  { doubt: was, log }: RaftSimMemberView,
  { id, doubt }: RaftSimMemberView,
): GuaranteeViolation | undefined {
  if (was === undefined || input.do !== 'receive' || log.length >= was.index) return undefined;
  const { from, message } = input.letter;
  if (message.type !== 'voteReply' || (doubt?.index === was.index && doubt.term === was.term)) return undefined;
  const unheard = message.voters?.find((voter) => voter !== id && voter !== from && !was.answered.includes(voter));
  if (unheard === undefined) return undefined;
  return {
    rule: 'Doubt',
    message: `${id} takes entry ${was.index} for uncommitted without an answer of ${unheard}, whom ${from} names as a voter`,
  };
}
