/** Declares the storage kinds that the API serves: PersistentVolumes, their claims, and those of storage.k8s.io. */
import type { ApiKindDefinition } from '../kind.ts';
import * as storage from '../tables/storage.ts';
import { STATUS_SUBRESOURCE } from './subresources.ts';

const GROUP = { group: 'storage.k8s.io', version: 'v1' };

export const STORAGE_KIND_DEFINITIONS: readonly ApiKindDefinition[] = [
  {
    group: '',
    version: 'v1',
    kind: 'PersistentVolumeClaim',
    resource: 'persistentvolumeclaims',
    namespaced: true,
    shortNames: ['pvc'],
    subresources: [STATUS_SUBRESOURCE],
    ...storage.volumeClaimPrinter,
  },
  {
    group: '',
    version: 'v1',
    kind: 'PersistentVolume',
    resource: 'persistentvolumes',
    namespaced: false,
    shortNames: ['pv'],
    subresources: [STATUS_SUBRESOURCE],
    ...storage.persistentVolumePrinter,
  },
  {
    ...GROUP,
    kind: 'CSIDriver',
    resource: 'csidrivers',
    namespaced: false,
    allowUnconditionalUpdate: false,
    generationFields: ['spec'],
    ...storage.csiDriverPrinter,
  },
  {
    ...GROUP,
    kind: 'CSINode',
    resource: 'csinodes',
    namespaced: false,
    allowUnconditionalUpdate: false,
    ...storage.csiNodePrinter,
  },
  {
    ...GROUP,
    kind: 'CSIStorageCapacity',
    resource: 'csistoragecapacities',
    namespaced: true,
    allowUnconditionalUpdate: false,
    ...storage.csiStorageCapacityPrinter,
  },
  {
    ...GROUP,
    kind: 'StorageClass',
    resource: 'storageclasses',
    namespaced: false,
    shortNames: ['sc'],
    ...storage.storageClassPrinter,
  },
  {
    ...GROUP,
    kind: 'VolumeAttachment',
    resource: 'volumeattachments',
    namespaced: false,
    subresources: [STATUS_SUBRESOURCE],
    allowUnconditionalUpdate: false,
    ...storage.volumeAttachmentPrinter,
  },
  {
    ...GROUP,
    kind: 'VolumeAttributesClass',
    resource: 'volumeattributesclasses',
    namespaced: false,
    shortNames: ['vac'],
    ...storage.volumeAttributesClassPrinter,
  },
];
