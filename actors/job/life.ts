/**
 * The state machine of a Job, and the states of one index of an indexed Job. Neither runs again once it has finished.
 * After kubernetes/pkg/controller/job (syncJob, manageJob) and ttlafterfinished, 1.36.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import type { LifecycleStateDescription } from '../life.ts';
import { setupLifecycleMachine, startTimerAction } from '../machine.ts';
import type { JobIndexSlot, JobIndexState, JobObservation } from './facts.ts';

export type JobIntent =
  | { readonly kind: 'createPods'; readonly count: number; readonly places: readonly JobIndexSlot[] | undefined }
  /** `counted` is true if the termination of these Pods still has to be counted. */
  | { readonly kind: 'deletePods'; readonly pods: readonly Pod[]; readonly counted: boolean }
  | { readonly kind: 'releasePods'; readonly pods: readonly Pod[] }
  | { readonly kind: 'claimPods'; readonly adopt: readonly Pod[]; readonly disown: readonly Pod[] }
  | { readonly kind: 'deleteJob' };

const AFTER_THE_END = ['ending', 'expiring', 'idle'] as const;

export const jobMachine = setupLifecycleMachine<JobObservation, JobIntent>()({
  id: 'job',
  intents: ['claimPods', 'createPods', 'deletePods', 'releasePods', 'deleteJob'],
  guards: {
    isFinished: ({ event }) => event.facts.isFinished,
    isManagedElsewhere: ({ event }) => event.facts.isManagedElsewhere,
    isEnding: ({ event: { facts } }) => facts.hasOutcome || facts.job.metadata.deletionTimestamp !== undefined,
    hasOutcome: ({ event }) => event.facts.hasOutcome,
    hasPodsToClaim: ({ event: { facts } }) => facts.adopt.length + facts.disown.length > 0,
    hasUnstoredCounts: ({ event }) => event.facts.hasUnstoredCounts,
    hasTooManyPods: ({ event }) => event.facts.surplus.length > 0,
    isSuspended: ({ event }) => event.facts.job.spec?.suspend === true,
    isInPodBackoff: ({ event }) => event.facts.backoffMs > 0,
    hasTooFewPods: ({ event }) => event.facts.missing > 0,
    hasPodsToRelease: ({ event }) => event.facts.releasable.length > 0,
    hasExpired: ({ event }) => (event.facts.expiresInMs ?? Infinity) <= 0,
    hasTimeToLive: ({ event }) => event.facts.expiresInMs !== undefined,
  },
  actions: {
    claimPods: ({ event: { facts } }) => ({ kind: 'claimPods', adopt: facts.adopt, disown: facts.disown }),
    releasePods: ({ event: { facts } }) =>
      facts.releasable.length > 0 ? { kind: 'releasePods', pods: facts.releasable } : undefined,
    createPods: ({ event: { facts } }) => ({ kind: 'createPods', count: facts.missing, places: facts.places }),
    deleteSurplusPods: ({ event }) => ({ kind: 'deletePods', pods: event.facts.surplus, counted: false }),
    deleteActivePods: ({ event: { facts } }) =>
      facts.active.length > 0 ? { kind: 'deletePods', pods: facts.active, counted: true } : undefined,
    deleteJob: () => ({ kind: 'deleteJob' }),
  },
  delays: {
    untilDeadline: ({ event }) => event.facts.deadlineInMs,
    untilBackoffEnds: ({ event }) => event.facts.backoffMs,
    untilExpiry: ({ event }) => event.facts.expiresInMs,
  },
  timers: ['untilDeadline'],
  states: {
    observing: {
      always: [
        { guard: 'isFinished', target: 'cleaningUp' },
        { guard: 'isManagedElsewhere', target: 'idle' },
        { guard: 'isEnding', target: 'stopping' },
        { guard: 'hasPodsToClaim', target: 'claiming' },
        // The counts and the Job's outcome are stored before any step that depends on them.
        { guard: 'hasUnstoredCounts', target: 'counting' },
        { target: 'managingPods', actions: ['releasePods'] },
      ],
    },
    managingPods: {
      always: [
        { guard: 'hasTooManyPods', target: 'scaling', actions: ['deleteSurplusPods'] },
        { guard: 'isSuspended', target: 'suspended' },
        { guard: 'isInPodBackoff', target: 'waiting' },
        { guard: 'hasTooFewPods', target: 'scaling', actions: ['createPods'] },
        { target: 'running' },
      ],
    },
    stopping: {
      always: [
        { guard: 'hasPodsToClaim', target: 'ending', actions: ['claimPods'] },
        { guard: 'hasUnstoredCounts', target: 'ending', actions: ['writeStatus'] },
        { guard: 'hasOutcome', target: 'ending', actions: ['releasePods', 'deleteActivePods', 'writeStatus'] },
        // The Pods of a deleted Job are left to the garbage collector.
        { target: 'ending', actions: ['releasePods', 'writeStatus'] },
      ],
    },
    cleaningUp: {
      always: [
        { guard: 'hasPodsToRelease', target: 'ending', actions: ['releasePods'] },
        { guard: 'hasExpired', target: 'expiring', actions: ['deleteJob'] },
        { guard: 'hasTimeToLive', target: 'expiring', actions: [startTimerAction('untilExpiry')] },
        { target: 'idle' },
      ],
    },
    claiming: { meta: {}, entry: ['claimPods'] },
    counting: { meta: { waitsFor: 'finished Pods to be counted' }, entry: ['writeStatus'] },
    scaling: { meta: { waitsFor: 'its Pods to be created or deleted' } },
    waiting: {
      meta: { waitsFor: 'the back-off before the next attempt' },
      entry: ['writeStatus', startTimerAction('untilBackoffEnds')],
    },
    running: { meta: { waitsFor: ({ active }) => `${active.length} Pods to finish` }, entry: ['writeStatus'] },
    suspended: { meta: { waitsFor: 'spec.suspend to be false' }, entry: ['writeStatus'] },
    ending: { meta: { waitsFor: ({ active }) => `${active.length} Pods to terminate`, next: AFTER_THE_END } },
    expiring: { meta: { waitsFor: 'ttlSecondsAfterFinished to pass', next: AFTER_THE_END } },
    idle: { meta: { isSettled: true, next: AFTER_THE_END } },
  },
});

export const JOB_INDEX_STATES: Record<JobIndexState, LifecycleStateDescription> = {
  running: { next: ['retrying', 'succeeded', 'failed'] },
  retrying: { next: ['running', 'failed'] },
  succeeded: { next: [] },
  failed: { next: [] },
};
