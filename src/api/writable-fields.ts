/**
 * Defines which fields each API endpoint (the object itself or a subresource) writes. The endpoint ignores all other
 * fields of a body, and its field manager does not own them.
 * Source: Kubernetes 1.36, the strategies of pkg/registry and the fields that they reset.
 */
import type { ApiKind } from './kind.ts';

export type MetadataPart = 'labels' | 'annotations' | 'finalizers';

const NOTHING: readonly MetadataPart[] = [];
const EVERYTHING: readonly MetadataPart[] = ['labels', 'annotations', 'finalizers'];

/**
 * The metadata that a write of `status` may change, for the kinds that differ from the default. Older kinds allow
 * labels, annotations and finalizers; newer kinds allow nothing. A status write never changes ownerReferences.
 */
const BESIDE_STATUS: Record<string, readonly MetadataPart[]> = {
  'v1 Pod': ['labels', 'annotations'],
  'apps/v1 Deployment': ['annotations', 'finalizers'],
  'admissionregistration.k8s.io/v1 ValidatingAdmissionPolicy': NOTHING,
  'apiextensions.k8s.io/v1 CustomResourceDefinition': NOTHING,
  'apiregistration.k8s.io/v1 APIService': NOTHING,
  'flowcontrol.apiserver.k8s.io/v1 FlowSchema': NOTHING,
  'flowcontrol.apiserver.k8s.io/v1 PriorityLevelConfiguration': NOTHING,
  'certificates.k8s.io/v1 PodCertificateRequest': NOTHING,
  'resource.k8s.io/v1 DeviceTaintRule': NOTHING,
  'storagemigration.k8s.io/v1 StorageVersionMigration': NOTHING,
  'resource.k8s.io/v1 ResourceClaim': NOTHING,
  'scheduling.k8s.io/v1alpha2 PodGroup': NOTHING,
  'storage.k8s.io/v1 VolumeAttachment': NOTHING,
};

/** The parts of the metadata that a write of a subresource may change. */
export function writableMetadataParts(kind: ApiKind, subresource: string): readonly MetadataPart[] {
  if (subresource === 'ephemeralcontainers' || subresource === 'resize') return NOTHING;
  if (subresource !== 'status') return ['labels', 'annotations'];
  if (kind.custom !== undefined) return NOTHING;
  return BESIDE_STATUS[`${kind.apiVersion} ${kind.kind}`] ?? EVERYTHING;
}

/** A list of field paths from the object's root; `*` matches every item of a list. */
type Paths = readonly (readonly string[])[];

const STATUS: Paths = [['status']];

/**
 * Returns the fields that a write to the main resource (not a subresource) cannot change, apart from system metadata.
 */
export function fieldPathsIgnoredOnWrite(kind: ApiKind): Paths {
  if (kind.group === '' && kind.resource === 'namespaces') return [...STATUS, ['spec', 'finalizers']];
  // The spec of a CertificateSigningRequest records the requester and is immutable.
  if (kind.group === 'certificates.k8s.io' && kind.resource === 'certificatesigningrequests')
    return [...STATUS, ['spec']];
  return kind.hasStatus ? STATUS : [];
}

const CONTAINER_LISTS = ['containers', 'initContainers'];
const RESIZED = ['resources', 'resizePolicy'];

const WRITTEN: Record<string, Paths> = {
  status: STATUS,
  approval: [['status', 'conditions']],
  ephemeralcontainers: [['spec', 'ephemeralContainers']],
  resize: CONTAINER_LISTS.flatMap((list) => RESIZED.map((field) => ['spec', list, '*', field])),
};

/**
 * Returns the fields that a write of a subresource can change; undefined if the subresource's body has no other fields
 * anyway.
 */
export function subresourceWritablePaths(kind: ApiKind, subresource: string): Paths | undefined {
  const paths = WRITTEN[subresource];
  return paths && [...paths, ...writableMetadataParts(kind, subresource).map((part) => ['metadata', part])];
}
