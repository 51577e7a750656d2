/** Checks that sessions end when the trust root of their kubeconfig is removed. */
import test from 'ava';
import { createCertificateRegistry } from '#src/cluster/access.ts';
import { memoryReplica } from '#test/support/memory-replica.ts';
import { byHand } from '#test/support/hand-clock.ts';

const DAY_MS = 86_400_000;

test('removing a trust root revokes its certificates, whose records are dropped once none of their sessions can still be open', async (t) => {
  const { proposer, reader } = memoryReplica();
  const confirm = () => reader.confirm({ type: 'linearizable' }, { deadlineMs: 1000 });
  const hand = byHand();
  const access = createCertificateRegistry({ confirm, reader, proposer, clock: hand.clock });
  await access.register('f1', { name: 'ann', authority: 'old' }, 0);
  await access.register('f2', { name: 'bob', authority: 'new' }, 0);
  await access.withdraw('ann', 1);
  await access.forget('old', 2);
  t.deepEqual([...access.local().keys()], ['f2']);
  t.true(access.isWithdrawn('f1'), 'a session may still be open');
  t.false(access.isWithdrawn('f2'));
  hand.move(DAY_MS);
  await access.forget('new', DAY_MS + 3);
  t.deepEqual(access.withdrawn(), ['f2']);
});

test("a node's kubeconfigs are revoked with it, also after a server that was catching up has noted their use", async (t) => {
  const { proposer, reader } = memoryReplica();
  const confirm = () => reader.confirm({ type: 'linearizable' }, { deadlineMs: 1000 });
  const { clock } = byHand();
  const access = createCertificateRegistry({ confirm, reader, proposer, clock });
  await access.register('earlier', { name: 'admin', node: 'n1' }, 0);
  await access.register('current', { name: 'admin', node: 'n1' }, 0);
  await access.register('derived', { name: 'tool', by: 'current' }, 0);
  await access.register('other', { name: 'admin', node: 'n2' }, 0);
  const behind = createCertificateRegistry({ confirm, reader: memoryReplica().reader, proposer, clock });
  await behind.used('current', { name: 'admin' }, 2 * DAY_MS);
  await access.withdrawOfNode('n1', 2 * DAY_MS);
  t.deepEqual(access.withdrawn(), ['current', 'derived', 'earlier']);
});
