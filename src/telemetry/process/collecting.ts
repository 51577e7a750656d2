/**
 * Collects and keeps the metrics of one node: its own figures, and those of its Pods. Every node does this, agents too.
 * Owns: the file of the series; the samples that wait for stores outside.
 * Never: PromQL, rules and alerts, which an agent does not need in memory.
 * ./series/series.ts (the store)../scrape/scraper.ts, ../own/own.ts.
 */
import { createLoop } from '#src/base/loop.ts';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { ClusterView } from '#src/telemetry/cluster/watch.ts';
import { answersToOthers } from '../api/answers.ts';
import type { TargetMetadata } from '../api/cluster-views.ts';
import { packJson } from '../api/pack.ts';
import { metadataOfTargets } from '../api/status.ts';
import { durationText } from '#src/telemetry/durations.ts';
import type { LogFigures } from '#src/telemetry/logs/logs.ts';
import { tellSending, type ReceiverState } from '#src/telemetry/receiver-state.ts';
import type { TargetsView } from '../api/views.ts';
import type { Rejected } from '../otlp/partial-success.ts';
import { aboutMachine } from '../own/about-machine.ts';
import { collectOwn, machineLabels, OWN_INTERVAL_MS, type Own } from '../own/own.ts';
import { SeriesSet } from '../own/series-set.ts';
import {
  type WriteRequest,
  readWriteRequest,
  RequestProblem,
  type WrittenSeries,
} from '../remote-write/read-request.ts';
import { createRemoteWriter } from '../remote-write/remote-write.ts';
import { clusterNames } from '../scrape/cluster-names.ts';
import type { Metadata } from '../scrape/exposition.ts';
import { createDiscoverer } from '../scrape/discovery.ts';
import { createPageFetcher } from '../scrape/fetch-page.ts';
import { createScraper, type TargetState } from '../scrape/scraper.ts';
import { SENT_AHEAD_MS_MAX, type Sample, type SeriesStore } from '../series/series.ts';
import { openSeriesStore } from '../series/store.ts';
import snappy from 'snappyjs';
import { messageOf } from '#src/base/fault.ts';
import { SCRAPE_LIMITS } from '../scrape/target.ts';
import type { Part, PartOptions } from '#src/telemetry/telemetry.ts';

const CHECK_MS = 5000;
const ASK_MS_MAX = 5000;
/** The time in which a target had the series that it has. */
const LOOKBACK_MS = 5 * 60_000;
/** The most names of metrics whose help text is kept. */
const METADATA_MAX = 10_000;

export interface Collecting {
  store: SeriesStore;
  append: (timeMs: number, samples: Iterable<Sample>) => void;
  /** Notes what is known of a metric. */
  explain: (name: string, change: Partial<Metadata>) => void;
  metadata: () => ReadonlyMap<string, Metadata>;
  /** Scrapes the targets of this view from now on, and sends samples as its settings say. */
  use(view: ClusterView): void;
  targets: () => TargetsView;
  targetsMetadata: () => Promise<TargetMetadata[]>;
  /** The questions that every node answers. */
  questions: Part['questions'];
  close(): void;
}

/**
 * `after` is called when the node's own figures are stored, for series that are made in the same interval. `receivers` has those of alerts, if
 * this node tells them.
 */
export function startCollecting(
  options: PartOptions,
  { after, receivers }: { after?: (atMs: number) => void; receivers?: () => ReceiverState[] } = {},
): Collecting {
  const { directory, nodeName, settings, clock, log, askNode } = options;
  const store = openSeriesStore({
    path: join(directory, 'series.db'),
    log,
    ageMsMax: settings.maxAgeHours * 3_600_000,
    bytesMax: settings.maxSizeMb * 1024 * 1024,
  });
  mkdirSync(join(directory, 'remote-write'), { recursive: true });
  const writer = createRemoteWriter({ directory: join(directory, 'remote-write'), clock, log });
  const append = (timeMs: number, samples: Iterable<Sample>): void => {
    const all = Array.isArray(samples) ? (samples as Sample[]) : [...samples];
    store.append(timeMs, all);
    writer.take(timeMs, all);
  };
  const metadata = new Map<string, Metadata>();
  const explain = explainer(metadata);
  const names = clusterNames(async () => {
    const place = { namespace: 'kube-system', name: 'kube-dns' };
    return ((await askNode('logs.service', place, { timeoutMs: ASK_MS_MAX })) as string | null) ?? undefined;
  });
  const fetcher = createPageFetcher({ lookup: names.lookup });
  const scraper = createScraper({ clock, store: { append }, fetcher, metadata: explain });
  let given: ClusterView['targets'] = [];
  const scrape = (): void => scraper.use([...given, ...discoverer.targets()]);
  const discoverer = createDiscoverer({ clock, log, fetcher, names, changed: scrape });
  const own = collectOwn({
    ...{ nodeName, clock, log, metadata: explain, store: { append }, version: options.version },
    after(atMs) {
      void tellReceivers(atMs);
      after?.(atMs);
    },
    ask: (known, how) => askNode('figures', known, how),
  });
  const { container: _container, ...place } = machineLabels(nodeName);
  const figures = new SeriesSet({ ...place, job: 'kontiki' }, (name) => explain(name, aboutMachine(name)));
  async function tellReceivers(atMs: number): Promise<void> {
    // The part for logs may not be open.
    const logs = (await options.askPart('logs.figures', null).catch(() => undefined)) as LogFigures | undefined;
    tellSending([...(logs?.receivers ?? []), ...writer.states(), ...(receivers?.() ?? [])], figures);
    for (const { run, count } of logs?.gaps ?? []) {
      const { namespace, pod, container } = run;
      figures.add('kontiki_log_gaps_total', { namespace, pod, container }, count);
    }
    const samples = figures.take();
    if (samples.length > 0) append(atMs, samples);
  }
  const receiver = createReceiver({
    ...{ metadata: explain, nowMs: () => clock.wallMs(), ageMsMax: settings.maxAgeHours * 3_600_000 },
    append(timeMs, samples, refused) {
      const kept = new Set(samples);
      store.appendSent(timeMs, kept, (sample, why) => {
        kept.delete(sample);
        refused(sample, why);
      });
      writer.take(timeMs, kept);
    },
  });
  let dropped: ClusterView['dropped'] = [];
  const checking = createLoop({ clock, look: () => store.check(clock.wallMs()), pauseMs: CHECK_MS });
  checking.start();
  const targets = (): TargetsView =>
    targetsView({
      ...{ scraper: scraper.states(), own: own.state(), nodeName },
      dropped: [...dropped, ...discoverer.dropped()],
    });

  const targetsMetadata = async (): Promise<TargetMetadata[]> => {
    const series = await store.seriesOf([], clock.wallMs() - LOOKBACK_MS, clock.wallMs());
    return [...metadataOfTargets(targets(), series, metadata)];
  };

  return {
    ...{ store, append, explain, targets, targetsMetadata, metadata: () => metadata },
    use(view) {
      dropped = view.dropped;
      given = view.targets;
      discoverer.use(view.discoveries ?? []);
      scrape();
      const { externalLabels = {}, remoteWrite = [] } = view.settings ?? {};
      // Samples that wait for a store are dropped when the settings do not name it; a mistake in the settings says nothing about that.
      if (view.settings !== undefined) writer.use(remoteWrite, externalLabels);
    },
    questions: {
      ...answersToOthers(store),
      'metrics.targets': () => packJson(targets()),
      'metrics.metadata': () => packJson([...metadata]),
      'metrics.targets-metadata': async () => packJson(await targetsMetadata()),
      'metrics.stats': () => store.stats(),
      'metrics.unanswered': () => discoverer.unanswered(),
      'metrics.write': (body) => receiver.receive(body as Uint8Array),
      /** Keeps metrics that another part of this process has received. */
      'metrics.keep': (body) => receiver.keep(body as WriteRequest),
    },
    close() {
      checking.stop();
      own.stop();
      discoverer.stop();
      scraper.stop();
      fetcher.close();
      writer.stop();
      store.close();
    },
  };
}

/** Returns a function that notes what is told of a metric. */
const explainer =
  (metadata: Map<string, Metadata>) =>
  (name: string, change: Partial<Metadata>): void => {
    const known = metadata.get(name);
    if (known !== undefined) Object.assign(known, change);
    else if (metadata.size < METADATA_MAX) metadata.set(name, { type: 'unknown', help: '', unit: '', ...change });
  };

/** Writes targets as Prometheus' API shows them. */
function targetsView({
  scraper,
  dropped,
  own,
  nodeName,
}: {
  scraper: readonly TargetState[];
  dropped: readonly { pool: string; why: string }[];
  own: ReturnType<Own['state']>;
  nodeName: string;
}): TargetsView {
  const active = scraper.map(({ target, health, lastError, lastScrapeMs, lastDurationSeconds }) => ({
    discoveredLabels: { ...target.labels, __address__: new URL(target.url).host },
    ...{ labels: target.labels, scrapePool: target.pool, scrapeUrl: target.url, globalUrl: target.url },
    ...{ lastError, lastScrape: new Date(lastScrapeMs).toISOString(), lastScrapeDuration: lastDurationSeconds, health },
    scrapeInterval: durationText(target.intervalMs),
    scrapeTimeout: durationText(target.timeoutMs),
  }));
  const labels = machineLabels(nodeName);
  const interval = durationText(OWN_INTERVAL_MS);
  return {
    activeTargets: [
      {
        ...{ discoveredLabels: labels, labels, scrapePool: 'kontiki', scrapeUrl: '', globalUrl: '' },
        ...{ lastError: own.error, lastScrape: new Date(own.lastMs).toISOString(), lastScrapeDuration: own.seconds },
        ...{ health: own.error === '' ? 'up' : 'down', scrapeInterval: interval, scrapeTimeout: interval },
      },
      ...active,
    ],
    droppedTargets: dropped.map(({ pool, why }) => ({ scrapePool: pool, discoveredLabels: { why } })),
  };
}

/** The most different reasons that one answer names. */
const REASONS_MAX = 3;
/** The characters that separate names and values in the store (series/series.ts). */
const SEPARATOR = /[\u0000\u0001]/;

interface Receipt {
  /** After 400, all samples but those that the message counts are kept. */
  status: 204 | 400 | 413;
  /** What was wrong. */
  message: string;
}

interface Receiver {
  /** Takes a request of remote write. */
  receive(body: Uint8Array): Receipt;
  /** Keeps what was received by another protocol. */
  keep(request: WriteRequest): Rejected;
}

/**
 * Takes the samples that others send by remote write 1.0, such as agents outside of the cluster, or by OpenTelemetry's protocol. What cannot be
 * kept costs no other sample, and the sender is told of it.
 * Source: prometheus.io/docs/specs/prw/remote_write_spec.
 */
export function createReceiver(options: {
  append: SeriesStore['appendSent'];
  metadata: (name: string, change: Partial<Metadata>) => void;
  nowMs: () => number;
  /** The age up to which samples are kept. */
  ageMsMax: number;
}): Receiver {
  const { append, metadata, nowMs, ageMsMax } = options;

  /** Returns how many samples are not kept, and the reasons. */
  function store({ series, metadata: told }: WriteRequest): { refused: number; reasons: Set<string> } {
    const reasons = new Set<string>();
    let refused = 0;
    const refuse = (count: number, why: string): void => {
      refused += count;
      if (reasons.size < REASONS_MAX) reasons.add(why);
    };
    const latestMs = nowMs() + SENT_AHEAD_MS_MAX;
    const earliestMs = nowMs() - ageMsMax;
    const byTime = new Map<number, Sample[]>();
    for (const one of series) {
      const { labels, samples } = one;
      const problem = problemOf(one);
      if (problem !== undefined) {
        refuse(Math.max(1, samples.length), problem);
        continue;
      }
      for (const { timeMs, value } of samples) {
        if (timeMs > latestMs) refuse(1, `${labels['__name__']} has a sample ${AHEAD}`);
        else if (timeMs < earliestMs)
          refuse(1, `${labels['__name__']} has a sample older than the history, which keeps ${ageMsMax / 3_600_000} h`);
        else {
          const others = byTime.get(timeMs);
          if (others === undefined) byTime.set(timeMs, [{ labels, value }]);
          else others.push({ labels, value });
        }
      }
    }
    for (const { name, ...one } of told) metadata(name, one);
    for (const [timeMs, samples] of [...byTime].toSorted(([a], [b]) => a - b))
      append(timeMs, samples, ({ labels }, why) => refuse(1, `${labels['__name__']}: ${why}`));
    return { refused, reasons };
  }

  return {
    keep(request) {
      const { refused: points, reasons } = store(request);
      return { points, message: [...reasons].join('; ') };
    },
    receive(body) {
      try {
        const request = readWriteRequest(uncompressed(body));
        const count = request.series.reduce((sum, { samples }) => sum + samples.length, 0);
        const { samplesMax } = SCRAPE_LIMITS;
        if (count > samplesMax)
          throw new TooMuch(`a request has at most ${samplesMax} samples, and this one has ${count}`);
        const { refused, reasons } = store(request);
        if (refused === 0) return { status: 204, message: '' };
        return { status: 400, message: `${refused} of ${count} samples are not kept: ${[...reasons].join('; ')}` };
      } catch (error) {
        if (error instanceof TooMuch) return { status: 413, message: error.message };
        if (error instanceof RequestProblem) return { status: 400, message: error.message };
        throw error;
      }
    },
  };
}

const AHEAD = `more than ${SENT_AHEAD_MS_MAX / 60_000} minutes ahead; compare the clock of the sender with that of this node`;

class TooMuch extends Error {}

function uncompressed(body: Uint8Array): Uint8Array {
  const { bodyBytesMax } = SCRAPE_LIMITS;
  if (lengthOf(body) > bodyBytesMax) throw new TooMuch(`a request has at most ${bodyBytesMax >> 20} MiB, uncompressed`);
  try {
    return snappy.uncompress(body);
  } catch (error) {
    throw new RequestProblem(`the body must be compressed with Snappy, as a block: ${messageOf(error)}`);
  }
}

/** The length of the content, with which a block of Snappy begins. */
function lengthOf(body: Uint8Array): number {
  let [value, factor] = [0, 1];
  for (const byte of body.subarray(0, 5)) {
    value += (byte & 127) * factor;
    factor *= 128;
    if (byte < 128) return value;
  }
  return Infinity;
}

/** Returns what is wrong with a series, for people. Names may have all characters, as in Prometheus 3. */
function problemOf({ labels, problem }: WrittenSeries): string | undefined {
  const { labelsMax, labelNameLengthMax, labelValueLengthMax } = SCRAPE_LIMITS;
  const { __name__: metric = '' } = labels;
  const shown = metric.slice(0, 100);
  if (metric === '') return 'a series has no name (__name__)';
  if (problem !== undefined) return `${shown}: ${problem}`;
  const names = Object.keys(labels);
  if (names.length > labelsMax) return `${shown} has ${names.length} labels, more than ${labelsMax}`;
  for (const name of names) {
    const value = labels[name] ?? '';
    if (name === '') return `${shown} has a label without a name`;
    if (name.length > labelNameLengthMax)
      return `${shown} has a label whose name has more than ${labelNameLengthMax} characters`;
    if (value.length > labelValueLengthMax)
      return `the value of ${name} of ${shown} has more than ${labelValueLengthMax} characters`;
    if (SEPARATOR.test(name) || SEPARATOR.test(value))
      return `${shown} has a label with the character U+0000 or U+0001`;
  }
  return undefined;
}
