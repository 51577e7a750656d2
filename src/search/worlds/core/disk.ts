/**
 * The disk of a member in the `core` world, as an immutable value, and what each kind of disk failure leaves of it. The
 * bytes of the real log are tested in the `replicas` world.
 */
import { decodeConfiguration, isJoint } from '#src/consensus/raft/configuration.ts';
import { logEndsBefore } from '#src/consensus/raft/doubt.ts';
import type { HardState, NodeId, RaftEntry, RaftReady, SnapshotMeta } from '#src/consensus/raft/types.ts';

type EntryId = { index: number; term: number };
export type RaftSimDiskWrite = Pick<RaftReady, 'hardState' | 'entries'>;

export interface RaftSimDisk {
  readonly hardState: HardState | undefined;
  readonly snapshot: SnapshotMeta | undefined;
  /** The names of the entries that the snapshot replaces. */
  readonly prefix: readonly string[];
  readonly entries: readonly RaftEntry[];
  readonly repairTo?: number | undefined;
  readonly repairTerm?: number | undefined;
  readonly doubt?: EntryId | undefined;
}

const names = new WeakMap<RaftEntry, string>();
const decoder = new TextDecoder();

/**
 * Returns a short name made of an entry's term and content: `2` is a no-op, `2a` a command, `2{123&124}` a joint
 * configuration, and `2{12+3}` a configuration with a learner.
 */
export function raftEntryShortName(entry: RaftEntry): string {
  let name = names.get(entry);
  if (name === undefined) names.set(entry, (name = `${entry.term}${contentOf(entry)}`));
  return name;
}

function contentOf({ type, data }: RaftEntry): string {
  if (type !== 'configuration') return data.length === 0 ? '' : decoder.decode(data);
  const configuration = decodeConfiguration(data);
  const { voters, votersOutgoing, learners } = configuration;
  const short = (ids: readonly string[]): string => ids.toSorted().join('').replaceAll('n', '');
  const outgoing = isJoint(configuration) ? `&${short(votersOutgoing)}` : '';
  return `{${short(voters)}${outgoing}${learners.length > 0 ? `+${short(learners)}` : ''}}`;
}

/** The voters that the name of an entry encodes: two sets for a joint configuration, none for a command. */
export function voterSetsOfEntryName(name: string): NodeId[][] {
  const sets = /\{([\d&]+)/.exec(name)?.[1]!.split('&') ?? [];
  return sets.map((digits) => Array.from(digits, (digit) => `n${digit}`));
}

export function raftEntryNameOnSimDisk({ prefix, entries }: RaftSimDisk, index: number): string | undefined {
  const entry = entries[index - prefix.length - 1];
  return entry === undefined ? prefix[index - 1] : raftEntryShortName(entry);
}

export function simDiskAfterWrite(
  disk: RaftSimDisk,
  { hardState = disk.hardState, entries }: RaftSimDiskWrite,
): RaftSimDisk {
  const fresh = entries.filter(({ index }) => index > disk.prefix.length);
  if (fresh[0] === undefined) return { ...disk, hardState };
  const kept = disk.entries.slice(0, fresh[0].index - disk.prefix.length - 1);
  return { ...disk, hardState, entries: [...kept, ...fresh] };
}

export function simDiskAfterSnapshot(
  disk: RaftSimDisk,
  snapshot: SnapshotMeta,
  prefix: readonly string[],
): RaftSimDisk {
  if (snapshot.index <= disk.prefix.length) return disk;
  const fits = disk.entries.some(({ index, term }) => index === snapshot.index && term === snapshot.term);
  return { ...disk, snapshot, prefix, entries: fits ? disk.entries.filter(({ index }) => index > snapshot.index) : [] };
}

/**
 * Returns the disk after a batch that ends at this entry was torn. The start of the batch still shows how far it
 * reached.
 */
export function simDiskAfterTornBatch(disk: RaftSimDisk, { index, term }: EntryId): RaftSimDisk {
  const isNews = (than: EntryId | undefined): boolean =>
    than === undefined || logEndsBefore({ index, term }, { lastLogIndex: than.index, lastLogTerm: than.term });
  return isNews(disk.entries.at(-1) ?? disk.snapshot) && isNews(disk.doubt)
    ? { ...disk, doubt: { index, term } }
    : disk;
}

/**
 * Returns true if the loss of a log batch can be detected from the batch's start. That is not so if the batch holds a
 * term or vote that is newer than its last entry (docs/developers/raft-traps.md).
 */
export function isBatchLossDetectable(before: RaftSimDisk, after: RaftSimDisk, last: EntryId): boolean {
  const old = before.hardState;
  const now = after.hardState;
  return now?.currentTerm === last.term || (old?.currentTerm === now?.currentTerm && old?.votedFor === now?.votedFor);
}

/** Returns the disk with its last `count` entries damaged. The term and vote survive, because they are stored twice. */
export function simDiskAfterDamage(disk: RaftSimDisk, count: number): RaftSimDisk {
  return {
    ...disk,
    entries: disk.entries.slice(0, -count),
    repairTo: Math.max(disk.repairTo ?? 0, disk.prefix.length + disk.entries.length),
    repairTerm: Math.max(disk.repairTerm ?? 0, disk.hardState?.currentTerm ?? 0),
  };
}
