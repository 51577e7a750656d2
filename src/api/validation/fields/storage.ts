/**
 * Validation rules for PersistentVolumes, their claims and storage.k8s.io. Source: Kubernetes 1.36
 * pkg/apis/{core,storage}/validation.
 */
import { dns1123SubdomainErrors, qualifiedNameErrors } from '../../names.ts';
import { deepCopy, deepEqual, type ObjectMeta } from '../../object.ts';
import type {
  CSINode,
  PersistentVolume,
  PersistentVolumeClaim,
  PersistentVolumeSpec,
  VolumeAttachment,
} from '../../objects/storage.ts';
import type { PersistentVolumeClaimSpec } from '../../objects/volume.ts';
import { compareQuantity, isQuantity, parseQuantity } from '../../quantity.ts';
import type { ValidationCauses } from '../causes.ts';
import {
  CHECK_EMPTY_STRING,
  type ChangeCheck,
  CHECK_EVEN_IF_EMPTY,
  checkDnsSubdomain,
  checkEachItem,
  checkEnumValue,
  checkMapValues,
  checkNonNegative,
  checkNonNegativeQuantity,
  checkNotEmpty,
  checkQualifiedName,
  EXTERNAL_ONLY,
  FIELD_REQUIRED,
  type FieldRules,
  type FieldRuleTable,
  makeStringFieldCheck,
  mustBeAtLeast,
  mustBeOneOf,
  mustBeUniqueBy,
  mustHaveUniqueItems,
  mustNotChange,
  mustSatisfy,
  onlyIf,
  requiredIf,
  requiredWithDetail,
  type TypeRules,
  checkDnsLabel,
} from './checks.ts';
import { checkDriverName, checkTokenLifetime, mustHaveOneVolumeSource } from './volumes.ts';

const NODE_ID_MAX = 256;
const subdomainOrEmpty = makeStringFieldCheck((name) => (name === '' ? [] : dns1123SubdomainErrors(name)));
const NOT_INLINE = ['capacity', 'claimRef', 'nodeAffinity', 'storageClassName'] as const;

const ACCESS_MODES = ['ReadOnlyMany', 'ReadWriteMany', 'ReadWriteOnce', 'ReadWriteOncePod'];
const sourceOf = (spec: object): unknown[] =>
  PERSISTENT_VOLUME_SOURCES.map((name) => (spec as Record<string, unknown>)[name]);

const SUCCESSORS = new Map([
  ['failure-domain.beta.kubernetes.io/zone', 'topology.kubernetes.io/zone'],
  ['failure-domain.beta.kubernetes.io/region', 'topology.kubernetes.io/region'],
  ['beta.kubernetes.io/instance-type', 'node.kubernetes.io/instance-type'],
  ['beta.kubernetes.io/arch', 'kubernetes.io/arch'],
  ['beta.kubernetes.io/os', 'kubernetes.io/os'],
]);

const PERSISTENT_VOLUME_SOURCES =
  'hostPath gcePersistentDisk awsElasticBlockStore glusterfs flocker nfs rbd quobyte cephfs iscsi cinder fc flexVolume azureFile vsphereVolume photonPersistentDisk portworxVolume azureDisk scaleIO local storageos csi'.split(
    ' ',
  );

const provisioner = makeStringFieldCheck((name) => qualifiedNameErrors(name.toLowerCase()));
const VOLUME_AND_CLAIM: FieldRules = {
  accessModes: [requiredWithDetail('at least 1 access mode is required'), accessModes],
  storageClassName: [subdomainOrEmpty],
  volumeMode: [checkEnumValue],
};
const TYPED_REFERENCE: TypeRules = {
  always: { 'kind name': [FIELD_REQUIRED] },
  external: { apiGroup: [subdomainOrEmpty] },
};

export const STORAGE_FIELD_RULES: FieldRuleTable = {
  'storagemigration.v1.StorageVersionMigration': {
    always: { spec: [CHECK_EVEN_IF_EMPTY] },
    update: [mustNotChange('spec')],
  },
  'storagemigration.v1.StorageVersionMigrationSpec': { always: { resource: [CHECK_EVEN_IF_EMPTY] } },
  'meta.v1.GroupResource': { always: { resource: [FIELD_REQUIRED, checkDnsLabel], group: [checkDnsSubdomain] } },
  'core.v1.PersistentVolumeClaim': { update: [validateClaimUpdate] },
  'core.v1.PersistentVolumeClaimSpec': {
    always: { ...VOLUME_AND_CLAIM, 'dataSource dataSourceRef': [coreSourceIsClaim], whole: [requestedStorage] },
    external: { volumeAttributesClassName: [subdomainOrEmpty], whole: [oneDataSource] },
  },
  'core.v1.TypedLocalObjectReference': TYPED_REFERENCE,
  'core.v1.TypedObjectReference': TYPED_REFERENCE,
  'core.v1.PersistentVolume': { external: { whole: [attributesClass] }, update: [validateVolumeUpdate] },
  'core.v1.PersistentVolumeSpec': {
    always: {
      // In a VolumeAttachment, inlineVolume checks these fields.
      'accessModes capacity persistentVolumeReclaimPolicy storageClassName volumeMode': [
        onlyIf((_spec, { kind }) => kind === 'PersistentVolume'),
      ],
      ...VOLUME_AND_CLAIM,
      capacity: [CHECK_EVEN_IF_EMPTY, onlyStorage, checkMapValues(positiveSize)],
      persistentVolumeReclaimPolicy: [CHECK_EMPTY_STRING, mustBeOneOf('Delete', 'Recycle', 'Retain')],
      whole: [mustHaveOneVolumeSource(PERSISTENT_VOLUME_SOURCES), rootIsNotRecycled],
      local: [onlyIf(isLocal)],
      nodeAffinity: [EXTERNAL_ONLY, requiredIf(isLocal, 'Local volume requires node affinity')],
    },
  },
  'core.v1.VolumeNodeAffinity': { external: { required: [FIELD_REQUIRED] } },
  'core.v1.TopologySelectorTerm': { external: { matchLabelExpressions: [FIELD_REQUIRED, mustBeUniqueBy('key')] } },
  'core.v1.TopologySelectorLabelRequirement': {
    external: { key: [CHECK_EVEN_IF_EMPTY, checkQualifiedName], values: [FIELD_REQUIRED, mustHaveUniqueItems()] },
  },
  'storage.v1.StorageClass': {
    always: {
      provisioner: [FIELD_REQUIRED, provisioner],
      parameters: [noEmptyKey],
      reclaimPolicy: [mustBeOneOf('Delete', 'Retain')],
      volumeBindingMode: [checkEnumValue],
    },
    external: { allowedTopologies: [mustHaveUniqueItems()] },
    update: [updatesForbidden('parameters', 'provisioner', 'reclaimPolicy'), mustNotChange('volumeBindingMode')],
  },
  'storage.v1.VolumeAttributesClass': {
    always: {
      driverName: [FIELD_REQUIRED, provisioner],
      parameters: [requiredWithDetail('must contain at least one key/value pair')],
    },
    update: [updatesForbidden('driverName', 'parameters')],
  },
  'storage.v1.CSIDriver': {
    always: {
      metadata: [(causes, field, { name = '' }: ObjectMeta) => checkDriverName(causes, `${field}.name`, name)],
    },
    update: [mustNotChange('spec.attachRequired spec.volumeLifecycleModes')],
  },
  'storage.v1.CSIDriverSpec': {
    always: {
      'attachRequired podInfoOnMount storageCapacity': [FIELD_REQUIRED],
      fsGroupPolicy: [mustBeOneOf('File', 'None', 'ReadWriteOnceWithFSType')],
      volumeLifecycleModes: [checkEachItem(mustBeOneOf('Ephemeral', 'Persistent'))],
      tokenRequests: [mustBeUniqueBy('audience')],
    },
    external: { nodeAllocatableUpdatePeriodSeconds: [mustBeAtLeast(10)] },
  },
  'storage.v1.TokenRequest': { always: { expirationSeconds: [checkTokenLifetime] } },
  'storage.v1.CSINode': { externalUpdate: [sameDriverIdentities] },
  'storage.v1.CSINodeSpec': { always: { drivers: [mustBeUniqueBy('name')] } },
  'storage.v1.CSINodeDriver': {
    always: { name: [CHECK_EVEN_IF_EMPTY, checkDriverName], nodeID: [FIELD_REQUIRED] },
    external: {
      nodeID: [mustSatisfy((id: string) => id.length <= NODE_ID_MAX, `must be ${NODE_ID_MAX} characters or less`)],
      topologyKeys: [mustHaveUniqueItems(), checkEachItem(checkNotEmpty), checkEachItem(checkQualifiedName)],
    },
  },
  'storage.v1.VolumeNodeResources': { always: { count: [checkNonNegative] } },
  'storage.v1.CSIStorageCapacity': {
    always: { storageClassName: [CHECK_EVEN_IF_EMPTY, checkDnsSubdomain], capacity: [checkNonNegativeQuantity] },
    update: [mustNotChange('nodeTopology storageClassName')],
  },
  'storage.v1.VolumeAttachment': { create: [validateAttacher], update: [mustNotChange('spec')] },
  'storage.v1.VolumeAttachmentSpec': {
    always: { attacher: [FIELD_REQUIRED], nodeName: [CHECK_EVEN_IF_EMPTY, checkDnsSubdomain] },
  },
  'storage.v1.VolumeAttachmentSource': {
    always: { inlineVolumeSpec: [EXTERNAL_ONLY], whole: [oneAttachedVolume] },
    external: { persistentVolumeName: [checkDnsSubdomain], inlineVolumeSpec: [inlineVolume] },
  },
};

function updatesForbidden(...names: string[]): ChangeCheck {
  return (causes, updated: Record<string, unknown>, current: Record<string, unknown>) => {
    for (const name of names)
      if (!deepEqual(updated[name], current[name])) causes.forbidden(name, `updates to ${name} are forbidden.`);
  };
}

function accessModes(causes: ValidationCauses, field: string, modes: string[]): void {
  for (const mode of modes) causes.oneOf(field, mode, ACCESS_MODES);
  if (modes.includes('ReadWriteOncePod') && modes.length > 1)
    causes.forbidden(field, 'may not use ReadWriteOncePod with other access modes');
}

function requestedStorage(causes: ValidationCauses, field: string, { resources }: PersistentVolumeClaimSpec): void {
  const storage = resources?.requests?.['storage'];
  if (storage === undefined) causes.required(`${field}.resources[storage]`);
  else positiveSize(causes, `${field}.resources[storage]`, storage);
}

function coreSourceIsClaim(
  causes: ValidationCauses,
  field: string,
  { apiGroup, kind = '' }: Record<string, string>,
): void {
  if (!apiGroup && kind !== 'PersistentVolumeClaim')
    causes.invalid(field, kind, "must be 'PersistentVolumeClaim' when referencing the default apiGroup");
}

function onlyStorage(causes: ValidationCauses, field: string, capacity: Record<string, string>): void {
  const names = Object.keys(capacity);
  if (names.length === 0) causes.required(field);
  if (names.join() !== 'storage') causes.notSupported(field, capacity, ['storage']);
}

function isLocal(spec: Record<string, unknown>): boolean {
  return PERSISTENT_VOLUME_SOURCES.find((source) => spec[source] !== undefined) === 'local';
}

function rootIsNotRecycled(causes: ValidationCauses, field: string, spec: PersistentVolumeSpec): void {
  if (spec.hostPath?.path === '/' && spec.persistentVolumeReclaimPolicy === 'Recycle')
    causes.forbidden(`${field}.persistentVolumeReclaimPolicy`, "may not be 'recycle' for a hostPath mount of '/'");
}

function noEmptyKey(causes: ValidationCauses, field: string, parameters: object): void {
  if (Object.hasOwn(parameters, '')) causes.invalid(field, '', 'field can not be empty.');
}

function oneAttachedVolume(causes: ValidationCauses, field: string, source: VolumeAttachment['spec']['source']): void {
  const { persistentVolumeName: name, inlineVolumeSpec: inline } = source;
  if (!name && inline === undefined)
    causes.required(field, 'must specify one of inlineVolumeSpec and persistentVolumeName');
  else if (name !== undefined && inline !== undefined)
    causes.forbidden(field, 'must specify exactly one of inlineVolumeSpec and persistentVolumeName');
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

function inlineVolume(causes: ValidationCauses, field: string, spec: PersistentVolumeSpec): void {
  const where = 'in the context of inline volumes';
  if (spec.csi === undefined) causes.required(`${field}.csi`, `has to be specified ${where}`);
  if ((spec.accessModes ?? []).length === 0) causes.required(`${field}.accessModes`);
  for (const mode of spec.accessModes ?? []) causes.oneOf(`${field}.accessModes`, mode, ACCESS_MODES);
  for (const name of NOT_INLINE)
    if (spec[name] !== undefined) causes.forbidden(`${field}.${name}`, `may not be specified ${where}`);
  for (const [name, only] of [
    ['persistentVolumeReclaimPolicy', 'Retain'],
    ['volumeMode', 'Filesystem'],
  ] as const)
    if ((spec[name] ?? only) !== only) causes.forbidden(`${field}.${name}`, `may only be ${only} ${where}`);
}

function positiveSize(causes: ValidationCauses, field: string, value: string): void {
  if (isQuantity(value) && parseQuantity(value).nano <= 0n) causes.invalid(field, value, 'must be greater than zero');
}

function validateClaimUpdate(
  causes: ValidationCauses,
  updated: PersistentVolumeClaim,
  current: PersistentVolumeClaim,
): void {
  const after = updated.spec ?? {};
  const before = current.spec ?? {};
  const kept: Partial<PersistentVolumeClaimSpec> = { ...after };
  const was: Partial<PersistentVolumeClaimSpec> = { ...before };
  // A claim's volumeName and storageClassName may each be set once: binding sets volumeName, and a claim created before
  // there was a default class may get that class later.
  if (before.volumeName === undefined) delete kept.volumeName;
  if (before.storageClassName === undefined) delete kept.storageClassName;
  if (current.status?.phase === 'Bound') {
    for (const key of ['resources', 'volumeAttributesClassName'] as const) {
      delete kept[key];
      delete was[key];
    }
  }
  if (!deepEqual(kept, was)) {
    const text =
      'spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims';
    causes.forbidden('spec', text);
  }
  causes.unchanged('spec.volumeMode', after.volumeMode, before.volumeMode, null);
  const size = after.resources?.requests?.['storage'] ?? '0';
  const oldSize = before.resources?.requests?.['storage'];
  if (oldSize === undefined || !isQuantity(size) || !isQuantity(oldSize)) return;
  // A request may be lowered to take back an expansion that has failed, but must stay above the capacity (KEP-1790).
  const capacity = current.status?.capacity?.['storage'] ?? '0';
  const isLowered = compareQuantity(parseQuantity(size), parseQuantity(oldSize)) < 0;
  if (isLowered && compareQuantity(parseQuantity(size), parseQuantity(capacity)) <= 0)
    causes.forbidden('spec.resources.requests.storage', 'field can not be less than status.capacity');
}

/**
 * Returns true if a volume's node affinity is unchanged. Replacing a deprecated label by its successor is not treated
 * as a change.
 */
function isSameAffinity(
  { nodeAffinity: after }: PersistentVolumeSpec,
  { nodeAffinity }: PersistentVolumeSpec,
): boolean {
  const before = deepCopy(nodeAffinity);
  for (const [index, { matchExpressions = [] }] of (before?.required?.nodeSelectorTerms ?? []).entries())
    for (const [at, requirement] of matchExpressions.entries()) {
      const key = after?.required?.nodeSelectorTerms?.[index]?.matchExpressions?.[at]?.key;
      if (key !== undefined && key === SUCCESSORS.get(requirement.key)) requirement.key = key;
    }
  return deepEqual(after, before);
}

function validateVolumeUpdate(causes: ValidationCauses, updated: PersistentVolume, current: PersistentVolume): void {
  const after = updated.spec ?? {};
  const before = current.spec ?? {};
  if (!deepEqual(sourceOf(after), sourceOf(before))) {
    causes.forbidden('spec.persistentvolumesource', 'spec.persistentvolumesource is immutable after creation');
  }
  causes.unchanged('spec.volumeMode', after.volumeMode, before.volumeMode, null);
  if (before.nodeAffinity !== undefined && !isSameAffinity(after, before)) {
    causes.invalid(
      'spec.nodeAffinity',
      after.nodeAffinity ?? null,
      'field is immutable, except for updating from beta label to GA',
    );
  }
}

function validateAttacher(causes: ValidationCauses, { spec }: Partial<VolumeAttachment>): void {
  checkDriverName(causes, 'spec.attacher', spec?.attacher ?? '');
}

/**
 * Checks that a CSINode driver's nodeID and topologyKeys are unchanged, because volumes are attached under them. To
 * change them, the driver must first be removed from the list.
 */
function sameDriverIdentities(causes: ValidationCauses, updated: CSINode, current: CSINode): void {
  for (const driver of updated.spec?.drivers ?? []) {
    const before = current.spec?.drivers?.find(({ name }) => name === driver.name) ?? driver;
    if (driver.nodeID !== before.nodeID || !deepEqual(driver.topologyKeys ?? [], before.topologyKeys ?? []))
      causes.immutable('spec.drivers', driver);
  }
}
