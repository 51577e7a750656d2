/** Tests that a Service exported by one cluster is imported in the others, and that nearby endpoints are preferred. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { ENDPOINT_SLICES, NAMESPACES, NODES, SERVICES } from '#src/api/resources.ts';
import { clusters, createWeb, NAMESPACE, type Cluster } from './clusters.ts';

const namespace = NAMESPACE;
const group = { group: 'multicluster.x-k8s.io', version: 'v1beta1' };
const EXPORTS = { ...group, resource: 'serviceexports' };
const IMPORTS = { ...group, resource: 'serviceimports' };

async function exportWeb({ run, admin }: Cluster): Promise<void> {
  const spec = { selector: { app: 'web' }, ports: [{ port: 80 }] };
  await run(admin.create(SERVICES, { metadata: { name: 'web', namespace }, spec } as KubeObject));
  await run(admin.create(EXPORTS, { metadata: { name: 'web', namespace } }));
}

test('an exported Service is imported in every cluster, and the import is deleted with the last export', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await b.run(b.admin.create(NODES, { metadata: { name: 'n' } }));
  await exportWeb(a);
  await createWeb(a, 2);
  await c.pass(8_000);
  const sources = async (): Promise<unknown[]> => {
    const { items } = await b.run(b.admin.list<EndpointSlice>(ENDPOINT_SLICES, { namespace }));
    return items.flatMap(({ metadata }) => metadata.labels?.['multicluster.kubernetes.io/source-cluster'] ?? []);
  };
  const service = await b.run(b.admin.get<Service>(SERVICES, 'web-clusterset', { namespace }));
  const imported = await b.run(b.admin.get<KubeObject & { spec: object }>(IMPORTS, 'web', { namespace }));
  t.like(imported.spec, { type: 'ClusterSetIP', ips: service.spec?.clusterIPs });
  t.deepEqual(await sources(), ['a']);
  t.like(b.tables.at(-1)?.outlets[0], { service: 'default/web', servicePort: 80, clusters: ['a'] });
  t.deepEqual(Object.keys(a.tables.at(-1)?.exported ?? {}), ['default/web']);

  await exportWeb(b);
  await createWeb(b, 1);
  await c.pass(8_000);
  t.deepEqual(await sources(), ['b'], 'its own endpoints are nearer');
  t.deepEqual(b.tables.at(-1)?.outlets, []);

  for (const { run, admin } of [a, b]) await run(admin.delete(EXPORTS, 'web', { namespace }));
  await c.pass(5_000);
  const left = await b.run(b.admin.list(SERVICES, { namespace }));
  t.deepEqual(
    left.items.map(({ metadata }) => metadata?.name),
    ['web'],
  );
  t.deepEqual((await b.run(b.admin.list(IMPORTS, { namespace }))).items, []);
});

const namesIn = async ({ run, admin }: Cluster): Promise<unknown[]> =>
  (await run(admin.list(SERVICES, { namespace }))).items.map(({ metadata }) => metadata?.name);

test('a manually deleted ServiceImport is recreated, and imports are deleted when the exporting cluster is removed, even under a new leader', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await exportWeb(b);
  await createWeb(b, 1);
  await c.pass(6_000);
  t.deepEqual(await namesIn(a), ['web-clusterset']);
  await a.run(a.admin.delete(SERVICES, 'web-clusterset', { namespace }));
  await c.pass(6_000);
  t.deepEqual(await namesIn(a), ['web-clusterset']);
  a.leadAnew();
  c.remove('b');
  await c.pass(6_000);
  t.deepEqual(await namesIn(a), []);
  t.deepEqual((await a.run(a.admin.list(IMPORTS, { namespace }))).items, []);
  t.is(a.tables.at(-1), undefined, 'no relay is needed');
});

test("a user's Service with the name of an import is left unchanged and does not block other imports", async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const own = { metadata: { name: 'a-clusterset', namespace }, spec: { ports: [{ port: 1 }] } } as KubeObject;
  await a.run(a.admin.create(SERVICES, own));
  for (const name of ['a', 'web']) {
    const spec = { selector: { app: 'web' }, ports: [{ port: 80 }] };
    await b.run(b.admin.create(SERVICES, { metadata: { name, namespace }, spec } as KubeObject));
    await b.run(b.admin.create(EXPORTS, { metadata: { name, namespace } }));
  }
  await c.pass(6_000);
  t.deepEqual(await namesIn(a), ['a-clusterset', 'web-clusterset']);
  const { spec } = await a.run(a.admin.get<Service>(SERVICES, 'a-clusterset', { namespace }));
  t.is(spec?.ports?.[0]?.port, 1);
});

test('an imported headless Service lists the endpoints of all clusters, each with a locally reachable address', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await b.run(b.admin.create(NODES, { metadata: { name: 'n' } }));
  for (const [{ run, admin }, ip] of [
    [a, '10.64.0.2'],
    [b, '10.64.0.3'],
  ] as const) {
    const spec = { clusterIP: 'None', ports: [{ name: 'db', port: 5432 }] };
    await run(admin.create(SERVICES, { metadata: { name: 'db', namespace }, spec } as KubeObject));
    const slice = {
      metadata: { name: 'db-x', namespace, labels: { 'kubernetes.io/service-name': 'db' } },
      addressType: 'IPv4',
      endpoints: [{ addresses: [ip], hostname: 'db-0', conditions: { ready: true } }],
      ports: [{ name: 'db', port: 5432, protocol: 'TCP' }],
    };
    await run(admin.create(ENDPOINT_SLICES, slice as KubeObject));
    await run(admin.create(EXPORTS, { metadata: { name: 'db', namespace } }));
  }
  await c.pass(10_000);
  const { items: services } = await b.run(b.admin.list<Service>(SERVICES, { namespace }));
  const way = services.find(({ metadata }) => metadata.name?.startsWith('db-a-db-0-'));
  const found = async (): Promise<Record<string, string[]>> => {
    const { items } = await b.run(b.admin.list<EndpointSlice>(ENDPOINT_SLICES, { namespace }));
    const ofDb = items.filter(({ metadata }) => metadata.labels?.['kubernetes.io/service-name'] === 'db-clusterset');
    return Object.fromEntries(
      ofDb.map(({ metadata, endpoints }) => [
        metadata.labels?.['multicluster.kubernetes.io/source-cluster'],
        (endpoints ?? []).map(({ hostname, addresses: [ip] }) => `${hostname} ${ip}`),
      ]),
    );
  };
  t.truthy(way?.spec?.clusterIP);
  t.deepEqual(await found(), { a: [`db-0 ${way?.spec?.clusterIP}`], b: ['db-0 10.64.0.3'] });
  const outlet = b.tables.at(-1)?.outlets[0];
  t.like(outlet, { service: 'default/db/db-0', servicePort: 5432, clusters: ['a'] });
  t.deepEqual(a.tables.at(-1)?.exported, { 'default/db/db-0': { ip: '10.64.0.2', ports: [5432], udpPorts: [] } });

  await a.run(a.admin.delete(EXPORTS, 'db', { namespace }));
  await c.pass(6_000);
  t.deepEqual(await found(), { b: ['db-0 10.64.0.3'] });
  t.deepEqual(new Set(await namesIn(b)), new Set(['db', 'db-clusterset']));
});

test('each imported Service port gets its own local relay port, even when many Services are exported at once', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await b.run(b.admin.create(NODES, { metadata: { name: 'n' } }));
  await createWeb(a, 1);
  const names = ['one', 'two', 'three', 'four'];
  for (const name of names) {
    const ports = [
      { port: 80, name: 'x' },
      { port: 53, name: 'y', protocol: 'UDP' },
    ];
    const spec = { selector: { app: 'web' }, ports };
    await a.run(a.admin.create(SERVICES, { metadata: { name, namespace }, spec } as KubeObject));
    await a.run(a.admin.create(EXPORTS, { metadata: { name, namespace } }));
    await c.pass(250);
  }
  await c.pass(8_000);
  const outletsNow = (): string[] =>
    (b.tables.at(-1)?.outlets ?? []).map(({ port, service, servicePort }) => `${port} ${service} ${servicePort}`);
  const before = outletsNow();
  t.is(new Set(before.map((one) => one.split(' ')[0])).size, 2 * names.length);
  // Give two Service ports the same local relay port (outlet), as an earlier release could.
  const annotations = { 'kontiki/outlets': JSON.stringify({ 'TCP/80': 21_000, 'UDP/53': 21_000 }) };
  await b.run(
    b.admin.patch(SERVICES, 'two-clusterset', { type: 'merge', body: { metadata: { annotations } } }, { namespace }),
  );
  b.leadAnew();
  await c.pass(8_000);
  t.is(new Set(outletsNow().map((one) => one.split(' ')[0])).size, 2 * names.length);
});

test('an exported UDP port is routed through the relays like a TCP port', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  await b.run(b.admin.create(NODES, { metadata: { name: 'n' } }));
  const ports = [
    { name: 'udp', port: 53, protocol: 'UDP' },
    { name: 'tcp', port: 53 },
  ];
  const spec = { selector: { app: 'web' }, ports };
  await a.run(a.admin.create(SERVICES, { metadata: { name: 'web', namespace }, spec } as KubeObject));
  await a.run(a.admin.create(EXPORTS, { metadata: { name: 'web', namespace } }));
  await createWeb(a, 1);
  await c.pass(8_000);
  const outlets = b.tables.at(-1)?.outlets ?? [];
  t.deepEqual(
    outlets.map(({ protocol = 'TCP', servicePort }) => `${protocol} ${servicePort}`),
    ['UDP 53', 'TCP 53'],
  );
  const { items } = await b.run(b.admin.list<EndpointSlice>(ENDPOINT_SLICES, { namespace }));
  t.deepEqual(
    items[0]?.ports?.map(({ protocol, port }) => `${protocol} ${port}`),
    outlets.map(({ protocol = 'TCP', port }) => `${protocol} ${port}`),
  );
  t.like(a.tables.at(-1)?.exported['default/web'], { ports: [53], udpPorts: [53] });
});

test('a Service is imported into a propagated namespace, but not into an unrelated namespace of the same name', async (t) => {
  const c = await clusters(t, ['a', 'b', 'c']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  const third = c.by['c']!;
  const shop = 'shop';
  const ports = { spec: { ports: [{ port: 80 }] } };
  for (const { run, admin } of [a, third]) await run(admin.create(NAMESPACES, { metadata: { name: shop } }));
  // An object propagated from `a` creates the namespace in `b`.
  const policies = { group: 'policy.karmada.io', version: 'v1alpha1', resource: 'propagationpolicies' };
  const placement = { clusterAffinity: { clusterNames: ['a', 'b'] } };
  const policy = {
    metadata: { name: 'web' },
    spec: { resourceSelectors: [{ apiVersion: 'v1', kind: 'Service' }], placement },
  };
  await a.run(a.admin.create(policies, policy as KubeObject, { namespace: shop }));
  await a.run(a.admin.create(SERVICES, { metadata: { name: 'web' }, ...ports } as KubeObject, { namespace: shop }));
  await c.pass(5_000);
  await b.run(b.admin.create(EXPORTS, { metadata: { name: 'web' } }, { namespace: shop }));
  await c.pass(8_000);
  const imported = async ({ run, admin }: Cluster): Promise<number> =>
    (await run(admin.list(IMPORTS, { namespace: shop }))).items.length;
  t.deepEqual([await imported(a), await imported(b), await imported(third)], [1, 1, 0]);
  const events = { group: '', version: 'v1', resource: 'events' };
  const { items } = await third.run(third.admin.list<KubeObject & { message: string }>(events));
  t.true(items.some(({ message }) => message.includes("'kontiki federation accept --namespace shop'")));
});
