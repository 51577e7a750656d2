/**
 * The leader's node writes the status of classes, Gateways, routes and policies, and the Service of each Gateway if there is a pool
 * of addresses. It writes only what differs.
 */
import { formatTime, deepEqual, type KubeObject } from '#src/api/object.ts';
import { createApplier } from '#src/network/node-facts.ts';
import type { Clock, Log } from '#src/base/ports/clock.ts';
import { nameOf, keyOf, type AnyRoute, type Gateway } from './objects.ts';
import type { GatewayState, GatewayTable } from './table.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { SERVICES, type ResourceRef } from '#src/api/resources.ts';
import {
  GATEWAY_LABEL,
  isOurSlice,
  serviceOf,
  wantedService,
  wantedSlice,
  pooledAddressing,
  sharedAddressing,
} from './addresses.ts';
import { classStatus, gatewayStatus, policyStatus, routeStatus, setStatus, type Addressing } from './status.ts';
import { CLASSES, GATEWAYS, LISTENER_SETS, POLICIES, ROUTES, type Stock } from './stock.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Client } from '#src/client/client.ts';
import type { Informer } from '#src/client/informer.ts';

const REPAIR_MS = 60_000;

export interface GatewayKeeper {
  start(): void;
  stop(): void;
  /**
   * Takes the newest table; undefined if no Gateway belongs to this controller. `routes` are those about which there may be something new to
   * tell.
   */
  keep(made: GatewayTable | undefined, routes?: Iterable<AnyRoute>): void;
  /** Call this when Nodes, Services or classes may have changed. */
  look(): void;
}

/** The Gateway as if the listeners of its ListenerSets were its own: its Service has their ports. */
const withSets = ({ gateway, sets }: GatewayState): Gateway => ({
  ...gateway,
  spec: {
    ...gateway.spec,
    listeners: [
      ...gateway.spec.listeners,
      ...sets.flatMap(({ listeners }) => listeners.map(({ listener }) => listener)),
    ],
  },
});

export function createGatewayKeeper(
  options: Omit<Ground, 'term' | 'now'> & {
    clock: Clock;
    log: Log;
    onLeadership: (handle: (term: number | undefined) => void) => () => void;
  },
): GatewayKeeper {
  const { clock, pool } = options;
  let made: GatewayTable | undefined;
  /** Nothing is removed before this is true: there may be Gateways that this node has not seen yet. */
  let isKnown = false;
  /** By their names, so that a route is there once, in its newest form. */
  const due = new Map<string, AnyRoute>();
  let term: number | undefined;
  let leave: (() => void) | undefined;

  const applier = createApplier({
    ...{ clock, log: options.log, what: 'the status of Gateways', repairMs: REPAIR_MS },
    async apply() {
      if (term === undefined || !isKnown) return;
      const ground: Ground = { ...options, term, now: formatTime(clock.wallMs()) };
      await tellClasses(made, ground);
      const gateways = (made?.gateways ?? []).map(({ gateway }) => gateway);
      await dropServices(gateways, ground);
      for (const state of pool.length === 0 ? [] : (made?.gateways ?? [])) await keepService(withSets(state), ground);
      if (made !== undefined) await tellObjects(made, due, ground);
    },
    problem: {
      part: 'gateway-status',
      effect: 'The status of Gateways and routes is stale.',
      needsLeader: true,
    },
  });

  return {
    start() {
      leave = options.onLeadership((next) => {
        term = next;
        if (term === undefined) return;
        for (const route of options.stock.routes()) due.set(nameOf(route), route);
        applier.changed();
      });
    },
    stop() {
      leave?.();
      applier.stop();
    },
    keep(next, routes = []) {
      made = next;
      isKnown = true;
      for (const route of routes) due.set(nameOf(route), route);
      if (term !== undefined) applier.changed();
    },
    look() {
      if (term !== undefined && made !== undefined) applier.changed();
    },
  };
}

/**
 * The Services that give Gateways addresses of their own, and their EndpointSlices. Only what differs is written.
 */

const SLICES: ResourceRef = { group: 'discovery.k8s.io', version: 'v1', resource: 'endpointslices' };

/** Deletes the Services of Gateways that another controller has taken over. The garbage collector deletes those of deleted Gateways. */
async function dropServices(gateways: readonly Gateway[], ground: Ground): Promise<void> {
  const { client, pool, services, term } = ground;
  const kept = pool.length === 0 ? [] : gateways.flatMap((gateway) => serviceOf(gateway, services.list()) ?? []);
  const left = services
    .list()
    .filter((one) => one.metadata.labels?.[GATEWAY_LABEL] !== undefined && !kept.includes(one) && isOurs(one, ground));
  for (const { metadata } of left) {
    const { name = '', namespace = '', uid = '' } = metadata;
    await unlessGone(() => client.delete(SERVICES, name, { namespace, preconditions: { uid }, term }));
  }
}

const slicesOf = ({ metadata }: Service, { slices }: Ground): EndpointSlice[] =>
  slices.byIndex('service', `${metadata.namespace}/${metadata.name}`);
/** Other controllers label their Services in the same way, so the EndpointSlice tells whose a Service is. */
const isOurs = (service: Service, ground: Ground): boolean => slicesOf(service, ground).some(isOurSlice);

async function keepService(gateway: Gateway, ground: Ground): Promise<void> {
  if (gateway.metadata.deletionTimestamp !== undefined) return;
  const { client, nodes, services, term } = ground;
  const { namespace = '' } = gateway.metadata;
  const before = serviceOf(gateway, services.list());
  const wanted = wantedService(gateway, services.list());
  if (wanted === undefined || wanted.spec?.ports?.length === 0) return;
  let service = before;
  if (before === undefined)
    await unlessGone(async () => void (service = await client.create<Service>(SERVICES, wanted, { namespace, term })));
  else if (!deepEqual(before, wanted))
    await unlessGone(async () => void (service = await client.update<Service>(SERVICES, wanted, { term })));
  if (service === undefined) return;
  const known = slicesOf(service, ground).find(isOurSlice);
  const slice = wantedSlice(service, nodes.list(), known);
  if (known === undefined) await unlessGone(() => client.create(SLICES, slice, { namespace, term }));
  else if (!deepEqual(known, slice)) await unlessGone(() => client.update(SLICES, slice, { term }));
}

const CLASS_DEFINITION = 'gatewayclasses.gateway.networking.k8s.io';
const DEFINITIONS: ResourceRef = {
  group: 'apiextensions.k8s.io',
  version: 'v1',
  resource: 'customresourcedefinitions',
};
const BUNDLE_ANNOTATION = 'gateway.networking.k8s.io/bundle-version';
/** This finalizer keeps a GatewayClass while Gateways use it. */
const FINALIZER = 'gateway-exists-finalizer.gateway.networking.k8s.io';

/** Writes the status of GatewayClasses, Gateways, routes and policies. */
async function tellClasses(made: GatewayTable | undefined, ground: Ground): Promise<void> {
  const { client, stock, pool, now, term } = ground;
  const classes = stock.classes();
  if (classes.length === 0) return;
  const { metadata } = await client.get(DEFINITIONS, CLASS_DEFINITION, { resourceVersion: '0' });
  const bundle = metadata?.annotations?.[BUNDLE_ANNOTATION];
  for (const one of classes) {
    await writeStatus(CLASSES, one, classStatus(one, { features: featuresOf(pool.length > 0), bundle, now }), ground);
    const isUsed = made?.gateways.some(({ gateway }) => gateway.spec.gatewayClassName === one.metadata.name) === true;
    const { finalizers = [], name = '', resourceVersion } = one.metadata;
    if (finalizers.includes(FINALIZER) === isUsed) continue;
    const next = isUsed ? [...finalizers, FINALIZER] : finalizers.filter((other) => other !== FINALIZER);
    const body = { metadata: { finalizers: next, resourceVersion } };
    await unlessGone(() => client.patch(CLASSES, name, { type: 'merge', body }, { term }));
  }
}

/** Tells Gateways and policies, and these routes. */
async function tellObjects(made: GatewayTable, due: Map<string, AnyRoute>, ground: Ground): Promise<void> {
  const { stock, now } = ground;
  // The status may have changed since the table was made, which needs only the rest.
  const newest = new Map(stock.gateways()?.map((gateway) => [keyOf(gateway), gateway]));
  const sets = new Map(stock.listenerSets().map((set) => [keyOf(set), set]));
  for (const state of made.gateways) {
    const gateway = newest.get(keyOf(state.gateway)) ?? state.gateway;
    const status = gatewayStatus({ ...state, gateway }, addressingOf(gateway, ground), now);
    await writeStatus(GATEWAYS, gateway, status, ground);
    for (const one of state.sets) {
      const set = sets.get(keyOf(one.set)) ?? one.set;
      await writeStatus(LISTENER_SETS, set, setStatus({ ...one, set }, state.refused, now), ground);
    }
  }
  for (const [name, route] of due) {
    due.delete(name);
    const parents = routeStatus(route, made.stateOf(route), now);
    if (parents.length === 0 && (route.status?.parents ?? []).length === 0) continue;
    try {
      await writeStatus<KubeObject & { status?: object }>(
        ROUTES[route.kind],
        route,
        { ...route.status, parents },
        ground,
      );
    } catch (error) {
      due.set(name, route);
      throw error;
    }
  }
  const policies = new Map(stock.policies().map((policy) => [keyOf(policy), policy]));
  for (const state of made.policies) {
    const policy = policies.get(keyOf(state.policy)) ?? state.policy;
    const ancestors = policyStatus({ ...state, policy }, now);
    if (ancestors.length > 0 || (policy.status?.ancestors ?? []).length > 0)
      await writeStatus(POLICIES, policy, { ...policy.status, ancestors }, ground);
  }
}

const addressingOf = (gateway: Gateway, { pool, nodes, services }: Ground): Addressing =>
  pool.length === 0
    ? sharedAddressing(gateway, nodes.list())
    : pooledAddressing(gateway, serviceOf(gateway, services.list()), pool);

/** The features that the proxies support, by their names in the conformance tests of Gateway API. */

const ALWAYS = [
  'BackendTLSPolicy',
  'BackendTLSPolicySANValidation',
  'GRPCRoute',
  'GRPCRouteNamedRouteRule',
  'Gateway',
  'GatewayFrontendClientCertificateValidation',
  'GatewayFrontendClientCertificateValidationInsecureFallback',
  'GatewayHTTPListenerIsolation',
  'GatewayHTTPSListenerDetectMisdirectedRequests',
  'GatewayPort8080',
  'HTTPRoute',
  'HTTPRoute303RedirectStatusCode',
  'HTTPRoute307RedirectStatusCode',
  'HTTPRoute308RedirectStatusCode',
  'HTTPRouteBackendProtocolH2C',
  'HTTPRouteBackendProtocolWebSocket',
  'HTTPRouteBackendRequestHeaderModification',
  'HTTPRouteBackendTimeout',
  'HTTPRouteCORS',
  'HTTPRouteHostRewrite',
  'HTTPRouteMethodMatching',
  'HTTPRouteNamedRouteRule',
  'HTTPRouteParentRefPort',
  'HTTPRoutePathRedirect',
  'HTTPRoutePathRewrite',
  'HTTPRoutePortRedirect',
  'HTTPRouteQueryParamMatching',
  'HTTPRouteRequestMirror',
  'HTTPRouteRequestMultipleMirrors',
  'HTTPRouteRequestPercentageMirror',
  'HTTPRouteRequestTimeout',
  'HTTPRouteResponseHeaderModification',
  'HTTPRouteSchemeRedirect',
  'ListenerSet',
  'ReferenceGrant',
  'TCPRoute',
  'TLSRoute',
  'TLSRouteModeTerminate',
  'UDPRoute',
];
/** These features need a pool of addresses. */
const WITH_POOL = ['GatewayAddressEmpty', 'GatewayInfrastructurePropagation', 'GatewayStaticAddresses'];

const featuresOf = (hasPool: boolean): { name: string }[] =>
  [...ALWAYS, ...(hasPool ? WITH_POOL : [])].toSorted().map((name) => ({ name }));

/** How the leader's node writes what concerns Gateways: only what differs, and only while its term lasts. */

interface Ground {
  client: Client;
  stock: Stock;
  nodes: Informer<Node>;
  services: Informer<Service>;
  slices: Informer<EndpointSlice>;
  /** Addresses for load balancers; if it is empty, Gateways share the addresses of the nodes. */
  pool: readonly string[];
  term: number;
  /** The time in the form of RFC 3339. */
  now: string;
}

/** Ignores that an object was changed or deleted meanwhile: the watch will report that. */
async function unlessGone(change: () => Promise<unknown>): Promise<void> {
  try {
    await change();
  } catch (error) {
    if (!isApiError(error, 'NotFound') && !isApiError(error, 'Conflict')) throw error;
  }
}

async function writeStatus<T extends KubeObject & { status?: object }>(
  resource: ResourceRef,
  object: T,
  status: NonNullable<T['status']>,
  { client, term }: Pick<Ground, 'client' | 'term'>,
): Promise<void> {
  if (object.metadata?.deletionTimestamp !== undefined || deepEqual(object.status, status)) return;
  await unlessGone(() => client.update(resource, { ...object, status }, { subresource: 'status', term }));
}
