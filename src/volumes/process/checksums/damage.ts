/**
 * The damage of one copy, including its snapshots: the blocks that are known to be damaged now, and the count of those
 * that were repaired. The count is kept in the JSON file `repairs`.
 */
import { join } from 'node:path';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import type { VolumeCopyDamage } from '#src/volumes/record.ts';
import { isBlockDamaged } from '#src/volumes/replication/block-checksums.ts';
import { decodeCheckedJson, encodeCheckedJson, readCheckedFile, replaceFile } from '../copies/checked-files.ts';
import { BLOCKS_PER_REGION } from './checksum-page.ts';
import type { VolumeStoragePorts } from '../machine.ts';

/** The number of damaged regions that are tracked for one file. Reads of further ones fail just the same. */
const REGIONS_MAX = 1024;
/** The number of repairs whose times are kept. */
const REPAIRS_KEPT = 8;

interface Repairs {
  blocks: number;
  /** The wall-clock times of the last repairs. One repair covers the damage in one region. */
  atMs: number[];
}

export class CopyDamage {
  /** While this returns false, mismatches have another cause than the disk, and their repair is not counted. */
  isCounted = (): boolean => true;
  readonly #storage: Pick<VolumeStoragePorts, 'disk' | 'clock'>;
  readonly #path: string;
  readonly #changed: () => void;
  readonly #files = new Set<DamagedBlocks>();
  #repairs: Repairs;
  #lastRepaired: { file: DamagedBlocks | undefined; region: number; atMs: number } | undefined;
  #saving: Promise<void> | undefined;

  private constructor(
    storage: Pick<VolumeStoragePorts, 'disk' | 'clock'>,
    { path, repairs, changed }: { path: string; repairs: Repairs; changed: () => void },
  ) {
    this.#storage = storage;
    this.#path = path;
    this.#repairs = repairs;
    this.#changed = changed;
  }

  static async open(
    storage: Pick<VolumeStoragePorts, 'disk' | 'clock'>,
    folder: string,
    changed: () => void,
  ): Promise<CopyDamage> {
    const path = join(folder, 'repairs');
    return new CopyDamage(storage, { path, repairs: await readRepairs(storage.disk, path), changed });
  }

  /** Starts tracking the damage of one more file. */
  track(): DamagedBlocks {
    const file: DamagedBlocks = new DamagedBlocks({
      changed: this.#changed,
      repaired: (region, blocks) => this.#count(file, region, blocks),
      closed: () => this.#files.delete(file),
    });
    this.#files.add(file);
    return file;
  }

  /** The regions that are damaged in any file. */
  get regions(): number[] {
    return [...new Set([...this.#files].flatMap(({ regions }) => regions))];
  }

  /** Returns undefined if the copy has never had damage. */
  get report(): VolumeCopyDamage | undefined {
    const damagedBlocks = [...this.#files].reduce((sum, { blocks }) => sum + blocks, 0);
    const { blocks: repairedBlocks, atMs: repairedAtMs } = this.#repairs;
    return damagedBlocks + repairedBlocks === 0 ? undefined : { damagedBlocks, repairedBlocks, repairedAtMs };
  }

  /** Counts the repair of a file with metadata, as one block. */
  noteRepairedFile(): void {
    this.#count(undefined, -1, 1);
  }

  async close(): Promise<void> {
    await this.#saving;
  }

  #count(file: DamagedBlocks | undefined, region: number, blocks: number): void {
    if (!this.isCounted()) return;
    const nowMs = this.#storage.clock.wallMs();
    const last = this.#lastRepaired;
    const isSameRepair =
      last !== undefined && last.file === file && last.region === region && Math.abs(nowMs - last.atMs) < 1000;
    this.#lastRepaired = { file, region, atMs: nowMs };
    const { atMs } = this.#repairs;
    this.#repairs = {
      blocks: this.#repairs.blocks + blocks,
      atMs: isSameRepair ? atMs : [...atMs, nowMs].slice(-REPAIRS_KEPT),
    };
    this.#saving ??= this.#save();
  }

  async #save(): Promise<void> {
    const { disk } = this.#storage;
    for (let saved: Repairs | undefined; saved !== this.#repairs;) {
      saved = this.#repairs;
      // The count is still reported from memory, and is saved with the next repair.
      await replaceFile(disk, this.#path, encodeCheckedJson(saved)).catch(() => undefined);
    }
    this.#saving = undefined;
  }
}

/** The count starts over if its file is damaged. */
async function readRepairs(disk: VolumeDisk, path: string): Promise<Repairs> {
  const file = await readCheckedFile(disk, path, (content) => decodeCheckedJson(content.toString()));
  const { blocks, atMs } = file.state === 'intact' ? (file.value as Partial<Repairs>) : {};
  return typeof blocks === 'number' && Array.isArray(atMs) ? { blocks, atMs } : { blocks: 0, atMs: [] };
}

interface DamagedRegion {
  blocks: Set<number>;
  /** Set if the disk has returned an error for the region. It counts as one block, because it names none. */
  readError?: 'pending' | 'rewritten' | undefined;
}

interface DamageEvents {
  changed(): void;
  repaired(region: number, blocks: number): void;
  closed(): void;
}

/** The blocks of one file that are known to be damaged. */
export class DamagedBlocks {
  readonly #regions = new Map<number, DamagedRegion>();
  readonly #on: DamageEvents;

  constructor(on: DamageEvents) {
    this.#on = on;
  }

  get regions(): number[] {
    return [...this.#regions.keys()];
  }

  get hasAny(): boolean {
    return this.#regions.size > 0;
  }

  get blocks(): number {
    return [...this.#regions.values()].reduce((sum, { blocks }) => sum + Math.max(1, blocks.size), 0);
  }

  has(region: number, block?: number): boolean {
    const known = this.#regions.get(region);
    return known !== undefined && (block === undefined || known.blocks.has(block));
  }

  noteUnreadable(region: number): void {
    this.#change(region, (known) => (known.readError = 'pending'));
  }

  /** Records the BLOCK_STATE of the blocks from `first` on. */
  noteInspected(region: number, first: number, states: Uint8Array): void {
    if (!this.#regions.has(region) && !states.some(isBlockDamaged)) return;
    this.#change(region, (known) => {
      for (const [index, state] of states.entries())
        known.blocks[isBlockDamaged(state) ? 'add' : 'delete'](first + index);
      if (states.length < BLOCKS_PER_REGION) return;
      if (known.readError === 'rewritten') this.#on.repaired(region, 1);
      known.readError = undefined;
    });
  }

  /** Records that these blocks have new, intact content. */
  noteRewritten(region: number, isRewritten: (block: number) => boolean): void {
    if (!this.#regions.has(region)) return;
    this.#change(region, (known) => {
      const repaired = [...known.blocks].filter(isRewritten);
      for (const block of repaired) known.blocks.delete(block);
      if (repaired.length > 0) this.#on.repaired(region, repaired.length);
      known.readError &&= 'rewritten';
    });
  }

  close(): void {
    this.#on.closed();
  }

  #change(region: number, change: (known: DamagedRegion) => void): void {
    const known = this.#regions.get(region) ?? { blocks: new Set() };
    change(known);
    if (known.blocks.size === 0 && known.readError === undefined) this.#regions.delete(region);
    else if (this.#regions.size < REGIONS_MAX) this.#regions.set(region, known);
    this.#on.changed();
  }
}
