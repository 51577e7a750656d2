/**
 * Prometheus' HTTP API, as Grafana and other clients use it. Every node responds for the whole cluster. A request that
 * is confined to a namespace finds only series with that namespace label, regardless of the expression.
 * Source: Prometheus 3, web/api/v1.
 * Read next: params.ts, all-nodes-source.ts, status.ts.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import {
  formatPromqlQuery,
  evaluatePromql,
  PROMQL_QUERY_LIMITS,
  PromqlQueryError,
  type QueryTime,
} from '../promql/promql.ts';
import { parsePromql } from '../promql/read.ts';
import type { SeriesLabelMatcher, SeriesStore, TimeSeries } from '../series/series.ts';
import { type ClusterPrometheusViewSources, createClusterPrometheusViews } from './cluster-views.ts';
import { METRICS_RESPONSE_MS_MAX, type PrometheusResponseData, truncateToLimit } from './data.ts';
import { formatPrometheusFederatePage } from './federate.ts';
import { createPartialResultGuard } from './partial-result-guard.ts';
import {
  listAlertmanagers,
  prometheusStatusPage,
  type PrometheusStatusSources,
  seriesCardinalityStats,
} from './status.ts';
import { invalidParameterError, PrometheusParams } from './params.ts';
import { createClusterSeriesSource, labelSetKey, type ClusterSeriesSource } from './all-nodes-source.ts';
import { createRangeQueryCache } from './query-cache.ts';

export interface PrometheusRequest {
  /** The path below `/api/v1/`, or `federate`, `-/ready`, `-/healthy`. */
  path: string;
  params: [string, string][];
  /** The namespace to which the response is confined. */
  namespace?: string;
  /** Used with `namespace`. Samples older than this time belong to an earlier Namespace of the same name. */
  sinceMs?: number;
  /** If true, the request fails rather than return a result that lacks the series of an unresponsive node. */
  needsAll?: boolean;
}

export interface PrometheusResponse {
  status: number;
  /** The media type of the body, if it is not JSON. */
  type?: string;
  body: string;
}

export interface PrometheusApiSources extends ClusterPrometheusViewSources {
  clock: Clock;
  store: SeriesStore;
  version: string;
  status: PrometheusStatusSources;
}

const STATUS: Record<string, number> = { bad_data: 400, execution: 422, timeout: 503, canceled: 499, internal: 500 };
/** The maximum number of 8-byte values that one query may hold, because the process has little memory. */
const SAMPLES_MAX = 6_000_000;
const WARNINGS_MAX = 10;

export function createPrometheusApi(
  sources: PrometheusApiSources,
): (question: PrometheusRequest) => Promise<PrometheusResponse> {
  const { clock } = sources;
  const seats = createSeats();
  const silence = createPartialResultGuard(clock);
  const ranges = createRangeQueryCache(clock);
  const views = createClusterPrometheusViews(sources);

  async function answer({
    path,
    params: given,
    namespace,
    sinceMs,
    needsAll,
  }: PrometheusRequest): Promise<PrometheusResponseData> {
    const params = new PrometheusParams(given);
    const confine: SeriesLabelMatcher[] =
      namespace === undefined ? [] : [{ name: 'namespace', type: '=', value: namespace }];
    const all = createClusterSeriesSource({
      ...sources,
      timeoutMs: METRICS_RESPONSE_MS_MAX,
      confine,
      sinceMs,
      ...(needsAll === true && { silence }),
    });
    const label = /^label\/([^/]+)\/values$/.exec(path)?.[1];
    if (label !== undefined) return await values(clock.wallMs(), params, all, label);
    switch (path) {
      case 'query':
        return await seats(() => query(params, all, { timeMs: params.timeMs('time', clock.wallMs()) }));
      case 'query_range':
        return await seats(() => query(params, all, rangeOf(params), [namespace, sinceMs]));
      case 'series':
        return await series(clock.wallMs(), params, all);
      case 'labels':
        return await labels(clock.wallMs(), params, all);
      case 'query_exemplars':
        return { data: [] };
      case 'metadata':
        return await views.metadata(params);
      case 'targets/metadata':
        return await views.targetsMetadata(params, namespace);
      case 'scrape_pools':
        return await views.pools(namespace);
      case 'alertmanagers':
        return { data: listAlertmanagers(sources.status, namespace !== undefined) };
      case 'format_query':
        return { data: formatPromqlQuery(params.needed('query')) };
      case 'status/buildinfo':
        return { data: buildInfo(sources.version) };
      case 'status/tsdb':
        return {
          data: seriesCardinalityStats(await sources.store.seriesOf(confine, sinceMs ?? 0, Infinity), sources.status, {
            nowMs: clock.wallMs(),
            params,
          }),
        };
      case 'targets':
        return await views.targets(params, namespace);
      case 'rules':
        return await views.rules(params, namespace);
      case 'alerts':
        return await views.alerts(namespace);
      default: {
        const about = { nowMs: clock.wallMs(), isConfined: namespace !== undefined };
        const data = path.startsWith('status/')
          ? prometheusStatusPage(path.slice('status/'.length), sources.status, about)
          : undefined;
        if (data === undefined) throw new NotFound(`there is no /api/v1/${path} here`);
        return { data };
      }
    }
  }

  async function query(
    params: PrometheusParams,
    source: ClusterSeriesSource,
    time: QueryTime,
    scope?: unknown,
  ): Promise<PrometheusResponseData> {
    const timeoutMs = Math.min(
      params.durationMs('timeout') ?? PROMQL_QUERY_LIMITS.timeoutMs,
      PROMQL_QUERY_LIMITS.timeoutMs,
    );
    const lookbackMs = params.durationMs('lookback_delta') ?? PROMQL_QUERY_LIMITS.lookbackMs;
    const limits = { ...PROMQL_QUERY_LIMITS, clock, samplesMax: SAMPLES_MAX, timeoutMs, lookbackMs };
    const text = params.needed('query');
    const expression = parsePromql(text);
    const { warnings, missing, resultType, result } = await ('timeMs' in time
      ? evaluatePromql(expression, time, source, limits)
      : ranges.evaluate({
          expression,
          query: text,
          time,
          source,
          limits,
          scope: JSON.stringify([scope, lookbackMs]),
        }));
    const isList = resultType === 'vector' || resultType === 'matrix';
    const cut = isList ? truncateToLimit<unknown>(result as unknown[], params) : { found: result, warnings: [] };
    return { data: { resultType, result: cut.found }, warnings: [...warnings, ...cut.warnings], missing };
  }

  function rangeOf(params: PrometheusParams): QueryTime {
    for (const name of ['start', 'end', 'step']) params.needed(name);
    const stepMs = params.durationMs('step') ?? 0;
    return { startMs: params.timeMs('start', 0), endMs: params.timeMs('end', 0), stepMs };
  }

  async function federate({ params: given, namespace, sinceMs }: PrometheusRequest): Promise<PrometheusResponse> {
    const confine: SeriesLabelMatcher[] =
      namespace === undefined ? [] : [{ name: 'namespace', type: '=', value: namespace }];
    const all = createClusterSeriesSource({ ...sources, timeoutMs: METRICS_RESPONSE_MS_MAX, confine, sinceMs });
    const nowMs = clock.wallMs();
    const found = new Map<string, TimeSeries>();
    for (const matchers of new PrometheusParams(given).selectors())
      for (const one of (await all.select(matchers, nowMs - PROMQL_QUERY_LIMITS.lookbackMs, nowMs)).series)
        found.set(labelSetKey(one.labels), one);
    const metadata = sources.metadata();
    const body = formatPrometheusFederatePage([...found.values()], (name) => metadata.get(name));
    return { status: 200, type: 'text/plain; version=0.0.4; charset=utf-8', body };
  }

  return async (question) => {
    try {
      const isUp = UP[question.path];
      if (isUp !== undefined) return { status: 200, type: 'text/plain; charset=utf-8', body: isUp };
      if (question.path === 'federate') return await seats(() => federate(question));
      const { data, warnings = [], missing = [] } = await answer(question);
      const away = [...new Set(missing)].toSorted();
      const allWarnings = [
        ...away.map((node) => `node ${node} did not answer: its series may be missing`),
        ...warnings,
      ];
      const body = {
        status: 'success',
        data,
        ...(allWarnings.length > 0 && { warnings: allWarnings.slice(0, WARNINGS_MAX) }),
      };
      return { status: 200, body: JSON.stringify(body) };
    } catch (error) {
      const isAsked = error instanceof PromqlQueryError;
      const errorType = error instanceof NotFound ? 'not_found' : isAsked ? error.errorType : 'internal';
      const status = error instanceof NotFound ? 404 : (STATUS[errorType] ?? 500);
      return { status, body: JSON.stringify({ status: 'error', errorType, error: errorMessageOf(error) }) };
    }
  };
}

class NotFound extends Error {}

/** The responses of the health endpoints. Any response shows that the metrics store is open. */
const UP: Readonly<Record<string, string>> = {
  '-/healthy': 'Prometheus Server is Healthy.\n',
  '-/ready': 'Prometheus Server is Ready.\n',
};

/** The build information. Grafana uses the version to decide which API features it may use. */
const buildInfo = (version: string): Record<string, string> => ({
  version: '3.0.0',
  revision: `kontiki-${version}`,
  branch: 'kontiki',
  buildUser: '',
  buildDate: '',
  goVersion: '',
});

const QUERIES_MAX = 3;
const WAITING_MAX = 200;

/** Limits the number of queries that are evaluated at one time; more queries wait. */
function createSeats(): <T>(work: () => Promise<T>) => Promise<T> {
  const waiting: (() => void)[] = [];
  let running = 0;
  return async (work) => {
    if (running >= QUERIES_MAX) {
      if (waiting.length >= WAITING_MAX)
        throw new PromqlQueryError('timeout', 'too many queries wait; try again later');
      await new Promise<void>((resolve) => waiting.push(resolve));
    }
    running += 1;
    try {
      return await work();
    } finally {
      running -= 1;
      waiting.shift()?.();
    }
  };
}

const DAY_MS = 86_400_000;

const spanOf = (params: PrometheusParams, nowMs: number): [number, number] => {
  return [params.timeMs('start', nowMs - 366 * DAY_MS), params.timeMs('end', nowMs)];
};

/** Handles the series endpoint. It and the label endpoints below cover all retained data if no time range is given. */
async function series(
  nowMs: number,
  params: PrometheusParams,
  source: ClusterSeriesSource,
): Promise<PrometheusResponseData> {
  const selectors = params.selectors();
  if (selectors.length === 0) throw invalidParameterError('match[]', 'no match[] parameter provided');
  const answers = await Promise.all(selectors.map((one) => source.seriesOf(one, ...spanOf(params, nowMs))));
  const found = new Map(answers.flatMap((one) => one.found.map((own) => [JSON.stringify(own), own] as const)));
  const cut = truncateToLimit([...found.values()], params);
  return { data: cut.found, warnings: cut.warnings, missing: answers.flatMap(({ missing }) => missing) };
}

async function labels(
  nowMs: number,
  params: PrometheusParams,
  source: ClusterSeriesSource,
): Promise<PrometheusResponseData> {
  const selectors = orAll(params.selectors());
  return united(await Promise.all(selectors.map((one) => source.labelNames(one, ...spanOf(params, nowMs)))), params);
}

async function values(
  nowMs: number,
  params: PrometheusParams,
  source: ClusterSeriesSource,
  name: string,
): Promise<PrometheusResponseData> {
  const selectors = orAll(params.selectors());
  const label = unescapedName(decoded(name));
  return united(
    await Promise.all(selectors.map((one) => source.labelValues(label, one, ...spanOf(params, nowMs)))),
    params,
  );
}

const orAll = (selectors: SeriesLabelMatcher[][]): SeriesLabelMatcher[][] =>
  selectors.length === 0 ? [[]] : selectors;

function united(
  answers: readonly { found: string[]; missing: string[] }[],
  params: PrometheusParams,
): PrometheusResponseData {
  const { found, warnings } = truncateToLimit([...new Set(answers.flatMap((one) => one.found))].toSorted(), params);
  return { data: found, warnings, missing: answers.flatMap(({ missing }) => missing) };
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    throw new PromqlQueryError('bad_data', `invalid label name: "${part}"`);
  }
}

/** Decodes a name: `U__a_2e_b` is `a.b`. */
function unescapedName(name: string): string {
  if (!name.startsWith('U__')) return name;
  return name
    .slice(3)
    .replaceAll(/_([0-9a-f]{1,6})_|__/gi, (_, code?: string) =>
      code === undefined ? '_' : String.fromCodePoint(Number.parseInt(code, 16)),
    );
}
