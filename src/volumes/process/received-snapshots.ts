/**
 * Snapshots that were taken before this copy was in sync, and that it fetched from another node. They share nothing
 * with the copy's own data, whose regions have different marks (snapshot-files.ts stores the snapshots taken here).
 *
 *   snapshots/MARK/head     JSON, written last
 *   snapshots/MARK/REGION   1 MiB, sparse, then its CRC-32 (u32, little endian). No file means all zeros.
 *
 * A region that is unchanged from the previous snapshot is a hard link to it, so each snapshot can be deleted
 * independently.
 */
import { dirname, join } from 'node:path';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { crc32 } from 'node:zlib';
import { errorMessageOf, Fault } from '#src/base/fault.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { BLOCK_STATE } from '#src/volumes/replication/block-checksums.ts';
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { blockIn } from './block-file.ts';
import { BLOCKS_PER_REGION } from './checksum-page.ts';
import type { CopyDamage, DamagedBlocks } from './damage.ts';
import { differingExtents, sparseWritesOf } from './extents.ts';
import { syncFile, writeFiles } from './file-io.ts';
import { deleteFolder, listFolderIfExists, undefinedIfFilesDamaged, undefinedIfPathMissing } from './folders.ts';
import { blocksOfOtherHolders, type SnapshotHolders } from './snapshot-healing.ts';

/** The disk space that a snapshot must leave free for the volumes in use, or a tenth of the disk if that is less. */
const RESERVE_BYTES = 1024 ** 3;
const ZEROS = Buffer.alloc(VOLUME_REGION_BYTES);

export interface IncomingVolumeSnapshot {
  name: string;
  mark: number;
  bytes: number;
  /**
   * The revision of a volume record that lists the snapshot. If an older record does not list the snapshot, that does
   * not mean that it was deleted.
   */
  revision: number;
}

interface Head extends IncomingVolumeSnapshot {
  /** The disk usage, excluding regions that were shared with the previous snapshot when it was received. */
  usedBytes: number;
}

interface ReceivedSnapshotsOptions {
  disk: VolumeDisk;
  damage: CopyDamage;
  holders: SnapshotHolders;
  log: (message: string) => void;
}

export class ReceivedVolumeSnapshots {
  readonly #disk: VolumeDisk;
  readonly #folder: string;
  readonly #heads: Map<string, Head>;
  readonly #damage: CopyDamage;
  readonly #damaged = new Map<Head, DamagedBlocks>();
  readonly #holders: SnapshotHolders;
  readonly #log: (message: string) => void;
  /** Serializes changes to the files. */
  #changing: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  private constructor(folder: string, heads: Head[], { disk, damage, holders, log }: ReceivedSnapshotsOptions) {
    this.#disk = disk;
    this.#folder = folder;
    this.#heads = new Map(heads.map((head) => [head.name, head]));
    this.#damage = damage;
    this.#holders = holders;
    this.#log = log;
  }

  /**
   * Opens the received snapshots in the copy's folder `copy`, and deletes the leftovers of interrupted transfers and
   * deletions.
   */
  static async open(copy: string, options: ReceivedSnapshotsOptions): Promise<ReceivedVolumeSnapshots> {
    const { disk } = options;
    const folder = join(copy, 'snapshots');
    const heads: Head[] = [];
    for (const mark of await listFolderIfExists(disk, folder)) {
      const head = await headIn(disk, join(folder, mark));
      if (head !== undefined) heads.push(head);
      // A snapshot with a damaged header is kept until it is fetched again.
      else if (!(await listFolderIfExists(disk, join(folder, mark))).includes('head'))
        await deleteFolder(disk, join(folder, mark), 'head');
    }
    return new ReceivedVolumeSnapshots(folder, heads, options);
  }

  /** Lists the received snapshots of a copy that is not open. */
  static async namesIn(disk: VolumeDisk, copy: string): Promise<string[]> {
    const names: string[] = [];
    for (const mark of await listFolderIfExists(disk, join(copy, 'snapshots'))) {
      const head = await headIn(disk, join(copy, 'snapshots', mark));
      if (head !== undefined) names.push(head.name);
    }
    return names;
  }

  get names(): string[] {
    return [...this.#heads.keys()];
  }

  has(name: string): boolean {
    return this.#heads.has(name);
  }

  get usedBytes(): Record<string, number> {
    return Object.fromEntries([...this.#heads].map(([name, { usedBytes }]) => [name, usedBytes]));
  }

  /**
   * Stores a snapshot. `contentSince` yields its pieces in order: all of them, or those that differ from the named
   * older snapshot. Calls must not overlap. Faults: VOLUME_ROOM, VOLUME_CUT, and those of `contentSince`.
   */
  async receive(
    snapshot: IncomingVolumeSnapshot,
    contentSince: (older: string | undefined) => AsyncIterable<VolumeExtent>,
  ): Promise<void> {
    const folder = this.#folderOf(snapshot);
    const older = [...this.#heads.values()].filter(({ mark }) => mark < snapshot.mark);
    const base = older.toSorted((a, b) => a.mark - b.mark).at(-1);
    let usedBytes = 0;
    await this.#change(async () => {
      await deleteFolder(this.#disk, folder, 'head');
      await this.#disk.makeFolder(folder);
    });
    try {
      const unchanged = new Set(base === undefined ? [] : await this.#regionsOf(base));
      for await (const { region, pieces } of byRegion(contentSince(base?.name))) {
        const before = base === undefined ? ZEROS : await this.#read(base, region);
        const content = Buffer.from(before);
        for (const { offset, bytes } of pieces) content.set(bytes, offset % VOLUME_REGION_BYTES);
        if (content.equals(before)) continue;
        unchanged.delete(region);
        usedBytes += await this.#change(() => writeRegion(this.#disk, folder, region, content));
      }
      for (const region of unchanged)
        await this.#change(() =>
          this.#disk.link(join(this.#folderOf(base!), String(region)), join(folder, String(region))),
        );
      await this.#change(async () => {
        // The base snapshot must still exist. A region that was deleted with it would be mistaken for zeros.
        if (base !== undefined) this.#mustHave(base);
        const head: Head = { ...snapshot, usedBytes };
        await this.#disk.syncFolder(folder);
        await this.#disk.writeFile(join(folder, 'head.new'), JSON.stringify(head), { flush: true });
        await this.#disk.rename(join(folder, 'head.new'), join(folder, 'head'));
        for (const path of [folder, this.#folder, dirname(this.#folder)]) await this.#disk.syncFolder(path);
        this.#heads.set(head.name, head);
      });
    } catch (error) {
      this.#delete(snapshot);
      throw error;
    }
  }

  /**
   * Reads a snapshot like `SnapshotFiles.read`. If the older snapshot is not among the received ones, the whole device
   * is returned, including zeros.
   */
  async *read(name: string, since?: string): AsyncGenerator<VolumeExtent, void, void> {
    const head = this.#heads.get(name);
    if (head === undefined) throw gone(name);
    const older = since === undefined ? undefined : this.#heads.get(since);
    if (since !== undefined && older === undefined) {
      for (let at = 0; at < head.bytes; at += VOLUME_REGION_BYTES)
        yield { offset: at, bytes: await this.#read(head, at / VOLUME_REGION_BYTES) };
      return;
    }
    const regions = new Set([...(await this.#regionsOf(head)), ...(older ? await this.#regionsOf(older) : [])]);
    for (const region of [...regions].toSorted((a, b) => a - b)) {
      const before = older && (await this.#read(older, region));
      yield* differingExtents(await this.#read(head, region), before, region * VOLUME_REGION_BYTES);
    }
  }

  /** Yields a region for a node that repairs its own, unless it is damaged here too. Faults: VOLUME_CUT. */
  async *readRegion(name: string, region: number): AsyncGenerator<VolumeExtent, void, void> {
    const head = this.#heads.get(name);
    if (head === undefined) throw gone(name);
    const { content, isIntact } = await this.#inspect(head, region);
    if (isIntact) yield { offset: region * VOLUME_REGION_BYTES, bytes: content };
  }

  /** Verifies a region in each snapshot, and repairs it from other nodes. */
  async scrub(region: number): Promise<void> {
    const files = new Set<string>();
    for (const head of [...this.#heads.values()])
      try {
        // Snapshots share the files of unchanged regions.
        const { identity } = await this.#disk.stat(join(this.#folderOf(head), String(region)));
        if (!files.has(identity) || this.#damaged.get(head)?.has(region) === true) await this.#read(head, region);
        files.add(identity);
      } catch {
        // The region is all zeros, or its damage is recorded.
      }
  }

  /** Deletes the snapshots that the volume record no longer lists. */
  learn({ snapshots, revision = 0 }: VolumeRecord): void {
    for (const head of this.#heads.values()) {
      if (revision < head.revision || snapshots.some(({ id }) => id === head.name)) continue;
      this.#heads.delete(head.name);
      this.#damaged.get(head)?.close();
      this.#damaged.delete(head);
      this.#delete(head);
    }
  }

  /** Aborts a running transfer. Afterwards the folder may be moved. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#changing;
  }

  #folderOf({ mark }: IncomingVolumeSnapshot): string {
    return join(this.#folder, String(mark));
  }

  async #change<T>(work: () => Promise<T>): Promise<T> {
    if (this.#isClosed) throw new Fault('VOLUME_CUT', 'the copy was closed', 'later');
    const done = this.#changing.then(work);
    this.#changing = done.catch(() => undefined); // The caller gets the error.
    return await done;
  }

  /** Deletes a snapshot's files in the background. Leftovers are deleted when the copy is next opened. */
  #delete(snapshot: IncomingVolumeSnapshot): void {
    if (this.#isClosed) return;
    const folder = this.#folderOf(snapshot);
    this.#change(() => deleteFolder(this.#disk, folder, 'head')).catch((error: unknown) =>
      this.#log(`failed to delete the volume snapshot folder ${folder}: ${errorMessageOf(error)}`),
    );
  }

  /**
   * Throws if the snapshot no longer exists. It is called after each read, because the missing files of a deleted or
   * moved snapshot would look like zeros.
   */
  #mustHave(head: Head): void {
    if (this.#isClosed || this.#heads.get(head.name) !== head) throw gone(head.name);
  }

  async #regionsOf(head: Head): Promise<number[]> {
    const names = await listFolderIfExists(this.#disk, this.#folderOf(head));
    this.#mustHave(head);
    if (!names.includes('head')) throw gone(head.name);
    return names.filter((name) => name !== 'head').map(Number);
  }

  /** Returns a region of a snapshot. If it is damaged, it is fetched from other nodes. Faults: VOLUME_CUT, VOLUME_DAMAGED. */
  async #read(head: Head, region: number): Promise<Buffer> {
    const { content, isIntact } = await this.#inspect(head, region);
    if (isIntact) {
      this.#damaged.get(head)?.noteInspected(region, 0, new Uint8Array(BLOCKS_PER_REGION));
      return content;
    }
    const damaged = this.#damaged.get(head) ?? this.#damage.track();
    this.#damaged.set(head, damaged);
    const path = join(this.#folderOf(head), String(region));
    const fetched = await this.#fetch(head, region);
    if (fetched === undefined) {
      damaged.noteUnreadable(region);
      const what = `${path}, a part of the snapshot ${head.name},`;
      throw new Fault('VOLUME_DAMAGED', `${what} is damaged, and no other node has provided it`, 'later');
    }
    const states = new Uint8Array(BLOCKS_PER_REGION).map((_, block) =>
      blockIn(fetched, block).equals(blockIn(content, block)) ? BLOCK_STATE.verified : BLOCK_STATE.lost,
    );
    damaged.noteInspected(region, 0, states);
    // The file is repaired in place, because other snapshots may share it.
    await this.#change(() => writeRegionFile(this.#disk, { path, mode: 'existing' }, fetched)).then(
      () => damaged.noteRewritten(region, () => true),
      (error: unknown) => this.#log(`failed to repair the volume snapshot file ${path}: ${errorMessageOf(error)}`),
    );
    return fetched;
  }

  async #fetch({ name }: Head, region: number): Promise<Buffer | undefined> {
    const blocks = new Map<number, Buffer>();
    for await (const others of blocksOfOtherHolders(this.#holders, { name, region })) {
      for (const [block, bytes] of others) blocks.set(block, bytes);
      if (blocks.size === BLOCKS_PER_REGION)
        return Buffer.concat(Array.from({ length: BLOCKS_PER_REGION }, (_, block) => blocks.get(block)!));
    }
    return undefined;
  }

  async #inspect(head: Head, region: number): Promise<{ content: Buffer; isIntact: boolean }> {
    const path = join(this.#folderOf(head), String(region));
    const file = await undefinedIfPathMissing(this.#disk.readFile(path)).catch(() => Buffer.alloc(0));
    // The entire folder may have been deleted.
    if (file === undefined && (await headIn(this.#disk, dirname(path))) === undefined) throw gone(head.name);
    this.#mustHave(head);
    if (file === undefined) return { content: ZEROS, isIntact: true };
    const content = file.subarray(0, VOLUME_REGION_BYTES);
    const isComplete = file.length === VOLUME_REGION_BYTES + 4;
    return { content, isIntact: isComplete && file.readUInt32LE(VOLUME_REGION_BYTES) === crc32(content) };
  }
}

const gone = (name: string): Fault => new Fault('VOLUME_CUT', `there is no snapshot ${name} on this node`, 'elsewhere');

async function headIn(disk: VolumeDisk, folder: string): Promise<Head | undefined> {
  const parsed = disk.readFile(join(folder, 'head')).then((text) => JSON.parse(text.toString()) as Head);
  return await undefinedIfFilesDamaged(undefinedIfPathMissing(parsed));
}

/** Groups pieces by region. No piece of a snapshot crosses a region boundary. */
async function* byRegion(
  content: AsyncIterable<VolumeExtent>,
): AsyncGenerator<{ region: number; pieces: VolumeExtent[] }> {
  let next: { region: number; pieces: VolumeExtent[] } | undefined;
  for await (const piece of content) {
    const region = Math.floor(piece.offset / VOLUME_REGION_BYTES);
    if (next !== undefined && region !== next.region) yield next;
    if (next?.region !== region) next = { region, pieces: [] };
    next.pieces.push(piece);
  }
  if (next !== undefined) yield next;
}

/** Writes a region's file, and returns the number of bytes that it uses. */
async function writeRegion(disk: VolumeDisk, folder: string, region: number, content: Buffer): Promise<number> {
  const parts = [...differingExtents(content, undefined, 0)];
  if (parts.length === 0) return 0;
  const { freeBytes, totalBytes } = await disk.space(folder);
  if (freeBytes < Math.min(RESERVE_BYTES, totalBytes / 10))
    throw new Fault('VOLUME_ROOM', `only ${Math.floor(freeBytes / 1024 ** 2)} MiB of the disk are free`, 'later');
  await writeRegionFile(disk, { path: join(folder, String(region)), mode: 'new' }, content);
  return parts.reduce((bytes, part) => bytes + part.bytes.length, 0);
}

async function writeRegionFile(
  disk: VolumeDisk,
  { path, mode }: { path: string; mode: 'new' | 'existing' },
  content: Buffer,
): Promise<void> {
  const sum = Buffer.alloc(4);
  sum.writeUInt32LE(crc32(content));
  const file = await disk.open(path, mode);
  try {
    await writeFiles(disk, [...sparseWritesOf(file, 0, content), { file, at: VOLUME_REGION_BYTES, data: sum }]);
    await syncFile(file);
  } finally {
    await file.close();
  }
}
