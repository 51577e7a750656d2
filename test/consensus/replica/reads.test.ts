/** Tests reads as a caller on a node sees them (reads/reads.ts), with a fake leader that responds on command. */
import test from 'ava';

import { ReplicaReader } from '#src/consensus/replica/reads/reads.ts';
import { READ_INDEX_ROUNDS_MAX, REPLICA_RETRY_DELAY_MS } from '#src/consensus/replica/settings.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createStore } from '#src/consensus/store/store.ts';
import { runFor, settle } from '#test/support/virtual.ts';
import { Cluster } from './cluster.ts';
import { partsOf } from './parts.ts';

/** Creates a reader whose ReadIndex rounds get no response. */
function silent() {
  const world = createSimWorld();
  const store = createStore();
  const seen = { rounds: 0 };
  const route = {
    readIndex: (): Promise<number> => {
      seen.rounds += 1;
      return new Promise(() => undefined);
    },
  };
  const parts = partsOf({
    clock: world.clock(),
    raft: { role: 'follower', leader: 'n2', silentTicks: 0, configuration: { voters: [] } },
    store,
    consensus: { readIndex: () => route.readIndex() },
    state: { notReady: () => undefined, stalled: undefined, applier: { appliedIndex: 1 } },
  });
  return { world, seen, route, reads: new ReplicaReader(parts) };
}

test('a pending read and a later read both fail with REPLICA_STOPPED when the replica stops', async (t) => {
  const { world, reads } = silent();
  const waiting = reads.confirm({ type: 'linearizable' }, { deadlineMs: 1000 });
  reads.stop(new KontikiError('REPLICA_STOPPED', 'this replica stopped', 'elsewhere'));
  await t.throwsAsync(settle(world, waiting), { code: 'REPLICA_STOPPED' });
  await t.throwsAsync(reads.confirm({ type: 'linearizable' }, { deadlineMs: 1000 }), { code: 'REPLICA_STOPPED' });
});

test('at most READ_INDEX_ROUNDS_MAX ReadIndex rounds are in flight, however many reads wait for an unresponsive leader', async (t) => {
  const { world, seen, reads } = silent();
  for (let at = 0; at < 20; at++) {
    reads.confirm({ type: 'linearizable' }, { deadlineMs: 60_000 }).catch(() => undefined);
    await runFor(world, 1);
  }
  t.is(seen.rounds, READ_INDEX_ROUNDS_MAX);
});

test('a failed ReadIndex round is retried automatically', async (t) => {
  const { world, route, reads } = silent();
  route.readIndex = () => Promise.reject(new KontikiError('REPLICA_NO_LEADER', 'nobody leads', 'later'));
  const waiting = reads.confirm({ type: 'linearizable' }, { deadlineMs: 5000 });
  await runFor(world, 1);
  route.readIndex = () => Promise.resolve(1);
  await runFor(world, REPLICA_RETRY_DELAY_MS);
  reads.tick();
  t.truthy(await settle(world, waiting));
});

test('a ReadIndex round that a leader change aborted is retried with the new leader at once', async (t) => {
  const { world, route, reads } = silent();
  const asked = Promise.withResolvers<number>();
  route.readIndex = () => asked.promise;
  const waiting = reads.confirm({ type: 'linearizable' }, { deadlineMs: 5000 });
  await runFor(world, 1);
  const began = world.nowMs();
  route.readIndex = () => Promise.resolve(1);
  asked.reject(new KontikiError('REPLICA_NO_LEADER', 'the leader changed', 'later'));
  reads.leaderChanged();
  t.truthy(await settle(world, waiting));
  t.is(world.nowMs(), began);
});

test('an isolated leader reports the growing age of its state', async (t) => {
  const cluster = await new Cluster().up();
  const leader = await cluster.leader();
  await cluster.run(100);
  cluster.isolate(leader.id);
  // This is longer than the idle heartbeat interval, at which a leader checks the time.
  await cluster.run(300);
  t.is(leader.replica.members.status().role, 'leader');
  t.true((leader.replica.reads.ageMs() ?? 0) > 100, `${leader.replica.reads.ageMs()}`);
});
