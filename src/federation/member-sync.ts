/**
 * A member's periodic work: it publishes its cluster's record, and stores the other members' records in its own
 * cluster. The federation's leader also promotes members that have caught up. A witness gives up leadership, since it
 * runs no planner.
 */
import type { StoreView } from '#src/base/store/view.ts';
import { keyUnchangedCondition, putClusterRecord } from '#src/cluster/record-data.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { otherMembersInSharedState } from './admission.ts';
import type { FederationMember } from './member.ts';
import type { FederationMembership, PeerClusters } from './own-records.ts';
import { FEDERATION_QUORUM_DEADLINE_MS } from './settings.ts';
import {
  type ClusterCapacity,
  type ClusterResourceTotals,
  FEDERATION_MEMBERS_PREFIX,
  FEDERATION_REMOVED_PREFIX,
  type FederationMemberRecord,
  readFederationMembers,
} from './shared-records.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const DUTY_WAITS: ExpiringProblemKind = {
  part: 'federation',
  effect: 'Changes of membership in the federation do not take effect.',
  remedy: "See 'kontiki federation status'.",
  afterMs: 60_000,
  expiresMs: 30_000,
  needsLeader: true,
};

const POLL_MS = 1000;
/**
 * The minimum relative change in a cluster's capacity that is published. Capacity changes with every Pod, so smaller
 * changes are not written.
 */
const CAPACITY_CHANGE_MIN = 1 / 20;

/** The fields of the member record that a cluster reports about itself. */
export type OwnFederationMemberInfo = Omit<FederationMemberRecord, 'member' | 'joinedAtMs'>;

export interface FederationMemberSyncOptions {
  member: FederationMember;
  membership: FederationMembership;
  clock: Clock;
  log: Log;
  facts: () => Promise<OwnFederationMemberInfo>;
  /** Stores the other members' certificates and addresses for this member's next start. */
  keepOthers: (others: PeerClusters) => Promise<void>;
  onRemoved: (why: string) => void;
}

export function startFederationMemberSync(options: FederationMemberSyncOptions): () => void {
  const { member, membership, clock, facts, keepOthers, onRemoved } = options;
  const log = options.log.scope('federation');
  const { federation, replica } = member;
  let isStopped = false;
  let kept = '';

  async function publishOwnRecord(view: StoreView): Promise<void> {
    const records = readFederationMembers(view);
    const known = records.get(membership.cluster);
    if (known?.member !== membership.member) {
      if (view.get(FEDERATION_REMOVED_PREFIX + membership.member) !== undefined)
        onRemoved('the federation has removed this cluster');
      // Only the founding cluster has to create its own member record; the other clusters' records were written on
      // admission.
      if (membership.isFounder !== true || records.size > 0) return;
    }
    const now = await facts();
    const next: FederationMemberRecord = {
      ...now,
      member: membership.member,
      joinedAtMs: known?.joinedAtMs ?? Math.round(clock.wallMs()),
    };
    if (known?.capacity !== undefined && isAlike(known.capacity, next.capacity)) next.capacity = known.capacity;
    if (known !== undefined && isSame(known, next)) return;
    const key = FEDERATION_MEMBERS_PREFIX + membership.cluster;
    await federation.proposer.propose(
      [{ conditions: [keyUnchangedCondition(view, key)], operations: [putClusterRecord(key, next)] }],
      {
        deadlineMs: FEDERATION_QUORUM_DEADLINE_MS,
      },
    );
  }

  async function storeOthers(view: StoreView): Promise<void> {
    // A member that has just joined has no shared records yet, and knows only what it learned on admission.
    if (readFederationMembers(view).size === 0) return;
    const others = otherMembersInSharedState(view, membership.member);
    const text = JSON.stringify(others);
    if (text === kept) return;
    await keepOthers(others);
    kept = text;
  }

  async function lead(view: StoreView): Promise<void> {
    if (federation.leadingTerm() === undefined) return;
    const { learners, progress } = replica.members.status();
    for (const id of learners)
      if (progress[id]?.caughtUp === true) await replica.members.promote(id, { deadlineMs: POLL_MS });
    if (readFederationMembers(view).get(membership.cluster)?.isWitness === true)
      await replica.members.transferLeadership();
  }

  async function syncOnce(): Promise<void> {
    for (const work of [storeOthers, publishOwnRecord, lead]) {
      if (isStopped) return;
      try {
        await work(federation.reader.local());
      } catch (error) {
        log.debug(
          'failed to sync cluster membership with the federation; retrying',
          { task: work.name, error: errorMessageOf(error) },
          DUTY_WAITS,
        );
      }
    }
  }

  const loop = createLoop({ clock, run: syncOnce, pauseMs: POLL_MS });
  loop.start();
  return () => {
    isStopped = true;
    loop.stop();
  };
}

function isSame(known: FederationMemberRecord, next: FederationMemberRecord): boolean {
  const fields = new Set([...Object.keys(known), ...Object.keys(next)]) as Set<
    keyof FederationMemberRecord | 'revision'
  >;
  fields.delete('revision');
  return [...fields].every(
    (field) =>
      JSON.stringify(known[field as keyof FederationMemberRecord]) ===
      JSON.stringify(next[field as keyof FederationMemberRecord]),
  );
}

function isAlike(known: ClusterCapacity, next: ClusterCapacity | undefined): boolean {
  if (next === undefined) return false;
  const whole = known.allocatable;
  const isNear = (a: ClusterResourceTotals, b: ClusterResourceTotals): boolean =>
    (['cpuMillis', 'memoryBytes', 'pods'] as const).every(
      (field) => Math.abs(a[field] - b[field]) <= whole[field] * CAPACITY_CHANGE_MIN,
    );
  return isNear(known.allocatable, next.allocatable) && isNear(known.requested, next.requested);
}
