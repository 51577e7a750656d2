/**
 * The default permissions of other clusters: they may run ordinary workloads in namespaces that are new in this
 * cluster. An existing namespace is shared only if the administrator accepts it. All of this consists of roles and
 * bindings, which can be changed.
 */
import { isApiError } from '#src/api/api-error.ts';
import { controllerOf, type KubeObject } from '#src/api/object.ts';
import type { ClusterRoleBinding, PolicyRule, RoleBinding, Subject } from '#src/api/objects/access.ts';
import {
  CONFIG_MAPS,
  CRON_JOBS,
  DAEMON_SETS,
  DEPLOYMENTS,
  NAMESPACES,
  PODS,
  SECRETS,
  SERVICES,
  STATEFUL_SETS,
  VOLUME_CLAIMS,
  type ResourceRef,
} from '#src/api/resources.ts';
import { FEDERATION_FIELD_MANAGER, MULTICLUSTER_SERVICE_LABEL, OWNER_CLUSTER_LABEL } from '#src/api/well-known.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { Federation } from '#src/federation/federation.ts';
import {
  anyRemoteUserGroupName,
  federationGroupName,
  newNamespacesGroupName,
  ownerClusterGroupName,
  remoteUserName,
  remoteUsersGroupName,
} from '#src/federation/identities.ts';
import { readCopyStatusRecords, readPropagatedObjectRecords } from './records.ts';
import type { Client } from '#src/client/client.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';

const RBAC = 'rbac.authorization.k8s.io';
const access = (resource: string): ResourceRef => ({ group: RBAC, version: 'v1', resource });
export const FEDERATION_ROLE_BINDINGS = access('rolebindings');
export const FEDERATION_CLUSTER_ROLE_BINDINGS = access('clusterrolebindings');

const WRITE = ['create', 'delete', 'deletecollection', 'patch', 'update'];
const READ = ['get', 'list', 'watch'];
const rule = (group: string, resources: string[], verbs = [...READ, ...WRITE]): PolicyRule => ({
  apiGroups: [group],
  resources,
  verbs,
});

/** The binding by which earlier releases let all clusters read everything here except Secrets. */
const FORMER_BINDING = 'kontiki:federation';
export const FEDERATION_WORKLOADS_ROLE = 'kontiki:federation:workloads';
export const REMOTE_USERS_ROLE = 'kontiki:federation:visitors';
/**
 * The kinds that make up ordinary workloads and grant no permissions. Kubernetes' `edit` role covers more: through
 * tokens it grants the permissions of ServiceAccounts.
 */
const CONTAINED = {
  '': [
    'configmaps',
    'persistentvolumeclaims',
    'pods',
    'replicationcontrollers',
    'secrets',
    'serviceaccounts',
    'services',
  ],
  apps: ['daemonsets', 'deployments', 'replicasets', 'statefulsets'],
  batch: ['cronjobs', 'jobs'],
  autoscaling: ['horizontalpodautoscalers'],
  policy: ['poddisruptionbudgets'],
  'networking.k8s.io': ['ingresses', 'networkpolicies'],
  'gateway.networking.k8s.io': ['grpcroutes', 'httproutes'],
  'multicluster.x-k8s.io': ['serviceexports', 'serviceimports'],
};

const CLUSTER_NAMES = 'kontiki:federation:clusters';
/** The role for namespaces that were already importing Services under an earlier release. */
const IMPORTS = 'kontiki:federation:imports';

const roleOf = (name: string, rules: PolicyRule[], labels?: Record<string, string>): KubeObject =>
  ({
    apiVersion: `${RBAC}/v1`,
    kind: 'ClusterRole',
    metadata: { name, ...(labels && { labels }) },
    rules,
  }) as KubeObject;

const POLICIES = ['overridepolicies', 'propagationpolicies'];

/** The roles that a cluster gets when it joins a federation. */
export const FEDERATION_ROLES: readonly KubeObject[] = [
  roleOf(
    FEDERATION_WORKLOADS_ROLE,
    Object.entries(CONTAINED).map(([group, resources]) => rule(group, resources)),
  ),
  roleOf(REMOTE_USERS_ROLE, [
    ...Object.entries(CONTAINED).map(([group, resources]) =>
      rule(
        group,
        resources.filter((one) => one !== 'secrets'),
        READ,
      ),
    ),
    rule('', ['events', 'pods/log', 'pods/status'], READ),
    rule('', ['pods/attach', 'pods/exec', 'pods/portforward'], ['create', 'get']),
  ]),
  // This role lets users read Cluster objects, because authors of policies need the cluster names.
  roleOf(CLUSTER_NAMES, [rule('cluster.karmada.io', ['clusters'], READ)]),
  roleOf(IMPORTS, [rule('multicluster.x-k8s.io', ['serviceimports'])]),
  // Users who may write workloads in a namespace may also write its policies.
  roleOf(
    'kontiki:federation:edit',
    [rule('policy.karmada.io', POLICIES), rule('multicluster.x-k8s.io', ['serviceexports'])],
    { 'rbac.authorization.k8s.io/aggregate-to-edit': 'true' },
  ),
  roleOf(
    'kontiki:federation:view',
    [
      rule('policy.karmada.io', POLICIES, READ),
      rule('work.karmada.io', ['resourcebindings'], READ),
      rule('multicluster.x-k8s.io', ['serviceexports', 'serviceimports'], READ),
    ],
    { 'rbac.authorization.k8s.io/aggregate-to-view': 'true' },
  ),
];

const bindingOf = (
  kind: 'RoleBinding' | 'ClusterRoleBinding',
  name: string,
  role: string,
  subjects: Subject[],
): KubeObject =>
  ({
    apiVersion: `${RBAC}/v1`,
    kind,
    metadata: { name },
    roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: role },
    subjects,
  }) as KubeObject;

const group = (name: string): Subject => ({ apiGroup: RBAC, kind: 'Group', name });

export type FederationIdentity = Pick<Federation, 'name' | 'certificateOf'>;

/**
 * Shares a namespace with the federation. With `homes`, it is shared only with those owner clusters, since the others
 * may have an unrelated namespace of this name; earlier grants are then kept.
 */
export async function shareNamespace(
  { client, term }: LocalClusterWriter,
  namespace: string,
  federation: FederationIdentity,
  homes?: readonly ClusterName[],
): Promise<void> {
  const { name } = federation;
  const certificateOf = (home: ClusterName): string | undefined => federation.certificateOf?.(home);
  const senders = homes?.map((home) => group(ownerClusterGroupName(name, home, certificateOf(home)))) ?? [
    group(federationGroupName(name)),
  ];
  const visitors = homes?.map((home) => group(remoteUserName(home, certificateOf(home)))) ?? [
    group(remoteUsersGroupName(name)),
  ];
  for (const binding of [
    bindingOf('RoleBinding', federationGroupName(name), FEDERATION_WORKLOADS_ROLE, senders),
    bindingOf('RoleBinding', remoteUsersGroupName(name), REMOTE_USERS_ROLE, visitors),
  ]) {
    const options = { namespace, term, fieldManager: FEDERATION_FIELD_MANAGER };
    await ignoreExisting(client.create(FEDERATION_ROLE_BINDINGS, binding, options));
    const { subjects } = binding as RoleBinding;
    if (homes === undefined)
      await client.patch(
        FEDERATION_ROLE_BINDINGS,
        binding.metadata?.name ?? '',
        { type: 'merge', body: { subjects } },
        options,
      );
  }
}

/** Stops sharing a namespace with the federation. Existing objects are kept. */
export async function unshareNamespace(
  { client, term }: LocalClusterWriter,
  namespace: string,
  federation: string,
): Promise<void> {
  for (const name of [federationGroupName(federation), remoteUsersGroupName(federation)])
    await ignoreNotFound(client.delete(FEDERATION_ROLE_BINDINGS, name, { namespace, term }));
}

async function ignoreNotFound(deleted: Promise<unknown>): Promise<void> {
  try {
    await deleted;
  } catch (error) {
    if (!isApiError(error, 'NotFound')) throw error;
  }
}

async function ignoreExisting(created: Promise<unknown>): Promise<void> {
  try {
    await created;
  } catch (error) {
    if (!isApiError(error, 'AlreadyExists')) throw error;
  }
}

/**
 * Sets up a federation's default access, once. It shares the namespaces in which other clusters already ran workloads
 * under an earlier release, and `default` if this cluster has nothing in it. Returns these namespaces.
 */
export async function setUpDefaultFederationAccess(
  writer: LocalClusterWriter,
  federation: FederationIdentity & { self: ClusterName },
  shared: StoreView,
): Promise<string[]> {
  const { client, term } = writer;
  const { name, self } = federation;
  const marker = federationGroupName(name);
  await ignoreNotFound(client.delete(FEDERATION_CLUSTER_ROLE_BINDINGS, FORMER_BINDING, { term }));
  try {
    await client.get(FEDERATION_CLUSTER_ROLE_BINDINGS, marker);
    return [];
  } catch (error) {
    if (!isApiError(error, 'NotFound')) throw error;
  }
  /** For each namespace, the owner clusters of the copies that run in it. */
  const used = new Map<string, Set<ClusterName>>();
  const records = readPropagatedObjectRecords(shared);
  for (const [key, { applied }] of readCopyStatusRecords(shared, self)) {
    const [type = '', namespace = '-'] = key.split('/');
    const home = records.get(key)?.home;
    if (!applied || home === undefined || home === self || namespace === '-' || type.endsWith(RBAC)) continue;
    used.set(namespace, (used.get(namespace) ?? new Set()).add(home));
  }
  // The `default` namespace may already be shared with all clusters, if an earlier leader stopped between writing the
  // two bindings.
  if ((await isUnused(writer, 'default')) || (await isOpenToAll(writer, 'default', name)))
    await shareNamespace(writer, 'default', federation);
  const { items } = await client.list(NAMESPACES);
  const opened = items.flatMap(({ metadata }) => (used.has(metadata?.name ?? '') ? [metadata?.name ?? ''] : []));
  for (const namespace of opened) await shareNamespace(writer, namespace, federation, [...used.get(namespace)!]);
  const imported = await client.list(SERVICES, { labelSelector: MULTICLUSTER_SERVICE_LABEL, isLean: true });
  for (const namespace of new Set(imported.items.map(({ metadata }) => metadata?.namespace ?? ''))) {
    const binding = bindingOf('RoleBinding', `${marker}:imports`, IMPORTS, [group(marker)]);
    if (!used.has(namespace))
      await ignoreExisting(client.create(FEDERATION_ROLE_BINDINGS, binding, { namespace, term }));
  }
  // Remote users need their own discovery binding, because they are not in this cluster's `system:authenticated` group.
  const discovery = bindingOf('ClusterRoleBinding', remoteUsersGroupName(name), 'system:discovery', [
    group(anyRemoteUserGroupName(name)),
  ]);
  await ignoreExisting(
    client.create(FEDERATION_CLUSTER_ROLE_BINDINGS, discovery, { term, fieldManager: FEDERATION_FIELD_MANAGER }),
  );
  const everybody = bindingOf('ClusterRoleBinding', CLUSTER_NAMES, CLUSTER_NAMES, [group('system:authenticated')]);
  await ignoreExisting(
    client.create(FEDERATION_CLUSTER_ROLE_BINDINGS, everybody, { term, fieldManager: FEDERATION_FIELD_MANAGER }),
  );
  // The last write marks the setup as complete.
  await setNewNamespacesAllowed(writer, name, true);
  return opened;
}

/** Sets whether other clusters may create namespaces here. */
export async function setNewNamespacesAllowed(
  { client, term }: LocalClusterWriter,
  federation: string,
  isAccepted: boolean,
): Promise<void> {
  const subjects = isAccepted ? [group(newNamespacesGroupName(federation))] : [];
  const body = bindingOf(
    'ClusterRoleBinding',
    federationGroupName(federation),
    FEDERATION_WORKLOADS_ROLE,
    subjects,
  ) as ClusterRoleBinding;
  const { name = '' } = body.metadata;
  await ignoreExisting(
    client.create(FEDERATION_CLUSTER_ROLE_BINDINGS, body, { term, fieldManager: FEDERATION_FIELD_MANAGER }),
  );
  const patch = { type: 'merge', body: { subjects: body.subjects } } as const;
  await client.patch(FEDERATION_CLUSTER_ROLE_BINDINGS, name, patch, { term, fieldManager: FEDERATION_FIELD_MANAGER });
}

/**
 * The names of objects that Kubernetes creates by itself in every namespace or in `default`. They do not make a
 * namespace count as used.
 */
const GIVEN = new Set(['kube-root-ca.crt', 'kubernetes']);

const HOLDING = [SERVICES, SECRETS, CONFIG_MAPS, VOLUME_CLAIMS];

async function isUnused({ client }: LocalClusterWriter, namespace: string): Promise<boolean> {
  for (const resource of [PODS, ...HOLDING, FEDERATION_ROLE_BINDINGS]) {
    const { items } = await client.list(resource, { namespace, limit: GIVEN.size + 1, isLean: true });
    if (items.some(({ metadata }) => !GIVEN.has(metadata?.name ?? ''))) return false;
  }
  return true;
}

async function isOpenToAll({ client }: LocalClusterWriter, namespace: string, federation: string): Promise<boolean> {
  const all = federationGroupName(federation);
  const { items } = await client.list<RoleBinding>(FEDERATION_ROLE_BINDINGS, {
    namespace,
    fieldSelector: `metadata.name=${all}`,
  });
  return items.some(({ subjects = [] }) => subjects.some(({ kind, name }) => kind === 'Group' && name === all));
}

/** Whether this cluster's users have objects in a namespace that another cluster created. */
export async function namespaceHasLocalObjects({ client }: LocalClusterWriter, namespace: string): Promise<boolean> {
  for (const resource of [...HOLDING, DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, CRON_JOBS]) {
    const selector = `!${OWNER_CLUSTER_LABEL},!${MULTICLUSTER_SERVICE_LABEL}`;
    const { items } = await client.list(resource, { namespace, labelSelector: selector, isLean: true });
    if (items.some((one) => !GIVEN.has(one.metadata?.name ?? '') && controllerOf(one) === undefined)) return true;
  }
  return false;
}

export interface LocalClusterWriter {
  client: Client;
  /** The term in which this node leads the cluster. */
  term: number;
  /** Namespaces that are created for another cluster's objects are shared with this federation. */
  federation?: FederationIdentity;
}
