/**
 * The types and help texts of the metrics that Kontiki produces about the host and about its own metrics collection.
 * Clients such as Grafana's query builder use the type to decide which functions to offer.
 * Source of the types: node_exporter 1.9.
 */
import type { MetricMetadata } from '../scrape/exposition.ts';

type About = readonly [type: string, help: string];

const EXACT: Readonly<Record<string, About>> = {
  up: ['gauge', '1 if the last scrape of the target succeeded, else 0'],
  scrape_duration_seconds: ['gauge', 'Duration of the last scrape'],
  scrape_samples_scraped: ['gauge', 'Samples of the last scrape'],
  scrape_samples_post_metric_relabeling: ['gauge', 'Samples of the last scrape that relabelings have kept'],
  node_boot_time_seconds: ['gauge', 'Time when the machine started, in seconds since 1970'],
  node_context_switches_total: ['counter', 'Context switches'],
  node_cpu_seconds_total: ['counter', 'Processor time by processor and mode'],
  node_disk_io_now: ['gauge', 'Requests to the disk that are in progress'],
  node_exporter_build_info: ['gauge', 'The version of the program that measures; always 1'],
  node_filefd_allocated: ['gauge', 'Open files of the machine'],
  node_filefd_maximum: ['gauge', 'The most files that the machine may open'],
  node_filesystem_avail_bytes: ['gauge', 'Space of the file system that users may fill'],
  node_filesystem_files: ['gauge', 'Inodes of the file system'],
  node_filesystem_files_free: ['gauge', 'Free inodes of the file system'],
  node_filesystem_free_bytes: ['gauge', 'Free space of the file system'],
  node_filesystem_readonly: ['gauge', '1 if the file system is read-only'],
  node_filesystem_size_bytes: ['gauge', 'Size of the file system'],
  node_forks_total: ['counter', 'Processes that were started'],
  node_intr_total: ['counter', 'Interrupts'],
  node_load1: ['gauge', 'Load average over 1 minute'],
  node_load5: ['gauge', 'Load average over 5 minutes'],
  node_load15: ['gauge', 'Load average over 15 minutes'],
  node_md_disks: ['gauge', 'Disks of the array by state'],
  node_md_disks_required: ['gauge', 'Disks that the array needs'],
  node_network_up: ['gauge', '1 if the network interface is up'],
  node_nf_conntrack_entries: ['gauge', 'Connections that the packet filter follows'],
  node_nf_conntrack_entries_limit: ['gauge', 'The most connections that the packet filter follows'],
  node_procs_blocked: ['gauge', 'Processes that wait for a disk'],
  node_procs_running: ['gauge', 'Processes that can run'],
  node_time_seconds: ['gauge', 'The time of the machine, in seconds since 1970'],
  node_uname_info: ['gauge', 'System and kernel of the machine; always 1'],
  'node_namespace_pod:kube_pod_info:': ['gauge', 'The node that a Pod runs on; always 1'],
  kontiki_log_gaps_total: ['counter', 'Times when output of a container was rotated away before it was read'],
  kontiki_receiver_dropped_total: ['counter', 'Log lines, alerts or samples that a receiver will never get'],
  kontiki_receiver_failing: [
    'gauge',
    '1 while the last attempt to reach a receiver of logs, alerts or samples has failed',
  ],
  kontiki_receiver_sent_total: ['counter', 'Log lines, alerts or samples that a receiver has taken'],
  kontiki_receiver_waiting: ['gauge', 'Log lines, alerts or samples that wait for a receiver'],
};

/** The patterns for metric names that depend on the kernel and its devices. */
const FAMILIES: readonly (readonly [RegExp, string, (rest: string) => string])[] = [
  [/^node_memory_(.+?)(_bytes)?$/, 'gauge', (field) => `Memory of the machine: ${field} of /proc/meminfo`],
  [/^node_disk_(.+)_total$/, 'counter', (field) => `Work of the disk: ${spaced(field)}`],
  [/^node_network_(.+)_total$/, 'counter', (field) => `Traffic of the network interface: ${spaced(field)}`],
  [
    /^node_pressure_(.+)_seconds_total$/,
    'counter',
    (field) => `Time in which work waited for a resource: ${spaced(field)}`,
  ],
  // Only some netstat fields are counters, and the kernel does not indicate which, so their type is `unknown`.
  [/^node_netstat_(.+)$/, 'unknown', (field) => `Network protocols: ${field} of /proc/net`],
  [/^node_vmstat_(.+)$/, 'unknown', (field) => `Virtual memory: ${field} of /proc/vmstat`],
];

const spaced = (text: string): string => text.replaceAll('_', ' ');

export function hostMetricMetadata(name: string): Partial<MetricMetadata> {
  const exact = Object.hasOwn(EXACT, name) ? EXACT[name] : undefined;
  if (exact !== undefined) return { type: exact[0], help: exact[1] };
  for (const [pattern, type, help] of FAMILIES) {
    const [, rest] = pattern.exec(name) ?? [];
    if (rest !== undefined) return { type, help: help(rest) };
  }
  return {};
}
