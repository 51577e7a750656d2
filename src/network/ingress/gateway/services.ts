/** The Services that give Gateways addresses of their own, and their EndpointSlices. Only what differs is written. */
import { deepEqual } from '#src/api/object.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { type ResourceRef, SERVICES } from '#src/api/resources.ts';
import {
  desiredGatewayEndpointSlice,
  desiredGatewayService,
  GATEWAY_NAME_LABEL,
  isGatewayEndpointSlice,
  serviceOfGateway,
} from './addresses.ts';
import type { Gateway } from './objects.ts';
import { type GatewayWriteContext, ignoreConflictOrNotFound } from './writes.ts';

const SLICES: ResourceRef = { group: 'discovery.k8s.io', version: 'v1', resource: 'endpointslices' };

/** Deletes the Services of Gateways that another controller has taken over. The garbage collector deletes those of deleted Gateways. */
export async function deleteStaleGatewayServices(
  gateways: readonly Gateway[],
  ground: GatewayWriteContext,
): Promise<void> {
  const { client, pool, services, term } = ground;
  const kept = pool.length === 0 ? [] : gateways.flatMap((gateway) => serviceOfGateway(gateway, services.list()) ?? []);
  const left = services
    .list()
    .filter(
      (one) => one.metadata.labels?.[GATEWAY_NAME_LABEL] !== undefined && !kept.includes(one) && isOurs(one, ground),
    );
  for (const { metadata } of left) {
    const { name = '', namespace = '', uid = '' } = metadata;
    await ignoreConflictOrNotFound(() => client.delete(SERVICES, name, { namespace, preconditions: { uid }, term }));
  }
}

const slicesOf = ({ metadata }: Service, { slices }: GatewayWriteContext): EndpointSlice[] =>
  slices.byIndex('service', `${metadata.namespace}/${metadata.name}`);
/**
 * Returns true if this controller owns a Service. Other controllers label their Services in the same way, so ownership
 * is read from the EndpointSlice.
 */
const isOurs = (service: Service, ground: GatewayWriteContext): boolean =>
  slicesOf(service, ground).some(isGatewayEndpointSlice);

export async function reconcileGatewayService(gateway: Gateway, ground: GatewayWriteContext): Promise<void> {
  if (gateway.metadata.deletionTimestamp !== undefined) return;
  const { client, nodes, services, term } = ground;
  const { namespace = '' } = gateway.metadata;
  const before = serviceOfGateway(gateway, services.list());
  const wanted = desiredGatewayService(gateway, services.list());
  if (wanted === undefined || wanted.spec?.ports?.length === 0) return;
  let service = before;
  if (before === undefined)
    await ignoreConflictOrNotFound(
      async () => void (service = await client.create<Service>(SERVICES, wanted, { namespace, term })),
    );
  else if (!deepEqual(before, wanted))
    await ignoreConflictOrNotFound(
      async () => void (service = await client.update<Service>(SERVICES, wanted, { term })),
    );
  if (service === undefined) return;
  const known = slicesOf(service, ground).find(isGatewayEndpointSlice);
  const slice = desiredGatewayEndpointSlice(service, nodes.list(), known);
  if (known === undefined) await ignoreConflictOrNotFound(() => client.create(SLICES, slice, { namespace, term }));
  else if (!deepEqual(known, slice)) await ignoreConflictOrNotFound(() => client.update(SLICES, slice, { term }));
}
