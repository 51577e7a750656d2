/** Generates seeded series like those of a real cluster, for the store and as OpenMetrics text for Prometheus. */
import { createPrng, type Prng } from '#src/sim/random.ts';
import { compileSeriesLabelMatchers } from '#src/telemetry/series/matchers.ts';
import {
  type MetricSample,
  type SeriesLabels,
  type SeriesSelection,
  type SeriesSource,
  type SeriesStore,
  STALE_MARKER,
  type TimeSeries,
} from '#src/telemetry/series/series.ts';
import { steadyAt } from '#test/support/clock-reading.ts';

export const START_MS = Date.UTC(2026, 4, 31, 22);
export const END_MS = START_MS + 2 * 3_600_000;
/**
 * An offset from the full second, so that no sample lies on a window's edge. Prometheus 2 includes the left edge and
 * Prometheus 3 does not.
 */
const OFF_MS = 7;
/** By this time every series has a few samples. */
const ALL_BEGUN_MS = START_MS + 65 * 60_000;

type Shape = (prng: Prng) => (at: number) => number;

/**
 * Builds a counter. It stays high until all series have begun, because Prometheus 2 extrapolates differently for a
 * counter that starts near zero.
 */
const counter =
  (step: number): Shape =>
  (prng) => {
    let value = 10_000 * step + prng.below(1000);
    const resets = prng.chance(0.2);
    return (atMs) => {
      if (resets && atMs > ALL_BEGUN_MS && prng.chance(0.01)) value = prng.below(5);
      return (value += prng.below(step * 20) / 10);
    };
  };

const gauge =
  (from: number, to: number): Shape =>
  (prng) =>
  () =>
    from + (prng.uint32() / 2 ** 32) * (to - from);

const constant =
  (value: number): Shape =>
  () =>
  () =>
    value;

/** Builds a series whose value changes only occasionally. */
const state = (): Shape => (prng) => {
  let value = 0;
  return () => (value = prng.chance(0.02) ? 1 - value : value);
};

const NAMESPACES = ['default', 'kube-system', 'shop'];
const NODES = ['n1', 'n2', 'n3'];

interface Made {
  labels: SeriesLabels;
  shape: Shape;
  everyMs: number;
}

function* made(): Generator<Made> {
  const one = (name: string, labels: SeriesLabels, shape: Shape, everyMs = 30_000): Made => ({
    labels: { __name__: name, ...labels },
    shape,
    everyMs,
  });
  for (const [index, instance] of NODES.entries()) {
    const node = { instance, job: 'node-exporter' };
    for (const cpu of ['0', '1'])
      for (const mode of ['idle', 'user', 'system'])
        yield one('node_cpu_seconds_total', { ...node, cpu, mode }, counter(15), 15_000);
    yield one('node_memory_MemTotal_bytes', node, constant(2 ** 33 + index * 4096), 15_000);
    yield one('node_memory_MemAvailable_bytes', node, gauge(2 ** 31, 2 ** 32), 15_000);
    for (const mountpoint of ['/', '/var']) {
      const disk = { ...node, device: `/dev/sd${mountpoint.length}`, fstype: 'ext4', mountpoint };
      yield one('node_filesystem_avail_bytes', disk, gauge(1e9, 4e9), 15_000);
      yield one('node_filesystem_size_bytes', disk, constant(1e10), 15_000);
      yield one('node_filesystem_readonly', disk, state(), 15_000);
    }
    yield one('kubelet_node_name', { instance: `10.0.0.${index}:10250`, job: 'kubelet', node: instance }, constant(1));
    yield one(
      'kube_node_status_condition',
      { condition: 'Ready', job: 'ksm', node: instance, status: 'true' },
      state(),
    );
    for (const le of ['0.005', '0.1', '1.0', '10.0', '+Inf'])
      yield one(
        'kubelet_pleg_relist_duration_seconds_bucket',
        { instance: `10.0.0.${index}:10250`, job: 'kubelet', le },
        counter(le === '+Inf' ? 40 : Math.ceil(Number(le) * 3) + 1),
      );
  }
  for (const namespace of NAMESPACES)
    for (const [index, app] of ['web', 'db', 'cache'].entries()) {
      const pod = `${app}-${namespace.length}${index}`;
      const node = NODES[(index + namespace.length) % NODES.length] ?? 'n1';
      yield one('kube_pod_info', { job: 'ksm', namespace, node, pod }, constant(1));
      for (const phase of ['Running', 'Pending'])
        yield one('kube_pod_status_phase', { job: 'ksm', namespace, phase, pod }, state());
      yield one(
        'kube_pod_owner',
        { job: 'ksm', namespace, owner_kind: 'ReplicaSet', owner_name: `${app}-5d4f`, pod },
        constant(1),
      );
      for (const container of ['main', 'sidecar']) {
        const own = { container, namespace, pod };
        yield one('container_cpu_usage_seconds_total', { ...own, image: 'i', job: 'kubelet', node }, counter(3));
        yield one('container_memory_working_set_bytes', { ...own, image: 'i', job: 'kubelet', node }, gauge(1e6, 1e9));
        for (const resource of ['cpu', 'memory'])
          yield one(
            'kube_pod_container_resource_requests',
            { ...own, job: 'ksm', node, resource },
            constant(resource === 'cpu' ? 0.25 : 1e8),
          );
        yield one('kube_pod_container_status_restarts_total', { ...own, job: 'ksm' }, state());
      }
    }
  for (const verb of ['GET', 'LIST', 'POST'])
    for (const code of ['200', '404', '500'])
      yield one(
        'apiserver_request_total',
        { code, job: 'apiserver', resource: 'pods', verb },
        counter(code === '200' ? 100 : 2),
        15_000,
      );
  for (const verb of ['GET', 'LIST'])
    for (const le of ['0.1', '0.5', '1.0', '5.0', '+Inf'])
      yield one(
        'apiserver_request_sli_duration_seconds_bucket',
        { job: 'apiserver', le, scope: 'resource', verb },
        counter(le === '+Inf' ? 200 : Math.ceil(Number(le) * 30)),
        15_000,
      );
  for (const instance of ['a', 'b', 'c']) yield one('up', { instance, job: 'app' }, state(), 15_000);
  yield one('odd_values', { case: 'nan', job: 'app' }, constant(NaN));
  yield one('odd_values', { case: 'infinite', job: 'app' }, constant(Infinity));
  yield one('odd_values', { case: 'negative', job: 'app' }, gauge(-50, -1));
}

/** Generates the series. Some start late, end early, or miss samples. */
export function makeSeries(seed: number): TimeSeries[] {
  const root = createPrng(seed);
  return Array.from(made(), ({ labels, shape, everyMs }) => {
    const prng = root.fork(JSON.stringify(labels));
    const valueAt = shape(prng);
    const fromMs = prng.chance(0.1) ? START_MS + prng.below(3_600_000) : START_MS;
    const toMs = prng.chance(0.1) ? END_MS - prng.below(3_600_000) : END_MS;
    const misses = prng.chance(0.2) ? 0.1 : 0;
    const times: number[] = [];
    const values: number[] = [];
    for (let time = START_MS + OFF_MS; time < END_MS; time += everyMs) {
      const value = valueAt(time);
      if (time < fromMs || time > toMs || prng.chance(misses)) continue;
      times.push(time);
      values.push(value);
    }
    return { labels, times: Float64Array.from(times), values: Float64Array.from(values) };
  });
}

export function openMetrics(series: readonly TimeSeries[]): string {
  const lines: string[] = [];
  for (const { labels, times, values } of series) {
    const { __name__: name, ...others } = labels;
    const list = Object.entries(others).map(([label, value]) => `${label}=${JSON.stringify(value)}`);
    for (const [at, time] of times.entries()) {
      const value = values[at] ?? 0;
      const text = Math.abs(value) === Infinity ? (value > 0 ? '+Inf' : '-Inf') : String(value);
      lines.push(`${name}{${list.join(',')}} ${text} ${(time / 1000).toFixed(3)}`);
    }
  }
  return `${lines.join('\n')}\n# EOF\n`;
}

/** Writes the series to the store as scrapes would: all samples of one moment together, with a check after each. */
export function fillStore(store: SeriesStore, series: readonly TimeSeries[]): void {
  const scrapes = new Map<number, MetricSample[]>();
  for (const { labels, times, values } of series)
    for (const [at, time] of times.entries()) {
      const scrape = scrapes.get(time) ?? [];
      scrape.push({ labels, value: values[at] ?? NaN });
      scrapes.set(time, scrape);
    }
  for (const [time, samples] of Array.from(scrapes).toSorted(([a], [b]) => a - b)) {
    store.append(time, samples);
    store.check(steadyAt(time));
  }
}

/** Returns the simplest possible query source, backed by an array of series. */
export function memorySource(series: readonly TimeSeries[], missing: string[] = []): SeriesSource {
  return {
    select(matchers, fromMs, toMs): Promise<SeriesSelection> {
      const fits = compileSeriesLabelMatchers(matchers);
      const found = series
        .filter(({ labels }) => fits(labels))
        .map(({ labels, times, values }) => {
          const from = times.findIndex((time) => time >= fromMs);
          const end = times.findLastIndex((time) => time <= toMs) + 1;
          const start = from < 0 ? end : from;
          return { labels, times: times.subarray(start, end), values: values.subarray(start, end) };
        });
      return Promise.resolve({ series: found.filter(({ times }) => times.length > 0), missing });
    },
  };
}

/** Builds a series from text such as `1 2 _ stale 5`, with samples at a fixed interval starting at time 0. */
export function seriesOf(labels: SeriesLabels, text: string, everyMs = 15_000): TimeSeries {
  const samples = text.split(/\s+/).map((word, at) => ({ word, time: at * everyMs }));
  const present = samples.filter(({ word }) => word !== '_');
  return {
    labels,
    times: Float64Array.from(present, ({ time }) => time),
    values: Float64Array.from(present, ({ word }) => (word === 'stale' ? STALE_MARKER : Number(word))),
  };
}
