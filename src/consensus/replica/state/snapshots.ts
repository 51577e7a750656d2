/**
 * Saves the state in snapshots, so that the log can be compacted. A snapshot is taken when the log exceeds its limits,
 * when the disk has little space for more log, or when the replica is idle.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { freeBuffer } from '#src/base/free-buffer.ts';
import type { Proposer } from '#src/base/store/command.ts';
import { configurationMembers } from '#src/consensus/raft/configuration.ts';
import type { NodeId, RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';
import type { RaftDriver } from '../consensus/consensus.ts';
import type { ReplicaContext } from '../parts.ts';
import {
  DISK_SPACE_CHECK_BYTES,
  DISK_SPACE_CHECK_FRACTION,
  IDLE_REPLICA_WRITTEN_BYTES_MAX,
  LOG_DISK_SPACE_FRACTION,
  RAFT_LOG_BYTES_MAX,
  SNAPSHOT_CHUNK_PAUSE_MS,
  SNAPSHOT_IDLE_BYTES,
  SNAPSHOT_IDLE_CHUNK_PAUSE_MS,
  SNAPSHOT_IDLE_FRACTION,
  SNAPSHOT_IDLE_MS,
} from '../settings.ts';
import type { CommittedEntryApplier } from './applier.ts';

/** A log message that the simulator counts. */
export const SNAPSHOT_SAVED_MESSAGE = 'snapshot saved';

/**
 * The dependencies of taking snapshots and compacting history: the state to save, and the means to propose commands.
 */
export interface SnapshotterDependencies extends ReplicaContext {
  readonly consensus: RaftDriver;
  readonly state: {
    readonly applier: CommittedEntryApplier;
    readonly refill: { renewed(): void };
    readonly isSaving: boolean;
    rotten(fault: KontikiError): void;
  };
  readonly writes: Proposer;
}

export class StateSnapshotter {
  /** The members that are waiting for a snapshot that this node cannot save because its disk is full. */
  readonly awaitedBy = new Set<NodeId>();
  readonly #parts: SnapshotterDependencies;
  /** The number of entries and bytes in the log since the last snapshot. */
  #entriesSince = 0;
  #bytesSince = 0;
  /** The size of the last snapshot that was taken or installed. */
  #lastBytes = 0;
  /**
   * The fraction of the log limit by which this replica takes its next snapshot early. All replicas apply the same
   * entries, so without this offset they would snapshot at the same time, and a write needs a majority that is not busy
   * with its disk. Once staggered they stay so, because their limits are equal.
   */
  #earlier: number | undefined;
  /** The time at which `tick` last checked the write volume, and the bytes written by then. */
  #lookedAt = 0;
  #lookedBytes = 0;
  /** The value of `#bytesSince` above which the free disk space is checked again. */
  #spaceLookAt = DISK_SPACE_CHECK_BYTES;
  #taking: Promise<void> | undefined;
  /**
   * The number of times that the state was replaced. A snapshot that is being saved during a replacement belongs to the
   * old state.
   */
  #generation = 0;
  /**
   * The generation of the state in the snapshot on disk. If it is below `#generation`, that snapshot cannot be trusted.
   */
  #savedGeneration = 0;
  #foundNoRoom = false;
  #isStopped = false;

  constructor(parts: SnapshotterDependencies) {
    this.#parts = parts;
  }

  get isTaking(): boolean {
    return this.#taking !== undefined;
  }

  /** Whether the last snapshot failed because the disk was full. */
  get foundNoRoom(): boolean {
    return this.#foundNoRoom;
  }

  /** Returns true if the snapshot on disk may be sent to other members. */
  get isSavedTrusted(): boolean {
    return this.#savedGeneration === this.#generation;
  }

  /**
   * Marks the snapshot on disk as untrusted, because it is damaged or was taken from a diverged state that has since
   * been replaced.
   */
  distrustSaved(): void {
    this.#generation += 1;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Counts applied entries, and takes a snapshot if the log has exceeded its limits. */
  applied(entries: readonly RaftEntry[]): void {
    this.#entriesSince += entries.length;
    for (const { data } of entries) this.#bytesSince += data.length;
    const { snapshotEntries, snapshotBytes } = this.#parts.settings;
    this.#earlier ??= this.#place();
    const part = 1 - this.#earlier;
    const bytesBound = Math.min(Math.max(snapshotBytes, this.#lastBytes), RAFT_LOG_BYTES_MAX);
    if (this.#entriesSince < snapshotEntries * part && this.#bytesSince < bytesBound * part) {
      if (this.#bytesSince >= this.#spaceLookAt) this.#checkFreeSpace();
      return;
    }
    if (this.#parts.state.isSaving || this.#isStopped) return;
    this.#earlier = 0;
    void this.take();
  }

  /** Resets the log counters after a snapshot from the leader was installed. */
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
    return Math.max(DISK_SPACE_CHECK_BYTES, DISK_SPACE_CHECK_FRACTION * this.#lastBytes);
  }

  /**
   * Checks the free disk space. The log may grow to its limits only while there is still space for the snapshot that
   * shortens it.
   */
  #checkFreeSpace(): void {
    this.#spaceLookAt += this.#spaceStep();
    if (this.#parts.state.isSaving || this.#isStopped) return;
    this.#parts.wal.spaceBytes().then(
      (space) => {
        const bound = (space - 2 * this.#lastBytes) * LOG_DISK_SPACE_FRACTION;
        if (this.#bytesSince < bound || this.#parts.state.isSaving || this.#isStopped) return;
        this.#parts.wal.keepForSnapshot(this.#lastBytes + this.#bytesSince);
        // Take the snapshot without pauses, because writes may have to wait until it is done.
        void this.take(0);
      },
      () => undefined, // Ignore the error; the next write fails with a better message.
    );
  }

  /**
   * Takes a snapshot when the replica is idle after many writes. Called frequently while no snapshot is in progress.
   */
  tick(nowMs: number): void {
    if (nowMs - this.#lookedAt < SNAPSHOT_IDLE_MS || this.#isStopped) return;
    // The store's count includes deleted values, whose log entries are short. A snapshot in the middle of a large
    // deletion would compete with it, and save what is about to go.
    const { writtenBytes } = this.#parts.store;
    const written = writtenBytes - this.#lookedBytes;
    this.#lookedAt = nowMs;
    this.#lookedBytes = writtenBytes;
    const worth = Math.max(SNAPSHOT_IDLE_BYTES, SNAPSHOT_IDLE_FRACTION * this.#lastBytes);
    if (written < 0 || written >= IDLE_REPLICA_WRITTEN_BYTES_MAX || this.#bytesSince < worth) return;
    this.#earlier = undefined;
    void this.take(SNAPSHOT_IDLE_CHUNK_PAUSE_MS);
  }

  /** Takes a snapshot now, or waits for the snapshot in progress. Resolves once the log has been compacted up to it. */
  take(restMs = SNAPSHOT_CHUNK_PAUSE_MS): Promise<void> {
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
    // The write-ahead log keeps its existing snapshot if the new snapshot is not newer.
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
      log.info(SNAPSHOT_SAVED_MESSAGE, { index: meta.index, revision: capture.revision });
    } catch (error) {
      // A full disk is not fatal: the log continues in its reserved space, and the snapshot is retried.
      this.#foundNoRoom = isKontikiError(error, 'DISK_FULL');
      if (this.#foundNoRoom) log.error('failed to save a Raft snapshot', { error: errorMessageOf(error) });
      else if (isKontikiError(error, 'STATE_ROTTEN')) state.rotten(error);
      else if (!this.#isStopped) this.#parts.fail(error);
    } finally {
      capture.release();
    }
  }

  /** Yields the chunks with a pause between them, so that encoding a large state does not delay other work. */
  async *#paced(chunks: Iterable<Uint8Array>, restMs: number): AsyncGenerator<Uint8Array, void, void> {
    let bytes = 0;
    for (const chunk of chunks) {
      // Abort the snapshot when the replica stops, or process exit would have to wait until it is written.
      if (this.#isStopped) throw new KontikiError('REPLICA_STOPPED', 'this replica stopped', 'later');
      bytes += chunk.length;
      yield chunk;
      // The log asks for the next chunk only after it has written this one.
      freeBuffer(chunk);
      await new Promise<void>((resolve) => {
        if (restMs === 0) this.#parts.clock.soon(resolve);
        else this.#parts.clock.after(restMs, resolve);
      });
    }
    this.#lastBytes = bytes;
  }

  /** Returns the log position that a snapshot of the current store represents. */
  #metaNow(): SnapshotMeta {
    const { raft, state } = this.#parts;
    const index = state.applier.appliedIndex;
    const { configuration, index: configurationIndex } = raft.log.configurationAt(index);
    return { index, term: raft.log.termAt(index) ?? 0, configuration, configurationIndex };
  }

  /**
   * Returns this member's rank among all members as a fraction in [0, 1), so that each starts its snapshots at a
   * different time.
   */
  #place(): number {
    const members = configurationMembers(this.#parts.raft.configuration).toSorted();
    return Math.max(0, members.indexOf(this.#parts.self)) / Math.max(1, members.length);
  }
}
