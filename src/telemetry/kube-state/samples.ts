/**
 * Helpers shared by the per-kind emit functions.
 * Source of all names and labels: kube-state-metrics 2.16, docs/metrics.
 */
import type { ObjectMeta } from '#src/api/object.ts';
import { isQuantity, parseQuantity, quantityMilliValue } from '#src/api/quantity.ts';
import type { SeriesLabels } from '../series/series.ts';

/** Adds a sample; nothing is added when the value is undefined. */
export type EmitKubeStateSample = (name: string, labels: SeriesLabels, value: number | undefined) => void;

export const timestampToSeconds = (time: string | undefined): number | undefined =>
  time === undefined ? undefined : Math.floor(Date.parse(time) / 1000) || undefined;

export const flagToSampleValue = (flag: boolean | undefined): number => (flag === true ? 1 : 0);

/** Adds one series for each possible state. The series of the current state has the value 1. */
export function emitStateSetMetrics(
  emit: EmitKubeStateSample,
  name: string,
  labels: SeriesLabels,
  now: { label: string; states: readonly string[]; value: string | undefined },
): void {
  for (const state of now.states) emit(name, { ...labels, [now.label]: state }, flagToSampleValue(state === now.value));
}

export const CONDITION_STATES = ['true', 'false', 'unknown'];

export function emitConditionMetrics(
  emit: EmitKubeStateSample,
  name: string,
  labels: SeriesLabels,
  conditions: readonly { type: string; status: string; reason?: string }[] = [],
  { hasReason = false } = {},
): void {
  for (const { type, status, reason = '' } of conditions)
    for (const possible of CONDITION_STATES)
      emit(
        name,
        { ...labels, condition: type, status: possible, ...(hasReason && { reason }) },
        flagToSampleValue(status.toLowerCase() === possible),
      );
}

const UNITS: Record<string, string> = { cpu: 'core', memory: 'byte', 'ephemeral-storage': 'byte', storage: 'byte' };

/** Adds one series for each resource, with the resource and its unit as labels. */
export function emitResourceQuantityMetrics(
  emit: EmitKubeStateSample,
  name: string,
  labels: SeriesLabels,
  amounts: Record<string, string> = {},
): void {
  for (const [resource, amount] of Object.entries(amounts)) {
    const unit = UNITS[resource] ?? (resource.startsWith('hugepages-') ? 'byte' : 'integer');
    emit(name, { ...labels, resource: resource.replaceAll(/[^\w]/g, '_'), unit }, quantityToSampleValue(amount));
  }
}

export const quantityToSampleValue = (text: string | undefined): number | undefined =>
  text === undefined || !isQuantity(text) ? undefined : quantityMilliValue(parseQuantity(text)) / 1000;

export function emitOwnerMetrics(
  emit: EmitKubeStateSample,
  name: string,
  labels: SeriesLabels,
  { metadata }: { metadata: ObjectMeta },
): void {
  const owners = metadata.ownerReferences ?? [];
  if (owners.length === 0) emit(name, { ...labels, owner_kind: '', owner_name: '', owner_is_controller: '' }, 1);
  for (const { kind, name: owner, controller } of owners)
    emit(name, { ...labels, owner_kind: kind, owner_name: owner, owner_is_controller: String(controller === true) }, 1);
}

/**
 * Emits the resourceVersion. It increases with each change, so PromQL's `changes()` on it counts how often an object
 * changed.
 */
export const emitResourceVersionMetric = (
  emit: EmitKubeStateSample,
  kind: string,
  labels: SeriesLabels,
  { resourceVersion }: ObjectMeta,
): void =>
  emit(
    `${kind}_metadata_resource_version`,
    labels,
    resourceVersion === undefined ? undefined : Number(resourceVersion),
  );
