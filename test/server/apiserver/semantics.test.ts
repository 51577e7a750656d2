/**
 * Tests of Kubernetes' API semantics for reads and responses as clients see them, one rule per row, with Kubernetes'
 * messages.
 */
import { BODY_READS_PER_USER_MAX } from '#src/server/apiserver/intake.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import type { HttpClientIdentity } from '#src/base/ports/http.ts';
import { manifests } from '#test/support/kubectl-server.ts';
import test, { type ExecutionContext } from 'ava';
import { createRegistry } from '#src/server/registry/registry.ts';
import { serverFixture, type ServerFixture } from '#test/support/server-fixture.ts';
import type { FakeAnswer, FakeRequest } from '#test/support/fake-exchange.ts';

const MAPS = '/api/v1/namespaces/default/configmaps';
const PARTIAL = 'application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io';
const PARTIAL_LIST = 'application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io';
const TABLE = 'application/json;as=Table;v=v1;g=meta.k8s.io';

interface Answered {
  kind: string;
  message: string;
  reason: string;
  code: number;
  metadata: { resourceVersion: string; continue?: string; remainingItemCount?: number; generateName?: string };
  details?: { name?: string; kind?: string; retryAfterSeconds?: number; causes?: { field?: string; reason: string }[] };
  items: { kind?: string; metadata: { name: string }; data?: unknown }[];
  rows: unknown[];
}

async function withMaps(count: number): Promise<ServerFixture> {
  const f = await serverFixture();
  for (let i = 0; i < count; i += 1) await post(f, `m${i}`);
  return f;
}

async function post(f: ServerFixture, name: string, extra: object = {}): Promise<FakeAnswer> {
  const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name }, ...extra };
  return await f.ask({ method: 'POST', url: MAPS, body });
}

function status(t: ExecutionContext, answer: FakeAnswer, code: number, reason: string): Answered {
  const body = answer.json as Answered;
  t.is(answer.status, code, answer.text);
  t.like(body, { kind: 'Status', reason, code });
  return body;
}

const listRules: [query: string, code: number, reason: string, message: string | RegExp][] = [
  ['resourceVersion=0', 200, '', ''],
  ['resourceVersion=0&limit=1', 200, '', ''],
  ['resourceVersion=NOW&resourceVersionMatch=Exact', 200, '', ''],
  ['resourceVersion=NOW&resourceVersionMatch=NotOlderThan', 200, '', ''],
  ['resourceVersion=0&resourceVersionMatch=NotOlderThan', 200, '', ''],
  [
    'resourceVersionMatch=Exact',
    422,
    'Invalid',
    'ListOptions.meta.k8s.io "" is invalid: resourceVersionMatch: Forbidden: resourceVersionMatch is forbidden unless resourceVersion is provided',
  ],
  [
    'resourceVersion=0&resourceVersionMatch=Exact',
    422,
    'Invalid',
    'ListOptions.meta.k8s.io "" is invalid: resourceVersionMatch: Forbidden: resourceVersionMatch "exact" is forbidden for resourceVersion "0"',
  ],
  [
    'resourceVersion=5&resourceVersionMatch=Newest',
    422,
    'Invalid',
    'ListOptions.meta.k8s.io "" is invalid: resourceVersionMatch: Unsupported value: "Newest": supported values: "Exact", "NotOlderThan", ""',
  ],
  [
    'resourceVersionMatch=Newest&continue=x',
    422,
    'Invalid',
    /^ListOptions\.meta\.k8s\.io "" is invalid: \[resourceVersionMatch: Forbidden.*unless.*, resourceVersionMatch: Forbidden.*continue, resourceVersionMatch: Unsupported value/,
  ],
  [
    'sendInitialEvents=true',
    422,
    'Invalid',
    'ListOptions.meta.k8s.io "" is invalid: sendInitialEvents: Forbidden: sendInitialEvents is forbidden for list',
  ],
  [
    'watch=1&sendInitialEvents=true',
    422,
    'Invalid',
    'ListOptions.meta.k8s.io "" is invalid: resourceVersionMatch: Forbidden: sendInitialEvents requires setting resourceVersionMatch to NotOlderThan',
  ],
  [
    'watch=1&resourceVersion=5&resourceVersionMatch=NotOlderThan',
    422,
    'Invalid',
    'ListOptions.meta.k8s.io "" is invalid: resourceVersionMatch: Forbidden: resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided',
  ],
  ['resourceVersion=abc', 400, 'BadRequest', /invalid resource version/],
  ['continue=%7B', 400, 'BadRequest', /^invalid continue token: continue key is not valid/],
  ['limit=-1', 200, '', ''],
  ['timeout=never', 400, 'BadRequest', /^invalid timeout specified in the request URL/],
  ['fieldSelector=spec.color%3Dred', 400, 'BadRequest', 'field label not supported: spec.color'],
  ['labelSelector=a%3D%3D%3Db', 400, 'BadRequest', /unable to parse requirement/],
  ['resourceVersion=999999999', 504, 'Timeout', /^Too large resource version: 999999999, current: \d+$/],
  [
    'resourceVersion=1&resourceVersionMatch=Exact',
    410,
    'Expired',
    'The resourceVersion for the provided list is too old.',
  ],
];

for (const [query, code, reason, message] of listRules) {
  test(`a list with ?${query} gets status ${code} ${reason}`, async (t) => {
    const f = await withMaps(2);
    if (code === 410) f.replica.compact(f.replica.store.revision);
    const answer = await f.ask({ url: `${MAPS}?${query.replace('NOW', String(f.replica.store.revision))}` });
    if (code === 200) {
      t.is(answer.status, 200, answer.text);
      return;
    }
    const body = status(t, answer, code, reason);
    if (typeof message === 'string') t.is(body.message, message);
    else t.regex(body.message, message);
    if (code === 504) t.is(answer.headers['retry-after'], '1');
  });
}

test('a paginated list has remainingItemCount only without a selector, and an expired token can continue inconsistently', async (t) => {
  const f = await withMaps(5);
  const first = (await f.ask({ url: `${MAPS}?limit=2` })).json as Answered;
  t.like(first.metadata, { remainingItemCount: 3 });
  const selected = (await f.ask({ url: `${MAPS}?limit=2&fieldSelector=metadata.name!%3Dm9` })).json as Answered;
  t.is(selected.metadata.remainingItemCount, undefined);
  t.truthy(selected.metadata.continue);
  const token = encodeURIComponent(first.metadata.continue ?? '');
  const both = await f.ask({ url: `${MAPS}?limit=2&continue=${token}&resourceVersion=7` });
  t.is(status(t, both, 400, 'BadRequest').message, 'specifying resource version is not allowed when using continue');
  await post(f, 'late');
  f.replica.compact(f.replica.store.revision);
  const gone = status(t, await f.ask({ url: `${MAPS}?limit=2&continue=${token}` }), 410, 'Expired');
  const onward = encodeURIComponent(gone.metadata.continue ?? '');
  const rest = (await f.ask({ url: `${MAPS}?continue=${onward}` })).json as Answered;
  t.deepEqual(
    rest.items.map(({ metadata }) => metadata.name),
    ['m2', 'm3', 'm4'],
    'after the last that was given, from the newest state',
  );
});

test('every verb responds in the format that the Accept header asks for', async (t) => {
  const f = await withMaps(3);
  const ask = async (accept: string, request: FakeRequest): Promise<Answered> => {
    const answer = await f.ask({ ...request, headers: { accept, ...request.headers } });
    t.true(answer.status < 300, answer.text);
    return answer.json as Answered;
  };
  const patch = { 'content-type': 'application/merge-patch+json' };
  const patched = await ask(PARTIAL, {
    method: 'PATCH',
    url: `${MAPS}/m0`,
    headers: patch,
    body: { data: { a: '1' } },
  });
  t.like(patched, { kind: 'PartialObjectMetadata', metadata: { name: 'm0' } });
  t.false('data' in patched);
  const held = { metadata: { finalizers: ['example.com/hold'] } };
  await ask(TABLE, { method: 'PATCH', url: `${MAPS}/m1`, headers: patch, body: held });
  t.is((await ask(PARTIAL, { method: 'DELETE', url: `${MAPS}/m1` })).kind, 'PartialObjectMetadata');
  t.is((await ask(PARTIAL, { method: 'DELETE', url: `${MAPS}/m0` })).kind, 'Status', 'a Status has no other form');
  const all = await ask(PARTIAL_LIST, { method: 'DELETE', url: MAPS });
  t.is(all.kind, 'PartialObjectMetadataList');
  t.true(all.items.every((item) => item.kind === 'PartialObjectMetadata'));
  t.is((await ask(TABLE, { url: '/api/v1/namespaces/default/status' })).rows.length, 1);
  const refused = await f.ask({
    method: 'POST',
    url: MAPS,
    headers: { accept: 'text/html' },
    body: { metadata: { name: 'x' } },
  });
  status(t, refused, 406, 'NotAcceptable');
  t.is((await f.ask({ url: `${MAPS}/x` })).status, 404, 'what cannot be answered is not written');
});

test('a WatchList as Table marks the end of its initial events with one bookmark row', async (t) => {
  const f = await withMaps(1);
  const query =
    'watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true&timeoutSeconds=1';
  const watch = f.open({ url: `${MAPS}?${query}`, headers: { accept: TABLE } });
  await f.run(watch.done);
  const marked = watch.lines().filter((line) => line.includes('"k8s.io/initial-events-end":"true"'));
  t.is(marked.length, 1);
  t.like(JSON.parse(marked[0] ?? ''), { type: 'BOOKMARK', object: { kind: 'Table', rows: { length: 1 } } });
});

test('large numbers, inside strings or not, are returned exactly and in the requested format', async (t) => {
  const f = await withMaps(0);
  const body = { metadata: { name: 'ids' }, data: { config: '{"id":1234567890123456}' } };
  await f.ask({ method: 'POST', url: MAPS, body });
  const pods = '/api/v1/namespaces/default/pods';
  const spec = { terminationGracePeriodSeconds: 9_007_199_254_740_993n, containers: [{ name: 'c', image: 'i' }] };
  await f.ask({ method: 'POST', url: pods, body: { metadata: { name: 'p' }, spec } });
  for (const url of [`${MAPS}/ids`, `${pods}/p`])
    for (const accept of ['application/yaml', 'application/vnd.kubernetes.protobuf'])
      t.is((await f.ask({ url, headers: { accept } })).headers['content-type'], accept);
  const yaml = await f.ask({ url: `${pods}/p`, headers: { accept: 'application/yaml' } });
  t.regex(yaml.text, /terminationGracePeriodSeconds: 9007199254740993\n/);
});

test('the API serves YAML, pretty-printed JSON and HEAD, and responds with 405 to other methods', async (t) => {
  const f = await withMaps(1);
  const yaml = await f.ask({ url: `${MAPS}/m0`, headers: { accept: 'application/yaml' } });
  t.is(yaml.headers['content-type'], 'application/yaml');
  t.regex(yaml.text, /^apiVersion: v1\nkind: ConfigMap\nmetadata:\n/);
  t.regex((await f.ask({ url: `${MAPS}/m0?pretty=true` })).text, /^\{\n {2}"apiVersion": "v1",\n/);
  t.regex((await f.ask({ url: `${MAPS}/m0`, headers: { 'user-agent': 'curl/8.5.0' } })).text, /^\{\n {2}"/);
  t.notRegex((await f.ask({ url: `${MAPS}/m0?pretty=false`, headers: { 'user-agent': 'curl/8' } })).text, /^\{\n/);
  const head = await f.ask({ method: 'HEAD', url: '/readyz' });
  t.deepEqual([head.status, head.text, head.headers['content-length']], [200, '', '2']);
  for (const method of ['HEAD', 'OPTIONS', 'TRACE', 'PROPFIND']) {
    const answer = await f.ask({ method, url: MAPS });
    t.is(answer.status, 405, method);
  }
});

test("?watch on a single object's path is a plain GET, and the legacy watch/ paths start a watch", async (t) => {
  const f = await withMaps(1);
  t.is(((await f.ask({ url: `${MAPS}/m0?watch=true` })).json as Answered).kind, 'ConfigMap');
  const old = f.open({ url: `/api/v1/watch/namespaces/default/configmaps/m0?timeoutSeconds=1` });
  await f.run(old.done);
  t.regex(old.lines()[0] ?? '', /^\{"type":"ADDED","object":\{.*"name":"m0"/);
});

test("health endpoints support Kubernetes' verbose, exclude and single checks, and show reasons only to administrators", async (t) => {
  let wrong: string | undefined = 'no leader';
  const f = await serverFixture(() => ({ readinessChecks: [{ name: 'raft', check: () => wrong }] }));
  await f.run(createMissingObjects(f.admin, manifests()));
  const monitoring = { commonName: 'prometheus', organizations: ['system:monitoring'] };
  const text = async (url: string, client?: HttpClientIdentity): Promise<[number, string]> => {
    const answer = await f.ask({ url, ...(client === undefined ? {} : { client }) });
    return [answer.status, answer.text];
  };
  t.deepEqual(await text('/readyz'), [500, '[+]ping ok\n[-]raft failed: no leader\nreadyz check failed\n']);
  t.deepEqual(await text('/readyz/raft', monitoring), [500, 'internal server error: reason withheld\n']);
  t.deepEqual(await text('/readyz?exclude=raft'), [200, 'ok']);
  t.deepEqual(await text('/readyz?verbose&exclude=raft&exclude=nope'), [
    200,
    '[+]ping ok\n[+]raft excluded: ok\nwarn: some health checks cannot be excluded: no matches for "nope"\nreadyz check passed\n',
  ]);
  wrong = undefined;
  t.deepEqual(await text('/readyz?verbose'), [200, '[+]ping ok\n[+]raft ok\nreadyz check passed\n']);
  t.deepEqual(await text('/livez/ping'), [200, 'ok']);
  t.is((await f.ask({ url: '/livez/raft' })).status, 404);
  const { paths } = (await f.ask({ url: '/' })).json as { paths: string[] };
  for (const path of ['/api/v1', '/apis/apps', '/apis/apps/v1', '/livez/ping', '/metrics', '/readyz/raft', '/version'])
    t.true(paths.includes(path), path);
});

test("/metrics uses Kubernetes' metric names with bounded labels, and requires authorization", async (t) => {
  const f = await withMaps(2);
  await f.ask({ url: `${MAPS}/nope` });
  await f.ask({ method: 'INVENTED', url: '/api/v1/invented/thing' });
  const watch = f.open({ url: `${MAPS}?watch=1` });
  await f.run(watch.progress());
  const answer = await f.ask({ url: '/metrics' });
  t.regex(String(answer.headers['content-type']), /^text\/plain; version=0\.0\.4/);
  const lines = answer.text.split('\n');
  const has = (line: string) => t.true(lines.includes(line), `${line}\n${answer.text.slice(0, 3000)}`);
  const labels = 'group="",version="v1",resource="configmaps",subresource=""';
  has(`apiserver_request_total{verb="POST",dry_run="",${labels},scope="resource",component="apiserver",code="201"} 2`);
  has(`apiserver_request_total{verb="GET",dry_run="",${labels},scope="resource",component="apiserver",code="404"} 1`);
  has('apiserver_storage_objects{resource="configmaps"} 2');
  has('apiserver_registered_watchers{group="",version="v1",kind="ConfigMap"} 1');
  has('apiserver_current_inflight_requests{request_kind="readOnly"} 1');
  t.regex(answer.text, /apiserver_request_duration_seconds_bucket\{verb="POST",.*le="\+Inf"\} 2/);
  t.false(/invented/i.test(answer.text), 'what clients make up is no label');
  const eve = { commonName: 'eve', organizations: ['people'] };
  status(t, await f.ask({ url: '/metrics', client: eve }), 403, 'Forbidden');
  watch.hangUp();
});

test('a label selector may list thousands of values', async (t) => {
  const f = await withMaps(1);
  await post(f, 'labelled', { metadata: { name: 'labelled', labels: { a: 'value-3999' } } });
  const values = Array.from({ length: 4000 }, (_, i) => `value-${i}`);
  const selector = encodeURIComponent(`a in (${values.join(',')})`);
  const { items } = (await f.ask({ url: `${MAPS}?labelSelector=${selector}` })).json as Answered;
  t.deepEqual(
    items.map(({ metadata }) => metadata.name),
    ['labelled'],
  );
});

test('/metrics has the series that the standard API server alerts use', async (t) => {
  const f = await withMaps(1);
  const services = '/apis/apiregistration.k8s.io/v1/apiservices';
  const spec = {
    group: 'example.com',
    version: 'v1',
    groupPriorityMinimum: 1,
    versionPriority: 1,
    service: { namespace: 'default', name: 'a' },
  };
  const body = {
    apiVersion: 'apiregistration.k8s.io/v1',
    kind: 'APIService',
    metadata: { name: 'v1.example.com' },
    spec,
  };
  t.is((await f.ask({ method: 'POST', url: services, body })).status, 201);
  const metrics = async (): Promise<string[]> => {
    const client = { commonName: 'admin', organizations: ['system:masters'], expiresMs: f.clock.wallMs() + 5_400_000 };
    return (await f.ask({ url: '/metrics', client })).text.split('\n');
  };
  const has = (lines: string[], line: string) =>
    t.true(lines.includes(line), `${line}\n${lines.join('\n').slice(0, 3000)}`);
  const before = await metrics();
  has(before, 'aggregator_unavailable_apiservice{name="v1.apps"} 0');
  has(before, 'aggregator_unavailable_apiservice{name="v1.example.com"} 0');
  has(before, 'apiserver_client_certificate_expiration_seconds_bucket{le="3600"} 0');
  has(before, 'apiserver_client_certificate_expiration_seconds_bucket{le="7200"} 1');
  const labels = 'verb="POST",group="",version="v1",resource="configmaps",subresource="",scope="resource"';
  has(before, `apiserver_request_sli_duration_seconds_bucket{${labels},component="apiserver",le="1"} 1`);
  const condition = { type: 'Available', status: 'False', reason: 'MissingEndpoints', message: 'none' };
  const status = { conditions: [{ ...condition, lastTransitionTime: '2026-01-01T00:00:00Z' }] };
  const headers = { 'content-type': 'application/merge-patch+json' };
  await f.ask({ method: 'PATCH', url: `${services}/v1.example.com/status`, headers, body: { status } });
  const failures = 'aggregator_unavailable_apiservice_total{name="v1.example.com",reason="MissingEndpoints"} 1';
  for (let time = 0; time < 2; time += 1) {
    const during = await metrics();
    has(during, 'aggregator_unavailable_apiservice{name="v1.example.com"} 1');
    has(during, failures);
  }
  await f.ask({ method: 'DELETE', url: `${services}/v1.example.com` });
  t.false(String(await metrics()).includes('name="v1.example.com"'), 'the series go with the APIService');
});

test('when every generated name is taken, a create fails with AlreadyExists and Retry-After', async (t) => {
  const f = await serverFixture(({ clock, log, replica: { proposer, reader } }) => {
    let count = 0;
    const random = {
      // A random source that always returns the same values.
      bytes: (length: number) => new Uint8Array(length),
      below: () => 0,
      uuid: () => `00000000-0000-4000-8000-${String((count += 1)).padStart(12, '0')}`,
    };
    return {
      registry: createRegistry({ clock, log, proposer, reader, random, config: { serviceCidr: '10.96.0.0/16' } }),
    };
  });
  const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { generateName: 'g-' } };
  t.is((await f.ask({ method: 'POST', url: MAPS, body })).status, 201);
  const again = await f.ask({ method: 'POST', url: MAPS, body });
  const { message } = status(t, again, 409, 'AlreadyExists');
  t.is(
    message,
    'configmaps "g-bbbbb" already exists, the server was not able to generate a unique name for the object',
  );
  t.is(again.headers['retry-after'], '1');
});

const refusals: [what: string, request: FakeRequest, code: number, reason: string, message: string][] = [
  [
    'a body whose name differs from the missing object in its URL',
    { method: 'PUT', url: `${MAPS}/gone`, body: { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'other' } } },
    400,
    'BadRequest',
    'the name of the object (other) does not match the name on the URL (gone)',
  ],
  [
    'a body of another namespace',
    {
      method: 'POST',
      url: MAPS,
      body: { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'a', namespace: 'kube-system' } },
    },
    400,
    'BadRequest',
    'the namespace of the provided object does not match the namespace sent on the request',
  ],
  [
    'a change of the namespace',
    {
      method: 'PUT',
      url: `${MAPS}/m0`,
      body: { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'm0', namespace: 'kube-system' } },
    },
    400,
    'BadRequest',
    'the namespace of the object (kube-system) does not match the namespace on the request (default)',
  ],
  [
    'both propagationPolicy and orphanDependents',
    { method: 'DELETE', url: `${MAPS}/m0`, body: { propagationPolicy: 'Orphan', orphanDependents: true } },
    422,
    'Invalid',
    'DeleteOptions.meta.k8s.io "" is invalid: propagationPolicy: Invalid value: "Orphan": orphanDependents and deletionPropagation cannot be both set',
  ],
  [
    'an unknown propagationPolicy',
    { method: 'DELETE', url: `${MAPS}/m0`, body: { propagationPolicy: 'Sideways' } },
    422,
    'Invalid',
    'DeleteOptions.meta.k8s.io "" is invalid: propagationPolicy: Unsupported value: "Sideways": supported values: "Foreground", "Background", "Orphan", "nil"',
  ],
  [
    'annotations of more than 256 KiB',
    {
      method: 'POST',
      url: MAPS,
      body: { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'b', annotations: { a: 'x'.repeat(262_144) } } },
    },
    422,
    'Invalid',
    'ConfigMap "b" is invalid: metadata.annotations: Too long: may not be more than 262144 bytes',
  ],
];

for (const [what, request, code, reason, message] of refusals) {
  test(`a request with ${what} is rejected with ${code} ${reason}`, async (t) => {
    const f = await withMaps(1);
    const body = status(t, await f.ask(request), code, reason);
    t.is(body.message, message);
    t.false(Object.values(body.details ?? {}).includes(''), 'what is empty is left out of the details');
    t.is((await f.ask({ url: `${MAPS}/m0` })).status, 200, 'nothing was done');
  });
}

test('a watch with timeoutSeconds=0 uses the default timeout', async (t) => {
  const f = await withMaps(1);
  const { metadata } = (await f.ask({ url: `${MAPS}/m0` })).json as Answered;
  const watch = f.open({ url: `${MAPS}?watch=1&resourceVersion=${metadata.resourceVersion}&timeoutSeconds=0` });
  // Wait for a watch with a timeout of one second to end. The watch with `timeoutSeconds=0` must still be open then.
  await f.run(f.open({ url: `${MAPS}?watch=1&timeoutSeconds=1` }).done);
  await f.ask({ method: 'DELETE', url: `${MAPS}/m0` });
  await f.run(watch.done);
  t.regex(watch.lines()[0] ?? '', /^\{"type":"DELETED"/);
});

test('a no-op write keeps the resourceVersion and emits no watch event, and a dry run changes nothing', async (t) => {
  const f = await withMaps(1);
  const before = (await f.ask({ url: `${MAPS}/m0` })).json as Answered;
  const since = before.metadata.resourceVersion;
  const watch = f.open({ url: `${MAPS}?watch=1&resourceVersion=${since}&timeoutSeconds=5` });
  const same = await f.ask({ method: 'PUT', url: `${MAPS}/m0`, body: before });
  t.is((same.json as Answered).metadata.resourceVersion, since);
  const merge = { 'content-type': 'application/merge-patch+json' };
  const empty = await f.ask({ method: 'PATCH', url: `${MAPS}/m0`, headers: merge, body: {} });
  t.is((empty.json as Answered).metadata.resourceVersion, since);
  const dry = await f.ask({
    method: 'PATCH',
    url: `${MAPS}/m0?dryRun=All`,
    headers: merge,
    body: { data: { a: '1' } },
  });
  t.like(dry.json, { data: { a: '1' } });
  t.is((await f.ask({ method: 'DELETE', url: `${MAPS}/m0?dryRun=All` })).status, 200);
  t.is((await f.ask({ method: 'DELETE', url: `${MAPS}?dryRun=All` })).status, 200);
  t.deepEqual((await f.ask({ url: `${MAPS}/m0` })).json, before as never);
  await f.run(watch.done);
  t.deepEqual(watch.lines(), []);
});

test('a user whose request bodies never arrive gets 429 with Retry-After, while other users are served', async (t) => {
  const f = await serverFixture();
  const eve = { commonName: 'eve', organizations: ['people'] };
  const alice = { commonName: 'alice', organizations: [] };
  const node = { commonName: 'system:node:n1', organizations: ['system:nodes'] };
  const hang = (client: typeof eve): FakeAnswer =>
    f.open({ method: 'POST', url: MAPS, body: '', bodyless: true, client, headers: { 'content-length': '100' } });
  const flood = Array.from({ length: 3_000 }, () => hang(eve));
  await f.run(flood.at(-1)?.done ?? Promise.resolve());
  const refused = flood.filter(({ status: code }) => code === 429);
  t.is(refused.length, 3_000 - BODY_READS_PER_USER_MAX);
  t.is(refused[0]?.headers['retry-after'], '1');
  const before = f.clock.monotonicMs();
  const admin = await f.ask({ url: '/api/v1/namespaces/default' });
  t.is(admin.status, 200);
  t.regex(String(admin.headers['x-kubernetes-pf-flowschema-uid']), /^[0-9a-f-]{36}$/);
  t.is((await f.ask({ url: '/api/v1/nodes', client: node })).status, 200);
  t.is((await f.ask({ url: '/livez', client: false })).status, 200);
  const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'x' } };
  t.is(
    (await f.ask({ method: 'POST', url: MAPS, client: alice, body })).status,
    403,
    'she is answered, if not allowed',
  );
  t.is((await f.ask({ url: MAPS, client: eve })).status, 403, 'he may still read');
  t.is(f.clock.monotonicMs(), before, 'and nobody waited');
});

test('deleting a collection responds with the deleted objects, in the requested format', async (t) => {
  const f = await withMaps(300);
  const answer = await f.ask({ method: 'DELETE', url: `${MAPS}?fieldSelector=metadata.name=m7` });
  t.like(answer.json, { kind: 'ConfigMapList', apiVersion: 'v1', items: [{ metadata: { name: 'm7' } }] });
  t.regex(answer.text, /^[^[]*"metadata":\{"resourceVersion":"\d+"\}/);
  const table = await f.ask({
    method: 'DELETE',
    url: `${MAPS}?fieldSelector=metadata.name=m8`,
    headers: { accept: TABLE },
  });
  t.like(table.json, { kind: 'Table', rows: [{ cells: ['m8', 0, '0s'] }] });
  const rest = (await f.ask({ method: 'DELETE', url: MAPS })).json as Answered;
  t.is(new Set(rest.items.map(({ metadata }) => metadata.name)).size, rest.items.length);
  t.true(rest.items.length >= 298);
  t.deepEqual(((await f.ask({ url: MAPS })).json as Answered).items, []);
  t.deepEqual(((await f.ask({ method: 'DELETE', url: MAPS })).json as Answered).items, []);
});

for (const url of [
  '/api/v1/configmaps',
  '/api/v1/watch/configmaps',
  '/api/v1/watch/namespaces/default/configmaps',
  '/api/v1/watch/namespaces/default/configmaps/m0',
])
  test(`the path ${url} rejects DELETE, POST and PUT with 405`, async (t) => {
    const f = await withMaps(1);
    status(t, await f.ask({ method: 'DELETE', url }), 405, 'MethodNotAllowed');
    for (const method of ['POST', 'PUT'])
      status(t, await f.ask({ method, url, body: { metadata: { name: 'm0' } } }), 405, 'MethodNotAllowed');
    t.is((await f.ask({ method: 'GET', url: `${MAPS}/m0` })).status, 200);
  });
