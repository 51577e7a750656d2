/** Calls webhooks by URL or through a Service, over verified TLS, with limits of time and size. */
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { findKind, type Kind } from '#src/api/kinds.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import { parseStrictJson } from '#src/base/strict-json.ts';
import { decodeValue, utf8, splitAroundRevision } from './bytes.ts';
import type { RegistryCore, WriteContext } from './core.ts';
import { objectKey, objectRange } from './keys.ts';
import { ApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import { reviewVersionOf } from '#src/api/review-versions.ts';
import { ConversionNeeded, conversionReview, readConversionReview } from '#src/api/custom/definition.ts';
import type { ListOptions, WatchOptions } from '#src/client/client.ts';
import type { Plan } from './plan.ts';
import { MadeRaw, type NamedObject, type RawObject } from './raw.ts';
import { readList, readObject, type RawList } from './read.ts';
import { openWatch, type RawWatch } from './watch.ts';

export interface WebhookTarget {
  url?: string;
  service?: { namespace: string; name: string; path?: string; port?: number };
  /** PEM in base64; without it the authorities of the system are trusted. */
  caBundle?: string;
}

/** The size of one answer. */
export const WEBHOOK_ANSWER_BYTES_MAX = 16 * 1024 * 1024;

export interface WebhookCallOptions {
  timeoutMs: number;
  /** The query of the URL, without `?`. */
  query?: string;
}

/** POSTs JSON and reads JSON. @throws Fault WEBHOOK_FAILED with the webhook and the reason. */
async function callWebhook(
  core: WriteContext,
  target: WebhookTarget,
  body: unknown,
  timeoutMs: number,
): Promise<unknown> {
  const answer = await postToWebhook(core, target, body, { timeoutMs });
  try {
    return parseStrictJson(answer).value;
  } catch (error) {
    throw failed(withCleanPath(target.url ?? serviceUrl(target)), messageOf(error), error);
  }
}

/** POSTs JSON and returns the answer as it came. @throws Fault WEBHOOK_FAILED with the webhook and the reason. */
export async function postToWebhook(
  core: WriteContext,
  target: WebhookTarget,
  body: unknown,
  { timeoutMs, query = '' }: WebhookCallOptions,
): Promise<Uint8Array> {
  const { http } = core;
  const asked = (url: string): string => {
    const clean = withCleanPath(url);
    return query === '' ? clean : `${clean}${clean.includes('?') ? '&' : '?'}${query}`;
  };
  const shown = asked(target.url ?? serviceUrl(target));
  if (http === undefined) throw failed(shown, 'this server makes no calls');
  try {
    const { url, serverName } = addressOf(core, target);
    const answering = http.fetch({
      method: 'POST',
      url: asked(url),
      headers: { 'content-type': 'application/json', accept: 'application/json', host: new URL(shown).host },
      body: utf8(JSON.stringify(body)),
      timeoutMs,
      bodyBytesMax: WEBHOOK_ANSWER_BYTES_MAX,
      ...(serverName === undefined ? {} : { serverName }),
      ...(target.caBundle === undefined ? { systemAuthorities: true } : { authorityPem: atob(target.caBundle) }),
    });
    const answer = await (core.waits?.during(answering) ?? answering);
    if (answer.status < 200 || answer.status > 299) throw new Error(`it answered with status ${answer.status}`);
    return answer.body;
  } catch (error) {
    throw failed(shown, whyNoAnswer(error), error);
  }
}

/**
 * Go's client joins the parts of a path: `//x/./y/` is asked as `/x/y`. Servers that know only that form would answer 404, or with a
 * redirection, which nobody follows.
 */
export function withCleanPath(url: string): string {
  const [, origin = url, path = '', query = ''] = /^([^:]+:\/\/[^/?#]*)([^?#]*)(.*)$/.exec(url) ?? [];
  const parts: string[] = [];
  for (const part of path.split('/')) {
    if (part === '..') parts.pop();
    else if (part !== '' && part !== '.') parts.push(part);
  }
  return `${origin}/${parts.join('/')}${query}`;
}

/** Clients match the words of Go. */
export function whyNoAnswer(error: unknown): string {
  return isFault(error, 'HTTP_TIMEOUT') ? 'context deadline exceeded' : messageOf(error);
}

function failed(url: string, why: string, cause?: unknown): Fault {
  return new Fault('WEBHOOK_FAILED', `Post "${url}": ${why}`, 'later', cause);
}

function serviceUrl({ service }: WebhookTarget): string {
  const { namespace = '', name = '', path = '/', port = 443 } = service ?? {};
  return `https://${name}.${namespace}.svc:${port}${path.startsWith('/') ? path : `/${path}`}`;
}

function addressOf(core: WriteContext, target: WebhookTarget): { url: string; serverName?: string } {
  if (target.service === undefined) return { url: target.url ?? '' };
  const { namespace, name, path = '/', port = 443 } = target.service;
  const { host, port: at } = endpointOf(core, { namespace, name, port });
  const shown = host.includes(':') ? `[${host}]` : host;
  // The certificate names the Service, whichever Pod answers.
  return {
    url: `https://${shown}:${at}${path.startsWith('/') ? path : `/${path}`}`,
    serverName: `${name}.${namespace}.svc`,
  };
}

const kindOf = (group: string, resource: string): Kind => findKind({ group, version: 'v1', resource }) as Kind;

/**
 * A ready endpoint of a Service in the local state, which also works on nodes without a service proxy. @throws when there is
 * none.
 */
export function endpointOf(
  core: WriteContext,
  { namespace, name, port }: { namespace: string; name: string; port: number },
): { host: string; port: number } {
  const view = core.reader.local();
  const stored = view.get(objectKey(kindOf('', 'services'), namespace, name));
  if (stored === undefined) throw new Error(`service "${name}" not found`);
  const service = decodeValue(stored) as unknown as Service;
  const wanted = service.spec?.ports?.find((one) => one.port === port);
  if (wanted === undefined) throw new Error(`no service port ${port} found for service "${name}"`);
  if (service.spec?.type === 'ExternalName') return { host: service.spec.externalName ?? '', port };
  const range = objectRange(kindOf('discovery.k8s.io', 'endpointslices'), namespace);
  const found = view.range({ ...range, limit: 0 }).items.flatMap(({ value }) => {
    const slice = decodeValue(value) as unknown as EndpointSlice;
    if (slice.metadata.labels?.[SERVICE_NAME_LABEL] !== name) return [];
    const at = slice.ports?.find((one) => (one.name ?? '') === (wanted.name ?? ''))?.port;
    if (at === undefined) return [];
    const ready = (slice.endpoints ?? []).filter((endpoint) => endpoint.conditions?.ready !== false);
    return ready.flatMap(({ addresses }) => addresses.map((host) => ({ host, port: at })));
  });
  if (found.length === 0) throw new Error(`no endpoints available for service "${name}"`);
  return found[core.random.below(found.length)] as { host: string; port: number };
}

// Custom resources whose versions a webhook converts. Reads convert whole lists in one call. A write that needs an object in
// another version waits for the conversion and is planned again. Objects are stored in the storage version.

export const CONVERSION_TIMEOUT_MS = 30_000;
/** Objects in one call of the webhook. */
const CONVERSION_LOT_OBJECTS = 250;
/** Conversions that one write may need. */
const CONVERSIONS_PER_WRITE_MAX = 8;

type Convertible = NonNullable<NonNullable<Kind['custom']>['conversion']>;

/** @throws ApiError 500 with the message of the webhook. */
async function convert(
  core: WriteContext,
  conversion: Convertible,
  objects: readonly KubeObject[],
  apiVersion: string,
): Promise<KubeObject[]> {
  const converted: KubeObject[] = [];
  for (let at = 0; at < objects.length; at += CONVERSION_LOT_OBJECTS) {
    const lot = objects.slice(at, at + CONVERSION_LOT_OBJECTS);
    const version = reviewVersionOf(conversion.webhook.conversionReviewVersions);
    const asked = { version, uid: core.random.uuid(), apiVersion, objects: lot };
    const refuse = (why: string, cause?: unknown): ApiError => {
      const text = `conversion webhook for ${lot[0]?.apiVersion ?? ''}, Kind=${lot[0]?.kind ?? ''} failed: ${why}`;
      return new ApiError(500, 'InternalError', text, { cause });
    };
    let answer: unknown;
    try {
      const { clientConfig = {} } = conversion.webhook;
      answer = await callWebhook(core, clientConfig, conversionReview(asked), CONVERSION_TIMEOUT_MS);
    } catch (error) {
      throw refuse(messageOf(error), error);
    }
    const read = readConversionReview(answer, asked);
    if ('problem' in read) throw refuse(read.problem);
    converted.push(...read.objects);
  }
  return converted;
}

/** The kind, but its objects are read in the version in which they are stored. */
function storedKind(kind: Kind): Kind {
  return kind.custom === undefined ? kind : { ...kind, custom: { ...kind.custom, readsStored: true } };
}

async function convertRaws(core: WriteContext, kind: Kind, raws: readonly RawObject[]): Promise<RawObject[]> {
  const { custom } = kind;
  if (custom?.conversion === undefined) return [...raws];
  const stored = raws.map((raw) => raw.object());
  const others = stored.filter(({ apiVersion }) => apiVersion !== kind.apiVersion);
  const converted = await convert(core, custom.conversion, others, kind.apiVersion);
  let next = 0;
  return raws.map((raw, i) => {
    const own = stored[i] as NamedObject;
    const object = own.apiVersion === kind.apiVersion ? own : (converted[next++] as NamedObject);
    return new MadeRaw(raw, () => custom.fromStored(object) as NamedObject);
  });
}

export async function readConverted(
  core: RegistryCore,
  kind: Kind,
  place: Parameters<typeof readObject>[2],
): Promise<RawObject> {
  if (kind.custom?.conversion === undefined) return await readObject(core, kind, place);
  const [raw] = await convertRaws(core, kind, [await readObject(core, storedKind(kind), place)]);
  return raw as RawObject;
}

/** Field selectors match the stored version. */
export async function listConverted(core: RegistryCore, kind: Kind, options: ListOptions): Promise<RawList> {
  if (kind.custom?.conversion === undefined) return await readList(core, kind, options);
  const list = await readList(core, storedKind(kind), options);
  return { ...list, items: await convertRaws(core, kind, list.items) };
}

export async function watchConverted(core: RegistryCore, kind: Kind, options: WatchOptions): Promise<RawWatch> {
  if (kind.custom?.conversion === undefined) return await openWatch(core, kind, options);
  const watch = await openWatch(core, storedKind(kind), options);
  return {
    requestBookmark: () => watch.requestBookmark(),
    cancel: () => watch.cancel(),
    async next() {
      const events = await watch.next();
      if (events === undefined) return undefined;
      const raws = events.flatMap((event) => (event.type === 'BOOKMARK' ? [] : [event.object]));
      const converted = await convertRaws(core, kind, raws);
      let at = 0;
      return events.map((event) =>
        event.type === 'BOOKMARK' ? event : { ...event, object: converted[at++] as RawObject },
      );
    },
  };
}

/** Plans a write, and plans it again when the webhook has converted the objects that it needs. */
export async function withConversions<T>(core: WriteContext, plan: () => Promise<T>): Promise<T> {
  for (let asked = 0; ; asked += 1) {
    try {
      return await plan();
    } catch (error) {
      if (!(error instanceof ConversionNeeded) || asked >= CONVERSIONS_PER_WRITE_MAX) throw error;
      const { conversion, stored, key } = error;
      const [converted] = await convert(core, conversion, [stored], conversion.apiVersion);
      conversion.note(stored, converted as KubeObject, key);
    }
  }
}

/** Converts the object of the plan into the storage version. */
export async function inStoredVersion(core: WriteContext, plan: Plan): Promise<Plan> {
  const conversion = (plan.resource as Partial<Kind>).custom?.conversion;
  const [first, ...rest] = plan.operations;
  if (conversion === undefined || first?.type !== 'put' || plan.object.apiVersion === conversion.storedVersion) {
    return plan;
  }
  const [stored] = await convert(core, conversion, [plan.object], conversion.storedVersion);
  return {
    ...plan,
    operations: [{ type: 'put', key: first.key, ...splitAroundRevision(stored as NamedObject) }, ...rest],
  };
}
