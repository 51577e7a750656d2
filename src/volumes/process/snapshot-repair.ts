/**
 * Every copy of a volume gets every snapshot of it: a copy that was added, moved, rebuilt, or away when a snapshot was taken fetches it
 * from a node that has it. The leader then finds it in this node's report, and records that (../records/lineage.ts).
 * Read next: received-snapshots.ts (the files).
 */
import { messageOf } from '#src/base/fault.ts';
import type { Piece } from '#src/base/ports/volume-process.ts';
import { snapshotsToKeep, type VolumeRecord } from '#src/volumes/record.ts';
import type { ProcessProblems } from '#src/volumes/records/process-problems.ts';
import type { SnapshotFiles } from './snapshot-files.ts';

/** After a change of a record, and after a failure. */
const [SOON_MS, RETRY_MS] = [500, 10_000];

export interface SnapshotRepairOptions {
  records: ReadonlyMap<string, VolumeRecord>;
  /** Of the copy on this node; undefined: it has none that is open. */
  snapshotsOf: (id: string) => SnapshotFiles | undefined;
  read: (of: { volume: string; name: string; since?: string }) => AsyncIterable<Piece>;
  problems: ProcessProblems;
  changed: () => void;
}

export class SnapshotRepair {
  readonly #options: SnapshotRepairOptions;
  /** MiB that have come since this process began, by volume, while it lacks a snapshot. */
  readonly receivedMiB = new Map<string, number>();
  #timer: NodeJS.Timeout | undefined;
  /** One snapshot at a time. */
  #state: 'idle' | 'working' | 'working, and due again' | 'stopped' = 'idle';

  constructor(options: SnapshotRepairOptions) {
    this.#options = options;
  }

  /** A record has changed, or a copy was opened. */
  wake(afterMs = SOON_MS): void {
    if (this.#state === 'working') this.#state = 'working, and due again';
    if (this.#state === 'idle') this.#timer ??= setTimeout(() => void this.#run(), afterMs).unref();
  }

  stop(): void {
    this.#state = 'stopped';
    clearTimeout(this.#timer);
  }

  async #run(): Promise<void> {
    this.#timer = undefined;
    this.#state = 'working';
    const failures = new Map<string, string>();
    for (const id of [...this.#options.records.keys()])
      await this.#repair(id).catch((error: unknown) => failures.set(id, messageOf(error)));
    this.#options.problems.replace('snapshots', failures);
    const state = this.#state as string;
    if (state === 'stopped') return;
    this.#state = 'idle';
    if (failures.size > 0) this.wake(RETRY_MS);
    else if (state !== 'working') this.wake();
  }

  /** The oldest first: of the next one only the differences are sent. One that fails does not hold up the others. */
  async #repair(volume: string): Promise<void> {
    const { records, snapshotsOf, read, changed } = this.#options;
    const [record, here] = [records.get(volume), snapshotsOf(volume)];
    if (record === undefined || here === undefined) return;
    const lacking = snapshotsToKeep(record).filter(({ id }) => !here.has(id));
    let failure: unknown;
    for (const { id: name, mark = 0, bytes } of lacking.toSorted((a, b) => a.mark! - b.mark!)) {
      try {
        await here.received.receive({ name, mark, bytes, revision: record.revision ?? 0 }, (since) =>
          this.#counted(volume, read({ volume, name, ...(since !== undefined && { since }) })),
        );
      } catch (error) {
        failure ??= error;
      }
      // It may have been deleted meanwhile.
      here.learn(records.get(volume) ?? record);
      changed();
    }
    if (failure !== undefined) throw failure;
    if (this.receivedMiB.delete(volume)) changed();
  }

  async *#counted(volume: string, content: AsyncIterable<Piece>): AsyncGenerator<Piece> {
    for await (const piece of content) {
      this.receivedMiB.set(volume, (this.receivedMiB.get(volume) ?? 0) + piece.bytes.length / 1024 ** 2);
      this.#options.changed();
      yield piece;
    }
  }
}
