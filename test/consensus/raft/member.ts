/**
 * One node of the in-memory Raft cluster: a core, and a disk that is durable only after a sync. Several Ready batches
 * can wait for the disk in order. A crash loses the waiting batches and the messages they would have sent.
 */
import type { RaftMark } from '#src/consensus/raft/marks.ts';
import { Raft } from '#src/consensus/raft/raft.ts';
import type { RaftConfig } from '#src/consensus/raft/raft.ts';
import type { HardState, NodeId, RaftEntry, RaftMessage, RaftReady, SnapshotMeta } from '#src/consensus/raft/types.ts';

/** The applied entries, by index. A snapshot holds a copy. */
export type State = readonly string[];
export type Outgoing = { to: NodeId; message: RaftMessage };
export type Snapshot = { meta: SnapshotMeta; state: State };
/** A snapshot in transit, with the term of the leader that sends it. */
export type Transfer = Snapshot & { from: NodeId; to: NodeId; term: number };

type Write =
  | { kind: 'ready'; ready: RaftReady }
  | { kind: 'save'; snapshot: Snapshot }
  | { kind: 'install'; transfer: Transfer };

export interface DurableState {
  hardState: HardState | undefined;
  snapshot: Snapshot | undefined;
  entries: RaftEntry[];
  /** If not 0, entries up to this index were acknowledged and some of them are lost. */
  repairTo: number;
  /** The highest term that any of the lost entries can have. */
  repairTerm: number | undefined;
  /** The log before its last truncation, which reappears if the disk loses the newer writes. */
  former: RaftEntry[];
}

/** What a member needs from the simulated cluster around it. */
export interface Surroundings {
  config: RaftConfig;
  /**
   * Hooks for observers. `mark` receives the core's coverage marks, and `started` is called for each new core before
   * its first input.
   */
  mark?: ((mark: RaftMark) => void) | undefined;
  started?: ((member: Member, raft: Raft) => void) | undefined;
  /** The current time, which leases use. */
  nowMs(): number;
  randomBelow(bound: number): number;
  send(from: NodeId, outgoing: Outgoing): void;
  offerSnapshot(transfer: Transfer): void;
  snapshotEnded(transfer: Transfer, ok: boolean): void;
  applied(by: NodeId, entry: RaftEntry): void;
  readDone(by: NodeId, read: { id: number; index: number }): void;
}

export class Member {
  readonly id: NodeId;
  readonly disk: DurableState;
  raft: Raft | undefined;
  /** The writes that wait for the disk, oldest first. */
  writes: Write[] = [];
  /** The entries that are committed but not yet applied. */
  toApply: RaftEntry[] = [];
  state: string[] = [];
  installing = false;
  readonly #around: Surroundings;

  constructor(id: NodeId, around: Surroundings, disk?: Partial<DurableState>) {
    this.id = id;
    this.#around = around;
    this.disk = {
      hardState: undefined,
      snapshot: undefined,
      entries: [],
      repairTo: 0,
      repairTerm: undefined,
      former: [],
      ...disk,
    };
  }

  get up(): boolean {
    return this.raft !== undefined;
  }

  start(): void {
    const { hardState, snapshot, entries, repairTo, repairTerm } = this.disk;
    this.state = [...(snapshot?.state ?? [])];
    this.raft = new Raft({
      id: this.id,
      config: this.#around.config,
      mark: this.#around.mark,
      randomBelow: (bound) => this.#around.randomBelow(bound),
      recovered: { hardState, snapshot: snapshot?.meta, entries: [...entries], repairTo, repairTerm },
    });
    this.#around.started?.(this, this.raft);
    this.pump();
  }

  /** Crashes the node. The first `survive` waiting writes still reach the disk, but are never acknowledged. */
  crash(survive = 0): void {
    this.raft = undefined;
    for (const write of this.writes.splice(0)) {
      if (survive > 0) this.#toDisk(write);
      survive -= 1;
      if (write.kind === 'install') this.#around.snapshotEnded(write.transfer, false);
    }
    this.toApply = [];
    this.installing = false;
  }

  /**
   * Makes the disk lose its log from the entry `from` on, which the node detects at its next start. The node must be
   * down.
   */
  damage(from: number): boolean {
    const { entries, snapshot } = this.disk;
    if (this.up || from <= (snapshot?.meta.index ?? 0) || (entries.at(-1)?.index ?? 0) < from) return false;
    this.disk.repairTo = Math.max(this.disk.repairTo, entries.at(-1)?.index ?? 0);
    this.disk.repairTerm = this.disk.hardState?.currentTerm;
    this.disk.entries = entries.filter(({ index }) => index < from);
    return true;
  }

  /** Reverts the disk to the log before its last truncation, so that the node detects that newer writes are lost. */
  damageToFormer(): boolean {
    const { entries, former, snapshot } = this.disk;
    const after = snapshot?.meta.index ?? 0;
    const shown = former.filter(({ index }) => index > after);
    const fits = former.some(({ index, term }) => index === after && term === snapshot?.meta.term);
    if (this.up || shown.length === 0 || (after > 0 && !fits)) return false;
    this.disk.repairTo = Math.max(this.disk.repairTo, entries.at(-1)?.index ?? 0);
    this.disk.repairTerm = this.disk.hardState?.currentTerm;
    this.disk.entries = shown;
    return true;
  }

  /** Runs `act` on the core and collects the resulting Ready batches. */
  drive(act: (raft: Raft) => void): void {
    if (!this.raft) return;
    this.raft.passTime(this.#around.nowMs());
    act(this.raft);
    this.pump();
  }

  receive(from: NodeId, message: RaftMessage): void {
    // As in the real replica, appends are dropped during a snapshot install, because they would not match the log on
    // disk.
    if (message.type === 'append' && this.installing) return;
    this.drive((raft) => raft.receive(from, structuredClone(message)));
  }

  /** Receives a snapshot. The sender is notified of the result later. */
  receiveSnapshot(transfer: Transfer): void {
    const wanted =
      this.raft !== undefined &&
      !this.installing &&
      this.raft.offersSnapshot(transfer.from, transfer.term, structuredClone(transfer.meta));
    if (wanted) {
      this.installing = true;
      this.writes.push({ kind: 'install', transfer });
    } else this.#around.snapshotEnded(transfer, false);
    this.pump();
  }

  /** Makes the oldest waiting write durable. Returns false if none is waiting. */
  sync(): boolean {
    const write = this.writes.shift();
    if (!write || !this.raft) return false;
    this.#toDisk(write);
    if (write.kind === 'ready') {
      if (write.ready.hardState) this.raft.persisted(write.ready.id);
      // The damage marker is cleared once the lost entries are on disk again.
      if (!this.raft.impaired && this.raft.log.persistedIndex >= this.disk.repairTo) this.disk.repairTo = 0;
      for (const outgoing of write.ready.messagesAfterPersist) this.#around.send(this.id, outgoing);
    } else if (write.kind === 'install') {
      this.#install(write.transfer);
    }
    this.pump();
    return true;
  }

  /** Applies up to `count` entries. Returns false if none is waiting. */
  apply(count = Infinity): boolean {
    const entries = this.toApply.splice(0, count);
    for (const entry of entries) {
      this.state[entry.index] = new TextDecoder().decode(entry.data);
      this.#around.applied(this.id, entry);
    }
    const last = entries.at(-1);
    if (!last) return false;
    this.drive((raft) => raft.applied(last.index));
    return true;
  }

  /** Saves a snapshot of the applied state and compacts the log before it, keeping `trailing` entries. */
  takeSnapshot(trailing: number): void {
    const { raft } = this;
    if (!raft || this.installing || raft.appliedIndex <= (this.disk.snapshot?.meta.index ?? 0)) return;
    if (this.writes.some(({ kind }) => kind === 'save')) return;
    const index = raft.appliedIndex;
    const { configuration, index: configurationIndex } = raft.log.configurationAt(index);
    const meta = { index, term: raft.log.termAt(index) ?? 0, configuration, configurationIndex };
    // As docs/developers/raft-traps.md A3.13 requires, the snapshot becomes durable before the log is truncated.
    while (this.writes.length > 0) this.sync();
    this.#toDisk({ kind: 'save', snapshot: { meta, state: this.state.slice(0, index + 1) } });
    raft.compact(Math.max(0, index - trailing));
  }

  pump(): void {
    for (let ready = this.raft?.ready(); ready; ready = this.raft?.ready()) {
      for (const outgoing of ready.messages) this.#around.send(this.id, outgoing);
      if (ready.hardState || ready.messagesAfterPersist.length > 0) this.writes.push({ kind: 'ready', ready });
      this.toApply.push(...ready.committed);
      for (const read of ready.reads) this.#around.readDone(this.id, read);
      for (const to of ready.snapshotsFor) {
        const { snapshot } = this.disk;
        if (!snapshot) throw new Error(`${this.id} needs a snapshot for ${to} and has none`);
        this.#around.offerSnapshot({ ...snapshot, from: this.id, to, term: this.raft?.currentTerm ?? 0 });
      }
    }
  }

  #install(transfer: Transfer): void {
    const { raft } = this;
    const { meta, state, from } = transfer;
    this.installing = false;
    if (!raft) return;
    if (meta.index > raft.commitIndex) {
      this.state = [...state];
      this.toApply = [];
    }
    raft.snapshotInstalled(from, structuredClone(meta));
    this.#around.snapshotEnded(transfer, true);
  }

  #toDisk(write: Write): void {
    const { disk } = this;
    if (write.kind === 'ready') {
      const { hardState, entries } = write.ready;
      if (hardState) disk.hardState = hardState;
      const first = entries[0]?.index;
      if (first !== undefined && (disk.entries.at(-1)?.index ?? 0) >= first) disk.former = disk.entries.slice();
      if (first !== undefined) disk.entries = disk.entries.filter(({ index }) => index < first);
      disk.entries.push(...entries);
      return;
    }
    const { meta, state } = write.kind === 'save' ? write.snapshot : write.transfer;
    if (meta.index <= (disk.snapshot?.meta.index ?? 0)) return;
    const fits = disk.entries.some(({ index, term }) => index === meta.index && term === meta.term);
    disk.entries = fits ? disk.entries.filter(({ index }) => index > meta.index) : [];
    disk.snapshot = { meta, state };
  }
}
