/**
 * Headless Services across clusters. Pods of other clusters have no address here, so each remote endpoint gets a local
 * Service that leads to it through the relays. DNS returns these addresses together with the local endpoints. Pure.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { sha256, toHex } from '#src/base/sha256.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import {
  type ExportedEndpoints,
  importedPortKey,
  type ImportedServicePort,
  type MergedServiceExport,
  type ServiceExportRecord,
  type ServiceKey,
} from './exports.ts';
import type { RelayRoutingTable } from './relay-table.ts';

/** The maximum number of endpoints that a cluster publishes for one Service; DNS may return a subset. */
const ENDPOINTS_MAX = 100;
const NAME_CHARS_MAX = 40;
const HASH_DIGITS = 10;

interface Found {
  host: string;
  ip: string;
  ports: ImportedServicePort[];
}

/** The endpoints of a headless Service that DNS returns, sorted by host name. */
function endpointsOf(service: Service, slices: readonly EndpointSlice[]): Found[] {
  const isOpen = service.spec?.publishNotReadyAddresses === true;
  const found = slices
    .filter(({ addressType }) => addressType === 'IPv4')
    .flatMap(({ endpoints, ports }) =>
      (endpoints ?? [])
        .filter(({ conditions }) => isOpen || conditions?.ready !== false)
        .map(({ hostname, addresses: [ip = ''] }) => ({
          host: hostname || ip.replaceAll('.', '-'),
          ip,
          ports: (ports ?? []).flatMap(({ name, port, protocol = 'TCP' }) =>
            port === undefined ? [] : [{ ...(name ? { name } : {}), port, protocol }],
          ),
        })),
    );
  const byHost = new Map(found.map((one) => [one.host, one]));
  return [...byHost.values()].toSorted((a, b) => (a.host < b.host ? -1 : 1)).slice(0, ENDPOINTS_MAX);
}

/** The endpoints as they are published to other clusters: their host names, grouped by their ports. */
export function headlessEndpointsToPublish(service: Service, slices: readonly EndpointSlice[]): ExportedEndpoints[] {
  const byPorts = Map.groupBy(endpointsOf(service, slices), ({ ports }) => JSON.stringify(ports));
  return [...byPorts.values()].map((same) => ({ ports: same[0]!.ports, hosts: same.map(({ host }) => host) }));
}

/** The local addresses and ports of a headless Service's endpoints, for the relays' table. */
export function headlessEndpointsForRelayTable(
  key: ServiceKey,
  service: Service,
  slices: readonly EndpointSlice[],
): RelayRoutingTable['exported'] {
  const numbers = (ports: ImportedServicePort[], protocol: string): number[] =>
    ports.flatMap((one) => (one.protocol === protocol ? [one.port] : []));
  return Object.fromEntries(
    endpointsOf(service, slices).map(({ host, ip, ports }) => [
      `${key}/${host}`,
      { ip, ports: numbers(ports, 'TCP'), udpPorts: numbers(ports, 'UDP') },
    ]),
  );
}

/** An endpoint of a headless Service in another cluster. */
export interface RemoteEndpoint {
  cluster: ClusterName;
  host: string;
  ports: ImportedServicePort[];
  /** The name under which the endpoint's local Service is created, as if a cluster exported that name. */
  name: string;
}

export function remoteEndpoints(
  name: string,
  self: ClusterName,
  exports: ReadonlyMap<ClusterName, ServiceExportRecord>,
): RemoteEndpoint[] {
  return [...exports].flatMap(([cluster, { type, endpoints = [] }]) =>
    type !== 'Headless' || cluster === self
      ? []
      : endpoints.flatMap(({ ports, hosts }) =>
          hosts.map((host) => ({ cluster, host, ports, name: endpointName(name, cluster, host) })),
        ),
  );
}

/**
 * The name of a remote endpoint's local Service. The hash avoids collisions with exported Services, and between
 * truncated names.
 */
function endpointName(service: string, cluster: ClusterName, host: string): string {
  const hash = toHex(sha256(new TextEncoder().encode(`${service}/${cluster}/${host}`))).slice(0, HASH_DIGITS);
  const text = `${service}-${cluster}-${host}`.slice(0, NAME_CHARS_MAX).replace(/-+$/, '');
  return `${text}-${hash}`;
}

/** A synthetic export for a single remote endpoint, from which imports.ts derives a Service. */
export function serviceExportForEndpoint(
  { cluster, ports }: RemoteEndpoint,
  { since }: MergedServiceExport,
  asked: ServiceKey,
): MergedServiceExport {
  const behind = new Map(ports.map((port) => [importedPortKey(port), [cluster]]));
  return { type: 'ClusterSetIP', ports, since, clusters: [cluster], behind, conflicts: [], asked };
}

/** The cluster IP of a derived Service; undefined until the Service has been created. */
export function assignedClusterIp(service: KubeObject | undefined): string | undefined {
  const { clusterIP } = (service as Service | undefined)?.spec ?? {};
  return clusterIP === undefined || clusterIP === '' || clusterIP === 'None' ? undefined : clusterIP;
}
