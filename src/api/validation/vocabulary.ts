/** Constants and small functions that the validation rules of several kinds share. */
import type { Container } from '../objects/container.ts';
import type { PodSpec } from '../objects/pod.ts';
import { isQuantity, parseQuantity } from '../quantity.ts';

/** The resources that a container can ask for without a domain in their name. */
export const CONTAINER_RESOURCE_PATTERN = /^(?:cpu|memory|ephemeral-storage|hugepages-.+)$/;

export const isSelectorOperator = (operator: string): boolean => /^(?:In|NotIn|Exists|DoesNotExist)$/.test(operator);

/** Returns true for an extended resource, which a device plugin or a driver provides. */
export const isExtendedResource = (name: string): boolean => name.includes('/') && !name.includes('kubernetes.io/');

export const isFractionalQuantity = (amount: string): boolean =>
  isQuantity(amount) && parseQuantity(amount).nano % 1_000_000_000n !== 0n;

/** Returns true for a relative path that stays below its starting folder. */
export const isContainedRelativePath = (path: string): boolean =>
  !path.startsWith('/') && !path.split('/').includes('..');

/** Returns all containers of a Pod, each with its field path. */
export function containersWithFieldPaths(field: string, spec: PodSpec): [field: string, container: Container][] {
  const all: [string, Container][] = [];
  for (const group of ['initContainers', 'containers', 'ephemeralContainers'] as const)
    spec[group]?.forEach((container, index) => all.push([`${field}.${group}[${index}]`, container]));
  return all;
}
