/** Serves resource requests: finds the verb for the method and path, decodes the body, and encodes the response. */
import { ApiError } from '#src/api/api-error.ts';
import type { ApiKind, ApiVerb, Subresource } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { TokenRequestObject } from '#src/api/token-request.ts';
import { kindDeprecationWarning } from '#src/api/warnings.ts';
import { scalePrinter } from '#src/api/tables/autoscaling.ts';
import { noKubeletsError } from './kubelet-stream.ts';
import { type ExpectedRequestBodyType, readDeleteBody, readObjectBody, readPatchBody } from './body.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { waitForSharedTimeSlice } from '#src/base/shared-slices.ts';
import { storedValueByteLength } from '#src/base/store/command.ts';
import { utf8 } from '#src/server/registry/bytes.ts';
import type { PatchType, Write } from '#src/client/client.ts';
import type { ApiWriteTarget, RegistryWriteResult } from '#src/server/registry/writes/plan.ts';
import { badRequest, methodNotAllowed } from '#src/server/registry/refusals.ts';
import type { RawObject } from '#src/server/registry/reads/raw.ts';
import { LARGE_OBJECT_BYTES, yieldIfLargeWrite } from '#src/server/registry/writes/large-writes.ts';
import type { ServedKinds } from '#src/server/registry/served-kinds.ts';
import type { RegistryVerbs } from '#src/server/registry/verbs.ts';
import type { RawWatch } from '#src/server/registry/reads/watch.ts';
import type { ApiExchange } from './exchange.ts';
import { warnHelmOfBuiltInCrd } from './helm-warning.ts';
import type { BindingRequestBody, EvictionRequestBody } from './intake.ts';
import { joinBytePieces, sendListResponse } from './list-response.ts';
import { sendPodLogs } from './pod-logs.ts';
import {
  parseIncludeObjectParam,
  partialMetadataPrefix,
  requirePresentation,
  presentSingleObject,
  type ResponsePresenter,
} from './present.ts';
import type { ResponsePresentation } from './negotiate.ts';
import {
  booleanQueryParam,
  forceWithoutApplyError,
  isDryRun,
  parseDeleteOptions,
  parseListOptions,
  parseWatchOptions,
  parseWriteOptions,
} from './query.ts';
import { proxyRequest } from './proxy.ts';
import type { ResourceRoute } from './request-path.ts';
import { closeWatchWhenStale, markStaleResponse } from './state-age.ts';
import { pathNotFoundError, successStatus } from './status.ts';
import { sendWatch, type WatchFrameCache } from './watch-response.ts';

export interface ResourceContext {
  clock: Clock;
  verbs: RegistryVerbs;
  /** The verbs with the server's own permissions, for data that a stream needs and its caller may not read. */
  own: RegistryVerbs;
  kinds: ServedKinds;
  /** Streams to the kubelets. Undefined in tests, and on nodes that cannot reach kubelets. */
  streams: Peers | undefined;
  frames: WatchFrameCache;
}

const ALL_PATCHES: readonly PatchType[] = ['json', 'merge', 'strategic', 'apply'];
/** Custom resources have no merge keys, and so no strategic merge patch. */
const CUSTOM_PATCHES: readonly PatchType[] = ['json', 'merge', 'apply'];
/** The default watch timeout. Kubernetes closes watches after 30 to 60 minutes if the client gives no timeout. */
const WATCH_TIMEOUT_SECONDS_DEFAULT = 1800;

interface Call extends ResourceContext {
  exchange: ApiExchange;
  route: ResourceRoute;
  kind: ApiKind;
}

/** Serves a resource request. @throws ApiError for every rejection. */
export async function handleResourceRequest(
  context: ResourceContext,
  exchange: ApiExchange,
  route: ResourceRoute,
): Promise<void> {
  const kind = await context.kinds.lookup(route);
  if (kind === undefined || !fitsScope(kind, route)) throw pathNotFoundError();
  for (const warning of kind.custom?.warnings ?? []) exchange.warn(warning);
  const deprecated = kindDeprecationWarning(kind);
  if (deprecated !== undefined) exchange.warn(deprecated);
  // A path that starts with /watch is read-only.
  if (route.legacyWatch && route.subresource !== undefined) throw pathNotFoundError();
  if (route.legacyWatch && exchange.request.method !== 'GET') throw notAllowed();
  const call: Call = { ...context, exchange, route, kind };
  if (route.subresource !== undefined) await handleSubresource(call, route.subresource);
  else if (route.name !== undefined) await handleNamed(call);
  else await handleCollection(call);
}

/**
 * Whether the path matches the kind's scope. A namespaced object needs a namespace in the path; only lists and watches
 * work across all namespaces.
 */
function fitsScope(kind: ApiKind, route: ResourceRoute): boolean {
  if (!kind.namespaced) return route.namespace === undefined;
  return route.namespace !== undefined || route.name === undefined;
}

function notAllowed(): ApiError {
  return methodNotAllowed('the server does not allow this method on the requested resource');
}

async function handleCollection(call: Call): Promise<void> {
  const { exchange, kind, route, verbs } = call;
  // The path for all namespaces is read-only.
  if (kind.namespaced && route.namespace === undefined && exchange.request.method !== 'GET')
    throw kind.custom === undefined ? notAllowed() : pathNotFoundError();
  switch (exchange.request.method) {
    case 'GET':
      // A list without `shardInfo` tells the client that it has to filter by itself (KEP-5866).
      if (exchange.query.get('shardSelector'))
        exchange.warn('shardSelector: has no effect in this cluster; the answer has the objects of all shards');
      if (booleanQueryParam(exchange.query, 'watch') === true || route.legacyWatch)
        return await answerWatch(call, undefined);
      return await answerList(call);
    case 'POST':
      return await answerCreate(call);
    case 'DELETE': {
      const options = parseDeleteOptions(exchange.query, await readDeleteBody(exchange.request));
      if (exchange.query.get('shardSelector'))
        throw badRequest('shardSelector: this cluster would delete the objects of all shards; use a labelSelector');
      const selection = parseListOptions(exchange.query, route.namespace);
      const presenter = presenterOf(call, ['table', 'metadataList']);
      const { items, revision } = await verbs.deleteCollection(kind, selection, options);
      await sendListResponse(exchange, presenter, {
        items,
        revision,
        continue: undefined,
        remainingItemCount: undefined,
      });
      return;
    }
    default:
      throw notAllowed();
  }
}

async function handleNamed(call: Call): Promise<void> {
  const { exchange, kind, route, verbs } = call;
  const place: ApiWriteTarget = { namespace: route.namespace, name: route.name ?? '' };
  switch (exchange.request.method) {
    case 'GET': {
      // `?watch=true` is for lists; with a single object it has no effect, as in Kubernetes.
      if (route.legacyWatch) return await answerWatch(call, place.name);
      const presenter = presenterOf(call, ['table', 'metadata']);
      const resourceVersion = exchange.query.get('resourceVersion') ?? undefined;
      const raw = await verbs.get(kind, { ...place, resourceVersion });
      markStaleResponse(exchange, verbs);
      if (storedValueByteLength(raw.value) >= LARGE_OBJECT_BYTES) await waitForSharedTimeSlice(call.clock);
      warnHelmOfBuiltInCrd(exchange, kind, raw);
      sendOne(call, presenter, raw);
      return;
    }
    case 'PUT':
      return await answerUpdate(call, place);
    case 'PATCH':
      return await answerPatch(call, place);
    case 'DELETE': {
      const options = parseDeleteOptions(exchange.query, await readDeleteBody(exchange.request));
      const presenter = presenterOf(call, ['table', 'metadata']);
      const answer = await verbs.write({ verb: 'delete', resource: kind, ...place, options }, options);
      answerDelete(call, presenter, answer);
      return;
    }
    default:
      throw notAllowed();
  }
}

function sendOne({ exchange }: Call, presenter: ResponsePresenter, raw: RawObject): void {
  const { presentation } = presenter;
  if (presentation.form === 'object') exchange.sendBytes(200, 'application/json', raw.bytes);
  else if (presentation.form === 'metadata')
    exchange.sendBytes(
      200,
      'application/json',
      joinBytePieces([partialMetadataPrefix(presentation.version), raw.metadata(), utf8('}\n')]),
    );
  else exchange.sendJson(200, presentSingleObject(presenter, raw.object()));
}

function presenterOf(call: Call, allowed: ResponsePresentation['form'][]): ResponsePresenter {
  const { exchange, kind, clock } = call;
  return {
    clock,
    kind,
    presentation: requirePresentation(exchange.request.headers['accept'], allowed),
    includeObject: parseIncludeObjectParam(exchange.query),
  };
}

async function answerList(call: Call): Promise<void> {
  const presenter = presenterOf(call, ['table', 'metadataList']);
  const list = await call.verbs.list(call.kind, parseListOptions(call.exchange.query, call.route.namespace));
  markStaleResponse(call.exchange, call.verbs);
  await sendListResponse(call.exchange, presenter, list);
}

async function answerWatch(call: Call, name: string | undefined): Promise<void> {
  const { exchange, route, kind, verbs } = call;
  const presenter = presenterOf(call, ['table', 'metadata', 'metadataList']);
  const asked = parseWatchOptions(exchange.query, route.namespace);
  const byName = name === undefined ? {} : { fieldSelector: `metadata.name=${name}` };
  // As in Kubernetes, a timeout of 0 does not mean "immediately": clients send it to watch forever.
  const timeoutSeconds = asked.timeoutSeconds === 0 ? undefined : asked.timeoutSeconds;
  const options = { ...asked, ...byName, timeoutSeconds: timeoutSeconds ?? WATCH_TIMEOUT_SECONDS_DEFAULT };
  const watch = await verbs.watch(kind, options).catch(endingIn);
  markStaleResponse(exchange, verbs);
  await sendWatch(exchange, presenter, closeWatchWhenStale(watch, call), call.frames);
}

/** The error reasons that depend on the requested revision, not on the caller or the resource. */
const VERSION_REASONS = new Set(['Expired', 'Timeout']);

/**
 * Returns a watch whose only event is the error, for a revision that a watch cannot start from, as kube-apiserver's
 * watch cache does. kube-rs relists after such an event, but just repeats the request after a response other than 200.
 */
function endingIn(error: unknown): RawWatch {
  if (!(error instanceof ApiError) || !VERSION_REASONS.has(error.reason)) throw error;
  const nothing = (): void => undefined;
  return { next: async () => await Promise.reject(error), requestBookmark: nothing, cancel: nothing };
}

function expectedOf(kind: ApiKind, subresource?: Subresource): ExpectedRequestBodyType {
  if (subresource?.kind === undefined || subresource.typeName === undefined) return kind;
  const group = subresource.group ?? kind.group;
  const version = subresource.version ?? kind.version;
  return {
    apiVersion: group === '' ? version : `${group}/${version}`,
    kind: subresource.kind,
    typeName: subresource.typeName,
    olderApiVersions: (subresource.olderVersions ?? []).map((older) => `${group}/${older}`),
  };
}

async function answerCreate(call: Call): Promise<void> {
  const { exchange, kind, route, verbs } = call;
  if (!kind.verbs.includes('create')) throw notAllowed();
  if (kind.group === '' && kind.resource === 'bindings') return await answerBindings(call);
  const options = parseWriteOptions(exchange.query, 'CreateOptions');
  // A kind that is not stored cannot be returned as table rows or as metadata only.
  const { object, warnings, bodyBytes } = await readObjectBody(exchange.request, kind, options.fieldValidation);
  const presenter = presenterOf(call, kind.verbs.includes('get') ? ['table', 'metadata'] : []);
  await yieldIfLargeWrite(call.clock, bodyBytes);
  const create = { verb: 'create' as const, resource: kind, namespace: route.namespace, object };
  const answer = await verbs.write(create, { ...options, bodyBytes });
  sendWritten(presenter, call, 201, answer, warnings);
}

/** POST …/bindings, the old form of pods/NAME/binding, whose body names the Pod. */
async function answerBindings(call: Call): Promise<void> {
  const { exchange, kind, route, verbs } = call;
  const options = parseWriteOptions(exchange.query, 'CreateOptions');
  const { object, warnings } = await readObjectBody(exchange.request, kind, options.fieldValidation);
  const name = object.metadata?.name ?? '';
  if (name === '') throw badRequest('name is required');
  const answer = await verbs.write(bindingOf(object, { namespace: route.namespace, name }), options);
  sendCreatedStatus(call, answer, warnings);
}

function sendCreatedStatus({ exchange }: Call, answer: RegistryWriteResult, warnings: readonly string[]): void {
  const status = successStatus(undefined, 201, answer.object.metadata.resourceVersion);
  exchange.sendJson(201, status, { warnings: [...warnings, ...answer.warnings] });
}

/** Builds the write that binds the named Pod from a Binding. @throws ApiError 400. */
function bindingOf(object: KubeObject, { namespace, name }: ApiWriteTarget): Write {
  const { target, metadata = {} } = object as KubeObject & BindingRequestBody;
  const { kind: targetKind = '' } = (target ?? {}) as { kind?: string };
  if (targetKind !== '' && targetKind !== 'Node')
    throw badRequest(`target.kind is ${JSON.stringify(targetKind)}; a Pod can only be bound to a "Node"`);
  if ((metadata.name ?? name) !== name) throw badRequest('name in URL does not match name in Binding object');
  const { uid = '', resourceVersion, annotations, labels } = metadata;
  return {
    verb: 'bind',
    namespace,
    name,
    node: target?.name ?? '',
    uid,
    ...((resourceVersion ?? '') === '' ? {} : { resourceVersion }),
    ...(annotations === undefined ? {} : { annotations }),
    ...(labels === undefined ? {} : { labels }),
  };
}

async function answerUpdate(call: Call, place: ApiWriteTarget): Promise<void> {
  const { exchange, kind, verbs } = call;
  const subresource = kind.subresources.find((known) => known.name === place.subresource);
  const options = parseWriteOptions(exchange.query, 'UpdateOptions');
  const expected = expectedOf(kind, subresource);
  const { object, warnings, bodyBytes } = await readObjectBody(exchange.request, expected, options.fieldValidation);
  const presenter = presenterOf(call, ['table', 'metadata']);
  await yieldIfLargeWrite(call.clock, bodyBytes);
  const update = { verb: 'update' as const, resource: kind, ...place, object };
  const answer = await verbs.write(update, { ...options, bodyBytes });
  sendWritten(presenter, call, answer.outcome === 'created' ? 201 : 200, answer, warnings);
}

async function answerPatch(call: Call, place: ApiWriteTarget): Promise<void> {
  const { exchange, kind, verbs } = call;
  const options = parseWriteOptions(exchange.query, 'PatchOptions');
  const allowed = kind.custom === undefined ? ALL_PATCHES : CUSTOM_PATCHES;
  const { bodyBytes, ...patch } = await readPatchBody(exchange.request, allowed);
  if (options.force !== undefined && patch.type !== 'apply') throw forceWithoutApplyError();
  const presenter = presenterOf(call, ['table', 'metadata']);
  const { fieldValidation } = options;
  const write = { verb: 'patch' as const, resource: kind, ...place, patch: { ...patch, fieldValidation } };
  const answer = await verbs.write(write, { ...options, bodyBytes });
  sendWritten(presenter, call, answer.outcome === 'created' ? 201 : 200, answer, []);
}

const LINE_END = utf8('\n');

/**
 * Sends the result of a write. The response format was negotiated before the write, because a 406 afterwards would hide
 * that the object was written.
 */
function sendWritten(
  presenter: ResponsePresenter,
  { exchange }: Call,
  status: number,
  answer: RegistryWriteResult,
  warnings: string[],
): void {
  const all = [...warnings, ...answer.warnings];
  const bytes = presenter.presentation.form === 'object' ? answer.bytes : undefined;
  if (bytes !== undefined) exchange.sendReady(status, joinBytePieces([bytes, LINE_END]), all);
  else exchange.sendJson(status, presentSingleObject(presenter, answer.object), { warnings: all });
}

const SHOWN_WHEN_DELETED: ReadonlySet<string> = new Set([
  'persistentvolumeclaims',
  'persistentvolumes',
  'pods',
  'podtemplates',
  'resourcequotas',
  'serviceaccounts',
  'services',
]);

/**
 * Sends the result of a delete. Like Kubernetes, it returns the object for certain kinds and while the object still
 * exists, and otherwise a Status.
 */
function answerDelete(call: Call, presenter: ResponsePresenter, answer: RegistryWriteResult): void {
  const { exchange, kind } = call;
  const showsObject = kind.group === '' && SHOWN_WHEN_DELETED.has(kind.resource);
  if (answer.outcome !== 'removed' || showsObject) {
    exchange.sendJson(200, presentSingleObject(presenter, answer.object), { warnings: answer.warnings });
    return;
  }
  const { name = '', uid = '', resourceVersion } = answer.object.metadata;
  exchange.sendJson(
    200,
    successStatus(
      { name, ...(kind.group === '' ? {} : { group: kind.group }), kind: kind.resource, uid },
      200,
      resourceVersion,
    ),
    { warnings: answer.warnings },
  );
}

const SUBRESOURCE_VERBS: Record<string, ApiVerb> = { GET: 'get', PUT: 'update', PATCH: 'patch', POST: 'create' };

const STREAMS: ReadonlySet<string> = new Set(['exec', 'attach', 'portforward']);

async function handleSubresource(call: Call, name: string): Promise<void> {
  const { exchange, kind, route } = call;
  const subresource = kind.subresources.find((known) => known.name === name);
  if (subresource === undefined || (route.rest !== '' && name !== 'proxy')) throw pathNotFoundError();
  if (name === 'proxy') return await proxyRequest(exchange, call);
  const place: ApiWriteTarget = { namespace: route.namespace, name: route.name ?? '', subresource: name };
  const verb = SUBRESOURCE_VERBS[exchange.request.method];
  if (verb === undefined || !subresource.verbs.includes(verb)) throw notAllowed();
  // The permission is checked first, so that an unauthorized caller learns nothing, not even that the request is
  // malformed.
  if (name === 'log') call.verbs.require(kind, 'get', place);
  if (STREAMS.has(name)) call.verbs.require(kind, 'create', place);
  switch (name) {
    case 'log':
      if (call.streams === undefined) throw noKubeletsError();
      return await sendPodLogs(exchange, { ...call, streams: call.streams });
    case 'binding':
    case 'eviction':
      return await answerAction(call, subresource, place);
    case 'token':
      return await answerToken(call, subresource, place);
    case 'exec':
    case 'attach':
    case 'portforward':
      throw badRequest('Upgrade request required');
    case 'status':
    case 'scale':
    case 'finalize':
    case 'ephemeralcontainers':
    case 'resize':
    case 'approval':
      return await answerPart(call, verb, place);
    default:
      throw pathNotFoundError();
  }
}

/** Serves a subresource that is part of the object, or a view of it (Scale). */
async function answerPart(call: Call, verb: ApiVerb, place: ApiWriteTarget): Promise<void> {
  const { exchange, kind, verbs } = call;
  if (verb === 'update') return await answerUpdate(call, place);
  if (verb === 'patch') return await answerPatch(call, place);
  if (place.subresource === 'scale') {
    const presenter = presenterOf({ ...call, kind: { ...kind, ...scalePrinter } }, ['table']);
    exchange.sendJson(200, presentSingleObject(presenter, await verbs.getScale(kind, place)));
    return;
  }
  sendOne(call, presenterOf(call, ['table', 'metadata']), await verbs.get(kind, place));
}

async function answerAction(call: Call, subresource: Subresource, place: ApiWriteTarget): Promise<void> {
  const { exchange, kind, verbs } = call;
  const options = parseWriteOptions(exchange.query, 'CreateOptions');
  const { object, warnings } = await readObjectBody(
    exchange.request,
    expectedOf(kind, subresource),
    options.fieldValidation,
  );
  if (subresource.name === 'binding') {
    sendCreatedStatus(call, await verbs.write(bindingOf(object, place), options), warnings);
  } else {
    const dryRun =
      isDryRun((object as EvictionRequestBody).deleteOptions?.dryRun ?? [], 'DeleteOptions') || options.dryRun === true;
    const { namespace, name } = place;
    const evict = { verb: 'evict' as const, namespace, name, eviction: object };
    sendCreatedStatus(call, await verbs.write(evict, { ...options, dryRun }), warnings);
  }
}

/** Serves a TokenRequest. The response is the request itself, with the token in its status. */
async function answerToken(call: Call, subresource: Subresource, place: ApiWriteTarget): Promise<void> {
  const { exchange, kind, verbs } = call;
  const options = parseWriteOptions(exchange.query, 'CreateOptions');
  const expected = expectedOf(kind, subresource);
  const { object, warnings } = await readObjectBody(exchange.request, expected, options.fieldValidation);
  const { warnings: more, ...answer } = await verbs.requestToken(kind, place, object as TokenRequestObject, options);
  exchange.sendJson(201, answer, { warnings: [...warnings, ...more] });
}
