/**
 * Decides what an upload must still do for one range, once it has added the range's changes: which regions it sends whole,
 * and which old packs it rewrites. Pure.
 * Read next: comparison.ts, upload-state.ts (which ranges are visited), volume-packer.ts (carries the plan out).
 */
import { assert } from '#src/base/errors.ts';
import type { RegionDigests } from '#src/volumes/replication/region-digests.ts';
import { EXTENT_NUMBERS } from '../format/extents.ts';
import { BACKUP_PAGE_BYTES, BACKUP_REGION_PAGES, type StoredPack } from '../format/volumes.ts';
import { compareRange } from './comparison.ts';
import type { RangeTable } from './range-table.ts';

/** A pack of which less than this is in use is rewritten, so that old content does not take space forever. */
const USED_FRACTION_MIN = 1 / 4;
const JOINED_PACKS = 16;

/** The range that an upload is in. */
export interface OpenRange {
  table: RangeTable;
  /** 1 for each region of which the difference has a block. */
  touched: Uint8Array;
  /** True if its piece cannot be read. The table then began empty, and knows nothing of the unchanged pages. */
  isBroken: boolean;
}

export interface RangeFacts {
  /** The snapshot that is uploaded. */
  cut: string;
  /** The number of the range's regions that lie within the volume. */
  regionCount: number;
  /** The volume's digests; undefined if its node runs an earlier release. */
  found: RegionDigests | undefined;
  /** False if no difference from the base could be read, so that only the digests show what has changed. */
  hasDifference: boolean;
  /** The files of the table's packs that are missing or damaged. */
  damagedFiles: ReadonlySet<string>;
  /** The most that may still be fetched in order to rewrite packs. */
  rewriteBytesMax: number;
  packsPerRange: number;
}

export interface RangePlan {
  /** The digests that the new piece gets. */
  digests: BigUint64Array;
  /** The regions that are sent whole, counted from the start of the range. */
  resend: number[];
  /** True if the comparison, and not damage, is the reason for that. */
  hasDiffering: boolean;
  /** The packs whose pages move into new ones, and their size. */
  rewrite: Set<string>;
  rewriteBytes: number;
}

/** Returns true for a pack of an older snapshot. Those of this one may still be on their way, so no listing can judge them. */
export const isOlderPack = ([name]: StoredPack, cut: string): boolean => !name.startsWith(`${cut}.`);

export function planRange({ table, touched, isBroken }: OpenRange, facts: RangeFacts): RangePlan {
  const { found, hasDifference, regionCount } = facts;
  assert(hasDifference || found !== undefined, 'invariant: range % has a difference or digests', table.number);
  const changed = isBroken ? touched.map(() => 1) : touched;
  const { differing, digests } = compareRange(table.digests, found, hasDifference ? changed : undefined);
  // Rewriting needs a new piece. A range that is only compared writes nothing, or an idle volume would never be cheap.
  const getsPiece = table.isChanged || digests.some((digest, region) => digest !== table.digests[region]);
  return {
    digests,
    resend: isBroken ? Array.from({ length: regionCount }, (_, region) => region) : differing,
    hasDiffering: !isBroken && differing.length > 0,
    ...(getsPiece ? choosePacksToRewrite(table, facts) : { rewrite: new Set<string>(), rewriteBytes: 0 }),
  };
}

/** Chooses the packs that are mostly unused, and the smallest ones if there are many, as far as the budget reaches. */
function choosePacksToRewrite(
  table: RangeTable,
  { cut, damagedFiles, rewriteBytesMax, packsPerRange }: RangeFacts,
): Pick<RangePlan, 'rewrite' | 'rewriteBytes'> {
  const usedPages = table.countUsedPages();
  const live = table.packs.map((pack, at) => ({ pack, used: usedPages[at]! })).filter(({ used }) => used > 0);
  const candidates = live
    .filter(({ pack, pack: [name] }) => isOlderPack(pack, cut) && !damagedFiles.has(`${name}.pack`))
    .toSorted((a, b) => a.used - b.used);
  const joinedCount = live.length > packsPerRange ? JOINED_PACKS : 0;
  const chosen = { rewrite: new Set<string>(), rewriteBytes: 0 };
  for (const [rank, { pack, used }] of candidates.entries()) {
    const [name, pages, bytes = pages * BACKUP_PAGE_BYTES] = pack;
    const isWanted = rank < joinedCount || used < pages * USED_FRACTION_MIN;
    if (!isWanted || chosen.rewriteBytes + bytes > rewriteBytesMax) continue;
    chosen.rewrite.add(name);
    chosen.rewriteBytes += bytes;
  }
  return chosen;
}

/**
 * Returns 1 for each page of the range that must be read from the volume again. It is asked after the rewriting, which may
 * find more damage. `lost` are the pages that the base lacks: a copy that has them may have come back.
 */
export function findStalePages(
  table: RangeTable,
  {
    resend,
    lost,
    damagedFiles,
  }: { resend: readonly number[]; lost: readonly number[]; damagedFiles: ReadonlySet<string> },
): Uint8Array {
  const { firstPage, endPage } = table;
  const stale = new Uint8Array(endPage - firstPage);
  for (const region of resend) stale.fill(1, region * BACKUP_REGION_PAGES, (region + 1) * BACKUP_REGION_PAGES);
  for (const page of lost) if (page >= firstPage && page < endPage) stale[page - firstPage] = 1;
  if (damagedFiles.size === 0) return stale;
  const { extents } = table.stored(([name]) => damagedFiles.has(`${name}.pack`));
  for (let at = 0; at < extents.length; at += EXTENT_NUMBERS) {
    const [page = 0, pages = 0] = extents.subarray(at, at + EXTENT_NUMBERS);
    stale.fill(1, page - firstPage, page - firstPage + pages);
  }
  return stale;
}
