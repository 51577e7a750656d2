/**
 * Decides which objects this cluster accepts from the others. Each other cluster acts here as its own user
 * (`identities.ts`), with the permissions that this cluster's roles and bindings give it. Every write is authorized
 * here, whatever the sender has checked.
 *
 *   ClusterRole        kontiki:federation:workloads   the kinds that ordinary workloads consist of
 *   RoleBinding        kontiki:federation:WORLD       in each shared namespace
 *   ClusterRoleBinding kontiki:federation:WORLD       permissions in a namespace that does not exist yet
 *
 * Invariant: a permission that is granted to one cluster alone can be used only by that cluster. A shared record does
 * not guarantee this, because its edits may come from any cluster that has a copy, and the federation's leader can
 * replay an old record. So an object that needs such a permission is applied only without pending edits, and only after
 * its owner cluster has confirmed it over its own link. Otherwise any member could borrow a trusted cluster's
 * privileges.
 */
import { isApiError } from '#src/api/api-error.ts';
import { isPropagatable } from '#src/api/policy-selection.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { ClusterRoleBinding, RoleBinding, SubjectAccessReview } from '#src/api/objects/access.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { OWNER_CLUSTER_LABEL } from '#src/api/well-known.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Client } from '#src/client/client.ts';
import type { Federation } from '#src/federation/federation.ts';
import {
  clusterUserName,
  type RemoteClusterIdentity,
  federationGroupName,
  newNamespacesGroupName,
  ownerClusterGroupName,
} from '#src/federation/identities.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import { propagatedDependenciesOf } from '../placement/dependencies.ts';
import { FEDERATION_CLUSTER_ROLE_BINDINGS, FEDERATION_ROLE_BINDINGS } from './default-access.ts';
import type { LocalObjectCache } from './local-objects.ts';
import {
  type ApiVersionKind,
  apiVersionKindOf,
  KeyedMemo,
  type PropagatedObjectKey,
  propagatedObjectKeyOf,
  type PropagatedObjectRecord,
  haveIdenticalItems,
  StableValue,
} from './records.ts';
import {
  permissionsRequiredBeyondWrite,
  type ReceivingClusterContext,
  type RequiredPermission,
  requiredPermissionsOf,
} from './required-permissions.ts';

const REVIEWS: ResourceRef = { group: 'authorization.k8s.io', version: 'v1', resource: 'subjectaccessreviews' };
/**
 * The resource types that authorization depends on: the RBAC bindings, which grant permissions, and the objects whose
 * metadata shows whether they are copies or belong to this cluster.
 */
export const COPY_AUTHORIZER_WATCHED_TYPES: readonly ApiVersionKind[] = [
  'rbac.authorization.k8s.io/v1/RoleBinding',
  'rbac.authorization.k8s.io/v1/ClusterRoleBinding',
  'rbac.authorization.k8s.io/v1/Role',
  'rbac.authorization.k8s.io/v1/ClusterRole',
  'v1/Namespace',
  'v1/ServiceAccount',
];
export const OWNER_CLUSTER_CONFIRM_PATH = 'workloads.confirm';
const CONFIRM_MS = 3000;
const BOOTSTRAPPING_LABEL = 'kubernetes.io/bootstrapping';
const EVERYBODY = 'system:serviceaccounts';

/** The request that asks an owner cluster to confirm that it wrote this object. */
export interface OwnerConfirmationRequest {
  object: KubeObject;
  overrides: unknown[];
}

export const buildOwnerConfirmationRequest = ({
  object,
  overrides,
}: PropagatedObjectRecord): OwnerConfirmationRequest => ({
  object,
  overrides,
});

interface Rights {
  namespaces: ReadonlySet<string>;
  accounts: ReadonlyMap<string, KubeObject>;
  /**
   * The ServiceAccounts that bindings name, as NAMESPACE/NAME. NAMESPACE/ stands for all in a namespace, and / for all
   * in the cluster.
   */
  bound: ReadonlySet<string>;
}

export interface IncomingPropagatedCopy {
  key: PropagatedObjectKey;
  record: PropagatedObjectRecord;
  /** The object without the edits that its owner cluster has not applied yet. */
  base: KubeObject;
  /** The object as it would be written in this cluster. */
  copy: KubeObject;
  stored: KubeObject | undefined;
}

/** The reason why an object is not accepted, with the command that would allow it. */
export interface PropagatedCopyRejection {
  message: string;
  /** Set if the object may be accepted shortly, so that an existing copy is kept. */
  isWaiting?: true;
}

interface Authorization {
  client: Client;
  federation: Federation;
  local: LocalObjectCache;
}

export class PropagatedCopyAuthorizer {
  readonly #client: Client;
  readonly #federation: Federation;
  readonly #local: LocalObjectCache;
  readonly #objects = new StableValue<KubeObject[]>(haveIdenticalItems);
  #rights: { of: KubeObject[]; rights: Rights } | undefined;
  readonly #authorized = new KeyedMemo<Promise<PropagatedCopyRejection | undefined>>();
  /** The clusters that have not responded in this reconciliation round. */
  readonly #silent = new Set<ClusterName>();
  /** Cached authorization results, until this cluster's roles change. */
  readonly #decisions = new Map<string, Promise<boolean>>();

  constructor({ client, federation, local }: Authorization) {
    this.#client = client;
    this.#federation = federation;
    this.#local = local;
  }

  /** Authorizes an object from another cluster. Returns the reason for rejecting it, or undefined if it is accepted. */
  async refusal(sent: IncomingPropagatedCopy): Promise<PropagatedCopyRejection | undefined> {
    const rights = this.#present();
    const { key, record, copy, stored } = sent;
    const isCopy = stored?.metadata?.labels?.[OWNER_CLUSTER_LABEL];
    const verdict = this.#authorized.of(key, [rights, record, copy, isCopy], () => this.#authorize(sent, rights));
    const why = await verdict;
    // A rejection is not cached, so that an owner cluster that did not respond is asked again.
    if (why !== undefined) this.#authorized.forget(key);
    return why;
  }

  /**
   * Whether the RBAC roles for accepting other clusters' objects exist. Nothing can be authorized until the first
   * leader has created them.
   */
  isReady(): boolean {
    const marker = federationGroupName(this.#federation.name);
    return this.#local
      .of('rbac.authorization.k8s.io/v1/ClusterRoleBinding')
      .some((one) => one.metadata?.name === marker);
  }

  /** Whether a namespace of this cluster may import the Services that a cluster exports. */
  async mayOffer(cluster: ClusterName, namespace: string): Promise<boolean> {
    this.#present();
    const sender = {
      ...this.#anybody(false, cluster),
      user: clusterUserName(cluster, this.#federation.certificateOf?.(cluster)),
    };
    const need: RequiredPermission = {
      verb: 'create',
      group: 'multicluster.x-k8s.io',
      resource: 'serviceimports',
      namespace,
    };
    return (await this.#missing([need], sender)) === undefined;
  }

  /**
   * Prunes the cached authorization results at the end of a reconciliation round, keeping only the results for objects
   * that are still propagated.
   */
  keep(keys: { has(key: string): boolean }): void {
    this.#authorized.keep(keys);
    this.#silent.clear();
  }

  async #authorize(
    { key, record, base, copy, stored }: IncomingPropagatedCopy,
    rights: Rights,
  ): Promise<PropagatedCopyRejection | undefined> {
    const { home } = record;
    const { self } = this.#federation;
    const what = `${copy.kind} ${copy.metadata?.name}`;
    if (key !== propagatedObjectKeyOf(copy))
      return { message: `cluster ${home} sends ${what} under the name of ${key}` };
    if (!isPropagatable(copy)) return { message: `${what} is local to each cluster, and is never accepted` };
    const kind = this.#kindOf(copy);
    // A kind that this cluster does not serve is reported later, when the copy is written.
    if (kind === undefined) return undefined;
    const namespace = copy.metadata?.namespace;
    let needs: RequiredPermission[];
    try {
      needs = requiredPermissionsOf(copy, kind, this.#surroundings(rights, stored, home));
    } catch (error) {
      return { message: `${what} cannot be read: ${errorMessageOf(error)}` };
    }
    const isNew = namespace !== undefined && !rights.namespaces.has(namespace);
    const anybody = this.#anybody(isNew, home);
    const waiting = (message: string): PropagatedCopyRejection => ({ message, isWaiting: true });
    const late = waiting(
      `a change of ${what} that was made outside of cluster ${home} counts in ${self} when ${home} has it`,
    );
    if ((await this.#missing(needs, anybody)) === undefined) {
      if (record.edits === undefined) return undefined;
      // The edits may come from any cluster, so they are authorized with only the permissions that all clusters have.
      // That includes a cluster whose namespace of the same name is unrelated to this one.
      return (await this.#missing(newlyNamed(base, copy), this.#anybody(isNew))) === undefined ? undefined : late;
    }
    const own = { ...anybody, user: clusterUserName(home, this.#federation.certificateOf?.(home)) };
    const lacking = await this.#missing(needs, own);
    if (lacking !== undefined) return { message: await this.#refused(lacking, { what, home, isNew }) };
    if (record.edits !== undefined) return late;
    return (await this.#isFrom(home, record))
      ? undefined
      : waiting(`cluster ${home} has not confirmed yet that it sends ${what}`);
  }

  async #refused(
    need: RequiredPermission,
    { what, home, isNew }: { what: string; home: ClusterName; isNew: boolean },
  ): Promise<string> {
    const { self } = this.#federation;
    const { namespace, why } = need;
    const isOrdinary =
      namespace !== undefined && !isNew && (await this.#missing([need], this.#anybody(true, home))) === undefined;
    if (isOrdinary)
      return `the namespace ${namespace} of cluster ${self} is not shared with the federation; '${formatFederationAcceptCommand({ namespace })}' there changes that`;
    const reason = why === undefined ? '' : `: ${why}`;
    return `cluster ${self} does not accept ${what} from cluster ${home}${reason}; '${formatFederationAcceptCommand({ need, from: home })}' there allows it`;
  }

  /**
   * Checks whether other clusters may make this edit to an object that this cluster owns, and returns the reason if
   * not. They may change freely any object that they could have sent here themselves. For other objects, the edit must
   * not extend the object's access. Propagating an object shares only that object, not the rest of its namespace;
   * without this rule, a cluster with a copy could edit a Deployment to mount an unrelated Secret of the owner cluster.
   */
  async refusedEdit(before: KubeObject, after: KubeObject, isEditable: boolean): Promise<string | undefined> {
    const kind = this.#kindOf(before);
    const { name = '', namespace = '' } = before.metadata ?? {};
    if (kind === undefined) return undefined;
    const rights = this.#present();
    // Copied ServiceAccounts are not exempt from this check, because they may also have been granted permissions here.
    const here = this.#surroundings(rights, undefined, this.#federation.self);
    const known = new Set(permissionsRequiredBeyondWrite(before, namespace, here).map(({ why }) => why));
    const update: RequiredPermission = {
      verb: 'create',
      group: kind.group,
      resource: kind.resource,
      name,
      ...(namespace && { namespace }),
    };
    const needs: RequiredPermission[] = [
      ...(isEditable ? [] : [update]),
      ...permissionsRequiredBeyondWrite(after, namespace, here).filter(({ why }) => !known.has(why)),
      ...newlyNamed(before, after),
    ];
    const missing = await this.#missing(needs, this.#anybody(false));
    if (missing === undefined) return undefined;
    const command =
      missing.verb === 'get'
        ? formatFederationAcceptCommand({ namespace })
        : formatFederationAcceptCommand({ need: missing });
    return `this cluster does not accept it${missing.why === undefined ? '' : `: ${missing.why}`}; '${command}' allows it`;
  }

  /**
   * Returns the user and groups that are common to all clusters of the federation. `home` is the object's owner cluster
   * according to the shared state. The groups omit `system:authenticated`, which contains only this cluster's own
   * users.
   */
  #anybody(isNew: boolean, home?: ClusterName): RemoteClusterIdentity {
    const { name } = this.#federation;
    const own = home === undefined ? [] : [ownerClusterGroupName(name, home, this.#federation.certificateOf?.(home))];
    const groups = [federationGroupName(name), ...own, ...(isNew ? [newNamespacesGroupName(name)] : [])];
    return { user: 'kontiki:cluster', groups };
  }

  #kindOf(object: KubeObject): ApiKind | undefined {
    return this.#client.kinds().find((one) => apiVersionKindOf(one) === apiVersionKindOf(object));
  }

  #present(): Rights {
    const of = this.#objects.of(COPY_AUTHORIZER_WATCHED_TYPES.flatMap((type) => this.#local.of(type)));
    if (this.#rights?.of !== of) {
      this.#rights = { of, rights: rightsIn(of) };
      this.#decisions.clear();
    }
    return this.#rights.rights;
  }

  #surroundings(
    { accounts, bound }: Rights,
    stored: KubeObject | undefined,
    home: ClusterName,
  ): ReceivingClusterContext {
    return {
      stored,
      home,
      hasRights({ namespace, name }) {
        const key = `${namespace}/${name}`;
        if (!bound.has(key) && !bound.has(`${namespace}/`) && !bound.has('/')) return false;
        // A ServiceAccount that was copied from the same owner cluster is exempt, because an administrator who grants
        // permissions to it does so deliberately.
        return accounts.get(key)?.metadata?.labels?.[OWNER_CLUSTER_LABEL] !== home;
      },
    };
  }

  /** The first required permission that the sender lacks. */
  async #missing(
    needs: readonly RequiredPermission[],
    sender: RemoteClusterIdentity,
  ): Promise<RequiredPermission | undefined> {
    for (const need of needs) if (!(await this.#isAllowed(need, sender))) return need;
    return undefined;
  }

  #isAllowed(
    { why: _reported, ...resourceAttributes }: RequiredPermission,
    { user, groups }: RemoteClusterIdentity,
  ): Promise<boolean> {
    const spec = { user, groups, resourceAttributes };
    const key = JSON.stringify(spec);
    let answer = this.#decisions.get(key);
    if (answer === undefined) {
      answer = this.#client
        .create(REVIEWS, { spec } as KubeObject)
        .then((review) => (review as SubjectAccessReview).status?.allowed === true);
      this.#decisions.set(key, answer);
      answer.catch(() => this.#decisions.delete(key));
    }
    return answer;
  }

  async #isFrom(home: ClusterName, record: PropagatedObjectRecord): Promise<boolean> {
    // An unreachable owner cluster is skipped, so that the reconciliation round does not wait for it once per object.
    if (this.#silent.has(home)) return false;
    try {
      const answer = await this.#federation.ask(
        home,
        OWNER_CLUSTER_CONFIRM_PATH,
        buildOwnerConfirmationRequest(record),
        {
          timeoutMs: CONFIRM_MS,
        },
      );
      return (answer as { isMine?: unknown }).isMine === true;
    } catch (error) {
      if (isApiError(error)) throw error;
      this.#silent.add(home);
      return false; // The confirmation request to the owner cluster is retried in the next reconciliation round.
    }
  }
}

/** The permissions needed for the references that an edit adds to other objects in the same namespace. */
function newlyNamed(before: KubeObject, after: KubeObject): RequiredPermission[] {
  const namespace = after.metadata?.namespace ?? '';
  const named = new Set(propagatedDependenciesOf(before).map((one) => `${one.kind}/${one.name}`));
  return propagatedDependenciesOf(after)
    .filter((one) => !named.has(`${one.kind}/${one.name}`))
    .map(({ kind, name }) => {
      const why = `it would get ${kind} ${name}`;
      return { verb: 'get', group: '', resource: `${kind.toLowerCase()}s`, name, namespace, why };
    });
}

function rightsIn(objects: KubeObject[]): Rights {
  const bound = new Set<string>();
  const accounts = new Map<string, KubeObject>();
  const namespaces = new Set<string>();
  for (const object of objects) {
    const { kind, metadata = {} } = object;
    if (kind === 'Namespace') namespaces.add(metadata.name ?? '');
    if (kind === 'ServiceAccount') accounts.set(`${metadata.namespace}/${metadata.name}`, object);
    if (kind !== 'RoleBinding' && kind !== 'ClusterRoleBinding') continue;
    // The default bindings that every cluster has, such as the one for reading the token signing keys, are ignored.
    if (metadata.labels?.[BOOTSTRAPPING_LABEL] !== undefined) continue;
    for (const subject of (object as RoleBinding | ClusterRoleBinding).subjects ?? []) {
      const account = accountOf(subject, metadata.namespace);
      if (account !== undefined) bound.add(account);
    }
  }
  return { namespaces, accounts, bound };
}

function accountOf(
  { kind, name, namespace }: { kind: string; name: string; namespace?: string },
  home = '',
): string | undefined {
  if (kind === 'ServiceAccount') return `${namespace ?? home}/${name}`;
  if (kind === 'User')
    return /^system:serviceaccount:(?<key>[^:]+:[^:]+)$/u.exec(name)?.groups?.['key']?.replace(':', '/');
  if (name === EVERYBODY) return '/';
  return name.startsWith(`${EVERYBODY}:`) ? `${name.slice(EVERYBODY.length + 1)}/` : undefined;
}

/**
 * Describes what a running Pod can access beyond its containers, if anything. Anyone who can exec into the Pod gets the
 * same access.
 */
export async function describePodAccessBeyondContainers(client: Client, pod: Pod): Promise<string | undefined> {
  const { name = '', namespace = '' } = pod.metadata;
  const [bindings, clusterBindings] = await Promise.all([
    client.list(FEDERATION_ROLE_BINDINGS, { namespace }),
    client.list(FEDERATION_CLUSTER_ROLE_BINDINGS),
  ]);
  const typed = [
    ...bindings.items.map((one) => ({ ...one, kind: 'RoleBinding' })),
    ...clusterBindings.items.map((one) => ({ ...one, kind: 'ClusterRoleBinding' })),
  ];
  const { bound } = rightsIn(typed);
  const hasRights: ReceivingClusterContext['hasRights'] = ({ name: account }) =>
    [`${namespace}/${account}`, `${namespace}/`, '/'].some((key) => bound.has(key));
  const { nodeName: _placed, priorityClassName: _class, ...spec } = pod.spec ?? { containers: [] };
  const plain = { kind: 'Pod', metadata: { name, namespace }, spec } as KubeObject;
  return permissionsRequiredBeyondWrite(plain, namespace, { hasRights, stored: undefined, home: '' })[0]?.why;
}

/** The command with which an administrator grants a missing permission. */
export function formatFederationAcceptCommand({
  need,
  namespace,
  from,
}: {
  need?: RequiredPermission;
  namespace?: string;
  from?: ClusterName;
}): string {
  const { group = '', resource = '', subresource } = need ?? {};
  const what =
    need && `${resource}${group === '' ? '' : `.${group}`}${subresource === undefined ? '' : `/${subresource}`}`;
  const place = namespace ?? need?.namespace;
  return [
    'kontiki federation accept',
    ...(what === undefined ? [] : [what]),
    ...(place === undefined || place === '' ? [] : [`--namespace ${place}`]),
    // The name is included, because permission for one ServiceAccount is not permission for all.
    ...(subresource === 'account' ? [`--name ${need?.name}`] : []),
    ...(from === undefined ? [] : [`--from ${from}`]),
  ].join(' ');
}

/** Handles an `OwnerConfirmationRequest`: returns true if it matches this cluster's own record of the object. */
export const confirmsOwnObjectRecord = (mine: PropagatedObjectRecord | undefined, asked: unknown): boolean =>
  mine !== undefined && deepEqual(JSON.parse(JSON.stringify(buildOwnerConfirmationRequest(mine))), asked);
