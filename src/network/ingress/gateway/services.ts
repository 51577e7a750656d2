/** The Services that give Gateways addresses of their own, and their EndpointSlices. Only what differs is written. */
import { deepEqual } from '#src/api/object.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { type ResourceRef, SERVICES } from '#src/api/resources.ts';
import { GATEWAY_LABEL, isOurSlice, serviceOf, wantedService, wantedSlice } from './addresses.ts';
import type { Gateway } from './objects.ts';
import { type Ground, unlessGone } from './writes.ts';

const SLICES: ResourceRef = { group: 'discovery.k8s.io', version: 'v1', resource: 'endpointslices' };

/** Deletes the Services of Gateways that another controller has taken over. The garbage collector deletes those of deleted Gateways. */
export async function dropServices(gateways: readonly Gateway[], ground: Ground): Promise<void> {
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
/**
 * Returns true if this controller owns a Service. Other controllers label their Services in the same way, so ownership
 * is read from the EndpointSlice.
 */
const isOurs = (service: Service, ground: Ground): boolean => slicesOf(service, ground).some(isOurSlice);

export async function keepService(gateway: Gateway, ground: Ground): Promise<void> {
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
