/** A map from a key to a set of values, which drops a key with its last value. */

export class SetIndex {
  readonly #values = new Map<string, Set<string>>();

  get(key: string): Iterable<string> {
    return this.#values.get(key) ?? [];
  }

  keys(): Iterable<string> {
    return this.#values.keys();
  }

  has(key: string): boolean {
    return this.#values.has(key);
  }

  add(key: string, value: string): void {
    const known = this.#values.get(key);
    if (known === undefined) this.#values.set(key, new Set([value]));
    else known.add(value);
  }

  delete(key: string, value: string): void {
    const known = this.#values.get(key);
    known?.delete(value);
    if (known?.size === 0) this.#values.delete(key);
  }
}
