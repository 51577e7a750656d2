/** A metrics history over a small list of series, queried the way a node queries its telemetry process. */
import type { Clock } from '#src/base/ports/clock.ts';
import { createPrometheusApi, type PrometheusRequest } from '#src/telemetry/api/prometheus.ts';
import type { SeriesStore, TimeSeries } from '#src/telemetry/series/series.ts';
import type { NodeTelemetryResponses, Telemetry } from '#src/telemetry/telemetry.ts';
import { memorySource } from '#test/telemetry/promql-data.ts';

const SAMPLE_MS = 30_000;
const KEPT_MS = 10 * 60_000;

/** Builds a series for the last ten minutes. `valueAt` gets the time in seconds since 1970. */
export function recentSeries(
  nowMs: number,
  labels: Record<string, string>,
  valueAt: (seconds: number) => number,
): TimeSeries {
  const last = Math.floor(nowMs / SAMPLE_MS) * SAMPLE_MS;
  const times = Float64Array.from({ length: KEPT_MS / SAMPLE_MS }, (_, at) => last - KEPT_MS + (at + 1) * SAMPLE_MS);
  return { labels, times, values: times.map((ms) => valueAt(ms / 1000)) };
}

export function metricsHistory(
  clock: Clock,
  series: () => readonly TimeSeries[],
  /** The nodes that are treated as unresponsive. */
  away: NodeTelemetryResponses['away'] = [],
): Pick<Telemetry, 'ask'> {
  const api = createPrometheusApi({
    clock,
    version: 'v1',
    store: { select: (...asked) => memorySource(series()).select(...asked) } as SeriesStore,
    askOthers: async () => ({ answers: [], away }),
    metadata: () => new Map(),
    targetsMetadata: () => Promise.resolve([]),
    status: {
      startedMs: 0,
      limits: { maxSizeMb: 512, maxAgeHours: 24 },
      settings: () => ({}),
      stats: () => ({ series: 0, samples: 0, bytes: 0, sinceMs: 0, outOfOrder: 0, refused: 0 }),
    },
    targets: () => ({ activeTargets: [], droppedTargets: [] }),
    groups: () => undefined,
  });
  return {
    async ask(_question, asked) {
      const { body, ...answer } = await api(asked as PrometheusRequest);
      return { ...answer, body: new TextEncoder().encode(body) };
    },
  };
}
