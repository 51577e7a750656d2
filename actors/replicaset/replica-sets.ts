/**
 * The controllers for ReplicaSets and ReplicationControllers, which maintain the desired number of Pods. A
 * ReplicationController is treated as a ReplicaSet whose selector is a map. The decisions are in life.ts.
 */
import { type Controller, defineStateMachineController } from '#actors/controllers/define-controller.ts';
import { BY_CONTROLLER_INDEX, type Informers } from '#actors/controllers/informers.ts';
import { buildPodMetadataPatch, createPodsAtOnce, deletePods } from '#actors/controllers/pod-writes.ts';
import { wakeOwnerOf } from '#actors/controllers/wakes.ts';
import { controllerOf, controllerReference, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ReplicaSet, ReplicationController } from '#src/api/objects/workloads.ts';
import { isPodActive } from '#src/api/pod-state.ts';
import { podFromTemplate } from '#src/api/pod-template.ts';
import { PODS, REPLICA_SETS, REPLICATION_CONTROLLERS, type ResourceRef } from '#src/api/resources.ts';
import type { ReconcilePlanContext } from '../plan.ts';
import { type ReplicaSetIntent, replicaSetMachine } from './life.ts';
import { planReplicaSet, type ReplicaSetInput } from './plan.ts';

type Observed = Omit<ReplicaSetInput, 'nowMs' | 'failure'>;

function failureOf(failure: ReconcilePlanContext['failure']): ReplicaSetInput['failure'] {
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

export const replicaSetController = controllerOfSets<ReplicaSet>({
  kind: 'ReplicaSet',
  apiVersion: 'apps/v1',
  resource: REPLICA_SETS,
  component: 'replicaset-controller',
  read: (set) => set,
});

export const replicationControllerManager = controllerOfSets<ReplicationController>({
  kind: 'ReplicationController',
  apiVersion: 'v1',
  resource: REPLICATION_CONTROLLERS,
  component: 'replication-controller',
  read: ({ spec, ...rest }) =>
    ({ ...rest, spec: { ...spec, selector: { matchLabels: spec?.selector ?? {} } } }) as ReplicaSet,
});

function controllerOfSets<T extends KubeObject>(face: Face<T>): Controller {
  const { kind, apiVersion, resource, component, read } = face;
  return defineStateMachineController<T, Observed, ReplicaSetIntent>({
    kind,
    apiVersion,
    resource,
    component,
    wakes: [wakeOwnerOf(PODS)],
    observe(object, informers) {
      const replicaSet = read(object);
      const { uid = '', namespace = '' } = replicaSet.metadata;
      return {
        replicaSet,
        pods: [
          ...informers.pods.byIndex(BY_CONTROLLER_INDEX, uid),
          ...informers.pods.byIndex(BY_CONTROLLER_INDEX, `orphan/${namespace}`),
        ],
        related: () => relatedPods(replicaSet, informers),
        isController: kind === 'ReplicationController',
      };
    },
    facts: (observed, { nowMs, failure }) => planReplicaSet({ ...observed, nowMs, failure: failureOf(failure) }),
    machine: replicaSetMachine,
    perform: {
      async claimPods({ adopt, release }, act) {
        const owner = controllerReference({ ...act.object, apiVersion, kind });
        await act.write([
          ...adopt.map((metadata) => buildPodMetadataPatch({ metadata }, { ownerReferences: [owner] })),
          ...release.map((metadata) =>
            buildPodMetadataPatch({ metadata }, { ownerReferences: [{ $patch: 'delete', uid: owner.uid }] }),
          ),
        ]);
      },
      async createPods({ count }, act) {
        const { spec } = read(act.object);
        const owner = { ...act.object, apiVersion, kind };
        await createPodsAtOnce(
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

/**
 * Returns the active Pods of all ReplicaSets of the same Deployment, since during a rollout Pods of both templates
 * share nodes.
 */
function relatedPods(replicaSet: ReplicaSet, informers: Informers): Pod[] {
  const parent = controllerOf(replicaSet)?.uid;
  const sets = parent === undefined ? [replicaSet] : informers.replicaSets.byIndex(BY_CONTROLLER_INDEX, parent);
  return sets
    .flatMap(({ metadata }) => informers.pods.byIndex(BY_CONTROLLER_INDEX, metadata.uid ?? ''))
    .filter(isPodActive);
}
