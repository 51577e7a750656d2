/**
 * Saves the state in snapshots, so that the log can be cut. One is taken when the log has grown over its bounds, when the disk has little
 * space for more log, or when there is time for it.
 */
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import type { Proposer } from '#src/base/store/command.ts';
import { membersOf } from '#src/consensus/raft/configuration.ts';
import type { Entry, NodeId, SnapshotMeta } from '#src/consensus/raft/types.ts';
import type { Consensus } from '../consensus/consensus.ts';
import type { Shared } from '../parts.ts';
import {
  LOG_BYTES_MAX,
  LOG_PART_OF_SPACE,
  SNAPSHOT_IDLE_BYTES,
  SNAPSHOT_IDLE_MS,
  SNAPSHOT_IDLE_PART,
  SNAPSHOT_IDLE_REST_MS,
  SNAPSHOT_IDLE_WRITES,
  SNAPSHOT_REST_MS,
  SPACE_LOOK_BYTES,
  SPACE_LOOK_PART,
} from '../settings.ts';
import type { Applier } from './applier.ts';

/** The state that is saved, and the way of the leader's decisions into the log. */
export interface Parts extends Shared {
  readonly consensus: Consensus;
  readonly state: {
    readonly applier: Applier;
    readonly refill: { renewed(): void };
    readonly isSaving: boolean;
    rotten(fault: Fault): void;
  };
  readonly writes: Proposer;
}

export class Snapshots {
  /** Members that need a snapshot for which there is no space on this disk. */
  readonly awaitedBy = new Set<NodeId>();
  readonly #parts: Parts;
  /** The log since the last snapshot. */
  #entriesSince = 0;
  #bytesSince = 0;
  /** The size of the last snapshot that was taken or installed. */
  #lastBytes = 0;
  /**
   * The next snapshot comes earlier by this part of its bound. Replicas apply the same entries, so without it they would reach their
   * bounds together, and a write needs a majority that is not busy with its disk. Once apart they stay so, for the bounds are alike.
   */
  #earlier: number | undefined;
  /** When `tick` last looked how much was written, and what had been written then. */
  #lookedAt = 0;
  #lookedBytes = 0;
  /** When `#bytesSince` is above this, the space for a snapshot is looked at. */
  #spaceLookAt = SPACE_LOOK_BYTES;
  #taking: Promise<void> | undefined;
  /** Counts states: a snapshot that is being saved while another state takes the place of this one is of the old state. */
  #generation = 0;
  /** The state of which the snapshot on disk is. Below `#generation` that snapshot is not to be trusted. */
  #savedGeneration = 0;
  #foundNoRoom = false;
  #isStopped = false;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  get isTaking(): boolean {
    return this.#taking !== undefined;
  }

  /** The last snapshot found no space on this disk. */
  get foundNoRoom(): boolean {
    return this.#foundNoRoom;
  }

  /** Returns true if the snapshot on disk may be given to other members. */
  get isSavedTrusted(): boolean {
    return this.#savedGeneration === this.#generation;
  }

  /** The snapshot on disk is damaged, or was made of a diverged state whose place another has taken. */
  distrustSaved(): void {
    this.#generation += 1;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Entries were applied; take a snapshot when the log has grown over its bounds. */
  applied(entries: readonly Entry[]): void {
    this.#entriesSince += entries.length;
    for (const { data } of entries) this.#bytesSince += data.length;
    const { snapshotEntries, snapshotBytes } = this.#parts.settings;
    this.#earlier ??= this.#place();
    const part = 1 - this.#earlier;
    const bytesBound = Math.min(Math.max(snapshotBytes, this.#lastBytes), LOG_BYTES_MAX);
    if (this.#entriesSince < snapshotEntries * part && this.#bytesSince < bytesBound * part) {
      if (this.#bytesSince >= this.#spaceLookAt) this.#lookForSpace();
      return;
    }
    if (this.#parts.state.isSaving || this.#isStopped) return;
    this.#earlier = 0;
    void this.take();
  }

  /** A snapshot of the leader was installed: the log begins behind it. */
  installed(bytes: number): void {
    this.#lastBytes = bytes;
    this.#logBegins();
  }

  #logBegins(): void {
    this.#entriesSince = 0;
    this.#bytesSince = 0;
    this.#spaceLookAt = this.#spaceStep();
  }

  #spaceStep(): number {
    return Math.max(SPACE_LOOK_BYTES, SPACE_LOOK_PART * this.#lastBytes);
  }

  /** The log may grow to its bounds only while there is space left for the snapshot that shortens it. */
  #lookForSpace(): void {
    this.#spaceLookAt += this.#spaceStep();
    if (this.#parts.state.isSaving || this.#isStopped) return;
    this.#parts.wal.spaceBytes().then(
      (space) => {
        const bound = (space - 2 * this.#lastBytes) * LOG_PART_OF_SPACE;
        if (this.#bytesSince < bound || this.#parts.state.isSaving || this.#isStopped) return;
        this.#parts.wal.keepForSnapshot(this.#lastBytes + this.#bytesSince);
        // Without rests: writes may have to wait until it is done.
        void this.take(0);
      },
      () => undefined, // The next write fails with a better message.
    );
  }

  /** Called often while no snapshot is under way: a quiet time after many writes is the time to save them. */
  tick(nowMs: number): void {
    if (nowMs - this.#lookedAt < SNAPSHOT_IDLE_MS || this.#isStopped) return;
    const written = this.#bytesSince - this.#lookedBytes;
    this.#lookedAt = nowMs;
    this.#lookedBytes = this.#bytesSince;
    const worth = Math.max(SNAPSHOT_IDLE_BYTES, SNAPSHOT_IDLE_PART * this.#lastBytes);
    if (written < 0 || written >= SNAPSHOT_IDLE_WRITES || this.#bytesSince < worth) return;
    this.#earlier = undefined;
    void this.take(SNAPSHOT_IDLE_REST_MS);
  }

  /** Take a snapshot now, or wait for the one that is being taken; resolves when the log has been cut behind it. */
  take(restMs = SNAPSHOT_REST_MS): Promise<void> {
    this.#taking ??= this.#take(restMs).finally(() => {
      this.#taking = undefined;
    });
    return this.#taking;
  }

  async #take(restMs: number): Promise<void> {
    this.#logBegins();
    this.#foundNoRoom = false;
    const { log, store, wal, state, consensus } = this.#parts;
    const meta = this.#metaNow();
    const generation = this.#generation;
    // The log keeps the snapshot that it has when this one is not newer.
    const isNewer = meta.index > wal.snapshotIndex;
    const capture = store.snapshot();
    try {
      await wal.saveSnapshot(meta, this.#paced(capture.chunks(), restMs));
      this.awaitedBy.clear();
      if (isNewer && generation === this.#generation && generation > this.#savedGeneration) {
        this.#savedGeneration = generation;
        state.refill.renewed();
      }
      await wal.compact(meta.index);
      if (!this.#isStopped) consensus.logTail.compact(meta.index);
      log.info('snapshot saved', { index: meta.index, revision: capture.revision });
    } catch (error) {
      // A full disk is not the end: the log continues in its reserve, and the snapshot is tried again.
      this.#foundNoRoom = isFault(error, 'DISK_FULL');
      if (this.#foundNoRoom) log.error('snapshot not saved', { why: messageOf(error) });
      else if (isFault(error, 'STATE_ROTTEN')) state.rotten(error);
      else if (!this.#isStopped) this.#parts.fail(error);
    } finally {
      capture.release();
    }
  }

  /** The chunks with a rest between them, so that encoding a large state delays nothing else. */
  async *#paced(chunks: Iterable<Uint8Array>, restMs: number): AsyncGenerator<Uint8Array, void, void> {
    let bytes = 0;
    for (const chunk of chunks) {
      // Otherwise the end of the process would wait for the disk.
      if (this.#isStopped) throw new Fault('REPLICA_STOPPED', 'this replica stopped', 'later');
      bytes += chunk.length;
      yield chunk;
      await new Promise<void>((resolve) => {
        if (restMs === 0) this.#parts.clock.soon(resolve);
        else this.#parts.clock.after(restMs, resolve);
      });
    }
    this.#lastBytes = bytes;
  }

  /** The position in the log that a snapshot of the present store represents. */
  #metaNow(): SnapshotMeta {
    const { raft, state } = this.#parts;
    const index = state.applier.appliedIndex;
    const { configuration, index: configurationIndex } = raft.log.configurationAt(index);
    return { index, term: raft.log.termAt(index) ?? 0, configuration, configurationIndex };
  }

  /** This member's place among all, in [0, 1), so that each begins its snapshots at another time. */
  #place(): number {
    const members = membersOf(this.#parts.raft.configuration).toSorted();
    return Math.max(0, members.indexOf(this.#parts.self)) / Math.max(1, members.length);
  }
}
