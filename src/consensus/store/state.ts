/**
 * The store state of one replica, with the primitive writes on it. It is replaced as a whole when a snapshot is
 * installed.
 */
import { assert } from '#src/base/errors.ts';
import type { StoreKey } from '#src/base/store/command.ts';
import { mixNumberIntoHash, mixStringIntoHash, STATE_HASH_SEED } from './hash.ts';
import { StoreEventHistory } from './history.ts';
import { StoreKeyIndex } from './key-index.ts';
import { StoreLeaseTable } from './leases.ts';
import { ProposerSessionTable } from './sessions.ts';
import { SlabAllocator } from './slabs.ts';
import { createKeyVersion, createTombstoneVersion, type KeyVersionEvent, storeEventMemoryBytes } from './version.ts';

export class StoreState {
  readonly index = new StoreKeyIndex();
  readonly counters = new Map<StoreKey, number>();
  readonly sessions = new ProposerSessionTable();
  readonly leases = new StoreLeaseTable();
  /** The cluster's command version, which all members support. No command above it is proposed. */
  commandVersion = 1;
  readonly slabs = new SlabAllocator();
  readonly history: StoreEventHistory;
  /** The newest revision that has been issued. */
  revision: number;
  /**
   * The compaction floor: older events are compacted. The event at the floor itself is kept (tombstone rule,
   * raft-traps.md A3.23).
   */
  compactedRevision: number;
  appliedIndex = 0;
  /** The size of all events in memory, including those waiting to be pruned. */
  historyBytes = 0;
  /** A running hash of every effect of every entry. It is equal on replicas with the same applied index. */
  hash = STATE_HASH_SEED;
  /** The number of snapshots being read. Nothing is pruned while there are any. */
  pins = 0;

  constructor(options: { revision: number; compactedRevision: number; historyFirst: number }) {
    this.revision = options.revision;
    this.compactedRevision = options.compactedRevision;
    this.history = new StoreEventHistory(options.historyFirst);
  }

  put(key: StoreKey, head: Uint8Array, tail: Uint8Array): KeyVersionEvent {
    const revision = ++this.revision;
    const record = this.index.get(key);
    const older = record?.latest;
    const previous = older === undefined || older.deleted ? undefined : older;
    const createRevision = previous === undefined ? revision : previous.createRevision;
    const value = createKeyVersion(head, tail, { revision, createRevision, older, slabs: this.slabs });
    if (record === undefined) this.index.insert({ key, latest: value });
    else this.index.setLatest(record, value);
    return this.#append({ type: 'put', key, revision, value, previous });
  }

  /** Deletes a key, which must exist. */
  delete(key: StoreKey): KeyVersionEvent {
    const record = this.index.get(key);
    assert(record !== undefined && !record.latest.deleted, 'key % is not there to delete', key);
    const previous = record.latest;
    const revision = ++this.revision;
    const value = createTombstoneVersion(previous, { revision, slabs: this.slabs });
    this.index.setLatest(record, value);
    return this.#append({ type: 'delete', key, revision, value, previous });
  }

  /** Undoes the newest event, when the transaction that wrote it fails. */
  undo(): void {
    const event = this.history.pop();
    this.historyBytes -= storeEventMemoryBytes(event);
    this.revision--;
    const record = this.index.get(event.key);
    assert(
      record !== undefined && record.latest === event.value,
      'revision % is not the newest of its key',
      event.revision,
    );
    const { older } = event.value;
    this.slabs.leave(event.value);
    if (older === undefined) this.index.remove(event.key);
    else this.index.setLatest(record, older);
  }

  /** Mixes a finished transaction's writes, from this revision on, into the running hash. */
  seal(firstRevision: number): void {
    for (let revision = firstRevision; revision <= this.revision; revision++) {
      const event = this.history.at(revision)!;
      event.value.endsTransaction = revision === this.revision;
      // Hash the value's checksum instead of its bytes, which may be long.
      this.hash = mixNumberIntoHash(
        mixStringIntoHash(mixNumberIntoHash(this.hash, revision), event.key),
        event.value.checksum,
      );
      if (event.type === 'delete') this.hash = mixNumberIntoHash(this.hash, 1);
    }
  }

  /**
   * Counts the live keys in [from, to) at a revision. Returns undefined if there were more writes since then than there
   * are keys to scan.
   */
  countAt(from: StoreKey, to: StoreKey, revision: number): number | undefined {
    let count = this.index.countLive(from, to);
    if (this.revision - revision > count) return undefined;
    for (let at = revision + 1; at <= this.revision; at++) {
      const { type, key, previous } = this.history.at(at)!;
      if (key < from || key >= to) continue;
      if (type === 'delete') count++;
      else if (previous === undefined) count--;
    }
    return count;
  }

  /**
   * Makes `revision` the compaction floor; `prune` frees the memory later. The floor never decreases or passes the
   * newest revision.
   */
  compact(revision: number): void {
    const floor = Math.min(revision, this.revision);
    if (floor <= this.compactedRevision) return;
    this.compactedRevision = floor;
    this.hash = mixNumberIntoHash(this.hash, floor);
  }

  /**
   * Frees at most `limit` events below the compaction floor. Reads cannot observe pruning, so replicas may have pruned
   * to different points.
   */
  prune(limit: number, isGone = isDeleteEvent): void {
    for (let left = limit; left > 0 && this.pins === 0 && this.history.first < this.compactedRevision; left--) {
      const event = this.history.shift();
      this.historyBytes -= storeEventMemoryBytes(event);
      const { older } = event.value;
      if (older !== undefined) this.slabs.leave(older);
      event.value.older = undefined;
      if (isGone(event) && this.index.get(event.key)?.latest === event.value) {
        this.index.remove(event.key);
        this.slabs.leave(event.value);
      }
    }
  }

  #append(event: KeyVersionEvent): KeyVersionEvent {
    this.history.push(event);
    this.historyBytes += storeEventMemoryBytes(event);
    return event;
  }
}

export const isDeleteEvent = ({ type }: KeyVersionEvent): boolean => type === 'delete';

export function emptyStoreState(): StoreState {
  return new StoreState({ revision: 0, compactedRevision: 0, historyFirst: 1 });
}
