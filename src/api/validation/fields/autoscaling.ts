/** Validation rules for HorizontalPodAutoscalers. Source: Kubernetes 1.36 pkg/apis/autoscaling/validation. */
import { hpaToV2 } from '../../convert-autoscaling.ts';
import type { HorizontalPodAutoscaler as AutoscalerV1 } from '../../objects/autoscaling-v1.ts';
import type {
  CrossVersionObjectReference,
  HorizontalPodAutoscaler,
  MetricSpec,
  MetricTarget,
} from '../../objects/autoscaling-v2.ts';
import type { ValidationCauses } from '../causes.ts';
import {
  CHECK_EVEN_IF_EMPTY,
  checkContainerResourceName,
  type CheckContext,
  checkDnsLabel,
  checkNonNegativeQuantity,
  checkPathSegment,
  FIELD_REQUIRED,
  type FieldRules,
  type FieldRuleTable,
  mustBeAtLeast,
  mustBeAtMost,
  mustBeOneOf,
  mustBePositive,
  mustSatisfy,
  onlyIf,
  requiredWithDetail,
  SKIP_TYPE_RULES,
} from './checks.ts';
import { isGreaterQuantity } from './resources.ts';

/** The source field of each metric type. If a metric has several sources, the first in this order is validated. */
const SOURCES: Record<string, 'object' | 'pods' | 'resource' | 'containerResource' | 'external'> = {
  Object: 'object',
  External: 'external',
  Pods: 'pods',
  Resource: 'resource',
  ContainerResource: 'containerResource',
};

const RESOURCE_METRIC: FieldRules = {
  name: [requiredWithDetail('must specify a resource name')],
  target: [CHECK_EVEN_IF_EMPTY, utilizationOrValue],
};

export const AUTOSCALING_FIELD_RULES: FieldRuleTable = {
  'autoscaling.v1.HorizontalPodAutoscaler': { always: { whole: [asVersion2] } },
  'autoscaling.v1.HorizontalPodAutoscalerSpec': { external: { scaleTargetRef: [targetGroup] } },
  'autoscaling.v2.HorizontalPodAutoscalerSpec': {
    always: {
      minReplicas: [mustBeAtLeast(0)],
      maxReplicas: [CHECK_EVEN_IF_EMPTY, mustBePositive('must be greater than 0')],
      whole: [replicaRange],
      scaleTargetRef: [],
    },
    external: { scaleTargetRef: [targetGroup] },
  },
  'autoscaling.v2.CrossVersionObjectReference': { always: { 'kind name': [FIELD_REQUIRED, checkPathSegment] } },
  'autoscaling.v2.MetricSpec': {
    always: {
      'object external pods resource containerResource': [
        onlyIf((metric: MetricSpec, { schema }) => sourcesOf(metric)[0] === schema?.name),
      ],
      whole: [sourceMatchesType],
    },
  },
  'autoscaling.v2.ResourceMetricSource': { always: RESOURCE_METRIC },
  'autoscaling.v2.ContainerResourceMetricSource': {
    always: { ...RESOURCE_METRIC, container: [requiredWithDetail('must specify a container')] },
    external: { container: [checkDnsLabel], name: [checkContainerResourceName] },
  },
  'autoscaling.v2.PodsMetricSource': { always: { target: [CHECK_EVEN_IF_EMPTY, podsTarget] } },
  'autoscaling.v2.ObjectMetricSource': { always: { target: [CHECK_EVEN_IF_EMPTY, objectTarget] } },
  'autoscaling.v2.ExternalMetricSource': { always: { target: [CHECK_EVEN_IF_EMPTY, externalTarget] } },
  'autoscaling.v2.MetricIdentifier': {
    always: { name: [requiredWithDetail('must specify a metric name'), checkPathSegment], selector: [SKIP_TYPE_RULES] },
  },
  'autoscaling.v2.MetricTarget': {
    always: {
      type: [CHECK_EVEN_IF_EMPTY, targetType],
      averageUtilization: [mustBePositive('must be greater than 0')],
      'value averageValue': [mustSatisfy((value: string) => isGreaterQuantity(value, '0'), 'must be positive')],
    },
  },
  'autoscaling.v2.HPAScalingRules': {
    always: {
      stabilizationWindowSeconds: [
        mustSatisfy((seconds: number) => seconds >= 0, 'must be greater than or equal to zero'),
        mustBeAtMost(3600),
      ],
      selectPolicy: [mustBeOneOf('Disabled', 'Max', 'Min')],
      policies: [requiredWithDetail('must specify at least one Policy')],
    },
    external: { tolerance: [checkNonNegativeQuantity] },
  },
  'autoscaling.v2.HPAScalingPolicy': {
    always: {
      type: [CHECK_EVEN_IF_EMPTY, mustBeOneOf('Percent', 'Pods')],
      'value periodSeconds': [CHECK_EVEN_IF_EMPTY, mustBePositive()],
      periodSeconds: [mustBeAtMost(1800)],
    },
  },
};

function asVersion2(causes: ValidationCauses, field: string, autoscaler: AutoscalerV1, context: CheckContext): void {
  context.checkAs(causes, field, hpaToV2(autoscaler), 'io.k8s.api.autoscaling.v2.HorizontalPodAutoscaler');
}

function replicaRange(causes: ValidationCauses, field: string, spec: HorizontalPodAutoscaler['spec']): void {
  const { minReplicas, maxReplicas = 0, metrics = [] } = spec ?? {};
  if (minReplicas !== undefined && maxReplicas < minReplicas)
    causes.invalid(`${field}.maxReplicas`, maxReplicas, 'must be greater than or equal to `minReplicas`');
  if (minReplicas === 0 && !metrics.some(({ type }) => type === 'Object' || type === 'External'))
    causes.forbidden(
      `${field}.metrics`,
      'must specify at least one Object or External metric to support scaling to zero replicas',
    );
}

function sourcesOf(metric: MetricSpec): string[] {
  return Object.values(SOURCES).filter((source) => metric[source] !== undefined);
}

function sourceMatchesType(causes: ValidationCauses, field: string, metric: MetricSpec): void {
  const { type } = metric;
  if (type === '') causes.required(`${field}.type`, 'must specify a metric source type');
  const wanted = Object.hasOwn(SOURCES, type) ? SOURCES[type] : undefined;
  if (wanted === undefined) causes.notSupported(`${field}.type`, type, Object.keys(SOURCES).sort());
  else if (metric[wanted] === undefined)
    causes.required(`${field}.${wanted}`, 'must populate information for the given metric source');
  const given = sourcesOf(metric);
  for (const source of given.length > 1 ? given : [])
    if (source !== wanted) causes.forbidden(`${field}.${source}`, 'must populate the given metric source only');
}

function targetType(causes: ValidationCauses, field: string, type: string): void {
  if (type === '') causes.required(field, 'must specify a metric target type');
  if (!['Utilization', 'Value', 'AverageValue'].includes(type))
    causes.invalid(field, type, 'must be either Utilization, Value, or AverageValue');
}

function utilizationOrValue(causes: ValidationCauses, field: string, target: MetricTarget): void {
  if (target.averageUtilization === undefined && target.averageValue === undefined)
    causes.required(`${field}.averageUtilization`, 'must set either a target raw value or a target utilization');
  if (target.averageUtilization !== undefined && target.averageValue !== undefined)
    causes.forbidden(`${field}.averageValue`, 'may not set both a target raw value and a target utilization');
}

function podsTarget(causes: ValidationCauses, field: string, { averageValue }: MetricTarget): void {
  if (averageValue === undefined)
    causes.required(`${field}.averageValue`, 'must specify a positive target averageValue');
}

function objectTarget(causes: ValidationCauses, field: string, { value, averageValue }: MetricTarget): void {
  if (value === undefined && averageValue === undefined)
    causes.required(`${field}.averageValue`, 'must set either a target value or averageValue');
}

function externalTarget(causes: ValidationCauses, field: string, { value, averageValue }: MetricTarget): void {
  if (value === undefined && averageValue === undefined)
    causes.required(`${field}.averageValue`, 'must set either a target value for metric or a per-pod target');
  if (value !== undefined && averageValue !== undefined)
    causes.forbidden(`${field}.value`, 'may not set both a target value for metric and a per-pod target');
}

function targetGroup(
  causes: ValidationCauses,
  field: string,
  { apiVersion = '', kind }: CrossVersionObjectReference,
): void {
  if (!apiVersion.includes('/') && kind !== 'ReplicationController')
    causes.invalid(`${field}.apiVersion`, apiVersion, 'apiVersion must specify API group');
}
