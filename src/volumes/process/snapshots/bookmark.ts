/**
 * What a copy keeps of the last backup's snapshot once that is uploaded: the hashes of its blocks, and none of its data.
 * The marks tell the next backup which regions have changed, and these hashes which blocks in them. Writes cost nothing
 * extra meanwhile.
 *
 *   bookmark/manifest   a manifest for each written region (manifest-file.ts)
 *   bookmark/head       JSON; it is absent while the manifests change
 *
 * Whatever is damaged or missing here counts as changed, so it costs a larger backup and no data. A copy without the head
 * serves no difference at all (`hasPassed` in snapshot-files.ts).
 */
import { join } from 'node:path';
import { mapAhead } from '#src/base/map-ahead.ts';
import type { VolumeDisk, VolumeFileHandle } from '#src/base/ports/volume-disk.ts';
import { isBackupSnapshot, type VolumeRecord } from '#src/volumes/record.ts';
import type { BlockChecksums } from '#src/volumes/replication/block-checksums.ts';
import { REGIONS_READ_AHEAD } from '../blocks.ts';
import { decodeCheckedJson, encodeCheckedJson, readCheckedFile, replaceFile } from '../copies/checked-files.ts';
import { syncFile, withFile, writeFiles } from '../file-io.ts';
import { deleteFolder } from '../folders.ts';
import { MANIFEST_FILE, manifestWriteOf, readManifest } from './manifest-file.ts';
import type { SnapshotHead } from './snapshot-heads.ts';

type Head = Pick<SnapshotHead, 'name' | 'revision' | 'mark'>;

export class Bookmark {
  readonly #disk: VolumeDisk;
  readonly #folder: string;
  #head: Head | undefined;
  /** A bookmark that the record no longer lists is kept while the next one can build on it. */
  #isListed = true;
  #reading: { head: Head; file: Promise<VolumeFileHandle>; readers: number } | undefined;

  private constructor(disk: VolumeDisk, folder: string, head: Head | undefined) {
    this.#disk = disk;
    this.#folder = folder;
    this.#head = head;
  }

  /** `copy` is the folder of the copy. */
  static async open(disk: VolumeDisk, copy: string): Promise<Bookmark> {
    const folder = join(copy, 'bookmark');
    const decode = (content: Buffer): Head | undefined => decodeCheckedJson(content.toString()) as Head | undefined;
    const file = await readCheckedFile(disk, join(folder, 'head'), decode);
    return new Bookmark(disk, folder, file.state === 'intact' ? file.value : undefined);
  }

  get names(): string[] {
    return this.#head !== undefined && this.#isListed ? [this.#head.name] : [];
  }

  isAt(mark: number): boolean {
    return this.#head?.mark === mark;
  }

  /** Returns what a region held in the snapshot with this mark, or undefined if that is not known here. */
  async manifestOf(mark: number, region: number): Promise<BlockChecksums | undefined> {
    const head = this.#head;
    if (head?.mark !== mark) return undefined;
    const manifest = await this.#readManifest(head, region).catch(() => undefined);
    return this.#head === head ? manifest : undefined;
  }

  /** Reads that overlap share one open file. A later head may have another file of the same name. */
  async #readManifest(head: Head, region: number): Promise<BlockChecksums | undefined> {
    if (this.#reading?.head !== head)
      this.#reading = { head, file: this.#disk.open(join(this.#folder, MANIFEST_FILE), 'existing'), readers: 0 };
    const reading = this.#reading;
    reading.readers += 1;
    try {
      return await readManifest(await reading.file, region);
    } finally {
      reading.readers -= 1;
      if (reading.readers === 0) {
        if (this.#reading === reading) this.#reading = undefined;
        await (await reading.file).close();
      }
    }
  }

  /** Moves the bookmark to a newer snapshot. Only the regions that were written in between are touched. */
  async advanceTo(snapshot: SnapshotHead, manifestOf: (region: number) => Promise<BlockChecksums>): Promise<void> {
    const { name, revision, mark, marks } = snapshot;
    const since = this.#head?.mark ?? 0;
    if (since >= mark) return;
    this.#head = undefined;
    if (since === 0) await this.delete();
    await this.#disk.makeFolder(this.#folder);
    await this.#disk.remove(join(this.#folder, 'head'));
    await this.#disk.syncFolder(this.#folder);
    await withFile(this.#disk, join(this.#folder, MANIFEST_FILE), async (file) => {
      const written = marks.keys().filter((region) => marks[region]! > 0 && marks[region]! >= since);
      const keep = async (region: number): Promise<void> =>
        await writeFiles(this.#disk, [manifestWriteOf(file, region, await manifestOf(region))]);
      await Array.fromAsync(mapAhead(written, REGIONS_READ_AHEAD, keep));
      await syncFile(file);
    });
    const head: Head = { name, revision, mark };
    await replaceFile(this.#disk, join(this.#folder, 'head'), encodeCheckedJson(head));
    await this.#disk.syncFolder(join(this.#folder, '..'));
    this.#head = head;
    this.#isListed = true;
  }

  /** Takes note of the newest record. Returns true if the bookmark should be deleted. */
  learn({ snapshots, revision = 0 }: VolumeRecord): boolean {
    const head = this.#head;
    if (head === undefined || revision < head.revision) return false;
    this.#isListed = snapshots.some(({ id, mark }) => id === head.name && mark === head.mark);
    return !this.#isListed && !snapshots.some(({ id }) => isBackupSnapshot(id));
  }

  async delete(): Promise<void> {
    this.#head = undefined;
    await deleteFolder(this.#disk, this.#folder, 'head');
  }
}
