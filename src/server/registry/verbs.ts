/**
 * All API verbs on all kinds, bound to one identity. Each verb checks the permission and then plans a write or reads.
 * The HTTP layer calls them with bytes, and `Client` offers the same verbs with objects.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { parseFieldSelector } from '#src/api/selectors.ts';
import type { TokenRequestObject } from '#src/api/token-request.ts';
import type { DeleteOptions, Identity, ListOptions, WatchOptions, Write, WriteOptions } from '#src/client/client.ts';
import { noteAuthorized } from './auth/authorization-queries.ts';
import { requireAllowed } from './auth/authorize.ts';
import { admitConnect, type ConnectAdmissionResult } from './writes/body-admission.ts';
import { commitWrite, type CommitWriteResult, commitWrites, CONCURRENT_DELETIONS_MAX } from './writes/commit.ts';
import { getComponentStatus, isComponentStatus, listComponentStatuses } from './reads/component-statuses.ts';
import { listConvertedObjects, readConvertedObject, watchConvertedObjects } from './extensions/conversion.ts';
import type { RegistryCore } from './core.ts';
import { deleteCollection, type DeleteCollectionResult } from './writes/delete-collection.ts';
import { isNamespaceKind } from './namespaces.ts';
import type { ApiWritePlanner, ApiWriteTarget, RegistryWriteResult } from './writes/plan.ts';
import { createApiWritePlannerFactory, type RequirePermission } from './writes/planners.ts';
import type { RawObject } from './reads/raw.ts';
import type { RawList } from './reads/read.ts';
import { evaluateReview, isReviewKind } from './auth/reviews.ts';
import { toScaleSubresource } from './writes/scale.ts';
import { requireKind, requireVerb } from './served-kinds.ts';
import { requestToken } from './tokens/token-request.ts';
import { getMetrics, isMetricsKind, listMetrics } from './reads/usage.ts';
import type { RawWatch } from './reads/watch.ts';

export interface RegistryVerbs {
  readonly identity: Identity;
  /**
   * The milliseconds since a quorum last confirmed the local state, which serves reads at resourceVersion=0. Undefined
   * if no quorum ever did.
   */
  stateAgeMs(): number | undefined;
  /** Checks a permission. @throws ApiError 403 if this identity does not have it. */
  require: RequirePermission;
  get(kind: ApiKind, place: ApiWriteTarget & { resourceVersion?: string | undefined }): Promise<RawObject>;
  /** Returns the Scale subresource of the object. */
  getScale(kind: ApiKind, place: ApiWriteTarget): Promise<KubeObject>;
  list(kind: ApiKind, options: ListOptions): Promise<RawList>;
  watch(kind: ApiKind, options: WatchOptions): Promise<RawWatch>;
  write(write: Write, options?: WriteOptions): Promise<RegistryWriteResult>;
  /** Commits independent writes in one proposal, and returns one result for each, in order. */
  writeAll(writes: readonly Write[], options?: WriteOptions): Promise<CommitWriteResult[]>;
  /** Runs admission for exec, attach, portforward or proxy with the given options. */
  connect(kind: ApiKind, place: ApiWriteTarget, options: KubeObject): Promise<ConnectAdmissionResult>;
  /** Handles POST serviceaccounts/NAME/token. */
  requestToken(
    kind: ApiKind,
    place: ApiWriteTarget,
    request: TokenRequestObject,
    options: WriteOptions,
  ): Promise<TokenRequestObject & { warnings: string[] }>;
  /**
   * Deletes the selected objects and returns their last state. Objects that another client deleted meanwhile are
   * omitted.
   */
  deleteCollection(kind: ApiKind, selection: ListOptions, options: DeleteOptions): Promise<DeleteCollectionResult>;
}

/**
 * Returns the namespace in which a request is authorized. As in Kubernetes, a Namespace counts as being inside itself,
 * so a RoleBinding there may grant permissions on it. Listing Namespaces is cluster-scoped.
 */
function homeOf(kind: ApiKind, verb: string, place: { namespace?: string | undefined; name?: string | undefined }) {
  if (kind.namespaced) return place.namespace;
  return isNamespaceKind(kind) && verb !== 'list' && verb !== 'watch' ? place.name : undefined;
}

export function createRegistryVerbs(core: RegistryCore, identity: Identity): RegistryVerbs {
  const require: RequirePermission = (kind, verb, { namespace, name: given, subresource, selectedNode }) => {
    // A new object may have no name yet.
    const name = given === '' ? undefined : given;
    requireAllowed({
      identity,
      verb,
      resource: kind,
      namespace: homeOf(kind, verb, { namespace, name }),
      name,
      subresource: subresource === '' ? undefined : subresource,
      selectedNode,
      rbac: core.rbac,
    });
    noteAuthorized(core.annotations);
  };
  const plan = createApiWritePlannerFactory(core, identity, require);
  /** An error during planning fails only that one write of the batch. */
  const tryPlan = (write: Write, options: WriteOptions): ApiWritePlanner | ApiError => {
    try {
      return plan(write, options);
    } catch (error) {
      if (error instanceof ApiError) return error;
      throw error;
    }
  };
  return {
    identity,
    require,
    stateAgeMs: () => core.reader.ageMs(),
    async get(kind, place) {
      requireVerb(kind, 'get');
      require(kind, 'get', place);
      if (isComponentStatus(kind)) return await getComponentStatus(core, kind, place.name);
      if (isMetricsKind(kind)) return await getMetrics(core, kind, place);
      return await readConvertedObject(core, kind, place);
    },
    async getScale(kind, place) {
      require(kind, 'get', { ...place, subresource: 'scale' });
      return toScaleSubresource((await readConvertedObject(core, kind, place)).object(), kind);
    },
    async list(kind, options) {
      requireVerb(kind, 'list');
      require(kind, 'list', selectedBy(kind, options));
      if (isComponentStatus(kind)) return await listComponentStatuses(core, kind, options);
      if (isMetricsKind(kind)) return await listMetrics(core, kind, options);
      return await listConvertedObjects(core, kind, options);
    },
    async watch(kind, options) {
      requireVerb(kind, 'watch');
      require(kind, 'watch', selectedBy(kind, options));
      return await watchConvertedObjects(core, kind, options);
    },
    async write(write, options = {}) {
      if (write.verb === 'create' && isReviewKind(requireKind(core, write.resource)))
        return await answered(core, identity, write, require);
      const answer = await commitWrite(core, plan(write, options), { ...options, identity });
      return 'subresource' in write && write.subresource === 'scale' ? asScale(core, write, answer) : answer;
    },
    async writeAll(writes, options = {}) {
      const planners = writes.map((write) => tryPlan(write, options));
      const isDeletion = writes.every(({ verb }) => verb === 'delete');
      return await commitWrites(core, planners, { ...options, identity }, isDeletion ? CONCURRENT_DELETIONS_MAX : 1);
    },
    connect: async (kind, place, options) =>
      await admitConnect(core, { kind, ...place, identity, options: {} }, options),
    async requestToken(kind, place, request, { dryRun }) {
      require(kind, 'create', { ...place, subresource: 'token' });
      const { namespace = '', name } = place;
      const asked = { kind, namespace, name, subresource: 'token', identity, options: { dryRun: dryRun === true } };
      return await requestToken(core, { ...asked, request });
    },
    deleteCollection: async (kind, selection, options) => {
      requireVerb(kind, 'deletecollection');
      require(kind, 'deletecollection', { namespace: selection.namespace });
      return await deleteCollection(core, { kind, selection, identity, options });
    },
  };
}

/**
 * Returns the object name and the node that the field selector of a list or watch requires. Permission for that single
 * object, or being that node, is then enough. `kubectl wait`, `rollout status` and informers for a single Secret depend
 * on this.
 */
function selectedBy(kind: ApiKind, { namespace, fieldSelector = '' }: ListOptions): Parameters<RequirePermission>[2] {
  if (!fieldSelector.includes('metadata.name') && !fieldSelector.includes('spec.nodeName')) return { namespace };
  try {
    const fields = parseFieldSelector(kind, fieldSelector);
    return { namespace, name: fields.exact('metadata.name'), selectedNode: fields.exact('spec.nodeName') };
  } catch (error) {
    // Only a caller with permission learns what is wrong with the selector.
    if (error instanceof ApiError) return { namespace };
    throw error;
  }
}

/** Converts the result of a write to the scale subresource into the Scale that the client expects. */
function asScale(
  core: RegistryCore,
  { resource }: { resource: ResourceRef },
  answer: RegistryWriteResult,
): RegistryWriteResult {
  const { object, outcome, warnings } = answer;
  return { object: toScaleSubresource(object, requireKind(core, resource)), outcome, warnings };
}

/** Evaluates a review and returns the result without storing it. */
async function answered(
  core: RegistryCore,
  identity: Identity,
  { resource, namespace, object }: Extract<Write, { verb: 'create' }>,
  require: RequirePermission,
): Promise<RegistryWriteResult> {
  const kind = requireKind(core, resource);
  requireVerb(kind, 'create');
  require(kind, 'create', { namespace });
  const question = { kind, identity, namespace, object, authenticateToken: core.authenticateToken, rbac: core.rbac };
  return { object: await evaluateReview(question, core.clock.wallMs()), outcome: 'created', warnings: [] };
}
