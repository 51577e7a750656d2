/** Tables of autoscaling. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import { hpaToV2 } from '../convert-autoscaling.ts';
import type { HorizontalPodAutoscaler as AutoscalerV1 } from '../objects/autoscaling-v1.ts';
import type { HorizontalPodAutoscaler, MetricSpec, MetricStatus } from '../objects/autoscaling-v2.ts';
import type { Scale } from '../objects/autoscaling-v1.ts';
import { AGE_COLUMN, ageCell, defineColumn, defineTablePrinter, NAME_COLUMN, nameCell } from './printer.ts';

/** The maximum number of metrics listed before `+ N more...`. */
const METRICS_SHOWN_MAX = 2;

const COLUMNS = [
  NAME_COLUMN,
  defineColumn('Reference', 'What it scales.'),
  defineColumn('Targets', 'Current and wanted values of its metrics.'),
  defineColumn('MinPods', 'Replicas at least.'),
  defineColumn('MaxPods', 'Replicas at most.'),
  defineColumn('Replicas', 'Replicas there are.'),
  AGE_COLUMN,
];

/** The table of an autoscaling/v1 Scale, for any parent kind. */
export const scalePrinter = defineTablePrinter<Scale>(
  [
    { ...NAME_COLUMN, format: '' },
    defineColumn('Desired', 'Replicas that are wanted.', 'integer'),
    defineColumn('Available', 'Replicas there are.', 'integer'),
    AGE_COLUMN,
  ],
  (object, nowMs) => [
    nameCell(object),
    object.spec?.replicas ?? 0,
    object.status?.replicas ?? 0,
    ageCell(object, nowMs),
  ],
);

export const autoscalerV2Printer = defineTablePrinter<HorizontalPodAutoscaler>(COLUMNS, autoscalerCells);

export const autoscalerV1Printer = defineTablePrinter<AutoscalerV1>(COLUMNS, (object, nowMs) =>
  autoscalerCells(hpaToV2(object), nowMs),
);

function autoscalerCells(object: HorizontalPodAutoscaler, nowMs: number) {
  const { scaleTargetRef, minReplicas, maxReplicas, metrics } = object.spec ?? {};
  return [
    nameCell(object),
    `${scaleTargetRef?.kind ?? ''}/${scaleTargetRef?.name ?? ''}`,
    metricsText(metrics ?? [], object.status?.currentMetrics ?? []),
    minReplicas === undefined ? '<unset>' : String(minReplicas),
    maxReplicas ?? 0,
    object.status?.currentReplicas ?? 0,
    ageCell(object, nowMs),
  ];
}

function metricsText(specs: readonly MetricSpec[], statuses: readonly MetricStatus[]): string {
  if (specs.length === 0) return '<none>';
  const texts = specs.map((spec, index) => metricText(spec, statuses[index]));
  const shown = texts.slice(0, METRICS_SHOWN_MAX).join(', ');
  return texts.length > METRICS_SHOWN_MAX ? `${shown} + ${texts.length - METRICS_SHOWN_MAX} more...` : shown;
}

const UNKNOWN = '<unknown>';

function metricText(spec: MetricSpec, status: MetricStatus | undefined): string {
  switch (spec.type) {
    case 'External':
    case 'Object': {
      const source = spec.type === 'External' ? spec.external : spec.object;
      const current = spec.type === 'External' ? status?.external?.current : status?.object?.current;
      const { averageValue, value } = source?.target ?? {};
      if (averageValue !== undefined) return `${current?.averageValue ?? UNKNOWN}/${averageValue} (avg)`;
      return `${current?.value ?? UNKNOWN}/${value ?? UNKNOWN}`;
    }
    case 'Pods':
      return `${status?.pods?.current?.averageValue ?? UNKNOWN}/${spec.pods?.target?.averageValue ?? UNKNOWN}`;
    case 'Resource':
    case 'ContainerResource': {
      const source = spec.type === 'Resource' ? spec.resource : spec.containerResource;
      const current = spec.type === 'Resource' ? status?.resource?.current : status?.containerResource?.current;
      const { averageValue, averageUtilization } = source?.target ?? {};
      const name = source?.name ?? '';
      if (averageValue !== undefined) return `${name}: ${current?.averageValue ?? UNKNOWN}/${averageValue}`;
      return `${name}: ${percent(current?.averageUtilization, UNKNOWN)}/${percent(averageUtilization, '<auto>')}`;
    }
    default:
      return '<unknown type>';
  }
}

function percent(value: number | undefined, otherwise: string): string {
  return value === undefined ? otherwise : `${value}%`;
}
