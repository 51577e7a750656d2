/**
 * Implements `kontiki federation accept` and `kontiki federation refuse`, which write the roles and bindings that grant
 * or revoke the permissions of other clusters. Writing them by hand has the same effect.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { ClusterRoleBinding, RoleBinding, Subject } from '#src/api/objects/access.ts';
import { CLUSTER_ROLES, NAMESPACES } from '#src/api/resources.ts';
import { FEDERATION_FIELD_MANAGER } from '#src/api/well-known.ts';
import type { Federation } from '#src/federation/federation.ts';
import {
  clusterAuthorId,
  clusterOfRbacSubject,
  withCertificateFingerprint,
  federationGroupName,
  newNamespacesGroupName,
  clusterUserName,
  remoteUserName,
  remoteUsersGroupName,
} from '#src/federation/identities.ts';
import { KontikiError } from '#src/base/errors.ts';
import {
  FEDERATION_CLUSTER_ROLE_BINDINGS,
  FEDERATION_ROLE_BINDINGS,
  FEDERATION_WORKLOADS_ROLE,
  type LocalClusterWriter,
  REMOTE_USERS_ROLE,
  setNewNamespacesAllowed,
  shareNamespace,
  unshareNamespace,
} from './default-access.ts';
import { trustRejoinedCluster } from './known-clusters.ts';

const RBAC = 'rbac.authorization.k8s.io';
const PREFIX = 'kontiki:accepts:';
const BEYOND = new Map([
  ['pods/privileged', 'Pods with host access'],
  ['pods/account', 'Pods as a ServiceAccount that has permissions here'],
  ['services/externalips', 'Services with externalIPs'],
]);

/** The arguments of `grantFederationAccess` and `revokeFederationAccess`. */
interface GrantRequest {
  /**
   * What to grant: a resource as kubectl names it, one of `BEYOND`, or `all`, `users` or `new-namespaces`. If absent, a
   * namespace is shared.
   */
  what?: string;
  namespace?: string;
  from?: string;
  name?: string;
}

/** One grant in the output of `kontiki federation accepts`. */
export interface FederationGrant {
  what: string;
  namespace?: string;
  /** The cluster that the grant is for; absent means all clusters of the federation. */
  from?: string;
}

const bad = (message: string): KontikiError => new KontikiError('FEDERATION_REQUEST', message, 'never');

function parse({ client }: LocalClusterWriter, body: unknown, federation: Federation): GrantRequest {
  const given = (body ?? {}) as Record<string, unknown>;
  const asked: GrantRequest = {};
  for (const field of ['what', 'namespace', 'from', 'name'] as const) {
    const value = given[field];
    if (value === undefined) continue;
    if (typeof value !== 'string' || !/^[\w./:-]{1,253}$/u.test(value))
      throw bad(`${field} must be a name, not ${JSON.stringify(value)?.slice(0, 80)}`);
    asked[field] = value;
  }
  const names = federation
    .members()
    .filter(({ isSelf }) => !isSelf)
    .map(({ name }) => name);
  if (asked.from !== undefined && !names.includes(asked.from))
    throw bad(`the federation has no other cluster '${asked.from}'; it has ${names.join(', ') || 'none'}`);
  // The resource name is normalized, because a user may grant a resource under one of its names and revoke it under
  // another.
  const kind = asked.what === undefined ? undefined : kindOf(client.kinds(), asked.what);
  if (kind !== undefined) asked.what = kind.group === '' ? kind.resource : `${kind.resource}.${kind.group}`;
  return asked;
}

export async function grantFederationAccess(
  writer: LocalClusterWriter,
  federation: Federation,
  body: unknown,
): Promise<{ message: string }> {
  const asked = parse(writer, body, federation);
  const { what, namespace, from } = asked;
  if (namespace !== undefined) await requireNamespace(writer, namespace);
  const whom = from === undefined ? `the clusters of ${federation.name}` : `cluster ${from}`;
  const place = namespace === undefined ? '' : ` in the namespace ${namespace}`;
  if (what === undefined && namespace === undefined) {
    if (from === undefined) throw bad('a resource, --namespace or --from must be given');
    await acceptNewCertificate(writer, federation, from);
    return { message: `cluster ${from} may do here what it could before it joined again` };
  }
  if (what === 'new-namespaces') {
    await setNewNamespacesAllowed(writer, federation.name, true);
    return { message: `${whom} may create namespaces here` };
  }
  if (what === undefined && from === undefined) {
    await shareNamespace(writer, namespace!, federation);
    return { message: `the namespace ${namespace} is shared with the federation ${federation.name}` };
  }
  const { role, description } = roleFor(writer, asked);
  if (role.rules !== undefined) await apply(writer, role);
  const resource = namespace === undefined ? FEDERATION_CLUSTER_ROLE_BINDINGS : FEDERATION_ROLE_BINDINGS;
  await apply(
    writer,
    {
      apiVersion: `${RBAC}/v1`,
      kind: namespace === undefined ? 'ClusterRoleBinding' : 'RoleBinding',
      metadata: { name: bindingName(asked), ...(namespace && { namespace }) },
      roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: role.metadata?.name },
      subjects: subjectsOf(asked, federation),
    } as KubeObject,
    resource,
  );
  return { message: `${description} of ${whom} ${description.endsWith('s') ? 'are' : 'is'} accepted${place}` };
}

/** Revokes a grant. Existing copies stay; only copies that grant permissions, and webhooks, are removed at once. */
export async function revokeFederationAccess(
  writer: LocalClusterWriter,
  federation: Federation,
  body: unknown,
): Promise<{ message: string }> {
  const asked = parse(writer, body, federation);
  const { what, namespace, from } = asked;
  if (what === undefined && namespace === undefined) throw bad('a resource or --namespace must be given');
  if (what === 'new-namespaces') {
    await setNewNamespacesAllowed(writer, federation.name, false);
    return { message: 'other clusters can no longer create namespaces here' };
  }
  if (what === undefined && from === undefined) {
    await unshareNamespace(writer, namespace!, federation.name);
    return {
      message: `the namespace ${namespace} does not participate in the federation; objects of other clusters stay in it`,
    };
  }
  roleFor(writer, asked);
  try {
    const resource = namespace === undefined ? FEDERATION_CLUSTER_ROLE_BINDINGS : FEDERATION_ROLE_BINDINGS;
    await writer.client.delete(resource, bindingName(asked), { ...(namespace && { namespace }), term: writer.term });
  } catch (error) {
    if (!isApiError(error, 'NotFound')) throw error;
    throw bad("nothing of this kind was accepted; 'kontiki federation accepts' lists what is");
  }
  return { message: 'it is no longer accepted' };
}

/**
 * Accepts the new certificate of a cluster that has rejoined. Only the administrator can confirm that it is the same
 * cluster.
 */
async function acceptNewCertificate(
  { client, term }: LocalClusterWriter,
  federation: Federation,
  cluster: string,
): Promise<void> {
  const certificate = certificateFor(federation, cluster);
  await trustRejoinedCluster({ client, term }, cluster, clusterAuthorId(cluster, certificate));
  for (const resource of [FEDERATION_CLUSTER_ROLE_BINDINGS, FEDERATION_ROLE_BINDINGS]) {
    for (const binding of (await client.list<RoleBinding | ClusterRoleBinding>(resource)).items) {
      const subjects = binding.subjects?.map((one) =>
        clusterOfRbacSubject(one.name) === cluster
          ? { ...one, name: withCertificateFingerprint(one.name, certificate) }
          : one,
      );
      if (subjects === undefined || deepEqual(subjects, binding.subjects)) continue;
      await client.update<KubeObject & { subjects: Subject[] }>(
        resource,
        { ...binding, subjects },
        { term, fieldManager: FEDERATION_FIELD_MANAGER },
      );
    }
  }
}

function certificateFor(federation: Federation, cluster: string): string {
  const certificate = federation.certificateOf?.(cluster);
  if (certificate !== undefined) return certificate;
  throw new KontikiError('FEDERATION_REQUEST', `cluster ${cluster} is not known well enough yet; try again`, 'later');
}

/** Lists the grants to other clusters. It reads all bindings, including hand-written ones. */
export async function listFederationGrants(
  { client }: LocalClusterWriter,
  { name }: Federation,
): Promise<FederationGrant[]> {
  const lists = [FEDERATION_CLUSTER_ROLE_BINDINGS, FEDERATION_ROLE_BINDINGS].map((resource) =>
    client.list<RoleBinding | ClusterRoleBinding>(resource),
  );
  const found = (await Promise.all(lists)).flatMap(({ items }) => items);
  return found.flatMap(({ metadata, roleRef, subjects = [] }) =>
    subjects.flatMap((subject): FederationGrant[] => {
      if (roleRef.name === REMOTE_USERS_ROLE) return [];
      const from = clusterOfRbacSubject(subject.name);
      const isNew = subject.name === newNamespacesGroupName(name);
      if (from === undefined && subject.name !== federationGroupName(name) && !isNew) return [];
      const role = roleRef.name === 'cluster-admin' ? 'all' : roleRef.name.replace(PREFIX, '').replace(':', '/');
      const what =
        roleRef.name === FEDERATION_WORKLOADS_ROLE ? `ordinary workloads${isNew ? ' in new namespaces' : ''}` : role;
      return [{ what, ...(metadata.namespace && { namespace: metadata.namespace }), ...(from && { from }) }];
    }),
  );
}

const bindingName = ({ what = 'workloads', name, from }: GrantRequest): string =>
  `${PREFIX}${[what.replaceAll('/', ':'), name, from && `from-${from}`].filter((one) => one !== undefined).join(':')}`;

function subjectsOf({ what, from }: GrantRequest, federation: Federation): Subject[] {
  const { name } = federation;
  const isUsers = what === 'users';
  const subject = (kind: 'User' | 'Group', called: string): Subject =>
    ({ apiGroup: RBAC, kind, name: called }) as Subject;
  if (from === undefined) return [subject('Group', isUsers ? remoteUsersGroupName(name) : federationGroupName(name))];
  const certificate = certificateFor(federation, from);
  const visitor = subject('User', remoteUserName(from, certificate));
  if (isUsers) return [visitor];
  return [subject('User', clusterUserName(from, certificate)), ...(what === 'all' ? [visitor] : [])];
}

interface Role extends KubeObject {
  rules?: object[];
}

/** The role for a grant, with a `description` of what it allows. */
function roleFor({ client }: LocalClusterWriter, asked: GrantRequest): { role: Role; description: string } {
  const { what, name, from } = asked;
  const role = (called: string, rules?: object[]): Role => ({
    apiVersion: `${RBAC}/v1`,
    kind: 'ClusterRole',
    metadata: { name: called },
    ...(rules && { rules }),
  });
  const named = name === undefined ? {} : { resourceNames: [name] };
  const own = `${PREFIX}${[what?.replaceAll('/', ':'), name].filter((one) => one !== undefined).join(':')}`;
  if (what === undefined) return { role: role(FEDERATION_WORKLOADS_ROLE), description: 'ordinary workloads' };
  if (what === 'all') {
    if (from === undefined) throw bad('--from must name the cluster that may do everything');
    return { role: role('cluster-admin'), description: 'everything' };
  }
  if (what === 'users')
    return {
      role: role(own, [{ apiGroups: [''], resources: ['users'], verbs: ['impersonate'], ...named }]),
      description: 'users',
    };
  const beyond = BEYOND.get(what);
  if (beyond !== undefined)
    return {
      role: role(own, [{ apiGroups: [''], resources: [what], verbs: ['create'], ...named }]),
      description: beyond,
    };
  const kind = kindOf(client.kinds(), what);
  if (kind === undefined)
    throw bad(
      `this cluster has no resource '${what}'; it can be one of 'kubectl api-resources', ${[...BEYOND.keys()].join(', ')}, users, new-namespaces or all`,
    );
  if (!kind.namespaced && asked.namespace !== undefined)
    throw bad(`${kind.kind} is in no namespace; leave out --namespace`);
  return {
    role: role(own, [{ apiGroups: [kind.group], resources: [kind.resource], verbs: ['create'], ...named }]),
    description: `${kind.resource}`,
  };
}

/** Finds a kind by any of its names, such as `deployments`, `Deployment` or `deployments.apps`. */
function kindOf(kinds: readonly ApiKind[], text: string): ApiKind | undefined {
  const wanted = text.toLowerCase();
  return kinds.find(({ resource, group, kind, singular, shortNames }) =>
    [`${resource}.${group}`, resource, kind.toLowerCase(), singular, ...shortNames].includes(wanted),
  );
}

async function requireNamespace({ client }: LocalClusterWriter, namespace: string): Promise<void> {
  try {
    await client.get(NAMESPACES, namespace);
  } catch (error) {
    if (!isApiError(error, 'NotFound')) throw error;
    throw bad(`there is no namespace '${namespace}' here; one that other clusters create participates automatically`);
  }
}

async function apply(
  { client, term }: LocalClusterWriter,
  object: KubeObject,
  resource = CLUSTER_ROLES,
): Promise<void> {
  const { name = '', namespace } = object.metadata ?? {};
  const options = { ...(namespace && { namespace }), term, fieldManager: FEDERATION_FIELD_MANAGER, force: true };
  await client.patch(resource, name, { type: 'apply', body: object }, options);
}
