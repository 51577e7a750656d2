/** One member of the `core` world: the real Raft core, its disk, and the work that a replica does between the two. */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { TornWriteDoubt } from '#src/consensus/raft/doubt.ts';
import type { Raft, RaftOptions } from '#src/consensus/raft/raft.ts';
import type {
  NodeId,
  RaftConfiguration,
  RaftEntry,
  RaftMessage,
  RaftReady,
  RaftRole,
  SnapshotMeta,
} from '#src/consensus/raft/types.ts';
import { findRaftRuleViolations } from '#src/sim/consensus/rules.ts';
import type { GuaranteeViolation } from '../../world.ts';
import {
  simDiskAfterTornBatch,
  simDiskAfterDamage,
  raftEntryShortName,
  isBatchLossDetectable,
  simDiskAfterSnapshot,
  simDiskAfterWrite,
  type RaftSimDisk,
} from './disk.ts';
import { createRaftSimEnvelope, type RaftSimEnvelope, type RaftSimSnapshotMessage } from './letters.ts';
import type { RaftSimMemberAction } from './setup.ts';

export type RaftSimMemberInput = RaftSimMemberAction | { do: 'receive'; letter: RaftSimEnvelope };

/** An immutable view of a Raft member, for the invariant checks and the simulator's search. */
export interface RaftSimMemberView {
  readonly id: NodeId;
  readonly role: RaftRole;
  readonly term: number;
  readonly votedFor: NodeId | undefined;
  readonly hearsLeader: boolean;
  /** The names of all entries, including those in a snapshot. */
  readonly log: readonly string[];
  readonly commit: number;
  /** The last entry that the core believes to be on its disk. */
  readonly persisted: number;
  readonly configuration: RaftConfiguration;
  readonly disk: RaftSimDisk;
  /** The entries that the disk reported as durable and then lost, each as `index name`. */
  readonly lost: readonly string[];
  readonly writes: number;
  readonly isInstalling: boolean;
  readonly impaired: boolean;
  /**
   * The member's state while it may have lost a write. `answers` is the progress of its inquiry to the other members;
   * `answered` lists those that have replied to the current inquiry.
   */
  readonly doubt:
    | { index: number; term: number; answers: number; answered: readonly NodeId[]; isNearlyOver: boolean }
    | undefined;
  /**
   * Set once the member has stopped waiting for a silent voter after a torn write: the members from which it had
   * already heard when that wait must have begun.
   */
  readonly waitedWith: readonly NodeId[] | undefined;
  /** True if the member has found that the cluster replaced one of its committed entries. */
  readonly isOverwritten: boolean;
  /** The number of entries in the last batch, if the disk may lose it. */
  readonly batchEntries: number;
  readonly isHandingOver: boolean;
  /** The number of reads that this process has begun. */
  readonly reads: number;
}

export interface RaftSimStepEffect {
  readonly view: RaftSimMemberView;
  readonly sent: readonly RaftSimEnvelope[];
  readonly confirmed: RaftReady['reads'];
  readonly broken: GuaranteeViolation | undefined;
}

export interface RaftSimMemberBlueprint {
  id: NodeId;
  disk: RaftSimDisk;
  /** Starts a Raft core. `life` is the number of earlier starts. */
  start(recovered: RaftOptions['recovered'], life: number): Raft;
  hasSlowDisk: boolean;
  /** Transforms each outgoing message. */
  sends?: ((message: RaftMessage) => RaftMessage) | undefined;
}

const encoder = new TextEncoder();

function answersOf({ answeredRounds = 0, lacking }: Partial<TornWriteDoubt>): number {
  return 8 * Math.min(2, answeredRounds) + (lacking?.size ?? 0);
}

/** The part of the wait after a torn write that its holder may need to be elected: four timeouts in most setups. */
const ELECTION_SHARE_OF_WAIT = 1 / 5;

const ticksLeftOf = ({ ticksLeft = Infinity }: Partial<TornWriteDoubt>): number => ticksLeft;

const answeredOf = ({ lacking }: Partial<TornWriteDoubt>): NodeId[] => [...(lacking?.keys() ?? [])];

/** Returns true if this input ends the member's process and starts a new one. */
export const isMemberRestartInput = (input: RaftSimMemberInput): boolean =>
  input.do === 'crash' || input.do === 'tear-write' || input.do === 'lose-write' || input.do === 'damage';

export class RaftSimMember {
  view: RaftSimMemberView;
  readonly #blueprint: RaftSimMemberBlueprint;
  #raft: Raft;
  #disk: RaftSimDisk;
  #life = 0;
  /** The Ready batches that wait for the disk, in order. */
  #writes: RaftReady[] = [];
  /** The disk before its last batch, and the entries of that batch. */
  #lastBatch: { before: RaftSimDisk; entries: RaftEntry[] } | undefined;
  #installing: { from: NodeId; offer: RaftSimSnapshotMessage } | undefined;
  #lost: readonly string[] = [];
  #reads = 0;
  /** The ids under which this process has asked the leader for reads. */
  #asked: number[] = [];
  /** The tick of the common clock up to which the core's time was advanced. */
  #tick = 0;
  /** The ticks that the member's processes were given, and their number when this process first heard each member. */
  #ticksGiven = 0;
  readonly #firstHeard = new Map<NodeId, number>();
  #sent: RaftSimEnvelope[] = [];
  #confirmed: RaftReady['reads'] = [];

  constructor(blueprint: RaftSimMemberBlueprint) {
    this.#blueprint = blueprint;
    this.#disk = blueprint.disk;
    this.#raft = this.#started();
    this.#pump();
    this.view = this.#viewNow(undefined);
  }

  /** The tick of the common clock at which this member's next timer fires. */
  get dueTick(): number {
    return this.#tick + this.#raft.ticksUntilDue();
  }

  /** All the state that determines this member's future, except its timers. */
  get innards(): { raft: Raft; rest: unknown[] } {
    const writes = this.#writes.map(({ hardState, entries, messagesAfterPersist }) => [
      hardState,
      entries,
      messagesAfterPersist,
    ]);
    return { raft: this.#raft, rest: [writes, this.#disk, this.#installing, this.#lost, this.#reads] };
  }

  /**
   * Returns true if this member would answer a read at this tick of the common clock without contacting other members.
   */
  holdsLease(now: number): boolean {
    return this.#raft.mayReadUnderLease(now);
  }

  get lastBatch(): unknown {
    return this.#lastBatch;
  }

  /** Applies an input and returns its effect. `now` is the tick of the common clock, if there is one. */
  take(input: RaftSimMemberInput, now?: number): RaftSimStepEffect {
    const before = this.view;
    const raft = this.#raft;
    const { configurationIndex: configuration, lastTerm } = raft.log;
    [this.#sent, this.#confirmed] = [[], []];
    let broken: GuaranteeViolation | undefined;
    try {
      if (now !== undefined) this.#catchUp(now);
      this.#act(input, now);
      this.#pump();
      this.view = this.#viewNow(raft === this.#raft ? before : undefined);
      const seen = { role: before.role, term: before.term, commit: before.commit, configuration, lastTerm };
      const [message] = findRaftRuleViolations(this.#raft, raft === this.#raft ? seen : undefined, Infinity);
      if (message !== undefined) broken = { rule: 'Rules of Raft', message };
      broken ??= this.#strangeAnswer(input);
    } catch (error) {
      if (isKontikiError(error, 'RAFT_RULE')) broken = { rule: 'Broken rule', message: errorMessageOf(error) };
      else broken = { rule: 'Assertion', message: `${before.id} ends: ${errorMessageOf(error)}` };
    }
    return { view: this.view, sent: this.#sent, confirmed: this.#confirmed, broken };
  }

  /**
   * Detects a confirmed read that this process never requested. That is a risk because read ids restart with each
   * process.
   */
  #strangeAnswer(input: RaftSimMemberInput): GuaranteeViolation | undefined {
    if (this.#confirmed.length === 0 || input.do !== 'receive') return undefined;
    const { message, to } = input.letter;
    if (message.type !== 'readIndexReply' || this.#asked.includes(message.id) || this.view.role === 'leader')
      return undefined;
    return {
      rule: 'Linearizable reads',
      message: `${to} takes the answer to a read of an earlier process for its own`,
    };
  }

  #catchUp(now: number): void {
    this.#raft.passTime(now);
    if (now > this.#tick) this.#giveTicks(now - this.#tick);
    this.#tick = now;
  }

  #giveTicks(count: number): void {
    this.#ticksGiven += count;
    this.#raft.tick(count);
  }

  /** Returns the members that were first heard a whole wait ago. The timeout in which one was first heard counts. */
  #heardForWholeWait(): NodeId[] {
    const { doubtTicks = Infinity, electionTimeoutTicks } = this.#raft.config;
    const timeoutTicks = this.#tick === 0 ? 1 : 3 * electionTimeoutTicks;
    const latest = this.#ticksGiven - doubtTicks + timeoutTicks;
    return [...this.#firstHeard].filter(([, tick]) => tick <= latest).map(([id]) => id);
  }

  #act(input: RaftSimMemberInput, now: number | undefined): void {
    const raft = this.#raft;
    switch (input.do) {
      case 'receive':
        return this.#receive(input.letter);
      case 'time-out':
      case 'tick':
        return now === undefined ? this.#giveTicks(raft.ticksUntilDue()) : undefined;
      case 'lose-leader':
        return raft.unreachable(raft.leader ?? '');
      case 'lose-link':
        raft.unreachable(input.to);
        return raft.snapshotSent(input.to, false);
      case 'step-down':
        return raft.stepDown();
      case 'propose':
        return void raft.propose([encoder.encode(String.fromCharCode(97 + (this.#life % 26)))]);
      case 'read':
        for (let left = input.count ?? 1; left > 0; left -= 1) raft.readIndex((this.#reads += 1));
        return;
      case 'transfer':
        return void raft.transferLeadership(input.to);
      case 'change':
        return this.#change(input);
      case 'snapshot':
        return this.#takeSnapshot();
      case 'install':
        return this.#install();
      case 'sync':
      case 'sync-all':
        return this.#sync(input.do === 'sync' ? 1 : Infinity);
      default:
        this.#disk = this.#diskAfter(input);
        this.#life += 1;
        this.#raft = this.#started();
    }
  }

  #change({ change }: RaftSimMemberAction & { do: 'change' }): void {
    try {
      this.#raft.proposeConfiguration(change);
    } catch (error) {
      // An invalid configuration change is rejected and has no effect.
      if (!isKontikiError(error, 'RAFT_BAD_CHANGE')) throw error;
    }
  }

  #diskAfter(crash: RaftSimMemberAction): RaftSimDisk {
    const disk = this.#disk;
    const lose = (entries: readonly RaftEntry[]): void => {
      this.#lost = [...this.#lost, ...entries.map((entry) => `${entry.index} ${raftEntryShortName(entry)}`)];
    };
    if (crash.do === 'damage') {
      lose(disk.entries.slice(-crash.entries));
      return simDiskAfterDamage(disk, crash.entries);
    }
    if (crash.do === 'lose-write' && this.#lastBatch !== undefined) {
      const { before, entries } = this.#lastBatch;
      lose(entries);
      // The member's markers of damaged and possibly lost entries survive the torn write, because they are separate
      // files.
      return simDiskAfterTornBatch({ ...disk, hardState: before.hardState, entries: before.entries }, entries.at(-1)!);
    }
    const last = crash.do === 'tear-write' ? this.#writes.flatMap(({ entries }) => entries).at(-1) : undefined;
    return last === undefined ? disk : simDiskAfterTornBatch(disk, last);
  }

  #started(): Raft {
    this.#writes = [];
    this.#lastBatch = this.#installing = undefined;
    this.#reads = 0;
    this.#asked = [];
    this.#firstHeard.clear();
    return this.#blueprint.start({ ...this.#disk, entries: [...this.#disk.entries] }, this.#life);
  }

  #receive({ from, message }: RaftSimEnvelope): void {
    if (!this.#firstHeard.has(from)) this.#firstHeard.set(from, this.#ticksGiven);
    if (message.type !== 'snapshot') {
      if (this.#installing === undefined || !('entries' in message)) this.#raft.receive(from, message);
    } else if (this.#installing === undefined && this.#raft.offersSnapshot(from, message.term, message.meta))
      this.#installing = { from, offer: message };
  }

  #install(): void {
    if (this.#installing === undefined) return;
    const { from, offer } = this.#installing;
    this.#installing = undefined;
    this.#keepSnapshot(offer.meta, offer.prefix);
    this.#raft.snapshotInstalled(from, offer.meta);
  }

  #takeSnapshot(): void {
    const { appliedIndex: index, log } = this.#raft;
    if (index <= this.#disk.prefix.length) return;
    const { configuration, index: configurationIndex } = log.configurationAt(index);
    const meta = { index, term: log.termAt(index) ?? 0, configuration, configurationIndex };
    this.#keepSnapshot(meta, this.view.log.slice(0, index));
    this.#raft.compact(index);
  }

  /** A snapshot's record is written to the log after the pending writes. */
  #keepSnapshot(meta: SnapshotMeta, prefix: readonly string[]): void {
    this.#sync(Infinity);
    this.#disk = simDiskAfterSnapshot(this.#disk, meta, prefix);
    this.#lastBatch = undefined;
  }

  #pump(): void {
    const raft = this.#raft;
    for (let ready = raft.ready(); ready !== undefined; ready = raft.ready()) {
      this.#send(ready.messages);
      if (ready.hardState !== undefined || (this.#writes.length > 0 && ready.messagesAfterPersist.length > 0))
        this.#writes.push(ready);
      else this.#send(ready.messagesAfterPersist);
      const last = ready.committed.at(-1);
      if (last !== undefined) raft.applied(last.index);
      this.#confirmed.push(...ready.reads);
      const { snapshot: meta, prefix } = this.#disk;
      for (const to of ready.snapshotsFor)
        if (meta !== undefined)
          this.#sent.push(
            createRaftSimEnvelope(raft.id, to, { type: 'snapshot', term: raft.currentTerm, meta, prefix }),
          );
      if (!this.#blueprint.hasSlowDisk) this.#sync(Infinity);
    }
    this.#keepNotes();
  }

  /** Makes this many writes durable, as one batch. */
  #sync(count: number): void {
    const before = this.#disk;
    const entries: RaftEntry[] = [];
    for (let left = count; this.#writes[0] !== undefined && (left > 0 || !this.#writes[0].hardState);) {
      const ready = this.#writes.shift()!;
      if (ready.hardState !== undefined) {
        left -= 1;
        this.#disk = simDiskAfterWrite(this.#disk, ready);
        entries.push(...ready.entries);
        this.#raft.persisted(ready.id);
      }
      this.#send(ready.messagesAfterPersist);
    }
    if (this.#disk === before) return;
    const last = entries.at(-1);
    this.#lastBatch =
      last !== undefined && isBatchLossDetectable(before, this.#disk, last) ? { before, entries } : undefined;
  }

  /** Writes and removes the markers of damaged and possibly lost entries at the same moments as a real replica does. */
  #keepNotes(): void {
    const { impaired, lostTo, log, doubt } = this.#raft;
    const { repairTo = 0, doubt: noted } = this.#disk;
    if (impaired && lostTo.index > repairTo)
      this.#disk = { ...this.#disk, repairTo: lostTo.index, repairTerm: lostTo.term };
    else if (repairTo > 0 && !impaired && log.persistedIndex >= repairTo)
      this.#disk = { ...this.#disk, repairTo: undefined, repairTerm: undefined };
    if (noted !== undefined && doubt === undefined && log.persistedIndex === log.lastIndex)
      this.#disk = { ...this.#disk, doubt: undefined };
  }

  #send(messages: RaftReady['messages']): void {
    const { id, sends } = this.#blueprint;
    for (const { message } of messages) if (message.type === 'readIndex') this.#asked.push(message.id);
    for (const { to, message } of messages) this.#sent.push(createRaftSimEnvelope(id, to, sends?.(message) ?? message));
  }

  #viewNow(before: RaftSimMemberView | undefined): RaftSimMemberView {
    const raft = this.#raft;
    const { doubt } = raft;
    return {
      id: raft.id,
      role: raft.role,
      term: raft.currentTerm,
      votedFor: raft.votedFor,
      hearsLeader: raft.hearsLeader,
      log: this.#namesOfLog(before?.log),
      commit: raft.commitIndex,
      persisted: raft.log.persistedIndex,
      configuration: raft.configuration,
      disk: this.#disk,
      lost: this.#lost,
      writes: this.#writes.length,
      isInstalling: this.#installing !== undefined,
      impaired: raft.impaired,
      doubt: doubt && {
        index: doubt.index,
        term: doubt.term,
        answers: answersOf(doubt),
        answered: answeredOf(doubt),
        isNearlyOver: ticksLeftOf(doubt) <= (raft.config.doubtTicks ?? 0) * ELECTION_SHARE_OF_WAIT,
      },
      waitedWith: raft.doubtGivenUp ? (before?.waitedWith ?? this.#heardForWholeWait()) : undefined,
      isOverwritten: raft.overwrittenIndex !== undefined,
      batchEntries: this.#lastBatch?.entries.length ?? 0,
      isHandingOver: raft.transferee !== undefined,
      reads: this.#reads,
    };
  }

  /**
   * Returns the names of the log's entries. The same array is returned while the log is unchanged, so that the checks
   * can skip it.
   */
  #namesOfLog(before: readonly string[] | undefined): readonly string[] {
    const { log } = this.#raft;
    const last = log.entryAt(log.lastIndex);
    if (before?.length === log.lastIndex && last !== undefined && before.at(-1) === raftEntryShortName(last))
      return before;
    const names = this.#disk.prefix.slice(0, log.firstIndex - 1);
    for (let index = log.firstIndex; index <= log.lastIndex; index += 1)
      names.push(raftEntryShortName(log.entryAt(index)!));
    return names;
  }
}
