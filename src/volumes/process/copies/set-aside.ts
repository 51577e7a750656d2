/**
 * Volume copies with writes that the volume in use may lack, in volumes/set-aside/ID/NAME. Nothing here is overwritten,
 * and nothing is deleted until an administrator discards it or the volume is deleted.
 */
import { join } from 'node:path';
import type { Clock } from '#src/base/ports/clock.ts';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import type { QuarantinedCopyReport } from '#src/volumes/records/messages.ts';
import { readVolumeCopyIdentity, readVolumeCopyMetadata } from './copy-label.ts';
import { deleteVolumeCopyFolder, listFolderIfExists, moveVolumeCopyFolder, pathExists } from '../folders.ts';
import type { VolumeStoragePorts } from '../machine.ts';

/** The separator between the time and the cluster id in the name of a set-aside copy. */
const BY = '_';

export class QuarantinedVolumeCopies {
  readonly #disk: VolumeDisk;
  readonly #clock: Clock;
  readonly #copies: string;
  readonly #folder: string;
  /** The cached descriptions of set-aside copies, keyed by folder. Their files never change. */
  #known = new Map<string, QuarantinedCopyReport>();

  /** `folder` is the `volumes` folder in the data directory. */
  constructor({ disk, clock }: Pick<VolumeStoragePorts, 'disk' | 'clock'>, folder: string) {
    this.#disk = disk;
    this.#clock = clock;
    this.#copies = join(folder, 'copies');
    this.#folder = join(folder, 'set-aside');
  }

  /**
   * Sets a closed copy aside, and returns its new location. `cluster` is the cluster that has no record of its writes.
   */
  async add(id: string, cluster: string | undefined): Promise<string> {
    const to = join(this.#folder, id, `${new Date(this.#clock.wallMs()).toISOString()}${BY}${cluster ?? ''}`);
    await moveVolumeCopyFolder(this.#disk, join(this.#copies, id), to);
    return to;
  }

  async has(id: string, name: string): Promise<boolean> {
    return !name.includes('/') && name.includes(BY) && (await pathExists(this.#disk, join(this.#folder, id, name)));
  }

  /** Makes a set-aside copy this node's active copy. The node must not have one. */
  async takeBack(id: string, name: string): Promise<void> {
    await moveVolumeCopyFolder(this.#disk, join(this.#folder, id, name), join(this.#copies, id));
  }

  async discard(id: string, name: string): Promise<void> {
    if (!(await this.has(id, name))) return;
    await deleteVolumeCopyFolder(this.#disk, join(this.#folder, id, name));
    // The deletion must be durable. The discard request is removed from the volume record once the copy is deleted, so
    // the copy must not reappear after a power cut.
    await this.#disk.syncFolder(join(this.#folder, id));
    await this.#disk.removeEmptyFolder(join(this.#folder, id)).catch(() => undefined); // The volume has other set-aside copies.
  }

  /**
   * Discards the set-aside copies of a deleted volume. Only the cluster that set a copy aside may discard it, because
   * another cluster may simply not know the volume.
   */
  async discardAll(id: string, cluster: string): Promise<void> {
    for (const name of await listFolderIfExists(this.#disk, join(this.#folder, id))) {
      if (!name.endsWith(BY + cluster)) continue;
      // Check the copy's label, because files that were put into the wrong folder belong to another volume, which may
      // still exist.
      const label = await readVolumeCopyIdentity(this.#disk, join(this.#folder, id, name));
      if ((label?.volume ?? id) === id) await this.discard(id, name);
    }
  }

  /** Lists the set-aside copies, keyed by volume. */
  async list(): Promise<Map<string, QuarantinedCopyReport[]>> {
    const all = new Map<string, QuarantinedCopyReport[]>();
    const known = new Map<string, QuarantinedCopyReport>();
    for (const id of await listFolderIfExists(this.#disk, this.#folder))
      for (const name of await listFolderIfExists(this.#disk, join(this.#folder, id))) {
        const folder = join(this.#folder, id, name);
        const found = this.#known.get(folder) ?? (await describe(this.#disk, folder, name));
        known.set(folder, found);
        all.set(id, [...(all.get(id) ?? []), found]);
      }
    this.#known = known;
    return all;
  }
}

async function describe(disk: VolumeDisk, folder: string, name: string): Promise<QuarantinedCopyReport> {
  const data = await disk.stat(join(folder, 'data')).catch(() => undefined);
  const facts = await readVolumeCopyMetadata(disk, folder).catch(() => undefined);
  return { name, writtenAt: new Date(data?.modifiedMs ?? 0).toISOString(), usedBytes: data?.usedBytes ?? 0, facts };
}
