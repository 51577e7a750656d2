/**
 * Mistakes that tests and the simulator plant in the log. Each takes the place of a safeguard, and a test shows for each that it is found
 * (test/consensus/wal/mutations.test.ts). The core has an `ack-before-sync`, too: there the answer comes too early, here the promise.
 */
import { SAFEGUARDS, type Safeguards } from './safeguards.ts';

const MISTAKES = {
  /** After a failed sync the log tries again, and believes the disk (Rebello et al., ATC 2020). */
  'retry-failed-sync': {
    async syncBatch(file) {
      try {
        await file.sync();
      } catch {
        await file.sync();
      }
    },
  },
  /** Damage in the middle of the newest segment is cut like a torn tail (Alagappan et al., FAST 2018). */
  'damage-cut-like-torn-tail': { isMissing: () => false },
  /** The note that distinguishes damage in the newest batch from a torn tail is lost in a power cut. */
  // The doubt about a batch that was cut off guards against the same loss, and would hide that this guard is missing.
  'note-not-synced': { syncNote: () => undefined, noteDoubt: () => Promise.resolve(undefined) },
  /** The name of a new segment is not durable when entries in it are acknowledged. */
  'rename-without-directory-sync': { syncNames: () => Promise.resolve() },
  /** The older snapshot and the segments go before the log names the new snapshot. */
  'release-before-snapshot-durable': {
    async replaceSnapshot(record, release) {
      await release();
      await record();
    },
  },
  /** Term and vote are left out of a batch that has entries. */
  'hard-state-not-written': {
    recordsOf(parts, before) {
      const all = SAFEGUARDS.recordsOf(parts, before);
      const hasMore = all.records.some(({ type }) => type === 'entry' || type === 'snapshot');
      const isKept = (record: (typeof all.records)[number]): boolean =>
        record.type !== 'hardState' && (record.type !== 'logEnd' || record.term !== undefined);
      return hasMore ? { ...all, records: all.records.filter(isKept) } : all;
    },
  },
} satisfies Record<string, Partial<Safeguards>>;

/** A member is told that a batch is durable when the disk has not synced it. */
const ACK_BEFORE_SYNC: Partial<Safeguards> = {
  async syncBatch(file, parts) {
    for (const part of parts) if ('resolve' in part) (part.resolve as () => void)();
    await file.sync();
  },
};

export type WalMutation = keyof typeof MISTAKES;
export const WAL_MUTATIONS = Object.keys(MISTAKES) as readonly WalMutation[];

/** The safeguards of a log in which these mistakes are planted; names of mistakes in other parts are passed over. */
export function safeguardsWith(mutations: ReadonlySet<string> = new Set()): Safeguards {
  const all: Record<string, Partial<Safeguards>> = { ...MISTAKES, 'ack-before-sync': ACK_BEFORE_SYNC };
  return Object.assign({}, SAFEGUARDS, ...[...mutations].map((name) => all[name])) as Safeguards;
}
