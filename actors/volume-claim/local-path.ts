/**
 * The local-path provisioner, whose volumes are directories on one node. The node creates the directory when the first
 * Pod mounts it. Pure.
 */
import { asLocalPathVolume } from '#src/api/local-path.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { PersistentVolume, PersistentVolumeClaim, StorageClass } from '#src/api/objects/storage.ts';
import { LOCAL_PATH_DRIVER, LOCAL_PATH_FINALIZER, PV_PROTECTION_FINALIZER } from '#src/api/volume-binding.ts';
import { PROVISIONED_BY_ANNOTATION } from '#src/api/well-known.ts';

const MODES = ['ReadWriteOnce', 'ReadWriteOncePod'];

/** Returns the reason why no local-path volume can be provisioned for the claim; undefined if one can. */
export function localPathRejectionReason(
  { spec = {} }: PersistentVolumeClaim,
  node: Node | undefined,
): string | undefined {
  const wrong = (spec.accessModes ?? []).find((mode) => !MODES.includes(mode));
  if (wrong !== undefined)
    return `accessModes has ${wrong}, but a directory is on one node only; ask for ReadWriteOnce, or for the class 'replicated'`;
  if (spec.volumeMode === 'Block') return 'volumeMode is Block, but a directory is a Filesystem';
  if (spec.selector !== undefined) return 'claim.spec.selector is not supported for dynamic provisioning';
  if ((spec.dataSource ?? spec.dataSourceRef) !== undefined)
    return 'dataSource is not supported: a directory begins empty; name a class of a CSI driver';
  if (node !== undefined) return undefined;
  return "no node is chosen; the class's volumeBindingMode has to be WaitForFirstConsumer";
}

export function buildLocalPathVolume(
  claim: PersistentVolumeClaim,
  { node, nodes, storageClass }: { node: Node; nodes: readonly Node[]; storageClass: StorageClass },
): PersistentVolume {
  const { namespace = '', name = '', uid = '', resourceVersion = '' } = claim.metadata;
  const volume = `pvc-${uid}`;
  const made: PersistentVolume = {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: {
      name: volume,
      annotations: { [PROVISIONED_BY_ANNOTATION]: LOCAL_PATH_DRIVER },
      finalizers: [PV_PROTECTION_FINALIZER, LOCAL_PATH_FINALIZER],
    },
    spec: {
      capacity: { storage: claim.spec?.resources?.requests?.['storage'] ?? '0' },
      accessModes: claim.spec?.accessModes ?? [],
      volumeMode: 'Filesystem',
      storageClassName: storageClass.metadata.name ?? '',
      persistentVolumeReclaimPolicy: storageClass.reclaimPolicy ?? 'Delete',
      claimRef: { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace, name, uid, resourceVersion },
    },
  };
  return asLocalPathVolume(made, { handle: volume, node, nodes });
}
