/**
 * How much of a quota's resources one object uses, and whether a quota applies to it. Units are whole numbers; CPU is in
 * millicores.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import type { ResourceQuota, ScopedResourceSelectorRequirement } from '#src/api/objects/policy.ts';
import type { Service } from '#src/api/objects/service.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import {
  formatQuantity,
  parseQuantity,
  type Quantity,
  quantityMilliValue,
  quantityWholeValue,
} from '#src/api/quantity.ts';
import { BETA_STORAGE_CLASS_ANNOTATION } from '#src/api/well-known.ts';
import type { NamedObject } from '../reads/raw.ts';
import { isPodKind } from './attributes.ts';
import { totalPodQuantities } from './pod-resources.ts';

/** The units used, keyed by resource name. */
export type QuotaUsage = Map<string, number>;

/** The kinds that quotas may also count by their plain names, without the `count/` prefix. */
const BARE_NAMES = [
  'configmaps',
  'persistentvolumeclaims',
  'replicationcontrollers',
  'resourcequotas',
  'secrets',
  'services',
];
/**
 * How long after its deletion deadline a Pod stops being charged to quotas. Its node is then assumed to be
 * unresponsive, and its replacement needs the quota.
 */
const OVERDUE_MS = 60_000;
/** Requests that a quota may name without the prefix `requests.`. */
const PLAIN_REQUESTS = /^(cpu|memory|ephemeral-storage|hugepages-.+)$/;
const LIMITS = /^(cpu|memory|ephemeral-storage|hugepages-.+)$/;

function isCpu(resource: string): boolean {
  return resource === 'cpu' || resource.endsWith('.cpu');
}

export function toQuotaUnits(resource: string, quantity: Quantity): number {
  const units = isCpu(resource) ? quantityMilliValue(quantity) : quantityWholeValue(quantity);
  return Math.max(0, Math.min(units, Number.MAX_SAFE_INTEGER));
}

/** Formats units as a quantity in the style of the quota's value `like`: `500m`, `1Gi`. */
export function formatQuotaUnits(resource: string, units: number, like: string): string {
  const { format } = parseQuantity(like);
  const nano = BigInt(units) * (isCpu(resource) ? 1_000_000n : 1_000_000_000n);
  const text = formatQuantity({ nano, format });
  if (!/memory|storage|hugepages-/.test(resource) || resource.endsWith('claims')) return text;
  // The shorter of the binary and decimal forms is preferred, since Pods may request `1G` under a limit of `4Gi`, or
  // the other way round.
  const other = formatQuantity({ nano, format: format === 'BinarySI' ? 'DecimalSI' : 'BinarySI' });
  return other.length < text.length - 1 ? other : text;
}

export function quotaCountResourceName({ group, resource }: Pick<ApiKind, 'group' | 'resource'>): string {
  return `count/${resource}${group === '' ? '' : `.${group}`}`;
}

/** Returns an object's quota usage at the wall-clock time `nowMs`. */
export function quotaUsageOf(kind: ApiKind, object: NamedObject, nowMs: number): QuotaUsage {
  const usage: QuotaUsage = new Map([[quotaCountResourceName(kind), 1]]);
  if (kind.group !== '') return usage;
  if (BARE_NAMES.includes(kind.resource)) usage.set(kind.resource, 1);
  if (isPodKind(kind)) addPod(usage, object as NamedObject & Pod, nowMs);
  else if (kind.resource === 'services') addService(usage, object as NamedObject & Service);
  else if (kind.resource === 'persistentvolumeclaims') addClaim(usage, object as Claim);
  return usage;
}

export function isDeletionOverdue(
  { metadata: { deletionTimestamp } }: Pick<NamedObject, 'metadata'>,
  nowMs: number,
): boolean {
  return deletionTimestamp !== undefined && nowMs - Date.parse(deletionTimestamp) >= OVERDUE_MS;
}

function addPod(usage: QuotaUsage, pod: Pod, nowMs: number): void {
  // A finished Pod counts only toward the object count quota.
  if (isPodTerminal(pod) || pod.spec === undefined) return;
  if (isDeletionOverdue(pod, nowMs)) return;
  usage.set('pods', 1);
  for (const [name, quantity] of totalPodQuantities(pod.spec, 'requests')) {
    usage.set(`requests.${name}`, toQuotaUnits(name, quantity));
    if (PLAIN_REQUESTS.test(name)) usage.set(name, toQuotaUnits(name, quantity));
  }
  for (const [name, quantity] of totalPodQuantities(pod.spec, 'limits')) {
    if (LIMITS.test(name)) usage.set(`limits.${name}`, toQuotaUnits(name, quantity));
  }
}

function addService(usage: QuotaUsage, { spec }: Service): void {
  const ports = spec?.ports ?? [];
  const allocates = (spec as { allocateLoadBalancerNodePorts?: boolean } | undefined)?.allocateLoadBalancerNodePorts;
  if (spec?.type === 'NodePort') usage.set('services.nodeports', ports.length);
  if (spec?.type !== 'LoadBalancer') return;
  usage.set('services.loadbalancers', 1);
  const held = allocates === false ? ports.filter((port) => (port.nodePort ?? 0) !== 0) : ports;
  usage.set('services.nodeports', held.length);
}

type Claim = NamedObject & PersistentVolumeClaim;

function addClaim(usage: QuotaUsage, { spec, metadata, status }: Claim): void {
  // A request can be lowered after the volume has begun to grow, so the larger size counts (KEP-1790).
  const sizes = [spec?.resources?.requests?.['storage'], status?.allocatedResources?.['storage']];
  const units = Math.max(...sizes.map((size) => toQuotaUnits('requests.storage', parseQuantity(size ?? '0'))));
  usage.set('requests.storage', units);
  const className = metadata.annotations?.[BETA_STORAGE_CLASS_ANNOTATION] ?? spec?.storageClassName ?? '';
  if (className === '') return;
  usage.set(`${className}.storageclass.storage.k8s.io/requests.storage`, units);
  usage.set(`${className}.storageclass.storage.k8s.io/persistentvolumeclaims`, 1);
}

/**
 * Whether a quota's scopes match an object. Most scopes apply to Pods and one to claims; a quota with a scope applies
 * to no other kind.
 */
export function quotaAppliesTo(quota: ResourceQuota, kind: ApiKind, object: NamedObject): boolean {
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

/**
 * Whether a claim matches the scope's class. A claim may have a current, a former and a future class, and any one of
 * them may match.
 */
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
  const named = [...totalPodQuantities(spec, 'requests'), ...totalPodQuantities(spec, 'limits')];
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
