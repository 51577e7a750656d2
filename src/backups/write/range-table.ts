/** Says for each page of one range of a volume which pack has it. An upload changes it, and stores it as a piece. Pure. */
import { assert } from '#src/base/errors.ts';
import { UNKNOWN_DIGEST } from '#src/volumes/replication/region-digests.ts';
import { EXTENT_NUMBERS } from '../format/extents.ts';
import { BACKUP_REGION_PAGES, type StoredPack, type StoredPages } from '../format/volumes.ts';

export class RangeTable {
  readonly number: number;
  readonly firstPage: number;
  readonly endPage: number;
  readonly packs: StoredPack[];
  /** For each region, the digest that the volume had for the content that the table describes. */
  readonly digests: BigUint64Array;
  /** True if the table differs from the stored one that it began with. */
  isChanged = false;
  /** For each page, its pack's position in `packs` plus one, or 0 if it is empty; and its position in that pack. */
  readonly #packOf: Uint32Array;
  readonly #slotOf: Uint32Array;
  /** No page from here on has content. */
  #length = 0;

  constructor(number: number, rangePages: number, stored?: StoredPages) {
    this.number = number;
    this.firstPage = number * rangePages;
    this.endPage = this.firstPage + rangePages;
    this.packs = [...(stored?.packs ?? [])];
    this.#packOf = new Uint32Array(rangePages);
    this.#slotOf = new Uint32Array(rangePages);
    this.digests = new BigUint64Array(rangePages / BACKUP_REGION_PAGES);
    if (stored === undefined) return;
    if (stored.digests === undefined) this.digests.fill(UNKNOWN_DIGEST);
    else this.digests.set(stored.digests);
    const { extents } = stored;
    for (let i = 0; i < extents.length; i += EXTENT_NUMBERS)
      for (let n = 0; n < extents[i + 1]!; n += 1) this.set(extents[i]! + n, extents[i + 2]!, extents[i + 3]! + n);
    this.isChanged = false;
  }

  set(page: number, pack: number, slot: number): void {
    assert(page >= this.firstPage && page < this.endPage, 'invariant: page % is in range %', page, this.number);
    const at = page - this.firstPage;
    this.#packOf[at] = pack + 1;
    this.#slotOf[at] = slot;
    if (at >= this.#length) this.#length = at + 1;
    this.isChanged = true;
  }

  clear(page: number): void {
    if (this.#packOf[page - this.firstPage] === 0) return;
    this.#packOf[page - this.firstPage] = 0;
    this.isChanged = true;
  }

  setDigest(region: number, digest: bigint): void {
    this.isChanged ||= this.digests[region] !== digest;
    this.digests[region] = digest;
  }

  /** Returns how many pages are read from each of `packs`. */
  countUsedPages(): number[] {
    const used = this.packs.map(() => 0);
    for (let at = 0; at < this.#length; at += 1) if (this.#packOf[at] !== 0) used[this.#packOf[at]! - 1]! += 1;
    return used;
  }

  /** Returns the stored form, of the whole table or of some of its packs. Packs without a used page are left out. */
  stored(isWanted: (pack: StoredPack) => boolean = () => true): Required<StoredPages> & { pages: number } {
    const used = this.countUsedPages();
    const packs: StoredPack[] = [];
    const numbers = [-1, ...this.packs.map((pack, i) => (used[i]! > 0 && isWanted(pack) ? packs.push(pack) - 1 : -1))];
    const extents: number[] = [];
    let pages = 0;
    for (let at = 0, count; at < this.#length; at += count) {
      count = this.#runLengthAt(at);
      const pack = numbers[this.#packOf[at]!]!;
      if (pack < 0) continue;
      pages += count;
      extents.push(this.firstPage + at, count, pack, this.#slotOf[at]!);
    }
    const digests = this.digests.subarray(0, this.digests.findLastIndex((digest) => digest !== 0n) + 1);
    return { packs, extents: Uint32Array.from(extents), digests, pages };
  }

  /** Returns how many pages from this one on follow each other in one pack. */
  #runLengthAt(first: number): number {
    const packOf = this.#packOf;
    const slotOf = this.#slotOf;
    let end = first + 1;
    while (end < this.#length && packOf[end] === packOf[first] && slotOf[end] === slotOf[end - 1]! + 1) end += 1;
    return end - first;
  }
}

/**
 * Divides the single list of an earlier release's index into ranges. A pack that several ranges share counts in each with
 * its share of the pages, so that sharing does not make it look unused.
 */
export function divideIntoRanges({ packs, extents }: StoredPages, rangePages: number): Map<number, StoredPages> {
  const usedInAll = packs.map(() => 0);
  for (let i = 0; i < extents.length; i += EXTENT_NUMBERS) usedInAll[extents[i + 2]!]! += extents[i + 1]!;
  const ranges = new Map<number, StoredPages>();
  let open = { number: -1, extents: [] as number[], packs: new Map<number, { at: number; used: number }>() };
  const close = (): void => {
    const own = [...open.packs].map(([pack, { used }]) => {
      const shared: StoredPack = [...packs[pack]!];
      shared[1] = Math.ceil((shared[1] * used) / usedInAll[pack]!);
      return shared;
    });
    if (own.length > 0) ranges.set(open.number, { packs: own, extents: Uint32Array.from(open.extents) });
  };
  for (let i = 0; i < extents.length; i += EXTENT_NUMBERS) {
    const first = extents[i]!;
    const end = first + extents[i + 1]!;
    for (let page = first; page < end;) {
      const number = Math.floor(page / rangePages);
      assert(number >= open.number, 'invariant: the extent at page % is in order', page);
      if (number !== open.number) {
        close();
        open = { number, extents: [], packs: new Map() };
      }
      const pages = Math.min(end, (number + 1) * rangePages) - page;
      const pack = open.packs.getOrInsert(extents[i + 2]!, { at: open.packs.size, used: 0 });
      pack.used += pages;
      open.extents.push(page, pages, pack.at, extents[i + 3]! + page - first);
      page += pages;
    }
  }
  close();
  return ranges;
}
