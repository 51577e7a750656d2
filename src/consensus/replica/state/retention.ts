/**
 * Decides how much event history to compact. Every replica samples (revision, time, bytes written). The leader's
 * decision becomes a `compact` command, so that all replicas agree.
 */
import type { Transaction } from '#src/base/store/command.ts';
import { encodeStoreCommand } from '#src/consensus/store/codec.ts';
import {
  COMPACTION_CHECK_FRACTION,
  COMPACTION_FLOORS_DEADLINE_MS,
  RETAINED_HISTORY_BYTES_MIN,
  RETENTION_SAMPLE_INTERVAL_MS,
  RETENTION_SAMPLES_MAX,
  SMALL_DISK_HISTORY_FRACTION,
} from '../settings.ts';
import type { SnapshotterDependencies } from './snapshots.ts';

/**
 * After this many consecutive failures to write the per-kind compaction floors (store/floors.ts), the history is
 * compacted without them.
 */
const FLOOR_ATTEMPTS_MAX = 5;

/** A sample of the store's newest revision at a point in time. */
export interface RevisionAtTime {
  revision: number;
  /** The time of the sample, on this replica's monotonic clock. */
  atMs: number;
}

export type HistoryRetentionSample = RevisionAtTime & {
  /** The bytes of all events up to this revision. */
  writtenBytes: number;
};

/**
 * Adds a sample, unless nothing was written since the last sample. The oldest sample is dropped when there are too
 * many.
 */
export function addRetentionSample(samples: HistoryRetentionSample[], sample: HistoryRetentionSample): void {
  if (samples.at(-1)?.revision === sample.revision) return;
  samples.push(sample);
  if (samples.length > RETENTION_SAMPLES_MAX) samples.shift();
}

/**
 * Returns the revision up to which history can be compacted, or undefined if there is nothing new to compact. Events
 * are kept if they are younger than `retainMs` and within the last `retainBytes`.
 */
export function compactionTarget(options: {
  samples: readonly HistoryRetentionSample[];
  nowMs: number;
  writtenBytes: number;
  compactedRevision: number;
  retainMs: number;
  retainBytes: number;
}): number | undefined {
  const { samples, nowMs, writtenBytes, retainMs, retainBytes } = options;
  let target: number | undefined;
  for (const sample of samples) {
    const old = nowMs - sample.atMs >= retainMs;
    const far = writtenBytes - sample.writtenBytes >= retainBytes;
    if (!old && !far) break;
    target = sample.revision;
  }
  return target !== undefined && target > options.compactedRevision ? target : undefined;
}

/**
 * Takes samples and proposes compactions, periodically and, under load, after a number of bytes. In ten seconds a busy
 * cluster writes several times what it retains, and all of that would go into every snapshot.
 */
export class HistoryRetention {
  readonly #parts: SnapshotterDependencies;
  readonly #retainBytes: number;
  /** True while the per-kind compaction floors are being written. */
  #noting = false;
  #failures = 0;
  #samples: HistoryRetentionSample[] = [];
  #sampleAt = 0;
  #compactAt = 0;
  /** The value of `store.writtenBytes` when the leader last checked whether to compact. */
  #compactedBytes = 0;

  constructor(parts: SnapshotterDependencies) {
    this.#parts = parts;
    const { scarceBytes = Infinity } = parts.wal;
    const part = Math.max(RETAINED_HISTORY_BYTES_MIN, scarceBytes * SMALL_DISK_HISTORY_FRACTION);
    this.#retainBytes = Math.min(parts.settings.retainBytes, part);
  }

  get revisionTimes(): readonly RevisionAtTime[] {
    return this.#samples;
  }

  /** Discards the samples after the state was replaced, since their byte counts do not apply to the new state. */
  replaced(): void {
    this.#samples = [];
  }

  tick(nowMs: number, leads: boolean): void {
    const { revision, writtenBytes, compactedRevision } = this.#parts.store;
    const { retainMs, compactionIntervalMs } = this.#parts.settings;
    const retainBytes = this.#retainBytes;
    const slack = retainBytes * COMPACTION_CHECK_FRACTION;
    const unsampled = writtenBytes - (this.#samples.at(-1)?.writtenBytes ?? 0);
    if (nowMs >= this.#sampleAt || unsampled >= slack) {
      this.#sampleAt = nowMs + RETENTION_SAMPLE_INTERVAL_MS;
      addRetentionSample(this.#samples, { revision, atMs: nowMs, writtenBytes });
    }
    if (!leads || (nowMs < this.#compactAt && writtenBytes - this.#compactedBytes < slack)) return;
    this.#compactAt = nowMs + compactionIntervalMs;
    this.#compactedBytes = writtenBytes;
    const samples = this.#samples;
    const target = compactionTarget({ samples, nowMs, writtenBytes, compactedRevision, retainMs, retainBytes });
    if (target !== undefined && !this.#noting) void this.#compact(target);
  }

  /** Compacts the history up to this revision immediately; leader only. */
  forget(revision: number): void {
    if (revision > this.#parts.store.compactedRevision && !this.#noting) void this.#compact(revision);
  }

  /** Proposes the compaction floors, and returns true once they are applied here. */
  async #write(floors: Transaction): Promise<boolean> {
    const [result] = await this.#parts.writes.propose([floors], { deadlineMs: COMPACTION_FLOORS_DEADLINE_MS });
    return result?.ok === true;
  }

  async #compact(revision: number): Promise<void> {
    const floors = this.#parts.store.floorsThrough(revision);
    if (floors !== undefined) {
      this.#noting = true;
      const isWritten = await this.#write(floors).catch(() => false);
      this.#noting = false;
      this.#failures = isWritten ? 0 : this.#failures + 1;
      // After repeated failures, compact even without the per-kind compaction floors, because memory must stay bounded.
      // Every kind is then treated as recently written, so watches that resume from a compacted revision expire.
      if (!isWritten && this.#failures < FLOOR_ATTEMPTS_MAX) return;
    }
    this.#parts.consensus.propose(encodeStoreCommand({ version: 1, type: 'compact', revision }));
  }
}
