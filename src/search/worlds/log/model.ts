/** A reference model of the write-ahead log, without a disk, which defines the effect of each call. */
import type { HardState, RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';
import type { RecoveredRaftState } from '#src/consensus/wal/wal.ts';

export type WalModelState = Pick<RecoveredRaftState, 'hardState' | 'snapshot' | 'entries'>;
export type WalModelAppend = { hardState?: HardState; entries: RaftEntry[] };

export const EMPTY_WAL_MODEL: WalModelState = {
  hardState: { currentTerm: 0, votedFor: undefined, commitIndex: 0 },
  snapshot: undefined,
  entries: [],
};

export const walModelLastIndex = ({ entries, snapshot }: WalModelState): number =>
  entries.at(-1)?.index ?? snapshot?.index ?? 0;

export function walModelAfterAppend(
  { hardState, snapshot, entries }: WalModelState,
  append: WalModelAppend,
): WalModelState {
  const kept = entries.filter(({ index }) => index < (append.entries[0]?.index ?? Infinity));
  return { hardState: append.hardState ?? hardState, snapshot, entries: [...kept, ...append.entries] };
}

export function walModelAfterSnapshot({ hardState, entries }: WalModelState, meta: SnapshotMeta): WalModelState {
  const matches = entries.some(({ index, term }) => index === meta.index && term === meta.term);
  return {
    hardState: { ...hardState, commitIndex: Math.max(hardState.commitIndex, meta.index) },
    snapshot: meta,
    entries: matches ? entries.filter(({ index }) => index > meta.index) : [],
  };
}

/** Describes a log's state, omitting the data of its entries. */
export function describeWalModel({
  hardState: { currentTerm, votedFor, commitIndex },
  snapshot,
  entries,
}: WalModelState): string {
  const list = entries.map(({ index, term, type, data }) => `${index}/${term}${type[0]}${data.length}`).join(' ');
  const taken = snapshot && `${snapshot.index}/${snapshot.term} of ${snapshot.configuration.voters.join()}`;
  return `term ${currentTerm}, vote ${votedFor}, commit ${commitIndex}, snapshot ${taken}, entries [${list}]`;
}
