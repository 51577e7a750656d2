/** What a Deployment's machine decides, as a value, for callers without a controller. */
import type { ReplicaSet } from '#src/api/objects/workloads.ts';
import { planOf } from '../machine-step.ts';
import type { Now, Plan } from '../plan.ts';
import { type DeploymentFacts, deploymentFacts, type DeploymentInput } from './facts.ts';
import { type DeploymentIntent, deploymentMachine } from './life.ts';
import type { ScaleStep } from './sizes.ts';

export function planSteps(input: DeploymentInput, now: Now): Plan<DeploymentIntent> {
  return planOf(deploymentMachine, deploymentFacts(input, now));
}

interface DeploymentPlan extends Pick<DeploymentFacts, 'adopt' | 'release' | 'annotate' | 'revision' | 'isNameTaken'> {
  readonly create: ReplicaSet | undefined;
  readonly scale: readonly ScaleStep[];
  /** Old ReplicaSets beyond revisionHistoryLimit, by name; for when the rollout is complete, or paused. */
  readonly prune: readonly string[];
  /** Recreate: old Pods that must be gone before the new ReplicaSet comes. */
  readonly draining: number;
}

/** The annotations to write, and the step that follows them. */
export function planDeployment(input: DeploymentInput): DeploymentPlan {
  const facts = deploymentFacts(input, { nowMs: 0 });
  const annotated: DeploymentFacts = { ...facts, annotate: [], revision: undefined, isComplete: true };
  const [intent] = planOf<DeploymentIntent>(deploymentMachine, annotated).intents;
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
