/** What a node asks the cluster about replicated volumes, and what it reports of its copies. For an agent a server answers. */
import type { VerifyProgress, VolumeRecord } from '#src/volumes/record.ts';
import type { CopyFacts } from './lineage.ts';

export const ASK_METHOD = 'volumes.ask';
/** The method that a server calls on each node with a volume process. */
export const ROOM_METHOD = 'volumes.room';

export type Question =
  | { change: { id: string; revision: number; to: VolumeRecord } }
  /** Returns the existing volume if there is one with this id. `node` is the preferred place for the first copy. */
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
  /** Everything that concerns the calling node. */
  | { look: true }
  | { place: VolumePlace }
  /** Answered with `{ isAllowed }`. */
  | { mayOpen: AgentRight };

/** Whether this agent may open this volume on other nodes; 'sources': whether agents may read the sources of new volumes. */
export type AgentRight = { node: string; id: string } | 'sources';

export interface News {
  records: VolumeRecord[];
  /** HOST:PORT of the processes, by node. */
  peers: Record<string, string>;
  /** Its id. Servers of earlier releases do not name it. */
  cluster?: string | undefined;
}

/** The process's report about one volume. */
export interface CopyState {
  /** Bytes that the copy on this node takes on its disk. */
  used?: number;
  /** Bytes that each snapshot takes beside it. */
  cuts?: Record<string, number>;
  /** The progress of fetching the snapshots that it lacks. */
  receivedMiB?: number;
  /** What the files of that copy say. */
  copy?: CopyFacts;
  /** Of the record with which the copy was last compared; absent: no record names it. */
  revision?: number;
  /** Why the copy cannot be opened. */
  trouble?: string;
  setAside?: SetAside[];
  /** Bytes of a removed copy: they become free when they are needed. */
  removed?: number;
  /** Of the writer: regions of 1 MiB that each copy lacks. */
  missing?: Record<string, number>;
  /** Of the writer. */
  state?: string;
  /** Of the writer, while it carries out `kontiki volume verify`. */
  verifying?: VerifyProgress | undefined;
}

/** A copy with writes that the volume in use may not have. */
export interface SetAside {
  name: string;
  /** ISO 8601: its last write. */
  writtenAt: string;
  usedBytes: number;
  /** Undefined if it is damaged. */
  facts: CopyFacts | undefined;
}

export interface Room {
  /** Nodes of earlier releases say nothing about the files of their copies. */
  reportsCopies?: boolean;
  freeBytes: number;
  states: Record<string, CopyState>;
}

/** The value of `mark` when the cluster's last volume is gone, but nodes still run processes. */
export const UNUSED = 'unused';

/** The cluster, as a node asks it. */
export interface VolumesCluster {
  /** Changes with every record and place; undefined: the cluster has no such volumes, nor a claim for one, nor processes. */
  mark(): string | undefined;
  ask(question: Question): Promise<unknown>;
}

/** A node's process, or why it has none. If neither is set, it exited when the cluster's last volume was gone. */
export interface VolumePlace {
  /** HOST:PORT at which the processes of other nodes find it. */
  address?: string;
  /** What the machine lacks. */
  missing?: string;
}
