/** Deployments: a ReplicaSet for each template. actors/deployment/deployments.ts plans each of them. */
import {
  sizeAnnotations,
  isScalingEvent,
  proportionalScale,
  scaleDownOld,
  scaleUpNew,
  sizedForOther,
  step,
  wanted,
  annotations,
  makeReplicaSet,
  newReplicaSet,
  prunable,
  type ScaleStep,
  type AnnotateStep,
} from '#actors/deployment/sizes.ts';
import { isApiError } from '#src/api/api-error.ts';
import { controllerOf, controllerReference, isConditionTrue } from '#src/api/object.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import type { Write } from '#src/client/client.ts';
import { REVISION_ANNOTATION } from '#src/api/well-known.ts';
import { messageOf } from '#src/base/fault.ts';
import { defineController, owned, type Act, type Wake } from '#actors/controllers/define-controller.ts';
import { CONTROLLER } from '#actors/controllers/informers.ts';
import { DEPLOYMENTS, REPLICA_SETS } from '#src/api/resources.ts';
import type { Now, Plan } from '../plan.ts';
import { planStatus, type StatusPlan } from './status.ts';
import { setup } from 'xstate';
import type { AboutState, StateOf } from '../life.ts';
import { labelSelectorMatcher } from '#src/api/selectors.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { hasEnded } from '#src/api/pod-state.ts';

// The life of a Deployment: one rollout after the other, until it is deleted.

/** The facts of a rollout that its messages to people contain. */
interface Rollout {
  /** Old Pods that have to end first. */
  readonly draining: number;
  readonly counts: { readonly updatedReplicas?: number; readonly availableReplicas?: number };
}

export const deploymentMachine = setup({ types: { meta: {} as AboutState<Rollout> } }).createMachine({
  id: 'deployment',
  initial: 'lasting',
  states: {
    lasting: {
      initial: 'complete',
      on: {
        REPLICA_SETS_TO_ADOPT_OR_RELEASE: '.claiming',
        HISTORY_CHANGED: '.annotating',
        NEW_TEMPLATE: '.creating',
        REPLICAS_TO_MOVE: '.scaling',
        HISTORY_TOO_LONG: '.pruning',
        PAUSED: '.paused',
        OLD_PODS_REMAIN: '.draining',
        DEADLINE_EXCEEDED: '.stalled',
        PODS_UNAVAILABLE: '.waiting',
        ALL_AVAILABLE: '.complete',
        DELETED: 'deleting',
      },
      states: {
        claiming: {},
        annotating: {},
        creating: {},
        scaling: {},
        pruning: {},
        paused: { meta: { waitsFor: 'the rollout to be resumed' } },
        draining: { meta: { waitsFor: ({ draining }) => `${draining} old Pods to terminate` } },
        stalled: { meta: { waitsFor: 'progress; its progress deadline is exceeded' } },
        waiting: {
          meta: {
            waitsFor: ({ counts: { updatedReplicas = 0, availableReplicas = 0 } }) =>
              `Pods to become available (${updatedReplicas} updated, ${availableReplicas} available)`,
          },
        },
        complete: { meta: { isSettled: true } },
      },
    },
    deleting: { meta: { waitsFor: 'its finalizers to be removed' } },
  },
});

type DeploymentState = StateOf<typeof deploymentMachine>;

// Plans a Deployment: chooses its own ReplicaSets, the replicas of each, and the old ones to delete. Pure.
// After kubernetes/pkg/controller/deployment (rolling.go, recreate.go, sync.go), 1.36.
// Read next: sizes.ts (the numbers, templates and revisions).

export { fenceposts, proportionalScale } from './sizes.ts';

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

interface DeploymentInput {
  deployment: Deployment;
  /** Controlled by it. */
  replicaSets: readonly ReplicaSet[];
  /** ReplicaSets of its namespace without a controller. */
  orphans?: readonly ReplicaSet[];
  /** Controlled by these ReplicaSets; needed for Recreate only. */
  pods?: readonly Pod[];
  /** Returns true if any ReplicaSet in the namespace has this name, whoever owns it. */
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
    // ReplicaSets whose size stays are annotated with the new total too, or this would stay a scaling event for ever.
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

type DeploymentIntent =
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

type DeploymentSteps = Plan<DeploymentIntent, DeploymentState> & Rollout;

/**
 * A Deployment as its controller sees it: a ReplicaSet for each template, replicas moved from the old ones to the new one.
 * The steps of deployments.ts and the status of status.ts as one plan, and the states that are read from it.
 */
function planSteps(input: DeploymentInput, { nowMs, failure }: Now): DeploymentSteps {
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

const HEAD = { apiVersion: 'apps/v1', kind: 'Deployment' };

/** A Recreate waits for the last old Pod; every other strategy reads the statuses of ReplicaSets only. */
const podsThatEnd: Wake = (informers, wake) => {
  informers.pods.onChange((type, pod) => {
    const owner = controllerOf(pod);
    if (type === 'ADDED' || owner?.kind !== 'ReplicaSet') return;
    const { namespace = '' } = pod.metadata;
    const set = informers.replicaSets.get(namespace, owner.name);
    const parent = set === undefined ? undefined : controllerOf(set);
    if (parent?.kind !== HEAD.kind) return;
    const deployment = informers.deployments.get(namespace, parent.name);
    if (deployment?.spec?.strategy?.type === 'Recreate') wake(`${namespace}/${parent.name}`);
  });
};

export const deployments = defineController<Deployment, DeploymentInput, DeploymentSteps, DeploymentIntent>({
  ...HEAD,
  resource: DEPLOYMENTS,
  component: 'deployment-controller',
  wakes: [owned(REPLICA_SETS), podsThatEnd],
  observe(deployment, informers) {
    const { uid = '', namespace = '' } = deployment.metadata;
    const replicaSets = informers.replicaSets.byIndex(CONTROLLER, uid);
    const waitsForPods = deployment.spec?.strategy?.type === 'Recreate';
    return {
      deployment,
      replicaSets,
      orphans: informers.replicaSets.byIndex(CONTROLLER, `orphan/${namespace}`),
      pods: waitsForPods
        ? replicaSets.flatMap(({ metadata }) => informers.pods.byIndex(CONTROLLER, metadata.uid ?? ''))
        : [],
      isTaken: (name) => informers.replicaSets.get(namespace, name) !== undefined,
    };
  },
  plan: planSteps,
  life: deploymentMachine,
  perform: {
    async claimReplicaSets({ adopt, release }, act) {
      const owner = controllerReference({ ...act.object, ...HEAD });
      const claim = (uid: string, reference: object) => ({ uid, ownerReferences: [reference] });
      await act.write([
        ...adopt.map(({ name, uid }) => patch(act, name, { metadata: claim(uid, owner) }, 'strategic')),
        ...release.map(({ name, uid }) =>
          patch(act, name, { metadata: claim(uid, { $patch: 'delete', uid: owner.uid }) }, 'strategic'),
        ),
      ]);
    },
    async annotate({ replicaSets, revision }, act) {
      const writes = replicaSets.map(({ name, annotations, minReadySeconds }) => {
        const spec = minReadySeconds === undefined ? {} : { spec: { minReadySeconds } };
        return patch(act, name, { metadata: { annotations }, ...spec });
      });
      if (revision !== undefined) {
        const { namespace = '', name = '' } = act.object.metadata;
        const body = { metadata: { annotations: { [REVISION_ANNOTATION]: revision } } };
        writes.push({ verb: 'patch', resource: DEPLOYMENTS, namespace, name, patch: { type: 'merge', body } });
      }
      await act.write(writes);
    },
    async createReplicaSet({ replicaSet }, act) {
      const { name = '', namespace = '' } = replicaSet.metadata;
      try {
        await act.write([{ verb: 'create', resource: REPLICA_SETS, namespace, object: replicaSet }]);
      } catch (error) {
        // Our own that is not seen yet, or another's: the next plan sees whose.
        if (isApiError(error, 'AlreadyExists')) return;
        const message = `Failed to create new replica set "${name}": ${messageOf(error)}`;
        act.note({ type: 'Warning', reason: 'ReplicaSetCreateError', message });
        throw error;
      }
      noteScaled(act, { name, from: 0, to: replicaSet.spec?.replicas ?? 1 });
    },
    async scaleReplicaSets({ steps }, act) {
      const annotations = sizeAnnotations(act.object);
      await act.write(
        steps.map(({ name, to }) => patch(act, name, { metadata: { annotations }, spec: { replicas: to } })),
      );
      for (const step of steps) noteScaled(act, step);
    },
    async deleteReplicaSets({ names }, act) {
      const { namespace = '' } = act.object.metadata;
      await act.write(names.map((name) => ({ verb: 'delete', resource: REPLICA_SETS, namespace, name })));
    },
  },
});

/** A write to one of its ReplicaSets. */
function patch(act: Act<Deployment>, name: string, body: object, type: 'merge' | 'strategic' = 'merge'): Write {
  const { namespace = '' } = act.object.metadata;
  return { verb: 'patch', resource: REPLICA_SETS, namespace, name, patch: { type, body } };
}

function noteScaled(act: Act<Deployment>, { name, from, to }: { name: string; from: number; to: number }): void {
  if (from === to) return;
  const message = `Scaled ${to > from ? 'up' : 'down'} replica set ${name} from ${from} to ${to}`;
  act.note({ type: 'Normal', reason: 'ScalingReplicaSet', message });
}
