/**
 * Records what the members of the `core` world have done, and checks Raft's guarantees (figure 3 of the paper) after
 * each step.
 */
import { hasQuorum, isJoint } from '#src/consensus/raft/configuration.ts';
import { logEndsBefore } from '#src/consensus/raft/doubt.ts';
import type { NodeId, RaftConfiguration } from '#src/consensus/raft/types.ts';
import type { GuaranteeViolation } from '../../world.ts';
import { raftEntryNameOnSimDisk, voterSetsOfEntryName } from './disk.ts';
import { findRaftStepViolation } from './member-rules.ts';
import {
  isMemberRestartInput,
  type RaftSimStepEffect,
  type RaftSimMemberInput,
  type RaftSimMemberView,
} from './member.ts';
import type { RaftSimSetup } from './setup.ts';

const broken = (rule: string, message: string): GuaranteeViolation => ({ rule, message });

/** The history of a run. Its lists are replaced rather than mutated, so copying it is cheap. */
export class RaftSimHistory {
  /** The leader of each term. */
  leaders: readonly (NodeId | undefined)[] = [];
  /** The names of the committed entries, and the terms in which they were committed. */
  committed: readonly string[] = [];
  committedIn: readonly number[] = [];
  /** The pending reads, each with the number of entries that were committed when it began. */
  reads: readonly { on: NodeId; id: number; least: number }[] = [];
  /** The votes that have been sent. */
  votes: readonly { voter: NodeId; term: number; candidate: NodeId }[] = [];
  /** The configurations under which the newest entry was committed. */
  deciders: readonly RaftConfiguration[] = [];
  termMax = 1;
  crashes = 0;
  hasLostWrite = false;
  /** The members that have stopped waiting for a silent voter after a torn write. */
  gaveUp: readonly NodeId[] = [];
  readonly #setup: RaftSimSetup;

  constructor(setup: RaftSimSetup) {
    this.#setup = setup;
  }

  copy(): RaftSimHistory {
    return Object.assign(new RaftSimHistory(this.#setup), this);
  }

  /** Checks the invariants after one step. `views` already contains the member's new view. */
  judge(
    input: RaftSimMemberInput,
    before: RaftSimMemberView,
    effect: RaftSimStepEffect,
    views: readonly RaftSimMemberView[],
  ): GuaranteeViolation | undefined {
    const { view } = effect;
    const { committed } = this;
    this.#note(input, view);
    return (
      this.#waitedWithMajority(before, view, views) ??
      this.#oneLeader(view) ??
      this.#newTerm(view) ??
      this.#oneVote(effect) ??
      this.#sameCommits(before, view) ??
      this.#completeLeaders(views) ??
      (this.committed !== committed || view.lost.length > 0 ? this.#durable(views) : undefined) ??
      (view.log === before.log ? undefined : matchingLogs(view, views)) ??
      bothMajorities(before, view, views) ??
      removedStayOut(before, view) ??
      this.#freshReads(effect) ??
      findRaftStepViolation(input, before, effect, this.#setup.older.includes(view.id)) ??
      effect.broken
    );
  }

  #note(input: RaftSimMemberInput, { id: on, reads }: RaftSimMemberView): void {
    if (input.do === 'read') this.reads = [...this.reads, { on, id: reads, least: this.committed.length }];
    if (!isMemberRestartInput(input)) return;
    this.crashes += 1;
    this.hasLostWrite ||= input.do === 'lose-write';
    this.reads = this.reads.filter((read) => read.on !== on);
  }

  /**
   * Checks that a member stops waiting for the holder of its torn write only after a majority has been there for the
   * whole wait. The entries of that write may then be lost, even if they are committed (docs/reference/failures.md).
   */
  #waitedWithMajority(
    before: RaftSimMemberView,
    { id, waitedWith, lost, log }: RaftSimMemberView,
    views: readonly RaftSimMemberView[],
  ): GuaranteeViolation | undefined {
    if (waitedWith === undefined || before.waitedWith !== undefined) return undefined;
    this.gaveUp = [...this.gaveUp, id];
    const isMajority = (voters: NodeId[]): boolean =>
      2 * voters.filter((one) => one === id || waitedWith.includes(one)).length > voters.length;
    const hadMajority = views.some((one) => one.log.flatMap(voterSetsOfEntryName).some(isMajority));
    if (!hadMajority && !this.#setup.older.includes(id))
      return broken('Doubt', `${id} stops waiting for the holder of its torn write before a majority has waited`);
    const at = this.committed.findIndex((name, i) => lost.includes(`${i + 1} ${name}`) && log[i] !== name);
    if (at < 0) return undefined;
    this.committed = this.committed.slice(0, at);
    this.committedIn = this.committedIn.slice(0, at);
    this.deciders = [];
    this.reads = [];
    return undefined;
  }

  #oneLeader({ id, role, term }: RaftSimMemberView): GuaranteeViolation | undefined {
    const known = this.leaders[term];
    if (role !== 'leader' || known === id) return undefined;
    if (known !== undefined) return broken('Election Safety', `${known} and ${id} both lead term ${term}`);
    this.leaders = Object.assign([...this.leaders], { [term]: id });
    return undefined;
  }

  /**
   * Checks that only an election begins a new term, because a new term deposes the leader. Between two members of an
   * older release, a `missing` message may do so too.
   */
  #newTerm({ id, term, votedFor }: RaftSimMemberView): GuaranteeViolation | undefined {
    if (term <= this.termMax) return undefined;
    this.termMax = term;
    const { older } = this.#setup;
    if (votedFor === id || (older.length > 1 && older.includes(id))) return undefined;
    return broken('No disruption', `${id} begins term ${term} without standing in it, which deposes any leader`);
  }

  #oneVote({ sent }: RaftSimStepEffect): GuaranteeViolation | undefined {
    for (const { from: voter, to: candidate, message } of sent) {
      if (message.type !== 'voteReply' || message.preVote || !message.granted) continue;
      const { term } = message;
      const known = this.votes.find((vote) => vote.voter === voter && vote.term === term);
      if (known === undefined) this.votes = [...this.votes, { voter, term, candidate }];
      else if (known.candidate !== candidate)
        return broken('One vote', `${voter} votes for ${known.candidate} and for ${candidate} in term ${term}`);
    }
    return undefined;
  }

  #sameCommits(before: RaftSimMemberView, view: RaftSimMemberView): GuaranteeViolation | undefined {
    const { id, log, commit, term } = view;
    if (commit === before.commit && log === before.log && this.committed.length > 0) return undefined;
    const known = Math.min(commit, this.committed.length);
    for (let at = 0; at < known; at += 1)
      if (log[at] !== this.committed[at])
        return broken(
          'State Machine Safety',
          `entry ${at + 1} is committed as ${this.committed[at]}, and on ${id} as ${log[at]}`,
        );
    if (commit === known) return undefined;
    this.committed = log.slice(0, commit);
    this.committedIn = this.committed.map((_, at) => this.committedIn[at] ?? (at === 0 ? 1 : term));
    // Both configurations are kept, because the step may have appended a new configuration after committing the entry
    // under the old one.
    this.deciders = [before.configuration, view.configuration];
    return undefined;
  }

  /** Checks that a quorum still holds the newest committed entry, and therefore every committed entry. */
  #durable(views: readonly RaftSimMemberView[]): GuaranteeViolation | undefined {
    const { committed } = this;
    const index = committed.length;
    const name = committed.at(-1);
    if (index <= 1 || name === undefined || this.deciders.length === 0) return undefined;
    const keeps = (id: NodeId): boolean => views.some((one) => one.id === id && keepsEntry(one, index, name));
    if (this.deciders.some((configuration) => hasQuorum(configuration, keeps))) return undefined;
    const keepers = views.filter(({ id }) => keeps(id)).map(({ id }) => id);
    return broken(
      'Durability',
      `entry ${index} (${name}) is committed, and no quorum keeps it: only ${keepers.join(', ') || 'nobody'}`,
    );
  }

  #completeLeaders(views: readonly RaftSimMemberView[]): GuaranteeViolation | undefined {
    for (const { id, role, term, log } of views) {
      if (role !== 'leader') continue;
      const at = this.committed.findIndex((name, i) => this.committedIn[i]! < term && log[i] !== name);
      if (at >= 0)
        return broken(
          'Leader Completeness',
          `${id} leads term ${term} without the committed entry ${at + 1} (${this.committed[at]})`,
        );
    }
    return undefined;
  }

  #freshReads({ view: { id: on }, confirmed }: RaftSimStepEffect): GuaranteeViolation | undefined {
    for (const { id, index } of confirmed) {
      const read = this.reads.find((one) => one.on === on && one.id === id);
      if (read === undefined) continue;
      this.reads = this.reads.filter((one) => one !== read);
      if (index < read.least)
        return broken(
          'Linearizable reads',
          `${on} answers a read at entry ${index}; entry ${read.least} was committed when it began`,
        );
    }
    return undefined;
  }
}

/**
 * Returns true if a member is considered to hold an entry. Normally the entry must be on its disk. The only exception
 * is a disk that has lost exactly this entry, if the member has marked the entry as damaged or possibly lost, or has it
 * in memory again.
 */
function keepsEntry({ disk, lost, log, impaired, doubt }: RaftSimMemberView, index: number, name: string): boolean {
  if (raftEntryNameOnSimDisk(disk, index) === name) return true;
  if (!lost.includes(`${index} ${name}`)) return false;
  if (log[index - 1] === name || (impaired && index <= (disk.repairTo ?? 0))) return true;
  const entry = { index, term: Number.parseInt(name, 10) };
  return doubt !== undefined && !logEndsBefore(entry, { lastLogIndex: doubt.index, lastLogTerm: doubt.term });
}

/**
 * Checks that a leader commits a joint configuration only with majorities of both the old and the new voters (Raft §6).
 */
function bothMajorities(
  before: RaftSimMemberView,
  { id, commit }: RaftSimMemberView,
  views: readonly RaftSimMemberView[],
): GuaranteeViolation | undefined {
  if (before.role !== 'leader' || commit === before.commit || !isJoint(before.configuration)) return undefined;
  const index = before.log.findLastIndex((name) => name.includes('&')) + 1;
  const name = before.log[index - 1]!;
  if (index <= before.commit || index > commit || views.find((one) => one.id === id)?.term !== before.term)
    return undefined;
  const keeps = (member: NodeId): boolean => views.some((one) => one.id === member && keepsEntry(one, index, name));
  if (hasQuorum(before.configuration, keeps)) return undefined;
  return broken('Durability', `${id} commits the joint configuration ${name} without both majorities`);
}

/** Checks that a removed member is never added again, because a copy of its disk could vote a second time. */
function removedStayOut(
  before: RaftSimMemberView,
  { id, role, configuration }: RaftSimMemberView,
): GuaranteeViolation | undefined {
  if (role !== 'leader' || configuration === before.configuration) return undefined;
  const back = configuration.learners.find((one) => before.configuration.removed?.includes(one));
  return back === undefined ? undefined : broken('Removed members', `${id} adds ${back} again, which was removed`);
}

function matchingLogs(view: RaftSimMemberView, views: readonly RaftSimMemberView[]): GuaranteeViolation | undefined {
  for (const other of views) {
    const differsAt = view.log.findIndex((name, at) => name !== other.log[at]);
    for (let at = differsAt; at >= 0 && at < Math.min(view.log.length, other.log.length); at += 1)
      if (Number.parseInt(view.log[at]!, 10) === Number.parseInt(other.log[at]!, 10))
        return broken(
          'Log Matching',
          `${view.id} has ${view.log.join(' ')}, and ${other.id} has ${other.log.join(' ')}`,
        );
  }
  return undefined;
}
