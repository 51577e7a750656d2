/** Returns the decisions of a Deployment's machine as a plain value, for callers that have no controller. */
import type { ReplicaSet } from '#src/api/objects/workloads.ts';
import { planFromStateMachine } from '#actors/machine-step.ts';
import type { ReconcilePlan, ReconcilePlanContext } from '#actors/plan.ts';
import { type DeploymentInput, type DeploymentObservation, observeDeployment } from '#actors/deployment/facts.ts';
import { type DeploymentIntent, deploymentMachine } from '#actors/deployment/life.ts';
import type { ReplicaSetScaleStep } from '#actors/deployment/sizes.ts';

export function planDeploymentSteps(
  input: DeploymentInput,
  now: ReconcilePlanContext,
): ReconcilePlan<DeploymentIntent> {
  return planFromStateMachine(deploymentMachine, observeDeployment(input, now));
}

interface DeploymentPlan extends Pick<
  DeploymentObservation,
  'adopt' | 'release' | 'annotate' | 'revision' | 'isNameTaken'
> {
  readonly create: ReplicaSet | undefined;
  readonly scale: readonly ReplicaSetScaleStep[];
  /** The names of the old ReplicaSets beyond revisionHistoryLimit, to delete when the rollout is complete or paused. */
  readonly prune: readonly string[];
  /** For the Recreate strategy, the number of old Pods that must terminate before the new ReplicaSet is created. */
  readonly draining: number;
}

/** Plans the annotations to write for a Deployment, and the rollout step that follows them. */
export function planDeployment(input: DeploymentInput): DeploymentPlan {
  const facts = observeDeployment(input, { nowMs: 0 });
  const annotated: DeploymentObservation = { ...facts, annotate: [], revision: undefined, isComplete: true };
  const [intent] = planFromStateMachine<DeploymentIntent>(deploymentMachine, annotated).intents;
  const { adopt, release, annotate, revision, isNameTaken, oldPods } = facts;
  return {
    adopt,
    release,
    annotate,
    revision,
    isNameTaken,
    create: intent?.kind === 'createReplicaSet' ? intent.replicaSet : undefined,
    scale: intent?.kind === 'scaleReplicaSets' ? intent.steps : [],
    prune: intent?.kind === 'deleteReplicaSets' ? intent.names : [],
    draining: intent === undefined ? oldPods : 0,
  };
}
