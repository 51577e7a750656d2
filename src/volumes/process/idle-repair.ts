/**
 * Repairs volumes that lack a copy while no Pod uses them. Only a writer can resync copies, so a node with an in-sync copy
 * becomes the writer for that time. It yields to anyone who wants the volume meanwhile.
 */
import { messageOf } from '#src/base/fault.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { ServedVolume } from './served-volume.ts';

/** The polling interval while a volume lacks a copy. Otherwise nothing is polled. */
const CHECK_MS = 5000;
/** The node with the first in-sync copy starts. Each next one starts this many polls later, if none has. */
const POLLS_PER_RANK = 3;
/** The polls between two attempts, if a copy did not get in sync. */
const POLLS_BETWEEN_ATTEMPTS = 120;
const POLL_MS = 250;
/** An attempt is abandoned if the copies make no progress for this long. */
const STALL_MS = 30_000;

export interface IdleRepairOptions {
  clock: Clock;
  node: () => string;
  records: ReadonlyMap<string, VolumeRecord>;
  /** Another caller is waiting for the volume. */
  isWanted: (id: string) => boolean;
  lend: (id: string, work: (volume: ServedVolume) => Promise<void>) => Promise<void>;
  log: (message: string) => void;
}

const lacksCopy = ({ writer, source, copies }: VolumeRecord): boolean =>
  writer === undefined && source === undefined && copies.some(({ state }) => state === 'behind');

export class IdleRepair {
  readonly #options: IdleRepairOptions;
  /** How often each volume was seen to lack a copy; below 0 after an attempt. */
  #polls = new Map<string, number>();
  #isPolling = false;
  /** One volume at a time. */
  #isRepairing = false;

  constructor(options: IdleRepairOptions) {
    this.#options = options;
  }

  /** A record has changed. */
  learn(record: VolumeRecord): void {
    if (this.#isPolling || !lacksCopy(record)) return;
    this.#isPolling = true;
    this.#options.clock.after(CHECK_MS, () => this.#poll());
  }

  #poll(): void {
    this.#isPolling = false;
    const before = this.#polls;
    this.#polls = new Map();
    for (const record of this.#options.records.values()) {
      if (!lacksCopy(record)) continue;
      this.learn(record);
      const looks = (before.get(record.id) ?? -1) + 1;
      this.#polls.set(record.id, looks);
      const whole = record.copies.filter(({ state }) => state === 'whole');
      const place = whole.findIndex(({ node }) => node === this.#options.node());
      if (this.#isRepairing || place === -1 || looks < place * POLLS_PER_RANK) continue;
      this.#polls.set(record.id, -POLLS_BETWEEN_ATTEMPTS);
      void this.#repair(record.id);
    }
  }

  async #repair(id: string): Promise<void> {
    const { lend, log } = this.#options;
    this.#isRepairing = true;
    try {
      await lend(id, (volume) => this.#untilInSync(volume));
    } catch (error) {
      log(`the copies of ${id}, which is not in use, could not be resynced: ${messageOf(error)}`);
    } finally {
      this.#isRepairing = false;
    }
  }

  async #untilInSync(volume: ServedVolume): Promise<void> {
    const { clock, records, isWanted } = this.#options;
    let [missing, changedMs] = ['', clock.monotonicMs()];
    while (!isWanted(volume.id) && !volume.hasEnded && clock.monotonicMs() - changedMs < STALL_MS) {
      if (records.get(volume.id)?.copies.every(({ state }) => state === 'whole') === true) return;
      const now = JSON.stringify(volume.missing);
      if (now !== missing) [missing, changedMs] = [now, clock.monotonicMs()];
      await pause(clock, POLL_MS);
    }
  }
}
