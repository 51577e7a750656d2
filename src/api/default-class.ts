/**
 * Finds the default StorageClass. A claim gets this class when the claim is created or, if it is still waiting for a
 * volume, when a default class appears (KEP-3333).
 */
import type { KubeObject } from './object.ts';
import type { PersistentVolumeClaim } from './objects/storage.ts';
import {
  BETA_DEFAULT_CLASS_ANNOTATION,
  BETA_STORAGE_CLASS_ANNOTATION,
  DEFAULT_STORAGE_CLASS_ANNOTATION,
} from './well-known.ts';

/** Returns true if this StorageClass is marked as the default. */
export function isDefaultStorageClass({ metadata }: KubeObject): boolean {
  const annotations = metadata?.annotations;
  return [annotations?.[DEFAULT_STORAGE_CLASS_ANNOTATION], annotations?.[BETA_DEFAULT_CLASS_ANNOTATION]].includes(
    'true',
  );
}

/** Returns the name of the default StorageClass, or of the newest if there are several. */
export function defaultStorageClassName(classes: readonly KubeObject[]): string | undefined {
  const createdOf = ({ metadata }: KubeObject): string => metadata?.creationTimestamp ?? '';
  return classes.filter(isDefaultStorageClass).toSorted((a, b) => createdOf(b).localeCompare(createdOf(a)))[0]?.metadata
    ?.name;
}

/**
 * Returns true if a claim leaves its storage class unset. An empty name is not unset, because it explicitly requests a
 * volume without a class.
 */
export const hasUnsetStorageClass = ({ metadata, spec }: PersistentVolumeClaim): boolean =>
  spec?.storageClassName === undefined && metadata.annotations?.[BETA_STORAGE_CLASS_ANNOTATION] === undefined;
