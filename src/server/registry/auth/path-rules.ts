/** Rules for non-resource paths. They come from roles and from the built-in rules. */
import { findKindByResource } from '#src/api/kinds.ts';
import type { StoreReader } from '#src/base/store/view.ts';
import type { Identity } from '#src/client/client.ts';
import { objectStoreKey } from '../keys.ts';

const FIRST_ROLE = 'cluster-admin';

export interface PathAccessQuery {
  identity: Identity;
  /** The HTTP method in lower case. */
  verb: string;
  path: string;
}

/** Whether the default roles that every cluster starts with have been written. */
export function hasDefaultRoles(reader: StoreReader): boolean {
  const kind = findKindByResource({ group: 'rbac.authorization.k8s.io', version: 'v1', resource: 'clusterroles' });
  return kind !== undefined && reader.local().get(objectStoreKey(kind, undefined, FIRST_ROLE)) !== undefined;
}

export function nonResourceUrlMatches(own: string, url: string): boolean {
  return own === url || own === '*' || (own.endsWith('*') && url.startsWith(own.slice(0, -1)));
}
