/**
 * The seam between an experiment on a controller and the place where it is played: the simulator, or real processes. A stage
 * provides a cluster and starts instances of the controller. It decides nothing: it asks the `Gate` about each request and watch
 * event of an instance. Nodes have no part in this, so no cluster outside an experiment can have these faults.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Variant } from './experiment.ts';

export interface Target {
  /** The same seed gives the same run. Otherwise a finding counts only if a second run shows it too. */
  readonly isDeterministic: boolean;
  /** Used where the experiment names no `quiet` or `patience`. */
  readonly defaults: { quietMs: number; patienceMs: number };
  /** How many runs may be under way at once; absent: one. */
  readonly lanes?: number;
  /** Calls `play` with a cluster that has nothing of earlier runs, and afterwards ends all instances and watches. */
  withStage<T>(run: { variant: Variant; seed: number }, play: (stage: Stage) => Promise<T>): Promise<T>;
}

export interface Stage {
  /** An administrator's requests, which meet no fault. */
  readonly api: Api;
  readonly time: Time;
  /**
   * Reports each existing object as ADDED and then resolves. From then on it reports every change, also of kinds that are defined
   * later. Objects have `apiVersion` and `kind`. Events and Leases may be left out. Called once, before anything else.
   */
  follow(listener: (change: Change) => void): Promise<void>;
  /**
   * Starts an instance of the controller, all of whose requests pass `gate`. Resolves when it has begun to work, or to wait for
   * its turn as leader. An instance that exits by itself is started again behind the same gate, as a kubelet would do.
   */
  start(gate: Gate): Promise<Instance>;
}

export interface Instance {
  /** Like SIGKILL. */
  kill(): Promise<void>;
  /** Frees the Leases that it holds, as if they had expired. */
  loseLeadership?(): Promise<void>;
}

export interface Api {
  /** `body` is sent as JSON, and the answer is parsed. */
  send(method: string, path: string, body?: unknown, contentType?: string): Promise<{ code: number; body: unknown }>;
}

/** Real or virtual. A stage ends a run early by rejecting `sleep`. */
export interface Time {
  nowMs(): number;
  sleep(ms: number): Promise<void>;
}

export interface Change {
  type: 'ADDED' | 'MODIFIED' | 'DELETED';
  object: KubeObject;
}

/** The layer between one instance and the API server. A promise of it never settles once the instance is killed. */
export interface Gate {
  /** Call before a write is passed on; dry runs and reviews are reads. Call the result with the API server's answer. */
  write(request: WriteRequest): Promise<(answer: WriteAnswer) => AnswerFate>;
  /** Call before any other request is passed on. */
  read(): Promise<void>;
  /**
   * Call for each list, but not for its further pages, and for each watch that begins with the existing objects. If the result
   * is a revision, the objects are served as they were at exactly that revision.
   */
  listAt(resource: string): string | undefined;
  /**
   * Call for each event of a watch, one after the other; a bookmark has no `change`. 'expire': drop the event, and end the watch
   * with 410 Expired.
   */
  event(resource: string, change: Change | undefined): Promise<'deliver' | 'expire'>;
}

export interface WriteRequest {
  /** create, update, patch, delete or deletecollection. */
  verb: string;
  /** As kubectl names it: `pods`, `deployments.apps`. */
  resource: string;
  subresource?: string | undefined;
  namespace?: string | undefined;
  /** For a create, the `metadata.name` of its body. */
  name?: string | undefined;
  generateName?: string | undefined;
  /** Which controller writes, where an instance has several. */
  by?: string | undefined;
}

export interface WriteAnswer {
  /** The API server has accepted the write. */
  isApplied: boolean;
  /** Of the object in the answer, if it has one. */
  resourceVersion?: string | undefined;
}

/** 'lose': the instance gets 504 Timeout instead. 'never': it gets nothing, since it is being killed. */
export type AnswerFate = 'deliver' | 'lose' | 'never';
