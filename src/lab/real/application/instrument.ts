/**
 * Finds out whether Kontiki itself has failed during an experiment.
 * Read next: src/node/faults/instrument.ts (what the nodes report).
 */
import { json } from 'node:stream/consumers';
import { errorMessageOf } from '#src/base/errors.ts';
import type { NodeInstrumentReport } from '#src/base/pod-faults.ts';
import type { LaunchedCluster } from '#src/local/launch.cjs';
import type { LabApiConnection } from '../api-connection.ts';

/** Longer than the nodes wait for each other, so that the part that is silent gets named. */
const ANSWER_MS = 30_000;
/** The kubelet reports this only of a sandbox that it has lost, and not of one that a power cut has replaced. */
const LOST_SANDBOXES = '/api/v1/events?fieldSelector=reason%3DSandboxChanged&resourceVersion=0';

export class InstrumentHealth {
  readonly #cluster: Pick<LaunchedCluster, 'hasExited'>;
  readonly #api: LabApiConnection;
  readonly #startIds = new Map<string, string>();
  #failure: string | undefined;

  constructor(cluster: Pick<LaunchedCluster, 'hasExited'>, api: LabApiConnection) {
    this.#cluster = cluster;
    this.#api = api;
  }

  /** The first failure stays the answer: a part that is back has still disturbed the application. */
  async failure(): Promise<string | undefined> {
    if (this.#failure !== undefined) return this.#failure;
    const found = await this.#ask().catch(
      (error: unknown) => `the node process that serves the API does not answer: ${errorMessageOf(error)}`,
    );
    // When that process dies, another one removes the cluster, so all else fails too.
    this.#failure ??= this.#cluster.hasExited()
      ? "the process 'test-cluster', which keeps the cluster, has exited"
      : found;
    return this.#failure;
  }

  async #ask(): Promise<string | undefined> {
    const { nodes } = await this.#get<{ nodes: NodeInstrumentReport[] }>('/cluster/v1/faults/instrument');
    for (const { node, startId, killedBy, failures } of nodes) {
      if (failures[0] !== undefined) return `on node ${node}, ${failures[0]}`;
      const life = `${node} ${killedBy}`;
      if (startId !== (this.#startIds.get(life) ?? startId)) return `on node ${node}, the node process has restarted`;
      this.#startIds.set(life, startId!);
    }
    const [lost] = (await this.#get<{ items: { involvedObject: { name: string } }[] }>(LOST_SANDBOXES)).items;
    return lost && `the sandbox of the Pod ${lost.involvedObject.name} has ended`;
  }

  async #get<T>(path: string): Promise<T> {
    const answer = await this.#api.open({ method: 'GET', path, signal: AbortSignal.timeout(ANSWER_MS) });
    const body = await json(answer);
    if (answer.statusCode !== 200) throw new Error((body as { message?: string }).message);
    return body as T;
  }
}
