/**
 * The snapshots of one volume copy: takes them, reads them, and removes those that the record no longer lists. Each that
 * was taken here has a folder `cuts/MARK/`, and shares its unchanged blocks with the copy and with later snapshots.
 * Read next: src/volumes/replication/snapshot-chain.ts, snapshot-heads.ts, saved-blocks.ts, copy-on-write.ts, snapshot-reader.ts.
 */
import { join } from 'node:path';
import { assert, errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { mapAhead } from '#src/base/map-ahead.ts';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import type { SnapshotReadOptions, VolumeExtent } from '#src/base/ports/volume-process.ts';
import type { VolumeRecord, VolumeSnapshotRecord } from '#src/volumes/record.ts';
import type { VolumeSnapshotToTake } from '#src/volumes/replication/copy.ts';
import { regionDigestOf, type RegionDigests } from '#src/volumes/replication/region-digests.ts';
import { VolumeSnapshotChain } from '#src/volumes/replication/snapshot-chain.ts';
import type { BlockFileContext } from '../checksums/block-file.ts';
import { ALL_BLOCKS, REGIONS_READ_AHEAD } from '../blocks.ts';
import { Bookmark } from './bookmark.ts';
import { releaseBuffer } from '../buffer-pool.ts';
import { replaceFile } from '../copies/checked-files.ts';
import type { VolumeCopyFiles } from '../copies/copy-files.ts';
import { CopyOnWrite, countVolatileSnapshots, handDownRegion, type StoredSnapshot } from './copy-on-write.ts';
import { changedBlocksOf, usedBlocksOf } from './extents.ts';
import type { RegionMarks } from '../copies/marks-files.ts';
import { ReceivedVolumeSnapshots } from './received-snapshots.ts';
import { SavedBlocks } from './saved-blocks.ts';
import {
  deleteSnapshotFolder,
  markSnapshotDropped,
  type NewVolumeSnapshotInfo,
  readSnapshotHeads,
  writeSnapshotHead,
} from './snapshot-heads.ts';
import {
  type HeldRegionResult,
  intactExtentsOf,
  missingSnapshotError,
  readerExtentsOf,
  type SnapshotHolders,
} from './snapshot-healing.ts';
import { SnapshotReader } from './snapshot-reader.ts';

interface SnapshotFilesOptions {
  /** The files of the volume copy, in the same folder. */
  files: VolumeCopyFiles;
  context: BlockFileContext;
  holders: SnapshotHolders;
  /** Called when `names` has changed in the background. */
  changed: () => void;
  log: (message: string) => void;
}

interface Parts {
  chain: VolumeSnapshotChain<StoredSnapshot>;
  received: ReceivedVolumeSnapshots;
  bookmark: Bookmark;
}

export class VolumeCopySnapshotFiles {
  /** The snapshots taken before this copy was in sync. Reads and deletions through this class include them. */
  readonly received: ReceivedVolumeSnapshots;
  readonly #options: SnapshotFilesOptions;
  readonly #disk: VolumeDisk;
  readonly #folder: string;
  readonly #chain: VolumeSnapshotChain<StoredSnapshot>;
  readonly #bookmark: Bookmark;
  readonly #copyOnWrite: CopyOnWrite;
  readonly #reader: SnapshotReader;
  /** The snapshots that are about to become the bookmark. */
  readonly #releasing = new Set<StoredSnapshot>();
  /** The folders that are not part of the chain, and could not be deleted yet. */
  readonly #leftOver = new Set<string>();
  /** Snapshots are released and removed one at a time. */
  #removing: Promise<void> = Promise.resolve();
  #isClosed = false;

  private constructor(options: SnapshotFilesOptions, { chain, received, bookmark }: Parts) {
    const { files, holders, log } = options;
    this.received = received;
    this.#options = options;
    this.#disk = files.disk;
    this.#folder = join(files.folder, 'cuts');
    this.#chain = chain;
    this.#bookmark = bookmark;
    const volume = files.blocks;
    this.#copyOnWrite = new CopyOnWrite({ chain, volume, lose: (region, error) => this.#lose(region, error) });
    this.#reader = new SnapshotReader({ chain, volume, holders, log, isClosed: () => this.#isClosed });
  }

  static async open(options: SnapshotFilesOptions & { regions: number }): Promise<VolumeCopySnapshotFiles> {
    const { files, context, regions } = options;
    const marks = new Float64Array(Math.max(regions, files.stored?.marks.length ?? 0));
    if (files.stored !== undefined) marks.set(files.stored.marks);
    const chain = new VolumeSnapshotChain(marks, await openStoredSnapshots(options));
    const received = await ReceivedVolumeSnapshots.open(files.folder, { ...options, ...context });
    const bookmark = await Bookmark.open(files.disk, files.folder);
    // The bookmark counts on the marks, which start over with new files.
    if (files.stored === undefined) await bookmark.delete();
    const opened = new VolumeCopySnapshotFiles(options, { chain, received, bookmark });
    // A mark that was guessed has not saved its region's manifest, as a new mark does.
    const newest = chain.all.at(-1);
    const unsaved: number[] = [];
    for (const region of files.stored?.guessed ?? [])
      if (newest !== undefined && chain.holds(newest, region) && !(await newest.saved.hasManifest(region)))
        unsaved.push(region);
    await opened.#copyOnWrite.saveManifests(unsaved);
    opened.#removeDropped();
    return opened;
  }

  // ── writes ──────────────────────────────────────────────────────────────────────────────────

  /**
   * Takes a new snapshot if one is requested, and prepares the regions that are about to get new marks. `then` receives
   * data if the snapshot was taken. This must finish before the marks are written.
   */
  beforeMarks(note: { marks: RegionMarks; snapshot?: VolumeSnapshotToTake }, then: (data?: Uint8Array) => void): void {
    if (note.snapshot === undefined && this.#chain.toKeep(note.marks).length === 0) then();
    else void this.#prepare(note).then(then);
  }

  noted(marks: RegionMarks): void {
    this.#chain.noted(marks);
  }

  /** Calls `then` when the range may be overwritten. */
  beforeWrite(range: { at: number; length: number }, then: () => void): void {
    this.#copyOnWrite.beforeWrite(range, then);
  }

  grow(regions: number): void {
    this.#chain.grow(regions);
  }

  async #prepare(note: { marks: RegionMarks; snapshot?: VolumeSnapshotToTake }): Promise<Uint8Array | undefined> {
    const { marks, snapshot } = note;
    let about: Uint8Array | undefined;
    if (snapshot !== undefined)
      try {
        await this.#make(snapshot);
        ({ about } = snapshot);
      } catch (error) {
        this.#options.log(`failed to create a volume snapshot in ${this.#folder}: ${errorMessageOf(error)}`);
      }
    await this.#copyOnWrite.saveManifests(this.#chain.toKeep(marks));
    return about;
  }

  async #make({ mark, about }: VolumeSnapshotToTake): Promise<void> {
    if (this.#chain.all.some((snapshot) => snapshot.mark === mark)) return;
    const newest = this.#chain.all.at(-1)?.mark ?? 0;
    assert(mark > newest, 'invariant: the mark % of a new snapshot is above %', mark, newest);
    const { name, revision } = JSON.parse(Buffer.from(about).toString()) as NewVolumeSnapshotInfo;
    const folder = join(this.#folder, String(mark));
    const head = {
      name,
      revision,
      mark,
      marks: this.#chain.marks.slice(),
      isDropped: false,
      savesBlocks: true,
      folder,
    };
    if (this.#leftOver.has(folder))
      throw new KontikiError('VOLUME_FAILED', 'an earlier attempt could not be deleted', 'later');
    await this.#disk.makeFolder(folder);
    const snapshot = { ...head, saved: await SavedBlocks.open(this.#options.context, folder, false) };
    try {
      for (const path of [this.#folder, join(this.#folder, '..')]) await this.#disk.syncFolder(path);
      await writeSnapshotHead(this.#disk, head);
    } catch (error) {
      // A head that stayed would join the chain at the next start, without the blocks that were overwritten meanwhile.
      await snapshot.saved.close();
      await deleteSnapshotFolder(this.#disk, folder).catch(() => this.#leftOver.add(folder));
      throw error;
    }
    this.#chain.add(snapshot);
    // An earlier dropped snapshot may have become removable now.
    this.#removeDropped();
  }

  async #lose(region: number, error: unknown): Promise<void> {
    const { log } = this.#options;
    for (const snapshot of this.#chain.lose(region)) {
      log(`dropped this node's replica of the volume snapshot ${snapshot.name}: ${errorMessageOf(error)}`);
      await markSnapshotDropped(this.#disk, snapshot).catch((cause: unknown) =>
        log(`failed to mark the volume snapshot in ${snapshot.folder} as dropped: ${errorMessageOf(cause)}`),
      );
    }
    this.#removeDropped();
    this.#options.changed();
  }

  // ── reads ───────────────────────────────────────────────────────────────────────────────────

  get names(): string[] {
    const taken = this.#chain.all.flatMap(({ name, isDropped }) => (isDropped ? [] : [name]));
    return [...new Set([...taken, ...this.received.names, ...this.#bookmark.names])];
  }

  /**
   * Whether the snapshot can be read here. `mark` rules out what a failed attempt has left under this name, in a removed
   * copy that learns no more records.
   */
  has(name: string, mark = 0): boolean {
    return (this.#chain.find(name)?.mark ?? -1) >= mark || this.received.has(name);
  }

  /**
   * Whether this copy has taken that snapshot, so that its marks show all changes since. Otherwise its files may have been
   * put back from before the snapshot: the writes that were undone then have no mark, and a backup would keep them.
   */
  hasPassed({ name, mark }: { name: string; mark: number }): boolean {
    return this.#chain.find(name) !== undefined || this.#bookmark.isAt(mark);
  }

  /**
   * Yields the content of a snapshot in order, without zeros. With `since`, yields only the differences from that older
   * snapshot, including zeros. `since` has the older snapshot's mark, and its name in case it is still stored here.
   * @throws VOLUME_CUT if the snapshot is not here, or is dropped meanwhile; VOLUME_DAMAGED.
   */
  async *read(
    name: string,
    since?: { name: string; mark: number },
    options: SnapshotReadOptions = {},
  ): AsyncGenerator<VolumeExtent, void, void> {
    const snapshot = this.#chain.find(name);
    if (snapshot === undefined) return yield* this.received.read(name, since?.name, options);
    const wanted = options.regions && new Set(options.regions);
    const silent = new Set<string>();
    const isDue = (region: number): boolean =>
      snapshot.marks[region]! > 0 && snapshot.marks[region]! >= (since?.mark ?? 0) && wanted?.has(region) !== false;
    const readExtents = async (region: number): Promise<VolumeExtent[]> => {
      const changed =
        since &&
        changedBlocksOf(await this.#reader.manifestOf(snapshot, region), await this.#olderManifest(since, region));
      const found = await this.#reader.read(snapshot, region, { isWanted: changed ?? ALL_BLOCKS, silent });
      const extents = [...readerExtentsOf(found, { name, region, isWanted: changed ?? usedBlocksOf(found) }, options)];
      const release = (): void => releaseBuffer(found.data);
      if (extents.length === 0) release();
      else extents.at(-1)!.release = release;
      return extents;
    };
    for await (const extents of mapAhead(snapshot.marks.keys().filter(isDue), REGIONS_READ_AHEAD, readExtents))
      yield* extents;
  }

  /** Returns the digests of some regions of a snapshot, and of the content that `read` builds on. @throws as `read`. */
  async digests(
    name: string,
    since: { name: string; mark: number } | undefined,
    { first, count }: { first: number; count: number },
  ): Promise<RegionDigests> {
    const snapshot = this.#chain.find(name);
    if (snapshot === undefined) return await this.received.digests(name, since?.name, { first, count });
    const now = new BigUint64Array(count);
    const before = new BigUint64Array(count);
    const written = now.keys().filter((at) => (snapshot.marks[first + at] ?? 0) > 0);
    const readDigests = async (at: number): Promise<void> => {
      const region = first + at;
      now[at] = regionDigestOf(await this.#reader.manifestOf(snapshot, region));
      if (since === undefined) return;
      const isChanged = snapshot.marks[region]! >= since.mark;
      before[at] = isChanged ? regionDigestOf(await this.#olderManifest(since, region)) : now[at];
    };
    await Array.fromAsync(mapAhead(written, REGIONS_READ_AHEAD, readDigests));
    return { now, before };
  }

  async #olderManifest(
    { name, mark }: { name: string; mark: number },
    region: number,
  ): ReturnType<Bookmark['manifestOf']> {
    const older = this.#chain.find(name);
    // It may be released meanwhile.
    const manifest = older && (await this.#reader.manifestOf(older, region).catch(() => undefined));
    return manifest ?? (await this.#bookmark.manifestOf(mark, region));
  }

  /** Yields the intact blocks of a snapshot's region, for a node that repairs its own. @throws as `read`. */
  async *readRegion(name: string, region: number): AsyncGenerator<VolumeExtent, HeldRegionResult, void> {
    const snapshot = this.#chain.find(name);
    if (snapshot === undefined) return yield* this.received.readRegion(name, region);
    return yield* intactExtentsOf(await this.#reader.inspect(snapshot, region), region);
  }

  /** Verifies and repairs what the snapshots store of a region. */
  async scrub(region: number): Promise<void> {
    await this.#reader.scrub(region);
    await this.received.scrub(region);
  }

  /** Returns the disk space that each snapshot uses on this node. */
  async usedBytes(): Promise<Record<string, number>> {
    const used = this.received.usedBytes;
    for (const { name, folder, isDropped } of this.#chain.all)
      if (!isDropped) used[name] = (await this.#disk.stat(join(folder, 'data'))).usedBytes;
    return used;
  }

  // ── removal ─────────────────────────────────────────────────────────────────────────────────

  /** Drops the snapshots that the volume record no longer lists, and turns a released one into the bookmark. */
  learn(record: VolumeRecord): void {
    const { snapshots, revision = 0 } = record;
    this.received.learn(record);
    if (this.#leftOver.size > 0) this.#removeDropped();
    if (this.#bookmark.learn(record))
      this.#removeDropped(async () => (this.#bookmark.learn(record) ? await this.#bookmark.delete() : undefined));
    for (const snapshot of this.#chain.all) {
      if (snapshot.isDropped || revision < snapshot.revision) continue;
      // Marks are compared too, because a failed attempt may have left a snapshot with the same name but different
      // content and an older mark.
      const isIt = ({ id, mark = 0 }: VolumeSnapshotRecord): boolean => id === snapshot.name && mark <= snapshot.mark;
      const listed = snapshots.find(isIt);
      if (listed === undefined) this.#drop(snapshot);
      else if (listed.isReleased === true && !this.#releasing.has(snapshot)) {
        this.#releasing.add(snapshot);
        this.#removeDropped(() => this.#release(snapshot));
      }
    }
  }

  #drop(snapshot: StoredSnapshot): void {
    snapshot.isDropped = true;
    // An older snapshot may have let it be removed by then.
    this.#removeDropped(async () => {
      if (this.#chain.all.includes(snapshot)) await markSnapshotDropped(this.#disk, snapshot);
    });
  }

  async #release(snapshot: StoredSnapshot): Promise<void> {
    try {
      await this.#bookmark.advanceTo(snapshot, async (region) => {
        if (this.#isClosed) throw missingSnapshotError(snapshot.name);
        return await this.#reader.manifestOf(snapshot, region);
      });
    } catch (error) {
      // The next process starts again.
      if (this.#isClosed) return;
      if (!snapshot.isDropped)
        this.#options.log(`failed to keep the checksums of the snapshot ${snapshot.name}: ${errorMessageOf(error)}`);
    }
    this.#releasing.delete(snapshot);
    if (!snapshot.isDropped) this.#drop(snapshot);
    this.#options.changed();
  }

  #removeDropped(first = async (): Promise<void> => undefined): void {
    const logFailure = (error: unknown): void =>
      this.#options.log(`failed to remove a volume snapshot from ${this.#folder}: ${errorMessageOf(error)}`);
    this.#removing = this.#removing
      .then(first)
      .catch(logFailure)
      .then(async () => {
        await this.#deleteLeftOver();
        for (let next = this.#chain.nextToGo(); next !== undefined; next = this.#chain.nextToGo()) {
          const { snapshot, into, regions } = next;
          const inherited = new Set(regions);
          await into?.saved.durably(async () => {
            for (const [region, mark] of into.marks.entries()) {
              if (!(mark > 0) || !this.#chain.holds(snapshot, region)) continue;
              const sides = { from: snapshot.saved, to: into.saved, hasManifest: !inherited.has(region) };
              await handDownRegion(region, sides, this.#options.files.blocks.hashOf);
            }
          });
          this.#chain.delete(snapshot);
          this.#leftOver.add(snapshot.folder);
          await snapshot.saved.close();
          await this.#deleteLeftOver();
        }
      })
      .catch(logFailure);
  }

  async #deleteLeftOver(): Promise<void> {
    for (const folder of this.#leftOver) {
      await deleteSnapshotFolder(this.#disk, folder);
      this.#leftOver.delete(folder);
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.received.close();
    for (let awaited; awaited !== this.#removing;) await (awaited = this.#removing);
    for (const { saved } of this.#chain.all) await saved.close();
  }
}

/** Opens the snapshots in `cuts`, repairs their heads, and deletes those that cannot be used. */
async function openStoredSnapshots({ files, context, log }: SnapshotFilesOptions): Promise<StoredSnapshot[]> {
  const { disk, damage } = context;
  const found = await readSnapshotHeads(disk, join(files.folder, 'cuts'));
  // A snapshot stores only what was overwritten after it was taken, and reads the rest from the later snapshots and the
  // copy. It is therefore deleted if the copy's files are new, or a later head is damaged.
  const usableFrom =
    files.stored === undefined ? found.length : found.findLastIndex(({ state }) => state === 'damaged') + 1;
  const usable = found.slice(usableFrom).flatMap((head) => (head.state === 'intact' ? [head.value] : []));
  const isRebooted = files.stored?.head.bootId !== disk.bootId();
  const kept = new Set(usable.slice(isRebooted ? countVolatileSnapshots(usable) : 0));
  const stored: StoredSnapshot[] = [];
  for (const head of found) {
    if (head.state !== 'intact' || !kept.has(head.value)) {
      await deleteSnapshotFolder(disk, head.folder);
      continue;
    }
    if (head.isDamage === true) damage.noteRepairedFile();
    if (head.broken !== undefined)
      await replaceFile(disk, head.broken, head.content).catch((error: unknown) =>
        log(`failed to repair ${head.broken}: ${errorMessageOf(error)}`),
      );
    stored.push({ ...head.value, saved: await SavedBlocks.open(context, head.folder, !head.value.savesBlocks) });
  }
  return stored;
}

/** Lists the snapshots of a copy that is not open. */
export async function listCopySnapshotNames(disk: VolumeDisk, copy: string): Promise<string[]> {
  const names = [...(await ReceivedVolumeSnapshots.namesIn(disk, copy)), ...(await Bookmark.open(disk, copy)).names];
  for (const head of await readSnapshotHeads(disk, join(copy, 'cuts')))
    if (head.state === 'intact' && !head.value.isDropped) names.push(head.value.name);
  return [...new Set(names)];
}
