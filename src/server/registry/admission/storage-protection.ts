/**
 * StorageObjectInUseProtection: a claim, volume or VolumeAttributesClass gets its finalizer on creation, so that a
 * delete which arrives before the controller has seen the object cannot take it away from a Pod. The controllers remove
 * the finalizers.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import {
  ATTRIBUTES_CLASS_FINALIZER,
  PV_PROTECTION_FINALIZER,
  PVC_PROTECTION_FINALIZER,
} from '#src/api/volume-binding.ts';
import { requireBuiltInKind, type AdmissionPlugin } from './attributes.ts';

const FINALIZERS = new Map<ApiKind, string>([
  [requireBuiltInKind('', 'v1', 'persistentvolumeclaims'), PVC_PROTECTION_FINALIZER],
  [requireBuiltInKind('', 'v1', 'persistentvolumes'), PV_PROTECTION_FINALIZER],
  [requireBuiltInKind('storage.k8s.io', 'v1', 'volumeattributesclasses'), ATTRIBUTES_CLASS_FINALIZER],
]);

export const storageProtectionPlugin: AdmissionPlugin = {
  name: 'StorageObjectInUseProtection',
  mutate({ operation, kind, object }) {
    const finalizer = FINALIZERS.get(kind);
    if (operation !== 'CREATE' || finalizer === undefined || object === undefined) return;
    const { finalizers = [] } = object.metadata;
    if (!finalizers.includes(finalizer)) object.metadata.finalizers = [...finalizers, finalizer];
  },
};
