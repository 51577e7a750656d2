/**
 * Holds up requests to the recorded disks, as a slow disk would, so that other things can happen first: the client's
 * answer before a flush, and the journal and other files before a write of data.
 */
import { type DiskHolds, HELD_FLUSHES_MAX } from '#src/base/crash-states.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';

/** The journal can depend on the held write after all, as after a truncation inside a page. Then only this ends the wait. */
const OVERTAKE_MS_MAX = 1000;
const OVERTAKEN_WRITES_MAX = 24;
/** The first bytes of a transaction of ext4, and of a log record of XFS. */
const JOURNAL_MAGICS = [0xc03b3998, 0xfeedbabe];

export class HeldRequests {
  /** Why a write could not be overtaken. The record would lack states, so it must not be used. */
  failure: string | undefined;
  readonly #clock: Pick<Clock, 'after'>;
  readonly #overtake: (files: number) => Promise<unknown>;
  readonly #releases = new Set<() => void>();
  /** The disks that have got a write since their last flush. */
  readonly #written = new Set<number>();
  /** The disks on which a transaction has begun since then. Only its first block can be told from data. */
  readonly #committing = new Set<number>();
  #holds: DiskHolds = {};
  #heldCount = 0;
  #overtaking: Promise<unknown> | undefined;

  constructor(clock: Pick<Clock, 'after'>, overtake: (files: number) => Promise<unknown>) {
    this.#clock = clock;
    this.#overtake = overtake;
  }

  /** Releases what is held. Resolves when no program of ours uses the file systems, which can then be unmounted. */
  async change(holds: DiskHolds): Promise<void> {
    this.#holds = holds;
    this.#heldCount = 0;
    this.#committing.clear();
    await this.#overtaking;
    for (const release of this.#releases) release();
  }

  /** A flush without a write before it makes nothing durable, and is not worth the wait. */
  flush(disk: number, carryOut: () => void): void {
    const { flushMs } = this.#holds;
    this.#committing.delete(disk);
    if (this.#written.delete(disk) && flushMs !== undefined && this.#heldCount < HELD_FLUSHES_MAX)
      this.#hold(flushMs, carryOut);
    else carryOut();
  }

  /**
   * Returns true if the write is held. A sync begins with its file's data, and the first request for that is
   * held. The application waits for it, and all that it has changed before is still in the page cache.
   */
  write(disk: number, data: Uint8Array, carryOut: () => void): boolean {
    const { overtakingFiles } = this.#holds;
    if (isJournal(data)) this.#committing.add(disk);
    const isFirst = !this.#committing.has(disk) && this.#overtaking === undefined;
    this.#written.add(disk);
    if (overtakingFiles === undefined || !isFirst || this.#heldCount >= OVERTAKEN_WRITES_MAX) {
      carryOut();
      return false;
    }
    const release = this.#hold(OVERTAKE_MS_MAX, () => {
      this.#written.add(disk);
      carryOut();
    });
    this.#overtaking = this.#overtake(overtakingFiles)
      .catch((error: unknown) => (this.failure = errorMessageOf(error)))
      .finally(() => {
        this.#overtaking = undefined;
        release();
      });
    return true;
  }

  #hold(ms: number, carryOut: () => void): () => void {
    const release = (): void => {
      timer.cancel();
      if (this.#releases.delete(release)) carryOut();
    };
    const timer = this.#clock.after(ms, release);
    this.#releases.add(release);
    this.#heldCount += 1;
    return release;
  }
}

const isJournal = (data: Uint8Array): boolean =>
  JOURNAL_MAGICS.includes(new DataView(data.buffer, data.byteOffset).getUint32(0));
