/**
 * Writes the status of GatewayClasses, Gateways, routes and policies.
 * Read next: status.ts, which builds each status.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { pooledAddressing, serviceOf, sharedAddressing } from './addresses.ts';
import { featuresOf } from './features.ts';
import { type AnyRoute, type Gateway, keyOf } from './objects.ts';
import { type Addressing, classStatus, gatewayStatus, policyStatus, routeStatus, setStatus } from './status.ts';
import { CLASSES, GATEWAYS, LISTENER_SETS, POLICIES, ROUTES } from './object-cache.ts';
import type { GatewayTable } from './table.ts';
import { type Ground, unlessGone, writeStatus } from './writes.ts';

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
export async function writeClassStatuses(made: GatewayTable | undefined, ground: Ground): Promise<void> {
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

/** Writes the status of Gateways and policies, and of the routes in `due`. */
export async function writeObjectStatuses(
  made: GatewayTable,
  due: Map<string, AnyRoute>,
  ground: Ground,
): Promise<void> {
  const { stock, now } = ground;
  // Use the newest objects, because a status change does not rebuild the table.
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
