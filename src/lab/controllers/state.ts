/**
 * Normalizes a snapshot for comparison between runs: for each `Kind/name`, its fields by path. Objects whose names have
 * the same pattern share one entry, which holds all their values. List order, timestamps, addresses and revisions are
 * ignored.
 */
import type { RandomNamePatterns } from './names.ts';
import { type ObservedClusterSnapshot, TIMESTAMP_IN_TEXT } from '#src/lab/story/observed.ts';
import type { ObservedObject } from '#src/lab/story/pretended-nodes.ts';

const UID = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g;
const ADDRESS = /\b\d{1,3}(?:\.\d{1,3}){3}\b/g;
const UNCOMPARED = new Set(['resourceVersion', 'managedFields', 'generation']);

/** How many objects exist, were created and were deleted. */
export const OBJECT_COUNT_FIELDS = ['count', 'created', 'deleted'] as const;

export type NormalizedObjectState = Record<(typeof OBJECT_COUNT_FIELDS)[number], number> & {
  /** The sorted values of each path, such as `status.conditions[Ready].status`. */
  fields: Map<string, string[]>;
};
export type NormalizedClusterState = Map<string, NormalizedObjectState>;

export const emptyNormalizedObjectState = (): NormalizedObjectState => ({
  count: 0,
  created: 0,
  deleted: 0,
  fields: new Map(),
});

/** Returns an object's key: `Kind/name`, with the namespace before the name unless it is `default`. */
export function normalizedObjectKey(
  { kind, metadata }: Pick<ObservedObject, 'kind' | 'metadata'>,
  names: RandomNamePatterns,
): string {
  const { namespace = 'default' } = metadata;
  return `${kind}/${namespace === 'default' ? '' : `${names.inText(namespace)}/`}${names.of(metadata)}`;
}

export function normalizeClusterSnapshot(
  snapshot: ObservedClusterSnapshot,
  names: RandomNamePatterns,
): NormalizedClusterState {
  const state: NormalizedClusterState = new Map();
  const entryOf = (object: ObservedObject): NormalizedObjectState =>
    state.getOrInsertComputed(normalizedObjectKey(object, names), emptyNormalizedObjectState);
  // A reference to an object that was replaced by another of its name must not equal a reference to the new one.
  const uids = new Map<string, string>();
  for (const object of snapshot.deleted)
    uids.set(object.metadata.uid, `<uid of a deleted ${normalizedObjectKey(object, names)}>`);
  for (const object of snapshot.objects)
    uids.set(object.metadata.uid, `<uid of ${normalizedObjectKey(object, names)}>`);
  const known = new Map<string, string>();
  const plain = (text: string): string =>
    known.getOrInsertComputed(text, () =>
      names.inText(
        text
          .replace(TIMESTAMP_IN_TEXT, '<time>')
          .replace(ADDRESS, '<address>')
          .replace(UID, (uid) => uids.get(uid) ?? '<uid>'),
      ),
    );
  for (const object of snapshot.objects) {
    const entry = entryOf(object);
    entry.count += 1;
    addFields(object, entry.fields, plain);
  }
  for (const object of snapshot.created) entryOf(object).created += 1;
  for (const object of snapshot.deleted) entryOf(object).deleted += 1;
  for (const { fields } of state.values()) for (const values of fields.values()) values.sort();
  return state;
}

function addFields(
  object: ObservedObject,
  fields: NormalizedObjectState['fields'],
  plain: (text: string) => string,
): void {
  const add = (path: string, text: string): void => void fields.getOrInsertComputed(path, () => []).push(text);
  const walk = (path: string, value: unknown): void => {
    if (value === null || value === undefined) return;
    if (typeof value === 'string') add(path, plain(value));
    else if (Array.isArray(value)) for (const item of value) walk(`${path}[${plain(labelOf(item))}]`, item);
    else if (typeof value !== 'object') add(path, String(value as number));
    else
      for (const [name, member] of Object.entries(value)) {
        // An extra write raises the generation, so compare only whether the controller has observed the latest
        // generation.
        if (name === 'observedGeneration')
          add(`${path}.${name}`, member === object.metadata.generation ? 'current' : 'behind');
        else if (!UNCOMPARED.has(name)) walk(`${path}.${plain(name)}`, member);
      }
  };
  const { name: _name, uid: _uid, ...metadata } = object.metadata;
  for (const [name, member] of Object.entries({ ...object, metadata })) walk(name, member);
}

/** Items of lists are identified by their name or type, where they have one. */
function labelOf(item: unknown): string {
  const { name, type } = (item ?? {}) as { name?: unknown; type?: unknown };
  const label = name ?? type;
  return typeof label === 'string' ? label : '';
}
