/** Webhook conversion of custom resources: the request, the validation of the response, and the cache of results. */
import type { KubeObject } from '#src/api/object.ts';
import type { WebhookReviewVersion } from '#src/api/review-versions.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { WebhookConversion } from './definition.ts';

/**
 * Thrown when an object has another version and has not been converted yet. The registry catches it and calls the
 * webhook.
 */
export class CrdConversionNeeded extends Error {
  override readonly name = 'ConversionNeeded';
  readonly stored: KubeObject;
  readonly conversion: WebhookConversionCache;
  /** The key under which the result will be looked up. */
  readonly key: string;

  constructor(stored: KubeObject, conversion: WebhookConversionCache, key: string) {
    super(`${stored.metadata?.name ?? ''} is stored as ${stored.apiVersion ?? ''}, wanted as ${conversion.apiVersion}`);
    this.stored = stored;
    this.conversion = conversion;
    this.key = key;
  }
}

/**
 * The maximum number of conversion results cached for writes that are replanned. Each may be large, and one write may
 * need several.
 */
export const CONVERSION_CACHE_ENTRIES_MAX = 128;
/**
 * The size limit of the conversion cache. Half of it must be able to hold all objects of one write at their maximum
 * size, because the write cannot finish while any of its conversions is missing.
 */
const CONVERTED_BYTES_MAX = 128 * MIB;

/** Caches the conversion webhook's results for one version of one definition. */
export class WebhookConversionCache {
  readonly webhook: WebhookConversion;
  /** The target version of the conversion. */
  readonly apiVersion: string;
  readonly storedVersion: string;
  readonly #converted = new BoundedCache<string, KubeObject>({
    bytesMax: CONVERTED_BYTES_MAX,
    entriesMax: CONVERSION_CACHE_ENTRIES_MAX,
  });

  constructor(of: { webhook: WebhookConversion; apiVersion: string; storedVersion: string }) {
    this.webhook = of.webhook;
    this.apiVersion = of.apiVersion;
    this.storedVersion = of.storedVersion;
  }

  /** Returns a stored object in the target version. @throws `CrdConversionNeeded` */
  of(stored: KubeObject): KubeObject {
    if (stored.apiVersion === this.apiVersion) return stored;
    return this.#known(stored, keyOf(stored));
  }

  /**
   * Converts an object that is about to be written to the target version. The cached result is looked up by the
   * object's content alone. @throws `CrdConversionNeeded`
   */
  ofWritten(object: KubeObject): KubeObject {
    if (object.apiVersion === this.apiVersion) return object;
    const { labels, annotations } = object.metadata ?? {};
    const known = this.#known(object, JSON.stringify({ ...object, metadata: { labels, annotations } }));
    // Keep the object's own metadata, because a replanned write has another uid, and maybe another name.
    const { labels: _labels, annotations: _annotations, ...own } = object.metadata ?? {};
    const { labels: newLabels, annotations: newAnnotations } = known.metadata ?? {};
    const metadata = {
      ...own,
      ...(newLabels === undefined ? {} : { labels: newLabels }),
      ...(newAnnotations === undefined ? {} : { annotations: newAnnotations }),
    };
    return { ...known, metadata };
  }

  #known(object: KubeObject, key: string): KubeObject {
    const known = this.#converted.get(key);
    if (known === undefined) throw new CrdConversionNeeded(object, this, key);
    return known;
  }

  note(asked: KubeObject, converted: KubeObject, key = keyOf(asked)): void {
    this.#converted.set(key, converted, 2 * JSON.stringify(converted).length);
  }
}

function keyOf({ metadata }: KubeObject): string {
  return `${metadata?.uid ?? ''}/${metadata?.resourceVersion ?? ''}`;
}

/** Builds the ConversionReview request for a webhook. */
export function buildConversionReview(asked: ConversionRequest): unknown {
  const { uid, apiVersion: desiredAPIVersion, objects } = asked;
  const head = { apiVersion: `apiextensions.k8s.io/${asked.version}`, kind: 'ConversionReview' };
  return { ...head, request: { uid, desiredAPIVersion, objects } };
}

export interface ConversionRequest {
  /** The API version of the ConversionReview. */
  version: WebhookReviewVersion;
  uid: string;
  /** The API version to which the objects must be converted. */
  apiVersion: string;
  objects: readonly KubeObject[];
}

interface Review {
  apiVersion?: unknown;
  kind?: unknown;
  response?: { uid?: unknown; convertedObjects?: unknown; result?: { status?: unknown; message?: unknown } };
}

/** Returns the converted objects of a webhook's response, or a description of what is wrong with it. */
export function readConversionReview(
  answer: unknown,
  asked: ConversionRequest,
): { objects: KubeObject[] } | { problem: string } {
  const review = (typeof answer === 'object' && answer !== null ? answer : {}) as Review;
  const { response } = review;
  // A v1beta1 response never had to contain these fields, and some webhooks omit them.
  const isStrict = asked.version !== 'v1beta1';
  if (isStrict && (review.kind !== 'ConversionReview' || review.apiVersion !== 'apiextensions.k8s.io/v1')) {
    return { problem: `expected webhook response of apiextensions.k8s.io/v1, Kind=ConversionReview` };
  }
  if (response === undefined) return { problem: 'no response provided' };
  if (isStrict && response.uid !== asked.uid) return { problem: `expected response.uid="${asked.uid}"` };
  if (response.result?.status !== 'Success') {
    const message = response.result?.message;
    return {
      problem: typeof message === 'string' && message !== '' ? message : 'response.result.status is no Success',
    };
  }
  const given = Array.isArray(response.convertedObjects) ? (response.convertedObjects as unknown[]) : [];
  if (given.length !== asked.objects.length) {
    return { problem: `returned ${given.length} objects, expected ${asked.objects.length}` };
  }
  const objects: KubeObject[] = [];
  for (const [i, one] of given.entries()) {
    const before = asked.objects[i] as KubeObject;
    const judged = judgeConverted(one, before, asked.apiVersion);
    if ('problem' in judged) return { problem: `invalid converted object at index ${i}: ${judged.problem}` };
    objects.push(judged.object);
  }
  return { objects };
}

/** Validates one converted object. Of the metadata, a webhook may change only the labels and annotations. */
function judgeConverted(
  given: unknown,
  before: KubeObject,
  apiVersion: string,
): { object: KubeObject } | { problem: string } {
  const object = (typeof given === 'object' && given !== null ? given : {}) as KubeObject;
  if (object.apiVersion !== apiVersion) return { problem: `expected apiVersion ${apiVersion}` };
  if (object.kind !== before.kind) return { problem: `expected kind ${before.kind ?? ''}` };
  const was = before.metadata ?? {};
  const is = object.metadata ?? {};
  for (const field of ['name', 'namespace', 'uid'] as const) {
    if ((is[field] ?? was[field]) !== was[field]) return { problem: `metadata.${field} was changed` };
  }
  const { labels: _labels, annotations: _annotations, ...kept } = was;
  const metadata = {
    ...kept,
    ...(is.labels === undefined ? {} : { labels: is.labels }),
    ...(is.annotations === undefined ? {} : { annotations: is.annotations }),
  };
  return { object: { ...object, metadata } };
}
