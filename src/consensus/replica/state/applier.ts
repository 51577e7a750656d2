/**
 * Applies committed entries to the store, in order and in time slices, so that a long run of entries does not delay
 * heartbeats.
 */
import { assert } from '#src/base/errors.ts';
import type { RaftEntry } from '#src/consensus/raft/types.ts';
import type { AppliedBatchItem } from '#src/consensus/store/store.ts';
import { RAFT_APPLY_TIME_SLICE_MS } from '../settings.ts';
import type { DivergenceCheckDependencies } from './checks.ts';

/** The number of entries after which the clock is checked. */
const ENTRIES_PER_POLL = 8;
/**
 * The number of bytes after which the clock is checked. Both limits are needed: under load one entry holds hundreds of
 * transactions, and a short entry may delete large values.
 */
const BYTES_PER_POLL = 64 * 1024;
/**
 * The maximum number of entries per slice, regardless of the clock, which does not advance during a turn in virtual
 * time.
 */
const SLICE_ENTRIES_MAX = 512;

export class CommittedEntryApplier {
  readonly #parts: DivergenceCheckDependencies;
  #queue: RaftEntry[] = [];
  #at = 0;
  #appliedIndex: number;
  #running = false;
  #paused = false;
  #stopped = false;

  constructor(parts: DivergenceCheckDependencies, appliedIndex: number) {
    this.#parts = parts;
    this.#appliedIndex = appliedIndex;
  }

  /** The index of the last applied entry, including entries that are not commands. */
  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  /** The number of committed entries waiting to be applied. */
  get waiting(): number {
    return this.#queue.length - this.#at;
  }

  /**
   * Queues committed entries, which must follow the earlier ones. The first slice is applied immediately, or in the
   * next turn with `mayWait`.
   */
  enqueue(entries: readonly RaftEntry[], { mayWait = false } = {}): void {
    for (const entry of entries) {
      // Skip entries that an installed snapshot already covers.
      if (entry.index > this.#appliedIndex) this.#queue.push(entry);
    }
    if (this.#running || this.#paused) return;
    if (mayWait) this.#sliceLater();
    else this.#slice();
  }

  /** Skips ahead after the store was replaced by a snapshot up to this index. */
  skipTo(index: number): void {
    this.#queue = this.#queue.slice(this.#at).filter((entry) => entry.index > index);
    this.#at = 0;
    this.#appliedIndex = index;
  }

  /** Stops applying until `resume`. Entries are queued in the meantime. */
  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    if (!this.#running) this.#slice();
  }

  stop(): void {
    this.#stopped = true;
  }

  #sliceLater(): void {
    this.#running = true;
    this.#parts.clock.soon(() => this.#slice());
  }

  #slice(): void {
    this.#running = false;
    if (this.#stopped || this.#paused || this.#at >= this.#queue.length) return;
    const started = this.#parts.clock.monotonicMs();
    const items: AppliedBatchItem[] = [];
    const first = this.#at;
    let unlooked = 0;
    let bytes = 0;
    try {
      while (this.#at < this.#queue.length && this.#at - first < SLICE_ENTRIES_MAX) {
        const entry = this.#queue[this.#at]!;
        const writtenBefore = this.#parts.store.writtenBytes;
        this.#apply(entry, items);
        this.#at++;
        unlooked++;
        bytes += Math.max(entry.data.length, this.#parts.store.writtenBytes - writtenBefore);
        if (unlooked < ENTRIES_PER_POLL && bytes < BYTES_PER_POLL) continue;
        if (this.#parts.clock.monotonicMs() - started >= RAFT_APPLY_TIME_SLICE_MS) break;
        [unlooked, bytes] = [0, 0];
      }
    } catch (error) {
      this.#stopped = true;
      this.#parts.fail(error);
      return;
    }
    const entries = this.#queue.slice(first, this.#at);
    if (this.#at === this.#queue.length) {
      this.#queue = [];
      this.#at = 0;
    } else {
      // Drop applied entries from the queue now, because under load it may not become empty for hours.
      if (this.#at >= SLICE_ENTRIES_MAX && this.#at * 2 >= this.#queue.length) {
        this.#queue = this.#queue.slice(this.#at);
        this.#at = 0;
      }
      this.#sliceLater();
    }
    this.#parts.state.applied({ items, entries });
  }

  #apply(entry: RaftEntry, items: AppliedBatchItem[]): void {
    assert(
      entry.index === this.#appliedIndex + 1,
      'entry % is committed, % was applied',
      entry.index,
      this.#appliedIndex,
    );
    if (entry.type === 'command') {
      for (const item of this.#parts.store.apply(entry)) items.push(item);
    }
    this.#appliedIndex = entry.index;
  }
}
