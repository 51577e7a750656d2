/** Sends requests as any identity, and reduces each response to a verdict. */
import { execFileSync } from 'node:child_process';
import type { IncomingMessage } from 'node:http';
import https from 'node:https';
import type { Fields, Json } from '../requests/case.ts';
import { ANONYMOUS, RUN, type Identity } from './identities.ts';

const REQUEST_TIMEOUT_MS = 30_000;
const REQUESTS_AT_ONCE = 8;
/** How long to wait after a write, because authorizers and admission read from caches that lag briefly. */
export const SETTLE_MS = 3000;
/** How long to wait for a token to leave kube-apiserver's cache, which keeps a valid token for ten seconds. */
export const TOKEN_CACHE_MS = 12_000;

export interface Server {
  name: string;
  url: string;
  plain: https.Agent;
  admin: https.Agent;
  /** The paths of the cluster-scoped objects to delete at the end. */
  made: string[];
}

export interface Request {
  path: string;
  who?: Identity;
  token?: string;
  method?: string;
  body?: unknown;
  type?: string;
  headers?: Record<string, string | string[]>;
}

export interface Outcome {
  verdict: string;
  why: string;
}

export type Answered = [title: string, outcome: Outcome];

/** Requests, keyed by the title of their check. */
export type Questions = Record<string, Request | (() => Promise<Request>)>;

export function connect(name: string, kubeconfig: string) {
  const view = ['--kubeconfig', kubeconfig, 'config', 'view', '--raw', '--flatten', '--minify', '-o', 'json'];
  const { clusters, users } = JSON.parse(execFileSync('kubectl', view, { encoding: 'utf8' }));
  const { cluster } = clusters[0];
  const { user } = users[0];
  const bytes = (text: string) => Buffer.from(text, 'base64');
  const plain = { keepAlive: true, ca: bytes(cluster['certificate-authority-data']) };
  const certified = { ...plain, cert: bytes(user['client-certificate-data']), key: bytes(user['client-key-data']) };
  return { name, url: cluster.server, plain: new https.Agent(plain), admin: new https.Agent(certified), made: [] };
}

/** Sends a request as the administrator, with `token` if given, or impersonating `who` if given. */
export async function send(server: Server, { who, token, method = 'GET', path, body, type, headers: more }: Json) {
  const text = body === undefined ? '' : JSON.stringify(body);
  const isStranger = token !== undefined || who === ANONYMOUS;
  const headers = {
    'content-type': type ?? (method === 'PATCH' ? 'application/merge-patch+json' : 'application/json'),
    'content-length': Buffer.byteLength(text),
    ...(token !== undefined && { authorization: `Bearer ${token}` }),
    ...(who && !isStranger && { 'impersonate-user': who.user, 'impersonate-group': who.groups }),
    ...more,
  };
  const options = { method, headers, agent: isStranger ? server.plain : server.admin, timeout: REQUEST_TIMEOUT_MS };
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const request = https.request(server.url + path, options, resolve);
    request.on('timeout', () => request.destroy(new Error(`${server.name} does not answer ${method} ${path}`)));
    request.on('error', reject).end(text);
  });
  const answer = Buffer.concat(await response.toArray()).toString();
  const isStream = path.includes('watch=') && response.statusCode === 200;
  const isJson = response.headers['content-type']?.includes('json') && !isStream;
  return { status: response.statusCode ?? 0, body: (isJson ? JSON.parse(answer) : { message: answer }) as Json };
}

/** Sends a setup request and throws if it fails, because a failed setup would make both servers seem to agree. */
export async function must(server: Server, request: Request) {
  const { status, body } = await send(server, request);
  if (status < 300) return body;
  throw new Error(`${server.name}: ${request.method ?? 'GET'} ${request.path}: ${status} ${body.message}`);
}

export async function make(server: Server, collection: string, object: Fields) {
  const made = await must(server, { method: 'POST', path: collection, body: object });
  if (made.metadata.namespace === undefined) server.made.push(`${collection}/${made.metadata.name}`);
  return made;
}

const VERDICTS: Record<number, string> = { 401: 'refused', 403: 'refused', 422: 'invalid' };

/**
 * Sends a request and returns its verdict. `invalid` means that it passed the authorizer; whether admission ran differs
 * by server.
 */
async function outcome(server: Server, request: Request) {
  const { status, body } = await send(server, request);
  const verdict = status < 300 ? 'allowed' : (VERDICTS[status] ?? `${status}`);
  return { verdict, why: status < 300 ? '' : (body.message ?? '').replaceAll(`${RUN}-`, '').replaceAll('\n', ' ') };
}

export async function inTurns<T, R>(items: T[], work: (item: T) => Promise<R>) {
  const results: R[] = [];
  let next = 0;
  const worker = async () => {
    for (let at = next++; at < items.length; at = next++) results[at] = await work(items[at]!);
  };
  await Promise.all(Array.from({ length: REQUESTS_AT_ONCE }, worker));
  return results;
}

/** Sends rows of `title: request` or `title: async () => request`, and returns each title with its outcome. */
export async function play(server: Server, rows: Questions) {
  const ask = async ([title, row]: [string, Questions[string]]): Promise<Answered> => [
    title,
    await outcome(server, typeof row === 'function' ? await row() : row),
  ];
  return await inTurns(Object.entries(rows), ask);
}
