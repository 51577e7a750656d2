/** Elections: when a member campaigns, who votes for it, and how votes are counted (Raft §5.2, §5.4.1; Ongaro thesis §9.6). */
import { takeEntries } from './committing.ts';
import { becomeLeader } from './leading.ts';
import { isLost, isVoter, membersOf } from './configuration.ts';
import type { Core } from './core.ts';
import { answerTo, inquire, isInDoubt, onAnswer } from './doubt.ts';
import { ticksOf } from './rules.ts';
import type { Message, NodeId } from './types.ts';

/** A tick without contact from a leader. */
export function tickElection(core: Core): void {
  core.electionElapsed += 1;
  if (core.electionElapsed < core.electionTimeout + core.restTicks) return;
  core.resetElection();
  // This member gives up the silent leader even if it does not campaign itself: otherwise it would refuse its vote to the others (A3.11).
  core.leader = undefined;
  if (!isInDoubt(core) || inquire(core)) stand(core);
}

function stand(core: Core): void {
  if (!mayCampaign(core) || core.tick < core.promisedTick || !core.rules.stands(core.member)) return;
  campaign(core, core.rules.asksFirst(core.member) ? 'pre' : 'real');
}

/** The link to the leader has closed. That is only a hint, so the wait is shortened, and pre-vote decides. */
export function hastenElection(core: Core): void {
  const wait = core.rules.lostLinkWait(core.member);
  if (wait === undefined) return;
  const ticks = core.electionTicks;
  // Nobody votes while a lease may be held. An election that fell due in that time would have to wait for another whole timeout.
  const promised = Math.max(0, core.promisedTick - core.tick);
  const soon = ticks + promised + ticksOf(wait);
  core.restTicks = 0;
  core.electionElapsed = Math.max(core.electionElapsed, ticks);
  core.electionTimeout = promised > 0 ? soon : Math.min(core.electionTimeout, soon);
}

/** `pre`: ask whether this member would be elected; `transfer`: the leader has asked it to campaign. */
export function campaign(core: Core, kind: 'pre' | 'real' | 'transfer'): void {
  core.leader = undefined;
  core.votes.clear();
  core.campaignTransfer = kind === 'transfer';
  if (kind === 'pre') {
    core.safeguards.beginPreVote(core);
    core.votes.set(core.id, true);
  } else {
    core.role = 'candidate';
    core.currentTerm += 1;
    core.votedFor = core.id;
    core.hardStateDirty = true;
    core.resetElection();
    // This member's own vote counts when it is on its disk (see `persisted`).
  }
  if (!isVoter(core.configuration, core.id)) core.mark('raft: stood though no voter by its newest configuration');
  // The others write their votes while this member writes its own. But what it says about its log must be true after a power cut, too, and
  // a member whose disk hangs would be elected to no effect, repeatedly: then its own writes come first.
  const isWritten = core.log.persistedIndex === core.log.lastIndex && core.writes.areDone;
  for (const to of membersOf(core.configuration))
    if (to !== core.id && isVoter(core.configuration, to)) askForVote(core, to, isWritten);
  countVotes(core);
}

/** `agreedIndex`: up to here this log is known to equal that of the voter. */
function askForVote(core: Core, to: NodeId, isWritten: boolean, agreedIndex = core.commitIndex): void {
  const preVote = core.role === 'preCandidate';
  const message: Message = {
    type: 'vote',
    term: preVote ? core.currentTerm + 1 : core.currentTerm,
    preVote,
    lastLogIndex: core.log.lastIndex,
    lastLogTerm: core.log.lastTerm,
    transfer: core.campaignTransfer,
    ...(core.takesMissing ? { commitIndex: agreedIndex } : {}),
  };
  if (isWritten) core.outbox.send(to, message);
  else core.outbox.sendAfterPersist(to, message);
}

/**
 * Voters may campaign. So may a member that an uncommitted entry removes from the voters: it may be the only one with this entry, and then
 * nobody else can be elected (Ongaro thesis §4.2.2).
 */
export function mayCampaign(core: Core): boolean {
  if (!core.safeguards.isWhole(core) || isInDoubt(core)) return false;
  return core.log.configurationsSince(core.commitIndex).some((one) => isVoter(one, core.id));
}

export function onVote(core: Core, from: NodeId, message: Message & { type: 'vote' }): void {
  if (core.doubt !== undefined) core.doubt.candidate = from;
  const fits = core.safeguards.isUpToDate(core.log, message);
  if (!fits) {
    core.mark('raft: vote refused to a shorter log');
    // The entries take the place of the refusal, which could end the election before they are complete.
    if (sendMissing(core, from, message)) return;
  }
  const upToDate = fits && core.safeguards.mayVote(core, message);
  if (message.preVote) {
    const granted = upToDate && message.term > core.currentTerm && core.favours(from, message);
    core.outbox.sendAfterPersist(from, {
      type: 'voteReply',
      term: granted ? message.term : core.currentTerm,
      preVote: true,
      granted,
      ...answerTo(core, message),
    });
    return;
  }
  // Learners vote, too: they may not know of their promotion yet, and the candidate counts by its own configuration.
  const free = core.votedFor === from || (core.votedFor === undefined && core.leader === undefined);
  const granted = free && upToDate;
  if (granted) {
    if (!isVoter(core.configuration, core.id)) core.mark('raft: vote of a member that is no voter by its own log');
    if (core.votedFor !== from) core.hardStateDirty = true;
    core.votedFor = from;
    core.resetElection();
  }
  const reply: Message = { type: 'voteReply', term: core.currentTerm, preVote: false, granted };
  core.safeguards.sendPromise(core.outbox, from, reply);
}

/**
 * Where all members reach only one, and its log is short, Raft elects nobody: that one gets no votes, and the others reach no majority. So a
 * voter that has no leader sends the candidate what it lacks. The log of a voter that is more up to date has everything that was committed,
 * as a leader's has, and only it may take the place of entries of the candidate (docs/developers/raft-traps.md A3.30). Returns true if it sent some.
 */
function sendMissing(core: Core, to: NodeId, message: Message & { type: 'vote' }): boolean {
  const { log } = core;
  const { preVote, term, lastLogIndex, lastLogTerm, commitIndex, inquiry } = message;
  if (commitIndex === undefined || inquiry !== undefined || core.hearsLeader) return false;
  // A log with a gap is no leader's.
  if (!core.safeguards.isWhole(core) || isInDoubt(core) || !membersOf(core.configuration).includes(to)) return false;
  // The logs are equal up to the candidate's end, or at least as far as it says.
  const agreed = log.matches(lastLogIndex, lastLogTerm) ? lastLogIndex : commitIndex;
  const prevIndex = Math.max(agreed, log.firstIndex - 1);
  const prevTerm = log.termAt(prevIndex);
  if (prevTerm === undefined || prevIndex > lastLogIndex || prevIndex === log.lastIndex) return false;
  if (!core.rules.completes(core.member, { id: to, term, lastLogIndex, lastLogTerm, preVote })) return false;
  core.outbox.sendAfterPersist(to, {
    type: 'missing',
    // A candidate that only asks may be in a newer term than this member.
    term: Math.max(core.currentTerm, preVote ? term - 1 : term),
    prevIndex,
    prevTerm,
    entries: log.slice(prevIndex + 1, log.lastIndex, core.config.appendBytesMax),
    lastLogIndex: log.lastIndex,
    lastLogTerm: log.lastTerm,
  });
  return true;
}

/** A voter has sent what this candidate lacks: with it the candidate asks again. */
export function onMissing(core: Core, from: NodeId, message: Message & { type: 'missing' }): void {
  const { log, safeguards } = core;
  const { prevIndex, prevTerm, entries } = message;
  if ((core.role !== 'preCandidate' && core.role !== 'candidate') || !mayCampaign(core)) return;
  if (core.role === 'candidate' && safeguards.isTermTaken(core, message)) {
    core.mark('raft: candidate learned from a voter that its term has a leader');
    core.becomeFollower(core.currentTerm, undefined);
    return;
  }
  if (!log.matches(prevIndex, prevTerm)) return;
  const at = entries[safeguards.firstConflict(log, entries)]?.index;
  if (at !== undefined && safeguards.isBehind(core, message)) {
    // A later leader may have committed an entry that the voter has never seen.
    if (at <= core.commitIndex) return;
    if (at <= log.lastIndex && !safeguards.mayCut(core)) {
      // The voter has no leader, and would vote for the complete log: that is a pre-vote. A majority of them begins the next term.
      core.votes.set(from, true);
      countVotes(core);
      return;
    }
    if (at <= log.lastIndex) core.mark('raft: candidate cut entries for those of a voter');
    takeEntries(core, entries);
    core.mark('raft: candidate was sent the entries that it lacked');
    // The cut may have taken the configuration that made this member a voter.
    if (!mayCampaign(core)) {
      core.becomeFollower(core.currentTerm, undefined);
      return;
    }
  }
  askForVote(core, from, false, safeguards.agreedIndex(core, entries));
}

export function onVoteReply(core: Core, from: NodeId, message: Message & { type: 'voteReply' }): void {
  if (message.inquiry !== undefined) {
    // This member asked instead of standing for election: now it may campaign.
    if (onAnswer(core, from, message) && core.role === 'follower' && !core.hearsLeader) stand(core);
    return;
  }
  if (message.preVote ? core.role !== 'preCandidate' : core.role !== 'candidate') return;
  // An answer to an older pre-vote is about another term.
  if (message.preVote && message.granted && message.term !== core.currentTerm + 1) return;
  core.votes.set(from, message.granted);
  countVotes(core);
}

export function countVotes(core: Core): void {
  if (core.quorum((id) => core.votes.get(id) === true)) {
    if (core.role === 'preCandidate') campaign(core, 'real');
    else if (core.role === 'candidate' && core.safeguards.isOwnVoteWritten(core)) becomeLeader(core);
  } else if (isLost(core.configuration, (id) => core.votes.get(id) === false)) {
    core.mark('raft: election lost');
    core.becomeFollower(core.currentTerm, undefined);
  }
}
