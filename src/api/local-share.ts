/**
 * The local view of objects that a federation distributes over clusters. In the owner cluster, the spec and status of
 * such an object describe all clusters together, and annotations hold this cluster's share. Controllers see only that
 * share, and write their status into an annotation.
 */
import type { KubeObject } from './object.ts';
import { applyMergePatch } from './patch/merge-patch.ts';
import {
  ACCEPTED_EDITS_ANNOTATION,
  FEDERATION_LOCAL_SHARE_ANNOTATION,
  FEDERATION_LOCAL_STATUS_ANNOTATION,
} from './well-known.ts';

const known = new WeakMap<KubeObject, KubeObject>();
/** The local views that `localClusterView` has created. */
const shown = new WeakSet<KubeObject>();

/**
 * Returns the view of a federated object that holds only this cluster's share. Other objects are returned unchanged.
 */
export function localClusterView<T extends KubeObject>(object: T): T {
  const {
    [FEDERATION_LOCAL_SHARE_ANNOTATION]: patch,
    [FEDERATION_LOCAL_STATUS_ANNOTATION]: status,
    [ACCEPTED_EDITS_ANNOTATION]: _receipts,
    ...annotations
  } = object.metadata?.annotations ?? {};
  if (patch === undefined) return object;
  const found = known.get(object);
  if (found !== undefined) return found as T;
  const changed = applyMergePatch(object, parsed(patch)) as T;
  // Remove the federation's annotations, because dependents such as a ReplicaSet would inherit them.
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

/** Returns the spec patch that makes a workload run no Pods in its owner cluster while it runs elsewhere. */
export function buildRunNoPodsSpecPatch({ kind }: { kind?: string }): Record<string, unknown> {
  if (kind === 'Deployment' || kind === 'ReplicaSet' || kind === 'StatefulSet') return { replicas: 0 };
  if (kind === 'Job' || kind === 'CronJob') return { suspend: true };
  if (kind === 'DaemonSet') return { template: { spec: { nodeSelector: { 'kontiki/elsewhere': 'true' } } } };
  return {};
}

/** Returns true for a local view that `localClusterView` has created, and false for objects that it returned unchanged. */
export const isLocalClusterView = (object: KubeObject): boolean => shown.has(object);
