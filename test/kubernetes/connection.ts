/** Sends JSON requests to an API server, and opens watches on it. */
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import https from 'node:https';
import { createInterface } from 'node:readline';
import { WebSocket } from 'ws';
import { parse } from 'yaml';
import { errorMessageOf } from '#src/base/errors.ts';

const REQUEST_TIMEOUT_MS = 30_000;

export interface Answer {
  /** The HTTP status code, or 0 if there was no response. */
  code: number;
  /** Parsed JSON, or `{ message }` for any other text. */
  body: unknown;
}

export interface Connection {
  /** Sends a request. Never throws: a missing response is returned with status code 0. */
  send(method: string, path: string, body?: unknown, contentType?: string): Promise<Answer>;
  /** Yields the lines of a watch until the server closes it. */
  lines(path: string): AsyncIterable<string>;
  close(): void;
}

export interface SocketConnection extends Connection {
  webSocket(path: string, protocol: string): WebSocket;
}

type Named<Key extends string> = ({ name: string } & Record<Key, Record<string, string | undefined>>)[];
interface Kubeconfig {
  'current-context': string;
  contexts: Named<'context'>;
  clusters: Named<'cluster'>;
  users: Named<'user'>;
}

export function connect(kubeconfig: string): SocketConnection {
  const config = parse(readFileSync(kubeconfig, 'utf8')) as Kubeconfig;
  const context = config.contexts.find(({ name }) => name === config['current-context'])?.context;
  const cluster = config.clusters.find(({ name }) => name === context?.['cluster'])?.cluster;
  const user = config.users.find(({ name }) => name === context?.['user'])?.user;
  if (cluster === undefined || user === undefined) throw new Error(`${kubeconfig} has no complete current context`);
  const decoded = (text: string | undefined) => text && Buffer.from(text, 'base64');
  const agent = new https.Agent({
    keepAlive: true,
    ca: decoded(cluster['certificate-authority-data']),
    cert: decoded(user['client-certificate-data']),
    key: decoded(user['client-key-data']),
  });
  const login = user['token'] ? { authorization: `Bearer ${user['token']}` } : {};
  const open = (path: string, options: https.RequestOptions & { headers?: Record<string, string> }, body = '') =>
    new Promise<IncomingMessage>((resolve, reject) => {
      const headers = {
        ...login,
        ...options.headers,
        'content-length': Buffer.byteLength(body),
      };
      https
        .request(`${cluster['server']}${path}`, { ...options, headers, agent }, resolve)
        .on('error', reject)
        .end(body);
    });

  return {
    async send(method, path, body, contentType = 'application/json') {
      try {
        const headers = { 'content-type': contentType, 'user-agent': 'compare/1' };
        const signal = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
        const response = await open(path, { method, headers, signal }, JSON.stringify(body));
        const text = Buffer.concat((await response.toArray()) as Buffer[]).toString();
        return { code: response.statusCode ?? 0, body: text.startsWith('{') ? JSON.parse(text) : { message: text } };
      } catch (error) {
        return { code: 0, body: { message: errorMessageOf(error) } };
      }
    },
    async *lines(path) {
      yield* createInterface({ input: await open(path, {}) });
    },
    webSocket: (path, protocol) => new WebSocket(`${cluster['server']}${path}`, protocol, { agent, headers: login }),
    close: () => agent.destroy(),
  };
}
