/**
 * `GET /telemetry/v1/logs`: container log lines from all nodes, including those of deleted Pods, for users who may read
 * logs in the Pods' namespaces (`get pods/log`). docs/reference/metrics.md lists the parameters.
 */
import { ApiError, isApiError } from '#src/api/api-error.ts';
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import type { Event } from '#src/api/objects/event.ts';
import { EVENTS, NAMESPACES, PODS } from '#src/api/resources.ts';
import { withWebhookAuthorization } from '#src/server/apiserver/webhook-authorization.ts';
import { sendReply, type HttpRouteCall, type NodeHttpRoute } from '#src/server/apiserver/route.ts';
import type { Identity } from '#src/client/client.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpResponse } from '#src/base/ports/http.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { assert, errorMessageOf } from '#src/base/errors.ts';
import {
  type LogSearchEntry,
  mergeLogs,
  mergeTraceSpans,
  type NodeLogResponse,
  toLogLineEntries,
  toRestartLogEntry,
} from '#src/telemetry/log-entries.ts';
import { type LogQuery, parseLogQuery } from '#src/telemetry/log-query.ts';
import type { LogCursor, LogFilter, LogResponse } from '#src/telemetry/log-requests.ts';
import type { Telemetry } from '#src/telemetry/telemetry.ts';
import type { StoredTraceSpan, TraceSearchRequest } from '#src/telemetry/traces/span.ts';
import {
  createNamespaceIncarnationFilter,
  ALL_NAMESPACE_INCARNATIONS,
  type NamespaceIncarnationFilter,
} from './own-history.ts';

const PATH = '/telemetry/v1/logs';
export const LOG_SEARCH_MS_MAX = 30_000;
/** The maximum number of concurrent searches, across all users. Each search may read all logs that a node has. */
const SEARCHES_MAX = 20;
const FOLLOWERS_MAX = 200;
const SELF: Identity = { user: 'system:apiserver', groups: ['system:masters'] };

export function createLogRoutes(options: { registry: Registry; telemetry: Telemetry; clock: Clock }): NodeHttpRoute[] {
  const { registry, telemetry, clock } = options;
  const pods = kindOfPods();
  let searches = 0;
  let followers = 0;

  /**
   * Returns the namespaces whose logs the user may read, or undefined if the user may read all logs. @throws ApiError
   * 403.
   */
  async function namespacesFor(identity: Identity, { namespace, pod }: LogQuery): Promise<string[] | undefined> {
    const verbs = registry.verbsFor(identity);
    const require = (one: string | undefined): void =>
      verbs.require(pods, 'get', { namespace: one, name: pod, subresource: 'log' });
    if (namespace !== undefined) {
      require(namespace);
      return [namespace];
    }
    try {
      require(undefined);
      return undefined;
    } catch (refusal) {
      if (!isApiError(refusal)) throw refusal;
      const { items } = await registry.clientFor(SELF).list(NAMESPACES, { isLean: true });
      const allowed = items.flatMap(({ metadata }) => {
        const name = metadata?.name ?? '';
        try {
          require(name);
          return [name];
        } catch {
          return [];
        }
      });
      if (allowed.length === 0) throw refusal;
      return allowed;
    }
  }

  async function historyFor(
    identity: Identity,
    namespaces: readonly string[] | undefined,
  ): Promise<NamespaceIncarnationFilter> {
    if (namespaces === undefined) return ALL_NAMESPACE_INCARNATIONS;
    const place = { subresource: 'log' };
    return await withWebhookAuthorization(registry, () => registry.verbsFor(identity).require(pods, 'get', place)).then(
      () => ALL_NAMESPACE_INCARNATIONS,
      () => createNamespaceIncarnationFilter(registry, registry.clientFor(SELF), namespaces),
    );
  }

  /** Returns the Events that match the filter and that the user may list. */
  async function eventsFor(identity: Identity, filter: LogFilter): Promise<Event[]> {
    const client = registry.clientFor(identity);
    const lists = (filter.namespaces ?? [undefined]).map(async (namespace) => {
      try {
        return (await client.list<Event>(EVENTS, { ...(namespace === undefined ? {} : { namespace }), isLean: true }))
          .items;
      } catch (error) {
        if (isApiError(error)) return [];
        throw error;
      }
    });
    return (await Promise.all(lists)).flat();
  }

  /**
   * Returns the spans of a trace. If `pod` is given, only its spans are returned, since the user may not be allowed to
   * see others.
   */
  async function spansOf(
    question: TraceSearchRequest,
    pod: string | undefined,
    how: Parameters<Telemetry['askAll']>[2],
  ): Promise<StoredTraceSpan[]> {
    const { answers } = await telemetry.askAll('traces.find', question, how);
    return answers
      .flatMap(({ answer }) => answer as StoredTraceSpan[])
      .filter((span) => pod === undefined || span.pod === pod)
      .toSorted((a, b) => a.beganUs - b.beganUs);
  }

  async function search(identity: Identity, query: LogQuery, response: HttpResponse): Promise<void> {
    const { namespace: _, node, follow, trace, ...rest } = query;
    const namespaces = await withWebhookAuthorization(registry, () => namespacesFor(identity, query));
    const own = await historyFor(identity, namespaces);
    const search = trace === undefined ? {} : { search: trace };
    const filter = {
      ...rest,
      sinceUs: Math.max(rest.sinceUs, own.sinceUs),
      ...search,
      ...(namespaces === undefined ? {} : { namespaces }),
    };
    const how = { timeoutMs: LOG_SEARCH_MS_MAX, nodes: node === undefined ? undefined : [node] };
    const [{ answers, away }, events, spans] = await Promise.all([
      telemetry.askAll('logs.search', filter, how),
      trace === undefined ? eventsFor(identity, filter) : [],
      trace === undefined ? [] : spansOf({ traceId: trace.toLowerCase(), namespaces }, query.pod, how),
    ]);
    const found = await ownAnswers(own, answers);
    const merged = mergeLogs(found, events, filter);
    if (!follow) {
      // For a trace, its spans are merged into the log entries to show what happened.
      const entries =
        trace === undefined
          ? merged.entries
          : mergeTraceSpans(
              merged.entries,
              spans.filter((span) => own.has(span)),
            );
      sendReply(response, { status: 200, body: { ...merged, entries, away } }, { compress: true });
      return;
    }
    response.head(200, { 'content-type': 'application/x-ndjson' });
    try {
      await followLogs({
        telemetry,
        clock,
        response,
        filter,
        own,
        nodes: how.nodes,
        begin: { found, entries: merged.entries, away },
      });
    } catch (error) {
      // The response head has already been sent, so the response can only be aborted.
      response.abort(errorMessageOf(error));
    }
  }

  async function answer({ method, query: given, identity, response }: HttpRouteCall): Promise<void> {
    if (method !== 'GET') throw new ApiError(405, 'MethodNotAllowed', `${PATH} is only read (GET)`);
    const query = parseLogQuery(given, clock.wallMs());
    if (query.follow ? followers >= FOLLOWERS_MAX : searches >= SEARCHES_MAX)
      throw new ApiError(429, 'TooManyRequests', 'too many log searches at the moment; try again');
    const count = (step: number): void => {
      if (query.follow) followers += step;
      else searches += step;
    };
    count(1);
    try {
      await search(identity, query, response);
    } finally {
      count(-1);
    }
  }

  // Any signed-in user may call the route; the response covers only the namespaces in which the user may read logs.
  return [{ method: '*', path: PATH, needs: 'signed-in', lasts: true, answer }];
}

const ownAnswers = (
  own: NamespaceIncarnationFilter,
  answers: readonly { node: string; answer: unknown }[],
): Promise<NodeLogResponse[]> =>
  Promise.all(answers.map(async ({ node, answer }) => ({ node, answer: await own.lines(answer as LogResponse) })));

function kindOfPods(): ApiKind {
  const kind = findKindByResource(PODS);
  assert(kind !== undefined, 'the kind of Pods is known');
  return kind;
}

const POLL_MS = 1000;
const ANSWER_MS_MAX = 10_000;

type Away = { node: string; why: string };

/** Streams new log lines from all nodes to one client, as JSON lines, until the client disconnects. */
async function followLogs(options: {
  telemetry: Telemetry;
  clock: Clock;
  response: HttpResponse;
  filter: LogFilter;
  own: NamespaceIncarnationFilter;
  nodes: readonly string[] | undefined;
  begin: { found: readonly NodeLogResponse[]; entries: readonly LogSearchEntry[]; away: readonly Away[] };
}): Promise<void> {
  const { telemetry, clock, response, filter, own, nodes, begin } = options;
  const cursors: Record<string, LogCursor> = {};
  const missing = new Set<string>();

  async function write(rows: readonly object[]): Promise<void> {
    if (rows.length === 0 || response.closed) return;
    const text = rows.map((row) => `${JSON.stringify(row)}\n`).join('');
    if (!response.write(new TextEncoder().encode(text))) await response.drained();
  }

  /** Reports each unreachable node once, and again only if it has been reachable in between. */
  async function reportAway(away: readonly Away[]): Promise<void> {
    await write(away.filter(({ node }) => !missing.has(node)).map((one) => ({ kind: 'away', ...one })));
    missing.clear();
    for (const { node } of away) missing.add(node);
  }

  for (const { node, answer } of begin.found) cursors[node] = answer.cursor;
  await write(begin.entries);
  await reportAway(begin.away);
  while (!response.closed) {
    const question = { ...filter, cursors };
    const { answers, away } = await telemetry.askAll('logs.follow', question, { timeoutMs: ANSWER_MS_MAX, nodes });
    const rows = (await ownAnswers(own, answers)).flatMap(({ node, answer: found }) => {
      cursors[node] = found.cursor;
      const begun = found.runs.flatMap((run) =>
        run.begunUs === undefined ? [] : [toRestartLogEntry({ ...run, node }, run.begunUs)],
      );
      return [...toLogLineEntries({ node, answer: found }), ...begun];
    });
    await write(rows.toSorted((a, b) => a.atUs - b.atUs).map(({ atUs: _, ...row }) => row));
    await reportAway(away);
    const hasMore = answers.some(({ answer }) => (answer as LogResponse).isCut);
    if (!hasMore) await pause(clock, POLL_MS);
  }
}
