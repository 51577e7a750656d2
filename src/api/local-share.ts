/**
 * Objects that a federation spreads over clusters. In the cluster where such an object was written, its spec and status speak of all
 * clusters together, and annotations say what is meant for this one. Controllers see only the latter, and write their status there.
 */
import type { KubeObject } from './object.ts';
import { applyMergePatch } from './patch/merge-patch.ts';
import { HERE_ANNOTATION, STATUS_HERE_ANNOTATION, TAKEN_ANNOTATION } from './well-known.ts';

const known = new WeakMap<KubeObject, KubeObject>();
/** What `asHere` has made. */
const shown = new WeakSet<KubeObject>();

/** The object as it is meant for this cluster. Other objects are returned as they are. */
export function asHere<T extends KubeObject>(object: T): T {
  const {
    [HERE_ANNOTATION]: patch,
    [STATUS_HERE_ANNOTATION]: status,
    [TAKEN_ANNOTATION]: _receipts,
    ...annotations
  } = object.metadata?.annotations ?? {};
  if (patch === undefined) return object;
  const found = known.get(object);
  if (found !== undefined) return found as T;
  const changed = applyMergePatch(object, parsed(patch)) as T;
  // What its controller makes of it, such as a ReplicaSet, takes over the annotations.
  const here = { ...changed, metadata: { ...changed.metadata, annotations }, status: parsed(status) };
  known.set(object, here);
  shown.add(here);
  return here;
}

/** A malformed annotation counts as absent; the federation writes it again. */
function parsed(text: string | undefined): unknown {
  if (text === undefined) return undefined;
  try {
    return JSON.parse(text) as unknown;
  } catch {
    return undefined;
  }
}

/** What makes an object run nothing where it was written, while it runs elsewhere. */
export function nothingOfSpec({ kind }: { kind?: string }): Record<string, unknown> {
  if (kind === 'Deployment' || kind === 'ReplicaSet' || kind === 'StatefulSet') return { replicas: 0 };
  if (kind === 'Job' || kind === 'CronJob') return { suspend: true };
  if (kind === 'DaemonSet') return { template: { spec: { nodeSelector: { 'kontiki/elsewhere': 'true' } } } };
  return {};
}

/** Returns true for what `asHere` has made of an object, and not for objects that are the same everywhere. */
export const isAsHere = (object: KubeObject): boolean => shown.has(object);
