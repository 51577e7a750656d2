/** Tests writer sessions: what is remembered of dead writers, and the error when a session has been forgotten. */
import test from 'ava';
import type { Clock } from '#src/base/ports/clock.ts';
import type { ProposalMessage } from '#src/consensus/replica/message-validation.ts';
import { ReplicaWriter } from '#src/consensus/replica/writes/writes.ts';
import type { BatchItemOutcome } from '#src/base/store/command.ts';
import type { KontikiError } from '#src/base/errors.ts';
import { drained } from '#test/support/virtual.ts';
import { Cluster, put } from './cluster.ts';
import { partsOf } from './parts.ts';

const WAIT = { deadlineMs: 3000 };

test('the stored outcomes of dead and idle sessions expire, and an idle writer can still write afterwards', async (t) => {
  const cluster = await new Cluster({ settings: { sessionIdleMs: 1000 } }).up();
  const leader = await cluster.leader();
  const [gone, idle] = await cluster.followers();
  for (const { replica } of [gone!, idle!])
    for (let i = 0; i < 20; i += 1) await cluster.settle(replica.writes.propose([put(`k${i}`)], WAIT));
  const remembered = (): number =>
    [...leader.replica.store.sessions].reduce((sum, [, { results }]) => sum + results, 0);
  t.is(remembered(), 40);
  cluster.crash(gone!.id);
  await cluster.run(3000);
  t.is(remembered(), 0);
  const [result] = await cluster.settle(idle!.replica.writes.propose([put('again')], WAIT));
  t.true(result?.ok);
  t.is(remembered(), 1);
  t.true(await cluster.converged());
});

/** Sends one call once, and then installs a snapshot that does not contain its session. */
async function forgotten({ handedOver }: { handedOver: boolean }): Promise<{ sent: number; fault: string }> {
  const turns: (() => void)[] = [];
  const never = { cancel: () => undefined };
  const soon = (fire: () => void): void => void turns.push(fire);
  const clock: Clock = { monotonicMs: () => 0, wallMs: () => 0, after: () => never, soon, endOfTurn: soon };
  const run = async (): Promise<void> => {
    for (let i = 0; i < 5; i += 1) {
      for (const turn of turns.splice(0)) turn();
      await drained();
    }
  };
  const sent: ProposalMessage[] = [];
  let opened = 0;
  let leader: { id: string; term: number } | undefined = { id: 'n1', term: 1 };
  let outcome: BatchItemOutcome | undefined;
  const parts = partsOf({
    self: 'n9',
    clock,
    random: { uuid: () => `s${++opened}` },
    consensus: {
      get leader() {
        return leader;
      },
    },
    store: { commandVersion: 1, outcomeOf: () => outcome },
    state: { stalled: undefined },
    peers: { request: (_to, _method, message) => Promise.resolve(void sent.push(message as ProposalMessage)) },
  });
  const proposals = new ReplicaWriter(parts);
  const open = async (): Promise<void> => {
    proposals.applied([{ session: `s${opened}`, sequence: 0, outcome: { type: 'done', results: [] } }], 0);
    await run();
  };
  let fault = '';
  proposals.propose([put('a')], WAIT).catch((error: KontikiError) => (fault = error.code));
  await run();
  if (!handedOver) leader = undefined;
  await open();
  outcome = { type: 'unknown' };
  proposals.installed();
  await run();
  leader = { id: 'n1', term: 1 };
  await open();
  return { sent: sent.flatMap(({ items }) => items).length, fault };
}

test('a write that may have been applied before the store dropped its session fails with REPLICA_OUTCOME_UNKNOWN and is not retried', async (t) => {
  t.deepEqual(await forgotten({ handedOver: true }), { sent: 1, fault: 'REPLICA_OUTCOME_UNKNOWN' });
  t.deepEqual(await forgotten({ handedOver: false }), { sent: 1, fault: '' });
});
