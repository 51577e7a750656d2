/** The answers of the routes below /ui/api, for both the node and the page. Imports nothing. */

export interface Trouble {
  /** 'bad' needs attention; 'wait' may pass by itself. */
  severity: 'bad' | 'wait';
  kind: string;
  namespace?: string;
  name: string;
  /** The state in the words of Kubernetes: CrashLoopBackOff, Unschedulable. */
  state: string;
  /** The reason, in one sentence. */
  reason: string;
  /** The number of Pods with this trouble, if the object owns them. */
  pods?: number;
  sinceMs: number;
}

export interface Change {
  atMs: number;
  kind: string;
  namespace?: string;
  name: string;
  /** The text that follows the object's name: "got version 3: nginx:1.27". */
  what: string;
}

/** CPU in millicores, memory in bytes, and the number of Pods. */
export interface Room {
  cpu: number;
  memory: number;
  pods: number;
}

export interface NodeRoom {
  name: string;
  isReady: boolean;
  isCordoned: boolean;
  has: Room;
  /** The sum of the requests of the node's Pods. */
  taken: Room;
}

export interface ObjectsNow {
  atMs: number;
  /** The worst troubles come first; a workload with many failing Pods is listed once. */
  troubles: Trouble[];
  /** The changes of the last hour, the newest first. */
  changes: Change[];
  /** Present only if the user may list all nodes and Pods. */
  room?: NodeRoom[];
  counts: { pods: number; running: number; nodes: number; workloads: number };
  /** The resources that this user may not list in all namespaces. */
  hidden: string[];
}

export interface Found {
  group: string;
  version: string;
  resource: string;
  kind: string;
  namespace?: string;
  name: string;
}

/** Where a browser finds a port of a Pod: the address with this path works once. */
export interface Door {
  port: number;
  path: string;
}

/** The objects that are deleted together with an object. */
export interface Along {
  kinds: { kind: string; count: number; names: string[] }[];
  /** There may be more, of kinds that the user may not list. */
  isInPart?: true;
}

/** The part of a node's status that the page shows. */
export interface MemberStatus {
  name: string;
  version: string;
  ready: boolean;
  unready?: string;
  replica: {
    self: string;
    role: string;
    term: number;
    leader: string | undefined;
    commitIndex: number;
    appliedIndex: number;
    voters: string[];
    learners: string[];
    progress: Record<string, { matchIndex: number; caughtUp: boolean; lastContactMs: number }>;
    alarms: string[];
    electionMs: number;
    slowestSyncMs?: number;
  };
  peers: { name: string; connected: boolean; rttMs?: number }[];
  apis: Record<string, string>;
  decisions: { atMs: number; reason: string }[];
  zones: Record<string, string>;
}

/** The state of the cluster from the view of its leader. */
export interface MembersNow {
  by: string;
  nodes: MemberStatus[];
  /** The reason for each member without a status, by member. */
  silent: Record<string, string>;
  /** The failures that the cluster survives; null if there is no leader. */
  survival: string | null;
  /** The failures that it would survive if this member were lost as well, by member. */
  ifLost?: Record<string, string>;
}

/** The revisions that lists can still be read at (`resourceVersionMatch=Exact`), for the page 'Time'. */
export interface MomentsNow {
  /** The clock of the node, by which the times are given. */
  nowMs: number;
  /** The oldest first. Each revision was the newest from its time until the next one. */
  moments: { atMs: number; revision: number }[];
}

/** A field that differs; without `from` or `to` it was or is absent, without both its values are not kept. */
export interface ChangedField {
  path: string;
  from?: string;
  to?: string;
}

/** An object that is not as it was. */
export interface ChangedObject extends Found {
  what: 'made' | 'deleted' | 'changed' | 'made anew';
  firstMs: number;
  lastMs: number;
  /** The first fields that differ, and the number of others. */
  fields: ChangedField[];
  more: number;
  /** Nothing but its status differs. */
  isStatus: boolean;
  /** Another object made it, such as a Deployment its Pods. */
  isOwned: boolean;
  /** The reason why its content is not kept. */
  unkept?: string;
}

/** What differs between two moments. */
export interface ChangedThen {
  fromMs: number;
  /** The history does not reach back to the requested time; `fromMs` is the first known moment. */
  isShort?: boolean;
  untilMs: number;
  /** Since then the objects of any moment are known. */
  sinceMs: number;
  /** What users have changed comes first. */
  changed: ChangedObject[];
  /** The number of objects that came and went in between. */
  passed: number;
  isCut: boolean;
}

/** Another cluster that the page can show. */
export interface OtherCluster {
  name: string;
  /** How it is reached: as a member of the same federation, or by a kubeconfig that is kept here. */
  by: 'federation' | 'kubeconfig';
}

/** A repository of Helm that an administrator has named, with its versions of one chart. */
export interface ChartRepository {
  name: string;
  url: string;
  versions: { version: string; appVersion?: string }[];
  /** The reason why versions are missing. */
  problem?: string;
}
