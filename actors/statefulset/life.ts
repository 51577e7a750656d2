/** The lifecycles of a StatefulSet and of the Pod at one of its ordinals. */
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodBeingDeleted, isPodTerminal } from '#src/api/pod-state.ts';
import type { LifecycleStateTable } from '../life.ts';

export const STATEFUL_SET_STATES = {
  claiming: {},
  recording: { waitsFor: 'its ControllerRevision to be stored' },
  scaling: { waitsFor: 'its Pods to be created or deleted' },
  updating: { waitsFor: ({ waitsFor }) => waitsFor ?? 'old Pods to be deleted' },
  waiting: { waitsFor: ({ waitsFor }) => waitsFor ?? 'a change' },
  idle: { isSettled: true },
  ending: { waitsFor: 'its Pods to terminate', next: [] },
} satisfies LifecycleStateTable<{ waitsFor?: string | undefined }>;

export type StatefulSetState = keyof typeof STATEFUL_SET_STATES;

/**
 * The states of the Pod at one ordinal. A terminated Pod never recovers; it is replaced by a new Pod with its own
 * lifecycle.
 */
export const STATEFUL_POD_STATES = {
  present: { next: ['ended', 'ending'] },
  ended: { next: ['ending'] },
  ending: { next: [] },
} satisfies LifecycleStateTable;

export type StatefulPodState = keyof typeof STATEFUL_POD_STATES;

export function statefulPodStateOf(pod: Pod): StatefulPodState {
  if (isPodBeingDeleted(pod)) return 'ending';
  return isPodTerminal(pod) ? 'ended' : 'present';
}
