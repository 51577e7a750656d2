/**
 * Turns Gateways and their routes into their part of the proxies' routing table, and into findings about each object.
 * Pure.
 * Read next: listeners.ts, rules.ts; ../route.ts (the result), status.ts (how the findings are reported).
 */
import { nothingHeld, sorted, tableIn, type Held, type Kind } from '../parts.ts';
import type { Listener, Table } from '../route.ts';
import { attach, type Attachment } from './attach.ts';
import { policiesOf, type PolicyState } from './backend-tls-policies.ts';
import type { GatewayFacts, Refusal } from './facts.ts';
import { grantsOf } from './grants.ts';
import { isServed, listenersOf, type ListenerState, opensTls, proxyPortFor, setsOf, strangersOf } from './listeners.ts';
import { createBackends } from './backends.ts';
import { type AnyRoute, byAge, type Gateway, keyOf, type ListenerSet, nameOf } from './objects.ts';
import { rankOf, rulesOf, type Draft, type Ruled } from './rules.ts';

export interface GatewayState {
  gateway: Gateway;
  /** The reason why no listener of the Gateway is served. */
  refused?: Refusal;
  unresolved?: Refusal;
  /** The Gateway's own listeners. */
  listeners: ListenerState[];
  sets: SetState[];
}

export interface SetState {
  set: ListenerSet;
  /** True if the Gateway accepts listeners from the ListenerSet's namespace. */
  isAdmitted: boolean;
  listeners: ListenerState[];
}

export interface RouteState extends Pick<Ruled, 'unresolved' | 'dropped'> {
  route: AnyRoute;
  attachments: Attachment[];
}

export interface GatewayTable {
  /** The Gateways' part of the routing table, indexed by key. */
  held: Held;
  /** The same content as a plain table, rebuilt on each access. */
  readonly part: Required<Table>;
  gateways: GatewayState[];
  /** The routes that name a Gateway of this controller, the oldest first unless they were changed later. */
  readonly routes: RouteState[];
  policies: readonly PolicyState[];
  stateOf(route: AnyRoute): RouteState | undefined;
  /** Adds or updates a route, or removes it if `isGone` is true. */
  change(route: AnyRoute, isGone: boolean): void;
  /**
   * Applies a change of a Service (`NAMESPACE/NAME`), or only of its Pods. Returns the routes that refer to it, if they
   * had to be rebuilt.
   */
  changeService(service: string, isOnlyPods: boolean): AnyRoute[];
  /** Returns true if a route refers to this Service, whether or not it exists. */
  isUsed(service: string): boolean;
  /** The parts of the table that have changed since the last call, by kind and key. */
  news(): [kind: Kind, key: string][];
}

/** The maximum number of intermediate certificates between a client's certificate and its CA. */
const CLIENT_DEPTH_MAX = 10;

interface Kept extends RouteState {
  /** The keys of this route's entries in the table. */
  keys: readonly string[];
  pools: readonly string[];
  services: ReadonlySet<string>;
}

/**
 * Builds the Gateways' table. Changes of routes and Services can be applied to it incrementally; after any other change
 * it must be rebuilt.
 */
export function gatewayTableOf(facts: GatewayFacts): GatewayTable {
  const grants = grantsOf(facts.grants);
  const policies = policiesOf(facts);
  const held = nothingHeld();
  const states = listenersOf(facts, grants, (gateway) => refusalOf(gateway) === undefined);
  const byParent = Map.groupBy(states, ({ gateway, set }) =>
    set === undefined ? `Gateway ${keyOf(gateway)}` : `ListenerSet ${keyOf(set)}`,
  );
  const sets = facts.gateways.flatMap((gateway) => [
    ...setsOf(gateway, facts).map((set) => ({ set, gateway, isAdmitted: true })),
    ...strangersOf(gateway, facts).map((set) => ({ set, gateway, isAdmitted: false })),
  ]);
  for (const { set, isAdmitted } of sets) if (!isAdmitted) byParent.set(`ListenerSet ${keyOf(set)}`, []);
  const backends = createBackends(facts, { grants, policies });
  const routes = new Map<string, Kept>();
  /** The names of the routes that refer to each Service, whether or not the Service exists. */
  const users = new Map<string, Set<string>>();
  let news: [kind: Kind, key: string][] = [];

  function putPool(id: string): void {
    const pool = backends.poolAt(id);
    if (pool === undefined) held.pools.delete(id);
    else held.pools.set(id, pool);
    news.push(['pools', id]);
  }

  function put(route: AnyRoute): void {
    const attachments = attach(route, byParent, facts.namespaceLabels);
    if (attachments.length === 0) return;
    const { drafts: made, ...rest } = rulesOf(route, attachments, backends);
    const { pools, services } = backends.taken();
    const keys = made.map(rankOf);
    for (const [i, key] of keys.entries()) {
      held.routes.set(key, (made[i] as Draft).route);
      news.push(['routes', key]);
    }
    for (const id of pools) if (!held.pools.has(id)) putPool(id);
    for (const service of services) users.set(service, (users.get(service) ?? new Set()).add(nameOf(route)));
    routes.set(nameOf(route), { route, attachments, ...rest, keys, pools, services });
  }

  function drop(route: AnyRoute): void {
    const name = nameOf(route);
    const before = routes.get(name);
    if (before === undefined) return;
    routes.delete(name);
    for (const key of before.keys) {
      held.routes.delete(key);
      news.push(['routes', key]);
    }
    for (const id of before.pools) if (backends.release(id)) putPool(id);
    for (const service of before.services) {
      users.get(service)?.delete(name);
      if (users.get(service)?.size === 0) users.delete(service);
    }
    for (const { listeners } of before.attachments) for (const { state } of listeners) state.routes.delete(name);
  }

  const { httpRoutes, grpcRoutes, tlsRoutes, tcpRoutes = [], udpRoutes = [] } = facts;
  const all: AnyRoute[] = [...httpRoutes, ...grpcRoutes, ...tlsRoutes, ...tcpRoutes, ...udpRoutes];
  for (const route of all.toSorted(byAge)) put(route);
  const gateways = facts.gateways.map((gateway): GatewayState => {
    const refused = refusalOf(gateway);
    const unresolved = clientCertificateProblem(gateway);
    return {
      gateway,
      listeners: byParent.get(`Gateway ${keyOf(gateway)}`) ?? [],
      sets: sets
        .filter((one) => one.gateway === gateway)
        .map(({ set, isAdmitted }) => ({
          set,
          isAdmitted,
          listeners: byParent.get(`ListenerSet ${keyOf(set)}`) ?? [],
        })),
      ...(refused === undefined ? {} : { refused }),
      ...(unresolved === undefined ? {} : { unresolved }),
    };
  });
  for (const { refused, listeners, sets: more } of gateways)
    if (refused === undefined)
      for (const one of [...listeners, ...more.flatMap((set) => set.listeners)]) open(one, held);
  return {
    held,
    gateways,
    policies: policies.all,
    get part() {
      return tableIn(held);
    },
    get routes() {
      return [...routes.values()];
    },
    stateOf: (route) => routes.get(nameOf(route)),
    change(route, isGone) {
      drop(route);
      if (!isGone) put(route);
    },
    changeService(service, isOnlyPods) {
      if (isOnlyPods) {
        for (const id of backends.refresh(service)) putPool(id);
        return [];
      }
      const those = [...(users.get(service) ?? [])].flatMap((name) => routes.get(name)?.route ?? []);
      // All routes are dropped first, so that no pool with an old port remains.
      for (const route of those) drop(route);
      for (const route of those) put(route);
      return those;
    },
    isUsed: (service) => users.has(service),
    news() {
      const found = news;
      news = [];
      return found;
    },
  };
}

/** Returns a problem that makes the whole Gateway unusable. */
function refusalOf({ spec }: Gateway): Refusal | undefined {
  const parameters = spec.infrastructure?.parametersRef;
  if (parameters !== undefined)
    return {
      reason: 'InvalidParameters',
      message: `infrastructure.parametersRef: there are no parameters of kind ${parameters.kind} here`,
    };
  const address = spec.addresses?.find(({ type = 'IPAddress' }) => type !== 'IPAddress');
  return (
    address && {
      reason: 'UnsupportedAddress',
      message: `addresses of type ${address.type} are not supported; IPAddress is`,
    }
  );
}

function clientCertificateProblem({ spec }: Gateway): Refusal | undefined {
  const reference = spec.tls?.backend?.clientCertificateRef;
  const message = `tls.backend: Pods are shown no certificate; ${reference?.name} has no effect`;
  return reference && { reason: 'InvalidClientCertificateRef', message };
}

const PROTOCOLS: Readonly<Record<string, Listener['protocol']>> = {
  HTTPS: 'https',
  TLS: 'tls',
  TCP: 'tcp',
  UDP: 'udp',
};

function open(state: ListenerState, held: Held): void {
  const { id, gateway, listener, host, certificates } = state;
  const port = proxyPortFor(state);
  if (port === undefined || !isServed(state)) return;
  const protocol = PROTOCOLS[listener.protocol] ?? 'http';
  const isOpened = protocol === 'tls' && opensTls(listener);
  const key = `${gateway.metadata.creationTimestamp ?? ''} ${id}`;
  held.listeners.set(key, {
    id,
    port,
    publicPort: listener.port,
    protocol,
    host,
    ...(isOpened ? { isOpened } : {}),
  });
  for (const [i, one] of certificates.entries())
    held.certificates.set(`${key} ${sorted(i)}`, { ...one, names: [host], listener: id });
  if (state.clientAuthoritiesPem !== undefined)
    held.clientTrusts.set(key, {
      id,
      names: [host],
      listener: id,
      authoritiesPem: state.clientAuthoritiesPem,
      // Gateway API sets no limit.
      depth: CLIENT_DEPTH_MAX,
      ...(state.isInsecure === true ? {} : { isRequired: true }),
    });
}
