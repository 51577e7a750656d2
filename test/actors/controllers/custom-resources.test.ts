import test from 'ava';
import { API_SERVICE_RECHECK_MS, API_SERVICE_RETRY_MS } from '#actors/controllers/api-services.ts';
import type { KubeObject } from '#src/api/object.ts';
import { CRD_CLEANUP_BATCH_OBJECTS } from '#actors/controllers/definitions.ts';
import { createControllers } from '#actors/controllers/controllers.ts';
import type { Client } from '#src/client/client.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const CRDS = { group: 'apiextensions.k8s.io', version: 'v1', resource: 'customresourcedefinitions' };
const WIDGETS = { group: 'example.com', version: 'v1', resource: 'widgets' };
const CONFIG_MAPS = { group: '', version: 'v1', resource: 'configmaps' };
const NAMESPACES = { group: '', version: 'v1', resource: 'namespaces' };

const DEFINITION = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'widgets.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Namespaced',
    names: { plural: 'widgets', kind: 'Widget' },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        schema: { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } },
      },
    ],
  },
} as KubeObject;

function widget(name: string, metadata: object = {}): KubeObject {
  return { apiVersion: 'example.com/v1', kind: 'Widget', metadata: { name, ...metadata } };
}

async function plane() {
  const c = await controlPlane();
  c.controllers.start(1);
  await c.pass(10_000);
  await c.run(c.admin.create(CRDS, DEFINITION));
  await c.pass(1_000);
  return c;
}

test('deleting a CRD deletes its custom resources, and waits for those with finalizers', async (t) => {
  const c = await plane();
  await c.run(c.admin.create(WIDGETS, widget('free'), { namespace: 'default' }));
  await c.run(c.admin.create(WIDGETS, widget('held', { finalizers: ['example.com/hold'] }), { namespace: 'default' }));
  await c.run(c.admin.delete(CRDS, 'widgets.example.com'));
  await c.pass(10_000);
  const left = await c.run(c.admin.list(WIDGETS, {}));
  t.deepEqual(
    left.items.map(({ metadata }) => metadata?.name),
    ['held'],
  );
  const going = await c.run(c.admin.get(CRDS, 'widgets.example.com'));
  t.like(
    (going as { status?: { conditions: { type: string; status: string }[] } }).status?.conditions.find(
      ({ type }) => type === 'Terminating',
    ),
    { status: 'True', reason: 'InstanceDeletionInProgress' },
  );
  const release = { type: 'merge' as const, body: { metadata: { finalizers: null } } };
  await c.run(c.admin.patch(WIDGETS, 'held', release, { namespace: 'default' }));
  await c.pass(20_000);
  await t.throwsAsync(c.run(c.admin.get(CRDS, 'widgets.example.com')), { message: /not found/ });
  t.false(c.admin.kinds().some((kind) => kind.resource === 'widgets'));
  await c.run(c.admin.create(CRDS, DEFINITION));
  t.is((await c.run(c.admin.list(WIDGETS, {}))).items.length, 0);
  c.controllers.close();
});

test('custom resources with finalizers do not block the deletion of the other objects of a deleted CRD', async (t) => {
  const c = await plane();
  const held = Array.from({ length: CRD_CLEANUP_BATCH_OBJECTS + 1 }, (_, at) =>
    widget(`held-${at}`, { finalizers: ['example.com/hold'] }),
  );
  const create = (object: KubeObject) => ({ verb: 'create' as const, resource: WIDGETS, namespace: 'default', object });
  await c.run(c.admin.batch([...held, widget('last')].map(create)));
  await c.run(c.admin.delete(CRDS, 'widgets.example.com'));
  await c.pass(2_000);
  const { items } = await c.run(c.admin.list(WIDGETS, {}));
  t.is(items.length, held.length);
  t.true(items.every(({ metadata }) => metadata?.deletionTimestamp !== undefined));
  c.controllers.close();
});

test('deleting a Namespace also deletes the custom resources in it', async (t) => {
  const c = await plane();
  const namespace = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'shop' } };
  await c.run(c.admin.create(NAMESPACES, namespace));
  await c.run(c.admin.create(WIDGETS, widget('a'), { namespace: 'shop' }));
  await c.run(c.admin.delete(NAMESPACES, 'shop'));
  await c.pass(30_000);
  t.is((await c.run(c.admin.list(WIDGETS, {}))).items.length, 0);
  await t.throwsAsync(c.run(c.admin.get(NAMESPACES, 'shop')), { message: /not found/ });
  c.controllers.close();
});

test('the garbage collector handles custom resources both as owners and as dependents', async (t) => {
  const c = await plane();
  const owner = await c.run(c.admin.create(WIDGETS, widget('owner'), { namespace: 'default' }));
  const reference = (of: KubeObject) => ({
    apiVersion: of.apiVersion ?? '',
    kind: of.kind ?? '',
    name: of.metadata?.name ?? '',
    uid: of.metadata?.uid ?? '',
  });
  const owned = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: 'owned', ownerReferences: [reference(owner)] },
  };
  const map = await c.run(c.admin.create(CONFIG_MAPS, owned, { namespace: 'default' }));
  const below = widget('below', { ownerReferences: [reference(map)] });
  await c.run(c.admin.create(WIDGETS, below, { namespace: 'default' }));
  await c.pass(5_000);
  t.is((await c.run(c.admin.list(WIDGETS, {}))).items.length, 2);
  await c.run(c.admin.delete(WIDGETS, 'owner', { namespace: 'default', propagationPolicy: 'Background' }));
  await c.pass(20_000);
  t.is((await c.run(c.admin.list(WIDGETS, {}))).items.length, 0);
  await t.throwsAsync(c.run(c.admin.get(CONFIG_MAPS, 'owned', { namespace: 'default' })), { message: /not found/ });
  c.controllers.close();
});

test('every served group version has an APIService, and that of a CRD is created and deleted with the CRD', async (t) => {
  const c = await plane();
  const services = { group: 'apiregistration.k8s.io', version: 'v1', resource: 'apiservices' };
  const names = async () => (await c.run(c.admin.list(services, {}))).items.map(({ metadata }) => metadata?.name);
  const before = await names();
  for (const name of ['v1.', 'v1.apps', 'v1.example.com']) t.true(before.includes(name), name);
  const remote = {
    apiVersion: 'apiregistration.k8s.io/v1',
    kind: 'APIService',
    metadata: { name: 'v1.elsewhere.example' },
    spec: {
      group: 'elsewhere.example',
      version: 'v1',
      groupPriorityMinimum: 1,
      versionPriority: 1,
      service: { namespace: 'default', name: 'nowhere' },
    },
  };
  await c.run(c.admin.create(services, remote as KubeObject));
  await c.pass(1_000);
  const judged = await c.run(c.admin.get(services, 'v1.elsewhere.example'));
  t.like((judged as { status?: { conditions: unknown[] } }).status?.conditions[0], {
    type: 'Available',
    status: 'False',
    reason: 'ServiceNotFound',
  });
  await c.run(c.admin.delete(CRDS, 'widgets.example.com'));
  await c.pass(20_000);
  t.false((await names()).includes('v1.example.com'));
  c.controllers.close();
});

test("an aggregated APIService's Available condition checks the Service, the port, the endpoints and then discovery", async (t) => {
  let problem: string | undefined = 'failing or missing response from https://x: no';
  const c = await controlPlane({}, { checkApiService: async () => await Promise.resolve(problem) });
  c.controllers.start(1);
  await c.pass(1_000);
  const services = { group: 'apiregistration.k8s.io', version: 'v1', resource: 'apiservices' };
  const spec = { group: 'elsewhere.example', version: 'v1', groupPriorityMinimum: 1, versionPriority: 1 };
  const remote = {
    apiVersion: 'apiregistration.k8s.io/v1',
    kind: 'APIService',
    metadata: { name: 'v1.elsewhere.example' },
    spec: { ...spec, service: { namespace: 'default', name: 'there' } },
  };
  await c.run(c.admin.create(services, remote as KubeObject));
  const told = async (ms = 1_000): Promise<string[]> => {
    await c.pass(ms);
    const { status } = (await c.run(c.admin.get(services, 'v1.elsewhere.example'))) as unknown as {
      status: { conditions: { status: string; reason: string; message: string }[] };
    };
    const [condition] = status.conditions;
    return [condition?.status ?? '', condition?.reason ?? '', condition?.message ?? ''];
  };
  const where = 'service/there in "default"';
  t.deepEqual(await told(), ['False', 'ServiceNotFound', `${where} is not present`]);
  const SERVICES = { group: '', version: 'v1', resource: 'services' };
  const service = (port: number): KubeObject =>
    ({ metadata: { name: 'there' }, spec: { ports: [{ name: 'api', port, targetPort: 8443 }] } }) as KubeObject;
  await c.run(c.admin.create(SERVICES, service(80), { namespace: 'default' }));
  t.deepEqual(await told(), ['False', 'ServicePortError', `${where} is not listening on port 443`]);
  const ports = { type: 'merge' as const, body: { spec: service(443)['spec' as never] } };
  await c.run(c.admin.patch(SERVICES, 'there', ports, { namespace: 'default' }));
  t.deepEqual(await told(), ['False', 'EndpointsNotFound', `cannot find endpoints for ${where}`]);
  const SLICES = { group: 'discovery.k8s.io', version: 'v1', resource: 'endpointslices' };
  const slice = {
    metadata: { name: 'there-1', labels: { 'kubernetes.io/service-name': 'there' } },
    addressType: 'IPv4',
    endpoints: [{ addresses: ['10.244.0.9'], conditions: { ready: false } }],
    ports: [{ name: 'api', port: 8443 }],
  };
  await c.run(c.admin.create(SLICES, slice as KubeObject, { namespace: 'default' }));
  t.deepEqual(await told(), [
    'False',
    'MissingEndpoints',
    `endpoints for ${where} have no addresses with port name "api"`,
  ]);
  const endpoints = [{ addresses: ['10.244.0.9'], conditions: { ready: true } }];
  const ready = { type: 'merge' as const, body: { endpoints } };
  await c.run(c.admin.patch(SLICES, 'there-1', ready, { namespace: 'default' }));
  t.deepEqual(await told(), ['False', 'FailedDiscoveryCheck', problem]);
  // Nothing changes in the store when the aggregated API server comes up or goes down.
  problem = undefined;
  t.deepEqual(await told(API_SERVICE_RETRY_MS + 1_000), ['True', 'Passed', 'all checks passed']);
  problem = 'gone';
  t.deepEqual(await told(API_SERVICE_RECHECK_MS + 1_000), ['False', 'FailedDiscoveryCheck', 'gone']);
  c.controllers.close();
});

test('a new leader orphans custom resources that it has not listed yet, instead of deleting them', async (t) => {
  const c = await plane();
  const place = { namespace: 'default' };
  const map = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'owner' } };
  const { metadata } = await c.run(c.admin.create<KubeObject>(CONFIG_MAPS, map, place));
  const ownerReferences = [{ apiVersion: 'v1', kind: 'ConfigMap', name: 'owner', uid: metadata?.uid ?? '' }];
  await c.run(c.admin.create(WIDGETS, widget('kept', { ownerReferences }), place));
  c.controllers.close();
  await c.run(c.admin.delete(CONFIG_MAPS, 'owner', { ...place, propagationPolicy: 'Orphan' }));

  const client = c.registry.clientFor({ user: 'system:kube-controller-manager', groups: ['system:authenticated'] });
  const slow: Client = {
    ...client,
    async list(resource, options) {
      if (resource.resource === 'widgets') await new Promise<void>((resolve) => void c.clock.after(5_000, resolve));
      return (await client.list(resource, options)) as never;
    },
  };
  const random = createSimRandom(createPrng(9));
  const next = createControllers({ client: slow, clock: c.clock, log: c.log, random });
  next.start(1);
  await c.pass(20_000);
  await t.throwsAsync(c.run(c.admin.get(CONFIG_MAPS, 'owner', place)), { message: /not found/ });
  const kept = await c.run(c.admin.get(WIDGETS, 'kept', place));
  t.deepEqual(kept.metadata?.ownerReferences ?? [], []);
  next.close();
});
