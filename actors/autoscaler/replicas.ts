/**
 * Computes the replica count for a metric: the ratio of usage to target, times the number of measured Pods. Pods
 * without a measurement are counted so that they never enlarge a change or reverse its direction. Pure; values are in
 * milli-units. Source: Kubernetes 1.36 pkg/controller/podautoscaler/replica_calculator.go.
 */
import { findCondition } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { parseQuantity, quantityMilliValue } from '#src/api/quantity.ts';

/** The period after a Pod's start in which it may use much more CPU than later. */
const CPU_INITIALIZATION_MS = 300_000;
/** A Pod that became unready within this time after its start counts as never having been ready. */
const INITIAL_READINESS_MS = 30_000;
const REPLICAS_MAX = 2 ** 31 - 1;

export interface PodMetricReading {
  value: number;
  atMs: number;
  windowMs: number;
}

/** Metric readings, keyed by Pod name. */
export type PodMetricReadings = ReadonlyMap<string, PodMetricReading>;

export interface ScalingTolerance {
  /** The tolerance as a fraction of the target: 0.1 means 10%. */
  up: number;
  down: number;
}

export interface ReplicaProposal {
  replicas: number;
  /** The average metric value per Pod. */
  average: number;
  /** The usage as a percentage of the Pods' resource requests. */
  utilization?: number;
}

/** Thrown when no replica count can be computed. The message is the same as in Kubernetes. */
export class MetricUnavailableError extends Error {}

interface ReplicaCalculatorInput {
  pods: readonly Pod[];
  readings: PodMetricReadings;
  /** `cpu` or `memory`; undefined for a custom per-Pod metric. */
  resource?: string;
  replicas: number;
  /** The ratio of the replicas in all clusters to those that are measured here. */
  everywhere: number;
  tolerance: ScalingTolerance;
  nowMs: number;
}

/** The margin for floating-point error, which may push a quotient slightly above a whole number. */
const ROUNDING = 1e-9;
const inAll = (count: number, everywhere: number): number =>
  everywhere === 1 ? Math.ceil(count) : Math.ceil(count * everywhere - ROUNDING);

const isWithin = (ratio: number, { up, down }: ScalingTolerance): boolean => 1 - down <= ratio && ratio <= 1 + up;

/** Computes the replica count for a target utilization, in percent of the requests. @throws `MetricUnavailableError`. */
export function replicasForUtilization(
  asked: ReplicaCalculatorInput & { resource: string; container?: string },
  target: number,
): ReplicaProposal {
  const { pods, resource, container } = asked;
  const groups = groupPods(asked);
  const requests = new Map(pods.map((pod) => [pod.metadata.name ?? '', requestOf(pod, resource, container)]));
  const measure = (values: ReadonlyMap<string, number>): Measured => {
    const known = [...values].filter(([name]) => requests.has(name));
    const used = sum(known.map(([, value]) => value));
    const requested = sum(known.map(([name]) => requests.get(name) ?? 0));
    if (requested === 0) throw new MetricUnavailableError('no metrics returned matched known pods');
    const utilization = Math.floor((used * 100) / requested);
    return { ratio: utilization / target, average: Math.floor(used / known.length), utilization };
  };
  // A Pod without a measurement counts as using its whole request, or the target if that is above 100 %.
  const full = (name: string): number => Math.floor(((requests.get(name) ?? 0) * Math.max(100, target)) / 100);
  return propose(asked, groups, { measure, missing: full });
}

/** Computes the replica count for a target average value per Pod. @throws `MetricUnavailableError`. */
export function replicasForPodAverage(asked: ReplicaCalculatorInput, target: number): ReplicaProposal {
  const measure = (values: ReadonlyMap<string, number>): Measured => {
    const average = Math.floor(sum([...values.values()]) / values.size);
    return { ratio: average / target, average };
  };
  return propose(asked, groupPods(asked), { measure, missing: () => target });
}

/**
 * Computes the replica count for a metric with one value for all Pods, which falls as Pods are added.
 * @throws `MetricUnavailableError`.
 */
export function replicasForTotalValue(
  { pods, replicas, everywhere, tolerance }: Omit<ReplicaCalculatorInput, 'readings'>,
  ratio: number,
): number {
  if (replicas === 0) return Math.min(REPLICAS_MAX, Math.ceil(ratio));
  if (isWithin(ratio, tolerance)) return replicas;
  if (pods.length === 0)
    throw new MetricUnavailableError(
      'unable to calculate ready pods: no pods returned by selector while calculating replica count',
    );
  const ready = pods.filter(({ status }) => status?.phase === 'Running' && readyOf(status)?.status === 'True').length;
  return Math.min(REPLICAS_MAX, inAll(ratio * ready, everywhere));
}

/**
 * Computes the replica count for a metric whose value is divided among the Pods, so that each Pod's share meets the
 * target.
 */
export function replicasForValuePerPod(
  total: number,
  target: number,
  { replicas, tolerance }: Pick<ReplicaCalculatorInput, 'replicas' | 'tolerance'>,
): ReplicaProposal {
  const ratio = total / (target * replicas);
  const wanted = isWithin(ratio, tolerance) ? replicas : Math.min(REPLICAS_MAX, Math.ceil(total / target));
  return { replicas: wanted, average: replicas === 0 ? 0 : Math.ceil(total / replicas) };
}

interface Measured {
  ratio: number;
  average: number;
  utilization?: number;
}

interface Groups {
  measured: Map<string, number>;
  /** The number of Pods that are ready and have a measurement. */
  ready: number;
  unready: string[];
  missing: string[];
}

function propose(
  { replicas, everywhere, tolerance }: ReplicaCalculatorInput,
  { measured, ready, unready, missing }: Groups,
  how: { measure: (values: ReadonlyMap<string, number>) => Measured; missing: (name: string) => number },
): ReplicaProposal {
  const { ratio, ...seen } = how.measure(measured);
  const growsUnready = unready.length > 0 && ratio > 1;
  if (!growsUnready && missing.length === 0)
    return { ...seen, replicas: isWithin(ratio, tolerance) ? replicas : inAll(ratio * ready, everywhere) };
  const values = new Map(measured);
  if (ratio < 1) for (const name of missing) values.set(name, how.missing(name));
  if (ratio > 1) for (const name of missing) values.set(name, 0);
  if (growsUnready) for (const name of unready) values.set(name, 0);
  const { ratio: careful } = how.measure(values);
  const turns = (ratio < 1 && careful > 1) || (ratio > 1 && careful < 1);
  if (isWithin(careful, tolerance) || turns) return { ...seen, replicas };
  const wanted = inAll(careful * values.size, everywhere);
  const isAgainst = (careful < 1 && wanted > replicas) || (careful > 1 && wanted < replicas);
  return { ...seen, replicas: isAgainst ? replicas : wanted };
}

function groupPods({ pods, readings, resource, nowMs }: ReplicaCalculatorInput): Groups {
  if (pods.length === 0)
    throw new MetricUnavailableError('no pods returned by selector while calculating replica count');
  const groups: Groups = { measured: new Map(), ready: 0, unready: [], missing: [] };
  for (const pod of pods) {
    const { name = '', deletionTimestamp } = pod.metadata;
    if (deletionTimestamp !== undefined || pod.status?.phase === 'Failed') continue;
    const reading = readings.get(name);
    if (pod.status?.phase === 'Pending') groups.unready.push(name);
    else if (reading === undefined) groups.missing.push(name);
    else if (resource === 'cpu' && isStarting(pod, reading, nowMs)) groups.unready.push(name);
    else {
      groups.measured.set(name, reading.value);
      groups.ready += 1;
    }
  }
  if (groups.measured.size === 0)
    throw new MetricUnavailableError('did not receive metrics for targeted pods (pods might be unready)');
  return groups;
}

const readyOf = (status: Pod['status']) => findCondition(status?.conditions, 'Ready');

/** Returns true if the reading may include the Pod's startup, whose CPU usage does not reflect the load. */
function isStarting({ status }: Pod, reading: PodMetricReading, nowMs: number): boolean {
  const ready = readyOf(status);
  const startedMs = Date.parse(status?.startTime ?? '');
  if (ready === undefined || Number.isNaN(startedMs)) return true;
  const changedMs = Date.parse(ready.lastTransitionTime ?? '') || 0;
  if (startedMs + CPU_INITIALIZATION_MS > nowMs)
    return ready.status === 'False' || reading.atMs < changedMs + reading.windowMs;
  return ready.status === 'False' && startedMs + INITIAL_READINESS_MS > changedMs;
}

function requestOf({ metadata, spec }: Pod, resource: string, only: string | undefined): number {
  const whole = (spec as { resources?: { requests?: Record<string, string> } } | undefined)?.resources?.requests?.[
    resource
  ];
  if (only === undefined && whole !== undefined) return quantityMilliValue(parseQuantity(whole));
  const sidecars = (spec?.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === 'Always');
  const containers = [...(spec?.containers ?? []), ...sidecars].filter(
    ({ name }) => only === undefined || name === only,
  );
  if (containers.length === 0) throw new MetricUnavailableError(`container ${only} not found in Pod ${metadata.name}`);
  return sum(
    containers.map(({ name, resources }) => {
      const request = resources?.requests?.[resource];
      if (request === undefined)
        throw new MetricUnavailableError(
          `missing request for ${resource} in container ${name} of Pod ${metadata.name}`,
        );
      return quantityMilliValue(parseQuantity(request));
    }),
  );
}

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);
