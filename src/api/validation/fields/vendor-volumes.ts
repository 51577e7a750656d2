/**
 * Validation rules for vendor-specific volume sources. Kontiki mounts none of them, but stores them as Kubernetes does.
 */
import type { ValidationCauses } from '../causes.ts';
import { isContainedRelativePath } from '../vocabulary.ts';
import {
  checkDnsLabel,
  checkEnumValue,
  checkMapKeys,
  FIELD_REQUIRED,
  type FieldRules,
  type FieldRuleTable,
  mustBeBetween,
  mustSatisfy,
  type TypeRules,
} from './checks.ts';

type Source = Record<string, unknown>;

const needs = (names: string, fields: FieldRules = {}): TypeRules => ({
  external: { [names]: [FIELD_REQUIRED], ...fields },
});
const partition = [mustBeBetween(0, 255)];

/** The rules for volume sources that have a second type for PersistentVolumes. */
const WITH_PERSISTENT_TYPE: Record<string, TypeRules> = {
  AzureFile: needs('secretName shareName'),
  CephFS: needs('monitors'),
  Cinder: needs('volumeID'),
  Flex: needs('driver', {
    options: [
      checkMapKeys(
        mustSatisfy(
          (key: string) => !/^(?:[^/]*\.)?(?:kubernetes|k8s)\.io(?:\/|$)/i.test(key),
          'kubernetes.io and k8s.io are reserved',
        ),
      ),
    ],
  }),
  Glusterfs: needs('endpoints path'),
  RBD: needs('monitors image'),
  ScaleIO: needs('gateway system volumeName'),
  StorageOS: needs('volumeName', { 'volumeName volumeNamespace': [checkDnsLabel] }),
};

export const VENDOR_VOLUME_FIELD_RULES: FieldRuleTable = {
  ...Object.fromEntries(
    Object.entries(WITH_PERSISTENT_TYPE).flatMap(([name, rules]) => [
      [`core.v1.${name}VolumeSource`, rules],
      [`core.v1.${name}PersistentVolumeSource`, rules],
    ]),
  ),
  'core.v1.AWSElasticBlockStoreVolumeSource': needs('volumeID', { partition }),
  'core.v1.AzureDiskVolumeSource': needs('diskName diskURI', {
    'cachingMode kind': [checkEnumValue],
    whole: [diskUri],
  }),
  'core.v1.FCVolumeSource': { external: { lun: partition, whole: [fibreChannel] } },
  'core.v1.FlockerVolumeSource': { external: { whole: [dataset] } },
  'core.v1.GCEPersistentDiskVolumeSource': needs('pdName', { partition }),
  'core.v1.GitRepoVolumeSource': needs('repository', {
    directory: [mustSatisfy(isContainedRelativePath, "must be a relative path without '..'")],
  }),
  'core.v1.PhotonPersistentDiskVolumeSource': needs('pdID'),
  'core.v1.PortworxVolumeSource': needs('volumeID'),
  'core.v1.QuobyteVolumeSource': needs('registry volume'),
  'core.v1.VsphereVirtualDiskVolumeSource': needs('volumePath'),
};

function diskUri(
  causes: ValidationCauses,
  field: string,
  { kind, diskURI = '' }: { kind?: string; diskURI?: string },
): void {
  const start = kind === 'Managed' ? '/subscriptions/' : 'https://';
  if (!diskURI.startsWith(start)) causes.notSupported(`${field}.diskURI`, diskURI, [`${start}…`]);
}

function fibreChannel(causes: ValidationCauses, field: string, { targetWWNs, wwids, lun }: Source): void {
  const why = 'must specify either targetWWNs or wwids, but not both';
  if (targetWWNs === undefined && wwids === undefined) causes.required(`${field}.targetWWNs`, why);
  if (targetWWNs !== undefined && wwids !== undefined) causes.invalid(`${field}.targetWWNs`, targetWWNs, why);
  if (targetWWNs !== undefined && lun === undefined) causes.required(`${field}.lun`, 'is needed with targetWWNs');
}

function dataset(causes: ValidationCauses, field: string, { datasetName, datasetUUID }: Source): void {
  const why = 'must specify either datasetName or datasetUUID, but not both';
  if (!datasetName && !datasetUUID) causes.required(field, why);
  if (datasetName && datasetUUID) causes.invalidTogether(field, why);
}
