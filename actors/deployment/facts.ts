/** The facts from which a Deployment's machine (life.ts) decides. Pure. After kubernetes/pkg/controller/deployment, 1.36. */
import { controllerOf, isConditionTrue } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment, DeploymentStatus, ReplicaSet } from '#src/api/objects/workloads.ts';
import { hasEnded } from '#src/api/pod-state.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import type { Now, Observation } from '../plan.ts';
import { type AnnotateStep, annotations, makeReplicaSet, newReplicaSet } from './history.ts';
import { wanted } from './sizes.ts';
import { planStatus } from './status.ts';

export interface DeploymentInput {
  deployment: Deployment;
  /** Controlled by it. */
  replicaSets: readonly ReplicaSet[];
  /** ReplicaSets of its namespace without a controller. */
  orphans?: readonly ReplicaSet[];
  /** Controlled by these ReplicaSets; needed for Recreate only. */
  pods?: readonly Pod[];
  /** Returns true if any ReplicaSet in the namespace has this name, regardless of its owner. */
  isTaken?: (name: string) => boolean;
}

export interface ReplicaSetRef {
  readonly name: string;
  readonly uid: string;
}

export interface DeploymentFacts extends Observation {
  readonly deployment: Deployment;
  readonly replicaSets: readonly ReplicaSet[];
  /** The ReplicaSet of the current template. */
  readonly fresh: ReplicaSet | undefined;
  readonly old: readonly ReplicaSet[];
  /** The ReplicaSet to create, while there is none of the current template. */
  readonly draft: ReplicaSet | undefined;
  /** The draft's name belongs to another ReplicaSet. */
  readonly isNameTaken: boolean;
  /** ReplicaSets without an owner that its selector matches: left by a Deployment that was deleted without its dependents. */
  readonly adopt: readonly ReplicaSetRef[];
  /** Its own ReplicaSets whose labels no longer match its selector. */
  readonly release: readonly ReplicaSetRef[];
  readonly annotate: readonly AnnotateStep[];
  /** The revision annotation of the Deployment itself, when it is to be written. */
  readonly revision: string | undefined;
  /** Recreate: the old Pods that have not ended. */
  readonly oldPods: number;
  /** The status as it should be, whether or not it is stored. */
  readonly counts: DeploymentStatus;
  readonly isComplete: boolean;
  readonly isStalled: boolean;
  /** The time until the progress deadline passes. */
  readonly deadlineInMs: number | undefined;
}

export function deploymentFacts(input: DeploymentInput, { nowMs, failure }: Now): DeploymentFacts {
  const { deployment, replicaSets, orphans = [], pods = [] } = input;
  const fresh = newReplicaSet(deployment, replicaSets);
  const old = replicaSets.filter((set) => set !== fresh);
  const draft = fresh === undefined ? makeReplicaSet(deployment, replicaSets) : undefined;
  const name = draft?.metadata.name ?? '';
  const matcher = labelSelectorMatcher(deployment.spec?.selector);
  const { steps, revision } = annotations(deployment, fresh, old);
  const refusal = failure?.intent === 'createReplicaSet' ? `"${name}": ${failure.message}` : undefined;
  const status = planStatus({ deployment, replicaSets, nowMs, failure: refusal });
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

/** Returns true until the ReplicaSet's status reports its new size: the Pods for that are made or gone, or cannot be. */
export function isResizing(set: ReplicaSet): boolean {
  const { metadata, status } = set;
  if ((metadata.generation ?? 0) > (status?.observedGeneration ?? 0)) return true;
  return (status?.replicas ?? 0) > wanted(set) && !isConditionTrue(status?.conditions, 'ReplicaFailure');
}

function countOldPods(old: readonly ReplicaSet[], pods: readonly Pod[]): number {
  const uids = new Set(old.map((set) => set.metadata.uid));
  const running = pods.filter((pod) => uids.has(controllerOf(pod)?.uid) && !hasEnded(pod)).length;
  // The copies may lack Pods that were made just before. The ReplicaSet controller has seen them once it reports no replicas.
  const unsettled = old.filter((set) => isResizing(set) || (set.status?.replicas ?? 0) > 0).length;
  return Math.max(running, unsettled);
}
