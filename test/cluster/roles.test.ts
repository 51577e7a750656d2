/**
 * Checks that a machine that changes from server to agent and back is a new member each time, but keeps its Pod address
 * range.
 */
import test from 'ava';
import { createClusterRecords } from '#src/cluster/records.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';
import { byHand } from '#test/support/hand-clock.ts';

test('a node gets a new member name after each change of its role, and keeps its Pod range', async (t) => {
  const records = createClusterRecords({ ...memoryReplica(), clock: byHand().clock });
  const members = { voters: ['a', 'c'], learners: [] as string[], removed: [] as string[] };
  const join = async (incarnation: string, role?: 'agent'): Promise<[string, number]> => {
    const member = await records.nextMember('c', members);
    const joiner = { name: 'c', member, incarnation, peerAddress: '192.0.2.3:7443', role };
    return [member, (await records.admit(joiner, 16)).podIndex];
  };
  t.deepEqual(await join('one'), ['c', 0]);
  Object.assign(members, { voters: ['a'], removed: ['c'] });
  t.deepEqual(await join('two', 'agent'), ['c.2', 0]);
  t.deepEqual(await join('two', 'agent'), ['c.2', 0], 'asked again');
  await records.release('c');
  t.deepEqual(await join('three'), ['c.3', 0]);
});
