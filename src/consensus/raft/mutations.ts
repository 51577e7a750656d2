/**
 * Mistakes that tests and the simulator plant in the core, one for each trap. Each takes the place of a safeguard. A test shows for each
 * mistake that it is found: a checker that finds nothing has proved nothing.
 */
import { isJoint, isVoter } from './configuration.ts';
import { RaftLog } from './log.ts';
import type { Outbox } from './replication.ts';
import { SAFEGUARDS, type Safeguards } from './safeguards.ts';
import type { Entry, Message, NodeId } from './types.ts';

/** Entries count as durable as soon as they are in memory. */
class TrustingLog extends RaftLog {
  override append(entries: Entry[]): void {
    super.append(entries);
    this.persistedIndex = this.lastIndex;
  }
}

class ForgetfulLog extends RaftLog {
  protected override rollBackConfigurations(): void {
    // The configurations that were cut stay in force.
  }
}

function sendEarly(type: Message['type'], outbox: Outbox, to: NodeId, message: Message): void {
  if (message.type === type) outbox.send(to, message);
  else outbox.sendAfterPersist(to, message);
}

const MISTAKES = {
  /** A vote leaves before it is on disk. */
  'vote-not-durable': { sendPromise: (outbox, to, message) => sendEarly('voteReply', outbox, to, message) },
  /** The votes of others make a leader whose own vote is not on disk. */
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
  /** An answer to a read of the process before is taken for one to this process. */
  'read-answer-of-old-life': { isOfThisProcess: () => true },
  /** Changes of members while another is under way, or before an entry of the term is committed. */
  'change-before-commit': {
    refusalOfChange: (core) => (isJoint(core.configuration) ? SAFEGUARDS.refusalOfChange(core) : undefined),
  },
  /** A cut of the log leaves the configuration that was cut. */
  'configuration-not-rolled-back': { openLog: (snapshot, entries) => new ForgetfulLog(snapshot, entries) },
  /** A member that was removed may be added again under its id. */
  'removed-id-comes-back': { configurationToChange: (configuration) => ({ ...configuration, removed: [] }) },
  /** In a joint configuration one majority is enough. */
  'joint-single-majority': { decidingVoters: (configuration) => ({ ...configuration, votersOutgoing: [] }) },
  /** A leader that removed itself stays. */
  'removed-leader-stays': { isRemoved: () => false },
  /** Votes are given while a leader is live. */
  'vote-under-live-leader': { mayEndTerm: () => true },
  /** A pre-candidate raises its term. */
  'pre-vote-raises-term': {
    beginPreVote(core) {
      SAFEGUARDS.beginPreVote(core);
      core.currentTerm += 1;
      core.votedFor = undefined;
      core.hardStateDirty = true;
    },
  },
  /** A member that is no voter by its own log refuses to vote. */
  'learner-refuses-vote': {
    mayVote: (core, message) => isVoter(core.configuration, core.id) && SAFEGUARDS.mayVote(core, message),
  },
  /** A vote is given to a shorter log. */
  'vote-for-shorter-log': { isUpToDate: () => true },
  /** A candidate takes the entries of any voter, and cuts its own for them. */
  'candidate-takes-older-log': { isBehind: () => true },
  /** A candidate that cuts entries still listens to the leader to whom it had acknowledged them. */
  'candidate-cuts-within-term': { mayCut: () => true },
  /** A member that only asks for pre-votes begins a new term to cut entries, without a majority. */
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
  /** The end of a write vouches for entries that replaced what was written. */
  'append-aba': { isStillInLog: () => true, writesWereCut: () => false },
  /** The commit index of a heartbeat is believed as it is. */
  'unclamped-heartbeat-commit': { commitFor: (_log, commitIndex) => ({ commitIndex }) },
  /** A late, shorter message cuts the log. */
  'truncate-on-stale-append': { firstConflict: (_log, entries) => Math.min(0, entries.length - 1) },
  /** Leadership is handed to a member that lacks entries. */
  'transfer-to-laggard': { mayTakeOver: () => true, isHandingOver: () => false },
  /** Messages that were lost are not sent again. */
  'no-probe-after-loss': { resend: () => undefined },
  /** A damaged member votes. */
  'damaged-member-votes': { isWhole: () => true, mayVote: () => true },
  /** A damaged member takes for committed what the leader believes it to have. */
  'damaged-member-believes-heartbeat': { believesHeartbeat: () => true },
  /** A last write without its end is taken for one that was never acknowledged. */
  'lost-write-taken-for-torn': { doubtOf: () => undefined },
  /** When no other log has the last entry of a lost write, none of its entries counts as committed. */
  'doubt-ends-with-last-entry': { remainingDoubt: () => ({ index: 0, term: 0 }) },
  /** An answer about a log is believed although a leader could still commit the lost write after it. */
  'doubt-ends-in-one-round': { inquiryRounds: () => 1 },
  /** Of five voters one need not answer, although it may lead. */
  'doubt-ends-without-a-voter': { unheardMax: (voters) => Math.max(0, Math.floor((voters - 3) / 2)) },
  /** Only the voters that the shortened log knows are asked. */
  'doubt-asks-former-voters': { votersToHear: () => [] },
  /** A lease does not end. */
  'lease-for-ever': { leaseMs: () => Infinity },
  /** A lease survives the handing over of leadership. */
  'lease-through-transfer': { isLeaseGivenUp: ({ leaseGivenUp }) => leaseGivenUp },
  /** A member that was restarted, or lost its link to the leader, votes before a lease can have ended. */
  'vote-within-lease': { promisedTicks: () => 0 },
  /** A new leader sends its first entry to learners, too, before a majority has it. */
  'learner-ahead-of-voters': { waitsForCommit: () => false },
} satisfies Record<string, Partial<Safeguards>>;

export type RaftMutation = keyof typeof MISTAKES;
export const RAFT_MUTATIONS = Object.keys(MISTAKES) as readonly RaftMutation[];

/** The safeguards of a core in which these mistakes are planted. */
export function safeguardsWith(mutations: ReadonlySet<RaftMutation> = new Set()): Safeguards {
  return Object.assign({}, SAFEGUARDS, ...[...mutations].map((name) => MISTAKES[name])) as Safeguards;
}
