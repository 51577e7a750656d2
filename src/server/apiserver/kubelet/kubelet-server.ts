/**
 * The HTTP server of this node's kubelet, at port 10250 where it is free: for Prometheus, metrics-server and whoever finds a kubelet
 * by the status of its Node. Callers show a client certificate or a token of the cluster; what they may ask is decided by roles
 * with `nodes/metrics`, `nodes/stats`, `nodes/proxy` and the like (kubelet-server.ts).
 */
import { ApiError } from '#src/api/api-error.ts';
import { findKind } from '#src/api/kinds.ts';
import type { Clock, Log } from '#src/base/ports/clock.ts';
import type { Http, HttpServeOptions, HttpServer, HttpUpgrade } from '#src/base/ports/http.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { utf8 } from '#src/server/registry/bytes.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { isFault, messageOf } from '#src/base/fault.ts';
import { Exchange } from '../exchange.ts';
import { NODES } from '#src/api/resources.ts';
import type { Gate } from '../gate.ts';
import type { Permission, Permissions, Route } from '../route.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { badRequest } from '#src/server/registry/refusals.ts';
import type { Verbs } from '#src/server/registry/verbs.ts';
import { logRequestOf, relayPodLogs } from '../pod-logs.ts';
import { unavailable } from '../proxy-target.ts';
import { servePodStream } from '../pod-streams.ts';
import { LengthFrameReader } from '#src/base/length-frames.ts';
import { openKubeletStream } from '../kubelet-stream.ts';
import { EXEC_MESSAGE_BYTES_MAX, execRequestOf, statusFor } from '../pod-exec.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NO_SERVER: ExpiringProblemKind = {
  part: 'kubelet-server',
  effect: "Programs that call the kubelet's port directly get no answer; nodes/NAME/proxy works.",
  remedy: 'Free the port and restart the node.',
  afterMs: 0,
  expiresMs: Infinity,
};

export const KUBELET_PORT = 10_250;
const ALL_ADDRESSES = '0.0.0.0';
const STOP_GRACE_MS = 1000;
/** Requests and streams at once. */
const OPEN_MAX = 1000;

export interface KubeletServer {
  /** The port that it got; undefined: none, and the log says why. */
  start(
    options: Pick<HttpServeOptions, 'certificatePem' | 'privateKeyPem' | 'clientAuthorityPem'> & {
      host: string;
      port: number;
    },
  ): Promise<number | undefined>;
  stop(): Promise<void>;
}

export function createKubeletServer(options: {
  http: Http;
  clock: Clock;
  log: Log;
  registry: Registry;
  gate: Gate;
  streams: Peers;
  node: string;
}): KubeletServer {
  const { http, gate } = options;
  const log = options.log.scope('kubelet-server');
  const handlers = gate.port(kubeletRoutes(options));
  let server: HttpServer | undefined;

  return {
    async start({ host, port, ...identity }) {
      try {
        server = await serveNear({ host, port }, (place) => http.serve({ ...identity, ...handlers, listen: [place] }));
      } catch (error) {
        log.warn(
          'the kubelet has no HTTP server of its own; nodes/NAME/proxy answers',
          {
            host,
            error: messageOf(error),
          },
          NO_SERVER,
        );
        return undefined;
      }
      const [got] = server.ports;
      log.info('the kubelet listens', { host, port: got });
      return got;
    },
    async stop() {
      await server?.close(STOP_GRACE_MS);
      server = undefined;
    },
  };
}

interface Place {
  host: string;
  port: number;
}

/** Listens at the place, or as near to it as the machine allows. */
async function serveNear({ host, port }: Place, serveAt: (place: Place) => Promise<HttpServer>): Promise<HttpServer> {
  // Another node of this machine may have the port, or a kubelet of another cluster: then any will do.
  const serve = (at: string): Promise<HttpServer> =>
    serveAt({ host: at, port }).catch((error: unknown) => {
      if (isFault(error, 'HTTP_ADDRESS_IN_USE')) return serveAt({ host: at, port: 0 });
      throw error;
    });
  return await serve(host).catch((error: unknown) => {
    // Others reach the node by an address that a router translates.
    if (isFault(error, 'HTTP_ADDRESS_UNAVAILABLE')) return serve(ALL_ADDRESSES);
    throw error;
  });
}

export function kubeletRoutes(of: { registry: Registry; clock: Clock; streams: Peers; node: string }): Route[] {
  const { registry, clock, streams, node } = of;
  const kubelet = {
    node,
    streams,
    clock,
    own: registry.verbsFor({ user: 'system:apiserver', groups: ['system:masters'] }),
  };
  let open = 0;

  /** @throws ApiError 429. */
  async function counted(work: () => Promise<void>): Promise<void> {
    if (open >= OPEN_MAX)
      throw new ApiError(429, 'TooManyRequests', `this kubelet answers ${OPEN_MAX} requests at once`);
    open += 1;
    try {
      await work();
    } finally {
      open -= 1;
    }
  }

  const permissions: Permissions = ({ method, path }) => {
    const { verb, subresources } = accessTo(method, path);
    const [first, ...others] = subresources;
    const on = (subresource = 'proxy'): Permission => ({ verb, resource: NODES, name: node, subresource });
    return [on(first), ...others.map(on)];
  };
  return [
    {
      method: '*',
      path: '*',
      needs: ['signed-in', permissions],
      lasts: true,
      // Nobody stands in for others here.
      credentials: (request) => ({
        ...request,
        headers: Object.fromEntries(
          Object.entries(request.headers).filter(([name]) => !name.startsWith('impersonate-')),
        ),
      }),
      answer: ({ request, response, query, identity, path }) =>
        counted(() => answerOfKubelet(new Exchange({ request, response, query, identity }), { ...kubelet, path })),
      upgrade: (upgrade, { path, query }) => counted(() => upgradeAtKubelet(upgrade, { ...kubelet, path, query })),
    },
  ];
}

/**
 * The subresources of `nodes` that a user must be allowed to access for a path of a kubelet. Pure. Source: Kubernetes 1.36
 * pkg/kubelet/server/auth.go.
 */

/** The finer ones may be given alone (KEP-2862); `proxy` has all of them in it. */
const FINE: [string, string[]][] = [
  ['/pods', ['pods', 'proxy']],
  ['/runningpods', ['pods', 'proxy']],
  ['/healthz', ['healthz', 'proxy']],
  ['/configz', ['configz', 'proxy']],
  ['/stats', ['stats']],
  ['/metrics', ['metrics']],
  ['/logs', ['log']],
];
const VERBS: Record<string, string> = {
  GET: 'get',
  HEAD: 'get',
  POST: 'create',
  PUT: 'update',
  PATCH: 'patch',
  DELETE: 'delete',
};

/** The permission for any of the subresources is enough. */
export function accessTo(method: string, path: string): { verb: string; subresources: string[] } {
  const found = FINE.find(([own]) => path === own || path.startsWith(`${own}/`));
  return { verb: VERBS[method] ?? '', subresources: found?.[1] ?? ['proxy'] };
}

// The paths of a kubelet's HTTP server, answered over the links between nodes: for `nodes/NAME/proxy/…` of the API, and for the
// server at the node itself (kubelet-server.ts). Pages come from kubelet/serving.ts; logs, exec and the like are the streams
// that the API's own subresources use. Source: Kubernetes 1.36 pkg/kubelet/server/server.go.

/** The slowest page adds up what Pods have on disk. */
const PAGE_TIMEOUT_MS = 30_000;
const STREAMS: Record<string, string> = { exec: 'exec', attach: 'attach', portForward: 'portforward' };

export interface AskedKubelet {
  node: string;
  /** Without the query. */
  path: string;
  /** The server's own: who may ask the kubelet need not be allowed to read its Pods. */
  own: Verbs;
  streams: Peers;
  clock: Clock;
}

interface PodPath {
  what: string;
  pod: Pod;
  container: string;
}

/** `/WHAT/NAMESPACE/POD[/UID]/CONTAINER`; undefined: another path. @throws ApiError 404. */
async function podPathOf({ node, path, own }: AskedKubelet): Promise<PodPath | undefined> {
  const [what = '', namespace = '', name = '', ...rest] = path.slice(1).split('/').map(decoded);
  if (!Object.hasOwn(STREAMS, what) && !['containerLogs', 'run'].includes(what)) return undefined;
  const kind = findKind({ group: '', version: 'v1', resource: 'pods' });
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

/** A kubelet calls its options otherwise than the API server: `input=1`, not `stdin=true`. */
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

/** @throws ApiError. */
export async function answerOfKubelet(exchange: Exchange, asked: AskedKubelet): Promise<void> {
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
  if (found.what === 'run') return await runCommand(exchange, { streams, pod, query });
  await relayPodLogs(exchange, { pod, request: logRequestOf(query, pod), streams, clock });
}

async function sendPage(
  exchange: Exchange,
  { streams, node, path }: Pick<AskedKubelet, 'streams' | 'node' | 'path'>,
): Promise<void> {
  let answer: { status: number; contentType: string; body: string };
  try {
    answer = (await streams.request(node, 'kubelet.path', { path }, { timeoutMs: PAGE_TIMEOUT_MS })) as typeof answer;
  } catch (error) {
    throw unavailable(`error trying to reach service: ${messageOf(error)}`);
  }
  exchange.sendBytes(answer.status, answer.contentType, utf8(answer.body));
}

/** Resolves when the connection is over. @throws ApiError until the handshake. */
export async function upgradeAtKubelet(
  upgrade: HttpUpgrade,
  asked: AskedKubelet & { query: URLSearchParams },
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

/** POST /run/NAMESPACE/POD/CONTAINER?cmd=…: what a command says, as one answer. */

const OUTPUT_BYTES_MAX = 16 * 1024 * 1024;

/** Channels of the answer: 1 stdout, 2 stderr, 3 the outcome. @throws ApiError. */
async function runCommand(
  exchange: Exchange,
  { streams, pod, query }: { streams: Peers; pod: Pod; query: URLSearchParams },
): Promise<void> {
  const asked = new URLSearchParams(query);
  // The kubelet splits a single string into words.
  for (const word of (query.get('cmd') ?? '').split(' ')) if (word !== '') asked.append('command', word);
  for (const option of ['stdout', 'stderr']) asked.set(option, 'true');
  const stream = await openKubeletStream(streams, pod, {
    method: 'kubelet.exec',
    header: execRequestOf(asked, pod, false),
  });
  exchange.response.onClose(() => stream.cancel('the client went away'));
  const reader = new LengthFrameReader(EXEC_MESSAGE_BYTES_MAX);
  const said: Uint8Array[] = [];
  let bytes = 0;
  let failure = '';
  for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read())
    for (const message of reader.push(chunk)) {
      const payload = message.slice(1);
      if (message[0] === 3) failure = new TextDecoder().decode(statusFor('', payload));
      else if (bytes < OUTPUT_BYTES_MAX) {
        said.push(payload);
        bytes += payload.length;
      }
    }
  const text = said.map((part) => new TextDecoder().decode(part)).join('');
  exchange.sendText(failure === '' ? 200 : 500, failure === '' ? text : `${text}${failure}\n`);
}
