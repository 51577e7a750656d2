/**
 * Which policy of a federation decides about an object: the one that has it already, then those of its namespace, then those of the whole
 * cluster.
 */
import { controllerOf, deepEqual, type KubeObject } from './object.ts';
import type { LabelSelector } from './objects/reference.ts';
import { labelSelectorMatcher } from './selectors.ts';
import { ACCOUNT_TOKEN_TYPE } from './well-known.ts';

export interface ResourceSelector {
  apiVersion: string;
  kind: string;
  namespace?: string;
  name?: string;
  labelSelector?: LabelSelector;
}

/** What counts here of a PropagationPolicy, or of a ClusterPropagationPolicy, which has no namespace. */
export interface Claimant extends KubeObject {
  spec: { resourceSelectors: ResourceSelector[]; priority?: number; preemption?: 'Always' | 'Never' } & Suspending;
}

interface Suspending {
  suspension?: { dispatching?: boolean; dispatchingOnClusters?: { clusterNames?: string[] } };
}

/** What runs in the cluster stays as it is, and nothing new begins there. */
export function isSuspendedIn({ suspension }: Suspending, cluster: string | undefined): boolean {
  const { dispatching, dispatchingOnClusters } = suspension ?? {};
  if (dispatching === true) return true;
  return cluster !== undefined && dispatchingOnClusters?.clusterNames?.includes(cluster) === true;
}

/** Namespaces whose objects stay in their cluster. */
const OWN_NAMESPACES = /^(kube-.*|karmada-system|karmada-cluster|karmada-es-.*)$/u;
/** Groups whose objects describe the federation itself. */
const OWN_GROUPS = /(^|\.)karmada\.io\//u;

/** The ConfigMap with the certificate of the cluster's own authority. */
const OWN_AUTHORITY = 'kube-root-ca.crt';

export const mayTravel = (object: KubeObject): boolean => {
  const { apiVersion = '', kind, metadata = {} } = object;
  return (
    !OWN_GROUPS.test(apiVersion) &&
    !OWN_NAMESPACES.test((kind === 'Namespace' ? metadata.name : metadata.namespace) ?? '') &&
    !isMadeHere(object)
  );
};

/** What each cluster makes by itself, such as the ReplicaSets of a Deployment. What an operator makes of its own kinds travels. */
const isMadeHere = (object: KubeObject & { type?: string }): boolean =>
  controllerOf(object)?.apiVersion.includes('.') === false ||
  (object.kind === 'ConfigMap' && object.metadata?.name === OWN_AUTHORITY) ||
  (object.kind === 'Secret' && object.type === ACCOUNT_TOKEN_TYPE);

/** How precisely a policy names an object: the higher, the more. */
const BY_NAME = 3;
const BY_LABELS = 2;
const BY_KIND = 1;

const isNamespaced = (policy: Claimant): boolean => policy.metadata?.namespace !== undefined;

function precision(selector: ResourceSelector, object: KubeObject): number {
  const { apiVersion, kind, metadata = {} } = object;
  if (selector.apiVersion !== apiVersion || selector.kind !== kind) return 0;
  if (selector.namespace !== undefined && selector.namespace !== '' && selector.namespace !== metadata.namespace)
    return 0;
  if (selector.name !== undefined && selector.name !== '') return selector.name === metadata.name ? BY_NAME : 0;
  if (selector.labelSelector === undefined || deepEqual(selector.labelSelector, {})) return BY_KIND;
  return labelSelectorMatcher(selector.labelSelector).matches(metadata.labels) ? BY_LABELS : 0;
}

/** 0: the selectors do not name the object. */
export function selects(selectors: ResourceSelector[], object: KubeObject): number {
  return Math.max(0, ...selectors.map((one) => precision(one, object)));
}

/** `holder`: the uid of the policy that decides today. It keeps the object unless another one may take it. */
export function decidingPolicy<P extends Claimant>(
  object: KubeObject,
  policies: readonly P[],
  holder?: string,
): P | undefined {
  if (!mayTravel(object)) return undefined;
  const namespace = object.metadata?.namespace;
  const fitting = policies
    .filter((one) => one.metadata?.deletionTimestamp === undefined)
    .filter((one) => !isNamespaced(one) || one.metadata?.namespace === namespace)
    .map((policy) => ({ policy, precision: selects(policy.spec.resourceSelectors, object) }))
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

const priorityOf = (policy: Claimant): number => policy.spec.priority ?? 0;

/** A policy takes an object from another one only if it says so and is more important. */
function mayTake(policy: Claimant, held: Claimant): boolean {
  if (policy === held || policy.spec.preemption !== 'Always') return false;
  if (isNamespaced(policy) !== isNamespaced(held)) return isNamespaced(policy);
  return priorityOf(policy) > priorityOf(held);
}
