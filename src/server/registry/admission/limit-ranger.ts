/** LimitRanger: default resources for containers that name none, and the bounds of containers, Pods and claims. */
import { deepEqual } from '#src/api/object.ts';
import type { Container } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { LimitRange, LimitRangeItem } from '#src/api/objects/policy.ts';
import { compareQuantity, formatQuantity, parseQuantity, type Quantity } from '#src/api/quantity.ts';
import type { NamedObject } from '../reads/raw.ts';
import { forbiddenError } from '../refusals.ts';
import {
  isExternalWrite,
  isPodKind,
  requireBuiltInKind,
  type AdmissionPlugin,
  type AdmissionAttributes,
} from './attributes.ts';
import {
  totalPodQuantities,
  parseResourceList,
  containerResourceList,
  type QuantitiesByResource,
} from './pod-resources.ts';

const RANGES = requireBuiltInKind('', 'v1', 'limitranges');
const ANNOTATION = 'kubernetes.io/limit-ranger';
/** The maximum number of violations listed in one error. */
const REASONS_MAX = 32;

type Claim = NamedObject & {
  spec?: { resources?: { requests?: Record<string, string>; limits?: Record<string, string> } };
};

export const limitRangerPlugin: AdmissionPlugin = {
  name: 'LimitRanger',
  mutate(attributes) {
    if (!concernsPod(attributes)) return;
    for (const range of rangesOf(attributes)) applyLimitRangeDefaults(attributes.object as Pod, range);
  },
  validate(attributes) {
    // A LimitRange does not apply to the objects that existed before it, and a restore brings back both.
    if (attributes.isRestored === true) return undefined;
    const reasons = rangesOf(attributes).flatMap((range) => refusals(attributes, range));
    if (reasons.length === 0) return undefined;
    const shown = [...new Set(reasons)].slice(0, REASONS_MAX);
    const [first = ''] = shown;
    throw forbiddenError(attributes.kind, attributes.name, shown.length === 1 ? first : `[${shown.join(', ')}]`);
  },
};

/**
 * Whether the write sets a Pod's container resources, which after creation change only through the resize subresource.
 */
function concernsPod({ kind, operation, subresource, object }: AdmissionAttributes): boolean {
  if (!isPodKind(kind) || object === undefined) return false;
  return (operation === 'CREATE' && subresource === '') || (operation === 'UPDATE' && subresource === 'resize');
}

function concernsClaim(attributes: AdmissionAttributes): boolean {
  const { kind, operation, subresource, object, old } = attributes;
  if (kind.resource !== 'persistentvolumeclaims' || object === undefined) return false;
  if (operation === 'DELETE' || subresource !== '') return false;
  if (old === undefined) return true;
  // A claim may be older than the LimitRange that it exceeds. Controllers must still bind it and remove its finalizers.
  const isSameSize = deepEqual((object as Claim).spec?.resources, (old as Claim).spec?.resources);
  return old.metadata.deletionTimestamp === undefined && (isExternalWrite(attributes) || !isSameSize);
}

function rangesOf(attributes: AdmissionAttributes): readonly LimitRange[] {
  if (!concernsPod(attributes) && !concernsClaim(attributes)) return [];
  const { core, view, namespace = '' } = attributes;
  return core.objectCache.all(view, RANGES, { namespace }) as readonly LimitRange[];
}

export function applyLimitRangeDefaults(pod: Pod, range: LimitRange): void {
  const item = range.spec?.limits.findLast(({ type }) => type === 'Container');
  const { spec } = pod;
  if (item === undefined || spec === undefined) return;
  const notes = [
    ...(spec.containers ?? []).flatMap((container) => defaultContainer(container, item, 'container')),
    ...(spec.initContainers ?? []).flatMap((container) => defaultContainer(container, item, 'init container')),
  ];
  if (notes.length === 0) return;
  pod.metadata.annotations = {
    ...pod.metadata.annotations,
    [ANNOTATION]: `LimitRanger plugin set: ${notes.join('; ')}`,
  };
}

/** Applies the defaults to a container, and returns the notes for the annotation that lists them. */
function defaultContainer(container: Container, item: LimitRangeItem, what: string): string[] {
  const notes: string[] = [];
  for (const [side, defaults] of [
    ['requests', item.defaultRequest],
    ['limits', item.default],
  ] as const) {
    const own = containerResourceList(container, side) ?? {};
    const missing = Object.keys(defaults ?? {}).filter((name) => own[name] === undefined);
    if (missing.length === 0) continue;
    const set = Object.fromEntries(missing.map((name) => [name, defaults?.[name] ?? '0']));
    container.resources = { ...container.resources, [side]: { ...own, ...set } };
    notes.push(`${missing.toSorted().join(', ')} ${side.slice(0, -1)} for ${what} ${container.name}`);
  }
  return notes;
}

interface Measured {
  type: string;
  requests: QuantitiesByResource;
  limits: QuantitiesByResource;
}

function refusals(attributes: AdmissionAttributes, range: LimitRange): string[] {
  return concernsClaim(attributes)
    ? violationsOf([measuredClaim(attributes.object as Claim)], range)
    : podLimitRangeViolations(attributes.object as Pod, range);
}

export const podLimitRangeViolations = (pod: Pod, range: LimitRange): string[] => violationsOf(measuredPod(pod), range);

function violationsOf(measured: readonly Measured[], range: LimitRange): string[] {
  const items = range.spec?.limits ?? [];
  return items.flatMap((item) =>
    measured.filter(({ type }) => type === item.type).flatMap((subject) => boundsOf(item, subject)),
  );
}

function measuredClaim(claim: Claim): Measured {
  const { requests, limits } = claim.spec?.resources ?? {};
  return { type: 'PersistentVolumeClaim', requests: parseResourceList(requests), limits: parseResourceList(limits) };
}

function measuredPod({ spec }: Pod): Measured[] {
  if (spec === undefined) return [];
  const containers = [...(spec.containers ?? []), ...(spec.initContainers ?? [])];
  return [
    ...containers.map((container) => ({
      type: 'Container',
      requests: parseResourceList(containerResourceList(container, 'requests')),
      limits: parseResourceList(containerResourceList(container, 'limits')),
    })),
    { type: 'Pod', requests: totalPodQuantities(spec, 'requests'), limits: totalPodQuantities(spec, 'limits') },
  ];
}

function boundsOf(item: LimitRangeItem, subject: Measured): string[] {
  const isClaim = item.type === 'PersistentVolumeClaim';
  return [
    ...each(item.min, (name, bound) => belowMin(subject, name, bound)),
    ...each(item.max, (name, bound) => aboveMax(subject, name, bound, isClaim)),
    ...(isClaim ? [] : each(item.maxLimitRequestRatio, (name, bound) => aboveRatio(subject, name, bound))),
  ];
}

function each(
  list: Record<string, string> | undefined,
  check: (name: string, bound: Quantity) => string | undefined,
): string[] {
  return Object.entries(list ?? {}).flatMap(([name, text]) => check(name, parseQuantity(text)) ?? []);
}

function belowMin({ type, requests, limits }: Measured, name: string, bound: Quantity): string | undefined {
  const request = requests.get(name);
  const limit = limits.get(name);
  const head = `minimum ${name} usage per ${type} is ${formatQuantity(bound)}`;
  if (request === undefined) return `${head}.  No request is specified`;
  if (compareQuantity(request, bound) < 0) return `${head}, but request is ${formatQuantity(request)}`;
  if (limit !== undefined && compareQuantity(limit, bound) < 0) return `${head}, but limit is ${formatQuantity(limit)}`;
  return undefined;
}

/** Checks the maximum. For a claim its requests are checked, since it has no limits. */
function aboveMax(
  { type, requests, limits }: Measured,
  name: string,
  bound: Quantity,
  isClaim: boolean,
): string | undefined {
  const request = requests.get(name);
  const limit = limits.get(name);
  const head = `maximum ${name} usage per ${type} is ${formatQuantity(bound)}`;
  if (!isClaim) {
    if (limit === undefined) return `${head}.  No limit is specified`;
    if (compareQuantity(limit, bound) > 0) return `${head}, but limit is ${formatQuantity(limit)}`;
  } else if (request === undefined) return `${head}.  No request is specified`;
  if (request !== undefined && compareQuantity(request, bound) > 0)
    return `${head}, but request is ${formatQuantity(request)}`;
  return undefined;
}

function aboveRatio({ type, requests, limits }: Measured, name: string, bound: Quantity): string | undefined {
  const request = requests.get(name)?.nano ?? 0n;
  const limit = limits.get(name)?.nano ?? 0n;
  const head = `${name} max limit to request ratio per ${type} is ${formatQuantity(bound)}`;
  if (request === 0n) return `${head}, but no request is specified or request is 0`;
  if (limit === 0n) return `${head}, but no limit is specified or limit is 0`;
  if (limit * 1_000_000_000n <= bound.nano * request) return undefined;
  return `${head}, but provided ratio is ${(Number(limit) / Number(request)).toFixed(6)}`;
}
