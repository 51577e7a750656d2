/**
 * Writes to the log what the core wants durable, in order. Messages that promise something to other members (a vote, an
 * acknowledgement) leave only when the writes before them are durable. A full disk is waited for, since the log has no gaps.
 */
import { isFault } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { Entry, Ready } from '#src/consensus/raft/types.ts';
import type { Shared } from '../parts.ts';
import { RAFT_CHANNEL } from './outgoing.ts';
import { RunningTime, type Look } from './running-time.ts';

/** A full disk is tried again after this. */
const DISK_FULL_PAUSE_MS = 200;
/**
 * Messages that wait for the disk: twice what a leader has under way to one member. The leader asks again with every heartbeat,
 * and a disk may be full for days, so messages beyond this number are dropped, as a network would drop them.
 */
const PROMISES_MAX = 512;

/** The core, which these parts change, and the state, which may be saving a snapshot into the log. */
export interface Parts extends Shared {
  readonly consensus: { drive(act: (raft: Raft) => void): void; durable(readyId: number, tookMs: number): void };
  readonly state: { refusesAppends(term: number): boolean };
}

export class LogWrites {
  readonly #parts: Parts;
  /** The time in which this process was paused does not count as the disk's. */
  readonly #time: RunningTime;
  /** When each write under way began, by #time, oldest first. */
  #writes: Look[] = [];
  #lastWrite: Promise<boolean> = Promise.resolve(true);
  /** True from a write that found no space until all writes that waited are done. */
  #diskFull = false;
  /** Messages that wait for the disk. */
  #promises = 0;
  #stopped = false;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#time = new RunningTime(parts.clock, parts.settings.tickMs);
  }

  get underWay(): boolean {
    return this.#writes.length > 0;
  }

  /** Must be called every few ticks while a write is under way (running-time.ts). */
  woke(): void {
    this.#time.woke();
  }

  /** How long the oldest write has waited for the disk. */
  waitedMs(): number {
    const now = this.#time.look();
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

  /** Write the hard state and the entries of `ready`, and send its promises when they are durable. */
  persist(ready: Ready): void {
    const { hardState, messagesAfterPersist } = ready;
    if (hardState !== undefined) {
      this.#writes.push(this.#time.look());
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
    // This waits also when `ready` has nothing to write: its promises may rest on writes that are still under way.
    void this.#lastWrite.then((durable) => {
      this.#promises -= count;
      if (durable && !this.#stopped) this.#send(messagesAfterPersist);
    });
  }

  /** True when the write is durable; false when this replica has stopped before. */
  async #write({ id, hardState, entries }: Ready, before: Promise<boolean>): Promise<boolean> {
    // A write behind one that found the disk full waits for it: the log has no gaps.
    let waits = this.#diskFull;
    let left = entries;
    for (;;) {
      if (waits && !(await before)) return false;
      // A snapshot that is being written into the log decides which entries may follow.
      while (waits && this.#parts.state.refusesAppends(0) && !this.#stopped)
        await pause(this.#parts.clock, DISK_FULL_PAUSE_MS);
      if (waits) left = this.#notOvertaken(left);
      if (await this.#append({ hardState, entries: left })) break;
      if (this.#stopped) return false;
      waits = true;
      await pause(this.#parts.clock, DISK_FULL_PAUSE_MS);
    }
    const tookMs = this.#time.look().runningMs - (this.#writes.shift()?.runningMs ?? Infinity);
    if (this.#stopped) return false;
    this.#parts.consensus.durable(id, tookMs);
    return true;
  }

  /** While entries waited, a snapshot may have covered them, or another leader may have replaced them. */
  #notOvertaken(entries: Entry[]): Entry[] {
    const { raft, wal, mark } = this.#parts;
    const left = entries.filter(({ index, term }) => index > wal.snapshotIndex && raft.log.matches(index, term));
    if (left.length < entries.length) mark('replica: waiting write overtaken');
    return left;
  }

  #send(messages: Ready['messages']): void {
    for (const { to, message } of messages) this.#parts.peers.send(to, RAFT_CHANNEL, message);
  }

  /** False when nothing was appended: try again, unless this replica has stopped. */
  async #append(batch: Pick<Ready, 'hardState' | 'entries'>): Promise<boolean> {
    if (this.#stopped) return false;
    try {
      await this.#parts.wal.append(batch);
    } catch (error) {
      if (!isFault(error, 'DISK_FULL')) this.#parts.fail(error);
      else if (!this.#diskFull)
        this.#parts.log.error('the disk is full; nothing is written until there is space', { why: error.message });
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
