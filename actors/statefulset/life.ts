/** The lives of a StatefulSet and of the Pod at one of its ordinals. */
import { setup } from 'xstate';
import type { Pod } from '#src/api/objects/pod.ts';
import { hasEnded, isEnding } from '#src/api/pod-state.ts';
import type { AboutState, StateOf } from '../life.ts';

export const statefulSetMachine = setup({
  types: { meta: {} as AboutState<{ waitsFor?: string | undefined }> },
}).createMachine({
  id: 'statefulSet',
  initial: 'lasting',
  states: {
    lasting: {
      initial: 'idle',
      on: {
        PODS_TO_ADOPT_OR_RELEASE: '.claiming',
        NEW_TEMPLATE: '.recording',
        WRONG_PODS: '.scaling',
        OLD_PODS: '.updating',
        POD_UNAVAILABLE: '.waiting',
        ALL_AVAILABLE: '.idle',
        DELETED: 'ending',
      },
      states: {
        claiming: {},
        recording: { meta: { waitsFor: 'its ControllerRevision to be stored' } },
        scaling: { meta: { waitsFor: 'its Pods to be created or deleted' } },
        updating: { meta: { waitsFor: ({ waitsFor }) => waitsFor ?? 'old Pods to be deleted' } },
        waiting: { meta: { waitsFor: ({ waitsFor }) => waitsFor ?? 'a change' } },
        idle: { meta: { isSettled: true } },
      },
    },
    ending: { meta: { waitsFor: 'its Pods to terminate' } },
  },
});

export type StatefulSetState = StateOf<typeof statefulSetMachine>;

/** A Pod never comes back from its end: its ordinal gets another one, with a life of its own. */
export const ordinalMachine = setup({}).createMachine({
  id: 'ordinal',
  initial: 'present',
  states: {
    present: { on: { ENDED: 'ended', DELETED: 'ending' } },
    ended: { on: { DELETED: 'ending' } },
    ending: {},
  },
});

export type OrdinalState = StateOf<typeof ordinalMachine>;

export function ordinalStateOf(pod: Pod): OrdinalState {
  if (isEnding(pod)) return 'ending';
  return hasEnded(pod) ? 'ended' : 'present';
}
