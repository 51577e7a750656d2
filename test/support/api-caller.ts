/**
 * A client for load tests that sends requests to a loopback API server over persistent connections. It never retries
 * and never throws.
 */
import { Agent, request } from 'node:https';

const TIMEOUT_MS = 70_000;

export interface Caller {
  port: number;
  ca: Uint8Array;
  /** The credentials: a token or a client certificate. */
  as: { token: string } | { cert: Uint8Array; key: Uint8Array };
  headers?: Record<string, string | string[]>;
  /** Whether the bodies of successful responses are read and discarded. */
  dropsAnswers?: boolean;
}

export interface Called {
  /** The HTTP status, or 0 if there was no response. */
  status: number;
  text: string;
  ms: number;
}

export interface ApiCaller {
  /** Sends a request. The body is a JSON value or its encoded bytes. A PATCH is a merge patch. */
  call: (method: string, path: string, body?: object) => Promise<Called>;
  /** Like `call`, for a request that must succeed. */
  must: <T>(method: string, path: string, body?: object) => Promise<T>;
  close: () => void;
}

export function apiCaller({ port, ca, as, headers: always, dropsAnswers = false }: Caller): ApiCaller {
  const certificate = 'cert' in as && { cert: Buffer.from(as.cert), key: Buffer.from(as.key) };
  const agent = new Agent({ keepAlive: true, ca: Buffer.from(ca), ...certificate });
  const call: ApiCaller['call'] = (method, path, body) =>
    new Promise((resolve) => {
      const beganMs = performance.now();
      const end = (status: number, text: string): void => resolve({ status, text, ms: performance.now() - beganMs });
      const headers = {
        ...always,
        ...('token' in as && { authorization: `Bearer ${as.token}` }),
        'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
      };
      request({ host: '127.0.0.1', port, method, path, agent, headers, timeout: TIMEOUT_MS }, (response) => {
        const { statusCode = 0 } = response;
        const parts: Buffer[] = [];
        response.on('data', (part: Buffer) => void (dropsAnswers && statusCode < 300 ? 0 : parts.push(part)));
        response.on('error', ({ message }) => end(0, message));
        response.on('end', () => end(statusCode, Buffer.concat(parts).toString()));
      })
        .on('timeout', function (this: { destroy(error: Error): void }) {
          this.destroy(new Error('timed out'));
        })
        .on('error', ({ message }) => end(0, message))
        .end(body instanceof Uint8Array ? body : JSON.stringify(body));
    });
  return {
    call,
    async must<T>(method: string, path: string, body?: object) {
      const { status, text } = await call(method, path, body);
      if (status === 0 || status >= 300) throw new Error(`${method} ${path}: ${status} ${text.slice(0, 300)}`);
      return (text === '' ? undefined : JSON.parse(text)) as T;
    },
    close: () => agent.destroy(),
  };
}
