/** Rules for non-resource paths. They come from roles and from the built-in rules. */
import { findKindByResource } from '#src/api/kinds.ts';
import type { StoreReader } from '#src/base/store/view.ts';
import type { Identity } from '#src/client/client.ts';
import { objectKey } from './keys.ts';

const FIRST_ROLE = 'cluster-admin';

export interface PathQuestion {
  identity: Identity;
  /** The HTTP method in lower case. */
  verb: string;
  path: string;
}

/** Whether the default roles that every cluster starts with have been written. */
export function hasFirstRoles(reader: StoreReader): boolean {
  const kind = findKindByResource({ group: 'rbac.authorization.k8s.io', version: 'v1', resource: 'clusterroles' });
  return kind !== undefined && reader.local().get(objectKey(kind, undefined, FIRST_ROLE)) !== undefined;
}

export function holdsUrl(own: string, url: string): boolean {
  return own === url || own === '*' || (own.endsWith('*') && url.startsWith(own.slice(0, -1)));
}
