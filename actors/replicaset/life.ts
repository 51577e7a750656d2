/** The state machine of a ReplicaSet or ReplicationController, which maintains its Pods until it is deleted. */
import { setupLifecycleMachine, type StateMachineArgs } from '../machine.ts';
import type { PodRef, ReplicaSetObservation } from './plan.ts';

export type ReplicaSetIntent =
  | { readonly kind: 'claimPods'; readonly adopt: readonly PodRef[]; readonly release: readonly PodRef[] }
  | { readonly kind: 'createPods'; readonly count: number }
  | { readonly kind: 'deletePods'; readonly pods: readonly PodRef[] };

interface Ramp {
  /** The number of Pods that the earlier batches of this slow start have created. */
  readonly created: number;
}

export const replicaSetMachine = setupLifecycleMachine<ReplicaSetObservation, ReplicaSetIntent, Ramp>()({
  id: 'replicaSet',
  intents: ['claimPods', 'createPods', 'deletePods'],
  context: { created: 0 },
  guards: {
    isDeleted: ({ event }) => event.facts.isDeleted,
    hasPodsToClaim: ({ event: { facts } }) => facts.adopt.length + facts.release.length > 0,
    hasTooFewPods: ({ event }) => event.facts.missing > 0,
    hasTooManyPods: ({ event }) => event.facts.surplus.length > 0,
    // Kubernetes always creates Pods in doubling batches (slow start). Here all Pods fit into one Raft proposal, so
    // slow start is used only after a failure.
    shouldStartSlowly: ({ context }) => context.failures > 0,
    needsAnotherBatch: (situation) => createdAfterBatch(situation) < situation.event.facts.missing,
  },
  actions: {
    claimPods: ({ event: { facts } }) => ({ kind: 'claimPods', adopt: facts.adopt, release: facts.release }),
    createPods: ({ event }) => ({ kind: 'createPods', count: event.facts.missing }),
    // Create batches of 1, 2, 4 … Pods, so that a quota does not reject 500 requests.
    createBatch: ({ context: { created }, event }) => ({
      kind: 'createPods',
      count: Math.min(created + 1, event.facts.missing - created),
    }),
    deletePods: ({ event }) => ({ kind: 'deletePods', pods: event.facts.surplus }),
  },
  updates: {
    startRamp: () => ({ created: 0 }),
    countBatch: (situation) => ({ created: createdAfterBatch(situation) }),
  },
  delays: { untilAvailable: ({ event }) => event.facts.wakeAfterMs },
  timers: ['untilAvailable'],
  states: {
    observing: {
      always: [
        { guard: 'isDeleted', target: 'deleting' },
        { guard: 'hasPodsToClaim', target: 'claiming' },
        { guard: 'hasTooFewPods', target: 'choosingPace' },
        { guard: 'hasTooManyPods', target: 'scalingDown' },
        { target: 'settled' },
      ],
    },
    choosingPace: {
      always: [{ guard: 'shouldStartSlowly', target: 'rampingUp', actions: ['startRamp'] }, { target: 'scalingUp' }],
    },
    claiming: { meta: {}, entry: ['claimPods'] },
    scalingUp: { meta: { waitsFor: ({ missing }) => `${missing} Pods to be created` }, entry: ['createPods'] },
    rampingUp: {
      meta: { waitsFor: ({ missing }) => `${missing} Pods to be created`, formerName: 'scalingUp' },
      entry: ['createBatch'],
      on: { DONE: [{ guard: 'needsAnotherBatch', target: 'rampingUp', reenter: true, actions: ['countBatch'] }] },
    },
    scalingDown: { meta: { waitsFor: ({ surplus }) => `${surplus.length} Pods to be deleted` }, entry: ['deletePods'] },
    settled: { meta: { isSettled: true }, entry: ['writeStatus'] },
    deleting: { meta: { waitsFor: 'its finalizers to be removed', next: [] }, entry: ['writeStatus'] },
  },
});

function createdAfterBatch({ context, event }: StateMachineArgs<ReplicaSetObservation, Ramp>): number {
  const intents = (event.intents ?? []) as readonly ReplicaSetIntent[];
  return intents.reduce((sum, intent) => sum + (intent.kind === 'createPods' ? intent.count : 0), context.created);
}
