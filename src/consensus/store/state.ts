/** The state of one replica, and the simplest writes on it. It is replaced as a whole when a snapshot is installed. */
import { assert } from '#src/base/fault.ts';
import type { Key } from '#src/base/store/command.ts';
import { HASH_START, mixNumber, mixString } from './hash.ts';
import { History } from './history.ts';
import { KeyIndex } from './key-index.ts';
import { Leases } from './leases.ts';
import { Sessions } from './sessions.ts';
import { Slabs } from './slabs.ts';
import { eventBytes, putVersion, tombstone, type VersionEvent } from './version.ts';

export class StoreState {
  readonly index = new KeyIndex();
  readonly counters = new Map<Key, number>();
  readonly sessions = new Sessions();
  readonly leases = new Leases();
  /** No command above this version is proposed: all members of the cluster know it. */
  commandVersion = 1;
  readonly slabs = new Slabs();
  readonly history: History;
  /** The newest revision that was given out. */
  revision: number;
  /** The floor: older events were compacted. The event at the floor itself is kept (tombstone rule, raft-traps.md A3.23). */
  compactedRevision: number;
  appliedIndex = 0;
  /** The bytes of all events in memory, also of those that wait to be pruned. */
  historyBytes = 0;
  /** A hash of every effect of every entry; equal on replicas with an equal applied index. */
  hash = HASH_START;
  /** The number of snapshots that are being read: while there are any, nothing is pruned. */
  pins = 0;

  constructor(options: { revision: number; compactedRevision: number; historyFirst: number }) {
    this.revision = options.revision;
    this.compactedRevision = options.compactedRevision;
    this.history = new History(options.historyFirst);
  }

  put(key: Key, head: Uint8Array, tail: Uint8Array): VersionEvent {
    const revision = ++this.revision;
    const record = this.index.get(key);
    const older = record?.latest;
    const previous = older === undefined || older.deleted ? undefined : older;
    const createRevision = previous === undefined ? revision : previous.createRevision;
    const value = putVersion(head, tail, { revision, createRevision, older, slabs: this.slabs });
    if (record === undefined) this.index.insert({ key, latest: value });
    else this.index.setLatest(record, value);
    return this.#append({ type: 'put', key, revision, value, previous });
  }

  /** The key must be live. */
  delete(key: Key): VersionEvent {
    const record = this.index.get(key);
    assert(record !== undefined && !record.latest.deleted, 'key % is not there to delete', key);
    const previous = record.latest;
    const revision = ++this.revision;
    const value = tombstone(previous, { revision, slabs: this.slabs });
    this.index.setLatest(record, value);
    return this.#append({ type: 'delete', key, revision, value, previous });
  }

  /** Take back the newest event, when the transaction that wrote it cannot happen. */
  undo(): void {
    const event = this.history.pop();
    this.historyBytes -= eventBytes(event);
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

  /** Mix what a finished transaction wrote into the hash, from this revision on. */
  seal(firstRevision: number): void {
    for (let revision = firstRevision; revision <= this.revision; revision++) {
      const event = this.history.at(revision)!;
      event.value.endsTransaction = revision === this.revision;
      // The checksum replaces the bytes of the value, which are long.
      this.hash = mixNumber(mixString(mixNumber(this.hash, revision), event.key), event.value.checksum);
      if (event.type === 'delete') this.hash = mixNumber(this.hash, 1);
    }
  }

  /** The number of live keys in [from, to) at a revision; undefined when more was written since than there are keys to scan. */
  countAt(from: Key, to: Key, revision: number): number | undefined {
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

  /** Make `revision` the floor; memory is freed by `prune`. A floor never goes back nor past the newest revision. */
  compact(revision: number): void {
    const floor = Math.min(revision, this.revision);
    if (floor <= this.compactedRevision) return;
    this.compactedRevision = floor;
    this.hash = mixNumber(this.hash, floor);
  }

  /** Drop at most `limit` events below the floor. Reads do not see the difference, so replicas may have pruned differently far. */
  prune(limit: number, isGone = isDeletion): void {
    for (let left = limit; left > 0 && this.pins === 0 && this.history.first < this.compactedRevision; left--) {
      const event = this.history.shift();
      this.historyBytes -= eventBytes(event);
      const { older } = event.value;
      if (older !== undefined) this.slabs.leave(older);
      event.value.older = undefined;
      if (isGone(event) && this.index.get(event.key)?.latest === event.value) {
        this.index.remove(event.key);
        this.slabs.leave(event.value);
      }
    }
  }

  #append(event: VersionEvent): VersionEvent {
    this.history.push(event);
    this.historyBytes += eventBytes(event);
    return event;
  }
}

export const isDeletion = ({ type }: VersionEvent): boolean => type === 'delete';

export function emptyState(): StoreState {
  return new StoreState({ revision: 0, compactedRevision: 0, historyFirst: 1 });
}
