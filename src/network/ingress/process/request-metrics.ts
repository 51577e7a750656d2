/**
 * Counts requests under the metric names of ingress-nginx, since existing dashboards use them. The counters of each
 * label combination are kept in one object, so that counting a request needs no lookup by string.
 */
import type { KeyedRoutingTable } from '#src/network/ingress/parts.ts';
import type { IngressRoute } from '#src/network/ingress/route.ts';

/** The upper bounds of the histogram's buckets. */
const SECONDS = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10];
/** The maximum number of Ingress and Service combinations; any more are counted together as `other`. */
const PLACES_MAX = 1000;
const METHODS = ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS'];
const STATUSES = 1000;

interface Tally {
  labels: string;
  /** Counts by method and status; the key is the method's index in METHODS times STATUSES, plus the status. */
  requests: Map<number, number>;
  buckets: number[];
  seconds: number;
  count: number;
  bytes: number;
}

export interface IngressRequestSample {
  route: IngressRoute | undefined;
  /** `SERVICE:PORT`, or '' if no pool was chosen. */
  pool: string;
  method: string;
  status: number;
  bytesOut: number;
  durationMs: number;
}

type Routes = Pick<KeyedRoutingTable, 'routes' | 'pools'>;

export interface IngressMetrics {
  count(counted: IngressRequestSample): void;
  /** Call this when the routes or pools have changed. */
  use(table: Routes): void;
  /**
   * Removes the counters of deleted Ingresses, and of Services that their routes no longer use. Returns whether any
   * were removed.
   */
  prune(): boolean;
  /** Whether a metric line belongs to a current Ingress and Service, that is, to a counter that `prune` would keep. */
  isCurrent(line: string): boolean;
  /** Returns the metrics in Prometheus' text format. */
  text(connections: number): string;
}

export function createIngressMetrics(): IngressMetrics {
  const byLabels = new Map<string, Tally>();
  /**
   * The counters of each route, keyed by pool. The map is weak, so that the routes of old tables can be garbage
   * collected.
   */
  let byRoute = new WeakMap<IngressRoute, Map<string, Tally>>();
  const nowhere = new Map<string, Tally>();
  /** The label sets that the current routes can produce; undefined between a change and the next pruning. */
  let current: ReadonlySet<string> | undefined;
  let routes: Routes | undefined;

  function prune(): boolean {
    if (routes === undefined || current !== undefined) return false;
    current = labelsIn(routes);
    const before = byLabels.size;
    for (const labels of byLabels.keys()) if (!current.has(labels)) byLabels.delete(labels);
    byRoute = new WeakMap();
    return byLabels.size < before;
  }

  function tallyOf(route: IngressRoute | undefined, pool: string): Tally {
    // Deleted Ingresses must not hold places until the next regular pruning. This costs one pass after each change.
    if (byLabels.size >= PLACES_MAX) prune();
    let byPool = route === undefined ? nowhere : byRoute.get(route);
    if (byPool === undefined && route !== undefined) byRoute.set(route, (byPool = new Map()));
    const known = byPool?.get(pool);
    if (known !== undefined) return known;
    const { namespace = '', name = '' } = route?.from ?? {};
    const wanted = labelsOf(namespace, name, serviceOf(pool));
    const labels = byLabels.has(wanted) || byLabels.size < PLACES_MAX ? wanted : OTHER;
    let tally = byLabels.get(labels);
    if (tally === undefined) {
      tally = { labels, requests: new Map(), buckets: SECONDS.map(() => 0), seconds: 0, count: 0, bytes: 0 };
      // A request that finishes after its Ingress was deleted must not recreate the Ingress's counters.
      if (current?.has(labels) !== false) byLabels.set(labels, tally);
    }
    byPool?.set(pool, tally);
    return tally;
  }

  return {
    count({ route, pool, method, status, bytesOut, durationMs }) {
      const tally = tallyOf(route, pool);
      const key = METHODS.indexOf(method) * STATUSES + status;
      tally.requests.set(key, (tally.requests.get(key) ?? 0) + 1);
      const seconds = durationMs / 1000;
      let at = 0;
      while (at < SECONDS.length && seconds > (SECONDS[at] ?? 0)) at += 1;
      if (at < SECONDS.length) tally.buckets[at] = (tally.buckets[at] ?? 0) + 1;
      tally.seconds += seconds;
      tally.count += 1;
      tally.bytes += bytesOut;
    },
    use(table) {
      routes = table;
      current = undefined;
    },
    prune,
    isCurrent(line) {
      const labels = /namespace=".*service="[^"]*"/.exec(line)?.[0];
      return labels === undefined || current?.has(labels) !== false;
    },
    text: (connections) => textOf([...byLabels.values()], connections),
  };
}

/** Formats the labels of a series. Kubernetes names contain no characters that need escaping. */
const labelsOf = (namespace: string, ingress: string, service: string): string =>
  `namespace="${namespace}",ingress="${ingress}",service="${service}"`;

const OTHER = labelsOf('other', 'other', 'other');
const serviceOf = (pool: string): string => pool.split(':', 1)[0] ?? '';

function labelsIn({ routes, pools }: Routes): Set<string> {
  const all = new Set([OTHER, labelsOf('', '', '')]);
  for (const { from, backends, handling } of routes.values()) {
    // A request that the proxy answers itself has no pool.
    for (const key of ['', handling.errorPages?.pool ?? '', ...backends.map(({ pool }) => pool)])
      all.add(labelsOf(from.namespace, from.name, serviceOf(pools.get(key)?.name ?? '')));
  }
  return all;
}

function textOf(tallies: readonly Tally[], connections: number): string {
  const name = (what: string): string => `nginx_ingress_controller_${what}`;
  const family = (what: string, type: string, help: string, lines: readonly string[]): string =>
    [`# HELP ${name(what)} ${help}`, `# TYPE ${name(what)} ${type}`, ...lines, ''].join('\n');
  const requests = tallies.flatMap(({ labels, requests: all }) =>
    [...all].map(([key, count]) => {
      const method = METHODS[Math.floor(key / STATUSES)] ?? 'other';
      const status = ((key % STATUSES) + STATUSES) % STATUSES;
      return `${name('requests')}{${labels},method="${method}",status="${status}"} ${count}`;
    }),
  );
  const durations = tallies.flatMap(({ labels, buckets, seconds, count }) => {
    const what = name('request_duration_seconds');
    let sum = 0;
    return [
      ...SECONDS.map((bound, i) => `${what}_bucket{${labels},le="${bound}"} ${(sum += buckets[i] ?? 0)}`),
      `${what}_bucket{${labels},le="+Inf"} ${count}`,
      `${what}_sum{${labels}} ${seconds}`,
      `${what}_count{${labels}} ${count}`,
    ];
  });
  const sent = tallies.map(({ labels, bytes }) => `${name('bytes_sent_sum')}{${labels}} ${bytes}`);
  return [
    family('bytes_sent_sum', 'counter', 'Bytes of bodies that clients got', sent),
    family('nginx_process_connections', 'gauge', 'Connections of clients', [
      `${name('nginx_process_connections')}{state="active"} ${connections}`,
    ]),
    family('request_duration_seconds', 'histogram', 'From the head of a request to the end of its answer', durations),
    family('requests', 'counter', 'Requests', requests),
  ].join('');
}
