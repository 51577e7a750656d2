/** What a chart asks the cluster's metrics (docs/reference/metrics.md lists their series). */
import { metricRoots } from '../cluster/metric-roots.ts';

interface Named {
  kind?: string;
  metadata: { name: string; namespace?: string };
}

/** The letters of the names that controllers make up. Without vowels, they are seldom a part of another workload's name. */
const MADE_UP = '[b-df-hj-np-tv-xz2456789]';
/** The ends of names that the controllers give to Pods. */
const PODS_OF: Readonly<Record<string, string>> = {
  Pod: '',
  Deployment: `-${MADE_UP}{1,10}-${MADE_UP}{5}`,
  ReplicaSet: `-${MADE_UP}{5}`,
  StatefulSet: '-[0-9]+',
  DaemonSet: `-${MADE_UP}{5}`,
  Job: `(-[0-9]+)?-${MADE_UP}{5}`,
};

export interface UsageQueries {
  /** Where to ask: the first that the user may ask answers. */
  roots: readonly string[];
  /** PromQL for processors in use, and for bytes of memory. */
  cores: string;
  bytes: string;
}

export const hasUsage = ({ kind = '' }: Pick<Named, 'kind'>): boolean => kind === 'Node' || kind in PODS_OF;

export function usageQueries({ kind = '', metadata }: Named): UsageQueries {
  const { name, namespace = '' } = metadata;
  if (kind === 'Node') {
    const node = `job="node-exporter",instance="${name}"`;
    return {
      roots: metricRoots(''),
      // A processor that waits for a disk, or that another machine has, does not work.
      cores: `sum(rate(node_cpu_seconds_total{${node},mode!~"idle|iowait|steal"}[2m]))`,
      bytes: `sum(node_memory_MemTotal_bytes{${node}}-node_memory_MemAvailable_bytes{${node}})`,
    };
  }
  // Names have dots, which a regular expression takes for any letter. The series without a container are sums of a Pod.
  const pods = `${name.replaceAll('.', '[.]')}${PODS_OF[kind] ?? ''}`;
  const containers = `{job="kubelet",namespace="${namespace}",pod=~"${pods}",container!=""}`;
  return {
    roots: metricRoots(namespace),
    cores: `sum(rate(container_cpu_usage_seconds_total${containers}[2m]))`,
    bytes: `sum(container_memory_working_set_bytes${containers})`,
  };
}
