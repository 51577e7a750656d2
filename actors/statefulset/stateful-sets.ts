/**
 * The StatefulSet controller, whose Pods have stable names and their own claims. The decisions are in
 * actors/statefulset/plan.ts.
 */
import type { IntentContext } from '#actors/controllers/intent-context.ts';
import { type ReconcileWakeSource, wakeOwnerOf } from '#actors/controllers/wakes.ts';
import type {
  StatefulPodToCreate,
  StatefulSetInput,
  StatefulSetIntent,
  StatefulSetPlan,
} from '#actors/statefulset/facts.ts';
import { STATEFUL_POD_STATES, STATEFUL_SET_STATES } from '#actors/statefulset/life.ts';
import { planStatefulSet } from '#actors/statefulset/plan.ts';
import { statefulSetAsOwner } from '#actors/statefulset/identity.ts';
import { controllerReference, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import type { StatefulSet } from '#src/api/objects/workloads.ts';
import { type ResourceRef, CONTROLLER_REVISIONS, PODS, STATEFUL_SETS, VOLUME_CLAIMS } from '#src/api/resources.ts';
import type { Write } from '#src/client/client.ts';
import { defineController } from '#actors/controllers/define-controller.ts';
import { BY_CONTROLLER_INDEX, BY_NAMESPACE_INDEX } from '#actors/controllers/informers.ts';
import { observeControllerRevisions, revisionIntentHandlers } from '#actors/controllers/revisions.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';

export const statefulSetController = defineController<
  StatefulSet,
  StatefulSetInput,
  StatefulSetPlan,
  StatefulSetIntent
>({
  kind: 'StatefulSet',
  apiVersion: 'apps/v1',
  resource: STATEFUL_SETS,
  component: 'statefulset-controller',
  reads: [CONTROLLER_REVISIONS, VOLUME_CLAIMS],
  wakes: [wakeOwnerOf(PODS), wakeOwnerOf(CONTROLLER_REVISIONS), ownClaims()],
  observe(set, informers) {
    const { namespace = '', uid = '' } = set.metadata;
    const claims = informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS);
    return {
      set,
      pods: [
        ...informers.pods.byIndex(BY_CONTROLLER_INDEX, uid),
        ...informers.pods.byIndex(BY_CONTROLLER_INDEX, `orphan/${namespace}`),
      ],
      claimOf: (name) => claims.get(namespace, name),
      ...observeControllerRevisions(set, informers),
    };
  },
  plan: planStatefulSet,
  life: STATEFUL_SET_STATES,
  partLife: STATEFUL_POD_STATES,
  perform: {
    ...revisionIntentHandlers<StatefulSet>({ apiVersion: 'apps/v1', kind: 'StatefulSet' }),
    async claimPods({ adopt, disown }, act) {
      const owner = controllerReference(statefulSetAsOwner(act.object));
      await act.write([
        ...adopt.map((pod) => patch(PODS, pod, { ownerReferences: [owner] })),
        ...disown.map((pod) => patch(PODS, pod, { ownerReferences: [{ $patch: 'delete', uid: owner.uid }] })),
      ]);
    },
    createPods: ({ pods }, act) => createPods(act, pods),
    async deletePods({ pods, ended }, act) {
      if (ended) for (const pod of pods) noteEnded(act, pod);
      await all(pods, (pod) => withEvent(act, 'delete', `Pod ${pod.metadata.name ?? ''}`, [deletion(pod)]));
    },
    async labelPods({ pods }, act) {
      await act.write(pods.map(({ pod, labels }) => patch(PODS, pod, { labels })));
    },
    async createClaims({ missing }, act) {
      await all(missing, ({ pod, claim }) => createClaim(act, pod, claim));
    },
    async ownClaims({ claims }, act) {
      // A merge patch replaces the whole ownerReferences list, so require the resourceVersion that was read.
      await act.write(
        claims.map(({ claim, ownerReferences }): Write => {
          const { resourceVersion = '' } = claim.metadata;
          return patch(VOLUME_CLAIMS, claim, { resourceVersion, ownerReferences }, 'merge');
        }),
      );
    },
  },
});

/**
 * Creates all Pods in one batch. If the last attempt failed, it uses batches of doubling size instead (slow start), so
 * that an exhausted quota does not have to reject up to 500 requests.
 */
async function createPods(act: IntentContext<StatefulSet>, pods: readonly StatefulPodToCreate[]): Promise<void> {
  let lot = act.failures > 0 ? 1 : pods.length;
  for (let made = 0; made < pods.length; made += lot, lot *= 2) {
    await all(pods.slice(made, made + lot), async ({ pod, claims }) => {
      await all(claims, (claim) => createClaim(act, pod, claim));
      const { namespace = '', name = '' } = pod.metadata;
      await withEvent(act, 'create', `Pod ${name}`, [{ verb: 'create', resource: PODS, namespace, object: pod }]);
    });
  }
}

async function createClaim(act: IntentContext<StatefulSet>, pod: Pod, claim: PersistentVolumeClaim): Promise<void> {
  const { namespace = '', name = '' } = claim.metadata;
  const what = `Claim ${name} Pod ${pod.metadata.name ?? ''}`;
  await withEvent(act, 'create', what, [{ verb: 'create', resource: VOLUME_CLAIMS, namespace, object: claim }]);
}

/** Performs a step, and records its result as an Event. */
async function withEvent(
  act: IntentContext<StatefulSet>,
  verb: 'create' | 'delete',
  what: string,
  writes: readonly Write[],
): Promise<void> {
  const text = `${verb} ${what} in StatefulSet ${act.object.metadata.name ?? ''}`;
  const done = verb === 'create' ? 'Create' : 'Delete';
  try {
    await act.write(writes);
  } catch (error) {
    const why = error instanceof Error ? error.message : '';
    act.note({ type: 'Warning', reason: `Failed${done}`, message: `${text} failed error: ${why}` });
    throw error;
  }
  const end = what.startsWith('Claim') ? 'success' : 'successful';
  act.note({ type: 'Normal', reason: `Successful${done}`, message: `${text} ${end}` });
}

function noteEnded({ object, note }: IntentContext<StatefulSet>, { metadata, status }: Pod): void {
  const set = `StatefulSet ${object.metadata.namespace ?? ''}/${object.metadata.name ?? ''}`;
  const name = metadata.name ?? '';
  if (status?.phase === 'Failed')
    note({ type: 'Warning', reason: 'RecreatingFailedPod', message: `${set} is recreating failed Pod ${name}` });
  else
    note({ type: 'Normal', reason: 'RecreatingTerminatedPod', message: `${set} is recreating terminated Pod ${name}` });
}

/** Runs `act` for all items, and then throws the first error, if any. */
async function all<T>(items: readonly T[], act: (item: T) => Promise<void>): Promise<void> {
  const results = await Promise.allSettled(items.map(act));
  for (const result of results) if (result.status === 'rejected') throw result.reason;
}

/** Builds a metadata patch. The uid makes it a no-op for another object of the same name. */
function patch(
  resource: ResourceRef,
  { metadata }: KubeObject,
  change: object,
  type: 'merge' | 'strategic' = 'strategic',
): Write {
  const { namespace = '', name = '', uid = '' } = metadata ?? {};
  return { verb: 'patch', resource, namespace, name, patch: { type, body: { metadata: { uid, ...change } } } };
}

function deletion({ metadata }: Pod): Write {
  const { namespace = '', name = '', uid = '' } = metadata;
  return { verb: 'delete', resource: PODS, namespace, name, options: { preconditions: { uid } } };
}

/**
 * Wakes a StatefulSet when one of its claims is created, is deleted or changes owners. Binding is the scheduler's
 * concern.
 */
function ownClaims(): ReconcileWakeSource {
  return (informers, wake) => {
    informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS).onChange((type, claim, previous) => {
      const { deletionTimestamp, ownerReferences } = claim.metadata;
      const isSame =
        type === 'MODIFIED' &&
        previous?.metadata.deletionTimestamp === deletionTimestamp &&
        JSON.stringify(previous?.metadata.ownerReferences) === JSON.stringify(ownerReferences);
      if (isSame) return;
      const sets = informers
        .whole<StatefulSet>(STATEFUL_SETS)
        .byIndex(BY_NAMESPACE_INDEX, claim.metadata.namespace ?? '');
      for (const set of sets) {
        const ends = `-${set.metadata.name ?? ''}-`;
        const isIts = (set.spec?.volumeClaimTemplates ?? []).some(({ metadata }) =>
          claim.metadata.name?.startsWith(`${metadata.name ?? ''}${ends}`),
        );
        if (isIts) wake(objectCacheKey(set));
      }
    });
  };
}
