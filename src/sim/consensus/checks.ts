/**
 * The invariants of a Raft group, checked after every event (docs/developers/simulator.md). A node is checked only when
 * it has changed, so that other events cost nothing.
 */
import { configurationMembers, hasQuorum } from '#src/consensus/raft/configuration.ts';
import { UNKNOWN_VOTE_RECIPIENT } from '#src/consensus/raft/core.ts';
import { logEndsBefore } from '#src/consensus/raft/doubt.ts';
import { createClusterChecker, isDurableOnQuorum } from '#src/consensus/raft/invariants.ts';
import { configurationInEntry, type Raft } from '#src/consensus/raft/raft.ts';
import type { NodeId, RaftMessage } from '#src/consensus/raft/types.ts';
import { countRunCheck } from '../run-checks.ts';
import type { RaftGroupNode, RaftGroupState } from './group-state.ts';
import type { PeerMessageDelivery } from './network.ts';
import { findRaftRuleViolations, VoteRuleChecks } from './rules.ts';
import { TornWriteChecks } from './torn-writes.ts';
import { DecisionChecks } from '../cores/decisions.ts';

interface Seen {
  raft: Raft;
  role: string;
  term: number;
  commit: number;
  applied: number;
  configuration: number;
  lastTerm: number;
}

/** A follower's acknowledgement, which promises that its log is durable and matches the leader's up to this entry. */
interface Promised {
  index: number;
  term: number;
}

export class RaftGroupChecks {
  readonly #group: RaftGroupState;
  readonly #elected: (leader: Raft) => void;
  readonly #checker = createClusterChecker();
  readonly #seen = new Map<NodeId, Seen>();
  /** The leader of each term that had one. */
  readonly leaders = new Map<number, NodeId>();
  /** The state hash at each applied index, as computed by the first node that applied that index. */
  readonly #hashes = new Map<number, { hash: number; by: NodeId }>();
  /** The term of each committed entry. */
  readonly #committed = new Map<number, number>();
  readonly #decisions = new DecisionChecks((message) => this.#report(message));
  /** How often a member of a custom protocol has begun to call itself the leader. */
  #coreLeaderships = 0;
  readonly #promised = new Map<NodeId, Promised[]>();
  /** The latest vote of each node. `#reported` has the newest term that each node has sent to anyone. */
  readonly #votes = new Map<NodeId, { term: number; candidate: NodeId }>();
  readonly #reported = new Map<NodeId, number>();
  readonly #lostWrites = new Set<NodeId>();
  readonly #voteRules: VoteRuleChecks;
  readonly #tornWrites: TornWriteChecks;
  /** Members of any committed configuration. */
  readonly #everMembers = new Set<NodeId>();
  #commitMax = 0;
  /** The number of checks performed on changed nodes, votes and acknowledgements. */
  done = 0;
  /** The number of committed configurations. */
  configurations = 0;
  /**
   * True once a leader lacks a committed entry in the one way that docs/reference/failures.md allows: a disk lost it, and its only
   * other copy stayed away for the whole wait.
   */
  hasLostCommittedEntry = false;
  /** The highest index that was known to be committed. */
  get committed(): number {
    return this.#commitMax;
  }

  get leaderChanges(): number {
    return Math.max(0, this.leaders.size + this.#coreLeaderships - 1);
  }

  /** Creates the invariant checker of a Raft group. `elected` is called for the first leader of each term. */
  constructor(group: RaftGroupState, elected: (leader: Raft) => void) {
    this.#group = group;
    this.#elected = elected;
    this.#tornWrites = new TornWriteChecks(group);
    this.#voteRules = new VoteRuleChecks(
      (id) => group.nodes.get(id)?.process?.replica?.raft,
      (id) => group.nodes.get(id)?.process?.clock,
      group.knobs,
      group.favoursAsEver,
    );
    group.network.observe = (delivery) => this.#observe(delivery);
    if (!group.isForeign) group.network.arriving = (delivery) => this.#voteRules.arriving(delivery);
  }

  /**
   * Records a proposal, to check that a custom protocol decides only proposed commands and that all members decide the
   * same command in each slot.
   */
  proposed(command: Uint8Array): void {
    this.#decisions.proposed(command);
  }

  decided(id: NodeId, slot: number, command: Uint8Array): void {
    this.done += 1;
    countRunCheck(this.#group.applied, 'decisions');
    this.#decisions.decided(id, slot, command);
    this.#commitMax = Math.max(this.#commitMax, slot);
  }

  /** Checks the only invariant that holds for every protocol: the same commands lead to the same state. */
  #afterForeignEvent(): void {
    for (const { id, process } of this.#group.running()) {
      const { store, raft } = process.replica;
      const seen = this.#seen.get(id);
      const { role, currentTerm: term, commitIndex: commit } = raft;
      const before = seen?.raft === raft ? seen : undefined;
      if (role === 'leader' && before?.role !== role) this.#coreLeaderships += 1;
      if (before?.applied !== store.appliedIndex) this.checkState(id, store);
      else if (before.role === role) continue;
      this.#seen.set(id, { raft, role, term, commit, applied: store.appliedIndex, configuration: 0, lastTerm: 0 });
    }
  }

  afterEvent(): void {
    if (this.#group.isForeign) return this.#afterForeignEvent();
    let changed = false;
    for (const node of this.#group.nodes.values()) {
      const replica = node.process?.replica;
      if (replica === undefined) continue;
      const { raft, store } = replica;
      if (this.#tornWrites.observe(raft) && this.#lostWrites.has(node.id)) this.#promised.delete(node.id);
      const seen = this.#seen.get(node.id);
      if (
        seen !== undefined &&
        seen.raft === raft &&
        seen.commit === raft.commitIndex &&
        seen.applied === store.appliedIndex &&
        seen.term === raft.currentTerm &&
        seen.role === raft.role &&
        seen.configuration === raft.log.configurationIndex
      )
        continue;
      changed = true;
      this.done += 1;
      this.#changed(node, raft, seen);
      if (seen?.applied !== store.appliedIndex || seen.raft !== raft) this.checkState(node.id, store);
      this.#seen.set(node.id, {
        raft,
        role: raft.role,
        term: raft.currentTerm,
        commit: raft.commitIndex,
        applied: store.appliedIndex,
        configuration: raft.log.configurationIndex,
        lastTerm: raft.log.lastTerm,
      });
    }
    if (!changed) return;
    countRunCheck(this.#group.applied, 'raft');
    const rafts: Raft[] = [];
    for (const node of this.#group.running()) rafts.push(node.process.replica.raft);
    for (const message of this.#checker.check(rafts)) this.#group.report({ kind: 'consensus', message });
  }

  /** Checks that a restarted process finds on its disk everything that the node has promised. */
  recovered(node: RaftGroupNode, raft: Raft): void {
    this.done += 1;
    this.#voteRules.watch(raft);
    const { log } = raft;
    const { id } = node;
    const reportedIndex = this.#reported.get(id) ?? 0;
    if (raft.currentTerm < reportedIndex)
      this.#report(`${id} told others of term ${reportedIndex} and came back in term ${raft.currentTerm}`);
    const vote = this.#votes.get(id);
    if (
      vote !== undefined &&
      raft.currentTerm === vote.term &&
      ![vote.candidate, UNKNOWN_VOTE_RECIPIENT].includes(raft.votedFor ?? '')
    )
      this.#report(`${id} voted for ${vote.candidate} in term ${vote.term} and came back with ${raft.votedFor}`);
    for (const { index, term } of (this.#promised.get(id) ?? []).toReversed()) {
      if (this.#committed.get(index) !== term) continue;
      if (index >= log.firstIndex && log.termAt(index) !== term && !this.#knowsOfLoss(raft, { index, term }))
        this.#report(
          `${id} had acknowledged entry ${index} of term ${term}, which is committed, and came back with ${log.firstIndex}..${log.lastIndex}`,
        );
      return;
    }
  }

  /**
   * Returns true if a node is allowed to lack an entry that it acknowledged. That is so if the node has detected disk
   * damage up to that entry, or if its disk lost the last write and the node has marked entries up to there as possibly
   * lost. A lost term or vote is never allowed.
   */
  #knowsOfLoss({ id, impaired, lostTo, doubt }: Raft, { index, term }: Promised): boolean {
    if (impaired && index <= lostTo.index) return true;
    if (doubt === undefined || !this.#lostWrites.has(id)) return false;
    return !logEndsBefore({ index, term }, { lastLogIndex: doubt.index, lastLogTerm: doubt.term });
  }

  /** Records that this node's disk has lost the last write that it had reported as durable. */
  lostLastWrite(id: NodeId): void {
    this.#lostWrites.add(id);
  }

  /**
   * Clears the recorded acknowledgements and votes of a node whose disk has lost them undetectably, while a majority of
   * other nodes still holds them all (fake-syncs.ts).
   */
  forgive(id: NodeId): void {
    this.#promised.delete(id);
    this.#votes.delete(id);
    this.#reported.delete(id);
  }

  /** Returns true if the node has voted in this term or a later one, and so cannot vote again in this one. */
  hasVoted(id: NodeId, term: number): boolean {
    return (this.#votes.get(id)?.term ?? 0) >= term;
  }

  /** Checks that no other entry was committed at the index of a change that its leader has reported as done. */
  reportedDone(id: NodeId, { index, term }: Promised): void {
    const committed = this.#committed.get(index) ?? term;
    if (committed !== term)
      this.#report(
        `${id} said that its change in entry ${index} of term ${term} was done, and one of term ${committed} is committed there`,
      );
  }

  /** Checks that a successful change of members is committed. */
  changeDone(kind: 'join' | 'remove', id: NodeId): void {
    this.done += 1;
    const rafts = [...this.#group.running()].map(({ process }) => process.replica.raft);
    const newest = rafts.reduce((best, raft) => (raft.commitIndex > best.commitIndex ? raft : best), rafts[0]!);
    const members = configurationMembers(newest.log.configurationAt(newest.commitIndex).configuration);
    if (kind === 'join' && !members.includes(id) && !this.#everMembers.has(id))
      this.#report(`the leader said that ${id} was added, and no committed configuration has it`);
    if (kind === 'remove' && members.includes(id))
      this.#report(`the leader said that ${id} was removed, and the committed configuration has it`);
  }

  #changed(node: RaftGroupNode, raft: Raft, seen: Seen | undefined): void {
    if (raft.role === 'leader' && !this.leaders.has(raft.currentTerm)) {
      this.leaders.set(raft.currentTerm, raft.id);
      this.hasLostCommittedEntry ||=
        this.#lostWrites.size > 0 && this.#tornWrites.isGivenUpEntryMissing(raft, this.#committed, this.#commitMax);
      // A candidate requests votes while its own vote is still being written. Others rely on that vote only once the
      // candidate is leader.
      this.#vote(raft.id, raft.currentTerm, raft.id);
      this.#elected(raft);
      this.#group.trace.text(`leader ${raft.id} ${raft.currentTerm}`);
    }
    if (seen !== undefined && seen.raft === raft && raft.commitIndex < seen.commit)
      this.#report(`the commit index of ${node.id} went from ${seen.commit} back to ${raft.commitIndex}`);
    if (raft.commitIndex > this.#commitMax) this.#committedMore(raft);
    const before = seen?.raft === raft ? seen : undefined;
    for (const message of findRaftRuleViolations(raft, before, this.#voteRules.toldTerm(raft.id)))
      this.#report(message);
  }

  /** CommittedIsDurable: an entry may be called committed only when a quorum has it on disk. */
  #committedMore(raft: Raft): void {
    const { log, commitIndex } = raft;
    const from = Math.max(this.#commitMax + 1, log.firstIndex);
    this.#commitMax = commitIndex;
    for (let index = from; index <= commitIndex; index += 1) {
      const entry = log.entryAt(index);
      if (entry === undefined) continue;
      this.#committed.set(index, entry.term);
      if (entry.type !== 'configuration') continue;
      this.configurations += 1;
      for (const id of configurationMembers(configurationInEntry(entry))) this.#everMembers.add(id);
    }
    const term = log.termAt(commitIndex);
    // Skip entry 1: every founding member writes it locally as already committed.
    if (term === undefined || from > commitIndex || commitIndex === 1) return;
    const rafts: Raft[] = [];
    for (const node of this.#group.nodes.values()) if (node.raft !== undefined) rafts.push(node.raft);
    if (isDurableOnQuorum(rafts, raft, commitIndex, term)) return;
    // An entry that was committed under the previous configuration may still lack a quorum of the newest one.
    const { configuration } = log.configurationAt(commitIndex);
    const has = (id: NodeId): boolean => {
      const other = rafts.find((one) => one.id === id);
      return (
        other !== undefined &&
        other.log.persistedIndex >= commitIndex &&
        (other.log.termAt(commitIndex) ?? term) === term
      );
    };
    if (hasQuorum(configuration, has)) return;
    this.#report(
      `${raft.id} says that entry ${commitIndex} of term ${term} is committed, and no quorum has it on disk`,
    );
  }

  /** Checks that nodes with the same applied index have the same state hash. */
  checkState(id: NodeId, store: { appliedIndex: number; stateHash(): number }): void {
    const { appliedIndex } = store;
    const hash = store.stateHash();
    const known = this.#hashes.get(appliedIndex);
    if (known !== undefined) countRunCheck(this.#group.applied, 'states');
    if (known === undefined) {
      this.#group.trace.number(hash);
      this.#hashes.set(appliedIndex, { hash, by: id });
    } else if (known.hash !== hash) {
      const message = `the states of ${known.by} and ${id} differ at applied index ${appliedIndex}`;
      this.#group.report({ kind: 'diverged', message });
    }
  }

  /** Records votes and acknowledgements as they leave a node, because other nodes rely on them from then on. */
  #observe({ from, to, channel, message }: PeerMessageDelivery): void {
    if (channel !== 'raft' || this.#group.isForeign) return;
    const raftMessage = message as RaftMessage;
    const wrong = this.#voteRules.leaving({ from, to, channel, message });
    if (wrong !== undefined) this.#report(wrong);
    if (raftMessage.type === 'appendReply' && !raftMessage.rejected) {
      this.done += 1;
      this.#promise(from, raftMessage.index);
    }
    const grants = raftMessage.type === 'voteReply' && raftMessage.granted;
    if (grants && !raftMessage.preVote) this.#vote(from, raftMessage.term, to);
    if ((grants || raftMessage.type === 'vote') && !raftMessage.preVote) this.#group.suspect(from);
    // Heartbeat replies promise nothing about the future, so they need not wait for the disk.
    if (raftMessage.type === 'appendReply' && raftMessage.term > (this.#reported.get(from) ?? 0))
      this.#reported.set(from, raftMessage.term);
  }

  #promise(id: NodeId, index: number): void {
    const raft = this.#group.nodes.get(id)?.process?.replica?.raft;
    const term = raft?.log.termAt(index);
    if (term === undefined) return;
    const promised = this.#promised.get(id) ?? [];
    while (promised.length > 0 && promised.at(-1)!.index >= index) promised.pop();
    promised.push({ index, term });
    if (promised.length > promisedMax) promised.splice(0, promisedMax / 2);
    this.#promised.set(id, promised);
  }

  #vote(id: NodeId, term: number, candidate: NodeId): void {
    this.done += 1;
    const known = this.#votes.get(id);
    if (known?.term === term && known.candidate !== candidate)
      this.#report(`${id} voted twice in term ${term}: for ${known.candidate} and for ${candidate}`);
    if (known === undefined || known.term < term) this.#votes.set(id, { term, candidate });
  }

  #report(message: string): void {
    this.#group.report({ kind: 'consensus', message });
  }
}

/** The number of acknowledgements that are remembered for each node. */
const promisedMax = 200;
