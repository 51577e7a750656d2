/**
 * The decisions on which the safety of volumes hangs, one for each trap. Each is a small function, so that a mistake can take its place:
 * the simulator has to find each of them. A test shows for each mistake that it is found.
 */

export const SAFEGUARDS = {
  // ── the copy ────────────────────────────────────────────────────────────────────────────────

  /** A writer of an older generation may not know that it was replaced. */
  isOld: (generation: number, newest: number): boolean => generation < newest,
  /** What was sent before the last greeting may arrive later. */
  isCurrent: (isCurrent: boolean): boolean => isCurrent,
  /** A region is written only when its mark is on the disk: after a power cut nobody else knows that it may differ. */
  isMarked: (isMarked: boolean): boolean => isMarked,
  /** A flush is answered when the disk has synced. */
  mustSync: (): boolean => true,
  /** Writes that came before a flush may be on their way to the disk still. */
  mustWrite: (isWritten: boolean): boolean => isWritten,
  /** Writes of the writer before that are still on their way to the disk would land after newer ones. */
  mustWaitFor: (writing: number): number => writing,
  /** After a power cut, writes that were acknowledged without a flush may be missing. */
  hasLost: (mayHaveLost: boolean): boolean => mayHaveLost,
  /** A copy that was started again does not know what it promised a moment ago. */
  leaseAfterStartMs: (leaseMs: number): number => leaseMs,

  // ── the writer ──────────────────────────────────────────────────────────────────────────────

  /** Sets of copies as bits. A write waits for silent ones, too, while the record calls them whole: another writer may begin from them. */
  mustHave: (waiting: number, _silent: number): number => waiting,
  /** A flush covers writes that were acknowledged when they were sent: a copy may have refused one, and answered the flush. */
  mustFinish: (isBehindWrites: boolean): boolean => isBehindWrites,
  /** A write that was acknowledged, and that the last copy has refused, cannot be told to anybody: nothing may be read any more. */
  mustEnd: (isAcknowledged: boolean): boolean => isAcknowledged,
  /** Another writer may have begun unless all whole copies have promised that none has. */
  mustBeLeased: (): boolean => true,
  /** The promises that others still rely on. */
  waitMs: (busyMs: number): number => busyMs,
  /** Writes that were under way when the last writer ended may be on some copies only. */
  toResync: (regions: number[]): number[] => regions,
  /** Overlapping writes must end in the same order everywhere, and a region that is copied must not change. */
  mustFollow: (): boolean => true,
  /** A copy that comes back may have writes that nobody else has. */
  marksOfReturned: (marks: Float64Array): Float64Array => marks,
  /** All copies that were ever complete know an `even`. One without has new files, whatever the record says: it lacks everything. */
  isEmpty: (even: number): boolean => even === 0,
  /** Between the heartbeat of a copy and its return to the record, all writes must wait for it. */
  countsWhileJoining: (): boolean => true,
  /** A flush without a copy that has left is answered under a new mark: otherwise nothing on the disks says which copy has it. */
  mustHaveDurableMark: (hasDurableMark: boolean): boolean => hasDurableMark,

  // ── the record and the bytes (../records/lineage.ts) ────────────────────────────────────────

  /** A copy with writes that the record does not know is never overwritten. */
  isKnown: (isKnown: boolean): boolean => isKnown,
  /** The volume may have grown since the record was written. */
  sizeOf: (recorded: number, found: number): number => Math.max(recorded, found),
  /** No writer notices a replaced disk while the volume is idle. */
  isFoundEmpty: (isEmpty: boolean): boolean => isEmpty,
  /** A copy counts as whole only when its node has confirmed that. */
  confirmed: (nodes: string[], _record: { copies: { node: string; state: string }[] }): string[] => nodes,

  // ── snapshots ────────────────────────────────────────────────────────────────────────────────────

  /** While the copies begin a snapshot, new writes wait: they would be in it on some copies only. */
  mustWaitForSnapshot: (): boolean => true,
  /** What a snapshot needs is kept before it is overwritten. */
  toKeep: (regions: number[]): number[] => regions,
};
export type Safeguards = typeof SAFEGUARDS;

const MISTAKES = {
  /** A copy obeys a writer that was replaced. */
  'old-writer-obeyed': { isOld: () => false, isCurrent: () => true },
  /** Messages that were sent over an older link are carried out when they arrive at last. */
  'late-messages-obeyed': { isCurrent: () => true },
  /** Data may reach the disk before the mark of its region. */
  'data-before-mark': { isMarked: () => true },
  'flush-without-sync': { mustSync: () => false },
  'flush-before-write': { mustWrite: () => true },
  /** A new writer is welcomed while writes of the old one are on their way to the disk. */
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
  /** A copy whose files are gone is taken as it was before. */
  'empty-copy-trusted': { isEmpty: () => false },
  'joining-copy-not-waited-for': { countsWhileJoining: () => false },
  'cut-amid-writes': { mustWaitForSnapshot: () => false },
  'cut-overwritten': { toKeep: () => [] },
} satisfies Record<string, Partial<Safeguards>>;

export type VolumeMutation = keyof typeof MISTAKES;
export const VOLUME_MUTATIONS = Object.keys(MISTAKES) as readonly VolumeMutation[];

/** Mistakes that only the actions of an operator show. */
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
