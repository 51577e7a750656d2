/**
 * Checks the Raft rules that a single node can break long before the group shows any harm: when a node may vote, change
 * the membership, or receive leadership. Each violation message says what the node did wrong.
 */
import { isJoint, isVoter } from '#src/consensus/raft/configuration.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { NodeId, RaftMessage } from '#src/consensus/raft/types.ts';
import type { SimNodeClock } from '../clock.ts';
import type { ConsensusSimParams } from './knobs.ts';
import type { PeerMessageDelivery } from './network.ts';

/** The state of a node after the previous event. */
export interface PreviousRaftState {
  role: string;
  term: number;
  configuration: number;
  commit: number;
  lastTerm: number;
}

/**
 * Returns the rules that a node broke in the last event. `toldTerm` is the highest term that it has received from other
 * nodes.
 */
export function findRaftRuleViolations(raft: Raft, before: PreviousRaftState | undefined, toldTerm: number): string[] {
  const { log, id, role, currentTerm, commitIndex, configuration } = raft;
  const found: string[] = [];
  const { configurationIndex } = log;
  if (configurationIndex > log.lastIndex)
    found.push(`${id} goes by the configuration of entry ${configurationIndex}, and its log ends at ${log.lastIndex}`);
  else if (configurationIndex >= log.firstIndex && log.entryAt(configurationIndex)?.type !== 'configuration')
    found.push(`${id} goes by the configuration of entry ${configurationIndex}, which is none`);
  // Checks that a pre-vote does not raise the term. Two cases are exempt: a candidate whose entries were replaced by a
  // voter's begins a new term (docs/developers/raft-traps.md), and the message that carries the entries may announce a
  // new term, in which the member campaigns immediately.
  const asks = role === 'preCandidate' && before?.role !== 'preCandidate' && log.lastTerm === before?.lastTerm;
  if (asks && currentTerm > before.term && currentTerm > toldTerm)
    found.push(`${id} raised its term from ${before.term} to ${currentTerm} only to ask whether it could win`);
  if (role !== 'leader') return found;
  // A learner may be elected, and then leads until its first commit (elections.ts).
  const isElectedLearner = configuration.learners.includes(id) && (log.termAt(commitIndex) ?? 0) < currentTerm;
  if (!isJoint(configuration) && !isVoter(configuration, id) && configurationIndex <= commitIndex && !isElectedLearner)
    found.push(
      `${id} leads term ${currentTerm}, although the configuration of entry ${configurationIndex} without it is committed`,
    );
  // Raft §5.4.2: entries of an older term are not committed by counting replicas.
  if (before?.role === 'leader' && before.term === currentTerm && commitIndex > before.commit) {
    const term = log.termAt(commitIndex);
    if (term !== undefined && term !== currentTerm)
      found.push(`${id} leads term ${currentTerm} and took entry ${commitIndex} of term ${term} for committed`);
  }
  const changed = before?.role === 'leader' && before.term === currentTerm && configurationIndex > before.configuration;
  // Leaving a joint configuration happens in the same event as the commit that allows it, so only entering one is
  // checked.
  if (changed && isJoint(configuration)) {
    if (before.configuration > commitIndex)
      found.push(
        `${id} changed the members by entry ${configurationIndex} while entry ${before.configuration} was not committed`,
      );
    if ((log.termAt(commitIndex) ?? 0) < currentTerm)
      found.push(
        `${id} changed the members by entry ${configurationIndex} before an entry of its term ${currentTerm} was committed`,
      );
  }
  return found;
}

/** Checks that votes are refused while a leader is live, and that leadership is handed only to a member with every entry. */
export class VoteRuleChecks {
  readonly #raftOf: (id: NodeId) => Raft | undefined;
  readonly #clockOf: (id: NodeId) => SimNodeClock | undefined;
  /** For each received vote request: whether the receiver had a live leader at every delivery. */
  readonly #heard = new Map<string, boolean>();

  /** For each received vote request: whether the receiver had lost entries that the candidate may lack. */
  readonly #lacked = new Map<string, boolean>();

  /**
   * The highest term that each node has received. Pre-votes and their replies are excluded, because their term may
   * never begin.
   */
  readonly #toldTerms = new Map<NodeId, number>();

  /** The node whose disk may lose acknowledged data. A leader knows only what that disk has acknowledged. */
  readonly #liar: NodeId | undefined;
  /** By leader and member: the last entry that the member has acknowledged, until it reports that it has lost entries. */
  readonly #acknowledged = new Map<string, { term: number; index: number }>();
  /** False if an experiment overrides the rule that votes are refused while a leader is live. */
  readonly #heedsLeaders: boolean;

  constructor(
    raftOf: (id: NodeId) => Raft | undefined,
    clockOf: (id: NodeId) => SimNodeClock | undefined,
    { liar }: Pick<ConsensusSimParams, 'liar'>,
    heedsLeaders = true,
  ) {
    this.#heedsLeaders = heedsLeaders;
    this.#raftOf = raftOf;
    this.#clockOf = clockOf;
    this.#liar = liar;
  }

  /** Called when a message reaches a node. */
  arriving({ from, to, channel, message }: PeerMessageDelivery): void {
    const raftMessage = message as RaftMessage;
    if (channel !== 'raft') return;
    if (!('preVote' in raftMessage && raftMessage.preVote))
      this.#toldTerms.set(to, Math.max(this.toldTerm(to), raftMessage.term));
    const raft = this.#raftOf(to);
    if (raftMessage.term === raft?.currentTerm) this.#noteReply(`${to} ${from}`, raftMessage);
    if (raftMessage.type !== 'vote') return;
    const key = keyOf(to, from, raftMessage);
    if (this.#lacked.size > heardMax) this.#lacked.clear();
    if (raft === undefined) return;
    const { index, term } = raft.lostTo;
    const { lastLogTerm, lastLogIndex } = raftMessage;
    const lacks = lastLogTerm < term || (lastLogTerm === term && lastLogIndex < index);
    this.#lacked.set(key, raft.impaired && lacks);
  }

  /**
   * Intercepts the messages that this core receives. Only at that point is it known whether the core has a live leader,
   * because the replica first applies the elapsed ticks.
   */
  watch(raft: Raft): void {
    const receive = raft.receive.bind(raft);
    raft.receive = (from: NodeId, message: RaftMessage) => {
      if (message.type === 'vote') {
        const key = keyOf(raft.id, from, message);
        if (this.#heard.size > heardMax) this.#heard.clear();
        this.#heard.set(key, raft.hearsLeader && !message.transfer && this.#heard.get(key) !== false);
      }
      receive(from, message);
    };
  }

  #noteReply(pair: string, message: RaftMessage): void {
    if (message.type !== 'appendReply') return;
    const { term, index, rejected, impaired } = message;
    const known = this.#acknowledged.get(pair);
    if (impaired === true) this.#acknowledged.delete(pair);
    else if (!rejected && (known?.term !== term || known.index < index)) this.#acknowledged.set(pair, { term, index });
  }

  toldTerm(id: NodeId): number {
    return this.#toldTerms.get(id) ?? 0;
  }

  /** Called when a message leaves a node. Returns a description of the rule that it breaks, if any. */
  leaving({ from, to, message }: PeerMessageDelivery): string | undefined {
    const raftMessage = message as RaftMessage;
    if (
      this.#heedsLeaders &&
      raftMessage.type === 'voteReply' &&
      raftMessage.granted &&
      this.#heard.get(keyOf(from, to, raftMessage)) === true
    )
      return `${from} gave ${to} its ${raftMessage.preVote ? 'pre-' : ''}vote for term ${raftMessage.term} while it heard a leader`;
    if (raftMessage.type === 'vote' && raftMessage.inquiry === undefined && this.#raftOf(from)?.impaired === true)
      return `${from} has lost a part of its log and asks for votes in term ${raftMessage.term}`;
    const candidate = raftMessage.type === 'vote' && !raftMessage.preVote ? this.#raftOf(from) : undefined;
    if (raftMessage.type === 'vote' && candidate?.role === 'candidate' && candidate.currentTerm === raftMessage.term) {
      const { persistedIndex } = candidate.log;
      // While the vote request waited for the disk, a `missing` message may have replaced the log's last entry.
      // `persistedIndex` then refers to the new log.
      const { lastLogIndex, lastLogTerm } = raftMessage;
      if (persistedIndex < lastLogIndex && candidate.log.matches(lastLogIndex, lastLogTerm))
        return `${from} asks for votes in term ${raftMessage.term} with entries up to ${raftMessage.lastLogIndex}, and its disk has ${persistedIndex}`;
    }
    if (
      raftMessage.type === 'voteReply' &&
      raftMessage.granted &&
      this.#lacked.get(keyOf(from, to, raftMessage)) === true
    )
      return `${from} has lost a part of its log, and votes in term ${raftMessage.term} for ${to}, which may lack it, too`;
    if (raftMessage.type !== 'timeoutNow') return undefined;
    const nowMs = this.#clockOf(from)?.monotonicMs();
    if (nowMs !== undefined && this.#raftOf(from)?.mayReadUnderLease(nowMs) === true)
      return `${from} hands leadership to ${to} while it holds a lease`;
    const leader = this.#raftOf(from);
    const heir = this.#raftOf(to);
    if (leader === undefined || heir === undefined || leader.currentTerm < heir.currentTerm) return undefined;
    if (to === this.#liar) return undefined;
    // On a slow network the sender may be in a newer term by now, with a different log than at the time of the
    // transfer.
    if (leader.currentTerm !== raftMessage.term) return undefined;
    // The leadership transfer was aborted before its message was sent, for example after a pause. The leader then
    // stayed in charge and appended the later entries.
    if (leader.role === 'leader' && leader.transferee === undefined) return undefined;
    const { lastIndex } = leader.log;
    // A transfer to a damaged member that had acknowledged every entry is no violation: the member does not campaign,
    // and the leader cannot know of the damage before the member reports it.
    const acknowledged = this.#acknowledged.get(`${from} ${to}`);
    if (heir.impaired && acknowledged?.term === raftMessage.term && acknowledged.index >= lastIndex) return undefined;
    if (
      heir.log.lastIndex < lastIndex ||
      (heir.log.termAt(lastIndex) ?? raftMessage.term) !== leader.log.termAt(lastIndex)
    )
      return `${from} handed leadership to ${to}, which has entries up to ${heir.log.lastIndex} of ${lastIndex}`;
    return undefined;
  }
}

/** The maximum number of vote requests to remember. */
const heardMax = 2000;

function keyOf(voter: NodeId, candidate: NodeId, { term, preVote }: { term: number; preVote: boolean }): string {
  return `${voter} ${candidate} ${term} ${preVote}`;
}
