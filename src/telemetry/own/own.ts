/**
 * The series of Kontiki itself, of its machine and of its containers, without scraping: the node hands over numbers, and each series gets
 * the labels under which kube-prometheus' dashboards and alerts look for it.
 * Read next: told.ts; base/metrics.ts and kubelet/figures.ts, which provide the numbers.
 */
import type { ToldFigures } from '#src/kubelet/figures.ts';
import { tellCadvisor } from '#src/kubelet/stats/text.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock, Log } from '#src/base/ports/clock.ts';
import type { Figures } from '#src/base/metrics.ts';
import { messageOf } from '#src/base/fault.ts';
import { readPage, labelsOf, withNumbers, PageSeries, type Metadata } from '../scrape/exposition.ts';
import { SCRAPE_LIMITS } from '../scrape/target.ts';
import type { Labels, Sample, SeriesStore } from '../series/series.ts';
import { aboutMachine, tellMachine, tellSpaces, OF_POD, SeriesSet, type Space, type Texts } from './machine.ts';
import { existsSync, readdirSync, readFileSync, statfsSync, type StatsFs } from 'node:fs';
import { arch, hostname, release, type, version } from 'node:os';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NO_FIGURES: ExpiringProblemKind = {
  part: 'telemetry',
  effect: 'The metrics of this node and its Pods have gaps.',
  afterMs: 30_000,
  expiresMs: 40_000,
};

export const OWN_INTERVAL_MS = 30_000;
const ANSWER_MS_MAX = 20_000;

/** The number of places whose names are known already. */
export interface KnownFigures {
  node: number;
  kubelet: { own: number; probes: number };
}

/** The node's answer to `figures`. */
export interface NodeFigures {
  /** The figures of the API server, the scheduler, the controllers, and all other parts. */
  node: Figures;
  kubelet: ToldFigures;
  /** Pages of metrics as text, by job. */
  pages: Record<string, string>;
  /** Absent: the node is a server, with all jobs. */
  role?: 'agent';
  hostIp: string;
  apiAddress: string;
}

/** The jobs of Kontiki's parts, by the first words of their metrics. Kubernetes has a process for each. */
const JOBS: readonly (readonly [RegExp, string])[] = [
  [/^(kontiki_)?scheduler_/, 'kube-scheduler'],
  [/^workqueue_/, 'kube-controller-manager'],
  [/^kubeproxy_/, 'kube-proxy'],
  [/^(kontiki_dns|coredns)_/, 'kube-dns'],
  [/^kontiki_/, 'kontiki'],
];
const API_JOB = 'apiserver';
/** The jobs of an agent beside that of its kubelet. */
const AGENT_JOBS: readonly string[] = ['kube-proxy', 'kube-dns'];
/** Figures that no dashboard reads, and whose series would be many. */
const LEFT_OUT = /^(container_(last_seen|spec_.*)|apiserver_flowcontrol_(request_wait|work_estimated).*)$/;

export interface Own {
  /** The time and the duration of the last round, and its error if the node did not answer. */
  state(): { lastMs: number; seconds: number; error: string };
  stop(): void;
}

export function collectOwn(options: {
  nodeName: string;
  version: string;
  clock: Clock;
  log: Log;
  store: Pick<SeriesStore, 'append'>;
  ask: (known: KnownFigures, how: { timeoutMs: number }) => Promise<unknown>;
  metadata: (name: string, change: Partial<Metadata>) => void;
  /** Called after each round, for other series that are stored in the same interval. */
  after: (atMs: number) => void;
}): Own {
  const { nodeName, clock, log, store } = options;
  let series: OwnSeries | undefined;
  let isOver = false;
  const state = { lastMs: 0, seconds: 0, error: '' };
  const machine = new SeriesSet(machineLabels(nodeName), (name) => options.metadata(name, aboutMachine(name)));

  async function collect(): Promise<void> {
    const atMs = clock.wallMs();
    const beganMs = clock.monotonicMs();
    const [texts, spaces, links] = [readMachine(), readSpaces(), readLinks()];
    const tell = machine.add.bind(machine);
    tellMachine(texts, tell);
    tellSpaces(spaces, tell);
    for (const [device, isUp] of Object.entries(links)) tell('node_network_up', { device }, isUp ? 1 : 0);
    tell('node_uname_info', unameLabels(), 1);
    tell('node_exporter_build_info', { version: options.version }, 1);
    tell('node_time_seconds', {}, atMs / 1000);
    tell('up', {}, 1);
    // Rules find the node of these series by its exporter's Pod, which does not exist here.
    tell('node_namespace_pod:kube_pod_info:', { node: nodeName }, 1);
    store.append(atMs, machine.take());
    try {
      const known = { node: series?.node.places ?? 0, kubelet: series?.kubeletPlaces ?? { own: 0, probes: 0 } };
      const told = (await options.ask(known, { timeoutMs: ANSWER_MS_MAX })) as NodeFigures;
      series ??= new OwnSeries(nodeName, told, options.metadata);
      series.explain(told);
      store.append(atMs, series.take(told, (clock.monotonicMs() - beganMs) / 1000));
      state.error = '';
    } catch (error) {
      state.error = messageOf(error);
      if (!isOver) log.debug('the node did not tell its figures', { error: state.error }, NO_FIGURES);
    }
    Object.assign(state, { lastMs: atMs, seconds: (clock.monotonicMs() - beganMs) / 1000 });
    if (!isOver) options.after(atMs);
  }

  const loop = createLoop({
    ...{ clock, pauseMs: OWN_INTERVAL_MS },
    async look() {
      await collect();
      return OWN_INTERVAL_MS - (clock.wallMs() % OWN_INTERVAL_MS);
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

export const machineLabels = (nodeName: string): Labels => ({
  ...{ job: 'node-exporter', instance: nodeName, namespace: 'kube-system' },
  ...{ pod: `kontiki-${nodeName}`, container: 'node-exporter' },
});

type TellMetadata = (name: string, change: Partial<Metadata>) => void;

class OwnSeries {
  readonly #metadata: TellMetadata;
  readonly node: Placed;
  readonly #kubelet: Placed;
  readonly #probes: Placed;
  readonly #present: PageSeries;
  readonly #containers: SeriesSet;
  /** The metrics of containers whose type and help are told. */
  readonly #explained = new Set<string>();
  readonly #reports: SeriesSet;
  readonly #pages = new Map<string, PageSeries>();
  readonly #jobs: Record<string, Labels>;
  /** The jobs that this node has. */
  readonly #reported: readonly string[];

  constructor(nodeName: string, { role, hostIp, apiAddress }: NodeFigures, metadata: TellMetadata) {
    this.#metadata = metadata;
    const kubelet = (path: string): Labels => ({
      ...{ job: 'kubelet', metrics_path: path, node: nodeName, instance: `${hostIp}:10250` },
      ...{ namespace: 'kube-system', service: 'kubelet', endpoint: 'https-metrics' },
    });
    const server = (job: string): Labels => ({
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
    // The labels of the page itself win, as kube-prometheus configures it.
    this.#containers = new SeriesSet(kubelet('/metrics/cadvisor'));
    this.#reports = new SeriesSet({}, (name) => metadata(name, aboutMachine(name)));
  }

  get kubeletPlaces(): KnownFigures['kubelet'] {
    return { own: this.#kubelet.places, probes: this.#probes.places };
  }

  explain({ node, kubelet }: NodeFigures): void {
    for (const { families } of [node, kubelet.own, kubelet.present, kubelet.probes])
      for (const { name, help, type } of families) this.#metadata(name, { help, type });
  }

  take({ node, kubelet, pages }: NodeFigures, seconds: number): Sample[] {
    const samples = [...this.node.take(node), ...this.#kubelet.take(kubelet.own), ...this.#probes.take(kubelet.probes)];
    this.#present.begin();
    for (const [i, name] of kubelet.present.names.entries()) {
      const sample = this.#present.take(name, kubelet.present.values[i] ?? 0, false);
      if (sample) samples.push(sample);
    }
    samples.push(...this.#present.gone());
    tellCadvisor(kubelet.node, {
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

  *#kubeletJobs(): Generator<Labels> {
    for (const path of ['/metrics', '/metrics/cadvisor', '/metrics/probes'])
      yield { ...this.#containers.common, metrics_path: path };
  }

  #page(job: string, text: string): Sample[] {
    if (text === '' && !this.#pages.has(job)) return [];
    const series = this.#pages.get(job) ?? pageSeries(this.#jobs[job] ?? { job });
    this.#pages.set(job, series);
    const samples: Sample[] = [];
    series.begin();
    readPage(text, false, {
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

const pageSeries = (labels: Labels): PageSeries =>
  new PageSeries({ labels, honorLabels: true, relabel: (own) => own, limits: SCRAPE_LIMITS });

/** Returns the labels that depend on a series' name, such as its job; undefined when the series is not stored. */
type Common = (name: string) => Labels | undefined;

/** The program's own figures, whose names are told once, and whose values come in the order of their places (base/metrics.ts). */
class Placed {
  readonly #common: Common;
  readonly #samples: (Sample | undefined)[] = [];

  constructor(common: Common) {
    this.#common = common;
  }

  /** The number of places whose names are known. */
  get places(): number {
    return this.#samples.length;
  }

  take({ names, values }: Figures): Sample[] {
    for (const name of names) this.#samples.push(this.#made(name));
    const samples: Sample[] = [];
    for (const [at, sample] of this.#samples.entries()) {
      if (sample === undefined) continue;
      sample.value = values[at] ?? 0;
      samples.push(sample);
    }
    return samples;
  }

  #made(text: string): Sample | undefined {
    // Of the program's own figures, only histograms have bounds.
    const labels = withNumbers(labelsOf(text), 'histogram');
    const common = this.#common(labels['__name__'] ?? '');
    if (common === undefined) return undefined;
    const all = Object.entries({ ...common, ...labels }).filter(([, value]) => value !== '');
    return { labels: Object.fromEntries(all), value: 0 };
  }
}

const FILES = [
  '/proc/stat',
  '/proc/loadavg',
  '/proc/meminfo',
  '/proc/diskstats',
  '/proc/net/dev',
  '/proc/vmstat',
  '/proc/net/netstat',
  '/proc/net/snmp',
  '/proc/sys/fs/file-nr',
  '/proc/sys/net/netfilter/nf_conntrack_count',
  '/proc/sys/net/netfilter/nf_conntrack_max',
  '/proc/pressure/cpu',
  '/proc/pressure/io',
  '/proc/pressure/memory',
  '/proc/mdstat',
];
/** The types of file systems on disks of this machine. One on the network could hang, and take a thread with it. */
const ON_DISK = /^(ext[234]|xfs|btrfs|zfs|f2fs|jfs|reiserfs|bcachefs|vfat|exfat|ntfs3?|tmpfs|overlay)$/;
/** The mount points that belong to containers or to the kernel. */
const NOT_OURS =
  /^\/(dev|proc|sys|run\/(user|credentials|netns|docker|containerd)|var\/lib\/(docker|containerd|kubelet|containers))(\/|$)/;
const SPACES_MAX = 50;

/** The kernel makes these texts in memory: to ask another thread for each takes longer than to read it. Undefined: there is no such file. */
function textOf(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return undefined;
  }
}

/** Reads the files of the kernel that machine.ts understands. Numbers that the machine lacks are left out. */
export const readMachine = (): Texts =>
  Object.fromEntries(
    FILES.flatMap((path) => {
      // An error takes longer than the look whether there is such a file.
      const text = existsSync(path) ? textOf(path) : undefined;
      return text === undefined ? [] : [[path, text]];
    }),
  );

function spaceOf(mountpoint: string): StatsFs | undefined {
  try {
    return statfsSync(mountpoint);
  } catch {
    return undefined; // It was unmounted, or is not for this user.
  }
}

export function readSpaces(): Space[] {
  const mounts = (textOf('/proc/self/mounts') ?? '').split('\n').map((line) => line.split(' '));
  const wanted = new Map<string, string[]>();
  const devices = new Set<string>();
  for (const mount of mounts) {
    const [device = '', path = '', fstype = ''] = mount;
    // Containers have overlays of their own, and one disk may be mounted at several places.
    if (!ON_DISK.test(fstype) || NOT_OURS.test(path) || (fstype === 'overlay' && path !== '/')) continue;
    if (device.startsWith('/') && devices.has(device)) continue;
    devices.add(device);
    wanted.set(path, mount);
  }
  const spaces: Space[] = [];
  for (const [path, [device = '', , fstype = '', options = '']] of [...wanted].slice(0, SPACES_MAX)) {
    const mountpoint = path.replaceAll(/\\([0-7]{3})/g, (_, octal: string) =>
      String.fromCharCode(Number.parseInt(octal, 8)),
    );
    const found = spaceOf(mountpoint);
    if (found === undefined || found.blocks === 0) continue;
    spaces.push({
      ...{ device, mountpoint, fstype, isReadOnly: options.split(',').includes('ro') },
      bytes: found.blocks * found.bsize,
      freeBytes: found.bfree * found.bsize,
      availableBytes: found.bavail * found.bsize,
      inodes: found.files,
      inodesFree: found.ffree,
    });
  }
  return spaces;
}

/** Reads for each network interface whether it is up. */
function readLinks(): Record<string, boolean> {
  const folder = '/sys/class/net';
  const names = existsSync(folder) ? readdirSync(folder).filter((name) => !OF_POD.test(name)) : [];
  return Object.fromEntries(names.map((name) => [name, textOf(`${folder}/${name}/operstate`)?.trim() === 'up']));
}

const unameLabels = (): Labels => ({
  sysname: type(),
  release: release(),
  version: version(),
  machine: arch() === 'x64' ? 'x86_64' : arch() === 'arm64' ? 'aarch64' : arch(),
  nodename: hostname(),
});
