/**
 * The requests that a node sends to the cluster about replicated volumes, and its reports about its copies. An agent's
 * requests are handled by a server.
 */
import type { VolumeCopyDamage, VolumeRecord, VolumeVerifyProgress } from '#src/volumes/record.ts';
import type { VolumeCopyMetadata } from './lineage.ts';

export const VOLUME_REQUEST_RPC = 'volumes.ask';
/** The method by which a server requests the storage report of each node that has a volume process. */
export const STORAGE_REPORT_RPC = 'volumes.room';

export type VolumeClusterRequest =
  | { change: { id: string; revision: number; to: VolumeRecord } }
  /** Creates a volume, or returns the existing one with this id. `node` is the preferred node for the first copy. */
  | {
      create: {
        id: string;
        bytes: number;
        copies: number;
        node?: string;
        source?: VolumeRecord['source'];
        shared?: boolean;
      };
    }
  | { remove: string }
  | { record: string }
  /** Requests all volume records and peer addresses that concern the calling node. */
  | { look: true }
  | { place: VolumeProcessEndpoint }
  /** Checks an agent's permission. The response is `{ isAllowed }`. */
  | { mayOpen: AgentVolumePermission };

/**
 * A permission to check: that an agent may open a volume on other nodes or, with 'sources', that agents may read the
 * sources of new volumes.
 */
export type AgentVolumePermission = { node: string; id: string } | 'sources';

export interface NodeVolumeUpdate {
  records: VolumeRecord[];
  /** The HOST:PORT of the volume processes, keyed by node. */
  peers: Record<string, string>;
  /** The cluster's id. Servers of earlier releases omit it. */
  cluster?: string | undefined;
}

/** The volume process's report about one volume. */
export interface VolumeCopyReport {
  /** Bytes that the copy on this node takes on its disk. */
  used?: number;
  /** The bytes that each snapshot uses in addition to the copy. */
  cuts?: Record<string, number>;
  /** The progress of fetching the snapshots that the copy lacks. */
  receivedMiB?: number;
  /** The metadata in the copy's files. */
  copy?: VolumeCopyMetadata;
  /**
   * The revision of the volume record with which the copy was last compared. Absent if no volume record lists the copy.
   */
  revision?: number;
  /** Why the copy cannot be opened. */
  trouble?: string;
  damage?: VolumeCopyDamage;
  /** Nodes of earlier releases do not report it. */
  pace?: VolumeSyncPace;
  setAside?: QuarantinedCopyReport[];
  /** The bytes used by a removed volume copy, which are freed when the space is needed. */
  removed?: number;
  /** Reported by the writer: the number of 1 MiB regions that each copy lacks. */
  missing?: Record<string, number>;
  /** The state of the writer, if this node writes the volume. */
  state?: string;
  /** The writer's progress while it carries out `kontiki volume verify`. */
  verifying?: VolumeVerifyProgress | undefined;
}

/** The usual time of a copy's syncs in its latest window of a few seconds. `window` tells a new measurement from an old one. */
export interface VolumeSyncPace {
  window: number;
  medianMs: number;
  /** The part of it in which the volume process had nothing else to do, and which is therefore the disk's for certain. */
  diskMs: number;
}

/** A copy with writes that the volume in use may not have. */
export interface QuarantinedCopyReport {
  name: string;
  /** The time of the copy's last write, in ISO 8601. */
  writtenAt: string;
  usedBytes: number;
  /** The copy's metadata, or undefined if it is damaged. */
  facts: VolumeCopyMetadata | undefined;
}

export interface FileSystemRepairResult {
  /** `repaired` means that a further run of e2fsck found no error. */
  outcome: 'clean' | 'repaired' | 'failed';
  /** The end of e2fsck's output. */
  output: string;
}

export interface NodeStorageReport {
  /** Whether the report describes the files of the node's copies. Nodes of earlier releases do not report them. */
  reportsCopies?: boolean;
  /** The free space of the disk, including that of removed copies. Nodes of earlier releases do not report it. */
  diskFreeBytes?: number;
  /** The free space that remains when the copies that this node knows of are full. */
  freeBytes: number;
  states: Record<string, VolumeCopyReport>;
}

/** The value of `mark` when the cluster's last volume has been deleted, but nodes still run volume processes. */
export const NO_VOLUMES_STATE_MARKER = 'unused';

/** A node's interface to the cluster for volume requests. */
export interface VolumeClusterClient {
  /**
   * Returns a token that changes with every change to a record or a process address. Undefined if the cluster has no
   * replicated volumes, no claim for one and no volume processes.
   */
  mark(): string | undefined;
  ask(question: VolumeClusterRequest): Promise<unknown>;
}

/**
 * The address of a node's volume process, or the reason why it has none. If neither is set, the process exited after
 * the cluster's last volume was deleted.
 */
export interface VolumeProcessEndpoint {
  /** The HOST:PORT at which the volume processes of other nodes reach this one. */
  address?: string;
  /** A description of what the host lacks to run a volume process. */
  missing?: string;
}
