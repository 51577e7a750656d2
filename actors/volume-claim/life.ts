/** The lifecycle of a PersistentVolumeClaim. Once bound, it never gets another volume. */
import type { LifecycleStateTable } from '../life.ts';

export const VOLUME_CLAIM_STATES = {
  pending: { waitsFor: 'a matching volume', next: ['waitingForPod', 'binding', 'ending'] },
  waitingForPod: { waitsFor: 'a Pod that uses it', next: ['pending', 'binding', 'ending'] },
  binding: { waitsFor: 'its volume to be bound', next: ['bound', 'pending', 'ending'] },
  bound: { isSettled: true, next: ['growing', 'lost', 'ending'] },
  growing: { waitsFor: 'its volume to grow', next: ['bound', 'lost', 'ending'] },
  lost: { waitsFor: 'its volume, which is gone', next: ['bound', 'ending'] },
  ending: { waitsFor: 'the Pods that use it to be deleted', next: [] },
} satisfies LifecycleStateTable;

export type VolumeClaimState = keyof typeof VOLUME_CLAIM_STATES;
