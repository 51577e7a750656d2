/**
 * Helpers shared by the per-kind emit functions.
 * Source of all names and labels: kube-state-metrics 2.16, docs/metrics.
 */
import type { ObjectMeta } from '#src/api/object.ts';
import { isQuantity, parseQuantity, quantityMilliValue } from '#src/api/quantity.ts';
import type { Labels } from '../series/series.ts';

/** Adds a sample; nothing is added when the value is undefined. */
export type EmitSample = (name: string, labels: Labels, value: number | undefined) => void;

export const secondsOf = (time: string | undefined): number | undefined =>
  time === undefined ? undefined : Math.floor(Date.parse(time) / 1000) || undefined;

export const isTrue = (flag: boolean | undefined): number => (flag === true ? 1 : 0);

/** Adds one series for each possible state. The series of the current state has the value 1. */
export function emitStates(
  emit: EmitSample,
  name: string,
  labels: Labels,
  now: { label: string; states: readonly string[]; value: string | undefined },
): void {
  for (const state of now.states) emit(name, { ...labels, [now.label]: state }, isTrue(state === now.value));
}

export function emitConditions(
  emit: EmitSample,
  name: string,
  labels: Labels,
  conditions: readonly { type: string; status: string }[] = [],
): void {
  for (const { type, status } of conditions)
    for (const possible of ['true', 'false', 'unknown'])
      emit(name, { ...labels, condition: type, status: possible }, isTrue(status.toLowerCase() === possible));
}

const UNITS: Record<string, string> = { cpu: 'core', memory: 'byte', 'ephemeral-storage': 'byte', storage: 'byte' };

/** Adds one series for each resource, with the resource and its unit as labels. */
export function emitResources(
  emit: EmitSample,
  name: string,
  labels: Labels,
  amounts: Record<string, string> = {},
): void {
  for (const [resource, amount] of Object.entries(amounts)) {
    const unit = UNITS[resource] ?? (resource.startsWith('hugepages-') ? 'byte' : 'integer');
    emit(name, { ...labels, resource: resource.replaceAll(/[^\w]/g, '_'), unit }, amountOf(amount));
  }
}

export const amountOf = (text: string | undefined): number | undefined =>
  text === undefined || !isQuantity(text) ? undefined : quantityMilliValue(parseQuantity(text)) / 1000;

export function emitOwners(
  emit: EmitSample,
  name: string,
  labels: Labels,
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
export const emitVersion = (emit: EmitSample, kind: string, labels: Labels, { resourceVersion }: ObjectMeta): void =>
  emit(
    `${kind}_metadata_resource_version`,
    labels,
    resourceVersion === undefined ? undefined : Number(resourceVersion),
  );
