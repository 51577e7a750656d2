/**
 * Memory for values: small ones share one buffer. A buffer of its own costs about 300 bytes in addition to the value, and a visit
 * of the garbage collector, which V8 makes in the middle of an allocation: with many buffers a turn takes tens of milliseconds.
 *
 * A shared buffer lives as long as any value in it: a Pod that is written once among a thousand Leases would keep the memory of them all.
 * So each slab knows its values, and the last ones are moved out when most have left.
 */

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
export interface Tenant {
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

  /** Zeroed bytes for one value. The value that keeps them is passed to `settle` before anything else is taken. */
  take(length: number): Uint8Array {
    if (length > SHARED_BYTES_MAX) return new Uint8Array(length);
    if (this.#current === undefined || this.#current.used + length > SLAB_BYTES) {
      const full = this.#current;
      this.#current = new Slab(new Uint8Array(SLAB_BYTES));
      this.#heldBytes += SLAB_BYTES;
      // Most values may have left while the slab was filled, as writes that were taken back do; the last ones may stay forever.
      if (full !== undefined && isSparse(full)) this.#empty(full);
    }
    const from = this.#current.used;
    this.#current.used = from + roomOf(length);
    return this.#current.memory.subarray(from, from + length);
  }

  /** Make a slab of memory that already holds values. Each is moved by `aligned`, and settles there; then `adopted` is called. */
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
