/** Looks up the objects that tokens are bound to. */
import { findKindByResource } from '#src/api/kinds.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { objectStoreKey } from '../keys.ts';
import type { DecodedObjectCache, NamedObject } from '../reads/raw.ts';

/** Looks up an object of the core API group. The result is shared and must not be modified. */
export function lookUpCoreObject(
  core: { decoded: DecodedObjectCache },
  view: StoreView,
  resource: string,
  namespace: string | undefined,
  name: string,
): NamedObject | undefined {
  const kind = findKindByResource({ group: '', version: 'v1', resource });
  const value = kind && view.get(objectStoreKey(kind, kind.namespaced ? namespace : undefined, name));
  return kind === undefined || value === undefined ? undefined : core.decoded.peek(kind, value);
}

export function uidMismatchMessage(asked: string): string {
  return `the UID in the bound object reference (${asked}) does not match the UID in record. The object might have been deleted and then recreated`;
}
