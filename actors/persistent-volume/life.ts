/** The life of a PersistentVolume: one claim after the other may have it, until it is deleted. */
import { setup } from 'xstate';
import type { AboutState, StateOf } from '../life.ts';

/** The life of a PersistentVolume: one claim after the other may have it, until it is deleted. */
export const volumeMachine = setup({ types: { meta: {} as AboutState } }).createMachine({
  id: 'persistentVolume',
  initial: 'available',
  states: {
    available: { meta: { waitsFor: 'a claim' }, on: { CLAIM_BOUND: 'bound', DELETED: 'ending' } },
    bound: { meta: { isSettled: true }, on: { CLAIM_GONE: 'released', UNBOUND: 'available', DELETED: 'ending' } },
    released: {
      meta: { waitsFor: 'an administrator to reclaim or delete it' },
      on: { CLAIM_FOUND: 'bound', UNBOUND: 'available', DELETED: 'ending' },
    },
    ending: { meta: { waitsFor: 'its claim and its data to be deleted' } },
  },
});

export type VolumeState = StateOf<typeof volumeMachine>;
