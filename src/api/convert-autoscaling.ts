/**
 * Converts HorizontalPodAutoscalers between autoscaling/v1 and v2, the stored version. Fields that v1 lacks are carried
 * in the same annotations as in Kubernetes, so that a v1 client can write back what it read without loss.
 * Source: Kubernetes 1.36 pkg/apis/autoscaling/v1/conversion.go.
 */
import { isRecord } from '#src/base/is-record.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { parseStrictJson } from '#src/base/strict-json.ts';
import { ApiError } from './api-error.ts';
import { decodeObject } from './decode.ts';
import type { KubeObject } from './object.ts';
import type { HorizontalPodAutoscaler as V1 } from './objects/autoscaling-v1.ts';
import type { HorizontalPodAutoscaler as V2, MetricSpec, MetricStatus } from './objects/autoscaling-v2.ts';

const PREFIX = 'autoscaling.alpha.kubernetes.io/';
const METRICS = `${PREFIX}metrics`;
const BEHAVIOR = `${PREFIX}behavior`;
const CONDITIONS = `${PREFIX}conditions`;
const CURRENT_METRICS = `${PREFIX}current-metrics`;
const TYPES = 'io.k8s.api.autoscaling.v2.';

export function hpaToV2(object: V1): V2 {
  const { spec, status, metadata } = object;
  const annotations = { ...metadata?.annotations };
  const carried = (key: string): unknown => readAnnotation(annotations[key]);
  const target = spec?.targetCPUUtilizationPercentage;
  const metrics = list(carried(METRICS)).flatMap(
    (item) => typed<MetricSpec>('MetricSpec', metricFromV1(item, 'target')) ?? [],
  );
  if (target !== undefined) {
    const resource = { name: 'cpu', target: { type: 'Utilization', averageUtilization: target } };
    metrics.unshift({ type: 'Resource', resource });
  }
  const behavior = typed<object>('HorizontalPodAutoscalerBehavior', carried(BEHAVIOR));
  const conditions = list(carried(CONDITIONS)).flatMap(
    (item) => typed<object>('HorizontalPodAutoscalerCondition', item) ?? [],
  );
  const current = list(carried(CURRENT_METRICS)).flatMap(
    (item) => typed<MetricStatus>('MetricStatus', metricFromV1(item, 'current')) ?? [],
  );
  const utilization = status?.currentCPUUtilizationPercentage;
  if (utilization !== undefined) {
    current.unshift({ type: 'Resource', resource: { name: 'cpu', current: { averageUtilization: utilization } } });
  }
  for (const key of [METRICS, BEHAVIOR, CONDITIONS, CURRENT_METRICS]) delete annotations[key];
  const { targetCPUUtilizationPercentage: _target, ...specRest } = spec ?? {};
  const { currentCPUUtilizationPercentage: _current, ...statusRest } = status ?? {};
  return {
    ...object,
    apiVersion: 'autoscaling/v2',
    metadata: withAnnotations(metadata, annotations),
    ...(spec === undefined
      ? {}
      : {
          spec: {
            ...specRest,
            ...(metrics.length === 0 ? {} : { metrics }),
            ...(behavior === undefined ? {} : { behavior }),
          },
        }),
    ...(status === undefined && conditions.length + current.length === 0
      ? {}
      : {
          status: {
            ...statusRest,
            currentMetrics: current,
            ...(conditions.length === 0 ? {} : { conditions }),
          },
        }),
  } as V2;
}

export function hpaToV1(object: V2): V1 {
  const { spec, status, metadata } = object;
  const { metrics = [], behavior, ...specRest } = spec ?? {};
  const { currentMetrics = [], conditions = [], ...statusRest } = status ?? {};
  const cpu = metrics.find(isCpuUtilization);
  const cpuNow = currentMetrics.find(({ type, resource }) => type === 'Resource' && resource?.name === 'cpu');
  const utilization = cpuNow?.resource?.current?.averageUtilization;
  const otherMetrics = metrics.filter((metric) => metric !== cpu);
  const otherNow = utilization === undefined ? currentMetrics : currentMetrics.filter((metric) => metric !== cpuNow);
  const annotations: Record<string, string> = { ...metadata?.annotations };
  if (otherMetrics.length > 0)
    annotations[METRICS] = JSON.stringify(otherMetrics.map((metric) => metricToV1(metric, 'target')));
  if (behavior !== undefined) annotations[BEHAVIOR] = JSON.stringify(behavior);
  if (conditions.length > 0) annotations[CONDITIONS] = JSON.stringify(conditions);
  if (otherNow.length > 0)
    annotations[CURRENT_METRICS] = JSON.stringify(otherNow.map((metric) => metricToV1(metric, 'current')));
  const target = cpu?.resource?.target?.averageUtilization;
  return {
    ...object,
    apiVersion: 'autoscaling/v1',
    metadata: withAnnotations(metadata, annotations),
    ...(spec === undefined
      ? {}
      : { spec: { ...specRest, ...(target === undefined ? {} : { targetCPUUtilizationPercentage: target }) } }),
    ...(status === undefined
      ? {}
      : {
          status: {
            currentReplicas: 0,
            ...statusRest,
            ...(utilization === undefined ? {} : { currentCPUUtilizationPercentage: utilization }),
          },
        }),
  } as V1;
}

function isCpuUtilization({ type, resource }: MetricSpec): boolean {
  return type === 'Resource' && resource?.name === 'cpu' && resource.target?.averageUtilization !== undefined;
}

function withAnnotations(metadata: KubeObject['metadata'], annotations: Record<string, string>): object {
  const { annotations: _before, ...rest } = metadata ?? {};
  return Object.keys(annotations).length === 0 ? rest : { ...rest, annotations };
}

/** Parses a JSON annotation. Users can write anything there, so invalid JSON is ignored, as in Kubernetes. */
function readAnnotation(text: string | undefined): unknown {
  if (text === undefined) return undefined;
  try {
    return parseStrictJson(text).value;
  } catch (error) {
    if (isKontikiError(error)) return undefined;
    throw error;
  }
}

function list(value: unknown): unknown[] {
  return Array.isArray(value) ? value : [];
}

/** Decodes a value as the given autoscaling/v2 type; undefined if that fails. */
function typed<T>(type: string, value: unknown): T | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  try {
    return decodeObject(value, TYPES + type, { fieldValidation: 'Ignore' }).object as T;
  } catch (error) {
    if (error instanceof ApiError) return undefined;
    throw error;
  }
}

type Json = Record<string, unknown>;

function part(value: unknown, key: string): Json | undefined {
  if (typeof value !== 'object' || value === null || !Object.hasOwn(value, key)) return undefined;
  const found = (value as Json)[key];
  return isRecord(found) ? (found as Json) : undefined;
}

/** Returns a copy of the object without its undefined members. */
function withoutUndefined(object: Json): Json {
  return Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined));
}

/**
 * Selects a metric's target or its current value. The two differ by a field name in v2, and by a prefix of the field
 * names in v1.
 */
type Side = 'target' | 'current';

/**
 * Converts a metric to the MetricSpec or MetricStatus of autoscaling/v1, which exist only in annotations and have
 * fields such as `targetAverageUtilization`.
 */
function metricToV1(metric: MetricSpec | MetricStatus, side: Side): Json {
  const { type } = metric;
  const valueOf = (source: Json | undefined): Json => part(source, side) ?? {};
  const metricOf = (source: Json | undefined): Json => part(source, 'metric') ?? {};
  const usage = (source: Json | undefined): Json | undefined =>
    source &&
    withoutUndefined({
      name: source['name'],
      [`${side}AverageUtilization`]: valueOf(source)['averageUtilization'],
      [`${side}AverageValue`]: valueOf(source)['averageValue'],
    });
  const resource = part(metric, 'resource');
  const container = part(metric, 'containerResource');
  const pods = part(metric, 'pods');
  const object = part(metric, 'object');
  const external = part(metric, 'external');
  return withoutUndefined({
    type,
    resource: usage(resource),
    containerResource: container && { ...usage(container), container: container['container'] },
    pods:
      pods &&
      withoutUndefined({
        metricName: metricOf(pods)['name'],
        [`${side}AverageValue`]: valueOf(pods)['averageValue'],
        selector: metricOf(pods)['selector'],
      }),
    object:
      object &&
      withoutUndefined({
        target: object['describedObject'],
        metricName: metricOf(object)['name'],
        [`${side}Value`]: valueOf(object)['value'],
        averageValue: valueOf(object)['averageValue'],
        selector: metricOf(object)['selector'],
      }),
    external:
      external &&
      withoutUndefined({
        metricName: metricOf(external)['name'],
        metricSelector: metricOf(external)['selector'],
        [`${side}Value`]: valueOf(external)['value'],
        [`${side}AverageValue`]: valueOf(external)['averageValue'],
      }),
  });
}

function metricFromV1(value: unknown, side: Side): Json | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const values = (averageUtilization: unknown, averageValue: unknown, whole?: unknown): Json =>
    side === 'target'
      ? targetOf(averageUtilization, averageValue, whole)
      : withoutUndefined({ value: whole, averageUtilization, averageValue });
  const usage = (source: Json | undefined) =>
    source && {
      name: source['name'],
      [side]: values(source[`${side}AverageUtilization`], source[`${side}AverageValue`]),
    };
  const resource = part(value, 'resource');
  const container = part(value, 'containerResource');
  const pods = part(value, 'pods');
  const object = part(value, 'object');
  const external = part(value, 'external');
  return withoutUndefined({
    type: (value as Json)['type'],
    resource: usage(resource),
    containerResource: container && { ...usage(container), container: container['container'] },
    pods: pods && {
      metric: withoutUndefined({ name: pods['metricName'], selector: pods['selector'] }),
      [side]: values(undefined, pods[`${side}AverageValue`]),
    },
    object: object && {
      describedObject: object['target'],
      metric: withoutUndefined({ name: object['metricName'], selector: object['selector'] }),
      [side]: values(undefined, object['averageValue'], object[`${side}Value`]),
    },
    external: external && {
      metric: withoutUndefined({ name: external['metricName'], selector: external['metricSelector'] }),
      [side]: values(undefined, external[`${side}AverageValue`], external[`${side}Value`]),
    },
  });
}

function targetOf(averageUtilization: unknown, averageValue: unknown, value?: unknown): Json {
  const type = averageUtilization !== undefined ? 'Utilization' : averageValue !== undefined ? 'AverageValue' : 'Value';
  return withoutUndefined({ type, averageUtilization, averageValue, value });
}
