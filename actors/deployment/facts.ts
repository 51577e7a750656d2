/**
 * Computes the observation from which a Deployment's machine (life.ts) decides. Pure. After
 * kubernetes/pkg/controller/deployment, 1.36.
 */
import { controllerOf, isConditionTrue } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment, DeploymentStatus, ReplicaSet } from '#src/api/objects/workloads.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import type { ActorObservation, ReconcilePlanContext } from '../plan.ts';
import {
  findNewReplicaSet,
  makeReplicaSet,
  planRevisionAnnotations,
  type ReplicaSetAnnotationUpdate,
} from './history.ts';
import { desiredReplicasOf } from './sizes.ts';
import { planDeploymentStatus } from './status.ts';

export interface DeploymentInput {
  deployment: Deployment;
  /** The ReplicaSets that the Deployment controls. */
  replicaSets: readonly ReplicaSet[];
  /** The ReplicaSets in the Deployment's namespace that have no controller. */
  orphans?: readonly ReplicaSet[];
  /** The Pods that these ReplicaSets control. Only the Recreate strategy needs them. */
  pods?: readonly Pod[];
  /** Returns true if any ReplicaSet in the namespace has this name, regardless of its owner. */
  isTaken?: (name: string) => boolean;
}

export interface ReplicaSetRef {
  readonly name: string;
  readonly uid: string;
}

export interface DeploymentObservation extends ActorObservation {
  readonly deployment: Deployment;
  readonly replicaSets: readonly ReplicaSet[];
  /** The ReplicaSet of the current template. */
  readonly fresh: ReplicaSet | undefined;
  readonly old: readonly ReplicaSet[];
  /** The ReplicaSet to create, if no ReplicaSet has the current template yet. */
  readonly draft: ReplicaSet | undefined;
  /** True if another ReplicaSet already has the name of `draft`. */
  readonly isNameTaken: boolean;
  /** The ownerless ReplicaSets that match the selector, such as those orphaned by a deleted Deployment. */
  readonly adopt: readonly ReplicaSetRef[];
  /** The Deployment's ReplicaSets whose labels no longer match its selector. */
  readonly release: readonly ReplicaSetRef[];
  readonly annotate: readonly ReplicaSetAnnotationUpdate[];
  /** The Deployment's own revision annotation, if it needs to be written. */
  readonly revision: string | undefined;
  /** For the Recreate strategy, the number of old Pods that have not terminated. */
  readonly oldPods: number;
  /** The computed status, which may differ from the stored one. */
  readonly counts: DeploymentStatus;
  readonly isComplete: boolean;
  readonly isStalled: boolean;
  /** The time until the progress deadline passes. */
  readonly deadlineInMs: number | undefined;
}

export function observeDeployment(
  input: DeploymentInput,
  { nowMs, failure }: ReconcilePlanContext,
): DeploymentObservation {
  const { deployment, replicaSets, orphans = [], pods = [] } = input;
  const fresh = findNewReplicaSet(deployment, replicaSets);
  const old = replicaSets.filter((set) => set !== fresh);
  const draft = fresh === undefined ? makeReplicaSet(deployment, replicaSets) : undefined;
  const name = draft?.metadata.name ?? '';
  const matcher = labelSelectorMatcher(deployment.spec?.selector);
  const { steps, revision } = planRevisionAnnotations(deployment, fresh, old);
  const refusal = failure?.intent === 'createReplicaSet' ? `"${name}": ${failure.message}` : undefined;
  const status = planDeploymentStatus({ deployment, replicaSets, nowMs, failure: refusal });
  return {
    deployment,
    replicaSets,
    fresh,
    old,
    draft,
    isNameTaken: draft !== undefined && input.isTaken?.(name) === true,
    adopt: orphans
      .filter(({ metadata }) => metadata.deletionTimestamp === undefined && matcher.matches(metadata.labels))
      .map(refOf),
    release: replicaSets.filter(({ metadata }) => !matcher.matches(metadata.labels)).map(refOf),
    annotate: steps,
    revision,
    oldPods: deployment.spec?.strategy?.type === 'Recreate' ? countOldPods(old, pods) : 0,
    status: status.changed ? status.status : undefined,
    counts: status.status,
    isComplete: status.complete,
    isStalled: status.stalled,
    deadlineInMs: status.deadlineInMs,
  };
}

const refOf = ({ metadata }: ReplicaSet): ReplicaSetRef => ({ name: metadata.name ?? '', uid: metadata.uid ?? '' });

/**
 * Returns true until the ReplicaSet's status reflects its new size, meaning that its Pods have been created or deleted,
 * or that this has failed.
 */
export function isReplicaSetResizing(set: ReplicaSet): boolean {
  const { metadata, status } = set;
  if ((metadata.generation ?? 0) > (status?.observedGeneration ?? 0)) return true;
  return (status?.replicas ?? 0) > desiredReplicasOf(set) && !isConditionTrue(status?.conditions, 'ReplicaFailure');
}

function countOldPods(old: readonly ReplicaSet[], pods: readonly Pod[]): number {
  const uids = new Set(old.map((set) => set.metadata.uid));
  const running = pods.filter((pod) => uids.has(controllerOf(pod)?.uid) && !isPodTerminal(pod)).length;
  // The Pod cache may lack recently created Pods, so also wait until each old ReplicaSet reports zero replicas. Its
  // controller has then seen all its Pods.
  const unsettled = old.filter((set) => isReplicaSetResizing(set) || (set.status?.replicas ?? 0) > 0).length;
  return Math.max(running, unsettled);
}
