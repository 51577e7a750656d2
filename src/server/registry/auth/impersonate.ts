/** Impersonation (`kubectl --as`): each user name, group, uid and extra value needs the verb `impersonate`. */
import type { Identity } from '#src/client/client.ts';
import type { Rbac } from './authorization-queries.ts';
import { requireAllowed } from './authorize.ts';
import { serviceAccountGroups } from '../tokens/claims.ts';

export interface ImpersonationRequest {
  user: string;
  groups: string[];
  uid?: string | undefined;
  extra?: Record<string, string[]> | undefined;
}

const ANONYMOUS = 'system:anonymous';
const AUTHENTICATED = 'system:authenticated';
const UNAUTHENTICATED = 'system:unauthenticated';
const AUTHENTICATION = 'authentication.k8s.io';
const SERVICE_ACCOUNT = /^system:serviceaccount:([^:]+):([^:]+)$/;

/** Returns the impersonated identity. @throws ApiError 403 for the first part that the caller may not impersonate. */
export function impersonate(rbac: Rbac, identity: Identity, as: ImpersonationRequest): Identity {
  const require = (resource: string, name: string, more: { group?: string; namespace?: string; key?: string } = {}) =>
    requireAllowed({
      identity,
      verb: 'impersonate',
      resource: { group: more.group ?? '', version: 'v1', resource },
      namespace: more.namespace,
      name,
      subresource: more.key,
      rbac,
    });
  const [, namespace, account] = SERVICE_ACCOUNT.exec(as.user) ?? [];
  if (namespace !== undefined && account !== undefined) require('serviceaccounts', account, { namespace });
  else require('users', as.user);
  for (const group of as.groups) require('groups', group);
  const extra = Object.entries(as.extra ?? {});
  for (const [key, values] of extra)
    for (const value of values) require('userextras', value, { group: AUTHENTICATION, key });
  if (as.uid !== undefined) require('uids', as.uid, { group: AUTHENTICATION });

  // A ServiceAccount has its default groups unless the request names others.
  const named = as.groups.length === 0 && namespace !== undefined ? serviceAccountGroups(namespace) : as.groups;
  const everybody = as.user === ANONYMOUS ? UNAUTHENTICATED : AUTHENTICATED;
  const isPlaced = named.includes(AUTHENTICATED) || named.includes(UNAUTHENTICATED);
  return {
    user: as.user,
    groups: isPlaced ? [...named] : [...named, everybody],
    ...(as.uid === undefined ? {} : { uid: as.uid }),
    ...(extra.length === 0 ? {} : { extra: Object.fromEntries(extra) }),
    ...(identity.userAgent === undefined ? {} : { userAgent: identity.userAgent }),
  };
}
