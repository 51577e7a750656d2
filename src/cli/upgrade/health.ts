/**
 * Decides whether a node may be restarted now. The cluster must keep working without it, and must tolerate the loss of
 * one more voter before and after the restart.
 */
import { describeCurrentFaultTolerance, tolerableVoterLosses } from '#src/cluster/survival.ts';
import { MEMBER_LIVENESS_MS } from '#src/cluster/voters.ts';
import { describeVoterProblems } from '#src/health/overview.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';
import { type ClusterStatusView, fetchClusterStatusView } from '#src/local/view.ts';

export interface RestartSafety {
  /** The reason why no node should be restarted now, or undefined if one may be. */
  trouble?: string;
  leader?: string;
  voters: number;
}

/** The smallest number of voters at which one voter can restart while the remaining voters form a quorum. */
const VOTERS_WITH_SPARE = 3;

export const fetchRestartSafety = async (layout: ClusterFileLayout, shape: ClusterTopology): Promise<RestartSafety> =>
  assessRestartSafety(await fetchClusterStatusView(layout, shape));

export function assessRestartSafety({
  leader,
  voice,
  answers,
  silent,
  older,
}: Pick<ClusterStatusView, 'leader' | 'voice' | 'answers' | 'silent' | 'older'>): RestartSafety {
  const named = voice?.replica.leader;
  const voters = voice?.replica.voters.length ?? 0;
  if (voice === undefined) return { voters, trouble: 'no node answers' };
  if (named === undefined) return { voters, trouble: 'the cluster has no leader' };
  if (leader === undefined) {
    // A leader of an older release does not report its view of the members, so only their answers can be counted.
    const unheard = older.includes(named) ? voice.replica.voters.filter((id) => id in silent) : [named];
    if (unheard.length === 0) return { voters, leader: named };
    return { voters, trouble: `no answer from ${unheard.join(', ')}` };
  }
  const troubles = describeVoterProblems(leader.replica, [...answers.values()], Object.keys(silent));
  const known = { leader: leader.replica.self, voters };
  const spare = tolerableVoterLosses(leader.replica, troubles);
  const isFit = voters >= VOTERS_WITH_SPARE ? spare > 0 : troubles.size === 0;
  if (!isFit) return { ...known, trouble: describeCurrentFaultTolerance(leader.replica, troubles) };
  // A Raft learner (standby) blocks the upgrade only while it is responding and catching up, not while it is down.
  const behind = leader.replica.learners.filter((id) => {
    const its = leader.replica.progress[id];
    return its !== undefined && its.lastContactMs <= MEMBER_LIVENESS_MS && !its.caughtUp;
  });
  return behind.length === 0 ? known : { ...known, trouble: `${behind.join(', ')} has not caught up` };
}
