/**
 * Tests of application failover: when an object moves out of a cluster where it is unhealthy, and what happens to the
 * old copy.
 */
import test from 'ava';
import type { ApplicationFailover, PropagationPolicyPlacement } from '#src/federation/placement/policy.ts';
import { planClusterPlacement } from '#src/federation/workloads/placements.ts';
import type {
  ClusterPlacementRecord,
  CopyStatusRecord,
  PropagatedObjectRecord,
} from '#src/federation/workloads/records.ts';
import { member } from '../placement/members.ts';
import { clusters, createPolicy, createWeb } from './clusters.ts';

const START = Date.parse('2026-01-01T00:00:00Z');
const ONE_CLUSTER: PropagationPolicyPlacement = {
  spreadConstraints: [{ spreadByField: 'cluster', minGroups: 1, maxGroups: 1 }],
};

function recordWith(application: ApplicationFailover, image = 'one'): PropagatedObjectRecord {
  const spec = { replicas: 2, template: { spec: { containers: [{ name: 'c', image }] } } };
  return {
    home: 'a',
    uid: 'u',
    generation: 1,
    overrides: [],
    object: {
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata: { name: 'web' },
      spec,
    } as PropagatedObjectRecord['object'],
    policy: {
      uid: 'p',
      name: 'p',
      spec: { resourceSelectors: [], placement: ONE_CLUSTER, failover: { application } },
    },
  };
}

const share = (health: CopyStatusRecord['health'], more: Partial<CopyStatusRecord> = {}): CopyStatusRecord => ({
  type: 'apps/v1/Deployment',
  uid: 'u',
  generation: 1,
  applied: true,
  health,
  available: health === 'Healthy' ? 2 : 0,
  ...(health === 'Unhealthy' ? { unhealthySince: '2026-01-01T00:00:00Z' } : {}),
  ...more,
});

/**
 * Returns a function that plans the placement as the leader does, given the elapsed seconds and the clusters' reports.
 */
function story(
  record: PropagatedObjectRecord,
): (seconds: number, reported: Record<string, CopyStatusRecord>, now?: PropagatedObjectRecord) => string {
  let placement: ClusterPlacementRecord | undefined;
  return (seconds, reported, now = record) => {
    const input = { record: now, members: [member('a', { pods: 9 }), member('b', { pods: 5 })], previous: placement };
    placement =
      planClusterPlacement({ ...input, reported: new Map(Object.entries(reported)), nowMs: START + seconds * 1000 }) ??
      placement;
    const kept = Object.entries(placement?.failed ?? {}).filter(([, one]) => one.isKept);
    return `${Object.keys(placement?.shares ?? {}).join()} kept ${kept.map(([name]) => name).join()}`.trim();
  };
}

test('graceful failover keeps the old copy until the new copy is healthy, and does not move back', (t) => {
  const at = story(recordWith({ decisionConditions: { tolerationSeconds: 120 } }));
  t.is(at(0, {}), 'a kept');
  const sick = share('Unhealthy');
  t.is(at(119, { a: sick }), 'a kept');
  t.is(at(120, { a: sick }), 'b kept a');
  t.is(at(180, { a: sick, b: share('Unhealthy') }), 'b kept a');
  t.is(at(200, { a: sick, b: share('Healthy') }), 'b kept');
  t.is(at(900, { b: share('Healthy') }), 'b kept', 'it does not return by itself');
  t.is(
    at(901, { b: share('Healthy') }, recordWith({ decisionConditions: {} }, 'two')),
    'b kept',
    'and stays where it works',
  );
});

test('graceful failover deletes the old copy when the grace period ends, even if the new copy is unhealthy', (t) => {
  const at = story(recordWith({ decisionConditions: { tolerationSeconds: 10 }, gracePeriodSeconds: 30 }));
  at(0, {});
  t.is(at(10, { a: share('Unhealthy') }), 'b kept a');
  t.is(at(41, { a: share('Unhealthy'), b: share('Unhealthy', { unhealthySince: '2026-01-01T00:00:40Z' }) }), 'b kept');
});

test('failover with purgeMode Directly starts the new copy only after the old one is deleted, and passes on the preserved state', (t) => {
  const rules = [{ aliasLabelName: 'job', jsonPath: '{ .jobs[0].id }' }];
  const record = recordWith({
    decisionConditions: { tolerationSeconds: 10 },
    purgeMode: 'Directly',
    statePreservation: { rules },
  });
  const members = [member('a', { pods: 9 }), member('b', { pods: 5 })];
  const plan = (
    previous: ClusterPlacementRecord | undefined,
    reported: [string, CopyStatusRecord][],
    seconds: number,
  ) =>
    planClusterPlacement({ record, members, previous, reported: new Map(reported), nowMs: START + seconds * 1000 }) ??
    previous;
  const first = plan(undefined, [], 0);
  const left = plan(first, [['a', share('Unhealthy', { status: { jobs: [{ id: 7 }] } })]], 10);
  t.deepEqual(left?.shares, {});
  const moved = plan(left, [], 12);
  t.deepEqual([moved?.shares, moved?.preserved], [{ b: { replicas: 2 } }, { job: '7' }]);
});

test('failover leaves an unhealthy object in place when no other cluster can run it', (t) => {
  const record = recordWith({ decisionConditions: { tolerationSeconds: 10 } });
  const input = { record, members: [member('a', { pods: 9 })], reported: new Map([['a', share('Unhealthy')]]) };
  const previous = planClusterPlacement({ ...input, previous: undefined, nowMs: START });
  t.is(planClusterPlacement({ ...input, previous, nowMs: START + 60_000 }), undefined);
});

test('a Deployment whose Pods do not become ready in one cluster fails over to the other cluster', async (t) => {
  const c = await clusters(t, ['a', 'b']);
  const a = c.by['a']!;
  const b = c.by['b']!;
  a.kubelet.readyAfterMs = undefined;
  const application = { decisionConditions: { tolerationSeconds: 10 }, purgeMode: 'Never' };
  await createPolicy(b, ONE_CLUSTER, { failover: { application } });
  await createWeb(b, 2);
  await c.pass(5_000);
  t.deepEqual(await c.pods(), { a: 2, b: 0 });
  await c.pass(15_000);
  t.deepEqual(await c.pods(), { a: 2, b: 2 });
  t.is((await c.deployment('a')).metadata.labels?.['kontiki/home'], undefined, 'the old copy is left to people');
  t.is((await c.deployment('b')).status?.readyReplicas, 2);
});
