/**
 * The volume source fields, in Kubernetes' order of precedence. A volume must have exactly one source; if it has
 * several, the first is used.
 */
import type { ValidationCauses } from './causes.ts';

export const POD_VOLUME_SOURCES =
  'emptyDir hostPath gitRepo gcePersistentDisk awsElasticBlockStore secret nfs iscsi glusterfs flocker persistentVolumeClaim rbd cinder cephfs quobyte downwardAPI fc flexVolume configMap azureFile vsphereVolume photonPersistentDisk portworxVolume azureDisk storageos projected scaleIO csi ephemeral image'.split(
    ' ',
  );

export const PERSISTENT_VOLUME_SOURCES =
  'hostPath gcePersistentDisk awsElasticBlockStore glusterfs flocker nfs rbd quobyte cephfs iscsi cinder fc flexVolume azureFile vsphereVolume photonPersistentDisk portworxVolume azureDisk scaleIO local storageos csi'.split(
    ' ',
  );

/** Checks that a volume has exactly one source, and returns the source that takes precedence. */
export function validateSingleVolumeSource(
  causes: ValidationCauses,
  field: string,
  volume: object,
  order: readonly string[],
): string | undefined {
  const [first, ...others] = order.filter((source) => (volume as Record<string, unknown>)[source] !== undefined);
  if (first === undefined) causes.required(field, 'must specify a volume type');
  for (const other of others) causes.forbidden(`${field}.${other}`, 'may not specify more than 1 volume type');
  return first;
}
