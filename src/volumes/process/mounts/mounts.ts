/**
 * Records where CSI calls have mounted volumes on this node. The list is stored in a file, so that after a crash the
 * next process mounts them at the same paths.
 */
import { dirname } from 'node:path';
import type { VolumeDisk } from '#src/base/ports/volume-disk.ts';
import { volumeDisk } from '#src/drivers/volume-disk.ts';
import { undefinedIfPathMissing } from '../folders.ts';

export interface StagedVolume {
  id: string;
  path: string;
  /** The file system type, or '' if Pods get the block device itself. */
  type: string;
  flags: string[];
  published: { path: string; isReadOnly: boolean }[];
}

export class StagedVolumeList {
  readonly #disk: VolumeDisk;
  readonly #file: string;
  readonly #staged: Map<string, StagedVolume>;
  #saving: Promise<void> = Promise.resolve();

  private constructor(disk: VolumeDisk, file: string, staged: StagedVolume[]) {
    this.#disk = disk;
    this.#file = file;
    this.#staged = new Map(staged.map((volume) => [volume.id, volume]));
  }

  static async open(file: string, disk = volumeDisk): Promise<StagedVolumeList> {
    const text = (await undefinedIfPathMissing(disk.readFile(file)))?.toString() ?? '[]';
    return new StagedVolumeList(disk, file, JSON.parse(text) as StagedVolume[]);
  }

  get all(): StagedVolume[] {
    return [...this.#staged.values()];
  }

  of(id: string): StagedVolume | undefined {
    return this.#staged.get(id);
  }

  async set(volume: StagedVolume): Promise<void> {
    this.#staged.set(volume.id, volume);
    await this.#save();
  }

  async delete(id: string): Promise<void> {
    // The file may still list the volume if an earlier attempt has failed.
    this.#staged.delete(id);
    await this.#save();
  }

  async #save(): Promise<void> {
    const save = async (): Promise<void> => {
      await this.#disk.writeFile(`${this.#file}.new`, JSON.stringify(this.all), { flush: true });
      await this.#disk.rename(`${this.#file}.new`, this.#file);
      // The rename must be durable. An older list would remount a volume that the kubelet has unstaged, and nothing
      // would ever release it.
      await this.#disk.syncFolder(dirname(this.#file));
    };
    this.#saving = this.#saving.then(save, save);
    await this.#saving;
  }
}
