/** PersistentVolumeClaimResize: a claim may grow only if its volume can. */
import { findKindByResource } from '#src/api/kinds.ts';
import type { PersistentVolumeClaim, StorageClass } from '#src/api/objects/storage.ts';
import { compareQuantity, parseQuantity } from '#src/api/quantity.ts';
import { LOCAL_PATH_DRIVER, storageClassNameOf } from '#src/api/volume-binding.ts';
import { decodeStoredObject } from '../bytes.ts';
import { objectStoreKey } from '../keys.ts';
import { forbiddenError } from '../refusals.ts';
import type { AdmissionAttributes, AdmissionPlugin } from './attributes.ts';

const sizeOf = ({ spec }: PersistentVolumeClaim) => parseQuantity(spec?.resources?.requests?.['storage'] ?? '0');

export const claimResizePlugin: AdmissionPlugin = {
  name: 'PersistentVolumeClaimResize',
  validate(attributes) {
    const { operation, kind, subresource, object, old } = attributes;
    const isChange = operation === 'UPDATE' && subresource === '' && object !== undefined && old !== undefined;
    if (!isChange || kind.group !== '' || kind.resource !== 'persistentvolumeclaims') return undefined;
    const claim = object as PersistentVolumeClaim;
    const before = old as PersistentVolumeClaim;
    if (compareQuantity(sizeOf(claim), sizeOf(before)) <= 0) return undefined;
    const refuse = (why: string): never => {
      throw forbiddenError(kind, attributes.name, why);
    };
    if (before.status?.phase !== 'Bound') return refuse('only bound persistent volume claims can be expanded');
    const storageClass = classNamed(attributes, storageClassNameOf(before));
    if (storageClass?.allowVolumeExpansion !== true)
      return refuse(
        'only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize',
      );
    if (storageClass.provisioner !== LOCAL_PATH_DRIVER) return undefined;
    return refuse(
      `a volume of ${LOCAL_PATH_DRIVER} has the room of its node's disk, whatever the claim says: leave its size`,
    );
  },
};

function classNamed({ view }: AdmissionAttributes, name: string): StorageClass | undefined {
  const kind = findKindByResource({ group: 'storage.k8s.io', version: 'v1', resource: 'storageclasses' });
  const stored = kind === undefined || name === '' ? undefined : view.get(objectStoreKey(kind, undefined, name));
  return stored === undefined ? undefined : (decodeStoredObject(stored) as unknown as StorageClass);
}
