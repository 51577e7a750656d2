/**
 * Writes one state of a volume to a place, range by range: the packs and the piece of each range that has changed, and at
 * last the index. It holds one range in memory, and reads no pieces but those of the ranges that it visits. This file does
 * the I/O; upload-state.ts and range-plan.ts decide.
 *
 * An upload must survive these faults without ever producing an index that restores other bytes:
 *   - It stops at any call. A file is written only after all that it names, and none is overwritten, so what is left is at
 *     worst unneeded.
 *   - A file of the base is missing or damaged. Its pages are read from the volume again.
 *   - The volume's marks have missed a write. The comparison finds it, at the latest when it is that range's turn.
 *   - Its own files are pruned under it. It looks for them before it writes the index.
 * Read next: ../format/volumes.ts (the format, and the words range, region, piece and pack), volume-upload.ts (which
 * snapshot, and on which base).
 */
import { assert, KontikiError } from '#src/base/errors.ts';
import { fnvText } from '#src/base/fnv1a.ts';
import { freeBuffer } from '#src/base/free-buffer.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import type { RegionDigests } from '#src/volumes/replication/region-digests.ts';
import { indexNameOf } from '../format/backup-names.ts';
import { markAsDamaged, markedAsDamaged, readOrFindDamage } from '../format/damage.ts';
import { IndexFiles } from '../format/index-files.ts';
import { readStoredPages } from '../format/volume-content.ts';
import {
  BACKUP_PAGE_BYTES,
  BACKUP_REGION_PAGES,
  type BackupExtent,
  holderOfFile,
  readVolumeBackupPiece,
  type StoredRange,
  type VolumeBackupIndex,
  type VolumeBackupStore,
  writeVolumeBackupIndex,
} from '../format/volumes.ts';
import { CheckpointWriter } from './checkpoints.ts';
import { PackWriter } from './pack-writer.ts';
import { findStalePages, isOlderPack, type OpenRange, planRange } from './range-plan.ts';
import type { RangeTable } from './range-table.ts';
import { type UploadStart, VolumeUploadState } from './upload-state.ts';

/** The simulator lowers these, so that small volumes reach them. */
export interface VolumeBackupLimits {
  /** The size of a range, a multiple of BACKUP_REGION_PAGES. A volume keeps that of its first backup. */
  rangePages: number;
  /** Each backup adds a pack to each range that has changed. Beyond this number, the smallest are joined. */
  packsPerRange: number;
}

const LIMITS: VolumeBackupLimits = { rangePages: 1024 * BACKUP_REGION_PAGES, packsPerRange: 256 };
const ZEROS = new Uint8Array(BACKUP_PAGE_BYTES);

export interface VolumeBackupUpload {
  /** The timestamp of the backup to which the volume belongs. */
  time: string;
  /** An id that is unique for each attempt, so that no attempt overwrites another's files. */
  attempt: string;
  about: UploadStart['about'];
  /** The index of an older snapshot, and the name of its file; if absent, everything is written. */
  base?: (VolumeBackupIndex & { name: string }) | undefined;
  /** The checkpoint of an interrupted upload of this snapshot. */
  begun?: VolumeBackupIndex | undefined;
  /** What differs from the older snapshot, in order of offset. Without it, `digests` must find that. */
  changes: AsyncIterable<VolumeExtent> | undefined;
  /** Yields at least the content of these MiB of the snapshot. It is needed with `base` or `digests`. */
  readRegions?: (regions: number[]) => AsyncIterable<BackupExtent>;
  /** Returns undefined if the volume's node runs an earlier release. */
  digests?: (regions: { first: number; count: number }) => Promise<RegionDigests | undefined>;
  /** The listing of the volume's folder, if the caller has it. */
  names?: readonly string[];
  /** True if the files of older backups were looked for not long ago, so that this upload need not list them. */
  trustsFiles?: boolean | undefined;
  limits?: VolumeBackupLimits | undefined;
}

/** Uploads one volume. Returns the index, and how many bytes were sent. */
export async function uploadVolumeBackup(
  store: VolumeBackupStore,
  upload: VolumeBackupUpload,
): Promise<{ index: VolumeBackupIndex; sentBytes: number }> {
  const { base, begun, names = await store.place.names(store.folder) } = upload;
  const marked = [...markedAsDamaged(names)].toSorted();
  const marks = marked.length === 0 ? undefined : fnvText(marked.join());
  const isTrusted = upload.trustsFiles === true && base?.ranges !== undefined && base.marks === marks && !begun;
  const files = isTrusted ? undefined : await IndexFiles.list(store, names);
  const state = new VolumeUploadState({
    about: upload.about,
    keyId: store.key.keyId,
    base,
    // A difference from another snapshot covers other pages.
    begun: begun?.since === base?.cut ? begun : undefined,
    rangePages: (upload.limits ?? LIMITS).rangePages,
    hasDifference: upload.changes !== undefined,
    hasDigests: upload.digests !== undefined,
    damagedRanges: await findDamagedRanges(base?.ranges ?? [], files),
  });
  const packer = new Packer(store, { ...upload, names }, { state, files });
  await packer.run();
  const index = { ...state.finish(), ...(marks !== undefined && { marks }) };
  // Pruning spares these files unless the snapshots were lost meanwhile. It deletes an index before its content, and an
  // upload's first file before its others, so the first ones stand for all.
  const [gone] = isTrusted
    ? await findAbsent(store, [base.name, ...packer.firstFiles])
    : await (await IndexFiles.list(store)).add(index);
  if (gone !== undefined) {
    const path = `${holderOfFile(store, gone).folder}/${gone}`;
    throw new KontikiError('BACKUP_BROKEN', `${path} is gone; the next attempt sends it again`, 'later');
  }
  const indexBytes = await writeVolumeBackupIndex(store, indexNameOf(upload.time), index);
  await packer.checkpoints.remove();
  return { index, sentBytes: packer.sentBytes + indexBytes };
}

async function findAbsent(store: VolumeBackupStore, names: readonly string[]): Promise<string[]> {
  for (const name of names) {
    const { state } = await readOrFindDamage(store, () =>
      store.place.open(`${holderOfFile(store, name).folder}/${name}`),
    );
    if (state !== 'read') return [name];
  }
  return [];
}

/** Without `files` the folders were not listed, and damage shows only when a file is read. */
async function findDamagedRanges(
  ranges: readonly StoredRange[],
  files: IndexFiles | undefined,
): Promise<UploadStart['damagedRanges']> {
  const found = new Map<number, 'pack' | 'piece'>();
  for (const range of ranges) {
    const [number, piece] = range;
    const damaged = (await files?.addRange(range)) ?? [];
    if (damaged.length > 0) found.set(number, damaged.includes(`${piece}.piece`) ? 'piece' : 'pack');
  }
  return found;
}

/** Writes all files of an upload but its index. */
class Packer {
  readonly checkpoints: CheckpointWriter;
  readonly #store: VolumeBackupStore;
  readonly #upload: VolumeBackupUpload;
  readonly #state: VolumeUploadState;
  readonly #files: IndexFiles | undefined;
  /** What the names of this attempt's packs and pieces begin with. */
  readonly #prefix: string;
  readonly #packs: PackWriter;
  #pieces = { count: 0, bytes: 0 };

  constructor(
    store: VolumeBackupStore,
    upload: VolumeBackupUpload & { names: readonly string[] },
    { state, files }: { state: VolumeUploadState; files: IndexFiles | undefined },
  ) {
    const { about, attempt, names } = upload;
    this.#store = store;
    this.#upload = upload;
    this.#state = state;
    this.#files = files;
    this.#prefix = `${about.cut}.${attempt}`;
    this.#packs = new PackWriter(store, this.#prefix);
    this.checkpoints = new CheckpointWriter(store, about.cut, names);
  }

  get sentBytes(): number {
    return this.#packs.sentBytes + this.#pieces.bytes + this.checkpoints.sentBytes;
  }

  get firstFiles(): string[] {
    const counts = Object.entries({ pack: this.#packs.count, piece: this.#pieces.count });
    return counts.flatMap(([suffix, count]) => (count > 0 ? [`${this.#prefix}-0.${suffix}`] : []));
  }

  async run(): Promise<void> {
    try {
      for await (const extent of this.#upload.changes ?? []) {
        await this.#addChange(extent);
        if (extent.isFreeable) freeBuffer(extent.bytes);
      }
      await this.#finishRangesBefore(Infinity);
    } finally {
      await this.#packs.settle();
    }
  }

  async #addChange({ offset, bytes, isLost }: BackupExtent): Promise<void> {
    const state = this.#state;
    for (let at = 0; at < bytes.length; at += BACKUP_PAGE_BYTES) {
      const page = (offset + at) / BACKUP_PAGE_BYTES;
      if (page < state.resumedPage) continue;
      const number = state.rangeOfPage(page);
      let { open } = state;
      if (open?.table.number !== number) {
        await this.#finishRangesBefore(number);
        open = await this.#openRange(number);
      }
      if (this.#packs.isFull) {
        await this.#packs.flush();
        if (!open.isBroken) await this.#writeCheckpointIfDue(page);
      }
      state.noteChange(page);
      this.#put(open.table, page, isLost ? 'lost' : bytes.subarray(at, at + BACKUP_PAGE_BYTES));
    }
  }

  #put(table: RangeTable, page: number, content: Uint8Array | 'lost'): void {
    if (content !== 'lost' && Buffer.compare(content, ZEROS) !== 0) return this.#packs.add(table, page, content);
    table.clear(page);
    if (content === 'lost') this.#state.noteLost(page);
  }

  /** Finishes the open range, and visits those before `end` that are due without a change. */
  async #finishRangesBefore(end: number): Promise<void> {
    const state = this.#state;
    for (;;) {
      if (state.open !== undefined) await this.#finishRange(state.open);
      const number = Math.min(end, state.nextDueRange());
      if (number < Infinity) await this.#writeCheckpointIfDue();
      if (number === end) return;
      await this.#openRange(number);
    }
  }

  async #openRange(number: number): Promise<OpenRange> {
    const store = this.#store;
    const source = this.#state.sourceOf(number);
    if (source.type !== 'piece') return this.#state.openRange(number, source);
    const [, piece] = source.range;
    const reading = await readOrFindDamage(store, () => readVolumeBackupPiece(store, source.range));
    if (reading.state === 'read') return this.#state.openRange(number, { type: 'read', stored: reading.value });
    if (reading.state === 'damaged') await markAsDamaged(store, `${piece}.piece`);
    return this.#state.openRange(number, { type: 'broken' });
  }

  async #finishRange(open: OpenRange): Promise<void> {
    const { table } = open;
    const state = this.#state;
    const { about, base, changes, digests, limits = LIMITS } = this.#upload;
    const first = table.firstPage / BACKUP_REGION_PAGES;
    const volumeRegions = Math.ceil(about.bytes / BACKUP_PAGE_BYTES / BACKUP_REGION_PAGES);
    const regionCount = Math.min(table.digests.length, volumeRegions - first);
    const found = await digests?.({ first, count: regionCount });
    if (found === undefined && changes === undefined)
      throw new KontikiError('VOLUME_CUT_BASE', `the node of ${about.volume} cannot compare it with a backup`, 'never');
    const damagedFiles = new Set(this.#files?.addPacks(table.packs.filter((pack) => isOlderPack(pack, about.cut))));

    const plan = planRange(open, {
      cut: about.cut,
      regionCount,
      found,
      hasDifference: changes !== undefined,
      damagedFiles,
      rewriteBytesMax: state.rewriteBytesLeft,
      packsPerRange: limits.packsPerRange,
    });
    state.acceptPlan(plan);

    for (const file of await this.#rewritePacks(table, plan.rewrite)) damagedFiles.add(file);
    await this.#sendAgain(table, findStalePages(table, { resend: plan.resend, lost: base?.lost ?? [], damagedFiles }));
    await this.#packs.finish();
    state.closeRange(table.isChanged ? await this.#writePiece(table) : undefined);
  }

  /** Moves the pages of these packs into new ones. Returns the files that could not be read. */
  async #rewritePacks(table: RangeTable, packs: ReadonlySet<string>): Promise<string[]> {
    if (packs.size === 0) return [];
    const unreadable: string[] = [];
    const onUnreadable = async (file: string, { state }: { state: string }): Promise<void> => {
      unreadable.push(file);
      if (state === 'damaged') await markAsDamaged(this.#store, file);
    };
    const stored = table.stored(([name]) => packs.has(name));
    for await (const extent of readStoredPages(this.#store, stored, { onUnreadable }))
      if (!extent.isLost) await this.#addAgain(table, extent);
    return unreadable;
  }

  /** Replaces the stale pages by what the volume has. */
  async #sendAgain(table: RangeTable, stale: Uint8Array): Promise<void> {
    const regions = this.#state.forgetStalePages(stale);
    if (regions.length === 0) return;
    const { about, readRegions } = this.#upload;
    assert(readRegions !== undefined, `parts of ${about.volume} can be read again`);
    for await (const extent of readRegions(regions)) await this.#addAgain(table, extent, stale);
  }

  async #addAgain(table: RangeTable, { offset, bytes, isLost }: BackupExtent, only?: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length; at += BACKUP_PAGE_BYTES) {
      const page = (offset + at) / BACKUP_PAGE_BYTES;
      if (only !== undefined && only[page - table.firstPage] !== 1) continue;
      if (this.#packs.isFull) await this.#packs.flush();
      this.#put(table, page, isLost ? 'lost' : bytes.subarray(at, at + BACKUP_PAGE_BYTES));
    }
  }

  /** Returns undefined for a range without content, which needs no piece. */
  async #writePiece(table: RangeTable): Promise<StoredRange | undefined> {
    const { pages, ...stored } = table.stored();
    if (pages === 0 && stored.digests.length === 0) return undefined;
    const piece = `${this.#prefix}-${this.#pieces.count}`;
    const name = `${piece}.piece`;
    const content = { ...this.#state.header(pages), range: table.number, ...stored };
    const bytes = await writeVolumeBackupIndex(holderOfFile(this.#store, name), name, content);
    this.#pieces = { count: this.#pieces.count + 1, bytes: this.#pieces.bytes + bytes };
    return [table.number, piece, bytes, pages];
  }

  /** `page` is the first of the open range that has not been added. Between ranges it is left out. */
  async #writeCheckpointIfDue(page?: number): Promise<void> {
    if (!this.checkpoints.isDue(this.#packs.count)) return;
    await this.#packs.finish();
    await this.checkpoints.write(this.#packs.count, this.#state.checkpoint(page));
  }
}
