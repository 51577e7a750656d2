/**
 * Formats a node's statistics as Prometheus text, both with cAdvisor's names and labels, which dashboards query, and as
 * the kubelet's shorter resource metrics. Pure. Source: cAdvisor 0.52 docs/storage/prometheus.md, Kubernetes 1.36
 * pkg/kubelet/metrics/collectors.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { qosClassOf } from '#src/api/pod-qos.ts';
import { parseQuantity, quantityMilliValue, quantityWholeValue } from '#src/api/quantity.ts';
import type { ContainerUsage, InterfaceTraffic } from '#src/base/ports/runtime.ts';
import type { ContainerStats, NodeHistoryStats, NodeStats, PodStats } from './measurements.ts';

type Labels = Record<string, string>;

interface Family {
  name: string;
  type: 'counter' | 'gauge';
  help: string;
  samples: { labels: Labels; value: number }[];
}

const MICROS = 1_000_000;
const CPU_PERIOD_MICROS = 100_000;

/** Receives metric samples one at a time. An undefined value was not measured and is omitted. */
export interface MetricSampleSink {
  add(family: readonly [string, Family['type'], string], labels: Labels, value: number | undefined): void;
}

class Text implements MetricSampleSink {
  readonly #families = new Map<string, Family>();
  readonly #atMs: number;

  constructor(atMs: number) {
    this.#atMs = atMs;
  }

  add([name, type, help]: readonly [string, Family['type'], string], labels: Labels, value: number | undefined): void {
    if (value === undefined || !Number.isFinite(value)) return;
    const family = this.#families.get(name) ?? { name, type, help, samples: [] };
    this.#families.set(name, family);
    family.samples.push({ labels, value });
  }

  toString(): string {
    const escaped = (text: string): string =>
      text.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n');
    const lines = [...this.#families.values()].flatMap(({ name, type, help, samples }) => [
      `# HELP ${name} ${help}`,
      `# TYPE ${name} ${type}`,
      ...samples.map(({ labels, value }) => {
        const pairs = Object.entries(labels).map(([key, text]) => `${key}="${escaped(text)}"`);
        return `${name}${pairs.length > 0 ? `{${pairs.join(',')}}` : ''} ${value} ${this.#atMs}`;
      }),
    ]);
    return `${lines.join('\n')}\n`;
  }
}

const CPU = ['container_cpu_usage_seconds_total', 'counter', 'Cumulative cpu time consumed in seconds.'] as const;
const MEMORY = {
  usageBytes: [
    'container_memory_usage_bytes',
    'gauge',
    'Current memory usage in bytes, including all memory regardless of when it was accessed',
  ],
  rssBytes: ['container_memory_rss', 'gauge', 'Size of RSS in bytes.'],
  cacheBytes: ['container_memory_cache', 'gauge', 'Number of bytes of page cache memory.'],
  swapBytes: ['container_memory_swap', 'gauge', 'Container swap usage in bytes.'],
} as const;
const WORKING_SET = ['container_memory_working_set_bytes', 'gauge', 'Current working set in bytes.'] as const;
const DISK = {
  readBytes: ['container_fs_reads_bytes_total', 'counter', 'Cumulative count of bytes read'],
  writtenBytes: ['container_fs_writes_bytes_total', 'counter', 'Cumulative count of bytes written'],
  reads: ['container_fs_reads_total', 'counter', 'Cumulative count of reads completed'],
  writes: ['container_fs_writes_total', 'counter', 'Cumulative count of writes completed'],
} as const;
const PROCESSES = ['container_processes', 'gauge', 'Number of processes running inside the container.'] as const;
const PERIODS = [
  'container_cpu_cfs_periods_total',
  'counter',
  'Number of elapsed enforcement period intervals.',
] as const;
const WAITS = [
  'container_cpu_cfs_throttled_periods_total',
  'counter',
  'Number of throttled period intervals.',
] as const;
const WAIT_SECONDS = [
  'container_cpu_cfs_throttled_seconds_total',
  'counter',
  'Total time duration the container has been throttled.',
] as const;
const START = [
  'container_start_time_seconds',
  'gauge',
  'Start time of the container since unix epoch in seconds.',
] as const;
const SEEN = ['container_last_seen', 'gauge', 'Last time a container was seen by the exporter'] as const;

const sum = (values: readonly (number | undefined)[]): number | undefined =>
  values.includes(undefined) ? undefined : values.reduce<number>((total, value) => total + (value ?? 0), 0);

function addUsage(text: MetricSampleSink, labels: Labels, usages: readonly ContainerUsage[]): void {
  const cpu = sum(usages.map(({ cpuMicros }) => cpuMicros));
  text.add(CPU, { cpu: 'total', ...labels }, cpu === undefined ? undefined : cpu / MICROS);
  text.add(WORKING_SET, labels, sum(usages.map(({ memoryBytes }) => memoryBytes)));
  for (const part of ['usageBytes', 'rssBytes', 'cacheBytes', 'swapBytes'] as const)
    text.add(MEMORY[part], labels, sum(usages.map(({ memory }) => memory?.[part])));
  addDisk(text, labels, usages);
  text.add(PROCESSES, labels, sum(usages.map(({ processes }) => processes)));
}

/**
 * Adds disk I/O metrics per device, which is how dashboards select them, or one total if the engine reports no
 * breakdown.
 */
function addDisk(text: MetricSampleSink, labels: Labels, usages: readonly ContainerUsage[]): void {
  const all = usages.flatMap(({ devices = [] }) => devices);
  const names = [...new Set(all.map(({ device }) => device))];
  for (const part of ['readBytes', 'writtenBytes', 'reads', 'writes'] as const)
    for (const name of names)
      text.add(
        DISK[part],
        { device: name, ...labels },
        sum(all.filter(({ device }) => device === name).map((one) => one[part])),
      );
  if (names.length > 0) return;
  for (const part of ['readBytes', 'writtenBytes'] as const)
    text.add(DISK[part], { device: '', ...labels }, sum(usages.map(({ disk }) => disk?.[part])));
}

function addTraffic(text: MetricSampleSink, labels: Labels, interfaces: readonly InterfaceTraffic[]): void {
  const ways = { receive: 'received', transmit: 'sent' } as const;
  for (const [way, side] of Object.entries(ways) as ['receive' | 'transmit', 'received' | 'sent'][])
    for (const [what, words] of [
      ['bytes', 'bytes'],
      ['packets', 'packets'],
      ['errors', 'errors encountered while'],
      ['dropped', 'packets dropped while'],
    ] as const)
      for (const one of interfaces) {
        const doing = words.endsWith('while')
          ? way === 'receive'
            ? 'receiving'
            : 'transmitting'
          : side === 'sent'
            ? 'transmitted'
            : 'received';
        const name = `container_network_${way}_${what === 'dropped' ? 'packets_dropped' : what}_total`;
        text.add(
          [name, 'counter', `Cumulative count of ${words} ${doing}`],
          { ...labels, interface: one.name },
          one[side][what],
        );
      }
}

const NOBODY = { container: '', image: '', name: '', namespace: '', pod: '' };

/**
 * Returns a Pod's metric labels. `id` is the path of the Pod's cgroup in Kubernetes, which dashboards use to
 * distinguish a Pod from its containers.
 */
function podLabels(pod: Pod): Labels {
  const { namespace = '', name = '', uid = '' } = pod.metadata;
  const qos = qosClassOf(pod).toLowerCase();
  return { ...NOBODY, id: `/kubepods/${qos === 'guaranteed' ? '' : `${qos}/`}pod${uid}`, namespace, pod: name };
}

function addLimits(text: MetricSampleSink, labels: Labels, { pod }: PodStats, name: string): void {
  const { spec } = pod;
  const found = [...(spec?.containers ?? []), ...(spec?.initContainers ?? [])].find((one) => one.name === name);
  const { limits = {}, requests = {} } = found?.resources ?? {};
  const cpu = limits['cpu'];
  const shares = quantityMilliValue(parseQuantity(requests['cpu'] ?? '0'));
  text.add(
    ['container_spec_cpu_shares', 'gauge', 'CPU share of the container.'],
    labels,
    Math.max(2, Math.floor((shares * 1024) / 1000)),
  );
  if (cpu !== undefined) {
    const quota = (quantityMilliValue(parseQuantity(cpu)) * CPU_PERIOD_MICROS) / 1000;
    text.add(['container_spec_cpu_quota', 'gauge', 'CPU quota of the container.'], labels, quota);
    text.add(['container_spec_cpu_period', 'gauge', 'CPU period of the container.'], labels, CPU_PERIOD_MICROS);
  }
  const memory = limits['memory'] === undefined ? 0 : quantityWholeValue(parseQuantity(limits['memory']));
  text.add(['container_spec_memory_limit_bytes', 'gauge', 'Memory limit for the container.'], labels, memory);
}

export function formatCadvisorMetrics(stats: NodeStats): string {
  const text = new Text(stats.atMs);
  emitCadvisorMetrics(stats, text);
  return text.toString();
}

export function emitCadvisorMetrics(stats: NodeHistoryStats, text: MetricSampleSink): void {
  const { own, machine, disk, network } = stats;
  const root = { ...NOBODY, id: '/' };
  if (own) {
    text.add(CPU, { cpu: 'total', ...root }, own.cpuMicros / MICROS);
    text.add(WORKING_SET, root, own.memoryBytes);
  }
  if (network) addTraffic(text, root, network);
  for (const found of stats.pods) {
    const labels = podLabels(found.pod);
    addUsage(
      text,
      labels,
      found.containers.map(({ usage }) => usage),
    );
    if (found.network) addTraffic(text, labels, found.network);
    for (const { state, usage } of found.containers) {
      const own = {
        ...labels,
        container: state.name,
        id: `${labels['id']}/${state.id}`,
        image: state.image,
        name: state.id,
      };
      addUsage(text, own, [usage]);
      if (usage?.throttled) {
        const { periods, waits, waitMicros } = usage.throttled;
        text.add(PERIODS, own, periods);
        text.add(WAITS, own, waits);
        text.add(WAIT_SECONDS, own, waitMicros / MICROS);
      }
      text.add(START, own, (state.startedAtMs ?? state.createdAtMs) / 1000);
      text.add(SEEN, own, Math.floor(stats.atMs / 1000));
      addLimits(text, own, found, state.name);
    }
  }
  if (disk) {
    const device = { device: '', ...root };
    text.add(
      [
        'container_fs_limit_bytes',
        'gauge',
        'Number of bytes that can be consumed by the container on this filesystem.',
      ],
      device,
      disk.bytes,
    );
    text.add(
      ['container_fs_usage_bytes', 'gauge', 'Number of bytes that are consumed by the container on this filesystem.'],
      device,
      disk.bytes - disk.availableBytes,
    );
    text.add(['container_fs_inodes_total', 'gauge', 'Number of Inodes'], device, disk.inodes);
    text.add(['container_fs_inodes_free', 'gauge', 'Number of available Inodes'], device, disk.inodesFree);
  }
  text.add(['machine_cpu_cores', 'gauge', 'Number of logical CPU cores.'], {}, machine.cpuMillis / 1000);
  text.add(['machine_memory_bytes', 'gauge', 'Amount of memory installed on the machine.'], {}, machine.memoryBytes);
  text.add(
    ['container_scrape_error', 'gauge', '1 if there was an error while getting container metrics, 0 otherwise'],
    {},
    0,
  );
}

export function formatResourceMetrics(stats: NodeStats): string {
  const text = new Text(stats.atMs);
  const cpu = (of: string): readonly [string, 'counter', string] => [
    `${of}_cpu_usage_seconds_total`,
    'counter',
    `[STABLE] Cumulative cpu time consumed by the ${of} in core-seconds`,
  ];
  const memory = (of: string): readonly [string, 'gauge', string] => [
    `${of}_memory_working_set_bytes`,
    'gauge',
    `[STABLE] Current working set of the ${of} in bytes`,
  ];
  const placeOf = ({ metadata }: Pod): Labels => ({ namespace: metadata.namespace ?? '', pod: metadata.name ?? '' });
  const each = (add: (labels: Labels, container: ContainerStats) => void): void => {
    for (const { pod, containers } of stats.pods)
      for (const container of containers) add({ container: container.state.name, ...placeOf(pod) }, container);
  };
  each((labels, { usage }) => text.add(cpu('container'), labels, usage.cpuMicros / MICROS));
  each((labels, { usage }) => text.add(memory('container'), labels, usage.memoryBytes));
  const started = [
    'container_start_time_seconds',
    'gauge',
    '[STABLE] Start time of the container since unix epoch in seconds',
  ] as const;
  each((labels, { state }) => text.add(started, labels, (state.startedAtMs ?? state.createdAtMs) / 1000));
  text.add(cpu('node'), {}, stats.own && stats.own.cpuMicros / MICROS);
  text.add(memory('node'), {}, stats.own?.memoryBytes);
  for (const { pod, containers } of stats.pods) {
    text.add(cpu('pod'), placeOf(pod), (sum(containers.map(({ usage }) => usage.cpuMicros)) ?? 0) / MICROS);
    text.add(memory('pod'), placeOf(pod), sum(containers.map(({ usage }) => usage.memoryBytes)));
  }
  text.add(
    ['resource_scrape_error', 'gauge', '[STABLE] 1 if there was an error while getting container metrics, 0 otherwise'],
    {},
    0,
  );
  return text.toString();
}
