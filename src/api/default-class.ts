/** The default StorageClass. A claim gets it when it is created or, while it waits for a volume, when one appears (KEP-3333). */
import type { KubeObject } from './object.ts';
import type { PersistentVolumeClaim } from './objects/storage.ts';
import { BETA_CLASS_ANNOTATION, BETA_DEFAULT_CLASS_ANNOTATION, DEFAULT_CLASS_ANNOTATION } from './well-known.ts';

/** Returns true if claims without a class get this one. */
export function isDefaultClass({ metadata }: KubeObject): boolean {
  const annotations = metadata?.annotations;
  return [annotations?.[DEFAULT_CLASS_ANNOTATION], annotations?.[BETA_DEFAULT_CLASS_ANNOTATION]].includes('true');
}

/** Of several defaults, the name of the newest. */
export function defaultClassOf(classes: readonly KubeObject[]): string | undefined {
  const createdOf = ({ metadata }: KubeObject): string => metadata?.creationTimestamp ?? '';
  return classes.filter(isDefaultClass).toSorted((a, b) => createdOf(b).localeCompare(createdOf(a)))[0]?.metadata?.name;
}

/** An empty name is a choice: it asks for a volume without a class. */
export const namesNoClass = ({ metadata, spec }: PersistentVolumeClaim): boolean =>
  spec?.storageClassName === undefined && metadata.annotations?.[BETA_CLASS_ANNOTATION] === undefined;
