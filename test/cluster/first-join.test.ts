/**
 * Checks that a failed join leaves nothing behind: a node that was admitted but never started is eventually removed.
 */
import test from 'ava';
import { findUnstartedMembers, UNSTARTED_MEMBER_REMOVAL_MS } from '#src/cluster/unstarted.ts';
import { Stage } from './stage.ts';

test('findUnstartedMembers selects only learners that never responded and never registered, and only on the leader', (t) => {
  const progress = Object.fromEntries(
    ['n2', 'n3', 'n4', 'n5'].map((id) => [
      id,
      { matchIndex: 0, caughtUp: false, lastContactMs: UNSTARTED_MEMBER_REMOVAL_MS },
    ]),
  );
  const heard = { matchIndex: 0, caughtUp: false, lastContactMs: UNSTARTED_MEMBER_REMOVAL_MS - 1 };
  const status = { role: 'leader', learners: ['n3', 'n4', 'n5'], progress: { ...progress, n5: heard } } as const;
  const bootsOf = (id: string) => ({ boots: id === 'n4' ? 1 : 0, isPast: false });
  const of = (role: 'leader' | 'follower') =>
    findUnstartedMembers({ ...status, role, learners: [...status.learners] }, bootsOf);
  t.deepEqual(of('leader'), ['n3']);
  t.deepEqual(of('follower'), []);
});

test('an admitted node that fails to start is removed after some minutes, and can join later with the same directory', async (t) => {
  const stage = new Stage({ seed: 41, nodes: 2, late: 1 });
  const { cluster } = stage;
  await cluster.up();
  const node = cluster.node('n2');
  cluster.start('n2');
  await stage.until('let in', () => stage.leader?.replica.learners.includes('n2') === true);
  // The node crashes before it has sent anything to its peers.
  t.is(node.process?.stage, 'starting');
  cluster.crash('n2', 'process');
  await stage.pass(UNSTARTED_MEMBER_REMOVAL_MS - 10_000);
  t.not(stage.members, 'n1');
  await stage.until('given up', () => stage.members === 'n1', 60_000);
  await stage.untilTold(/^n2 joined but did not start within 10 min; removed$/);
  cluster.start('n2');
  await stage.until('in', () => stage.members === 'n1 n2.2' && stage.status('n2')?.ready === true, 60_000);
  t.deepEqual(cluster.violations, []);
});
