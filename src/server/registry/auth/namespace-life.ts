/**
 * When the current namespace with a given name was created. A permission in a namespace covers only this namespace's
 * history, because the contents of an earlier namespace with the same name belonged to other users.
 */
import type { StoreView } from '#src/base/store/view.ts';
import { decodeStoredObject } from '../bytes.ts';

export interface NamespaceIncarnation {
  /** The revision that created the namespace. Every version of its objects has a later one. */
  revision: number;
  /** The namespace's creationTimestamp, which has whole seconds. */
  createdMs: number;
  /**
   * The end of the second in which the namespace was created. Anything older may belong to an earlier namespace with
   * the same name.
   */
  ownSinceMs: number;
}

/** The value for a namespace that does not exist, and so has no history. */
const NONE: NamespaceIncarnation = {
  revision: Number.MAX_SAFE_INTEGER,
  createdMs: Date.UTC(2200, 0),
  ownSinceMs: Date.UTC(2200, 0),
};

export function namespaceIncarnationOf(view: StoreView, name: string): NamespaceIncarnation {
  const value = view.get(`/registry/core/namespaces/${name}`);
  if (value === undefined) return NONE;
  const createdMs = Date.parse(decodeStoredObject(value).metadata.creationTimestamp ?? '') || 0;
  return { revision: value.createRevision, createdMs, ownSinceMs: createdMs + 1000 };
}
