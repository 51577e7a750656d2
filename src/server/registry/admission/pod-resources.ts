/**
 * Computes a Pod's total resources: the sum of its containers, its init containers while they run, and its overhead
 * (KEP-753, KEP-2837).
 */
import type { Container } from '#src/api/objects/container.ts';
import type { PodSpec } from '#src/api/objects/pod.ts';
import { addQuantity, compareQuantity, parseQuantity, type Quantity } from '#src/api/quantity.ts';

export type QuantitiesByResource = Map<string, Quantity>;
type Side = 'requests' | 'limits';

/** Resources that `spec.resources` may name for the whole Pod. */
const POD_LEVEL = /^(cpu|memory|hugepages-.+)$/;

export function parseResourceList(list: Record<string, string> | undefined): QuantitiesByResource {
  return new Map(Object.entries(list ?? {}).map(([name, text]) => [name, parseQuantity(text)]));
}

export function totalPodQuantities(spec: PodSpec, side: Side): QuantitiesByResource {
  const total: QuantitiesByResource = new Map();
  const sidecars: QuantitiesByResource = new Map();
  const peak: QuantitiesByResource = new Map();
  for (const container of spec.containers ?? [])
    addQuantitiesInto(total, parseResourceList(containerResourceList(container, side)));
  for (const container of spec.initContainers ?? []) {
    const own = parseResourceList(containerResourceList(container, side));
    if (container.restartPolicy === 'Always') {
      // A sidecar keeps running alongside every container that starts after it.
      addQuantitiesInto(sidecars, own);
      raise(peak, sidecars);
      continue;
    }
    addQuantitiesInto(own, sidecars);
    raise(peak, own);
  }
  addQuantitiesInto(total, sidecars);
  raise(total, peak);
  const whole = parseResourceList((spec as { resources?: Record<Side, Record<string, string>> }).resources?.[side]);
  for (const [name, quantity] of whole) if (POD_LEVEL.test(name)) total.set(name, quantity);
  for (const [name, quantity] of parseResourceList(spec.overhead)) {
    // Overhead is added to a limit only if the Pod has a limit for that resource.
    if (side === 'requests' || total.has(name)) addQuantitiesInto(total, new Map([[name, quantity]]));
  }
  return total;
}

export function containerResourceList(container: Container, side: Side): Record<string, string> | undefined {
  return container.resources?.[side] as Record<string, string> | undefined;
}

export function addQuantitiesInto(into: QuantitiesByResource, more: QuantitiesByResource): void {
  for (const [name, quantity] of more) {
    const known = into.get(name);
    into.set(name, known === undefined ? quantity : addQuantity(known, quantity));
  }
}

function raise(into: QuantitiesByResource, other: QuantitiesByResource): void {
  for (const [name, quantity] of other) {
    const known = into.get(name);
    if (known === undefined || compareQuantity(known, quantity) < 0) into.set(name, quantity);
  }
}
