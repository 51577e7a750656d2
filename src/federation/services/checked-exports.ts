/**
 * Reads and validates the Service exports that clusters have reported, so that a malformed export cannot block the
 * Services of other clusters. Pure.
 */
import {
  boundedListCheck,
  isNonNegativeInteger,
  boundedStringCheck,
  objectShapeCheck,
  oneOfCheck,
  optionalCheck,
  type ValueCheck,
} from '#src/base/shape.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import { readCachedFederationRecords } from '#src/federation/workloads/records.ts';
import { SERVICE_EXPORTS_PREFIX, type ServiceExportRecord, type ServiceKey } from './exports.ts';

const PORTS_MAX = 1_000;
const HOSTS_MAX = 1_000;
const SERVICE = /^[a-z0-9]([-a-z0-9]*[a-z0-9])?\/[a-z0-9]([-a-z0-9]*[a-z0-9])?$/;
const HOST = /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/;

const isPortNumber: ValueCheck = (value) => isNonNegativeInteger(value) && Number(value) > 0 && Number(value) <= 65_535;
const isHost: ValueCheck = (value) => typeof value === 'string' && HOST.test(value);
const isPorts = boundedListCheck(
  objectShapeCheck({
    name: optionalCheck(boundedStringCheck(63)),
    protocol: oneOfCheck('TCP', 'UDP', 'SCTP'),
    port: isPortNumber,
    appProtocol: optionalCheck(boundedStringCheck(253)),
  }),
  PORTS_MAX,
);
const isExport = objectShapeCheck({
  createdAt: boundedStringCheck(64),
  type: oneOfCheck('ClusterSetIP', 'Headless'),
  ports: isPorts,
  ready: isNonNegativeInteger,
  endpoints: optionalCheck(
    boundedListCheck(objectShapeCheck({ ports: isPorts, hosts: boundedListCheck(isHost, HOSTS_MAX) }), HOSTS_MAX),
  ),
});

/** The valid exports of each Service, keyed by namespace/name and then by cluster. */
export function readValidServiceExports(
  view: StoreView,
  members: ReadonlySet<ClusterName>,
): Map<ServiceKey, Map<ClusterName, ServiceExportRecord>> {
  const found = new Map<ServiceKey, Map<ClusterName, ServiceExportRecord>>();
  for (const [key, record] of readCachedFederationRecords<ServiceExportRecord>(view, SERVICE_EXPORTS_PREFIX)) {
    const cluster = key.split('/', 1)[0]!;
    const service = key.slice(cluster.length + 1);
    if (!members.has(cluster) || !SERVICE.test(service) || !isExport(record)) continue;
    const exports = found.get(service) ?? new Map<ClusterName, ServiceExportRecord>();
    found.set(service, exports.set(cluster, record));
  }
  return found;
}
