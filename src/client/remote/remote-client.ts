/**
 * Implements `Client` on a node without its own copy of the state: each verb is a Kubernetes API request to a server.
 * Owns: request paths, queries, and the interpretation of responses. The `ask` function picks the server and sends the
 * request.
 */
import { ApiError, type StatusDetails, type StatusReason } from '#src/api/api-error.ts';
import { BUILT_IN_KINDS, findKindByResource } from '#src/api/kinds.ts';
import type { KubeObject, ObjectList } from '#src/api/object.ts';
import { PODS, type ResourceRef } from '#src/api/resources.ts';
import type { TokenRequestObject } from '#src/api/token-request.ts';
import { parseExactJson } from '#src/base/exact-integers.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { HttpHeaders, HttpStreamingResponse } from '#src/base/ports/http.ts';
import {
  type Client,
  type DeleteOptions,
  type Identity,
  type ListOptions,
  type ObjectWatch,
  type PatchType,
  type WatchOptions,
  type Write,
  type WriteOptions,
  writingVerbs,
} from '../client.ts';
import { readWatchResponse, stripManagedFields } from './watch-reader.ts';

export interface RemoteApiRequest {
  method: string;
  /** The request path with its query string. */
  url: string;
  headers: HttpHeaders;
  body?: Uint8Array;
}

/** Sends a request to a server and resolves once the response head has arrived. @throws AGENT_NO_SERVER, WIRE_*. */
export type SendRemoteApiRequest = (request: RemoteApiRequest) => Promise<HttpStreamingResponse>;

/** The maximum number of a batch's writes that are in flight at once. */
const WRITES_AT_ONCE = 16;
const ANSWER_BYTES_MAX = 256 * 1024 * 1024;
const PATCH_TYPES: Record<PatchType, string> = {
  json: 'application/json-patch+json',
  merge: 'application/merge-patch+json',
  strategic: 'application/strategic-merge-patch+json',
  apply: 'application/apply-patch+yaml',
};

interface Place {
  namespace?: string | undefined;
  name?: string | undefined;
  subresource?: string | undefined;
}

export function createRemoteClient({ ask, identity }: { ask: SendRemoteApiRequest; identity: Identity }): Client {
  async function call<T>(method: string, url: string, given: { body?: unknown; type?: string } = {}): Promise<T> {
    const headers = headersOf(identity);
    const body = given.body === undefined ? undefined : new TextEncoder().encode(JSON.stringify(given.body));
    // Always send Content-Length: a server reserves the maximum size for a body of unknown length, and has capacity for
    // only 85 such bodies.
    const about = { 'content-type': given.type ?? 'application/json', 'content-length': String(body?.length) };
    const answer = await ask(
      body ? { method, url, headers: { ...headers, ...about }, body } : { method, url, headers },
    );
    const value = parseExactJson(await wholeOf(answer));
    if (answer.status >= 300) throw refusalIn(answer.status, value);
    return value as T;
  }

  async function write(wanted: Write, options: WriteOptions): Promise<KubeObject> {
    const { method, url, ...given } = requestOf(wanted, options);
    return await call<KubeObject>(method, url, given);
  }

  return {
    identity,
    kinds: () => BUILT_IN_KINDS,
    // This node applies no log entries, so revision 0 keeps readers from waiting for a cache to catch up with it.
    revision: () => 0,
    get: async <T extends KubeObject>(
      resource: ResourceRef,
      name: string,
      { namespace, resourceVersion }: { namespace?: string; resourceVersion?: string } = {},
    ) => await call<T>('GET', pathOf(resource, { namespace, name }) + queryOf({ resourceVersion })),
    getScale: async (resource, name, { namespace }) =>
      await call('GET', pathOf(resource, { namespace, name, subresource: 'scale' })),
    async list<T extends KubeObject>(resource: ResourceRef, options: ListOptions = {}) {
      const list = await call<ObjectList<T>>('GET', pathOf(resource, options) + queryOf(selectionOf(options)));
      return withTypes(list, options.isLean);
    },
    async watch<T extends KubeObject>(resource: ResourceRef, options: WatchOptions): Promise<ObjectWatch<T>> {
      const query = {
        ...selectionOf(options),
        watch: 'true',
        allowWatchBookmarks: options.allowBookmarks === true ? 'true' : undefined,
        timeoutSeconds: options.timeoutSeconds,
        sendInitialEvents: options.sendInitialEvents,
      };
      const url = pathOf(resource, options) + queryOf(query);
      const answer = await ask({ method: 'GET', url, headers: headersOf(identity) });
      if (answer.status >= 300) throw refusalIn(answer.status, parseExactJson(await wholeOf(answer)));
      return readWatchResponse<T>(answer, { refusalIn, isLean: options.isLean });
    },
    ...writingVerbs(write),
    requestToken: async ({ namespace, name }, request) => {
      const path = pathOf({ group: '', version: 'v1', resource: 'serviceaccounts' }, { namespace, name });
      const body = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', ...request };
      return await call<TokenRequestObject>('POST', `${path}/token`, { body });
    },
    async batch(writes, options = {}) {
      const results: Awaited<ReturnType<Client['batch']>> = [];
      const one = async (wanted: Write): Promise<(typeof results)[number]> => {
        try {
          return { ok: true, object: await write(wanted, options) };
        } catch (error) {
          return { ok: false, error: error as Error };
        }
      };
      for (let at = 0; at < writes.length; at += WRITES_AT_ONCE)
        results.push(...(await Promise.all(writes.slice(at, at + WRITES_AT_ONCE).map(one))));
      return results;
    },
  };
}

/** Builds the API request for a write. */
function requestOf(write: Write, options: WriteOptions): { method: string; url: string; body: unknown; type?: string } {
  switch (write.verb) {
    case 'create': {
      const { resource, object, namespace = object.metadata?.namespace } = write;
      return { method: 'POST', url: pathOf(resource, { namespace }) + writeQuery(options), body: object };
    }
    case 'update': {
      const { resource, object, subresource } = write;
      const { namespace, name } = write.name === undefined ? (object.metadata ?? {}) : write;
      const url = pathOf(resource, { namespace, name, subresource }) + writeQuery(options);
      return { method: 'PUT', url, body: withType(resource, object) };
    }
    case 'patch': {
      const { resource, patch } = write;
      const url = pathOf(resource, write) + writeQuery(options);
      return { method: 'PATCH', url, body: patch.body, type: PATCH_TYPES[patch.type] };
    }
    case 'delete': {
      const { resource, namespace, name } = write;
      const body = deleteBody({ ...options, ...write.options });
      return { method: 'DELETE', url: pathOf(resource, { namespace, name }), body };
    }
    case 'evict': {
      const { namespace, name, eviction } = write;
      const url = pathOf(PODS, { namespace, name, subresource: 'eviction' }) + writeQuery(options);
      return { method: 'POST', url, body: { apiVersion: 'policy/v1', kind: 'Eviction', ...eviction } };
    }
    case 'bind':
      throw new KontikiError('AGENT_NO_BINDING', 'only the scheduler, which runs on servers, binds Pods', 'never');
  }
}

const headersOf = ({ userAgent = 'kontiki' }: Identity): HttpHeaders => ({
  accept: 'application/json',
  'user-agent': userAgent,
});

function pathOf({ group, version, resource }: ResourceRef, { namespace, name, subresource }: Place): string {
  const segments = [
    ...(group === '' ? ['api'] : ['apis', group]),
    version,
    ...(namespace === undefined || namespace === '' ? [] : ['namespaces', namespace]),
    resource,
    ...(name === undefined ? [] : [name]),
    ...(subresource === undefined || subresource === '' ? [] : [subresource]),
  ];
  return `/${segments.map(encodeURIComponent).join('/')}`;
}

function queryOf(values: Record<string, string | number | boolean | undefined>): string {
  const set = Object.entries(values).filter(([, value]) => value !== undefined && value !== '');
  return set.length === 0
    ? ''
    : `?${new URLSearchParams(set.map(([name, value]) => [name, String(value)])).toString()}`;
}

const selectionOf = (options: ListOptions): Record<string, string | number | undefined> => ({
  labelSelector: options.labelSelector,
  fieldSelector: options.fieldSelector,
  limit: options.limit,
  continue: options.continue,
  resourceVersion: options.resourceVersion,
  resourceVersionMatch: options.resourceVersionMatch,
});

const writeQuery = ({ dryRun, fieldManager, force }: WriteOptions): string =>
  queryOf({ dryRun: dryRun === true ? 'All' : undefined, fieldManager, force: force === true ? true : undefined });

const deleteBody = ({ gracePeriodSeconds, propagationPolicy, preconditions, dryRun }: DeleteOptions): object => ({
  apiVersion: 'v1',
  kind: 'DeleteOptions',
  gracePeriodSeconds,
  propagationPolicy,
  preconditions,
  ...(dryRun === true ? { dryRun: ['All'] } : {}),
});

/** Adds `apiVersion` and `kind`, which the HTTP API requires but a node's components may omit. */
function withType<T extends KubeObject>(resource: ResourceRef, object: T): T {
  if (object.apiVersion !== undefined && object.kind !== undefined) return object;
  const kind = findKindByResource(resource);
  return kind === undefined ? object : { ...object, apiVersion: kind.apiVersion, kind: kind.kind };
}

/** Adds `apiVersion` and `kind` to a list's items, which arrive without them. */
function withTypes<T extends KubeObject>(list: ObjectList<T>, isLean: boolean | undefined): ObjectList<T> {
  const { apiVersion, kind } = list;
  const type = { apiVersion, kind: kind?.replace(/List$/, '') };
  return {
    ...list,
    items: (list.items ?? []).map((item) => ({ ...type, ...(isLean ? stripManagedFields(item) : item) })),
  };
}

async function wholeOf(answer: HttpStreamingResponse): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let bytes = 0;
  for (let part = await answer.read(); part !== undefined; part = await answer.read()) {
    bytes += part.length;
    if (bytes > ANSWER_BYTES_MAX) {
      answer.cancel();
      throw new KontikiError('HTTP_BODY_TOO_LARGE', `an answer of more than ${ANSWER_BYTES_MAX} bytes`, 'never');
    }
    parts.push(part);
  }
  const [only] = parts;
  return parts.length === 1 && only !== undefined ? only : Buffer.concat(parts);
}

/** Converts a Status response into an ApiError. */
function refusalIn(status: number, value: unknown): ApiError {
  const {
    code = status,
    reason,
    message,
    details,
    metadata,
  } = (value ?? {}) as {
    code?: number;
    reason?: StatusReason;
    message?: string;
    details?: StatusDetails;
    metadata?: { continue?: string };
  };
  return new ApiError(code, reason ?? '', message ?? `the server answered with status ${status}`, {
    ...(details === undefined ? {} : { details }),
    ...(metadata?.continue === undefined ? {} : { listMeta: { continue: metadata.continue } }),
  });
}
