/**
 * SharedVolumeWarnings: tells a user who claims a replicated volume for several nodes that such volumes are
 * experimental. It rejects nothing, and says nothing about the volumes of other drivers.
 */
import type { PersistentVolumeClaim, StorageClass } from '#src/api/objects/storage.ts';
import type { StatefulSet } from '#src/api/objects/workloads.ts';
import { defaultStorageClassName, hasUnsetStorageClass } from '#src/api/default-class.ts';
import { isSharedAccessMode, REPLICATED_VOLUME_DRIVER, storageClassNameOf } from '#src/api/volume-binding.ts';
import { type AdmissionPlugin, isExternalWrite, requireBuiltInKind } from './attributes.ts';

const CLAIMS = requireBuiltInKind('', 'v1', 'persistentvolumeclaims');
const STATEFUL_SETS = requireBuiltInKind('apps', 'v1', 'statefulsets');
const CLASSES = requireBuiltInKind('storage.k8s.io', 'v1', 'storageclasses');

export const sharedVolumeWarningsPlugin: AdmissionPlugin = {
  name: 'SharedVolumeWarnings',
  validate({ core, view, operation, kind, object, identity, warnings }) {
    if ((kind !== CLAIMS && kind !== STATEFUL_SETS) || operation !== 'CREATE' || !isExternalWrite({ identity }))
      return undefined;
    // Nobody reads the warnings that a StatefulSet's controller gets, so its templates count as claims.
    const claims = kind === CLAIMS ? [object] : ((object as StatefulSet).spec?.volumeClaimTemplates ?? []);
    for (const [index, given] of claims.entries()) {
      const claim = { metadata: {}, ...given } as PersistentVolumeClaim;
      const mode = claim.spec?.accessModes?.find(isSharedAccessMode);
      if (mode === undefined) continue;
      const classes = core.objectCache.all(view, CLASSES, undefined) as readonly StorageClass[];
      const name = hasUnsetStorageClass(claim) ? defaultStorageClassName(classes) : storageClassNameOf(claim);
      if (classes.find(({ metadata }) => metadata.name === name)?.provisioner !== REPLICATED_VOLUME_DRIVER) continue;
      warnings.push(
        `${kind === CLAIMS ? '' : `spec.volumeClaimTemplates[${index}].`}spec.accessModes: ${mode} volumes of the class "${name}" are experimental; use ReadWriteOnce for data that you rely on`,
      );
      break;
    }
    return undefined;
  },
};
