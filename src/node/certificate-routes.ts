/**
 * Certificates and kubeconfigs at /cluster/v1, for administrators:
 *   GET    certificates   the trust roots and the certificates of all nodes
 *   POST   certificates   {action: rotate|finish, roots: [NAME, ...]}; clusterKey counts as one
 *   GET    access         the kubeconfigs and tools that were given access
 *   POST   access         {name, lifeSeconds, role, namespace}: makes a kubeconfig's certificate; without a role it may do everything
 *   DELETE access/ID      withdraws it, by its id or name
 */
import { ACCESS_GROUP, parseAccessRequest, type AccessScope, type AccessView } from '#src/cluster/access.ts';
import { issueAdminFor } from '#src/cluster/cluster.ts';
import type { Keys } from '#src/cluster/identity.ts';
import { hex, told } from '#src/cluster/join.ts';
import { OWN_KEY_NAME, ROTATED, type Rotated } from '#src/cluster/own-key.ts';
import type { Records } from '#src/cluster/records.ts';
import type { Rotator } from '#src/cluster/rotator.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { Fault } from '#src/base/fault.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import type { SealingOrder } from '#src/server/registry/sealing/orders.ts';
import type { Sealing } from '#src/server/registry/sealing/sealing.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { RoleBinding } from '#src/api/objects/access.ts';
import {
  CLUSTER_ROLE_BINDINGS,
  CLUSTER_ROLES,
  NAMESPACES,
  ROLE_BINDINGS,
  ROLES,
  type ResourceRef,
} from '#src/api/resources.ts';
import type { Route } from '#src/server/apiserver/route.ts';
import { clusterRoute, jsonOf, lastPartOf } from './cluster-route.ts';
import type { Client } from '#src/client/client.ts';

export function createCertificateRoutes(options: {
  ports: Pick<Ports, 'clock' | 'crypto' | 'random'>;
  keys: Keys;
  records: Records;
  rotator: Rotator;
  rights: AccessRights;
}): Route[] {
  const { ports, keys, records, rotator, rights } = options;
  const { clock, crypto } = ports;

  async function act(body: unknown): Promise<unknown> {
    const { action, roots } = parseRotation(body);
    const names = roots.filter((name) => name !== OWN_KEY_NAME);
    await rotator[action](names, names.length < roots.length);
    return await rotator.view();
  }

  async function give(body: unknown): Promise<unknown> {
    const asked = parseAccessRequest(body);
    const { name, scope } = asked;
    const group = scope && `${ACCESS_GROUP}${name}:${hex(ports.random.bytes(4))}`;
    if (scope !== undefined) await rights.check(scope);
    const at = { crypto, keys, records, nowMs: clock.wallMs() };
    const made = await issueAdminFor(at, { ...asked, ...(group === undefined ? {} : { group }) });
    // Last, so that nothing is bound to a certificate that nobody has got.
    if (scope !== undefined && group !== undefined) await rights.grant(scope, group);
    const { fingerprint, notAfterMs } = crypto.describeCertificate(made.certificatePem);
    return { ...made, id: fingerprint.slice(0, 8), expiresMs: notAfterMs };
  }

  async function withdraw(encoded: string): Promise<unknown> {
    const withdrawn = await records.access.withdraw(decoded(encoded), clock.wallMs());
    await rights.revoke(withdrawn);
    return { withdrawn };
  }

  return [
    clusterRoute('GET certificates', 'administrator', () => rotator.view()),
    clusterRoute('POST certificates', 'administrator', async ({ request }) => await act(await jsonOf(request))),
    clusterRoute('GET access', 'administrator', async () => ({ access: await records.access.list() })),
    clusterRoute('POST access', 'administrator', async ({ request }) => await give(await jsonOf(request))),
    clusterRoute('DELETE access/*', 'administrator', ({ path }) => withdraw(lastPartOf(path))),
  ];
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part; // A name that is not encoded right is not known either.
  }
}

/** Faults: CLUSTER_REQUEST. */
function parseRotation(body: unknown): { action: 'rotate' | 'finish'; roots: Rotated[] } {
  const { action, roots } = (body ?? {}) as { action?: unknown; roots?: unknown };
  if (action !== 'rotate' && action !== 'finish')
    throw new Fault('CLUSTER_REQUEST', `action ${told(action)} is neither rotate nor finish`, 'never');
  const wrong = Array.isArray(roots) ? roots.find((name) => !ROTATED.includes(name as Rotated)) : roots;
  if (!Array.isArray(roots) || roots.length === 0 || wrong !== undefined)
    throw new Fault('CLUSTER_REQUEST', `roots must be a list of ${ROTATED.join(', ')}; ${told(wrong)} is not`, 'never');
  if (action === 'finish' && roots.includes(OWN_KEY_NAME))
    throw new Fault('CLUSTER_REQUEST', `${OWN_KEY_NAME} needs no end: the former one seals nothing any more`, 'never');
  return { action, roots: [...new Set(roots as Rotated[])] };
}

const ACTIONS = ['rotate', 'purge', 'on', 'off', 'include', 'exclude', 'remove'];

/**
 * /cluster/v1/secrets, for administrators: how stored Secrets are encrypted, and orders about it.
 *   GET  secrets       a SealingReport
 *   POST secrets       a SealingOrder; a resource is named as for kubectl
 *   GET  secrets/key   the key that opens backups
 */
export function createSecretsRoutes(options: {
  sealing: Pick<Sealing, 'orders'>;
  kinds: Registry['kinds'];
  clusterId: string;
  /** The key that opens a backup of now, in hex. */
  clusterKey: () => string;
}): Route[] {
  const { sealing, kinds, clusterId, clusterKey } = options;
  return [
    clusterRoute('GET secrets', 'administrator', () => sealing.orders.report()),
    clusterRoute('GET secrets/key', 'administrator', () => ({ clusterId, clusterKey: clusterKey() })),
    clusterRoute('POST secrets', 'administrator', async ({ request }) => ({
      message: await sealing.orders.give(orderOf(await jsonOf(request), kinds)),
    })),
  ];
}

/** Faults: CLUSTER_REQUEST. */
function orderOf(body: unknown, kinds: Registry['kinds']): SealingOrder {
  const { action, name = '' } = (body ?? {}) as { action?: unknown; name?: unknown };
  if (typeof action !== 'string' || !ACTIONS.includes(action) || typeof name !== 'string')
    throw new Fault('CLUSTER_REQUEST', `action must be one of ${ACTIONS.join(', ')}, and name a text`, 'never');
  if (action === 'remove') return { action, object: name };
  if (action !== 'include' && action !== 'exclude') return { action } as SealingOrder;
  const wanted = name.toLowerCase();
  const kind = kinds
    .all()
    .find(({ resource, group, shortNames, singular }) =>
      [resource, `${resource}.${group}`, singular, ...shortNames].includes(wanted),
    );
  if (kind === undefined) {
    const message = `'${name.slice(0, 100)}' is no resource of this cluster; name it as for kubectl: secrets, configmaps, widgets.example.com`;
    throw new Fault('CLUSTER_REQUEST', message, 'never');
  }
  return { action, resource: kind.storagePrefix.slice(0, -1) };
}

const RBAC = 'rbac.authorization.k8s.io';

export interface AccessRights {
  /** Faults: CLUSTER_REQUEST when the role or the namespace does not exist. */
  check(scope: AccessScope): Promise<void>;
  grant(scope: AccessScope, group: string): Promise<void>;
  revoke(withdrawn: readonly Pick<AccessView, 'scope' | 'group'>[]): Promise<void>;
}

/**
 * The permissions of a kubeconfig that is not an administrator's: a binding of RBAC for a group that only its certificate has. So it may
 * exactly what it was made for, also beside others of the same name, and `kubectl get rolebindings` shows it.
 */
export function createAccessRights(client: Client): AccessRights {
  const isThere = async (resource: ResourceRef, name: string, namespace?: string): Promise<boolean> =>
    await client.get(resource, name, namespace === undefined ? {} : { namespace }).then(
      () => true,
      (error: unknown) => {
        if (isApiError(error, 'NotFound')) return false;
        throw error;
      },
    );

  /** A Role of the namespace counts before a ClusterRole of the same name. */
  async function kindOf({ role, namespace }: AccessScope): Promise<'Role' | 'ClusterRole' | undefined> {
    if (namespace !== undefined && (await isThere(ROLES, role, namespace))) return 'Role';
    return (await isThere(CLUSTER_ROLES, role)) ? 'ClusterRole' : undefined;
  }

  return {
    async check(scope) {
      const { role, namespace } = scope;
      const wrong = (message: string): Fault => new Fault('CLUSTER_REQUEST', message, 'never');
      if (namespace !== undefined && !(await isThere(NAMESPACES, namespace)))
        throw wrong(`there is no namespace '${namespace}'; 'kubectl create namespace ${namespace}' makes it`);
      if ((await kindOf(scope)) === undefined)
        throw wrong(`there is no role '${role}'; those of every cluster are view, edit and admin`);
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

/** `access:jane:3f9a21bc` is bound by `access-jane-3f9a21bc`. */
const bindingOf = (group: string): string =>
  `access-${group
    .slice(ACCESS_GROUP.length)
    .toLowerCase()
    .replaceAll(/[^a-z0-9.-]/g, '-')}`;
