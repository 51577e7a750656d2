/**
 * Writes one state of a volume to a place: its packs, checkpoints while they are written, and at last its index.
 * Read next: volumes.ts (the format), volume-upload.ts (which snapshot, and on which base).
 */
import { assert, Fault } from '#src/base/fault.ts';
import { freeBuffer } from '#src/base/free-buffer.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import { indexNameOf } from './backup-names.ts';
import { markAsDamaged } from './damage.ts';
import { EMPTY_PACK, EXTENT_NUMBERS, overlayExtents, sortExtentsByPage } from './extents.ts';
import { writeSealedFile } from './sealed-files.ts';
import { removeUnlockedFiles } from './target.ts';
import {
  BACKUP_EXTENTS_MAX,
  BACKUP_PAGE_BYTES,
  type BackupExtent,
  findDamagedPacks,
  readVolumeBackupContent,
  readVolumeBackupIndex,
  type VolumeBackupIndex,
  type VolumeBackupIndexHeader,
  type VolumeBackupStore,
  writeVolumeBackupIndex,
} from './volumes.ts';

const PACK_PAGES = 2048;
const FIRST_PAGES = 64;
const REGION_PAGES = 256;
/** With more damaged packs a volume is uploaded in full, since only that resumes after an interruption. */
export const RESENT_PACKS_MAX = 64;
/** A volume with more lost blocks, 256 MiB, gets no backup. */
const LOST_PAGES_MAX = 65_536;
/**
 * The minimum fraction of a pack file that must still be in use. A pack below it is rewritten, so that old content does
 * not take space forever.
 */
const USED_FRACTION_MIN = 1 / 4;
/** The maximum number of mostly unused pack files that one backup rewrites: half a gigabyte. */
const REPLACED_MAX = 64;
/**
 * The ratio that spaces an upload's checkpoints. A checkpoint is written once its size is at most this fraction of the
 * data written since the previous checkpoint.
 */
const CHECKPOINT_RATIO = 1 / 16;
const ZEROS = new Uint8Array(BACKUP_PAGE_BYTES);

type About = Pick<VolumeBackupIndexHeader, 'volume' | 'cut' | 'cutAt' | 'bytes'>;

export interface VolumeBackupUpload {
  /** The timestamp of the backup to which the volume belongs. */
  time: string;
  /** An id that is unique for each attempt, so that no attempt overwrites another's packs. */
  attempt: string;
  about: About;
  /** The index of an older snapshot; if absent, everything is written. */
  base?: VolumeBackupIndex | undefined;
  /** The checkpoint of an interrupted upload of this snapshot. */
  begun?: VolumeBackupIndex | undefined;
  /** The ranges that differ from the older snapshot, in order of offset. */
  pieces: AsyncIterable<VolumeExtent>;
  /** By default BACKUP_EXTENTS_MAX. More changes than that fail with BACKUP_SCATTERED; a full upload never does. */
  extentsMax?: number | undefined;
  /** Yields at least the content of these MiB of the snapshot. Without it, a damaged pack fails the upload. */
  readRegions?: (regions: number[]) => AsyncIterable<BackupExtent>;
}

/** Returns the checkpoints of a snapshot's upload among a folder's files, oldest first. Earlier releases wrote no number. */
export function checkpointsAmong(names: readonly string[], cut: string): string[] {
  const numberOf = (name: string): number => Number(name.slice(cut.length + 1, -'.partial'.length));
  return names
    .filter((name) => name.startsWith(`${cut}.`) && name.endsWith('.partial') && numberOf(name) >= 0)
    .toSorted((a, b) => numberOf(a) - numberOf(b));
}

/** Returns the checkpoint from which a snapshot's upload can resume. Without one, it only starts again. */
export async function findCheckpoint(store: VolumeBackupStore, cut: string): Promise<VolumeBackupIndex | undefined> {
  const name = checkpointsAmong(await store.place.names(store.folder), cut).at(-1);
  const begun = name === undefined ? undefined : await readVolumeBackupIndex(store, name).catch(() => undefined);
  if (begun?.keyId !== store.key.keyId) return undefined;
  return (await findDamagedPacks(store, begun)).length <= RESENT_PACKS_MAX ? begun : undefined;
}

/** Uploads one volume. Returns the index, and how many bytes were sent. */
export async function uploadVolumeBackup(
  store: VolumeBackupStore,
  upload: VolumeBackupUpload,
): Promise<{ index: VolumeBackupIndex; sentBytes: number }> {
  const { time, attempt, about, base, begun, pieces, extentsMax = BACKUP_EXTENTS_MAX } = upload;
  // A diff against another snapshot covers different ranges.
  const checkpoints = { since: base?.cut, begun: begun?.since === base?.cut ? begun : undefined };
  const changes = new Packer(store, { about, attempt, checkpoints, extentsMax });
  for await (const piece of pieces) {
    await changes.add(piece);
    if (piece.isFreeable) freeBuffer(piece.bytes);
  }
  await changes.flush();
  const changed = mergeVolumeBackupIndexes(about, store.key.keyId, base, changes.written());

  const again = new Packer(store, { about, attempt: `${attempt}r`, extentsMax });
  const stale = await rewriteOldContent(store, changed, { ...upload, packer: again });
  const emptied = { packs: [], extents: Uint32Array.from(stale.flatMap((page) => [page, 1, EMPTY_PACK, 0])) };
  let index = changed;
  for (const fresh of [emptied, again.written()])
    if (fresh.extents.length > 0) index = mergeVolumeBackupIndexes(about, store.key.keyId, index, fresh);
  const lost = changes.lost.difference(new Set(stale)).union(again.lost);
  if (lost.size > 0) index = { ...index, version: 2, lost: [...lost].toSorted((a, b) => a - b) };
  assert(index.usedBytes <= about.bytes, `the index of ${about.volume} has more content than the volume`);

  const [gone] = await findDamagedPacks(store, index);
  if (gone !== undefined)
    throw new Fault('BACKUP_BROKEN', `${store.folder}/${gone} is gone; the next attempt sends it again`, 'later');
  const indexBytes = await writeVolumeBackupIndex(store, indexNameOf(time), index);
  await changes.removeCheckpoint();
  return { index, sentBytes: changes.sentBytes + again.sentBytes + indexBytes };
}

/**
 * Packs again what an index should no longer point to: mostly unused packs from the place, and damaged packs from the
 * volume. Pages that the base lacks are tried again too, since a copy may have come back. Returns the pages that were
 * asked of the volume, sorted.
 */
async function rewriteOldContent(
  store: VolumeBackupStore,
  index: VolumeBackupIndex,
  { base, readRegions, packer }: VolumeBackupUpload & { packer: Packer },
): Promise<number[]> {
  if (readRegions === undefined) return [];
  const fileOf = (pack: number): string => `${index.packs[pack]![0]}.pack`;
  const damaged = new Set(await findDamagedPacks(store, index));
  const only = new Set(sparsePacks(index).filter((pack) => !damaged.has(fileOf(pack))));
  const onUnreadable = async (file: string, { state }: { state: string }): Promise<void> => {
    damaged.add(file);
    if (state === 'damaged') await markAsDamaged(store, file);
  };
  for await (const piece of only.size === 0 ? [] : readVolumeBackupContent(store, index, { only, onUnreadable }))
    if (!piece.isLost) await packer.add(piece);

  const stale = new Set(base?.lost);
  const { extents } = index;
  for (let i = 0; damaged.size > 0 && i < extents.length; i += EXTENT_NUMBERS)
    if (damaged.has(fileOf(extents[i + 2]!))) for (let n = 0; n < extents[i + 1]!; n += 1) stale.add(extents[i]! + n);
  const regions = new Set(stale.values().map((page) => Math.floor(page / REGION_PAGES)));
  for await (const piece of stale.size === 0 ? [] : readRegions([...regions])) await packer.add(piece, stale);
  await packer.flush();
  return [...stale].toSorted((a, b) => a - b);
}

interface PackerOptions {
  about: About;
  attempt: string;
  extentsMax: number;
  /** Present if the content comes in order of offset, so that an interrupted upload can resume. */
  checkpoints?: { since: string | undefined; begun: VolumeBackupIndex | undefined };
}

/** Collects ranges of a volume's content into pack files for the backup. */
class Packer {
  readonly #store: VolumeBackupStore;
  readonly #options: PackerOptions;
  readonly #packs: VolumeBackupIndexHeader['packs'];
  readonly #extents: number[];
  /** It grows to the size of a pack only if the content needs that. */
  #content = new Uint8Array();
  #pages = 0;
  /** The offset at which the next range would begin. */
  #reached: number;
  /** The offset before which an interrupted upload has already written everything. */
  readonly #from: number;
  /** The bytes that were packed since the last checkpoint, and that checkpoint's name. */
  #unnoted = 0;
  #checkpoint: string | undefined;
  readonly lost: Set<number>;
  sentBytes = 0;

  constructor(store: VolumeBackupStore, options: PackerOptions) {
    const begun = options.checkpoints?.begun;
    this.#store = store;
    this.#options = options;
    this.#packs = [...(begun?.packs ?? [])];
    this.#extents = [...(begun?.extents ?? [])];
    this.#from = this.#reached = begun?.reached ?? 0;
    this.lost = new Set(begun?.lost);
  }

  /** Adds content; with `only`, just these pages of it. */
  async add({ offset, bytes, isLost }: BackupExtent, only?: ReadonlySet<number>): Promise<void> {
    for (let at = 0; at < bytes.length; at += BACKUP_PAGE_BYTES) {
      const number = (offset + at) / BACKUP_PAGE_BYTES;
      if (offset + at < this.#from || only?.has(number) === false) continue;
      const page = bytes.subarray(at, at + BACKUP_PAGE_BYTES);
      if (isLost) this.#noteLost(number);
      if (isLost || Buffer.compare(page, ZEROS) === 0) {
        // A full upload has no older content that these pages would have to hide.
        if (!this.#isFull) this.#note(number, EMPTY_PACK, 0);
        if (isLost || !this.#isFull) this.#reached = offset + at + BACKUP_PAGE_BYTES;
        continue;
      }
      for (let next = number - this.#gapToFillBefore(number); next <= number; next += 1) {
        if (this.#pages === PACK_PAGES) await this.#flushAndCheckpoint();
        if (this.#content.length === this.#pages * BACKUP_PAGE_BYTES) this.#grow();
        this.#content.set(next === number ? page : ZEROS, this.#pages * BACKUP_PAGE_BYTES);
        this.#note(next, this.#packs.length, this.#pages);
        this.#pages += 1;
        this.#reached = (next + 1) * BACKUP_PAGE_BYTES;
      }
    }
  }

  get #isFull(): boolean {
    const { checkpoints } = this.#options;
    return checkpoints !== undefined && checkpoints.since === undefined;
  }

  /**
   * Returns how many empty pages before this one are stored too. Each gap costs an extent, so once a full upload has used half
   * of them, it fills all gaps that are short enough for another quarter to suffice. Zeros compress to almost nothing.
   */
  #gapToFillBefore(page: number): number {
    const { about, extentsMax } = this.#options;
    if (!this.#isFull || this.#extents.length < (extentsMax / 2) * EXTENT_NUMBERS) return 0;
    const gap = page - this.#reached / BACKUP_PAGE_BYTES;
    return gap <= Math.max(REGION_PAGES, about.bytes / BACKUP_PAGE_BYTES / (extentsMax / 4)) ? gap : 0;
  }

  #grow(): void {
    const larger = new Uint8Array((this.#pages === 0 ? FIRST_PAGES : PACK_PAGES) * BACKUP_PAGE_BYTES);
    larger.set(this.#content);
    this.#content = larger;
  }

  #noteLost(page: number): void {
    if (this.lost.add(page).size <= LOST_PAGES_MAX) return;
    const message = `${this.#options.about.volume} has more than ${LOST_PAGES_MAX} lost blocks`;
    throw new Fault('BACKUP_LOST_BLOCKS', `${message}; restore it from an earlier backup`, 'never');
  }

  #note(page: number, pack: number, from: number): void {
    const extents = this.#extents;
    const last = extents.length - EXTENT_NUMBERS;
    const length = extents[last + 1] ?? 0;
    const follows =
      last >= 0 &&
      extents[last]! + length === page &&
      extents[last + 2] === pack &&
      (pack === EMPTY_PACK || extents[last + 3]! + length === from);
    if (follows) extents[last + 1] = length + 1;
    else extents.push(page, 1, pack, from);
    const { about, checkpoints, extentsMax } = this.#options;
    if (checkpoints?.since !== undefined && extents.length > extentsMax * EXTENT_NUMBERS)
      throw new Fault('BACKUP_SCATTERED', `the changes of ${about.volume} are too scattered to list`, 'never');
  }

  async flush(): Promise<void> {
    if (this.#pages === 0) return;
    const { about, attempt } = this.#options;
    const name = `${about.cut}-${attempt}-${this.#packs.length}`;
    const content = this.#content.subarray(0, this.#pages * BACKUP_PAGE_BYTES);
    const bytes = await writeSealedFile(this.#store, `${name}.pack`, content);
    this.sentBytes += bytes;
    this.#packs.push([name, this.#pages, bytes]);
    this.#pages = 0;
  }

  async #flushAndCheckpoint(): Promise<void> {
    await this.flush();
    const { about, checkpoints } = this.#options;
    this.#unnoted += PACK_PAGES * BACKUP_PAGE_BYTES;
    const listBytes = this.#extents.length * Uint32Array.BYTES_PER_ELEMENT;
    if (checkpoints === undefined || listBytes > this.#unnoted * CHECKPOINT_RATIO) return;
    this.#unnoted = 0;
    const name = `${about.cut}.${this.#packs.length}.partial`;
    try {
      this.sentBytes += await writeVolumeBackupIndex(this.#store, name, {
        ...headerOf(about, this.#store.key.keyId, this.#packs, 0),
        ...(checkpoints.since !== undefined && { since: checkpoints.since }),
        lost: [...this.lost],
        reached: this.#reached,
        extents: Uint32Array.from(this.#extents),
      });
    } catch {
      return; // A checkpoint only saves time after an interruption. A place that is really away fails the next pack.
    }
    await this.removeCheckpoint();
    this.#checkpoint = name;
  }

  /** One that stays is removed with the other unneeded files. */
  async removeCheckpoint(): Promise<void> {
    const { place, folder } = this.#store;
    if (this.#checkpoint !== undefined)
      await removeUnlockedFiles(place, [this.#checkpoint], folder).catch(() => undefined);
  }

  /** Returns the packs and the sorted extents of everything that was added. */
  written(): Pick<VolumeBackupIndex, 'packs' | 'extents'> {
    return { packs: this.#packs, extents: sortExtentsByPage(Uint32Array.from(this.#extents)) };
  }
}

const headerOf = (
  about: About,
  keyId: string,
  packs: VolumeBackupIndexHeader['packs'],
  usedBytes: number,
): VolumeBackupIndexHeader => ({
  format: 'kontiki-volume',
  version: 1,
  ...about,
  keyId,
  packs,
  usedBytes,
});

/** Builds an index from `base` overlaid with `fresh`. Packs with no needed content are left out. */
export function mergeVolumeBackupIndexes(
  about: About,
  keyId: string,
  base: Pick<VolumeBackupIndex, 'packs' | 'extents'> | undefined,
  fresh: Pick<VolumeBackupIndex, 'packs' | 'extents'>,
): VolumeBackupIndex {
  const known = new Map(fresh.packs.map(([name], i) => [name, i]));
  const packs = [...fresh.packs];
  const numbers = (base?.packs ?? []).map((pack) => {
    const there = known.get(pack[0]);
    return there ?? packs.push(pack) - 1;
  });
  const all = overlayExtents(base?.extents ?? new Uint32Array(), fresh.extents, numbers);
  // Renumber the packs that are needed, and drop what lies beyond the volume's end.
  const renumbered = new Int32Array(packs.length).fill(-1);
  const needed: VolumeBackupIndexHeader['packs'] = [];
  let pages = 0;
  let end = 0;
  for (; end < all.length && all[end]! * BACKUP_PAGE_BYTES < about.bytes; end += EXTENT_NUMBERS) {
    const pack = all[end + 2]!;
    if (renumbered[pack]! < 0) renumbered[pack] = needed.push(packs[pack]!) - 1;
    all[end + 2] = renumbered[pack]!;
    pages += all[end + 1]!;
  }
  return { ...headerOf(about, keyId, needed, pages * BACKUP_PAGE_BYTES), extents: all.subarray(0, end) };
}

/** Returns the numbers of the packs that are mostly unused. */
function sparsePacks({ packs, extents, cut }: VolumeBackupIndex): number[] {
  const needed = packs.map(() => 0);
  for (let i = 0; i < extents.length; i += EXTENT_NUMBERS) needed[extents[i + 2]!]! += extents[i + 1]!;
  const isSparse = (pack: number): boolean => needed[pack]! < packs[pack]![1] * USED_FRACTION_MIN;
  const isOld = (pack: number): boolean => !packs[pack]![0].startsWith(`${cut}-`);
  return [...needed.keys()].filter((pack) => isSparse(pack) && isOld(pack)).slice(0, REPLACED_MAX);
}
