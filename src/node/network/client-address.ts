/**
 * A single API address for clients that fails over between servers. It is a Service backed by the API servers, whose
 * address one server announces on the local network, as for load balancers (network/proxy.ts). Traffic stays on the
 * server that holds the address, so another server takes the address over as soon as that one stops responding.
 */
import { isApiError } from '#src/api/api-error.ts';
import { deepEqual } from '#src/api/object.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { ENDPOINT_SLICES, SERVICES } from '#src/api/resources.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import type { Client } from '#src/client/client.ts';

const ADDRESS_NAMESPACE = 'kube-system';
const NAME = 'kubernetes-clients';
/**
 * A dedicated loadBalancerClass, so that no built-in or user-installed load balancer assigns this Service another
 * address.
 */
const CLASS = 'kontiki/api-address';

export interface SharedApiAddress {
  ip: string;
  port: number;
}

function serviceOf({ port }: SharedApiAddress): Service {
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: NAME, namespace: ADDRESS_NAMESPACE, labels: { component: 'apiserver', provider: 'kubernetes' } },
    spec: {
      type: 'LoadBalancer',
      loadBalancerClass: CLASS,
      externalTrafficPolicy: 'Local',
      allocateLoadBalancerNodePorts: false,
      ports: [{ name: 'https', port, protocol: 'TCP', targetPort: port }],
    },
  };
}

async function find<T>(get: Promise<T>): Promise<T | undefined> {
  return await get.catch((error: unknown) => {
    if (isApiError(error, 'NotFound')) return undefined;
    throw error;
  });
}

/**
 * Creates or updates the Service, or deletes it if there is no address. `servers` are the EndpointSlices of the Service
 * default/kubernetes. Runs on the leader, whose term fences each write.
 */
export async function reconcileSharedApiAddress(
  client: Client,
  { address, servers }: { address: SharedApiAddress | undefined; servers: readonly EndpointSlice[] },
  term: number,
): Promise<void> {
  const found = await find(client.get<Service>(SERVICES, NAME, { namespace: ADDRESS_NAMESPACE }));
  const { items: slices } = await client.list<EndpointSlice>(ENDPOINT_SLICES, {
    namespace: ADDRESS_NAMESPACE,
    labelSelector: `${SERVICE_NAME_LABEL}=${NAME}`,
  });
  // Slices for ports that servers no longer use are deleted, because they would still attract some connections.
  const wanted = address === undefined ? [] : servers.map(nameOf);
  for (const { metadata } of slices)
    if (!wanted.includes(metadata.name ?? ''))
      await client.delete(ENDPOINT_SLICES, metadata.name ?? '', { namespace: ADDRESS_NAMESPACE, term });
  if (address === undefined) {
    if (found !== undefined) await client.delete(SERVICES, NAME, { namespace: ADDRESS_NAMESPACE, term });
    return;
  }
  const service = await keepService(client, { address, found }, term);
  const loadBalancer = { ingress: [{ ip: address.ip, ipMode: 'VIP' }] };
  if (!deepEqual(service.status?.loadBalancer, loadBalancer))
    await client.update<Service>(
      SERVICES,
      { ...service, status: { ...service.status, loadBalancer } },
      { subresource: 'status', term },
    );
  for (const server of servers) {
    const known = slices.find((slice) => slice.metadata.name === nameOf(server));
    await keepSlice(client, { server, found: known }, term);
  }
}

/** Returns the name of this Service's slice that mirrors the given slice of default/kubernetes. */
const nameOf = ({ metadata }: EndpointSlice): string => `${NAME}${(metadata.name ?? '').replace(/^kubernetes/, '')}`;

/** Creates or updates the Service object. Its port follows the API's port, which may have changed. */
async function keepService(
  client: Client,
  { address, found }: { address: SharedApiAddress; found: Service | undefined },
  term: number,
): Promise<Service> {
  if (found === undefined)
    return await client.create(SERVICES, serviceOf(address), { namespace: ADDRESS_NAMESPACE, term });
  if (found.spec?.ports?.[0]?.port === address.port) return found;
  const { ports } = serviceOf(address).spec ?? {};
  return await client.update<Service>(SERVICES, { ...found, spec: { ...found.spec, ports } }, { term });
}

async function keepSlice(
  client: Client,
  { server, found }: { server: EndpointSlice; found: EndpointSlice | undefined },
  term: number,
): Promise<void> {
  const { endpoints, ports } = server;
  const name = nameOf(server);
  const slice: EndpointSlice = {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: { name, namespace: ADDRESS_NAMESPACE, labels: { [SERVICE_NAME_LABEL]: NAME } },
    addressType: 'IPv4',
    endpoints,
    ports,
  };
  if (found === undefined) await client.create(ENDPOINT_SLICES, slice, { namespace: ADDRESS_NAMESPACE, term });
  else if (!deepEqual([found.endpoints, found.ports], [endpoints, ports]))
    await client.update(ENDPOINT_SLICES, { ...slice, metadata: { ...found.metadata, ...slice.metadata } }, { term });
}
