/** Tests how `kontiki why` explains the scheduling of a Pod. */
import test from 'ava';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import { explainPodPlacement } from '#actors/scheduler/explain.ts';
import { buildNodeInfo, SchedulerSnapshot } from '#actors/scheduler/snapshot.ts';

const pod = (name: string, cpu: string, spec: Partial<PodSpec> = {}): Pod => ({
  metadata: { name, namespace: 'default', uid: name },
  spec: { containers: [{ name: 'c', image: 'i', resources: { requests: { cpu } } }], ...spec },
});
const node = (name: string, cpu: string, spec = {}) => ({
  metadata: { name },
  spec,
  status: { allocatable: { cpu, memory: '8Gi', pods: '110' } },
});

test('explainPod groups rejected nodes by reason, and gives scores for the nodes that fit', (t) => {
  const snapshot = SchedulerSnapshot.of([
    buildNodeInfo(node('small-1', '1'), []),
    buildNodeInfo(node('small-2', '1'), []),
    buildNodeInfo(node('away', '4', { unschedulable: true }), []),
    buildNodeInfo(node('busy', '4'), [pod('other', '1')]),
    buildNodeInfo(node('free', '4'), []),
  ]);
  const { fits, refused } = explainPodPlacement(pod('p', '2'), snapshot);
  t.deepEqual(refused, [
    {
      reason: 'Insufficient cpu',
      nodes: ['small-1', 'small-2'],
      remedy: "lower the Pod's cpu request of 2, or add a node that has that much free",
    },
    { reason: 'node(s) were unschedulable', nodes: ['away'], remedy: 'kubectl uncordon the node' },
  ]);
  t.deepEqual(
    fits.map((one) => one.node),
    ['free', 'busy'],
  );
  for (const { score, parts } of fits)
    t.is(
      Object.values(parts).reduce((sum, points) => sum + points, 0),
      score,
    );
});

test('explainPod treats a bound Pod as if it were scheduled now, and leaves the snapshot unchanged', (t) => {
  const placed = pod('p', '3', { nodeName: 'a' });
  const snapshot = SchedulerSnapshot.of([
    buildNodeInfo(node('a', '4'), [placed]),
    buildNodeInfo(node('b', '4'), [pod('q', '2')]),
  ]);
  const { fits, refused } = explainPodPlacement(placed, snapshot);
  t.deepEqual([fits.map((one) => one.node), refused[0]?.nodes], [['a'], ['b']]);
  t.is(snapshot.node('a')?.used['cpu'], 3_000);
});

test('explainPod reports an unknown schedulerName', (t) => {
  const { refused } = explainPodPlacement(pod('p', '1', { schedulerName: 'theirs' }), new SchedulerSnapshot());
  t.is(refused[0]?.reason, "no scheduler here is called 'theirs'");
});
