/**
 * The project's only cache implementation. Its limit is in bytes, and it counts the memory that an entry keeps alive: a
 * view of 100 bytes into a shared buffer costs that whole buffer. Object keys are held weakly, so an entry is dropped
 * with the object that it was derived from.
 *
 * Entries fill a young generation. When that reaches half of a limit, the previous generation is dropped, with every
 * entry that was not used meanwhile. So the most recently used entries that fit into half of the limits are always
 * present, a hit moves nothing, and eviction never depends on the garbage collector, which keeps simulations
 * repeatable.
 */
import type { Clock } from './ports/clock.ts';

export const MIB = 1024 * 1024;

export interface CacheLimits {
  bytesMax: number;
  /**
   * The maximum number of entries. Set it for caches whose entries are short-lived, so that small ones do not pile up
   * to `bytesMax`.
   */
  entriesMax?: number;
  /**
   * The idle timeout: an entry that was not used for `ms` may be dropped. The cache has no timer; it drops idle entries
   * when new entries are added.
   */
  idle?: { clock: Pick<Clock, 'monotonicMs'>; ms: number };
}

type CacheKey = string | number | bigint | object;

interface Cost {
  /** The bytes that belong to this entry alone. */
  bytes: number;
  /** The buffers behind the entry's typed-array views. Entries may share a buffer, so a generation counts each once. */
  buffers: ArrayBufferLike[] | undefined;
}

interface Entry<Value> extends Cost {
  value: Value;
}

/** The overhead of an entry besides its key and value: its record and its slot in the table. */
const ENTRY_BYTES = 128;

export class BoundedCache<Key extends CacheKey, Value> {
  readonly #generationBytesMax: number;
  readonly #generationEntriesMax: number;
  readonly #idle: CacheLimits['idle'];
  #young = new Generation<Value>();
  #old = new Generation<Value>();

  constructor({ bytesMax, entriesMax = Infinity, idle }: CacheLimits) {
    this.#generationBytesMax = bytesMax / 2;
    this.#generationEntriesMax = entriesMax / 2;
    this.#idle = idle;
  }

  get(key: Key): Value | undefined {
    const young = this.#young.get(key);
    if (young !== undefined) return young.value;
    const old = this.#old.get(key);
    if (old === undefined) return undefined;
    this.#old.delete(key);
    this.#add(key, old);
    return old.value;
  }

  /**
   * Stores a value and measures its size as plain data. Where that measurement would be wrong or slow, pass `cost`. It
   * is either an object to measure instead (the parts of the value that are not shared with other values), or a number
   * of bytes (for closures, promises, private fields and native memory). A value that grows later must be set again. An
   * entry larger than half of `bytesMax` is not kept.
   */
  set(key: Key, value: Value, cost?: number | object): void {
    this.delete(key);
    const { bytes, buffers } =
      typeof cost === 'number' ? { bytes: cost, buffers: undefined } : measure(cost ?? value, this.#generationBytesMax);
    const keyBytes = typeof key === 'string' ? stringBytes(key) : 0;
    const entry = { value, bytes: ENTRY_BYTES + keyBytes + bytes, buffers };
    const aloneBytes = buffers?.reduce((sum, { byteLength }) => sum + byteLength, entry.bytes) ?? entry.bytes;
    if (aloneBytes <= this.#generationBytesMax) this.#add(key, entry);
  }

  delete(key: Key): void {
    this.#young.delete(key);
    this.#old.delete(key);
  }

  clear(): void {
    this.#young = new Generation();
    this.#old = new Generation();
  }

  /** Visits all values without marking them as used. Weak keys cannot be listed. */
  visit(this: BoundedCache<string, Value>, visitor: (value: Value) => void): void {
    for (const { value } of this.#old.byPrimitive.values()) visitor(value);
    for (const { value } of this.#young.byPrimitive.values()) visitor(value);
  }

  #add(key: Key, entry: Entry<Value>): void {
    const nowMs = this.#idle?.clock.monotonicMs() ?? 0;
    const young = this.#young;
    young.begunMs ??= nowMs;
    const isOver =
      young.entries >= this.#generationEntriesMax ||
      young.bytes + young.bytesAddedBy(entry) > this.#generationBytesMax ||
      nowMs - young.begunMs >= (this.#idle?.ms ?? Infinity);
    if (isOver) {
      this.#old = young;
      this.#young = new Generation();
      this.#young.begunMs = nowMs;
    }
    this.#young.add(key, entry);
  }
}

class Generation<Value> {
  readonly byPrimitive = new Map<CacheKey, Entry<Value>>();
  #byObject: WeakMap<object, Entry<Value>> | undefined;
  #buffers: WeakSet<ArrayBufferLike> | undefined;
  /**
   * The byte and entry counts of a cache generation. Both are upper bounds: they include entries whose key was garbage
   * collected, and the buffers of deleted entries.
   */
  bytes = 0;
  entries = 0;
  begunMs: number | undefined;

  get(key: CacheKey): Entry<Value> | undefined {
    return typeof key === 'object' ? this.#byObject?.get(key) : this.byPrimitive.get(key);
  }

  bytesAddedBy({ bytes, buffers }: Cost): number {
    return buffers?.reduce((sum, buffer) => sum + (this.#buffers?.has(buffer) ? 0 : buffer.byteLength), bytes) ?? bytes;
  }

  add(key: CacheKey, entry: Entry<Value>): void {
    this.bytes += this.bytesAddedBy(entry);
    this.entries += 1;
    for (const buffer of entry.buffers ?? []) (this.#buffers ??= new WeakSet()).add(buffer);
    if (typeof key === 'object') (this.#byObject ??= new WeakMap()).set(key, entry);
    else this.byPrimitive.set(typeof key === 'string' ? detached(key) : key, entry);
  }

  delete(key: CacheKey): void {
    const entry = this.get(key);
    if (entry === undefined) return;
    this.bytes -= entry.bytes;
    this.entries -= 1;
    if (typeof key === 'object') this.#byObject?.delete(key);
    else this.byPrimitive.delete(key);
  }
}

/**
 * Copies a string. In V8 a substring keeps its whole parent alive, such as a request's head or body; concatenating and
 * slicing forces a copy.
 */
const detached = (text: string): string => ` ${text}`.slice(1);

// Sizes in V8 on 64-bit machines, rounded up.
const OBJECT_BYTES = 48;
const SLOT_BYTES = 16;
const VIEW_BYTES = 112;
const stringBytes = (text: string): number => 24 + 2 * text.length;

/** Estimates the memory of a value. It stops above `bytesMax`, which also ends the walk of a cycle. */
function measure(root: unknown, bytesMax: number): Cost {
  const cost: Cost = { bytes: 0, buffers: undefined };
  const pending = [root];
  while (pending.length > 0 && cost.bytes <= bytesMax) {
    const value = pending.pop();
    cost.bytes += SLOT_BYTES;
    if (typeof value === 'string') cost.bytes += stringBytes(value);
    else if (ArrayBuffer.isView(value)) {
      cost.bytes += VIEW_BYTES;
      cost.buffers ??= [];
      if (!cost.buffers.includes(value.buffer)) cost.buffers.push(value.buffer);
    } else if (typeof value === 'object' && value !== null) {
      cost.bytes += OBJECT_BYTES;
      for (const member of membersOf(value)) pending.push(member);
    }
  }
  return cost;
}

function membersOf(value: object): Iterable<unknown> {
  if (Array.isArray(value) || value instanceof Set || value instanceof Map) return value as Iterable<unknown>;
  return Object.values(value) as unknown[];
}
