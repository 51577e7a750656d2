/**
 * The cluster's record of a replicated volume: which node may write, and which copies are in sync. Imports nothing.
 * The folder owns replicated and shared volumes, from these records to the blocks on each disk.
 * Read next: records/records.ts (how a record changes), replication/writer.ts (the protocol between the writer and the
 * copies), process/process.ts (the process that carries the data), shared/home.ts (volumes of several nodes), and
 * docs/developers/volume-design.md (the invariants).
 */

/**
 * The record of one volume, stored under /kontiki/volumes/ID. Each change is conditional on the revision that it was
 * based on.
 */
export interface VolumeRecord {
  /** The volume id, `pvc-UID`, which is also the CSI volume id. */
  id: string;
  /** The size of the device in bytes, which can only grow. */
  bytes: number;
  /** The desired number of copies, from 1 to 3. */
  wanted: number;
  /** The writer generation. It is incremented for each new writer, even on the same node. */
  generation: number;
  /** The node that may write, if any. */
  writer?: string;
  /**
   * True if the writer is only temporary and does work for the cluster, such as snapshotting an unused volume. A Pod's
   * node may replace it at any time.
   */
  isLent?: boolean;
  copies: VolumeCopy[];
  /**
   * True if Pods on several nodes use the volume at once, through the writer's file system
   * (src/volumes/shared/shares.ts).
   */
  shared?: boolean;
  /**
   * True if a Pod may have written to the volume, so that empty copies mean data loss rather than a new volume. It is
   * absent for a new volume, and never cleared.
   */
  formatted?: boolean;
  /**
   * The source from which the volume must still be filled before any Pod gets it. If it names no volume, a caller
   * supplies the content.
   */
  source?: { volume?: string; snapshot?: string };
  snapshots: VolumeSnapshotRecord[];
  /** True if the volume's claim was deleted. The volume is removed together with its last snapshot. */
  isDeleted?: boolean;
  /**
   * The id of the cluster in which this record was last compared with the volume's copies. Absent in records of earlier
   * releases.
   */
  cluster?: string;
  /** The volume's history of epochs. Absent if the volume has never been rolled back to an older state. */
  lineage?: VolumeLineage;
  /** The set-aside copies that their nodes must delete. */
  discarded?: { node: string; name: string }[];
  /** True if this record was created for volume copies that were found on disk but unknown to a restored cluster. */
  isFound?: boolean;
  /** The number of `kontiki volume verify` requests so far. */
  verifyRequest?: number;
  /** The result of the last verify request that was carried out. */
  verified?: VolumeVerifyResult;
  /**
   * Set when copies that count as in sync were found to differ. It remains until a comparison of all regions finds no
   * difference.
   */
  mismatch?: VolumeCopyMismatch;
  /** The store revision at which this record was read. It is not part of the stored value. */
  revision?: number;
}

export interface VolumeVerifyResult {
  request: number;
  /** The nodes whose copies were compared. */
  nodes: string[];
  /** The number of 1 MiB regions that were compared. `unreadable` counts those that some copy could not read. */
  regions: number;
  unreadable: number;
  /** The number of regions that one copy could not read and fetched from another. Absent if there were none. */
  repaired?: number;
}

export interface VolumeCopyMismatch {
  /** The nodes whose copies were compared. */
  nodes: string[];
  /** The number of 1 MiB regions that are known to differ. */
  regions: number;
  /** With three copies, the node whose copy differs in all these regions while the other two agree. */
  odd?: string;
}

/** The history of a volume, as a sequence of epochs (records/lineage.ts). */
export interface VolumeLineage {
  epoch: string;
  /** The last generation before this epoch. */
  generation: number;
  /** The earlier epochs, oldest first, each with the mark up to which its writes are part of this history. */
  earlier: { epoch: string; even: number }[];
}

/**
 * The content of a volume at one point in time. Messages between nodes and the folders of copies call a snapshot a
 * `cut`.
 */
export interface VolumeSnapshotRecord {
  id: string;
  /** The time of the snapshot, in ISO 8601. */
  at: string;
  /** The size of the volume when the snapshot was taken. */
  bytes: number;
  /**
   * The nodes whose copies have the snapshot, and from which other copies fetch it. Absent while it is being taken, and
   * empty if it is lost.
   */
  nodes?: string[];
  /**
   * The snapshot's mark (its position in the volume's write history). The snapshot contains all writes with an older
   * mark.
   */
  mark?: number;
  /**
   * True if the snapshot's data is no longer needed. The copies keep only its checksums (process/snapshots/bookmark.ts), so it cannot
   * be read, but a later snapshot can still be read as the differences from it.
   */
  isReleased?: true;
}

export interface VolumeCopy {
  node: string;
  /**
   * `whole` means in sync: the copy has every acknowledged write. While there is a writer, only the writer changes this
   * state.
   */
  state: 'whole' | 'behind';
  /**
   * The copy's synced mark when it fell behind. The copy may differ in all later writes. If absent or 1,
   * nothing is known about its files, and they are compared in full.
   */
  since?: number;
  /**
   * The synced mark at which a new writer took over the volume while this copy was unreachable. If this
   * copy turns out to be newer than that, the other copies had been rolled back.
   */
  continuedFrom?: number;
  /**
   * Set if the copy is newer than the volume. Its node must set it aside if its synced mark still has
   * this value.
   */
  setAsideAt?: number;
  /** True if the node found the files of this in-sync copy missing, but the copy cannot be marked as behind yet. */
  isEmpty?: boolean;
  /** The name of a set-aside copy that the node must use in place of its current one, until it has done so. */
  from?: string;
}

/** Returns the lowest generation that may write. That of a writer ends when the record stops naming it, or with its epoch. */
export const oldestValidGeneration = ({ generation, writer, lineage }: VolumeRecord): number =>
  Math.max(writer === undefined ? generation + 1 : generation, (lineage?.generation ?? 0) + 1);

/** Whether the node writes the volume, or has a copy of it. */
export const nodeWritesOrStoresVolume = ({ writer, copies }: VolumeRecord, node: string): boolean =>
  writer === node || copies.some((copy) => copy.node === node);

/** Whether `kontiki volume verify` waits for a writer to compare the copies. */
export const isVolumeVerifyPending = ({
  verifyRequest = 0,
  verified,
}: Pick<VolumeRecord, 'verifyRequest' | 'verified'>): boolean => verifyRequest > (verified?.request ?? 0);

/**
 * Returns the recorded mismatch between the volume's copies, adjusted to the current copies. A copy that was added
 * later is included, because it may have been filled from any of the differing copies.
 */
export function currentVolumeCopyMismatch({
  mismatch,
  copies,
}: Pick<VolumeRecord, 'mismatch' | 'copies'>): VolumeCopyMismatch | undefined {
  if (mismatch === undefined || copies.length < 2) return undefined;
  const { regions, odd } = mismatch;
  const nodes = copies.map(({ node }) => node).toSorted();
  return { nodes, regions, ...(odd !== undefined && nodes.join() === mismatch.nodes.join() && { odd }) };
}

/** Whether a snapshot belongs to a backup. Backups name their snapshots `backup-MS` (src/backups/format/volumes.ts). */
export const isBackupSnapshot = (snapshot: string): boolean => snapshot.startsWith('backup-');

/** Returns the name of the temporary snapshot from which a volume is cloned. It is deleted when the clone is filled. */
export const cloneSourceSnapshotName = (volume: string): string => `clone-${volume}`;

/** Returns the snapshots that every copy must have: users' snapshots, unless they are still being taken or are lost. */
export const volumeSnapshotsToKeep = ({ snapshots }: VolumeRecord): VolumeSnapshotRecord[] =>
  snapshots.filter(
    ({ id, nodes = [] }) => nodes.length > 0 && !isBackupSnapshot(id) && !id.startsWith(cloneSourceSnapshotName('')),
  );

export interface VolumeView extends Pick<
  VolumeRecord,
  'id' | 'bytes' | 'wanted' | 'generation' | 'verifyRequest' | 'verified' | 'mismatch'
> {
  /** The progress of `kontiki volume verify`. */
  verifying?: VolumeVerifyProgress;
  /** The claim as `namespace/name`. Absent if no claim uses the volume. */
  claim?: string;
  writer?: string;
  snapshots?: number;
  /** True if the volume's claim was deleted but its snapshots are still needed. */
  isDeleted?: boolean;
  isFound?: boolean;
  /** True if the writer's node responds but does not serve the volume. */
  isUnmounted?: boolean;
  copies: VolumeCopyView[];
  setAside?: QuarantinedCopyView[];
  /** The nodes whose copy may be newer than the volume record, and has not been compared or set aside yet. */
  undecided?: string[];
  /** Snapshots that no copy has any more. */
  lostSnapshots?: string[];
  /** A user-facing description of what the loss of a node would cost. */
  loss: string;
}

/** The progress of a verification, in regions of 1 MiB. */
export interface VolumeVerifyProgress {
  done: number;
  total: number;
}

export interface VolumeCopyView {
  node: string;
  state: 'whole' | 'behind';
  isThere: boolean;
  /** The amount of data that a copy that is behind still lacks, as reported by the writer. */
  missingMiB?: number;
  /** True if the copy's files are missing. */
  isEmpty?: boolean;
  /** True if the record lists the copy as in sync, but its node has not confirmed that. */
  isUnconfirmed?: boolean;
  /** The reason why the node cannot open the copy. */
  trouble?: string;
  /** The snapshots that no other copy on a reachable node has. */
  lastSnapshots?: string[];
  /** The number of snapshots that the copy still has to fetch. `receivedMiB` is the progress so far. */
  missingSnapshots?: number;
  receivedMiB?: number;
  /** Absent if the copy has never had damage. */
  damage?: VolumeCopyDamage;
}

/** The damage that checksums have shown in a copy and its snapshots, in blocks of 4 KiB. */
export interface VolumeCopyDamage {
  /** The blocks that are not repaired yet. */
  damagedBlocks: number;
  repairedBlocks: number;
  /** The wall-clock times of the last few repairs, oldest first. */
  repairedAtMs: number[];
}

/** A copy with writes that the volume in use may not have. */
export interface QuarantinedCopyView {
  node: string;
  name: string;
  /** The time of the copy's last write, in ISO 8601. */
  writtenAt: string;
  usedBytes: number;
}
