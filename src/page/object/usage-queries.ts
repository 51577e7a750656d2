/** The PromQL queries of the usage charts (docs/reference/metrics.md lists their series). */
import { metricsApiBasePaths } from '../cluster/metric-roots.ts';

interface Named {
  kind?: string;
  metadata: { name: string; namespace?: string };
}

/**
 * The characters in the name suffixes that controllers generate. They include no vowels, so a suffix is rarely part of
 * another workload's name.
 */
const MADE_UP = '[b-df-hj-np-tv-xz2456789]';
/** The pattern of the suffix that each kind's controller appends to Pod names. */
const PODS_OF: Readonly<Record<string, string>> = {
  Pod: '',
  Deployment: `-${MADE_UP}{1,10}-${MADE_UP}{5}`,
  ReplicaSet: `-${MADE_UP}{5}`,
  StatefulSet: '-[0-9]+',
  DaemonSet: `-${MADE_UP}{5}`,
  Job: `(-[0-9]+)?-${MADE_UP}{5}`,
};

export interface ResourceUsageQueries {
  /** The query paths to try in order; the first one that the user may query is used. */
  roots: readonly string[];
  /** The PromQL queries for CPU cores in use and for bytes of memory. */
  cores: string;
  bytes: string;
}

export const hasUsageCharts = ({ kind = '' }: Pick<Named, 'kind'>): boolean => kind === 'Node' || kind in PODS_OF;

export function resourceUsageQueries({ kind = '', metadata }: Named): ResourceUsageQueries {
  const { name, namespace = '' } = metadata;
  if (kind === 'Node') {
    const node = `job="node-exporter",instance="${name}"`;
    return {
      roots: metricsApiBasePaths(''),
      // Time spent waiting for a disk, or stolen by another virtual machine, does not count as usage.
      cores: `sum(rate(node_cpu_seconds_total{${node},mode!~"idle|iowait|steal"}[2m]))`,
      bytes: `sum(node_memory_MemTotal_bytes{${node}}-node_memory_MemAvailable_bytes{${node}})`,
    };
  }
  // Dots in names are escaped for the regular expression. Series without a container label are excluded, since they are
  // totals for a Pod.
  const pods = `${name.replaceAll('.', '[.]')}${PODS_OF[kind] ?? ''}`;
  const containers = `{job="kubelet",namespace="${namespace}",pod=~"${pods}",container!=""}`;
  return {
    roots: metricsApiBasePaths(namespace),
    cores: `sum(rate(container_cpu_usage_seconds_total${containers}[2m]))`,
    bytes: `sum(container_memory_working_set_bytes${containers})`,
  };
}
