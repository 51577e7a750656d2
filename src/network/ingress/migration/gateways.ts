/**
 * Moves Gateways and their routes. Every controller follows the same specification for a route, so the old side is our own table with
 * each Gateway alone at its address. What differs is what lies around the route: its Gateway's address, the other Gateways that now
 * share one, and the policies of the old controller. Pure.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { ConfigMap, Secret } from '#src/api/objects/namespace.ts';
import type { Service } from '#src/api/objects/service.ts';
import { CLASS_ADDRESSES_ANNOTATION } from '../class/entrance.ts';
import {
  type AnyGatewayRoute,
  type BackendTlsPolicy,
  type Gateway,
  GATEWAY_API_GROUP,
  GATEWAY_CONTROLLER_NAME,
  type GatewayClass,
  type ListenerSet,
  type ReferenceGrant,
} from '../gateway/objects.ts';
import { closedRulesOf } from '../gateway/rules.ts';
import { buildGatewayRoutingTable } from '../gateway/table.ts';
import type { CompiledRoutePattern } from '../match.ts';
import type { RoutingTable } from '../route.ts';
import {
  doBalancerAddressesSeemPrivate,
  doBalancerLabelsSeemPrivate,
  reachOfBalancerAnnotations,
} from './balancer-annotations.ts';
import { mayPolicyLimitGateway } from './controller-policies.ts';
import {
  type ClusterExport,
  type ExportedObject,
  exportedKeyOf,
  exportedTitleOf,
  recordOf,
  recordsOf,
} from './export.ts';
import type { SiteFindings } from './findings.ts';
import {
  admitsStrangers,
  type AskNewCluster,
  createNewSide,
  reachesPod,
  sampleHostOf,
  samplePathsOf,
  titleOfRoute,
  urlOfSample,
} from './new-side.ts';
import { withAnnotations, withoutClusterState } from './plan.ts';
import { ADDRESS_PLACEHOLDER, type Reach, type ReachChoices, reachesOf, unclearReachMessage } from './reach.ts';

export const GATEWAY_ROUTE_KINDS = ['HTTPRoute', 'GRPCRoute', 'TLSRoute', 'TCPRoute', 'UDPRoute'];

export interface MovedGateways {
  /** Each old Gateway with the one that is judged in its place. */
  gateways: { old: Gateway; now: Gateway; reach: Reach }[];
  /** The routes that are judged. */
  routes: AnyGatewayRoute[];
  /** The GatewayClasses that make the proxy serve them. */
  classes: GatewayClass[];
}

export interface GatewayMoveOptions extends ReachChoices {
  /** Whether the objects are rewritten. Otherwise they are judged with nothing but another class. */
  isWritten: boolean;
  /** Whether the export has all policies that the cluster has. */
  isComplete: boolean;
}

const gatewaysOf = (cluster: ClusterExport): Gateway[] =>
  cluster
    .ofKind<Gateway>('Gateway')
    .filter(({ apiVersion = GATEWAY_API_GROUP }) => apiVersion.startsWith(GATEWAY_API_GROUP));
const classOf = (cluster: ClusterExport, { spec }: Gateway): GatewayClass | undefined =>
  cluster.ofKind<GatewayClass>('GatewayClass').find(({ metadata }) => metadata.name === spec.gatewayClassName);
/** Traefik's listeners name the ports of its container. */
const TRAEFIK_PORTS: Readonly<Record<number, number>> = { 8000: 80, 8443: 443 };

const UNDERSTOOD_CONTROLLERS = /envoyproxy|kontiki/;

/** Such settings may have put the Gateway behind an internal load balancer. */
function hasUnreadSettings(cluster: ClusterExport, gateway: Gateway): boolean {
  const { controllerName = '', parametersRef } = classOf(cluster, gateway)?.spec ?? {};
  return (
    !UNDERSTOOD_CONTROLLERS.test(controllerName) ||
    (gateway.spec.infrastructure?.parametersRef ?? parametersRef) !== undefined
  );
}

export function moveGateways(cluster: ClusterExport, options: GatewayMoveOptions): MovedGateways {
  const all = gatewaysOf(cluster);
  const reaches = reachesOf(
    all.map(({ metadata, spec }, i) => ({
      name: metadata.name ?? '',
      isDoubtful:
        spec.addresses !== undefined ||
        doBalancerLabelsSeemPrivate(spec.infrastructure?.labels) ||
        doBalancerAddressesSeemPrivate((all[i]!.status?.addresses ?? []).flatMap(({ value }) => value ?? [])) ||
        hasUnreadSettings(cluster, all[i]!) ||
        mayPolicyLimitGateway(all[i]!, cluster) ||
        reachOfBalancerAnnotations(spec.infrastructure?.annotations) === 'unclear',
      seemsPrivate: reachOfBalancerAnnotations(spec.infrastructure?.annotations) === 'private',
    })),
    options,
  );
  const gateways = all.map((given, i) => {
    const reach = reaches[i] ?? 'unclear';
    const isOfTraefik = classOf(cluster, given)?.spec.controllerName.includes('traefik') === true;
    const listeners = given.spec.listeners.map((one) => ({
      ...one,
      port: (isOfTraefik ? TRAEFIK_PORTS[one.port] : undefined) ?? one.port,
    }));
    const { addresses: _addresses, infrastructure: _infrastructure, ...spec } = given.spec;
    const old = { ...given, spec: { ...spec, listeners } };
    const tie: Record<string, string> =
      reach === 'public' ? {} : { [CLASS_ADDRESSES_ANNOTATION]: options.privateAddresses ?? ADDRESS_PLACEHOLDER };
    return { old, reach, now: options.isWritten ? withAnnotations(withoutClusterState(old), tie) : given };
  });
  const routes = cluster.ofKind<AnyGatewayRoute>(...GATEWAY_ROUTE_KINDS).map((route) => {
    if (!options.isWritten) return route;
    const guard = policiesOf(route, cluster).find(isProtecting);
    return withoutClusterState(guard === undefined ? route : closedBy(route, guard));
  });
  const classes = [...new Set(all.map(({ spec }) => spec.gatewayClassName))].map((name) => ({
    apiVersion: `${GATEWAY_API_GROUP}/v1`,
    kind: 'GatewayClass',
    metadata: { name },
    spec: { controllerName: GATEWAY_CONTROLLER_NAME },
  }));
  return { gateways, routes, classes };
}

/** A filter that the proxy does not know keeps the rule's place and answers 500. Other kinds of routes lose their parents. */
function closedBy(route: AnyGatewayRoute, { apiVersion = '', kind = '', metadata }: KubeObject): AnyGatewayRoute {
  if (route.kind !== 'HTTPRoute' && route.kind !== 'GRPCRoute')
    return { ...route, spec: { ...route.spec, parentRefs: [] } };
  const filter = {
    type: 'ExtensionRef',
    extensionRef: { group: apiVersion.split('/')[0] ?? '', kind, name: metadata?.name ?? '' },
  };
  const rules = (route.spec.rules ?? [{}]).map((rule) => ({ ...rule, filters: [...(rule.filters ?? []), filter] }));
  return { ...route, spec: { ...route.spec, rules } } as AnyGatewayRoute;
}

/** Any controller's policy names its targets in this way (GEP-713). BackendTLSPolicies work here. */
const isPolicy = ({ kind, spec }: ExportedObject): boolean =>
  kind !== 'BackendTLSPolicy' &&
  ['targetRef', 'targetRefs', 'targetSelectors'].some((field) => field in recordOf(spec));

const isProtecting = ({ kind = '', spec }: ExportedObject): boolean =>
  /Security|Auth|Extension/.test(kind) ||
  /"(?:clientValidation|extAuth|authorization|jwt|basicAuth)"/.test(JSON.stringify(spec));

const parentKeysOf = ({ metadata, spec }: AnyGatewayRoute): string[] =>
  (spec.parentRefs ?? []).map(
    ({ kind = 'Gateway', namespace = metadata.namespace, name }) => `${kind} ${namespace}/${name}`,
  );

function policiesOf(route: AnyGatewayRoute, cluster: ClusterExport): ExportedObject[] {
  const parents = parentKeysOf(route);
  const classes = gatewaysOf(cluster).flatMap((one) =>
    parents.includes(exportedTitleOf(one)) ? one.spec.gatewayClassName : [],
  );
  const targets = [exportedTitleOf(route), ...parents];
  return cluster.all.filter(isPolicy).filter(({ metadata, spec }) => {
    const { targetRef, targetRefs, targetSelectors } = recordOf(spec);
    // A selector is not evaluated, so it may mean any route or Gateway of the namespace.
    if (targetSelectors !== undefined && targets.some((one) => one.includes(` ${metadata?.namespace}/`))) return true;
    return [...recordsOf(targetRef), ...recordsOf(targetRefs)].some(({ kind, name }) =>
      kind === 'GatewayClass'
        ? classes.includes(String(name))
        : targets.includes(`${String(kind)} ${metadata?.namespace}/${String(name)}`),
    );
  });
}

const pem = (label: string): string => btoa(`-----BEGIN ${label}-----\nMAA=\n-----END ${label}-----`);
const ANY_CERTIFICATE: Secret = {
  metadata: {},
  data: { 'tls.crt': pem('CERTIFICATE'), 'tls.key': pem('PRIVATE KEY') },
};
const ANY_AUTHORITY: ConfigMap = { metadata: {}, data: { 'ca.crt': atob(pem('CERTIFICATE')) } };
const ANY_SERVICE: Service = { metadata: {}, spec: { type: 'ExternalName', externalName: 'any.invalid' } };

/** Builds the table of these Gateways on shared addresses. Certificates and Services are taken to exist. */
export function tableOfGateways(
  gateways: readonly Gateway[],
  routes: readonly AnyGatewayRoute[],
  cluster: ClusterExport,
): Required<RoutingTable> {
  const ofKind = <K extends AnyGatewayRoute['kind']>(kind: K) =>
    routes.filter((one): one is Extract<AnyGatewayRoute, { kind: K }> => one.kind === kind);
  return buildGatewayRoutingTable({
    gateways,
    httpRoutes: ofKind('HTTPRoute'),
    grpcRoutes: ofKind('GRPCRoute'),
    tlsRoutes: ofKind('TLSRoute'),
    tcpRoutes: ofKind('TCPRoute'),
    udpRoutes: ofKind('UDPRoute'),
    listenerSets: cluster.ofKind<ListenerSet>('ListenerSet'),
    grants: cluster.ofKind<ReferenceGrant>('ReferenceGrant'),
    policies: cluster.ofKind<BackendTlsPolicy>('BackendTLSPolicy'),
    namespaceLabels: (name) => ({
      'kubernetes.io/metadata.name': name,
      ...cluster.ofKind('Namespace').find(({ metadata }) => metadata?.name === name)?.metadata?.labels,
    }),
    service: (namespace, name) => cluster.find<Service>('Service', `${namespace}/${name}`) ?? ANY_SERVICE,
    slices: () => [],
    secret: () => ANY_CERTIFICATE,
    configMap: () => ANY_AUTHORITY,
    placeOf: () => ({ isShared: true, proxyPort: (port) => port, problemOf: () => undefined }),
  }).part;
}

export interface GatewayComparison extends GatewayMoveOptions {
  cluster: ClusterExport;
  moved: MovedGateways;
  table: RoutingTable;
  ask: AskNewCluster;
  compile: (pattern: string) => CompiledRoutePattern;
  findings: SiteFindings;
}

export function compareGateways(given: GatewayComparison): void {
  const { cluster, moved, findings } = given;
  const routes = cluster.ofKind<AnyGatewayRoute>(...GATEWAY_ROUTE_KINDS);
  const served = new Set(moved.gateways.flatMap((gateway) => compareGateway(gateway, routes, given)));
  for (const route of routes) {
    judgeSurroundings(route, given);
    if (!served.has(exportedTitleOf(route)))
      findings.add(route, 'unknown', 'whether it was served: no Gateway that was read accepts it');
  }
}

function judgeSurroundings(
  route: AnyGatewayRoute,
  { cluster, moved, findings, isWritten, isComplete, privateAddresses }: GatewayComparison,
): void {
  for (const why of closedRulesOf(route)) findings.add(route, 'down', `${why}; its requests get 500`);
  for (const policy of policiesOf(route, cluster)) {
    const title = exportedTitleOf(policy);
    if (!isProtecting(policy)) findings.add(route, 'unknown', `what ${title} does; it has no effect here`);
    else if (isWritten)
      findings.add(
        route,
        'down',
        `it is closed, since ${title} has no effect here: use the filter ExternalAuth, tls.frontend or an Ingress`,
      );
    else
      findings.add(
        route,
        'exposed',
        `${title} no longer protects it: use the filter ExternalAuth, tls.frontend or an Ingress`,
      );
  }
  if (!isComplete && !cluster.all.some(isPolicy))
    findings.add(
      route,
      'unknown',
      'whether a policy such as a SecurityPolicy protects it: the files have none; read the cluster with --kubeconfig',
    );
  for (const { old, reach } of moved.gateways.filter((one) => parentKeysOf(route).includes(exportedTitleOf(one.old)))) {
    const { name = '' } = old.metadata;
    const ofClass = classOf(cluster, old);
    const parameters =
      cluster.find<Gateway>('Gateway', exportedKeyOf(old))?.spec.infrastructure?.parametersRef ??
      ofClass?.spec.parametersRef;
    if (ofClass === undefined)
      findings.add(route, 'unknown', `the GatewayClass ${old.spec.gatewayClassName} was not found`);
    else if (!UNDERSTOOD_CONTROLLERS.test(ofClass.spec.controllerName))
      findings.add(route, 'unknown', `the settings of the controller ${ofClass.spec.controllerName}`);
    else if (!isWritten && ofClass.spec.controllerName !== GATEWAY_CONTROLLER_NAME)
      findings.add(route, 'down', `nothing serves it until its Gateway has gatewayClassName: kontiki`);
    if (ofClass?.spec.controllerName.includes('envoyproxy') === true && route.kind === 'HTTPRoute')
      findings.add(
        route,
        'changed',
        'a request may take longer than the 15 s that Envoy allows, but its Pod may be silent for only 60 s',
      );
    if (parameters !== undefined)
      findings.add(route, 'unknown', `what ${parameters.kind} ${parameters.name} sets for Gateway ${name}`);
    if (reach !== 'public') findings.markPrivate(route);
    if (reach === 'unclear') findings.add(route, 'unknown', unclearReachMessage('Gateway', name));
    if (isWritten && reach !== 'public' && privateAddresses === undefined)
      findings.add(route, 'down', `it is private, and answers nowhere until you give --private-addresses`);
    if (!isWritten && cluster.find<Gateway>('Gateway', exportedKeyOf(old))?.spec.addresses !== undefined)
      findings.add(
        route,
        'down',
        `Gateway ${name} answers nowhere, unless a node or the address pool has its spec.addresses`,
      );
  }
}

/** Plays the requests of one Gateway. Returns the titles of the routes that it served. */
function compareGateway(
  { old, reach }: MovedGateways['gateways'][number],
  routes: readonly AnyGatewayRoute[],
  given: GatewayComparison,
): string[] {
  const { cluster, table, ask, findings } = given;
  const alone = tableOfGateways([old], routes, cluster);
  const askAlone = createNewSide(alone, given.compile);
  const byTitle = new Map(routes.map((one) => [exportedTitleOf(one), one]));
  for (const entry of alone.routes) {
    const listener = alone.listeners.find(({ id }) => id === entry.listener);
    const site = byTitle.get(titleOfRoute(entry));
    if (listener === undefined || site === undefined) continue;
    const { protocol: scheme, port, id } = listener;
    const now = table.listeners?.find((one) => one.id === id);
    if (now === undefined)
      findings.add(
        site,
        'down',
        `another Gateway has port ${port} and the hosts of listener ${id}: give the nodes an address pool (network.loadBalancer)`,
      );
    else if (reach !== 'public' && now.entrance === undefined)
      findings.add(
        site,
        'exposed',
        `Gateway ${old.metadata.name} seems to be private, and answers at every address of the nodes; it needs ${CLASS_ADDRESSES_ANNOTATION}`,
      );
    if (scheme !== 'http' && scheme !== 'https') continue;
    for (const path of samplePathsOf(entry.path)) {
      const request = { scheme, port, path, host: sampleHostOf(entry.host) };
      const before = askAlone(request, 'insider');
      const after = ask(request, reach === 'public' ? 'stranger' : 'insider');
      if (before !== entry || (after !== undefined && titleOfRoute(after) === titleOfRoute(entry))) continue;
      const wasGuarded =
        entry.handling.external !== undefined || !reachesPod(entry) || policiesOf(site, cluster).some(isProtecting);
      const is =
        after === undefined
          ? 'down'
          : wasGuarded && entry.handling.redirectTo === undefined && admitsStrangers(after)
            ? 'exposed'
            : 'changed';
      findings.add(
        site,
        is,
        `${urlOfSample(request)} ${after === undefined ? 'gets 404' : `goes to ${titleOfRoute(after)}`}`,
        'taken',
      );
    }
  }
  return alone.routes.map(titleOfRoute);
}
