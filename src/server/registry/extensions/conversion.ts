/**
 * Custom resources whose versions a webhook converts. Reads convert whole lists in one call. A write that needs an object in
 * another version waits for the conversion and is planned again. Objects are stored in the storage version.
 */
import { ApiError } from '#src/api/api-error.ts';
import { buildConversionReview, CrdConversionNeeded, readConversionReview } from '#src/api/custom/conversion.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { chooseWebhookReviewVersion } from '#src/api/review-versions.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { ListOptions, WatchOptions } from '#src/client/client.ts';
import { splitAroundRevision } from '../bytes.ts';
import type { RegistryCore, WebhookContext } from '../core.ts';
import type { ApiWritePlan } from '../writes/plan.ts';
import { DerivedRawObject, type NamedObject, type RawObject } from '../reads/raw.ts';
import { type RawList, readList, readObject } from '../reads/read.ts';
import { openWatch, type RawWatch } from '../reads/watch.ts';
import { callWebhook } from './webhook-client.ts';

export const CONVERSION_WEBHOOK_TIMEOUT_MS = 30_000;
/** The number of objects per webhook call. */
const CONVERSION_LOT_OBJECTS = 250;
/** The maximum number of conversions that one write may need. */
const CONVERSIONS_PER_WRITE_MAX = 8;

type Convertible = NonNullable<NonNullable<ApiKind['custom']>['conversion']>;

/** Calls the conversion webhook. @throws ApiError 500 with the webhook's message. */
async function convert(
  core: WebhookContext,
  conversion: Convertible,
  objects: readonly KubeObject[],
  apiVersion: string,
): Promise<KubeObject[]> {
  const converted: KubeObject[] = [];
  for (let at = 0; at < objects.length; at += CONVERSION_LOT_OBJECTS) {
    const lot = objects.slice(at, at + CONVERSION_LOT_OBJECTS);
    const version = chooseWebhookReviewVersion(conversion.webhook.conversionReviewVersions);
    const asked = { version, uid: core.random.uuid(), apiVersion, objects: lot };
    const refuse = (why: string, cause?: unknown): ApiError => {
      const text = `conversion webhook for ${lot[0]?.apiVersion ?? ''}, Kind=${lot[0]?.kind ?? ''} failed: ${why}`;
      return new ApiError(500, 'InternalError', text, { cause });
    };
    let answer: unknown;
    try {
      const { clientConfig = {} } = conversion.webhook;
      answer = await callWebhook(core, clientConfig, buildConversionReview(asked), CONVERSION_WEBHOOK_TIMEOUT_MS);
    } catch (error) {
      throw refuse(errorMessageOf(error), error);
    }
    const read = readConversionReview(answer, asked);
    if ('problem' in read) throw refuse(read.problem);
    converted.push(...read.objects);
  }
  return converted;
}

/** Returns a variant of the kind whose objects are read in their stored version. */
function storedKind(kind: ApiKind): ApiKind {
  return kind.custom === undefined ? kind : { ...kind, custom: { ...kind.custom, readsStored: true } };
}

async function convertRaws(core: WebhookContext, kind: ApiKind, raws: readonly RawObject[]): Promise<RawObject[]> {
  const { custom } = kind;
  if (custom?.conversion === undefined) return [...raws];
  const stored = raws.map((raw) => raw.object());
  const others = stored.filter(({ apiVersion }) => apiVersion !== kind.apiVersion);
  const converted = await convert(core, custom.conversion, others, kind.apiVersion);
  let next = 0;
  return raws.map((raw, i) => {
    const own = stored[i] as NamedObject;
    const object = own.apiVersion === kind.apiVersion ? own : (converted[next++] as NamedObject);
    return new DerivedRawObject(raw, () => custom.fromStored(object) as NamedObject);
  });
}

export async function readConvertedObject(
  core: RegistryCore,
  kind: ApiKind,
  place: Parameters<typeof readObject>[2],
): Promise<RawObject> {
  if (kind.custom?.conversion === undefined) return await readObject(core, kind, place);
  const [raw] = await convertRaws(core, kind, [await readObject(core, storedKind(kind), place)]);
  return raw as RawObject;
}

/** Lists objects and converts them. Field selectors match the stored version. */
export async function listConvertedObjects(core: RegistryCore, kind: ApiKind, options: ListOptions): Promise<RawList> {
  if (kind.custom?.conversion === undefined) return await readList(core, kind, options);
  const list = await readList(core, storedKind(kind), options);
  return { ...list, items: await convertRaws(core, kind, list.items) };
}

export async function watchConvertedObjects(
  core: RegistryCore,
  kind: ApiKind,
  options: WatchOptions,
): Promise<RawWatch> {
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
export async function planWithWebhookConversions<T>(core: WebhookContext, plan: () => Promise<T>): Promise<T> {
  for (let asked = 0; ; asked += 1) {
    try {
      return await plan();
    } catch (error) {
      if (!(error instanceof CrdConversionNeeded) || asked >= CONVERSIONS_PER_WRITE_MAX) throw error;
      const { conversion, stored, key } = error;
      const [converted] = await convert(core, conversion, [stored], conversion.apiVersion);
      conversion.note(stored, converted as KubeObject, key);
    }
  }
}

/** Converts the object of the plan into the storage version. */
export async function convertPlanToStorageVersion(core: WebhookContext, plan: ApiWritePlan): Promise<ApiWritePlan> {
  const conversion = (plan.resource as Partial<ApiKind>).custom?.conversion;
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
