/** Which listeners accept a route, for each of its parents, and the reason if none does. Pure. */
import type { GatewayFacts, Refusal } from './facts.ts';
import { commonHost } from './hosts.ts';
import { isAdmitted, type ListenerState } from './listeners.ts';
import { type AnyRoute, GROUP, nameOf, type ParentReference } from './objects.ts';

export interface Attachment {
  parent: ParentReference;
  /** The listeners that accept the route, each with the hosts that both have in common. */
  listeners: { state: ListenerState; hosts: string[] }[];
  refused?: Refusal;
}

/**
 * Returns one attachment for each parent that is a Gateway of this controller or a ListenerSet of such a Gateway.
 * `byParent` has their listeners, keyed by `KIND NAMESPACE/NAME`.
 */
export function attach(
  route: AnyRoute,
  byParent: ReadonlyMap<string, readonly ListenerState[]>,
  namespaceLabels: GatewayFacts['namespaceLabels'],
): Attachment[] {
  const { parentRefs = [], hostnames = [] } = route.spec;
  return parentRefs.flatMap((parent): Attachment[] => {
    const { group = GROUP, kind = 'Gateway', namespace = route.metadata.namespace, name } = parent;
    const all = group === GROUP ? byParent.get(`${kind} ${namespace}/${name}`) : undefined;
    if (all === undefined) return [];
    const refuse = (reason: string, message: string): Attachment[] => [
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
    for (const { state } of listeners) state.routes.add(nameOf(route));
    return [{ parent, listeners }];
  });
}

function admits(
  { gateway, set, listener }: ListenerState,
  namespace: string,
  namespaceLabels: GatewayFacts['namespaceLabels'],
): boolean {
  const { from = 'Same', selector } = listener.allowedRoutes?.namespaces ?? {};
  return isAdmitted({ from, selector }, (set ?? gateway).metadata.namespace, namespace, namespaceLabels);
}

function hostsOf(listener: string, hostnames: readonly string[]): string[] {
  if (hostnames.length === 0) return [listener];
  return [...new Set(hostnames.flatMap((one) => commonHost(one.toLowerCase(), listener) ?? []))];
}
