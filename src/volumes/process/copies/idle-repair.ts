/**
 * Resyncs and compares the copies of volumes that no Pod uses. Only a writer can do that, so a node with a copy
 * temporarily becomes the writer. It yields to any other caller that needs the volume meanwhile.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import { isVolumeVerifyPending, type VolumeRecord } from '#src/volumes/record.ts';
import type { ServedVolume } from '../devices/served-volume.ts';

/** The polling interval while a volume needs a writer. Otherwise nothing is polled. */
const CHECK_MS = 5000;
/**
 * The node with the first in-sync copy attempts the repair first. Each further node waits this many more polls, and
 * starts only if no other node has started.
 */
const POLLS_PER_RANK = 3;
/** The number of polls between two attempts, if a copy did not get in sync. */
const POLLS_BETWEEN_ATTEMPTS = 120;
const POLL_MS = 250;
/** An attempt is abandoned if the copies make no progress for this long. */
const STALL_MS = 30_000;
/** The delay from process start to the first comparison of the copies, and the interval between later comparisons. */
const FIRST_COMPARISON_MS = 10 * 60_000;
const COMPARISON_MS = 24 * 60 * 60_000;

export interface IdleVolumeRepairOptions {
  clock: Clock;
  node: () => string;
  records: ReadonlyMap<string, VolumeRecord>;
  /** Whether another caller is waiting for the volume. */
  isWanted: (id: string) => boolean;
  /** Whether this node's copy has damaged blocks, which only a writer can repair. */
  isDamaged: (id: string) => boolean;
  lend: (id: string, work: (volume: ServedVolume) => Promise<void>) => Promise<void>;
  log: (message: string) => void;
}

const isUnused = ({ writer, source }: VolumeRecord): boolean => writer === undefined && source === undefined;
const lacksCopy = ({ copies }: VolumeRecord): boolean => copies.some(({ state }) => state === 'behind');
const inSyncNodes = ({ copies }: VolumeRecord): string[] =>
  copies.flatMap(({ node, state }) => (state === 'whole' ? [node] : []));

export class IdleVolumeRepair {
  readonly #options: IdleVolumeRepairOptions;
  /**
   * For each volume, the number of polls that found it in need of a writer. The count is negative during the pause
   * after a repair attempt.
   */
  #polls = new Map<string, number>();
  #isPolling = false;
  /** Whether a repair is running. Only one volume is repaired at a time. */
  #isRepairing = false;
  /** Volumes whose daily comparison is due. */
  #due = new Set<string>();
  #nextComparison: Timer | undefined;
  /** For each volume, the `kontiki volume verify` request that the last attempt was made for. */
  #attempted = new Map<string, number | undefined>();

  constructor(options: IdleVolumeRepairOptions) {
    this.#options = options;
  }

  start(): void {
    this.#compareAfter(FIRST_COMPARISON_MS);
  }

  stop(): void {
    this.#nextComparison?.cancel();
  }

  #compareAfter(delayMs: number): void {
    const { clock, records, node } = this.#options;
    this.#nextComparison = clock.after(delayMs, () => {
      const own = [...records.values()].filter((record) => {
        return isUnused(record) && record.formatted === true && inSyncNodes(record)[0] === node();
      });
      this.#due = new Set(own.map(({ id }) => id));
      for (const record of own) this.learn(record);
      this.#compareAfter(COMPARISON_MS);
    });
  }

  #needsWriter(record: VolumeRecord): boolean {
    return isUnused(record) && (this.#needsRepair(record) || this.#due.has(record.id));
  }

  #needsRepair(record: VolumeRecord): boolean {
    const mayRepairDamage = record.copies.length > 1 && this.#options.isDamaged(record.id);
    return lacksCopy(record) || isVolumeVerifyPending(record) || mayRepairDamage;
  }

  /** Called when a volume record has changed, and while a copy is damaged. */
  learn(record: VolumeRecord): void {
    if (this.#isPolling || !this.#needsWriter(record)) return;
    this.#isPolling = true;
    this.#options.clock.after(CHECK_MS, () => this.#poll());
  }

  #poll(): void {
    this.#isPolling = false;
    const before = this.#polls;
    this.#polls = new Map();
    const { records, node } = this.#options;
    this.#attempted = new Map([...this.#attempted].filter(([id]) => records.has(id)));
    for (const record of records.values()) {
      if (!this.#needsWriter(record)) continue;
      this.learn(record);
      const { id, verifyRequest } = record;
      let polls = (before.get(id) ?? -1) + 1;
      // A user is waiting on a new verify request, so it ends the pause after an attempt.
      if (verifyRequest !== this.#attempted.get(id)) polls = Math.max(0, polls);
      this.#polls.set(id, polls);
      // Nodes whose copies are not in sync also attempt the repair, after all other nodes. The in-sync copies may all
      // be on agents, and the cluster never makes an agent a temporary writer.
      const rank = [...new Set([...inSyncNodes(record), ...record.copies.map((copy) => copy.node)])].indexOf(node());
      if (this.#isRepairing || rank === -1 || polls < rank * POLLS_PER_RANK) continue;
      this.#polls.set(id, -POLLS_BETWEEN_ATTEMPTS);
      this.#attempted.set(id, verifyRequest);
      void this.#repair(id);
    }
  }

  async #repair(id: string): Promise<void> {
    const { lend, log } = this.#options;
    this.#isRepairing = true;
    const isComparisonDue = this.#due.delete(id);
    try {
      await lend(id, async (volume) => {
        if (isComparisonDue) volume.compareNow();
        // Only an attempt that failed is followed by a pause.
        if (await this.#untilDone(volume)) this.#polls.delete(id);
      });
    } catch (error) {
      log(`failed to resync or verify the replicas of the idle volume ${id}: ${errorMessageOf(error)}`);
    } finally {
      this.#isRepairing = false;
    }
  }

  /** Waits until the repair is complete. Returns false if it gave up first. */
  async #untilDone(volume: ServedVolume): Promise<boolean> {
    const { clock, records, isWanted } = this.#options;
    let progress = '';
    let changedMs = clock.monotonicMs();
    while (!isWanted(volume.id) && !volume.hasEnded && clock.monotonicMs() - changedMs < STALL_MS) {
      const record = records.get(volume.id);
      if (record !== undefined && !this.#needsRepair(record) && !volume.isComparing) return true;
      const now = JSON.stringify([volume.missing, volume.comparedRegions]);
      if (now !== progress) {
        progress = now;
        changedMs = clock.monotonicMs();
      }
      await pause(clock, POLL_MS);
    }
    return false;
  }
}
