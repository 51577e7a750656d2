/**
 * Generates random calls to the write-ahead log for its simulation (`--world log`). All bytes are derived from index
 * and term, so whatever recovery finds can be verified.
 */
import type { RaftEntry, SnapshotMeta } from '#src/consensus/raft/types.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { pickWithPrng } from '../../modelled.ts';
import { walModelLastIndex, type WalModelAppend, type WalModelState } from './model.ts';

const CONFIGURATION = { voters: ['n1', 'n2', 'n3'], votersOutgoing: [], learners: [], addresses: {} };
const CONFIGURATION_BYTES = new TextEncoder().encode(JSON.stringify(CONFIGURATION));

export const isSameBytes = (a: Uint8Array, b: Uint8Array): boolean =>
  a.length === b.length && a.every((byte, at) => byte === b[at]);

/** Returns the data of an entry. Some entries are all zeros, like the unwritten end of a segment. */
export function generateEntryData({ index, term, type }: Omit<RaftEntry, 'data'>, length: number): Uint8Array {
  return type === 'configuration' ? CONFIGURATION_BYTES : new Uint8Array(length).fill((index * term) % 16);
}

export function generateSnapshotChunks({ index, term }: SnapshotMeta): Uint8Array[] {
  const prng = createPrng(index, `snapshot/${term}`);
  return Array.from({ length: 1 + prng.below(4) }, () => prng.bytes(1 + prng.below(600)));
}

export const snapshotMetaAt = ({ index, term }: { index: number; term: number }): SnapshotMeta => ({
  index,
  term,
  configuration: CONFIGURATION,
  configurationIndex: 1,
});

/** Draws an append: a vote, new entries, or entries of a new term that replace uncommitted ones. */
export function randomWalAppend(state: WalModelState, entryBytesMax: number, prng: Prng): WalModelAppend {
  const { hardState } = state;
  const last = walModelLastIndex(state);
  const open = last - Math.max(hardState.commitIndex, state.snapshot?.index ?? 0);
  const replaces = open > 0 && prng.chance(0.15);
  const isNewTerm = replaces || hardState.currentTerm === 0 || prng.chance(0.15);
  const term = hardState.currentTerm + (isNewTerm ? 1 : 0);
  const from = replaces ? last - prng.below(open) : last + 1;
  const entries = Array.from({ length: replaces ? 1 + prng.below(3) : prng.below(5) }, (_, at): RaftEntry => {
    const place = { index: from + at, term, type: prng.chance(0.05) ? 'configuration' : 'command' } as const;
    return { ...place, data: generateEntryData(place, prng.below(entryBytesMax + 1)) };
  });
  if (!isNewTerm && entries.length > 0 && prng.chance(0.4)) return { entries };
  const commitIndex = Math.max(hardState.commitIndex, from + entries.length - 1 - prng.below(6));
  const votedFor = (isNewTerm ? undefined : hardState.votedFor) ?? pickWithPrng([undefined, 'n1', 'n2'], prng);
  return { hardState: { currentTerm: term, votedFor, commitIndex }, entries };
}
