/**
 * Copies of volumes that were deleted or have moved to other nodes, in volumes/removed/ID. They are kept for a day, as
 * long as there is space.
 */
import { join } from 'node:path';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { SCRATCH_VOLUME_PREFIX } from '#src/base/ports/volumes.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { VolumeCopyHeader } from '#src/volumes/replication/copy.ts';
import { expiryCutoffMs, type ClockReading } from '#src/base/stored-time.ts';
import { VolumeCopyFiles } from './copy-files.ts';
import {
  deleteVolumeCopyFolder,
  listFolderIfExists,
  moveVolumeCopyFolder,
  pathExists,
  undefinedIfFilesDamaged,
  undefinedIfPathMissing,
} from '../folders.ts';

const KEPT_MS = 24 * 60 * 60 * 1000;
/** If less than this fraction of the disk is free, the oldest removed copies are deleted early. */
const FREE_FRACTION_MIN = 0.1;
/** The marker file that flags a removed copy as outdated, because the volume has continued without it. */
const OUTDATED = 'outdated';

export class RemovedVolumeCopies {
  readonly #disk: VolumeDisk;
  readonly #copies: string;
  readonly #removed: string;

  /** `folder` is the `volumes` folder in the data directory. */
  constructor(disk: VolumeDisk, folder: string) {
    this.#disk = disk;
    this.#copies = join(folder, 'copies');
    this.#removed = join(folder, 'removed');
  }

  /** Moves a copy into the `removed` folder. The copy must be closed. */
  async add(id: string, nowMs: number): Promise<void> {
    const from = join(this.#copies, id);
    const to = join(this.#removed, id);
    // A copy that was never complete is useless, and must not replace another removed copy.
    if (id.startsWith(SCRATCH_VOLUME_PREFIX) || (await isIncomplete(this.#disk, from))) {
      await deleteVolumeCopyFolder(this.#disk, from);
      return;
    }
    await deleteVolumeCopyFolder(this.#disk, to);
    await this.#disk.setModified(from, nowMs);
    await moveVolumeCopyFolder(this.#disk, from, to);
  }

  /**
   * Restores this node's removed copy, unless there are newer files or the volume has continued without it. Called
   * before the copy is opened.
   */
  async takeBack({ id, generation, copies }: VolumeRecord, node: string): Promise<boolean> {
    const from = join(this.#removed, id);
    const to = join(this.#copies, id);
    const head = await headOf(this.#disk, from);
    if (head === undefined || !(await isIncomplete(this.#disk, to))) return false;
    // A new writer may have started already. It relies on this copy as long as the volume record lists the copy as in
    // sync.
    const isWhole = copies.some((copy) => copy.node === node && copy.state === 'whole');
    if (await pathExists(this.#disk, join(from, OUTDATED))) return false;
    if (generation > head.generation && !isWhole) {
      const { modifiedMs } = await this.#disk.stat(from);
      await this.#disk.writeFile(join(from, OUTDATED), '');
      // Restore the modification time, which records when the copy was removed.
      await this.#disk.setModified(from, modifiedMs);
      return false;
    }
    await deleteVolumeCopyFolder(this.#disk, to);
    await moveVolumeCopyFolder(this.#disk, from, to);
    return true;
  }

  /** Returns the disk space of each removed copy, which counts as available to new volumes. */
  async usedBytes(): Promise<[id: string, bytes: number][]> {
    const ids = await listFolderIfExists(this.#disk, this.#removed);
    return await Promise.all(
      ids.map(async (id): Promise<[string, number]> => {
        const data = await this.#disk.stat(join(this.#removed, id, 'data')).catch(() => undefined);
        return [id, data?.usedBytes ?? 0];
      }),
    );
  }

  /**
   * Deletes copies that were removed a day ago, and the oldest ones while the disk is nearly full. Returns true if it
   * deleted any.
   */
  async clean(
    now: ClockReading,
    freePart = (): Promise<number> => freeFractionOf(this.#disk, this.#removed),
  ): Promise<boolean> {
    const ids = await listFolderIfExists(this.#disk, this.#removed);
    const aside = await Promise.all(
      ids.map(async (id) => ({
        id,
        atMs: (await undefinedIfPathMissing(this.#disk.stat(join(this.#removed, id))))?.modifiedMs ?? now.nowMs,
      })),
    );
    let hasDeleted = false;
    for (const { id, atMs } of aside.toSorted((a, b) => a.atMs - b.atMs)) {
      if (atMs > expiryCutoffMs(KEPT_MS, now) && (await freePart()) >= FREE_FRACTION_MIN) continue;
      await deleteVolumeCopyFolder(this.#disk, join(this.#removed, id));
      hasDeleted = true;
    }
    return hasDeleted;
  }
}

async function freeFractionOf(disk: VolumeDisk, folder: string): Promise<number> {
  const { freeBytes, totalBytes } = await disk.space(folder);
  return freeBytes / totalBytes;
}

const headOf = async (disk: VolumeDisk, folder: string): Promise<VolumeCopyHeader | undefined> =>
  await undefinedIfFilesDamaged(VolumeCopyFiles.headIn(disk, folder));

/**
 * Whether a volume copy's files are missing or were never filled. Returns false for damaged files, because they may
 * still hold the data.
 */
const isIncomplete = async (disk: VolumeDisk, folder: string): Promise<boolean> =>
  await VolumeCopyFiles.headIn(disk, folder).then(
    (head) => head === undefined || head.syncedMark === 0,
    () => false,
  );
