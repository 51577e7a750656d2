/** Adds up the CPU and memory of a node's containers, and decides whether more fits. Pure. */
import type { ResourceRequirements } from '#src/api/objects/container.ts';
import { parseQuantity, quantityMilliValue, quantityWholeValue } from '#src/api/quantity.ts';
import type { ReservedResources } from '../parts.ts';
import type { PodResizeView } from './status.ts';

export const reservedResourcesOf = ({ requests }: ResourceRequirements): ReservedResources => ({
  cpuMillis: quantityMilliValue(parseQuantity(requests?.['cpu'] ?? '0')),
  memoryBytes: quantityWholeValue(parseQuantity(requests?.['memory'] ?? '0')),
});

export function sumReservedResources(claims: ReservedResources[]): ReservedResources {
  const sum = { cpuMillis: 0, memoryBytes: 0 };
  for (const { cpuMillis, memoryBytes } of claims) {
    sum.cpuMillis += cpuMillis;
    sum.memoryBytes += memoryBytes;
  }
  return sum;
}

/**
 * Checks whether a resize fits on the node, and returns undefined if it does. `others` is the sum for the node's other
 * Pods. Pure.
 */
export function checkResizeFits(
  wanted: ReservedResources,
  others: ReservedResources,
  capacity: ReservedResources,
): PodResizeView['pending'] {
  for (const [name, key] of [
    ['cpu', 'cpuMillis'],
    ['memory', 'memoryBytes'],
  ] as const) {
    const requested = wanted[key];
    const used = others[key];
    const all = capacity[key];
    if (requested > all)
      return {
        reason: 'Infeasible',
        message: `Node didn't have enough capacity: ${name}, requested: ${requested}, capacity: ${all}`,
      };
    if (requested + used > all)
      return {
        reason: 'Deferred',
        message: `Node didn't have enough resource: ${name}, requested: ${requested}, used: ${used}, capacity: ${all}`,
      };
  }
  return undefined;
}
