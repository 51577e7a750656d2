/**
 * Reads the data directory of a stopped node: its identity, its log, and the state that results from the log. A damaged
 * log is read as far as it is intact, because it may be the last copy and reading it affects no vote.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import { createSha256, toHex } from '#src/base/sha256.ts';
import type { NodeKeys, StoredNodeIdentity } from '#src/cluster/identity.ts';
import { decodeConfiguration } from '#src/consensus/raft/configuration.ts';
import type { RaftConfiguration } from '#src/consensus/raft/types.ts';
import { readDivergenceMarker } from '#src/consensus/replica/state/refill.ts';
import { decodeStoreCommand, encodeStoreCommand } from '#src/consensus/store/codec.ts';
import { type SnapshotDamage, SnapshotSalvage } from '#src/consensus/store/salvage.ts';
import { createStore, type KeyValueStore, StoreSnapshotReader } from '#src/consensus/store/store.ts';
import { recoverWal, type ReplayedWalState } from '#src/consensus/wal/recovery.ts';
import { readWalRepairMarker } from '#src/consensus/wal/repair.ts';
import type { WalContext } from '#src/consensus/wal/safeguards.ts';
import { salvageWal } from '#src/consensus/wal/salvage.ts';
import type { RecoveredWalContents } from '#src/consensus/wal/segments.ts';
import { readSnapshotFile, salvageSnapshotFile } from '#src/consensus/wal/snapshot-file.ts';

export interface StoppedNodeDirectory {
  /** The path of the directory, for messages. */
  path: string;
  disk: Disk;
  identity: StoredNodeIdentity;
  keys: NodeKeys;
  place: WalContext;
}

export interface StoppedNodeRaftLog extends ReplayedWalState {
  /** The log files as a starting node would find them; undefined if they are damaged. */
  sound: RecoveredWalContents | undefined;
  /** What is wrong with the log: damage, or earlier damage that the leader had not repaired when the node stopped. */
  trouble: string | undefined;
  /**
   * The index up to which acknowledged entries may be missing. Undefined if none are missing; Infinity if the index is
   * unknown.
   */
  repairTo: number | undefined;
  /** The newest readable Raft configuration, even if it comes after the damage in a damaged log. */
  configuration: RaftConfiguration | undefined;
  /**
   * The difference that was detected between this state and that of the other replicas. The log itself is still intact.
   */
  diverged: string | undefined;
}

/** Reads the log of a stopped node. @throws WAL_FOREIGN, WAL_VERSION; WAL_REPAIRING in the middle of a repair. */
export async function readStoppedNodeRaftLog({ place, disk, path }: StoppedNodeDirectory): Promise<StoppedNodeRaftLog> {
  const { repairTo, trouble } = await earlierRepair(place, path);
  const names = await disk.list(place.directory);
  const diverged = await readDivergenceMarker(disk, place.directory);
  try {
    const sound = await recoverWal(place, names);
    return { ...sound, sound, trouble, repairTo, configuration: configurationIn(sound), diverged };
  } catch (error) {
    if (!isKontikiError(error, 'WAL_CORRUPT')) throw error;
    const left = await salvageWal(place, names, { distrustSnapshots: false, lastCopy: true });
    const { hardState, snapshot, entries, configuration } = left;
    return {
      hardState,
      snapshot,
      entries,
      configuration,
      diverged,
      sound: undefined,
      trouble: left.isSnapshotDamaged ? `${error.message}; its snapshot is damaged as well` : error.message,
      repairTo: Math.max(left.repairTo, repairTo ?? 0),
    };
  }
}

async function earlierRepair(
  place: WalContext,
  path: string,
): Promise<Pick<StoppedNodeRaftLog, 'repairTo' | 'trouble'>> {
  try {
    const note = await readWalRepairMarker(place);
    if (note === undefined) return { repairTo: undefined, trouble: undefined };
    if (note.stage === 'refilling')
      return {
        repairTo: note.repairTo,
        trouble: `it was damaged, and its leader had not refilled it yet: ${note.why}`,
      };
  } catch (error) {
    if (!isKontikiError(error, 'WAL_CORRUPT')) throw error;
    return {
      repairTo: Infinity,
      trouble: 'it was damaged, and the record of its last acknowledged entry is damaged too',
    };
  }
  throw new KontikiError(
    'WAL_REPAIRING',
    `${path} stopped while installing a repaired log; start the node once to finish that`,
    'never',
  );
}

/** The id of the last entry, or that of the snapshot when no entry follows it. */
export function lastLogEntryIdOf({ entries, snapshot }: ReplayedWalState): { index: number; term: number } {
  return entries.at(-1) ?? snapshot?.meta ?? { index: 0, term: 0 };
}

function configurationIn({ entries, snapshot }: ReplayedWalState): RaftConfiguration | undefined {
  const configured = entries.findLast(({ type }) => type === 'configuration');
  return configured ? decodeConfiguration(configured.data) : snapshot?.meta.configuration;
}

/**
 * The index up to which all entries are certainly committed: the node's last known commit index, or everything if it is the
 * only voter.
 */
export function certainCommitIndexOf(left: StoppedNodeDirectory, log: StoppedNodeRaftLog): number {
  const { voters = [], votersOutgoing = [] } = log.configuration ?? {};
  const isAlone = voters.length === 1 && votersOutgoing.length === 0 && voters[0] === left.place.nodeId;
  return isAlone ? lastLogEntryIdOf(log).index : log.hardState.commitIndex;
}

/**
 * Returns the state after applying entries up to `upTo`, or all entries.
 * @throws WAL_CORRUPT if the snapshot cannot be read.
 */
export async function replayLogIntoStore(
  left: StoppedNodeDirectory,
  log: StoppedNodeRaftLog,
  upTo = Infinity,
): Promise<KeyValueStore> {
  const store = createStore();
  if (log.snapshot !== undefined) {
    const path = `${left.place.directory}/${log.snapshot.file}`;
    const reader = new StoreSnapshotReader();
    try {
      for await (const chunk of readSnapshotFile(left.disk, path, log.snapshot)) reader.push(chunk);
    } catch (error) {
      if (!isKontikiError(error, 'WAL_CORRUPT') && !isKontikiError(error, 'DISK_NOT_FOUND')) throw error;
      throw new KontikiError(
        'WAL_CORRUPT',
        `the state up to index ${log.snapshot.meta.index} is lost: ${errorMessageOf(error)}`,
        'never',
        error,
      );
    }
    store.install(reader);
  }
  for (const entry of log.entries) if (entry.type === 'command' && entry.index <= upTo) store.apply(entry);
  return store;
}

/**
 * Builds a state from the readable part of a damaged snapshot and the later entries. The entries' conditions are
 * evaluated again, so an entry that depends on a lost key fails.
 */
export async function salvageDamagedStore(
  left: StoppedNodeDirectory,
  log: StoppedNodeRaftLog,
): Promise<{ store: KeyValueStore; damage: SnapshotDamage } | undefined> {
  const { snapshot, entries } = log;
  if (snapshot === undefined || !(await left.disk.exists(`${left.place.directory}/${snapshot.file}`))) return undefined;
  const salvage = new SnapshotSalvage();
  const path = `${left.place.directory}/${snapshot.file}`;
  const hash = createSha256();
  for await (const { bytes, isSound } of salvageSnapshotFile(left.disk, path, snapshot)) {
    salvage.push(bytes, isSound);
    hash.update(bytes);
  }
  const isMended = toHex(hash.digest()) === snapshot.sha256;
  const { reader, damage } = salvage.finish(snapshot.meta.index, { isMended });
  const store = createStore();
  store.install(reader);
  // Entries are renumbered because commands that reopen lost sessions are inserted; the entries of an unknown session
  // would not be executed.
  const apply = (term: number, data: Uint8Array): void =>
    void store.apply({ index: store.appliedIndex + 1, term, data });
  for (const { type, term, data } of entries) {
    if (type !== 'command') continue;
    const command = decodeStoreCommand(data);
    const used = command.type === 'batch' ? command.items.map(({ session }) => session) : [];
    for (const session of used) {
      if (salvage.sessions.has(session)) continue;
      apply(term, encodeStoreCommand({ version: 1, type: 'openSession', session }));
      salvage.sessions.add(session);
    }
    if (command.type === 'openSession') salvage.sessions.add(command.session);
    apply(term, data);
  }
  return { store, damage };
}
