/** Runs a node's uploads of each volume one after the other, since an upload drops the snapshots before its own. */
import { KontikiError } from '#src/base/errors.ts';
import type { SnapshotInUse } from './snapshot-owners.ts';

export class UploadQueue {
  /** The last upload that was asked for, and the snapshot of the one that runs, by volume. */
  readonly #last = new Map<string, { name: string; turn: Promise<unknown> }>();
  readonly #running = new Map<string, string>();

  /** The snapshots of the uploads that run, or will run. */
  get snapshots(): SnapshotInUse[] {
    return [
      ...[...this.#running].map(([volume, name]) => ({ volume, name })),
      ...[...this.#last].map(([volume, { name }]) => ({ volume, name })),
    ];
  }

  /** Only the newest of the waiting uploads runs, or a slow link would make the queue grow. @throws BACKUP_REPLACED. */
  async run<T>({ volume, name }: Required<SnapshotInUse>, upload: () => Promise<T>): Promise<T> {
    const begin = (): Promise<T> => {
      this.#running.set(volume, name);
      return upload().finally(() => this.#running.delete(volume));
    };
    const start = async (): Promise<T> => {
      if (this.#last.get(volume)?.turn === turn) return await begin();
      throw new KontikiError('BACKUP_REPLACED', 'a newer backup has taken the place of its upload', 'later');
    };
    const turn: Promise<T> = this.#last.get(volume)?.turn.then(start, start) ?? begin();
    this.#last.set(volume, { name, turn });
    try {
      return await turn;
    } finally {
      if (this.#last.get(volume)?.turn === turn) this.#last.delete(volume);
    }
  }
}
