/**
 * The interface between a controller experiment and the environment in which it runs: the simulator or real processes.
 * A stage provides a cluster and starts instances of the controller. It makes no decisions itself, but consults the
 * `ControllerRequestGate` for each request and watch event of an instance. Nodes are not involved, so these faults cannot occur in a
 * cluster outside an experiment.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { ControllerVariant } from './experiment.ts';

export interface ControllerLabTarget {
  /** True if the same seed gives the same run. Otherwise a failure is reported only if a second run reproduces it. */
  readonly isDeterministic: boolean;
  /** The parts of its clusters that are not the production code. */
  readonly models?: readonly string[];
  /** The wait times used when the experiment sets no `quiet` or `patience`. */
  readonly defaults: { quietMs: number; patienceMs: number };
  /** The maximum number of concurrent runs; 1 by default. */
  readonly lanes?: number;
  /**
   * Calls `play` with a cluster that holds no state from earlier runs, and afterwards stops all instances and watches.
   */
  withStage<T>(
    run: { variant: ControllerVariant; seed: number },
    play: (stage: ControllerTestbed) => Promise<T>,
  ): Promise<T>;
}

export interface ControllerTestbed {
  /** An administrator's API client, whose requests are never subject to faults. */
  readonly api: TestbedApiClient;
  readonly time: TestbedClock;
  /**
   * Reports each existing object as ADDED and then resolves. From then on it reports every change, also of kinds that are defined
   * later. Objects have `apiVersion` and `kind`. Events and Leases may be left out. Called once, before anything else.
   */
  follow(listener: (change: TestbedWatchEvent) => void): Promise<void>;
  /**
   * Starts an instance of the controller, all of whose requests pass through `gate`. Resolves when it has begun to work
   * or to wait for leadership. An instance that exits by itself is restarted behind the same gate, as a kubelet would
   * restart it.
   */
  start(gate: ControllerRequestGate): Promise<ControllerInstance>;
}

export interface ControllerInstance {
  /** Kills the instance abruptly, like SIGKILL. */
  kill(): Promise<void>;
  /** Releases the Leases that the instance holds, as if they had expired. */
  loseLeadership?(): Promise<void>;
}

export interface TestbedApiClient {
  /** Sends a request with `body` as JSON, and returns the parsed response. */
  send(method: string, path: string, body?: unknown, contentType?: string): Promise<{ code: number; body: unknown }>;
}

/** A real or virtual clock. A stage aborts a run by rejecting `sleep`. */
export interface TestbedClock {
  nowMs(): number;
  sleep(ms: number): Promise<void>;
}

export interface TestbedWatchEvent {
  type: 'ADDED' | 'MODIFIED' | 'DELETED';
  object: KubeObject;
}

/**
 * Intercepts the traffic between one instance and the API server. Its promises never settle once the instance has been
 * killed.
 */
export interface ControllerRequestGate {
  /**
   * Call this before a write is forwarded; dry runs and reviews count as reads. Call the returned function with the API
   * server's response.
   */
  write(request: InterceptedWrite): Promise<(answer: InterceptedWriteResponse) => ResponseDisposition>;
  /** Call this before any other request is forwarded. */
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
  event(resource: string, change: TestbedWatchEvent | undefined): Promise<'deliver' | 'expire'>;
}

export interface InterceptedWrite {
  /** The API verb: create, update, patch, delete or deletecollection. */
  verb: string;
  /** The resource as kubectl names it: `pods`, `deployments.apps`. */
  resource: string;
  subresource?: string | undefined;
  namespace?: string | undefined;
  /** For a create, the `metadata.name` of its body. */
  name?: string | undefined;
  generateName?: string | undefined;
  /** The name of the controller that writes, if an instance runs several. */
  by?: string | undefined;
}

export interface InterceptedWriteResponse {
  /** True if the API server accepted the write. */
  isApplied: boolean;
  /** The resourceVersion of the object in the response, if there is one. */
  resourceVersion?: string | undefined;
}

/**
 * What happens to the response to a write. 'lose': the instance gets 504 Timeout instead. 'never': it gets nothing,
 * because it is being killed.
 */
export type ResponseDisposition = 'deliver' | 'lose' | 'never';
