/**
 * The disk of one volume copy in the simulator. It consists of 64 KiB cells, each holding the number of the write that
 * filled it. After a power cut, each cell may hold any of its values since the last sync.
 */
import {
  BLOCK_STATE,
  createBlockChecksums,
  decodeBlockChecksums,
  encodeBlockChecksums,
} from '#src/volumes/replication/block-checksums.ts';
import type {
  VolumeCopyDiskOperation,
  VolumeCopyHeader,
  VolumeCopyProgress,
  VolumeSnapshotToTake,
} from '#src/volumes/replication/copy.ts';
import { VOLUME_REGION_BYTES, type VolumeDiskResult } from '#src/volumes/replication/messages.ts';
import { UNKNOWN_COPY_SYNC_MARK } from '#src/volumes/replication/proof.ts';
import type { VolumeSafeguards } from '#src/volumes/replication/safeguards.ts';
import { type ChainedSnapshot, VolumeSnapshotChain } from '#src/volumes/replication/snapshot-chain.ts';
import type { Prng } from '#src/sim/random.ts';

export const SIM_VOLUME_CELL_BYTES = 2 ** 16;
const CELLS_PER_REGION = VOLUME_REGION_BYTES / SIM_VOLUME_CELL_BYTES;

/**
 * Simulated volume data, which the replication core passes on without inspecting it: the write numbers of some cells,
 * in an array as long as their real bytes would be.
 */
export interface SimVolumeCellData extends Uint8Array {
  cells: number[];
}
const nothing = new ArrayBuffer(VOLUME_REGION_BYTES);
export const simVolumeCellDataOf = (cells: number[]): SimVolumeCellData =>
  Object.assign(new Uint8Array(nothing, 0, cells.length * SIM_VOLUME_CELL_BYTES), { cells });

const cellsOf = ({ at, length }: { at: number; length: number }): number[] =>
  Array.from({ length: length / SIM_VOLUME_CELL_BYTES }, (_, index) => at / SIM_VOLUME_CELL_BYTES + index);

/** The files of a copy at one moment, in the page cache and on the platter. */
export interface VolumeCopyDiskImage {
  cells: number[];
  durable: number[];
  unsynced: { cell: number; value: number }[];
  stored: SimVolumeCopyDisk['stored'];
  progress: VolumeCopyProgress | undefined;
  durableProgress: VolumeCopyProgress | undefined;
  bootId: number;
  origin: number;
  snapshots: SimSnapshot[];
}

interface SimSnapshot extends ChainedSnapshot {
  /** The original content of the regions overwritten since the snapshot, keyed by region. */
  kept: Map<number, number[]>;
}

export class SimVolumeCopyDisk {
  /**
   * The value that a read of each cell returns now. `#durable` and `#unsynced` determine its possible values after a
   * power cut.
   */
  readonly cells: number[];
  readonly #unsynced: { cell: number; value: number }[] = [];
  readonly #durable: number[];
  readonly #prng: Prng;
  readonly #underWay = new Set<VolumeCopyDiskOperation>();
  stored: { head: VolumeCopyHeader; marks: Float64Array } | undefined;
  /** The id of the machine's current boot, which changes when it loses power. */
  bootId = 1;
  /** The id of the current set of files, which changes when they are replaced. */
  origin = 1;
  /** The counter for `bootId` and `origin`, so that no id repeats after a rollback. */
  #lastNumber = 1;
  progress: VolumeCopyProgress | undefined;
  #durableProgress: VolumeCopyProgress | undefined;
  /** True if the copy has older content than it once acknowledged, and has not been in sync since. */
  isRolledBack = false;
  isFull = false;
  /** If true, syncs fail and drop the data that they should have written. */
  isFailing = false;
  /** Cells whose checksum is wrong until they are written again. */
  readonly damaged = new Set<number>();
  /** Cells that have lost their checksums in a power cut. */
  readonly #unverified = new Set<number>();
  /** An extra delay for each disk operation. */
  slowMs = 0;
  #cuts: VolumeSnapshotChain<SimSnapshot>;
  readonly #safeguards: VolumeSafeguards;

  constructor(regions: number, prng: Prng, safeguards: VolumeSafeguards) {
    this.#prng = prng;
    this.#safeguards = safeguards;
    this.#cuts = new VolumeSnapshotChain(new Float64Array(regions), [], safeguards);
    this.cells = Array.from({ length: regions * CELLS_PER_REGION }, () => 0);
    this.#durable = [...this.cells];
  }

  /** Begins a disk operation. Call the returned `end` after `ms` to complete it. */
  begin(work: VolumeCopyDiskOperation): {
    ms: number;
    end: () => VolumeDiskResult | undefined;
  } {
    this.#underWay.add(work);
    const finished = this.#unsynced.length;
    const syncs = work.type === 'sync' || work.type === 'syncChecksums' || work.type === 'writeMarks';
    const ms = this.slowMs * this.#prng.below(3) + (syncs ? 1 + this.#prng.below(8) : this.#prng.below(20) / 10);
    return { ms, end: () => (this.#underWay.delete(work) ? this.#end(work, finished) : undefined) };
  }

  /** Simulates the death of the process: operations in flight are partly applied, and nothing happens afterwards. */
  stop(): void {
    for (const work of this.#underWay) {
      if (work.type === 'write' || work.type === 'zero') this.#write(work, () => this.#prng.chance(0.5));
      if (work.type === 'writeMarks') this.#writeMarks(work, () => this.#prng.chance(0.5));
    }
    this.#underWay.clear();
    const marks = this.stored?.marks.slice() ?? new Float64Array(this.cells.length / CELLS_PER_REGION);
    this.#cuts = new VolumeSnapshotChain(marks, this.#cuts.all, this.#safeguards);
  }

  cutPower(): void {
    this.stop();
    this.bootId = ++this.#lastNumber;
    if (this.#prng.chance(0.5)) this.#durableProgress = this.progress;
    this.progress = this.#durableProgress;
    for (const { cell, value } of this.#unsynced) if (this.#prng.chance(0.5)) this.#durable[cell] = value;
    this.#unsynced.length = 0;
    this.#durable.forEach((value, cell) => (this.cells[cell] = value));
    const { head, marks } = this.stored ?? {};
    for (const cell of this.cells.keys())
      if (head && marks![Math.floor(cell / CELLS_PER_REGION)]! >= head.syncedMark && this.#prng.chance(0.5))
        this.#unverified.add(cell);
  }

  /**
   * Returns a disk cell that the copy claims is in sync (its synced mark) but that a power cut would change; -1 if
   * there is none.
   */
  volatileCell(): number {
    const { head, marks } = this.stored!;
    return this.cells.findIndex(
      (value, cell) => value !== this.#durable[cell] && marks[Math.floor(cell / CELLS_PER_REGION)]! < head.syncedMark,
    );
  }

  /** The value that a cell has after a power cut in which no unsynced write survives. */
  durableValueOf(cell: number): number {
    return this.#durable[cell]!;
  }

  image(): VolumeCopyDiskImage {
    return structuredClone({
      cells: this.cells,
      durable: this.#durable,
      unsynced: this.#unsynced,
      stored: this.stored,
      progress: this.progress,
      durableProgress: this.#durableProgress,
      bootId: this.bootId,
      origin: this.origin,
      snapshots: [...this.#cuts.all],
    });
  }

  /** Restores an image, including its page cache and boot id. The process must have exited. */
  restore(original: VolumeCopyDiskImage): void {
    const image = structuredClone(original);
    this.cells.splice(0, Infinity, ...image.cells);
    this.#durable.splice(0, Infinity, ...image.durable);
    this.#unsynced.splice(0, Infinity, ...image.unsynced);
    this.stored = image.stored;
    this.progress = image.progress;
    this.#durableProgress = image.durableProgress;
    this.bootId = image.bootId;
    this.origin = image.origin;
    this.isRolledBack = true;
    this.#cuts = new VolumeSnapshotChain(new Float64Array(0), image.snapshots, this.#safeguards);
    this.stop();
  }

  /** Replaces the folder with a backup that read the data at one moment and the other files at another. */
  restoreFolder({ data, metadata }: Record<'data' | 'metadata', VolumeCopyDiskImage>): void {
    const { cells } = data;
    const origin = ++this.#lastNumber;
    this.restore({ ...metadata, cells, durable: [...cells], unsynced: [], bootId: this.bootId, origin, snapshots: [] });
    // Regions that have data but are not marked as written get marked, as src/volumes/process/copies/unmarked-data.ts does.
    const { marks } = this.stored!;
    for (const region of marks.keys())
      if (this.#region(region).some((value) => value !== 0)) marks[region] ||= UNKNOWN_COPY_SYNC_MARK;
    this.stop();
  }

  /** Changes a cell undetectably, as a bug in replication would: the copy's own checksums still match. */
  falsify(cell: number, value: number): void {
    this.cells[cell] = this.#durable[cell] = value;
    this.#unverified.delete(cell);
  }

  /** Removes all files, as after a disk replacement. The process must have exited. */
  clear(): void {
    this.stored = undefined;
    this.progress = this.#durableProgress = undefined;
    this.origin = ++this.#lastNumber;
    this.#cuts = new VolumeSnapshotChain(new Float64Array(this.cells.length / CELLS_PER_REGION), [], this.#safeguards);
    this.damaged.clear();
    this.#unverified.clear();
    this.#unsynced.length = 0;
    this.cells.fill(0);
    this.#durable.fill(0);
  }

  #end(work: VolumeCopyDiskOperation, finished: number): VolumeDiskResult {
    if (work.type === 'read') {
      const cells = cellsOf(work);
      if (cells.some((cell) => this.damaged.has(cell))) return { error: 'damaged' };
      const data = simVolumeCellDataOf(cells.map((cell) => this.cells[cell]!));
      return cells.some((cell) => this.#unverified.has(cell)) ? { data, isUnverified: true } : { data };
    }
    if (work.type === 'checksums') return { data: this.#checksums(work) };
    if (work.type === 'adopt') {
      for (const [index, state] of decodeBlockChecksums(work.data).states.entries())
        if (state === BLOCK_STATE.verified) this.#unverified.delete(work.at / SIM_VOLUME_CELL_BYTES + index);
      return {};
    }
    if (work.type === 'syncChecksums') return this.isFailing ? { error: 'failed' } : {};
    if (work.type === 'write' || work.type === 'zero') {
      this.#write(work, () => !this.isFull || this.#prng.chance(0.5));
      return this.isFull ? { error: 'full' } : {};
    }
    if (work.type === 'rewrite') {
      const first = work.region * CELLS_PER_REGION;
      this.#unsynced.push(...this.#region(work.region).map((value, index) => ({ cell: first + index, value })));
      return {};
    }
    if (work.type === 'writeMarks') {
      this.#writeMarks(work, () => true);
      this.#cuts.noted(work.marks);
      return work.snapshot === undefined ? {} : { data: work.snapshot.about };
    }
    // A sync covers the writes that had finished when it began. Only one sync runs at a time, so none of them was
    // removed from the list meanwhile.
    const covered = this.#unsynced.splice(0, finished);
    for (const { cell, value } of covered) if (!this.isFailing || this.#prng.chance(0.5)) this.#durable[cell] = value;
    if (!this.isFailing) return {};
    // Linux marks the pages as clean, so they may leave the cache at any time, and no later sync writes them.
    for (const { cell } of covered)
      if (this.#unsynced.every((later) => later.cell !== cell) && this.#prng.chance(0.5))
        this.cells[cell] = this.#durable[cell]!;
    return { error: 'failed' };
  }

  /** A cell's value serves as its hash. Stored checksums do not show damage. */
  #checksums(work: { at: number; length: number; isQuick: boolean }): Uint8Array {
    const cells = cellsOf(work);
    const checksums = createBlockChecksums(cells.length);
    const readsData = !work.isQuick || cells.some((cell) => this.#unverified.has(cell));
    for (const [index, cell] of cells.entries()) {
      checksums.hashes[index] = BigInt(this.cells[cell]!);
      if (readsData && this.damaged.has(cell)) checksums.states[index] = BLOCK_STATE.damaged;
      else if (this.#unverified.has(cell)) checksums.states[index] = BLOCK_STATE.unverified;
    }
    return encodeBlockChecksums(checksums);
  }

  #write(work: Extract<VolumeCopyDiskOperation, { type: 'write' | 'zero' }>, isDone: () => boolean): void {
    const { at } = work;
    const values = work.type === 'zero' ? cellsOf(work).fill(0) : (work.data as SimVolumeCellData).cells;
    values.forEach((value, index) => {
      if (!isDone()) return;
      const cell = at / SIM_VOLUME_CELL_BYTES + index;
      this.cells[cell] = value;
      this.damaged.delete(cell);
      this.#unverified.delete(cell);
      this.#unsynced.push({ cell, value });
    });
  }

  #writeMarks(
    { head, marks, snapshot }: VolumeCopyDiskOperation & { type: 'writeMarks' },
    isDone: () => boolean,
  ): void {
    if (!this.#keep(marks, snapshot, isDone)) return;
    const old = this.stored;
    const stored = {
      head: isDone() ? head : old?.head,
      marks: old?.marks ?? new Float64Array(this.cells.length / CELLS_PER_REGION),
    };
    for (const [region, mark] of marks) if (isDone()) stored.marks[region] = mark;
    if ((stored.head?.syncedMark ?? 0) > (old?.head.syncedMark ?? 0)) this.isRolledBack = false;
    if (stored.head !== undefined) this.stored = { head: stored.head, marks: stored.marks };
  }

  // ── cuts ────────────────────────────────────────────────────────────────────────────────────

  #keep(
    marks: [region: number, mark: number][],
    snapshot: VolumeSnapshotToTake | undefined,
    isDone: () => boolean,
  ): boolean {
    if (snapshot !== undefined && !this.#cuts.all.some(({ mark }) => mark === snapshot.mark)) {
      if (!isDone()) return false;
      const name = new TextDecoder().decode(snapshot.about);
      const about = { name, mark: snapshot.mark, marks: this.#cuts.marks.slice(), isDropped: false };
      this.#cuts.add({ ...about, kept: new Map() });
    }
    for (const region of this.#cuts.toKeep(marks)) {
      if (!isDone()) return false;
      this.#cuts.all.at(-1)!.kept.set(region, this.#region(region));
    }
    return true;
  }

  #region(region: number): number[] {
    return this.cells.slice(region * CELLS_PER_REGION, (region + 1) * CELLS_PER_REGION);
  }

  get cutNames(): string[] {
    return this.#cuts.all.flatMap(({ name, isDropped }) => (isDropped ? [] : [name]));
  }

  /** Returns the cells of the named point-in-time snapshot (cut); undefined if it is not on this disk. */
  cutOf(name: string): number[] | undefined {
    const snapshot = this.#cuts.find(name);
    return (
      snapshot &&
      Array.from({ length: this.cells.length / CELLS_PER_REGION }, (_, region) => {
        const place = this.#cuts.placeOf(snapshot, region);
        if (place === undefined) return Array.from({ length: CELLS_PER_REGION }, () => 0);
        return place === 'volume' ? this.#region(region) : place.kept.get(region)!;
      }).flat()
    );
  }

  dropCut(name: string): void {
    const dropped = this.#cuts.find(name);
    if (dropped !== undefined) dropped.isDropped = true;
    for (let next = this.#cuts.nextToGo(); next !== undefined; next = this.#cuts.nextToGo()) {
      for (const region of next.regions) next.into!.kept.set(region, next.snapshot.kept.get(region)!);
      this.#cuts.delete(next.snapshot);
    }
  }
}
