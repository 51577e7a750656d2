/** Calls webhooks by URL or through a Service, over verified TLS, with limits of time and size. */
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import { requestFailureReason } from '#src/base/http-errors.ts';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { parseStrictJson } from '#src/base/strict-json.ts';
import { decodeStoredObject, utf8 } from '../bytes.ts';
import type { WebhookContext } from '../core.ts';
import { objectKeyRange, objectStoreKey } from '../keys.ts';
import { yieldBeforeResuming } from '../writes/resumed-writes.ts';
import { mayMatchLabelSelector } from '../reads/skim-metadata.ts';

export interface WebhookTarget {
  url?: string;
  service?: { namespace: string; name: string; path?: string; port?: number };
  /** The CA certificates, as base64-encoded PEM. If absent, the system's CAs are trusted. */
  caBundle?: string;
}

/** The maximum size of one webhook response. */
export const WEBHOOK_RESPONSE_BYTES_MAX = 16 * 1024 * 1024;

export interface WebhookCallOptions {
  timeoutMs: number;
  /** The query of the URL, without `?`. */
  query?: string;
}

/** POSTs JSON and reads JSON. @throws KontikiError WEBHOOK_FAILED with the webhook and the reason. */
export async function callWebhook(
  core: WebhookContext,
  target: WebhookTarget,
  body: unknown,
  timeoutMs: number,
): Promise<unknown> {
  const answer = await postToWebhook(core, target, body, { timeoutMs });
  try {
    return parseStrictJson(answer).value;
  } catch (error) {
    throw failed(normalizeUrlPath(target.url ?? serviceUrl(target)), errorMessageOf(error), error);
  }
}

/** POSTs JSON and returns the raw response. @throws KontikiError WEBHOOK_FAILED with the webhook and the reason. */
export async function postToWebhook(
  core: WebhookContext,
  target: WebhookTarget,
  body: unknown,
  { timeoutMs, query = '' }: WebhookCallOptions,
): Promise<Uint8Array> {
  const { http } = core;
  const asked = (url: string): string => {
    const clean = normalizeUrlPath(url);
    return query === '' ? clean : `${clean}${clean.includes('?') ? '&' : '?'}${query}`;
  };
  const shown = asked(target.url ?? serviceUrl(target));
  if (http === undefined) throw failed(shown, 'this server makes no calls');
  try {
    const { url, serverName } = addressOf(core, target);
    const answering = http.fetch({
      method: 'POST',
      url: asked(url),
      // Webhooks must tolerate a second call, which a write that loses a race also makes.
      isRepeatable: true,
      isInCluster: target.service !== undefined,
      headers: { 'content-type': 'application/json', accept: 'application/json', host: new URL(shown).host },
      body: utf8(JSON.stringify(body)),
      timeoutMs,
      bodyBytesMax: WEBHOOK_RESPONSE_BYTES_MAX,
      ...(serverName === undefined ? {} : { serverName }),
      ...(target.caBundle === undefined ? { systemAuthorities: true } : { authorityPem: atob(target.caBundle) }),
    });
    const answer = await (core.waits?.during(answering) ?? answering);
    if (answer.status < 200 || answer.status > 299) throw new Error(`it answered with status ${answer.status}`);
    return answer.body;
  } catch (error) {
    throw failed(shown, describeWebhookFailure(error), error);
  } finally {
    await yieldBeforeResuming(core.clock, shown);
  }
}

/**
 * Normalizes the path of a URL as Go's client does: `//x/./y/` is requested as `/x/y`. A server that expects the
 * normalized form would otherwise respond with 404 or with a redirect, which is not followed.
 */
export function normalizeUrlPath(url: string): string {
  const [, origin = url, path = '', query = ''] = /^([^:]+:\/\/[^/?#]*)([^?#]*)(.*)$/.exec(url) ?? [];
  const parts: string[] = [];
  for (const part of path.split('/')) {
    if (part === '..') parts.pop();
    else if (part !== '' && part !== '.') parts.push(part);
  }
  return `${origin}/${parts.join('/')}${query}`;
}

/** Describes a failed webhook call. A timeout uses Go's wording, because clients match on it. */
export function describeWebhookFailure(error: unknown): string {
  if (isKontikiError(error, 'HTTP_TIMEOUT')) return 'context deadline exceeded';
  return requestFailureReason(error);
}

function failed(url: string, why: string, cause?: unknown): KontikiError {
  return new KontikiError('WEBHOOK_FAILED', `Post "${url}": ${why}`, 'later', cause);
}

function serviceUrl({ service }: WebhookTarget): string {
  const { namespace = '', name = '', path = '/', port = 443 } = service ?? {};
  return `https://${name}.${namespace}.svc:${port}${path.startsWith('/') ? path : `/${path}`}`;
}

function addressOf(core: WebhookContext, target: WebhookTarget): { url: string; serverName?: string } {
  if (target.service === undefined) return { url: target.url ?? '' };
  const { namespace, name, path = '/', port = 443 } = target.service;
  const { host, port: at } = findReadyServiceEndpoint(core, { namespace, name, port });
  const shown = host.includes(':') ? `[${host}]` : host;
  // The certificate is issued for the Service name, whichever Pod responds.
  return {
    url: `https://${shown}:${at}${path.startsWith('/') ? path : `/${path}`}`,
    serverName: `${name}.${namespace}.svc`,
  };
}

const kindOf = (group: string, resource: string): ApiKind =>
  findKindByResource({ group, version: 'v1', resource }) as ApiKind;

/**
 * Finds a ready endpoint of a Service in the local state, so that calls also work on nodes without a service proxy.
 * @throws if there is none.
 */
export function findReadyServiceEndpoint(
  core: WebhookContext,
  { namespace, name, port }: { namespace: string; name: string; port: number },
): { host: string; port: number } {
  const view = core.reader.local();
  const stored = view.get(objectStoreKey(kindOf('', 'services'), namespace, name));
  if (stored === undefined) throw new Error(`service "${name}" not found`);
  const service = decodeStoredObject(stored) as unknown as Service;
  const wanted = service.spec?.ports?.find((one) => one.port === port);
  if (wanted === undefined) throw new Error(`no service port ${port} found for service "${name}"`);
  if (service.spec?.type === 'ExternalName') return { host: service.spec.externalName ?? '', port };
  const range = objectKeyRange(kindOf('discovery.k8s.io', 'endpointslices'), namespace);
  const found = view.range({ ...range, ...UNLIMITED_RANGE_READ }).items.flatMap(({ value }) => {
    if (!mayMatchLabelSelector(value, (labels) => labels[SERVICE_NAME_LABEL] === name)) return [];
    const slice = decodeStoredObject(value) as unknown as EndpointSlice;
    if (slice.metadata.labels?.[SERVICE_NAME_LABEL] !== name) return [];
    const at = slice.ports?.find((one) => (one.name ?? '') === (wanted.name ?? ''))?.port;
    if (at === undefined) return [];
    const ready = (slice.endpoints ?? []).filter((endpoint) => endpoint.conditions?.ready !== false);
    return ready.flatMap(({ addresses }) => addresses.map((host) => ({ host, port: at })));
  });
  if (found.length === 0) throw new Error(`no endpoints available for service "${name}"`);
  return found[core.random.below(found.length)] as { host: string; port: number };
}
