/**
 * Prometheus' endpoints about itself (`status/…`, `alertmanagers`, `targets/metadata`), for tools that query each Prometheus.
 * They describe the node that answers. Source: Prometheus 3, web/api/v1.
 */
import { formatPrometheusDuration } from '#src/telemetry/durations.ts';
import type { MetricsAndAlertSettings } from '#src/telemetry/settings-object.ts';
import { PROMQL_QUERY_LIMITS } from '../promql/promql.ts';
import type { MetricMetadata } from '../scrape/exposition.ts';
import type { SeriesLabels, SeriesStoreStats } from '../series/series.ts';
import type { PrometheusParams } from './params.ts';
import type { ScrapeTargetsView } from './views.ts';

/** Information about a node's telemetry that is not available from any series. */
export interface PrometheusStatusSources {
  startedMs: number;
  limits: { maxSizeMb: number; maxAgeHours: number };
  settings: () => MetricsAndAlertSettings;
  stats: () => SeriesStoreStats;
}

const TOP_DEFAULT = 10;
const FACTS = ['config', 'flags', 'runtimeinfo', 'walreplay'] as const;

/**
 * Returns a `status/…` page, or undefined if there is no such page. A user confined to one namespace gets no external
 * labels.
 */
export function prometheusStatusPage(
  page: string,
  { startedMs, limits, settings }: PrometheusStatusSources,
  { nowMs, isConfined }: { nowMs: number; isConfined: boolean },
): unknown {
  const retention = { time: `${limits.maxAgeHours}h`, size: `${limits.maxSizeMb}MB` };
  const { externalLabels = {} } = isConfined ? {} : settings();
  const pages: Record<(typeof FACTS)[number], () => unknown> = {
    // The configuration is written as JSON, which is valid YAML.
    config: () => ({
      yaml: `global: ${JSON.stringify({ scrape_interval: '30s', scrape_timeout: '10s', evaluation_interval: '30s', external_labels: externalLabels })}\n`,
    }),
    flags: () => ({
      'query.lookback-delta': formatPrometheusDuration(PROMQL_QUERY_LIMITS.lookbackMs),
      'query.timeout': formatPrometheusDuration(PROMQL_QUERY_LIMITS.timeoutMs),
      'storage.tsdb.retention.size': retention.size,
      'storage.tsdb.retention.time': retention.time,
      'web.enable-remote-write-receiver': 'true',
    }),
    runtimeinfo: () => ({
      startTime: new Date(startedMs).toISOString(),
      serverTime: new Date(nowMs).toISOString(),
      CWD: '',
      hostname: '',
      reloadConfigSuccess: true,
      lastConfigTime: new Date(startedMs).toISOString(),
      // The Go runtime fields are zero, because Kontiki is not written in Go.
      corruptionCount: 0,
      goroutineCount: 0,
      GOMAXPROCS: 0,
      GOMEMLIMIT: 0,
      GOGC: '',
      GODEBUG: '',
      storageRetention: `${retention.time} or ${retention.size}`,
    }),
    walreplay: () => ({ min: 0, max: 0, current: 0 }),
  };
  const name = FACTS.find((one) => one === page);
  return name && pages[name]();
}

export function listAlertmanagers({ settings }: PrometheusStatusSources, isConfined: boolean): unknown {
  const urls = (isConfined ? [] : (settings().alerts ?? [])).flatMap((one) => {
    if (!('alertmanager' in one)) return [];
    const { protocol, host, pathname } = new URL(one.alertmanager);
    return { url: `${protocol}//${host}${pathname.replace(/\/$/, '')}/api/v2/alerts` };
  });
  return { activeAlertmanagers: urls, droppedAlertmanagers: [] };
}

/** Counts this node's series, to help find labels with too many values. */
export function seriesCardinalityStats(
  series: readonly SeriesLabels[],
  { stats }: PrometheusStatusSources,
  { nowMs, params }: { nowMs: number; params: PrometheusParams },
): unknown {
  const names = new Map<string, number>();
  const pairs = new Map<string, number>();
  const values = new Map<string, Set<string>>();
  const add = (to: Map<string, number>, key: string): void => void to.set(key, (to.get(key) ?? 0) + 1);
  for (const labels of series) {
    add(names, labels['__name__'] ?? '');
    for (const [name, value] of Object.entries(labels)) {
      add(pairs, `${name}=${value}`);
      values.set(name, (values.get(name) ?? new Set()).add(value));
    }
  }
  const limit = params.limit() || TOP_DEFAULT;
  const top = (counts: Iterable<readonly [string, number]>): { name: string; value: number }[] =>
    [...counts]
      .toSorted(([, a], [, b]) => b - a)
      .slice(0, limit)
      .map(([name, value]) => ({ name, value }));
  const bytesOf = (texts: ReadonlySet<string>): number => [...texts].reduce((sum, text) => sum + text.length, 0);
  return {
    headStats: {
      numSeries: series.length,
      numLabelPairs: pairs.size,
      chunkCount: series.length,
      minTime: stats().sinceMs,
      maxTime: nowMs,
    },
    seriesCountByMetricName: top(names),
    labelValueCountByLabelName: top(Array.from(values, ([name, own]) => [name, own.size] as const)),
    memoryInBytesByLabelName: top(Array.from(values, ([name, own]) => [name, bytesOf(own)] as const)),
    seriesCountByLabelValuePair: top(pairs),
  };
}

const PARTS = /_(bucket|sum|count)$/;

/** Yields the metrics of each target with their metadata. `series` are the series of the last few minutes. */
export function* metadataOfScrapeTargets(
  { activeTargets }: ScrapeTargetsView,
  series: readonly SeriesLabels[],
  metadata: ReadonlyMap<string, MetricMetadata>,
): Generator<{ target: SeriesLabels; metric: string } & MetricMetadata> {
  const placeOf = ({ job = '', instance = '' }: SeriesLabels): string => JSON.stringify([job, instance]);
  const names = new Map<string, Set<string>>();
  for (const labels of series) {
    const { __name__: name = '' } = labels;
    const place = placeOf(labels);
    const family = metadata.has(name) ? name : name.replace(PARTS, '');
    if (metadata.has(family)) names.set(place, (names.get(place) ?? new Set()).add(family));
  }
  for (const { labels } of activeTargets)
    for (const metric of names.get(placeOf(labels)) ?? [])
      yield { target: labels, metric, ...(metadata.get(metric) ?? { type: 'unknown', help: '', unit: '' }) };
}
