/** The clients of an experiment on real nodes. */
import { setTimeout as sleep } from 'node:timers/promises';
import { fetchHttpBuffered } from '#src/drivers/http/client.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import type { ExperimentRun } from '#src/lab/measurement/experiment.ts';
import type { FinalNodeState, SimViolation } from '#src/sim/history.ts';
import { ApiLoadGenerator, finalStateFromList } from '#src/lab/simulated/api-load.ts';
import { contentTypeOf, type ExperimentApi, placeClients } from '#src/lab/simulated/experiment-api.ts';
import type { KontikiNodeStatus } from '#src/health/status.ts';
import type { RunCheckCounts } from '#src/sim/run-checks.ts';
import { readAdminCredentials } from '#src/local/admin.ts';
import { type ClusterFileLayout, type ClusterTopology, nodeApiUrl } from '#src/local/layout.ts';

const PATH = '/api/v1/namespaces/default/configmaps';
const TIMEOUT_MS = 3000;
const RETRY_MS = 50;
/** A stretched timeout lasts for seconds, so each node need only be asked now and then. */
const STATUS_POLL_MS = 500;
const FINAL_MS_MAX = 60_000;
const ANSWER_BYTES_MAX = 400 * 1024 * 1024;

/**
 * Sends the requests of an experiment to the API of real nodes (src/lab/simulated/api-load.ts), and reads the final state of each node.
 */
export class LocalLoad {
  readonly load: ApiLoadGenerator;
  /** Every write attempt, timed with the wall clock as the nodes' logs are. */
  readonly writes: { askedMs: number; ackedMs?: number }[] = [];
  readonly #shape: ClusterTopology;
  readonly api: ExperimentApi;
  readonly #prefix: string;

  constructor(layout: ClusterFileLayout, shape: ClusterTopology, { world, seed }: ExperimentRun) {
    this.#shape = shape;
    this.api = placeClients(createLocalApi(layout, shape, this.writes), { world, seed });
    this.#prefix = `lab-${seed}-${Date.now()}`;
    this.load = new ApiLoadGenerator(this.api, { world, seed }, this.#prefix);
  }

  /** Asks the nodes for their election timeouts during this time, and returns the longest. */
  async watchElectionTimeouts(durationMs: number): Promise<number> {
    let longestMs = 0;
    const ask = async (turn: number): Promise<void> => {
      const { status, body } = await this.api.call(turn, 'GET', '/cluster/v1/status');
      if (status === 200) longestMs = Math.max(longestMs, (body as KontikiNodeStatus).replica.electionMs);
    };
    for (let turn = 0; (turn + 1) * STATUS_POLL_MS < durationMs; turn += 1) {
      void ask(turn);
      await sleep(STATUS_POLL_MS);
    }
    return longestMs;
  }

  /**
   * Waits until every client has its response and every node has reported its state, then returns the violations found.
   */
  async judge(applied: RunCheckCounts): Promise<SimViolation[]> {
    const endMs = performance.now() + FINAL_MS_MAX;
    while (!this.load.isIdle() && performance.now() < endMs) await sleep(RETRY_MS);
    const finals: FinalNodeState[] = [];
    for (const [at, { name }] of this.#shape.nodes.entries()) {
      let answer = await this.api.call(at, 'GET', PATH);
      while (answer.status !== 200 && performance.now() < endMs) {
        await sleep(RETRY_MS);
        answer = await this.api.call(at, 'GET', PATH);
      }
      if (answer.status !== 200) {
        const message = `${name} did not answer within ${FINAL_MS_MAX / 1000} s after all faults were removed`;
        return [{ kind: 'liveness', message }];
      }
      finals.push(finalStateFromList(name, answer.body, this.#prefix));
    }
    return this.load.judge(finals, applied);
  }
}

export function createLocalApi(
  layout: ClusterFileLayout,
  { nodes }: ClusterTopology,
  writes: LocalLoad['writes'] = [],
): Omit<ExperimentApi, 'travelBack'> {
  const http = createHttp();
  const credentials = readAdminCredentials(layout);
  return {
    nowMs: () => performance.now(),
    wait: (ms) => sleep(ms),
    open(turn, path) {
      const url = nodeApiUrl(nodes[turn % nodes.length]!) + path;
      return http.open({ method: 'GET', url, isInCluster: true, ...credentials, timeoutMs: TIMEOUT_MS });
    },
    async call(turn, method, path, body, type = contentTypeOf(method), options) {
      const node = nodes[turn % nodes.length];
      if (node === undefined) return { status: 0, body: undefined };
      const write: LocalLoad['writes'][number] = { askedMs: Date.now() };
      if ((method === 'POST' && path === PATH) || (method === 'PATCH' && path.startsWith(`${PATH}/lab-`)))
        writes.push(write);
      try {
        const request = {
          method,
          url: nodeApiUrl(node) + path,
          isInCluster: true,
          headers: { accept: 'application/json', 'content-type': type },
          ...(body === undefined ? {} : { body: new TextEncoder().encode(JSON.stringify(body)) }),
          ...credentials,
          timeoutMs: options?.timeoutMs ?? TIMEOUT_MS,
          bodyBytesMax: ANSWER_BYTES_MAX,
        };
        // A handshake for each request would cost the node several times as much as the request that is measured.
        const answer = await fetchHttpBuffered(request, { isKept: true });
        if (answer.status === 200 || answer.status === 201) write.ackedMs = Date.now();
        return { status: answer.status, body: JSON.parse(new TextDecoder().decode(answer.body)) };
      } catch {
        // Any error counts as no response, and the next node is tried.
        return { status: 0, body: undefined };
      }
    },
  };
}
