/** One version of one key: what was put, or the tombstone of a deletion. */
import type { Key, StoreEvent, Value, LeaseId } from '#src/base/store/command.ts';
import { assert } from '#src/base/fault.ts';

/** A version; those of a key are chained, the newest first. Its value never changes, but its bytes may be moved. */
export class Version implements Value, Tenant {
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
  /** The version before this one; compaction cuts it off. */
  older: Version | undefined;
  /** True if this is the last write of its transaction: watches deliver whole transactions. */
  endsTransaction = false;

  constructor(options: {
    bytes: Uint8Array;
    revisionAt: number;
    revisionLength: number;
    modRevision: number;
    createRevision: number;
    deleted: boolean;
    older: Version | undefined;
    /** The slabs from which `bytes` were just taken. */
    slabs: Slabs;
    /** The slab in which they lie, if it is one that was adopted. */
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

function checksumOf({ bytes, slab }: Version): number {
  return checksum(bytes, slab?.words);
}

/** Returns true if the bytes are still those that were written: memory may lose a bit, and no other copy is asked. */
export function isIntact(version: Version): boolean {
  return checksumOf(version) === version.checksum;
}

/** For tests: as if these bytes had been written. */
export function sealAgain(version: Version): void {
  version.checksum = checksumOf(version);
}

/** A key with its newest version. It is in the index as long as any of its versions is retained. */
export type KeyRecord = { readonly key: Key; latest: Version };

/** An event of the history; `value` is the version itself. */
export type VersionEvent = StoreEvent & { value: Version };

/** The bytes that an event costs beside its key and value: objects, pointers. For bounds, not for accounting. */
const EVENT_BYTES_OVERHEAD = 160;

/** The bytes that keeping this event costs, roughly: the measure of retention and of watch queues. */
export function eventBytes(event: StoreEvent): number {
  return event.value.bytes.length + event.key.length + EVENT_BYTES_OVERHEAD;
}

/** The newest version at or below a revision, tombstones included. */
export function versionAt(latest: Version, revision: number): Version | undefined {
  let version: Version | undefined = latest;
  while (version !== undefined && version.modRevision > revision) version = version.older;
  return version;
}

/** The value `head` ‖ decimal revision ‖ `tail`, in bytes of its own: a small value must not keep the buffer of its entry alive. */
export function putVersion(
  head: Uint8Array,
  tail: Uint8Array,
  at: { revision: number; createRevision: number; older: Version | undefined; slabs: Slabs },
): Version {
  const digits = digitsOf(at.revision);
  const bytes = at.slabs.take(head.length + digits + tail.length);
  bytes.set(head, 0);
  writeDigits(bytes, head.length, digits, at.revision);
  bytes.set(tail, head.length + digits);
  return new Version({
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

/** The tombstone of a version: its value with the deletion's revision in the gap. */
export function tombstone(version: Version, at: { revision: number; slabs: Slabs }): Version {
  const { revision } = at;
  const head = version.bytes.subarray(0, version.revisionAt);
  const tail = version.bytes.subarray(version.revisionAt + version.revisionLength);
  const digits = digitsOf(revision);
  const bytes = at.slabs.take(head.length + digits + tail.length);
  bytes.set(head, 0);
  writeDigits(bytes, head.length, digits, revision);
  bytes.set(tail, head.length + digits);
  return new Version({
    bytes,
    revisionAt: head.length,
    revisionLength: digits,
    modRevision: revision,
    createRevision: version.createRevision,
    deleted: true,
    older: version,
    slabs: at.slabs,
    // The bytes that were copied may have changed since they were written.
    isIntact: isIntact(version),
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

/**
 * The checksum of a value in memory, to notice that memory has lost a bit. It holds for bytes that begin at a whole word, as all values do
 * (version.ts), on processors that have the lowest byte first. It is never written: bytes that leave the process have a CRC-32C or a SHA-256.
 * Every value is summed when it is applied and whenever it is saved, so the sum takes four bytes at a time, in four lanes that do not wait
 * for each other. That is several times as fast as a CRC in JavaScript.
 */

/** The factors are odd: each step is one to one, and a difference in one word cannot vanish in its lane. */
const FACTOR_0 = 0x9e3779b1 | 0;
const FACTOR_1 = 0x85ebca77 | 0;
const FACTOR_2 = 0xc2b2ae3d | 0;
const FACTOR_3 = 0x27d4eb2f;

/** For shorter values the view of the words costs more than it saves. */
const WORDS_FROM_BYTES = 32;

/**
 * The sum always differs when one bit does, and nearly always when more do. It is a signed 32-bit number, which V8 keeps in place of a
 * pointer. `shared`: all words of the buffer in which the bytes lie, when there is such a view already.
 */
export function checksum(bytes: Uint8Array, shared?: Int32Array): number {
  // A pattern such as `[a, b] = [c, d]` is slow until V8 has compiled the function, and a start calls this for each value.
  let lane0 = bytes.length;
  let lane1 = 1;
  let lane2 = 2;
  let lane3 = 3;
  let at = 0;
  if (bytes.length >= WORDS_FROM_BYTES) {
    const aligned = -bytes.byteOffset & 3;
    for (; at < aligned; at += 1) lane0 = Math.imul(lane0 ^ bytes[at]!, FACTOR_0);
    const length = ((bytes.length - aligned) >> 4) * 4;
    const words = shared ?? new Int32Array(bytes.buffer, bytes.byteOffset + aligned, length);
    const first = shared === undefined ? 0 : (bytes.byteOffset + aligned) >> 2;
    for (let word = first, end = first + length; word < end; word += 4) {
      lane0 = Math.imul(lane0 ^ words[word]!, FACTOR_0);
      lane1 = Math.imul(lane1 ^ words[word + 1]!, FACTOR_1);
      lane2 = Math.imul(lane2 ^ words[word + 2]!, FACTOR_2);
      lane3 = Math.imul(lane3 ^ words[word + 3]!, FACTOR_3);
      // A product moves differences to higher bits only. The top bits are brought down again, or the next products would push them out.
      lane0 = (lane0 << 15) | (lane0 >>> 17);
      lane1 = (lane1 << 15) | (lane1 >>> 17);
      lane2 = (lane2 << 15) | (lane2 >>> 17);
      lane3 = (lane3 << 15) | (lane3 >>> 17);
    }
    at += length * 4;
  }
  for (; at < bytes.length; at += 1) lane0 = Math.imul(lane0 ^ bytes[at]!, FACTOR_0);
  return lane0 ^ lane1 ^ lane2 ^ lane3;
}

// Memory for values: small ones share one buffer. A buffer of its own costs about 300 bytes beside the value, and a visit of the garbage
// collector, which V8 makes in the middle of an allocation: with many buffers a turn takes tens of milliseconds.
//
// A shared buffer lives as long as any value in it: a Pod that is written once among a thousand Leases would keep the memory of them all.
// So each slab knows its values, and the last ones are moved out when most have left.

/** The size of a shared buffer. From 128 KiB on, glibc gives it back to the system when it is freed (MEMORY_SETTINGS in cli/processes). */
export const SLAB_BYTES = 128 * 1024;
/** Longer values get a buffer of their own. */
const SHARED_BYTES_MAX = 16 * 1024;
/**
 * When less than this part of a slab is in use, its values are moved out, so the memory is at most three times what is needed. Most values
 * leave in the order in which they came: those of a slab that is half empty are about to leave, too, and are not worth moving.
 */
const SPARSE = 1 / 3;
/** Values begin at a multiple of this: the checksum of a value holds for its place in a word. */
const ALIGNMENT = 4;

/** A value in a slab. Its bytes may be moved, and never change; a reader of the old ones may read on. */
interface Tenant {
  bytes: Uint8Array;
  slab: Slab | undefined;
  /** The value's place in the list of its slab. */
  place: number;
}

export class Slab {
  readonly memory: Uint8Array;
  readonly words: Int32Array;
  used = 0;
  live = 0;
  readonly tenants: Tenant[] = [];

  constructor(memory: Uint8Array) {
    this.memory = memory;
    this.words = new Int32Array(memory.buffer, 0, memory.buffer.byteLength >> 2);
  }
}

export class Slabs {
  #current: Slab | undefined;
  #heldBytes = 0;

  /** The bytes of all slabs in use. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Zeroed bytes for one value. The value that keeps them is told to `settle` before anything else is taken. */
  take(length: number): Uint8Array {
    if (length > SHARED_BYTES_MAX) return new Uint8Array(length);
    if (this.#current === undefined || this.#current.used + length > SLAB_BYTES) {
      const full = this.#current;
      this.#current = new Slab(new Uint8Array(SLAB_BYTES));
      this.#heldBytes += SLAB_BYTES;
      // Most values may have left while the slab was filled, as writes that were taken back do; the last ones may stay for ever.
      if (full !== undefined && isSparse(full)) this.#empty(full);
    }
    const from = this.#current.used;
    this.#current.used = from + roomOf(length);
    return this.#current.memory.subarray(from, from + length);
  }

  /** Make a slab of memory in which values lie already. Each is moved by `aligned`, and settles there; then `adopted` is called. */
  adopt(memory: Uint8Array): Slab {
    this.#heldBytes += memory.length;
    return new Slab(memory);
  }

  adopted(slab: Slab): void {
    if (isSparse(slab)) this.#empty(slab);
  }

  settle(tenant: Tenant, home?: Slab): void {
    const slab = home ?? (tenant.bytes.length > SHARED_BYTES_MAX ? undefined : this.#current);
    tenant.slab = slab;
    if (slab === undefined) return;
    tenant.place = slab.tenants.length;
    slab.tenants.push(tenant);
    slab.live += roomOf(tenant.bytes.length);
  }

  /** The store no longer needs the value. Idempotent. */
  leave(tenant: Tenant): void {
    const { slab, place } = tenant;
    if (slab === undefined) return;
    const last = slab.tenants.pop()!;
    if (last !== tenant) {
      slab.tenants[place] = last;
      last.place = place;
    }
    tenant.slab = undefined;
    slab.live -= roomOf(tenant.bytes.length);
    if (slab !== this.#current && isSparse(slab)) this.#empty(slab);
  }

  #empty(slab: Slab): void {
    for (const tenant of slab.tenants) {
      const bytes = this.take(tenant.bytes.length);
      bytes.set(tenant.bytes);
      tenant.bytes = bytes;
      this.settle(tenant);
    }
    slab.tenants.length = 0;
    this.#heldBytes -= slab.memory.length;
  }
}

/** Move a value in its own memory to where a value may begin. It takes the place of up to three bytes before it, which must be free. */
export function aligned(bytes: Uint8Array): Uint8Array {
  const excess = bytes.byteOffset % ALIGNMENT;
  if (excess === 0) return bytes;
  const moved = new Uint8Array(bytes.buffer, bytes.byteOffset - excess, bytes.length);
  moved.set(bytes);
  return moved;
}

/** The length with the gap to the next value, so that the values of a sparse slab fit into a new one. */
function roomOf(length: number): number {
  return Math.ceil(length / ALIGNMENT) * ALIGNMENT;
}

function isSparse({ live, memory }: Slab): boolean {
  return live < memory.length * SPARSE;
}

// Leases: keys are deleted when nobody keeps their lease alive (docs/developers/raft-traps.md A3.22). The store knows no time: it keeps the index of
// the entry that renewed a lease last. The leader watches its own clock and proposes the revoke, on condition of its term and of that
// index. So the order of the log decides everything here.

/** The store has at most this many leases; a grant above fails. */
export const LEASES_MAX = 10_000;
/** A lease has at most this many keys; a put above fails. This bounds what one revoke deletes. */
export const LEASE_KEYS_MAX = 10_000;
export const LEASE_ID_LENGTH_MAX = 128;
/** A leader looks at leases a few times a second, so less than this cannot be promised. */
export const LEASE_TTL_MS_MIN = 1000;
export const LEASE_TTL_MS_MAX = 7 * 24 * 3600 * 1000;

export type Lease = {
  readonly ttlMs: number;
  /** The index of the entry that granted the lease or kept it alive last. */
  renewedAt: number;
  readonly keys: Set<Key>;
};

export class Leases {
  readonly #leases = new Map<LeaseId, Lease>();
  readonly #byKey = new Map<Key, LeaseId>();

  get size(): number {
    return this.#leases.size;
  }

  get(id: LeaseId): Lease | undefined {
    return this.#leases.get(id);
  }

  /** The lease to which a key is attached. */
  of(key: Key): LeaseId | undefined {
    return this.#byKey.get(key);
  }

  [Symbol.iterator](): IterableIterator<[LeaseId, Lease]> {
    return this.#leases.entries();
  }

  /** False when the lease exists already, or is out of bounds. */
  grant(id: LeaseId, ttlMs: number, index: number): boolean {
    const fits = id.length > 0 && id.length <= LEASE_ID_LENGTH_MAX;
    if (!fits || ttlMs < LEASE_TTL_MS_MIN || ttlMs > LEASE_TTL_MS_MAX) return false;
    if (this.#leases.has(id) || this.#leases.size >= LEASES_MAX) return false;
    this.#leases.set(id, { ttlMs, renewedAt: index, keys: new Set() });
    return true;
  }

  /** Remove a lease that has no keys, or bring it back when a revoke is undone. */
  remove(id: LeaseId): void {
    const lease = this.#leases.get(id);
    assert(lease !== undefined && lease.keys.size === 0, `lease ${id} is not there or has keys`);
    this.#leases.delete(id);
  }

  restore(id: LeaseId, lease: Lease): void {
    this.#leases.set(id, lease);
    for (const key of lease.keys) this.#byKey.set(key, id);
  }

  /** Attach a key to a lease, or to none. The lease must exist and have room (`mayAttach`). */
  attach(key: Key, id: LeaseId | undefined): void {
    const before = this.#byKey.get(key);
    if (before === id) return;
    if (before !== undefined) this.#leases.get(before)!.keys.delete(key);
    if (id === undefined) {
      this.#byKey.delete(key);
      return;
    }
    this.#leases.get(id)!.keys.add(key);
    this.#byKey.set(key, id);
  }

  mayAttach(id: LeaseId): boolean {
    const lease = this.#leases.get(id);
    return lease !== undefined && lease.keys.size < LEASE_KEYS_MAX;
  }

  /** A copy in the order of ids, with keys in order: the same on all replicas, however they got their state. */
  capture(): { id: LeaseId; ttlMs: number; renewedAt: number; keys: Key[] }[] {
    const captured = [...this.#leases].map(([id, { ttlMs, renewedAt, keys }]) => {
      return { id, ttlMs, renewedAt, keys: [...keys].sort() };
    });
    return captured.sort((a, b) => (a.id < b.id ? -1 : 1));
  }
}
