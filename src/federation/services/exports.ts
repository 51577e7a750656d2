/**
 * Services across clusters, following the Multi-Cluster Services API (KEP-1645): what clusters report about the
 * Services that they export, and how several exports of one name are merged. Pure.
 *
 *   exports/CLUSTER/NAMESPACE/NAME   an exported Service, written by its cluster
 */
import { deepEqual } from '#src/api/object.ts';
import type { Service, ServicePort } from '#src/api/objects/service.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';

export const SERVICE_EXPORTS_PREFIX = 'exports/';

/** The key of a Service, in the form NAMESPACE/NAME. */
export type ServiceKey = string;

export interface ImportedServicePort {
  name?: string;
  protocol: string;
  port: number;
  appProtocol?: string;
}

/** The endpoints of a headless Service that have the same ports, identified by their DNS host names. */
export interface ExportedEndpoints {
  ports: ImportedServicePort[];
  hosts: string[];
}

export interface ServiceExportRecord {
  /** When the ServiceExport was created; in a conflict the oldest export wins. */
  createdAt: string;
  type: 'ClusterSetIP' | 'Headless';
  ports: ImportedServicePort[];
  sessionAffinity?: string;
  sessionAffinityConfig?: object;
  internalTrafficPolicy?: string;
  trafficDistribution?: string;
  labels?: Record<string, string>;
  annotations?: Record<string, string>;
  /** The number of ready endpoints. */
  ready: number;
  /** The endpoints of a headless Service. */
  endpoints?: ExportedEndpoints[];
}

/** The condition reason for an invalid ServiceExport; undefined if it is valid. */
export function invalidServiceExportReason(
  service: Service | undefined,
): 'NoService' | 'InvalidServiceType' | undefined {
  if (service === undefined) return 'NoService';
  return service.spec?.type === 'ExternalName' ? 'InvalidServiceType' : undefined;
}

export function buildServiceExportRecord(
  service: Service,
  ready: number,
  created: Pick<ServiceExportRecord, 'createdAt' | 'labels' | 'annotations' | 'endpoints'>,
): ServiceExportRecord {
  const {
    clusterIP,
    ports = [],
    sessionAffinity,
    sessionAffinityConfig,
    internalTrafficPolicy,
    trafficDistribution,
  } = service.spec ?? {};
  const optional = { sessionAffinity, sessionAffinityConfig, internalTrafficPolicy, trafficDistribution };
  return {
    ...created,
    ...(Object.fromEntries(
      Object.entries(optional).filter(([, value]) => value !== undefined),
    ) as Partial<ServiceExportRecord>),
    type: clusterIP === 'None' ? 'Headless' : 'ClusterSetIP',
    ports: ports.map(portOf),
    ready,
  };
}

const portOf = ({ name, protocol = 'TCP', port, appProtocol }: ServicePort): ImportedServicePort => ({
  ...(name === undefined || name === '' ? {} : { name }),
  protocol,
  port,
  ...(appProtocol === undefined ? {} : { appProtocol }),
});

/**
 * The Service properties that are taken from the oldest export, each with the condition reason to report if the exports
 * disagree on it.
 */
const DECIDED = [
  ['type', 'TypeConflict'],
  ['sessionAffinity', 'SessionAffinityConflict'],
  ['sessionAffinityConfig', 'SessionAffinityConfigConflict'],
  ['internalTrafficPolicy', 'InternalTrafficPolicyConflict'],
  ['trafficDistribution', 'TrafficDistributionConflict'],
  ['labels', 'LabelsConflict'],
  ['annotations', 'AnnotationsConflict'],
] as const;

export interface MergedServiceExport extends Omit<ServiceExportRecord, 'createdAt' | 'ready' | 'endpoints'> {
  /** When the oldest export was created. */
  since: string;
  /** The clusters that export the Service, sorted by name. */
  clusters: ClusterName[];
  /** The clusters that serve each port with ready endpoints, keyed by `PROTOCOL/NUMBER`. */
  behind: Map<string, ClusterName[]>;
  /** The condition reasons for conflicts between the exports. */
  conflicts: string[];
  /** The Service name to request from the clusters' relays; by default this Service's own name. */
  asked?: ServiceKey;
}

/** Merges all exports of a name into one Service. There must be at least one. */
export function mergeServiceExports(exports: Map<ClusterName, ServiceExportRecord>): MergedServiceExport {
  const byAge = [...exports].toSorted(([a, one], [b, other]) =>
    one.createdAt === other.createdAt ? (a < b ? -1 : 1) : one.createdAt < other.createdAt ? -1 : 1,
  );
  const [, oldest] = byAge[0]!;
  const { createdAt: since, ready: _ready, endpoints: _endpoints, ...decided } = oldest;
  const ports = mergedPorts(byAge.map(([, { ports: some }]) => some));
  const isAlike = byAge.every(([, one]) => deepEqual(one.ports, oldest.ports));
  const differing = DECIDED.filter(([field]) => byAge.some(([, one]) => !deepEqual(one[field], oldest[field])));
  return {
    ...decided,
    since,
    ports,
    clusters: [...exports.keys()].toSorted(),
    behind: new Map(ports.map((port) => [importedPortKey(port), clustersWith(port, exports)])),
    conflicts: [...(isAlike ? [] : ['PortConflict']), ...differing.map(([, reason]) => reason)],
  };
}

export const importedPortKey = ({ protocol, port }: Pick<ImportedServicePort, 'protocol' | 'port'>): string =>
  `${protocol}/${port}`;

/**
 * The union of the exports' ports. If two ports have the same name, or the same protocol and number, the oldest
 * export's port wins.
 */
function mergedPorts(lists: ImportedServicePort[][]): ImportedServicePort[] {
  const found: ImportedServicePort[] = [];
  for (const port of lists.flat()) {
    const clashes = found.some((one) => one.name === port.name || importedPortKey(one) === importedPortKey(port));
    if (!clashes) found.push(port);
  }
  return found;
}

function clustersWith(port: ImportedServicePort, exports: Map<ClusterName, ServiceExportRecord>): ClusterName[] {
  return [...exports]
    .filter(([, { ready, ports }]) => ready > 0 && ports.some((one) => importedPortKey(one) === importedPortKey(port)))
    .map(([cluster]) => cluster)
    .toSorted();
}
