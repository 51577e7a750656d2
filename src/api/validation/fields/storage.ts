/** Validation rules for the fields of volumes, both in Pods and as separate objects. */
import { dns1123SubdomainErrors } from '../../names.ts';
import type { PersistentVolume, PersistentVolumeSpec } from '../../objects/storage.ts';
import type { PersistentVolumeClaimSpec, ProjectedVolumeSource } from '../../objects/volume.ts';
import { isQuantity, parseQuantity } from '../../quantity.ts';
import type { ValidationCauses } from '../causes.ts';
import { ACCESS_MODES, validateClaimSpec, validateCsiDriverName, validateVolumeSource } from '../storage.ts';
import {
  mustBeAtLeast,
  mustBeBetween,
  checkEachItem,
  CHECK_EVEN_IF_EMPTY,
  checkNotEmpty,
  checkEnumValue,
  checkDnsLabel,
  mustSatisfy,
  checkQualifiedName,
  FIELD_REQUIRED,
  checkDnsSubdomain,
  makeStringFieldCheck,
  mustHaveUniqueItems,
  mustBeUniqueBy,
  type FieldRuleTable,
  type TypeFieldRules,
} from './checks.ts';

const NODE_ID_MAX = 256;
const subdomainOrEmpty = makeStringFieldCheck((name) => (name === '' ? [] : dns1123SubdomainErrors(name)));
const iqn = mustSatisfy(
  (name: string) => /^(?:iqn\.\d{4}-\d\d\.[a-z\d.-]+:[^,;*&$|\s]+|eui\.[a-z\d]{16}|naa\.[a-z\d]{32})$/i.test(name),
  'must be valid format starting with iqn, eui, or naa',
);
const ISCSI: TypeFieldRules = {
  fields: {
    targetPortal: [FIELD_REQUIRED],
    iqn: [FIELD_REQUIRED, iqn],
    initiatorName: [iqn],
    lun: [mustBeBetween(0, 255)],
  },
  whole: [chapSecret],
};
const NOT_INLINE = ['capacity', 'claimRef', 'nodeAffinity', 'storageClassName'] as const;

export const STORAGE_FIELD_RULES: FieldRuleTable = {
  'core.v1.EmptyDirVolumeSource': { fields: { sizeLimit: [sizeLimit] } },
  'core.v1.HostPathVolumeSource': { fields: { type: [checkEnumValue] } },
  'core.v1.ImageVolumeSource': { fields: { pullPolicy: [checkEnumValue] } },
  'core.v1.NFSVolumeSource': {
    fields: {
      server: [FIELD_REQUIRED],
      path: [
        CHECK_EVEN_IF_EMPTY,
        checkNotEmpty,
        mustSatisfy((path: string) => path.startsWith('/'), 'must be an absolute path'),
      ],
    },
  },
  'core.v1.ISCSIVolumeSource': ISCSI,
  'core.v1.ISCSIPersistentVolumeSource': ISCSI,
  'core.v1.ProjectedVolumeSource': { whole: [distinctPaths] },
  'core.v1.EphemeralVolumeSource': { fields: { volumeClaimTemplate: [FIELD_REQUIRED] } },
  'core.v1.CSIVolumeSource': {
    fields: { driver: [CHECK_EVEN_IF_EMPTY, validateCsiDriverName], nodePublishSecretRef: [secretName] },
  },
  'core.v1.CSIPersistentVolumeSource': {
    fields: {
      driver: [CHECK_EVEN_IF_EMPTY, validateCsiDriverName],
      volumeHandle: [FIELD_REQUIRED],
      'controllerExpandSecretRef controllerPublishSecretRef nodeExpandSecretRef nodePublishSecretRef': [
        secretName,
        secretNamespace,
      ],
    },
  },
  'core.v1.PersistentVolumeClaimSpec': {
    fields: { volumeAttributesClassName: [subdomainOrEmpty] },
    whole: [validateClaimSpec, oneDataSource],
  },
  'core.v1.TypedLocalObjectReference': { fields: { apiGroup: [subdomainOrEmpty] } },
  'core.v1.TypedObjectReference': { fields: { apiGroup: [subdomainOrEmpty] } },
  'core.v1.PersistentVolume': { whole: [attributesClass] },
  'core.v1.VolumeNodeAffinity': { fields: { required: [FIELD_REQUIRED] } },
  'core.v1.TopologySelectorTerm': { fields: { matchLabelExpressions: [FIELD_REQUIRED, mustBeUniqueBy('key')] } },
  'core.v1.TopologySelectorLabelRequirement': {
    fields: { key: [CHECK_EVEN_IF_EMPTY, checkQualifiedName], values: [FIELD_REQUIRED, mustHaveUniqueItems()] },
  },
  'storage.v1.StorageClass': { fields: { allowedTopologies: [mustHaveUniqueItems()] } },
  'storage.v1.CSIDriverSpec': { fields: { nodeAllocatableUpdatePeriodSeconds: [mustBeAtLeast(10)] } },
  'storage.v1.CSINodeDriver': {
    fields: {
      nodeID: [mustSatisfy((id: string) => id.length <= NODE_ID_MAX, `must be ${NODE_ID_MAX} characters or less`)],
      topologyKeys: [mustHaveUniqueItems(), checkEachItem(checkNotEmpty), checkEachItem(checkQualifiedName)],
    },
  },
  'storage.v1.VolumeAttachmentSource': {
    fields: { persistentVolumeName: [checkDnsSubdomain], inlineVolumeSpec: [inlineVolume] },
  },
};

function sizeLimit(causes: ValidationCauses, field: string, size: string): void {
  if (isQuantity(size) && parseQuantity(size).nano < 0n) causes.forbidden(field, 'must not be negative');
}

function attributesClass(causes: ValidationCauses, _root: string, { spec = {} }: PersistentVolume): void {
  const field = 'spec.volumeAttributesClassName';
  const name = spec.volumeAttributesClassName;
  if (name === undefined) return;
  if (name === '') causes.required(field, 'an empty text is not allowed: leave the field out');
  else causes.invalidEach(field, name, dns1123SubdomainErrors(name));
  if (spec.csi === undefined) causes.required('spec.csi', 'has to be specified when using volumeAttributesClassName');
}

function oneDataSource(
  causes: ValidationCauses,
  field: string,
  { dataSource, dataSourceRef }: PersistentVolumeClaimSpec,
): void {
  if (dataSource === undefined || dataSourceRef === undefined) return;
  if ((['apiGroup', 'kind', 'name'] as const).some((key) => (dataSource[key] ?? '') !== (dataSourceRef[key] ?? '')))
    causes.invalidTogether(field, 'dataSource must match dataSourceRef');
}

function secretName(causes: ValidationCauses, field: string, { name }: { name?: string }): void {
  if (name) causes.invalidEach(`${field}.name`, name, dns1123SubdomainErrors(name));
  else causes.required(`${field}.name`);
}

function secretNamespace(...[causes, field, reference, facts]: Parameters<typeof checkDnsLabel>): void {
  const { namespace } = reference as { namespace?: string };
  if (namespace) checkDnsLabel(causes, `${field}.namespace`, namespace as never, facts);
  else causes.required(`${field}.namespace`);
}

function chapSecret(causes: ValidationCauses, field: string, source: Record<string, unknown>): void {
  const usesChap = source['chapAuthDiscovery'] === true || source['chapAuthSession'] === true;
  if (usesChap && source['secretRef'] === undefined) causes.required(`${field}.secretRef`);
}

function distinctPaths(causes: ValidationCauses, field: string, { sources = [] }: ProjectedVolumeSource): void {
  const seen = new Set<string>();
  for (const { secret, configMap, downwardAPI } of sources)
    for (const { path } of [secret, configMap, downwardAPI].flatMap(
      (source): { path: string }[] => source?.items ?? [],
    )) {
      if (seen.has(path)) causes.invalid(field, path, 'conflicting duplicate paths');
      seen.add(path);
    }
}

function inlineVolume(causes: ValidationCauses, field: string, spec: PersistentVolumeSpec): void {
  const where = 'in the context of inline volumes';
  if (spec.csi === undefined) causes.required(`${field}.csi`, `has to be specified ${where}`);
  if ((spec.accessModes ?? []).length === 0) causes.required(`${field}.accessModes`);
  for (const mode of spec.accessModes ?? []) causes.oneOf(`${field}.accessModes`, mode, ACCESS_MODES);
  validateVolumeSource(causes, field, spec);
  for (const name of NOT_INLINE)
    if (spec[name] !== undefined) causes.forbidden(`${field}.${name}`, `may not be specified ${where}`);
  for (const [name, only] of [
    ['persistentVolumeReclaimPolicy', 'Retain'],
    ['volumeMode', 'Filesystem'],
  ] as const)
    if ((spec[name] ?? only) !== only) causes.forbidden(`${field}.${name}`, `may only be ${only} ${where}`);
}
