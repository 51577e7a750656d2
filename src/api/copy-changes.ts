/**
 * What users change in the copy of an object that runs in several clusters is meant for all of them. It is recorded on the copy in the same
 * write, so that nothing is lost when the object changes elsewhere at that moment, or this cluster is cut off from the others.
 */
import { typeNameOf } from './kinds.ts';
import { deepEqual, type KubeObject } from './object.ts';
import { withEmptied } from './patch/emptied.ts';
import { strategicDifference } from './patch/strategic-difference.ts';
import { CHANGES_ANNOTATION, FEDERATION_MANAGER, HOME_LABEL } from './well-known.ts';

/** A cluster that is cut off for long keeps at most this much on a copy. Older changes are merged into one change. */
const CHANGES_CHARS_MAX = 64 * 1024;

/** Of other kinds a server adds more than the defaults, which is no change that anybody has asked for. */
export const EDITABLE: ReadonlySet<string> = new Set([
  'Deployment',
  'StatefulSet',
  'DaemonSet',
  'Job',
  'CronJob',
  'ConfigMap',
  'Secret',
]);

export interface CopyChange {
  /** The resourceVersion of the copy before it. */
  id: string;
  /** A strategic merge patch. Absent: the whole copy is as users want it. */
  patch?: Record<string, unknown>;
}

/** The changes that are noted on a copy, the oldest first. */
export function changesOf({ metadata }: KubeObject): CopyChange[] {
  const text = metadata?.annotations?.[CHANGES_ANNOTATION];
  if (text?.startsWith('[') !== true) return [];
  try {
    return JSON.parse(text) as CopyChange[];
  } catch {
    return []; // The annotation is malformed.
  }
}

/** Those after the one with this id. */
export function changesAfter(changes: CopyChange[], id: string | undefined): CopyChange[] {
  return changes.slice(changes.findIndex((one) => one.id === id) + 1);
}

/** Labels and all that is not metadata. Annotations are left out: programs note there what concerns one cluster. */
function spoken(object: KubeObject): Record<string, unknown> {
  const { metadata = {}, apiVersion: _version, kind: _kind, status: _own, ...fields } = object as KubeObject & Fields;
  const { [HOME_LABEL]: _home, ...labels } = metadata.labels ?? {};
  return { ...fields, metadata: { labels } };
}

const homeOf = ({ metadata }: KubeObject): string | undefined => metadata?.labels?.[HOME_LABEL];

interface Fields {
  status?: unknown;
}

/**
 * The annotation that a copy has after a write; undefined: none. The federation itself writes the id up to which all clusters know the
 * changes, and what came later stays noted.
 */
export function notedChanges(
  old: KubeObject,
  object: KubeObject,
  { manager, isScaled = false }: { manager: unknown; isScaled?: boolean },
): string | undefined {
  const [before, sent] = [old, object].map(({ metadata }) => metadata?.annotations?.[CHANGES_ANNOTATION]);
  const changes = changesOf(old);
  if (manager === FEDERATION_MANAGER) {
    // A write that was planned before a change was noted leaves the note.
    if (sent === undefined) return homeOf(object) === homeOf(old) ? before : undefined;
    if (sent === before || sent.startsWith('[')) return sent;
    const left = changesAfter(changes, sent);
    return left.length === 0 ? undefined : JSON.stringify(left);
  }
  const from = spoken(old);
  const to = spoken(object);
  // A copy can be scaled to the number that it has anyway: that number is meant for all clusters.
  const same = isScaled ? { spec: { replicas: (to['spec'] as { replicas?: number }).replicas } } : undefined;
  const patch = deepEqual(from, to)
    ? same
    : strategicDifference(from, withEmptied(to, from), typeNameOf(old.apiVersion ?? '', old.kind ?? '') ?? '');
  if (patch === undefined) return before;
  const id = old.metadata?.resourceVersion ?? '';
  const text = JSON.stringify([...changes, { id, patch } satisfies CopyChange]);
  return text.length > CHANGES_CHARS_MAX ? JSON.stringify([{ id } satisfies CopyChange]) : text;
}
