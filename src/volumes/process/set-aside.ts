/**
 * Copies with writes that the volume in use may not have, in volumes/set-aside/ID/NAME. Nothing here is overwritten, and nothing is deleted
 * until an administrator discards it or the volume is deleted.
 */
import { existsSync } from 'node:fs';
import { mkdir, rename, rmdir, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { SetAside } from '#src/volumes/records/messages.ts';
import { factsIn, readLabel } from './copy-label.ts';
import { deleteCopy, namesIn, syncFolder, unlessDamaged } from './folders.ts';

/** The separator between the time and the cluster in a name. */
const BY = '_';

export class SetAsideCopies {
  readonly #copies: string;
  readonly #folder: string;
  /** By folder. Their files do not change. */
  #known = new Map<string, SetAside>();

  /** `folder`: `volumes` in the data directory. */
  constructor(folder: string) {
    this.#copies = join(folder, 'copies');
    this.#folder = join(folder, 'set-aside');
  }

  /** The copy must be closed. `cluster`: the one that does not know its writes. Returns where it is now. */
  async add(id: string, cluster: string | undefined): Promise<string> {
    const to = join(this.#folder, id, `${new Date().toISOString()}${BY}${cluster ?? ''}`);
    await move(join(this.#copies, id), to);
    return to;
  }

  has(id: string, name: string): boolean {
    return !name.includes('/') && name.includes(BY) && existsSync(join(this.#folder, id, name));
  }

  /** It becomes the copy of this node, which must have none. */
  async takeBack(id: string, name: string): Promise<void> {
    await move(join(this.#folder, id, name), join(this.#copies, id));
  }

  async discard(id: string, name: string): Promise<void> {
    if (!this.has(id, name)) return;
    await deleteCopy(join(this.#folder, id, name));
    await rmdir(join(this.#folder, id)).catch(() => undefined); // It has others.
  }

  /** The volume was deleted. Only the cluster that set a copy aside may discard it; another may simply not know the volume. */
  async discardAll(id: string, cluster: string): Promise<void> {
    for (const name of await namesIn(join(this.#folder, id))) {
      if (!name.endsWith(BY + cluster)) continue;
      // Files that were put into the wrong folder belong to a volume that may still exist.
      const label = await unlessDamaged(readLabel(join(this.#folder, id, name)));
      if ((label?.volume ?? id) === id) await this.discard(id, name);
    }
  }

  /** By volume. */
  async list(): Promise<Map<string, SetAside[]>> {
    const [all, known] = [new Map<string, SetAside[]>(), new Map<string, SetAside>()];
    for (const id of await namesIn(this.#folder))
      for (const name of await namesIn(join(this.#folder, id))) {
        const folder = join(this.#folder, id, name);
        const found = this.#known.get(folder) ?? (await describe(folder, name));
        known.set(folder, found);
        all.set(id, [...(all.get(id) ?? []), found]);
      }
    this.#known = known;
    return all;
  }
}

async function describe(folder: string, name: string): Promise<SetAside> {
  const data = await stat(join(folder, 'data')).catch(() => undefined);
  const facts = await factsIn(folder).catch(() => undefined);
  return { name, writtenAt: (data?.mtime ?? new Date(0)).toISOString(), usedBytes: (data?.blocks ?? 0) * 512, facts };
}

/** After a power cut the copy must not reappear in its old place, since the record has moved on. */
async function move(from: string, to: string): Promise<void> {
  await mkdir(dirname(to), { recursive: true, mode: 0o700 });
  await rename(from, to);
  for (const path of [dirname(to), dirname(dirname(to)), dirname(from)]) await syncFolder(path);
}
