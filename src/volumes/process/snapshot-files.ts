/**
 * The snapshots of one volume copy, stored next to its files. `cuts/MARK/` contains `head`, with JSON in the first 4096
 * bytes followed by the marks, and `data`, with the regions overwritten since the snapshot, at their offsets. All other
 * regions are still in the copy itself (../replication/snapshot-chain.ts).
 *
 * A snapshot never blocks a write. If the old content cannot be saved because the disk is full, this node drops the
 * snapshots that need it.
 */
import { join } from 'node:path';
import type { VolumeDisk, VolumeFileHandle } from '#src/base/ports/volume-disk.ts';
import { assert, errorMessageOf, Fault } from '#src/base/fault.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { VolumeSnapshotToTake } from '#src/volumes/replication/copy.ts';
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { VolumeSnapshotChain, type ChainedSnapshot } from '#src/volumes/replication/snapshot-chain.ts';
import type { VolumeCopyFiles } from './copy-files.ts';
import { deleteFolder, listFolderIfExists, undefinedIfPathMissing } from './folders.ts';
import { ReceivedVolumeSnapshots } from './received-snapshots.ts';
import { differingBlocks, readVolumeRegion, syncFile, writeExtentsToFile } from './regions.ts';

const HEAD_BYTES = 4096;
/** The maximum number of regions that are held in memory while they are copied. */
const SAVED_AT_ONCE = 4;

/** The metadata that a copy receives for a new snapshot. */
export interface NewVolumeSnapshotInfo {
  name: string;
  /**
   * The revision of the first volume record that lists the snapshot. If an older record does not list the snapshot,
   * that does not mean that it was deleted.
   */
  revision: number;
}

interface StoredSnapshot extends ChainedSnapshot, NewVolumeSnapshotInfo {
  folder: string;
  data: VolumeFileHandle;
}

type Marks = readonly (readonly [region: number, mark: number])[];

interface SnapshotFilesOptions {
  /** The files of the volume copy, in the same folder. */
  files: VolumeCopyFiles;
  /**
   * Verifies data against its checksums, so that damaged data is not saved as valid. `marks` holds the marks of all
   * regions.
   */
  isRight: (at: number, data: Uint8Array, marks: Float64Array) => boolean;
  log: (message: string) => void;
}

export class VolumeCopySnapshotFiles {
  /** The snapshots taken before this copy was in sync. Reads and deletions through this class include them. */
  readonly received: ReceivedVolumeSnapshots;
  readonly #disk: VolumeDisk;
  readonly #folder: string;
  readonly #files: VolumeCopyFiles;
  readonly #isIntact: SnapshotFilesOptions['isRight'];
  readonly #chain: VolumeSnapshotChain<StoredSnapshot>;
  readonly #log: (message: string) => void;
  /** Snapshots are removed one at a time. */
  #removing: Promise<void> = Promise.resolve();

  private constructor(
    folder: string,
    chain: VolumeSnapshotChain<StoredSnapshot>,
    { files, isRight, log, received }: SnapshotFilesOptions & { received: ReceivedVolumeSnapshots },
  ) {
    this.received = received;
    this.#folder = folder;
    this.#files = files;
    this.#disk = files.disk;
    this.#isIntact = isRight;
    this.#chain = chain;
    this.#log = log;
  }

  static async open(options: SnapshotFilesOptions & { regions: number }): Promise<VolumeCopySnapshotFiles> {
    const { files, regions } = options;
    const folder = join(files.folder, 'cuts');
    const stored: StoredSnapshot[] = [];
    for (const name of await listFolderIfExists(files.disk, folder)) {
      // A snapshot stores only the regions that were overwritten after it was taken, and reads the rest from the copy.
      // If the copy's files are new, the snapshot would return wrong content, so it is deleted.
      const snapshot = files.stored === undefined ? undefined : await openSnapshot(files.disk, join(folder, name));
      if (snapshot !== undefined) stored.push(snapshot);
      // The snapshot's creation or removal was interrupted.
      else await deleteFolder(files.disk, join(folder, name), 'head');
    }
    const marks = new Float64Array(Math.max(regions, files.stored?.marks.length ?? 0));
    if (files.stored !== undefined) marks.set(files.stored.marks);
    const received = await ReceivedVolumeSnapshots.open(files.disk, files.folder, options.log);
    const opened = new VolumeCopySnapshotFiles(folder, new VolumeSnapshotChain(marks, stored), {
      ...options,
      received,
    });
    opened.#removeDropped();
    return opened;
  }

  // ── writes ──────────────────────────────────────────────────────────────────────────────────

  /**
   * Takes a new snapshot if one is requested, and saves the old content of regions that are about to change. `then`
   * receives data if the snapshot was taken.
   *
   * This must finish before the new marks are written. A region's mark is durable before its data changes, so syncing
   * the saved regions before their marks guarantees that the old content is durable before it is overwritten. In the
   * other order, a power cut could leave a snapshot without content that it needs. If a region cannot be saved, the
   * snapshots that depend on it are dropped and the write proceeds.
   */
  before(note: { marks: Marks; snapshot?: VolumeSnapshotToTake }, then: (data?: Uint8Array) => void): void {
    if (note.snapshot === undefined && this.#chain.toKeep(note.marks).length === 0) {
      then();
      return;
    }
    void this.#prepare(note).then(then);
  }

  noted(marks: Marks): void {
    this.#chain.noted(marks);
  }

  grow(regions: number): void {
    this.#chain.grow(regions);
  }

  async #prepare({
    marks,
    snapshot,
  }: {
    marks: Marks;
    snapshot?: VolumeSnapshotToTake;
  }): Promise<Uint8Array | undefined> {
    let isMade = false;
    if (snapshot !== undefined)
      try {
        await this.#make(snapshot);
        isMade = true;
      } catch (error) {
        this.#log(`failed to create a snapshot in ${this.#folder}: ${errorMessageOf(error)}`);
      }
    const regions = this.#chain.toKeep(marks);
    const newest = this.#chain.all.at(-1);
    if (newest !== undefined && regions.length > 0) {
      const failures = new Map<number, unknown>();
      const left = [...regions];
      const keepSome = async (): Promise<void> => {
        for (let region = left.pop(); region !== undefined; region = left.pop())
          await this.#keep(region, newest).catch((error: unknown) => failures.set(region!, error));
      };
      await Promise.all(Array.from({ length: SAVED_AT_ONCE }, keepSome));
      await syncFile(newest.data).catch((error: unknown) => regions.forEach((region) => failures.set(region, error)));
      for (const [region, error] of failures) await this.#lose(region, errorMessageOf(error));
    }
    return isMade && snapshot !== undefined ? snapshot.about : undefined;
  }

  async #make({ mark, about }: VolumeSnapshotToTake): Promise<void> {
    if (this.#chain.all.some((snapshot) => snapshot.mark === mark)) return;
    const newest = this.#chain.all.at(-1)?.mark ?? 0;
    assert(mark > newest, 'invariant: the mark % of a new snapshot is above %', mark, newest);
    const { name, revision } = JSON.parse(Buffer.from(about).toString()) as NewVolumeSnapshotInfo;
    const folder = join(this.#folder, String(mark));
    await this.#disk.makeFolder(folder);
    const marks = this.#chain.marks.slice();
    const head = Buffer.alloc(HEAD_BYTES + marks.byteLength);
    head.write(JSON.stringify({ name, revision, mark }));
    Buffer.from(marks.buffer).copy(head, HEAD_BYTES);
    await this.#disk.writeFile(join(folder, 'data'), '');
    await this.#disk.writeFile(join(folder, 'head.new'), head, { flush: true });
    await this.#disk.rename(join(folder, 'head.new'), join(folder, 'head'));
    for (const path of [folder, this.#folder, join(this.#folder, '..')]) await this.#disk.syncFolder(path);
    const data = await this.#disk.open(join(folder, 'data'), 'existing');
    this.#chain.add({ name, revision, mark, marks, isDropped: false, folder, data });
    // An earlier dropped snapshot may have become removable now.
    this.#removeDropped();
  }

  async #keep(region: number, snapshot: StoredSnapshot): Promise<void> {
    await writeExtentsToFile(
      snapshot.data,
      differingBlocks(await this.#now(region), undefined, region * VOLUME_REGION_BYTES),
    );
  }

  async #lose(region: number, why: string): Promise<void> {
    for (const snapshot of this.#chain.lose(region)) {
      this.#log(`the snapshot ${snapshot.name} is dropped on this node: ${why}`);
      await markDropped(this.#disk, snapshot).catch((error: unknown) =>
        this.#log(`${snapshot.folder}: ${errorMessageOf(error)}`),
      );
    }
    this.#removeDropped();
  }

  async #now(region: number): Promise<Buffer> {
    return await new Promise((resolve, reject) => {
      const at = region * VOLUME_REGION_BYTES;
      this.#files.read(at, VOLUME_REGION_BYTES, ({ data, error }) => {
        if (data !== undefined && this.#isIntact(at, data, this.#chain.marks))
          resolve(Buffer.from(data.buffer, data.byteOffset, data.byteLength));
        else reject(new Fault('VOLUME_DAMAGED', `a region of the copy is ${error ?? 'damaged'}`, 'elsewhere'));
      });
    });
  }

  // ── reads ───────────────────────────────────────────────────────────────────────────────────

  get names(): string[] {
    return [...this.#chain.all.flatMap(({ name, isDropped }) => (isDropped ? [] : [name])), ...this.received.names];
  }

  has(name: string): boolean {
    return this.#chain.find(name) !== undefined || this.received.has(name);
  }

  /**
   * Yields the content of a snapshot in order, without zeros. With `since`, yields only the differences from that older
   * snapshot, including zeros. `since` has the older snapshot's mark, and its name in case it is still stored here.
   * Faults: VOLUME_CUT if the snapshot is not here, or is dropped meanwhile.
   */
  async *read(name: string, since?: { name: string; mark: number }): AsyncGenerator<VolumeExtent, void, void> {
    const snapshot = this.#chain.find(name);
    if (snapshot === undefined) return yield* this.received.read(name, since?.name);
    const older = since && this.#chain.find(since.name);
    for (let region = 0; region < snapshot.marks.length; region += 1) {
      if (!(snapshot.marks[region]! > 0) || (since !== undefined && snapshot.marks[region]! < since.mark)) continue;
      const content = await this.#content(snapshot, region);
      const at = region * VOLUME_REGION_BYTES;
      if (since === undefined) yield* differingBlocks(content, undefined, at);
      else if (older === undefined) yield { offset: at, bytes: content };
      else yield* differingBlocks(content, await this.#content(older, region), at);
    }
  }

  async #content(snapshot: StoredSnapshot, region: number): Promise<Buffer> {
    for (;;) {
      if (snapshot.isDropped) throw gone(snapshot.name);
      const place = this.#chain.placeOf(snapshot, region);
      if (place === undefined) return Buffer.alloc(VOLUME_REGION_BYTES);
      const content = place === 'volume' ? await this.#now(region) : await readVolumeRegion(place.data, region);
      // The region may have been overwritten, or moved to another snapshot, while it was read.
      if (this.#chain.placeOf(snapshot, region) === place) return content;
    }
  }

  /** Returns the disk space that each snapshot uses on this node. */
  async usedBytes(): Promise<Record<string, number>> {
    const used = this.received.usedBytes;
    for (const { name, folder, isDropped } of this.#chain.all)
      if (!isDropped) used[name] = (await this.#disk.stat(join(folder, 'data'))).usedBytes;
    return used;
  }

  // ── removal ─────────────────────────────────────────────────────────────────────────────────

  /** Drops the snapshots that the volume record no longer lists. */
  learn(record: VolumeRecord): void {
    const { snapshots, revision = 0 } = record;
    this.received.learn(record);
    // Marks are compared too, because a failed attempt may have left a snapshot with the same name but different
    // content and an older mark.
    const isNamed = ({ name, mark }: ChainedSnapshot): boolean =>
      snapshots.some((one) => one.id === name && (one.mark ?? 0) <= mark);
    const gone = this.#chain.all.filter(
      (snapshot) => !snapshot.isDropped && revision >= snapshot.revision && !isNamed(snapshot),
    );
    if (gone.length === 0) return;
    for (const snapshot of gone) snapshot.isDropped = true;
    this.#removeDropped(async () => {
      for (const snapshot of gone) await markDropped(this.#disk, snapshot);
    });
  }

  #removeDropped(first = async (): Promise<void> => undefined): void {
    this.#removing = this.#removing
      .then(first)
      .then(async () => {
        for (let next = this.#chain.nextToGo(); next !== undefined; next = this.#chain.nextToGo()) {
          const { snapshot, into, regions } = next;
          for (const region of regions)
            await writeExtentsToFile(
              into!.data,
              differingBlocks(await readVolumeRegion(snapshot.data, region), undefined, region * VOLUME_REGION_BYTES),
            );
          if (into !== undefined) await syncFile(into.data);
          this.#chain.delete(snapshot);
          await this.#disk.remove(join(snapshot.folder, 'dropped'));
          await this.#disk.syncFolder(snapshot.folder);
          await this.#disk.remove(snapshot.folder);
          await snapshot.data.close();
        }
      })
      .catch((error: unknown) =>
        this.#log(`failed to remove a snapshot from ${this.#folder}: ${errorMessageOf(error)}`),
      );
  }

  async close(): Promise<void> {
    await this.received.close();
    await this.#removing;
    for (const { data } of this.#chain.all) await data.close();
  }
}

const gone = (name: string): Fault => new Fault('VOLUME_CUT', `there is no snapshot ${name} on this node`, 'elsewhere');

/** Lists the snapshots of a copy that is not open. */
export async function listCopySnapshotNames(disk: VolumeDisk, copy: string): Promise<string[]> {
  const names = await ReceivedVolumeSnapshots.namesIn(disk, copy);
  for (const mark of await listFolderIfExists(disk, join(copy, 'cuts'))) {
    const snapshot = await openSnapshot(disk, join(copy, 'cuts', mark));
    await snapshot?.data.close();
    if (snapshot?.isDropped === false) names.push(snapshot.name);
  }
  return names;
}

async function openSnapshot(disk: VolumeDisk, folder: string): Promise<StoredSnapshot | undefined> {
  const whole = await undefinedIfPathMissing(disk.readFile(join(folder, 'head')));
  const content = whole ?? (await undefinedIfPathMissing(disk.readFile(join(folder, 'dropped'))));
  if (content === undefined) return undefined;
  const text = content.toString('utf8', 0, content.indexOf(0));
  const { name, revision, mark } = JSON.parse(text) as NewVolumeSnapshotInfo & { mark: number };
  const marks = new Float64Array(Uint8Array.from(content.subarray(HEAD_BYTES)).buffer);
  const data = await disk.open(join(folder, 'data'), 'existing');
  return { name, revision, mark, marks, isDropped: whole === undefined, folder, data };
}

/** Marks a snapshot as dropped by a rename, which also works on a full disk. */
async function markDropped(disk: VolumeDisk, { folder }: StoredSnapshot): Promise<void> {
  await disk.rename(join(folder, 'head'), join(folder, 'dropped'));
  await disk.syncFolder(folder);
}
