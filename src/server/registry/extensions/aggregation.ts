/**
 * Requests for the API groups of an aggregated API server (an APIService with a Service). They are proxied over TLS
 * with the caller's identity in headers, which that server trusts because of our front-proxy certificate.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { HttpFetchOptions, HttpHeaders, HttpStreamingResponse } from '#src/base/ports/http.ts';
import { findKindByResource } from '#src/api/kinds.ts';
import { findCondition } from '#src/api/object.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { parseStrictJson } from '#src/base/strict-json.ts';
import { remoteApiService, remoteApiServices, type StoredApiService } from './api-services.ts';
import type { Identity } from '#src/client/client.ts';
import type { RegistryCore } from '../core.ts';
import { decodeStoredObject, utf8 } from '../bytes.ts';
import { objectStoreKey } from '../keys.ts';
import { findReadyServiceEndpoint, WEBHOOK_RESPONSE_BYTES_MAX } from './webhook-client.ts';
import { withoutDashboardCookies } from '#src/base/dashboard-cookies.ts';

export interface AggregatedApiRequest {
  method: string;
  /** The path with its query. */
  url: string;
  headers: HttpHeaders;
  /** The request body, if there is one. */
  body?: AsyncIterable<Uint8Array>;
  /** The size of the body in bytes; absent if it is chunked. */
  length?: number;
  /** How long to wait for the response head. */
  timeoutMs?: number;
  /** The `Upgrade` header: the protocol that the client wants to switch to. */
  upgrade?: string;
  identity: Identity;
}

export interface AggregatedApiCall {
  method: string;
  /** The path with its query. */
  url: string;
  body?: object;
}

export interface ApiAggregator {
  /** Finds the APIService for a group and version that an aggregated server serves. */
  find(group: string, version: string): StoredApiService | undefined;
  /** Returns all remote APIServices. The objects are shared and must not be modified. */
  all(): readonly StoredApiService[];
  /**
   * Proxies a request, streaming both bodies. @throws ApiError 503 if the server is not Available or cannot be reached.
   */
  send(service: StoredApiService, request: AggregatedApiRequest): Promise<HttpStreamingResponse>;
  /**
   * Sends a request with this server's own identity, which every extension server trusts. The body is undefined if it
   * is not JSON. @throws ApiError 503.
   */
  ask(service: StoredApiService, call: AggregatedApiCall): Promise<{ status: number; body: unknown }>;
  /**
   * Fetches a document with this server's own identity, even while the server is not Available. @throws Error with the
   * reason.
   */
  fetch(service: StoredApiService, url: string): Promise<Uint8Array>;
  /** Fetches the discovery document of the group and version. */
  discover(service: StoredApiService): Promise<unknown>;
  /**
   * Checks the server's discovery. Returns the problem in Kubernetes' wording, or undefined if any attempt succeeded.
   */
  check(service: StoredApiService): Promise<string | undefined>;
}

/** The timeout for a response head. The client and the server decide how long the rest may take. */
export const AGGREGATED_TIMEOUT_MS = 60_000;
/** The timeout for a discovery document, which other requests are waiting for. */
export const DISCOVERY_TIMEOUT_MS = 5_000;
/** The timeout for a call that changes something. */
const CALL_TIMEOUT_MS = 30_000;

const CHECK_ATTEMPTS = 5;
const SELF: Identity = { user: 'system:kube-aggregator', groups: ['system:masters', 'system:authenticated'] };

/** Headers that are not forwarded: hop-by-hop headers, and those that only this server may set. */
const KEPT_BACK =
  /^(?:connection|upgrade|host|content-length|transfer-encoding|te|trailer|keep-alive|proxy-.*|authorization|impersonate-.*|x-remote-.*|:.*)$/;

export function createApiAggregator(core: RegistryCore): ApiAggregator {
  /** Sends a request to the aggregated server. @throws ApiError 503 if it cannot be reached. */
  async function reach(service: StoredApiService, request: AggregatedApiRequest): Promise<HttpStreamingResponse> {
    const { namespace = '', name = '', port = 443 } = service.spec?.service ?? {};
    const { http } = core;
    if (http === undefined) throw unavailable('this server makes no calls');
    try {
      const { host, port: at } = findReadyServiceEndpoint(core, { namespace, name, port });
      const own = await core.frontProxy?.();
      return await http.open({
        method: request.method,
        url: `https://${host.includes(':') ? `[${host}]` : host}:${at}${request.url}`,
        serverName: `${name}.${namespace}.svc`,
        isInCluster: true,
        headers: headersFor(request),
        ...(request.body === undefined ? {} : { body: request.body }),
        timeoutMs: request.timeoutMs ?? AGGREGATED_TIMEOUT_MS,
        ...trustOf(service),
        ...own,
      });
    } catch (error) {
      throw unavailable(errorMessageOf(error), error);
    }
  }

  /**
   * Sends a request as this server and returns the complete response. `judge` may reject it by its status, before the
   * body is read.
   */
  async function askAsSelf(
    service: StoredApiService,
    { method, url, body, timeoutMs }: AggregatedApiCall & { timeoutMs: number },
    judge?: (status: number) => void,
  ): Promise<{ status: number; bytes: Uint8Array }> {
    const sent = body === undefined ? undefined : utf8(JSON.stringify(body));
    const answer = await reach(service, {
      method,
      url,
      identity: SELF,
      timeoutMs,
      headers: { accept: 'application/json', ...(sent === undefined ? {} : { 'content-type': 'application/json' }) },
      ...(sent === undefined ? {} : { body: asSingleChunkBody(sent), length: sent.length }),
    });
    // The deadline also covers a server that starts its response and never finishes it.
    const timer = core.clock.after(timeoutMs, () => answer.cancel());
    try {
      judge?.(answer.status);
      return { status: answer.status, bytes: await whole(answer) };
    } finally {
      timer.cancel();
      answer.cancel();
    }
  }

  const aggregation: ApiAggregator = {
    find: (group, version) => remoteApiService(core, group, version),
    all: remoteApiServices(core),
    async send(service, request) {
      requireAvailable(service);
      return await reach(service, request);
    },
    async discover(service) {
      const { group = '', version = '' } = service.spec ?? {};
      return parseStrictJson(await aggregation.fetch(service, `/apis/${group}/${version}`)).value;
    },
    async ask(service, call) {
      requireAvailable(service);
      const { status, bytes } = await askAsSelf(service, { ...call, timeoutMs: CALL_TIMEOUT_MS });
      return { status, body: valueOf(bytes) };
    },
    async fetch(service, url) {
      const { bytes } = await askAsSelf(service, { method: 'GET', url, timeoutMs: DISCOVERY_TIMEOUT_MS }, (status) => {
        if (status !== 200) throw new Error(`bad status from ${shownUrl(core, service)}: ${status}`);
      });
      return bytes;
    },
    async check(service) {
      // Each attempt may reach a different endpoint; one success is enough.
      const attempts = Array.from({ length: CHECK_ATTEMPTS }, async () => await aggregation.discover(service));
      const outcomes = await Promise.allSettled(attempts);
      if (outcomes.some(({ status }) => status === 'fulfilled')) return undefined;
      const [first] = outcomes;
      const why = first?.status === 'rejected' ? errorMessageOf(first.reason) : '';
      return `failing or missing response from ${shownUrl(core, service)}: ${why}`;
    },
  };
  return aggregation;
}

export async function* asSingleChunkBody(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}

function valueOf(bytes: Uint8Array): unknown {
  try {
    return parseStrictJson(bytes).value;
  } catch {
    return undefined;
  }
}

async function whole(answer: HttpStreamingResponse): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let length = 0;
  for (let part = await answer.read(); part !== undefined; part = await answer.read()) {
    parts.push(part);
    length += part.length;
    if (length > WEBHOOK_RESPONSE_BYTES_MAX)
      throw new Error(`the answer has more than ${WEBHOOK_RESPONSE_BYTES_MAX} bytes`);
  }
  const bytes = new Uint8Array(length);
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}

/** Returns the URL shown to users, which is that of the server's Service. */
function shownUrl(core: RegistryCore, { spec }: StoredApiService): string {
  const { namespace = '', name = '', port = 443 } = spec?.service ?? {};
  const kind = findKindByResource({ group: '', version: 'v1', resource: 'services' });
  const value = kind === undefined ? undefined : core.reader.local().get(objectStoreKey(kind, namespace, name));
  const { clusterIP } = (value === undefined ? {} : ((decodeStoredObject(value) as { spec?: object }).spec ?? {})) as {
    clusterIP?: string;
  };
  const host = clusterIP === undefined || clusterIP === 'None' ? `${name}.${namespace}.svc` : clusterIP;
  return `https://${host}:${port}/apis/${spec?.group ?? ''}/${spec?.version ?? ''}`;
}

function trustOf({ spec }: StoredApiService): { authorityPem?: string; systemAuthorities?: boolean } {
  if ((spec?.caBundle ?? '') !== '') return { authorityPem: atob(spec?.caBundle ?? '') };
  return spec?.insecureSkipTLSVerify === true ? {} : { systemAuthorities: true };
}

/**
 * Requires the APIService to be Available. A server that is still starting would reject valid tokens, and clients treat
 * its 401 or 403 as final, so they get a retryable error until its check has passed. @throws ApiError 503.
 */
function requireAvailable({ metadata, status }: StoredApiService): void {
  const condition = findCondition(status?.conditions, 'Available');
  if (condition?.status === 'True') return;
  const why = condition?.message ?? 'it has not been checked yet';
  const text = `the server is currently unable to handle the request: APIService ${metadata.name} is not available: ${why}`;
  throw new ApiError(503, 'ServiceUnavailable', text);
}

function unavailable(why: string, cause?: unknown): ApiError {
  return new ApiError(503, 'ServiceUnavailable', `error trying to reach service: ${why}`, { cause });
}

function headersFor({
  headers,
  identity,
  length,
  upgrade,
}: AggregatedApiRequest): NonNullable<HttpFetchOptions['headers']> {
  const sent: NonNullable<HttpFetchOptions['headers']> = {};
  for (const [name, value] of Object.entries(withoutDashboardCookies(headers)))
    if (!KEPT_BACK.test(name)) sent[name] = value;
  if (length !== undefined) sent['content-length'] = String(length);
  if (upgrade !== undefined) Object.assign(sent, { connection: 'Upgrade', upgrade });
  sent['x-remote-user'] = inHeader(identity.user);
  sent['x-remote-group'] = identity.groups.map(inHeader);
  if (identity.uid !== undefined) sent['x-remote-uid'] = inHeader(identity.uid);
  // Keys are percent-encoded, since the name of a header must not contain a slash.
  for (const [key, values] of Object.entries(identity.extra ?? {}))
    sent[`x-remote-extra-${encodeURIComponent(key).toLowerCase()}`] = values.map(inHeader);
  return sent;
}

/** Encodes a name for a header: names are sent in UTF-8, and the HTTP port expects one character per byte. */
const inHeader = (name: string): string => Array.from(utf8(name), (byte) => String.fromCharCode(byte)).join('');
