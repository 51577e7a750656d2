/**
 * Test fixture: the node's Ingress controller in virtual time. The API is real; the proxy and the certificate authority
 * are fakes.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Acme, AcmeProgress, AcmeRenewal, AcmeSettings } from '#src/base/ports/acme.ts';
import { createServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import { createIngressController } from '#src/network/ingress/ingress.ts';
import type { MessageToIngressProxy } from '#src/network/ingress/messages.ts';
import { applyRoutingEntryChanges, emptyKeyedRoutingTable, flattenRoutingTable } from '#src/network/ingress/parts.ts';
import type { IngressRoute, RoutingTable } from '#src/network/ingress/route.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Http } from '#src/base/ports/http.ts';
import { createMissingObjects } from '#src/server/registry/first-objects.ts';
import { createSimCrypto } from '#src/sim/crypto.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { KontikiError } from '#src/base/errors.ts';
import { definitions } from '../../.build/generators/gateway-api/definitions.ts';
import { controlPlane } from './control-plane.ts';
import { usualAnswersInMemory } from './usual-answers.ts';

const NODES = { group: '', version: 'v1', resource: 'nodes' };
const EVENTS = { group: '', version: 'v1', resource: 'events' };
export const SECRETS = { group: '', version: 'v1', resource: 'secrets' };
export const INGRESSES = { group: 'networking.k8s.io', version: 'v1', resource: 'ingresses' };
export const GATEWAYS = { group: 'gateway.networking.k8s.io', version: 'v1', resource: 'gateways' };
export const HTTP_ROUTES = { group: 'gateway.networking.k8s.io', version: 'v1', resource: 'httproutes' };
export const CONFIG_MAPS = { group: '', version: 'v1', resource: 'configmaps' };
/** The lifetime of a certificate. It is short, because simulating days is slow with a whole control plane running. */
export const LIFE_MS = 3 * 3_600_000;
const DAY_MS = 86_400_000;

/** A fake ACME authority. Like a real one, it validates a name by requesting the challenge from the proxy. */
export interface PlayedAuthority {
  port: Acme;
  /** The accounts that were opened, and the orders that were placed. */
  opened: AcmeSettings[];
  orders: { names: readonly string[]; status: AcmeProgress['status']; isReported: boolean }[];
  /** The names that do not resolve to the proxy. */
  lost: Set<string>;
  isGone: boolean;
  /** The renewal window that the authority suggests, if any. */
  renewal: AcmeRenewal | undefined;
  /** How long the authority asks clients to wait while it is unavailable. */
  busyMs: number;
  /** A callback that runs while an order is being placed. */
  meanwhile: () => void;
}

function playAuthority(crypto: Crypto, ask: (url: string, host: string) => string | undefined): PlayedAuthority {
  const played: PlayedAuthority = {
    port: { open },
    opened: [],
    orders: [],
    lost: new Set(),
    isGone: false,
    renewal: undefined,
    busyMs: 0,
    meanwhile: () => undefined,
  };
  const orderAt = (url: string): PlayedAuthority['orders'][number] => {
    const found = played.orders[Number(url.split('/').at(-1))];
    if (found === undefined) throw new KontikiError('ACME_REFUSED', `there is no order ${url}`, 'never');
    return found;
  };
  async function open(settings: AcmeSettings) {
    if (played.isGone)
      throw new KontikiError('ACME_UNREACHABLE', 'nobody answers', 'later', { againMs: played.busyMs });
    played.opened.push(settings);
    return {
      renewal: async () => played.renewal,
      async order(names: readonly string[]) {
        played.meanwhile();
        const id = played.orders.push({ names, status: 'pending', isReported: false }) - 1;
        const challenges = names.map((host) => ({ host, token: `token-${id}`, text: `token-${id}.${host}` }));
        return { url: `https://ca.example/order/${id}`, challenges };
      },
      async validate(url: string) {
        const order = orderAt(url);
        order.isReported = true;
        const id = played.orders.indexOf(order);
        const path = `/.well-known/acme-challenge/token-${id}`;
        const isProved = order.names.every(
          (host) => !played.lost.has(host) && ask(path, host) === `token-${id}.${host}`,
        );
        order.status = isProved ? 'ready' : 'invalid';
      },
      async poll(url: string) {
        const { status, names } = orderAt(url);
        const problems = status === 'invalid' ? names.map((host) => ({ host, message: 'no such name' })) : [];
        return { status, problems };
      },
      async finalize(url: string) {
        orderAt(url).status = 'valid';
      },
      async download(url: string) {
        const authority = await crypto.createAuthority({ commonName: 'played', validityDays: 1 });
        const { publicKeyPem } = await crypto.generateKeyPair();
        const dnsNames = [...orderAt(url).names];
        const spec = {
          publicKeyPem,
          commonName: '',
          dnsNames,
          usages: ['server' as const],
          validityDays: LIFE_MS / DAY_MS,
        };
        return await crypto.issueCertificate(authority, spec);
      },
    };
  }
  return played;
}

/** Returns a fake proxy's copy of the routing table. While `isBusy` is set, the proxy does not acknowledge changes. */
export function playedTable(say: (message: object) => void) {
  const held = emptyKeyedRoutingTable();
  const played = {
    isBusy: false,
    now: (): RoutingTable => flattenRoutingTable(held),
    take(message: MessageToIngressProxy): void {
      if (message.type !== 'change') return;
      applyRoutingEntryChanges(held.routes, message.change.routes);
      applyRoutingEntryChanges(held.pools, message.change.pools);
      applyRoutingEntryChanges(held.certificates, message.change.certificates);
      applyRoutingEntryChanges(held.listeners, message.change.listeners);
      applyRoutingEntryChanges(held.clientTrusts, message.change.clientTrusts);
      if (!played.isBusy) say({ type: 'used' });
    },
  };
  return played;
}

/** Starts the fixture. `pool` lists the load balancer addresses, of which each Gateway gets one. */
export async function ingressLab(pool: string[] = []) {
  const plane = await controlPlane();
  const { admin, clock, log, registry, run } = plane;
  plane.replica.setTerm(1);
  const random = createSimRandom(createPrng(3));
  const crypto = createSimCrypto({ clock, prng: createPrng(4) });
  const tables = new Map<string, IngressRoute[]>();
  const answerAt = (node: string, path: string, host: string): string | undefined =>
    tables.get(node)?.find((route) => route.host === host && route.path.value === path)?.handling.answer?.text;
  const authority = playAuthority(crypto, (path, host) => answerAt('n1', path, host));

  /**
   * Adds a node with its own proxy; the returned `lead` makes it the leader. With `term`, it leads from its start and
   * sees Gateways only later.
   */
  async function addNode(name: string, address: string, term?: number) {
    let lead: (term: number | undefined) => void = () => undefined;
    let say: (message: object) => void = () => undefined;
    const companions: HelperProcesses = {
      logFile: (file) => file,
      folder: (name) => name,
      start(_, on) {
        say = on.message;
        const table = playedTable(on.message);
        return {
          send(message) {
            table.take(message as MessageToIngressProxy);
            tables.set(name, table.now().routes);
            if ((message as MessageToIngressProxy).type === 'listen')
              clock.after(10, () => on.message({ type: 'listening', http: 80, https: 443 }));
          },
          end: () => void tables.delete(name),
        };
      },
    };
    const http = {
      async fetch({ url, headers }: Parameters<Http['fetch']>[0]) {
        const { hostname, pathname } = new URL(url);
        const node = hostname === '192.0.2.1' ? 'n1' : 'n2';
        const text = answerAt(node, pathname, String(headers?.['host']));
        return { status: text === undefined ? 404 : 200, headers: {}, body: new TextEncoder().encode(text) };
      },
    } as Http;
    const status = {
      addresses: [{ type: 'InternalIP', address }],
      conditions: [{ type: 'Ready', status: 'True' }],
    };
    await run(admin.create<KubeObject>(NODES, { apiVersion: 'v1', kind: 'Node', metadata: { name } }));
    await run(admin.patch(NODES, name, { type: 'merge', body: { status } }, { subresource: 'status' }));
    const late: Client = {
      ...admin,
      async list(resource, options) {
        if (resource.resource === GATEWAYS.resource) await new Promise<void>((resolve) => clock.after(1000, resolve));
        return await admin.list(resource, options);
      },
    };
    const as = (user: string) => registry.clientFor({ user, groups: ['system:authenticated'] });
    const ingress = createIngressController({
      usualAnswers: usualAnswersInMemory(),
      clock,
      log,
      random,
      companions,
      crypto,
      pool,
      nodeName: name,
      host: address,
      client: as('system:ingress'),
      cache: createServerCache({ client: term === undefined ? admin : late, clock, log, random }),
      acme: { port: authority.port, http, client: as('system:ingress-certificates') },
      onLeadership(handle) {
        const before = lead;
        lead = (next) => {
          before(next);
          handle(next);
        };
        if (term !== undefined) handle(term);
        return () => undefined;
      },
    });
    ingress.start();
    await plane.pass(500);
    return { ingress, lead: (term: number | undefined) => lead(term), sayAsProxy: (message: object) => say(message) };
  }

  /** Installs the Gateway API CRDs that every cluster starts with. */
  async function addGatewayApi(): Promise<void> {
    await run(createMissingObjects(admin, definitions(), { isChecked: true }));
    const spec = { controllerName: 'kontiki/gateway' };
    const own = { apiVersion: `${GATEWAYS.group}/v1`, kind: 'GatewayClass', metadata: { name: 'kontiki' }, spec };
    await run(createMissingObjects(admin, [own as KubeObject]));
    await plane.pass(1000);
  }

  const namespaced = async <T extends KubeObject>(resource: typeof SECRETS, object: object): Promise<T> =>
    await run(admin.create<T>(resource, object as T));
  return {
    ...plane,
    authority,
    addNode,
    addGatewayApi,
    answerAt,
    routesAt: (node: string): IngressRoute[] => tables.get(node) ?? [],
    create: namespaced,
    secret: async (name: string, namespace = 'default'): Promise<Secret | undefined> =>
      (await run(admin.list<Secret>(SECRETS, { namespace }))).items.find(({ metadata }) => metadata.name === name),
    events: async (reason: string): Promise<string[]> =>
      (await run(admin.list<Event>(EVENTS))).items
        .filter((event) => event.reason === reason)
        .map(({ message }) => message ?? ''),
  };
}
