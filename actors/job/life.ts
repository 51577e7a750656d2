/** The lives of a Job and of one index of an indexed Job: neither is run again after its end. */
import { setup } from 'xstate';
import type { AboutState, StateOf } from '../life.ts';

export const jobMachine = setup({ types: { meta: {} as AboutState<{ active: number }> } }).createMachine({
  id: 'job',
  initial: 'unfinished',
  states: {
    unfinished: {
      initial: 'running',
      on: {
        PODS_TO_ADOPT_OR_RELEASE: '.claiming',
        PODS_ENDED: '.counting',
        WRONG_NUMBER_OF_PODS: '.scaling',
        POD_FAILED: '.waiting',
        ENOUGH_PODS: '.running',
        SUSPENDED: '.suspended',
        SUCCEEDED_OR_FAILED: 'ending',
        DELETED: 'ending',
      },
      states: {
        claiming: {},
        counting: { meta: { waitsFor: 'finished Pods to be counted' } },
        scaling: { meta: { waitsFor: 'its Pods to be created or deleted' } },
        waiting: { meta: { waitsFor: 'the back-off before the next attempt' } },
        running: { meta: { waitsFor: ({ active }) => `${active} Pods to finish` } },
        suspended: { meta: { waitsFor: 'spec.suspend to be false' } },
      },
    },
    ending: {
      meta: { waitsFor: ({ active }) => `${active} Pods to terminate` },
      on: { PODS_ENDED: 'idle', TIME_TO_LIVE_BEGINS: 'expiring' },
    },
    expiring: {
      meta: { waitsFor: 'ttlSecondsAfterFinished to pass' },
      on: { TIME_TO_LIVE_REMOVED: 'idle', POD_FOUND: 'ending' },
    },
    idle: { meta: { isSettled: true }, on: { TIME_TO_LIVE_BEGINS: 'expiring', POD_FOUND: 'ending' } },
  },
});

export type JobState = StateOf<typeof jobMachine>;

export const indexMachine = setup({}).createMachine({
  id: 'index',
  initial: 'running',
  states: {
    running: { on: { POD_FAILED: 'retrying', SUCCEEDED: 'succeeded', FAILED: 'failed' } },
    retrying: { on: { POD_CREATED: 'running', FAILED: 'failed' } },
    succeeded: {},
    failed: {},
  },
});

export type IndexState = StateOf<typeof indexMachine>;
