/**
 * Mutating and validating admission webhooks. Their configurations come from the local state of the store, decoded once per
 * version. A write stays synchronous if no webhook applies to it.
 */
import type { ApiError, StatusDetails, StatusReason } from '#src/api/api-error.ts';
import { applyDefaults } from '#src/api/defaults.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type {
  MutatingWebhook,
  MutatingWebhookConfiguration,
  ValidatingWebhook,
  ValidatingWebhookConfiguration,
} from '#src/api/objects/admission.ts';
import { chooseWebhookReviewVersion } from '#src/api/review-versions.ts';
import { parseExactJson } from '#src/base/exact-integers.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { applyPatch, type PatchedType, subresourceBodyType } from '../writes/apply-patch.ts';
import { planWithWebhookConversions } from '../extensions/conversion.ts';
import { ObjectVersionRejection } from '../core.ts';
import { StateIndependentRejection } from '../writes/final-refusal.ts';
import { objectStoreKey } from '../keys.ts';
import type { NamedObject } from '../reads/raw.ts';
import { badRequest } from '../refusals.ts';
import { admissionConfigKind, type AdmissionAttributes } from './attributes.ts';
import { admissionMatchedKind, convertBetweenVersions, isExemptFromWebhooks, toMatchedVersion } from './match.ts';
import { admissionCelVariablesOf, AdmissionCostBudget, evaluateMatchConditions } from './expressions.ts';
import { replaceObjectContent, replaceSubresourceBody } from './replace-object.ts';
import { type AdmissionReviewResponse, callAdmissionWebhook } from './webhook-call.ts';
import { WebhookCallError } from './webhook-failures.ts';

/** The maximum number of validating webhooks that one write calls concurrently. */
const PARALLEL_CALLS_MAX = 16;

type Webhook = MutatingWebhook | ValidatingWebhook;

interface Concerned<T extends Webhook> {
  webhook: T;
  /** The version in which the webhook sees the object. */
  shown: ApiKind;
}

function concernedOf<T extends Webhook>(attributes: AdmissionAttributes, resource: string): Concerned<T>[] {
  if (isExemptFromWebhooks(attributes)) return [];
  const { core, view } = attributes;
  const configurations = core.objectCache.all(view, admissionConfigKind(resource)) as readonly (
    | MutatingWebhookConfiguration
    | ValidatingWebhookConfiguration
  )[];
  return configurations.flatMap(({ webhooks = [] }) =>
    webhooks.flatMap((webhook) => {
      const shown = admissionMatchedKind(webhook, attributes);
      return shown === undefined ? [] : [{ webhook: webhook as T, shown }];
    }),
  );
}

/**
 * Calls the mutating webhooks; returns undefined if none applies. `again` runs the mutating plugins once more if a
 * webhook has changed the object, or if a policy did so earlier (`changed`).
 */
export function callMutatingWebhooks(
  attributes: AdmissionAttributes,
  changed: boolean,
  again: () => void,
): Promise<void> | undefined {
  const concerned = concernedOf<MutatingWebhook>(attributes, 'mutatingwebhookconfigurations');
  if (concerned.length > 0) return runMutating(attributes, concerned, { changed, again });
  if (changed) again();
  return undefined;
}

async function runMutating(
  attributes: AdmissionAttributes,
  concerned: Concerned<MutatingWebhook>[],
  before: { changed: boolean; again: () => void },
): Promise<void> {
  const seen = new Map<MutatingWebhook, string>();
  let { changed } = before;
  for (const one of concerned) {
    changed = (await mutateOnce(attributes, one)) || changed;
    if (one.webhook.reinvocationPolicy === 'IfNeeded') seen.set(one.webhook, JSON.stringify(attributes.object));
  }
  if (!changed) return;
  before.again();
  // Webhooks that ask for a reinvocation are called once more, in order, if the object has changed since their call.
  for (const one of concerned) {
    const last = seen.get(one.webhook);
    if (last !== undefined && last !== JSON.stringify(attributes.object)) await mutateOnce(attributes, one);
  }
}

async function mutateOnce(attributes: AdmissionAttributes, one: Concerned<MutatingWebhook>): Promise<boolean> {
  const response = await invokeWebhook(attributes, one, true);
  if (response === undefined) return false;
  const { object, kind } = attributes;
  if ((response.patch ?? '') === '' || object === undefined) return false;
  if (response.patchType !== 'JSONPatch') {
    const why = `webhook returned response.patchType ${JSON.stringify(response.patchType ?? '')}, expected "JSONPatch"`;
    failed(attributes, one.webhook, why);
    return false;
  }
  const before = JSON.stringify(object);
  const patch = response.patch ?? '';
  if (attributes.body !== undefined) {
    const type =
      attributes.operation === 'CONNECT'
        ? { typeName: `io.k8s.api.core.v1.${attributes.body.kind}` }
        : subresourceBodyType(kind, attributes.subresource);
    replaceSubresourceBody(object, patchedObject(one, type, { object, patch }));
    return JSON.stringify(object) !== before;
  }
  const patched = patchedObject(one, one.shown, { object: toMatchedVersion(attributes, one.shown, object), patch });
  const result = await planWithWebhookConversions(attributes.core, async () =>
    convertBetweenVersions(one.shown, kind, patched),
  );
  if (kind.namespaced && (result.metadata.namespace || attributes.namespace) !== attributes.namespace)
    throw new StateIndependentRejection(
      400,
      'BadRequest',
      `admission webhook ${JSON.stringify(one.webhook.name)} changed metadata.namespace`,
    );
  applyDefaults(kind, result);
  replaceObjectContent(object, result);
  return JSON.stringify(object) !== before;
}

/** Applies a webhook's patch. @throws ApiError 500 if the patch cannot be applied. */
function patchedObject(
  { webhook }: Concerned<Webhook>,
  type: PatchedType,
  { object, patch }: { object: NamedObject; patch: string },
): NamedObject {
  try {
    const body = parseExactJson(Uint8Array.fromBase64(patch));
    return applyPatch(type, object, { type: 'json', body }).object;
  } catch (error) {
    const message = `admission webhook ${JSON.stringify(webhook.name)} sent a patch that cannot be applied: ${errorMessageOf(error)}`;
    throw new StateIndependentRejection(500, 'InternalError', `Internal error occurred: ${message}`);
  }
}

/**
 * Calls the validating webhooks; returns undefined if none applies. If several reject the write, the first in
 * configuration order is reported.
 */
export function callValidatingWebhooks(attributes: AdmissionAttributes): Promise<void> | undefined {
  const concerned = concernedOf<ValidatingWebhook>(attributes, 'validatingwebhookconfigurations');
  return concerned.length === 0 ? undefined : runValidating(attributes, concerned);
}

async function runValidating(
  attributes: AdmissionAttributes,
  concerned: Concerned<ValidatingWebhook>[],
): Promise<void> {
  for (let at = 0; at < concerned.length; at += PARALLEL_CALLS_MAX) {
    const lot = concerned.slice(at, at + PARALLEL_CALLS_MAX);
    const outcomes = await Promise.allSettled(lot.map(async (one) => await invokeWebhook(attributes, one, false)));
    const refused = outcomes.find((outcome) => outcome.status === 'rejected');
    if (refused !== undefined) throw refused.reason;
  }
}

/**
 * Calls one webhook, and returns its response if it allows the write; undefined if it was not called or its failure is
 * ignored. @throws ApiError.
 */
async function invokeWebhook(
  attributes: AdmissionAttributes,
  { webhook, shown }: Concerned<Webhook>,
  isMutating: boolean,
): Promise<AdmissionReviewResponse | undefined> {
  await convertFor(attributes, shown);
  const matches = evaluateMatchConditions(webhook.matchConditions, {
    programs: attributes.core.programs,
    budget: new AdmissionCostBudget(),
    bindings: () => admissionCelVariablesOf(attributes, shown),
  });
  if (matches === false) return undefined;
  if (matches !== true) {
    failed(attributes, webhook, matches.error);
    return undefined;
  }
  if (attributes.dryRun && webhook.sideEffects !== 'None' && webhook.sideEffects !== 'NoneOnDryRun') {
    throw badRequest(`admission webhook ${JSON.stringify(webhook.name)} does not support dry run`);
  }
  let response: AdmissionReviewResponse;
  try {
    const { clientConfig, timeoutSeconds } = webhook;
    const version = chooseWebhookReviewVersion(webhook.admissionReviewVersions);
    response = await callAdmissionWebhook({ attributes, shown, clientConfig, timeoutSeconds, version });
    if (version !== 'v1beta1') checkPatchFields(response, isMutating);
  } catch (error) {
    failed(attributes, webhook, errorMessageOf(error));
    return undefined;
  }
  attributes.core.webhookFailures.answered(webhook.name);
  for (const [key, value] of Object.entries(response.auditAnnotations ?? {})) {
    attributes.annotations[`${webhook.name}/${key}`] = String(value);
  }
  attributes.warnings.push(...(response.warnings ?? []).map(String));
  if (response.allowed === true) return response;
  throw denied(attributes, webhook.name, response);
}

function checkPatchFields({ patch, patchType }: AdmissionReviewResponse, isMutating: boolean): void {
  const head = 'received invalid webhook response:';
  if (!isMutating && (patch || patchType))
    throw new Error(`${head} validating webhook may not return response.${patch ? 'patch' : 'patchType'}`);
  if (patchType && !patch) throw new Error(`${head} webhook returned response.patchType but not response.patch`);
}

/** Converts the objects into the version in which the webhook sees them. @throws ApiError 500 whatever the failurePolicy. */
async function convertFor(attributes: AdmissionAttributes, shown: ApiKind): Promise<void> {
  const { core, kind, object, old } = attributes;
  if (shown.custom?.conversion === undefined || shown === kind) return;
  await planWithWebhookConversions(core, async () => {
    for (const one of [object, old]) if (one !== undefined) toMatchedVersion(attributes, shown, one);
  });
}

function denied(attributes: AdmissionAttributes, name: string, { status }: AdmissionReviewResponse): ApiError {
  const said = status?.message ?? status?.reason ?? '';
  const head = `admission webhook ${JSON.stringify(name)} denied the request`;
  const message = said === '' ? `${head} without explanation` : `${head}: ${said}`;
  const code = status?.code !== undefined && status.code >= 400 && status.code <= 599 ? status.code : 400;
  const reason = (status?.reason ?? '') as StatusReason;
  // kubectl prints the causes of an Invalid refusal.
  const extra =
    typeof status?.details === 'object' && status.details !== null ? { details: detailsOf(status.details) } : {};
  const { operation, kind, namespace, view } = attributes;
  const key = objectStoreKey(kind, namespace, attributes.name);
  const revision = view.get(key)?.modRevision;
  // A webhook's rejection of a new object does not depend on the state of the store.
  return operation === 'CREATE' || revision === undefined
    ? new StateIndependentRejection(code, reason, message, extra)
    : new ObjectVersionRejection({ key, revision }, code, reason, message, extra);
}

/** Copies only the string fields of the details, whatever the webhook has sent. */
function detailsOf({ causes, ...rest }: StatusDetails): StatusDetails {
  const texts = <T extends object>(from: T, names: string[]): T =>
    Object.fromEntries(
      Object.entries(from ?? {}).filter(([name, value]) => names.includes(name) && typeof value === 'string'),
    ) as T;
  const own = Array.isArray(causes)
    ? { causes: causes.map((cause) => texts(cause, ['reason', 'message', 'field'])) }
    : {};
  return { ...texts(rest, ['name', 'group', 'kind']), ...own };
}

/** Handles a failed call as the failurePolicy says. @throws ApiError 500 unless failures are ignored. */
function failed({ core }: AdmissionAttributes, webhook: Webhook, why: string): void {
  const isIgnored = webhook.failurePolicy === 'Ignore';
  core.webhookFailures.failed(webhook.name, { why, isIgnored });
  if (!isIgnored) throw new WebhookCallError(`failed calling webhook ${JSON.stringify(webhook.name)}: ${why}`);
}
