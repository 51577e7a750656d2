/**
 * Snapshots that were taken before this copy was in sync, and that it fetched from another node. They share nothing
 * with the copy's own data, whose regions have different marks (snapshot-files.ts stores the snapshots taken here).
 *
 * A region that is unchanged from the previous snapshot is a hard link to it, so each snapshot can be deleted
 * independently.
 * Read next: received-regions.ts (the files).
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import type { SnapshotReadOptions, VolumeExtent } from '#src/base/ports/volume-process.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { BLOCK_STATE, isBlockDamaged } from '#src/volumes/replication/block-checksums.ts';
import { VOLUME_BLOCK_BYTES, VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { regionDigestOf, type RegionDigests, UNKNOWN_DIGEST } from '#src/volumes/replication/region-digests.ts';
import type { BlockFileContext } from '../checksums/block-file.ts';
import { type BlockHasher, blockRunsOf, createBlockHasher, emptyRegion, type InspectedRegion } from '../blocks.ts';
import type { DamagedBlocks } from '../checksums/damage.ts';
import { changedBlocksOf, usedBlocksOf } from './extents.ts';
import { pathExists } from '../folders.ts';
import { type IncomingVolumeSnapshot, type ReceivedHead, ReceivedSnapshotFolder } from './received-regions.ts';
import {
  completeFromHolders,
  damagedSnapshotError,
  type HeldRegionResult,
  intactExtentsOf,
  missingSnapshotError,
  readerExtentsOf,
  type SnapshotHolders,
  type SnapshotRegion,
  unreadableRegion,
} from './snapshot-healing.ts';

/** The disk space that a snapshot must leave free for the volumes in use, or a tenth of the disk if that is less. */
const RESERVE_BYTES = 1024 ** 3;

interface Received {
  head: ReceivedHead;
  folder: ReceivedSnapshotFolder;
  regions: ReadonlySet<number>;
  damaged: DamagedBlocks;
}

interface ReceivedSnapshotsOptions extends Pick<BlockFileContext, 'disk' | 'damage' | 'hashBlock'> {
  holders: SnapshotHolders;
  log: (message: string) => void;
}

export class ReceivedVolumeSnapshots {
  readonly #options: ReceivedSnapshotsOptions;
  readonly #copy: string;
  readonly #hashOf: BlockHasher;
  readonly #snapshots = new Map<string, Received>();
  /** Serializes changes to the files. */
  #changing: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  private constructor(copy: string, options: ReceivedSnapshotsOptions) {
    this.#options = options;
    this.#copy = copy;
    this.#hashOf = createBlockHasher(options.hashBlock);
  }

  /**
   * Opens the received snapshots in the copy's folder `copy`, and deletes the leftovers of interrupted transfers and
   * deletions. A snapshot whose heads are both damaged is kept until it is fetched again.
   */
  static async open(copy: string, options: ReceivedSnapshotsOptions): Promise<ReceivedVolumeSnapshots> {
    const { disk, damage, log } = options;
    const opened = new ReceivedVolumeSnapshots(copy, options);
    for (const folder of await ReceivedSnapshotFolder.allIn(disk, copy)) {
      const file = await folder.readHead();
      if (file.state === 'missing') await folder.delete();
      if (file.state !== 'intact') continue;
      const head = { ...file.value, regions: file.value.regions ?? (await folder.listRegions()) };
      if (file.isDamage === true) damage.noteRepairedFile();
      if (file.broken !== undefined)
        await folder
          .writeHead(head)
          .catch((error: unknown) => log(`failed to write ${file.broken}: ${errorMessageOf(error)}`));
      opened.#add(head, folder);
    }
    return opened;
  }

  /** Lists the received snapshots of a copy that is not open. */
  static async namesIn(disk: VolumeDisk, copy: string): Promise<string[]> {
    const names: string[] = [];
    for (const folder of await ReceivedSnapshotFolder.allIn(disk, copy)) {
      const file = await folder.readHead();
      if (file.state === 'intact') names.push(file.value.name);
    }
    return names;
  }

  get names(): string[] {
    return [...this.#snapshots.keys()];
  }

  has(name: string): boolean {
    return this.#snapshots.has(name);
  }

  get usedBytes(): Record<string, number> {
    return Object.fromEntries([...this.#snapshots].map(([name, { head }]) => [name, head.usedBytes]));
  }

  /**
   * Stores a snapshot. `contentSince` yields its pieces in order: all of them, or those that differ from the named
   * older snapshot. Calls must not overlap.
   * @throws VOLUME_ROOM, VOLUME_CUT, and those of `contentSince`.
   */
  async receive(
    snapshot: IncomingVolumeSnapshot,
    contentSince: (older: string | undefined) => AsyncIterable<VolumeExtent>,
  ): Promise<void> {
    const { disk } = this.#options;
    const folder = new ReceivedSnapshotFolder(disk, this.#copy, snapshot.mark);
    const older = [...this.#snapshots.values()].filter(({ head }) => head.mark < snapshot.mark);
    const base = older.toSorted((a, b) => a.head.mark - b.head.mark).at(-1);
    const unchanged = new Set(base?.regions);
    const written: number[] = [];
    let usedBytes = 0;
    try {
      await this.#change(() => folder.create());
      for await (const { region, pieces } of byRegion(contentSince(base?.head.name))) {
        const found = base === undefined ? emptyRegion() : await this.#readForCopy(base, region);
        if (!this.#apply(pieces, found)) continue;
        unchanged.delete(region);
        const usedBlocks = blockRunsOf(usedBlocksOf(found)).reduce((sum, { count }) => sum + count, 0);
        if (usedBlocks === 0) continue;
        await requireRoom(disk, folder.path);
        await this.#change(() => folder.write(region, found));
        written.push(region);
        usedBytes += usedBlocks * VOLUME_BLOCK_BYTES;
      }
      for (const region of unchanged) await this.#share(base!, region, folder);
      await this.#change(async () => {
        // The base snapshot must still exist. A region that was deleted with it would be mistaken for a lost one.
        if (base !== undefined) this.#mustHave(base);
        const head = { ...snapshot, usedBytes, regions: [...written, ...unchanged].toSorted((a, b) => a - b) };
        await folder.writeHead(head);
        this.#add(head, folder);
      });
    } catch (error) {
      this.#delete(folder);
      throw error;
    }
  }

  /** Returns true if the pieces have changed the region. */
  #apply(pieces: readonly VolumeExtent[], { data, hashes, states }: InspectedRegion): boolean {
    let hasChanged = false;
    for (const { offset, bytes, isLost } of pieces) {
      const first = (offset % VOLUME_REGION_BYTES) / VOLUME_BLOCK_BYTES;
      data.set(bytes, first * VOLUME_BLOCK_BYTES);
      for (let block = first; block < first + bytes.length / VOLUME_BLOCK_BYTES; block += 1) {
        const hash = this.#hashOf(data, block);
        const state = isLost ? BLOCK_STATE.lost : BLOCK_STATE.verified;
        hasChanged ||= hash !== hashes[block] || state !== states[block];
        hashes[block] = hash;
        states[block] = state;
      }
    }
    return hasChanged;
  }

  /** Gives a new snapshot an unchanged region of an older one. */
  async #share(base: Received, region: number, folder: ReceivedSnapshotFolder): Promise<void> {
    const { disk } = this.#options;
    const manifest = await base.folder.readManifest(region);
    if (manifest !== undefined && (await pathExists(disk, base.folder.pathOf(region))))
      return await this.#change(async () => {
        await disk.link(base.folder.pathOf(region), folder.pathOf(region));
        await folder.writeManifest(region, manifest);
      });
    const found = await this.#readForCopy(base, region);
    await this.#change(() => folder.write(region, found));
  }

  /**
   * Reads a snapshot like `VolumeCopySnapshotFiles.read`. If the older snapshot is not among the received ones, the whole
   * device is returned, including zeros.
   */
  async *read(
    name: string,
    since?: string,
    options: SnapshotReadOptions = {},
  ): AsyncGenerator<VolumeExtent, void, void> {
    const snapshot = this.#get(name);
    const older = since === undefined ? undefined : this.#snapshots.get(since);
    const isWhole = since !== undefined && older === undefined;
    const wanted = options.regions && new Set(options.regions);
    for (let region = 0; region < snapshot.head.bytes / VOLUME_REGION_BYTES; region += 1) {
      if (wanted?.has(region) === false) continue;
      if (!isWhole && !snapshot.regions.has(region) && older?.regions.has(region) !== true) continue;
      const before = older && (await this.#inspect(older, region));
      const found = await this.#read(snapshot, region);
      const isWanted = since === undefined ? usedBlocksOf(found) : changedBlocksOf(found, before);
      yield* readerExtentsOf(found, { name, region, isWanted }, options);
    }
  }

  /** Like `VolumeCopySnapshotFiles.digests`. */
  async digests(
    name: string,
    since: string | undefined,
    { first, count }: { first: number; count: number },
  ): Promise<RegionDigests> {
    const snapshot = this.#get(name);
    const older = since === undefined ? undefined : this.#snapshots.get(since);
    const digestOf = async ({ regions, folder }: Received, region: number): Promise<bigint> =>
      regions.has(region) ? regionDigestOf(await folder.readManifest(region)) : 0n;
    const now = new BigUint64Array(count);
    const before = new BigUint64Array(count);
    for (let at = 0; at < count; at += 1) {
      now[at] = await digestOf(snapshot, first + at);
      if (since !== undefined) before[at] = older === undefined ? UNKNOWN_DIGEST : await digestOf(older, first + at);
    }
    this.#mustHave(snapshot);
    return { now, before };
  }

  /** Yields the intact blocks of a region, for a node that repairs its own. @throws VOLUME_CUT, VOLUME_DAMAGED. */
  async *readRegion(name: string, region: number): AsyncGenerator<VolumeExtent, HeldRegionResult, void> {
    return yield* intactExtentsOf(await this.#inspect(this.#get(name), region), region);
  }

  /** Verifies a region in each snapshot, and repairs it from other nodes. */
  async scrub(region: number): Promise<void> {
    const files = new Set<string>();
    for (const snapshot of [...this.#snapshots.values()].filter(({ regions }) => regions.has(region)))
      try {
        const { folder, damaged } = snapshot;
        // Snapshots share the files of unchanged regions.
        const file = await this.#options.disk.stat(folder.pathOf(region)).catch(() => undefined);
        const isChecked = file !== undefined && files.has(file.identity) && !damaged.has(region);
        if (!isChecked || (await folder.readManifest(region)) === undefined) await this.#read(snapshot, region);
        if (file !== undefined) files.add(file.identity);
      } catch {
        // The snapshot was deleted meanwhile, or the disk fails, which the next pass finds again.
      }
  }

  /** Deletes the snapshots that the volume record no longer lists. */
  learn({ snapshots, revision = 0 }: VolumeRecord): void {
    for (const { head, folder, damaged } of this.#snapshots.values()) {
      if (revision < head.revision || snapshots.some(({ id }) => id === head.name)) continue;
      this.#snapshots.delete(head.name);
      damaged.close();
      this.#delete(folder);
    }
  }

  /** Aborts a running transfer. Afterwards the folder may be moved. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#changing;
  }

  #add(head: Required<ReceivedHead>, folder: ReceivedSnapshotFolder): void {
    this.#snapshots.set(head.name, {
      head,
      folder,
      regions: new Set(head.regions),
      damaged: this.#options.damage.track(),
    });
  }

  #get(name: string): Received {
    const snapshot = this.#snapshots.get(name);
    if (snapshot === undefined) throw missingSnapshotError(name);
    return snapshot;
  }

  async #change<T>(work: () => Promise<T>): Promise<T> {
    if (this.#isClosed) throw new KontikiError('VOLUME_CUT', 'the replica was closed', 'later');
    const done = this.#changing.then(work);
    this.#changing = done.catch(() => undefined); // The caller gets the error.
    return await done;
  }

  /** Deletes a snapshot's files in the background. Leftovers are deleted when the copy is next opened. */
  #delete(folder: ReceivedSnapshotFolder): void {
    if (this.#isClosed) return;
    this.#change(() => folder.delete()).catch((error: unknown) =>
      this.#options.log(`failed to delete the volume snapshot folder ${folder.path}: ${errorMessageOf(error)}`),
    );
  }

  /**
   * Throws if the snapshot no longer exists. It is called after each read, because the missing files of a deleted or
   * moved snapshot would look like damage.
   */
  #mustHave(snapshot: Received): void {
    if (this.#isClosed || this.#snapshots.get(snapshot.head.name) !== snapshot)
      throw missingSnapshotError(snapshot.head.name);
  }

  /** Reads a region that a new snapshot builds on. @throws VOLUME_DAMAGED while its damaged blocks may still return. */
  async #readForCopy(snapshot: Received, region: number): Promise<InspectedRegion> {
    const found = await this.#read(snapshot, region);
    if (found.isUncertain === true && found.states.some(isBlockDamaged))
      throw damagedSnapshotError(snapshot.head.name, region);
    return found;
  }

  /** Returns a region of a snapshot. Damaged blocks are fetched from other nodes. @throws VOLUME_CUT. */
  async #read(snapshot: Received, region: number): Promise<SnapshotRegion> {
    const { head, folder, damaged } = snapshot;
    const { holders, log } = this.#options;
    const found = await this.#inspect(snapshot, region);
    const before = found.states.slice();
    const isUnreadable = found.isUncertain === true;
    if (isUnreadable) damaged.noteUnreadable(region);
    else damaged.noteInspected(region, 0, before);
    if (before.some(isBlockDamaged))
      await completeFromHolders(found, { holders, name: head.name, region }, this.#hashOf);
    const isHealed = (block: number): boolean => found.states[block] !== before[block];
    // Without a manifest, nothing says which blocks are intact, so a part of the region must not replace the file.
    const isPartial = found.states.some(isBlockDamaged) && before.every((state) => state === BLOCK_STATE.lost);
    if (found.broken === undefined && (blockRunsOf(isHealed).length === 0 || isPartial)) return found;
    await this.#change(async () => {
      this.#mustHave(snapshot);
      if (found.broken === 'manifest') return await folder.writeManifest(region, found);
      await folder.write(region, found);
      damaged.noteRewritten(region, isHealed);
      if (found.broken === 'file') this.#options.damage.noteRepairedFile();
    }).catch((error: unknown) =>
      log(`failed to repair the volume snapshot file ${folder.pathOf(region)}: ${errorMessageOf(error)}`),
    );
    return found;
  }

  async #inspect(snapshot: Received, region: number): Promise<SnapshotRegion & { broken?: 'manifest' | 'file' }> {
    const { head, folder, regions } = snapshot;
    const found = regions.has(region)
      ? await folder.inspect(region, this.#hashOf).catch(unreadableRegion)
      : emptyRegion();
    // The entire folder may have been deleted.
    if (found.states.some(isBlockDamaged) && !(await pathExists(this.#options.disk, folder.path)))
      throw missingSnapshotError(head.name);
    this.#mustHave(snapshot);
    return found;
  }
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

async function requireRoom(disk: VolumeDisk, folder: string): Promise<void> {
  const { freeBytes, totalBytes } = await disk.space(folder);
  if (freeBytes < Math.min(RESERVE_BYTES, totalBytes / 10))
    throw new KontikiError(
      'VOLUME_ROOM',
      `only ${Math.floor(freeBytes / 1024 ** 2)} MiB of the disk are free`,
      'later',
    );
}
