/**
 * Tests how long calls wait for a leader: an election is invisible to them, but a lost quorum is reported within
 * seconds.
 */
import test from 'ava';
import {
  LEADERLESS_FAIL_AFTER_MS,
  LEADERLESS_WAIT_MS,
  RaftLeaderWaiter,
} from '#src/consensus/replica/consensus/leader-wait.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { Cluster } from './cluster.ts';
import { put } from './cluster.ts';

/** The deadline that the API server uses. */
const LONG = { deadlineMs: 30_000 };

test('calls on a node without a quorum fail long before their deadline, and their writes are never proposed', async (t) => {
  const cluster = await new Cluster().up();
  const [lonely] = await cluster.followers();
  await cluster.settle(lonely!.replica.writes.propose([put('before')], LONG));
  cluster.isolate(lonely!.id);
  await cluster.run(1000);
  const calls = [
    lonely!.replica.reads.confirm({ type: 'linearizable' }, LONG),
    lonely!.replica.writes.propose([put('lost')], LONG),
  ];
  for (const call of calls) call.catch(() => undefined);
  await cluster.run(LEADERLESS_FAIL_AFTER_MS - 1000);
  let ended = 0;
  for (const call of calls) call.catch(() => (ended += 1));
  await cluster.run(1);
  t.is(ended, 0, 'an election may take its time');
  await cluster.run(1000);
  t.is(ended, 2, 'within three seconds of the cut');
  for (const call of calls) await t.throwsAsync(call, { code: 'REPLICA_NO_LEADER' });

  const late = lonely!.replica.writes.propose([put('late')], LONG);
  late.catch(() => (ended += 1));
  // An idle leader sends five heartbeats a second.
  await cluster.run(LEADERLESS_WAIT_MS - 600);
  t.is(ended, 2, 'whoever comes later waits a moment, too');
  cluster.isolate(lonely!.id, false);
  t.like((await cluster.settle(late))[0], { ok: true });
  t.is(lonely!.replica.reads.local().get('lost'), undefined);
});

test('RaftLeaderWaiter waits the full leaderWaitMs for an election while a majority is reachable', (t) => {
  const { clock, move } = byHand();
  const voters = ['n1', 'n2', 'n3'];
  const isQuorum = (isThere: (id: string) => boolean) => voters.filter(isThere).length >= 2;
  const leaderWait = new RaftLeaderWaiter({
    clock,
    self: 'n1',
    leaderWaitMs: 5000,
    electionMsMax: () => 500,
    isQuorum,
  });
  const isOver = () => leaderWait.isOver(0, clock.monotonicMs());
  leaderWait.changed(false);
  for (let ms = 0; ms < 4500; ms += 500) {
    move(500);
    leaderWait.heard('n2');
    t.false(isOver(), `${ms} ms`);
  }
  move(LEADERLESS_FAIL_AFTER_MS);
  t.true(isOver());
  leaderWait.changed(true);
  t.false(isOver());
});

test('with long election timeouts, RaftLeaderWaiter concludes that there is no majority after two timeouts without messages', (t) => {
  const { clock, move } = byHand();
  const isQuorum = (isThere: (id: string) => boolean) => ['n1', 'n2', 'n3'].filter(isThere).length >= 2;
  const leaderWait = new RaftLeaderWaiter({
    clock,
    self: 'n1',
    leaderWaitMs: 60_000,
    electionMsMax: () => 3000,
    isQuorum,
  });
  const isOver = () => leaderWait.isOver(0, clock.monotonicMs());
  leaderWait.changed(false);
  move(5900);
  t.false(isOver(), 'the others may not have asked yet');
  leaderWait.heard('n2');
  move(5900);
  t.false(isOver(), 'one message may be lost');
  move(200);
  t.true(isOver());
});

test('RaftLeaderWaiter honors a leaderWaitMs that is shorter than its default wait', (t) => {
  const { clock, move } = byHand();
  const leaderWait = new RaftLeaderWaiter({
    clock,
    self: 'n1',
    leaderWaitMs: 1200,
    electionMsMax: () => 500,
    isQuorum: () => true,
  });
  move(1100);
  t.false(leaderWait.isOver(0, clock.monotonicMs()));
  move(100);
  t.true(leaderWait.isOver(0, clock.monotonicMs()));
});
