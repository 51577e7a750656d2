/** Namespaces: one that is deleted is emptied, then removed. actors/namespace/namespaces.ts plans each of them. */
import type { Namespace, NamespaceCondition } from '#src/api/objects/namespace.ts';
import { defineController, type Controller, type Wake } from '#actors/controllers/define-controller.ts';
import { NAMESPACE } from '#actors/controllers/informers.ts';
import type { Sweep } from './namespace-content.ts';
import { sweepNamespace } from './namespace-sweep.ts';
import { NAMESPACES, PODS } from '#src/api/resources.ts';
import { deepEqual, formatTime } from '#src/api/object.ts';
import type { Now, Plan } from '../plan.ts';
import { setup } from 'xstate';
import type { AboutState, StateOf } from '../life.ts';

type Swept = Omit<Sweep, 'ageMs'>;

export const namespaces: Controller = {
  reads: [NAMESPACES],
  host(context) {
    const { informers, clock } = context;
    /** The last sweep of each namespace that is being deleted. */
    const sweeps = new Map<string, Swept & { uid: string; atMs: number }>();
    informers.namespaces.onChange((type, { metadata: { name = '' } }) => {
      if (type === 'DELETED') sweeps.delete(name);
    });
    /**
     * The age of the last sweep. Once the last Pod has gone the sweep counts as old, since waiting for the next one would only
     * cost time.
     */
    const ageOf = (name: string, { atMs, remaining }: Swept & { atMs: number }): number => {
      const podsGone = (remaining['pods'] ?? 0) > 0 && informers.pods.byIndex(NAMESPACE, name).length === 0;
      return podsGone ? Number.MAX_SAFE_INTEGER : clock.monotonicMs() - atMs;
    };
    return defineController<Namespace, NamespaceFacts, NamespacePlan, NamespaceIntent>({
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
      life: namespaceMachine,
      perform: {
        async deleteContent(_, act) {
          const { name = '', uid = '' } = act.object.metadata;
          const swept = await sweepNamespace(context, { name, uid, write: act.write });
          sweeps.set(name, { ...swept, uid, atMs: clock.monotonicMs() });
          // An empty namespace brings no further change.
          act.lookAgain();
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

function podsOfDeleted(): Wake {
  return (informers, wake) => {
    informers.pods.onChange((type, pod, previous) => {
      const name = pod.metadata.namespace ?? '';
      if (informers.namespaces.get(undefined, name)?.metadata.deletionTimestamp !== undefined)
        wake(name, { resource: PODS, type, object: pod, previous });
    });
  };
}

// Plans the deletion of a Namespace. Pure. Its content is deleted in bounded sweeps, and the result of a sweep is among the
// facts; once nothing is left, the registry may remove the Namespace.

/** The time between two sweeps of a namespace whose content does not go by itself. */
export const SWEEP_AGAIN_MS = 5_000;

interface NamespaceFacts {
  readonly namespace: Namespace;
  readonly sweep: Sweep | undefined;
}

type NamespaceIntent = { readonly kind: 'deleteContent' } | { readonly kind: 'finalize' };

type NamespacePlan = Plan<NamespaceIntent, NamespaceState> & Content;

export function planNamespace({ namespace, sweep }: NamespaceFacts, { nowMs }: Pick<Now, 'nowMs'>): NamespacePlan {
  const left = { remaining: sweep?.remaining ?? {}, undiscovered: sweep?.undiscovered ?? [] };
  const { metadata, spec, status } = namespace;
  if (metadata.deletionTimestamp === undefined) return { state: 'active', ...left, intents: [] };
  if (spec?.finalizers?.includes('kubernetes') !== true) return { state: 'finalized', ...left, intents: [] };
  if (sweep !== undefined && isEmpty(sweep)) return { state: 'finalizing', ...left, intents: [{ kind: 'finalize' }] };
  if (sweep === undefined || sweep.ageMs >= SWEEP_AGAIN_MS)
    return { state: 'emptying', ...left, intents: [{ kind: 'deleteContent' }] };
  const conditions = namespaceConditions(namespace, sweep, nowMs);
  return {
    state: 'waiting',
    ...left,
    intents: [],
    wakeAfterMs: SWEEP_AGAIN_MS - sweep.ageMs,
    ...(conditions === undefined ? {} : { status: { ...status, phase: 'Terminating', conditions } }),
  };
}

/** The conditions of a Namespace being deleted, in Kubernetes' words; undefined when stored so already. */
export function namespaceConditions(
  namespace: Namespace,
  sweep: Sweep,
  nowMs: number,
): NamespaceCondition[] | undefined {
  const resources = Object.entries(sweep.remaining).filter(([, count]) => count > 0);
  const finalizers = Object.entries(sweep.finalizers).filter(([, count]) => count > 0);
  const say = (type: string, status: boolean, reason: string, message: string): NamespaceCondition => {
    const before = namespace.status?.conditions?.find((condition) => condition.type === type);
    const value = status ? 'True' : 'False';
    const lastTransitionTime = before?.status === value ? before.lastTransitionTime : undefined;
    return { type, status: value, lastTransitionTime: lastTransitionTime ?? formatTime(nowMs), reason, message };
  };
  const conditions = [
    sweep.undiscovered.length === 0
      ? say('NamespaceDeletionDiscoveryFailure', false, 'ResourcesDiscovered', 'All resources successfully discovered')
      : say(
          'NamespaceDeletionDiscoveryFailure',
          true,
          'DiscoveryFailed',
          `Discovery failed for some groups, ${sweep.undiscovered.length} failing: unable to retrieve the complete list of server APIs: ${sweep.undiscovered.map((name) => `${name}: stale GroupVersion discovery: ${name}`).join(', ')}`,
        ),
    say(
      'NamespaceDeletionGroupVersionParsingFailure',
      false,
      'ParsedGroupVersions',
      'All legacy kube types successfully parsed',
    ),
    sweep.failures.length === 0
      ? say(
          'NamespaceDeletionContentFailure',
          false,
          'ContentDeleted',
          'All content successfully deleted, may be waiting on finalization',
        )
      : say(
          'NamespaceDeletionContentFailure',
          true,
          'ContentDeletionFailed',
          `Failed to delete all resource types, ${sweep.failures.length} remaining: ${sweep.failures.join(', ')}`,
        ),
    resources.length === 0
      ? say('NamespaceContentRemaining', false, 'ContentRemoved', 'All content successfully removed')
      : say(
          'NamespaceContentRemaining',
          true,
          'SomeResourcesRemain',
          `Some resources are remaining: ${resources.map(([name, count]) => `${dotted(name)} has ${count} resource instances`).join(', ')}`,
        ),
    finalizers.length === 0
      ? say(
          'NamespaceFinalizersRemaining',
          false,
          'ContentHasNoFinalizers',
          'All content-preserving finalizers finished',
        )
      : say(
          'NamespaceFinalizersRemaining',
          true,
          'SomeFinalizersRemain',
          `Some content in the namespace has finalizers remaining: ${finalizers.map(([name, count]) => `${name} in ${count} resource instances`).join(', ')}`,
        ),
  ];
  return deepEqual(namespace.status?.conditions ?? [], conditions) ? undefined : conditions;
}

/** Kubernetes writes resource and group with a dot between, also where the group is empty. */
function dotted(name: string): string {
  return name.includes('.') ? name : `${name}.`;
}

/** Returns true if every API server answered and no content was found. */
function isEmpty({ remaining, failures, undiscovered }: Sweep): boolean {
  return total(remaining) === 0 && failures.length === 0 && undiscovered.length === 0;
}

function total(counts: Readonly<Record<string, number>>): number {
  return Object.values(counts).reduce((sum, count) => sum + count, 0);
}

// The life of a Namespace: a deleted namespace is emptied and never used again.

/** The objects that the last sweep found, by resource, and the other API servers that did not answer. */
interface Content {
  readonly remaining: Readonly<Record<string, number>>;
  readonly undiscovered: readonly string[];
}

export const namespaceMachine = setup({ types: { meta: {} as AboutState<Content> } }).createMachine({
  id: 'namespace',
  initial: 'active',
  states: {
    active: { meta: { isSettled: true }, on: { DELETED: 'emptying' } },
    emptying: {
      meta: { waitsFor: 'its content to be deleted' },
      on: { CONTENT_REMAINS: 'waiting', EMPTY: 'finalizing' },
    },
    waiting: {
      meta: { waitsFor: (content) => `its content to be deleted: ${wordsOf(content)}` },
      on: { TIME_TO_LOOK_AGAIN: 'emptying', EMPTY: 'finalizing' },
    },
    finalizing: {
      meta: { waitsFor: 'its finalizer to be removed' },
      on: { CONTENT_FOUND: 'emptying', FINALIZED: 'finalized' },
    },
    finalized: { meta: { waitsFor: 'the finalizers that others have set on it' } },
  },
});

type NamespaceState = StateOf<typeof namespaceMachine>;

function wordsOf({ remaining, undiscovered }: Content): string {
  return [
    ...Object.entries(remaining).map(([name, count]) => `${count} ${name}`),
    ...undiscovered.map((name) => `what the API server of ${name} has, which does not answer`),
  ].join(', ');
}
