/**
 * DefaultStorageClass: a PersistentVolumeClaim that names no class gets the default class, or the newest default if
 * there are several.
 */
import { defaultStorageClassName, hasUnsetStorageClass } from '#src/api/default-class.ts';
import { findKindByResource } from '#src/api/kinds.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { decodeStoredObject } from '../bytes.ts';
import { objectKeyRange } from '../keys.ts';
import type { AdmissionPlugin } from './attributes.ts';

export const defaultStorageClassPlugin: AdmissionPlugin = {
  name: 'DefaultStorageClass',
  mutate({ operation, kind, object, view }) {
    if (operation !== 'CREATE' || kind.group !== '' || kind.resource !== 'persistentvolumeclaims') return;
    const claim = object as PersistentVolumeClaim;
    if (claim.spec === undefined || !hasUnsetStorageClass(claim)) return;
    const classes = findKindByResource({ group: 'storage.k8s.io', version: 'v1', resource: 'storageclasses' });
    if (classes === undefined) return;
    const { items } = view.range({ ...objectKeyRange(classes, undefined), ...UNLIMITED_RANGE_READ, uncounted: true });
    const name = defaultStorageClassName(items.map(({ value }) => decodeStoredObject(value)));
    if (name !== undefined) claim.spec.storageClassName = name;
  },
};
