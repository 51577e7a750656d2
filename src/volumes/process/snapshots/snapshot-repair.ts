/**
 * Makes sure that every copy of a volume has every snapshot. A copy that was added, moved, rebuilt, or unreachable when
 * a snapshot was taken fetches it from a node that has it. The leader then sees the snapshot in this node's report, and
 * records it (src/volumes/records/lineage.ts).
 * Read next: received-snapshots.ts (the files).
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { SnapshotReadOptions, VolumeExtent } from '#src/base/ports/volume-process.ts';
import { type VolumeRecord, volumeSnapshotsToKeep } from '#src/volumes/record.ts';
import type { VolumeProcessProblems } from '#src/volumes/records/process-problems.ts';
import type { VolumeCopySnapshotFiles } from './snapshot-files.ts';
import { LOST_BLOCKS_TRAVEL } from './snapshot-healing.ts';

/** The delays before a snapshot repair: after a volume record has changed, and after a failure. */
const SOON_MS = 500;
const RETRY_MS = 10_000;

export interface VolumeSnapshotRepairOptions {
  clock: Clock;
  records: ReadonlyMap<string, VolumeRecord>;
  /** Returns the snapshots of this node's copy, or undefined if it has no open copy. */
  snapshotsOf: (id: string) => VolumeCopySnapshotFiles | undefined;
  read: (of: { volume: string; name: string; since?: string } & SnapshotReadOptions) => AsyncIterable<VolumeExtent>;
  problems: VolumeProcessProblems;
  changed: () => void;
}

export class VolumeSnapshotRepair {
  readonly #options: VolumeSnapshotRepairOptions;
  /** For each volume that lacks a snapshot, the MiB received since this process started. */
  readonly receivedMiB = new Map<string, number>();
  #timer: Timer | undefined;
  /** The state of the repair loop, which fetches one snapshot at a time. */
  #state: 'idle' | 'working' | 'working, and due again' | 'stopped' = 'idle';

  constructor(options: VolumeSnapshotRepairOptions) {
    this.#options = options;
  }

  /** Schedules a repair run. Call it when a record has changed or a copy was opened. */
  wake(afterMs = SOON_MS): void {
    if (this.#state === 'working') this.#state = 'working, and due again';
    if (this.#state === 'idle') this.#timer ??= this.#options.clock.after(afterMs, () => void this.#run());
  }

  stop(): void {
    this.#state = 'stopped';
    this.#timer?.cancel();
  }

  async #run(): Promise<void> {
    this.#timer = undefined;
    this.#state = 'working';
    const failures = new Map<string, string>();
    for (const id of [...this.#options.records.keys()])
      await this.#repair(id).catch((error: unknown) => failures.set(id, errorMessageOf(error)));
    this.#options.problems.replace('snapshots', failures);
    const state = this.#state as string;
    if (state === 'stopped') return;
    this.#state = 'idle';
    if (failures.size > 0) this.wake(RETRY_MS);
    else if (state !== 'working') this.wake();
  }

  /**
   * Fetches a volume's missing snapshots, oldest first, so that each later snapshot needs only its differences. One
   * snapshot's failure does not block the remaining snapshots.
   */
  async #repair(volume: string): Promise<void> {
    const { records, snapshotsOf, read, changed } = this.#options;
    const record = records.get(volume);
    const here = snapshotsOf(volume);
    if (record === undefined || here === undefined) return;
    const lacking = volumeSnapshotsToKeep(record).filter(({ id }) => !here.has(id));
    let failure: unknown;
    for (const { id: name, mark = 0, bytes } of lacking.toSorted((a, b) => a.mark! - b.mark!)) {
      try {
        await here.received.receive({ name, mark, bytes, revision: record.revision ?? 0 }, (since) =>
          this.#counted(volume, read({ volume, name, ...LOST_BLOCKS_TRAVEL, ...(since !== undefined && { since }) })),
        );
      } catch (error) {
        failure ??= error;
      }
      // The snapshot may have been deleted meanwhile.
      here.learn(records.get(volume) ?? record);
      changed();
    }
    if (failure !== undefined) throw failure;
    if (this.receivedMiB.delete(volume)) changed();
  }

  async *#counted(volume: string, content: AsyncIterable<VolumeExtent>): AsyncGenerator<VolumeExtent> {
    for await (const piece of content) {
      this.receivedMiB.set(volume, (this.receivedMiB.get(volume) ?? 0) + piece.bytes.length / 1024 ** 2);
      this.#options.changed();
      yield piece;
    }
  }
}
