/** The cluster's record of a replicated volume: which node may write, and which copies are in sync. Imports nothing. */

/** Stored under /kontiki/volumes/ID. Each change is conditional on the revision that it was based on. */
export interface VolumeRecord {
  /** pvc-UID, also the CSI volume id. */
  id: string;
  /** Size of the device; only grows. */
  bytes: number;
  /** Copies, 1 to 3. */
  wanted: number;
  /** +1 with each new writer, also on the same node. */
  generation: number;
  /** The node that may write, if any. */
  writer?: string;
  /** The writer works for the cluster, for example to snapshot an unused volume. A Pod's node may replace it at any time. */
  isLent?: boolean;
  copies: VolumeCopy[];
  /** Pods on several nodes use it at once, through the writer's file system (src/volumes/shared/shares.ts). */
  shared?: boolean;
  /**
   * A Pod may have written to it, so copies without data mean data loss, not a new volume. Absent for a new volume, and never
   * cleared.
   */
  formatted?: boolean;
  /** The source from which it must still be filled before any Pod gets it. Without a volume, a caller supplies the content. */
  source?: { volume?: string; snapshot?: string };
  snapshots: VolumeSnapshot[];
  /** Its claim is gone. It is removed with its last snapshot. */
  isDeleted?: boolean;
  /** The cluster in which the record was last compared with the copies. Absent in records of earlier releases. */
  cluster?: string;
  /** Absent if the volume has never continued from an older state. */
  lineage?: Lineage;
  /** Copies that were set aside, and that their nodes are to delete. */
  discarded?: { node: string; name: string }[];
  /** The record was made from copies that a restored cluster did not know. */
  isFound?: boolean;
  /** Counts the requests of `kontiki volume verify`. */
  verifyRequest?: number;
  /** The answer to the last of them that was carried out. */
  verified?: Verified;
  /** Copies that count as in sync were found to differ. It stays until a comparison of all regions finds no difference. */
  mismatch?: Mismatch;
  /** Not stored: of the state that was read. */
  revision?: number;
}

export interface Verified {
  request: number;
  /** The copies that were compared. */
  nodes: string[];
  /** Regions of 1 MiB that were compared, and those that some copy could not read. */
  regions: number;
  unreadable: number;
  /** Regions that one copy could not read, and got from another. Absent if there were none. */
  repaired?: number;
}

export interface Mismatch {
  /** The copies that were compared. */
  nodes: string[];
  /** Regions of 1 MiB that are known to differ. */
  regions: number;
  /** Of three copies, the one that differs in all these regions while the other two agree. */
  odd?: string;
}

/** Which history a volume has (records/lineage.ts). */
export interface Lineage {
  epoch: string;
  /** The last generation before this epoch. */
  generation: number;
  /** The oldest first, each with the mark up to which its writes are part of this history. */
  earlier: { epoch: string; even: number }[];
}

/** The content of a volume at one moment. Messages between nodes and the folders of copies call it `cut`. */
export interface VolumeSnapshot {
  id: string;
  /** ISO 8601. */
  at: string;
  /** Size of the volume then. */
  bytes: number;
  /** The nodes whose copies have it; absent while it is being taken, empty if it is lost. Other copies fetch it from them. */
  nodes?: string[];
  /** All writes with an older mark are in it. */
  mark?: number;
}

export interface VolumeCopy {
  node: string;
  /** `whole` means in sync: the copy has every acknowledged write. While there is a writer, only the writer changes this. */
  state: 'whole' | 'behind';
  /**
   * A copy that is behind had this `even` mark, and may differ in all later writes. Absent or 1: nothing is known of its files, and
   * all of them are compared.
   */
  since?: number;
  /**
   * The volume continued from this `even` mark while the copy did not answer. If the copy turns out to be newer, the others had been
   * rolled back.
   */
  continuedFrom?: number;
  /** The copy is newer than the volume. Its node is to set it aside if it still has this `even` mark. */
  setAsideAt?: number;
  /** Its node found the files of this in-sync copy missing, and it cannot be marked as behind yet. */
  isEmpty?: boolean;
  /** The name of the set-aside copy that its node is to put in its place. */
  from?: string;
}

/** Whether the node writes the volume, or has a copy of it. */
export const hostsVolume = ({ writer, copies }: VolumeRecord, node: string): boolean =>
  writer === node || copies.some((copy) => copy.node === node);

/** Whether `kontiki volume verify` waits for a writer to compare the copies. */
export const awaitsVerification = ({
  verifyRequest = 0,
  verified,
}: Pick<VolumeRecord, 'verifyRequest' | 'verified'>): boolean => verifyRequest > (verified?.request ?? 0);

/** The difference between copies. One that was added since may have been filled from either side, so it is among them. */
export function mismatchOf({ mismatch, copies }: Pick<VolumeRecord, 'mismatch' | 'copies'>): Mismatch | undefined {
  if (mismatch === undefined || copies.length < 2) return undefined;
  const { regions, odd } = mismatch;
  const nodes = copies.map(({ node }) => node).toSorted();
  return { nodes, regions, ...(odd !== undefined && nodes.join() === mismatch.nodes.join() && { odd }) };
}

/** Backups name their snapshots `backup-MS` (src/backups/volumes.ts). */
export const isForBackup = (snapshot: string): boolean => snapshot.startsWith('backup-');

/** The snapshot from which a volume is cloned. It is deleted when the clone is filled. */
export const cloneName = (volume: string): string => `clone-${volume}`;

/** The snapshots that every copy gets: those of users, unless they are still being taken or lost. */
export const snapshotsToKeep = ({ snapshots }: VolumeRecord): VolumeSnapshot[] =>
  snapshots.filter(({ id, nodes = [] }) => nodes.length > 0 && !isForBackup(id) && !id.startsWith(cloneName('')));

export interface VolumeView extends Pick<
  VolumeRecord,
  'id' | 'bytes' | 'wanted' | 'generation' | 'verifyRequest' | 'verified' | 'mismatch'
> {
  /** The progress of `kontiki volume verify`. */
  verifying?: VerifyProgress;
  /** `namespace/name`; absent: no claim uses it. */
  claim?: string;
  writer?: string;
  snapshots?: number;
  /** Its claim was deleted, and its snapshots are still wanted. */
  isDeleted?: boolean;
  isFound?: boolean;
  /** The node of the writer answers, and does not serve the volume. */
  isUnmounted?: boolean;
  copies: CopyView[];
  setAside?: SetAsideView[];
  /** Nodes with a copy that may be newer than the record, and has not been compared or set aside yet. */
  undecided?: string[];
  /** Snapshots that no copy has any more. */
  lostSnapshots?: string[];
  /** What the loss of a node would cost. */
  loss: string;
}

/** In regions of 1 MiB. */
export interface VerifyProgress {
  done: number;
  total: number;
}

export interface CopyView {
  node: string;
  state: 'whole' | 'behind';
  isThere: boolean;
  /** What a copy that is behind still lacks, as reported by the writer. */
  missingMiB?: number;
  /** Its files are gone. */
  isEmpty?: boolean;
  /** The record calls it in sync, but its node has not confirmed that. */
  isUnconfirmed?: boolean;
  /** Why its node cannot open it. */
  trouble?: string;
  /** Snapshots that no other copy on a node that answers has. */
  lastSnapshots?: string[];
  /** The number of snapshots that it still has to fetch, and the progress so far. */
  missingSnapshots?: number;
  receivedMiB?: number;
}

/** A copy with writes that the volume in use may not have. */
export interface SetAsideView {
  node: string;
  name: string;
  /** ISO 8601: its last write. */
  writtenAt: string;
  usedBytes: number;
}
