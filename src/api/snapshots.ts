/**
 * Snapshots of volumes in Kubernetes' own words (`snapshot.storage.k8s.io/v1`): the kinds, and the names by which their programs
 * know each other. The definitions are custom resources: a cluster may have its own, or none.
 * Source: external-snapshotter 8.
 */
import type { KubeObject, ObjectMeta } from './object.ts';
import type { PersistentVolumeClaim } from './objects/storage.ts';
import type { ObjectReference } from './objects/reference.ts';
import type { ResourceRef } from './resources.ts';

export const SNAPSHOT_GROUP = 'snapshot.storage.k8s.io';
const snapshot = (resource: string): ResourceRef => ({ group: SNAPSHOT_GROUP, version: 'v1', resource });
export const SNAPSHOTS = snapshot('volumesnapshots');
export const SNAPSHOT_CONTENTS = snapshot('volumesnapshotcontents');
export const SNAPSHOT_CLASSES = snapshot('volumesnapshotclasses');

const PREFIX = 'snapshot.storage.kubernetes.io/';
/** Keeps a snapshot that claims may be made from. */
export const SNAPSHOT_IS_SOURCE = `${PREFIX}volumesnapshot-as-source-protection`;
/** Keeps a snapshot until its content is gone, if that goes with it. */
export const SNAPSHOT_IS_BOUND = `${PREFIX}volumesnapshot-bound-protection`;
/** Keeps a content until the driver has deleted what it represents. */
export const CONTENT_IS_BOUND = `${PREFIX}volumesnapshotcontent-bound-protection`;
/** Keeps a claim of which a snapshot is being taken. */
export const CLAIM_IS_SOURCE = `${PREFIX}pvc-as-source-protection`;

export const DEFAULT_SNAPSHOT_CLASS = `${PREFIX}is-default-class`;
/** On a content: the driver was asked for it, and its answer is not stored yet. */
export const BEING_CREATED = `${PREFIX}volumesnapshot-being-created`;
/** On a content: its snapshot is gone or going, so that the data may be deleted with the content. */
export const BEING_DELETED = `${PREFIX}volumesnapshot-being-deleted`;
/** On a content, with `-name` and `-namespace`: the Secret for its deletion. */
export const SNAPSHOT_DELETION_SECRET = `${PREFIX}deletion-secret`;
/** On a content: a claim of the other volumeMode may be made from it. */
export const MAY_CHANGE_MODE = `${PREFIX}allow-volume-mode-change`;

export interface SnapshotError {
  time?: string;
  message?: string;
}

export interface VolumeSnapshot extends KubeObject {
  metadata: ObjectMeta;
  spec: {
    /** Exactly one of the two. */
    source: { persistentVolumeClaimName?: string; volumeSnapshotContentName?: string };
    volumeSnapshotClassName?: string;
  };
  status?: {
    boundVolumeSnapshotContentName?: string;
    creationTime?: string;
    readyToUse?: boolean;
    restoreSize?: string;
    error?: SnapshotError;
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
    /** Exactly one of the two: what a snapshot is to be taken of, or one that the driver has. */
    source: { volumeHandle?: string; snapshotHandle?: string };
  };
  status?: {
    snapshotHandle?: string;
    /** Nanoseconds since 1970; a bigint where a number is not exact. */
    creationTime?: number | bigint;
    readyToUse?: boolean;
    /** Bytes. */
    restoreSize?: number | bigint;
    error?: SnapshotError;
  };
}

export interface VolumeSnapshotClass extends KubeObject {
  metadata: ObjectMeta;
  driver: string;
  deletionPolicy: 'Delete' | 'Retain';
  parameters?: Record<string, string>;
}

/** The content that is made for a snapshot of a claim. */
export const contentNameFor = ({ metadata }: VolumeSnapshot): string => `snapcontent-${metadata.uid}`;

/** The name of the content that a snapshot has, or is to have. */
export const contentNameOf = (one: VolumeSnapshot): string =>
  one.status?.boundVolumeSnapshotContentName ?? one.spec.source.volumeSnapshotContentName ?? contentNameFor(one);

/** The two name each other. A content that was made by hand may know its snapshot by name alone. */
export function belongTogether(one: VolumeSnapshot, content: VolumeSnapshotContent): boolean {
  const { name, namespace, uid = '' } = content.spec.volumeSnapshotRef;
  const { metadata } = one;
  return name === metadata.name && namespace === metadata.namespace && (uid === '' || uid === metadata.uid);
}

/** A snapshot that is being deleted waits for the claims that were to be made from it before, and for no others. */
export function isOlder({ metadata }: PersistentVolumeClaim, deletionTimestamp: string | undefined): boolean {
  return deletionTimestamp === undefined || (metadata.creationTimestamp ?? '') <= deletionTimestamp;
}

/** What a claim's volume begins with; undefined: nothing. `other`: a populator of the cluster fills it. */
export function claimSourceOf({
  spec,
}: PersistentVolumeClaim): { kind: 'snapshot' | 'claim'; name: string } | { kind: 'other'; name: string } | undefined {
  const source = spec?.dataSourceRef ?? spec?.dataSource;
  if (source === undefined) return undefined;
  const { apiGroup = '', kind, name } = source;
  if (apiGroup === SNAPSHOT_GROUP && kind === 'VolumeSnapshot') return { kind: 'snapshot', name };
  if (apiGroup === '' && kind === 'PersistentVolumeClaim') return { kind: 'claim', name };
  return { kind: 'other', name: `${kind} ${name}` };
}
