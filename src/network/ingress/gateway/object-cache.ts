/**
 * The node's cache of Gateway API objects. GatewayClasses and Gateways are watched whenever their
 * CustomResourceDefinitions exist; the other kinds only while a Gateway belongs to this controller. The definitions may
 * appear, change and disappear while the node runs.
 */
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import { CONFIG_MAPS, NAMESPACES, type ResourceRef } from '#src/api/resources.ts';
import type { MetadataOnlyObject, ServerCache } from '#src/client/cache.ts';
import type { Client } from '#src/client/client.ts';
import type { Informer } from '#src/client/informer.ts';
import { createOptionalWatch, DEFINITIONS, servedWatchCheck, type WatchHandler } from '../optional-watch.ts';
import {
  type AnyGatewayRoute,
  type BackendTlsPolicy,
  type Gateway,
  GATEWAY_API_GROUP,
  GATEWAY_CONTROLLER_NAME,
  type GatewayClass,
  type GrpcRoute,
  type HttpRoute,
  type ListenerSet,
  type ReferenceGrant,
  type TcpRoute,
  type TlsRoute,
  type UdpRoute,
} from './objects.ts';

const of = (resource: string, version = 'v1'): ResourceRef => ({ group: GATEWAY_API_GROUP, version, resource });
export const GATEWAY_CLASS_RESOURCE = of('gatewayclasses');
export const GATEWAY_RESOURCE = of('gateways');
export const GATEWAY_ROUTE_RESOURCES = {
  HTTPRoute: of('httproutes'),
  GRPCRoute: of('grpcroutes'),
  TLSRoute: of('tlsroutes'),
  TCPRoute: of('tcproutes'),
  UDPRoute: of('udproutes'),
};
export const BACKEND_TLS_POLICY_RESOURCE = of('backendtlspolicies');
export const LISTENER_SET_RESOURCE = of('listenersets');

export interface GatewayObjectCache {
  start(): void;
  stop(): void;
  /** The GatewayClasses of this controller. */
  classes(): GatewayClass[];
  /** The Gateways of these classes; undefined until they and their related objects have all been listed. */
  gateways(): Gateway[] | undefined;
  listenerSets(): ListenerSet[];
  /** The routes of all kinds. */
  routes(): AnyGatewayRoute[];
  /** Returns the newest version of a route, or undefined if it has been deleted. */
  newest(route: AnyGatewayRoute): AnyGatewayRoute | undefined;
  httpRoutes(): HttpRoute[];
  grpcRoutes(): GrpcRoute[];
  tlsRoutes(): TlsRoute[];
  tcpRoutes(): TcpRoute[];
  udpRoutes(): UdpRoute[];
  grants(): ReferenceGrant[];
  policies(): BackendTlsPolicy[];
  namespaceLabels(namespace: string): Record<string, string> | undefined;
}

export function createGatewayObjectCache(options: {
  cache: ServerCache;
  client: Client;
  /** Called when anything but a route has changed. */
  changed: () => void;
  /** Called with a route that is new, changed or deleted. */
  onRoute: (route: AnyGatewayRoute, isGone: boolean) => void;
  /** Called when the labels of a namespace have changed, which may change where its routes are admitted. */
  onNamespace: (name: string) => void;
  /** Called when only the status of an object has changed. */
  onStatus: (object: Gateway | ListenerSet | AnyGatewayRoute | BackendTlsPolicy) => void;
  /** Called with the NAMESPACE/NAME of a ConfigMap that changed. */
  onConfigMap: (key: string) => void;
}): GatewayObjectCache {
  const { cache, client, changed } = options;
  const definitions = cache.metadata(DEFINITIONS);
  const classes = createOptionalWatch<GatewayClass>(cache, GATEWAY_CLASS_RESOURCE, reconcileWatches);
  const gateways = createOptionalWatch<Gateway>(cache, GATEWAY_RESOURCE, unlessStatus(reconcileWatches));
  const listenerSets = createOptionalWatch<ListenerSet>(
    cache,
    LISTENER_SET_RESOURCE,
    unlessStatus(() => changed()),
  );
  const onRoute = unlessStatus<AnyGatewayRoute>((one) => {
    if (one === undefined) changed();
    else options.onRoute(one.now, one.type === 'DELETED');
  });
  const httpRoutes = createOptionalWatch<HttpRoute>(cache, GATEWAY_ROUTE_RESOURCES.HTTPRoute, onRoute);
  const grpcRoutes = createOptionalWatch<GrpcRoute>(cache, GATEWAY_ROUTE_RESOURCES.GRPCRoute, onRoute);
  const tlsRoutes = createOptionalWatch<TlsRoute>(cache, GATEWAY_ROUTE_RESOURCES.TLSRoute, onRoute);
  const tcpRoutes = createOptionalWatch<TcpRoute>(cache, GATEWAY_ROUTE_RESOURCES.TCPRoute, onRoute);
  const udpRoutes = createOptionalWatch<UdpRoute>(cache, GATEWAY_ROUTE_RESOURCES.UDPRoute, onRoute);
  const byKind = {
    HTTPRoute: httpRoutes,
    GRPCRoute: grpcRoutes,
    TLSRoute: tlsRoutes,
    TCPRoute: tcpRoutes,
    UDPRoute: udpRoutes,
  };
  const routes = Object.values(byKind);
  const policies = createOptionalWatch<BackendTlsPolicy>(
    cache,
    BACKEND_TLS_POLICY_RESOURCE,
    unlessStatus(reconcileWatches),
  );
  // Older releases of Gateway API have only v1beta1.
  const grants = ['v1beta1', 'v1'].map((version) =>
    createOptionalWatch<ReferenceGrant>(cache, of('referencegrants', version), changed),
  );
  const namespaces = createOptionalWatch<Namespace>(cache, NAMESPACES, (one) => {
    if (one === undefined) changed();
    else if (!deepEqual(one.now.metadata.labels, one.before?.metadata.labels))
      options.onNamespace(one.now.metadata.name ?? '');
  });
  const rest = [...routes, listenerSets, policies, ...grants, namespaces];
  let configMaps: Informer<MetadataOnlyObject> | undefined;
  let isStopped = false;

  const ours = (): Gateway[] => {
    const names = new Set(mine().map(({ metadata }) => metadata.name));
    return gateways.list().filter(({ spec }) => names.has(spec.gatewayClassName));
  };
  const mine = (): GatewayClass[] =>
    classes.list().filter(({ spec }) => spec.controllerName === GATEWAY_CONTROLLER_NAME);

  function unlessStatus<T extends Gateway | ListenerSet | AnyGatewayRoute | BackendTlsPolicy>(
    handle: WatchHandler<T>,
  ): WatchHandler<T> {
    return (one) => {
      if (one?.type === 'MODIFIED' && one.before !== undefined && isSameBut(one.now, one.before))
        options.onStatus(one.now);
      else handle(one);
    };
  }

  function reconcileWatches(): void {
    if (isStopped) return;
    const isServed = servedWatchCheck(client);
    for (const one of [classes, gateways]) one.follow(isServed(one));
    const isNeeded = ours().length > 0;
    const [oldGrants, newGrants] = grants;
    for (const one of rest)
      one.follow(isNeeded && isServed(one) && !(one === newGrants && oldGrants && isServed(oldGrants)));
    const isNamed = policies.list().length > 0 || ours().some(({ spec }) => spec.tls?.frontend !== undefined);
    followConfigMaps(isNeeded && isNamed);
    changed();
  }

  /**
   * Starts or stops watching ConfigMaps. Clusters have many, so they are watched only while a policy or a Gateway may
   * refer to some.
   */
  function followConfigMaps(isWanted: boolean): void {
    if (isWanted === (configMaps !== undefined)) return;
    configMaps?.stop();
    configMaps = isWanted ? cache.metadata(CONFIG_MAPS) : undefined;
    configMaps?.onChange((_, { metadata }) => options.onConfigMap(`${metadata?.namespace}/${metadata?.name}`));
    configMaps?.start();
  }

  return {
    start() {
      definitions.onChange(reconcileWatches);
      definitions.start();
      // A cluster without definitions sends no change event, so `reconcileWatches` must also run once after the first
      // list.
      void definitions.synced().then(reconcileWatches);
    },
    stop() {
      isStopped = true;
      for (const one of [classes, gateways, ...rest]) one.follow(false);
      followConfigMaps(false);
      definitions.stop();
    },
    classes: mine,
    gateways() {
      // Before the first lists are complete, an empty list does not mean that there are no Gateways.
      if (![definitions, classes, gateways].every((one) => ('isSynced' in one ? one.isSynced() : one.isReady())))
        return undefined;
      const found = ours();
      return found.length === 0 || rest.every((one) => one.isReady()) ? found : undefined;
    },
    listenerSets: () => listenerSets.list(),
    routes: () => routes.flatMap((one): AnyGatewayRoute[] => one.list()),
    newest: ({ kind, metadata }) => byKind[kind].get(metadata.namespace, metadata.name ?? ''),
    httpRoutes: () => httpRoutes.list(),
    grpcRoutes: () => grpcRoutes.list(),
    tlsRoutes: () => tlsRoutes.list(),
    tcpRoutes: () => tcpRoutes.list(),
    udpRoutes: () => udpRoutes.list(),
    grants: () => grants.flatMap((one) => one.list()),
    policies: () => policies.list(),
    namespaceLabels: (namespace) => namespaces.get(undefined, namespace)?.metadata.labels,
  };
}

/** Returns true if two versions of an object differ only in their status. */
const isSameBut = ({ metadata: a }: KubeObject, { metadata: b }: KubeObject): boolean =>
  a?.generation !== undefined &&
  a.generation === b?.generation &&
  a.deletionTimestamp === b.deletionTimestamp &&
  deepEqual(a.annotations, b.annotations);
