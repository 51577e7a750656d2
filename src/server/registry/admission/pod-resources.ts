/**
 * The resources that a Pod asks for as a whole: the sum of its containers, init containers as they run, overhead (KEP-753,
 * KEP-2837).
 */
import type { Container } from '#src/api/objects/container.ts';
import type { PodSpec, Pod } from '#src/api/objects/pod.ts';
import {
  addQuantity,
  compareQuantity,
  parseQuantity,
  quantityMilliValue,
  quantityValue,
  formatQuantity,
  type Quantity,
} from '#src/api/quantity.ts';
import { findKind, type Kind } from '#src/api/kinds.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import { decodeValue } from '../bytes.ts';
import { objectKey } from '../keys.ts';
import { forbidden } from '../refusals.ts';
import { isPodKind, type AdmissionPlugin, type Attributes } from './attributes.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { Service } from '#src/api/objects/service.ts';
import type { ResourceQuota, ScopedResourceSelectorRequirement } from '#src/api/objects/policy.ts';
import { hasEnded } from '#src/api/pod-state.ts';
import { BETA_CLASS_ANNOTATION } from '#src/api/well-known.ts';
import type { NamedObject } from '../raw.ts';

export type Quantities = Map<string, Quantity>;
type Side = 'requests' | 'limits';

/** Resources that `spec.resources` may name for the whole Pod. */
const POD_LEVEL = /^(cpu|memory|hugepages-.+)$/;

export function quantitiesOf(list: Record<string, string> | undefined): Quantities {
  return new Map(Object.entries(list ?? {}).map(([name, text]) => [name, parseQuantity(text)]));
}

export function podResources(spec: PodSpec, side: Side): Quantities {
  const total: Quantities = new Map();
  const sidecars: Quantities = new Map();
  const peak: Quantities = new Map();
  for (const container of spec.containers ?? []) add(total, quantitiesOf(resourcesOf(container, side)));
  for (const container of spec.initContainers ?? []) {
    const own = quantitiesOf(resourcesOf(container, side));
    if (container.restartPolicy === 'Always') {
      // A sidecar keeps running beside every container that starts after it.
      add(sidecars, own);
      raise(peak, sidecars);
      continue;
    }
    add(own, sidecars);
    raise(peak, own);
  }
  add(total, sidecars);
  raise(total, peak);
  const whole = quantitiesOf((spec as { resources?: Record<Side, Record<string, string>> }).resources?.[side]);
  for (const [name, quantity] of whole) if (POD_LEVEL.test(name)) total.set(name, quantity);
  for (const [name, quantity] of quantitiesOf(spec.overhead)) {
    // The overhead alone is no limit.
    if (side === 'requests' || total.has(name)) add(total, new Map([[name, quantity]]));
  }
  return total;
}

export function resourcesOf(container: Container, side: Side): Record<string, string> | undefined {
  return container.resources?.[side] as Record<string, string> | undefined;
}

export function add(into: Quantities, more: Quantities): void {
  for (const [name, quantity] of more) {
    const known = into.get(name);
    into.set(name, known === undefined ? quantity : addQuantity(known, quantity));
  }
}

function raise(into: Quantities, other: Quantities): void {
  for (const [name, quantity] of other) {
    const known = into.get(name);
    if (known === undefined || compareQuantity(known, quantity) < 0) into.set(name, quantity);
  }
}

const NONE = parseQuantity('0');

/**
 * PodResizeValidator: a Pod may not grow beyond the capacity of its node. The causes tell a VerticalPodAutoscaler the reason.
 */
export const podResize: AdmissionPlugin = {
  name: 'PodResizeValidator',
  validate(attributes) {
    const { operation, kind, subresource, name, object, old } = attributes;
    if (operation !== 'UPDATE' || subresource !== 'resize' || !isPodKind(kind)) return undefined;
    const { spec } = object as Pod;
    const nodeName = spec?.nodeName ?? '';
    if (spec === undefined || nodeName === '' || deepEqual(spec, (old as Pod).spec)) return undefined;
    const node = nodeNamed(attributes, nodeName);
    if (node === undefined) throw forbidden(kind, name, `node ${JSON.stringify(nodeName)} not found`);
    const lacking = lackingOn(node, spec);
    if (lacking.length === 0) return undefined;
    const why = `node didn't have enough allocatable resources: ${lacking.join('; ')}`;
    throw forbidden(kind, name, why, [{ reason: 'NodeCapacity', message: why }]);
  },
};

function lackingOn({ status }: Node, spec: PodSpec): string[] {
  const requests = podResources(spec, 'requests');
  return (['cpu', 'memory'] as const).flatMap((name) => {
    const requested = requests.get(name) ?? NONE;
    const allocatable = parseQuantity((status?.allocatable ?? status?.capacity)?.[name] ?? '0');
    if (compareQuantity(requested, allocatable) <= 0) return [];
    const unitsOf = name === 'cpu' ? quantityMilliValue : quantityValue;
    return [`${name}, requested: ${unitsOf(requested)}, allocatable: ${unitsOf(allocatable)}`];
  });
}

function nodeNamed({ view }: Attributes, name: string): Node | undefined {
  const kind = findKind({ group: '', version: 'v1', resource: 'nodes' });
  const stored = kind === undefined ? undefined : view.get(objectKey(kind, undefined, name));
  return stored === undefined ? undefined : (decodeValue(stored) as unknown as Node);
}

// How much of a quota's resources one object uses, and whether a quota applies to it. Units are whole numbers; CPU is in
// thousandths.

/** Resource name → units. */
export type Usage = Map<string, number>;

/** Kinds that quotas may also count by their bare names, as they always could. */
const BARE_NAMES = [
  'configmaps',
  'persistentvolumeclaims',
  'replicationcontrollers',
  'resourcequotas',
  'secrets',
  'services',
];
/**
 * A Pod that should have ended this long ago is on a node that does not answer. It no longer counts, since its successor needs
 * the quota.
 */
const OVERDUE_MS = 60_000;
/** Requests that a quota may name without the prefix `requests.`. */
const PLAIN_REQUESTS = /^(cpu|memory|ephemeral-storage|hugepages-.+)$/;
const LIMITS = /^(cpu|memory|ephemeral-storage|hugepages-.+)$/;

function isCpu(resource: string): boolean {
  return resource === 'cpu' || resource.endsWith('.cpu');
}

export function unitsOf(resource: string, quantity: Quantity): number {
  const units = isCpu(resource) ? quantityMilliValue(quantity) : quantityValue(quantity);
  return Math.max(0, Math.min(units, Number.MAX_SAFE_INTEGER));
}

/** A quantity as people write it in a quota: `500m`, `1Gi`. */
export function textOf(resource: string, units: number, like: string): string {
  const { format } = parseQuantity(like);
  const nano = BigInt(units) * (isCpu(resource) ? 1_000_000n : 1_000_000_000n);
  const text = formatQuantity({ nano, format });
  if (!/memory|storage|hugepages-/.test(resource) || resource.endsWith('claims')) return text;
  // Pods may ask for `1G` under a limit of `4Gi`, or the other way round.
  const other = formatQuantity({ nano, format: format === 'BinarySI' ? 'DecimalSI' : 'BinarySI' });
  return other.length < text.length - 1 ? other : text;
}

export function countName({ group, resource }: Pick<Kind, 'group' | 'resource'>): string {
  return `count/${resource}${group === '' ? '' : `.${group}`}`;
}

/** The usage at the wall time `nowMs`. */
export function usageOf(kind: Kind, object: NamedObject, nowMs: number): Usage {
  const usage: Usage = new Map([[countName(kind), 1]]);
  if (kind.group !== '') return usage;
  if (BARE_NAMES.includes(kind.resource)) usage.set(kind.resource, 1);
  if (isPodKind(kind)) addPod(usage, object as NamedObject & Pod, nowMs);
  else if (kind.resource === 'services') addService(usage, object as NamedObject & Service);
  else if (kind.resource === 'persistentvolumeclaims') addClaim(usage, object as Claim);
  return usage;
}

export function isOverdue({ metadata: { deletionTimestamp } }: Pick<NamedObject, 'metadata'>, nowMs: number): boolean {
  return deletionTimestamp !== undefined && nowMs - Date.parse(deletionTimestamp) >= OVERDUE_MS;
}

function addPod(usage: Usage, pod: Pod, nowMs: number): void {
  // A Pod that has ended counts only as a stored object.
  if (hasEnded(pod) || pod.spec === undefined) return;
  if (isOverdue(pod, nowMs)) return;
  usage.set('pods', 1);
  for (const [name, quantity] of podResources(pod.spec, 'requests')) {
    usage.set(`requests.${name}`, unitsOf(name, quantity));
    if (PLAIN_REQUESTS.test(name)) usage.set(name, unitsOf(name, quantity));
  }
  for (const [name, quantity] of podResources(pod.spec, 'limits')) {
    if (LIMITS.test(name)) usage.set(`limits.${name}`, unitsOf(name, quantity));
  }
}

function addService(usage: Usage, { spec }: Service): void {
  const ports = spec?.ports ?? [];
  const allocates = (spec as { allocateLoadBalancerNodePorts?: boolean } | undefined)?.allocateLoadBalancerNodePorts;
  if (spec?.type === 'NodePort') usage.set('services.nodeports', ports.length);
  if (spec?.type !== 'LoadBalancer') return;
  usage.set('services.loadbalancers', 1);
  const held = allocates === false ? ports.filter((port) => (port.nodePort ?? 0) !== 0) : ports;
  usage.set('services.nodeports', held.length);
}

type Claim = NamedObject & PersistentVolumeClaim;

function addClaim(usage: Usage, { spec, metadata }: Claim): void {
  const asked = spec?.resources?.requests?.['storage'];
  const units = asked === undefined ? 0 : unitsOf('requests.storage', parseQuantity(asked));
  usage.set('requests.storage', units);
  const className = metadata.annotations?.[BETA_CLASS_ANNOTATION] ?? spec?.storageClassName ?? '';
  if (className === '') return;
  usage.set(`${className}.storageclass.storage.k8s.io/requests.storage`, units);
  usage.set(`${className}.storageclass.storage.k8s.io/persistentvolumeclaims`, 1);
}

/** Most scopes are about Pods, and one is about claims: a quota with a scope applies to no other kind. */
export function concerns(quota: ResourceQuota, kind: Kind, object: NamedObject): boolean {
  const scopes: ScopedResourceSelectorRequirement[] = [
    ...(quota.spec?.scopes ?? []).map((scopeName) => ({ scopeName, operator: 'Exists' })),
    ...(quota.spec?.scopeSelector?.matchExpressions ?? []),
  ];
  if (scopes.length === 0) return true;
  if (kind.group === '' && kind.resource === 'persistentvolumeclaims')
    return scopes.every((scope) => scope.scopeName === 'VolumeAttributesClass' && hasClass(scope, object as Claim));
  const { spec } = object as Pod;
  return isPodKind(kind) && spec !== undefined && scopes.every((scope) => inScope(scope, spec));
}

function inScope({ scopeName, operator, values }: ScopedResourceSelectorRequirement, spec: PodSpec): boolean {
  switch (scopeName) {
    case 'Terminating':
      return spec.activeDeadlineSeconds !== undefined;
    case 'NotTerminating':
      return spec.activeDeadlineSeconds === undefined;
    case 'BestEffort':
      return isBestEffort(spec);
    case 'NotBestEffort':
      return !isBestEffort(spec);
    case 'CrossNamespacePodAffinity':
      return crossesNamespaces(spec);
    case 'PriorityClass':
      return matchesClass(operator, values ?? [], spec.priorityClassName ?? '');
    default:
      return false;
  }
}

/** A claim may have a present, a former and a future class; it is enough that one of them matches. */
function hasClass(
  { operator, values }: ScopedResourceSelectorRequirement,
  { spec, status }: PersistentVolumeClaim,
): boolean {
  const names = [
    spec?.volumeAttributesClassName,
    status?.currentVolumeAttributesClassName,
    status?.modifyVolumeStatus?.targetVolumeAttributesClassName,
  ].filter((name) => name !== undefined && name !== '');
  return (names.length === 0 ? [''] : names).some((name) => matchesClass(operator, values ?? [], name ?? ''));
}

function isBestEffort(spec: PodSpec): boolean {
  const named = [...podResources(spec, 'requests'), ...podResources(spec, 'limits')];
  return !named.some(([name, quantity]) => (name === 'cpu' || name === 'memory') && quantity.nano > 0n);
}

function matchesClass(operator: string, values: readonly string[], name: string): boolean {
  if (operator === 'Exists') return name !== '';
  if (operator === 'DoesNotExist') return name === '';
  return operator === 'In' ? values.includes(name) : !values.includes(name);
}

interface AffinityTerm {
  namespaces?: string[];
  namespaceSelector?: unknown;
}

function crossesNamespaces({ affinity }: PodSpec): boolean {
  const terms = [affinity?.podAffinity, affinity?.podAntiAffinity].flatMap((one) => [
    ...(one?.requiredDuringSchedulingIgnoredDuringExecution ?? []),
    ...(one?.preferredDuringSchedulingIgnoredDuringExecution ?? []).map((weighted) => weighted.podAffinityTerm),
  ]) as AffinityTerm[];
  return terms.some((term) => (term.namespaces ?? []).length > 0 || term.namespaceSelector !== undefined);
}
