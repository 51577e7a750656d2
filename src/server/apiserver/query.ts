/** Converts query parameters to the options of the verbs. Errors name the invalid parameter. */
import type { StatusCause } from '#src/api/api-error.ts';
import type { FieldValidation } from '#src/api/decode.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import { sumDurationMs } from '#src/base/durations.ts';
import type { DeleteOptions, ListOptions, WatchOptions, WriteOptions } from '#src/client/client.ts';
import { badRequest } from '#src/server/registry/refusals.ts';

/** Kubernetes' length limit for `fieldManager`. */
const FIELD_MANAGER_CHARACTERS_MAX = 128;

/** Kubernetes reads `?watch`, `?watch=1` and `?watch=true` as true, and only `0` and `false` as false. */
export function booleanQueryParam(query: URLSearchParams, name: string): boolean | undefined {
  const text = query.get(name);
  if (text === null) return undefined;
  return !['0', 'false'].includes(text.toLowerCase());
}

function integerOf(query: URLSearchParams, name: string): number | undefined {
  const text = query.get(name);
  if (text === null || text === '') return undefined;
  const value = /^[+-]?\d{1,16}$/.test(text) ? Number(text) : Number.NaN;
  if (!Number.isSafeInteger(value))
    throw badRequest(`strconv.ParseInt: parsing ${JSON.stringify(text)}: invalid syntax`);
  return value;
}

/**
 * Parses a Go duration: `30s`, `1m30s`, `500ms`. @throws ApiError 400 for any other text, and for durations of 0 or
 * less.
 */
export function durationQueryParamMs(query: URLSearchParams, name: string): number | undefined {
  const text = textOf(query, name);
  if (text === undefined) return undefined;
  const isDuration = /^(?:\d{1,9}(?:\.\d{1,9})?(?:ms|s|m|h)){1,4}$/.test(text);
  const sum = isDuration ? sumDurationMs(text) : 0;
  if (text === '0' || sum > 0) return sum === 0 ? undefined : sum;
  throw badRequest(
    `invalid ${name} specified in the request URL - ${JSON.stringify(text.slice(0, 64))} is not a duration`,
  );
}

function textOf(query: URLSearchParams, name: string): string | undefined {
  const text = query.get(name);
  return text === null || text === '' ? undefined : text;
}

export function parseListOptions(query: URLSearchParams, namespace: string | undefined): ListOptions {
  const limit = integerOf(query, 'limit');
  return compact<ListOptions>({
    namespace,
    // As in Kubernetes, a negative limit means no limit.
    limit: limit !== undefined && limit < 0 ? undefined : limit,
    labelSelector: textOf(query, 'labelSelector'),
    fieldSelector: textOf(query, 'fieldSelector'),
    continue: textOf(query, 'continue'),
    resourceVersion: textOf(query, 'resourceVersion'),
    resourceVersionMatch: textOf(query, 'resourceVersionMatch'),
    sendInitialEvents: booleanQueryParam(query, 'sendInitialEvents'),
  });
}

export function parseWatchOptions(query: URLSearchParams, namespace: string | undefined): WatchOptions {
  const { limit: _limit, ...list } = parseListOptions(query, namespace);
  if (list.continue !== undefined && list.resourceVersion === undefined) {
    const message = 'Forbidden: a watch cannot continue a list: remove `continue`';
    throw refusedOption('ListOptions', { reason: 'FieldValueForbidden', field: 'resourceVersionMatch', message });
  }
  return compact<WatchOptions>({
    ...list,
    allowBookmarks: booleanQueryParam(query, 'allowWatchBookmarks'),
    timeoutSeconds: integerOf(query, 'timeoutSeconds'),
  });
}

/**
 * Parses the options of a write. `kind` names them in errors: CreateOptions, UpdateOptions, PatchOptions or
 * DeleteOptions.
 */
export function parseWriteOptions(
  query: URLSearchParams,
  kind: string,
): WriteOptions & { fieldValidation: FieldValidation } {
  if (query.size === 0) return { dryRun: false, fieldValidation: 'Warn' };
  const dryRun = isDryRun(query.getAll('dryRun'), kind);
  const fieldManager = textOf(query, 'fieldManager');
  if (fieldManager !== undefined && fieldManager.length > FIELD_MANAGER_CHARACTERS_MAX) {
    throw refusedOption(kind, {
      reason: 'FieldValueTooLong',
      field: 'fieldManager',
      message: `Too long: may not be more than ${FIELD_MANAGER_CHARACTERS_MAX} bytes`,
    });
  }
  const asked = textOf(query, 'fieldValidation');
  const fieldValidation = asked ?? 'Warn';
  if (fieldValidation !== 'Strict' && fieldValidation !== 'Warn' && fieldValidation !== 'Ignore') {
    const message = `Unsupported value: ${JSON.stringify(fieldValidation)}: supported values: "", "Ignore", "Strict", "Warn"`;
    throw refusedOption(kind, { reason: 'FieldValueNotSupported', field: 'fieldValidation', message });
  }
  const force = booleanQueryParam(query, 'force');
  return {
    dryRun,
    fieldValidation,
    ...(asked === undefined ? {} : { askedValidation: fieldValidation }),
    ...(fieldManager === undefined ? {} : { fieldManager }),
    ...(force === undefined ? {} : { force }),
  };
}

export function isDryRun(given: readonly string[], kind: string): boolean {
  if (given.some((value) => value !== 'All')) {
    throw refusedOption(kind, {
      reason: 'FieldValueNotSupported',
      field: 'dryRun',
      message: `Unsupported value: ${JSON.stringify(given)}: supported values: "All"`,
    });
  }
  return given.length > 0;
}

export function forceWithoutApplyError(): Error {
  const message = 'Forbidden: may not be specified for non-apply patch';
  return refusedOption('PatchOptions', { reason: 'FieldValueForbidden', field: 'force', message });
}

function refusedOption(kind: string, cause: StatusCause): Error {
  return invalidObjectError({ group: 'meta.k8s.io', kind }, '', [cause]);
}

interface DeleteBody {
  gracePeriodSeconds?: number;
  propagationPolicy?: DeleteOptions['propagationPolicy'];
  orphanDependents?: boolean;
  ignoreStoreReadErrorWithClusterBreakingPotential?: boolean;
  dryRun?: string[];
  preconditions?: { uid?: string; resourceVersion?: string };
}

/** Parses the options of a delete. The body takes precedence over the query, as in Kubernetes. */
export function parseDeleteOptions(query: URLSearchParams, body: DeleteBody | undefined): DeleteOptions {
  const dryRun = isDryRun([...(body?.dryRun ?? []), ...query.getAll('dryRun')], 'DeleteOptions');
  const orphan = body?.orphanDependents ?? booleanQueryParam(query, 'orphanDependents');
  const named = body?.propagationPolicy ?? textOf(query, 'propagationPolicy');
  if (orphan !== undefined && named !== undefined) {
    throw refusedOption('DeleteOptions', {
      reason: 'FieldValueInvalid',
      field: 'propagationPolicy',
      message: `Invalid value: ${JSON.stringify(named)}: orphanDependents and deletionPropagation cannot be both set`,
    });
  }
  const orphanPolicy = orphan === undefined ? undefined : orphan ? 'Orphan' : 'Background';
  const policy =
    body?.propagationPolicy ??
    (textOf(query, 'propagationPolicy') as DeleteOptions['propagationPolicy']) ??
    orphanPolicy;
  const ignoresReadErrors =
    body?.ignoreStoreReadErrorWithClusterBreakingPotential ??
    booleanQueryParam(query, 'ignoreStoreReadErrorWithClusterBreakingPotential');
  return compact<DeleteOptions>({
    dryRun,
    gracePeriodSeconds: body?.gracePeriodSeconds ?? integerOf(query, 'gracePeriodSeconds'),
    propagationPolicy: policy,
    preconditions: body?.preconditions,
    ignoresReadErrors: ignoresReadErrors === true || undefined,
  });
}

/** Removes undefined members, since the types of options distinguish absent and undefined. */
function compact<T extends object>(options: { [K in keyof T]: T[K] | undefined }): T {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)) as T;
}
