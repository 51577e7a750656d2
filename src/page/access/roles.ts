/**
 * Loads the roles and bindings that the user may read: from all namespaces if allowed, otherwise from the selected one.
 */
import { useEffect, useState } from 'preact/hooks';
import { ApiRejectionError, fetchClusterJson, requestErrorMessage } from '../cluster/request.ts';
import type { RolesAndBindings } from './who-may.ts';

const RBAC = '/apis/rbac.authorization.k8s.io/v1';

export interface RbacRolesResult {
  roles: RolesAndBindings | undefined;
  problem: string;
}

/** A hook that loads the roles and bindings. Changing `count` reloads them. */
export function useRoles(namespace: string, count = 0): RbacRolesResult {
  const [read, setRead] = useState<RbacRolesResult>({ roles: undefined, problem: '' });
  useEffect(() => {
    const work = new AbortController();
    rolesIn(namespace, work.signal).then(
      (roles) => setRead({ roles, problem: '' }),
      (error: unknown) => !work.signal.aborted && setRead({ roles: undefined, problem: requestErrorMessage(error) }),
    );
    return () => work.abort();
  }, [namespace, count]);
  return read;
}

async function rolesIn(namespace: string, signal: AbortSignal): Promise<RolesAndBindings> {
  const hidden: string[] = [];
  const list = async <T>(path: string): Promise<T[] | undefined> => {
    try {
      return (await fetchClusterJson<{ items: T[] }>(`${RBAC}/${path}`, { signal })).items;
    } catch (error) {
      if (error instanceof ApiRejectionError && error.status === 403) return undefined;
      throw error;
    }
  };
  const read = async <T>(resource: string, isNamespaced = false): Promise<T[]> => {
    const all = await list<T>(resource);
    if (all !== undefined) return all;
    hidden.push(resource);
    const own =
      isNamespaced && namespace !== '' ? `namespaces/${encodeURIComponent(namespace)}/${resource}` : undefined;
    return (own === undefined ? undefined : await list<T>(own)) ?? [];
  };
  const [clusterRoles, roles, everywhere, inNamespaces] = await Promise.all([
    read<RolesAndBindings['clusterRoles'][number]>('clusterroles'),
    read<RolesAndBindings['roles'][number]>('roles', true),
    read<RolesAndBindings['bindings'][number]>('clusterrolebindings'),
    read<RolesAndBindings['bindings'][number]>('rolebindings', true),
  ]);
  return { clusterRoles, roles, bindings: [...everywhere, ...inNamespaces], hidden };
}
