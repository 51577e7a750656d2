/** A reference model of the write-ahead log, without a disk, which defines the effect of each call. */
import type { HardState, RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';
import type { RecoveredRaftState } from '#src/consensus/wal/wal.ts';

export type ModelLogState = Pick<RecoveredRaftState, 'hardState' | 'snapshot' | 'entries'>;
export type ModelLogAppend = { hardState?: HardState; entries: RaftEntry[] };

export const EMPTY_MODEL_LOG: ModelLogState = {
  hardState: { currentTerm: 0, votedFor: undefined, commitIndex: 0 },
  snapshot: undefined,
  entries: [],
};

export const modelLogLastIndex = ({ entries, snapshot }: ModelLogState): number =>
  entries.at(-1)?.index ?? snapshot?.index ?? 0;

export function modelLogAfterAppend(
  { hardState, snapshot, entries }: ModelLogState,
  append: ModelLogAppend,
): ModelLogState {
  const kept = entries.filter(({ index }) => index < (append.entries[0]?.index ?? Infinity));
  return { hardState: append.hardState ?? hardState, snapshot, entries: [...kept, ...append.entries] };
}

export function modelLogAfterSnapshot({ hardState, entries }: ModelLogState, meta: SnapshotMeta): ModelLogState {
  const matches = entries.some(({ index, term }) => index === meta.index && term === meta.term);
  return {
    hardState: { ...hardState, commitIndex: Math.max(hardState.commitIndex, meta.index) },
    snapshot: meta,
    entries: matches ? entries.filter(({ index }) => index > meta.index) : [],
  };
}

/** Describes a log's state, omitting the data of its entries. */
export function describeModelLog({
  hardState: { currentTerm, votedFor, commitIndex },
  snapshot,
  entries,
}: ModelLogState): string {
  const list = entries.map(({ index, term, type, data }) => `${index}/${term}${type[0]}${data.length}`).join(' ');
  const taken = snapshot && `${snapshot.index}/${snapshot.term} of ${snapshot.configuration.voters.join()}`;
  return `term ${currentTerm}, vote ${votedFor}, commit ${commitIndex}, snapshot ${taken}, entries [${list}]`;
}
