/** Tests of the in-memory store of a throwaway cluster. */
import test from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import { DEFAULT_REPLICA_SETTINGS } from '#src/consensus/replica/settings.ts';
import { MemoryReplica } from '#src/node/memory-cluster/memory-replica.ts';

test('MemoryReplica compacts old history, so that a long test suite does not exhaust memory', async (t) => {
  const replica = new MemoryReplica(createClock());
  const head = new Uint8Array(1024 * 1024);
  const writes = (1.5 * DEFAULT_REPLICA_SETTINGS.retainBytes) / head.length;
  for (let count = 0; count < writes; count += 1)
    await replica.propose([{ conditions: [], operations: [{ type: 'put', key: '/a', head, tail: new Uint8Array() }] }]);
  const { compactedRevision, revision } = replica.local();
  t.true(compactedRevision > 1 && compactedRevision < revision - 10, `${compactedRevision} of ${revision}`);
});
