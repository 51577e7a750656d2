/**
 * The interfaces for reading the replicated store: `StoreReader`, through which all reads go, and the synchronous view of
 * one replica's applied state that it returns.
 */
import type { StoredValue, StoreEvent, StoreKey } from './command.ts';

/** The consistency level that a read of the replicated state requires. */
export type ReadFreshness =
  /**
   * The read sees every write that was acknowledged before the call. The leader confirms this with ReadIndex, also for
   * reads on followers.
   */
  | { type: 'linearizable' }
  /**
   * The read sees at least this revision. It waits for the revision and fails with REPLICA_FUTURE_REVISION if it does
   * not arrive in time.
   */
  | { type: 'atLeast'; revision: number }
  /** The read sees this replica's current state, which may be stale. It needs no quorum. */
  | { type: 'any' };

export interface StoreReader {
  /**
   * Waits until the local state meets the requested freshness and returns a view, which the caller reads synchronously
   * in the same event-loop turn.
   * @throws REPLICA_NO_LEADER, REPLICA_FUTURE_REVISION, REPLICA_NOT_READY (installing a snapshot or lagging too far).
   */
  confirm(freshness: ReadFreshness, options: { deadlineMs: number }): Promise<StoreView>;
  /** Returns the local view immediately, with no guarantee of freshness. */
  local(): StoreView;
  /**
   * Returns the monotonic milliseconds since a quorum last confirmed the local state, as far as this node knows, or
   * undefined if that has never happened.
   */
  ageMs(): number | undefined;
}

/** Keys in [from, to), in code-unit order. */
export interface KeyRange {
  from: StoreKey;
  to: StoreKey;
}

export interface StoreRangeOptions extends KeyRange {
  /** The maximum number of items to return; 0 means no limit. */
  limit: number;
  /** The size limit of the result, which ends with the value that reaches this many bytes. */
  bytesMax: number;
  /** Reads the range as it was at this earlier revision. */
  atRevision?: number;
  /**
   * Skips counting: `count` is 0, and keys beyond the result are not visited, even when reading an earlier revision.
   */
  uncounted?: boolean;
}

/**
 * The limits for a read that needs every key of its range. Use them for the cluster's internal records, for rules that
 * must all be applied, and where only keys are read. Code that decodes users' objects instead reads them in steps, with
 * a budget for each step.
 */
export const UNLIMITED_RANGE_READ = { limit: 0, bytesMax: Infinity } as const;
/** The limits of a read that needs only the first key of its range, or the number of keys. */
export const FIRST_KEY_RANGE_READ = { limit: 1, bytesMax: Infinity } as const;

export interface StoreRangeResult {
  items: { key: StoreKey; value: StoredValue }[];
  /** True if there are more keys after the last item. */
  more: boolean;
  /** The number of keys in the whole range at that revision, `items` included. */
  count: number;
  /** The revision at which the range was read. */
  revision: number;
}

export interface StoreWatch {
  /** Returns the next events in revision order (at least one), or undefined once the watch is cancelled. */
  next(): Promise<StoreEvent[] | undefined>;
  /** Returns the revision up to which `next` has delivered every event. */
  progress(): number;
  /**
   * Converts an event into its readable form, or returns undefined if that fails. If the method is absent, all events
   * are already readable.
   */
  readable?(event: StoreEvent): StoreEvent | undefined;
  cancel(): void;
}

/**
 * A synchronous view of one replica's applied state.
 * @throws STORE_COMPACTED (the revision has been compacted; no newer
 * data is returned in its place), STORE_FUTURE_REVISION, STORE_WATCH_OVERFLOW (a watcher is too slow for its bounded
 * queue; `next` rejects).
 */
export interface StoreView {
  /** The newest applied revision. */
  readonly revision: number;
  /**
   * The compaction point. Reads below this revision fail with STORE_COMPACTED, and so do watches that would need a
   * compacted event of their key range.
   */
  readonly compactedRevision: number;
  get(key: StoreKey): StoredValue | undefined;
  range(options: StoreRangeOptions): StoreRangeResult;
  /**
   * The total size of the current keys and values (see `storeEntrySizeBytes`), excluding history. Computing it reads no
   * values.
   */
  readonly storedBytes: number;
  /** Like `storedBytes`, but for one key range. */
  storedBytesIn(range: KeyRange): number;
  /** The value at a revision (history within the retained window). */
  getAt(key: StoreKey, revision: number): StoredValue | undefined;
  counter(key: StoreKey): number;
  /**
   * Watches keys in [from, to) for events with revision > afterRevision. Each kind has its own compaction floor
   * (snapshot-records.ts).
   */
  watch(options: { from: StoreKey; to: StoreKey; afterRevision: number; queueBytesMax: number }): StoreWatch;
}
