/** The life of a PersistentVolumeClaim: once it has been bound it never asks for another volume. */
import { setup } from 'xstate';
import type { AboutState, StateOf } from '../life.ts';

/** The life of a PersistentVolumeClaim: once it has been bound it never asks for another volume. */
export const claimMachine = setup({ types: { meta: {} as AboutState } }).createMachine({
  id: 'persistentVolumeClaim',
  initial: 'pending',
  states: {
    pending: {
      meta: { waitsFor: 'a matching volume' },
      on: { CLASS_WAITS_FOR_POD: 'waitingForPod', VOLUME_FOUND: 'binding', DELETED: 'ending' },
    },
    waitingForPod: {
      meta: { waitsFor: 'a Pod that uses it' },
      on: { POD_SCHEDULED: 'pending', VOLUME_FOUND: 'binding', DELETED: 'ending' },
    },
    binding: {
      meta: { waitsFor: 'its volume to be bound' },
      on: { BOUND: 'bound', VOLUME_TAKEN: 'pending', DELETED: 'ending' },
    },
    bound: { meta: { isSettled: true }, on: { MORE_REQUESTED: 'growing', VOLUME_GONE: 'lost', DELETED: 'ending' } },
    growing: {
      meta: { waitsFor: 'its volume to grow' },
      on: { GROWN: 'bound', VOLUME_GONE: 'lost', DELETED: 'ending' },
    },
    lost: { meta: { waitsFor: 'its volume, which is gone' }, on: { VOLUME_FOUND: 'bound', DELETED: 'ending' } },
    ending: { meta: { waitsFor: 'the Pods that use it to be deleted' } },
  },
});

export type ClaimState = StateOf<typeof claimMachine>;
