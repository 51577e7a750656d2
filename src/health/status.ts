/** The status of a node and of its cluster as the node sees it, for `kontiki status`. */
import type { Peers, PeerState } from '#src/base/ports/peers.ts';
import type { Problem } from '#src/base/ports/problems.ts';
import { clockSkewAlarm } from '#src/cluster/clocks.ts';
import type { LinkReport } from '#src/cluster/link-verdict.ts';
import { findCurrentMember } from '#src/cluster/member-names.ts';
import type { ReplicaLatencyMeter } from '#src/cluster/pace-meter.ts';
import { withDiskOnlySyncTime } from '#src/cluster/slow-leader.ts';
import type { MembershipDecision } from '#src/cluster/record-data.ts';
import type { ClusterRecords } from '#src/cluster/records.ts';
import { describeCurrentFaultTolerance, explainNoLeader, findUnavailableVoters } from '#src/cluster/survival.ts';
import { describeAbsentMembers, formatMemberList, MEMBER_LIVENESS_MS, type VoterManager } from '#src/cluster/voters.ts';
import type { RaftMembership, ReplicaStatus } from '#src/consensus/replica/replica.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import { clockAheadMs } from './clock-watch.ts';
import type { DiskSpaceMonitor } from './disk-space.ts';
import type { HealthReport, MemberHealthState, NodeHealthMonitor } from './health.ts';

/** An agent as `kontiki status` shows it. */
export interface AgentView {
  name: string;
  /** The HOST:PORT at which the agent accepts API requests. */
  address: string;
  ready: boolean;
  unready?: string;
  version?: string;
  /** Set if the agent reports to this server. Other servers only know that it is reachable. */
  isReported?: true;
  /** The agent's problems; absent if it has none, or if it reports to another server. */
  problems?: Problem[];
}

const READY_LAG_MAX_ENTRIES = 1000;
const IMPAIRED = 'its log was damaged; it does not lead until the leader has refilled it';

/** A node's status. Nodes of earlier releases report no problems and no self-tests. */
export interface KontikiNodeStatus extends Partial<HealthReport> {
  name: string;
  pid: number;
  version: string;
  clusterId: string;
  /** Whether the node is serving, has caught up with the log, and is Ready in the API. */
  ready: boolean;
  /** Why the node is not ready. */
  unready?: string;
  replica: ReplicaStatus;
  peers: PeerState[];
  /** The packets that were lost on the way to other machines. Nodes of earlier releases do not send this field. */
  linkGaps?: LinkReport;
  /** How far the node's clock is ahead of most others; absent if it was not measured. */
  clockAheadMs?: number;
  /** The warning that the node's clock is too far ahead, with the remedy. */
  clockAlarm?: string;
  /**
   * A description of the failures that the cluster can currently survive. Only the leader knows this; `GET
   * /cluster/v1/overview` on any node queries the leader.
   */
  survival: string;
  /** While there is no leader: the members that an election needs, and which of them this node cannot reach. */
  leaderless?: string;
  /** The HOST:PORT of each member's API, keyed by node name. */
  apis: Record<string, string>;
  /**
   * The shared HOST:PORT of the API, which works whichever servers are up. Absent if clients use each member's own
   * address.
   */
  clients?: string;
  /** The cluster's agents. Nodes of earlier releases do not send this field. */
  agents?: AgentView[];
  /** The most recent membership changes with their reasons, oldest first. */
  decisions: MembershipDecision[];
  /** On the leader: a membership change that is needed but currently impossible, and the reason. */
  waiting?: string;
  /** On the leader: the members that have been unreachable for a long time, and the remedy. */
  absent: string[];
  /** The failure domain of each node. `held`, below, lists the members that the operator keeps as learners. */
  zones: Record<string, string>;
  held: string[];
}

interface StatusSources {
  name: string;
  pid: number;
  version: string;
  clusterId: string;
  replica: RaftMembership;
  kubelet: Pick<Kubelet, 'isReady'>;
  wire: Wire;
  links: { report(): LinkReport };
  records: ClusterRecords;
  voters: VoterManager;
  agents: { views(): AgentView[] };
  diskRoom: DiskSpaceMonitor;
  meter: ReplicaLatencyMeter;
  health: Pick<NodeHealthMonitor, 'report'>;
  clients: string | undefined;
  /** Members that belong to another cluster now (../membership/registration.ts). */
  estranged: readonly string[];
}

export function buildNodeStatus(of: StatusSources): KontikiNodeStatus {
  const { name, pid, version, clusterId, replica, kubelet, wire, records, voters, agents, clients } = of;
  const members = withRoom(withDiskOnlySyncTime(replica.status(), of.meter), of.diskRoom);
  const outage = noLeaderReason(replica, wire);
  const leaderless = outage === undefined ? undefined : `${outage}${estrangedFrom(of.estranged)}`;
  const waiting = voters.waiting();
  const { zones, held } = records.localPlacementConstraints();
  const unready =
    nodeUnreadyReason(replica, wire) ?? (kubelet.isReady() ? undefined : 'its Node object is not Ready yet');
  return {
    name,
    pid,
    version,
    clusterId,
    ready: unready === undefined,
    ...(unready === undefined ? {} : { unready }),
    replica: members,
    peers: wire.states(),
    linkGaps: of.links.report(),
    ...clockOf(wire),
    survival: survivalOf(members, held),
    ...(leaderless === undefined ? {} : { leaderless }),
    apis: apisOf(members, records.localApiAddresses()),
    ...(clients === undefined ? {} : { clients }),
    agents: agents.views(),
    decisions: records.localDecisions(),
    ...(waiting === undefined ? {} : { waiting }),
    absent: describeAbsentMembers(members),
    zones,
    held: [...held],
    ...of.health.report(),
  };
}

export function memberHealthStateOf(membership: RaftMembership, wire: Wire, room: DiskSpaceMonitor): MemberHealthState {
  const { leader, alarms, impaired } = withRoom(membership.status(), room);
  return {
    cutOff: leader === undefined ? noLeaderReason(membership, wire) : undefined,
    alarms: [...alarms, clockOf(wire).clockAlarm ?? [], impaired ? IMPAIRED : []].flat(),
  };
}

/**
 * Adds the full-disk alarm to a replica's status, unless a stalled log has already raised the same alarm in more
 * detail.
 */
function withRoom(members: ReplicaStatus, room: DiskSpaceMonitor): ReplicaStatus {
  const alarm = room.alarm();
  if (alarm === undefined) return members;
  const isReported = members.alarms.some((one) => one.startsWith('DISK_FULL'));
  return { ...members, isDiskFull: true, alarms: isReported ? members.alarms : [...members.alarms, alarm] };
}

/**
 * Returns a hint about members that now belong to a recovered cluster. A server with its old data would otherwise wait
 * for them forever.
 */
function estrangedFrom(names: readonly string[]): string {
  if (names.length === 0) return '';
  const cluster = `${formatMemberList(names)} ${names.length === 1 ? 'belongs' : 'belong'} to a recovered or restored cluster`;
  return `; ${cluster}: 'kontiki join TOKEN@HOST:PORT --anew' joins this node to it, with its volumes`;
}

function clockOf(wire: Wire): Pick<KontikiNodeStatus, 'clockAheadMs' | 'clockAlarm'> {
  const aheadMs = clockAheadMs(wire);
  const alarm = clockSkewAlarm(aheadMs);
  return {
    ...(aheadMs === undefined ? {} : { clockAheadMs: aheadMs }),
    ...(alarm === undefined ? {} : { clockAlarm: alarm }),
  };
}

/** The reason why there is no leader, as seen from this node; undefined when there is one. */
export function noLeaderReason(
  membership: Pick<RaftMembership, 'status'>,
  wire: Pick<Peers, 'states'>,
): string | undefined {
  const members = membership.status();
  if (members.leader !== undefined) return undefined;
  const reached = wire
    .states()
    .filter(({ connected, heardAgoMs = 0 }) => connected && heardAgoMs <= MEMBER_LIVENESS_MS);
  return explainNoLeader(members, new Set(reached.map(({ name }) => name)));
}

/** Returns why this node cannot serve now; undefined if it can. */
export function nodeUnreadyReason(replica: RaftMembership, wire: Wire): string | undefined {
  const { self, leader, commitIndex, appliedIndex, voters, learners, removed, diverged, alarms, stalled } =
    replica.status();
  if (diverged) return alarms[0] ?? 'the state of this node is in doubt';
  if (stalled !== undefined) return stalled;
  if (leader === undefined) return noLeaderReason(replica, wire);
  if (commitIndex - appliedIndex > READY_LAG_MAX_ENTRIES) return `${commitIndex - appliedIndex} entries behind`;
  if (removed.includes(self)) return 'removed from the cluster';
  if (!voters.includes(self) && !learners.includes(self)) return 'not a member of the cluster (yet)';
  return undefined;
}

function survivalOf(members: ReplicaStatus, held: ReadonlySet<string>): string {
  if (members.role === 'leader')
    return describeCurrentFaultTolerance(
      members,
      findUnavailableVoters(members, new Map([[members.self, members]])),
      held,
    );
  return members.leader === undefined ? 'nobody leads' : `its leader, ${members.leader}, reports its fault tolerance`;
}

/** Returns the API addresses of current members only, since the address of a removed node is of no use. */
function apisOf(members: ReplicaStatus, known: Record<string, string>): Record<string, string> {
  return Object.fromEntries(Object.entries(known).filter(([name]) => findCurrentMember(members, name) !== undefined));
}
