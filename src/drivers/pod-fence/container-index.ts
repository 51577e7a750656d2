/**
 * Which containers belong to which Pod, as empty files named `runtime/pod-containers/UID.ID` in the data directory. The
 * engine knows that too, but it may be down, or wait for the very volume that has stopped answering.
 */
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { listDirectorySorted } from '../process/files.ts';

export interface IndexedContainer {
  podUid: string;
  id: string;
}

export class PodContainerIndex {
  readonly #folder: string;

  constructor(directory: string) {
    this.#folder = join(directory, 'runtime', 'pod-containers');
  }

  list(): IndexedContainer[] {
    return listDirectorySorted(this.#folder).map((name) => {
      const at = name.indexOf('.');
      return { podUid: name.slice(0, at), id: name.slice(at + 1) };
    });
  }

  add(container: IndexedContainer): void {
    if (existsSync(this.#pathOf(container))) return;
    mkdirSync(this.#folder, { recursive: true });
    writeFileSync(this.#pathOf(container), '');
  }

  remove(container: IndexedContainer): void {
    rmSync(this.#pathOf(container), { force: true });
  }

  #pathOf({ podUid, id }: IndexedContainer): string {
    return join(this.#folder, `${podUid}.${id}`);
  }
}
