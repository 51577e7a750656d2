/**
 * Where CSI calls have mounted volumes on this node. Stored in a file, so that after a crash the next process mounts them at
 * the same paths.
 */
import { readFile, rename, writeFile } from 'node:fs/promises';
import { unlessMissing } from './folders.ts';

export interface StagedVolume {
  id: string;
  path: string;
  /** '': the Pods get the device itself. */
  type: string;
  flags: string[];
  published: { path: string; isReadOnly: boolean }[];
}

export class Mounts {
  readonly #file: string;
  readonly #staged: Map<string, StagedVolume>;
  #saving: Promise<void> = Promise.resolve();

  private constructor(file: string, staged: StagedVolume[]) {
    this.#file = file;
    this.#staged = new Map(staged.map((volume) => [volume.id, volume]));
  }

  static async open(file: string): Promise<Mounts> {
    const text = (await unlessMissing(readFile(file, 'utf8'))) ?? '[]';
    return new Mounts(file, JSON.parse(text) as StagedVolume[]);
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
    if (this.#staged.delete(id)) await this.#save();
  }

  async #save(): Promise<void> {
    const save = async (): Promise<void> => {
      await writeFile(`${this.#file}.new`, JSON.stringify(this.all), { mode: 0o600, flush: true });
      await rename(`${this.#file}.new`, this.#file);
    };
    this.#saving = this.#saving.then(save, save);
    await this.#saving;
  }
}
