/**
 * The objects that a cluster derives from an exported Service: a ServiceImport, and a Service whose endpoints lead to
 * the exporting clusters. Pure.
 */
import { importedServiceName, relayEndpointSliceName, SOURCE_CLUSTER_LABEL } from '#src/api/clusterset.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { MULTICLUSTER_SERVICE_LABEL, SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import { importedPortKey, type ImportedServicePort, type MergedServiceExport } from './exports.ts';
import type { RemoteEndpoint } from './headless.ts';
import type { ImportedServiceRelayPort } from './relay-table.ts';

const MANAGED_BY = { 'endpointslice.kubernetes.io/managed-by': 'kontiki-federation' };
/**
 * The annotation on a derived Service that maps each of its ports to an outlet, the port on which the nodes' relays
 * listen for it.
 */
export const RELAY_PORTS_ANNOTATION = 'kontiki/outlets';
/** The Kubernetes API's limit on the topology hints of an endpoint. */
const HINTS_MAX = 8;
/** The protocols that relays can carry. */
const RELAYED = new Set(['TCP', 'UDP']);
const OUTLET_PORTS = { first: 21_000, count: 2_000 };

/** An address at which Pods reach a relay, with the nodes that share this address. */
export interface RelayEndpoint {
  address: string;
  nodes: string[];
}

export interface ServiceImportInput {
  self: ClusterName;
  namespace: string;
  name: string;
  merged: MergedServiceExport;
  /** The derived Service, if it already exists. */
  derived: Service | undefined;
  /** This cluster's own Service and its EndpointSlices, if it exports one under this name. */
  own: { service: Service; slices: readonly EndpointSlice[] } | undefined;
  relays: readonly RelayEndpoint[];
  /** Whether another imported Service already uses this relay port (outlet). */
  isTaken: (port: number) => boolean;
  /** For a headless Service: the endpoints in other clusters, with their local addresses. */
  far?: readonly (RemoteEndpoint & { ip: string })[];
}

export interface ServiceImportPlan {
  service: KubeObject;
  slices: EndpointSlice[];
  outlets: ImportedServiceRelayPort[];
}

export function planServiceImport(input: ServiceImportInput): ServiceImportPlan {
  const { self, namespace, name, merged, own, relays } = input;
  const near = merged.ports.filter((port) => merged.behind.get(importedPortKey(port))?.includes(self) === true);
  const nearest = own === undefined ? [] : localSlices(input, own, near);
  if (merged.type === 'Headless')
    return { service: serviceOf(input, {}), outlets: [], slices: [...nearest, ...endpointSlices(input)] };
  const numbers = outletNumbers(input);
  const far = merged.ports.filter((port) => !near.includes(port) && RELAYED.has(port.protocol));
  const outlets = far.flatMap((port): ImportedServiceRelayPort[] => {
    const number = numbers[importedPortKey(port)];
    const clusters = (merged.behind.get(importedPortKey(port)) ?? []).filter((cluster) => cluster !== self);
    if (number === undefined || clusters.length === 0) return [];
    const protocol = port.protocol === 'UDP' ? ({ protocol: 'UDP' } as const) : {};
    return [
      { port: number, ...protocol, service: merged.asked ?? `${namespace}/${name}`, servicePort: port.port, clusters },
    ];
  });
  return { service: serviceOf(input, numbers), outlets, slices: [...nearest, ...relaySlices(input, outlets, relays)] };
}

/**
 * Assigns each Service port an outlet, the port on which the nodes' relays listen for it. The assignment never changes
 * while the Service port exists, since Pods may have open connections.
 */
function outletNumbers({ merged, derived, isTaken }: ServiceImportInput): Record<string, number> {
  const before = relayPortsOfService(derived);
  const used = new Set(Object.values(before));
  const numbers: Record<string, number> = {};
  for (const port of merged.ports) {
    const key = importedPortKey(port);
    const free = (): number | undefined =>
      Array.from({ length: OUTLET_PORTS.count }, (_, i) => OUTLET_PORTS.first + i).find(
        (one) => !used.has(one) && !isTaken(one),
      );
    const known = before[key];
    const number = known === undefined || isTaken(known) ? free() : known;
    if (number === undefined) continue;
    used.add(number);
    numbers[key] = number;
  }
  return numbers;
}

export function relayPortsOfService(derived: KubeObject | undefined): Record<string, number> {
  try {
    return JSON.parse(derived?.metadata?.annotations?.[RELAY_PORTS_ANNOTATION] ?? '{}') as Record<string, number>;
  } catch {
    return {};
  }
}

/** Returns a function that names each port, because a Service with several ports needs names for all of them. */
const namesOf = (ports: readonly ImportedServicePort[]): ((port: ImportedServicePort) => string) =>
  ports.length === 1 ? ({ name = '' }) => name : (port) => port.name ?? `${port.protocol.toLowerCase()}-${port.port}`;

function serviceOf({ namespace, name, merged }: ServiceImportInput, numbers: Record<string, number>): KubeObject {
  const nameOf = namesOf(merged.ports);
  const { sessionAffinity, sessionAffinityConfig } = merged;
  const spec = {
    ...(merged.type === 'Headless' ? { clusterIP: 'None' } : {}),
    ports: merged.ports.map((port) => ({ ...port, ...(nameOf(port) === '' ? {} : { name: nameOf(port) }) })),
    ...(sessionAffinity === undefined || merged.type === 'Headless' ? {} : { sessionAffinity }),
    ...(sessionAffinityConfig === undefined || merged.type === 'Headless' ? {} : { sessionAffinityConfig }),
  };
  const metadata = {
    name: importedServiceName(name),
    namespace,
    labels: { [MULTICLUSTER_SERVICE_LABEL]: name },
    annotations: { [RELAY_PORTS_ANNOTATION]: JSON.stringify(numbers) },
  };
  return { apiVersion: 'v1', kind: 'Service', metadata, spec } as KubeObject;
}

const sliceOf = (
  input: ServiceImportInput,
  suffix: string | undefined,
  fields: Pick<EndpointSlice, 'endpoints' | 'ports'>,
  source: ClusterName,
): EndpointSlice => ({
  apiVersion: 'discovery.k8s.io/v1',
  kind: 'EndpointSlice',
  addressType: 'IPv4',
  metadata: {
    name:
      suffix === undefined
        ? relayEndpointSliceName(importedServiceName(input.name))
        : `${importedServiceName(input.name)}-${suffix}`,
    namespace: input.namespace,
    labels: {
      ...MANAGED_BY,
      [SERVICE_NAME_LABEL]: importedServiceName(input.name),
      [MULTICLUSTER_SERVICE_LABEL]: input.name,
      [SOURCE_CLUSTER_LABEL]: source,
    },
  },
  ...fields,
});

/** EndpointSlices with the ready endpoints of this cluster's own Service, under the names of the merged ports. */
function localSlices(
  input: ServiceImportInput,
  { service, slices }: NonNullable<ServiceImportInput['own']>,
  near: ImportedServicePort[],
): EndpointSlice[] {
  const nameOf = namesOf(input.merged.ports);
  const isHeadless = input.merged.type === 'Headless';
  const isOpen = isHeadless && service.spec?.publishNotReadyAddresses === true;
  return slices
    .filter(({ addressType }) => addressType === 'IPv4')
    .map((slice, i) => {
      const ports = near.flatMap((port) => {
        const own = service.spec?.ports?.find(
          (one) => one.port === port.port && (one.protocol ?? 'TCP') === port.protocol,
        );
        const target = slice.ports?.find((one) => (one.name ?? '') === (own?.name ?? ''));
        return target === undefined || own === undefined ? [] : [{ ...target, name: nameOf(port) }];
      });
      const endpoints = (slice.endpoints ?? []).flatMap((endpoint) => {
        if (endpoint.conditions?.ready !== false) return [endpoint];
        return isOpen ? [{ ...endpoint, conditions: { ...endpoint.conditions, ready: true } }] : [];
      });
      return sliceOf(input, `near-${i}`, { endpoints, ports }, input.self);
    })
    .filter(({ endpoints, ports }) => (endpoints ?? []).length > 0 && (isHeadless || (ports ?? []).length > 0));
}

/** An EndpointSlice with the relays of all nodes. Each node prefers its own relay. */
function relaySlices(
  input: ServiceImportInput,
  outlets: ImportedServiceRelayPort[],
  relays: readonly RelayEndpoint[],
): EndpointSlice[] {
  if (outlets.length === 0 || relays.length === 0) return [];
  const nameOf = namesOf(input.merged.ports);
  const ports = outlets.flatMap(({ port, servicePort, protocol = 'TCP' }) => {
    const found = input.merged.ports.find((one) => one.port === servicePort && one.protocol === protocol);
    return found === undefined ? [] : [{ name: nameOf(found), protocol, port }];
  });
  const endpoints = relays.map(({ address, nodes }) => ({
    addresses: [address],
    conditions: { ready: true },
    hints: { forNodes: nodes.slice(0, HINTS_MAX).map((name) => ({ name })) },
  }));
  return [sliceOf(input, undefined, { endpoints, ports }, outlets[0]?.clusters[0] ?? '')];
}

/** EndpointSlices for a headless Service's endpoints in other clusters: one slice for each cluster and set of ports. */
function endpointSlices(input: ServiceImportInput): EndpointSlice[] {
  const alike = Map.groupBy(input.far ?? [], ({ cluster, ports }) => `${cluster} ${JSON.stringify(ports)}`);
  const numbers = new Map<ClusterName, number>();
  return [...alike.values()].map((same) => {
    const { cluster, ports } = same[0]!;
    const number = numbers.get(cluster) ?? 0;
    numbers.set(cluster, number + 1);
    const endpoints = same.map(({ host, ip }) => ({
      addresses: [ip],
      hostname: host,
      conditions: { ready: true },
    }));
    const served = ports.map(({ name = '', protocol, port }) => ({ name, protocol: protocol as 'TCP', port }));
    return sliceOf(input, `of-${cluster}-${number}`, { endpoints, ports: served }, cluster);
  });
}

/** Builds the ServiceImport. `ips` are the cluster IPs of the derived Service. */
export function serviceImportOf(
  name: string,
  namespace: string,
  merged: MergedServiceExport,
  ips: string[],
): KubeObject {
  const { type, ports, sessionAffinity, sessionAffinityConfig, internalTrafficPolicy, trafficDistribution } = merged;
  const optional = { sessionAffinity, sessionAffinityConfig, internalTrafficPolicy, trafficDistribution };
  return {
    apiVersion: 'multicluster.x-k8s.io/v1beta1',
    kind: 'ServiceImport',
    metadata: {
      name,
      namespace,
      ...(merged.labels && { labels: merged.labels }),
      ...(merged.annotations && { annotations: merged.annotations }),
    },
    spec: {
      type,
      ports,
      ...(type === 'Headless' ? {} : { ips }),
      ...Object.fromEntries(Object.entries(optional).filter(([, value]) => value !== undefined)),
    },
    status: {
      clusters: merged.clusters.map((cluster) => ({ cluster })),
      conditions: [{ type: 'Ready', status: 'True', reason: 'Ready', message: '', lastTransitionTime: merged.since }],
    },
  } as KubeObject;
}
