/** The records of one batch. A start finds either all of them or none. */
import type { Entry, HardState } from '#src/consensus/raft/types.ts';
import { batchBytesOf, type LogRecord, sectorBytes, type SnapshotRecord } from './format.ts';

export interface BatchPart {
  hardState: HardState | undefined;
  entries: Entry[];
  snapshot: SnapshotRecord | undefined;
}

export interface LogState {
  hardState: HardState;
  snapshot: SnapshotRecord | undefined;
}

/** The records for what is written together: entries and snapshots, and the term and vote when they have changed. */
export function recordsOf(
  parts: readonly BatchPart[],
  before: LogState & { lastIndex: number },
): LogState & { records: LogRecord[] } {
  const records: LogRecord[] = [];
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
  // The log knows of a snapshot that is being installed before consensus does.
  const committed = snapshot?.meta.index ?? 0;
  if (hardState.commitIndex < committed) hardState = { ...hardState, commitIndex: committed };
  // One hard state is enough for a batch, since a start finds all of it or none.
  const last = records.findLast((record) => record.type === 'entry')?.entry;
  const mayTear = last !== undefined && batchBytesOf(records) > sectorBytes;
  if (mayTear) records.unshift({ type: 'logEnd', index: last.index, term: last.term });
  if (!hasEntries) records.push({ type: 'logEnd', index: lastIndex });
  if (hardState !== before.hardState || !hasEntries || mayTear) records.push({ type: 'hardState', hardState });
  return { records, hardState, snapshot };
}
