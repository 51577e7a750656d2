/**
 * A cache of values that are derived from objects. It never keeps such a source alive, and an entry goes when its source does: a
 * source may be a small view of a large buffer, which no count of the cache would see.
 */

/** What an entry costs beside its value's own bytes: the objects around them and the slot in the table. */
const ENTRY_BYTES = 256;

export class WeakCache<Source extends object, Derived> {
  readonly #generationBytesMax: number;
  // A WeakMap cannot be walked to evict its oldest entry. So entries fill one generation, and the one before is dropped whole.
  #young = new WeakMap<Source, Derived>();
  #old = new WeakMap<Source, Derived>();
  #youngBytes = 0;

  constructor(bytesMax: number) {
    this.#generationBytesMax = bytesMax / 2;
  }

  get(source: Source): Derived | undefined {
    return this.#young.get(source) ?? this.#old.get(source);
  }

  /** `bytes`: all memory that `derived` keeps alive. A value above half of the cache's limit is not kept. */
  set(source: Source, derived: Derived, bytes: number): void {
    const cost = bytes + ENTRY_BYTES;
    if (cost > this.#generationBytesMax) return;
    if (this.#youngBytes + cost > this.#generationBytesMax) {
      this.#old = this.#young;
      this.#young = new WeakMap();
      this.#youngBytes = 0;
    }
    this.#young.set(source, derived);
    this.#youngBytes += cost;
  }
}
