/** One call of a webhook: an AdmissionReview over verified HTTPS, bounded in time and size. */
import type { StatusDetails } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { WebhookClientConfig } from '#src/api/objects/admission.ts';
import type { WebhookReviewVersion } from '#src/api/review-versions.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { userInfoOf } from '#src/client/client.ts';
import type { NamedObject } from '../reads/raw.ts';
import { postToWebhook } from '../extensions/webhook-client.ts';
import type { AdmissionAttributes, SubresourceBodyKind } from './attributes.ts';
import { toMatchedVersion } from './match.ts';

export const WEBHOOK_TIMEOUT_SECONDS_DEFAULT = 10;
export const WEBHOOK_TIMEOUT_SECONDS_MAX = 30;

export interface AdmissionReviewResponse {
  uid?: string;
  allowed?: boolean;
  status?: { message?: string; reason?: string; code?: number; details?: StatusDetails };
  /** A JSON patch in base64. */
  patch?: string;
  patchType?: string;
  auditAnnotations?: Record<string, string>;
  warnings?: string[];
}

export interface AdmissionWebhookCall {
  attributes: AdmissionAttributes;
  /** The kind and version in which the webhook sees the object. */
  shown: ApiKind;
  clientConfig: WebhookClientConfig;
  timeoutSeconds: number | undefined;
  version: WebhookReviewVersion;
}

interface Asked {
  clientConfig: WebhookClientConfig;
  question: string;
  answer: Promise<AdmissionReviewResponse>;
}

/** The webhook calls already made for each request that is being planned. */
const asked = new WeakMap<AdmissionAttributes['request'], Asked[]>();

/**
 * Calls a webhook, or reuses its earlier response. A write is replanned when it was rejected based on unconfirmed
 * state, or lost a race; if the webhook would then see the same review again, its first response is used. Throws plain
 * errors, whose message continues the text `failed calling webhook`.
 */
export async function callAdmissionWebhook(call: AdmissionWebhookCall): Promise<AdmissionReviewResponse> {
  const { attributes, clientConfig } = call;
  const review = requestOf(call);
  const question = JSON.stringify(review);
  const before = asked.get(attributes.request) ?? [];
  const known = before.find((one) => one.clientConfig === clientConfig && one.question === question);
  if (known !== undefined) return await known.answer;
  const answer = callWebhook(call, review);
  asked.set(attributes.request, [...before, { clientConfig, question, answer }]);
  return await answer;
}

async function callWebhook(
  call: AdmissionWebhookCall,
  request: Record<string, unknown>,
): Promise<AdmissionReviewResponse> {
  const { attributes, clientConfig } = call;
  const uid = attributes.core.random.uuid();
  const seconds = Math.min(
    Math.max(call.timeoutSeconds ?? WEBHOOK_TIMEOUT_SECONDS_DEFAULT, 1),
    WEBHOOK_TIMEOUT_SECONDS_MAX,
  );
  const apiVersion = `admission.k8s.io/${call.version}`;
  const review = { kind: 'AdmissionReview', apiVersion, request: { uid, ...request } };
  const options = { timeoutMs: seconds * 1000, query: `timeout=${seconds}s` };
  const answer = await postToWebhook(attributes.core, clientConfig, review, options).catch((error: unknown) => {
    throw new Error(`failed to call webhook: ${errorMessageOf(error)}`, { cause: error });
  });
  return responseOf(answer, uid, call.version);
}

function requestOf({ attributes, shown }: AdmissionWebhookCall): Record<string, unknown> {
  const { object, old } = attributes;
  const as = (one: NamedObject | undefined): NamedObject | null =>
    one === undefined ? null : toMatchedVersion(attributes, shown, one);
  return { ...buildAdmissionRequest({ attributes, shown }), object: as(object), oldObject: as(old) };
}

/** Builds the request of an AdmissionReview, without its uid and the objects. */
export function buildAdmissionRequest({
  attributes,
  shown,
}: Pick<AdmissionWebhookCall, 'attributes' | 'shown'>): Record<string, unknown> {
  const { kind, subresource, identity, operation, body, options } = attributes;
  const gvk = (one: SubresourceBodyKind) => ({ group: one.group, version: one.version, kind: one.kind });
  const gvr = (one: ApiKind) => ({ group: one.group, version: one.version, resource: one.resource });
  return {
    kind: gvk(body ?? shown),
    resource: gvr(shown),
    ...(subresource === '' ? {} : { subResource: subresource }),
    requestKind: gvk(body ?? kind),
    requestResource: gvr(kind),
    ...(subresource === '' ? {} : { requestSubResource: subresource }),
    name: attributes.name,
    ...(attributes.namespace === undefined ? {} : { namespace: attributes.namespace }),
    operation,
    userInfo: userInfoOf(identity),
    dryRun: attributes.dryRun,
    // Webhooks and policies see a patch as the update that it results in.
    options: options['kind'] === 'PatchOptions' ? { ...options, kind: 'UpdateOptions' } : options,
  };
}

/** Parses the webhook's response. A v1beta1 response need not repeat the uid or name the type of its patch. */
function responseOf(body: Uint8Array, uid: string, version: WebhookReviewVersion): AdmissionReviewResponse {
  let review: { kind?: string; apiVersion?: string; response?: AdmissionReviewResponse } | null;
  try {
    review = JSON.parse(new TextDecoder().decode(body)) as typeof review;
  } catch (error) {
    throw new Error(`received invalid webhook response: ${errorMessageOf(error)}`, { cause: error });
  }
  const { apiVersion, kind, response } = typeof review === 'object' && review !== null ? review : {};
  const isStrict = version !== 'v1beta1';
  if (isStrict && (apiVersion !== 'admission.k8s.io/v1' || kind !== 'AdmissionReview')) {
    const given = `${JSON.stringify(apiVersion ?? '')}, Kind=${JSON.stringify(kind ?? '')}`;
    throw new Error(`received invalid webhook response: expected admission.k8s.io/v1 AdmissionReview, got ${given}`);
  }
  if (typeof response !== 'object' || response === null)
    throw new Error('received invalid webhook response: webhook response was absent');
  if (!isStrict) return response.patch ? { ...response, patchType: 'JSONPatch' } : response;
  if (response.uid !== uid) {
    throw new Error(
      `received invalid webhook response: expected response.uid=${JSON.stringify(uid)}, got ${JSON.stringify(response.uid ?? '')}`,
    );
  }
  return response;
}
