/** Failures that last. Each part of a node reports them through its log; the list is in `base/problems.ts`. */

/** One way in which a part can fail. The object's identity distinguishes sources, so define it once. */
export interface ProblemKind {
  /** A short, stable name: `service-rules`, `dns`, `telemetry`. */
  part: string;
  /** What it means for users, as a sentence. */
  effect: string;
  /** What helps, as a sentence. */
  remedy?: string;
  /** `traffic`: load balancers must avoid this node. `new-pods`: that too, and it must get no new Pods. */
  blocks?: 'new-pods' | 'traffic';
  /** It is listed once its failures span this time; 0: from the first failure on. Default: 5 s. */
  afterMs?: number;
  /** It ends by itself this long after its last failure. Default: only `ended` ends it. */
  expiresMs?: number;
  /** The work needs the cluster. Without a leader its failures are not counted: the missing leader is the problem. */
  needsLeader?: true;
}

/** For failures without a matching success that could end them. */
export type ExpiringProblemKind = ProblemKind & { expiresMs: number };

export interface Problem extends Pick<ProblemKind, 'part' | 'effect' | 'remedy' | 'blocks'> {
  /** Wall-clock time of the first failure. */
  sinceMs: number;
  /** The last error. */
  cause: string;
}

export interface Problems {
  /** `key` names the object or address, where one kind can fail for several. */
  failed(kind: ProblemKind, cause: string, key?: string): void;
  /** The work succeeded, or is no longer wanted. Without `key`: for all keys. Cheap when nothing has failed. */
  ended(kind: ProblemKind, key?: string): void;
  /** Blocking problems first, then the oldest first. */
  list(): Problem[];
  /** See `ProblemKind.needsLeader`. */
  setLeaderless(isLeaderless: boolean): void;
}
