/**
 * Evaluates one metric of an autoscaler: turns its reading into a replica count and a status entry, with the same
 * messages as Kubernetes. Pure.
 */
import type {
  HorizontalPodAutoscaler,
  MetricIdentifier,
  MetricSpec,
  MetricStatus,
  MetricTarget,
  MetricValueStatus,
} from '#src/api/objects/autoscaling-v2.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';
import { formatQuantity, parseQuantity, quantityMilliValue } from '#src/api/quantity.ts';
import {
  replicasForPodAverage,
  replicasForValuePerPod,
  replicasForTotalValue,
  replicasForUtilization,
  MetricUnavailableError,
  type PodMetricReadings,
  type ReplicaProposal,
  type ScalingTolerance,
} from './replicas.ts';

/** The reading of a metric: values by Pod, a single value in milli-units, or an error. */
export type MetricReading = { pods: PodMetricReadings } | { total: number } | { error: string };

export interface ScaleTargetReplicas {
  /** The target's desired replicas (`replicas`) and existing replicas (`present`). */
  replicas: number;
  present: number;
  /**
   * The factor from the replicas that can be measured in this cluster to the replicas in all clusters of a federation;
   * 1 if absent. Replicas in other clusters are assumed to be equally busy.
   */
  everywhere?: number;
}

export interface EvaluatedAutoscalerMetric {
  /** The metric's name as it appears in the reason for a rescale. */
  name: string;
  replicas: number;
  status: MetricStatus;
}

/**
 * A metric that yielded no replica count. `reason` and `message` are for its condition and Event; `summary` is for the
 * Event about all metrics.
 */
export interface FailedAutoscalerMetric {
  reason: string;
  message: string;
  summary: string;
}

interface Facts {
  autoscaler: HorizontalPodAutoscaler;
  reading: MetricReading;
  pods: readonly Pod[];
  scale: ScaleTargetReplicas;
  nowMs: number;
}

const TOLERANCE = 0.1;

const milli = (quantity: string | undefined): number => quantityMilliValue(parseQuantity(quantity ?? '0'));

/** Formats milli-units as a quantity, with binary suffixes for memory. */
function quantity(value: number, resource = ''): string {
  if (resource !== 'memory')
    return formatQuantity({ nano: BigInt(Math.round(value)) * 1_000_000n, format: 'DecimalSI' });
  return formatQuantity({ nano: BigInt(Math.round(value / 1000)) * 1_000_000_000n, format: 'BinarySI' });
}

function toleranceOf({ spec }: HorizontalPodAutoscaler): ScalingTolerance {
  const of = (text: string | undefined): number => (text === undefined ? TOLERANCE : milli(text) / 1000);
  return { up: of(spec?.behavior?.scaleUp?.tolerance), down: of(spec?.behavior?.scaleDown?.tolerance) };
}

export function evaluateMetric(metric: MetricSpec, facts: Facts): EvaluatedAutoscalerMetric | FailedAutoscalerMetric {
  const judges = {
    Resource: ofResource,
    ContainerResource: ofResource,
    Pods: ofPods,
    Object: ofObject,
    External: ofExternal,
  };
  const kind = Object.hasOwn(judges, metric.type) ? (metric.type as keyof typeof judges) : undefined;
  if (kind === undefined) {
    const message = `unknown metric source type "${metric.type}"`;
    return { reason: 'InvalidMetricSourceType', message, summary: message };
  }
  return judges[kind](metric, facts);
}

const replicaCalculatorInput = ({ autoscaler, pods, scale, nowMs }: Facts) => ({
  pods,
  nowMs,
  replicas: scale.replicas,
  everywhere: scale.everywhere ?? 1,
  tolerance: toleranceOf(autoscaler),
});

function attempt<T>(work: () => T): T | string {
  try {
    return work();
  } catch (error) {
    if (error instanceof MetricUnavailableError) return error.message;
    throw error;
  }
}

function ofResource(metric: MetricSpec, facts: Facts): EvaluatedAutoscalerMetric | FailedAutoscalerMetric {
  const { containerResource } = metric;
  const { name = '', target } = containerResource ?? metric.resource ?? {};
  const container = containerResource?.container;
  const isRaw = target?.averageValue !== undefined;
  const proposal = attempt((): ReplicaProposal => {
    const { reading } = facts;
    if (!('pods' in reading))
      throw new MetricUnavailableError(
        `unable to get metrics for resource ${name}: ${'error' in reading ? reading.error : ''}`,
      );
    const about = { ...replicaCalculatorInput(facts), readings: reading.pods, resource: name };
    if (isRaw) return replicasForPodAverage(about, milli(target.averageValue));
    return replicasForUtilization(
      { ...about, ...(container === undefined ? {} : { container }) },
      target?.averageUtilization ?? 0,
    );
  });
  if (typeof proposal === 'string') {
    const message = `failed to get ${name} ${isRaw ? 'usage' : 'utilization'}: ${proposal}`;
    const kind = container === undefined ? 'resource' : 'container';
    return {
      reason: container === undefined ? 'FailedGetResourceMetric' : 'FailedGetContainerResourceMetric',
      message,
      summary: `failed to get ${name} ${kind} metric value: ${message}`,
    };
  }
  const { replicas, average, utilization } = proposal;
  const current: MetricValueStatus = {
    ...(utilization === undefined ? {} : { averageUtilization: utilization }),
    averageValue: quantity(average, name),
  };
  return {
    replicas,
    name: isRaw ? `${name} resource` : `${name} resource utilization (percentage of request)`,
    status:
      container === undefined
        ? { type: 'Resource', resource: { name, current } }
        : { type: 'ContainerResource', containerResource: { name, container, current } },
  };
}

function ofPods({ pods: source }: MetricSpec, facts: Facts): EvaluatedAutoscalerMetric | FailedAutoscalerMetric {
  const { metric = { name: '' }, target } = source ?? {};
  const proposal = attempt((): ReplicaProposal => {
    const { reading } = facts;
    if (!('pods' in reading))
      throw new MetricUnavailableError(
        `unable to get metric ${metric.name}: ${'error' in reading ? reading.error : ''}`,
      );
    return replicasForPodAverage(
      { ...replicaCalculatorInput(facts), readings: reading.pods },
      milli(target?.averageValue),
    );
  });
  if (typeof proposal === 'string')
    return {
      reason: 'FailedGetPodsMetric',
      message: proposal,
      summary: `failed to get pods metric value: ${proposal}`,
    };
  return {
    replicas: proposal.replicas,
    name: `pods metric ${metric.name}`,
    status: { type: 'Pods', pods: { metric, current: { averageValue: quantity(proposal.average) } } },
  };
}

/**
 * Evaluates a metric that has a single value. A `value` target applies to the value itself, an `averageValue` target to
 * the value divided by the number of Pods.
 */
function ofTotal(
  target: MetricTarget | undefined,
  facts: Facts,
  unable: (why: string) => string,
): { replicas: number; current: MetricValueStatus } | string {
  const { reading, scale } = facts;
  return attempt(() => {
    if (!('total' in reading)) throw new MetricUnavailableError(unable('error' in reading ? reading.error : ''));
    const about = replicaCalculatorInput(facts);
    if (target?.averageValue !== undefined) {
      const share = replicasForValuePerPod(reading.total, milli(target.averageValue), {
        ...about,
        replicas: scale.present,
      });
      return { replicas: share.replicas, current: { averageValue: quantity(share.average) } };
    }
    const replicas = replicasForTotalValue(about, reading.total / milli(target?.value));
    return { replicas, current: { value: quantity(reading.total) } };
  });
}

function ofObject({ object }: MetricSpec, facts: Facts): EvaluatedAutoscalerMetric | FailedAutoscalerMetric {
  const { metric = { name: '' }, describedObject = { kind: '', name: '' }, target } = object ?? {};
  const { kind, name } = describedObject;
  const namespace = facts.autoscaler.metadata.namespace ?? '';
  // The odd order of this message's parts matches Kubernetes.
  const judged = ofTotal(
    target,
    facts,
    (why) => `unable to get metric ${metric.name}: ${kind} on ${namespace} ${name}/${why}`,
  );
  if (typeof judged === 'string')
    return {
      reason: 'FailedGetObjectMetric',
      message: judged,
      summary: `failed to get object metric value: ${judged}`,
    };
  return {
    replicas: judged.replicas,
    name: target?.averageValue === undefined ? `${kind} metric ${metric.name}` : externalName(metric),
    status: { type: 'Object', object: { metric, describedObject, current: judged.current } },
  };
}

function ofExternal({ external }: MetricSpec, facts: Facts): EvaluatedAutoscalerMetric | FailedAutoscalerMetric {
  const { metric = { name: '' }, target } = external ?? {};
  const namespace = facts.autoscaler.metadata.namespace ?? '';
  const shown = `${namespace}/${metric.name}/${goText(metric.selector)}`;
  const judged = ofTotal(target, facts, (why) => `unable to get external metric ${shown}: ${why}`);
  if (typeof judged === 'string') {
    const summary = `failed to get ${metric.name} external metric value: ${judged}`;
    return { reason: 'FailedGetExternalMetric', message: judged, summary };
  }
  return {
    replicas: judged.replicas,
    name: externalName(metric),
    status: { type: 'External', external: { metric, current: judged.current } },
  };
}

const externalName = ({ name, selector }: MetricIdentifier): string => `external metric ${name}(${goText(selector)})`;

/** Formats a selector as Go prints it, for programs that parse these messages. */
function goText(selector: LabelSelector | undefined): string {
  if (selector === undefined) return 'nil';
  const labels = Object.entries(selector.matchLabels ?? {}).toSorted(([a], [b]) => (a < b ? -1 : 1));
  const expressions = (selector.matchExpressions ?? []).map(
    ({ key, operator, values = [] }) => `{${key} ${operator} [${values.join(' ')}]}`,
  );
  const pairs = labels.map(([key, value]) => `${key}: ${value},`).join('');
  return `&LabelSelector{MatchLabels:map[string]string{${pairs}},MatchExpressions:[]LabelSelectorRequirement{${expressions.join('')}},}`;
}
