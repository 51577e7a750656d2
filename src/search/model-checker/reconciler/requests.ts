/**
 * Converts the JSON messages of a reconciler's process into the model checker's API requests, and the responses back
 * into JSON lines. Pure.
 */
import { ApiError, isApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { parseFieldSelector, parseLabelSelector } from '#src/api/selectors.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { Deletion, PatchType, Write } from '#src/client/client.ts';
import { parseRequestTarget, type ResourceRoute } from '#src/server/apiserver/request-path.ts';
import { toFailureStatus } from '#src/server/apiserver/status.ts';
import type { NamedObject } from '#src/server/registry/reads/raw.ts';
import { conflictError, notFoundError } from '#src/server/registry/refusals.ts';
import { toScaleSubresource } from '#src/server/registry/writes/scale.ts';
import {
  type ApplyOptions,
  type ObjectPool,
  type ObjectSlot,
  ObjectTable,
  type ObjectVersion,
  type PooledWrite,
} from '../objects.ts';
import { type ReconcilerApiCall, type ReconcilerMessage, reconcilerUnjudged } from './protocol.ts';
import type { ReconcileKey } from './tasks.ts';
import { CONFLICT, NOT_FOUND } from '../store.ts';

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
  readonly wakes: readonly ReconcileKey[];
  /** For an object that its webhook admits: a JSON patch. */
  readonly patch: unknown;
}

/** Equal answers are identical. A number is a seed, `echo` returns the request's own body, and `allowed` grants a review. */
export type ReconcilerAnswer = ObjectVersion | ObjectTable | Error | number | 'echo' | 'allowed';

const PATCH_TYPES: Record<string, PatchType> = {
  'application/json-patch+json': 'json',
  'application/merge-patch+json': 'merge',
  'application/strategic-merge-patch+json': 'strategic',
  'application/apply-patch+yaml': 'apply',
};
/** The kinds of a story are fixed at its start. */
const ADDING_KINDS = /^(?:CustomResourceDefinition|APIService)$/;
const SUBRESOURCES = [
  undefined,
  'status',
  'scale',
  'eviction',
  'resize',
  'ephemeralcontainers',
  'finalize',
  'approval',
];

/** @throws SIM_RECONCILER_UNJUDGED for a request that the search lacks. */
export function requestOfMessage(message: ReconcilerMessage, pool: ObjectPool): ReconcilerRequest {
  if ('random' in message) return { do: 'random' };
  if ('done' in message) {
    const { error, requeue = error !== undefined, wake = [], patch } = message.done;
    return { do: 'end', error, requeues: requeue, wakes: wake, patch };
  }
  const lacks = (what: string) =>
    reconcilerUnjudged(
      `the search lacks ${what}, so it cannot answer ${message.method} ${message.path}; give that call a stand-in, or use --target local`,
    );
  try {
    const { route, query } = parseRequestTarget(message.path);
    if (route.type !== 'resource') throw lacks('every path but those of objects');
    if (route.resource === 'events' && message.method !== 'GET') return { do: 'constant', answer: 'echo' };
    if (route.resource.endsWith('subjectaccessreviews')) return { do: 'constant', answer: 'allowed' };
    const resource = pool.kinds.ofResource(route);
    if (resource === undefined)
      throw reconcilerUnjudged(`the search lacks the definition of ${route.resource}; add it to 'setup'`);
    if (!pool.kinds.isServedAs(resource, apiVersionOf(route)))
      throw lacks(`every version of ${resource.kind} but ${resource.version}`);
    if (!resource.verbs.includes('watch')) throw lacks(`the kind ${resource.kind}`);
    if (!SUBRESOURCES.includes(route.subresource)) throw lacks(`the subresource ${route.subresource}`);
    if (query.has('watch') || route.legacyWatch)
      throw lacks('watches that the operator starts by itself (a controller with Watches can take their place)');
    const call = { ...message, route, query, resource };
    if (message.method === 'GET') return readOf(call, pool);
    if (resource.custom === undefined && ADDING_KINDS.test(resource.kind))
      throw lacks(`a ${resource.kind} that changes`);
    const write = writeOf(call);
    if (write === undefined) throw lacks('that method, or that form of its body');
    return { do: 'write', write: pool.write(write, optionsOf(query)) };
  } catch (error) {
    if (isApiError(error)) return { do: 'constant', answer: error };
    throw error;
  }
}

const apiVersionOf = ({ group, version }: ResourceRoute): string => (group ? `${group}/${version}` : version);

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
  const type =
    subresource === 'scale'
      ? { apiVersion: 'autoscaling/v1', kind: 'Scale' }
      : { apiVersion: resource.apiVersion, kind: resource.kind };
  const object = isRecord(body) ? ({ ...body, ...type } as KubeObject) : undefined;
  if (name === undefined)
    return method === 'POST' ? object && { verb: 'create', resource, namespace, object } : undefined;
  if (subresource === 'eviction')
    return isRecord(body) ? { verb: 'evict', namespace, name, eviction: body } : undefined;
  const where = { resource, namespace, name };
  if (method === 'PUT') return object && { verb: 'update', ...where, subresource, object };
  if (method === 'DELETE') {
    const { gracePeriodSeconds, propagationPolicy, preconditions, dryRun } = (body ?? {}) as Deletion & {
      dryRun?: unknown;
    };
    if (dryRun !== undefined || query.keys().some((key) => key !== 'timeout')) return undefined;
    const options = JSON.parse(JSON.stringify({ gracePeriodSeconds, propagationPolicy, preconditions })) as Deletion;
    return { verb: 'delete', ...where, options };
  }
  const form = PATCH_TYPES[contentType ?? 'application/merge-patch+json'];
  const isPatch = method === 'PATCH' && form !== undefined && typeof body === 'object' && body !== null;
  return isPatch
    ? { verb: 'patch', ...where, subresource, patch: { type: form, body: form === 'apply' ? (object ?? body) : body } }
    : undefined;
}

const optionsOf = (query: URLSearchParams): ApplyOptions => ({
  fieldManager: query.get('fieldManager') ?? 'reconciler',
  ...(query.get('force') === 'true' && { force: true }),
  ...(query.has('dryRun') && { dryRun: true }),
});

/** Returns the line that answers a message. */
export function lineOfAnswer(message: ReconcilerMessage, request: ReconcilerRequest, answer: ReconcilerAnswer): string {
  if (typeof answer === 'number') return JSON.stringify({ seed: answer });
  const { body, path } = message as ReconcilerApiCall;
  if (answer === 'echo') return JSON.stringify({ code: 200, body });
  if (answer === 'allowed')
    return JSON.stringify({ code: 200, body: { ...(body as object), status: { allowed: true } } });
  if (answer instanceof Error) return lineOfError(withObjectName(answer, request));
  const route = parseRequestTarget(path).route as ResourceRoute;
  const apiVersion = apiVersionOf(route);
  if (answer instanceof ObjectTable) {
    const items = answer.versions.map(({ object }) => ({ ...object, apiVersion }));
    const metadata = {
      resourceVersion: `${Math.max(1, ...items.map((one) => Number(one.metadata?.resourceVersion)))}`,
    };
    return JSON.stringify({
      code: 200,
      body: { apiVersion, kind: (request as Read).resource.listKind, metadata, items },
    });
  }
  if (route.subresource === 'eviction')
    return JSON.stringify({ code: 200, body: { apiVersion: 'v1', kind: 'Status', status: 'Success' } });
  const { object, slot } = answer;
  const shown =
    route.subresource === 'scale'
      ? toScaleSubresource(object as NamedObject, slot.resource)
      : { ...object, apiVersion };
  return JSON.stringify({ code: 200, body: shown });
}

/** The search shares these two errors among all objects. Some operators search the real texts. */
function withObjectName(error: Error, request: ReconcilerRequest): Error {
  if (error === NOT_FOUND && request.do === 'get') return notFoundError(request.resource, request.slot.name);
  if (error !== CONFLICT || request.do !== 'write') return error;
  const why = 'the object has been modified; please apply your changes to the latest version and try again';
  return conflictError(request.write.resource, request.write.slot!.name, why);
}

function lineOfError(error: Error): string {
  const body = toFailureStatus(isApiError(error) ? error : new ApiError(500, '', errorMessageOf(error)));
  return JSON.stringify({ code: body.code, body });
}
