/**
 * Renumbers a stopped cluster whose Pods had no network of their own, and so had addresses in 127.0.0.0/8. No container
 * can reach those. Each address keeps its last three bytes, and moves to 10.0.0.0/8. Pure.
 */
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { StoreValueDecryptor } from '#src/backups/format/encrypted-values.ts';
import { addressRangesOverlap, parseIpv4Range } from '#src/base/cidr.ts';
import type { StoreOperation } from '#src/base/store/command.ts';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { isLoopbackRange, parseIpv4AddressRange } from '#src/cluster/address-ranges.ts';
import {
  CLUSTER_RECORD_KEY,
  type ClusterRecord,
  getClusterRecord,
  putClusterRecord,
} from '#src/cluster/record-data.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import { splitAroundRevision } from '#src/server/registry/bytes.ts';
import { objectKeyRange, serviceIpKey } from '#src/server/registry/keys.ts';
import { decodeObjectAsKind } from '#src/server/registry/reads/raw.ts';

/** The kinds into which the cluster writes its addresses. What users have written into other objects stays. */
const KINDS_WITH_ADDRESSES = ['Node', 'Pod', 'Service', 'Endpoints', 'EndpointSlice', 'Ingress', 'ServiceCIDR'];
const LOOPBACK_ADDRESS = /(?<![\d.])127(?:\.\d{1,3}){3}(?![\d.])/g;

/** Returns no operation for a cluster whose ranges are routed already. */
export function planRoutedAddresses(store: KeyValueStore, open: StoreValueDecryptor): StoreOperation[] {
  const cluster = getClusterRecord<ClusterRecord>(store, CLUSTER_RECORD_KEY);
  if (cluster === undefined || !isLoopbackRange(cluster.ranges.pods)) return [];
  const ranges = [cluster.ranges.pods, cluster.ranges.services].map(parseIpv4AddressRange);
  const renumber = (text: string): string =>
    text.replaceAll(LOOPBACK_ADDRESS, (address) => {
      const single = parseIpv4Range(`${address}/32`);
      const isOurs = single !== undefined && ranges.some((range) => addressRangesOverlap(range, single));
      return isOurs ? address.replace('127', '10') : address;
    });
  const { revision: _, ...record } = cluster as ClusterRecord & { revision?: unknown };
  const operations = [putClusterRecord(CLUSTER_RECORD_KEY, withStrings(record, renumber))];
  const allocations = store.range({ from: serviceIpKey('127.'), to: serviceIpKey('127/'), ...UNLIMITED_RANGE_READ });
  for (const { key, value } of allocations.items) {
    const head = value.bytes.subarray(0, value.revisionAt);
    const tail = value.bytes.subarray(value.revisionAt + value.revisionLength);
    operations.push({ type: 'delete', key }, { type: 'put', key: renumber(key), head, tail });
  }
  for (const kind of BUILT_IN_KINDS.filter((one) => KINDS_WITH_ADDRESSES.includes(one.kind)))
    for (const { key, value } of store.range({ ...objectKeyRange(kind, undefined), ...UNLIMITED_RANGE_READ }).items) {
      const object: KubeObject = withStrings(decodeObjectAsKind(kind, open(key, value)), renumber);
      operations.push({ type: 'put', key, ...splitAroundRevision(object) });
    }
  return operations;
}

/** Changes every string of a JSON value. Keys too, since managedFields name list items by their addresses. */
function withStrings<T>(value: T, change: (text: string) => string): T {
  if (typeof value === 'string') return change(value) as T;
  if (Array.isArray(value)) return value.map((item: unknown) => withStrings(item, change)) as T;
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [change(key), withStrings(item, change)])) as T;
}
