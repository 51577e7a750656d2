/**
 * Reading the store: the one way to read the replicated state, and the synchronous view of one replica's applied state
 * that it gives.
 */
import type { Key, StoreEvent, Value } from './command.ts';

/** The one way to read the replicated state. */
export type Freshness =
  /** The state has everything that was acknowledged before the call. Confirmed by the leader (ReadIndex), also on followers. */
  | { type: 'linearizable' }
  /** The state has at least this revision; waits for it, and then fails with REPLICA_FUTURE_REVISION. */
  | { type: 'atLeast'; revision: number }
  /** The state as this replica has it, also without a quorum. */
  | { type: 'any' };

export interface Reader {
  /**
   * Wait until the local state is as fresh as asked, then read it synchronously in the same turn.
   * Faults: REPLICA_NO_LEADER, REPLICA_FUTURE_REVISION, REPLICA_NOT_READY (installing a snapshot or behind bounds).
   */
  confirm(freshness: Freshness, options: { deadlineMs: number }): Promise<StoreView>;
  /** The local view at once, of unstated age. */
  local(): StoreView;
  /** Monotonic ms since a quorum last confirmed the local state, as far as this node knows; undefined: never yet. */
  ageMs(): number | undefined;
}

/** Keys in [from, to), in code-unit order. */
export interface KeyRange {
  from: Key;
  to: Key;
}

export interface RangeOptions extends KeyRange {
  /** The most items; 0: all. */
  limit: number;
  /** The result ends with the value that reaches this many bytes. */
  bytesMax: number;
  /** Reads history. */
  atRevision?: number;
  /** `count` is 0, and keys beyond the result cost nothing, also of the past. */
  uncounted?: boolean;
}

/**
 * The limits of a read that needs every key of its range. Use it for the cluster's own records, for rules that must all be applied,
 * and where only keys are read. Code that decodes the objects of users reads them in steps, with a budget for each.
 */
export const WHOLE_RANGE = { limit: 0, bytesMax: Infinity } as const;
/** The limits of a read that needs only the first key of its range, or the number of keys. */
export const FIRST_KEY = { limit: 1, bytesMax: Infinity } as const;

export interface RangeResult {
  items: { key: Key; value: Value }[];
  /** True if there are more keys after the last item. */
  more: boolean;
  /** The number of keys in the whole range at that revision, `items` included. */
  count: number;
  /** The revision at which the range was read. */
  revision: number;
}

export interface StoreWatch {
  /** The next events in revision order, at least one; undefined when cancelled. */
  next(): Promise<StoreEvent[] | undefined>;
  /** Every event at or below this revision has been given to `next`. */
  progress(): number;
  /** Turns an event into the form in which it can be read; undefined when that fails. Absent: all events are in this form. */
  readable?(event: StoreEvent): StoreEvent | undefined;
  cancel(): void;
}

/**
 * Faults: STORE_COMPACTED (revision below the floor; carries nothing newer), STORE_FUTURE_REVISION,
 * STORE_WATCH_OVERFLOW (a reader too slow for its bounded queue; `next` rejects).
 */
export interface StoreView {
  /** The newest applied revision. */
  readonly revision: number;
  /** Reads below this revision fail with STORE_COMPACTED, and so do watches of ranges in which something was written up to it. */
  readonly compactedRevision: number;
  get(key: Key): Value | undefined;
  range(options: RangeOptions): RangeResult;
  /** The size of the present keys and values (`storedBytesOf`), without history. It reads no value. */
  readonly storedBytes: number;
  /** The same for a range. */
  storedBytesIn(range: KeyRange): number;
  /** The value at a revision (history within the retained window). */
  getAt(key: Key, revision: number): Value | undefined;
  counter(key: Key): number;
  /** Events with revision > afterRevision for keys in [from, to). Each kind has a floor of its own (snapshot-records.ts). */
  watch(options: { from: Key; to: Key; afterRevision: number; queueBytesMax: number }): StoreWatch;
}
