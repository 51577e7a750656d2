/** Builds the records of one log batch. Recovery finds either all of a batch's records or none. */
import type { HardState, RaftEntry } from '#src/consensus/raft/types.ts';
import { maxWalBatchBytes, type WalRecord, walSectorBytes, type WalSnapshotRecord } from './format.ts';

export interface WalBatchPart {
  hardState: HardState | undefined;
  entries: RaftEntry[];
  snapshot: WalSnapshotRecord | undefined;
}

export interface WalMetadataState {
  hardState: HardState;
  snapshot: WalSnapshotRecord | undefined;
}

/**
 * Returns the records for the parts that are written together: entries, snapshots, and the term and vote if they have
 * changed.
 */
export function buildWalBatchRecords(
  parts: readonly WalBatchPart[],
  before: WalMetadataState & { lastIndex: number },
): WalMetadataState & { records: WalRecord[] } {
  const records: WalRecord[] = [];
  let { hardState, snapshot, lastIndex } = before;
  let hasEntries = false;
  for (const part of parts) {
    for (const entry of part.entries) records.push({ type: 'entry', entry });
    hasEntries ||= part.entries.length > 0;
    if (part.hardState !== undefined) hardState = part.hardState;
    if (part.snapshot !== undefined) {
      snapshot = part.snapshot;
      if (!snapshot.keepsLog) lastIndex = snapshot.meta.index;
      records.push({ type: 'snapshot', snapshot });
    }
  }
  // Raise the commit index to the snapshot's, because the log learns of an installed snapshot before the Raft core
  // does.
  const committed = snapshot?.meta.index ?? 0;
  if (hardState.commitIndex < committed) hardState = { ...hardState, commitIndex: committed };
  // One hard state record per batch is enough, since recovery finds the whole batch or nothing.
  const last = records.findLast((record) => record.type === 'entry')?.entry;
  const mayTear = last !== undefined && maxWalBatchBytes(records) > walSectorBytes;
  if (mayTear) records.unshift({ type: 'logEnd', index: last.index, term: last.term });
  if (!hasEntries) records.push({ type: 'logEnd', index: lastIndex });
  if (hardState !== before.hardState || !hasEntries || mayTear) records.push({ type: 'hardState', hardState });
  return { records, hardState, snapshot };
}
