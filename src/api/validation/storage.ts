/**
 * Validation rules for volumes and storage.k8s.io. Source: Kubernetes 1.36
 * pkg/apis/{core,storage}/validation/validation.go.
 */
import { deepCopy, deepEqual } from '../object.ts';
import { dns1123SubdomainErrors, qualifiedNameErrors } from '../names.ts';
import type { PersistentVolumeClaimSpec } from '../objects/volume.ts';
import type {
  CSIDriver,
  CSINode,
  CSIStorageCapacity,
  PersistentVolume,
  PersistentVolumeClaim,
  PersistentVolumeSpec,
  StorageClass,
  VolumeAttachment,
  VolumeAttributesClass,
} from '../objects/storage.ts';
import { compareQuantity, isQuantity, parseQuantity } from '../quantity.ts';
import type { ValidationCauses } from './causes.ts';
import { validateLabelSelector } from './metadata.ts';
import { PERSISTENT_VOLUME_SOURCES, validateSingleVolumeSource } from './volume-sources.ts';

export const ACCESS_MODES = ['ReadOnlyMany', 'ReadWriteMany', 'ReadWriteOnce', 'ReadWriteOncePod'];
const DRIVER_NAME_LENGTH_MAX = 63;

function validateAccessModes(causes: ValidationCauses, field: string, modes: readonly string[]): void {
  if (modes.length === 0) causes.required(field, 'at least 1 access mode is required');
  for (const mode of modes) causes.oneOf(field, mode, ACCESS_MODES);
  if (modes.includes('ReadWriteOncePod') && modes.length > 1) {
    causes.forbidden(field, 'may not use ReadWriteOncePod with other access modes');
  }
}

function validatePositive(causes: ValidationCauses, field: string, value: string): void {
  if (isQuantity(value) && parseQuantity(value).nano <= 0n) causes.invalid(field, value, 'must be greater than zero');
}

export function validateVolumeClaim(causes: ValidationCauses, claim: PersistentVolumeClaim): void {
  validateClaimSpec(causes, 'spec', claim.spec ?? {});
}

export function validateClaimSpec(causes: ValidationCauses, field: string, spec: PersistentVolumeClaimSpec): void {
  if (spec.selector !== undefined) validateLabelSelector(causes, `${field}.selector`, spec.selector);
  validateAccessModes(causes, `${field}.accessModes`, spec.accessModes ?? []);
  const storage = spec.resources?.requests?.['storage'];
  if (storage === undefined) causes.required(`${field}.resources[storage]`);
  else validatePositive(causes, `${field}.resources[storage]`, storage);
  if (spec.storageClassName) {
    causes.invalidEach(
      `${field}.storageClassName`,
      spec.storageClassName,
      dns1123SubdomainErrors(spec.storageClassName),
    );
  }
  causes.oneOf(`${field}.volumeMode`, spec.volumeMode, ['Block', 'Filesystem']);
  for (const key of ['dataSource', 'dataSourceRef'] as const) {
    const source = spec[key];
    if (source === undefined) continue;
    if (!source.name) causes.required(`${field}.${key}.name`);
    if (!source.kind) causes.required(`${field}.${key}.kind`);
    if (!source.apiGroup && source.kind !== 'PersistentVolumeClaim') {
      causes.invalid(
        `${field}.${key}`,
        source.kind ?? '',
        "must be 'PersistentVolumeClaim' when referencing the default apiGroup",
      );
    }
  }
}

export function validateClaimUpdate(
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

const sourceOf = (spec: object): unknown[] =>
  PERSISTENT_VOLUME_SOURCES.map((name) => (spec as Record<string, unknown>)[name]);

export function validatePersistentVolume(causes: ValidationCauses, volume: PersistentVolume): void {
  const spec = volume.spec ?? {};
  validateAccessModes(causes, 'spec.accessModes', spec.accessModes ?? []);
  const capacity = spec.capacity ?? {};
  if (Object.keys(capacity).length === 0) causes.required('spec.capacity');
  if (capacity['storage'] === undefined || Object.keys(capacity).length > 1) {
    causes.notSupported('spec.capacity', capacity, ['storage']);
  }
  for (const [name, value] of Object.entries(capacity)) validatePositive(causes, `spec.capacity[${name}]`, value);
  causes.oneOf('spec.persistentVolumeReclaimPolicy', spec.persistentVolumeReclaimPolicy, [
    'Delete',
    'Recycle',
    'Retain',
  ]);
  validateVolumeSource(causes, 'spec', spec);
  if (spec.storageClassName) {
    causes.invalidEach('spec.storageClassName', spec.storageClassName, dns1123SubdomainErrors(spec.storageClassName));
  }
  causes.oneOf('spec.volumeMode', spec.volumeMode, ['Block', 'Filesystem']);
}

export function validateVolumeSource(causes: ValidationCauses, field: string, spec: PersistentVolumeSpec): void {
  const source = validateSingleVolumeSource(causes, field, spec, PERSISTENT_VOLUME_SOURCES);
  const { hostPath, nfs, local, csi } = spec;
  if (hostPath !== undefined && !hostPath.path) causes.required(`${field}.hostPath.path`);
  if (hostPath?.path?.split('/').includes('..') === true) {
    causes.invalid(`${field}.hostPath.path`, hostPath.path, "must not contain '..'");
  }
  if (hostPath?.path === '/' && spec.persistentVolumeReclaimPolicy === 'Recycle') {
    causes.forbidden(`${field}.persistentVolumeReclaimPolicy`, "may not be 'recycle' for a hostPath mount of '/'");
  }
  if (nfs !== undefined) {
    if (!nfs.server) causes.required(`${field}.nfs.server`);
    if (!nfs.path) causes.required(`${field}.nfs.path`);
    if (!nfs.path?.startsWith('/')) causes.invalid(`${field}.nfs.path`, nfs.path ?? '', 'must be an absolute path');
  }
  if (source === 'local') {
    if (!local?.path) causes.required(`${field}.local.path`);
    if (spec.nodeAffinity === undefined)
      causes.required(`${field}.nodeAffinity`, 'Local volume requires node affinity');
  }
  if (csi !== undefined) {
    if (!csi.driver) causes.required(`${field}.csi.driver`);
    if (!csi.volumeHandle) causes.required(`${field}.csi.volumeHandle`);
  }
}

const SUCCESSORS = new Map([
  ['failure-domain.beta.kubernetes.io/zone', 'topology.kubernetes.io/zone'],
  ['failure-domain.beta.kubernetes.io/region', 'topology.kubernetes.io/region'],
  ['beta.kubernetes.io/instance-type', 'node.kubernetes.io/instance-type'],
  ['beta.kubernetes.io/arch', 'kubernetes.io/arch'],
  ['beta.kubernetes.io/os', 'kubernetes.io/os'],
]);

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

export function validateVolumeUpdate(
  causes: ValidationCauses,
  updated: PersistentVolume,
  current: PersistentVolume,
): void {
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

function validateProvisioner(causes: ValidationCauses, field: string, name = ''): void {
  if (name === '') causes.required(field);
  else causes.invalidEach(field, name, qualifiedNameErrors(name.toLowerCase()));
}

export function validateStorageClass(causes: ValidationCauses, storageClass: StorageClass): void {
  validateProvisioner(causes, 'provisioner', storageClass.provisioner);
  causes.oneOf('reclaimPolicy', storageClass.reclaimPolicy, ['Delete', 'Retain']);
  causes.oneOf('volumeBindingMode', storageClass.volumeBindingMode, ['Immediate', 'WaitForFirstConsumer']);
  if (Object.hasOwn(storageClass.parameters ?? {}, '')) {
    causes.invalid('parameters', '', 'field can not be empty.');
  }
}

export function validateStorageClassUpdate(
  causes: ValidationCauses,
  updated: StorageClass,
  current: StorageClass,
): void {
  for (const key of ['parameters', 'provisioner', 'reclaimPolicy'] as const) {
    if (!deepEqual(updated[key], current[key])) causes.forbidden(key, `updates to ${key} are forbidden.`);
  }
  causes.unchanged('volumeBindingMode', updated.volumeBindingMode, current.volumeBindingMode, null);
}

export function validateCsiDriverName(causes: ValidationCauses, field: string, name: string): void {
  if (name === '') causes.required(field);
  causes.atMostBytes(field, name, DRIVER_NAME_LENGTH_MAX);
  causes.invalidEach(field, name, dns1123SubdomainErrors(name.toLowerCase()));
}

export function validateCsiDriver(causes: ValidationCauses, driver: CSIDriver): void {
  validateCsiDriverName(causes, 'metadata.name', driver.metadata?.name ?? '');
  const spec = driver.spec ?? {};
  for (const key of ['attachRequired', 'podInfoOnMount', 'storageCapacity'] as const) {
    if (spec[key] === undefined) causes.required(`spec.${key}`);
  }
  causes.oneOf('spec.fsGroupPolicy', spec.fsGroupPolicy, ['File', 'None', 'ReadWriteOnceWithFSType']);
  for (const [index, mode] of (spec.volumeLifecycleModes ?? []).entries()) {
    causes.oneOf(`spec.volumeLifecycleModes[${index}]`, mode, ['Ephemeral', 'Persistent']);
  }
  const audiences = new Set<string>();
  for (const [index, { audience = '', expirationSeconds }] of (spec.tokenRequests ?? []).entries()) {
    const field = `spec.tokenRequests[${index}]`;
    causes.unique(`${field}.audience`, audience, audiences);
    if (expirationSeconds !== undefined && expirationSeconds < 600) {
      causes.invalid(
        `${field}.expirationSeconds`,
        expirationSeconds,
        'may not specify a duration less than 10 minutes',
      );
    }
  }
}

export function validateCsiDriverUpdate(causes: ValidationCauses, updated: CSIDriver, current: CSIDriver): void {
  for (const key of ['attachRequired', 'volumeLifecycleModes'] as const) {
    causes.unchanged(`spec.${key}`, updated.spec?.[key], current.spec?.[key], null);
  }
}

export function validateCsiNode(causes: ValidationCauses, node: CSINode): void {
  const names = new Set<string>();
  for (const [index, driver] of (node.spec?.drivers ?? []).entries()) {
    const field = `spec.drivers[${index}]`;
    validateCsiDriverName(causes, `${field}.name`, driver.name ?? '');
    if (!driver.nodeID) causes.required(`${field}.nodeID`);
    causes.unique(`${field}.name`, driver.name, names);
    causes.nonNegative(`${field}.allocatable.count`, driver.allocatable?.count);
  }
}

export function validateVolumeAttachment(causes: ValidationCauses, attachment: VolumeAttachment): void {
  const spec: Partial<VolumeAttachment['spec']> = attachment.spec ?? {};
  if (!spec.attacher) causes.required('spec.attacher');
  const { persistentVolumeName: name, inlineVolumeSpec: inline } = spec.source ?? {};
  if (!name && inline === undefined) {
    causes.required('spec.source', 'must specify one of inlineVolumeSpec and persistentVolumeName');
  } else if (name !== undefined && inline !== undefined) {
    causes.forbidden('spec.source', 'must specify exactly one of inlineVolumeSpec and persistentVolumeName');
  }
  causes.invalidEach('spec.nodeName', spec.nodeName ?? '', dns1123SubdomainErrors(spec.nodeName ?? ''));
}

export function validateAttacher(causes: ValidationCauses, { spec }: Partial<VolumeAttachment>): void {
  validateCsiDriverName(causes, 'spec.attacher', spec?.attacher ?? '');
}

export function validateVolumeAttachmentUpdate(
  causes: ValidationCauses,
  updated: VolumeAttachment,
  current: VolumeAttachment,
): void {
  if (!deepEqual(updated.spec, current.spec)) causes.invalid('spec', updated.spec, 'field is immutable');
}

export function validateStorageCapacity(causes: ValidationCauses, capacity: CSIStorageCapacity): void {
  const name = capacity.storageClassName ?? '';
  causes.invalidEach('storageClassName', name, dns1123SubdomainErrors(name));
  causes.nonNegativeQuantity('capacity', capacity.capacity);
  if (capacity.nodeTopology !== undefined) validateLabelSelector(causes, 'nodeTopology', capacity.nodeTopology);
}

export function validateStorageCapacityUpdate(
  causes: ValidationCauses,
  updated: CSIStorageCapacity,
  current: CSIStorageCapacity,
): void {
  causes.unchanged('nodeTopology', updated.nodeTopology, current.nodeTopology, null);
  causes.unchanged('storageClassName', updated.storageClassName, current.storageClassName);
}

export function validateAttributesClass(causes: ValidationCauses, attributesClass: VolumeAttributesClass): void {
  validateProvisioner(causes, 'driverName', attributesClass.driverName);
  if (Object.keys(attributesClass.parameters ?? {}).length === 0) {
    causes.required('parameters', 'must contain at least one key/value pair');
  }
}

export function validateAttributesClassUpdate(
  causes: ValidationCauses,
  updated: VolumeAttributesClass,
  current: VolumeAttributesClass,
): void {
  for (const key of ['driverName', 'parameters'] as const) {
    if (!deepEqual(updated[key], current[key])) causes.forbidden(key, `updates to ${key} are forbidden.`);
  }
}
