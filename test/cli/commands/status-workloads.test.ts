import test from 'ava';
import { describeWaitingWorkloads } from '#src/cli/commands/diagnosis/status-workloads.ts';
import type { ObjectIssue } from '#src/health/answers/answers.ts';

test('status names the workloads that lack a Pod without a lost node, and not those that were replaced', async (t) => {
  const affects = [
    ...['Pod', 'ReplicaSet', 'Deployment', 'DaemonSet'].map((kind) => ({ kind, namespace: 'shop', name: 'worker' })),
    { kind: 'Deployment', namespace: 'shop', name: 'web' },
  ];
  const lost: ObjectIssue = {
    severity: 'bad',
    kind: 'Node',
    name: 'a',
    state: 'NotReady',
    reason: '',
    sinceMs: 0,
    affects,
  };
  const describe = (issue: ObjectIssue) =>
    describeWaitingWorkloads([issue], ({ name }) =>
      Promise.resolve({ spec: { replicas: 2 }, status: { readyReplicas: name === 'web' ? 2 : 1 } }),
    );
  t.deepEqual([...(await describe(lost))], [['a', '  lacking Pods without a: Deployment shop/worker (1 of 2 ready)']]);
  t.is((await describe({ ...lost, affects: affects.slice(-2) })).size, 0);
});
