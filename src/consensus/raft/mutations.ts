/**
 * Bugs that tests and the simulator can plant in the Raft core, one for each known trap. Each replaces a safeguard. A
 * test shows that each bug is found, because a checker that never finds anything proves nothing.
 */
import { isJoint, isVoter } from './configuration.ts';
import { RaftLog } from './log.ts';
import type { RaftOutbox } from './replication.ts';
import { RAFT_SAFEGUARDS, type RaftSafeguards } from './safeguards.ts';
import type { NodeId, RaftEntry, RaftMessage } from './types.ts';

/** A buggy log that treats entries as durable as soon as they are in memory. */
class TrustingLog extends RaftLog {
  override append(entries: RaftEntry[]): void {
    super.append(entries);
    this.persistedIndex = this.lastIndex;
  }
}

class ForgetfulLog extends RaftLog {
  protected override rollBackConfigurations(): void {
    // The truncated configurations wrongly stay in force.
  }
}

function sendEarly(type: RaftMessage['type'], outbox: RaftOutbox, to: NodeId, message: RaftMessage): void {
  if (message.type === type) outbox.send(to, message);
  else outbox.sendAfterPersist(to, message);
}

const MISTAKES = {
  /** A vote is sent before it is on disk. */
  'vote-not-durable': { sendPromise: (outbox, to, message) => sendEarly('voteReply', outbox, to, message) },
  /** A candidate becomes leader with the others' votes before its own vote is on disk. */
  'leads-before-own-vote': { isOwnVoteWritten: () => true },
  /** Entries are acknowledged before they are on disk. */
  'ack-before-sync': {
    openLog: (snapshot, entries) => new TrustingLog(snapshot, entries),
    sendPromise: (outbox, to, message) => sendEarly('appendReply', outbox, to, message),
  },
  /** The leader counts its own copy before its sync. */
  'leader-counts-unsynced': { ownMatchIndex: ({ log }) => log.lastIndex },
  /** Entries of older terms commit when enough members have them (Raft figure 8). */
  'commit-old-term-by-counting': { isOfOwnTerm: () => true },
  /** Reads are answered before an entry of the term is committed. */
  'read-before-noop': { isTermCommitted: () => true },
  /** Reads are answered without asking a quorum. */
  'read-without-quorum': { isConfirmed: () => true },
  /** A read response meant for the member's previous process is accepted by the current one. */
  'read-answer-of-old-life': { isOfThisProcess: () => true },
  /** A membership change is accepted while another is in progress, or before an entry of the term is committed. */
  'change-before-commit': {
    refusalOfChange: (core) => (isJoint(core.configuration) ? RAFT_SAFEGUARDS.refusalOfChange(core) : undefined),
  },
  /** A configuration stays in force after its entry is truncated. */
  'configuration-not-rolled-back': { openLog: (snapshot, entries) => new ForgetfulLog(snapshot, entries) },
  /** A member that was removed may be added again under its id. */
  'removed-id-comes-back': { configurationToChange: (configuration) => ({ ...configuration, removed: [] }) },
  /** In a joint configuration one majority is enough. */
  'joint-single-majority': { decidingVoters: (configuration) => ({ ...configuration, votersOutgoing: [] }) },
  /** A leader that removed itself keeps leading. */
  'removed-leader-stays': { isRemoved: () => false },
  /** Votes are given while a leader is live. */
  'vote-under-live-leader': { mayEndTerm: () => true },
  /** A pre-candidate raises its term. */
  'pre-vote-raises-term': {
    beginPreVote(core) {
      RAFT_SAFEGUARDS.beginPreVote(core);
      core.currentTerm += 1;
      core.votedFor = undefined;
      core.hardStateDirty = true;
    },
  },
  /** A member that is not a voter according to its own log refuses to vote. */
  'learner-refuses-vote': {
    mayVote: (core, message) => isVoter(core.configuration, core.id) && RAFT_SAFEGUARDS.mayVote(core, message),
  },
  /** A vote is granted to a candidate with a shorter log. */
  'vote-for-shorter-log': { isUpToDate: () => true },
  /** A candidate accepts entries from any voter, and truncates its own to make room for them. */
  'candidate-takes-older-log': { isBehind: () => true },
  /** A candidate truncates entries while still in the term of the leader to which it acknowledged them. */
  'candidate-cuts-within-term': { mayCut: () => true },
  /** A pre-candidate starts a new term without a majority in order to truncate entries. */
  'cut-raises-term': {
    mayCut(core) {
      core.becomeFollower(core.currentTerm + 1, undefined);
      core.role = 'preCandidate';
      return true;
    },
  },
  /** A candidate takes entries of its own term from a voter, and counts its votes by the configuration in them. */
  'candidate-takes-own-term': { isTermTaken: () => false },
  /** A voter sends the same batch again and again. */
  'missing-repeats-batch': { agreedIndex: ({ commitIndex }) => commitIndex },
  /** A snapshot older than the log is installed. */
  'stale-snapshot-installed': { isNewer: () => true },
  /** The completion of a disk write marks entries as durable that have since replaced the written ones. */
  'append-aba': { isStillInLog: () => true, writesWereCut: () => false },
  /** A heartbeat's commit index is not limited to the entries that the member has. */
  'unclamped-heartbeat-commit': { commitFor: (_log, commitIndex) => ({ commitIndex }) },
  /** A delayed, shorter append message truncates the log. */
  'truncate-on-stale-append': { firstConflict: (_log, entries) => Math.min(0, entries.length - 1) },
  /** Leadership is handed to a member that lacks entries. */
  'transfer-to-laggard': { mayTakeOver: () => true, isHandingOver: () => false },
  /** Messages that were lost are not sent again. */
  'no-probe-after-loss': { resend: () => undefined },
  /** A member whose disk has lost entries still votes. */
  'damaged-member-votes': { isWhole: () => true, mayVote: () => true },
  /** A member whose disk has lost entries trusts the commit index in a heartbeat. */
  'damaged-member-believes-heartbeat': { believesHeartbeat: () => true },
  /** An incomplete last write is assumed never to have been acknowledged. */
  'lost-write-taken-for-torn': { doubtOf: () => undefined },
  /** When no other log has the last entry of a lost write, none of its entries counts as committed. */
  'doubt-ends-with-last-entry': { remainingDoubt: () => ({ index: 0, term: 0 }) },
  /** One inquiry round is trusted, although a leader could still commit the lost write after it. */
  'doubt-ends-in-one-round': { inquiryRounds: () => 1 },
  /** With five voters, the inquiry ends without one voter's response, although that voter may be the leader. */
  'doubt-ends-without-a-voter': { unheardMax: (voters) => Math.max(0, Math.floor((voters - 3) / 2)) },
  /** The inquiry reaches only the voters that the shortened log knows. */
  'doubt-asks-former-voters': { votersToHear: () => [] },
  /** A leader lease never expires. */
  'lease-for-ever': { leaseMs: () => Infinity },
  /** A leader lease stays valid during a leadership transfer. */
  'lease-through-transfer': { isLeaseGivenUp: ({ leaseGivenUp }) => leaseGivenUp },
  /** A member that was restarted, or lost its link to the leader, votes before a lease can have ended. */
  'vote-within-lease': { promisedTicks: () => 0 },
  /** A new leader sends its first entry to learners, too, before a majority has it. */
  'learner-ahead-of-voters': { waitsForCommit: () => false },
} satisfies Record<string, Partial<RaftSafeguards>>;

export type RaftMutation = keyof typeof MISTAKES;
export const RAFT_MUTATIONS = Object.keys(MISTAKES) as readonly RaftMutation[];

/** Returns the safeguards for a core with these bugs planted. */
export function raftSafeguardsWith(mutations: ReadonlySet<RaftMutation> = new Set()): RaftSafeguards {
  return Object.assign({}, RAFT_SAFEGUARDS, ...[...mutations].map((name) => MISTAKES[name])) as RaftSafeguards;
}

/** @deprecated Earlier releases exported these names, and users' modules may import them. */
export { raftSafeguardsWith as safeguardsWith };
