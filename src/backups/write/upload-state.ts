/**
 * The state of one attempt to upload a snapshot of a volume: where it is, which ranges it must still visit, and the index
 * that it would write. It does no I/O; volume-packer.ts reads and writes, and reports here.
 *
 * An upload passes once over the volume's ranges, in order, and is always either between two ranges or in one:
 *
 *   between ──openRange──▶ inRange ──closeRange──▶ between ── … ──▶ finish
 *
 * The ranges before its position describe the new snapshot, and those from there on still describe the base. An unchanged
 * range is right for both, so it is never opened. This is why a checkpoint needs only the ranges before the position, and
 * why the position may never go back: a range that is closed has its piece, and pieces are never overwritten.
 * Read next: range-plan.ts (what happens in a range).
 */
import { assert, KontikiError } from '#src/base/errors.ts';
import {
  BACKUP_PAGE_BYTES,
  BACKUP_REGION_PAGES,
  type StoredPages,
  type StoredRange,
  type VolumeBackupIndex,
  type VolumeBackupIndexHeader,
} from '../format/volumes.ts';
import { takeTurn } from './comparison.ts';
import type { OpenRange, RangePlan } from './range-plan.ts';
import { divideIntoRanges, RangeTable } from './range-table.ts';

/** A volume with more lost blocks, 256 MiB, gets no backup. */
const LOST_PAGES_MAX = 65_536;
/** A backup fetches at most this much to rewrite packs, and that multiple of what has changed. */
const REWRITE = { bytes: 512 * 1024 * 1024, perChangedByte: 4 };

export interface UploadStart {
  about: Pick<VolumeBackupIndexHeader, 'volume' | 'cut' | 'cutAt' | 'bytes'>;
  keyId: string;
  /** The index of an older snapshot; if absent, everything is written. */
  base: VolumeBackupIndex | undefined;
  /** The checkpoint of an interrupted upload of this snapshot, on the same base. */
  begun: VolumeBackupIndex | undefined;
  /** The size of a range if neither of those has one. */
  rangePages: number;
  /** Whether the difference from the base can be read, and whether the volume may give digests. */
  hasDifference: boolean;
  hasDigests: boolean;
  /** The ranges of the base that lack a file. With `piece`, nothing is known of the range. */
  damagedRanges: ReadonlyMap<number, 'pack' | 'piece'>;
}

/** What the base has of a range. */
export type RangeSource =
  | { type: 'empty' }
  /** It is in this piece, which must be read. */
  | { type: 'piece'; range: StoredRange }
  | { type: 'read'; stored: StoredPages }
  /** An earlier release has written the base without ranges. The range needs a piece even if nothing has changed. */
  | { type: 'converted'; stored: StoredPages }
  | { type: 'broken' };

type Position = { state: 'between'; next: number } | { state: 'inRange'; range: OpenRange };

export class VolumeUploadState {
  readonly rangePages: number;
  /** An earlier attempt has sent the changes before this page. */
  readonly resumedPage: number;
  readonly #start: UploadStart;
  #position: Position;
  /** The ranges that have a piece, by number: the new ones before the position, and the base's from there on. */
  readonly #ranges = new Map<number, StoredRange>();
  readonly #converted: Map<number, StoredPages>;
  /** The ranges that are visited even without a change, highest first. Those before the position no longer count. */
  readonly #due: number[];
  /** The range with which the next backup's comparison begins. */
  readonly #nextTurn: number;
  /** The pages that no copy of the volume had intact. */
  readonly #lost: Set<number>;
  #rewriteBytesLeft = REWRITE.bytes;
  #mendedAt: string | undefined;

  constructor(start: UploadStart) {
    const { about, base, begun } = start;
    const rangePages = begun?.rangePages ?? base?.rangePages ?? start.rangePages;
    assert(rangePages === (base?.rangePages ?? rangePages), `the ranges of ${about.volume} keep their size`);
    assert(begun === undefined || begun.since === base?.cut, `the checkpoint of ${about.volume} has the same base`);
    this.#start = start;
    this.rangePages = rangePages;
    this.resumedPage = (begun?.reached ?? 0) / BACKUP_PAGE_BYTES;
    const first = this.rangeOfPage(this.resumedPage);
    const ahead = (base?.ranges ?? []).filter(([number]) => number >= first);
    for (const range of [...ahead, ...(begun?.ranges ?? [])]) this.#setRange(range);
    this.#converted = base === undefined ? new Map() : divideIntoRanges(base, rangePages);
    this.#lost = new Set(begun?.lost);
    this.#mendedAt = begun?.mendedAt ?? base?.mendedAt;
    ({ due: this.#due, nextTurn: this.#nextTurn } = this.#findDueRanges());
    this.#position =
      this.resumedPage % rangePages === 0
        ? { state: 'between', next: first }
        : { state: 'inRange', range: this.#resumeRange(first) };
  }

  /** The checkpoint does not say which regions had changes. Counting all that it has passed as changed is safe. */
  #resumeRange(number: number): OpenRange {
    const table = new RangeTable(number, this.rangePages, this.#start.begun);
    table.isChanged = true;
    const passed = Math.ceil((this.resumedPage - table.firstPage) / BACKUP_REGION_PAGES);
    return { table, touched: new Uint8Array(table.digests.length).fill(1, 0, passed), isBroken: false };
  }

  #findDueRanges(): { due: number[]; nextTurn: number } {
    const { about, base, hasDifference, hasDigests, damagedRanges } = this.#start;
    if (base === undefined) return { due: [], nextTurn: 0 };
    const rangeCount = Math.ceil(about.bytes / BACKUP_PAGE_BYTES / this.rangePages);
    // Without a difference only the comparison finds changes, so it is the turn of every range.
    const elapsedMs = hasDifference ? Date.parse(about.cutAt) - Date.parse(base.cutAt) : Infinity;
    const turn = takeTurn(base.turn ?? 0, rangeCount, elapsedMs);
    const due = new Set([
      ...(hasDigests ? turn.ranges : []),
      ...this.#converted.keys(),
      ...(base.lost ?? []).map((page) => this.rangeOfPage(page)),
      ...damagedRanges.keys(),
    ]);
    return { due: [...due].toSorted((a, b) => b - a), nextTurn: turn.next };
  }

  rangeOfPage(page: number): number {
    return Math.floor(page / this.rangePages);
  }

  /** Undefined between two ranges. */
  get open(): OpenRange | undefined {
    return this.#position.state === 'inRange' ? this.#position.range : undefined;
  }

  get rewriteBytesLeft(): number {
    return this.#rewriteBytesLeft;
  }

  /** The first range that is not closed or passed. It may only be asked between ranges. */
  get nextRange(): number {
    assert(this.#position.state === 'between', 'invariant: no range is open, but % is', this.open?.table.number ?? -1);
    return this.#position.next;
  }

  /** Returns the next range that must be visited even without a change; Infinity if there is none. */
  nextDueRange(): number {
    const { nextRange } = this;
    while ((this.#due.at(-1) ?? Infinity) < nextRange) this.#due.pop();
    return this.#due.at(-1) ?? Infinity;
  }

  sourceOf(number: number): RangeSource {
    if (this.#start.damagedRanges.get(number) === 'piece') return { type: 'broken' };
    const range = this.#ranges.get(number);
    if (range !== undefined) return { type: 'piece', range };
    const stored = this.#converted.get(number);
    return stored === undefined ? { type: 'empty' } : { type: 'converted', stored };
  }

  openRange(number: number, source: Exclude<RangeSource, { type: 'piece' }>): OpenRange {
    assert(number >= this.nextRange, 'invariant: range % is opened in order, after %', number, this.nextRange);
    assert(number <= this.nextDueRange(), 'invariant: no due range is passed on the way to %', number);
    const table = new RangeTable(number, this.rangePages, 'stored' in source ? source.stored : undefined);
    table.isChanged = source.type === 'broken' || source.type === 'converted';
    this.#converted.delete(number);
    const range = { table, touched: new Uint8Array(table.digests.length), isBroken: source.type === 'broken' };
    this.#position = { state: 'inRange', range };
    return range;
  }

  /** Notes that the difference has this page of the open range. */
  noteChange(page: number): void {
    const { table, touched } = this.#requireOpen();
    touched[Math.floor((page - table.firstPage) / BACKUP_REGION_PAGES)] = 1;
    this.#rewriteBytesLeft += REWRITE.perChangedByte * BACKUP_PAGE_BYTES;
  }

  /** @throws BACKUP_LOST_BLOCKS. */
  noteLost(page: number): void {
    if (this.#lost.add(page).size <= LOST_PAGES_MAX) return;
    const message = `${this.#start.about.volume} has more than ${LOST_PAGES_MAX} lost blocks`;
    throw new KontikiError('BACKUP_LOST_BLOCKS', `${message}; restore it from an earlier backup`, 'never');
  }

  acceptPlan({ digests, rewriteBytes, hasDiffering }: RangePlan): void {
    const { about, base, hasDifference } = this.#start;
    const { table } = this.#requireOpen();
    for (const [region, digest] of digests.entries()) table.setDigest(region, digest);
    this.#rewriteBytesLeft -= rewriteBytes;
    assert(this.#rewriteBytesLeft >= 0, 'invariant: rewriting % bytes is within the budget', rewriteBytes);
    // Without a difference, regions differ because they were written. With one, earlier backups had them wrong.
    if (hasDiffering && hasDifference && base !== undefined) this.#mendedAt = about.cutAt;
  }

  /** Forgets the stale pages of the open range. Returns the volume's regions from which they must be read again. */
  forgetStalePages(stale: Uint8Array): number[] {
    const { table } = this.#requireOpen();
    const regions = new Set<number>();
    for (let at = stale.indexOf(1); at >= 0; at = stale.indexOf(1, at + 1)) {
      const page = table.firstPage + at;
      table.clear(page);
      this.#lost.delete(page);
      regions.add(Math.floor(page / BACKUP_REGION_PAGES));
    }
    return [...regions];
  }

  /** `piece` is the range's new one. A changed range without one has no content; an unchanged one keeps the base's. */
  closeRange(piece: StoredRange | undefined): void {
    const { number, isChanged } = this.#requireOpen().table;
    assert(isChanged || piece === undefined, 'invariant: the unchanged range % gets no piece', number);
    if (isChanged) this.#ranges.delete(number);
    if (piece !== undefined) this.#setRange(piece);
    this.#position = { state: 'between', next: number + 1 };
  }

  /** Returns the checkpoint before a page of the open range, or else before the next range. All its packs must be written. */
  checkpoint(page = this.nextRange * this.rangePages): VolumeBackupIndex {
    // The table of a broken range lacks its unchanged pages, and a resumed upload would take them for empty.
    assert(this.open?.isBroken !== true, 'invariant: the checkpoint at page % is in no broken range', page);
    const { pages: _pages, ...open } = this.open?.table.stored() ?? {};
    const since = this.#start.base?.cut;
    return {
      ...this.#indexBefore(this.rangeOfPage(page)),
      ...open,
      ...(since !== undefined && { since }),
      reached: page * BACKUP_PAGE_BYTES,
    };
  }

  finish(): VolumeBackupIndex {
    assert(this.nextDueRange() === Infinity, 'invariant: the due range % was visited', this.nextDueRange());
    const index = { ...this.#indexBefore(Infinity), turn: this.#nextTurn };
    assert(index.usedBytes <= index.bytes, `the index of ${index.volume} has more content than the volume`);
    return index;
  }

  /** Returns the header of an index, piece or checkpoint that has this many pages of content. */
  header(pages: number): VolumeBackupIndexHeader {
    const { about, keyId } = this.#start;
    return { format: 'kontiki-volume', version: 3, ...about, keyId, usedBytes: pages * BACKUP_PAGE_BYTES, packs: [] };
  }

  #indexBefore(end: number): VolumeBackupIndex {
    const ranges = [...this.#ranges.values()].filter(([number]) => number < end).toSorted(([a], [b]) => a - b);
    return {
      ...this.header(ranges.reduce((sum, [_number, _piece, _bytes, pages]) => sum + pages, 0)),
      rangePages: this.rangePages,
      ranges,
      ...(this.#lost.size > 0 && { lost: [...this.#lost].toSorted((a, b) => a - b) }),
      ...(this.#mendedAt !== undefined && { mendedAt: this.#mendedAt }),
      extents: new Uint32Array(),
    };
  }

  #setRange(range: StoredRange): void {
    const [number] = range;
    this.#ranges.set(number, range);
  }

  #requireOpen(): OpenRange {
    assert(this.#position.state === 'inRange', 'invariant: a range is open');
    return this.#position.range;
  }
}
