/** Test fixture: a node's Gateway controller in virtual time. The API is real; the test speaks for the proxy. */
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';
import type { KubeObject } from '#src/api/object.ts';
import { createServerCache } from '#src/client/cache.ts';
import { createIngressController } from '#src/network/ingress/ingress.ts';
import type { MessageToIngressProxy } from '#src/network/ingress/messages.ts';
import type { RoutingTable } from '#src/network/ingress/route.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { definitions } from '../../.build/generators/gateway-api/definitions.ts';
import { controlPlane, holding } from './control-plane.ts';
import { playedTable } from './ingress-lab.ts';
import { usualAnswersInMemory } from './usual-answers.ts';

const namespace = 'default';
export const GROUP = 'gateway.networking.k8s.io';
export const ref = (resource: string, group = '') => ({ group, version: 'v1', resource });
export const NODES = ref('nodes');
export const SERVICES = ref('services');
export const SLICES = ref('endpointslices', 'discovery.k8s.io');
export const CLASSES = ref('gatewayclasses', GROUP);
export const GATEWAYS = ref('gateways', GROUP);
export const ROUTES = ref('httproutes', GROUP);

/** Starts the fixture. `pool` lists the addresses of load balancers; `wrap` replaces the client that the controller writes with. */
export async function gatewayLab(pool: string[] = [], wrap = (client: Client, _clock: Clock): Client => client) {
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
      usualAnswers: usualAnswersInMemory(),
      clock,
      log,
      random,
      companions,
      pool,
      nodeName: 'n1',
      host: '192.0.2.1',
      client: wrap(registry.clientFor({ user: 'system:ingress', groups: ['system:authenticated'] }), clock),
      cache: createServerCache({ client: holding(admin, plane.behind, clock), clock, log, random }),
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

export const brief = (conditions: { type: string; status: string; reason: string }[] | undefined): string =>
  (conditions ?? []).map(({ type, status, reason }) => `${type} ${status} ${reason}`).join(', ');
