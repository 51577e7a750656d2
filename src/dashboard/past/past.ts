/**
 * The cluster at any moment of the last day, and what has changed between two moments:
 *   GET /ui/api/changed?since=…&until=…&namespace=…    what differs, with the fields
 *   GET /ui/api/then?at=…&group=…&resource=…&namespace=…[&name=…]  the objects of a kind as a table, or one object
 * Each server keeps the changes that it has seen (recorder.ts). If this one does not reach back so far, another one is asked; if none does,
 * `changed` begins with the first moment that is known, and `then` is refused. Who may list a kind at present may also see its past;
 * a right in one namespace reaches back to the creation of that namespace.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { Kind } from '#src/api/kinds.ts';
import { controllerOf, type KubeObject } from '#src/api/object.ts';
import { tableOf, type Table } from '#src/api/table.ts';
import { isRecord } from '#src/base/is-record.ts';
import { parseExactJson } from '#src/base/exact-integers.ts';
import { type StoreView, WHOLE_RANGE } from '#src/base/store/view.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Value } from '#src/base/store/command.ts';
import type { Identity } from '#src/client/client.ts';
import { objectKey, objectRange } from '#src/server/registry/keys.ts';
import { foundRaw, objectOf } from '#src/server/registry/raw.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { isSealed } from '#src/server/registry/encryption/sealed-value.ts';
import { momentOf } from '#src/telemetry/log-query.ts';
import type {
  Between,
  BetweenAnswer,
  BetweenQuestion,
  Reach,
  ThenAnswer,
  Was,
} from '#src/telemetry/object-questions.ts';
import { askedListingOf, listingOf } from '../listing.ts';
import { type ChangedObject, type ChangedThen, type ChangedField } from '../answers.ts';
import { withoutValues } from './recorder.ts';
import type { NamespaceLife } from '#src/server/registry/namespace-life.ts';

const ASK_MS_MAX = 20_000;
const REACH_MS_MAX = 3_000;
const CHANGED_MAX = 500;
const ROWS_MAX = 500;
/** The most ranges of keys in one question. Who may read single kinds in hundreds of namespaces has to choose one. */
const RANGES_MAX = 900;
/** Kinds about which a webhook for permissions is asked. */
const ASKED_MAX = 100;

export interface Past {
  /** From the first moment on that a node knows. @throws ApiError 410 when that is later than the whole time. */
  changed(identity: Identity, query: URLSearchParams): Promise<ChangedThen>;
  /** @throws ApiError 403, 404, 410. */
  objects(identity: Identity, query: URLSearchParams): Promise<Table | KubeObject>;
}

export interface PastOptions {
  registry: Registry;
  clock: Clock;
  /** The store with its encrypted values opened. */
  view: () => StoreView;
  nodeName: string;
  servers: () => string[];
  askAll: (
    question: string,
    body: unknown,
    options: { timeoutMs: number; nodes: readonly string[] },
  ) => Promise<{ answers: { node: string; answer: unknown }[]; away: { why: string }[] }>;
}

export function createPast(options: PastOptions): Past {
  const { registry, clock, view, nodeName, askAll } = options;

  /**
   * Asks this node, or the one that reaches back farthest. If none knows the moment `atMs`, the first known one up to `latestMs` takes its
   * place. @throws ApiError 410, 503.
   */
  async function askWhoKnows(
    { atMs, latestMs = atMs }: { atMs: number; latestMs?: number },
    question: string,
    bodyAt: (ms: number) => unknown,
  ): Promise<{ answer: unknown; fromMs: number; sinceMs: number }> {
    const reaches = async (nodes: readonly string[]): Promise<{ node: string; sinceMs: number }[]> =>
      (await askAll('objects.reach', null, { timeoutMs: REACH_MS_MAX, nodes })).answers.flatMap(({ node, answer }) =>
        answer === null ? [] : { node, sinceMs: (answer as Reach).sinceMs },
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

  /** Each kind once, in the version that is preferred. */
  function kindsByPrefix(): Map<string, Kind> {
    const kinds = new Map<string, Kind>();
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
        ? askedListingOf(registry, identity, kind, namespace)
        : listingOf(registry, identity, kind));
      if (namespace !== '') {
        if (may(namespace)) ranges.push(objectRange(kind, namespace));
      } else if (may()) ranges.push(objectRange(kind, undefined));
      else if (kind.namespaced)
        for (const name of namespacesIn(view())) if (may(name)) ranges.push(objectRange(kind, name));
    }
    return ranges;
  }

  /** Returns the life of a namespace to which the user's view of this kind is limited; undefined if it is not limited. */
  function limitsOf(identity: Identity): (kind: Kind, namespace: string) => NamespaceLife | undefined {
    const isUnlimited = new Map<Kind, boolean>();
    return (kind, namespace) => {
      if (!isUnlimited.has(kind)) isUnlimited.set(kind, !kind.namespaced || listingOf(registry, identity, kind)());
      return isUnlimited.get(kind) === true ? undefined : registry.lifeOf(namespace);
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
      const { answer, fromMs, sinceMs } = await askWhoKnows(
        { atMs: askedMs, latestMs: untilMs },
        'objects.between',
        (ms) => ({ fromMs: ms, ...question }) satisfies BetweenQuestion,
      );
      const { changed, isCut } = answer as BetweenAnswer;
      const kinds = [...kindsByPrefix().values()].map((kind) => ({ kind, ...objectRange(kind, undefined) }));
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
        passed: found.filter((one) => one === 'passed').length,
        isCut: isCut || ranges.length > RANGES_MAX,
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
          ? objectRange(kind, namespace === '' ? undefined : namespace)
          : rangeOfKey(objectKey(kind, namespace, name));
      const { answer } = await askWhoKnows({ atMs }, 'objects.then', () => ({ atMs, ...range }));
      const { changed, isCut } = answer as ThenAnswer;
      const life = limitsOf(identity)(kind, namespace);
      const objects = objectsThen(kind, { view: view(), range, changed, life, max: name === '' ? ROWS_MAX + 1 : 1 });
      if (name === '')
        return tableOf(kind, objects.slice(0, ROWS_MAX), {
          nowMs: atMs,
          includeObject: 'Metadata',
          version: 'v1',
          listMeta: isCut || objects.length > ROWS_MAX ? { continue: 'more' } : {},
        });
      const [object] = objects;
      if (object === undefined)
        throw new ApiError(404, 'NotFound', `there was no ${kind.singular} '${name}' then, or it is not kept`);
      return object;
    },
  };
}

/** @throws ApiError 400. */
const timeIn = (query: URLSearchParams, name: string, nowMs: number): number =>
  Math.floor(momentOf(name, query.get(name) ?? '', nowMs) / 1000);

const rangeOfKey = (key: string): { from: string; to: string } => ({ from: key, to: `${key}\0` });

function namespacesIn(view: StoreView): string[] {
  const from = '/registry/core/namespaces/';
  const { items } = view.range({ from, to: '/registry/core/namespaces0', ...WHOLE_RANGE, uncounted: true });
  return items.map(({ key }) => key.slice(from.length));
}

const isSecret = ({ group, resource }: Kind): boolean => group === '' && resource === 'secrets';

/** The object as the past has it, too: without the values of Secrets. Undefined for what the store encrypts. */
function presentOf(kind: Kind, value: Value | undefined): KubeObject | undefined {
  if (value === undefined || isSealed(value)) return undefined;
  const object = objectOf(kind, value, true);
  return isSecret(kind) ? withoutValues(object) : object;
}

const pastOf = (kind: Kind, { text }: Was): KubeObject | undefined =>
  text === null ? undefined : foundRaw(kind, parseExactJson(new TextEncoder().encode(text)) as KubeObject).object(true);

/** Undefined for a version of an object that is older than its namespace. */
const within = (life: NamespaceLife | undefined, object: KubeObject | undefined): KubeObject | undefined =>
  life === undefined || Number(object?.metadata?.resourceVersion) > life.revision ? object : undefined;

function changeOf(
  kind: Kind,
  one: Between,
  { place, view, life }: { place: string; view: StoreView; life: NamespaceLife | undefined },
): ChangedObject | 'passed' | undefined {
  const before = within(life, pastOf(kind, one.before));
  const after = within(life, one.after === undefined ? presentOf(kind, view.get(one.key)) : pastOf(kind, one.after));
  const unkept = one.before.unkept ?? one.after?.unkept;
  // Without a version of this life, even the name may be one of the predecessor.
  if (life !== undefined && before === undefined && after === undefined && one.firstMs < life.ownSinceMs)
    return undefined;
  if (before === undefined && after === undefined && unkept === undefined) return 'passed';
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
    ...(unkept !== undefined && { unkept }),
    isOwned: controllerOf((after ?? before ?? {}) as KubeObject) !== undefined,
  };
  if (unkept !== undefined) return { ...common, what: 'changed', fields: [], more: 0, isStatus: false };
  if (before === undefined || after === undefined)
    return { ...common, what: before === undefined ? 'made' : 'deleted', fields: [], more: 0, isStatus: false };
  const isAnew = before.metadata?.uid !== after.metadata?.uid;
  const changes = fieldChanges(before, after, one.entries);
  // It is again as it was.
  if (!isAnew && changes.fields.length === 0) return undefined;
  return { ...common, what: isAnew ? 'made anew' : 'changed', ...changes };
}

/** What users have done comes before what followed from it, and the newest first. */
function byImportance(a: ChangedObject, b: ChangedObject): number {
  const rank = ({ isOwned, isStatus }: ChangedObject): number => Number(isOwned) + Number(isStatus);
  return rank(a) - rank(b) || b.lastMs - a.lastMs;
}

/** The present, with what has changed since as it was. */
function objectsThen(
  kind: Kind,
  of: {
    view: StoreView;
    range: { from: string; to: string };
    changed: ThenAnswer['changed'];
    life: NamespaceLife | undefined;
    max: number;
  },
): KubeObject[] {
  const { view, range, changed, life, max } = of;
  const then = new Map<string, KubeObject | undefined>(
    changed.map(({ key, was }) => [key, within(life, pastOf(kind, was))]),
  );
  const present = view.range({ ...range, ...WHOLE_RANGE, uncounted: true }).items;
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

/** The most fields of one object in a list; the full diff is a click away. */
const FIELDS_MAX = 4;
const TEXT_CHARS_MAX = 80;
/** They differ after every change. */
const COUNTERS = new Set(['resourceVersion', 'generation', 'managedFields', 'observedGeneration']);

/** Says in which fields an object differs from what it was, in the words of its YAML. Pure. */
export interface FieldChanges {
  fields: ChangedField[];
  /** The number of other fields that differ. */
  more: number;
  /** Nothing differs but the status. */
  isStatus: boolean;
}

/** `entries` are the keys of a Secret whose values changed; the values themselves are not recorded. */
export function fieldChanges(before: KubeObject, after: KubeObject, entries: readonly string[] = []): FieldChanges {
  const found: ChangedField[] = entries.map((name) => ({ path: `data.${name}` }));
  compare(before, after, '', found);
  const wanted = found.filter(({ path }) => !path.startsWith('status.'));
  // Labels and annotations say less than what an object is to do.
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

/** Containers, variables, ports and conditions have names, by which users know them. */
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
