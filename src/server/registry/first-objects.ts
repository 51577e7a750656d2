/** The objects with which every cluster starts, applied by its first leader. */
import { isApiError } from '#src/api/api-error.ts';
import { type ApiKind, findKindByName } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Service } from '#src/api/objects/service.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { Client, WriteOptions } from '#src/client/client.ts';
import { firstServiceIp, serviceIpAt } from './services/services.ts';

/** The namespaces that every cluster has. */
export const DEFAULT_NAMESPACES: readonly string[] = ['default', 'kube-system', 'kube-public', 'kube-node-lease'];

/** The number of objects created in one proposal. They are batched because a new cluster waits for all of them. */
const BATCH_OBJECTS = 10;

/**
 * Creates the missing objects in the given order, with namespaces before the objects in them. Existing objects are left
 * unchanged. Returns how many were created.
 * @throws MANIFEST_UNKNOWN_KIND; the ApiError of the first rejection.
 */
export async function createMissingObjects(
  client: Client,
  manifests: readonly KubeObject[],
  options: WriteOptions = {},
): Promise<number> {
  const writes = manifests.map((object) => ({ verb: 'create' as const, resource: servedKind(client, object), object }));
  let created = 0;
  while (writes.length > 0) {
    // A Namespace is created on its own, because the objects after it may belong to it.
    const isNamespace = writes[0]?.object.kind === 'Namespace';
    const results = await client.batch(writes.splice(0, isNamespace ? 1 : BATCH_OBJECTS), options);
    for (const result of results) {
      if (result.ok) created += 1;
      else if (!isApiError(result.error, 'AlreadyExists')) throw result.error;
    }
  }
  return created;
}

function servedKind(client: Client, { apiVersion = '', kind: kindName = '', metadata }: KubeObject): ApiKind {
  const kind =
    findKindByName(apiVersion, kindName) ??
    client.kinds().find((one) => one.apiVersion === apiVersion && one.kind === kindName);
  if (kind !== undefined) return kind;
  throw new KontikiError(
    'MANIFEST_UNKNOWN_KIND',
    `the manifest ${kindName} ${JSON.stringify(metadata?.name)} has apiVersion ${JSON.stringify(apiVersion)}, which is not served; correct or remove it`,
    'never',
  );
}

export function defaultNamespaceObjects(): KubeObject[] {
  return DEFAULT_NAMESPACES.map((name) => ({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } }));
}

/**
 * The offset of the DNS Service's address in the Service range, the same as in kubeadm's clusters, which programs
 * expect.
 */
const DNS_ADDRESS = 10;

/** Returns the Service kube-system/kube-dns, whose address every node serves locally. */
function dnsService(clusterIP?: string): KubeObject {
  const service: KubeObject & { spec: unknown } = {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: {
      name: 'kube-dns',
      namespace: 'kube-system',
      labels: { 'k8s-app': 'kube-dns', 'kubernetes.io/cluster-service': 'true', 'kubernetes.io/name': 'CoreDNS' },
    },
    spec: {
      type: 'ClusterIP',
      ...(clusterIP === undefined ? {} : { clusterIP }),
      ports: [
        { name: 'dns', port: 53, protocol: 'UDP' },
        { name: 'dns-tcp', port: 53, protocol: 'TCP' },
      ],
    },
  };
  return service;
}

/** Creates the Service kube-dns, at `clusterIp` if that is an address, and otherwise at the usual one. */
export async function createDnsService(
  client: Client,
  { serviceCidr, clusterIp }: { serviceCidr: string; clusterIp?: string | undefined },
  options: WriteOptions = {},
): Promise<void> {
  const services = { group: '', version: 'v1', resource: 'services' };
  const address = clusterIp && clusterIp !== 'None' ? clusterIp : serviceIpAt(serviceCidr, DNS_ADDRESS);
  try {
    await client.create(services, dnsService(address), options);
  } catch (error) {
    if (isApiError(error, 'AlreadyExists')) return;
    if (!isApiError(error, 'Invalid')) throw error;
    // In a cluster that predates this Service, another Service may already have the address, so any address is used.
    await client.create(services, dnsService(), options);
  }
}

/** Returns the Services that every cluster has and that can be computed without querying it. */
export function wellKnownServices(config: { serviceCidr: string; apiServerPort: number }): KubeObject[] {
  return [kubernetesService(config), dnsService(serviceIpAt(config.serviceCidr, DNS_ADDRESS))];
}

/** Returns the Service default/kubernetes, with the first address of the range. The nodes write its EndpointSlices. */
export function kubernetesService(config: { serviceCidr: string; apiServerPort: number }): KubeObject {
  const service: KubeObject & { spec: unknown } = {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'kubernetes', namespace: 'default', labels: { component: 'apiserver', provider: 'kubernetes' } },
    spec: {
      type: 'ClusterIP',
      clusterIP: firstServiceIp(config.serviceCidr),
      ports: [{ name: 'https', port: 443, protocol: 'TCP', targetPort: config.apiServerPort }],
    },
  };
  return service;
}

/**
 * Earlier releases stored `healthCheckNodePort` without allocating the port (services/services.ts). An unchanged update of such a
 * Service allocates it; other Services are not written.
 */
export async function claimHealthCheckPorts(client: Client, options: WriteOptions = {}): Promise<void> {
  const services = { group: '', version: 'v1', resource: 'services' };
  const { items } = await client.list<Service>(services);
  const checked = items.filter(({ spec }) => (spec?.healthCheckNodePort ?? 0) > 0);
  if (checked.length === 0) return;
  const results = await client.batch(
    checked.map((object) => ({ verb: 'update', resource: services, object })),
    options,
  );
  // If the Service has changed in the meantime, that update has allocated the port. Other 4xx errors would only recur,
  // so they are ignored too.
  const failed = results.find((result) => !result.ok && !(isApiError(result.error) && result.error.status < 500));
  if (failed?.ok === false) throw failed.error;
}
