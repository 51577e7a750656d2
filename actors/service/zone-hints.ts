/** Topology Aware Routing (KEP-2433): gives each zone a share of a Service's endpoints in proportion to its CPU. Pure. */
import { isConditionTrue } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Endpoint, Service } from '#src/api/objects/service.ts';
import { parseQuantity, quantityMilliValue } from '#src/api/quantity.ts';
import { ZONE_LABEL } from '#src/api/well-known.ts';

/** The maximum traffic of a zone's endpoints, as a multiple of an even share. */
const OVERLOAD_MAX = 1.2;
const CONTROL_PLANE_LABELS = ['node-role.kubernetes.io/control-plane', 'node-role.kubernetes.io/master'];

export function wantsZoneHints({ metadata: { annotations = {} } }: Service): boolean {
  const mode =
    annotations['service.kubernetes.io/topology-aware-hints'] ?? annotations['service.kubernetes.io/topology-mode'];
  return mode === 'Auto' || mode === 'auto';
}

/** Returns a node's zone and allocatable CPU; undefined if the node is excluded from the zone capacity calculation. */
export function nodeZoneCapacity({
  metadata: { labels = {} },
  status,
}: Node): { zone: string; milliCpu: number } | undefined {
  if (!isConditionTrue(status?.conditions, 'Ready') || CONTROL_PLANE_LABELS.some((label) => label in labels))
    return undefined;
  return {
    zone: labels[ZONE_LABEL] ?? '',
    milliCpu: quantityMilliValue(parseQuantity(status?.allocatable?.['cpu'] ?? '0')),
  };
}

/**
 * Assigns each ready endpoint the zone whose clients it serves, or returns the reason why the Service gets no hints.
 */
export function computeZoneHints(
  endpoints: readonly Endpoint[],
  nodes: readonly Node[],
): Map<Endpoint, string> | string {
  const capacities = nodes.flatMap((node) => nodeZoneCapacity(node) ?? []);
  if (capacities.some(({ zone, milliCpu }) => zone === '' || milliCpu === 0))
    return `Some nodes have no allocatable CPU or no label ${ZONE_LABEL}`;
  const ready = endpoints.filter(({ conditions }) => conditions?.ready === true);
  if (ready.some(({ zone }) => zone === undefined)) return 'Some endpoints have no zone';
  const sum = (some: typeof capacities) => some.reduce((total, { milliCpu }) => total + milliCpu, 0);
  const zones = [...Map.groupBy(capacities, ({ zone }) => zone)]
    .toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, all]) => {
      const desired = (ready.length * sum(all)) / sum(capacities);
      const least = Math.max(1, Math.ceil(desired / OVERLOAD_MAX));
      return { name, desired, least, members: ready.filter(({ zone }) => zone === name) };
    });
  if (zones.length < 2) return 'Ready nodes outside the control plane are in fewer than two zones';
  if (zones.reduce((total, { least }) => total + least, 0) > ready.length)
    return 'Too few ready endpoints to give each zone its share without overloading some';

  const surplusOf = ({ members, desired }: (typeof zones)[number]) => members.length - desired;
  const spare = ready.filter(({ zone }) => !zones.some(({ name }) => name === zone));
  const poorest = () => zones.reduce((a, b) => (surplusOf(b) < surplusOf(a) ? b : a));
  for (const endpoint of spare) poorest().members.push(endpoint);
  // Move endpoints to another zone only as far as needed to keep that zone from being overloaded.
  for (const zone of zones) {
    while (zone.members.length < zone.least) {
      const givers = zones.filter(({ members, least }) => members.length > least);
      const richest = givers.reduce((a, b) => (surplusOf(b) > surplusOf(a) ? b : a));
      zone.members.push(...richest.members.splice(-1));
    }
  }
  return new Map(zones.flatMap(({ name, members }) => members.map((endpoint) => [endpoint, name] as const)));
}
