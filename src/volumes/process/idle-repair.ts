/**
 * Volumes that no Pod uses, and that lack a copy. Only a writer makes copies whole, so a node with a whole one writes the volume for that long.
 * Whoever wants the volume meanwhile gets it.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { messageOf } from '#src/base/fault.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { ServedVolume } from './served-volume.ts';

/** While a volume lacks a copy. Otherwise nothing is looked at. */
const LOOK_MS = 5000;
/** The node of the first whole copy begins. The next ones do so many looks later, if nobody has. */
const LOOKS_EACH = 3;
/** Between two attempts, where a copy did not become whole. */
const LOOKS_AFTER = 120;
const POLL_MS = 250;
/** An attempt ends when nothing has come to the copies for so long. */
const STILL_MS = 30_000;

export interface IdleRepairOptions {
  node: () => string;
  records: ReadonlyMap<string, VolumeRecord>;
  /** Somebody waits until this is over. */
  isWanted: (id: string) => boolean;
  lend: (id: string, work: (volume: ServedVolume) => Promise<void>) => Promise<void>;
  log: (message: string) => void;
}

const lacksCopy = ({ writer, source, copies }: VolumeRecord): boolean =>
  writer === undefined && source === undefined && copies.some(({ state }) => state === 'behind');

export class IdleRepair {
  readonly #options: IdleRepairOptions;
  /** How often each volume was seen to lack a copy; below 0 after an attempt. */
  #looks = new Map<string, number>();
  #isLooking = false;
  /** One volume at a time. */
  #isAtWork = false;

  constructor(options: IdleRepairOptions) {
    this.#options = options;
  }

  /** A record has changed. */
  learn(record: VolumeRecord): void {
    if (this.#isLooking || !lacksCopy(record)) return;
    this.#isLooking = true;
    setTimeout(() => this.#look(), LOOK_MS).unref();
  }

  #look(): void {
    this.#isLooking = false;
    const before = this.#looks;
    this.#looks = new Map();
    for (const record of this.#options.records.values()) {
      if (!lacksCopy(record)) continue;
      this.learn(record);
      const looks = (before.get(record.id) ?? -1) + 1;
      this.#looks.set(record.id, looks);
      const whole = record.copies.filter(({ state }) => state === 'whole');
      const place = whole.findIndex(({ node }) => node === this.#options.node());
      if (this.#isAtWork || place === -1 || looks < place * LOOKS_EACH) continue;
      this.#looks.set(record.id, -LOOKS_AFTER);
      void this.#repair(record.id);
    }
  }

  async #repair(id: string): Promise<void> {
    const { lend, log } = this.#options;
    this.#isAtWork = true;
    try {
      await lend(id, (volume) => this.#untilWhole(volume));
    } catch (error) {
      log(`the copies of ${id}, which is not in use, could not be resynced: ${messageOf(error)}`);
    } finally {
      this.#isAtWork = false;
    }
  }

  async #untilWhole(volume: ServedVolume): Promise<void> {
    const { records, isWanted } = this.#options;
    let [missing, changedMs] = ['', performance.now()];
    while (!isWanted(volume.id) && !volume.hasEnded && performance.now() - changedMs < STILL_MS) {
      if (records.get(volume.id)?.copies.every(({ state }) => state === 'whole') === true) return;
      const now = JSON.stringify(volume.missing);
      if (now !== missing) [missing, changedMs] = [now, performance.now()];
      await sleep(POLL_MS);
    }
  }
}
