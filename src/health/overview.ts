/**
 * The cluster's status as its leader sees it, whichever node receives the request. The leader queries every member at
 * that moment, so that a member that has just failed is not counted. If there is no leader, the receiving node does the
 * same and reports its own view.
 */
import { fanOut } from '#src/base/fan-out.ts';
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import {
  describeCurrentFaultTolerance,
  findUnavailableVoters,
  keepsQuorumWithout,
  type MemberSelfReport,
  type VoterUnavailableReason,
} from '#src/cluster/survival.ts';
import { MEMBER_LIVENESS_MS } from '#src/cluster/voters.ts';
import type { RaftMembership, ReplicaStatus } from '#src/consensus/replica/replica.ts';
import type { KontikiNodeStatus } from './status.ts';

export { noLeaderReason } from './status.ts';

const STATUS_METHOD = 'cluster.status';
const OVERVIEW_METHOD = 'cluster.overview';
/**
 * The timeouts for a member's and the leader's response, far above a round trip. The CLI waits slightly longer than
 * both.
 */
const MEMBER_TIMEOUT_MS = 500;
const LEADER_TIMEOUT_MS = 900;
/** Wire error codes: the peer does not know the method, or it did not respond at all. */
const UNKNOWN = 'WIRE_NO_METHOD';
const SILENCE = ['WIRE_UNREACHABLE', 'WIRE_TIMEOUT', 'WIRE_LOST'];

export interface ClusterOverview {
  /** The member whose view this is. */
  by: string;
  /** The status of each member that responded. */
  nodes: KontikiNodeStatus[];
  /** Why each remaining member has no status, keyed by member. */
  silent: Record<string, string>;
  /** The nodes that run an older release, which does not support this request. */
  older?: string[];
  /** A description of the failures that the cluster can currently survive; null if there is no leader. */
  survival: string | null;
  /**
   * What the cluster could still survive after losing each member, keyed by member. Leaders of earlier releases do not
   * send it.
   */
  ifLost?: Record<string, string>;
  /** The voters whose loss would leave a quorum. Absent without a leader, or with one of an earlier release. */
  dispensable?: string[];
}

/** Requests a member's status. @throws those of the wire. */
export const requestMemberStatus = async (wire: Peers, member: string): Promise<KontikiNodeStatus> =>
  (await wire.request(member, STATUS_METHOD, null, { timeoutMs: MEMBER_TIMEOUT_MS })) as KontikiNodeStatus;

/** Whether another voter that this one reaches follows a leader. */
export async function isLeaderKnownElsewhere(
  membership: Pick<RaftMembership, 'status'>,
  wire: Peers,
): Promise<boolean> {
  const { self, voters } = membership.status();
  const { answers } = await fanOut(
    voters.filter((id) => id !== self),
    (id) => requestMemberStatus(wire, id),
  );
  return answers.some(({ answer }) => answer.replica.leader !== undefined && answer.replica.leader !== self);
}

/**
 * Returns what is wrong with each voter, based on the leader's status, the reports of the members that responded, and
 * the names of those that did not.
 */
export function describeVoterProblems(
  leader: ReplicaStatus,
  nodes: readonly Pick<KontikiNodeStatus, 'replica' | 'peers'>[],
  silent: readonly string[],
): Map<string, VoterUnavailableReason> {
  const statements = new Map<string, MemberSelfReport>([
    ...silent.map((id) => [id, 'silent'] as const),
    ...nodes.map(({ replica }) => [replica.self, replica] as const),
  ]);
  // Returns the peers that were heard from recently, because a dead machine appears connected for some seconds. Other
  // releases may lack `heardAgoMs`.
  const linksOf = (peers: KontikiNodeStatus['peers']): Set<string> =>
    new Set(
      peers
        .filter(({ connected, heardAgoMs = 0 }) => connected && heardAgoMs <= MEMBER_LIVENESS_MS)
        .map(({ name }) => name),
    );
  const links = nodes.flatMap(
    ({ replica, peers }: Pick<KontikiNodeStatus, 'replica'> & Partial<Pick<KontikiNodeStatus, 'peers'>>) =>
      peers === undefined ? [] : [[replica.self, linksOf(peers)] as const],
  );
  return findUnavailableVoters(leader, statements, new Map(links));
}

export function createClusterOverview(options: {
  membership: RaftMembership;
  wire: Peers;
  status: () => KontikiNodeStatus;
}): () => Promise<ClusterOverview> {
  const { membership, wire, status } = options;

  async function gather(): Promise<ClusterOverview> {
    const own = status();
    const { self, voters, votersOutgoing, learners } = own.replica;
    const others = [...new Set([...voters, ...votersOutgoing, ...learners])].filter((id) => id !== self);
    const { answers, away } = await fanOut(others, (id) => requestMemberStatus(wire, id));
    const nodes = [own, ...answers.map(({ answer }) => answer)];
    const silent: Record<string, string> = {};
    const older: string[] = [];
    const lost: string[] = [];
    for (const { node: id, error } of away) {
      const isSilent = SILENCE.some((code) => isKontikiError(error, code));
      if (isKontikiError(error, UNKNOWN)) older.push(id);
      silent[id] = isSilent ? `${self} does not reach it` : errorMessageOf(error);
      if (isSilent) lost.push(id);
    }
    // This node may have lost leadership in the meantime.
    const now = membership.status();
    if (now.role !== 'leader') return { by: self, nodes, silent, older, survival: null };
    const troubles = describeVoterProblems(now, nodes, lost);
    const held = new Set(own.held);
    const without = (id: string): string =>
      describeCurrentFaultTolerance(now, new Map([...troubles, [id, 'silent']]), held);
    const ifLost = Object.fromEntries(now.voters.map((id) => [id, without(id)]));
    const dispensable = now.voters.filter((id) => keepsQuorumWithout(id, now, troubles));
    const survival = describeCurrentFaultTolerance(now, troubles, held);
    return { by: self, nodes, silent, older, survival, ifLost, dispensable };
  }

  wire.onRequest(STATUS_METHOD, () => Promise.resolve(status()));
  wire.onRequest(OVERVIEW_METHOD, () => gather());

  return async () => {
    const { leader, self } = membership.status();
    if (leader === undefined || leader === self) return await gather();
    try {
      return (await wire.request(leader, OVERVIEW_METHOD, null, { timeoutMs: LEADER_TIMEOUT_MS })) as ClusterOverview;
    } catch {
      // The leader has just failed, or runs an older release, so this node's own view is returned instead.
      return await gather();
    }
  };
}
