/**
 * The decisions that the safety of volumes depends on, one for each known pitfall. Each is a small function, so that a
 * planted bug can replace it. A test shows for each such bug that the simulator finds it.
 */

export const VOLUME_SAFEGUARDS = {
  // ── the copy ────────────────────────────────────────────────────────────────────────────────

  /** A writer of an older generation may not know that it was replaced. */
  isOld: (generation: number, newest: number): boolean => generation < newest,
  /** A message sent before the last handshake may arrive after it. */
  isCurrent: (isCurrent: boolean): boolean => isCurrent,
  /** A region is written only once its mark is durable; otherwise, after a power cut, nothing shows that it may differ. */
  isMarked: (isMarked: boolean): boolean => isMarked,
  /** A flush is answered only after the disk has synced. */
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
   * Returns the copies that an operation must still wait for, as a bit set. A write also waits for unresponsive copies
   * while the record lists them as in sync, because another writer may start from them.
   */
  mustHave: (waiting: number, _silent: number): number => waiting,
  /**
   * A flush covers the writes that were acknowledged as soon as they were sent. A copy may have failed such a write and
   * still completed the flush.
   */
  mustFinish: (isBehindWrites: boolean): boolean => isBehindWrites,
  /**
   * If the last in-sync copy fails a write that was already acknowledged, the error cannot be returned to the caller.
   * The writer must then stop, so that all further reads fail.
   */
  mustEnd: (isAcknowledged: boolean): boolean => isAcknowledged,
  /** Another writer may have started, unless all in-sync copies have granted a lease. */
  mustBeLeased: (): boolean => true,
  /** A new writer waits out the leases that other writers still rely on. */
  waitMs: (busyMs: number): number => busyMs,
  /** Writes that were in flight when the last writer stopped may have reached only some copies. */
  toResync: (regions: number[]): number[] => regions,
  /** After a power cut, a block without a valid checksum may be a recent write or damage. Another copy can tell. */
  needsWitness: (hasLostPower: boolean): boolean => hasLostPower,
  /**
   * Overlapping writes must be applied in the same order on all copies, and a region must not change while it is
   * copied.
   */
  mustFollow: (): boolean => true,
  /** A returning copy may have writes that no other copy has. */
  marksOfReturned: (marks: Float64Array): Float64Array => marks,
  /**
   * Every copy that was ever complete has a synced mark. A copy without a synced mark has new files and
   * lacks all data, whatever the volume record says.
   */
  isEmpty: (syncedMark: number): boolean => syncedMark === 0,
  /**
   * A list of changed regions is valid against only one state, and a disk can be rolled back to an earlier one
   * (proof.ts).
   */
  isProven: (isProven: boolean): boolean => isProven,
  /** While a resynced copy is rejoining, all writes must wait for it, even before the record lists it as in sync. */
  countsWhileJoining: (): boolean => true,

  // ── the record and the bytes (../records/lineage.ts) ────────────────────────────────────────

  /** A copy with writes that are not part of the volume's recorded history is never overwritten. */
  isKnown: (isKnown: boolean): boolean => isKnown,
  /** The volume may have grown since its record was written, so the larger size is used. */
  sizeOf: (recorded: number, found: number): number => Math.max(recorded, found),
  /**
   * A copy that its node finds empty must be flagged, because no writer notices a replaced disk while the volume is
   * idle.
   */
  isFoundEmpty: (isEmpty: boolean): boolean => isEmpty,
  /** A copy counts as in sync only when its node has confirmed that. */
  confirmed: (nodes: string[], _record: { copies: { node: string; state: string }[] }): string[] => nodes,

  // ── snapshots ────────────────────────────────────────────────────────────────────────────────────

  /** New writes wait while the copies begin a snapshot. Otherwise they would be part of it on only some copies. */
  mustWaitForSnapshot: (): boolean => true,
  /** Data that a snapshot needs is saved before it is overwritten. */
  toKeep: (regions: number[]): number[] => regions,
};
export type VolumeSafeguards = typeof VOLUME_SAFEGUARDS;

const MISTAKES = {
  /** Planted bug: a volume copy accepts requests from a writer that was replaced. */
  'old-writer-obeyed': { isOld: () => false, isCurrent: () => true },
  /** Planted bug: messages from an older link are executed when they finally arrive. */
  'late-messages-obeyed': { isCurrent: () => true },
  /** Planted bug: data may reach the disk before the mark of its region. */
  'data-before-mark': { isMarked: () => true },
  'flush-without-sync': { mustSync: () => false },
  'flush-before-write': { mustWrite: () => true },
  /** Planted bug: a new writer is accepted while the old writer's writes are still in flight. */
  'welcome-before-last-write': { mustWaitFor: () => 0 },
  'power-cut-not-told': { hasLost: () => false },
  'promise-forgotten-at-start': { leaseAfterStartMs: () => 0 },
  /** Planted bug: writes continue without an unresponsive copy before the volume record marks it as behind. */
  'silent-copy-left-out-early': { mustHave: (waiting, silent) => waiting & ~silent },
  'flush-without-refused-write': { mustFinish: () => false },
  'refused-write-not-told': { mustEnd: () => false },
  'read-without-promise': { mustBeLeased: () => false },
  'takeover-without-waiting': { waitMs: () => 0 },
  'takeover-without-evening-out': { toResync: () => [] },
  'overlapping-at-once': { mustFollow: () => false },
  'own-writes-of-returned-copy-kept': { marksOfReturned: (marks) => new Float64Array(marks.length) },
  /** Planted bug: a volume copy whose files are missing is treated as intact. */
  'empty-copy-trusted': { isEmpty: () => false },
  /** Planted bug: a returning volume copy is assumed to be in the state in which it left, regardless of its files. */
  'rolled-back-copy-trusted': { isProven: () => true },
  'joining-copy-not-waited-for': { countsWhileJoining: () => false },
  'cut-amid-writes': { mustWaitForSnapshot: () => false },
  'cut-overwritten': { toKeep: () => [] },
} satisfies Record<string, Partial<VolumeSafeguards>>;

export type VolumePlantedBug = keyof typeof MISTAKES;
export const VOLUME_PLANTED_BUGS = Object.keys(MISTAKES) as readonly VolumePlantedBug[];

/** Planted bugs that only an operator's actions reveal. */
const RECORD_MISTAKES = {
  'unknown-writes-overwritten': { isKnown: () => true },
  'recorded-size-believed': { sizeOf: (recorded) => recorded },
  'idle-empty-copy-stays-whole': { isFoundEmpty: () => false },
  'whole-without-confirmation': {
    confirmed: (_nodes, { copies }) => copies.flatMap(({ node, state }) => (state === 'whole' ? [node] : [])),
  },
} satisfies Record<string, Partial<VolumeSafeguards>>;

export type VolumeRecordPlantedBug = keyof typeof RECORD_MISTAKES;
export const VOLUME_RECORD_PLANTED_BUGS = Object.keys(RECORD_MISTAKES) as readonly VolumeRecordPlantedBug[];

export const volumeSafeguardsWithBug = (mutation?: VolumePlantedBug | VolumeRecordPlantedBug): VolumeSafeguards => ({
  ...VOLUME_SAFEGUARDS,
  ...(mutation && { ...MISTAKES, ...RECORD_MISTAKES }[mutation]),
});
