/**
 * Decides which federation PropagationPolicy governs an object. The policy that already governs the object takes
 * precedence, then policies of the object's namespace, then cluster-wide policies.
 */
import { controllerOf, deepEqual, type KubeObject } from './object.ts';
import type { LabelSelector } from './objects/reference.ts';
import { labelSelectorMatcher } from './selectors.ts';
import { SERVICE_ACCOUNT_TOKEN_TYPE } from './well-known.ts';

export interface ResourceSelector {
  apiVersion: string;
  kind: string;
  namespace?: string;
  name?: string;
  labelSelector?: LabelSelector;
}

/**
 * The fields of a PropagationPolicy or ClusterPropagationPolicy that decide which objects it governs. The latter has no
 * namespace.
 */
export interface PropagationPolicySelectors extends KubeObject {
  spec: { resourceSelectors: ResourceSelector[]; priority?: number; preemption?: 'Always' | 'Never' } & Suspending;
}

interface Suspending {
  suspension?: { dispatching?: boolean; dispatchingOnClusters?: { clusterNames?: string[] } };
}

/**
 * Returns true if propagation to the cluster is suspended: existing objects there stay unchanged, and no new ones are
 * created.
 */
export function isPropagationSuspended({ suspension }: Suspending, cluster: string | undefined): boolean {
  const { dispatching, dispatchingOnClusters } = suspension ?? {};
  if (dispatching === true) return true;
  return cluster !== undefined && dispatchingOnClusters?.clusterNames?.includes(cluster) === true;
}

/** Matches the namespaces whose objects are never propagated. */
const OWN_NAMESPACES = /^(kube-.*|karmada-system|karmada-cluster|karmada-es-.*)$/u;
/** Matches the API groups whose objects describe the federation itself. */
const OWN_GROUPS = /(^|\.)karmada\.io\//u;

/** The name of the ConfigMap that holds the cluster's own CA certificate. */
const OWN_AUTHORITY = 'kube-root-ca.crt';

export const isPropagatable = (object: KubeObject): boolean => {
  const { apiVersion = '', kind, metadata = {} } = object;
  return (
    !OWN_GROUPS.test(apiVersion) &&
    !OWN_NAMESPACES.test((kind === 'Namespace' ? metadata.name : metadata.namespace) ?? '') &&
    !isMadeHere(object)
  );
};

/**
 * Returns true for objects that each cluster creates itself, such as a Deployment's ReplicaSets. Objects that an
 * operator creates for its custom kinds are propagated.
 */
const isMadeHere = (object: KubeObject & { type?: string }): boolean =>
  controllerOf(object)?.apiVersion.includes('.') === false ||
  (object.kind === 'ConfigMap' && object.metadata?.name === OWN_AUTHORITY) ||
  (object.kind === 'Secret' && object.type === SERVICE_ACCOUNT_TOKEN_TYPE);

/** The precision with which a selector matches an object. A higher value is more precise. */
const BY_NAME = 3;
const BY_LABELS = 2;
const BY_KIND = 1;

const isNamespaced = (policy: PropagationPolicySelectors): boolean => policy.metadata?.namespace !== undefined;

function precision(selector: ResourceSelector, object: KubeObject): number {
  const { apiVersion, kind, metadata = {} } = object;
  if (selector.apiVersion !== apiVersion || selector.kind !== kind) return 0;
  if (selector.namespace !== undefined && selector.namespace !== '' && selector.namespace !== metadata.namespace)
    return 0;
  if (selector.name !== undefined && selector.name !== '') return selector.name === metadata.name ? BY_NAME : 0;
  if (selector.labelSelector === undefined || deepEqual(selector.labelSelector, {})) return BY_KIND;
  return labelSelectorMatcher(selector.labelSelector).matches(metadata.labels) ? BY_LABELS : 0;
}

/** Returns the precision of the best selector that matches the object; 0 if none matches. */
export function selectorMatchPrecision(selectors: ResourceSelector[], object: KubeObject): number {
  return Math.max(0, ...selectors.map((one) => precision(one, object)));
}

/**
 * Returns the PropagationPolicy that governs an object. `holder` is the uid of the current policy, which keeps the
 * object unless another policy may preempt it.
 */
export function findGoverningPropagationPolicy<P extends PropagationPolicySelectors>(
  object: KubeObject,
  policies: readonly P[],
  holder?: string,
): P | undefined {
  if (!isPropagatable(object)) return undefined;
  const namespace = object.metadata?.namespace;
  const fitting = policies
    .filter((one) => one.metadata?.deletionTimestamp === undefined)
    .filter((one) => !isNamespaced(one) || one.metadata?.namespace === namespace)
    .map((policy) => ({ policy, precision: selectorMatchPrecision(policy.spec.resourceSelectors, object) }))
    .filter((one) => one.precision > 0)
    .toSorted(
      (a, b) =>
        Number(isNamespaced(b.policy)) - Number(isNamespaced(a.policy)) ||
        priorityOf(b.policy) - priorityOf(a.policy) ||
        b.precision - a.precision ||
        ((a.policy.metadata?.name ?? '') < (b.policy.metadata?.name ?? '') ? -1 : 1),
    )
    .map(({ policy }) => policy);
  const held = fitting.find((one) => one.metadata?.uid === holder);
  if (holder === undefined || held === undefined) return fitting[0];
  return fitting.find((one) => mayTake(one, held)) ?? held;
}

const priorityOf = (policy: PropagationPolicySelectors): number => policy.spec.priority ?? 0;

/**
 * Returns true if a policy may preempt the object's current policy: it must have `preemption: Always` and take
 * precedence.
 */
function mayTake(policy: PropagationPolicySelectors, held: PropagationPolicySelectors): boolean {
  if (policy === held || policy.spec.preemption !== 'Always') return false;
  if (isNamespaced(policy) !== isNamespaced(held)) return isNamespaced(policy);
  return priorityOf(policy) > priorityOf(held);
}
