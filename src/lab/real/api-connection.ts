/**
 * Connections to the API server of an experiment's cluster, either as the administrator or for requests that carry a
 * Pod's own token.
 */
import type { ClientRequest, IncomingMessage, OutgoingHttpHeaders } from 'node:http';
import { Agent, request } from 'node:https';
import { json } from 'node:stream/consumers';
import { createSecureContext } from 'node:tls';
import type { KubeObject } from '#src/api/object.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { TestbedApiClient } from '#src/lab/controllers/stage.ts';

export interface LabApiRequest {
  method: string;
  path: string;
  headers?: OutgoingHttpHeaders;
  body?: Buffer | string | undefined;
  signal?: AbortSignal;
}

export interface LabWatchEvent {
  type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK' | 'ERROR';
  object: KubeObject;
}

export interface LabObjectList {
  apiVersion: string;
  kind: string;
  metadata: { resourceVersion: string };
  items: KubeObject[];
}

export class LabApiConnection implements TestbedApiClient {
  readonly #port: number;
  readonly #agent: Agent;

  /** Opens a connection. Without a client certificate, each request must carry its own credentials. */
  constructor(port: number, tls: { authorityPem: string; certificatePem?: string; privateKeyPem?: string }) {
    const secureContext = createSecureContext({
      ca: tls.authorityPem,
      cert: tls.certificatePem,
      key: tls.privateKeyPem,
    });
    this.#port = port;
    // Drop idle connections before the server does, or a request could be sent on a connection that is closing.
    this.#agent = new Agent({ keepAlive: true, timeout: 20_000, secureContext });
  }

  begin({ method, path, headers, body, signal }: LabApiRequest): ClientRequest {
    const length = body === undefined ? {} : { 'content-length': Buffer.byteLength(body) };
    const to = { host: '127.0.0.1', port: this.#port, agent: this.#agent };
    return request({ ...to, method, path, headers: { ...headers, ...length }, signal }).end(body);
  }

  /** Sends a request and resolves with the response stream. @throws LAB_CLUSTER. */
  open(asked: LabApiRequest): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      this.begin(asked)
        .on('response', resolve)
        .on('error', (error) => {
          const message = `the experiment's cluster does not answer ${asked.method} ${asked.path}: ${errorMessageOf(error)}`;
          reject(new KontikiError('LAB_CLUSTER', message, 'later', error));
        });
    });
  }

  async send(
    method: string,
    path: string,
    body?: unknown,
    type = 'application/json',
  ): ReturnType<TestbedApiClient['send']> {
    const headers = { accept: 'application/json', 'content-type': type };
    const answer = await this.open({ method, path, headers, body: body === undefined ? body : JSON.stringify(body) });
    return { code: answer.statusCode ?? 0, body: await json(answer) };
  }

  /** Like `send`, for a request that must succeed. @throws LAB_CLUSTER. */
  async require<T>(...asked: Parameters<TestbedApiClient['send']>): Promise<T> {
    const { code, body } = await this.send(...asked);
    if (code < 300) return body as T;
    const message = `the experiment's cluster refuses ${asked[0]} ${asked[1]}: ${(body as { message?: string }).message}`;
    throw new KontikiError('LAB_CLUSTER', message, 'never');
  }

  /** Returns the items of a list. @throws LAB_CLUSTER. */
  async list<T>(path: string): Promise<T[]> {
    return (await this.require<{ items: T[] }>('GET', path)).items;
  }

  close(): void {
    this.#agent.destroy();
  }
}

/** Splits a watch response into lines. */
export async function* readWatchLines(answer: IncomingMessage): AsyncGenerator<string> {
  let rest = '';
  for await (const text of answer.setEncoding('utf8') as AsyncIterable<string>) {
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    yield* lines.filter((line) => line !== '');
  }
}

/** Returns a list's items with `apiVersion` and `kind` added, which the items of built-in lists lack. */
export const listItemsWithKind = ({ apiVersion, kind, items }: LabObjectList): KubeObject[] =>
  items.map((item) => ({ apiVersion, kind: kind.replace(/List$/, ''), ...item }));
