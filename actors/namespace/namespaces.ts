/** The Namespace controller, which empties a deleted namespace and then removes it. The decisions are in plan.ts. */
import { type Controller, defineController } from '#actors/controllers/define-controller.ts';
import { BY_NAMESPACE_INDEX } from '#actors/controllers/informers.ts';
import type { ReconcileWakeSource } from '#actors/controllers/wakes.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import { NAMESPACES, PODS } from '#src/api/resources.ts';
import { NAMESPACE_STATES } from './life.ts';
import type { NamespaceSweep } from './namespace-content.ts';
import { sweepNamespace } from './namespace-sweep.ts';
import { type NamespaceInput, type NamespaceIntent, type NamespacePlan, planNamespace } from './plan.ts';

type Swept = Omit<NamespaceSweep, 'ageMs'>;

export const namespaceController: Controller = {
  reads: [NAMESPACES],
  host(context) {
    const { informers, clock } = context;
    /** The last sweep of each namespace that is being deleted. */
    const sweeps = new Map<string, Swept & { uid: string; atMs: number }>();
    informers.namespaces.onChange((type, { metadata: { name = '' } }) => {
      if (type === 'DELETED') sweeps.delete(name);
    });
    /**
     * Returns the age of the last sweep. Once the last Pod is gone the sweep counts as expired, so that the next one
     * starts at once.
     */
    const ageOf = (name: string, { atMs, remaining }: Swept & { atMs: number }): number => {
      const podsGone = (remaining['pods'] ?? 0) > 0 && informers.pods.byIndex(BY_NAMESPACE_INDEX, name).length === 0;
      return podsGone ? Number.MAX_SAFE_INTEGER : clock.monotonicMs() - atMs;
    };
    return defineController<Namespace, NamespaceInput, NamespacePlan, NamespaceIntent>({
      kind: 'Namespace',
      apiVersion: 'v1',
      resource: NAMESPACES,
      component: 'namespace-controller',
      wakes: [podsOfDeleted()],
      observe(namespace) {
        const { name = '', uid } = namespace.metadata;
        const swept = sweeps.get(name);
        const sweep = swept?.uid === uid && swept !== undefined ? { ...swept, ageMs: ageOf(name, swept) } : undefined;
        return { namespace, sweep };
      },
      plan: planNamespace,
      life: NAMESPACE_STATES,
      perform: {
        async deleteContent(_, act) {
          const { name = '', uid = '' } = act.object.metadata;
          const swept = await sweepNamespace(context, { name, uid, write: act.write });
          sweeps.set(name, { ...swept, uid, atMs: clock.monotonicMs() });
          // Reconcile again explicitly, because an empty namespace produces no further watch event.
          act.requeue();
        },
        async finalize(_, { object, write }) {
          const finalizers = (object.spec?.finalizers ?? []).filter((finalizer) => finalizer !== 'kubernetes');
          const finalized: Namespace = { ...object, spec: { ...object.spec, finalizers } };
          await write([{ verb: 'update', resource: NAMESPACES, subresource: 'finalize', object: finalized }]);
        },
      },
    }).host(context);
  },
};

function podsOfDeleted(): ReconcileWakeSource {
  return (informers, wake) => {
    informers.pods.onChange(
      informers.whileActive((type, pod, previous) => {
        const name = pod.metadata.namespace ?? '';
        if (informers.namespaces.get(undefined, name)?.metadata.deletionTimestamp !== undefined)
          wake(name, { resource: PODS, type, object: pod, previous });
      }),
    );
  };
}
