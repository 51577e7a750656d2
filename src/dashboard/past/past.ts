/**
 * The cluster's objects at any time within the last day, and the changes between two times:
 *   GET /ui/api/changed?since=…&until=…&namespace=…: the changed objects, with their changed fields
 *   GET /ui/api/then?at=…&group=…&resource=…&namespace=…[&name=…]: the objects of a kind as a table, or one object
 * Each server records the changes that it has seen (recorder.ts). If this server's history is too short, another server
 * is queried. If no history is long enough, `changed` starts at the earliest recorded time and `then` is rejected. A
 * user who may list a kind now may also see its history; a permission in a single namespace reaches back only to the
 * creation of that namespace.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { controllerOf, type KubeObject } from '#src/api/object.ts';
import { buildMetaTable, type MetaTable } from '#src/api/table.ts';
import { isRecord } from '#src/base/is-record.ts';
import { parseExactJson } from '#src/base/exact-integers.ts';
import { type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import type { Identity } from '#src/client/client.ts';
import { objectKeyRange, objectStoreKey } from '#src/server/registry/keys.ts';
import { computedRawObject, decodeObjectAsKind } from '#src/server/registry/reads/raw.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { isEncryptedValue } from '#src/server/registry/encryption/encrypted-value.ts';
import { parseTimeParameterUs } from '#src/telemetry/log-query.ts';
import type {
  ChangesBetweenRequest,
  ChangesBetweenResponse,
  ObjectChangeInPeriod,
  ObjectHistoryRange,
  ObjectsAtTimeResponse,
  PreviousObjectVersion,
} from '#src/telemetry/object-requests.ts';
import { createListPermissionCheck, createListPermissionCheckWithWebhook } from '#src/server/apiserver/listing.ts';
import { type ChangedObject, type HistoryDiffResponse, type ChangedField } from '../answers.ts';
import { redactSecretValues } from './recorder.ts';
import type { NamespaceIncarnation } from '#src/server/registry/auth/namespace-life.ts';

const ASK_MS_MAX = 20_000;
const REACH_MS_MAX = 3_000;
const CHANGED_MAX = 500;
const ROWS_MAX = 500;
/**
 * The maximum number of key ranges in one query. A user who may read individual kinds in hundreds of namespaces has to
 * choose a namespace.
 */
const RANGES_MAX = 900;
/** The maximum number of kinds that are checked with the authorization webhook. */
const ASKED_MAX = 100;

export interface ObjectHistory {
  /**
   * Lists the changes in an interval, starting no earlier than the recorded history. @throws ApiError 410 if the
   * history starts after the end of the interval.
   */
  changed(identity: Identity, query: URLSearchParams): Promise<HistoryDiffResponse>;
  /** Returns the objects of a kind, or one object, as of a past time. @throws ApiError 403, 404, 410. */
  objects(identity: Identity, query: URLSearchParams): Promise<MetaTable | KubeObject>;
}

export interface ObjectHistoryOptions {
  registry: Registry;
  clock: Clock;
  /** A view of the store that decrypts encrypted values. */
  view: () => StoreView;
  nodeName: string;
  servers: () => string[];
  askAll: (
    question: string,
    body: unknown,
    options: { timeoutMs: number; nodes: readonly string[] },
  ) => Promise<{ answers: { node: string; answer: unknown }[]; away: { why: string }[] }>;
}

export function createObjectHistory(options: ObjectHistoryOptions): ObjectHistory {
  const { registry, clock, view, nodeName, askAll } = options;

  /**
   * Queries this node, or the node whose history reaches back farthest. If no history covers `atMs`, the earliest
   * recorded time is used instead, provided that it is not after `latestMs`. @throws ApiError 410, 503.
   */
  async function queryNodeWithHistory(
    { atMs, latestMs = atMs }: { atMs: number; latestMs?: number },
    question: string,
    bodyAt: (ms: number) => unknown,
  ): Promise<{ answer: unknown; fromMs: number; sinceMs: number }> {
    const reaches = async (nodes: readonly string[]): Promise<{ node: string; sinceMs: number }[]> =>
      (await askAll('objects.reach', null, { timeoutMs: REACH_MS_MAX, nodes })).answers.flatMap(({ node, answer }) =>
        answer === null ? [] : { node, sinceMs: (answer as ObjectHistoryRange).sinceMs },
      );
    const known = await reaches([nodeName]);
    if (known[0] === undefined || known[0].sinceMs > atMs)
      known.push(...(await reaches(options.servers().filter((name) => name !== nodeName))));
    const [best] = known.toSorted((a, b) => a.sinceMs - b.sinceMs);
    if (best === undefined)
      throw new ApiError(
        410,
        'Gone',
        'no node records object history, or recording has not started; see telemetry.maxObjectsMb',
      );
    const { node, sinceMs } = best;
    if (sinceMs > latestMs)
      throw new ApiError(410, 'Expired', `object history starts at ${new Date(sinceMs).toISOString()}`);
    const fromMs = Math.max(atMs, sinceMs);
    const { answers, away } = await askAll(question, bodyAt(fromMs), { timeoutMs: ASK_MS_MAX, nodes: [node] });
    const [found] = answers;
    if (found === undefined)
      throw new ApiError(503, 'ServiceUnavailable', `${node} did not return its object history: ${away[0]?.why ?? ''}`);
    return { answer: found.answer, fromMs, sinceMs };
  }

  /** The listable kinds by storage prefix, each in its preferred version. */
  function kindsByPrefix(): Map<string, ApiKind> {
    const kinds = new Map<string, ApiKind>();
    for (const kind of registry.kinds.all())
      if (kind.verbs.includes('list') && !kinds.has(kind.storagePrefix)) kinds.set(kind.storagePrefix, kind);
    return kinds;
  }

  async function rangesFor(identity: Identity, namespace: string): Promise<{ from: string; to: string }[]> {
    const ranges: { from: string; to: string }[] = [];
    let asked = 0;
    for (const kind of kindsByPrefix().values()) {
      if (namespace !== '' && !kind.namespaced) continue;
      const isAsked = registry.webhook !== undefined && asked++ < ASKED_MAX;
      const may = await (isAsked
        ? createListPermissionCheckWithWebhook(registry, identity, kind, namespace)
        : createListPermissionCheck(registry, identity, kind));
      if (namespace !== '') {
        if (may(namespace)) ranges.push(objectKeyRange(kind, namespace));
      } else if (may()) ranges.push(objectKeyRange(kind, undefined));
      else if (kind.namespaced)
        for (const name of namespacesIn(view())) if (may(name)) ranges.push(objectKeyRange(kind, name));
    }
    return ranges;
  }

  /**
   * Returns a function that gives a namespace's current incarnation if the user may not list the kind cluster-wide, and
   * so sees its history only since the namespace was created. Otherwise the function returns undefined.
   */
  function limitsOf(identity: Identity): (kind: ApiKind, namespace: string) => NamespaceIncarnation | undefined {
    const isUnlimited = new Map<ApiKind, boolean>();
    return (kind, namespace) => {
      if (!isUnlimited.has(kind))
        isUnlimited.set(kind, !kind.namespaced || createListPermissionCheck(registry, identity, kind)());
      return isUnlimited.get(kind) === true ? undefined : registry.incarnationOf(namespace);
    };
  }

  return {
    async changed(identity, query) {
      const nowMs = clock.wallMs();
      const askedMs = timeIn(query, 'since', nowMs);
      const untilMs = query.has('until') ? timeIn(query, 'until', nowMs) : nowMs;
      if (untilMs < askedMs)
        throw new ApiError(400, 'BadRequest', `until is '${query.get('until')}'; it must be later than since`);
      const ranges = await rangesFor(identity, query.get('namespace') ?? '');
      const question = { untilMs, ranges: ranges.slice(0, RANGES_MAX), max: CHANGED_MAX };
      const { answer, fromMs, sinceMs } = await queryNodeWithHistory(
        { atMs: askedMs, latestMs: untilMs },
        'objects.between',
        (ms) => ({ fromMs: ms, ...question }) satisfies ChangesBetweenRequest,
      );
      const { changed, isCut: isTruncated } = answer as ChangesBetweenResponse;
      const kinds = [...kindsByPrefix().values()].map((kind) => ({ kind, ...objectKeyRange(kind, undefined) }));
      const limitOf = limitsOf(identity);
      const found = changed.map((one) => {
        const at = kinds.find(({ from, to }) => one.key >= from && one.key < to);
        if (at === undefined) return undefined;
        const place = one.key.slice(at.from.length);
        return changeOf(at.kind, one, { place, view: view(), life: limitOf(at.kind, place.split('/')[0] ?? '') });
      });
      const shown = found.filter((one) => typeof one === 'object');
      return {
        fromMs,
        untilMs,
        sinceMs,
        changed: shown.toSorted(byImportance),
        ...(fromMs > askedMs && { isShort: true }),
        passed: found.filter((one) => one === 'transient').length,
        isCut: isTruncated || ranges.length > RANGES_MAX,
      };
    },
    async objects(identity, query) {
      const [group, resource, namespace, name] = ['group', 'resource', 'namespace', 'name'].map(
        (one) => query.get(one) ?? '',
      ) as [string, string, string, string];
      const atMs = timeIn(query, 'at', clock.wallMs());
      const kind = registry.kinds.all().find((one) => one.group === group && one.resource === resource);
      if (kind === undefined) throw new ApiError(404, 'NotFound', `there is no kind '${resource}' in '${group}'`);
      registry.verbsFor(identity).require(kind, 'list', namespace === '' || !kind.namespaced ? {} : { namespace });
      const range =
        name === ''
          ? objectKeyRange(kind, namespace === '' ? undefined : namespace)
          : rangeOfKey(objectStoreKey(kind, namespace, name));
      const { answer } = await queryNodeWithHistory({ atMs }, 'objects.then', () => ({ atMs, ...range }));
      const { changed, isCut: isTruncated } = answer as ObjectsAtTimeResponse;
      const life = limitsOf(identity)(kind, namespace);
      const objects = objectsThen(kind, { view: view(), range, changed, life, max: name === '' ? ROWS_MAX + 1 : 1 });
      if (name === '')
        return buildMetaTable(kind, objects.slice(0, ROWS_MAX), {
          nowMs: atMs,
          includeObject: 'Metadata',
          version: 'v1',
          listMeta: isTruncated || objects.length > ROWS_MAX ? { continue: 'more' } : {},
        });
      const [object] = objects;
      if (object === undefined)
        throw new ApiError(404, 'NotFound', `there was no ${kind.singular} '${name}' then, or it is not kept`);
      return object;
    },
  };
}

/** Parses a time from a query parameter. @throws ApiError 400. */
const timeIn = (query: URLSearchParams, name: string, nowMs: number): number =>
  Math.floor(parseTimeParameterUs(name, query.get(name) ?? '', nowMs) / 1000);

const rangeOfKey = (key: string): { from: string; to: string } => ({ from: key, to: `${key}\0` });

function namespacesIn(view: StoreView): string[] {
  const from = '/registry/core/namespaces/';
  const { items } = view.range({ from, to: '/registry/core/namespaces0', ...UNLIMITED_RANGE_READ, uncounted: true });
  return items.map(({ key }) => key.slice(from.length));
}

const isSecret = ({ group, resource }: ApiKind): boolean => group === '' && resource === 'secrets';

/**
 * Decodes a current object in the same form as the history stores it, without the values of Secrets. Returns undefined
 * for an encrypted value.
 */
function presentOf(kind: ApiKind, value: StoredValue | undefined): KubeObject | undefined {
  if (value === undefined || isEncryptedValue(value)) return undefined;
  const object = decodeObjectAsKind(kind, value, true);
  return isSecret(kind) ? redactSecretValues(object) : object;
}

const pastOf = (kind: ApiKind, { text }: PreviousObjectVersion): KubeObject | undefined =>
  text === null
    ? undefined
    : computedRawObject(kind, parseExactJson(new TextEncoder().encode(text)) as KubeObject).object(true);

/** Returns the object, or undefined if this version of it is older than its namespace. */
const within = (life: NamespaceIncarnation | undefined, object: KubeObject | undefined): KubeObject | undefined =>
  life === undefined || Number(object?.metadata?.resourceVersion) > life.revision ? object : undefined;

function changeOf(
  kind: ApiKind,
  one: ObjectChangeInPeriod,
  { place, view, life }: { place: string; view: StoreView; life: NamespaceIncarnation | undefined },
): ChangedObject | 'transient' | undefined {
  const before = within(life, pastOf(kind, one.before));
  const after = within(life, one.after === undefined ? presentOf(kind, view.get(one.key)) : pastOf(kind, one.after));
  const omitted = one.before.unkept ?? one.after?.unkept;
  // If no version of the object dates from the current namespace's lifetime, omit it: even its name may come from an
  // earlier namespace of the same name.
  if (life !== undefined && before === undefined && after === undefined && one.firstMs < life.ownSinceMs)
    return undefined;
  if (before === undefined && after === undefined && omitted === undefined) return 'transient';
  const slash = place.indexOf('/');
  const { group, version, resource } = kind;
  const common = {
    group,
    version,
    resource,
    kind: kind.kind,
    ...(kind.namespaced && { namespace: place.slice(0, slash) }),
    name: place.slice(slash + 1),
    firstMs: one.firstMs,
    lastMs: one.lastMs,
    ...(omitted !== undefined && { unkept: omitted }),
    isOwned: controllerOf((after ?? before ?? {}) as KubeObject) !== undefined,
  };
  if (omitted !== undefined) return { ...common, what: 'changed', fields: [], more: 0, isStatus: false };
  if (before === undefined || after === undefined)
    return { ...common, what: before === undefined ? 'made' : 'deleted', fields: [], more: 0, isStatus: false };
  const wasRecreated = before.metadata?.uid !== after.metadata?.uid;
  const changes = diffObjectFields(before, after, one.entries);
  // The object was changed and then changed back.
  if (!wasRecreated && changes.fields.length === 0) return undefined;
  return { ...common, what: wasRecreated ? 'made anew' : 'changed', ...changes };
}

/** Sorts changes made by users before the changes that followed from them, and the newest first within each group. */
function byImportance(a: ChangedObject, b: ChangedObject): number {
  const rank = ({ isOwned, isStatus }: ChangedObject): number => Number(isOwned) + Number(isStatus);
  return rank(a) - rank(b) || b.lastMs - a.lastMs;
}

/** Reconstructs past objects: starts from the current ones, and reverts each object that has changed since. */
function objectsThen(
  kind: ApiKind,
  of: {
    view: StoreView;
    range: { from: string; to: string };
    changed: ObjectsAtTimeResponse['changed'];
    life: NamespaceIncarnation | undefined;
    max: number;
  },
): KubeObject[] {
  const { view, range, changed, life, max } = of;
  const then = new Map<string, KubeObject | undefined>(
    changed.map(({ key, was }) => [key, within(life, pastOf(kind, was))]),
  );
  const present = view.range({ ...range, ...UNLIMITED_RANGE_READ, uncounted: true }).items;
  const values = new Map(present.map(({ key, value }) => [key, value]));
  const keys = [...new Set([...values.keys(), ...then.keys()])].toSorted();
  const objects: KubeObject[] = [];
  for (const key of keys) {
    if (objects.length === max) break;
    const object = then.has(key) ? then.get(key) : presentOf(kind, values.get(key));
    if (object !== undefined) objects.push(object);
  }
  return objects;
}

/** The maximum number of changed fields listed per object; the full diff is a click away. */
const FIELDS_MAX = 4;
const TEXT_CHARS_MAX = 80;
/** Fields that are ignored because they differ after every change. */
const COUNTERS = new Set(['resourceVersion', 'generation', 'managedFields', 'observedGeneration']);

/** The fields in which an object differs from its earlier version, named by their YAML paths. */
export interface FieldChanges {
  fields: ChangedField[];
  /** The number of other fields that differ. */
  more: number;
  /** True if only the status differs. */
  isStatus: boolean;
}

/**
 * Lists the fields in which two versions of an object differ. `entries` are the keys of a Secret whose values changed;
 * the values themselves are not recorded.
 */
export function diffObjectFields(before: KubeObject, after: KubeObject, entries: readonly string[] = []): FieldChanges {
  const found: ChangedField[] = entries.map((name) => ({ path: `data.${name}` }));
  compare(before, after, '', found);
  const wanted = found.filter(({ path }) => !path.startsWith('status.'));
  // Metadata changes are listed last, because labels and annotations are less informative than the spec.
  const isBeside = ({ path }: ChangedField): number => Number(path.startsWith('metadata.'));
  const shown = wanted.length > 0 ? wanted.toSorted((a, b) => isBeside(a) - isBeside(b)) : found;
  return {
    fields: shown.slice(0, FIELDS_MAX),
    more: Math.max(0, shown.length - FIELDS_MAX),
    isStatus: wanted.length === 0,
  };
}

function compare(before: unknown, after: unknown, path: string, found: ChangedField[]): void {
  if (isRecord(before) && isRecord(after)) {
    for (const name of new Set([...Object.keys(before), ...Object.keys(after)]))
      if (!COUNTERS.has(name)) compare(before[name], after[name], path === '' ? name : `${path}.${name}`, found);
    return;
  }
  if (Array.isArray(before) && Array.isArray(after)) {
    compareLists(before, after, path, found);
    return;
  }
  const from = textOf(before);
  const to = textOf(after);
  if (from === to) return;
  found.push({ path, ...(from !== undefined && { from: cut(from) }), ...(to !== undefined && { to: cut(to) }) });
}

/** Compares lists by the names of their items, since users know containers, variables, ports and conditions by name. */
function compareLists(before: unknown[], after: unknown[], path: string, found: ChangedField[]): void {
  const names = ['name', 'type', 'key'].find((field) =>
    [...before, ...after].every((one) => isRecord(one) && typeof one[field] === 'string'),
  );
  const byName = (list: unknown[]): Map<string, unknown> =>
    new Map(list.map((one, at) => [names === undefined ? String(at) : String((one as Fields)[names]), one]));
  const was = byName(before);
  const is = byName(after);
  for (const name of new Set([...was.keys(), ...is.keys()]))
    compare(was.get(name), is.get(name), `${path}[${name}]`, found);
}

type Fields = Record<string, unknown>;

const textOf = (value: unknown): string | undefined =>
  value === undefined || value === null ? undefined : typeof value === 'string' ? value : JSON.stringify(value, plain);

/** Integers past 2^53 are read as bigints. */
const plain = (_key: string, value: unknown): unknown => (typeof value === 'bigint' ? String(value) : value);

const cut = (text: string): string => (text.length > TEXT_CHARS_MAX ? `${text.slice(0, TEXT_CHARS_MAX)}…` : text);
