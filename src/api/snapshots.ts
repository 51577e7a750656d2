/**
 * The Kubernetes volume snapshot API (`snapshot.storage.k8s.io/v1`): its kinds, and the finalizers and annotations that
 * its controllers share. The kinds are custom resources, so a cluster may have its own definitions, or none.
 * Source: external-snapshotter 8.
 */
import type { KubeObject, ObjectMeta } from './object.ts';
import type { PersistentVolumeClaim } from './objects/storage.ts';
import type { ObjectReference } from './objects/reference.ts';
import type { ResourceRef } from './resources.ts';

export const VOLUME_SNAPSHOT_API_GROUP = 'snapshot.storage.k8s.io';
const snapshot = (resource: string): ResourceRef => ({ group: VOLUME_SNAPSHOT_API_GROUP, version: 'v1', resource });
export const VOLUME_SNAPSHOTS = snapshot('volumesnapshots');
export const VOLUME_SNAPSHOT_CONTENTS = snapshot('volumesnapshotcontents');
export const VOLUME_SNAPSHOT_CLASSES = snapshot('volumesnapshotclasses');

const PREFIX = 'snapshot.storage.kubernetes.io/';
/** The finalizer that keeps a VolumeSnapshot while claims may be restored from it. */
export const SNAPSHOT_SOURCE_FINALIZER = `${PREFIX}volumesnapshot-as-source-protection`;
/**
 * The finalizer that keeps a VolumeSnapshot until its content is deleted, if the deletion policy deletes the content
 * too.
 */
export const SNAPSHOT_BOUND_FINALIZER = `${PREFIX}volumesnapshot-bound-protection`;
/** The finalizer that keeps a VolumeSnapshotContent until the driver has deleted the snapshot. */
export const SNAPSHOT_CONTENT_FINALIZER = `${PREFIX}volumesnapshotcontent-bound-protection`;
/** The finalizer that keeps a claim while a snapshot of it is being taken. */
export const CLAIM_SNAPSHOT_FINALIZER = `${PREFIX}pvc-as-source-protection`;

export const DEFAULT_SNAPSHOT_CLASS_ANNOTATION = `${PREFIX}is-default-class`;
/** The VolumeSnapshotContent annotation that means that CreateSnapshot was called and its result is not stored yet. */
export const SNAPSHOT_CREATING_ANNOTATION = `${PREFIX}volumesnapshot-being-created`;
/**
 * The VolumeSnapshotContent annotation that means that its VolumeSnapshot is deleted or terminating, so that the data
 * may be deleted with the content.
 */
export const SNAPSHOT_DELETING_ANNOTATION = `${PREFIX}volumesnapshot-being-deleted`;
/**
 * The prefix of the VolumeSnapshotContent annotations (`-name` and `-namespace`) that name the Secret used to delete
 * the snapshot.
 */
export const SNAPSHOT_DELETION_SECRET_PREFIX = `${PREFIX}deletion-secret`;
/** The VolumeSnapshotContent annotation that allows restoring the snapshot to a claim with a different volumeMode. */
export const VOLUME_MODE_CHANGE_ANNOTATION = `${PREFIX}allow-volume-mode-change`;

export interface VolumeSnapshotError {
  time?: string;
  message?: string;
}

export interface VolumeSnapshot extends KubeObject {
  metadata: ObjectMeta;
  spec: {
    /** The source of the snapshot. Exactly one of the two fields is set. */
    source: { persistentVolumeClaimName?: string; volumeSnapshotContentName?: string };
    volumeSnapshotClassName?: string;
  };
  status?: {
    boundVolumeSnapshotContentName?: string;
    creationTime?: string;
    readyToUse?: boolean;
    restoreSize?: string;
    error?: VolumeSnapshotError;
  };
}

export interface VolumeSnapshotContent extends KubeObject {
  metadata: ObjectMeta;
  spec: {
    driver: string;
    deletionPolicy: 'Delete' | 'Retain';
    volumeSnapshotRef: ObjectReference;
    volumeSnapshotClassName?: string;
    sourceVolumeMode?: string;
    /**
     * The source of the content. Exactly one field is set: the volume to take a snapshot of, or a snapshot that the
     * driver already has.
     */
    source: { volumeHandle?: string; snapshotHandle?: string };
  };
  status?: {
    snapshotHandle?: string;
    /** The creation time in nanoseconds since 1970; a bigint if a number would not be exact. */
    creationTime?: number | bigint;
    readyToUse?: boolean;
    /** The minimum size of a restored volume, in bytes. */
    restoreSize?: number | bigint;
    error?: VolumeSnapshotError;
  };
}

export interface VolumeSnapshotClass extends KubeObject {
  metadata: ObjectMeta;
  driver: string;
  deletionPolicy: 'Delete' | 'Retain';
  parameters?: Record<string, string>;
}

/** Returns the name of the VolumeSnapshotContent that is created for a snapshot of a claim. */
export const generatedSnapshotContentName = ({ metadata }: VolumeSnapshot): string => `snapcontent-${metadata.uid}`;

/** Returns the name of the VolumeSnapshotContent that a VolumeSnapshot has or will get. */
export const snapshotContentNameOf = (one: VolumeSnapshot): string =>
  one.status?.boundVolumeSnapshotContentName ??
  one.spec.source.volumeSnapshotContentName ??
  generatedSnapshotContentName(one);

/**
 * Returns true if the content refers to this snapshot. A pre-provisioned content may refer to it by name alone, without
 * a uid.
 */
export function isContentOfSnapshot(one: VolumeSnapshot, content: VolumeSnapshotContent): boolean {
  const { name, namespace, uid = '' } = content.spec.volumeSnapshotRef;
  const { metadata } = one;
  return name === metadata.name && namespace === metadata.namespace && (uid === '' || uid === metadata.uid);
}

/**
 * Returns true if the claim was created no later than the snapshot's deletion. A terminating snapshot waits only for
 * such claims.
 */
export function claimPredatesSnapshotDeletion(
  { metadata }: PersistentVolumeClaim,
  deletionTimestamp: string | undefined,
): boolean {
  return deletionTimestamp === undefined || (metadata.creationTimestamp ?? '') <= deletionTimestamp;
}

/** Returns the data source of a claim; undefined if it has none. `other` means that a volume populator fills it. */
export function claimDataSourceOf({
  spec,
}: PersistentVolumeClaim): { kind: 'snapshot' | 'claim'; name: string } | { kind: 'other'; name: string } | undefined {
  const source = spec?.dataSourceRef ?? spec?.dataSource;
  if (source === undefined) return undefined;
  const { apiGroup = '', kind, name } = source;
  if (apiGroup === VOLUME_SNAPSHOT_API_GROUP && kind === 'VolumeSnapshot') return { kind: 'snapshot', name };
  if (apiGroup === '' && kind === 'PersistentVolumeClaim') return { kind: 'claim', name };
  return { kind: 'other', name: `${kind} ${name}` };
}
