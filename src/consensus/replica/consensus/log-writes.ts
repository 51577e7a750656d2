/**
 * Writes the core's hard state and entries to the write-ahead log, in order. Messages that promise something to other
 * members (a vote, an acknowledgement) are sent only once all earlier writes are durable. If the disk is full, writes
 * wait and retry, because the log must not have gaps.
 */
import { isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { RaftEntry, RaftReady } from '#src/consensus/raft/types.ts';
import type { ReplicaContext } from '../parts.ts';
import { RAFT_CHANNEL } from './outgoing.ts';
import { ProcessRunningTime, type ProcessRunningTimeSample } from './running-time.ts';

/** The delay before retrying a write on a full disk. */
const DISK_FULL_PAUSE_MS = 200;
/**
 * The maximum number of messages waiting for the disk: twice what a leader has in flight to one member. The leader
 * probes again with every heartbeat, and a disk may be full for days, so further messages are dropped, as a network
 * might drop them.
 */
const PROMISES_MAX = 512;

/**
 * The dependencies of the log writer: the Raft driver, and the state machine, which may be writing a snapshot into the
 * log.
 */
export interface RaftLogWriterDependencies extends ReplicaContext {
  readonly consensus: { drive(act: (raft: Raft) => void): void; durable(readyId: number, tookMs: number): void };
  readonly state: { refusesAppends(term: number): boolean };
}

export class RaftLogWriter {
  readonly #parts: RaftLogWriterDependencies;
  /** The clock for timing writes, which excludes the time in which this process was paused. */
  readonly #time: ProcessRunningTime;
  /** The start time of each write in flight, by `#time`, oldest first. */
  #writes: ProcessRunningTimeSample[] = [];
  #lastWrite: Promise<boolean> = Promise.resolve(true);
  /** True from a write that found no space until all writes that waited are done. */
  #diskFull = false;
  /** The number of messages waiting for the disk. */
  #promises = 0;
  #stopped = false;

  constructor(parts: RaftLogWriterDependencies) {
    this.#parts = parts;
    this.#time = new ProcessRunningTime(parts.clock, parts.settings.tickMs);
  }

  get underWay(): boolean {
    return this.#writes.length > 0;
  }

  /** Records a timer wake-up. Must be called every few ticks while a write is in flight (running-time.ts). */
  woke(): void {
    this.#time.woke();
  }

  /** How long the oldest write has waited for the disk. */
  waitedMs(): number {
    const now = this.#time.sample();
    return now.pollingMs - (this.#writes[0] ?? now).pollingMs;
  }

  trouble(): string {
    const seconds = Math.round(this.waitedMs() / 1000);
    return this.#diskFull
      ? `DISK_FULL: the log has found no space for ${seconds} s; free some, and this node resumes automatically`
      : `DISK_HANGS: the disk of the log has not answered for ${seconds} s; check the disk and the kernel log`;
  }

  stop(): void {
    this.#stopped = true;
  }

  /** Writes the hard state and the entries of `ready`, and sends its `messagesAfterPersist` once they are durable. */
  persist(ready: RaftReady): void {
    const { hardState, messagesAfterPersist } = ready;
    if (hardState !== undefined) {
      this.#writes.push(this.#time.sample());
      this.#lastWrite = this.#write(ready, this.#lastWrite);
    } else if (messagesAfterPersist.length === 0) {
      return;
    } else if (this.#writes.length === 0) {
      this.#send(messagesAfterPersist);
      return;
    }
    const count = messagesAfterPersist.length;
    if (count === 0 || this.#promises >= PROMISES_MAX) return;
    this.#promises += count;
    // Wait for the last write even if this Ready has nothing to write. Its messages may depend on earlier writes that
    // are still in flight. For example, a follower that receives a duplicate append finds all entries already in memory
    // and acknowledges them without writing anything. If that acknowledgement were sent immediately, the leader could
    // commit the entries while they are not yet on this disk, and a power failure could lose an acknowledged write.
    void this.#lastWrite.then((durable) => {
      this.#promises -= count;
      if (durable && !this.#stopped) this.#send(messagesAfterPersist);
    });
  }

  /** Returns true once the write is durable, or false if the replica stopped first. */
  async #write({ id, hardState, entries }: RaftReady, before: Promise<boolean>): Promise<boolean> {
    // If an earlier write found the disk full, this write waits for it, because the log must not have gaps.
    let waits = this.#diskFull;
    let left = entries;
    for (;;) {
      if (waits && !(await before)) return false;
      // Wait while a snapshot is being written into the log, since it determines which entries may follow.
      while (waits && this.#parts.state.refusesAppends(0) && !this.#stopped)
        await pause(this.#parts.clock, DISK_FULL_PAUSE_MS);
      if (waits) left = this.#notOvertaken(left);
      if (await this.#append({ hardState, entries: left })) break;
      if (this.#stopped) return false;
      waits = true;
      await pause(this.#parts.clock, DISK_FULL_PAUSE_MS);
    }
    const tookMs = this.#time.sample().runningMs - (this.#writes.shift()?.runningMs ?? Infinity);
    if (this.#stopped) return false;
    this.#parts.consensus.durable(id, tookMs);
    return true;
  }

  /**
   * Returns the entries that still need writing. While they waited, a snapshot may have covered them or another leader
   * may have replaced them.
   */
  #notOvertaken(entries: RaftEntry[]): RaftEntry[] {
    const { raft, wal, mark } = this.#parts;
    const left = entries.filter(({ index, term }) => index > wal.snapshotIndex && raft.log.matches(index, term));
    if (left.length < entries.length) mark('replica: waiting write overtaken');
    return left;
  }

  #send(messages: RaftReady['messages']): void {
    for (const { to, message } of messages) this.#parts.peers.send(to, RAFT_CHANNEL, message);
  }

  /**
   * Appends a batch. Returns false if nothing was appended, in which case the caller retries unless the replica has
   * stopped.
   */
  async #append(batch: Pick<RaftReady, 'hardState' | 'entries'>): Promise<boolean> {
    if (this.#stopped) return false;
    try {
      await this.#parts.wal.append(batch);
    } catch (error) {
      if (!isKontikiError(error, 'DISK_FULL')) this.#parts.fail(error);
      else if (!this.#diskFull)
        this.#parts.log.error('the disk is full; nothing is written until there is space', { error: error.message });
      this.#diskFull = true;
      return false;
    }
    if (this.#diskFull && this.#writes.length === 1) {
      this.#diskFull = false;
      this.#parts.log.info('the disk has space again');
    }
    return true;
  }
}
