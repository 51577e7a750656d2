/**
 * Writes the status of GatewayClasses, Gateways, routes and policies.
 * Read next: status.ts, which builds each status.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { pooledGatewayAddressing, serviceOfGateway, sharedGatewayAddressing } from './addresses.ts';
import { supportedGatewayFeatures } from './features.ts';
import { type AnyGatewayRoute, type Gateway, gatewayObjectKey } from './objects.ts';
import {
  buildGatewayClassStatus,
  buildGatewayStatus,
  buildListenerSetStatus,
  buildRouteStatus,
  buildTlsPolicyStatus,
  type GatewayAddressing,
} from './status.ts';
import {
  BACKEND_TLS_POLICY_RESOURCE,
  GATEWAY_CLASS_RESOURCE,
  GATEWAY_RESOURCE,
  GATEWAY_ROUTE_RESOURCES,
  LISTENER_SET_RESOURCE,
} from './object-cache.ts';
import type { GatewayRoutingTable } from './table.ts';
import { type GatewayWriteContext, ignoreConflictOrNotFound, writeGatewayObjectStatus } from './writes.ts';

const CLASS_DEFINITION = 'gatewayclasses.gateway.networking.k8s.io';
const DEFINITIONS: ResourceRef = {
  group: 'apiextensions.k8s.io',
  version: 'v1',
  resource: 'customresourcedefinitions',
};
const BUNDLE_ANNOTATION = 'gateway.networking.k8s.io/bundle-version';
/** This finalizer keeps a GatewayClass while Gateways use it. */
const FINALIZER = 'gateway-exists-finalizer.gateway.networking.k8s.io';

/** Writes the status and the finalizer of GatewayClasses. */
export async function writeGatewayClassStatuses(
  made: GatewayRoutingTable | undefined,
  ground: GatewayWriteContext,
): Promise<void> {
  const { client, stock, pool, now, term } = ground;
  const classes = stock.classes();
  if (classes.length === 0) return;
  const { metadata } = await client.get(DEFINITIONS, CLASS_DEFINITION, { resourceVersion: '0' });
  const bundle = metadata?.annotations?.[BUNDLE_ANNOTATION];
  for (const one of classes) {
    await writeGatewayObjectStatus(
      GATEWAY_CLASS_RESOURCE,
      one,
      buildGatewayClassStatus(one, { features: supportedGatewayFeatures(pool.length > 0), bundle, now }),
      ground,
    );
    const isUsed = made?.gateways.some(({ gateway }) => gateway.spec.gatewayClassName === one.metadata.name) === true;
    const { finalizers = [], name = '', resourceVersion } = one.metadata;
    if (finalizers.includes(FINALIZER) === isUsed) continue;
    const next = isUsed ? [...finalizers, FINALIZER] : finalizers.filter((other) => other !== FINALIZER);
    const body = { metadata: { finalizers: next, resourceVersion } };
    await ignoreConflictOrNotFound(() => client.patch(GATEWAY_CLASS_RESOURCE, name, { type: 'merge', body }, { term }));
  }
}

/** Writes the status of Gateways and policies, and of the routes in `due`. */
export async function writeGatewayStatuses(
  made: GatewayRoutingTable,
  due: Map<string, AnyGatewayRoute>,
  ground: GatewayWriteContext,
): Promise<void> {
  const { stock, now } = ground;
  // Use the newest objects, because a status change does not rebuild the table.
  const newest = new Map(stock.gateways()?.map((gateway) => [gatewayObjectKey(gateway), gateway]));
  const sets = new Map(stock.listenerSets().map((set) => [gatewayObjectKey(set), set]));
  for (const state of made.gateways) {
    const gateway = newest.get(gatewayObjectKey(state.gateway)) ?? state.gateway;
    const status = buildGatewayStatus({ ...state, gateway }, addressingOf(gateway, ground), now);
    await writeGatewayObjectStatus(GATEWAY_RESOURCE, gateway, status, ground);
    for (const one of state.sets) {
      const set = sets.get(gatewayObjectKey(one.set)) ?? one.set;
      await writeGatewayObjectStatus(
        LISTENER_SET_RESOURCE,
        set,
        buildListenerSetStatus({ ...one, set }, state.refused, now),
        ground,
      );
    }
  }
  for (const [name, route] of due) {
    due.delete(name);
    const parents = buildRouteStatus(route, made.stateOf(route), now);
    if (parents.length === 0 && (route.status?.parents ?? []).length === 0) continue;
    try {
      await writeGatewayObjectStatus<KubeObject & { status?: object }>(
        GATEWAY_ROUTE_RESOURCES[route.kind],
        route,
        { ...route.status, parents },
        ground,
      );
    } catch (error) {
      due.set(name, route);
      throw error;
    }
  }
  const policies = new Map(stock.policies().map((policy) => [gatewayObjectKey(policy), policy]));
  for (const state of made.policies) {
    const policy = policies.get(gatewayObjectKey(state.policy)) ?? state.policy;
    const ancestors = buildTlsPolicyStatus({ ...state, policy }, now);
    if (ancestors.length > 0 || (policy.status?.ancestors ?? []).length > 0)
      await writeGatewayObjectStatus(BACKEND_TLS_POLICY_RESOURCE, policy, { ...policy.status, ancestors }, ground);
  }
}

const addressingOf = (gateway: Gateway, { pool, nodes, services }: GatewayWriteContext): GatewayAddressing =>
  pool.length === 0
    ? sharedGatewayAddressing(gateway, nodes.list())
    : pooledGatewayAddressing(gateway, serviceOfGateway(gateway, services.list()), pool);
