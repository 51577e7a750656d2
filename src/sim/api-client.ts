/**
 * A simulated client of the Kubernetes API, which sends requests through the Http port.
 * Owns: the choice of a server, and deriving the outcome of a write from the response.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { HttpFetchResult } from '#src/base/ports/http.ts';
import type { SimNodeClock } from './clock.ts';
import type { OperationOutcome, SimViolation } from './history.ts';
import type { SimHttpClient, SimHttpStream } from './http.ts';
import { simApiPort } from './node.ts';
import type { Prng } from './random.ts';
import type { EventTraceHash } from './state-checks.ts';

export const configMapsPath = '/api/v1/namespaces/default/configmaps';

const requestTimeoutMs = 3000;
const answerBytesMax = 64 * 1024 * 1024;

/** The parts of a ConfigMap that the workload uses. */
export interface WorkloadConfigMap {
  metadata: { name: string; resourceVersion?: string };
  data?: { token?: string };
}

export interface SimApiResponse {
  outcome: OperationOutcome;
  /** The HTTP status, or 0 if there was no response. */
  status: number;
  body: unknown;
}

export interface SimWatchHandlers {
  onEvent(type: string, object: WorkloadConfigMap & { code?: number }): void;
  /** Called when the watch has ended for any reason. `gone` means 410: the revision is too old. */
  onEnd(gone: boolean): void;
}

/** A client outside of the cluster, with the administrator's certificate. */
export interface SimAdminClient {
  readonly http: SimHttpClient;
  readonly clock: SimNodeClock;
  readonly authorityPem: string;
  readonly certificatePem: string;
  readonly privateKeyPem: string;
}

/** The parts of a simulated cluster that clients use. */
interface ClientCluster {
  readonly prng: Prng;
  readonly trace: EventTraceHash;
  readonly nodes: readonly { name: string; host: string }[];
  client(name: string): SimAdminClient;
  report(violation: SimViolation): void;
}

export class SimApiClient {
  readonly name: string;
  readonly #cluster: ClientCluster;
  readonly #admin: SimAdminClient;
  readonly #prng: Prng;
  #server: number;
  #stays = false;
  #timeoutMs = requestTimeoutMs;

  constructor(cluster: ClientCluster, name: string) {
    this.name = name;
    this.#cluster = cluster;
    this.#prng = cluster.prng.fork(`client/${name}`);
    this.#admin = cluster.client(name);
    this.#server = this.#prng.below(cluster.nodes.length);
  }

  get prng(): Prng {
    return this.#prng;
  }

  /** Sends all requests to this node. `timeoutMs` may be longer than the workload's. */
  stayWith(node: string, timeoutMs = requestTimeoutMs): void {
    this.#server = this.#cluster.nodes.findIndex(({ name }) => name === node);
    this.#stays = true;
    this.#timeoutMs = timeoutMs;
  }

  /** Changes to another node after a failure. */
  moveOn(): void {
    if (!this.#stays) this.#server = this.#prng.below(this.#cluster.nodes.length);
  }

  /** Sends one request; never rejects. A refusal that no race explains is a violation, unless a user has written the request. */
  async send(
    method: string,
    path: string,
    body?: unknown,
    type = 'application/json',
    { isOfUser = false, timeoutMs = this.#timeoutMs } = {},
  ): Promise<SimApiResponse> {
    const { http } = this.#admin;
    try {
      const result = await http.fetch({
        ...this.#target(path),
        method,
        headers: { 'content-type': type, accept: 'application/json' },
        ...(body === undefined ? {} : { body: new TextEncoder().encode(JSON.stringify(body)) }),
        timeoutMs,
        bodyBytesMax: answerBytesMax,
      });
      const answer = this.#judge(result, isOfUser);
      if (answer.outcome === 'unknown') this.moveOn();
      this.#cluster.trace.text(`${this.name} ${method} ${path} ${answer.status}`);
      return answer;
    } catch (error) {
      this.#cluster.trace.text(`${this.name} ${method} ${path} ${errorMessageOf(error)}`);
      this.moveOn();
      return { outcome: 'unknown', status: 0, body: undefined };
    }
  }

  /** Opens a watch from a revision on; the caller resumes it. */
  watch(path: string, fromRevision: number, handlers: SimWatchHandlers): SimHttpStream {
    const decoder = new TextDecoder();
    let text = '';
    let gone = false;
    let status = 0;
    const query = `?watch=true&allowWatchBookmarks=true&resourceVersion=${fromRevision}`;
    return this.#admin.http.stream(
      {
        ...this.#target(path + query),
        method: 'GET',
        headers: { accept: 'application/json' },
        timeoutMs: requestTimeoutMs,
      },
      {
        onHead: (head) => (status = head),
        onChunk: (chunk) => {
          text += decoder.decode(chunk, { stream: true });
          const lines = text.split('\n');
          text = lines.pop() ?? '';
          if (status !== 200) return;
          for (const line of lines) {
            const { type, object } = JSON.parse(line) as {
              type: string;
              object: WorkloadConfigMap & { code?: number };
            };
            if (type === 'ERROR') gone ||= object.code === 410;
            else handlers.onEvent(type, object);
          }
        },
        onEnd: () => {
          this.moveOn();
          handlers.onEnd(gone || status === 410);
        },
      },
    );
  }

  #target(path: string): { url: string; authorityPem: string; certificatePem: string; privateKeyPem: string } {
    const { authorityPem, certificatePem, privateKeyPem } = this.#admin;
    const host = this.#cluster.nodes[this.#server]?.host ?? '';
    return { url: `https://${host}:${simApiPort}${path}`, authorityPem, certificatePem, privateKeyPem };
  }

  /**
   * Classifies a response. A request that got a 5xx status may have taken effect; a request that got a 4xx status has
   * not.
   */
  #judge({ status, body }: HttpFetchResult, isOfUser: boolean): SimApiResponse {
    const outcome: OperationOutcome =
      status >= 200 && status < 300 ? 'ok' : status >= 400 && status < 500 ? 'refused' : 'unknown';
    const parsed: unknown = JSON.parse(new TextDecoder().decode(body));
    // Status 500 never describes the cluster's state, so it indicates a bug in Kontiki.
    const isRace = [404, 409, 410, 429].includes(status);
    if (status === 500 || (outcome === 'refused' && !isRace && !isOfUser)) {
      const { message = '' } = parsed as { message?: string };
      this.#cluster.report({
        kind: 'answer',
        message: `${this.name} got an answer nobody expects: ${status} ${message}`,
      });
    }
    return { outcome, status, body: parsed };
  }
}

export function configMapRevisionOf(object: unknown): number {
  return Number((object as WorkloadConfigMap).metadata.resourceVersion ?? 0);
}
