/**
 * Removes members that were admitted but never started. Such a member has never voted or acknowledged anything, yet its
 * name stays taken, so the leader removes it after a while. No other member is ever removed for being unresponsive
 * (docs/reference/nodes.md).
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { RaftMembership, ReplicaStatus } from '#src/consensus/replica/replica.ts';
import type { ClusterRecords } from './records.ts';

const NOT_REMOVED: ExpiringProblemKind = {
  part: 'membership',
  effect: 'A member that never started stays in the cluster.',
  remedy: "Remove it with 'kontiki member remove'.",
  afterMs: 60_000,
  expiresMs: 120_000,
  needsLeader: true,
};

/**
 * The time after which a member that never started is removed. It is long enough for an operator to find the cause and
 * start the node again.
 */
export const UNSTARTED_MEMBER_REMOVAL_MS = 10 * 60_000;
const CHECK_MS = 30_000;

/**
 * Finds the learners (standbys) that have not contacted this leader for UNSTARTED_MEMBER_REMOVAL_MS and whose process
 * has never registered.
 */
export function findUnstartedMembers(
  { role, learners, progress }: Pick<ReplicaStatus, 'role' | 'learners' | 'progress'>,
  bootsOf: (member: string) => { boots: number; isPast: boolean },
): string[] {
  if (role !== 'leader') return [];
  return learners.filter((id) => {
    const { boots, isPast } = bootsOf(id);
    return boots === 0 && !isPast && (progress[id]?.lastContactMs ?? 0) >= UNSTARTED_MEMBER_REMOVAL_MS;
  });
}

export interface UnstartedMemberRemover {
  start(): void;
  stop(): void;
}

export function createUnstartedMemberRemover(options: {
  membership: RaftMembership;
  records: Pick<ClusterRecords, 'localBoots' | 'note'>;
  clock: Clock;
  log: Log;
}): UnstartedMemberRemover {
  const { membership, records, clock } = options;
  const log = options.log.scope('members');

  async function removeUnstartedMembers(): Promise<void> {
    for (const id of findUnstartedMembers(membership.status(), (member) => records.localBoots(member))) {
      const reason = `${id} joined but did not start within ${UNSTARTED_MEMBER_REMOVAL_MS / 60_000} min; removed`;
      try {
        await membership.remove(id, reason);
        log.info(reason);
        await records.note({ atMs: clock.wallMs(), reason });
      } catch (error) {
        log.info(
          'failed to remove a member that joined but never started',
          { member: id, error: errorMessageOf(error) },
          NOT_REMOVED,
        );
      }
    }
  }

  const loop = createLoop({ clock, run: removeUnstartedMembers, pauseMs: CHECK_MS });
  return {
    start: () => loop.start(),
    stop: () => loop.stop(),
  };
}
