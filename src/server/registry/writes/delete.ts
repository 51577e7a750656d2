/**
 * DELETE: removes an object without finalizers at once, and marks any other with a deletionTimestamp. Only Pods have a
 * grace period: their kubelet terminates them and then deletes them again with a grace period of 0.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import { deepCopy, formatTime, withCondition } from '#src/api/object.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { Pod, PodCondition } from '#src/api/objects/pod.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { DeleteOptions } from '#src/client/client.ts';
import { type StoredValue, storedValueByteLength, type StoreKey } from '#src/base/store/command.ts';
import { admissionOptionsOf, thenMaybeAsync } from '../admission/admission.ts';
import { requirePodBoundToCallingNode } from '../admission/node-restriction.ts';
import type { RegistryCore } from '../core.ts';
import { encodeDraftAsWritePlan, isReadyForRemoval, planNoOpWrite } from './encode-draft.ts';
import { isNamespaceKind, rejectProtectedNamespace } from '../namespaces.ts';
import { markTerminatingIfCrd } from '../extensions/definitions.ts';
import { objectStoreKey } from '../keys.ts';
import { yieldIfLargeWrite } from './large-writes.ts';
import type { ApiWritePlan, ApiWritePlanner, RegistryWriteRequest } from './plan.ts';
import { decodeObjectAsKind, type NamedObject } from '../reads/raw.ts';
import { conflictError, notFoundError } from '../refusals.ts';
import { planApiWrite } from './write.ts';
import type { ApiWriteDraft } from '../admission/attributes.ts';

export const POD_GRACE_PERIOD_SECONDS_DEFAULT = 30;
const ORPHAN = 'orphan';
const FOREGROUND = 'foregroundDeletion';

const PRESERVED =
  'child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them or set propagationPolicy=Orphan to suppress this warning';

export interface DeleteRequest extends RegistryWriteRequest {
  readonly options: DeleteOptions;
  /**
   * For an eviction: the condition that is added to the Pod's status. Webhooks have already seen the Eviction and are
   * not called for the deletion (as in Kubernetes).
   */
  readonly eviction?: Omit<PodCondition, 'lastTransitionTime'>;
}

const ORDINARY_DELETE =
  'ignoreStoreReadErrorWithClusterBreakingPotential: has no effect in this cluster; finalizers and preconditions apply';

export function planObjectDelete(core: RegistryCore, request: DeleteRequest): ApiWritePlanner {
  const { kind, namespace, name, options } = request;
  checkOptions(options);
  const key = objectStoreKey(kind, namespace, name);
  const planFrom = (view: StoreView): ApiWritePlan | Promise<ApiWritePlan> => {
    const value = view.get(key);
    if (value === undefined) throw notFoundError(kind, name);
    const current = decodeObjectAsKind(kind, value);
    requirePodBoundToCallingNode(kind, request.identity, current);
    checkPreconditions(request, current);
    const warnings = options.propagationPolicy === undefined && kind.resource === 'jobs' ? [PRESERVED] : [];
    if (options.ignoresReadErrors === true) warnings.push(ORDINARY_DELETE);
    const marked = mark(core, request, current);
    if (marked === undefined) return planNoOpWrite(kind, current, warnings);
    const draft = begin(core, view, request, { key, value, current, marked, warnings });
    return request.eviction === undefined ? planApiWrite(draft) : encodeDraftAsWritePlan(draft);
  };
  return (view) => {
    rejectProtectedNamespace(kind, name);
    const value = view.get(key);
    return thenMaybeAsync(yieldIfLargeWrite(core.clock, value && storedValueByteLength(value)), () => planFrom(view));
  };
}

interface Started {
  key: StoreKey;
  value: StoredValue;
  current: NamedObject;
  marked: NamedObject;
  warnings: string[];
}

function begin(core: RegistryCore, view: StoreView, request: DeleteRequest, started: Started): ApiWriteDraft {
  const { kind, namespace, name, identity, options } = request;
  const { gracePeriodSeconds, propagationPolicy, preconditions, dryRun } = options;
  const { key, value, current, marked, warnings } = started;
  return {
    core,
    request,
    view,
    operation: 'DELETE',
    kind,
    subresource: '',
    namespace,
    name,
    object: undefined,
    old: current,
    identity,
    dryRun: dryRun === true,
    options: {
      ...admissionOptionsOf('DeleteOptions', { dryRun }),
      gracePeriodSeconds,
      propagationPolicy,
      preconditions,
    },
    warnings: [],
    annotations: core.annotations ?? {},
    key,
    result: marked,
    revision: value.modRevision,
    bytes: storedValueByteLength(value),
    isApply: false,
    sentWarnings: warnings,
    conditions: [],
    operations: [],
  };
}

function checkOptions(options: DeleteOptions): void {
  const policy = options.propagationPolicy as string | undefined;
  if (policy !== undefined && !['Foreground', 'Background', 'Orphan'].includes(policy)) {
    throw invalidObjectError({ group: 'meta.k8s.io', kind: 'DeleteOptions' }, '', [
      {
        reason: 'FieldValueNotSupported',
        field: 'propagationPolicy',
        message: `Unsupported value: ${JSON.stringify(policy)}: supported values: "Foreground", "Background", "Orphan", "nil"`,
      },
    ]);
  }
}

function checkPreconditions(request: DeleteRequest, current: NamedObject): void {
  const { kind, name } = request;
  const wanted = request.options.preconditions;
  if (wanted?.uid !== undefined && wanted.uid !== current.metadata.uid) {
    throw conflictError(
      kind,
      name,
      `Precondition failed: UID in precondition: ${wanted.uid}, UID in object meta: ${current.metadata.uid ?? ''}`,
    );
  }
  const revision = wanted?.resourceVersion;
  if (revision !== undefined && revision !== current.metadata.resourceVersion) {
    const found = current.metadata.resourceVersion ?? '';
    throw conflictError(
      kind,
      name,
      `Precondition failed: ResourceVersion in precondition: ${revision}, ResourceVersion in object meta: ${found}`,
    );
  }
}

/** Returns the object marked for deletion; undefined if the delete changes nothing. */
function mark(core: RegistryCore, request: DeleteRequest, current: NamedObject): NamedObject | undefined {
  const { kind, options } = request;
  const object = deepCopy(current);
  const meta = object.metadata;
  const graceSeconds = graceOf(kind, object, options);
  const finalizers = finalizersAfter(kind, meta.finalizers ?? [], options);
  const changedFinalizers = finalizers.join() !== (meta.finalizers ?? []).join();
  if (changedFinalizers) meta.finalizers = finalizers;
  if (meta.deletionTimestamp === undefined) {
    meta.deletionTimestamp = formatTime(core.clock.wallMs() + graceSeconds * 1000);
    if (!isNamespaceKind(kind)) meta.deletionGracePeriodSeconds = graceSeconds;
    if (meta.generation !== undefined) meta.generation += 1;
    if (isNamespaceKind(kind)) setTerminating(object);
    markTerminatingIfCrd(kind, object, core.clock.wallMs());
    if (request.eviction !== undefined) setCondition(object, request.eviction, formatTime(core.clock.wallMs()));
    return object;
  }
  // A second delete can only shorten the time left (Kubernetes rest.BeforeDelete).
  const before = meta.deletionGracePeriodSeconds ?? 0;
  if (graceSeconds < before) {
    const requestedAtMs = Date.parse(meta.deletionTimestamp) - before * 1000;
    const dueMs = Math.max(requestedAtMs + graceSeconds * 1000, 0);
    meta.deletionTimestamp = formatTime(dueMs);
    meta.deletionGracePeriodSeconds = graceSeconds;
    return object;
  }
  return changedFinalizers || isReadyForRemoval(kind, object) ? object : undefined;
}

/** The longest grace period: the largest int32, which is 68 years. */
const GRACE_SECONDS_MAX = 2 ** 31 - 1;

function graceOf(kind: ApiKind, object: NamedObject, options: DeleteOptions): number {
  if (kind.group !== '' || kind.resource !== 'pods') return 0;
  const pod = object as NamedObject & Pod & { status?: { phase?: string } };
  // A Pod without a node has no kubelet that could terminate it.
  if ((pod.spec?.nodeName ?? '') === '') return 0;
  if (isPodTerminal(pod)) return 0;
  const asked = options.gracePeriodSeconds;
  const seconds = asked ?? pod.spec?.terminationGracePeriodSeconds ?? POD_GRACE_PERIOD_SECONDS_DEFAULT;
  // A negative number means one second, as in Kubernetes. A larger int64 would lead past the last valid date.
  return seconds < 0 ? 1 : Math.min(Number(seconds), GRACE_SECONDS_MAX);
}

/**
 * The kinds that predate garbage collection, whose deletion orphans their dependents by default (batch/v1, core/v1).
 */
const ORPHANING: ReadonlySet<string> = new Set(['batch/v1 Job', 'v1 ReplicationController']);

function orphansByDefault(kind: ApiKind): boolean {
  return ORPHANING.has(`${kind.apiVersion} ${kind.kind}`);
}

function finalizersAfter(kind: ApiKind, finalizers: string[], options: DeleteOptions): string[] {
  const decided = finalizers.includes(ORPHAN) || finalizers.includes(FOREGROUND);
  const policy = options.propagationPolicy ?? (orphansByDefault(kind) && !decided ? 'Orphan' : undefined);
  if (policy === undefined) return finalizers;
  const kept = finalizers.filter((finalizer) => finalizer !== ORPHAN && finalizer !== FOREGROUND);
  if (policy === 'Orphan') return [...kept, ORPHAN];
  if (policy === 'Foreground') return [...kept, FOREGROUND];
  return kept;
}

function setCondition(object: NamedObject, condition: PodCondition, now: string): void {
  const pod = object as NamedObject & Pod;
  pod.status = { ...pod.status, conditions: withCondition(pod.status?.conditions, condition, now) };
}

function setTerminating(object: NamedObject): void {
  const namespace = object as NamedObject & Namespace;
  namespace.status = { ...namespace.status, phase: 'Terminating' };
}
