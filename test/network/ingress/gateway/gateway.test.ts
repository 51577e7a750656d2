/**
 * Tests of the node's Gateway controller: which objects it watches, what it sends to the proxy, and which statuses it
 * writes. The proxy is a fake; the API is real.
 */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { createServerCache } from '#src/client/cache.ts';
import type { Gateway, GatewayClass, HttpRoute } from '#src/network/ingress/gateway/objects.ts';
import { createIngressController } from '#src/network/ingress/ingress.ts';
import type { MessageToIngressProxy } from '#src/network/ingress/messages.ts';
import type { RoutingTable } from '#src/network/ingress/route.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { createSimCrypto } from '#src/lab/sim/crypto.ts';
import { createPrng, createSimRandom } from '#src/lab/sim/random.ts';
import { definitions } from '#test/scripts/gateway-api/definitions.ts';
import { controlPlane } from '#test/support/control-plane.ts';
import { playedTable } from '#test/support/ingress-lab.ts';

const namespace = 'default';
const GROUP = 'gateway.networking.k8s.io';
const ref = (resource: string, group = '') => ({ group, version: 'v1', resource });
const NODES = ref('nodes');
const SERVICES = ref('services');
const SLICES = ref('endpointslices', 'discovery.k8s.io');
const [CLASSES, GATEWAYS, ROUTES] = ['gatewayclasses', 'gateways', 'httproutes'].map((one) => ref(one, GROUP)) as [
  ReturnType<typeof ref>,
  ReturnType<typeof ref>,
  ReturnType<typeof ref>,
];

async function lab(pool: string[] = []) {
  const plane = await controlPlane();
  const { admin, clock, log, registry, run } = plane;
  plane.replica.setTerm(1);
  const random = createSimRandom(createPrng(3));
  const proxy: { table: RoutingTable | undefined; say: (message: object) => void; isRunning: boolean } = {
    table: undefined,
    say: () => undefined,
    isRunning: false,
  };
  const companions: HelperProcesses = {
    logFile: (name) => name,
    folder: (name) => name,
    start(_, on) {
      Object.assign(proxy, { say: on.message, isRunning: true });
      const table = playedTable(on.message);
      return {
        send(message) {
          table.take(message as MessageToIngressProxy);
          proxy.table = table.now();
        },
        end: () => void (proxy.isRunning = false),
      };
    },
  };
  const status = {
    addresses: [{ type: 'InternalIP', address: '192.0.2.1' }],
    conditions: [{ type: 'Ready', status: 'True' }],
  };
  await run(admin.create<KubeObject>(NODES, { apiVersion: 'v1', kind: 'Node', metadata: { name: 'n1' } }));
  await run(admin.patch(NODES, 'n1', { type: 'merge', body: { status } }, { subresource: 'status' }));
  const make = () =>
    createIngressController({
      clock,
      log,
      random,
      companions,
      pool,
      nodeName: 'n1',
      host: '192.0.2.1',
      client: registry.clientFor({ user: 'system:ingress', groups: ['system:authenticated'] }),
      cache: createServerCache({ client: admin, clock, log, random }),
      crypto: createSimCrypto({ clock, prng: createPrng(4) }),
      onLeadership(handle) {
        handle(1);
        return () => undefined;
      },
    });
  let ingress = make();
  ingress.start();
  await plane.pass(500);
  const restart = (): void => {
    ingress.stop(true);
    proxy.table = undefined;
    ingress = make();
    ingress.start();
  };
  const give = async (): Promise<void> => {
    await run(createMissingObjects(admin, definitions(), { isChecked: true }));
    const metadata = { name: 'kontiki' };
    const own = {
      apiVersion: `${GROUP}/v1`,
      kind: 'GatewayClass',
      metadata,
      spec: { controllerName: 'kontiki/gateway' },
    };
    await run(createMissingObjects(admin, [own as KubeObject]));
    await plane.pass(1000);
  };
  const create = (kind: string, name: string, spec: object): Promise<KubeObject> => {
    const object = { apiVersion: `${GROUP}/v1`, kind, metadata: { name, namespace }, spec } as KubeObject;
    return run(admin.create(ref(`${kind.toLowerCase()}s`, GROUP), object));
  };
  const gateway = (name: string, gatewayClassName = 'kontiki', more: object = {}) =>
    create('Gateway', name, { gatewayClassName, listeners: [{ name: 'web', port: 80, protocol: 'HTTP' }], ...more });
  return { ...plane, proxy, give, create, gateway, restart };
}

const brief = (conditions: { type: string; status: string; reason: string }[] | undefined): string =>
  (conditions ?? []).map(({ type, status, reason }) => `${type} ${status} ${reason}`).join(', ');

test("Kontiki's GatewayClass is accepted, and only its Gateways start a proxy and get their addresses in the status", async (t) => {
  const c = await lab();
  await c.give();
  const { status } = await c.run(c.admin.get<GatewayClass>(CLASSES, 'kontiki'));
  t.is(brief(status?.conditions), 'Accepted True Accepted, SupportedVersion True SupportedVersion');
  t.true(status?.supportedFeatures?.some(({ name }) => name === 'HTTPRoute'));
  await c.gateway('theirs', 'nginx');
  await c.pass(500);
  t.false(c.proxy.isRunning);

  await c.gateway('web');
  await c.create('HTTPRoute', 'web', { parentRefs: [{ name: 'web' }], rules: [{}] });
  await c.pass(500);
  t.true(c.proxy.isRunning);
  c.proxy.say({ type: 'listening', http: 10_080, https: 10_443 });
  await c.pass(2000);
  t.like(c.proxy.table?.listeners?.[0], { id: 'default/web/web', port: 10_080, publicPort: 80 });
  const web = await c.run(c.admin.get<Gateway>(GATEWAYS, 'web', { namespace }));
  t.deepEqual(web.status?.addresses, [{ type: 'IPAddress', value: '192.0.2.1' }]);
  t.is(
    brief(web.status?.conditions),
    'Accepted True Accepted, Programmed True Programmed, ResolvedRefs True ResolvedRefs',
  );
  t.is(web.status?.listeners?.[0]?.attachedRoutes, 1);
  const route = await c.run(c.admin.get<HttpRoute>(ROUTES, 'web', { namespace }));
  t.is(brief(route.status?.parents?.[0]?.conditions), 'Accepted True Accepted, ResolvedRefs True ResolvedRefs');
  const theirs = await c.run(c.admin.get<Gateway>(GATEWAYS, 'theirs', { namespace }));
  t.is(theirs.status?.conditions?.[0]?.status, 'Unknown');

  const before = c.admin.revision();
  await c.pass(10_000);
  t.is(c.admin.revision(), before, 'nothing is written again');
  await c.run(c.admin.delete(GATEWAYS, 'web', { namespace }));
  await c.pass(500);
  t.false(c.proxy.isRunning);
});

test('after a node restart, the first routing table keeps the Gateways on their former ports for the new proxy to take over', async (t) => {
  const c = await lab();
  await c.give();
  await c.gateway('web');
  await c.pass(500);
  c.proxy.say({ type: 'listening', http: 10_080, https: 10_443 });
  await c.pass(2000);
  c.restart();
  for (let ms = 0; ms < 2000 && c.proxy.table === undefined; ms += 1) await c.pass(1);
  t.like(c.proxy.table?.listeners?.[0], { id: 'default/web/web', port: 10_080 });
});

test('with an address pool, each Gateway gets its own Service, which targets ports that the proxies listen on', async (t) => {
  const c = await lab(['198.51.100.10-198.51.100.20']);
  await c.give();
  for (const name of ['one', 'two'])
    await c.gateway(name, 'kontiki', { infrastructure: { labels: { team: 'a' }, annotations: { note: 'b' } } });
  await c.pass(500);
  c.proxy.say({ type: 'listening', http: 80, https: 443 });
  await c.pass(2000);
  const services = (await c.run(c.admin.list<Service>(SERVICES, { namespace }))).items;
  const own = services.filter(({ metadata }) => metadata.labels?.[`${GROUP}/gateway-name`] !== undefined);
  t.deepEqual(
    own.map(({ metadata, spec }) => [
      metadata.name,
      metadata.labels?.['team'],
      metadata.annotations?.['note'],
      spec?.ports?.[0]?.targetPort,
    ]),
    [
      ['one-gateway', 'a', 'b', 20_000],
      ['two-gateway', 'a', 'b', 20_001],
    ],
  );
  t.deepEqual(
    c.proxy.table?.listeners?.map(({ port, publicPort }) => [port, publicPort]),
    [
      [20_000, 80],
      [20_001, 80],
    ],
  );
  const node = await c.run(c.admin.get<Node>(NODES, 'n1'));
  t.is(node.metadata.annotations?.['kontiki/gateway-ports'], '20000,20001');
  const { items } = await c.run(c.admin.list<EndpointSlice>(SLICES, { namespace }));
  t.deepEqual(
    items.map(({ endpoints, ports }) => [endpoints?.[0]?.addresses, ports?.[0]?.port]),
    [
      [['192.0.2.1'], 20_000],
      [['192.0.2.1'], 20_001],
    ],
  );
  const status = async (): Promise<Gateway['status']> =>
    (await c.run(c.admin.get<Gateway>(GATEWAYS, 'one', { namespace }))).status;
  t.regex(brief((await status())?.conditions), /Programmed False AddressNotAssigned/);
  const ingress = [{ ip: '198.51.100.10' }];
  await c.run(
    c.admin.patch(
      SERVICES,
      'one-gateway',
      { type: 'merge', body: { status: { loadBalancer: { ingress } } } },
      { namespace, subresource: 'status' },
    ),
  );
  await c.pass(1000);
  t.regex(brief((await status())?.conditions), /Programmed True Programmed/);
  t.deepEqual((await status())?.addresses, [{ type: 'IPAddress', value: '198.51.100.10' }]);
  const before = c.admin.revision();
  await c.pass(10_000);
  t.is(c.admin.revision(), before, 'nothing is written again');

  c.proxy.say({ type: 'listeners', problems: { 20_000: 'another program is using it' } });
  await c.pass(1000);
  t.regex(brief((await status())?.conditions), /^Accepted False ListenersNotValid, Programmed False Invalid/);
  const slice = await c.run(c.admin.get<EndpointSlice>(SLICES, 'one-gateway-nodes', { namespace }));
  t.deepEqual(slice.endpoints, []);
  t.true(
    c.proxy.table?.listeners?.some(({ port }) => port === 20_000),
    'the proxy goes on trying',
  );
});

test('Gateways are watched again after their CRD is deleted and recreated', async (t) => {
  const c = await lab();
  await c.give();
  const ofDefinitions = ref('customresourcedefinitions', 'apiextensions.k8s.io');
  await c.run(c.admin.delete(ofDefinitions, `gateways.${GROUP}`));
  // No controller runs here that would remove the finalizer.
  await c.run(
    c.admin.patch(ofDefinitions, `gateways.${GROUP}`, { type: 'merge', body: { metadata: { finalizers: null } } }),
  );
  await c.pass(1000);
  await c.give();
  await c.gateway('web');
  await c.pass(1000);
  t.true(c.proxy.isRunning);
});
