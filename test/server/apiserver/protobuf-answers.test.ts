/**
 * Tests that clients that prefer protobuf get it for objects, lists, errors and watches. Responses without a protobuf
 * form stay JSON.
 */
import test from 'ava';
import { decodeProtobuf } from '#src/api/protobuf.ts';
import { ProtobufReader } from '#src/base/protobuf.ts';
import { serverFixture } from '#test/support/server-fixture.ts';

const TYPE = 'application/vnd.kubernetes.protobuf';
const MAPS = '/api/v1/namespaces/default/configmaps';
/** The Accept header that typed client-go clients send. */
const headers = { accept: `${TYPE},application/json` };
const plain = (value: unknown): unknown => JSON.parse(JSON.stringify(value));
const configMap = (name: string) => ({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, data: { k: name } });

test('an object, a list and an error have the same content in protobuf as in JSON', async (t) => {
  const f = await serverFixture();
  const made = await f.ask({ method: 'POST', url: MAPS, body: configMap('a'), headers });
  t.is(made.status, 201);
  t.is(made.headers['content-type'], TYPE);
  t.like(plain(decodeProtobuf(made.bytes).object), { kind: 'ConfigMap', data: { k: 'a' } });
  await f.ask({ method: 'POST', url: MAPS, body: configMap('b') });
  for (const url of [`${MAPS}/a`, MAPS, `${MAPS}?limit=1`, `${MAPS}/none`, '/api/v1/namespaces']) {
    const answer = await f.ask({ url, headers });
    t.is(answer.headers['content-type'], TYPE, url);
    const json = await f.ask({ url });
    const expected = json.json as { items?: { kind?: string; apiVersion?: string }[] };
    // Items of a list have no kind of their own in protobuf.
    for (const item of expected.items ?? []) {
      delete item.kind;
      delete item.apiVersion;
    }
    t.deepEqual(plain(decodeProtobuf(answer.bytes).object), plain(expected), url);
    t.is(answer.status, json.status);
  }
});

for (const [what, url, accept, type] of [
  ['JSON comes first', `${MAPS}`, `application/json,${TYPE}`, 'application/json'],
  [
    'a table',
    MAPS,
    `${TYPE};as=Table;v=v1;g=meta.k8s.io,application/json;as=Table;v=v1;g=meta.k8s.io`,
    'application/json',
  ],
  ['definitions', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', TYPE, 'application/json'],
  ['discovery', '/apis/apps/v1', `${TYPE},application/json`, 'application/json'],
  ['only protobuf', MAPS, TYPE, TYPE],
  ['any type', MAPS, '*/*', 'application/json'],
] as const) {
  test(`content negotiation picks the response type: ${what}`, async (t) => {
    const f = await serverFixture();
    const answer = await f.ask({ url, headers: { accept } });
    t.is(answer.status, 200);
    t.is(answer.headers['content-type'], type);
  });
}

test('a protobuf watch sends length-prefixed frames with events and bookmarks', async (t) => {
  const f = await serverFixture();
  await f.ask({ method: 'POST', url: MAPS, body: configMap('a') });
  const url = `${MAPS}?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true&timeoutSeconds=1`;
  const watch = await f.ask({ url, headers });
  t.is(watch.headers['content-type'], `${TYPE};stream=watch`);
  const events: [string, unknown][] = [];
  const { bytes } = watch;
  for (let at = 0; at < bytes.length;) {
    const length = new DataView(bytes.buffer).getUint32(at);
    const frame = new ProtobufReader(bytes.subarray(at + 4, at + 4 + length));
    let type = '';
    let object: unknown;
    while (frame.next()) {
      if (frame.field === 1) type = new TextDecoder().decode(frame.bytes());
      else {
        const raw = new ProtobufReader(frame.bytes());
        t.true(raw.next());
        object = plain(decodeProtobuf(raw.bytes()).object);
      }
    }
    events.push([type, object]);
    at += 4 + length;
  }
  t.is(events[0]?.[0], 'ADDED');
  t.like(events[0]?.[1], { kind: 'ConfigMap', metadata: { name: 'a' }, data: { k: 'a' } });
  t.is(events[1]?.[0], 'BOOKMARK');
  t.like(events[1]?.[1], { metadata: { annotations: { 'k8s.io/initial-events-end': 'true' } } });
});
