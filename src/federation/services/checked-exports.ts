/**
 * Reads and validates the Service exports that clusters have reported, so that a malformed export cannot block the
 * Services of other clusters. Pure.
 */
import { type Check, isCount, isListOf, isOneOf, isShaped, isText, optional } from '#src/base/shape.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import { records } from '#src/federation/workloads/records.ts';
import { type ExportRecord, EXPORTS, type ServiceKey } from './exports.ts';

const PORTS_MAX = 1_000;
const HOSTS_MAX = 1_000;
const SERVICE = /^[a-z0-9]([-a-z0-9]*[a-z0-9])?\/[a-z0-9]([-a-z0-9]*[a-z0-9])?$/;
const HOST = /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/;

const isPortNumber: Check = (value) => isCount(value) && Number(value) > 0 && Number(value) <= 65_535;
const isHost: Check = (value) => typeof value === 'string' && HOST.test(value);
const isPorts = isListOf(
  isShaped({
    name: optional(isText(63)),
    protocol: isOneOf('TCP', 'UDP', 'SCTP'),
    port: isPortNumber,
    appProtocol: optional(isText(253)),
  }),
  PORTS_MAX,
);
const isExport = isShaped({
  createdAt: isText(64),
  type: isOneOf('ClusterSetIP', 'Headless'),
  ports: isPorts,
  ready: isCount,
  endpoints: optional(isListOf(isShaped({ ports: isPorts, hosts: isListOf(isHost, HOSTS_MAX) }), HOSTS_MAX)),
});

/** The valid exports of each Service, keyed by namespace/name and then by cluster. */
export function exportsIn(
  view: StoreView,
  members: ReadonlySet<ClusterName>,
): Map<ServiceKey, Map<ClusterName, ExportRecord>> {
  const found = new Map<ServiceKey, Map<ClusterName, ExportRecord>>();
  for (const [key, record] of records<ExportRecord>(view, EXPORTS)) {
    const cluster = key.split('/', 1)[0]!;
    const service = key.slice(cluster.length + 1);
    if (!members.has(cluster) || !SERVICE.test(service) || !isExport(record)) continue;
    const exports = found.get(service) ?? new Map<ClusterName, ExportRecord>();
    found.set(service, exports.set(cluster, record));
  }
  return found;
}
