/**
 * metrics.k8s.io: the usage of nodes and Pods, from the report of a node. Values that were not measured are missing, never zero
 * (as in metrics-server).
 */
import { KontikiError } from '#src/base/errors.ts';
import {
  findInvalidField,
  boundedListCheck,
  isNonNegativeInteger,
  boundedStringCheck,
  objectShapeCheck,
  optionalCheck,
} from '#src/base/shape.ts';
import { formatGoDuration } from './human-duration.ts';
import { formatTime, type KubeObject, type ObjectMeta } from './object.ts';
import type { Pod } from './objects/pod.ts';
import { formatQuantity } from './quantity.ts';

export interface CpuMemoryUsage {
  /** The CPU usage in nanocores, averaged over the window. */
  cpuNanos: number;
  memoryBytes: number;
}

/** A node's response to the `kubelet.usage` request. */
export interface NodeUsageReport {
  /** The wall time at the end of the window. */
  atMs: number;
  windowMs: number;
  node?: CpuMemoryUsage | undefined;
  pods: { uid: string; containers: ({ name: string } & CpuMemoryUsage)[] }[];
}

/** Requests the resource usage of a node and its Pods; undefined if the node does not respond. Never rejects. */
export type FetchNodeUsage = (node: string) => Promise<NodeUsageReport | undefined>;

const PODS_MAX = 10_000;
const CONTAINERS_MAX = 1000;
const NAME_MAX = 253;

const USAGE = { cpuNanos: isNonNegativeInteger, memoryBytes: isNonNegativeInteger };
const CONTAINER = { name: boundedStringCheck(NAME_MAX), ...USAGE };
const POD = {
  uid: boundedStringCheck(NAME_MAX),
  containers: boundedListCheck(objectShapeCheck(CONTAINER), CONTAINERS_MAX),
};
const REPORT = {
  atMs: isNonNegativeInteger,
  windowMs: isNonNegativeInteger,
  node: optionalCheck(objectShapeCheck(USAGE)),
  pods: boundedListCheck(objectShapeCheck(POD), PODS_MAX),
};

/** Validates a usage report received from a node. @throws KontikiError USAGE_REPORT. */
export function validateNodeUsageReport(value: unknown): NodeUsageReport {
  const wrong = findInvalidField(value, REPORT);
  if (wrong !== undefined) throw new KontikiError('USAGE_REPORT', `a report of usage has no good ${wrong}`, 'never');
  return value as NodeUsageReport;
}

/** Builds a NodeMetrics object; undefined if the node has not been measured. */
export function buildNodeMetrics(node: KubeObject, report: NodeUsageReport | undefined): KubeObject | undefined {
  if (report?.node === undefined) return undefined;
  return { kind: 'NodeMetrics', ...measured(node, report), usage: quantities(report.node) } as KubeObject;
}

/** Builds a PodMetrics object; undefined if the Pod is not running or has not been measured. */
export function buildPodMetrics(pod: Pod, report: NodeUsageReport | undefined): KubeObject | undefined {
  const found = report?.pods.find(({ uid }) => uid === pod.metadata.uid);
  if (report === undefined || found === undefined || pod.status?.phase !== 'Running') return undefined;
  const containers = found.containers.map(({ name, ...usage }) => ({ name, usage: quantities(usage) }));
  return { kind: 'PodMetrics', ...measured(pod, report), containers } as KubeObject;
}

function measured(object: KubeObject, { atMs, windowMs }: NodeUsageReport): object {
  const { name, namespace, labels } = object.metadata ?? {};
  const timestamp = formatTime(atMs);
  const metadata: ObjectMeta = {
    ...(name === undefined ? {} : { name }),
    ...(namespace === undefined ? {} : { namespace }),
    creationTimestamp: timestamp,
    ...(labels === undefined ? {} : { labels }),
  };
  return { apiVersion: 'metrics.k8s.io/v1beta1', metadata, timestamp, window: formatGoDuration(windowMs) };
}

function quantities({ cpuNanos, memoryBytes }: CpuMemoryUsage): Record<string, string> {
  // Round to whole KiB, the unit that the kernel counts in.
  const bytes = BigInt(Math.round(memoryBytes / 1024) * 1024);
  return {
    cpu: formatQuantity({ nano: BigInt(cpuNanos), format: 'DecimalSI' }),
    memory: formatQuantity({ nano: bytes * 1_000_000_000n, format: 'BinarySI' }),
  };
}
