/** What the steps of a restore change in existing objects. The executor and the dry run both use this. Pure. */
import type { KubeObject } from '#src/api/object.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { pauseWorkload, unpauseWorkload } from './paused.ts';
import type { RestoreStep } from './restore-steps.ts';
import {
  buildClaimRef,
  FILLED_BY_RESTORE_ANNOTATION,
  originalReclaimPolicyOf,
  REPLACED_BY_RESTORE_ANNOTATION,
  restorePlaceholderClaimRef,
} from './set-aside.ts';

export type TargetEditStep = Extract<RestoreStep, { type: 'pause' | 'resume' | 'disown' }>;
export type VolumeEditStep = Extract<RestoreStep, { type: 'retain' | 'reserve' | 'park' | 'release' }>;

export function targetAfterStep(step: TargetEditStep, object: KubeObject): KubeObject {
  if (step.type === 'pause') return pauseWorkload(step.target.kind, object);
  if (step.type === 'resume') return unpauseWorkload(object);
  const ownerReferences = object.metadata?.ownerReferences?.filter(({ uid }) => !step.owners.includes(uid)) ?? [];
  return { ...object, metadata: { ...object.metadata, ownerReferences } };
}

export function volumeAfterStep(step: VolumeEditStep, volume: PersistentVolume, namespace: string): PersistentVolume {
  const { metadata, spec } = volume;
  const policy = originalReclaimPolicyOf(volume);
  switch (step.type) {
    case 'reserve':
      return { ...volume, spec: { ...spec, claimRef: buildClaimRef(namespace, step.claim) } };
    case 'park':
      return { ...volume, spec: { ...spec, claimRef: restorePlaceholderClaimRef('saved', namespace, step.claim) } };
    case 'retain': {
      const held = JSON.stringify({ namespace, claim: step.claim, policy });
      const annotations = { ...metadata.annotations, [REPLACED_BY_RESTORE_ANNOTATION]: held };
      return {
        ...volume,
        metadata: { ...metadata, annotations },
        spec: { ...spec, persistentVolumeReclaimPolicy: 'Retain' },
      };
    }
    case 'release': {
      const free = structuredClone(metadata);
      for (const name of [REPLACED_BY_RESTORE_ANNOTATION, FILLED_BY_RESTORE_ANNOTATION])
        delete free.annotations?.[name];
      return { ...volume, metadata: free, spec: { ...spec, persistentVolumeReclaimPolicy: policy } };
    }
  }
}
