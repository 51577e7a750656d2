/**
 * GET and LIST: served with the requested freshness (reference api-server §4), in pages of one revision, from the
 * stored bytes.
 */
import type { ApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { parseFieldSelector, parseLabelSelector } from '#src/api/selectors.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { SharedTimeSlicer } from '#src/base/shared-slices.ts';
import { type StoredValue, storedValueByteLength, type StoreKey } from '#src/base/store/command.ts';
import type { KeyRange, ReadFreshness, StoreRangeResult, StoreView } from '#src/base/store/view.ts';
import type { ListOptions } from '#src/client/client.ts';
import { awaitFreshStoreView, parseResourceVersion, type RegistryCore } from '../core.ts';
import { keyAfter, objectKeyRange, objectStoreKey } from '../keys.ts';
import { checkListOptions } from './list-options.ts';
import { decodeContinueToken, encodeContinueToken } from './list-token.ts';
import { isServedAsStored, type NamedObject, type RawObject, storedRawObject } from './raw.ts';
import { badRequest, notFoundError, resourceExpiredError } from '../refusals.ts';
import { createRawBytesFieldMatcher, OBJECT_SUMMARY_FIELDS } from './skim-fields.ts';
import { type ScannedLabels, scanStoredLabels } from './skim-metadata.ts';

export interface RawList {
  revision: number;
  continue: string | undefined;
  remainingItemCount: number | undefined;
  items: RawObject[];
}

/**
 * A page ends with the object that reaches this many bytes, even if its `limit` allows more, because a client that
 * reads in pages holds each page in memory. The API allows short pages, and the response has a `continue` token.
 */
export const LIST_PAGE_BYTES_MAX = 8 * 1024 * 1024;
/**
 * The number of bytes read from the store in one step. Encrypted values that nobody has read yet are decrypted in that
 * step.
 */
const READ_STEP_BYTES = 1024 * 1024;
/**
 * The number of bytes after which a selector yields to the event loop. It reads the bytes of each object, and at worst
 * decodes them.
 */
const SELECT_SLICE_BYTES = 256 * 1024;
/**
 * The number of bytes charged to a selector's time slice for an encrypted value of which only the name and labels are
 * read.
 */
const OUTLINE_BYTES = 256;
/** The minimum number of objects read from the store in one step of a filtered page. */
const SELECT_STEP_OBJECTS_MIN = 256;
/** The number of objects read from the store in one step of any other read. */
const READ_STEP_OBJECTS = 2048;
/** The number of objects read from the store before yielding to other work. */
const READ_SLICE_OBJECTS = 2048;

export interface ObjectSelection {
  everything: boolean;
  matches(object: NamedObject): boolean;
  /** Like `matches`, but for a stored value, which it decodes only if necessary. */
  selects(raw: RawObject, look: { decode: () => NamedObject; skim?: (value: StoredValue) => ScannedLabels }): boolean;
  /** The only name that can match, if the field selector names one. */
  name: string | undefined;
}

/**
 * Parses the label and field selectors. @throws ApiError 400 for selectors that cannot be parsed, and for fields that
 * the kind does not support.
 */
export function parseObjectSelection(
  kind: ApiKind,
  options: { labelSelector?: string; fieldSelector?: string },
): ObjectSelection {
  const labels = parseLabelSelector(options.labelSelector);
  const fields = parseFieldSelector(kind, options.fieldSelector);
  const isReady = kind.custom?.conversion === undefined;
  // The selector refers to fields of the requested version, so bytes stored in another version cannot be skimmed.
  const skimFields =
    isReady && isServedAsStored(kind) && !fields.everything ? createRawBytesFieldMatcher(fields) : undefined;
  const isOutlined =
    isReady && isServedAsStored(kind) && fields.terms.every(({ path }) => OBJECT_SUMMARY_FIELDS.includes(path));
  const matches = (object: NamedObject): boolean => labels.matches(object.metadata.labels) && fields.matches(object);
  return {
    everything: labels.everything && fields.everything,
    name: fields.exact('metadata.name'),
    matches,
    selects: (raw, { decode, skim = scanStoredLabels }) => {
      const outline = raw.value.outline?.members as NamedObject | undefined;
      if (outline !== undefined && isOutlined) return matches(outline);
      let labelsMatch: boolean | undefined = labels.everything ? true : undefined;
      if (labelsMatch === undefined && isReady) {
        const skimmed = skim(raw.value);
        if (skimmed.known && !labels.matches(skimmed.labels)) return false;
        if (skimmed.known) labelsMatch = true;
      }
      if (labelsMatch === true && fields.everything) return true;
      const fieldsMatch = skimFields?.(raw.value);
      if (fieldsMatch === false || (fieldsMatch === true && labelsMatch === true)) return fieldsMatch;
      return matches(decode());
    },
  };
}

/**
 * Returns the key range to read. It is a single key if only one name can match, so that `kubectl wait` and informers
 * for one object read only that object.
 */
export function keyRangeForSelection(
  kind: ApiKind,
  namespace: string | undefined,
  selection: ObjectSelection,
): { from: StoreKey; to: StoreKey } {
  const isPlaced = !kind.namespaced || (namespace !== undefined && namespace !== '');
  if (selection.name === undefined || !isPlaced) return objectKeyRange(kind, namespace);
  const from = objectStoreKey(kind, namespace, selection.name);
  return { from, to: keyAfter(from) };
}

export async function readObject(
  core: RegistryCore,
  kind: ApiKind,
  place: { namespace?: string | undefined; name: string; resourceVersion?: string | undefined },
): Promise<RawObject> {
  const freshness = readFreshnessOf(place.resourceVersion);
  const view = await awaitFreshStoreView(core, freshness);
  const value = view.get(objectStoreKey(kind, place.namespace, place.name));
  if (value !== undefined) return storedRawObject(kind, value);
  if (freshness.type !== 'any') throw notFoundError(kind, place.name);
  // A "not found" result from local state of unknown age must be confirmed by a quorum, like any rejection.
  const confirmed = await awaitFreshStoreView(core, { type: 'linearizable' });
  const again = confirmed.get(objectStoreKey(kind, place.namespace, place.name));
  if (again === undefined) throw notFoundError(kind, place.name);
  return storedRawObject(kind, again);
}

export function readFreshnessOf(resourceVersion: string | undefined): ReadFreshness {
  if (resourceVersion === undefined || resourceVersion === '') return { type: 'linearizable' };
  const revision = parseResourceVersion(resourceVersion);
  return revision === 0 ? { type: 'any' } : { type: 'atLeast', revision };
}

/** Where a list starts, and its revision; an undefined revision means the newest in the store view. */
interface ListPlan {
  freshness: ReadFreshness;
  atRevision: number | undefined;
  after: string | undefined;
}

function planList(options: ListOptions): ListPlan {
  checkListOptions(options);
  const match = options.resourceVersionMatch ?? '';
  const given = options.resourceVersion ?? '';
  if (options.continue !== undefined && options.continue !== '') return planContinuation(options.continue, given);
  const freshness = readFreshnessOf(given);
  // Before resourceVersionMatch existed, a limited list at a revision meant exactly that revision.
  const legacyExact = match === '' && (options.limit ?? 0) > 0 && freshness.type === 'atLeast';
  const exact = freshness.type === 'atLeast' && (match === 'Exact' || legacyExact);
  return { freshness, atRevision: exact ? freshness.revision : undefined, after: undefined };
}

function planContinuation(token: string, resourceVersion: string): ListPlan {
  if (resourceVersion !== '' && resourceVersion !== '0') {
    throw badRequest('specifying resource version is not allowed when using continue');
  }
  const { revision, after } = decodeContinueToken(token);
  if (revision < 0) return { freshness: { type: 'linearizable' }, atRevision: undefined, after };
  if (revision === 0) throw badRequest('continue key is not valid: it names no revision');
  return { freshness: { type: 'atLeast', revision }, atRevision: revision, after };
}

export async function readList(core: RegistryCore, kind: ApiKind, options: ListOptions): Promise<RawList> {
  const selection = parseObjectSelection(kind, options);
  const plan = planList(options);
  const limit = options.limit ?? 0;
  if (!Number.isSafeInteger(limit) || limit < 0) throw badRequest(`limit ${limit} is not a whole number of objects`);
  const view = await awaitFreshStoreView(core, plan.freshness);
  const range = keyRangeForSelection(kind, options.namespace, selection);
  const prefix = objectKeyRange(kind, options.namespace).from;
  const from = plan.after === undefined ? range.from : keyAfter(prefix + plan.after);
  const page: Page = { view, kind, range: { ...range, from }, limit, plan, prefix };
  return selection.everything ? await readPage(core, page) : await readSelected(core, page, selection);
}

interface Page {
  view: StoreView;
  kind: ApiKind;
  range: { from: StoreKey; to: StoreKey };
  limit: number;
  plan: ListPlan;
  /** The start of the whole range, to which continue tokens are relative. */
  prefix: StoreKey;
}

function rangeAt(
  page: Page,
  from: StoreKey,
  limit: number,
  at: { revision?: number | undefined; uncounted?: boolean },
): StoreRangeResult {
  const { revision, uncounted = false } = at;
  try {
    return page.view.range({
      from,
      to: page.range.to,
      limit,
      bytesMax: READ_STEP_BYTES,
      uncounted,
      ...(revision === undefined ? {} : { atRevision: revision }),
    });
  } catch (error) {
    if (!isKontikiError(error, 'STORE_COMPACTED')) throw error;
    throw tooOld(page);
  }
}

function tooOld({ plan }: Page): ApiError {
  if (plan.after === undefined) return resourceExpiredError(`The resourceVersion for the provided list is too old.`);
  const token = encodeContinueToken({ revision: -1, after: plan.after });
  return resourceExpiredError(
    'The provided continue parameter is too old to go on with a consistent list. Start again without it, or use the continue token of this answer for the rest, which may miss or repeat what changed in between.',
    token,
  );
}

/**
 * Reads a range at one revision, in steps with other work in between, or in a single step if the history is not
 * retained that long. With a `limit` the result is a page, which also ends at `LIST_PAGE_BYTES_MAX`.
 */
export async function readStoreRange(
  core: RegistryCore,
  view: StoreView,
  range: KeyRange & { limit: number; atRevision?: number | undefined },
): Promise<StoreRangeResult> {
  const { from, to, limit, atRevision } = range;
  const objectsMax = limit === 0 ? Infinity : limit;
  const bytesMax = limit === 0 ? Infinity : LIST_PAGE_BYTES_MAX;
  const slices = new SharedTimeSlicer(core.clock, READ_SLICE_OBJECTS);
  const first = view.range({
    from,
    to,
    limit: Math.min(objectsMax, READ_STEP_OBJECTS),
    bytesMax: READ_STEP_BYTES,
    uncounted: limit === 0,
    ...(atRevision === undefined ? {} : { atRevision }),
  });
  const { revision } = first;
  const items = [...first.items];
  let bytes = 0;
  for (let step = first; step.more && items.length < objectsMax;) {
    for (const { value } of step.items) bytes += storedValueByteLength(value);
    const last = items.at(-1);
    if (last === undefined || bytes >= bytesMax) break;
    if (slices.isOver(step.items.length)) await slices.next();
    try {
      step = view.range({
        from: keyAfter(last.key),
        to,
        limit: Math.min(objectsMax - items.length, READ_STEP_OBJECTS),
        bytesMax: Math.min(bytesMax - bytes, READ_STEP_BYTES),
        uncounted: true,
        atRevision: revision,
      });
    } catch (error) {
      if (!isKontikiError(error, 'STORE_COMPACTED') || atRevision !== undefined) throw error;
      return view.range({ from, to, limit, bytesMax });
    }
    for (const item of step.items) items.push(item);
  }
  const count = limit === 0 ? items.length : first.count;
  return { items, more: count > items.length, count, revision };
}

async function readPage(core: RegistryCore, page: Page): Promise<RawList> {
  const found = await rangeOf(core, page);
  const last = found.items.at(-1);
  const more = found.more && last !== undefined;
  return {
    revision: found.revision,
    items: found.items.map((item) => storedRawObject(page.kind, item.value)),
    continue: more
      ? encodeContinueToken({ revision: found.revision, after: last.key.slice(page.prefix.length) })
      : undefined,
    remainingItemCount: more ? found.count - found.items.length : undefined,
  };
}

async function rangeOf(core: RegistryCore, page: Page): Promise<StoreRangeResult> {
  try {
    return await readStoreRange(core, page.view, {
      ...page.range,
      limit: page.limit,
      atRevision: page.plan.atRevision,
    });
  } catch (error) {
    throw isKontikiError(error, 'STORE_COMPACTED') ? tooOld(page) : error;
  }
}

/** Selects from one revision, in slices, and decodes as few objects as possible. */
async function readSelected(core: RegistryCore, page: Page, selection: ObjectSelection): Promise<RawList> {
  const { limit, kind } = page;
  const items: RawObject[] = [];
  const step = Math.max(limit, SELECT_STEP_OBJECTS_MIN);
  let from = page.range.from;
  let bytes = 0;
  let found =
    limit === 0
      ? await rangeOf(core, page)
      : rangeAt(page, from, step, { revision: page.plan.atRevision, uncounted: true });
  const revision = found.revision;
  const slices = new SharedTimeSlicer(core.clock, SELECT_SLICE_BYTES);
  for (;;) {
    for (const item of found.items) {
      const raw = storedRawObject(kind, item.value);
      const { outline } = item.value;
      if (slices.isOver(outline === undefined ? item.value.bytes.length : OUTLINE_BYTES)) await slices.next();
      if (!selection.selects(raw, { decode: () => raw.object() })) continue;
      if (limit > 0 && (items.length === limit || bytes >= LIST_PAGE_BYTES_MAX)) {
        // Another object matches beyond the page, so a continue token is returned that names the page's last object.
        return {
          revision,
          items,
          continue: encodeContinueToken({ revision, after: from }),
          remainingItemCount: undefined,
        };
      }
      items.push(raw);
      bytes += storedValueByteLength(item.value);
      from = item.key.slice(page.prefix.length);
    }
    const last = found.items.at(-1);
    if (!found.more || last === undefined) break;
    found = rangeAt(page, keyAfter(last.key), step, { revision, uncounted: true });
  }
  return { revision, items, continue: undefined, remainingItemCount: undefined };
}
