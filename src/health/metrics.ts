/**
 * The metrics that a node exposes at /metrics in addition to its request metrics: the process, the build and consensus
 * (kontiki_raft_*).
 */
import type { Metrics } from '#src/base/metrics.ts';
import { clusterStoreQuotaOf } from '#src/cluster/store-limit.ts';
import { findUnavailableVoters, tolerableVoterLosses } from '#src/cluster/survival.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { VersionInfo } from '#src/server/apiserver/apiserver.ts';

/** Process statistics from the operating system, in the units of Prometheus' client libraries. */
export interface NodeProcessStats {
  cpuSeconds: number;
  residentBytes: number;
  virtualBytes?: number;
  openFiles?: number;
  openFilesMax?: number;
  startTimeSeconds: number;
  heapUsedBytes: number;
  heapTotalBytes: number;
  /** The longest event-loop lag in about the last minute, in seconds. */
  loopLagSeconds?: number;
}

export function exportNodeMetrics(
  metrics: Metrics,
  from: {
    replica: Replica;
    version: VersionInfo;
    processFacts: (() => NodeProcessStats) | undefined;
    /** Returns how far this node's clock is ahead; undefined if no other clock was measured. */
    clockAheadMs: () => number | undefined;
  },
): void {
  exportProgramMetrics(metrics, from);
  exportClockMetrics(metrics, from.clockAheadMs);
  exportConsensusMetrics(metrics, from.replica);
}

/** Exports the process and build metrics that every Kubernetes component has. */
export function exportProgramMetrics(
  metrics: Metrics,
  { version, processFacts }: { version: VersionInfo; processFacts: (() => NodeProcessStats) | undefined },
): void {
  exportBuildMetrics(metrics, version);
  if (processFacts !== undefined) exportProcessMetrics(metrics, processFacts);
}

function exportProcessMetrics(metrics: Metrics, facts: () => NodeProcessStats): void {
  const gauge = (name: string, help: string) => metrics.gauge(name, help);
  const cpu = metrics.counter('process_cpu_seconds_total', 'Processor time used');
  const resident = gauge('process_resident_memory_bytes', 'Resident memory');
  const virtual = gauge('process_virtual_memory_bytes', 'Virtual memory');
  const files = gauge('process_open_fds', 'Open file descriptors');
  const filesMax = gauge('process_max_fds', 'The most file descriptors that may be open');
  const start = gauge('process_start_time_seconds', 'When the process started, seconds since 1970');
  const used = gauge('nodejs_heap_size_used_bytes', 'JavaScript heap in use');
  const total = gauge('nodejs_heap_size_total_bytes', 'JavaScript heap reserved');
  const lag = gauge('nodejs_eventloop_lag_max_seconds', 'The longest the event loop was late in the last minute');
  metrics.onCollect(() => {
    const now = facts();
    cpu.set({}, now.cpuSeconds);
    resident.set({}, now.residentBytes);
    if (now.virtualBytes !== undefined) virtual.set({}, now.virtualBytes);
    if (now.openFiles !== undefined) files.set({}, now.openFiles);
    if (now.openFilesMax !== undefined) filesMax.set({}, now.openFilesMax);
    start.set({}, now.startTimeSeconds);
    used.set({}, now.heapUsedBytes);
    total.set({}, now.heapTotalBytes);
    if (now.loopLagSeconds !== undefined) lag.set({}, now.loopLagSeconds);
  });
}

function exportBuildMetrics(metrics: Metrics, version: VersionInfo): void {
  const names = ['major', 'minor', 'git_version', 'platform'];
  const { major, minor, gitVersion, platform } = version;
  metrics
    .gauge('kubernetes_build_info', 'What this is', names)
    .set({ major, minor, git_version: gitVersion, platform }, 1);
}

function exportClockMetrics(metrics: Metrics, aheadMs: () => number | undefined): void {
  const help = 'How far the clock of this node is ahead of those of most other nodes, below 0: behind';
  const ahead = metrics.gauge('kontiki_clock_ahead_seconds', help);
  metrics.onCollect(() => {
    const ms = aheadMs();
    if (ms === undefined) ahead.remove(() => true);
    else ahead.set({}, ms / 1000);
  });
}

/** Exports the Raft metrics. They count members but never use their names as labels, because membership changes. */
function exportConsensusMetrics(metrics: Metrics, replica: Replica): void {
  const gauge = (name: string, help: string) => metrics.gauge(`kontiki_raft_${name}`, help);
  const all = {
    term: gauge('term', 'The current term'),
    isLeader: gauge('is_leader', '1 on the leader'),
    hasLeader: gauge('has_leader', '1 while a leader is known'),
    commit: gauge('commit_index', 'Entries known to be committed'),
    applied: gauge('applied_index', 'Entries applied here'),
    last: gauge('last_index', 'Entries in the log'),
    voters: gauge('voters', 'Members that vote'),
    learners: gauge('learners', 'Members that do not vote'),
    alarms: gauge('alarms', 'What an operator should look at (kontiki status)'),
    losses: gauge('losses_survived', 'Voters that can be lost now, as the leader sees it'),
    confirmed: gauge('confirmed_age_seconds', 'Since a quorum last confirmed the state of this node'),
  };
  const revision = metrics.gauge('kontiki_store_revision', 'The newest revision applied here');
  const compacted = metrics.gauge('kontiki_store_compacted_revision', 'The revision below which history is gone');
  const size = metrics.gauge('kontiki_store_size_bytes', 'The size of the state, as its quota counts it');
  const quota = metrics.gauge('kontiki_store_quota_bytes', 'The size of the state at which new objects are refused');
  metrics.onCollect(() => {
    const limit = clusterStoreQuotaOf(replica.store);
    size.set({}, replica.store.storedBytes);
    if (limit !== undefined) quota.set({}, limit.quotaBytes);
    const status = replica.members.status();
    all.term.set({}, status.term);
    all.isLeader.set({}, status.role === 'leader' ? 1 : 0);
    all.hasLeader.set({}, status.leader === undefined ? 0 : 1);
    all.commit.set({}, status.commitIndex);
    all.applied.set({}, status.appliedIndex);
    all.last.set({}, status.lastIndex);
    all.voters.set({}, status.voters.length);
    all.learners.set({}, status.learners.length);
    all.alarms.set({}, status.alarms.length);
    if (status.role === 'leader') all.losses.set({}, tolerableVoterLosses(status, findUnavailableVoters(status)));
    if (status.confirmedAgoMs !== undefined) all.confirmed.set({}, status.confirmedAgoMs / 1000);
    revision.set({}, status.revision);
    compacted.set({}, status.compactedRevision);
  });
}
