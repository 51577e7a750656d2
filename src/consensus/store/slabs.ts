/**
 * A slab allocator that packs small values into shared buffers. A separate buffer costs about 300 bytes in addition to
 * the value, plus a visit by the garbage collector, which V8 makes in the middle of an allocation. With many buffers,
 * an event-loop turn then takes tens of milliseconds.
 *
 * A shared buffer stays alive as long as any value in it: one Pod written among a thousand Leases would retain the
 * memory of them all. So each slab tracks its values, and the remaining ones are moved out once most have been freed.
 */

/**
 * The size of a shared buffer. From 128 KiB on, glibc returns freed memory to the system (`GLIBC_MALLOC_SETTINGS` in
 * local/processes.ts).
 */
export const SLAB_BYTES = 128 * 1024;
/** Values longer than this get their own buffer. */
const SHARED_BYTES_MAX = 16 * 1024;
/**
 * When less than this fraction of a slab is in use, its values are moved out, so memory use is at most three times what
 * is needed. Most values are freed in allocation order, so those in a half-empty slab are about to be freed too and are
 * not worth moving.
 */
const SPARSE = 1 / 3;
/** Values start at a multiple of this offset, because a value's checksum depends on its word alignment. */
const ALIGNMENT = 4;

/** A value in a slab. Its bytes may be moved but never change, so a reader of the old location can continue safely. */
export interface SlabValue {
  bytes: Uint8Array;
  slab: Slab | undefined;
  /** The value's index in its slab's list of values. */
  place: number;
}

export class Slab {
  readonly memory: Uint8Array;
  readonly words: Int32Array;
  used = 0;
  live = 0;
  readonly tenants: SlabValue[] = [];

  constructor(memory: Uint8Array) {
    this.memory = memory;
    this.words = new Int32Array(memory.buffer, 0, memory.buffer.byteLength >> 2);
  }
}

export class SlabAllocator {
  #current: Slab | undefined;
  #heldBytes = 0;

  /** The bytes of all slabs in use. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Allocates zeroed bytes for one value. That value must be passed to `settle` before the next allocation. */
  take(length: number): Uint8Array {
    if (length > SHARED_BYTES_MAX) return new Uint8Array(length);
    if (this.#current === undefined || this.#current.used + length > SLAB_BYTES) {
      const full = this.#current;
      this.#current = new Slab(new Uint8Array(SLAB_BYTES));
      this.#heldBytes += SLAB_BYTES;
      // Check whether the full slab is already mostly free. Most values may have been freed while it was being filled,
      // as rolled-back writes are, and the remaining values may stay forever.
      if (full !== undefined && isSparse(full)) this.#empty(full);
    }
    const from = this.#current.used;
    this.#current.used = from + roomOf(length);
    return this.#current.memory.subarray(from, from + length);
  }

  /**
   * Turns memory that already holds values into a slab. Each value is then moved by `alignValueInPlace` and passed to `settle`,
   * and finally `adopted` is called.
   */
  adopt(memory: Uint8Array): Slab {
    this.#heldBytes += memory.length;
    return new Slab(memory);
  }

  adopted(slab: Slab): void {
    if (isSparse(slab)) this.#empty(slab);
  }

  settle(tenant: SlabValue, home?: Slab): void {
    const slab = home ?? (tenant.bytes.length > SHARED_BYTES_MAX ? undefined : this.#current);
    tenant.slab = slab;
    if (slab === undefined) return;
    tenant.place = slab.tenants.length;
    slab.tenants.push(tenant);
    slab.live += roomOf(tenant.bytes.length);
  }

  /** Frees a value that the store no longer needs. Idempotent. */
  leave(tenant: SlabValue): void {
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

/**
 * Moves a value back to the previous aligned offset in its buffer. It overwrites up to three preceding bytes, which
 * must be unused.
 */
export function alignValueInPlace(bytes: Uint8Array): Uint8Array {
  const excess = bytes.byteOffset % ALIGNMENT;
  if (excess === 0) return bytes;
  const moved = new Uint8Array(bytes.buffer, bytes.byteOffset - excess, bytes.length);
  moved.set(bytes);
  return moved;
}

/** Returns a value's length including alignment padding, so that the values of a sparse slab fit into a new one. */
function roomOf(length: number): number {
  return Math.ceil(length / ALIGNMENT) * ALIGNMENT;
}

function isSparse({ live, memory }: Slab): boolean {
  return live < memory.length * SPARSE;
}
