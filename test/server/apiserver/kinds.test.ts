/**
 * Tests of every built-in kind over HTTP: no request body causes an internal error, and each kind's special behaviour
 * works.
 */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import { createApiServer } from '#src/server/apiserver/apiserver.ts';
import { BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import { documentHashOf } from '#src/server/apiserver/paths.ts';
import { ProtobufReader } from '#src/base/protobuf.ts';
import type { Http } from '#src/base/ports/http.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { send, type FakeAnswer, type FakeRequest } from '#test/support/fake-exchange.ts';
import { arbitraryObject } from '../../api/arbitrary-object.ts';
import { encodeProtobuf } from '../../api/protobuf-encoder.ts';
import { isLong } from '#test/sim/seeds.ts';

type Json = Record<string, unknown>;
const VERSION = {
  major: '1',
  minor: '36',
  gitVersion: 'v1.36.0',
  gitCommit: '',
  gitTreeState: 'clean',
  buildDate: '',
  goVersion: '',
  compiler: 'node',
  platform: '',
};

async function fixture() {
  const f = await apiFixture();
  const server = createApiServer({
    http: undefined as unknown as Http, // Only `start` uses the HTTP port, and these tests never call it.
    clock: f.clock,
    log: f.log,
    registry: f.registry,
    config: { serverAddress: '10.0.0.1:6443', version: VERSION },
  });
  const ask = async (request: FakeRequest): Promise<FakeAnswer> => {
    const answer = send(server.handle, request);
    await f.run(answer.done);
    return answer;
  };
  return { ...f, ask };
}

function collectionOf(kind: ApiKind): string {
  const root = kind.group === '' ? `/api/${kind.version}` : `/apis/${kind.group}/${kind.version}`;
  return `${root}${kind.namespaced ? '/namespaces/default' : ''}/${kind.resource}`;
}

const BODIES_PER_KIND = isLong ? 12 : 4;

/**
 * Generates request bodies: objects of the kind with a valid name, or arbitrary values, as JSON or protobuf, complete
 * or truncated.
 */
function bodiesOf(kind: ApiKind): fc.Arbitrary<{ body: string | Uint8Array; headers: Record<string, string> }> {
  const typed = arbitraryObject(kind.typeName).map((random) => ({
    ...random,
    apiVersion: kind.apiVersion,
    kind: kind.kind,
    metadata: { name: 'x' },
  }));
  const json = (value: unknown) => ({ body: JSON.stringify(value), headers: { 'content-type': 'application/json' } });
  const protobuf = (body: Uint8Array) => ({ body, headers: { 'content-type': 'application/vnd.kubernetes.protobuf' } });
  const junk = fc.jsonValue({ maxDepth: 2 });
  return fc.oneof(
    { weight: 3, arbitrary: typed.map(json) },
    junk.map(json),
    fc
      .tuple(typed, fc.constantFrom('spec', 'status', 'metadata', 'rules'), junk)
      .map(([object, key, value]) => json({ ...object, [key]: value })),
    typed.map((object) => protobuf(encodeProtobuf(kind.typeName, kind, object))),
    fc.tuple(typed, fc.double({ min: 0, max: 1, noNaN: true })).map(([object, part]) => {
      const whole = encodeProtobuf(kind.typeName, kind, object);
      return protobuf(whole.subarray(0, Math.floor(whole.length * part)));
    }),
  );
}

for (const kind of BUILT_IN_KINDS.filter((one) => one.verbs.includes('create'))) {
  test(`${kind.apiVersion} ${kind.kind}: no random request body causes status 500`, async (t) => {
    const f = await fixture();
    const url = collectionOf(kind);
    for (const [seed, sent] of (await fc.sample(bodiesOf(kind), { numRuns: BODIES_PER_KIND, seed: 7 })).entries()) {
      const asked: FakeRequest[] = [
        { method: 'POST', url, ...sent },
        { method: 'PUT', url: `${url}/x`, ...sent },
        {
          method: 'PATCH',
          url: `${url}/x`,
          body: sent.body,
          headers: { 'content-type': 'application/merge-patch+json' },
        },
        ...kind.subresources.flatMap(({ name, verbs }): FakeRequest[] =>
          // Skip the proxy subresource, whose responses come from its backend.
          verbs.includes('update') && name !== 'proxy' ? [{ method: 'PUT', url: `${url}/x/${name}`, ...sent }] : [],
        ),
        { url, headers: { accept: 'application/json;as=Table;v=v1;g=meta.k8s.io' } },
      ];
      for (const request of asked) {
        const answer = await f.ask(request);
        t.true(
          answer.status >= 200 && answer.status < 500,
          `body ${seed}: ${request.method ?? 'GET'} ${request.url}: ${answer.text}`,
        );
      }
    }
  });
}

const JOB = {
  apiVersion: 'batch/v1',
  kind: 'Job',
  metadata: { name: 'j' },
  spec: { template: { spec: { restartPolicy: 'Never', containers: [{ name: 'c', image: 'i' }] } } },
};

test('deleting a Job orphans its Pods with a warning, unless a propagation policy is given', async (t) => {
  const f = await fixture();
  const url = '/apis/batch/v1/namespaces/default/jobs';
  t.is((await f.ask({ method: 'POST', url, body: JOB })).status, 201);
  const deleted = await f.ask({ method: 'DELETE', url: `${url}/j` });
  t.like(deleted.json, { metadata: { finalizers: ['orphan'] } });
  t.regex(String(deleted.headers['warning']), /child pods are preserved by default when jobs are deleted/);
  const background = { propagationPolicy: 'Background' };
  t.is((await f.ask({ method: 'POST', url, body: { ...JOB, metadata: { name: 'k' } } })).status, 201);
  t.is((await f.ask({ method: 'DELETE', url: `${url}/k`, body: background })).status, 200);
  t.is((await f.ask({ url: `${url}/k` })).status, 404);
});

test('a delete that is answered with a Status keeps its warnings', async (t) => {
  const f = await fixture();
  const url = '/api/v1/namespaces/default/configmaps';
  const option = 'ignoreStoreReadErrorWithClusterBreakingPotential';
  for (const request of [{ url: `${url}/c`, body: { [option]: true } }, { url: `${url}/c?${option}=true` }]) {
    await f.ask({ method: 'POST', url, body: { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'c' } } });
    const deleted = await f.ask({ method: 'DELETE', ...request });
    t.like(deleted.json, { kind: 'Status', status: 'Success' });
    t.regex(String(deleted.headers['warning']), /has no effect in this cluster/);
  }
});

test('Jobs can be selected by their number of succeeded Pods', async (t) => {
  const f = await fixture();
  const url = '/apis/batch/v1/namespaces/default/jobs';
  for (const name of ['j', 'k']) await f.ask({ method: 'POST', url, body: { ...JOB, metadata: { name } } });
  const merge = { 'content-type': 'application/merge-patch+json' };
  const done = await f.ask({
    method: 'PATCH',
    url: `${url}/k/status`,
    headers: merge,
    body: { status: { succeeded: 1 } },
  });
  t.is(done.status, 200, done.text);
  const found = await f.ask({ url: `${url}?fieldSelector=status.successful%3D1` });
  t.deepEqual(
    (found.json as { items: { metadata: Json }[] }).items.map(({ metadata }) => metadata['name']),
    ['k'],
  );
});

test("a create ignores the object's status, and a write to /status ignores its spec", async (t) => {
  const f = await fixture();
  const url = '/apis/batch/v1/namespaces/default/jobs';
  const made = await f.ask({ method: 'POST', url, body: { ...JOB, status: { succeeded: 7 } } });
  t.deepEqual((made.json as Json)['status'], {});
  t.like(made.json, { metadata: { generation: 1 } });
  const object = made.json as { spec: Json };
  const spec = { ...object.spec, parallelism: 5 };
  const updated = await f.ask({
    method: 'PUT',
    url: `${url}/j/status`,
    body: { ...object, spec, status: { active: 1 } },
  });
  t.like(updated.json, { spec: { parallelism: 1 }, status: { active: 1 }, metadata: { generation: 1 } });
  const changed = await f.ask({
    method: 'PUT',
    url: `${url}/j`,
    body: { ...(updated.json as Json), spec, status: {} },
  });
  t.like(changed.json, { spec: { parallelism: 5 }, status: { active: 1 }, metadata: { generation: 2 } });
});

test('a POST to the bindings resource binds the Pod that the body names', async (t) => {
  const f = await fixture();
  const pods = '/api/v1/namespaces/default/pods';
  const pod = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'p' },
    spec: { containers: [{ name: 'c', image: 'i' }] },
  };
  await f.ask({ method: 'POST', url: pods, body: pod });
  const binding = { apiVersion: 'v1', kind: 'Binding', metadata: { name: 'p' }, target: { kind: 'Node', name: 'n1' } };
  const bound = await f.ask({ method: 'POST', url: '/api/v1/namespaces/default/bindings', body: binding });
  t.is(bound.status, 201, bound.text);
  t.like((await f.ask({ url: `${pods}/p` })).json, { spec: { nodeName: 'n1' } });
});

test('a Binding copies its labels and annotations to the Pod, and honours a resourceVersion precondition', async (t) => {
  const f = await fixture();
  const pods = '/api/v1/namespaces/default/pods';
  const spec = { containers: [{ name: 'c', image: 'i' }] };
  const labels = { app: 'web', tier: 'back' };
  await f.ask({
    method: 'POST',
    url: pods,
    body: { kind: 'Pod', apiVersion: 'v1', metadata: { name: 'p', labels }, spec },
  });
  const ask = async (metadata: Json) =>
    await f.ask({
      method: 'POST',
      url: `${pods}/p/binding`,
      body: { apiVersion: 'v1', kind: 'Binding', metadata, target: { kind: 'Node', name: 'n1' } },
    });
  t.regex((await ask({ name: 'q' })).text, /name in URL does not match name in Binding object/);
  const stale = await ask({ name: 'p', resourceVersion: '1' });
  t.is(stale.status, 409);
  t.regex(stale.text, /ResourceVersion in precondition: 1/);
  const more = { labels: { tier: 'front', rack: 'r1' }, annotations: { by: 'mine' } };
  const { resourceVersion } = ((await f.ask({ url: `${pods}/p` })).json as { metadata: Json }).metadata;
  const bound = await ask({ name: 'p', resourceVersion, ...more });
  t.is(bound.status, 201, bound.text);
  const metadata = { labels: { app: 'web', tier: 'front', rack: 'r1' }, annotations: { by: 'mine' } };
  t.like((await f.ask({ url: `${pods}/p` })).json, { metadata, spec: { nodeName: 'n1' } });
});

test('a CertificateSigningRequest records its real requester, and approval conditions can be set only through /approval', async (t) => {
  const f = await fixture();
  const url = '/apis/certificates.k8s.io/v1/certificatesigningrequests';
  const pem = '-----BEGIN CERTIFICATE REQUEST-----\nMAA=\n-----END CERTIFICATE REQUEST-----\n';
  const spec = { request: btoa(pem), signerName: 'a.b/c', usages: ['client auth'], username: 'mallory', groups: ['x'] };
  const body = {
    apiVersion: 'certificates.k8s.io/v1',
    kind: 'CertificateSigningRequest',
    metadata: { name: 'r' },
    spec,
  };
  const made = await f.ask({ method: 'POST', url, body });
  t.like(made.json, { spec: { username: 'admin', groups: ['system:masters', 'system:authenticated'] }, status: {} });
  const approved = { type: 'Approved', status: 'True', reason: 'Mine' };
  const withStatus = (object: Json, status: Json): Json => ({ ...object, status });
  const sneaky = await f.ask({
    method: 'PUT',
    url: `${url}/r/status`,
    body: withStatus(made.json as Json, { conditions: [approved] }),
  });
  t.regex(sneaky.text, /updates may not add a condition of type \\"Approved\\"/);
  const verdict = await f.ask({
    method: 'PUT',
    url: `${url}/r/approval`,
    body: withStatus(made.json as Json, {
      conditions: [approved, { type: 'Other', status: 'True' }],
      certificate: 'AA==',
    }),
  });
  t.like((verdict.json as { status: Json }).status, {
    certificate: undefined,
    conditions: [{ type: 'Approved', reason: 'Mine' }, { type: 'Other' }],
  });
  const both = [approved, { type: 'Denied', status: 'True' }];
  const denied = await f.ask({
    method: 'PUT',
    url: `${url}/r/approval`,
    body: withStatus(verdict.json as Json, { conditions: both }),
  });
  t.is(denied.status, 422);
  t.regex(denied.text, /mutually exclusive/);
  const taken = await f.ask({ method: 'PUT', url: `${url}/r/approval`, body: withStatus(verdict.json as Json, {}) });
  t.regex(taken.text, /updates may not remove a condition of type \\"Approved\\"/);
});

const REVIEWS = '/apis/authorization.k8s.io/v1';
const bob = { commonName: 'bob', organizations: [] };
const node = { commonName: 'system:node:n1', organizations: ['system:nodes'] };
const pods = { resource: 'pods', namespace: 'default' };
const review = (kind: string, spec: Json): Json => ({ apiVersion: 'authorization.k8s.io/v1', kind, spec });

const questions: [string, FakeRequest, number, RegExp][] = [
  [
    'oneself, without the right',
    {
      url: 'selfsubjectaccessreviews',
      client: bob,
      body: review('SelfSubjectAccessReview', { resourceAttributes: { ...pods, verb: 'list' } }),
    },
    201,
    /"allowed":false/,
  ],
  [
    'oneself, with the right',
    {
      url: 'selfsubjectaccessreviews',
      client: node,
      body: review('SelfSubjectAccessReview', { resourceAttributes: { resource: 'services', verb: 'list' } }),
    },
    201,
    /"allowed":true/,
  ],
  [
    'a path',
    {
      url: 'selfsubjectaccessreviews',
      client: bob,
      body: review('SelfSubjectAccessReview', { nonResourceAttributes: { path: '/healthz', verb: 'get' } }),
    },
    201,
    /"allowed":true/,
  ],
  [
    'nothing',
    { url: 'selfsubjectaccessreviews', client: bob, body: review('SelfSubjectAccessReview', {}) },
    422,
    /exactly one of nonResourceAttributes or resourceAttributes must be specified/,
  ],
  [
    'others',
    {
      url: 'subjectaccessreviews',
      body: review('SubjectAccessReview', {
        user: 'system:node:n1',
        groups: ['system:nodes'],
        resourceAttributes: { ...pods, verb: 'delete' },
      }),
    },
    201,
    /"allowed":true/,
  ],
  [
    'nobody',
    {
      url: 'subjectaccessreviews',
      body: review('SubjectAccessReview', { resourceAttributes: { ...pods, verb: 'get' } }),
    },
    422,
    /at least one of user or group must be specified/,
  ],
  [
    'others, by somebody who may not',
    {
      url: 'subjectaccessreviews',
      client: bob,
      body: review('SubjectAccessReview', { user: 'x', resourceAttributes: pods }),
    },
    403,
    /cannot create resource \\"subjectaccessreviews\\"/,
  ],
  [
    'another namespace',
    {
      url: 'namespaces/default/localsubjectaccessreviews',
      body: review('LocalSubjectAccessReview', { user: 'x', resourceAttributes: { ...pods, namespace: 'other' } }),
    },
    422,
    /must match metadata\.namespace/,
  ],
  [
    'a SelfSubjectRulesReview',
    { url: 'selfsubjectrulesreviews', client: node, body: review('SelfSubjectRulesReview', { namespace: 'default' }) },
    201,
    /"resources":\["nodes\/status"/,
  ],
  [
    'a SelfSubjectRulesReview without a namespace',
    { url: 'selfsubjectrulesreviews', client: node, body: review('SelfSubjectRulesReview', {}) },
    400,
    /no namespace on request/,
  ],
];
for (const [what, request, status, answer] of questions) {
  test(`an access review gets the expected response: ${what}`, async (t) => {
    const f = await fixture();
    const answered = await f.ask({ ...request, method: 'POST', url: `${REVIEWS}/${request.url}` });
    t.is(answered.status, status, answered.text);
    t.regex(answered.text, answer);
  });
}

test('a TokenReview rejects an invalid token, requires a token, and allows only POST', async (t) => {
  const f = await fixture();
  const url = '/apis/authentication.k8s.io/v1/tokenreviews';
  const body = (spec: Json): Json => ({ apiVersion: 'authentication.k8s.io/v1', kind: 'TokenReview', spec });
  t.like((await f.ask({ method: 'POST', url, body: body({ token: 'x' }) })).json, {
    status: { authenticated: false, error: 'invalid bearer token' },
  });
  t.is((await f.ask({ method: 'POST', url, body: body({}) })).status, 400);
  t.is((await f.ask({ url })).status, 405);
});

test('OpenAPI describes all served paths: watches, groups, versions, proxies, and the options of log and exec', async (t) => {
  const f = await fixture();
  const { paths } = (await f.ask({ url: '/openapi/v2' })).json as {
    paths: Record<string, Record<string, { parameters?: { name: string; in: string }[] }>>;
  };
  for (const path of [
    '/api/',
    '/api/v1/',
    '/apis/',
    '/apis/apps/',
    '/apis/apps/v1/',
    '/version/',
    '/.well-known/openid-configuration/',
    '/api/v1/watch/pods',
    '/api/v1/watch/namespaces/{namespace}/pods',
    '/api/v1/watch/namespaces/{namespace}/pods/{name}',
    '/apis/storage.k8s.io/v1/watch/storageclasses/{name}',
    '/api/v1/namespaces/{namespace}/services/{name}/proxy/{path}',
    '/api/v1/nodes/{name}/proxy/{path}',
  ])
    t.truthy(paths[path]?.['get'], path);
  const optionsOf = (path: string): string[] =>
    (paths[`/api/v1/namespaces/{namespace}/pods/{name}/${path}`]?.['get']?.parameters ?? []).map(({ name }) => name);
  t.true(['follow', 'tailLines', 'container', 'sinceTime'].every((name) => optionsOf('log').includes(name)));
  t.true(['command', 'stdin', 'tty'].every((name) => optionsOf('exec').includes(name)));
  const index = (await f.ask({ url: '/openapi/v3' })).json as { paths: Record<string, { serverRelativeURL: string }> };
  for (const path of ['api', 'apis', 'apis/apps', 'apis/apps/v1', 'version']) {
    const document = await f.ask({ url: index.paths[path]?.serverRelativeURL ?? '' });
    t.like(document.json as object, { openapi: '3.0.0' }, path);
  }
});

test('the protobuf form of OpenAPI v2 has the same paths and definitions as the JSON form', async (t) => {
  const f = await fixture();
  const swagger = (await f.ask({ url: '/openapi/v2' })).json as {
    definitions: Record<string, { properties?: Json }>;
    paths: Json;
  };
  const accept = 'application/com.github.proto-openapi.spec.v2@v1.0+protobuf';
  const server = createApiServer({
    http: undefined as unknown as Http,
    clock: f.clock,
    log: f.log,
    registry: f.registry,
    config: { serverAddress: '10.0.0.1:6443', version: VERSION },
  });
  const chunks: Uint8Array[] = [];
  const answer = send(
    (request, response) => {
      const noted = Object.assign(Object.create(response) as typeof response, {
        write: (bytes: Uint8Array) => (chunks.push(bytes), response.write(bytes)),
        end: (bytes?: Uint8Array) => {
          if (bytes !== undefined) chunks.push(bytes);
          response.end(bytes);
        },
      });
      server.handle(request, noted);
    },
    { url: '/openapi/v2', headers: { accept } },
  );
  await f.run(answer.done);
  t.is(answer.headers['content-type'], 'application/com.github.proto-openapi.spec.v2.v1.0+protobuf');
  const definitions = new Map<string, string[]>();
  const paths: string[] = [];
  const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
  /** Parses a NamedX protobuf message, with the name in field 1 and the value in field 2. */
  const named = (bytes: Uint8Array): { name: string; value: Uint8Array } => {
    const wire = new ProtobufReader(bytes);
    const found = { name: '', value: new Uint8Array() };
    while (wire.next()) {
      if (wire.field === 1) found.name = text(wire.bytes());
      else found.value = wire.bytes();
    }
    return found;
  };
  const fields = (bytes: Uint8Array, number: number): Uint8Array[] => {
    const wire = new ProtobufReader(bytes);
    const found: Uint8Array[] = [];
    while (wire.next()) {
      if (wire.field === number) found.push(wire.bytes());
      else wire.skip();
    }
    return found;
  };
  const whole = Buffer.concat(chunks);
  for (const part of fields(whole, 8).flatMap((one) => fields(one, 2))) paths.push(named(part).name);
  for (const part of fields(whole, 9).flatMap((one) => fields(one, 1))) {
    const { name, value } = named(part);
    const properties = fields(value, 25).flatMap((one) => fields(one, 1));
    definitions.set(
      name,
      properties.map((property) => named(property).name),
    );
  }
  t.deepEqual(paths, Object.keys(swagger.paths));
  t.deepEqual(
    [...definitions],
    Object.entries(swagger.definitions).map(([name, { properties }]) => [name, Object.keys(properties ?? {})]),
  );
  t.true(definitions.has('io.k8s.api.batch.v1.CronJobSpec'));
  for (const [, name = ''] of JSON.stringify(swagger).matchAll(/"#\/definitions\/([\w.-]+)"/g))
    t.true(definitions.has(name), name);
});

test('hashOf changes when any bit of its input changes', async (t) => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 1, maxLength: 40 }), fc.nat(), fc.nat(7), (bytes, at, bit) => {
      const other = bytes.slice();
      const index = at % bytes.length;
      other[index] = (other[index] ?? 0) ^ (1 << bit);
      t.not(documentHashOf(bytes), documentHashOf(other));
      t.is(documentHashOf(bytes), documentHashOf(Uint8Array.of(9, ...bytes).subarray(1)));
      t.regex(documentHashOf(bytes), /^[0-9A-F]{16}$/);
    }),
    { numRuns: runs(500) },
  );
});
