/**
 * The store's ordered key index: a list of sorted chunks in code-unit order. Each chunk counts its live keys and their
 * bytes, so a sum over a range costs one step per chunk. A separate Map serves single-key lookups.
 */
import { assert } from '#src/base/errors.ts';
import { storeEntrySizeBytes, type StoreKey } from '#src/base/store/command.ts';
import type { IndexedKey, KeyVersion } from './version.ts';

/** A chunk with more keys than this is split in two. 100,000 keys make about 300 chunks. */
const CHUNK_KEYS_MAX = 512;

type Chunk = { records: IndexedKey[]; live: number; bytes: number };

/** A record's contribution to its chunk's key and byte counts. A tombstone contributes nothing. */
const liveOf = ({ latest }: IndexedKey): number => (latest.deleted ? 0 : 1);
const bytesOf = ({ key, latest }: IndexedKey): number =>
  latest.deleted ? 0 : storeEntrySizeBytes(key, latest.bytes.length);

export class StoreKeyIndex {
  /**
   * The keys that have been written or looked up. Keys loaded from a snapshot are first found by binary search: hashing
   * them all would take a tenth of the time to read a snapshot, and most are not needed soon.
   */
  readonly #known = new Map<StoreKey, IndexedKey>();
  readonly #chunks: Chunk[] = [{ records: [], live: 0, bytes: 0 }];
  /** The index of the chunk that was searched last. */
  #last = 0;
  #size = 0;
  #bytes = 0;

  /** The bytes of all live keys. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The number of keys, including those that have only a tombstone. */
  get size(): number {
    return this.#size;
  }

  get(key: StoreKey): IndexedKey | undefined {
    const known = this.#known.get(key);
    if (known !== undefined || this.#known.size === this.#size) return known;
    const found = this.search(key);
    if (found !== undefined) this.#known.set(key, found);
    return found;
  }

  /** Like `get`, for a key from a snapshot, which is not added to the lookup Map. */
  search(key: StoreKey): IndexedKey | undefined {
    const { records } = this.#chunks[this.#chunkOf(key)]!;
    const found = records[lowerBound(records, key)];
    return found?.key === key ? found : undefined;
  }

  /** Add a key that does not exist yet. It counts as live unless its latest version is a tombstone. */
  insert(record: IndexedKey): void {
    this.load(record);
    this.#known.set(record.key, record);
  }

  /** Like `insert`, for a key from a snapshot, which is not added to the lookup Map. */
  load(record: IndexedKey): void {
    // A snapshot's keys arrive in order, so one comparison is usually enough.
    const end = this.#chunks.length - 1;
    const last = this.#chunks[end]!.records.at(-1);
    const isLast = last === undefined || record.key > last.key;
    const at = isLast ? end : this.#chunkOf(record.key);
    const chunk = this.#chunks[at]!;
    if (isLast) chunk.records.push(record);
    else {
      const place = lowerBound(chunk.records, record.key);
      assert(chunk.records[place]?.key !== record.key, 'key % is in the index already', record.key);
      chunk.records.splice(place, 0, record);
    }
    this.#size++;
    this.#count(chunk, record, 1);
    if (chunk.records.length > CHUNK_KEYS_MAX) this.#split(at);
  }

  remove(key: StoreKey): void {
    const at = this.#chunkOf(key);
    const chunk = this.#chunks[at]!;
    const place = lowerBound(chunk.records, key);
    const record = chunk.records[place];
    assert(record?.key === key, 'key % is not in the index', key);
    this.#known.delete(key);
    this.#size--;
    chunk.records.splice(place, 1);
    this.#count(chunk, record, -1);
    if (chunk.records.length === 0 && this.#chunks.length > 1) this.#chunks.splice(at, 1);
  }

  /** Replaces a key's newest version. */
  setLatest(record: IndexedKey, version: KeyVersion): void {
    const chunk = this.#chunks[this.#chunkOf(record.key)]!;
    this.#count(chunk, record, -1);
    record.latest = version;
    this.#count(chunk, record, 1);
  }

  #count(chunk: Chunk, record: IndexedKey, sign: 1 | -1): void {
    const bytes = sign * bytesOf(record);
    chunk.live += sign * liveOf(record);
    chunk.bytes += bytes;
    this.#bytes += bytes;
  }

  /** Counts the live keys in [from, to). */
  countLive(from: StoreKey, to: StoreKey): number {
    return this.#sum('live', from, to);
  }

  /** The bytes of the live keys in [from, to). */
  bytesIn(from: StoreKey, to: StoreKey): number {
    return this.#sum('bytes', from, to);
  }

  #sum(what: 'live' | 'bytes', from: StoreKey, to: StoreKey): number {
    const partOf = what === 'live' ? liveOf : bytesOf;
    let sum = 0;
    for (let at = this.#chunkOf(from); at < this.#chunks.length; at++) {
      const chunk = this.#chunks[at]!;
      const { records } = chunk;
      if (records.length === 0) continue;
      const first = records[0]!.key;
      if (first >= to) break;
      if (first >= from && records.at(-1)!.key < to) {
        sum += chunk[what];
        continue;
      }
      const end = lowerBound(records, to);
      for (let place = lowerBound(records, from); place < end; place++) sum += partOf(records[place]!);
    }
    return sum;
  }

  /** Visit keys in [from, to) in order, tombstones included, until `visit` returns false. It must not change the index. */
  scan(from: StoreKey, to: StoreKey | undefined, visit: (record: IndexedKey) => boolean): void {
    for (let at = this.#chunkOf(from); at < this.#chunks.length; at++) {
      const { records } = this.#chunks[at]!;
      for (let place = lowerBound(records, from); place < records.length; place++) {
        const record = records[place]!;
        if (to !== undefined && record.key >= to) return;
        if (!visit(record)) return;
      }
    }
  }

  /** Returns the last chunk whose first key is at or below `key`, or the first chunk if there is none. */
  #chunkOf(key: StoreKey): number {
    // Try the last chunk first: writes of one kind come together, and a key is looked up before it is added.
    if (this.#isIn(key, this.#last)) return this.#last;
    this.#last = this.#searchChunks(key);
    return this.#last;
  }

  #isIn(key: StoreKey, at: number): boolean {
    const first = this.#chunks[at]?.records[0];
    if (first === undefined || first.key > key) return false;
    const next = this.#chunks[at + 1]?.records[0];
    return next === undefined || next.key > key;
  }

  #searchChunks(key: StoreKey): number {
    let low = 0;
    let high = this.#chunks.length - 1;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (this.#chunks[middle]!.records[0]!.key <= key) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  #split(at: number): void {
    const chunk = this.#chunks[at]!;
    // Keys often arrive in order (restores, generated names). In that case, leave the lower chunk nearly full.
    const ascending = at === this.#chunks.length - 1;
    const upper = chunk.records.splice(ascending ? Math.floor(CHUNK_KEYS_MAX * 0.8) : CHUNK_KEYS_MAX >>> 1);
    const next: Chunk = { records: upper, live: 0, bytes: 0 };
    for (const record of upper) {
      this.#count(chunk, record, -1);
      this.#count(next, record, 1);
    }
    this.#chunks.splice(at + 1, 0, next);
  }
}

/** Returns the position of the first record at or above `key`. */
function lowerBound(records: readonly IndexedKey[], key: StoreKey): number {
  let low = 0;
  let high = records.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (records[middle]!.key < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
