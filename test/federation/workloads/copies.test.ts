/** Tests of how a propagated object is rendered in each of its clusters. */
import test from 'ava';
import { buildCopyForCluster, ownerClusterPatch } from '#src/federation/workloads/copies.ts';
import type { ClusterPlacementRecord, PropagatedObjectRecord } from '#src/federation/workloads/records.ts';
import { member } from '../placement/members.ts';

test("a Job's ttlSecondsAfterFinished applies only in the owner cluster, and only after the Job has finished everywhere", (t) => {
  const spec = { parallelism: 2, ttlSecondsAfterFinished: 0 };
  const object = {
    apiVersion: 'batch/v1',
    kind: 'Job',
    metadata: { name: 'j' },
    spec,
  } as PropagatedObjectRecord['object'];
  const record: PropagatedObjectRecord = { home: 'a', object, uid: 'u', generation: 1, overrides: [] };
  const placement: ClusterPlacementRecord = {
    uid: 'u',
    generation: 1,
    reason: 'Success',
    plannedAt: '',
    shares: { a: { replicas: 2 }, b: { replicas: 2 } },
  };
  t.deepEqual((buildCopyForCluster(record, placement, member('b')) as { spec?: unknown }).spec, { parallelism: 2 });
  t.deepEqual(ownerClusterPatch(record, placement, member('a')), { spec: { ttlSecondsAfterFinished: null } });
  t.deepEqual(ownerClusterPatch(record, placement, member('a'), { isFinished: true }), {});
});
