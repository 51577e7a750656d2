/** Which listeners accept a route, for each of its parents, and the reason if none does. Pure. */
import type { GatewayInputs, GatewayRejection } from './facts.ts';
import { intersectHostPatterns } from './hosts.ts';
import { type GatewayListenerState, isNamespaceAdmitted } from './listeners.ts';
import { type AnyGatewayRoute, GATEWAY_API_GROUP, routeDisplayName, type RouteParentReference } from './objects.ts';

export interface RouteAttachment {
  parent: RouteParentReference;
  /** The listeners that accept the route, each with the hosts that both have in common. */
  listeners: { state: GatewayListenerState; hosts: string[] }[];
  refused?: GatewayRejection;
}

/**
 * Returns one attachment for each parent that is a Gateway of this controller or a ListenerSet of such a Gateway.
 * `byParent` has their listeners, keyed by `KIND NAMESPACE/NAME`.
 */
export function attachRouteToListeners(
  route: AnyGatewayRoute,
  byParent: ReadonlyMap<string, readonly GatewayListenerState[]>,
  namespaceLabels: GatewayInputs['namespaceLabels'],
): RouteAttachment[] {
  const { parentRefs = [], hostnames = [] } = route.spec;
  return parentRefs.flatMap((parent): RouteAttachment[] => {
    const { group = GATEWAY_API_GROUP, kind = 'Gateway', namespace = route.metadata.namespace, name } = parent;
    const all = group === GATEWAY_API_GROUP ? byParent.get(`${kind} ${namespace}/${name}`) : undefined;
    if (all === undefined) return [];
    const refuse = (reason: string, message: string): RouteAttachment[] => [
      { parent, listeners: [], refused: { reason, message } },
    ];
    const named = all.filter(
      ({ listener }) =>
        (parent.sectionName === undefined || listener.name === parent.sectionName) &&
        (parent.port === undefined || listener.port === parent.port),
    );
    if (named.length === 0) {
      const known = all.map(({ listener }) => `${listener.name} (port ${listener.port})`).join(', ');
      return refuse('NoMatchingParent', `${kind} ${namespace}/${name} has no such listener; it has ${known || 'none'}`);
    }
    const open = named.filter(
      (state) => state.kinds.includes(route.kind) && admits(state, route.metadata.namespace ?? '', namespaceLabels),
    );
    if (open.length === 0) {
      const message = `no listener takes a ${route.kind} from namespace ${route.metadata.namespace} (allowedRoutes)`;
      return refuse('NotAllowedByListeners', message);
    }
    const listeners = open.flatMap((state) => {
      const hosts = hostsOf(state.host, hostnames);
      return hosts.length === 0 ? [] : [{ state, hosts }];
    });
    if (listeners.length === 0) {
      const theirs = open.map(({ host }) => host).join(', ');
      return refuse('NoMatchingListenerHostname', `the listeners have other hostnames: ${theirs}`);
    }
    for (const { state } of listeners) state.routes.add(routeDisplayName(route));
    return [{ parent, listeners }];
  });
}

function admits(
  { gateway, set, listener }: GatewayListenerState,
  namespace: string,
  namespaceLabels: GatewayInputs['namespaceLabels'],
): boolean {
  const { from = 'Same', selector } = listener.allowedRoutes?.namespaces ?? {};
  return isNamespaceAdmitted({ from, selector }, (set ?? gateway).metadata.namespace, namespace, namespaceLabels);
}

function hostsOf(listener: string, hostnames: readonly string[]): string[] {
  if (hostnames.length === 0) return [listener];
  return [...new Set(hostnames.flatMap((one) => intersectHostPatterns(one.toLowerCase(), listener) ?? []))];
}
