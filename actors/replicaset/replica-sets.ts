/**
 * ReplicaSets and ReplicationControllers: as many Pods as they want. A ReplicationController is read as a ReplicaSet
 * whose selector is a map. plan.ts plans each of them.
 */
import { type Controller, defineController } from '#actors/controllers/define-controller.ts';
import { CONTROLLER, type Informers } from '#actors/controllers/informers.ts';
import { createPods, deletePods, patchOf } from '#actors/controllers/pod-writes.ts';
import { owned } from '#actors/controllers/wakes.ts';
import { controllerOf, controllerReference, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ReplicaSet, ReplicationController } from '#src/api/objects/workloads.ts';
import { isActive } from '#src/api/pod-state.ts';
import { podFromTemplate } from '#src/api/pod-template.ts';
import { PODS, REPLICA_SETS, REPLICATION_CONTROLLERS, type ResourceRef } from '#src/api/resources.ts';
import type { Now, Plan } from '../plan.ts';
import { replicaSetMachine, type ReplicaSetState } from './life.ts';
import { planReplicaSet, type PodRef, type ReplicaSetInput } from './plan.ts';

interface ReplicaSetFacts extends Pick<ReplicaSetInput, 'related' | 'isController'> {
  readonly replicaSet: ReplicaSet;
  readonly pods: readonly Pod[];
}

type ReplicaSetIntent =
  | { readonly kind: 'claimPods'; readonly adopt: readonly PodRef[]; readonly release: readonly PodRef[] }
  | { readonly kind: 'createPods'; readonly count: number }
  | { readonly kind: 'deletePods'; readonly pods: readonly PodRef[] };

interface ReplicaSetSteps extends Plan<ReplicaSetIntent, ReplicaSetState> {
  readonly missing: number;
  readonly surplus: number;
}

/**
 * A ReplicaSet as its controller sees it: the numbers of plan.ts as one plan, and the states that are read from it.
 * A ReplicationController is read as a ReplicaSet.
 */
function planSteps(facts: ReplicaSetFacts, { nowMs, failure }: Now): ReplicaSetSteps {
  const plan = planReplicaSet({ ...facts, nowMs, failure: failureOf(failure) });
  const { adopt, release, missing, surplus, status, wakeAfterMs } = plan;
  const rest = { status, wakeAfterMs, missing, surplus: surplus.length };
  if (facts.replicaSet.metadata.deletionTimestamp !== undefined) return { ...rest, state: 'deleting', intents: [] };
  if (adopt.length + release.length > 0)
    return { ...rest, state: 'claiming', intents: [{ kind: 'claimPods', adopt, release }] };
  if (missing > 0) return { ...rest, state: 'scalingUp', intents: [{ kind: 'createPods', count: missing }] };
  if (surplus.length > 0) return { ...rest, state: 'scalingDown', intents: [{ kind: 'deletePods', pods: surplus }] };
  return { ...rest, state: 'settled', intents: [] };
}

function failureOf(failure: Now['failure']): ReplicaSetInput['failure'] {
  if (failure?.intent === 'createPods') return { reason: 'FailedCreate', message: failure.message };
  if (failure?.intent === 'deletePods') return { reason: 'FailedDelete', message: failure.message };
  return undefined;
}

interface Face<T> {
  readonly kind: 'ReplicaSet' | 'ReplicationController';
  readonly apiVersion: string;
  readonly resource: ResourceRef;
  readonly component: string;
  read: (object: T) => ReplicaSet;
}

export const replicaSets = controllerOfSets<ReplicaSet>({
  kind: 'ReplicaSet',
  apiVersion: 'apps/v1',
  resource: REPLICA_SETS,
  component: 'replicaset-controller',
  read: (set) => set,
});

export const replicationControllers = controllerOfSets<ReplicationController>({
  kind: 'ReplicationController',
  apiVersion: 'v1',
  resource: REPLICATION_CONTROLLERS,
  component: 'replication-controller',
  read: ({ spec, ...rest }) =>
    ({ ...rest, spec: { ...spec, selector: { matchLabels: spec?.selector ?? {} } } }) as ReplicaSet,
});

function controllerOfSets<T extends KubeObject>(face: Face<T>): Controller {
  const { kind, apiVersion, resource, component, read } = face;
  return defineController<T, ReplicaSetFacts, ReplicaSetSteps, ReplicaSetIntent>({
    kind,
    apiVersion,
    resource,
    component,
    wakes: [owned(PODS)],
    observe(object, informers) {
      const replicaSet = read(object);
      const { uid = '', namespace = '' } = replicaSet.metadata;
      return {
        replicaSet,
        pods: [
          ...informers.pods.byIndex(CONTROLLER, uid),
          ...informers.pods.byIndex(CONTROLLER, `orphan/${namespace}`),
        ],
        related: () => relatedPods(replicaSet, informers),
        isController: kind === 'ReplicationController',
      };
    },
    plan: planSteps,
    life: replicaSetMachine,
    perform: {
      async claimPods({ adopt, release }, act) {
        const owner = controllerReference({ ...act.object, apiVersion, kind });
        await act.write([
          ...adopt.map((metadata) => patchOf({ metadata }, { ownerReferences: [owner] })),
          ...release.map((metadata) =>
            patchOf({ metadata }, { ownerReferences: [{ $patch: 'delete', uid: owner.uid }] }),
          ),
        ]);
      },
      async createPods({ count }, act) {
        const { spec } = read(act.object);
        const owner = { ...act.object, apiVersion, kind };
        await createPods(
          act,
          Array.from({ length: count }, () => podFromTemplate(owner, spec?.template)),
        );
      },
      deletePods: ({ pods }, act) =>
        deletePods(
          act,
          pods.map((metadata) => ({ metadata })),
        ),
    },
  });
}

/** Active Pods of all ReplicaSets of its Deployment: in a rollout a node may be crowded by both templates. */
function relatedPods(replicaSet: ReplicaSet, informers: Informers): Pod[] {
  const parent = controllerOf(replicaSet)?.uid;
  const sets = parent === undefined ? [replicaSet] : informers.replicaSets.byIndex(CONTROLLER, parent);
  return sets.flatMap(({ metadata }) => informers.pods.byIndex(CONTROLLER, metadata.uid ?? '')).filter(isActive);
}
