/**
 * Tests of what keeps the event loop responsive: one encoding for all watchers, and work split across event-loop turns.
 * The tests count operations and never measure time.
 */
import test from 'ava';
import { OPENAPI_V2_STEPS_PER_TURN } from '#src/server/apiserver/openapi-v2.ts';
import { WatchFrameCache } from '#src/server/apiserver/watch-response.ts';
import { splitAroundRevision } from '#src/server/registry/bytes.ts';
import { findKindByResource } from '#src/api/kinds.ts';
import { objectStoreKey } from '#src/server/registry/keys.ts';
import type { FakeAnswer } from '#test/support/fake-exchange.ts';
import { serverFixture, type ServerFixture } from '#test/support/server-fixture.ts';

const PATH = '/api/v1/namespaces/default/configmaps';
const TABLE = 'application/json;as=Table;v=v1;g=meta.k8s.io';
const PARTIAL = 'application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io';
/** More objects than the server reads in one event-loop turn. */
const OBJECTS = 4200;
const VALUE_BYTES = 1000;
const CHUNK_BYTES = 256 * 1024;
/**
 * The one extra callback that is scheduled in an event-loop turn in which requests start, to end their time slice. No
 * request waits for it.
 */
const SLICE_END = 1;

const configMap = (name: string, labels: Record<string, string> = {}): object => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name, labels },
  data: { value: 'x' },
});

/** Returns a function that counts how often the server has yielded the event loop from now on. */
function countYields(f: ServerFixture): () => number {
  let yields = 0;
  const soon = f.clock.soon.bind(f.clock);
  f.clock.soon = (fire) => {
    yields += 1;
    soon(fire);
  };
  return () => yields;
}

function fill(f: ServerFixture): void {
  const kind = findKindByResource({ group: '', version: 'v1', resource: 'configmaps' });
  if (kind === undefined) throw new Error('no ConfigMaps');
  const transactions = Array.from({ length: OBJECTS }, (_, at) => {
    const name = `many-${at}`;
    const metadata = { name, namespace: 'default', labels: { odd: String(at % 2 === 1) } };
    const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { value: 'x'.repeat(VALUE_BYTES) } };
    const key = objectStoreKey(kind, 'default', name);
    return { conditions: [], operations: [{ type: 'put' as const, key, ...splitAroundRevision(object) }] };
  });
  f.replica.apply(transactions);
}

async function linesOf(f: ServerFixture, watches: FakeAnswer[], count: number): Promise<string[][]> {
  for (const watch of watches) while (watch.lines().length < count) await f.run(watch.progress());
  return watches.map((watch) => watch.lines());
}

test('a watch event is encoded once per output format, however many clients watch', async (t) => {
  const frames = new WatchFrameCache();
  const f = await serverFixture(() => ({ frames }));
  const forms = [
    { accept: 'application/json', selector: '' },
    { accept: 'application/json', selector: '&labelSelector=on%3Dtrue' },
    { accept: TABLE, selector: '' },
    { accept: PARTIAL, selector: '' },
  ];
  const from = f.replica.store.revision;
  const url = `${PATH}?watch=true&resourceVersion=${from}`;
  const open = (): FakeAnswer[] =>
    forms.flatMap(({ accept, selector }) =>
      Array.from({ length: 40 }, () => f.open({ url: `${url}${selector}`, headers: { accept } })),
    );
  const watches = open();
  await f.ask({ method: 'POST', url: PATH, body: configMap('a', { on: 'true' }) });
  let lines = await linesOf(f, watches, 1);
  // A watch with a selector gets the same bytes as one without.
  t.is(frames.encodes, 3);
  t.is(new Set(lines.map(([line]) => line)).size, 3);
  const patch = { method: 'PATCH', url: `${PATH}/a`, headers: { 'content-type': 'application/merge-patch+json' } };
  await f.ask({ ...patch, body: { metadata: { labels: { on: 'false' } } } });
  lines = await linesOf(f, watches, 2);
  // One extra encoding is needed: watchers whose selector no longer matches get a DELETED event with the object's
  // previous state.
  t.is(frames.encodes, 7);
  const left = JSON.parse(lines[40]?.[1] ?? '') as { type: string; object: { metadata: Record<string, unknown> } };
  t.is(left.type, 'DELETED');
  t.deepEqual(left.object.metadata['labels'], { on: 'true' });
  t.is(left.object.metadata['resourceVersion'], String(f.replica.store.revision));
  await f.ask({ method: 'DELETE', url: `${PATH}/a` });
  const whole = watches.filter((_, at) => at < 40 || at >= 80);
  await linesOf(f, whole, 3);
  t.is(frames.encodes, 10);
  for (const watch of watches) watch.hangUp();
});

test('a watch that reaches an event later reuses the cached encoding', async (t) => {
  const frames = new WatchFrameCache();
  const f = await serverFixture(() => ({ frames }));
  const from = f.replica.store.revision;
  await f.ask({ method: 'POST', url: PATH, body: configMap('a') });
  const url = `${PATH}?watch=true&resourceVersion=${from}&timeoutSeconds=1`;
  const first = await f.ask({ url });
  const second = await f.ask({ url });
  t.is(frames.encodes, 1);
  t.is(first.text, second.text);
});

for (const [what, query, accept, shown] of [
  ['all objects', '', 'application/json', OBJECTS],
  ['with a label selector', '?labelSelector=odd%3Dtrue', 'application/json', OBJECTS / 2],
  ['a table', '', TABLE, OBJECTS],
  ['metadata alone', '', `${PARTIAL.replace('Metadata', 'MetadataList')}`, OBJECTS],
  ['initial events of a watch', '?watch=true&timeoutSeconds=5', 'application/json', OBJECTS],
] as const) {
  test(`a long list yields the event loop repeatedly: ${what}`, async (t) => {
    const f = await serverFixture();
    fill(f);
    const yields = countYields(f);
    const list = f.open({ url: `${PATH}${query}`, headers: { accept } });
    const other = await f.ask({ url: `/api/v1/namespaces/default` });
    t.is(other.status, 200);
    t.false(list.ended, 'somebody else is answered meanwhile');
    await f.run(list.done);
    t.is(list.status, 200);
    t.is(list.text.match(/"name":"many-\d+"/g)?.length, shown);
    t.true(yields() >= Math.floor(list.text.length / CHUNK_BYTES), `${yields()} slices of ${list.text.length} bytes`);
  });
}

test('a list that is read across several event-loop turns is from one revision, even if that revision is compacted meanwhile', async (t) => {
  const f = await serverFixture();
  fill(f);
  const before = f.replica.store.revision;
  const list = f.open({ url: PATH });
  // The server starts reading the list in the next event-loop turn.
  await f.run(new Promise<void>((resolve) => f.clock.soon(resolve)));
  await f.ask({ method: 'POST', url: PATH, body: configMap('zz-later') });
  await f.run(list.done);
  const { items, metadata } = list.json as { items: object[]; metadata: { resourceVersion: string } };
  t.is(metadata.resourceVersion, String(before));
  t.is(items.length, OBJECTS);
  // If the revision is compacted between two turns, the server reads everything at once at the newest revision.
  const soon = f.clock.soon.bind(f.clock);
  let turns = 0;
  f.clock.soon = (fire) => {
    turns += 1;
    if (turns === 2) {
      f.replica.apply([
        { conditions: [], operations: [{ type: 'delete', key: '/registry/core/configmaps/default/zz-later' }] },
      ]);
      f.replica.compact(f.replica.store.revision);
    }
    soon(fire);
  };
  const other = f.open({ url: PATH });
  await f.run(other.done);
  const again = other.json as { items: object[]; metadata: { resourceVersion: string } };
  t.true(turns >= 2);
  t.is(again.items.length, OBJECTS);
});

test('an event is sent to a limited number of watchers per event-loop turn', async (t) => {
  const f = await serverFixture();
  const watches = Array.from({ length: 500 }, () =>
    f.open({ url: `${PATH}?watch=true&resourceVersion=${f.replica.store.revision}` }),
  );
  for (const watch of watches) while (watch.status === 0) await f.run(watch.progress());
  const yields = countYields(f);
  await f.ask({ method: 'POST', url: PATH, body: configMap('a') });
  await linesOf(f, watches, 1);
  t.true(yields() >= Math.floor(500 / 96), `${yields()} turns`);
  for (const watch of watches) watch.hangUp();
});

test('the OpenAPI v2 document is built a few paths and types per event-loop turn, not a whole group at once', async (t) => {
  const f = await serverFixture();
  const { paths: groups } = (await f.ask({ url: '/openapi/v3' })).json as { paths: object };
  const yields = countYields(f);
  const swagger = await f.ask({ url: '/openapi/v2' });
  const { paths, definitions } = swagger.json as { paths: object; definitions: object };
  const steps = Object.keys(paths).length + Object.keys(definitions).length;
  t.true(steps > 500, `${steps} paths and types`);
  // Expect one yield per group's text, one per batch of steps, and one per 64 KiB of the response. A slice may run over
  // to finish a JSON member, so 72 KiB is allowed.
  const groupCount = Object.keys(groups).length;
  const slices = Math.floor(swagger.text.length / (72 * 1024));
  const least = groupCount + Math.floor(steps / OPENAPI_V2_STEPS_PER_TURN) + slices;
  t.true(yields() >= least, `${yields()} of ${least} turns`);
});

test('a large write yields the event loop between its stages, and a small write does not', async (t) => {
  const f = await serverFixture();
  const yields = countYields(f);
  await f.ask({ method: 'POST', url: PATH, body: configMap('small') });
  t.is(yields(), SLICE_END);
  const body = { ...configMap('large'), data: { value: 'x'.repeat(300_000) } };
  t.is((await f.ask({ method: 'POST', url: PATH, body })).status, 201);
  const created = yields();
  t.true(created - 2 * SLICE_END >= 4, `${created} pauses`);
  const headers = { 'content-type': 'application/merge-patch+json' };
  t.is((await f.ask({ method: 'PATCH', url: `${PATH}/large`, headers, body: { data: { n: '1' } } })).status, 200);
  t.true(yields() - created - SLICE_END >= 4, `${yields() - created} pauses`);
});

test("a flood of one user's requests is spread over many event-loop turns, and another user's request overtakes it", async (t) => {
  const f = await serverFixture();
  // Each read of the clock advances it by a millisecond.
  const monotonicMs = f.clock.monotonicMs.bind(f.clock);
  let workedMs = 0;
  f.clock.monotonicMs = () => monotonicMs() + (workedMs += 1);
  const flood = Array.from({ length: 50 }, () => f.open({ url: '/version' }));
  const other = f.open({ url: '/version', client: { commonName: 'other', organizations: ['system:masters'] } });
  const answeredBefore = await f.run(other.done.then(() => flood.filter(({ ended }) => ended).length));
  t.true(answeredBefore < 10, `${answeredBefore} requests of the flood came first`);
  await f.run(Promise.all(flood.map(({ done }) => done)));
  t.true(flood.every(({ status }) => status === 200));
});

test('an OpenAPI v3 document is built in time slices, and only once for concurrent requests', async (t) => {
  const f = await serverFixture();
  const yields = countYields(f);
  const first = f.open({ url: '/openapi/v3/api/v1' });
  const second = f.open({ url: '/openapi/v3/api/v1' });
  const other = await f.ask({ url: '/version' });
  t.is(other.status, 200);
  t.false(first.ended);
  await f.run(Promise.all([first.done, second.done]));
  const made = yields();
  t.true(made >= Math.floor(first.text.length / (64 * 1024)), `${made} slices of ${first.text.length} characters`);
  t.true(made <= Math.ceil(first.text.length / (64 * 1024)) + 1 + SLICE_END, 'it was made once');
  t.is(second.text, first.text);
  await f.ask({ url: '/openapi/v3/api/v1' });
  t.is(yields(), made + SLICE_END);
});
