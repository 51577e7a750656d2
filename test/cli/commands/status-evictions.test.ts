import test from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { describeEvictions } from '#src/cli/commands/diagnosis/status-evictions.ts';

const node = (name: string, status: string): Node => ({
  metadata: { name },
  status: { conditions: [{ type: 'DiskPressure', status }] },
});
const failed = (name: string, reason: string, message: string): Pod => ({
  metadata: { name, namespace: 'shop' },
  spec: { nodeName: 'n2', containers: [] },
  status: { phase: 'Failed', reason, message },
});

test('`kontiki status` names the node under resource pressure, and counts evicted Pods by cause', (t) => {
  const lines = describeEvictions(
    [node('n1', 'False'), node('n2', 'True')],
    [
      failed('big', 'Evicted', 'Usage of EmptyDir volume "tmp" exceeds the limit "1Mi". '),
      failed(
        'a',
        'Evicted',
        'The node was low on resource: ephemeral-storage. Threshold quantity: 1Gi, available: 3Mi. ',
      ),
      failed('b', 'Evicted', 'Pod was rejected: The node had condition: [DiskPressure]. '),
      failed('late', 'DeadlineExceeded', 'too long'),
    ],
  );
  t.regex(lines[0] ?? '', /^n2 is short of disk space, so it evicts Pods .*: free space/);
  t.deepEqual(lines.slice(1, -1), [
    "2 Pods were evicted: node n2 was short of disk space ('kontiki why pod/a -n shop')",
    `1 Pod was evicted: Usage of EmptyDir volume "tmp" exceeds the limit "1Mi" ('kontiki why pod/big -n shop')`,
  ]);
  t.deepEqual(describeEvictions([node('n1', 'False')], [failed('late', 'DeadlineExceeded', '')]), []);
});
