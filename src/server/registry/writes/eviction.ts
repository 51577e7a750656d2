/**
 * POST pods/NAME/eviction: a delete that PodDisruptionBudgets can refuse. The budget is checked against the state that the
 * delete itself is planned from and written in the same transaction, so that two evictions never spend the same allowance.
 * Source: Kubernetes 1.36 pkg/registry/core/pod/storage/eviction.go, pkg/controller/disruption/disruption.go.
 */
import { ApiError } from '#src/api/api-error.ts';
import { findKindByName, type ApiKind } from '#src/api/kinds.ts';
import {
  computeDisruptionBudgetCounts,
  DISRUPTED_POD_TIMEOUT_MS,
  isHealthyPod,
  SCALABLE_OWNER_KINDS,
  budgetSelectsPod,
  type PodOwnerScale,
} from '#src/api/disruptions.ts';
import { controllerOf, formatTime, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import { isPodActive, isPodTerminal } from '#src/api/pod-state.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import { type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import type { DeleteOptions } from '#src/client/client.ts';
import { thenMaybeAsync } from '../admission/admission.ts';
import type { SubresourceBodyKind } from '../admission/attributes.ts';
import { type SubresourceAdmissionInput, runAdmissionOnBody } from './body-admission.ts';
import { splitAroundRevision } from '../bytes.ts';
import type { RegistryCore } from '../core.ts';
import { planObjectDelete, type DeleteRequest } from './delete.ts';
import { objectKeyRange, objectStoreKey } from '../keys.ts';
import type { ApiWritePlan, ApiWritePlanner, RegistryWriteRequest } from './plan.ts';
import type { NamedObject } from '../reads/raw.ts';
import { badRequest } from '../refusals.ts';
import { toScaleSubresource } from './scale.ts';

const EVICTION: SubresourceBodyKind = { group: 'policy', version: 'v1', kind: 'Eviction' };
/** The reason in the condition of the Pod, which controllers read when they count failures. */
const EVICTED = { reason: 'EvictionByEvictionAPI', message: 'Eviction API: evicting' };

type BudgetObject = NamedObject & PodDisruptionBudget;
type PodObject = NamedObject & Pod;

/**
 * Plans an eviction. @throws ApiError 429 if a budget does not allow it, 500 if several budgets cover the Pod (as in
 * Kubernetes).
 */
export function planEviction(core: RegistryCore, asked: RegistryWriteRequest, sent: KubeObject): ApiWritePlanner {
  const { name, options } = asked;
  return (view) => {
    const eviction = structuredClone(sent);
    const warnings: string[] = [];
    const body: SubresourceAdmissionInput = {
      operation: 'CREATE',
      body: EVICTION,
      object: eviction,
      optionsKind: 'CreateOptions',
    };
    return thenMaybeAsync(runAdmissionOnBody(core, view, { asked, body, warnings }), () => {
      const deletion: DeleteRequest = {
        ...asked,
        subresource: '',
        options: { ...(evictionOptions(eviction, name) as DeleteOptions), ...options },
        eviction: { type: 'DisruptionTarget', status: 'True', ...EVICTED },
      };
      return thenMaybeAsync(planObjectDelete(core, deletion)(view), (plan) => {
        const { warnings: own, ...allowed } = spared(core, deletion, view, plan);
        return { ...allowed, warnings: [...own, ...warnings] };
      });
    });
  };
}

/** The delete options inside an Eviction. @throws ApiError 400. */
function evictionOptions(eviction: KubeObject, name: string): Record<string, unknown> {
  const sent = eviction as KubeObject & { deleteOptions?: Record<string, unknown> };
  if ((sent.metadata?.name ?? name) !== name) throw badRequest('name in URL does not match name in Eviction object');
  return sent.deleteOptions ?? {};
}

function spared(core: RegistryCore, request: DeleteRequest, view: StoreView, plan: ApiWritePlan): ApiWritePlan {
  const value = view.get(objectStoreKey(request.kind, request.namespace, request.name));
  if (value === undefined || plan.operations.length === 0) return plan;
  const pod = core.decoded.peek(request.kind, value) as PodObject;
  if (ignoresBudgets(pod)) return plan;
  const budget = budgetOf(core, view, pod);
  return budget === undefined ? plan : spend(core, view, { plan, request, pod, ...budget });
}

/** Whether a Pod has finished, has not started or is being deleted, so that its eviction disrupts nothing. */
function ignoresBudgets(pod: PodObject): boolean {
  return !isPodActive(pod) || pod.status?.phase === 'Pending';
}

interface FoundBudget {
  key: string;
  value: StoredValue;
  kind: ApiKind;
  budget: BudgetObject;
}

function budgetOf(core: RegistryCore, view: StoreView, pod: PodObject): FoundBudget | undefined {
  const kind = findKindByName('policy/v1', 'PodDisruptionBudget');
  if (kind === undefined) return undefined;
  const { items } = view.range({ ...objectKeyRange(kind, pod.metadata.namespace), ...UNLIMITED_RANGE_READ });
  const found = items.flatMap(({ key, value }) => {
    const budget = core.decoded.peek(kind, value) as BudgetObject;
    return budgetSelectsPod(budget, pod) ? [{ key, value, kind, budget }] : [];
  });
  if (found.length > 1) {
    const text = 'This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.';
    throw new ApiError(500, 'InternalError', text);
  }
  return found[0];
}

interface Spending extends FoundBudget {
  plan: ApiWritePlan;
  request: DeleteRequest;
  pod: PodObject;
}

function spend(core: RegistryCore, view: StoreView, at: Spending): ApiWritePlan {
  const { plan, request, pod, budget, kind } = at;
  const policy = budget.spec?.unhealthyPodEvictionPolicy ?? 'IfHealthyBudget';
  const healthy = isHealthyPod(pod);
  if (!healthy && policy === 'AlwaysAllow') return plan;
  const counted = computeDisruptionBudgetCounts(budget, podsOf(core, view, request.kind, budget), (one) =>
    scaleOf(core, view, one),
  );
  const { currentHealthy, desiredHealthy, expectedPods, disruptionsAllowed } = counted;
  // A Pod that is not ready may be evicted if enough other Pods are healthy.
  if (!healthy && counted.failure === undefined && desiredHealthy > 0 && currentHealthy >= desiredHealthy) return plan;
  if (disruptionsAllowed === 0) throw refused(budget, desiredHealthy, currentHealthy);
  const nowMs = core.clock.wallMs();
  const known = Object.entries(budget.status?.disruptedPods ?? {}).filter(
    ([, time]) => nowMs - Date.parse(time) < DISRUPTED_POD_TIMEOUT_MS,
  );
  const updated: BudgetObject = {
    ...budget,
    status: {
      ...budget.status,
      ...(budget.metadata.generation === undefined ? {} : { observedGeneration: budget.metadata.generation }),
      disruptedPods: { ...Object.fromEntries(known), [pod.metadata.name ?? '']: formatTime(nowMs) },
      disruptionsAllowed: disruptionsAllowed - 1,
      currentHealthy,
      desiredHealthy,
      expectedPods,
    },
  };
  return {
    ...plan,
    conditions: [...plan.conditions, { type: 'modRevision', key: at.key, revision: at.value.modRevision }],
    operations: [
      ...plan.operations,
      {
        type: 'put',
        key: objectStoreKey(kind, budget.metadata.namespace, budget.metadata.name ?? ''),
        ...splitAroundRevision(updated),
      },
    ],
  };
}

function refused(budget: BudgetObject, desired: number, current: number): ApiError {
  const name = budget.metadata.name ?? '';
  const message = `The disruption budget ${name} needs ${desired} healthy pods and has ${current} currently`;
  const text = "Cannot evict pod as it would violate the pod's disruption budget.";
  return new ApiError(429, 'TooManyRequests', text, { details: { causes: [{ reason: 'DisruptionBudget', message }] } });
}

function podsOf(core: RegistryCore, view: StoreView, kind: ApiKind, budget: BudgetObject): PodObject[] {
  const { items } = view.range({ ...objectKeyRange(kind, budget.metadata.namespace), ...UNLIMITED_RANGE_READ });
  return items
    .map(({ value }) => core.decoded.peek(kind, value) as PodObject)
    .filter((pod) => budgetSelectsPod(budget, pod) && !isPodTerminal(pod));
}

function scaleOf(core: RegistryCore, view: StoreView, pod: Pod): PodOwnerScale | undefined {
  const namespace = pod.metadata.namespace ?? '';
  const owner = scaledOwner(core, view, pod, namespace);
  if (owner === undefined) return customScaleOf(core, view, pod, namespace);
  const { replicas = 1 } = (owner as { spec?: { replicas?: number } } | undefined)?.spec ?? {};
  return owner && { uid: owner.metadata.uid ?? '', replicas };
}

/** The scale of a custom resource that has the subresource `scale`. */
function customScaleOf(core: RegistryCore, view: StoreView, pod: Pod, namespace: string): PodOwnerScale | undefined {
  const reference = controllerOf(pod);
  const kind = reference && core.kinds.of(reference.apiVersion, reference.kind);
  if (kind?.custom?.scale === undefined || !kind.namespaced) return undefined;
  const value = view.get(objectStoreKey(kind, namespace, reference?.name ?? ''));
  const owner = value && core.decoded.peek(kind, value);
  if (owner === undefined || owner.metadata.uid !== reference?.uid) return undefined;
  return { uid: owner.metadata.uid ?? '', replicas: toScaleSubresource(owner, kind).spec.replicas ?? 0 };
}

/**
 * Returns the owner whose scale a PodDisruptionBudget uses. For a ReplicaSet this is its Deployment, since the
 * ReplicaSet itself is scaled during a rollout.
 */
function scaledOwner(
  core: RegistryCore,
  view: StoreView,
  object: KubeObject,
  namespace: string,
): NamedObject | undefined {
  const reference = controllerOf(object);
  if (reference === undefined || !Object.hasOwn(SCALABLE_OWNER_KINDS, reference.kind)) return undefined;
  const kind = findKindByName(SCALABLE_OWNER_KINDS[reference.kind] ?? '', reference.kind);
  const value = kind === undefined ? undefined : view.get(objectStoreKey(kind, namespace, reference.name));
  if (kind === undefined || value === undefined) return undefined;
  const owner = core.decoded.peek(kind, value);
  if (owner.metadata.uid !== reference.uid) return undefined;
  return reference.kind === 'ReplicaSet' ? (scaledOwner(core, view, owner, namespace) ?? owner) : owner;
}
