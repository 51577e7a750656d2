/** The status of a node and of its cluster as the node sees it, for `kontiki status`. */
import { clockAlarm } from '#src/cluster/findings.ts';
import { presentMember, type Decision } from '#src/cluster/record-data.ts';
import type { Records } from '#src/cluster/records.ts';
import { leaderlessOf, survivalNow, troublesOf, lossesSurvived } from '#src/cluster/survival.ts';
import { absentOf, listOf, LIVE_MS, type VoterManager } from '#src/cluster/voters.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { Membership, ReplicaStatus, Replica } from '#src/consensus/replica/replica.ts';
import type { Peers, PeerState } from '#src/base/ports/transport.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';
import type { AgentDoor, AgentView } from './agents.ts';
import { clockAheadMs, type DiskRoom } from './silence.ts';
import type { Metrics } from '#src/base/metrics.ts';
import type { VersionInfo } from '#src/server/apiserver/apiserver.ts';
import type { Health, HealthReport, MemberState } from './health/health.ts';

const READY_LAG_MAX_ENTRIES = 1000;
const IMPAIRED = 'its log was damaged; it does not lead until the leader has refilled it';

/** Nodes of earlier releases report no problems and no self-tests. */
export interface NodeStatus extends Partial<HealthReport> {
  name: string;
  pid: number;
  version: string;
  clusterId: string;
  /** Serves, has caught up, and the API has this node as Ready. */
  ready: boolean;
  /** The reason why it is not ready. */
  unready?: string;
  replica: ReplicaStatus;
  peers: PeerState[];
  /** The time by which its clock is ahead of most others; absent: none was measured. */
  clockAheadMs?: number;
  /** The warning that its clock is too far ahead, and the remedy. */
  clockAlarm?: string;
  /**
   * The failures that the cluster survives now, in words. Only the leader knows; `GET /cluster/v1/overview` of any node asks
   * it.
   */
  survival: string;
  /** While there is no leader: the members that an election needs, and those of them that this node does not hear. */
  leaderless?: string;
  /** HOST:PORT of the API of each member, by the name of its node. */
  apis: Record<string, string>;
  /** HOST:PORT where clients find the API, whichever servers live; absent: at each member's own address. */
  clients?: string;
  /** The nodes that hold only what concerns their Pods. Absent from programs of earlier releases. */
  agents?: AgentView[];
  /** The last changes of members with their reasons, oldest first. */
  decisions: Decision[];
  /** On the leader: the change of members that is needed but not possible now, and the reason. */
  waiting?: string;
  /** On the leader: the members that have been gone for long, and the remedy. */
  absent: string[];
  /** Failure domains by node, and standbys by the operator's wish. */
  zones: Record<string, string>;
  held: string[];
}

interface StatusSources {
  name: string;
  pid: number;
  version: string;
  clusterId: string;
  replica: Membership;
  kubelet: Pick<Kubelet, 'isReady'>;
  wire: Wire;
  records: Records;
  voters: VoterManager;
  agents: AgentDoor;
  diskRoom: DiskRoom;
  health: Pick<Health, 'report'>;
  clients: string | undefined;
  /** Members that belong to another cluster now (registration.ts). */
  estranged: readonly string[];
}

export function statusOf(of: StatusSources): NodeStatus {
  const { name, pid, version, clusterId, replica, kubelet, wire, records, voters, agents, clients } = of;
  const members = withRoom(replica.status(), of.diskRoom);
  const outage = leaderlessAt(replica, wire);
  const leaderless = outage === undefined ? undefined : `${outage}${estrangedFrom(of.estranged)}`;
  const waiting = voters.waiting();
  const { zones, held } = records.localFacts();
  const unready = unreadyReason(replica, wire) ?? (kubelet.isReady() ? undefined : 'its Node object is not Ready yet');
  return {
    name,
    pid,
    version,
    clusterId,
    ready: unready === undefined,
    ...(unready === undefined ? {} : { unready }),
    replica: members,
    peers: wire.states(),
    ...clockOf(wire),
    survival: survivalOf(members, held),
    ...(leaderless === undefined ? {} : { leaderless }),
    apis: apisOf(members, records.localApiAddresses()),
    ...(clients === undefined ? {} : { clients }),
    agents: agents.views(),
    decisions: records.localDecisions(),
    ...(waiting === undefined ? {} : { waiting }),
    absent: absentOf(members),
    zones,
    held: [...held],
    ...of.health.report(),
  };
}

export function memberStateOf(membership: Membership, wire: Wire, room: DiskRoom): MemberState {
  const { leader, alarms, impaired } = withRoom(membership.status(), room);
  return {
    cutOff: leader === undefined ? leaderlessAt(membership, wire) : undefined,
    alarms: [...alarms, clockOf(wire).clockAlarm ?? [], impaired ? IMPAIRED : []].flat(),
  };
}

/** A log that stands still has the same alarm, with more to say. */
function withRoom(members: ReplicaStatus, room: DiskRoom): ReplicaStatus {
  const alarm = room.alarm();
  if (alarm === undefined) return members;
  const isTold = members.alarms.some((one) => one.startsWith('DISK_FULL'));
  return { ...members, isDiskFull: true, alarms: isTold ? members.alarms : [...members.alarms, alarm] };
}

/** After a recovery a server with its old data waits for members that will never answer it. */
function estrangedFrom(names: readonly string[]): string {
  if (names.length === 0) return '';
  const cluster = `${listOf(names)} ${names.length === 1 ? 'belongs' : 'belong'} to a cluster that was begun anew`;
  return `; ${cluster}: 'kontiki join TOKEN@HOST:PORT --anew' takes this node there, with its volumes`;
}

function clockOf(wire: Wire): Pick<NodeStatus, 'clockAheadMs' | 'clockAlarm'> {
  const aheadMs = clockAheadMs(wire);
  const alarm = clockAlarm(aheadMs);
  return {
    ...(aheadMs === undefined ? {} : { clockAheadMs: aheadMs }),
    ...(alarm === undefined ? {} : { clockAlarm: alarm }),
  };
}

/** The reason why there is no leader, as seen from this node; undefined when there is one. */
export function leaderlessAt(membership: Pick<Membership, 'status'>, wire: Pick<Peers, 'states'>): string | undefined {
  const members = membership.status();
  if (members.leader !== undefined) return undefined;
  const reached = wire.states().filter(({ connected, heardAgoMs = 0 }) => connected && heardAgoMs <= LIVE_MS);
  return leaderlessOf(members, new Set(reached.map(({ name }) => name)));
}

/** The reason why this node cannot serve now. */
export function unreadyReason(replica: Membership, wire: Wire): string | undefined {
  const { self, leader, commitIndex, appliedIndex, voters, learners, removed, diverged, alarms, stalled } =
    replica.status();
  if (diverged) return alarms[0] ?? 'the state of this node is in doubt';
  if (stalled !== undefined) return stalled;
  if (leader === undefined) return leaderlessAt(replica, wire);
  if (commitIndex - appliedIndex > READY_LAG_MAX_ENTRIES) return `${commitIndex - appliedIndex} entries behind`;
  if (removed.includes(self)) return 'removed from the cluster';
  if (!voters.includes(self) && !learners.includes(self)) return 'not a member of the cluster (yet)';
  return undefined;
}

function survivalOf(members: ReplicaStatus, held: ReadonlySet<string>): string {
  if (members.role === 'leader')
    return survivalNow(members, troublesOf(members, new Map([[members.self, members]])), held);
  return members.leader === undefined ? 'nobody leads' : `its leader, ${members.leader}, knows what it survives`;
}

/** The API addresses of members only: the address of a removed node is of no use. */
function apisOf(members: ReplicaStatus, known: Record<string, string>): Record<string, string> {
  return Object.fromEntries(Object.entries(known).filter(([name]) => presentMember(members, name) !== undefined));
}

// The metrics of a node at /metrics beside those of its requests: the process, the build and consensus (kontiki_raft_*).

/** Facts that only the operating system knows, in the units of Prometheus' client libraries. */
export interface ProcessFacts {
  cpuSeconds: number;
  residentBytes: number;
  virtualBytes?: number;
  openFiles?: number;
  openFilesMax?: number;
  startTimeSeconds: number;
  heapUsedBytes: number;
  heapTotalBytes: number;
  /** The longest the loop was late in about the last minute, seconds. */
  loopLagSeconds?: number;
}

export function tellNode(
  metrics: Metrics,
  from: {
    replica: Replica;
    version: VersionInfo;
    processFacts: (() => ProcessFacts) | undefined;
    /** The time by which this clock is ahead; undefined: no other clock was measured. */
    clockAheadMs: () => number | undefined;
  },
): void {
  tellProgram(metrics, from);
  tellClock(metrics, from.clockAheadMs);
  tellConsensus(metrics, from.replica);
}

/** The metrics that each component of Kubernetes has about its own program. */
export function tellProgram(
  metrics: Metrics,
  { version, processFacts }: { version: VersionInfo; processFacts: (() => ProcessFacts) | undefined },
): void {
  tellBuild(metrics, version);
  if (processFacts !== undefined) tellProcess(metrics, processFacts);
}

function tellProcess(metrics: Metrics, facts: () => ProcessFacts): void {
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

function tellBuild(metrics: Metrics, version: VersionInfo): void {
  const names = ['major', 'minor', 'git_version', 'platform'];
  const { major, minor, gitVersion, platform } = version;
  metrics
    .gauge('kubernetes_build_info', 'What this is', names)
    .set({ major, minor, git_version: gitVersion, platform }, 1);
}

function tellClock(metrics: Metrics, aheadMs: () => number | undefined): void {
  const help = 'How far the clock of this node is ahead of those of most other nodes, below 0: behind';
  const ahead = metrics.gauge('kontiki_clock_ahead_seconds', help);
  metrics.onCollect(() => {
    const ms = aheadMs();
    if (ms !== undefined) ahead.set({}, ms / 1000);
  });
}

/** The metrics count members and never name them, because members come and go. */
function tellConsensus(metrics: Metrics, replica: Replica): void {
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
  metrics.onCollect(() => {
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
    if (status.role === 'leader') all.losses.set({}, lossesSurvived(status, troublesOf(status)));
    if (status.confirmedAgoMs !== undefined) all.confirmed.set({}, status.confirmedAgoMs / 1000);
    revision.set({}, status.revision);
    compacted.set({}, status.compactedRevision);
  });
}
