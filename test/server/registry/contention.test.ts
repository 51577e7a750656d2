/** Tests of concurrent writes whose clients set no precondition. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Http } from '#src/base/ports/http.ts';
import type { Write } from '#src/client/client.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';
import { core, DEPLOYMENTS, object, pod, PODS } from './admission/support.ts';

const MAPS = core('configmaps');
const DEFINITIONS = { group: 'apiextensions.k8s.io', version: 'v1', resource: 'customresourcedefinitions' };
const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));

test('100 concurrent patches of one object all take effect', async (t) => {
  const f = await apiFixture();
  await f.run(f.admin.create(MAPS, object('v1', 'ConfigMap', 'm')));
  const patch = (i: number) =>
    f.admin.patch(MAPS, 'm', { type: 'merge', body: { data: { [`k${i}`]: '' } } }, { namespace: 'default' });
  await f.run(Promise.all(times(100, patch)));
  const { data } = await f.run(f.admin.get<KubeObject & { data: object }>(MAPS, 'm', { namespace: 'default' }));
  t.is(Object.keys(data).length, 100);
});

test('40 CRDs of one group can be created concurrently', async (t) => {
  const f = await apiFixture();
  const versions = [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object' } } }];
  const definition = (i: number) => ({
    metadata: { name: `k${i}s.example.com` },
    spec: { group: 'example.com', scope: 'Namespaced', names: { plural: `k${i}s`, kind: `K${i}` }, versions },
  });
  t.is((await f.run(Promise.all(times(40, (i) => f.admin.create(DEFINITIONS, definition(i)))))).length, 40);
});

test('of concurrent updates from the same resourceVersion, one wins and the others get 409', async (t) => {
  const f = await apiFixture();
  const made = await f.run(f.admin.create(MAPS, object('v1', 'ConfigMap', 'm')));
  const outcomes = await f.run(
    Promise.allSettled(times(20, (i) => f.admin.update(MAPS, { ...made, data: { k: `${i}` } }))),
  );
  const codes = outcomes.map((one) => (one.status === 'fulfilled' ? 200 : (one.reason as { status: number }).status));
  t.deepEqual(codes, [200, ...times(19, () => 409)]);
});

const place = { namespace: 'default', name: 'x' };
const labels = { app: 'x' };
const RACES = 4;

/** Sets up a race: during the first few webhook reviews of a write by `slow`, `meanwhile` makes a competing write. */
async function racing(meanwhile: (f: ApiFixture, race: number) => Promise<unknown>) {
  let races = 0;
  const fetch: Http['fetch'] = async ({ body }) => {
    const { apiVersion, kind, request } = JSON.parse(new TextDecoder().decode(body as Uint8Array)) as KubeObject & {
      request: { uid: string; userInfo: { username: string } };
    };
    if (request.userInfo.username === 'slow' && races < RACES) await meanwhile(f, (races += 1));
    const review = { apiVersion, kind, response: { uid: request.uid, allowed: true } };
    return { status: 200, headers: {}, body: new TextEncoder().encode(JSON.stringify(review)) };
  };
  const f: ApiFixture = await apiFixture({ http: { fetch } as Http });
  const webhook = {
    name: 'a.example.com',
    clientConfig: { url: 'https://a.example.com' },
    sideEffects: 'None',
    admissionReviewVersions: ['v1'],
    rules: [{ operations: ['*'], apiGroups: ['*'], apiVersions: ['*'], resources: ['*/*'] }],
  };
  const hooks = { group: 'admissionregistration.k8s.io', version: 'v1', resource: 'mutatingwebhookconfigurations' };
  await f.run(f.admin.create(hooks, { metadata: { name: 'a' }, webhooks: [webhook] }));
  const slow = f.registry.clientFor({ user: 'slow', groups: ['system:masters'] });
  const write = async (one: Write) => {
    const [result] = await f.run(slow.batch([one], { fieldManager: 'slow', force: true }));
    return result?.ok === true ? 'written' : result?.error.message;
  };
  return { f, write, races: () => races };
}

const deployment = object('apps/v1', 'Deployment', 'x', {
  spec: { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: pod('x')['spec'] } },
});
const scale = object('autoscaling/v1', 'Scale', 'x', { spec: { replicas: 3 } });
const patchOf = (resource: typeof PODS, subresource: string, body: unknown, type = 'strategic') =>
  ({ verb: 'patch', resource, ...place, subresource, patch: { type, body } }) as Write;
const debugged = { spec: { ephemeralContainers: [{ name: 'debug', image: 'busybox' }] } };
const resized = { spec: { containers: [{ name: 'main', resources: { requests: { cpu: '2' } } }] } };

for (const [title, write] of Object.entries<Write>({
  'a patch': patchOf(DEPLOYMENTS, '', { spec: { replicas: 3 } }),
  'an update': { verb: 'update', resource: DEPLOYMENTS, object: deployment },
  'an apply': patchOf(DEPLOYMENTS, '', deployment, 'apply'),
  'a patch of scale': patchOf(DEPLOYMENTS, 'scale', { spec: { replicas: 3 } }),
  'an update of scale': { verb: 'update', resource: DEPLOYMENTS, subresource: 'scale', object: scale },
  'an apply of scale': patchOf(DEPLOYMENTS, 'scale', scale, 'apply'),
  'a patch of status': patchOf(PODS, 'status', { status: { message: 'a' } }),
  'a patch of ephemeralcontainers': patchOf(PODS, 'ephemeralcontainers', debugged),
  'a patch of resize': patchOf(PODS, 'resize', resized),
  'a binding': { verb: 'bind', ...place, uid: '', node: 'n1' },
  'an eviction': { verb: 'evict', ...place, eviction: {} },
  'a delete': { verb: 'delete', resource: PODS, ...place },
}))
  test(`${title} without a resourceVersion succeeds despite competing writes during its webhook call`, async (t) => {
    const resource = 'resource' in write ? write.resource : PODS;
    const race = await racing(({ admin }, number) =>
      admin.patch(resource, 'x', { type: 'merge', body: { metadata: { labels: { race: `${number}` } } } }, place),
    );
    const first = resource === PODS ? pod('x', {}, { resources: { requests: { cpu: '1' } } }) : deployment;
    await race.f.run(race.f.admin.create(resource, first));
    t.is(await race.write(write), 'written');
    t.true(race.races() > 0);
  });

test('a JSON patch of /scale fails its test operation when the replicas changed concurrently', async (t) => {
  const { f, write } = await racing(({ admin }) =>
    admin.patch(DEPLOYMENTS, 'x', { type: 'merge', body: { spec: { replicas: 5 } } }, place),
  );
  await f.run(f.admin.create(DEPLOYMENTS, deployment));
  const path = '/spec/replicas';
  const operations = [
    { op: 'test', path, value: 1 },
    { op: 'replace', path, value: 2 },
  ];
  t.not(await write(patchOf(DEPLOYMENTS, 'scale', operations, 'json')), 'written');
  t.like(await f.run(f.admin.get(DEPLOYMENTS, 'x', place)), { spec: { replicas: 5 } });
});

test('a server-side apply succeeds while others create and delete its object', async (t) => {
  const map = object('v1', 'ConfigMap', 'x');
  const { write } = await racing(({ admin }, number) =>
    number % 2 === 1 ? admin.create(MAPS, map) : admin.delete(MAPS, 'x', place),
  );
  t.is(await write(patchOf(MAPS, '', { ...map, data: { a: 'b' } }, 'apply')), 'written');
});
