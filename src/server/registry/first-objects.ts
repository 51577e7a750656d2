/** The objects with which every cluster starts, applied by its first leader. */
import { isApiError } from '#src/api/api-error.ts';
import { type Kind, kindOf } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Service } from '#src/api/objects/service.ts';
import { Fault } from '#src/base/fault.ts';
import type { Client, WriteOptions } from '#src/client/client.ts';
import { firstServiceIp, serviceIpAt } from './services.ts';

/** default, kube-system, kube-public, kube-node-lease. */
export const FIRST_NAMESPACES: readonly string[] = ['default', 'kube-system', 'kube-public', 'kube-node-lease'];

/** This many are created in one proposal: a new cluster waits for all of them. */
const BATCH_OBJECTS = 10;

/**
 * Creates the objects that are missing, in the given order: namespaces before the objects in them. Existing objects stay as they
 * are. Returns how many were created. Faults: MANIFEST_UNKNOWN_KIND; ApiError of the first refusal.
 */
export async function applyFirstObjects(
  client: Client,
  manifests: readonly KubeObject[],
  options: WriteOptions = {},
): Promise<number> {
  const writes = manifests.map((object) => ({ verb: 'create' as const, resource: servedKind(client, object), object }));
  let created = 0;
  while (writes.length > 0) {
    // The objects after a namespace may belong to it.
    const isNamespace = writes[0]?.object.kind === 'Namespace';
    const results = await client.batch(writes.splice(0, isNamespace ? 1 : BATCH_OBJECTS), options);
    for (const result of results) {
      if (result.ok) created += 1;
      else if (!isApiError(result.error, 'AlreadyExists')) throw result.error;
    }
  }
  return created;
}

function servedKind(client: Client, { apiVersion = '', kind: kindName = '', metadata }: KubeObject): Kind {
  const kind =
    kindOf(apiVersion, kindName) ??
    client.kinds().find((one) => one.apiVersion === apiVersion && one.kind === kindName);
  if (kind !== undefined) return kind;
  throw new Fault(
    'MANIFEST_UNKNOWN_KIND',
    `the manifest ${kindName} ${JSON.stringify(metadata?.name)} has apiVersion ${JSON.stringify(apiVersion)}, which is not served; correct or remove it`,
    'never',
  );
}

export function firstNamespaces(): KubeObject[] {
  return FIRST_NAMESPACES.map((name) => ({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } }));
}

/** The place in the Service range where kubeadm's clusters have it, and programs expect it. */
const DNS_ADDRESS = 10;

/** The Service kube-system/kube-dns, at whose address every node answers by itself. */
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

export async function createDnsService(
  client: Client,
  { serviceCidr }: { serviceCidr: string },
  options: WriteOptions = {},
): Promise<void> {
  const services = { group: '', version: 'v1', resource: 'services' };
  try {
    await client.create(services, dnsService(serviceIpAt(serviceCidr, DNS_ADDRESS)), options);
  } catch (error) {
    if (isApiError(error, 'AlreadyExists')) return;
    if (!isApiError(error, 'Invalid')) throw error;
    // In a cluster that is older than this Service, another one may have the address.
    await client.create(services, dnsService(), options);
  }
}

/** The objects of every cluster that can be computed without asking one. */
export function presumedServices(config: { serviceCidr: string; apiServerPort: number }): KubeObject[] {
  return [kubernetesService(config), dnsService(serviceIpAt(config.serviceCidr, DNS_ADDRESS))];
}

/** The Service default/kubernetes with the first address of the range; the nodes write its slices. */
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
 * Earlier releases stored `healthCheckNodePort` without allocating the port (services.ts). An unchanged update of such a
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
  // If the Service has changed meanwhile, that update has allocated the port. Other refusals would only repeat themselves.
  const failed = results.find((result) => !result.ok && !(isApiError(result.error) && result.error.status < 500));
  if (failed?.ok === false) throw failed.error;
}
