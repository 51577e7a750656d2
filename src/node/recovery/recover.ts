/**
 * Forced recovery: the quorum is permanently lost, and one of the remaining data directories starts a new cluster with
 * one member. Every directory is examined first, and the most complete one is chosen; nothing is changed before
 * `recoverAsNewCluster`.
 * The command, which first makes a copy of the directory, is cli/commands/cluster/recover.ts.
 */
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { beginDataDirectoryRebuild, memberNameOf, type StoredNodeIdentity } from '#src/cluster/identity.ts';
import { keyringForStoreState } from '#src/cluster/own-key.ts';
import type { SnapshotDamage } from '#src/consensus/store/salvage.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import { removeWal } from '#src/consensus/wal/repair.ts';
import {
  lastLogEntryIdOf,
  readStoppedNodeRaftLog,
  replayLogIntoStore,
  salvageDamagedStore,
  type StoppedNodeDirectory,
  type StoppedNodeRaftLog,
} from './stopped-node-data.ts';
import { CONSENSUS_DIRECTORY, type DataDirectoryRebuildPorts, rebuildDataDirectory } from './rebuild.ts';

/** A data directory with the log and state read from it. */
export interface DataDirectoryState<L extends StoppedNodeDirectory = StoppedNodeDirectory> {
  opened: L;
  store: KeyValueStore;
  found: StoppedNodeRaftLog;
  lastIndex: number;
  lastTerm: number;
  /** The damage found in the snapshot, if any; `store` holds what could be salvaged. */
  damage: SnapshotDamage | undefined;
}

/** The placeholder for an unknown peer address. */
const PEER_ADDRESS = '127.0.0.1:7443';

/**
 * Reads a data directory, including the intact part of a damaged log and whatever is readable of a damaged snapshot.
 * @throws those of `readStoppedNodeRaftLog`; WAL_CORRUPT if no state can be built from what is left.
 */
export async function inspectDataDirectory<L extends StoppedNodeDirectory>(opened: L): Promise<DataDirectoryState<L>> {
  const found = await readStoppedNodeRaftLog(opened);
  const { index: lastIndex, term: lastTerm } = lastLogEntryIdOf(found);
  if (lastIndex === 0)
    throw new KontikiError('WAL_CORRUPT', `nothing of it can be read: ${found.trouble ?? 'it is empty'}`, 'never');
  const held = { opened, found, lastIndex, lastTerm };
  try {
    return { ...held, store: await replayLogIntoStore(opened, found), damage: undefined };
  } catch (error) {
    const salvaged = isKontikiError(error, 'WAL_CORRUPT') ? await salvageDamagedStore(opened, found) : undefined;
    if (salvaged === undefined) throw error;
    return { ...held, ...salvaged };
  }
}

/** Whether no acknowledged entry is missing and the state has not diverged from that of the other replicas. */
export const isDataDirectoryIntact = ({ found, damage }: Pick<DataDirectoryState, 'found' | 'damage'>): boolean =>
  found.repairTo === undefined && found.diverged === undefined && damage === undefined;

/**
 * Returns the most complete data directory, compared as in a Raft election: the newest term, then the longest log. A
 * damaged log is compared by its intact part like any other, because an undamaged directory may be an old copy that
 * lacks everything written since.
 */
export function mostCompleteDirectory<L extends StoppedNodeDirectory>(
  held: readonly DataDirectoryState<L>[],
): DataDirectoryState<L> | undefined {
  const whole = (one: DataDirectoryState): number => (isDataDirectoryIntact(one) ? 1 : 0);
  return held.toSorted((a, b) => b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex || whole(b) - whole(a))[0];
}

/**
 * Whether the operator has to choose the directory: the longest log is not intact, or damage in another log hides how
 * long it was.
 */
export function isRecoveryAmbiguous(best: DataDirectoryState, held: readonly DataDirectoryState[]): boolean {
  const others = held.filter((one) => one !== best);
  return (
    (others.length > 0 && !isDataDirectoryIntact(best)) ||
    others.some(({ found }) => (found.repairTo ?? 0) > best.lastIndex)
  );
}

/** Makes `best` the only voter of a new cluster, with all its data. @throws those of `rebuildDataDirectory`. */
export async function recoverAsNewCluster(
  best: DataDirectoryState,
  held: readonly DataDirectoryState[],
  ports: Omit<DataDirectoryRebuildPorts, 'disk'>,
): Promise<StoredNodeIdentity> {
  const { disk, identity, keys } = best.opened;
  await beginDataDirectoryRebuild(disk);
  await removeWal({ disk, directory: CONSENSUS_DIRECTORY });
  const peerAddress = identity.peers[memberNameOf(identity)] ?? PEER_ADDRESS;
  const host = peerAddress.slice(0, peerAddress.lastIndexOf(':'));
  return await rebuildDataDirectory({
    ports: { ...ports, disk },
    store: best.store,
    nodeName: identity.nodeName,
    peerAddress,
    addresses: /^[\d.]+$/.test(host) ? { dnsNames: [], ipAddresses: [host] } : { dnsNames: [host], ipAddresses: [] },
    clusterKey: keyringForStoreState(keys, best.store).clusterKey,
    // The history is trusted only up to a known revision, because later entries may not have been committed, and other
    // nodes may have given clients different results.
    knownRevision: isDataDirectoryIntact(best) ? best.store.compactedRevision : 0,
    // The new term is higher than any in these directories; the new cluster id keeps other nodes out.
    term: Math.max(...held.flatMap(({ found, lastTerm }) => [found.hardState.currentTerm, lastTerm])) + 1,
  });
}
