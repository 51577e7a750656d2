/** Turns a reconciler's messages into requests of the search, and the answers into its lines. Pure. */
import { ApiError, isApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { parseFieldSelector, parseLabelSelector } from '#src/api/selectors.ts';
import { errorMessageOf } from '#src/base/fault.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { Deletion, PatchType, Write } from '#src/client/client.ts';
import { parseRequestTarget, type ResourceRoute } from '#src/server/apiserver/request-path.ts';
import {
  type ApplyOptions,
  type ObjectPool,
  type ObjectSlot,
  ObjectTable,
  type ObjectVersion,
  type PooledWrite,
} from '../objects.ts';
import { type ReconcilerApiCall, type ReconcilerMessage, reconcilerUnjudged } from './protocol.ts';

interface Read {
  readonly resource: ApiKind;
  /** It reads the store, and not the reconciler's cache. */
  readonly isLive: boolean;
}

export type ReconcilerRequest =
  | ({ readonly do: 'get'; readonly slot: ObjectSlot } & Read)
  | ({ readonly do: 'list'; readonly select: (table: ObjectTable) => ObjectTable } & Read)
  | { readonly do: 'write'; readonly write: PooledWrite }
  | { readonly do: 'random' }
  /** The answer does not depend on the state. */
  | { readonly do: 'constant'; readonly answer: ReconcilerAnswer }
  | ReconcileEnd;

export interface ReconcileEnd {
  readonly do: 'end';
  readonly error: string | undefined;
  readonly requeues: boolean;
  /** For a change that it watches: the objects to reconcile. */
  readonly wakes: readonly ObjectSlot[];
}

/** Equal answers are identical. A number is a seed, and `echo` returns the request's own body. */
export type ReconcilerAnswer = ObjectVersion | ObjectTable | Error | number | 'echo';

const PATCH_TYPES: Record<string, PatchType> = {
  'application/json-patch+json': 'json',
  'application/merge-patch+json': 'merge',
  'application/strategic-merge-patch+json': 'strategic',
  'application/apply-patch+yaml': 'apply',
};
/** Their objects would change what the API does with other writes, and the search's registry sees one object at a time. */
const ACTING_ON_API =
  /^(?:CustomResourceDefinition|APIService|ResourceQuota|LimitRange|(?:Mutating|Validating)(?:Webhook|Admission).*)$/;

/** The answer that there is none would blame a correct reconciler. */
const OF_EVERY_CLUSTER =
  /^(?:Node\/.*|ConfigMap\/.*\/kube-root-ca\.crt|Service\/(?:default\/kubernetes|kube-system\/kube-dns))$/;

/** `primary` is the kind that it reconciles. Faults: SIM_RECONCILER_UNJUDGED for a request that the search lacks. */
export function requestOfMessage(message: ReconcilerMessage, pool: ObjectPool, primary: ApiKind): ReconcilerRequest {
  if ('random' in message) return { do: 'random' };
  if ('done' in message) {
    const { error, requeue = error !== undefined, wake = [] } = message.done;
    const wakes = wake.map(({ namespace, name }) => pool.slotOf(primary, primary.namespaced ? namespace : '', name));
    return { do: 'end', error, requeues: requeue, wakes };
  }
  const lacks = (what: string) =>
    reconcilerUnjudged(`the search lacks ${what}, so it cannot answer ${message.method} ${message.path}`);
  try {
    const { route, query } = parseRequestTarget(message.path);
    if (route.type !== 'resource') throw lacks('every path but those of objects');
    if (route.resource === 'events' && message.method !== 'GET') return { do: 'constant', answer: 'echo' };
    const resource = pool.kinds.ofResource(route);
    if (resource === undefined) throw lacks(`the definition of ${route.resource}; add it to 'setup'`);
    if (resource.version !== route.version) throw lacks(`every version of ${resource.kind} but ${resource.version}`);
    if (!resource.verbs.includes('watch')) throw lacks(`the kind ${resource.kind}`);
    if ((route.subresource ?? 'status') !== 'status') throw lacks(`the subresource ${route.subresource}`);
    if (query.has('watch') || route.legacyWatch) throw lacks('watches within a reconcile');
    if (resource.custom === undefined && OF_EVERY_CLUSTER.test(`${resource.kind}/${route.namespace}/${route.name}`))
      throw lacks('the Nodes and the other objects that a cluster makes by itself');
    const call = { ...message, route, query, resource };
    if (message.method === 'GET') return readOf(call, pool);
    if (resource.custom === undefined && ACTING_ON_API.test(resource.kind))
      throw lacks(`a ${resource.kind} that changes`);
    if (resource.kind === 'Namespace' && message.method === 'DELETE') throw lacks('the deletion of a Namespace');
    const write = writeOf(call);
    if (write === undefined) throw lacks('that method, or that form of its body');
    return { do: 'write', write: pool.write(write, optionsOf(query)) };
  } catch (error) {
    if (isApiError(error)) return { do: 'constant', answer: error };
    throw error;
  }
}

type ParsedCall = ReconcilerApiCall & { route: ResourceRoute; query: URLSearchParams; resource: ApiKind };

function readOf(
  { route: { namespace, name }, query, resource, live }: ParsedCall,
  pool: ObjectPool,
): ReconcilerRequest {
  const read = { resource, isLive: live === true };
  if (name !== undefined) return { do: 'get', slot: pool.slotOf(resource, namespace, name), ...read };
  const labels = parseLabelSelector(query.get('labelSelector') ?? undefined);
  const fields = parseFieldSelector(resource, query.get('fieldSelector') ?? undefined);
  const isSelected = ({ slot, object }: ObjectVersion): boolean =>
    (namespace ?? slot.namespace) === slot.namespace &&
    labels.matches(object.metadata?.labels) &&
    fields.matches(object);
  const selected = new Map<ObjectTable, ObjectTable>();
  const select = (table: ObjectTable): ObjectTable =>
    selected.getOrInsertComputed(table, () => pool.table(table.versions.filter(isSelected)));
  return { do: 'list', select, ...read };
}

function writeOf({ method, route, query, resource, body, contentType }: ParsedCall): Write | undefined {
  const { namespace, name, subresource } = route;
  const object = isRecord(body)
    ? ({ apiVersion: resource.apiVersion, kind: resource.kind, ...body } as KubeObject)
    : undefined;
  if (name === undefined)
    return method === 'POST' ? object && { verb: 'create', resource, namespace, object } : undefined;
  const where = { resource, namespace, name };
  if (method === 'PUT') return object && { verb: 'update', ...where, subresource, object };
  if (method === 'DELETE') {
    const { gracePeriodSeconds, propagationPolicy, preconditions, dryRun } = (body ?? {}) as Deletion & {
      dryRun?: unknown;
    };
    if (dryRun !== undefined || query.size > 0) return undefined;
    const options = JSON.parse(JSON.stringify({ gracePeriodSeconds, propagationPolicy, preconditions })) as Deletion;
    return { verb: 'delete', ...where, options };
  }
  const type = PATCH_TYPES[contentType ?? 'application/merge-patch+json'];
  const isPatch = method === 'PATCH' && type !== undefined && typeof body === 'object' && body !== null;
  return isPatch ? { verb: 'patch', ...where, subresource, patch: { type, body } } : undefined;
}

const optionsOf = (query: URLSearchParams): ApplyOptions => ({
  fieldManager: query.get('fieldManager') ?? 'reconciler',
  ...(query.get('force') === 'true' && { force: true }),
  ...(query.has('dryRun') && { dryRun: true }),
});

/** Returns the line that answers a message. */
export function lineOfAnswer(message: ReconcilerMessage, request: ReconcilerRequest, answer: ReconcilerAnswer): string {
  if (typeof answer === 'number') return JSON.stringify({ seed: answer });
  if (answer === 'echo') return JSON.stringify({ code: 200, body: (message as ReconcilerApiCall).body });
  if (answer instanceof Error) {
    const { status: code, reason, details } = isApiError(answer) ? answer : new ApiError(500, '', '');
    const status = { status: 'Failure', code, reason, details, message: errorMessageOf(answer) };
    return JSON.stringify({ code, body: { apiVersion: 'v1', kind: 'Status', ...status } });
  }
  if (!(answer instanceof ObjectTable)) return JSON.stringify({ code: 200, body: answer.object });
  const { apiVersion, listKind: kind } = (request as Read).resource;
  const items = answer.versions.map(({ object }) => object);
  return JSON.stringify({ code: 200, body: { apiVersion, kind, metadata: {}, items } });
}
