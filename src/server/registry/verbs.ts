/**
 * All verbs on all kinds for one identity: each checks the permission and then plans or reads. The HTTP side calls them with
 * bytes; `Client` has the same verbs with objects.
 */
import { ApiError, isApiError } from '#src/api/api-error.ts';
import { findKind, type Kind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { parseFieldSelector } from '#src/api/selectors.ts';
import type { TokenRequest } from '#src/api/endpoints.ts';
import type { DeleteOptions, Identity, ListOptions, WatchOptions, Write, WriteOptions } from '#src/client/client.ts';
import { requireAllowed } from './authorize.ts';
import { admitConnect, type Connected } from './binding.ts';
import { commit, commitAll, DELETIONS_AT_ONCE, type Committed } from './commit.ts';
import { listConverted, readConverted, watchConverted } from './webhook-client.ts';
import { viewOf, type RegistryCore } from './core.ts';
import type { Place, Planner, WriteAnswer } from './plan.ts';
import { isNamespaceKind } from './namespaces.ts';
import { plannerOf, type RequirePermission } from './planners.ts';
import { type NamedObject, type RawObject, foundRaw } from './raw.ts';
import { selectionOf, readList, readObject, type RawList } from './read.ts';
import { requireKind, requireVerb } from './keys.ts';
import { answerReview, isReview } from './reviews.ts';
import { scaleOf } from './scale.ts';
import { requestToken } from './tokens/token-request.ts';
import type { RawWatch } from './watch.ts';
import { isFault, messageOf } from '#src/base/fault.ts';
import { notFound } from './refusals.ts';
import { Slices } from '#src/base/slices.ts';
import { planDelete } from './delete.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { nodeMetrics, podMetrics } from '#src/api/usage.ts';

export interface Verbs {
  readonly identity: Identity;
  /** Milliseconds since a quorum last confirmed the local state, which answers reads at resourceVersion=0; undefined: never. */
  stateAgeMs(): number | undefined;
  /** @throws ApiError 403 when this identity has no permission. */
  require: RequirePermission;
  get(kind: Kind, place: Place & { resourceVersion?: string | undefined }): Promise<RawObject>;
  /** The Scale of the object. */
  getScale(kind: Kind, place: Place): Promise<KubeObject>;
  list(kind: Kind, options: ListOptions): Promise<RawList>;
  watch(kind: Kind, options: WatchOptions): Promise<RawWatch>;
  write(write: Write, options?: WriteOptions): Promise<WriteAnswer>;
  /** Independent writes in one proposal, with one result for each, in order. */
  writeAll(writes: readonly Write[], options?: WriteOptions): Promise<Committed[]>;
  /** Admission of exec, attach, portforward and proxy with the given options. */
  connect(kind: Kind, place: Place, options: KubeObject): Promise<Connected>;
  /** POST serviceaccounts/NAME/token. */
  requestToken(
    kind: Kind,
    place: Place,
    request: TokenRequest,
    options: WriteOptions,
  ): Promise<TokenRequest & { warnings: string[] }>;
  /** Returns the deleted objects as they were, without those that others deleted meanwhile. */
  deleteCollection(kind: Kind, selection: ListOptions, options: DeleteOptions): Promise<NamedObject[]>;
}

/** As in Kubernetes, a Namespace is in itself: a RoleBinding there may give rights on it. Lists of namespaces are nowhere. */
function homeOf(kind: Kind, verb: string, place: { namespace?: string | undefined; name?: string | undefined }) {
  if (kind.namespaced) return place.namespace;
  return isNamespaceKind(kind) && verb !== 'list' && verb !== 'watch' ? place.name : undefined;
}

export function verbsFor(core: RegistryCore, identity: Identity): Verbs {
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
  };
  const plan = plannerOf(core, identity, require);
  /** A refusal before the plan concerns one write of several. */
  const tryPlan = (write: Write, options: WriteOptions): Planner | ApiError => {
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
      if (isMetrics(kind)) return await getMetrics(core, kind, place);
      return await readConverted(core, kind, place);
    },
    async getScale(kind, place) {
      require(kind, 'get', { ...place, subresource: 'scale' });
      return scaleOf((await readConverted(core, kind, place)).object(), kind);
    },
    async list(kind, options) {
      requireVerb(kind, 'list');
      require(kind, 'list', selectedBy(kind, options));
      if (isComponentStatus(kind)) return await listComponentStatuses(core, kind, options);
      if (isMetrics(kind)) return await listMetrics(core, kind, options);
      return await listConverted(core, kind, options);
    },
    async watch(kind, options) {
      requireVerb(kind, 'watch');
      require(kind, 'watch', selectedBy(kind, options));
      return await watchConverted(core, kind, options);
    },
    async write(write, options = {}) {
      if (write.verb === 'create' && isReview(requireKind(core, write.resource)))
        return await answered(core, identity, write, require);
      const answer = await commit(core, plan(write, options), options);
      return 'subresource' in write && write.subresource === 'scale' ? asScale(core, write, answer) : answer;
    },
    async writeAll(writes, options = {}) {
      const planners = writes.map((write) => tryPlan(write, options));
      const isDeletion = writes.every(({ verb }) => verb === 'delete');
      return await commitAll(core, planners, options, isDeletion ? DELETIONS_AT_ONCE : 1);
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
 * The name and the node that the field selector of a list or watch requires: a permission for that object, or that of that node, is
 * then enough. `kubectl wait`, `rollout status` and informers for one Secret depend on this.
 */
function selectedBy(kind: Kind, { namespace, fieldSelector = '' }: ListOptions): Parameters<RequirePermission>[2] {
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

/** A client that writes a scale gets the Scale as the answer. */
function asScale(core: RegistryCore, { resource }: { resource: ResourceRef }, answer: WriteAnswer): WriteAnswer {
  const { object, outcome, warnings } = answer;
  return { object: scaleOf(object, requireKind(core, resource)), outcome, warnings };
}

/** A review is answered and not stored. */
async function answered(
  core: RegistryCore,
  identity: Identity,
  { resource, namespace, object }: Extract<Write, { verb: 'create' }>,
  require: RequirePermission,
): Promise<WriteAnswer> {
  const kind = requireKind(core, resource);
  requireVerb(kind, 'create');
  require(kind, 'create', { namespace });
  const question = { kind, identity, namespace, object, judgeToken: core.judgeToken, rbac: core.rbac };
  return { object: await answerReview(question), outcome: 'created', warnings: [] };
}

const COMPONENTS = ['controller-manager', 'etcd-0', 'scheduler'];

/**
 * ComponentStatus: the state of the control plane, computed for each request and never stored. The scheduler and the
 * controllers run on the leader. A state that a quorum has just confirmed proves that there is a leader, which also answers for
 * etcd.
 */
export function isComponentStatus({ group, resource }: Kind): boolean {
  return group === '' && resource === 'componentstatuses';
}

async function getComponentStatus(core: RegistryCore, kind: Kind, name: string): Promise<RawObject> {
  if (!COMPONENTS.includes(name)) throw notFound(kind, name);
  return statusOf(kind, name, await problemOf(core));
}

async function listComponentStatuses(core: RegistryCore, kind: Kind, options: ListOptions): Promise<RawList> {
  const selection = selectionOf(kind, options);
  const problem = await problemOf(core);
  const items = COMPONENTS.map((name) => statusOf(kind, name, problem)).filter(
    (item) => selection.everything || selection.matches(item.object()),
  );
  return { revision: core.reader.local().revision, continue: undefined, remainingItemCount: undefined, items };
}

/** The reason why no quorum confirms the state; undefined: a quorum does. */
async function problemOf(core: RegistryCore): Promise<string | undefined> {
  try {
    await viewOf(core, { type: 'linearizable' });
    return undefined;
  } catch (error) {
    if (isApiError(error) || isFault(error)) return messageOf(error);
    throw error;
  }
}

function statusOf(kind: Kind, name: string, problem: string | undefined): RawObject {
  const condition =
    problem === undefined
      ? { type: 'Healthy', status: 'True', message: 'ok' }
      : { type: 'Healthy', status: 'False', message: problem };
  const object = { kind: kind.kind, apiVersion: kind.apiVersion, metadata: { name }, conditions: [condition] };
  return foundRaw(kind, object);
}

/** Objects that one proposal of a deletecollection deletes. */
const DELETE_LOT_OBJECTS = 128;
const DELETE_LOTS_AT_ONCE = 3;

/** DELETE of a collection: lists what is selected and deletes it in lots. */
async function deleteCollection(
  core: RegistryCore,
  what: { kind: Kind; selection: ListOptions; identity: Identity; options: DeleteOptions },
): Promise<NamedObject[]> {
  const { kind, identity, options } = what;
  const found = await listConverted(core, kind, what.selection);
  const deleteLot = async (raws: readonly RawObject[]): Promise<NamedObject[]> => {
    const lot = await objectsOf(core, raws);
    const planners = lot.map(({ metadata: { namespace, name = '', uid } }) =>
      // The uid protects a new object of the same name.
      planDelete(core, {
        kind,
        namespace,
        name,
        identity,
        options: { ...options, preconditions: { ...(uid === undefined ? {} : { uid }), ...options.preconditions } },
      }),
    );
    const results = await commitAll(core, planners, options, DELETIONS_AT_ONCE);
    return lot.filter((_, i) => {
      const result = results[i];
      if (result?.ok === false && !isGone(result.error)) throw result.error;
      return result?.ok === true;
    });
  };
  const deleted: NamedObject[] = [];
  // While one lot is committed, others are planned.
  for (let at = 0; at < found.items.length; at += DELETE_LOT_OBJECTS * DELETE_LOTS_AT_ONCE) {
    const lots = Array.from({ length: DELETE_LOTS_AT_ONCE }, (_, i) => {
      const from = at + i * DELETE_LOT_OBJECTS;
      return deleteLot(found.items.slice(from, from + DELETE_LOT_OBJECTS));
    });
    const outcomes = await Promise.allSettled(lots);
    for (const outcome of outcomes) {
      if (outcome.status === 'rejected') throw outcome.reason;
      deleted.push(...outcome.value);
    }
  }
  return deleted;
}

async function objectsOf(core: RegistryCore, raws: readonly RawObject[]): Promise<NamedObject[]> {
  const slices = new Slices(core.clock, DELETE_LOT_OBJECTS);
  const objects: NamedObject[] = [];
  for (const raw of raws) {
    objects.push(raw.object());
    if (slices.isOver(1)) await slices.next();
  }
  return objects;
}

function isGone(error: Error): boolean {
  return error instanceof ApiError && (error.reason === 'NotFound' || error.reason === 'Conflict');
}

const GROUP = 'metrics.k8s.io';
const NODES = findKind({ group: '', version: 'v1', resource: 'nodes' }) as Kind;
const PODS = findKind({ group: '', version: 'v1', resource: 'pods' }) as Kind;

/**
 * metrics.k8s.io: the resource usage of nodes and Pods. The nodes are asked at each request, and nothing is stored. The store
 * says which objects exist. Objects that their node has not measured are left out.
 */
export function isMetrics({ group }: Kind): boolean {
  return group === GROUP;
}

async function getMetrics(
  core: RegistryCore,
  kind: Kind,
  { namespace, name }: { namespace?: string | undefined; name: string },
): Promise<RawObject> {
  const object = (await readObject(core, measuredKind(kind), { namespace, name })).object();
  const [metrics] = await measure(core, kind, [object]);
  if (metrics !== undefined) return foundRaw(kind, metrics);
  const shown = kind.namespaced ? `${namespace}/${name}` : name;
  throw notFound({ group: GROUP, version: kind.version, resource: kind.kind.toLowerCase() }, shown);
}

/** Selectors match the labels and names of the measured objects. There are no pages, as with metrics-server. */
async function listMetrics(core: RegistryCore, kind: Kind, options: ListOptions): Promise<RawList> {
  // Metrics have no other fields that a selector could name.
  selectionOf(kind, options);
  const { namespace, labelSelector, fieldSelector } = options;
  const found = await readList(core, measuredKind(kind), {
    ...(namespace === undefined ? {} : { namespace }),
    ...(labelSelector === undefined ? {} : { labelSelector }),
    ...(fieldSelector === undefined ? {} : { fieldSelector }),
  });
  const objects = await measure(
    core,
    kind,
    found.items.map((item) => item.object()),
  );
  const items = objects.map((object) => foundRaw(kind, object));
  return { revision: found.revision, continue: undefined, remainingItemCount: undefined, items };
}

function measuredKind(kind: Kind): Kind {
  return kind.namespaced ? PODS : NODES;
}

/** Asks every node once, all at the same time. */
async function measure(core: RegistryCore, kind: Kind, objects: NamedObject[]): Promise<KubeObject[]> {
  const nodeOf = (object: NamedObject): string =>
    (kind.namespaced ? (object as Pod).spec?.nodeName : object.metadata.name) ?? '';
  const nodes = [...new Set(objects.map(nodeOf))].filter((name) => name !== '');
  const answers = await Promise.all(nodes.map(async (name) => await core.measureNode?.(name)));
  const reports = new Map(nodes.map((name, i) => [name, answers[i]]));
  return objects.flatMap((object) => {
    const report = reports.get(nodeOf(object));
    return (kind.namespaced ? podMetrics(object as Pod, report) : nodeMetrics(object, report)) ?? [];
  });
}
