/**
 * Collects the series of Kontiki itself, its host and its containers without scraping. The node passes the values
 * directly, and each series gets the labels that kube-prometheus' dashboards and alerts expect.
 * Read next: series-set.ts; base/metrics.ts and kubelet/metric-values.ts, which provide the values.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { MetricSampleSnapshot } from '#src/base/metrics.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { MachineFiles } from '#src/base/ports/machine-files.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { KubeletMetricsReport } from '#src/kubelet/metric-values.ts';
import { emitCadvisorMetrics } from '#src/kubelet/stats/text.ts';
import {
  type MetricMetadata,
  normalizeNumericLabels,
  parseExposition,
  parseExpositionLabels,
} from '../scrape/exposition.ts';
import { ScrapedSeriesCache } from '../scrape/page-series.ts';
import { SCRAPE_LIMITS } from '../scrape/target.ts';
import { type MetricSample, type SeriesLabels, type SeriesStore, STALE_MARKER } from '../series/series.ts';
import { hostMetricMetadata } from './about-machine.ts';
import { readFilesystemUsage, readInterfaceStates, readKernelStatFiles, unameLabels } from './machine-files.ts';
import { emitFilesystemMetrics, emitHostMetrics } from './machine.ts';
import { SeriesSet } from './series-set.ts';

const NO_FIGURES: ExpiringProblemKind = {
  part: 'telemetry',
  effect: 'The metrics of this node and its Pods have gaps.',
  afterMs: 30_000,
  expiresMs: 40_000,
};

export const BUILTIN_METRICS_INTERVAL_MS = 30_000;
const ANSWER_MS_MAX = 20_000;

/**
 * The number of metric slots (positions in the node's array of metric values) whose names the telemetry process has
 * already received.
 */
export interface KnownMetricNameCounts {
  node: number;
  kubelet: { own: number; probes: number };
}

/** The node's response to a `figures` request. */
export interface NodeMetricsReport {
  /** The metrics of the API server, the scheduler, the controllers and all other components. */
  node: MetricSampleSnapshot;
  kubelet: KubeletMetricsReport;
  /** The metrics pages in Prometheus' text format, keyed by job. */
  pages: Record<string, string>;
  /** The node's role. If absent, the node is a server and reports metrics for all Prometheus jobs. */
  role?: 'agent';
  hostIp: string;
  apiAddress: string;
}

/** Maps metric name prefixes to the jobs of Kontiki's components. In Kubernetes each is a separate process. */
const JOBS: readonly (readonly [RegExp, string])[] = [
  [/^(kontiki_)?scheduler_/, 'kube-scheduler'],
  [/^workqueue_/, 'kube-controller-manager'],
  [/^kubeproxy_/, 'kube-proxy'],
  [/^(kontiki_dns|coredns)_/, 'kube-dns'],
  [/^kontiki_/, 'kontiki'],
];
const API_JOB = 'apiserver';
/** The Prometheus jobs that an agent reports in addition to the kubelet's job. */
const AGENT_JOBS: readonly string[] = ['kube-proxy', 'kube-dns'];
/** The metrics that are not stored, because no dashboard reads them and they would have many series. */
const LEFT_OUT = /^(container_(last_seen|spec_.*)|apiserver_flowcontrol_(request_wait|work_estimated).*)$/;

export interface BuiltinMetricsCollector {
  /** Returns the time and duration of the last collection, and its error if the node did not respond. */
  state(): { lastMs: number; seconds: number; error: string };
  stop(): void;
}

export function collectBuiltinMetrics(options: {
  nodeName: string;
  version: string;
  clock: Clock;
  log: Log;
  store: Pick<SeriesStore, 'append'>;
  /** A confined process does not see the machine's file systems, and asks for them. */
  files?: Pick<MachineFiles, 'filesystems'> | undefined;
  ask: (known: KnownMetricNameCounts, how: { timeoutMs: number }) => Promise<unknown>;
  metadata: (name: string, change: Partial<MetricMetadata>) => void;
  /** Called after each metrics collection, to store other series at the same interval. */
  after: (atMs: number) => void;
}): BuiltinMetricsCollector {
  const { nodeName, clock, log, store } = options;
  let series: OwnSeries | undefined;
  let isOver = false;
  const state = { lastMs: 0, seconds: 0, error: '' };
  const machine = new SeriesSet(nodeExporterLabels(nodeName), (name) =>
    options.metadata(name, hostMetricMetadata(name)),
  );

  async function collect(): Promise<void> {
    const atMs = clock.wallMs();
    const beganMs = clock.monotonicMs();
    // If the node does not answer, the request for its own metrics reports that.
    const spaces =
      options.files === undefined ? readFilesystemUsage() : await options.files.filesystems().catch(() => []);
    if (isOver) return;
    const texts = readKernelStatFiles();
    const links = readInterfaceStates();
    const emit = machine.add.bind(machine);
    emitHostMetrics(texts, emit);
    emitFilesystemMetrics(spaces, emit);
    for (const [device, isUp] of Object.entries(links)) emit('node_network_up', { device }, isUp ? 1 : 0);
    emit('node_uname_info', unameLabels(), 1);
    emit('node_exporter_build_info', { version: options.version }, 1);
    emit('node_time_seconds', {}, atMs / 1000);
    emit('up', {}, 1);
    // Prometheus rules map host series to their node through the node-exporter Pod. Kontiki has no such Pod, so it
    // directly emits the series that the rules join on.
    emit('node_namespace_pod:kube_pod_info:', { node: nodeName }, 1);
    store.append(atMs, machine.take());
    try {
      const known = { node: series?.node.places ?? 0, kubelet: series?.kubeletPlaces ?? { own: 0, probes: 0 } };
      const figures = (await options.ask(known, { timeoutMs: ANSWER_MS_MAX })) as NodeMetricsReport;
      series ??= new OwnSeries(nodeName, figures, options.metadata);
      series.explain(figures);
      store.append(atMs, series.take(figures, (clock.monotonicMs() - beganMs) / 1000));
      state.error = '';
    } catch (error) {
      state.error = errorMessageOf(error);
      if (!isOver) log.debug('failed to collect the metrics of this node', { error: state.error }, NO_FIGURES);
    }
    Object.assign(state, { lastMs: atMs, seconds: (clock.monotonicMs() - beganMs) / 1000 });
    if (!isOver) options.after(atMs);
  }

  const loop = createLoop({
    clock,
    pauseMs: BUILTIN_METRICS_INTERVAL_MS,
    async run() {
      await collect();
      return BUILTIN_METRICS_INTERVAL_MS - (clock.wallMs() % BUILTIN_METRICS_INTERVAL_MS);
    },
  });
  loop.start(0);
  return {
    state: () => state,
    stop() {
      isOver = true;
      loop.stop();
    },
  };
}

export const nodeExporterLabels = (nodeName: string): SeriesLabels => ({
  job: 'node-exporter',
  instance: nodeName,
  namespace: 'kube-system',
  pod: `kontiki-${nodeName}`,
  container: 'node-exporter',
});

type SetMetadata = (name: string, change: Partial<MetricMetadata>) => void;

class OwnSeries {
  readonly #metadata: SetMetadata;
  readonly node: Placed;
  readonly #kubelet: Placed;
  readonly #probes: Placed;
  readonly #present: ScrapedSeriesCache;
  readonly #containers: SeriesSet;
  /** The container metrics whose type and help text have been recorded. */
  readonly #explained = new Set<string>();
  readonly #reports: SeriesSet;
  readonly #pages = new Map<string, ScrapedSeriesCache>();
  readonly #jobs: Record<string, SeriesLabels>;
  /** The Prometheus jobs that this node reports metrics for. */
  readonly #reported: readonly string[];

  constructor(nodeName: string, { role, hostIp, apiAddress }: NodeMetricsReport, metadata: SetMetadata) {
    this.#metadata = metadata;
    const kubelet = (path: string): SeriesLabels => ({
      job: 'kubelet',
      metrics_path: path,
      node: nodeName,
      instance: `${hostIp}:10250`,
      namespace: 'kube-system',
      service: 'kubelet',
      endpoint: 'https-metrics',
    });
    const server = (job: string): SeriesLabels => ({
      job,
      instance: apiAddress,
      namespace: 'kube-system',
      endpoint: 'https',
    });
    const jobs = [...JOBS.map(([, job]) => job), 'ingress'];
    this.#jobs = Object.fromEntries(jobs.map((job) => [job, { ...server(job), pod: `kontiki-${nodeName}` }]));
    this.#jobs[API_JOB] = { ...server(API_JOB), namespace: 'default', service: 'kubernetes' };
    this.#reported = role === 'agent' ? AGENT_JOBS : Object.keys(this.#jobs);
    this.node = new Placed((name) =>
      LEFT_OUT.test(name) ? undefined : this.#jobs[JOBS.find(([start]) => start.test(name))?.[1] ?? API_JOB],
    );
    this.#kubelet = new Placed(() => kubelet('/metrics'));
    this.#probes = new Placed(() => kubelet('/metrics/probes'));
    this.#present = pageSeries(kubelet('/metrics'));
    // Labels in the scraped data take precedence, as kube-prometheus configures it.
    this.#containers = new SeriesSet(kubelet('/metrics/cadvisor'));
    this.#reports = new SeriesSet({}, (name) => metadata(name, hostMetricMetadata(name)));
  }

  get kubeletPlaces(): KnownMetricNameCounts['kubelet'] {
    return { own: this.#kubelet.places, probes: this.#probes.places };
  }

  explain({ node, kubelet }: NodeMetricsReport): void {
    for (const { families } of [node, kubelet.own, kubelet.present, kubelet.probes])
      for (const { name, help, type } of families) this.#metadata(name, { help, type });
  }

  take({ node, kubelet, pages }: NodeMetricsReport, seconds: number): MetricSample[] {
    const samples = [...this.node.take(node), ...this.#kubelet.take(kubelet.own), ...this.#probes.take(kubelet.probes)];
    this.#present.begin();
    for (const [i, name] of kubelet.present.names.entries()) {
      const sample = this.#present.take(name, kubelet.present.values[i] ?? 0, false);
      if (sample) samples.push(sample);
    }
    samples.push(...this.#present.gone());
    emitCadvisorMetrics(kubelet.node, {
      add: ([name, type, help], labels, value) => {
        if (LEFT_OUT.test(name)) return;
        this.#containers.add(name, labels, value);
        if (this.#explained.has(name)) return;
        this.#explained.add(name);
        this.#metadata(name, { type, help });
      },
    });
    samples.push(...this.#containers.take());
    for (const [job, text] of Object.entries(pages)) samples.push(...this.#page(job, text));
    const jobs = this.#reported.map((job) => this.#jobs[job] ?? { job });
    for (const labels of [...jobs, ...this.#kubeletJobs()]) {
      if (labels['job'] === 'ingress' && !this.#pages.has('ingress')) continue;
      this.#reports.add('up', labels, 1);
      this.#reports.add('scrape_duration_seconds', labels, seconds);
    }
    samples.push(...this.#reports.take());
    return samples;
  }

  *#kubeletJobs(): Generator<SeriesLabels> {
    for (const path of ['/metrics', '/metrics/cadvisor', '/metrics/probes'])
      yield { ...this.#containers.common, metrics_path: path };
  }

  #page(job: string, text: string): MetricSample[] {
    if (text === '' && !this.#pages.has(job)) return [];
    const series = this.#pages.get(job) ?? pageSeries(this.#jobs[job] ?? { job });
    this.#pages.set(job, series);
    const samples: MetricSample[] = [];
    series.begin();
    parseExposition(text, false, {
      sample(name, value, _time, type) {
        series.type = type;
        const sample = series.take(name, value, false);
        if (sample) samples.push(sample);
      },
      metadata: this.#metadata,
    });
    return [...samples, ...series.gone()];
  }
}

const pageSeries = (labels: SeriesLabels): ScrapedSeriesCache =>
  new ScrapedSeriesCache({ labels, honorLabels: true, relabel: (own) => own, limits: SCRAPE_LIMITS });

/** Returns the labels that depend on a series' name, such as its job; undefined when the series is not stored. */
type Common = (name: string) => SeriesLabels | undefined;

/** Kontiki's own metrics, whose names are sent once and whose values arrive in slot order (base/metrics.ts). */
class Placed {
  readonly #common: Common;
  #first = 0;
  #names: string[] = [];
  #samples: (MetricSample | undefined)[] = [];

  constructor(common: Common) {
    this.#common = common;
  }

  /** The first slot whose name has not been received yet. */
  get places(): number {
    return this.#first + this.#samples.length;
  }

  take({ first, names, values }: MetricSampleSnapshot): MetricSample[] {
    // After a metric is removed, the node sends all names again. A name that is then missing belongs to a series that
    // has ended.
    const before = new Map(first === this.#first ? [] : this.#names.map((name, at) => [name, this.#samples[at]]));
    if (first !== this.#first) {
      this.#first = first;
      this.#names = [];
      this.#samples = [];
    }
    for (const name of names) {
      this.#names.push(name);
      this.#samples.push(before.get(name) ?? this.#made(name));
      before.delete(name);
    }
    const samples = [...before.values()].flatMap((ended) =>
      ended ? { labels: ended.labels, value: STALE_MARKER } : [],
    );
    for (const [at, sample] of this.#samples.entries()) {
      if (sample === undefined) continue;
      sample.value = values[at] ?? 0;
      samples.push(sample);
    }
    return samples;
  }

  #made(text: string): MetricSample | undefined {
    // Among Kontiki's own metrics, only histograms have bucket bounds.
    const labels = normalizeNumericLabels(parseExpositionLabels(text), 'histogram');
    const common = this.#common(labels['__name__'] ?? '');
    if (common === undefined) return undefined;
    const all = Object.entries({ ...common, ...labels }).filter(([, value]) => value !== '');
    return { labels: Object.fromEntries(all), value: 0 };
  }
}
