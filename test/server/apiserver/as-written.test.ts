/**
 * Tests that objects are stored as written: no number is rounded, no empty value is left behind, and no field that
 * clients rely on is missing.
 */
import test from 'ava';
import { findKindByName } from '#src/api/kinds.ts';
import { utf8 } from '#src/server/registry/bytes.ts';
import { objectStoreKey } from '#src/server/registry/keys.ts';
import type { FakeAnswer } from '#test/support/fake-exchange.ts';
import { serverFixture, type ServerFixture } from '#test/support/server-fixture.ts';

type Json = Record<string, unknown>;

let f: ServerFixture;
test.before(async () => {
  f = await serverFixture();
});
const NAMESPACED = 'namespaces/default';
const MAPS = `/api/v1/${NAMESPACED}/configmaps`;
const DEPLOYMENTS = `/apis/apps/v1/${NAMESPACED}/deployments`;
const LONG = '3546343826724305833';

async function send(method: string, url: string, body: unknown, type = 'application/json'): Promise<FakeAnswer> {
  return await f.ask({ method, url, body, headers: { 'content-type': type } });
}
const post = (url: string, body: unknown): Promise<FakeAnswer> => send('POST', url, body);
const apply = (url: string, body: unknown, manager = 'me'): Promise<FakeAnswer> =>
  send('PATCH', `${url}?fieldManager=${manager}`, body, 'application/apply-patch+yaml');
const patch = (url: string, body: unknown, kind = 'merge-patch'): Promise<FakeAnswer> =>
  send('PATCH', url, body, `application/${kind}+json`);
const map = (name: string, data: Json = {}, metadata: Json = {}): Json => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name, ...metadata },
  data,
});
const pod = (more: Json = {}): Json => ({ containers: [{ name: 'c', image: 'i', ...more }] });
const template = (spec: Json): Json => ({ metadata: { labels: { app: 'x' } }, spec });
const workload = (kind: string, name: string, spec: Json): Json => ({
  apiVersion: 'apps/v1',
  kind,
  metadata: { name },
  spec: { selector: { matchLabels: { app: 'x' } }, ...spec },
});

test.serial(
  'an apply that removes the last label, annotation, finalizer and owner leaves no null behind',
  async (t) => {
    const owner = { apiVersion: 'v1', kind: 'Pod', name: 'p', uid: 'u' };
    const lists = { finalizers: ['a.b/c'], ownerReferences: [owner] };
    await apply(`${MAPS}/last`, map('last', { a: '1' }, { labels: { x: 'y' }, annotations: { x: 'y' }, ...lists }));
    const after = await apply(`${MAPS}/last`, map('last', { a: '1' }));
    t.is(after.status, 200);
    t.false(after.text.includes('null'), after.text);
    t.is((await f.ask({ url: `${MAPS}?labelSelector=!x&fieldSelector=metadata.name=last` })).status, 200);
  },
);

test.serial('a null stored by an earlier release is read as an absent field', async (t) => {
  const stored = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"resourceVersion":"`;
  const tail = `","name":"old","namespace":"default","uid":"u","labels":null,"finalizers":null,"managedFields":[]},"data":{}}`;
  const put = {
    type: 'put' as const,
    key: objectStoreKey(findKindByName('v1', 'ConfigMap')!, 'default', 'old'),
    head: utf8(stored),
    tail: utf8(tail),
  };
  f.replica.apply([{ conditions: [], operations: [put] }]);
  const got = await f.ask({ url: `${MAPS}/old` });
  t.false(got.text.includes('null'), got.text);
  const list = await f.ask({ url: `${MAPS}?labelSelector=!x` });
  t.is(list.status, 200, list.text);
  t.false(list.text.includes('null'));
});

test.serial("a write can replace or clear an object's managedFields", async (t) => {
  await send('POST', `${MAPS}?fieldManager=client-side`, map('handed', { keep: '1', drop: '2' }));
  const entry = (manager: string, operation: string): Json => ({
    manager,
    operation,
    apiVersion: 'v1',
    fieldsType: 'FieldsV1',
    fieldsV1: { 'f:data': { 'f:keep': {}, 'f:drop': {} } },
  });
  const replace = (value: Json[]): Json[] => [{ op: 'replace', path: '/metadata/managedFields', value }];
  const handed = await patch(`${MAPS}/handed`, replace([entry('me', 'Apply')]), 'json-patch');
  t.like((handed.json as Json)['metadata'] as object, { managedFields: [{ manager: 'me', operation: 'Apply' }] });
  const applied = await apply(`${MAPS}/handed`, map('handed', { keep: '1' }));
  t.deepEqual((applied.json as Json)['data'], { keep: '1' });
  for (const value of [[{}], []]) {
    await apply(`${MAPS}/handed`, map('handed', { keep: '1' }));
    const cleared = await patch(`${MAPS}/handed`, replace(value), 'json-patch');
    t.false(cleared.text.includes('managedFields'), cleared.text);
  }
  // A write with invalid managedFields entries keeps the existing entries, as does a write from a client that omits the
  // field.
  await apply(`${MAPS}/handed`, map('handed', { keep: '1' }));
  for (const value of [[{ manager: 'x' }], [entry('me', 'Guess')]]) {
    const kept = await patch(`${MAPS}/handed`, replace(value), 'json-patch');
    t.true(kept.text.includes('"manager":"me"'), kept.text);
  }
});

test.serial("a StatefulSet's containers may mount its volumeClaimTemplates, but not an unknown volume", async (t) => {
  const claim = {
    metadata: { name: 'data' },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
  };
  const mounts = (name: string): Json => template(pod({ volumeMounts: [{ name, mountPath: '/d' }] }));
  const url = `/apis/apps/v1/${NAMESPACED}/statefulsets`;
  const made = await post(
    url,
    workload('StatefulSet', 'db', { template: mounts('data'), volumeClaimTemplates: [claim] }),
  );
  t.is(made.status, 201, made.text);
  const other = await post(
    url,
    workload('StatefulSet', 'no', { template: mounts('x'), volumeClaimTemplates: [claim] }),
  );
  t.regex(other.text, /volumeMounts\[0\]\.name: Not found: \\"x\\"/);
});

test.serial('a large int64 value survives every kind of write unrounded', async (t) => {
  const body = workload('Deployment', 'big', { template: template(pod()) });
  const text = JSON.stringify({
    ...body,
    metadata: { name: 'big', annotations: { 'deployment.kubernetes.io/revision': LONG } },
  }).replace(
    '"containers"',
    `"tolerations":[{"operator":"Exists","effect":"NoExecute","tolerationSeconds":${LONG}}],"containers"`,
  );
  const keeps = (answer: FakeAnswer): void => {
    t.true(answer.status < 300, answer.text);
    t.true(answer.text.includes(`"tolerationSeconds":${LONG}`), answer.text);
    t.true(answer.text.includes(`"deployment.kubernetes.io/revision":"${LONG}"`));
  };
  keeps(await post(DEPLOYMENTS, text));
  keeps(await patch(`${DEPLOYMENTS}/big`, { spec: { replicas: 2 } }));
  keeps(await patch(`${DEPLOYMENTS}/big`, { spec: { replicas: 3 } }, 'strategic-merge-patch'));
  keeps(await patch(`${DEPLOYMENTS}/big`, [{ op: 'replace', path: '/spec/replicas', value: 4 }], 'json-patch'));
  keeps(await apply(`${DEPLOYMENTS}/big`, { apiVersion: 'apps/v1', kind: 'Deployment', spec: { paused: true } }));
  keeps(await f.ask({ url: `${DEPLOYMENTS}/big` }));
  keeps(await f.ask({ url: `${DEPLOYMENTS}?fieldSelector=metadata.name=big` }));
  const tooLarge = await post(DEPLOYMENTS, text.replaceAll(LONG, '9223372036854775808').replace('"big"', '"huge"'));
  t.regex(tooLarge.text, /cannot unmarshal number .* of type int64/);
});

const always: [why: string, url: string, body: Json, has: Json][] = [
  ['a Deployment', DEPLOYMENTS, workload('Deployment', 'a', { template: template(pod()) }), { status: {} }],
  [
    'a ReplicaSet',
    `/apis/apps/v1/${NAMESPACED}/replicasets`,
    workload('ReplicaSet', 'a', { template: template(pod()) }),
    { status: { replicas: 0 } },
  ],
  [
    'an Event',
    `/api/v1/${NAMESPACED}/events`,
    { metadata: { name: 'e' }, involvedObject: { kind: 'Pod', name: 'x', namespace: 'default' } },
    {
      source: {},
      firstTimestamp: null,
      lastTimestamp: null,
      eventTime: null,
      reportingComponent: '',
      reportingInstance: '',
    },
  ],
  [
    'an empty Role',
    `/apis/rbac.authorization.k8s.io/v1/${NAMESPACED}/roles`,
    { metadata: { name: 'r' } },
    { rules: [] },
  ],
  ['a Lease', `/apis/coordination.k8s.io/v1/${NAMESPACED}/leases`, { metadata: { name: 'l' } }, { spec: {} }],
];
for (const [why, url, body, has] of always) {
  test.serial(`a created ${why} has the fields that Kubernetes always returns`, async (t) => {
    const made = await post(url, body);
    t.is(made.status, 201, made.text);
    const object = made.json as Json;
    t.deepEqual(Object.fromEntries(Object.keys(has).map((key) => [key, object[key]])), has);
  });
}

test.serial('a core Event read through events.k8s.io has the fields that Kubernetes always returns', async (t) => {
  await post(`/api/v1/${NAMESPACED}/events`, { metadata: { name: 'o' }, involvedObject: { namespace: 'default' } });
  const { json } = await f.ask({ url: `/apis/events.k8s.io/v1/${NAMESPACED}/events/o` });
  t.like(json as Json, { eventTime: null, deprecatedFirstTimestamp: null, reportingController: '' });
});

test.serial('a dockerconfigjson Secret must contain JSON, and the error does not reveal its content', async (t) => {
  const secret = (text: string): Json => ({
    metadata: { name: 's' },
    type: 'kubernetes.io/dockerconfigjson',
    stringData: { '.dockerconfigjson': text },
  });
  const refused = await post(`/api/v1/${NAMESPACED}/secrets`, secret('hunter2'));
  const text = `data[.dockerconfigjson]: Invalid value: \\"<secret contents redacted>\\": invalid character 'h' looking for`;
  t.true(refused.text.includes(text), refused.text);
  t.is((await post(`/api/v1/${NAMESPACED}/secrets`, secret('{"auths":{}}'))).status, 201);
});

test.serial('a custom resource drops null for non-nullable fields and keeps large integers exact', async (t) => {
  const properties = {
    image: { type: 'string' },
    size: { type: 'integer', format: 'int64' },
    nodeSelector: { type: 'object', additionalProperties: { type: 'string' } },
    kept: { type: 'string', nullable: true },
  };
  const schema = { openAPIV3Schema: { type: 'object', properties: { spec: { type: 'object', properties } } } };
  const definition = await post('/apis/apiextensions.k8s.io/v1/customresourcedefinitions', {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: 'things.example.com' },
    spec: {
      group: 'example.com',
      names: { kind: 'Thing', plural: 'things', singular: 'thing' },
      scope: 'Namespaced',
      versions: [{ name: 'v1', served: true, storage: true, schema }],
    },
  });
  t.is(definition.status, 201, definition.text);
  const yaml = `apiVersion: example.com/v1
kind: Thing
metadata: {name: t}
spec:
  image: x
  size: ${LONG}
  nodeSelector:
  kept:
`;
  const made = await send('POST', `/apis/example.com/v1/${NAMESPACED}/things`, yaml, 'application/yaml');
  t.is(made.status, 201, made.text);
  t.true(made.text.includes(`"spec":{"image":"x","size":${LONG},"kept":null}`), made.text);
});

test.serial(
  'a Pod with the largest int64 grace period can be deleted and gets a valid deletionTimestamp',
  async (t) => {
    const pods = `/api/v1/${NAMESPACED}/pods`;
    const text = JSON.stringify({ metadata: { name: 'slow' }, spec: { ...pod(), nodeName: 'n1' } });
    const longest = text.replace('"nodeName"', '"terminationGracePeriodSeconds":9223372036854775807,"nodeName"');
    t.is((await post(pods, longest)).status, 201);
    const ending = await f.ask({ method: 'DELETE', url: `${pods}/slow` });
    t.is(ending.status, 200, ending.text);
    t.regex(ending.text, /"deletionTimestamp":"20\d\d-/);
  },
);
