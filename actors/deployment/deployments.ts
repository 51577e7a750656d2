/** The Deployment controller, which maintains a ReplicaSet for each template. The decisions are in life.ts. */
import type { IntentContext } from '#actors/controllers/intent-context.ts';
import { defineStateMachineController } from '#actors/controllers/define-controller.ts';
import { BY_CONTROLLER_INDEX } from '#actors/controllers/informers.ts';
import { type ReconcileWakeSource, wakeOwnerOf } from '#actors/controllers/wakes.ts';
import { deploymentSizeAnnotations } from '#actors/deployment/sizes.ts';
import { isApiError } from '#src/api/api-error.ts';
import { controllerOf, controllerReference } from '#src/api/object.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { DEPLOYMENTS, REPLICA_SETS } from '#src/api/resources.ts';
import { DEPLOYMENT_REVISION_ANNOTATION } from '#src/api/well-known.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Write } from '#src/client/client.ts';
import { type DeploymentInput, observeDeployment } from './facts.ts';
import { type DeploymentIntent, deploymentMachine } from './life.ts';

const HEAD = { apiVersion: 'apps/v1', kind: 'Deployment' };

/**
 * Wakes a Deployment when one of its Pods terminates. The Recreate strategy waits for the last old Pod; other
 * strategies read only the statuses of ReplicaSets.
 */
const podsThatEnd: ReconcileWakeSource = (informers, wake) => {
  informers.pods.onChange(
    informers.whileActive((type, pod) => {
      const owner = controllerOf(pod);
      if (type === 'ADDED' || owner?.kind !== 'ReplicaSet') return;
      const { namespace = '' } = pod.metadata;
      const set = informers.replicaSets.get(namespace, owner.name);
      const parent = set === undefined ? undefined : controllerOf(set);
      if (parent?.kind !== HEAD.kind) return;
      const deployment = informers.deployments.get(namespace, parent.name);
      if (deployment?.spec?.strategy?.type === 'Recreate') wake(`${namespace}/${parent.name}`);
    }),
  );
};

export const deploymentController = defineStateMachineController<Deployment, DeploymentInput, DeploymentIntent>({
  ...HEAD,
  resource: DEPLOYMENTS,
  component: 'deployment-controller',
  wakes: [wakeOwnerOf(REPLICA_SETS), podsThatEnd],
  observe(deployment, informers) {
    const { uid = '', namespace = '' } = deployment.metadata;
    const replicaSets = informers.replicaSets.byIndex(BY_CONTROLLER_INDEX, uid);
    const waitsForPods = deployment.spec?.strategy?.type === 'Recreate';
    return {
      deployment,
      replicaSets,
      orphans: informers.replicaSets.byIndex(BY_CONTROLLER_INDEX, `orphan/${namespace}`),
      pods: waitsForPods
        ? replicaSets.flatMap(({ metadata }) => informers.pods.byIndex(BY_CONTROLLER_INDEX, metadata.uid ?? ''))
        : [],
      isTaken: (name) => informers.replicaSets.get(namespace, name) !== undefined,
    };
  },
  facts: observeDeployment,
  machine: deploymentMachine,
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
        const body = { metadata: { annotations: { [DEPLOYMENT_REVISION_ANNOTATION]: revision } } };
        writes.push({ verb: 'patch', resource: DEPLOYMENTS, namespace, name, patch: { type: 'merge', body } });
      }
      await act.write(writes);
    },
    async createReplicaSet({ replicaSet }, act) {
      const { name = '', namespace = '' } = replicaSet.metadata;
      try {
        await act.write([{ verb: 'create', resource: REPLICA_SETS, namespace, object: replicaSet }]);
      } catch (error) {
        // The existing ReplicaSet either belongs to this Deployment and is not in the cache yet, or has another owner.
        // The next reconcile determines which case applies.
        if (isApiError(error, 'AlreadyExists')) return;
        const message = `Failed to create new replica set "${name}": ${errorMessageOf(error)}`;
        act.note({ type: 'Warning', reason: 'ReplicaSetCreateError', message });
        throw error;
      }
      noteScaled(act, { name, from: 0, to: replicaSet.spec?.replicas ?? 1 });
    },
    async scaleReplicaSets({ steps }, act) {
      const annotations = deploymentSizeAnnotations(act.object);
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

/** Builds a patch of one of the Deployment's ReplicaSets. */
function patch(
  act: IntentContext<Deployment>,
  name: string,
  body: object,
  type: 'merge' | 'strategic' = 'merge',
): Write {
  const { namespace = '' } = act.object.metadata;
  return { verb: 'patch', resource: REPLICA_SETS, namespace, name, patch: { type, body } };
}

function noteScaled(
  act: IntentContext<Deployment>,
  { name, from, to }: { name: string; from: number; to: number },
): void {
  if (from === to) return;
  const message = `Scaled ${to > from ? 'up' : 'down'} replica set ${name} from ${from} to ${to}`;
  act.note({ type: 'Normal', reason: 'ScalingReplicaSet', message });
}
