/** One version of one key: a written value, or the tombstone of a deletion. */
import type { StoredValue, StoreEvent, StoreKey } from '#src/base/store/command.ts';
import { inMemoryValueChecksum } from './checksum.ts';
import type { Slab, SlabAllocator, SlabValue } from './slabs.ts';

/**
 * One version of a key. A key's versions form a chain, newest first. The value never changes, but its bytes may be
 * moved.
 */
export class KeyVersion implements StoredValue, SlabValue {
  bytes: Uint8Array;
  slab: Slab | undefined;
  place = 0;
  readonly revisionAt: number;
  readonly revisionLength: number;
  readonly modRevision: number;
  readonly createRevision: number;
  readonly deleted: boolean;
  /** The checksum of the bytes as they were written. */
  checksum: number;
  /** The previous version of the key. Compaction removes this link. */
  older: KeyVersion | undefined;
  /** True if this is the last write of its transaction: watches deliver whole transactions. */
  endsTransaction = false;

  constructor(options: {
    bytes: Uint8Array;
    revisionAt: number;
    revisionLength: number;
    modRevision: number;
    createRevision: number;
    deleted: boolean;
    older: KeyVersion | undefined;
    /** The allocator from which `bytes` was just allocated. */
    slabs: SlabAllocator;
    /** The slab that holds `bytes`, if that slab was made from existing memory with `SlabAllocator.adopt`. */
    slab?: Slab | undefined;
    isIntact?: boolean;
  }) {
    this.bytes = options.bytes;
    this.slab = undefined;
    this.revisionAt = options.revisionAt;
    this.revisionLength = options.revisionLength;
    this.modRevision = options.modRevision;
    this.createRevision = options.createRevision;
    this.deleted = options.deleted;
    this.older = options.older;
    options.slabs.settle(this, options.slab);
    this.checksum = checksumOf(this) ^ (options.isIntact === false ? 1 : 0);
  }
}

function checksumOf({ bytes, slab }: KeyVersion): number {
  return inMemoryValueChecksum(bytes, slab?.words);
}

/**
 * Returns true if a value's bytes still match its checksum. Memory can flip a bit, and reads consult no other replica.
 */
export function isKeyVersionIntact(version: KeyVersion): boolean {
  return checksumOf(version) === version.checksum;
}

/** For tests: recomputes the checksum, as if the current bytes had been written. */
export function recomputeVersionChecksum(version: KeyVersion): void {
  version.checksum = checksumOf(version);
}

/** A key with its newest version. It is in the index as long as any of its versions is retained. */
export type IndexedKey = { readonly key: StoreKey; latest: KeyVersion };

/** An event of the history; `value` is the version itself. */
export type KeyVersionEvent = StoreEvent & { value: KeyVersion };

/**
 * The estimated memory overhead per event, for its objects and pointers. It is used for limits, not for exact
 * accounting.
 */
const EVENT_BYTES_OVERHEAD = 160;

/** Returns the approximate memory cost of retaining an event, by which retention and watch queues are limited. */
export function storeEventMemoryBytes(event: StoreEvent): number {
  return event.value.bytes.length + event.key.length + EVENT_BYTES_OVERHEAD;
}

/** The newest version at or below a revision, tombstones included. */
export function keyVersionAtRevision(latest: KeyVersion, revision: number): KeyVersion | undefined {
  let version: KeyVersion | undefined = latest;
  while (version !== undefined && version.modRevision > revision) version = version.older;
  return version;
}

/**
 * Creates the version with the value `head` ‖ decimal revision ‖ `tail`. The bytes are copied, because a small value
 * must not keep its log entry's buffer alive.
 */
export function createKeyVersion(
  head: Uint8Array,
  tail: Uint8Array,
  at: { revision: number; createRevision: number; older: KeyVersion | undefined; slabs: SlabAllocator },
): KeyVersion {
  const digits = digitsOf(at.revision);
  const bytes = at.slabs.take(head.length + digits + tail.length);
  bytes.set(head, 0);
  writeDigits(bytes, head.length, digits, at.revision);
  bytes.set(tail, head.length + digits);
  return new KeyVersion({
    bytes,
    revisionAt: head.length,
    revisionLength: digits,
    modRevision: at.revision,
    createRevision: at.createRevision,
    deleted: false,
    older: at.older,
    slabs: at.slabs,
  });
}

/** Creates the tombstone of a version: its last value, with the deletion's revision inserted. */
export function createTombstoneVersion(
  version: KeyVersion,
  at: { revision: number; slabs: SlabAllocator },
): KeyVersion {
  const { revision } = at;
  const head = version.bytes.subarray(0, version.revisionAt);
  const tail = version.bytes.subarray(version.revisionAt + version.revisionLength);
  const digits = digitsOf(revision);
  const bytes = at.slabs.take(head.length + digits + tail.length);
  bytes.set(head, 0);
  writeDigits(bytes, head.length, digits, revision);
  bytes.set(tail, head.length + digits);
  return new KeyVersion({
    bytes,
    revisionAt: head.length,
    revisionLength: digits,
    modRevision: revision,
    createRevision: version.createRevision,
    deleted: true,
    older: version,
    slabs: at.slabs,
    // Carry over the integrity state, because the copied bytes may have been corrupted since they were written.
    isIntact: isKeyVersionIntact(version),
  });
}

function digitsOf(value: number): number {
  let digits = 1;
  for (let bound = 10; value >= bound; bound *= 10) digits++;
  return digits;
}

function writeDigits(bytes: Uint8Array, at: number, digits: number, value: number): void {
  let rest = value;
  for (let place = at + digits - 1; place >= at; place--) {
    const next = Math.floor(rest / 10);
    bytes[place] = 48 + (rest - next * 10);
    rest = next;
  }
}
