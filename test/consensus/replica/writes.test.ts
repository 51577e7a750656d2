/** Tests writes as a caller on a node sees them (writes/writes.ts), with a fake leader. */
import test from 'ava';

import type { ProposalMessage } from '#src/consensus/replica/message-validation.ts';
import { ReplicaWriter } from '#src/consensus/replica/writes/writes.ts';
import {
  BATCH_ITEM_TRANSACTIONS_MAX,
  IN_FLIGHT_BATCH_ITEMS_MAX,
  IN_FLIGHT_TRANSACTIONS_MAX,
  PROPOSAL_QUEUE_BYTES_MAX,
  PROPOSAL_QUEUE_CALLS_MAX,
  REPLICA_RETRY_DELAY_MS,
} from '#src/consensus/replica/settings.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { KontikiError } from '#src/base/errors.ts';
import { SESSION_WINDOW_SEQUENCES } from '#src/consensus/store/sessions.ts';
import type { AppliedBatchItem } from '#src/consensus/store/store.ts';
import { runFor, settle } from '#test/support/virtual.ts';
import { put } from './cluster.ts';
import { partsOf } from './parts.ts';

const WAIT = { deadlineMs: 5000 };

/**
 * Creates a writer with an open session, and returns the messages it sends and a function that delivers outcomes to it.
 */
async function open() {
  const world = createSimWorld();
  const leader = { id: 'n2', term: 1, known: true, refuses: false };
  const sent: ProposalMessage[] = [];
  const parts = partsOf({
    self: 'n1',
    clock: world.clock(),
    random: createSimRandom(createPrng(1)),
    raft: { role: 'follower' },
    consensus: {
      get leader() {
        return leader.known ? { id: leader.id, term: leader.term } : undefined;
      },
    },
    store: { commandVersion: 1 },
    state: { stalled: undefined },
    peers: {
      request: (_to, _method, message) => {
        sent.push(message as ProposalMessage);
        return leader.refuses
          ? Promise.reject(new KontikiError('REPLICA_OVERLOADED', 'too much', 'later'))
          : Promise.resolve();
      },
    },
  });
  const proposals = new ReplicaWriter(parts);
  const call = proposals.propose([put('a')], WAIT);
  await runFor(world, 1);
  const session = sent.shift()?.open ?? '';
  const applied = (sequence: number, { of = session, revision = 7, count = 1 } = {}): void => {
    const results = Array.from({ length: count }, () => ({ ok: true, revisions: [revision], deleted: [] }));
    proposals.applied(
      [{ session: of, sequence, outcome: { type: 'done', results } }] as unknown as AppliedBatchItem[],
      0,
    );
  };
  applied(0);
  await runFor(world, 1);
  return { world, leader, sent, proposals, call, applied };
}

test('a writer ignores the outcome of another session that has the same sequence number', async (t) => {
  const { world, sent, call, applied } = await open();
  t.is(sent.length, 1);
  applied(1, { of: 'another node', revision: 6 });
  applied(1);
  t.like((await settle(world, call))[0], { revisions: [7] });
});

test('a writer resends an accepted proposal when the same leader starts a newer term, because its log may have been truncated', async (t) => {
  const { world, leader, sent, proposals, call, applied } = await open();
  proposals.leaderChanged();
  await runFor(world, 1);
  t.is(sent.length, 1, 'nothing has changed');
  leader.term = 3;
  proposals.leaderChanged();
  await runFor(world, 1);
  t.is(sent.length, 2);
  t.deepEqual(sent[1]?.items, sent[0]?.items, 'under the same sequence');
  applied(1);
  await settle(world, call);
});

test('a write that failed as not proposed is never sent when a leader appears later', async (t) => {
  const { world, leader, sent, proposals, call, applied } = await open();
  applied(1);
  await call;
  leader.known = false;
  const late = proposals.propose([put('b')], { deadlineMs: 10 });
  await runFor(world, 20);
  proposals.tick();
  await t.throwsAsync(late, { code: 'REPLICA_NO_LEADER', message: /not proposed/ });
  leader.known = true;
  proposals.leaderChanged();
  await runFor(world, 50);
  t.is(sent.length, 1);
});

test('a write that an overloaded leader rejected is retried automatically after a pause', async (t) => {
  const { world, leader, sent, proposals, call, applied } = await open();
  applied(1);
  await call;
  leader.refuses = true;
  const refused = proposals.propose([put('b')], WAIT);
  await runFor(world, 1);
  leader.refuses = false;
  proposals.tick();
  await runFor(world, REPLICA_RETRY_DELAY_MS / 2);
  t.is(sent.length, 2, 'not at once');
  await runFor(world, REPLICA_RETRY_DELAY_MS);
  proposals.tick();
  await runFor(world, 1);
  t.is(sent.length, 3);
  applied(2);
  t.is((await refused).length, 1);
});

test("completed writes no longer count against the writer's queue and in-flight limits", async (t) => {
  const { world, proposals, call, applied } = await open();
  applied(1);
  await call;
  const body = new Uint8Array(1024 * 1024);
  const count = 200;
  const last = 2 + Math.max(PROPOSAL_QUEUE_BYTES_MAX / body.length, IN_FLIGHT_TRANSACTIONS_MAX / count);
  for (let sequence = 2; sequence <= last; sequence += 1) {
    const one = proposals.proposeEncoded(body, count, WAIT);
    await runFor(world, 1);
    applied(sequence, { count });
    t.is((await one).length, count);
  }
  t.false(proposals.busy);
});

const itemsOf = (sent: readonly ProposalMessage[]): number => sent.reduce((sum, { items }) => sum + items.length, 0);

for (const [what, count, most] of [
  ['items', 1, IN_FLIGHT_BATCH_ITEMS_MAX],
  ['transactions', 1000, Math.ceil(IN_FLIGHT_TRANSACTIONS_MAX / 1000)],
] as const) {
  test(`a writer limits the number of ${what} in flight`, async (t) => {
    const { world, sent, proposals, call, applied } = await open();
    applied(1);
    await call;
    sent.length = 0;
    for (let at = 0; at < 100; at += 1) {
      proposals.proposeEncoded(new Uint8Array(10), count, WAIT).catch(() => undefined);
      await runFor(world, 1);
    }
    t.is(itemsOf(sent), most);
  });
}

test('a writer rejects calls beyond PROPOSAL_QUEUE_CALLS_MAX with REPLICA_OVERLOADED', async (t) => {
  const { proposals, call, applied } = await open();
  applied(1);
  await call;
  const ask = () => proposals.proposeEncoded(new Uint8Array(1), 1, WAIT);
  for (let at = 0; at < PROPOSAL_QUEUE_CALLS_MAX; at += 1) ask().catch(() => undefined);
  await t.throwsAsync(ask(), { code: 'REPLICA_OVERLOADED' });
});

test('a small write, such as a heartbeat, is accepted while large ones fill the queue', async (t) => {
  const { proposals, call, applied } = await open();
  applied(1);
  await call;
  const large = new Uint8Array(1024 * 1024);
  const ask = (body: Uint8Array) => proposals.proposeEncoded(body, 1, WAIT);
  for (let bytes = 0; bytes < PROPOSAL_QUEUE_BYTES_MAX; bytes += large.length) ask(large).catch(() => undefined);
  await t.throwsAsync(ask(large), { code: 'REPLICA_OVERLOADED' });
  const small = ask(new Uint8Array(1000));
  proposals.stop(new KontikiError('REPLICA_STOPPED', 'this replica stopped', 'elsewhere'));
  await t.throwsAsync(small, { code: 'REPLICA_STOPPED' });
});

test('the writes of one event-loop turn are sent as one batch, up to BATCH_ITEM_TRANSACTIONS_MAX transactions', async (t) => {
  const { world, sent, proposals, call, applied } = await open();
  applied(1);
  await call;
  sent.length = 0;
  for (const count of [10, BATCH_ITEM_TRANSACTIONS_MAX - 10, 1])
    proposals.proposeEncoded(new Uint8Array(10), count, WAIT).catch(() => undefined);
  await runFor(world, 1);
  t.is(itemsOf(sent), 2);
});

test('a writer never sends so far ahead of an unanswered write that the store would forget its sequence number', async (t) => {
  const { world, sent, proposals, call, applied } = await open();
  for (let sequence = 2; sequence < SESSION_WINDOW_SEQUENCES + 10; sequence += 1) {
    proposals.propose([put('b')], WAIT).catch(() => undefined);
    await runFor(world, 1);
    if (itemsOf(sent) === sequence) applied(sequence);
  }
  t.true(itemsOf(sent) < SESSION_WINDOW_SEQUENCES);
  applied(1);
  await call;
});

test('writes that timed out before they were sent do not count against the in-flight limit', async (t) => {
  const { world, leader, sent, proposals, call, applied } = await open();
  applied(1);
  await call;
  sent.length = 0;
  leader.known = false;
  const rounds = 10;
  for (let at = 0; at < rounds; at += 1) {
    proposals.proposeEncoded(new Uint8Array(10), 1000, { deadlineMs: 5 }).catch(() => undefined);
    proposals.proposeEncoded(new Uint8Array(10), 1, WAIT).catch(() => undefined);
    await runFor(world, 10);
    proposals.tick();
  }
  leader.known = true;
  proposals.leaderChanged();
  await runFor(world, 1);
  t.is(itemsOf(sent), rounds);
});

test('a small write overtakes queued large ones, which are sent one at a time', async (t) => {
  const { world, sent, proposals, applied } = await open();
  applied(1);
  sent.length = 0;
  const sentBytes = (): number[] => sent.splice(0).flatMap(({ items }) => items.map(({ length }) => length));
  for (const key of ['a', 'b', 'c']) void proposals.propose([put(key, 700_000)], WAIT);
  await runFor(world, 1);
  t.is(sentBytes().length, 1);

  const small = proposals.propose([put('lease')], WAIT);
  await runFor(world, 1);
  t.deepEqual(
    sentBytes().map((bytes) => bytes < 1000),
    [true],
  );
  applied(2);
  applied(3);
  await settle(world, small);
  await runFor(world, 1);
  t.deepEqual(
    sentBytes().map((bytes) => bytes > 700_000),
    [true],
  );
});
