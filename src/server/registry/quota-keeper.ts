/**
 * Keeps ResourceQuotas accurate, on the leader. It recounts a namespace when a quota is new or changed, and at regular
 * intervals, and copies the counters into `status.used`.
 *
 * A recount reads the objects and the counter at one revision, and adds the difference to the counter. Charges from
 * concurrent writes are additions too, and commute with it, so no lock is needed and nothing is lost.
 */
import { createLoop } from '#src/base/loop.ts';
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { ResourceQuota } from '#src/api/objects/policy.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { StoreOperation } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { formatQuotaUnits, quotaAppliesTo, quotaCountResourceName, quotaUsageOf } from './admission/quota-usage.ts';
import { splitAroundRevision } from './bytes.ts';
import { awaitFreshStoreView, REGISTRY_WRITE_DEADLINE_MS, type RegistryCore } from './core.ts';
import { keyAfter, objectKeyRange, QUOTA_RECOUNT_COUNTER_NAME, quotaCounterKey } from './keys.ts';
import { decodeObjectAsKind } from './reads/raw.ts';

/** Interval at which `status.used` is updated from the counters. */
export const QUOTA_STATUS_SYNC_MS = 1_000;
/** Interval at which every quota is recounted; --resource-quota-sync-period of Kubernetes. */
export const QUOTA_RECOUNT_MS = 300_000;
/** The number of objects decoded before yielding to other work. */
const COUNT_SLICE_OBJECTS = 256;
const COUNT_SLICE_BYTES = 512 * 1024;
/** The maximum number of ResourceQuotas handled in one pass; the next pass continues after the last of them. */
export const QUOTAS_PER_SYNC_MAX = 5_000;

export interface QuotaStatusReconciler {
  /** Starts the keeper for the leader of this term. */
  start(term: number): void;
  stop(): void;
  /**
   * Runs one pass over the ResourceQuotas immediately, for tests. Resolves when every quota of the pass is up to date.
   */
  round(term?: number): Promise<void>;
}

export function createQuotaStatusReconciler(core: RegistryCore): QuotaStatusReconciler {
  /**
   * For each ResourceQuota uid: the time of its last recount, and the `spec` that was counted. Only quotas seen in the
   * current sweep over all quotas are kept.
   */
  const counted = new Map<string, { atMs: number; spec: string }>();
  /**
   * The progress of the current sweep, which visits all ResourceQuotas in one or more passes: the next key, and the
   * quotas seen so far.
   */
  let lap = newLap();
  let office: number | undefined;

  async function round(term?: number): Promise<void> {
    const kind = findKindByResource({ group: '', version: 'v1', resource: 'resourcequotas' });
    if (kind === undefined) return;
    const range = objectKeyRange(kind, undefined);
    const current = lap;
    const { items, more } = core.reader
      .local()
      .range({ from: current.from ?? range.from, to: range.to, limit: core.config.roundQuotasMax, bytesMax: Infinity });
    for (const { key, value } of items) {
      if (term !== undefined && term !== office) return;
      const { metadata } = decodeObjectAsKind(kind, value);
      current.present.add(metadata.uid ?? '');
      // The position advances before the quota is handled, so that a failing quota does not block the others.
      current.from = keyAfter(key);
      await settle(core, { kind, key, counted, term });
    }
    if (more || lap !== current) return;
    for (const uid of counted.keys()) if (!current.present.has(uid)) counted.delete(uid);
    lap = newLap();
  }

  const loop = createLoop({
    clock: core.clock,
    run: () => round(office),
    pauseMs: QUOTA_STATUS_SYNC_MS,
    failed: (error) =>
      core.log.warn('failed to update ResourceQuota usage; retrying', { error: errorMessageOf(error) }),
    log: core.log,
    problem: {
      part: 'quotas',
      effect: 'The usage shown in ResourceQuotas is stale.',
      needsLeader: true,
    },
  });
  return {
    round,
    start(term) {
      office = term;
      // The counts are forgotten, because another leader may have charged and counted in the meantime.
      counted.clear();
      lap = newLap();
      loop.stop();
      loop.start();
    },
    stop() {
      office = undefined;
      loop.stop();
    },
  };
}

function newLap(): { from: string | undefined; present: Set<string> } {
  return { from: undefined, present: new Set() };
}

interface Settling {
  kind: ApiKind;
  key: string;
  counted: Map<string, { atMs: number; spec: string }>;
  term: number | undefined;
}

/**
 * Updates the counters and the status of one ResourceQuota. If another write wins the race, the next pass tries again.
 */
async function settle(core: RegistryCore, { kind, key, counted, term }: Settling): Promise<void> {
  const local = core.reader.local();
  const known = local.get(key);
  if (known === undefined) return;
  const quota = decodeObjectAsKind(kind, known) as ResourceQuota;
  const uid = quota.metadata.uid ?? '';
  const spec = JSON.stringify(quota.spec ?? {});
  const last = counted.get(uid);
  const nowMs = core.clock.monotonicMs();
  const recountKey = quotaCounterKey(quota.metadata.namespace ?? '', uid, QUOTA_RECOUNT_COUNTER_NAME);
  const isAsked = local.counter(recountKey) > 0;
  const isDue = last === undefined || last.spec !== spec || nowMs - last.atMs >= QUOTA_RECOUNT_MS || isAsked;
  if (!isDue) {
    await write(core, { key, kind, revision: known.modRevision, quota, status: statusOf(local, quota), term });
    return;
  }
  const view = await awaitFreshStoreView(core, { type: 'linearizable' });
  const value = view.get(key);
  if (value === undefined) return;
  const fresh = decodeObjectAsKind(kind, value) as ResourceQuota;
  const status = statusOf(view, fresh);
  const used = counters(view, fresh);
  const asked = view.counter(recountKey);
  const actual = await countNamespace(core, view, fresh, view.revision);
  if (actual === undefined) return;
  const corrections = Object.keys(fresh.spec?.hard ?? {}).flatMap((resource): StoreOperation[] => {
    const delta = (actual.get(resource) ?? 0) - (used.get(resource) ?? 0);
    const counterKey = quotaCounterKey(fresh.metadata.namespace ?? '', uid, resource);
    return delta === 0 ? [] : [{ type: 'addBounded', key: counterKey, delta, max: Number.MAX_SAFE_INTEGER }];
  });
  if (asked > 0) corrections.push({ type: 'addBounded', key: recountKey, delta: -asked, max: Number.MAX_SAFE_INTEGER });
  for (const [resource, limit] of Object.entries(fresh.spec?.hard ?? {})) {
    status.used[resource] = formatQuotaUnits(resource, actual.get(resource) ?? 0, limit);
  }
  const done = await write(core, {
    key,
    kind,
    revision: value.modRevision,
    quota: fresh,
    status,
    corrections,
    term,
  });
  if (done) counted.set(uid, { atMs: nowMs, spec: JSON.stringify(fresh.spec ?? {}) });
}

interface QuotaStatus {
  hard: Record<string, string>;
  used: Record<string, string>;
}

function counters(view: StoreView, { metadata, spec }: ResourceQuota): Map<string, number> {
  const read = (resource: string): number =>
    view.counter(quotaCounterKey(metadata.namespace ?? '', metadata.uid ?? '', resource));
  return new Map(Object.keys(spec?.hard ?? {}).map((resource) => [resource, read(resource)]));
}

function statusOf(view: StoreView, quota: ResourceQuota): QuotaStatus {
  const hard = quota.spec?.hard ?? {};
  const read = counters(view, quota);
  const used = Object.keys(hard).map((name) => [name, formatQuotaUnits(name, read.get(name) ?? 0, hard[name] ?? '0')]);
  return { hard: { ...hard }, used: Object.fromEntries(used) as Record<string, string> };
}

async function write(
  core: RegistryCore,
  what: {
    key: string;
    kind: ApiKind;
    revision: number;
    quota: ResourceQuota;
    status: QuotaStatus;
    corrections?: StoreOperation[];
    term: number | undefined;
  },
): Promise<boolean> {
  const { key, quota, status, corrections = [], term } = what;
  if (corrections.length === 0 && deepEqual(quota.status, status)) return true;
  const [result] = await core.proposer.propose(
    [
      {
        conditions: [
          ...(term === undefined ? [] : [{ type: 'entryTerm' as const, term }]),
          { type: 'modRevision', key, revision: what.revision },
        ],
        operations: [{ type: 'put', key, ...splitAroundRevision({ ...quota, status } as KubeObject) }, ...corrections],
      },
    ],
    { deadlineMs: REGISTRY_WRITE_DEADLINE_MS },
  );
  return result?.ok === true;
}

/**
 * Counts a namespace's objects at one revision, yielding in between. Returns undefined if that revision has been
 * compacted, so that the next pass tries again.
 */
async function countNamespace(
  core: RegistryCore,
  view: StoreView,
  quota: ResourceQuota,
  atRevision: number,
): Promise<Map<string, number> | undefined> {
  const total = new Map<string, number>();
  try {
    for (const kind of core.kinds.all()) {
      if (isCounted(kind, quota)) await countKind(core, { view, quota, kind, atRevision, total });
    }
    return total;
  } catch (error) {
    if (isKontikiError(error, 'STORE_COMPACTED')) return undefined;
    throw error;
  }
}

/** The kinds whose quota usage is more than just their object count. */
const MEASURED = ['pods', 'services', 'persistentvolumeclaims'];

function isCounted(kind: ApiKind, quota: ResourceQuota): boolean {
  if (!kind.namespaced || !kind.verbs.includes('list') || kind.resource === 'events') return false;
  const hard = Object.keys(quota.spec?.hard ?? {});
  const isMeasured = kind.group === '' && MEASURED.includes(kind.resource);
  return (
    isMeasured || hard.includes(quotaCountResourceName(kind)) || (kind.group === '' && hard.includes(kind.resource))
  );
}

async function countKind(
  core: RegistryCore,
  at: { view: StoreView; quota: ResourceQuota; kind: ApiKind; atRevision: number; total: Map<string, number> },
): Promise<void> {
  const { view, quota, kind, atRevision, total } = at;
  const range = objectKeyRange(kind, quota.metadata.namespace);
  let { from } = range;
  for (;;) {
    const page = view.range({
      from,
      to: range.to,
      limit: COUNT_SLICE_OBJECTS,
      bytesMax: COUNT_SLICE_BYTES,
      atRevision,
    });
    for (const { value } of page.items) {
      const object = decodeObjectAsKind(kind, value);
      if (!quotaAppliesTo(quota, kind, object)) continue;
      for (const [name, units] of quotaUsageOf(kind, object, core.clock.wallMs()))
        total.set(name, (total.get(name) ?? 0) + units);
    }
    const last = page.items.at(-1);
    if (!page.more || last === undefined) return;
    from = keyAfter(last.key);
    await new Promise<void>((resolve) => core.clock.soon(resolve));
  }
}
