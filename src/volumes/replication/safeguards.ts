/**
 * The decisions that the safety of volumes depends on, one for each known pitfall. Each is a small function, so that a
 * planted bug can replace it. A test shows for each such bug that the simulator finds it.
 */

export const SAFEGUARDS = {
  // ── the copy ────────────────────────────────────────────────────────────────────────────────

  /** A writer of an older generation may not know that it was replaced. */
  isOld: (generation: number, newest: number): boolean => generation < newest,
  /** A message sent before the last handshake may arrive after it. */
  isCurrent: (isCurrent: boolean): boolean => isCurrent,
  /** A region is written only once its mark is durable; otherwise, after a power cut, nothing shows that it may differ. */
  isMarked: (isMarked: boolean): boolean => isMarked,
  /** A flush is answered when the disk has synced. */
  mustSync: (): boolean => true,
  /** Writes that arrived before a flush may still be in flight to the disk. */
  mustWrite: (isWritten: boolean): boolean => isWritten,
  /** The previous writer's writes that are still in flight would land after newer ones. */
  mustWaitFor: (writing: number): number => writing,
  /** After a power cut, writes that were acknowledged without a flush may be missing. */
  hasLost: (mayHaveLost: boolean): boolean => mayHaveLost,
  /** A restarted copy does not know which lease it granted a moment ago. */
  leaseAfterStartMs: (leaseMs: number): number => leaseMs,

  // ── the writer ──────────────────────────────────────────────────────────────────────────────

  /**
   * Sets of copies as bits. A write also waits for silent copies while the record calls them in sync, since another writer
   * may start from them.
   */
  mustHave: (waiting: number, _silent: number): number => waiting,
  /**
   * A flush covers writes that were acknowledged when they were sent: a copy may have failed one, and still answered the
   * flush.
   */
  mustFinish: (isBehindWrites: boolean): boolean => isBehindWrites,
  /** If the last copy fails an acknowledged write, there is no request to report it to, so all further reads must fail. */
  mustEnd: (isAcknowledged: boolean): boolean => isAcknowledged,
  /** Another writer may have started, unless all in-sync copies have granted a lease. */
  mustBeLeased: (): boolean => true,
  /** The leases that other writers still rely on. */
  waitMs: (busyMs: number): number => busyMs,
  /** Writes that were in flight when the last writer ended may be on some copies only. */
  toResync: (regions: number[]): number[] => regions,
  /** Overlapping writes must end in the same order everywhere, and a region that is copied must not change. */
  mustFollow: (): boolean => true,
  /** A copy that comes back may have writes that nobody else has. */
  marksOfReturned: (marks: Float64Array): Float64Array => marks,
  /**
   * Every copy that was ever complete has an `even` mark. One without has new files, whatever the record says, and lacks
   * everything.
   */
  isEmpty: (even: number): boolean => even === 0,
  /** A record of changes is valid against one state only, and a disk can be rolled back to an earlier one (proof.ts). */
  isProven: (isProven: boolean): boolean => isProven,
  /** Between the heartbeat of a copy and its return to the record, all writes must wait for it. */
  countsWhileJoining: (): boolean => true,
  /** A flush without an excluded copy is answered under a new mark; otherwise nothing on the disks shows which copy has it. */
  mustHaveDurableMark: (hasDurableMark: boolean): boolean => hasDurableMark,

  // ── the record and the bytes (../records/lineage.ts) ────────────────────────────────────────

  /** A copy with writes that the record does not know is never overwritten. */
  isKnown: (isKnown: boolean): boolean => isKnown,
  /** The volume may have grown since the record was written. */
  sizeOf: (recorded: number, found: number): number => Math.max(recorded, found),
  /** No writer notices a replaced disk while the volume is idle. */
  isFoundEmpty: (isEmpty: boolean): boolean => isEmpty,
  /** A copy counts as in sync only when its node has confirmed that. */
  confirmed: (nodes: string[], _record: { copies: { node: string; state: string }[] }): string[] => nodes,

  // ── snapshots ────────────────────────────────────────────────────────────────────────────────────

  /** While the copies begin a snapshot, new writes wait: they would be in it on some copies only. */
  mustWaitForSnapshot: (): boolean => true,
  /** Data that a snapshot needs is saved before it is overwritten. */
  toKeep: (regions: number[]): number[] => regions,
};
export type Safeguards = typeof SAFEGUARDS;

const MISTAKES = {
  /** A copy obeys a writer that was replaced. */
  'old-writer-obeyed': { isOld: () => false, isCurrent: () => true },
  /** Messages from an older link are executed when they finally arrive. */
  'late-messages-obeyed': { isCurrent: () => true },
  /** Data may reach the disk before the mark of its region. */
  'data-before-mark': { isMarked: () => true },
  'flush-without-sync': { mustSync: () => false },
  'flush-before-write': { mustWrite: () => true },
  /** A new writer is accepted while the old one's writes are still in flight. */
  'welcome-before-last-write': { mustWaitFor: () => 0 },
  'power-cut-not-told': { hasLost: () => false },
  'promise-forgotten-at-start': { leaseAfterStartMs: () => 0 },
  /** Writes continue without a silent copy before the record says so. */
  'silent-copy-left-out-early': { mustHave: (waiting, silent) => waiting & ~silent },
  'flush-without-refused-write': { mustFinish: () => false },
  'refused-write-not-told': { mustEnd: () => false },
  'read-without-promise': { mustBeLeased: () => false },
  'takeover-without-waiting': { waitMs: () => 0 },
  'takeover-without-evening-out': { toResync: () => [] },
  'overlapping-at-once': { mustFollow: () => false },
  'own-writes-of-returned-copy-kept': { marksOfReturned: (marks) => new Float64Array(marks.length) },
  /** A copy whose files are gone is treated as intact. */
  'empty-copy-trusted': { isEmpty: () => false },
  /** A copy is taken for the state in which it left, whatever its files say. */
  'rolled-back-copy-trusted': { isProven: () => true },
  'joining-copy-not-waited-for': { countsWhileJoining: () => false },
  'cut-amid-writes': { mustWaitForSnapshot: () => false },
  'cut-overwritten': { toKeep: () => [] },
} satisfies Record<string, Partial<Safeguards>>;

export type VolumeMutation = keyof typeof MISTAKES;
export const VOLUME_MUTATIONS = Object.keys(MISTAKES) as readonly VolumeMutation[];

/** Planted bugs that only an operator's actions reveal. */
const RECORD_MISTAKES = {
  'flush-under-the-old-mark': { mustHaveDurableMark: () => true },
  'unknown-writes-overwritten': { isKnown: () => true },
  'recorded-size-believed': { sizeOf: (recorded) => recorded },
  'idle-empty-copy-stays-whole': { isFoundEmpty: () => false },
  'whole-without-confirmation': {
    confirmed: (_nodes, { copies }) => copies.flatMap(({ node, state }) => (state === 'whole' ? [node] : [])),
  },
} satisfies Record<string, Partial<Safeguards>>;

export type RecordMutation = keyof typeof RECORD_MISTAKES;
export const RECORD_MUTATIONS = Object.keys(RECORD_MISTAKES) as readonly RecordMutation[];

export const safeguardsWith = (mutation?: VolumeMutation | RecordMutation): Safeguards => ({
  ...SAFEGUARDS,
  ...(mutation && { ...MISTAKES, ...RECORD_MISTAKES }[mutation]),
});
