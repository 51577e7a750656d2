/**
 * Seeded tests of placement over time: clusters become unreachable and recover, objects are scaled, and replicas start
 * slowly.
 */
import test from 'ava';
import type { PlacementCluster } from '#src/federation/placement/member.ts';
import { CLUSTER_UNREACHABLE_TAINT } from '#src/federation/placement/taints.ts';
import { planClusterPlacement } from '#src/federation/workloads/placements.ts';
import type {
  ClusterPlacementRecord,
  CopyStatusRecord,
  PropagatedObjectRecord,
} from '#src/federation/workloads/records.ts';
import { replicasKeptInCluster } from '#src/federation/workloads/replicas.ts';
import { createPrng } from '#src/sim/random.ts';
import { member } from '../placement/members.ts';

const NAMES = ['a', 'b', 'c', 'd'];
const STEPS = 400;
const SEEDS = 40;
/** More steps than all replicas need to reach their placement. */
const SETTLED_STEPS = 60;

const deployment = (replicas: number): PropagatedObjectRecord => ({
  home: 'a',
  object: {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name: 'web' },
    spec: { replicas },
  } as PropagatedObjectRecord['object'],
  uid: 'u',
  generation: replicas,
  policy: {
    uid: 'p',
    name: 'p',
    spec: {
      resourceSelectors: [],
      placement: { replicaScheduling: { weightPreference: { dynamicWeight: 'AvailableReplicas' } } },
    },
  },
  overrides: [],
});

const reportOf = (generation: number, available: number): CopyStatusRecord => ({
  type: '',
  uid: 'u',
  generation,
  applied: true,
  health: 'Healthy',
  available,
});

class World {
  replicas = 6;
  placement: ClusterPlacementRecord | undefined;
  readonly running = new Map(NAMES.map((name) => [name, 0]));
  readonly lost = new Set<string>();

  members(): PlacementCluster[] {
    const taint = { key: CLUSTER_UNREACHABLE_TAINT, effect: 'NoExecute', timeAdded: '1970-01-01T00:00:00Z' } as const;
    return NAMES.map((name) =>
      member(name, { pods: 20 - (this.running.get(name) ?? 0), taints: this.lost.has(name) ? [taint] : [] }),
    );
  }

  /**
   * Advances one step. Reachable clusters report their available replicas; replicas start one at a time, and surplus
   * replicas stop at once.
   */
  step(nowMs: number): void {
    const reported = NAMES.filter((name) => !this.lost.has(name)).map((name): [string, CopyStatusRecord] => [
      name,
      reportOf(this.replicas, this.running.get(name) ?? 0),
    ]);
    const input = { record: deployment(this.replicas), members: this.members(), reported: new Map(reported), nowMs };
    this.placement = planClusterPlacement({ ...input, previous: this.placement }) ?? this.placement;
    for (const name of NAMES) {
      if (this.lost.has(name)) continue;
      const wanted = this.placement?.shares[name]?.replicas ?? this.placement?.lost?.[name]?.replicas ?? 0;
      const has = this.running.get(name) ?? 0;
      this.running.set(name, has < wanted ? has + 1 : wanted);
    }
  }

  answering(): number {
    return NAMES.filter((name) => !this.lost.has(name)).reduce((sum, name) => sum + (this.running.get(name) ?? 0), 0);
  }
}

test('with random cluster outages, moving replicas between clusters never stops one early, and the desired count runs after each recovery', (t) => {
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const random = createPrng(seed);
    const world = new World();
    for (let step = 0; step < STEPS; step += 1) {
      const draw = random.below(60);
      if (draw === 0 && world.lost.size < 2) world.lost.add(NAMES[random.below(NAMES.length)]!);
      else if (draw === 1) world.lost.clear();
      else if (draw === 2) world.replicas = 1 + random.below(30);
      const before = world.answering();
      world.step(step * 1000);
      t.true(world.answering() >= Math.min(before, world.replicas), `seed ${seed}, step ${step}`);
    }
    world.lost.clear();
    for (let step = 0; step < SETTLED_STEPS; step += 1) world.step((STEPS + step) * 1000);
    t.is(world.answering(), world.replicas, `seed ${seed}`);
    const shares = Object.values(world.placement?.shares ?? {}).reduce((sum, { replicas }) => sum + replicas, 0);
    t.is(shares, world.replicas, `seed ${seed}`);
  }
});

test('replicas that a user added in one cluster keep running there until their replacements are available elsewhere', (t) => {
  const plan = (
    previous: ClusterPlacementRecord | undefined,
    available: Record<string, number>,
  ): ClusterPlacementRecord => {
    const reported = Object.entries(available).map(([name, count]): [string, CopyStatusRecord] => [
      name,
      reportOf(0, count),
    ]);
    const members = ['a', 'b'].map((name) => member(name, { pods: 20 }));
    const replicas = previous === undefined ? 2 : 6;
    return (
      planClusterPlacement({
        record: deployment(replicas),
        members,
        previous,
        reported: new Map(reported),
        nowMs: 0,
      }) ?? previous!
    );
  };
  const first = plan(undefined, {});
  t.deepEqual(first.shares, { a: { replicas: 1 }, b: { replicas: 1 } });
  const moving = plan(first, { a: 1, b: 5 });
  t.deepEqual(moving.shares, { a: { replicas: 3 }, b: { replicas: 5 } });
  t.deepEqual(plan(moving, { a: 2, b: 5 }).shares, { a: { replicas: 2 }, b: { replicas: 4 } });
});

test("replicasKeptInCluster exceeds a cluster's share only while some replicas are not placed yet, regardless of generations", (t) => {
  const placement = { generation: 5, shares: { a: { replicas: 2 }, b: { replicas: 2 } }, reason: 'Success' } as const;
  t.is(replicasKeptInCluster({ ...deployment(4), generation: 6 }, placement, 'a', 3), 2);
  t.is(replicasKeptInCluster({ ...deployment(5), generation: 6 }, placement, 'a', 4), 3);
  t.is(
    replicasKeptInCluster({ ...deployment(5), generation: 5 }, placement, 'a', 4),
    3,
    'planned for an edit that was changed back',
  );
  t.is(replicasKeptInCluster(deployment(5), { ...placement, reason: 'Unschedulable' }, 'a', 4), 2);
});

test('replacements that are not yet reported stay when the lost cluster returns without its replicas', (t) => {
  const reported = Object.entries({ a: 1, b: 1, c: 3 }).map(([name, available]): [string, CopyStatusRecord] => [
    name,
    reportOf(6, available),
  ]);
  const previous: ClusterPlacementRecord = {
    uid: 'u',
    generation: 6,
    shares: { b: { replicas: 2 }, c: { replicas: 4 } },
    lost: { a: { replicas: 2 } },
    reason: 'Success',
    plannedAt: '1970-01-01T00:00:00Z',
  };
  const members = ['a', 'b', 'c'].map((name) => member(name, { pods: 20 }));
  const input = { record: deployment(6), members, previous, reported: new Map(reported), nowMs: 0 };
  const { a, b, c } = planClusterPlacement(input)!.shares;
  t.is(a!.replicas, 2);
  t.is(b!.replicas + c!.replicas, 5);
});

const AFTER_A_LOSS: ClusterPlacementRecord = {
  uid: 'u',
  generation: 6,
  shares: { b: { replicas: 3 }, c: { replicas: 3 } },
  lost: { a: { replicas: 2 } },
  reason: 'Success',
  plannedAt: '1970-01-01T00:00:00Z',
};

test('replacements stay until the cluster that has returned reports on the present generation', (t) => {
  const planWith = (report: CopyStatusRecord): ClusterPlacementRecord | undefined =>
    planClusterPlacement({
      record: deployment(6),
      members: ['a', 'b', 'c'].map((name) => member(name, { pods: 20 })),
      previous: AFTER_A_LOSS,
      reported: new Map(Object.entries({ a: report, b: reportOf(6, 3), c: reportOf(6, 3) })),
      nowMs: 0,
    });
  t.is(planWith(reportOf(5, 2)), undefined);
  t.deepEqual(planWith(reportOf(6, 2))?.shares, { a: { replicas: 2 }, b: { replicas: 2 }, c: { replicas: 2 } });
});

test('a cluster that has returned keeps the replicas that a user added there, until they are placed', (t) => {
  t.is(replicasKeptInCluster(deployment(9), AFTER_A_LOSS, 'a', 9), 5);
  t.is(replicasKeptInCluster(deployment(6), AFTER_A_LOSS, 'a', 6), 2);
});
