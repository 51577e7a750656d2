/**
 * Decides which of the snapshots that backups have taken may stay. A snapshot keeps whatever is overwritten after it, so
 * one that is forgotten fills the disk. No attempt is trusted to remove its own, since it may crash or hang at any step:
 * each snapshot needs an owner, and the reconciliation removes all others (`VolumeBackupService.reconcileSnapshots`).
 *
 * The owners are a running attempt or upload on any server, an interrupted upload that can resume, the retry of a claim
 * group that the last backup lacks, and the next incremental backup, which needs the last uploaded snapshot.
 */
import type { Peers } from '#src/base/ports/peers.ts';
import type { VolumeSnapshotRecord } from '#src/volumes/record.ts';
import { isUsableSnapshot } from './volume-upload.ts';

export const SNAPSHOTS_IN_USE_RPC = 'backups.snapshots';
const ANSWER_MS = 5000;

/** A snapshot that work on some server uses. Without `volume`, it means the snapshots of this name on all volumes. */
export interface SnapshotInUse {
  name: string;
  volume?: string;
}

/**
 * Asks other servers which snapshots they use. A server without an answer counts as idle: if it does upload, that upload
 * fails, and the next attempt replaces it.
 */
export async function askForSnapshotsInUse(wire: Peers, servers: readonly string[]): Promise<SnapshotInUse[]> {
  const ask = (server: string): Promise<unknown> =>
    wire.request(server, SNAPSHOTS_IN_USE_RPC, null, { timeoutMs: ANSWER_MS }).catch(() => []);
  return ((await Promise.all(servers.map(ask))) as SnapshotInUse[][]).flat();
}

/**
 * Returns the snapshots that no running work uses, and that are not the last released one. `snapshots` are those that
 * backups have taken of the volume, oldest first.
 */
export function idleSnapshotsAmong(
  snapshots: readonly VolumeSnapshotRecord[],
  volume: string,
  inUse: readonly SnapshotInUse[],
): VolumeSnapshotRecord[] {
  const base = snapshots.findLast(({ isReleased }) => isReleased === true);
  const isInUse = ({ id }: VolumeSnapshotRecord): boolean =>
    inUse.some((one) => one.name === id && (one.volume ?? volume) === volume);
  return snapshots.filter((snapshot) => snapshot !== base && !isInUse(snapshot));
}

/** Returns true if an upload can still read the snapshot. */
export const holdsData = (snapshot: VolumeSnapshotRecord): boolean =>
  isUsableSnapshot(snapshot) && snapshot.isReleased !== true;
