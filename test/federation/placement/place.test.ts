/**
 * Tests of placement: which clusters run a propagated object, and with how many replicas. The cases follow Karmada's
 * documented behaviour.
 */
import test from 'ava';
import { divideByWeight } from '#src/federation/placement/division.ts';
import {
  type ClusterPlacementInput,
  type ClusterPlacementResult,
  placeOnClusters,
} from '#src/federation/placement/place.ts';
import type { PropagationPolicyPlacement } from '#src/federation/placement/policy.ts';
import { member } from './members.ts';

const workload = { uid: 'u', type: 'apps/v1/Deployment', replicas: 6, request: {} };
const THREE = [member('a'), member('b'), member('c')];

function placed(
  placement: PropagationPolicyPlacement | undefined,
  more: Partial<ClusterPlacementInput> & { replicas?: number } = {},
): ClusterPlacementResult {
  const { replicas = 6, ...input } = more;
  return placeOnClusters({
    workload: { ...workload, replicas },
    placement,
    members: THREE,
    current: new Map(),
    ...input,
  });
}

const sharesOf = (result: ClusterPlacementResult): Record<string, number> | string =>
  result.reason === 'Success' ? Object.fromEntries(result.shares) : result.message;

const DIVISIONS: [replicas: number, weights: number[], want: number[]][] = [
  [9, [1, 2], [3, 6]],
  [9, [1, 3], [2, 7]],
  [7, [1, 2, 3], [1, 2, 4]],
  [3, [1, 4], [1, 2]],
  [12, [6, 12, 18], [2, 4, 6]],
  [4, [5, 3, 2], [2, 1, 1]],
  [3_000_001, [1, 2], [1_000_000, 2_000_001]],
];
for (const [replicas, weights, want] of DIVISIONS) {
  test(`divideByWeight splits ${replicas} replicas with weights ${weights.join(':')} into ${want.join(', ')}`, (t) => {
    const clusters = weights.map((weight, i) => ({ name: `m${i}`, weight }));
    t.deepEqual([...divideByWeight(replicas, clusters, 'u').values()], want);
  });
}

test('divideByWeight does not always give the remaining replica to the first cluster by name', (t) => {
  const equal = ['a', 'b'].map((name) => ({ name, weight: 1 }));
  const winners = ['u1', 'u2', 'u3', 'u4'].map((uid) => divideByWeight(5, equal, uid).get('a'));
  t.deepEqual(new Set(winners), new Set([2, 3]));
});

test('without replicaScheduling, every selected cluster runs all replicas', (t) => {
  t.deepEqual(sharesOf(placed(undefined)), { a: 6, b: 6, c: 6 });
  t.deepEqual(sharesOf(placed({ clusterAffinity: { clusterNames: ['a', 'c'], exclude: ['c'] } })), { a: 6 });
});

const weighted = (list: [string, number][]): PropagationPolicyPlacement => ({
  replicaScheduling: {
    replicaSchedulingType: 'Divided',
    replicaDivisionPreference: 'Weighted',
    weightPreference: {
      staticWeightList: list.map(([name, weight]) => ({ targetCluster: { clusterNames: [name] }, weight })),
    },
  },
});

test('federation placement with static weights gives no replicas to an unlisted cluster and ignores free capacity', (t) => {
  const members = [member('a', { pods: 0 }), member('b'), member('c')];
  t.deepEqual(
    sharesOf(
      placed(
        weighted([
          ['a', 1],
          ['b', 2],
        ]),
        { members },
      ),
    ),
    { a: 2, b: 4 },
  );
  t.deepEqual(sharesOf(placed(weighted([]), { members })), { a: 2, b: 2, c: 2 });
});

const dynamic = (more: PropagationPolicyPlacement = {}): PropagationPolicyPlacement => ({
  replicaScheduling: { weightPreference: { dynamicWeight: 'AvailableReplicas' } },
  ...more,
});
const aggregated: PropagationPolicyPlacement = { replicaScheduling: { replicaDivisionPreference: 'Aggregated' } };

test('federation placement with dynamic weights leaves running replicas in place and divides only the difference by free capacity', (t) => {
  const members = [member('a', { pods: 10 }), member('b', { pods: 20 })];
  t.deepEqual(sharesOf(placed(dynamic(), { members, replicas: 9 })), { a: 3, b: 6 });
  t.deepEqual(sharesOf(placed(dynamic(), { members, replicas: 9, current: new Map([['a', 6]]) })), { a: 7, b: 2 });
  t.deepEqual(
    sharesOf(
      placed(dynamic(), {
        members,
        replicas: 3,
        current: new Map([
          ['a', 6],
          ['b', 3],
        ]),
      }),
    ),
    { a: 2, b: 1 },
  );
  const same = new Map([['a', 9]]);
  t.deepEqual(
    sharesOf(placed(dynamic(), { members, replicas: 9, current: same })),
    { a: 9 },
    'nothing moves by itself',
  );
  t.deepEqual(sharesOf(placed(dynamic(), { members, replicas: 9, current: same, isFresh: true })), { a: 4, b: 5 });
});

test('Aggregated placement uses the fewest clusters that can hold all replicas', (t) => {
  const members = [member('a', { pods: 4 }), member('b', { pods: 8 }), member('c', { pods: 5 })];
  t.deepEqual(sharesOf(placed(aggregated, { members, replicas: 8 })), { b: 8 });
  t.deepEqual(sharesOf(placed(aggregated, { members, replicas: 13 })), { b: 8, c: 5 });
  t.deepEqual(sharesOf(placed(aggregated, { members, replicas: 6, current: new Map([['c', 5]]) })), { c: 6 });
});

test('placement is Unschedulable when all clusters together lack capacity for the replicas', (t) => {
  const result = placed(dynamic(), { members: [member('a', { pods: 2 })], replicas: 5 });
  t.deepEqual(result, { reason: 'Unschedulable', message: 'the clusters have no room for 3 of the replicas' });
});

test('placement counts free capacity per node, so a replica that fits no single node is Unschedulable', (t) => {
  const halves = member('a', {
    free: [
      { pods: 9, cpu: 900 },
      { pods: 9, cpu: 900 },
    ],
  });
  const input = {
    workload: { ...workload, replicas: 2, request: { cpu: 1000 } },
    members: [halves],
    current: new Map(),
  };
  t.is(placeOnClusters({ ...input, placement: dynamic() }).reason, 'Unschedulable');
});

test('a NoSchedule cluster taint blocks new placements unless tolerated, and keeps replicas that already run', (t) => {
  const tainted = member('a', { taints: [{ key: 'k', value: 'v', effect: 'NoSchedule' }] });
  const members = [tainted, member('b')];
  t.deepEqual(sharesOf(placed({}, { members })), { b: 6 });
  t.deepEqual(sharesOf(placed({}, { members, current: new Map([['a', 6]]) })), { a: 6, b: 6 });
  t.deepEqual(sharesOf(placed({ clusterTolerations: [{ key: 'k', value: 'v' }] }, { members })), { a: 6, b: 6 });
  t.deepEqual(sharesOf(placed({ clusterTolerations: [{ operator: 'Exists' }] }, { members })), { a: 6, b: 6 });
});

test('when no cluster fits, the placement message lists each cluster with its reason', (t) => {
  const members = [member('a', { isLeaving: true }), member('b', { serves: new Set(['v1/Pod']) }), member('c')];
  t.is(
    sharesOf(placed({ clusterAffinity: { exclude: ['c'] } }, { members })),
    'no cluster can run it: a: it is leaving the federation; b: it does not serve apps/v1/Deployment; c: the affinity does not match it',
  );
});

test('clusterAffinities groups are tried in order, and placement never returns to an earlier group', (t) => {
  const clusterAffinities = ['a', 'b'].map((name) => ({ affinityName: `group-${name}`, clusterNames: [name] }));
  const first = placed({ clusterAffinities });
  t.like(first, { reason: 'Success', affinityName: 'group-a' });
  const members = [member('a', { isLeaving: true }), member('b')];
  const second = placed({ clusterAffinities }, { members, affinityName: 'group-a' });
  t.like(second, { reason: 'Success', affinityName: 'group-b' });
  t.deepEqual(sharesOf(placed({ clusterAffinities }, { affinityName: 'group-b' })), { b: 6 });
});

test('overflowAffinities clusters get only the replicas that the preferred clusters cannot hold', (t) => {
  const overflowAffinities = [{ affinityName: 'cloud', clusterNames: ['c'] }];
  const clusterAffinities = [{ affinityName: 'own', clusterNames: ['a'], overflowAffinities }];
  const members = [member('a', { pods: 4 }), member('b'), member('c')];
  t.deepEqual(sharesOf(placed(dynamic({ clusterAffinities }), { members })), { a: 4, c: 2 });
  t.deepEqual(sharesOf(placed(dynamic({ clusterAffinities }), { members, replicas: 3 })), { a: 3 });
});

const REGIONS = [
  member('eu-1', { region: 'eu' }),
  member('eu-2', { region: 'eu' }),
  member('us-1', { region: 'us' }),
  member('as-1', { region: 'as' }),
  member('nowhere'),
];

test('a spread constraint by region picks the best regions and at least one cluster from each', (t) => {
  const spreadConstraints = [
    { spreadByField: 'region', minGroups: 2, maxGroups: 2 } as const,
    { spreadByField: 'cluster', minGroups: 2, maxGroups: 2 } as const,
  ];
  t.deepEqual(sharesOf(placed({ spreadConstraints }, { members: REGIONS })), { 'as-1': 6, 'eu-1': 6 });
  const four = [{ ...spreadConstraints[0], minGroups: 4 }];
  const message = 'spreadConstraints ask for at least 4 regions, and 3 can be used';
  t.is(sharesOf(placed({ spreadConstraints: four }, { members: REGIONS })), message);
});

test('a spread constraint skips a region with too few clusters in favour of another region', (t) => {
  const spreadConstraints = [
    { spreadByField: 'region', minGroups: 1, maxGroups: 1 } as const,
    { spreadByField: 'cluster', minGroups: 2 } as const,
  ];
  const current = new Map([['us-1', 6]]);
  t.deepEqual(sharesOf(placed({ spreadConstraints }, { members: REGIONS, current })), { 'eu-1': 6, 'eu-2': 6 });
});

test('a spread constraint with maxGroups picks clusters that have capacity for all replicas', (t) => {
  const spreadConstraints = [{ spreadByField: 'cluster', maxGroups: 1 } as const];
  const members = [member('a', { pods: 2 }), member('b', { pods: 9 })];
  const current = new Map([['a', 2]]);
  t.deepEqual(sharesOf(placed(dynamic({ spreadConstraints }), { members, current })), { b: 6 });
  t.deepEqual(sharesOf(placed({ spreadConstraints: [{}] })), { a: 6, b: 6, c: 6 }, 'no maxGroups: no limit');
});

test('federation placement puts an object of a kind without replicas in every cluster', (t) => {
  const input = { workload: { ...workload, replicas: undefined, type: 'v1/ConfigMap' }, placement: dynamic() };
  t.deepEqual(sharesOf(placeOnClusters({ ...input, members: THREE, current: new Map() })), { a: 0, b: 0, c: 0 });
});
