/**
 * Plans a Deployment: chooses its own ReplicaSets, the replicas of each, and the old ones to delete. Pure.
 * After kubernetes/pkg/controller/deployment (rolling.go, recreate.go, sync.go), 1.36.
 * Read next: sizes.ts (the numbers), history.ts (templates and revisions).
 */
import { type AnnotateStep, annotations, makeReplicaSet, newReplicaSet, prunable } from '#actors/deployment/history.ts';
import {
  isScalingEvent,
  proportionalScale,
  scaleDownOld,
  type ScaleStep,
  scaleUpNew,
  sizedForOther,
  step,
  wanted,
} from '#actors/deployment/sizes.ts';
import { controllerOf, isConditionTrue } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import { hasEnded } from '#src/api/pod-state.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import type { Now, Plan } from '../plan.ts';
import type { DeploymentState, Rollout } from './life.ts';
import { planStatus, type StatusPlan } from './status.ts';

interface ReplicaSetRef {
  readonly name: string;
  readonly uid: string;
}

interface DeploymentPlan {
  /** The ReplicaSet to create; undefined when it exists. */
  readonly create: ReplicaSet | undefined;
  /** The name belongs to another ReplicaSet: the collision is counted in the status, which changes the next name. */
  readonly isNameTaken: boolean;
  /** ReplicaSets without an owner that its selector matches: left by a Deployment that was deleted without its dependents. */
  readonly adopt: readonly ReplicaSetRef[];
  /** Its own ReplicaSets whose labels no longer match its selector. */
  readonly release: readonly ReplicaSetRef[];
  readonly scale: readonly ScaleStep[];
  readonly annotate: readonly AnnotateStep[];
  /** Old ones beyond revisionHistoryLimit, by name; for when the rollout is complete, or paused. */
  readonly prune: readonly string[];
  /** The revision annotation of the Deployment itself, when it is to be written. */
  readonly revision: string | undefined;
  /** Recreate: old Pods that must be gone before the new ReplicaSet comes. */
  readonly draining: number;
}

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

const NOTHING: DeploymentPlan = {
  create: undefined,
  isNameTaken: false,
  adopt: [],
  release: [],
  scale: [],
  annotate: [],
  prune: [],
  revision: undefined,
  draining: 0,
};

export function planDeployment(input: DeploymentInput): DeploymentPlan {
  const { deployment, replicaSets } = input;
  if (deployment.metadata.deletionTimestamp !== undefined) return NOTHING;
  const { adopt, release } = claims(input);
  // Sizes are decided once all that counts is ours.
  if (adopt.length + release.length > 0) return { ...NOTHING, adopt, release };
  const fresh = newReplicaSet(deployment, replicaSets);
  const old = replicaSets.filter((set) => set !== fresh);
  const { steps, revision } = annotations(deployment, fresh, old);
  const base = { ...NOTHING, annotate: steps, revision };

  if (isScalingEvent(deployment, replicaSets)) {
    const scale = proportionalScale(deployment, fresh, old);
    // ReplicaSets whose size stays are annotated with the new total too, or this would stay a scaling event forever.
    const named = new Set(scale.map(({ name }) => name));
    const kept = replicaSets.filter((set) => sizedForOther(deployment, set) && !named.has(set.metadata.name ?? ''));
    return { ...base, scale: [...scale, ...kept.map((set) => step(set, wanted(set)))] };
  }
  if (deployment.spec?.paused === true)
    return { ...base, scale: proportionalScale(deployment, fresh, old), prune: prunable(deployment, old) };
  if (deployment.spec?.strategy?.type === 'Recreate') return planRecreate(input, base, fresh, old);
  // The next step follows from what the last one has come to: with its Pods unseen, too many would be made, or taken away.
  if (replicaSets.some(isResizing)) return base;
  if (fresh === undefined) return { ...base, ...creation(input) };
  const up = scaleUpNew(deployment, fresh, old);
  if (up !== undefined) return { ...base, scale: [up] };
  return { ...base, scale: scaleDownOld(deployment, fresh, old), prune: prunable(deployment, old) };
}

function claims({ deployment, replicaSets, orphans = [] }: DeploymentInput): Pick<DeploymentPlan, 'adopt' | 'release'> {
  const matcher = labelSelectorMatcher(deployment.spec?.selector);
  const refOf = ({ metadata }: ReplicaSet) => ({ name: metadata.name ?? '', uid: metadata.uid ?? '' });
  return {
    adopt: orphans
      .filter(({ metadata }) => metadata.deletionTimestamp === undefined && matcher.matches(metadata.labels))
      .map(refOf),
    release: replicaSets.filter(({ metadata }) => !matcher.matches(metadata.labels)).map(refOf),
  };
}

function creation({ deployment, replicaSets, isTaken }: DeploymentInput): Partial<DeploymentPlan> {
  const create = makeReplicaSet(deployment, replicaSets);
  return isTaken?.(create.metadata.name ?? '') === true ? { isNameTaken: true } : { create };
}

/** Returns true until the ReplicaSet's status reports its new size: the Pods for that are made or gone, or cannot be. */
function isResizing(set: ReplicaSet): boolean {
  const { metadata, status } = set;
  if ((metadata.generation ?? 0) > (status?.observedGeneration ?? 0)) return true;
  return (status?.replicas ?? 0) > wanted(set) && !isConditionTrue(status?.conditions, 'ReplicaFailure');
}

function planRecreate(
  input: DeploymentInput,
  base: DeploymentPlan,
  fresh: ReplicaSet | undefined,
  old: readonly ReplicaSet[],
): DeploymentPlan {
  const down = old.filter((set) => wanted(set) > 0).map((set) => step(set, 0));
  if (down.length > 0) return { ...base, scale: down };
  const oldUids = new Set(old.map((set) => set.metadata.uid));
  const running = (input.pods ?? []).filter((pod) => oldUids.has(controllerOf(pod)?.uid) && !hasEnded(pod)).length;
  // The copies may lack Pods that were made just before. The ReplicaSet controller has seen them once it reports no replicas.
  const unsettled = old.filter((set) => isResizing(set) || (set.status?.replicas ?? 0) > 0).length;
  const draining = Math.max(running, unsettled);
  if (draining > 0) return { ...base, draining };
  if (fresh === undefined) return { ...base, ...creation(input) };
  const replicas = input.deployment.spec?.replicas ?? 1;
  if (wanted(fresh) !== replicas) return { ...base, scale: [step(fresh, replicas)] };
  return { ...base, prune: prunable(input.deployment, old) };
}

export type DeploymentIntent =
  | {
      readonly kind: 'claimReplicaSets';
      readonly adopt: readonly ReplicaSetRef[];
      readonly release: readonly ReplicaSetRef[];
    }
  | {
      readonly kind: 'annotate';
      readonly replicaSets: readonly AnnotateStep[];
      readonly revision: string | undefined;
    }
  | { readonly kind: 'createReplicaSet'; readonly replicaSet: ReplicaSet }
  | { readonly kind: 'scaleReplicaSets'; readonly steps: readonly ScaleStep[] }
  | { readonly kind: 'deleteReplicaSets'; readonly names: readonly string[] };

export type DeploymentSteps = Plan<DeploymentIntent, DeploymentState> & Rollout;

/**
 * A Deployment as its controller sees it: a ReplicaSet for each template, replicas moved from the old ones to the new one.
 * The steps of deployments.ts and the status of status.ts as one plan, and the states that are read from it.
 */
export function planSteps(input: DeploymentInput, { nowMs, failure }: Now): DeploymentSteps {
  const { deployment, replicaSets } = input;
  const plan = planDeployment(input);
  const status = planStatus({
    deployment,
    replicaSets,
    nowMs,
    failure:
      failure?.intent === 'createReplicaSet' ? `"${plan.create?.metadata.name ?? ''}": ${failure.message}` : undefined,
    isNameTaken: plan.isNameTaken,
  });
  const intent = intentOf(plan, status.complete || deployment.spec?.paused === true);
  return {
    intents: intent === undefined ? [] : [intent],
    status: status.changed ? status.status : undefined,
    wakeAfterMs: status.deadlineInMs,
    state: stateOf(input, plan, status, intent),
    draining: plan.draining,
    counts: status.status,
  };
}

function intentOf(plan: DeploymentPlan, mayPrune: boolean): DeploymentIntent | undefined {
  const { adopt, release, annotate, revision, create, scale, prune } = plan;
  if (adopt.length + release.length > 0) return { kind: 'claimReplicaSets', adopt, release };
  if (annotate.length > 0 || revision !== undefined) return { kind: 'annotate', replicaSets: annotate, revision };
  if (create !== undefined) return { kind: 'createReplicaSet', replicaSet: create };
  if (scale.length > 0) return { kind: 'scaleReplicaSets', steps: scale };
  return mayPrune && prune.length > 0 ? { kind: 'deleteReplicaSets', names: prune } : undefined;
}

const ACTING = {
  claimReplicaSets: 'claiming',
  annotate: 'annotating',
  createReplicaSet: 'creating',
  scaleReplicaSets: 'scaling',
  deleteReplicaSets: 'pruning',
} as const satisfies Record<DeploymentIntent['kind'], DeploymentState>;

function stateOf(
  { deployment }: DeploymentInput,
  plan: DeploymentPlan,
  status: StatusPlan,
  intent: DeploymentIntent | undefined,
): DeploymentState {
  if (deployment.metadata.deletionTimestamp !== undefined) return 'deleting';
  if (intent !== undefined) return ACTING[intent.kind];
  if (deployment.spec?.paused === true) return 'paused';
  if (plan.draining > 0) return 'draining';
  if (status.complete) return 'complete';
  return status.stalled ? 'stalled' : 'waiting';
}
