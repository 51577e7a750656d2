/**
 * Adds the proxies' access logs to a search of container logs. The lines of an Ingress or route appear as those of the
 * container `proxy` of a Pod `ingress/NAME`, in its namespace.
 */
import { fanOut } from '#src/base/fan-out.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import {
  ACCESS_LOG_LINES_MAX,
  type AccessLogQuery,
  type AccessLogResult,
  isAccessLogResult,
} from '#src/network/ingress/access-log-query.ts';
import type { IngressController } from '#src/network/ingress/ingress.ts';
import type { LogFilter, LogFollowRequest, LogResponse, LogSearchRequest } from '#src/telemetry/log-requests.ts';
import type { Telemetry } from '#src/telemetry/telemetry.ts';

const ACCESS_LOG_RPC = 'ingress.log';
const POD_PREFIX = 'ingress/';
const CONTAINER = 'proxy';
/** The key of the access log's position in a node's cursor, whose other keys are the ids of container runs. */
const CURSOR_KEY = 'ingress';
const PROXY_MS_MAX = 25_000;
const ERROR_CHARS_MAX = 200;

/** Serves this node's access log, and returns a telemetry whose searches of logs include those of all servers. */
export function withProxyLogs(
  telemetry: Telemetry,
  options: { peers: Peers; servers: () => string[]; ingress: Pick<IngressController, 'query'> | undefined },
): Telemetry {
  const { peers, ingress } = options;
  peers.onRequest(ACCESS_LOG_RPC, async (_from, query) => {
    const reply = await ingress?.query({ ...(query as AccessLogQuery), of: 'log' }, PROXY_MS_MAX);
    return checked(reply ?? { lines: [], isCut: false, position: 0 });
  });

  const askAll: Telemetry['askAll'] = async (question, body, how) => {
    const request = body as LogSearchRequest & Partial<LogFollowRequest>;
    const isLogs = question === 'logs.search' || question === 'logs.follow';
    if (!isLogs || !concernsProxies(request)) return await telemetry.askAll(question, body, how);
    const servers = options.servers().filter((node) => how.nodes?.includes(node) !== false);
    const [containers, proxies] = await Promise.all([
      telemetry.askAll(question, body, how),
      fanOut(servers, async (node) => checked(await peers.request(node, ACCESS_LOG_RPC, queryFor(node, request), how))),
    ]);
    const answers = containers.answers.map(({ node, answer }) => {
      const found = proxies.answers.find((one) => one.node === node)?.answer;
      const position = request.cursors?.[node]?.[CURSOR_KEY];
      const kept = position === undefined ? undefined : { lines: [], isCut: false, position };
      return { node, answer: joined(answer as LogResponse, found ?? kept, request) };
    });
    // A node of an earlier release has no such search, and a node that is away is named once.
    const failed = proxies.away.filter(
      ({ node, error }) => !isKontikiError(error, 'WIRE_NO_METHOD') && answers.some((one) => one.node === node),
    );
    const away = failed.map(({ node, error }) => ({ node: `the proxy of ${node}`, why: errorMessageOf(error) }));
    return { answers, away: [...containers.away, ...away] };
  };
  return { ...telemetry, askAll };
}

/** Without a search or their name, the proxies' lines would bury those of the programs. */
function concernsProxies({ pod, container, labelSelector, search, regexp }: LogFilter): boolean {
  if (labelSelector !== undefined || (container ?? CONTAINER) !== CONTAINER) return false;
  return pod === undefined ? (container ?? search ?? regexp) !== undefined : pod.startsWith(POD_PREFIX);
}

function queryFor(node: string, request: LogSearchRequest & Partial<LogFollowRequest>): AccessLogQuery {
  const { namespaces, pod, sinceUs, untilUs, search, regexp, cursors } = request;
  const after = cursors?.[node]?.[CURSOR_KEY];
  // A follower that has no position yet gets only the position.
  const linesMax = cursors === undefined ? request.linesMax : after === undefined ? 0 : ACCESS_LOG_LINES_MAX;
  return { namespaces, name: pod?.slice(POD_PREFIX.length), sinceUs, untilUs, search, regexp, linesMax, after };
}

function checked(reply: unknown): AccessLogResult {
  if (isAccessLogResult(reply)) return reply;
  const error = isRecord(reply) && typeof reply['error'] === 'string' ? reply['error'] : 'its reply is not valid';
  throw new KontikiError('INGRESS_BAD_REPLY', error.slice(0, ERROR_CHARS_MAX), 'never');
}

function joined(answer: LogResponse, found: AccessLogResult | undefined, { namespaces }: LogFilter): LogResponse {
  if (found === undefined) return answer;
  const runs = [...answer.runs];
  const places = new Map<string, number>();
  const lines = found.lines
    .filter(({ namespace }) => namespaces?.includes(namespace) !== false)
    .map(({ namespace, name, atUs, text }) => {
      const own = { namespace, pod: POD_PREFIX + (name || '-'), podUid: '', container: CONTAINER, attempt: 0 };
      return { run: places.getOrInsertComputed(`${namespace}/${name}`, () => runs.push(own) - 1), atUs, text };
    });
  return {
    runs,
    lines: [...answer.lines, ...lines].toSorted((a, b) => a.atUs - b.atUs),
    isCut: answer.isCut || found.isCut,
    cursor: { ...answer.cursor, [CURSOR_KEY]: found.position },
  };
}
