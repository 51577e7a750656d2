/**
 * The paths of a kubelet's HTTP server, served over the peer links: for `nodes/NAME/proxy/…` in the API, and for the
 * server on the node itself (kubelet-server.ts). Pages come from kubelet/serving.ts; logs, exec and the like use the
 * same streams as the API's own subresources. Source: Kubernetes 1.36 pkg/kubelet/server/server.go.
 */
import { ApiError } from '#src/api/api-error.ts';
import { findKindByResource } from '#src/api/kinds.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpUpgrade } from '#src/base/ports/http.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { utf8 } from '#src/server/registry/bytes.ts';
import { badRequest } from '#src/server/registry/refusals.ts';
import type { RegistryVerbs } from '#src/server/registry/verbs.ts';
import type { ApiExchange } from '../exchange.ts';
import { parsePodLogRequest, relayPodLogs } from '../pod-logs.ts';
import { servePodStream } from '../pod-streams.ts';
import { proxyUnavailableError } from '../proxy-target.ts';
import { serveKubeletRun } from './run-command.ts';

/** The timeout for a kubelet page. The slowest one sums up the Pods' disk usage. */
const PAGE_TIMEOUT_MS = 30_000;
const STREAMS: Record<string, string> = { exec: 'exec', attach: 'attach', portForward: 'portforward' };

export interface KubeletPathRequest {
  node: string;
  /** The path without the query. */
  path: string;
  /**
   * The verbs with the server's own permissions, because a user who may call the kubelet need not be allowed to read
   * its Pods.
   */
  own: RegistryVerbs;
  streams: Peers;
  clock: Clock;
}

interface PodPath {
  what: string;
  pod: Pod;
  container: string;
}

/** Parses `/WHAT/NAMESPACE/POD[/UID]/CONTAINER`; returns undefined for any other path. @throws ApiError 404. */
async function podPathOf({ node, path, own }: KubeletPathRequest): Promise<PodPath | undefined> {
  const [what = '', namespace = '', name = '', ...rest] = path.slice(1).split('/').map(decoded);
  if (!Object.hasOwn(STREAMS, what) && !['containerLogs', 'run'].includes(what)) return undefined;
  const kind = findKindByResource({ group: '', version: 'v1', resource: 'pods' });
  const isWhole = what === 'portForward' ? rest.length <= 1 : rest.length === 1 || rest.length === 2;
  if (kind === undefined || namespace === '' || name === '' || !isWhole)
    throw badRequest(`the path is /${what}/NAMESPACE/POD${what === 'portForward' ? '' : '/CONTAINER'}, not ${path}`);
  const pod = (await own.get(kind, { namespace, name })).object() as Pod;
  const uid = what === 'portForward' ? rest[0] : rest.length === 2 ? rest[0] : undefined;
  if (pod.spec?.nodeName !== node || (uid !== undefined && uid !== pod.metadata.uid))
    throw new ApiError(404, 'NotFound', `pod "${name}" is not on node "${node}"`, { details: { name, kind: 'pods' } });
  return { what, pod, container: rest.at(-1) ?? '' };
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    throw badRequest(`invalid URL escape ${JSON.stringify(part)}`);
  }
}

/** Converts the kubelet's option names to the API server's: `input=1` becomes `stdin=true`. */
function apiQuery(query: URLSearchParams, container: string): URLSearchParams {
  const asked = new URLSearchParams(query);
  for (const [own, name] of [
    ['input', 'stdin'],
    ['output', 'stdout'],
    ['error', 'stderr'],
  ] as const)
    if (query.has(own)) asked.set(name, query.get(own) ?? '');
  for (const port of query.getAll('port')) asked.append('ports', port);
  if (container !== '') asked.set('container', container);
  return asked;
}

/** Serves a request for a kubelet path. @throws ApiError. */
export async function serveKubeletPath(exchange: ApiExchange, asked: KubeletPathRequest): Promise<void> {
  const { method } = exchange.request;
  const { streams, clock, node, path } = asked;
  const found = await podPathOf(asked);
  const wanted = found?.what === 'run' ? ['POST'] : ['GET', 'HEAD'];
  if (found !== undefined && Object.hasOwn(STREAMS, found.what))
    throw badRequest('unable to upgrade: the request asks for no other protocol');
  if (!wanted.includes(method))
    throw new ApiError(405, 'MethodNotAllowed', 'the server does not allow this method on the requested resource', {
      details: {},
    });
  if (found === undefined) return await sendPage(exchange, { streams, node, path });
  const { pod, container } = found;
  const query = apiQuery(exchange.query, container);
  if (found.what === 'run') return await serveKubeletRun(exchange, { streams, pod, query });
  await relayPodLogs(exchange, { pod, request: parsePodLogRequest(query, pod), streams, clock });
}

async function sendPage(
  exchange: ApiExchange,
  { streams, node, path }: Pick<KubeletPathRequest, 'streams' | 'node' | 'path'>,
): Promise<void> {
  let answer: { status: number; contentType: string; body: string };
  try {
    answer = (await streams.request(node, 'kubelet.path', { path }, { timeoutMs: PAGE_TIMEOUT_MS })) as typeof answer;
  } catch (error) {
    throw proxyUnavailableError(`error trying to reach service: ${errorMessageOf(error)}`);
  }
  exchange.sendBytes(answer.status, answer.contentType, utf8(answer.body));
}

/**
 * Serves an upgrade for a kubelet path, and resolves when the connection has closed. @throws ApiError before the
 * handshake.
 */
export async function serveKubeletUpgrade(
  upgrade: HttpUpgrade,
  asked: KubeletPathRequest & { query: URLSearchParams },
): Promise<void> {
  const found = await podPathOf(asked);
  const what = found && STREAMS[found.what];
  if (found === undefined || what === undefined)
    throw badRequest(`the kubelet has nothing to upgrade at ${asked.path}`);
  const { streams, clock, query } = asked;
  const { pod, container } = found;
  await servePodStream(
    { upgrade, query: apiQuery(query, what === 'portforward' ? '' : container), pod, streams, clock },
    what,
  );
}
