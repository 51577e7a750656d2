/**
 * ResourceQuota, charged in the write's own transaction: each resource of a quota is a bounded counter, so concurrent
 * writes can neither exceed it nor block each other. `status.used` is a copy of the counters. The leader maintains that
 * copy and also recounts (quota-keeper.ts).
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { Container } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ResourceQuota } from '#src/api/objects/policy.ts';
import { parseQuantity } from '#src/api/quantity.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import type { StoreOperation } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { RegistryCore } from '../core.ts';
import { QUOTA_RECOUNT_COUNTER_NAME, quotaCounterKey } from '../keys.ts';
import type { NamedObject } from '../reads/raw.ts';
import { forbiddenError } from '../refusals.ts';
import {
  isPodKind,
  requireBuiltInKind,
  type AdmissionEffect,
  type AdmissionPlugin,
  type AdmissionAttributes,
} from './attributes.ts';
import { containerResourceList } from './pod-resources.ts';
import { formatQuotaUnits, isDeletionOverdue, quotaAppliesTo, quotaUsageOf, toQuotaUnits } from './quota-usage.ts';

const QUOTAS = requireBuiltInKind('', 'v1', 'resourcequotas');
/** The resources that quotas ignore, as in Kubernetes: Events, reviews and bindings. */
const UNCOUNTED = ['events', 'localsubjectaccessreviews', 'bindings'];
const COMPUTE = /^(?:(requests|limits)\.)?(cpu|memory)$/;

export const resourceQuotaPlugin: AdmissionPlugin = {
  name: 'ResourceQuota',
  validate(attributes) {
    const { core, view, kind, namespace, object, old } = attributes;
    if (namespace === undefined || object === undefined) return undefined;
    const operations = quotasOf({ core, view }, kind, namespace).flatMap((quota) =>
      chargesOf(attributes, quota, object, old),
    );
    return { conditions: [], operations } satisfies AdmissionEffect;
  },
};

interface State {
  core: Pick<RegistryCore, 'objectCache'>;
  view: StoreView;
}

/** Returns the operations that release the quota usage of a removed object. */
export function releaseQuota(at: State, kind: ApiKind, object: NamedObject, nowMs: number): StoreOperation[] {
  const { view } = at;
  const { namespace } = object.metadata;
  if (namespace === undefined) return [];
  if (kind.group === '' && kind.resource === 'resourcequotas') return forget(view, object);
  // For a Pod whose deletion is overdue, it is unknown whether the last quota recount included it.
  const isDoubtful = isPodKind(kind) && isDeletionOverdue(object, nowMs);
  return quotasOf(at, kind, namespace)
    .filter((quota) => quotaAppliesTo(quota, kind, object))
    .flatMap((quota) => [
      ...Object.keys(quota.spec?.hard ?? {}).flatMap((resource) =>
        lower(view, quota, resource, quotaUsageOf(kind, object, nowMs).get(resource) ?? 0),
      ),
      ...(isDoubtful ? [askForRecount(quota)] : []),
    ]);
}

function quotasOf({ core, view }: State, kind: ApiKind, namespace: string): readonly ResourceQuota[] {
  if (UNCOUNTED.includes(kind.resource)) return [];
  return core.objectCache.all(view, QUOTAS, { namespace }) as readonly ResourceQuota[];
}

function counterOf(quota: ResourceQuota, resource: string): string {
  return quotaCounterKey(quota.metadata.namespace ?? '', quota.metadata.uid ?? '', resource);
}

/** Lowers a counter, but never below zero; a recount corrects a counter that lags. */
function lower(view: StoreView, quota: ResourceQuota, resource: string, by: number): StoreOperation[] {
  const key = counterOf(quota, resource);
  const delta = Math.min(by, view.counter(key));
  return delta === 0 ? [] : [{ type: 'addBounded', key, delta: -delta, max: Number.MAX_SAFE_INTEGER }];
}

function askForRecount(quota: ResourceQuota): StoreOperation {
  return {
    type: 'addBounded',
    key: counterOf(quota, QUOTA_RECOUNT_COUNTER_NAME),
    delta: 1,
    max: Number.MAX_SAFE_INTEGER,
  };
}

function forget(view: StoreView, object: NamedObject): StoreOperation[] {
  const quota = object as ResourceQuota;
  return [...Object.keys(quota.spec?.hard ?? {}), QUOTA_RECOUNT_COUNTER_NAME].flatMap((resource) =>
    lower(view, quota, resource, Number.MAX_SAFE_INTEGER),
  );
}

interface Charge {
  resource: string;
  delta: number;
  used: number;
  hard: string;
}

/**
 * Computes what a write adds to a quota's counters. @throws ApiError 403 if the quota would be exceeded, or has not
 * been counted yet.
 */
function chargesOf(
  attributes: AdmissionAttributes,
  quota: ResourceQuota,
  object: NamedObject,
  old: NamedObject | undefined,
): StoreOperation[] {
  const { kind, view, name } = attributes;
  const nowMs = attributes.core.clock.wallMs();
  const after = quotaAppliesTo(quota, kind, object) ? quotaUsageOf(kind, object, nowMs) : undefined;
  const before = old !== undefined && quotaAppliesTo(quota, kind, old) ? quotaUsageOf(kind, old, nowMs) : undefined;
  if (after === undefined && before === undefined) return [];
  const hard = Object.entries(quota.spec?.hard ?? {});
  // A namespace may use more than a quota that was lowered, or added later. A restore must be able to bring back that
  // state, above all after it has deleted a claim to replace it. So its writes are charged, and never refused.
  const isEnforced = attributes.isRestored !== true;
  if (isEnforced && after !== undefined && old === undefined && isPodKind(kind)) {
    const unnamed = describeUnnamedQuotaResources(quota, object as Pod);
    if (unnamed !== undefined) throw forbiddenError(kind, name, unnamed);
  }
  const charges: Charge[] = hard
    .map(([resource, limit]) => ({
      resource,
      delta: (after?.get(resource) ?? 0) - (before?.get(resource) ?? 0),
      used: view.counter(counterOf(quota, resource)),
      hard: limit,
    }))
    .filter(({ delta }) => delta !== 0);
  const raised = isEnforced ? charges.filter(({ delta }) => delta > 0) : [];
  const unknown = raised.filter(({ resource }) => quota.status?.hard?.[resource] === undefined);
  const quotaName = quota.metadata.name ?? '';
  if (unknown.length > 0) {
    const resources = unknown.map(({ resource }) => resource).toSorted();
    throw forbiddenError(kind, name, `status unknown for quota: ${quotaName}, resources: ${resources.join(',')}`);
  }
  requireWithinQuota(attributes, quotaName, raised);
  return charges.flatMap(({ resource, delta, hard: limit }): StoreOperation[] =>
    delta < 0
      ? lower(view, quota, resource, -delta)
      : [
          {
            type: 'addBounded',
            key: counterOf(quota, resource),
            delta,
            max: isEnforced ? toQuotaUnits(resource, parseQuantity(limit)) : Number.MAX_SAFE_INTEGER,
          },
        ],
  );
}

function requireWithinQuota({ kind, name }: AdmissionAttributes, quota: string, raised: readonly Charge[]): void {
  const exceeded = raised
    .filter(({ resource, used, delta, hard }) => used + delta > toQuotaUnits(resource, parseQuantity(hard)))
    .toSorted((a, b) => (a.resource < b.resource ? -1 : 1));
  if (exceeded.length === 0) return;
  const list = (units: (charge: Charge) => number): string =>
    exceeded.map((one) => `${one.resource}=${formatQuotaUnits(one.resource, units(one), one.hard)}`).join(',');
  const limited = exceeded.map(({ resource, hard }) => `${resource}=${hard}`).join(',');
  const why = `requested: ${list((one) => one.delta)}, used: ${list((one) => one.used)}, limited: ${limited}`;
  throw forbiddenError(kind, name, `${FIXED_TEXTS.quotaExceeded}: ${quota}, ${why}`);
}

/** With a quota for CPU or memory, every container must name that resource. Returns the refusal, if one does not. */
export function describeUnnamedQuotaResources(quota: ResourceQuota, { spec }: Pod): string | undefined {
  const containers: Container[] = [...(spec?.containers ?? []), ...(spec?.initContainers ?? [])];
  const whole = (spec as { resources?: Record<string, Record<string, string>> } | undefined)?.resources;
  const missing = Object.keys(quota.spec?.hard ?? {})
    .toSorted()
    .flatMap((resource) => {
      const match = COMPUTE.exec(resource);
      if (match === null) return [];
      const side = match[1] === 'limits' ? 'limits' : 'requests';
      const unit = match[2] ?? '';
      if (whole?.[side]?.[unit] !== undefined) return [];
      const silent = containers.filter((one) => containerResourceList(one, side)?.[unit] === undefined);
      return silent.length === 0 ? [] : [`${resource} for: ${silent.map((one) => one.name).join(',')}`];
    });
  if (missing.length === 0) return undefined;
  return `failed quota: ${quota.metadata.name ?? ''}: must specify ${missing.join('; ')}`;
}
