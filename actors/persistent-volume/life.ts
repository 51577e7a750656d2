/** The lifecycle of a PersistentVolume, which may be bound to one claim after another until it is deleted. */
import type { LifecycleStateTable } from '../life.ts';

export const PERSISTENT_VOLUME_STATES = {
  available: { waitsFor: 'a claim', next: ['bound', 'ending'] },
  bound: { isSettled: true, next: ['released', 'available', 'ending'] },
  released: { waitsFor: 'an administrator to reclaim or delete it', next: ['bound', 'available', 'ending'] },
  ending: { waitsFor: 'its claim and its data to be deleted', next: [] },
} satisfies LifecycleStateTable;

export type PersistentVolumeState = keyof typeof PERSISTENT_VOLUME_STATES;
