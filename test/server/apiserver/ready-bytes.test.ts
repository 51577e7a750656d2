/**
 * Tests that responses built directly from stored bytes equal those built by decoding, converting and encoding each
 * object. They cover every kind, for GET, paginated LIST, WATCH, Table, PartialObjectMetadata and responses to writes.
 */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import { convertToStorageVersion, convertToVersion } from '#src/api/convert.ts';
import { decodeObject } from '#src/api/decode.ts';
import { BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { buildMetaTable } from '#src/api/table.ts';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { splitAroundRevision } from '#src/server/registry/bytes.ts';
import { isComponentStatus } from '#src/server/registry/reads/component-statuses.ts';
import { scanMetadataBytes, scanStoredLabels } from '#src/server/registry/reads/skim-metadata.ts';
import { isMetricsKind } from '#src/server/registry/reads/usage.ts';
import { objectKeyRange, objectStoreKey } from '#src/server/registry/keys.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import { KIND_EXAMPLES } from '#test/support/kind-examples.ts';
import { serverFixture, type ServerFixture } from '#test/support/server-fixture.ts';
import { arbitraryObject } from '../../api/arbitrary-object.ts';
import { equal } from '#test/support/equal.ts';
import { isLong } from '#test/sim/seeds.ts';

type Json = Record<string, unknown>;

const OBJECTS = isLong ? 7 : 4;
const PAGE = 3;
const TABLE = 'application/json;as=Table;v=v1;g=meta.k8s.io';
const PARTIAL = 'application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io';
const PARTIAL_LIST = 'application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io';

const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value));
const decoder = new TextDecoder();

function collectionOf(kind: ApiKind): string {
  const root = kind.group === '' ? `/api/${kind.version}` : `/apis/${kind.group}/${kind.version}`;
  return `${root}${kind.namespaced ? '/namespaces/default' : ''}/${kind.resource}`;
}

const namespaceOf = (kind: ApiKind): string | undefined => (kind.namespaced ? 'default' : undefined);

/** Computes the expected object the slow way, by decoding and converting it. */
function shown(kind: ApiKind, value: StoredValue): KubeObject {
  return plain(convertToVersion(kind, JSON.parse(decoder.decode(value.bytes)) as KubeObject)) as KubeObject;
}

function allShown(f: ServerFixture, kind: ApiKind): KubeObject[] {
  const { items } = f.replica.store.range({ ...objectKeyRange(kind, namespaceOf(kind)), ...UNLIMITED_RANGE_READ });
  return items.map(({ value }) => shown(kind, value));
}

/** Writes an object directly to the store, without validating its fields. */
function put(f: ServerFixture, kind: ApiKind, name: string, random: Json): void {
  const meta = random['metadata'] as Json | undefined;
  const given = { ...random, apiVersion: kind.apiVersion, kind: kind.kind };
  const metadata = { ...meta, name, ...(kind.namespaced ? { namespace: 'default' } : {}) };
  const { object } = decodeObject({ ...given, metadata }, kind.typeName, { fieldValidation: 'Ignore' });
  const key = objectStoreKey(kind, namespaceOf(kind), name);
  const [result] = f.replica.apply([
    {
      conditions: [],
      operations: [{ type: 'put', key, ...splitAroundRevision(convertToStorageVersion(kind, object as KubeObject)) }],
    },
  ]);
  if (result?.ok !== true) throw new Error(`${name} was not stored`);
}

const tableRows = (f: ServerFixture, kind: ApiKind, objects: KubeObject[]): unknown =>
  plain(buildMetaTable(kind, objects, { nowMs: f.clock.wallMs(), includeObject: 'Metadata' }).rows);

const partial = ({ metadata }: KubeObject): unknown => ({
  kind: 'PartialObjectMetadata',
  apiVersion: 'meta.k8s.io/v1',
  metadata,
});

async function pages(f: ServerFixture, kind: ApiKind, accept: string): Promise<Json[]> {
  const found: Json[] = [];
  let token = '';
  do {
    const url = `${collectionOf(kind)}?limit=${PAGE}&continue=${encodeURIComponent(token)}`;
    const answer = await f.ask({ url, headers: { accept } });
    if (answer.status !== 200) throw new Error(answer.text);
    const list = answer.json as { items?: Json[]; rows?: Json[]; metadata: { continue?: string } };
    found.push(...(list.items ?? list.rows ?? []));
    token = list.metadata.continue ?? '';
  } while (token !== '');
  return found;
}

async function events(f: ServerFixture, kind: ApiKind, revision: number, accept: string): Promise<Json[]> {
  const url = `${collectionOf(kind)}?watch=true&timeoutSeconds=1&resourceVersion=${revision}`;
  const answer = await f.ask({ url, headers: { accept } });
  return answer.lines().map((line) => JSON.parse(line) as Json);
}

// The stored kinds. ComponentStatus and metrics are computed on request and never stored.
const stored = BUILT_IN_KINDS.filter(
  (kind) =>
    kind.verbs.includes('list') && kind.verbs.includes('get') && !isComponentStatus(kind) && !isMetricsKind(kind),
);
for (const kind of stored) {
  test(`${kind.apiVersion} ${kind.kind}: GET, LIST, WATCH, Table and metadata responses from stored bytes equal the decoded object`, async (t) => {
    const f = await serverFixture();
    const samples = await fc.sample(arbitraryObject(kind.typeName), { numRuns: OBJECTS, seed: 4 });
    const revision = f.replica.store.revision;
    for (const [at, random] of samples.entries()) put(f, kind, `sample-${at}`, random);
    const slow = allShown(f, kind);
    for (const [at] of samples.entries()) {
      const value = f.replica.store.get(objectStoreKey(kind, namespaceOf(kind), `sample-${at}`));
      if (value === undefined) return t.fail(`sample-${at} is not there`);
      const object = shown(kind, value);
      const url = `${collectionOf(kind)}/sample-${at}`;
      equal(t, (await f.ask({ url })).json, object);
      equal(t, (await f.ask({ url, headers: { accept: PARTIAL } })).json, partial(object));
      const table = (await f.ask({ url, headers: { accept: TABLE } })).json as Json;
      equal(t, table['rows'], tableRows(f, kind, [object]));
      // Also check the values that are skimmed from the bytes without decoding them.
      const stored = JSON.parse(decoder.decode(value.bytes)) as KubeObject;
      equal(t, scanStoredLabels(value), { known: true, labels: stored.metadata?.labels });
      equal(t, JSON.parse(decoder.decode(scanMetadataBytes(value))), stored.metadata);
    }
    equal(t, ((await f.ask({ url: collectionOf(kind) })).json as Json)['items'], slow);
    equal(t, await pages(f, kind, 'application/json'), slow);
    equal(t, await pages(f, kind, PARTIAL_LIST), slow.map(partial));
    equal(t, await pages(f, kind, TABLE), tableRows(f, kind, slow));
    const fresh = slow.filter(({ metadata }) => metadata?.name?.startsWith('sample-'));
    if (!kind.verbs.includes('watch')) return;
    const added = (object: unknown): unknown => ({ type: 'ADDED', object });
    const seen = await events(f, kind, revision, 'application/json');
    equal(
      t,
      seen.map(({ object }) => (object as KubeObject).metadata?.name),
      samples.map((_, at) => `sample-${at}`),
    );
    equal(t, seen, fresh.map(added));
    equal(
      t,
      await events(f, kind, revision, PARTIAL),
      fresh.map((object) => added(partial(object))),
    );
    const tables = await events(f, kind, revision, TABLE);
    equal(
      t,
      tables.flatMap(({ object }) => (object as { rows: unknown[] }).rows),
      tableRows(f, kind, fresh),
    );
  });
}

for (const [name, example] of Object.entries(KIND_EXAMPLES)) {
  const [apiVersion = '', kindName] = name.split(' ');
  const kind = BUILT_IN_KINDS.find((known) => known.apiVersion === apiVersion && known.kind === kindName);
  if (kind === undefined || !['create', 'get', 'patch'].every((verb) => kind.verbs.includes(verb as 'get'))) continue;

  test(`${name}: the response to a create or patch equals a later GET`, async (t) => {
    const f = await serverFixture();
    const own = (example['metadata'] as Json | undefined) ?? {};
    const named = { name: 'example', ...own } as { name: string };
    const body = { apiVersion, kind: kindName, ...example, metadata: named };
    const created = await f.ask({ method: 'POST', url: collectionOf(kind), body });
    t.is(created.status, 201);
    const url = `${collectionOf(kind)}/${named.name}`;
    t.deepEqual(created.json, (await f.ask({ url })).json);
    const patched = await f.ask({
      method: 'PATCH',
      url,
      headers: { 'content-type': 'application/merge-patch+json' },
      body: { metadata: { annotations: { 'a"\\\u2028b': 'c"\\\n\u00e9' }, labels: { on: 'true' } } },
    });
    t.true([200, 422].includes(patched.status), patched.text);
    if (patched.status === 200) t.deepEqual(patched.json, (await f.ask({ url })).json);
  });
}

test('scanStoredLabels finds the labels whatever other fields the metadata has', async (t) => {
  await fc.assert(
    fc.property(
      fc.dictionary(fc.string(), fc.jsonValue(), { maxKeys: 4 }),
      fc.option(fc.dictionary(fc.string(), fc.string()), { nil: undefined }),
      fc.dictionary(fc.string(), fc.jsonValue(), { maxKeys: 4 }),
      (before, labels, after) => {
        const { labels: _a, ...first } = before;
        const { labels: _b, ...last } = after;
        const metadata = { ...first, ...(labels === undefined ? {} : { labels }), ...last } as KubeObject['metadata'] &
          object;
        const { resourceVersion: _rv, ...kept } = metadata;
        const { head, tail } = splitAroundRevision({ apiVersion: 'v1', kind: 'X', metadata: kept });
        const bytes = new Uint8Array([...head, 0x37, ...tail]);
        const value: StoredValue = {
          bytes,
          revisionAt: head.length,
          revisionLength: 1,
          modRevision: 7,
          createRevision: 7,
        };
        t.deepEqual(scanStoredLabels(value), { known: true, labels: JSON.parse(JSON.stringify(kept)).labels as never });
        t.deepEqual(
          JSON.parse(decoder.decode(scanMetadataBytes(value))),
          plain({ resourceVersion: '7', ...kept }) as never,
        );
      },
    ),
    { numRuns: runs(300) },
  );
});

test('scanStoredLabels and scanMetadataBytes give up on bytes that are not in the stored layout, so that they are decoded instead', (t) => {
  const bytes = new TextEncoder().encode('{"metadata": {"labels": {"a": "b"}, "resourceVersion": "7"}}');
  const at = { bytes, revisionAt: 57, revisionLength: 1, modRevision: 7, createRevision: 7 };
  t.deepEqual(scanStoredLabels({ ...at, revisionAt: 20 }), { known: false });
  t.is(scanMetadataBytes(at), undefined);
});
