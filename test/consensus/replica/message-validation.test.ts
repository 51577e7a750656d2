/** Checks that a replica and its log keep working when another member sends invalid requests or responses. */
import test from 'ava';
import { encodeTransactionBatchItem } from '#src/consensus/store/codec.ts';
import { PROPOSER_SEQUENCE_MAX } from '#src/consensus/store/sessions.ts';
import { Cluster, put } from './cluster.ts';

const WAIT = { deadlineMs: 3000 };
const TIMEOUT = { timeoutMs: 1000 };

test('a leader rejects an undecodable proposal before it enters the log', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  const [follower] = await cluster.followers();
  const whole = encodeTransactionBatchItem({ session: 's', sequence: 1, transactions: [put('a')] });
  const lease = { conditions: [], operations: [{ type: 'keepAlive' as const, lease: 'l' }] };
  const messages = [
    { items: [new Uint8Array(4)] },
    { items: [whole, whole.subarray(1)] },
    { items: [whole.with(whole.length - 12, 0xff)] },
    { items: [Buffer.concat([whole, Uint8Array.of(0)])] },
    { items: [encodeTransactionBatchItem({ session: 's', sequence: 1, transactions: [lease] })], version: 1 },
    {
      items: [encodeTransactionBatchItem({ session: 's', sequence: PROPOSER_SEQUENCE_MAX, transactions: [put('a')] })],
    },
  ];
  for (const message of messages) {
    await t.throwsAsync(cluster.settle(follower!.net.request(leader.id, 'replica.propose', message, TIMEOUT)), {
      code: 'REPLICA_MESSAGE',
    });
  }
  const [result] = await cluster.settle(follower!.replica.writes.propose([put('b')], WAIT));
  t.true(result?.ok);
  t.true(await cluster.converged());
});

test('a member that reports an invalid release keeps the command version low, and crashes no replica', async (t) => {
  const cluster = new Cluster();
  for (const id of ['n1', 'n2', 'n3']) {
    const { net } = await cluster.start(id);
    let asked = 0;
    const answers = [null, {}, { commands: null }, { commands: { min: '1', max: 2 } }, 'x', { commands: { min: 1 } }];
    if (id === 'n3') net.onRequest('replica.release', () => Promise.resolve(answers[asked++ % answers.length]));
  }
  if ((await cluster.leader()).id === 'n3')
    await cluster.settle(cluster.member('n3').replica.members.transferLeadership());
  const { replica } = await cluster.leader();
  await cluster.run(20_000);
  t.is(replica.store.commandVersion, 1);
  t.true(cluster.marks.has('replica: node kept the cluster at an older command version'));
});
