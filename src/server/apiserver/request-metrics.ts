/**
 * Request metrics, under the names that kube-apiserver uses (k8s.io/apiserver/pkg/endpoints/metrics, 1.36). Labels take
 * only known values: all methods and resources that clients invent are counted together.
 */
import { type ApiKind, BUILT_IN_KINDS, findKindByResource } from '#src/api/kinds.ts';
import type { MetricLabels, Metrics, MetricSeries } from '#src/base/metrics.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { RequestInfo } from './request-info.ts';

const LATENCY_SECONDS = [
  0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1, 1.25, 1.5, 2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60,
];
/** The histogram buckets that k8s.io/apiserver uses for its latency objectives (SLOs). */
const PROMISED_SECONDS = LATENCY_SECONDS.filter((seconds) => seconds >= 0.05);
const HOUR = 3600;
const DAY = 24 * HOUR;
/** The histogram buckets for the remaining lifetime of a client's certificate, from expired to one year. */
const LIFETIME_SECONDS = [
  ...[0, HOUR / 2, HOUR, 2 * HOUR, 6 * HOUR, 12 * HOUR],
  ...[DAY, 2 * DAY, 4 * DAY, 7 * DAY, 30 * DAY, 90 * DAY, 180 * DAY, 360 * DAY],
];
const REQUEST_LABELS = ['verb', 'dry_run', 'group', 'version', 'resource', 'subresource', 'scope', 'component'];
const VERBS: Record<string, string> = {
  get: 'GET',
  list: 'LIST',
  watch: 'WATCH',
  create: 'POST',
  post: 'POST',
  update: 'PUT',
  put: 'PUT',
  patch: 'PATCH',
  delete: 'DELETE',
  deletecollection: 'DELETECOLLECTION',
  head: 'HEAD',
  options: 'OPTIONS',
};
const MUTATING = new Set(['create', 'update', 'patch', 'delete', 'deletecollection', 'post', 'put']);

/** The HTTP statuses with which the server sheds load: 429 (too many requests) and 504 (timeout). */
const SELF_DEFENCE: ReadonlySet<number> = new Set([429, 504]);

/** The measurement of one running request. */
export interface RequestMeasurement {
  /**
   * Records the end of the request; called once. Status 0 means that the client disconnected before a response.
   * `waitedMs` is the time spent on webhooks and in the queue.
   */
  end(code: number, waitedMs: number): void;
}

export interface RequestMetrics {
  begin(info: RequestInfo, query: URLSearchParams): RequestMeasurement;
  /** Records that a client used a certificate that expires at the given time. */
  certificate(expiresMs: number): void;
}

export function createRequestMetrics(setup: {
  metrics: Metrics;
  clock: Clock;
  /** Returns the number of stored objects of a resource, in this node's state. */
  countOf: (kind: (typeof BUILT_IN_KINDS)[number]) => number;
}): RequestMetrics {
  const { metrics, clock } = setup;
  const total = metrics.counter('apiserver_request_total', 'Requests by what they asked and how they were answered', [
    ...REQUEST_LABELS,
    'code',
  ]);
  const duration = metrics.histogram(
    'apiserver_request_duration_seconds',
    'Time from a request to its whole answer; watches and streams are not counted',
    REQUEST_LABELS,
    LATENCY_SECONDS,
  );
  const promisedLabels = REQUEST_LABELS.filter((name) => name !== 'dry_run');
  const promised = metrics.histogram(
    'apiserver_request_sli_duration_seconds',
    'The same without the time that webhooks took and that the request waited for its turn',
    promisedLabels,
    PROMISED_SECONDS,
  );
  const terminated = metrics.counter(
    'apiserver_request_terminations_total',
    'Requests that the server broke off or refused to protect itself',
    [...promisedLabels, 'code'],
  );
  const lifetimes = metrics.histogram(
    'apiserver_client_certificate_expiration_seconds',
    'How long the certificates of clients go on to be valid, once a request',
    [],
    LIFETIME_SECONDS,
  );
  // The certificate lifetime metric is created at startup, because alert rules use it before any client has presented a
  // certificate.
  lifetimes.value({});
  const inflight = metrics.gauge('apiserver_current_inflight_requests', 'Requests being worked on', ['request_kind']);
  const long = metrics.gauge('apiserver_longrunning_requests', 'Open watches and streams', REQUEST_LABELS);
  const watchers = metrics.gauge('apiserver_registered_watchers', 'Open watches of a resource', [
    'group',
    'version',
    'kind',
  ]);
  objectCounts(metrics, setup.countOf);
  const lifetime = lifetimes.of({});
  const mutating = inflight.of({ request_kind: 'mutating' });
  const readOnly = inflight.of({ request_kind: 'readOnly' });
  const known = new KnownRequests((labels) => ({
    labels,
    long: long.of(labels),
    codes: new Map(),
    duration: duration.of(labels),
    promised: promised.of(labels),
  }));
  const counted = ({ labels, codes }: RequestSeries, code: number): void => {
    let series = codes.get(code);
    if (series === undefined) codes.set(code, (series = total.of({ ...labels, code: String(code) })));
    series.add();
  };
  return {
    certificate: (expiresMs) => lifetime.observe((expiresMs - clock.wallMs()) / 1000),
    begin(info, query) {
      const series = known.of(info, query);
      const kindLabels = watchedKind(info);
      const running = info.longRunning ? series.long : MUTATING.has(info.verb) ? mutating : readOnly;
      const sinceMs = clock.monotonicMs();
      running.add();
      if (kindLabels !== undefined) watchers.add(kindLabels);
      let over = false;
      return {
        end(code, waitedMs) {
          if (over) return;
          over = true;
          running.add(-1);
          if (kindLabels !== undefined) watchers.add(kindLabels, -1);
          counted(series, code);
          if (SELF_DEFENCE.has(code)) terminated.add({ ...series.labels, code: String(code) });
          if (info.longRunning) return;
          const passedMs = clock.monotonicMs() - sinceMs;
          series.duration.observe(passedMs / 1000);
          series.promised.observe(Math.max(0, passedMs - waitedMs) / 1000);
        },
      };
    },
  };
}

/** The metric series for all requests with the same labels. */
interface RequestSeries {
  labels: MetricLabels;
  long: MetricSeries;
  /** The request counters, keyed by response status. */
  codes: Map<number, MetricSeries>;
  duration: MetricSeries;
  promised: MetricSeries;
}

/**
 * A cache that finds a request's series without formatting its labels again. Names that clients invent are not cached.
 */
class KnownRequests {
  readonly #make: (labels: MetricLabels) => RequestSeries;
  readonly #known = new Map<ApiKind, Map<string, RequestSeries>>();

  constructor(make: (labels: MetricLabels) => RequestSeries) {
    this.#make = make;
  }

  of(info: RequestInfo, query: URLSearchParams): RequestSeries {
    const kind = info.isResource && info.subresource === '' ? findKindByResource(info) : undefined;
    if (kind === undefined || VERBS[info.verb] === undefined || query.has('dryRun'))
      return this.#make(labelsOf(info, query));
    let ofKind = this.#known.get(kind);
    if (ofKind === undefined) this.#known.set(kind, (ofKind = new Map<string, RequestSeries>()));
    const key = `${info.verb} ${scopeOf(info)}`;
    let series = ofKind.get(key);
    if (series === undefined) ofKind.set(key, (series = this.#make(labelsOf(info, query))));
    return series;
  }
}

/** Returns the `scope` label. A create has the scope 'resource', although its object has no name yet. */
function scopeOf({ name, verb, namespace }: RequestInfo): string {
  if (name !== '' || verb === 'create') return 'resource';
  return namespace !== '' ? 'namespace' : 'cluster';
}

function labelsOf(info: RequestInfo, query: URLSearchParams): MetricLabels {
  const kind = info.isResource ? findKindByResource(info) : undefined;
  const base = { verb: VERBS[info.verb] ?? 'other', dry_run: query.get('dryRun') === 'All' ? 'All' : '' };
  const none = { group: '', version: '', resource: '', subresource: '', scope: '', component: 'apiserver' };
  if (kind === undefined) return { ...base, ...none, subresource: info.isResource ? '' : knownPath(info.path) };
  const subresource = kind.subresources.some(({ name }) => name === info.subresource) ? info.subresource : '';
  const { group, version, resource } = kind;
  return { ...base, group, version, resource, subresource, scope: scopeOf(info), component: 'apiserver' };
}

/** Returns the `subresource` label for a non-resource path, as kube-apiserver does. Only known paths are reported. */
function knownPath(path: string): string {
  const first = path.split('/', 2)[1] ?? '';
  const known = ['api', 'apis', 'healthz', 'livez', 'readyz', 'metrics', 'openapi', 'version', 'logs'];
  return known.includes(first) ? `/${first}` : '';
}

function watchedKind(info: RequestInfo): MetricLabels | undefined {
  if (info.verb !== 'watch') return undefined;
  const kind = findKindByResource(info);
  return kind === undefined ? undefined : { group: kind.group, version: kind.version, kind: kind.kind };
}

/** Exports the object counts. They are computed on each scrape, once per storage. */
function objectCounts(metrics: Metrics, countOf: (kind: (typeof BUILT_IN_KINDS)[number]) => number): void {
  const stored = metrics.gauge('apiserver_storage_objects', 'Objects stored, by resource', ['resource']);
  const counted = metrics.gauge('apiserver_resource_objects', 'Objects stored, by group and resource', [
    'group',
    'resource',
  ]);
  metrics.onCollect(() => {
    for (const kind of BUILT_IN_KINDS) {
      // Resources without watches are computed and not stored.
      const isStored = kind.storedAs.apiVersion === kind.apiVersion && kind.storedAs.kind === kind.kind;
      if (!isStored || !kind.verbs.includes('watch')) continue;
      const { group, resource } = kind;
      const count = countOf(kind);
      stored.set({ resource: group === '' ? resource : `${resource}.${group}` }, count);
      counted.set({ group, resource }, count);
    }
  });
}
