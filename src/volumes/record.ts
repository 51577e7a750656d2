/** What the cluster has decided about a replicated volume: who may write, and which copies have everything. Imports nothing. */

/** In the replicated store under /kontiki/volumes/ID. Each change has the revision that it was decided on as its condition. */
export interface VolumeRecord {
  /** pvc-UID, also the CSI volume id. */
  id: string;
  /** Size of the device; only grows. */
  bytes: number;
  /** Copies, 1 to 3. */
  wanted: number;
  /** +1 with each new writer, also on the same node. */
  generation: number;
  /** The node that may write; absent: nobody. */
  writer?: string;
  /** The writer is at work for the cluster, as for a snapshot of a volume that no Pod uses. A Pod's node may take its place at any time. */
  isLent?: boolean;
  copies: VolumeCopy[];
  /** Pods of several nodes use it at once, by the files of the node that writes (src/volumes/shared/shares.ts). */
  shared?: boolean;
  /** A Pod may have written to it: copies without data are then a loss, not a new volume. Absent for a new volume, and never taken back. */
  formatted?: boolean;
  /** It has still to be filled from there, and no Pod gets it before. Without a volume: somebody has the content at hand. */
  source?: { volume?: string; snapshot?: string };
  snapshots: VolumeSnapshot[];
  /** No claim has it any more. It goes with its last snapshot. */
  isDeleted?: boolean;
  /** The cluster in which the record was last compared with the copies. Absent in records of earlier releases. */
  cluster?: string;
  /** Absent: the volume has never gone on from an older state. */
  lineage?: Lineage;
  /** Copies that were set aside, and that their nodes are to delete. */
  discarded?: { node: string; name: string }[];
  /** The record was made from copies that a restored cluster did not know. */
  isFound?: boolean;
  /** Not stored: of the state that was read. */
  revision?: number;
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
  /** Nodes whose copies have it; absent while it is made, empty when it is lost. Other copies fetch it from them. */
  nodes?: string[];
  /** All writes with an older mark are in it. */
  mark?: number;
}

export interface VolumeCopy {
  node: string;
  /** A whole copy has every acknowledged write. While there is a writer, it alone changes this. */
  state: 'whole' | 'behind';
  /** The mark from which a copy that is behind may differ; absent for a new copy. */
  since?: number;
  /** Its node has found the files of this whole copy gone, and it cannot be called behind yet. */
  isEmpty?: boolean;
  /** The name of the set-aside copy that its node is to put in its place. */
  from?: string;
}

/** Whether the node writes the volume, or has a copy of it. */
export const hostsVolume = ({ writer, copies }: VolumeRecord, node: string): boolean =>
  writer === node || copies.some((copy) => copy.node === node);

/** Backups name their snapshots `backup-MS` (src/backups/volumes.ts). */
export const isForBackup = (snapshot: string): boolean => snapshot.startsWith('backup-');

/** The snapshot from which a volume is cloned. It is deleted when the clone is filled. */
export const cloneName = (volume: string): string => `clone-${volume}`;

/** The snapshots that every copy gets: those of users, unless they are still being taken or lost. */
export const snapshotsToKeep = ({ snapshots }: VolumeRecord): VolumeSnapshot[] =>
  snapshots.filter(({ id, nodes = [] }) => nodes.length > 0 && !isForBackup(id) && !id.startsWith(cloneName('')));

export interface VolumeView extends Pick<VolumeRecord, 'id' | 'bytes' | 'wanted' | 'generation'> {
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
  /** Nodes with a copy that may be newer than the record, and is not compared or set aside yet. */
  undecided?: string[];
  /** Snapshots that no copy has any more. */
  lostSnapshots?: string[];
  /** What the loss of a node would cost. */
  loss: string;
}

export interface CopyView {
  node: string;
  state: 'whole' | 'behind';
  isThere: boolean;
  /** What a copy that is behind still has to get, as far as the writer says so. */
  missingMiB?: number;
  /** Its files are gone. */
  isEmpty?: boolean;
  /** The record calls it whole, and its node has not confirmed that. */
  isUnconfirmed?: boolean;
  /** Why its node cannot open it. */
  trouble?: string;
  /** Snapshots that no other copy on a node that answers has. */
  lastSnapshots?: string[];
  /** The number of snapshots that it has still to fetch, and what has come so far. */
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
