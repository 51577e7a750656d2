/**
 * Checks the guarantees of a Raft core that are not visible in any message, by intercepting all calls to the core: a
 * confirmed read is as fresh as it claims, entries that count as durable are the ones that were written, a lease
 * excludes other leaders, a damaged member trusts only appends, and a leader whose disk hangs steps down.
 */
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { NodeId, RaftMessage, RaftReady } from '#src/consensus/raft/types.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { SimNodeClock } from '../clock.ts';
import type { RaftGroupState } from './group-state.ts';

/** The maximum number of pending reads that are tracked per core. Further reads are not checked. */
const readsMax = 5000;
/** The number of written entries of one core whose term is remembered. */
const writtenMax = 20_000;
/** The number of ticks by which a replica's tick count may lag. */
const ticksTolerated = 3;
const hangLookMs = 50;
/** How much later than configured a leader may notice a hung disk: one tick and one event-loop turn. */
const hangGraceMs = 300;

/** The terms of the entries that were handed to the disk, by index. */
class WrittenLog {
  readonly #terms = new Map<number, number>();
  #last = 0;

  constructor(raft: Raft) {
    const { log } = raft;
    for (let index = log.firstIndex; index <= log.persistedIndex; index += 1)
      this.#terms.set(index, log.termAt(index) ?? 0);
    this.#last = log.persistedIndex;
  }

  write(entries: RaftReady['entries'], keepFrom: number): void {
    const first = entries[0]?.index;
    if (first === undefined) return;
    for (let index = first; index <= this.#last; index += 1) this.#terms.delete(index);
    for (const { index, term } of entries) this.#terms.set(index, term);
    this.#last = entries.at(-1)?.index ?? this.#last;
    if (this.#terms.size <= writtenMax) return;
    for (const index of this.#terms.keys()) if (index < keepFrom) this.#terms.delete(index);
  }

  termAt(index: number): number | undefined {
    return this.#terms.get(index);
  }
}

export class RaftGuaranteeChecks {
  /** A description of the first read that returned stale data. */
  staleRead: string | undefined;
  readonly #group: RaftGroupState;
  readonly #committed: () => number;
  /** Leaders whose disk hangs, with the time of its last progress. */
  readonly #stuck = new Map<
    NodeId,
    { raft: Raft; term: number; persisted: number; tick: number; forMs: number; stretch: number }
  >();

  /** `committed` returns the highest index that any member knew to be committed. */
  constructor(group: RaftGroupState, committed: () => number) {
    this.#group = group;
    this.#committed = committed;
    group.world.after(hangLookMs, () => this.#checkHungLeader());
  }

  /** Intercepts the calls of this core. */
  watch({ raft, state }: Replica, clock: SimNodeClock): void {
    this.#watchInstalls(raft, () => state.snapshotReceiver.installing !== undefined);
    this.#watchReads(raft);
    this.#watchWrites(raft);
    this.#watchRepair(raft);
    this.#watchVotes(raft, clock);
  }

  /** Checks at an election that no other node may still answer reads under a lease of an older term. */
  elected(leader: Raft): void {
    for (const { id, process } of this.#group.running()) {
      const { raft } = process.replica;
      if (raft === leader || raft.role !== 'leader' || raft.currentTerm >= leader.currentTerm) continue;
      if (!raft.mayReadUnderLease(process.clock.monotonicMs())) continue;
      this.#report(
        `${leader.id} leads term ${leader.currentTerm} while ${id} holds a lease of term ${raft.currentTerm}`,
      );
    }
  }

  /** Checks that a confirmed read has an index at least as new as any index that was known to be committed when the read began. */
  #watchReads(raft: Raft): void {
    const asked = new Map<number, { least: number; atMs: number }>();
    const { world } = this.#group;
    /** The ids of the requests that this process has sent. Responses with other ids belong to an earlier process. */
    const sent = new Set<number>();
    let strange = 0;
    let answers = 0;
    const readIndex = raft.readIndex.bind(raft);
    raft.readIndex = (id) => {
      if (asked.size < readsMax) asked.set(id, { least: this.#committed(), atMs: world.nowMs() });
      return readIndex(id);
    };
    const receive = raft.receive.bind(raft);
    raft.receive = (from: NodeId, message: RaftMessage) => {
      if (message.type === 'readIndexReply' && sent.has(message.id)) answers += 1;
      else if (message.type === 'readIndexReply') strange += 1;
      receive(from, message);
    };
    this.#onReady(raft, ({ reads, messages }) => {
      for (const { message } of messages)
        if (message.type === 'readIndex' && sent.size < readsMax) sent.add(message.id);
      if (strange > 0 && raft.role !== 'leader' && sent.size < readsMax && reads.length > answers)
        this.#report(`${raft.id} took an answer to a read of a process before it for one of its own`);
      strange = answers = 0;
      for (const { id, index } of reads) {
        const { least = 0, atMs = 0 } = asked.get(id) ?? {};
        asked.delete(id);
        if (index >= least) continue;
        this.staleRead ??=
          `${raft.id} got a read at ${atMs.toFixed(1)} ms, when entry ${least} was committed, ` +
          `and at ${world.nowMs().toFixed(1)} ms lets it see only the entries up to ${index}`;
        this.#report(
          `${raft.id} may answer a read at entry ${index}, although entry ${least} was committed when it was asked`,
        );
      }
    });
  }

  /** Checks that entries which count as durable are the written ones, not others with the same index. */
  #watchWrites(raft: Raft): void {
    const written = new WrittenLog(raft);
    const waiting: RaftReady[] = [];
    this.#onReady(raft, (ready) => {
      if (ready.entries.length > 0) waiting.push(ready);
    });
    const persisted = raft.persisted.bind(raft);
    raft.persisted = (id) => {
      while ((waiting[0]?.id ?? Infinity) <= id) written.write(waiting.shift()?.entries ?? [], raft.log.firstIndex);
      persisted(id);
      const { log } = raft;
      const { persistedIndex: index } = log;
      if (index < log.firstIndex || written.termAt(index) === log.termAt(index)) return;
      this.#report(
        `${raft.id} counts entry ${index} of term ${log.termAt(index)} as durable, and ${
          written.termAt(index) === undefined ? 'nothing' : `one of term ${written.termAt(index)}`
        } was written there`,
      );
    };
  }

  /**
   * Checks that no message changes the log while a snapshot is being installed, because the snapshot decides where the
   * log on disk continues.
   */
  #watchInstalls(raft: Raft, isInstalling: () => boolean): void {
    const receive = raft.receive.bind(raft);
    raft.receive = (from: NodeId, message: RaftMessage) => {
      const { lastIndex, lastTerm } = raft.log;
      receive(from, message);
      if (isInstalling() && (raft.log.lastIndex !== lastIndex || raft.log.lastTerm !== lastTerm))
        this.#report(`${raft.id} takes entries of ${from} while it installs a snapshot`);
    };
  }

  /**
   * Checks that a member with a damaged disk advances its commit index only on an append message, never on a heartbeat.
   */
  #watchRepair(raft: Raft): void {
    const receive = raft.receive.bind(raft);
    raft.receive = (from: NodeId, message: RaftMessage) => {
      const { impaired, commitIndex } = raft;
      receive(from, message);
      if (impaired && message.type === 'heartbeat' && raft.commitIndex > commitIndex)
        this.#report(
          `${raft.id} lost a part of its log and takes entry ${raft.commitIndex} for committed by a heartbeat of ${from}`,
        );
    };
  }

  /**
   * Checks that a member grants its vote to a candidate whose log is as up to date as its own, unless a rule forbids
   * that (Raft §5.2, §5.4.1). With read leases, it also checks that no member votes while a leader's lease may still be
   * valid.
   */
  #watchVotes(raft: Raft, clock: SimNodeClock): void {
    const { readMode, electionTimeoutTicks } = raft.config;
    const startedMs = clock.monotonicMs();
    const { tickMs = 1 } = this.#group.knobs.replica;
    const promisedMs = (electionTimeoutTicks - ticksTolerated) * tickMs;
    // No lease depends on a member that starts as the only voter, because another leader could commit only after
    // changing that configuration.
    const isAlone = raft.log
      .configurationsSince(raft.commitIndex)
      .every(({ voters, votersOutgoing }) => [...voters, ...votersOutgoing].join() === raft.id);
    let heardMs = isAlone ? -Infinity : startedMs;
    const receive = raft.receive.bind(raft);
    raft.receive = (from: NodeId, message: RaftMessage) => {
      const { currentTerm, hearsLeader, impaired, doubt, votedFor, log } = raft;
      const fits = message.type === 'vote' && log.isUpToDate(message.lastLogIndex, message.lastLogTerm);
      receive(from, message);
      // A lease begins before its heartbeat arrives, so a stall while the heartbeat is handled does not extend it. The
      // `monotonicMs` call must stay, because saved simulator runs stall at that clock read.
      if ((message.type === 'append' || message.type === 'heartbeat') && message.term === raft.currentTerm)
        heardMs = Math.min(clock.monotonicMs(), clock.turnMs());
      if (message.type !== 'vote' || message.preVote) return;
      const { term, transfer } = message;
      const isWhole = !impaired && doubt === undefined;
      const isFree =
        this.#group.favoursAsEver &&
        term > currentTerm &&
        isWhole &&
        readMode !== 'lease' &&
        (transfer || !hearsLeader);
      if (isFree && fits && raft.votedFor !== from)
        this.#report(
          `${raft.id} is free to vote in term ${term}, and ${from}, whose log is as long, did not get its vote`,
        );
      const votes = raft.votedFor === from && (votedFor !== from || term > currentTerm) && raft.currentTerm === term;
      const agoMs = clock.monotonicMs() - heardMs;
      if (readMode === 'lease' && votes && !transfer && agoMs < promisedMs)
        this.#report(
          `${raft.id} votes for ${from} in term ${term} ${agoMs.toFixed(1)} ms after it heard of a leader, or may have: a lease may be held`,
        );
    };
  }

  #onReady(raft: Raft, look: (ready: RaftReady) => void): void {
    const ready = raft.ready.bind(raft);
    raft.ready = () => {
      const next = ready();
      if (next !== undefined) look(next);
      return next;
    };
  }

  /** Checks that a leader whose disk hangs gives up leadership within the time in the settings. */
  #checkHungLeader(): void {
    const { world, knobs } = this.#group;
    for (const { id, process } of this.#group.running()) {
      const { raft } = process.replica;
      const { persistedIndex, lastIndex } = raft.log;
      const before = this.#stuck.get(id);
      // A stopped replica neither sends nor serves anything. It only waits for its log to close, and `Stops` bounds
      // that wait.
      const leads = raft.role === 'leader' && process.replica.isRunning;
      const hangs = leads && persistedIndex < lastIndex && process.disk.faults.syncDelayMs === Infinity;
      const tick = process.clock.monotonicMs();
      if (!hangs || before?.raft !== raft || before.term !== raft.currentTerm || before.persisted !== persistedIndex) {
        if (hangs)
          this.#stuck.set(id, { raft, term: raft.currentTerm, persisted: persistedIndex, tick, forMs: 0, stretch: 1 });
        else this.#stuck.delete(id);
        continue;
      }
      // A paused process cannot notice a hang.
      if (!process.clock.paused) before.forMs += Math.min(hangLookMs, Math.max(0, tick - before.tick));
      before.tick = tick;
      const { diskHangMs = Infinity } = knobs.replica;
      // Load may lengthen the hang timeout by no more than it lengthens the election timeout.
      before.stretch = Math.max(before.stretch, raft.electionTicks / raft.config.electionTimeoutTicks);
      if (before.forMs > diskHangMs * before.stretch + hangGraceMs)
        this.#report(
          `${id} leads term ${raft.currentTerm}, and its disk has taken nothing for ${before.forMs.toFixed(0)} ms`,
        );
    }
    world.after(hangLookMs, () => this.#checkHungLeader());
  }

  #report(message: string): void {
    this.#group.report({ kind: 'consensus', message });
  }
}
