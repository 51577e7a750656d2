/**
 * Bugs that tests and the simulator can plant in the write-ahead log. Each replaces a safeguard, and a test shows that
 * each is found (test/consensus/wal/mutations.test.ts). The Raft core also has an `ack-before-sync` bug: there the
 * reply is sent too early, and here the append's promise resolves too early.
 */
import { WAL_SAFEGUARDS, type WalSafeguards } from './safeguards.ts';

const MISTAKES = {
  /** Planted bug: the log retries a failed sync and trusts the result (Rebello et al., ATC 2020). */
  'retry-failed-sync': {
    async syncBatch(file) {
      try {
        await file.sync();
      } catch {
        await file.sync();
      }
    },
  },
  /**
   * Planted bug: damage in the middle of the newest segment is truncated like a torn tail (Alagappan et al., FAST
   * 2018).
   */
  'damage-cut-like-torn-tail': { isMissing: () => false },
  /**
   * Planted bug: the end marker, which distinguishes damage in the newest batch from a torn tail, is lost in a power
   * failure.
   */
  // The torn-write marker file is disabled too, because it guards against the same loss and would hide this bug.
  'note-not-synced': { syncNote: () => undefined, noteDoubt: () => Promise.resolve(undefined) },
  /** Planted bug: a new segment's directory entry is not durable when entries in the segment are acknowledged. */
  'rename-without-directory-sync': { syncNames: () => Promise.resolve() },
  /** Planted bug: the older snapshot and segments are released before the log records the new snapshot. */
  'release-before-snapshot-durable': {
    async replaceSnapshot(record, release) {
      await release();
      await record();
    },
  },
  /** Planted bug: term and vote are left out of a batch that has entries. */
  'hard-state-not-written': {
    recordsOf(parts, before) {
      const all = WAL_SAFEGUARDS.recordsOf(parts, before);
      const hasMore = all.records.some(({ type }) => type === 'entry' || type === 'snapshot');
      const isKept = (record: (typeof all.records)[number]): boolean =>
        record.type !== 'hardState' && (record.type !== 'logEnd' || record.term !== undefined);
      return hasMore ? { ...all, records: all.records.filter(isKept) } : all;
    },
  },
} satisfies Record<string, Partial<WalSafeguards>>;

/** A planted bug that reports a batch as durable before the disk has synced it. */
const ACK_BEFORE_SYNC: Partial<WalSafeguards> = {
  async syncBatch(file, parts) {
    for (const part of parts) if ('resolve' in part) (part.resolve as () => void)();
    await file.sync();
  },
};

export type WalPlantedBug = keyof typeof MISTAKES;
export const WAL_PLANTED_BUGS = Object.keys(MISTAKES) as readonly WalPlantedBug[];

/** Returns the safeguards for a log with these bugs planted. Names of bugs in other components are ignored. */
export function walSafeguardsWithBugs(mutations: ReadonlySet<string> = new Set()): WalSafeguards {
  const all: Record<string, Partial<WalSafeguards>> = { ...MISTAKES, 'ack-before-sync': ACK_BEFORE_SYNC };
  return Object.assign({}, WAL_SAFEGUARDS, ...[...mutations].map((name) => all[name])) as WalSafeguards;
}
