/**
 * When the present namespace of a name began. A right in a namespace covers the history of this one only: what an earlier namespace
 * of the same name held belongs to other users.
 */
import type { StoreView } from '#src/base/store/view.ts';
import { decodeValue } from './bytes.ts';

export interface NamespaceLife {
  /** The revision that created it. Every version of its objects has a later one. */
  revision: number;
  /** Its creationTimestamp, which has whole seconds. */
  createdMs: number;
  /** The end of that second: what is older may be from its predecessor. */
  ownSinceMs: number;
}

/** A namespace that does not exist has no history. */
const NONE: NamespaceLife = {
  revision: Number.MAX_SAFE_INTEGER,
  createdMs: Date.UTC(2200, 0),
  ownSinceMs: Date.UTC(2200, 0),
};

export function namespaceLifeOf(view: StoreView, name: string): NamespaceLife {
  const value = view.get(`/registry/core/namespaces/${name}`);
  if (value === undefined) return NONE;
  const createdMs = Date.parse(decodeValue(value).metadata.creationTimestamp ?? '') || 0;
  return { revision: value.createRevision, createdMs, ownSinceMs: createdMs + 1000 };
}
