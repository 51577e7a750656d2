/** Copies of volumes that were deleted, or have moved to other nodes, in volumes/removed/ID. They are kept for a day, while there is space. */
import { existsSync } from 'node:fs';
import { mkdir, rename, stat, statfs, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { SCRATCH_VOLUME } from '#src/base/ports/volumes.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { CopyHead } from '#src/volumes/replication/copy.ts';
import { CopyFiles } from './copy-files.ts';
import { deleteCopy, namesIn, unlessDamaged, unlessMissing } from './folders.ts';

const KEPT_MS = 24 * 60 * 60 * 1000;
/** If less than this fraction of the disk is free, the oldest ones are deleted earlier. */
const FREE_FRACTION_MIN = 0.1;
/** A marker file in the folder of a recreated copy: the removed copy is outdated. */
const OUTDATED = 'outdated';

export class RemovedCopies {
  readonly #copies: string;
  readonly #removed: string;

  /** `folder`: `volumes` in the data directory. */
  constructor(folder: string) {
    this.#copies = join(folder, 'copies');
    this.#removed = join(folder, 'removed');
  }

  /** The copy must be closed. */
  async add(id: string, nowMs: number): Promise<void> {
    const [from, to] = [join(this.#copies, id), join(this.#removed, id)];
    // One that was never complete is useless, and must not replace another.
    if (id.startsWith(SCRATCH_VOLUME) || (await isIncomplete(from))) {
      await deleteCopy(from);
      return;
    }
    await mkdir(this.#removed, { recursive: true, mode: 0o700 });
    await deleteCopy(to);
    await rename(from, to);
    await utimes(to, nowMs / 1000, nowMs / 1000);
  }

  /**
   * Called before this node's copy is opened: restores its removed files, unless there are newer ones or the volume has
   * continued without them.
   */
  async takeBack({ id, generation, copies }: VolumeRecord, node: string): Promise<boolean> {
    const [from, to] = [join(this.#removed, id), join(this.#copies, id)];
    const head = await headOf(from);
    if (head === undefined || !(await isIncomplete(to))) return false;
    // A new writer may have started already. It relies on this copy while the record calls it in sync.
    const isWhole = copies.some((copy) => copy.node === node && copy.state === 'whole');
    if (existsSync(join(from, OUTDATED))) return false;
    if (generation > head.generation && !isWhole) {
      const { mtime } = await stat(from);
      await writeFile(join(from, OUTDATED), '');
      // It still says since when the copy is here.
      await utimes(from, mtime, mtime);
      return false;
    }
    await deleteCopy(to);
    await mkdir(this.#copies, { recursive: true, mode: 0o700 });
    await rename(from, to);
    return true;
  }

  /** The disk space that each takes, which is available to new volumes. */
  async usedBytes(): Promise<[id: string, bytes: number][]> {
    const ids = await namesIn(this.#removed);
    return await Promise.all(
      ids.map(async (id): Promise<[string, number]> => {
        const data = await stat(join(this.#removed, id, 'data')).catch(() => undefined);
        return [id, (data?.blocks ?? 0) * 512];
      }),
    );
  }

  /** Deletes copies removed a day ago, and the oldest ones while the disk is nearly full. Returns true if there were any. */
  async clean(nowMs: number, freePart = (): Promise<number> => freeFractionOf(this.#removed)): Promise<boolean> {
    const ids = await namesIn(this.#removed);
    const aside = await Promise.all(
      ids.map(async (id) => ({ id, atMs: (await unlessMissing(stat(join(this.#removed, id))))?.mtimeMs ?? nowMs })),
    );
    let hasDeleted = false;
    for (const { id, atMs } of aside.toSorted((a, b) => a.atMs - b.atMs)) {
      if (nowMs - atMs < KEPT_MS && (await freePart()) >= FREE_FRACTION_MIN) continue;
      await deleteCopy(join(this.#removed, id));
      hasDeleted = true;
    }
    return hasDeleted;
  }
}

async function freeFractionOf(folder: string): Promise<number> {
  const { bavail, blocks } = await statfs(folder);
  return bavail / blocks;
}

const headOf = async (folder: string): Promise<CopyHead | undefined> =>
  await unlessDamaged(CopyFiles.headIn<CopyHead>(folder));

/** Whether the files are missing or were never filled. Damaged ones may still have the data. */
const isIncomplete = async (folder: string): Promise<boolean> =>
  await CopyFiles.headIn<CopyHead>(folder).then(
    (head) => head === undefined || head.even === 0,
    () => false,
  );
