/**
 * An interval index that finds the watches whose key range contains a key. Ranges are sorted by their start, and each
 * stores the greatest end of all ranges up to it, so a search walks back only while an earlier range may still contain
 * the key. Equal ranges share one slot.
 */
import type { StoreKey } from '#src/base/store/command.ts';

type Ranged = { readonly from: StoreKey; readonly to: StoreKey };
type Place<T> = { from: StoreKey; to: StoreKey; members: Set<T> };

export class WatchRangeIndex<T extends Ranged> {
  #places: Place<T>[] = [];
  /** The greatest `to` among `#places[0..i]`, for each i. */
  #greatestTo: StoreKey[] = [];

  add(member: T): void {
    const at = this.#find(member);
    const place = this.#places[at];
    if (place !== undefined && place.from === member.from && place.to === member.to) {
      place.members.add(member);
      return;
    }
    this.#places.splice(at, 0, { from: member.from, to: member.to, members: new Set([member]) });
    this.#greatestTo.splice(at, 0, '');
    this.#correctFrom(at);
  }

  remove(member: T): void {
    const at = this.#find(member);
    const place = this.#places[at];
    if (place === undefined || !place.members.delete(member) || place.members.size > 0) return;
    this.#places.splice(at, 1);
    this.#greatestTo.splice(at, 1);
    this.#correctFrom(at);
  }

  /** Visits the members whose range contains `key`. A visit may remove the visited member. */
  match(key: StoreKey, visit: (member: T) => void): void {
    const places = this.#places;
    const ends = this.#greatestTo;
    for (let at = this.#lastStartingAt(key); at >= 0 && ends[at]! > key; at--) {
      const place = places[at]!;
      if (key < place.to) for (const member of place.members) visit(member);
    }
  }

  /** Returns the index of the last slot with from <= key, or -1. */
  #lastStartingAt(key: StoreKey): number {
    let low = 0;
    let high = this.#places.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#places[middle]!.from <= key) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  /** Returns the index of this range's slot, or where it would be inserted. */
  #find({ from, to }: Ranged): number {
    let low = 0;
    let high = this.#places.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const place = this.#places[middle]!;
      if (place.from < from || (place.from === from && place.to < to)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /**
   * Recomputes the greatest range ends from this slot on. Each value follows from the previous value, so the update
   * stops at the first value that is already correct. With thousands of watches, always going to the end would take
   * quadratic time.
   */
  #correctFrom(at: number): void {
    for (let place = at; place < this.#places.length; place++) {
      const { to } = this.#places[place]!;
      const before = place === 0 ? '' : this.#greatestTo[place - 1]!;
      const greatest = to > before ? to : before;
      if (this.#greatestTo[place] === greatest) return;
      this.#greatestTo[place] = greatest;
    }
  }
}
