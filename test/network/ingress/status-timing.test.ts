/** Tests that Gateways, routes and Ingresses get their status however writes are timed, and whatever fails for others. */
import test from 'ava';
import { ApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';
import { createPrng } from '#src/sim/random.ts';
import type { Gateway, HttpRoute } from '#src/network/ingress/gateway/objects.ts';
import { brief, gatewayLab, GATEWAYS, NODES, ref, ROUTES, SERVICES } from '#test/support/gateway-lab.ts';

const namespace = 'default';
const INGRESSES = ref('ingresses', 'networking.k8s.io');
const HEALTHY = 'Accepted True Accepted, ResolvedRefs True ResolvedRefs';
type Lab = Awaited<ReturnType<typeof gatewayLab>>;

const slowUpdates =
  (delayMs: number) =>
  (client: Client, clock: Clock): Client => ({
    ...client,
    async update(resource, object, options) {
      await pause(clock, delayMs);
      return await client.update(resource, object, options);
    },
  });

/** Refuses every write of the objects whose name starts with `denied`, as an admission policy would. */
function denying(client: Client): Client {
  const admit = ({ metadata }: KubeObject): void => {
    if (metadata?.name?.startsWith('denied')) throw new ApiError(403, 'Forbidden', 'denied by a policy');
  };
  return {
    ...client,
    async create(resource, object, options) {
      admit(object);
      return await client.create(resource, object, options);
    },
    async update(resource, object, options) {
      admit(object);
      return await client.update(resource, object, options);
    },
  };
}

const createService = (c: Lab): Promise<unknown> => {
  const service = {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'web', namespace },
    spec: { ports: [{ port: 80 }] },
  };
  return c.run(c.admin.create(SERVICES, service));
};
const createRoute = (c: Lab, name: string, gateway: string): Promise<unknown> =>
  c.create('HTTPRoute', name, {
    parentRefs: [{ name: gateway }],
    rules: [{ backendRefs: [{ name: 'web', port: 80 }] }],
  });
const createGateway = (c: Lab, name: string): Promise<unknown> =>
  c.gateway(name, 'kontiki', { listeners: [{ name: 'web', port: 80, protocol: 'HTTP', hostname: `${name}.test` }] });

async function routeStatuses(c: Lab): Promise<Record<string, string>> {
  const { items } = await c.run(c.admin.list<HttpRoute>(ROUTES));
  return Object.fromEntries(
    items.map(({ metadata, status }) => [metadata.name, brief(status?.parents?.[0]?.conditions)]),
  );
}

test('Gateways, routes and their Service in any order and at any pace: each route is accepted and resolved', async (t) => {
  const c = await gatewayLab([], slowUpdates(20));
  await c.give();
  const prng = createPrng(1);
  const routes = ['a1', 'a2', 'a3', 'b1', 'b2', 'b3'];
  for (let round = 0; round < 12; round += 1) {
    const steps = [
      () => createService(c),
      ...['a', 'b'].map((name) => () => createGateway(c, name)),
      ...routes.map((name) => () => createRoute(c, name, name.slice(0, 1))),
    ];
    while (steps.length > 0) {
      await steps.splice(prng.below(steps.length), 1)[0]?.();
      await c.pass(prng.below(40));
    }
    await c.pass(2000);
    t.deepEqual(await routeStatuses(c), Object.fromEntries(routes.map((name) => [name, HEALTHY])), `round ${round}`);
    for (const name of routes) await c.run(c.admin.delete(ROUTES, name, { namespace }));
    for (const name of ['a', 'b']) await c.run(c.admin.delete(GATEWAYS, name, { namespace }));
    await c.run(c.admin.delete(SERVICES, 'web', { namespace }));
  }
});

test('a route that reports a missing Service is resolved when the Service is created later', async (t) => {
  const c = await gatewayLab();
  await c.give();
  await createGateway(c, 'a');
  await c.pass(2000);
  await createRoute(c, 'route', 'a');
  await c.pass(2000);
  t.deepEqual(await routeStatuses(c), { route: 'Accepted True Accepted, ResolvedRefs False BackendNotFound' });
  await createService(c);
  await c.pass(2000);
  t.deepEqual(await routeStatuses(c), { route: HEALTHY });
});

test('refused writes for one Gateway and its routes do not hold up the status of others', async (t) => {
  const c = await gatewayLab(['198.51.100.10-198.51.100.20'], denying);
  await c.give();
  await createService(c);
  for (const name of ['denied', 'other']) await createGateway(c, name);
  for (const name of ['denied-1', 'denied-2', 'other']) await createRoute(c, name, name.replace(/-.*/, ''));
  await c.pass(500);
  t.deepEqual(await routeStatuses(c), { 'denied-1': '', 'denied-2': '', other: HEALTHY });
  const { status } = await c.run(c.admin.get<Gateway>(GATEWAYS, 'other', { namespace }));
  t.regex(brief(status?.conditions), /^Accepted True/);
});

/** Creates an Ingress for one path of a host that all of them share. */
function createIngress(c: Lab, name: string): Promise<unknown> {
  const backend = { service: { name: 'web', port: { number: 80 } } };
  const spec = { rules: [{ host: 'a.test', http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }] };
  const ingress = { apiVersion: 'networking.k8s.io/v1', kind: 'Ingress', metadata: { name, namespace }, spec };
  return c.run(c.admin.create(INGRESSES, ingress));
}

const addressOfIngress = async (c: Lab, name: string): Promise<string | undefined> =>
  (await c.run(c.admin.get<Ingress>(INGRESSES, name, { namespace }))).status?.loadBalancer?.ingress?.[0]?.ip;

test("an Ingress follows its node's address after a rival for its path has come and gone", async (t) => {
  const c = await gatewayLab();
  for (const name of ['older', 'younger']) await createIngress(c, name);
  await c.pass(500);
  c.proxy.say({ type: 'listening', http: 80, https: 443 });
  await c.pass(2000);
  await c.run(c.admin.delete(INGRESSES, 'older', { namespace }));
  await c.pass(2000);
  const body = { status: { addresses: [{ type: 'InternalIP', address: '192.0.2.2' }] } };
  await c.run(c.admin.patch(NODES, 'n1', { type: 'merge', body }, { subresource: 'status' }));
  await c.pass(2000);
  t.is(await addressOfIngress(c, 'younger'), '192.0.2.2');
});

test('refused writes for some Ingresses do not hold up the status of others', async (t) => {
  const c = await gatewayLab([], denying);
  for (const name of ['denied-1', 'denied-2', 'denied-3', 'denied-4', 'other']) await createIngress(c, name);
  await c.pass(500);
  c.proxy.say({ type: 'listening', http: 80, https: 443 });
  await c.pass(500);
  t.is(await addressOfIngress(c, 'other'), '192.0.2.1');
});
