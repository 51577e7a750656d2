/**
 * Serves `kubelet.usage`: the resource usage of this node and its Pods, for metrics.k8s.io. Measurements are taken only
 * on request. The first request, or a request after a long idle period, waits for two samples.
 */
import type { CpuMemoryUsage, NodeUsageReport } from '#src/api/usage.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { ContainerUsage, Runtime, RuntimeContainerState } from '#src/base/ports/runtime.ts';

/** The resource usage of the machine, or of this program's share of it. */
export interface NodeCpuAndMemoryUsage {
  cpuMicros: number;
  memoryBytes: number;
  /** True if the measured usage includes that of containers. */
  isWhole: boolean;
}

/** How long a usage report is cached. */
export const USAGE_CACHE_MS = 5_000;
/** The time between two samples, when there is no earlier one to compare with. */
export const USAGE_SAMPLE_GAP_MS = 1_000;
/** The longest averaging window. An average over a longer time says little about current usage. */
export const USAGE_WINDOW_MS_MAX = 60_000;

export interface ResourceUsageSample {
  monotonicMs: number;
  wallMs: number;
  own: NodeCpuAndMemoryUsage | undefined;
  containers: (RuntimeContainerState & { used: ContainerUsage })[];
}

export interface ResourceUsageMeter {
  report(): Promise<NodeUsageReport>;
  /** Returns the latest report and the sample from which it was computed. */
  latest(): Promise<{ report: NodeUsageReport; sample: ResourceUsageSample }>;
}

export function createResourceUsageMeter(options: {
  runtime: Pick<Runtime, 'listContainers' | 'usage'>;
  clock: Clock;
  log: Log;
  own?: (() => NodeCpuAndMemoryUsage) | undefined;
}): ResourceUsageMeter {
  const { clock, runtime } = options;
  let last: ResourceUsageSample | undefined;
  let ready: { atMs: number; report: NodeUsageReport } | undefined;
  let running: Promise<NodeUsageReport> | undefined;

  async function sample(): Promise<ResourceUsageSample> {
    const containers = await measureContainers().catch((error: unknown) => {
      // The node can still be measured without its containers.
      options.log.debug('failed to measure the resource usage of containers', { error: errorMessageOf(error) });
      return [];
    });
    return { monotonicMs: clock.monotonicMs(), wallMs: clock.wallMs(), own: options.own?.(), containers };
  }

  async function measureContainers(): Promise<ResourceUsageSample['containers']> {
    const states = (await runtime.listContainers()).filter(({ state }) => state === 'running');
    const used = new Map((await runtime.usage(states.map(({ id }) => id))).map((one) => [one.containerId, one]));
    return states.flatMap((state) => {
      const found = used.get(state.id);
      return found === undefined ? [] : [{ ...state, used: found }];
    });
  }

  async function measure(): Promise<NodeUsageReport> {
    let before = last;
    if (before === undefined || clock.monotonicMs() - before.monotonicMs > USAGE_WINDOW_MS_MAX) {
      before = await sample();
      await pause(clock, USAGE_SAMPLE_GAP_MS);
    }
    last = await sample();
    const report = averageUsageBetween(before, last);
    ready = { atMs: last.monotonicMs, report };
    return report;
  }

  async function fresh(): Promise<NodeUsageReport> {
    if (ready !== undefined && clock.monotonicMs() - ready.atMs < USAGE_CACHE_MS) return ready.report;
    running ??= measure().finally(() => (running = undefined));
    return await running;
  }

  return {
    report: fresh,
    async latest() {
      const report = await fresh();
      return { report, sample: last ?? (await sample()) };
    },
  };
}

/** Computes the average usage between two samples. Pure. */
export function averageUsageBetween(before: ResourceUsageSample, now: ResourceUsageSample): NodeUsageReport {
  const windowMs = Math.max(1, Math.round(now.monotonicMs - before.monotonicMs));
  const earlier = new Map(before.containers.map(({ id, used }) => [id, used.cpuMicros]));
  const pods = new Map<string, NodeUsageReport['pods'][number]>();
  const sum: CpuMemoryUsage = { cpuNanos: 0, memoryBytes: 0 };
  for (const { id, podUid, name, used, startedAtMs = 0 } of now.containers) {
    const { cpuMicros, memoryBytes } = used;
    // A container that started after the first sample has used all of its CPU time since its start.
    const lived = Math.min(windowMs, Math.max(1, now.wallMs - startedAtMs));
    const from = earlier.get(id);
    if (from === undefined && lived === windowMs) continue;
    const usage = { cpuNanos: rate(cpuMicros - (from ?? 0), from === undefined ? lived : windowMs), memoryBytes };
    const pod = pods.get(podUid) ?? { uid: podUid, containers: [] };
    pod.containers.push({ name, ...usage });
    pods.set(podUid, pod);
    sum.cpuNanos += usage.cpuNanos;
    sum.memoryBytes += usage.memoryBytes;
  }
  return {
    atMs: Math.round(now.wallMs),
    windowMs,
    node: ownUsage(before, now, { windowMs, sum }),
    pods: [...pods.values()],
  };
}

function ownUsage(
  { own: before }: ResourceUsageSample,
  { own }: ResourceUsageSample,
  { windowMs, sum }: { windowMs: number; sum: CpuMemoryUsage },
): CpuMemoryUsage | undefined {
  if (own === undefined || before === undefined) return undefined;
  const cpuNanos = rate(own.cpuMicros - before.cpuMicros, windowMs);
  if (own.isWhole) return { cpuNanos, memoryBytes: own.memoryBytes };
  return { cpuNanos: cpuNanos + sum.cpuNanos, memoryBytes: own.memoryBytes + sum.memoryBytes };
}

/** Returns CPU usage in nanocores. The result is clamped to 0, because the counter drops when a process exits. */
function rate(cpuMicros: number, windowMs: number): number {
  return Math.max(0, Math.round((cpuMicros * 1_000_000) / windowMs));
}

export function serveResourceUsage(options: { peers: Peers; meter: ResourceUsageMeter }): void {
  options.peers.onRequest('kubelet.usage', async () => await options.meter.report());
}
