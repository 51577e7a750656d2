/**
 * Records user edits to an object that a federation has propagated to this cluster (a "copy"). Such edits are meant for
 * all clusters. An edit is recorded on the copy in the same write, so that it is not lost if the object changes
 * elsewhere at that moment, or if this cluster is cut off from the other clusters.
 */
import { typeNameOf } from './kinds.ts';
import { deepEqual, type KubeObject } from './object.ts';
import { restoreEmptyCollections } from './patch/empty-collections.ts';
import { computeStrategicMergePatch } from './patch/strategic-difference.ts';
import { FEDERATION_FIELD_MANAGER, OWNER_CLUSTER_LABEL, PROPAGATED_EDITS_ANNOTATION } from './well-known.ts';

/**
 * The maximum size of the edits recorded on a propagated object, which a long-disconnected cluster may reach. Older
 * edits are then merged into a single edit.
 */
const CHANGES_CHARS_MAX = 64 * 1024;

/**
 * The kinds whose propagated copies in a federation can be edited by users. For other kinds the API server adds more
 * than defaults, which would be mistaken for user edits.
 */
export const EDITABLE_PROPAGATED_KINDS: ReadonlySet<string> = new Set([
  'Deployment',
  'StatefulSet',
  'DaemonSet',
  'Job',
  'CronJob',
  'ConfigMap',
  'Secret',
]);

export interface PropagatedCopyEdit {
  /** The resourceVersion of the propagated object before this edit. */
  id: string;
  /** The edit as a strategic merge patch. If absent, the entire propagated object is the desired state. */
  patch?: Record<string, unknown>;
}

/** Returns the edits recorded on a propagated copy, oldest first. */
export function propagatedCopyEditsOf({ metadata }: KubeObject): PropagatedCopyEdit[] {
  const text = metadata?.annotations?.[PROPAGATED_EDITS_ANNOTATION];
  if (text?.startsWith('[') !== true) return [];
  try {
    return JSON.parse(text) as PropagatedCopyEdit[];
  } catch {
    return []; // The annotation is malformed.
  }
}

/** Returns the edits that follow the edit with this id. */
export function propagatedCopyEditsAfter(changes: PropagatedCopyEdit[], id: string | undefined): PropagatedCopyEdit[] {
  return changes.slice(changes.findIndex((one) => one.id === id) + 1);
}

/**
 * Returns the user-editable part of an object: its labels and everything except metadata and status. Annotations are
 * left out, because programs record cluster-specific data there.
 */
function editableFieldsOf(object: KubeObject): Record<string, unknown> {
  const { metadata = {}, apiVersion: _version, kind: _kind, status: _own, ...fields } = object as KubeObject & Fields;
  const { [OWNER_CLUSTER_LABEL]: _home, ...labels } = metadata.labels ?? {};
  return { ...fields, metadata: { labels } };
}

const homeOf = ({ metadata }: KubeObject): string | undefined => metadata?.labels?.[OWNER_CLUSTER_LABEL];

interface Fields {
  status?: unknown;
}

/**
 * Computes the annotation that lists the user edits of a propagated object after a write; undefined if there are none.
 * To acknowledge edits, the federation sets the annotation to the id of the last edit that all clusters have received.
 * Only the edits after that id stay recorded.
 */
export function nextPropagatedEditsAnnotation(
  old: KubeObject,
  object: KubeObject,
  { manager, isScaled = false }: { manager: unknown; isScaled?: boolean },
): string | undefined {
  const [before, sent] = [old, object].map(({ metadata }) => metadata?.annotations?.[PROPAGATED_EDITS_ANNOTATION]);
  const changes = propagatedCopyEditsOf(old);
  if (manager === FEDERATION_FIELD_MANAGER) {
    // If the federation planned its write before a user edit was recorded, the recorded edit is preserved.
    if (sent === undefined) return homeOf(object) === homeOf(old) ? before : undefined;
    if (sent === before || sent.startsWith('[')) return sent;
    const left = propagatedCopyEditsAfter(changes, sent);
    return left.length === 0 ? undefined : JSON.stringify(left);
  }
  const from = editableFieldsOf(old);
  const to = editableFieldsOf(object);
  // Record a scale request even if it equals the propagated object's current replicas, because the requested number is
  // meant for all clusters.
  const same = isScaled ? { spec: { replicas: (to['spec'] as { replicas?: number }).replicas } } : undefined;
  const patch = deepEqual(from, to)
    ? same
    : computeStrategicMergePatch(
        from,
        restoreEmptyCollections(to, from),
        typeNameOf(old.apiVersion ?? '', old.kind ?? '') ?? '',
      );
  if (patch === undefined) return before;
  const id = old.metadata?.resourceVersion ?? '';
  const text = JSON.stringify([...changes, { id, patch } satisfies PropagatedCopyEdit]);
  return text.length > CHANGES_CHARS_MAX ? JSON.stringify([{ id } satisfies PropagatedCopyEdit]) : text;
}
