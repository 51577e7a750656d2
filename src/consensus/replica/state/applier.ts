/** Applies committed entries to the store, in order and in slices, so that a long run of them delays no heartbeat. */
import { assert } from '#src/base/fault.ts';
import type { Entry } from '#src/consensus/raft/types.ts';
import type { AppliedItem } from '#src/consensus/store/store.ts';
import { APPLY_SLICE_MS } from '../settings.ts';
import type { Parts } from './checks.ts';

/** The clock is read after this many entries … */
const ENTRIES_PER_LOOK = 8;
/** … or this many bytes: under load one entry holds hundreds of transactions, and a short one may delete large values. */
const BYTES_PER_LOOK = 64 * 1024;
/** A slice ends here whatever the clock says: in virtual time it does not advance during a turn. */
const SLICE_ENTRIES_MAX = 512;

export class Applier {
  readonly #parts: Parts;
  #queue: Entry[] = [];
  #at = 0;
  #appliedIndex: number;
  #running = false;
  #paused = false;
  #stopped = false;

  constructor(parts: Parts, appliedIndex: number) {
    this.#parts = parts;
    this.#appliedIndex = appliedIndex;
  }

  /** The last entry that was applied; entries that are no commands count. */
  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  /** The number of entries that wait. */
  get waiting(): number {
    return this.#queue.length - this.#at;
  }

  /** Take committed entries, which follow those given before. The first slice runs at once, or in the next turn when they `mayWait`. */
  enqueue(entries: readonly Entry[], { mayWait = false } = {}): void {
    for (const entry of entries) {
      // Entries that an installed snapshot covers may still come.
      if (entry.index > this.#appliedIndex) this.#queue.push(entry);
    }
    if (this.#running || this.#paused) return;
    if (mayWait) this.#sliceLater();
    else this.#slice();
  }

  /** The store was replaced by a snapshot up to this index. */
  skipTo(index: number): void {
    this.#queue = this.#queue.slice(this.#at).filter((entry) => entry.index > index);
    this.#at = 0;
    this.#appliedIndex = index;
  }

  /** Apply nothing until `resume`; entries wait. */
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
    const items: AppliedItem[] = [];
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
        if (unlooked < ENTRIES_PER_LOOK && bytes < BYTES_PER_LOOK) continue;
        if (this.#parts.clock.monotonicMs() - started >= APPLY_SLICE_MS) break;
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
      // Under load the queue is not empty for hours, and applied entries must not stay in memory that long.
      if (this.#at >= SLICE_ENTRIES_MAX && this.#at * 2 >= this.#queue.length) {
        this.#queue = this.#queue.slice(this.#at);
        this.#at = 0;
      }
      this.#sliceLater();
    }
    this.#parts.state.applied({ items, entries });
  }

  #apply(entry: Entry, items: AppliedItem[]): void {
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
