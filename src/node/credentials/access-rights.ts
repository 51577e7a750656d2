/**
 * The permissions of a non-administrator kubeconfig: an RBAC binding for a group that only its certificate has. The
 * kubeconfig can therefore do exactly what it was created for, even if others have the same name, and `kubectl get
 * rolebindings` shows it.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { RoleBinding } from '#src/api/objects/access.ts';
import {
  CLUSTER_ROLE_BINDINGS,
  CLUSTER_ROLES,
  NAMESPACES,
  type ResourceRef,
  ROLE_BINDINGS,
  ROLES,
} from '#src/api/resources.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Client } from '#src/client/client.ts';
import { ACCESS_GROUP_PREFIX, type ClientCertificateView, type KubeconfigScope } from '#src/cluster/access.ts';

const RBAC = 'rbac.authorization.k8s.io';

export interface KubeconfigPermissions {
  /** Checks that a scope can be granted. @throws CLUSTER_REQUEST when the role or the namespace does not exist. */
  check(scope: KubeconfigScope): Promise<void>;
  grant(scope: KubeconfigScope, group: string): Promise<void>;
  revoke(withdrawn: readonly Pick<ClientCertificateView, 'scope' | 'group'>[]): Promise<void>;
}

export function createKubeconfigPermissions(client: Client): KubeconfigPermissions {
  const isThere = async (resource: ResourceRef, name: string, namespace?: string): Promise<boolean> =>
    await client.get(resource, name, namespace === undefined ? {} : { namespace }).then(
      () => true,
      (error: unknown) => {
        if (isApiError(error, 'NotFound')) return false;
        throw error;
      },
    );

  /**
   * Returns the kind of the named role. A Role in the namespace takes precedence over a ClusterRole of the same name.
   */
  async function kindOf({ role, namespace }: KubeconfigScope): Promise<'Role' | 'ClusterRole' | undefined> {
    if (namespace !== undefined && (await isThere(ROLES, role, namespace))) return 'Role';
    return (await isThere(CLUSTER_ROLES, role)) ? 'ClusterRole' : undefined;
  }

  return {
    async check(scope) {
      const { role, namespace } = scope;
      const wrong = (message: string): KontikiError => new KontikiError('CLUSTER_REQUEST', message, 'never');
      if (namespace !== undefined && !(await isThere(NAMESPACES, namespace)))
        throw wrong(`there is no namespace '${namespace}'; 'kubectl create namespace ${namespace}' creates it`);
      if ((await kindOf(scope)) === undefined)
        throw wrong(`there is no role '${role}'; the standard roles are view, edit and admin`);
    },
    async grant(scope, group) {
      const { role: name, namespace } = scope;
      const binding: RoleBinding = {
        apiVersion: `${RBAC}/v1`,
        kind: namespace === undefined ? 'ClusterRoleBinding' : 'RoleBinding',
        metadata: { name: bindingOf(group), ...(namespace === undefined ? {} : { namespace }) },
        subjects: [{ kind: 'Group', apiGroup: RBAC, name: group }],
        roleRef: { apiGroup: RBAC, kind: (await kindOf(scope)) ?? 'ClusterRole', name },
      };
      await client.create(namespace === undefined ? CLUSTER_ROLE_BINDINGS : ROLE_BINDINGS, binding);
    },
    async revoke(withdrawn) {
      for (const { scope, group } of withdrawn) {
        if (scope === undefined || group === undefined) continue;
        const { namespace } = scope;
        const at = namespace === undefined ? {} : { namespace };
        const resource = namespace === undefined ? CLUSTER_ROLE_BINDINGS : ROLE_BINDINGS;
        await client.delete(resource, bindingOf(group), at).catch((error: unknown) => {
          if (!isApiError(error, 'NotFound')) throw error;
        });
      }
    },
  };
}

/** Returns the name of a group's binding: `access:jane:3f9a21bc` is bound by `access-jane-3f9a21bc`. */
const bindingOf = (group: string): string =>
  `access-${group
    .slice(ACCESS_GROUP_PREFIX.length)
    .toLowerCase()
    .replaceAll(/[^a-z0-9.-]/g, '-')}`;
