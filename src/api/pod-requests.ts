/**
 * The resources that a Pod requests and a Node offers: CPU in millicores, memory in bytes, Pods by number, others as
 * written. The scheduler places Pods by these numbers, and the kubelet admits them by the same.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { findCondition } from './object.ts';
import type { Container } from './objects/container.ts';
import type { Node } from './objects/node.ts';
import type { ContainerStatus, Pod } from './objects/pod.ts';
import { parseQuantity, quantityMilliValue, quantityWholeValue } from './quantity.ts';

/** Amounts keyed by resource name: CPU in millicores, everything else in whole units. */
export type ResourceAmounts = Record<string, number>;

export function parseResourceAmounts(quantities: Record<string, string> | undefined): ResourceAmounts {
  const amounts: ResourceAmounts = {};
  for (const name in quantities) {
    amounts[name] = amountOf(name === 'cpu', quantities[name] ?? '0');
  }
  return amounts;
}

/** Caches parsed quantities, since thousands of Pods request the same `100m`. */
const known = {
  cpu: new BoundedCache<string, number>({ bytesMax: MIB }),
  other: new BoundedCache<string, number>({ bytesMax: MIB }),
};

function amountOf(isCpu: boolean, text: string): number {
  const texts = isCpu ? known.cpu : known.other;
  const before = texts.get(text);
  if (before !== undefined) return before;
  const quantity = parseQuantity(text);
  const amount = isCpu ? quantityMilliValue(quantity) : quantityWholeValue(quantity);
  texts.set(text, amount);
  return amount;
}

/**
 * Returns a Pod's effective requests: the sum of its containers, or the largest init container plus the sidecars before
 * it, whichever is greater (KEP-753).
 */
export function podRequests(pod: Pod): ResourceAmounts {
  const { spec, status } = pod;
  const total: ResourceAmounts = {};
  for (const container of spec?.containers ?? [])
    addResourceAmounts(total, requestsOf(container, status?.containerStatuses, pod));
  const peak: ResourceAmounts = {};
  const sidecars: ResourceAmounts = {};
  for (const container of spec?.initContainers ?? []) {
    const requests = requestsOf(container, status?.initContainerStatuses, pod);
    if (container.restartPolicy === 'Always') {
      addResourceAmounts(total, requests);
      addResourceAmounts(sidecars, requests);
      max(peak, sidecars);
    } else {
      max(peak, sum(sidecars, requests));
    }
  }
  max(total, peak);
  max(total, parseResourceAmounts(spec?.resources?.requests));
  addResourceAmounts(total, parseResourceAmounts(spec?.overhead));
  return total;
}

/**
 * Returns a container's requests. During a resize, the node reserves the larger of the current and the desired
 * resources. An infeasible request takes no capacity from other Pods (KEP-1287).
 */
function requestsOf(
  { name, resources }: Container,
  statuses: readonly ContainerStatus[] | undefined,
  pod: Pod,
): ResourceAmounts {
  const wanted = parseResourceAmounts(resources?.requests);
  const status = statuses?.find((one) => one.name === name);
  if (status?.resources === undefined) return wanted;
  const given = parseResourceAmounts(status.resources.requests);
  max(given, parseResourceAmounts(status.allocatedResources));
  if (findCondition(pod.status?.conditions, 'PodResizePending')?.reason !== 'Infeasible') max(given, wanted);
  return given;
}

export function nodeAllocatable(node: Node): ResourceAmounts {
  return parseResourceAmounts(node.status?.allocatable ?? node.status?.capacity);
}

export function addResourceAmounts(to: ResourceAmounts, more: ResourceAmounts): void {
  for (const name in more) to[name] = (to[name] ?? 0) + (more[name] ?? 0);
}

export function subtractResourceAmounts(from: ResourceAmounts, less: ResourceAmounts): void {
  for (const name in less) from[name] = (from[name] ?? 0) - (less[name] ?? 0);
}

function sum(a: ResourceAmounts, b: ResourceAmounts): ResourceAmounts {
  const result = { ...a };
  addResourceAmounts(result, b);
  return result;
}

function max(to: ResourceAmounts, other: ResourceAmounts): void {
  for (const name in other) to[name] = Math.max(to[name] ?? 0, other[name] ?? 0);
}
