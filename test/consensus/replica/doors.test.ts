import test from 'ava';
import {
  addRetentionSample,
  compactionTarget,
  type HistoryRetentionSample,
} from '#src/consensus/replica/state/retention.ts';
import type { ProposalMessage } from '#src/consensus/replica/message-validation.ts';
import { ReplicaWriter } from '#src/consensus/replica/writes/writes.ts';
import { ReplicaReader } from '#src/consensus/replica/reads/reads.ts';
import { PROPOSAL_QUEUE_CALLS_MAX } from '#src/consensus/replica/settings.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { KontikiError } from '#src/base/errors.ts';
import { encodeStoreCommand, joinBatchItems } from '#src/consensus/store/codec.ts';
import type { Transaction } from '#src/base/store/command.ts';
import { createStore } from '#src/consensus/store/store.ts';
import { runFor, settle } from '#test/support/virtual.ts';
import { partsOf } from './parts.ts';

const put = (key: string, size = 1): Transaction => ({
  conditions: [],
  operations: [{ type: 'put', key, head: new Uint8Array(size), tail: new Uint8Array(0) }],
});

/** Creates one node's write path over a store. The proposals that the fake leader accepted serve as the log. */
function writer() {
  const world = createSimWorld();
  const clock = world.clock();
  const store = createStore();
  const taken: { to: string; message: ProposalMessage }[] = [];
  const here = {
    leader: { id: 'n1', term: 1 } as { id: string; term: number } | undefined,
    answer: (): Promise<void> => Promise.resolve(),
  };
  let index = 0;
  const parts = partsOf({
    self: 'n9',
    clock,
    random: createSimRandom(createPrng(1)),
    raft: { role: 'follower' },
    store,
    state: { stalled: undefined },
    consensus: {
      get leader() {
        return here.leader;
      },
    },
    peers: {
      request: (to, _method, message) => {
        taken.push({ to, message: message as ProposalMessage });
        return here.answer();
      },
    },
  });
  const proposals = new ReplicaWriter(parts);
  const every = (): void => {
    proposals.tick();
    clock.after(10, every);
  };
  every();
  const commit = ({ message }: { message: ProposalMessage }): void => {
    const commands =
      message.open === undefined
        ? [joinBatchItems(message.items)]
        : [encodeStoreCommand({ version: 1, type: 'openSession', session: message.open })];
    for (const data of commands) proposals.applied(store.apply({ index: ++index, term: 1, data }), index);
  };
  const open = async (): Promise<void> => {
    void proposals.propose([put('first')], { deadlineMs: 1000 });
    await runFor(world, 1);
    commit(taken.pop()!);
    await runFor(world, 1);
    commit(taken.pop()!);
  };
  return { world, store, proposals, taken, here, commit, open };
}

test('a node sends the proposals of one event-loop turn as one batch, and each proposal gets its own result', async (t) => {
  const { world, store, proposals, taken, commit, open } = writer();
  await open();
  const results = Promise.all([
    proposals.propose([put('a'), put('b')], { deadlineMs: 1000 }),
    proposals.propose([{ conditions: [{ type: 'absent', key: 'a' }], operations: [] }], { deadlineMs: 1000 }),
  ]);
  await runFor(world, 1);
  t.is(taken.length, 1);
  t.is(taken[0]!.message.items.length, 1);
  commit(taken[0]!);
  const [first, second] = await results;
  t.deepEqual(
    first.map((result) => result.ok && result.revisions),
    [[2], [3]],
  );
  t.deepEqual(second, [{ ok: false, failed: { type: 'condition', index: 0 }, actualRevision: 2 }]);
  t.is(store.revision, 3);
});

test('A3.20: a proposal lost with its leader is resent to the next leader and applied once', async (t) => {
  const { world, store, proposals, taken, here, commit, open } = writer();
  await open();
  const result = proposals.propose([put('a')], { deadlineMs: 1000 });
  await runFor(world, 1);
  here.leader = undefined;
  proposals.leaderChanged();
  await runFor(world, 50);
  t.is(taken.length, 1, 'nobody to send it to');
  here.leader = { id: 'n2', term: 2 };
  proposals.leaderChanged();
  await runFor(world, 1);
  t.is(taken[1]!.to, 'n2');
  commit(taken[0]!);
  commit(taken[1]!);
  t.like((await result)[0], { ok: true, revisions: [2] });
  t.is(store.revision, 2);
});

test('a proposal that misses its deadline reports whether the write may still be applied', async (t) => {
  const { world, proposals, here, open } = writer();
  await open();
  for (const code of ['REPLICA_NOT_LEADER', 'REPLICA_OVERLOADED', 'REPLICA_MESSAGE', 'WIRE_UNREACHABLE']) {
    here.answer = () => Promise.reject(new KontikiError(code, 'certainly not', 'elsewhere'));
    const refused = settle(world, proposals.propose([put('a')], { deadlineMs: 200 }));
    await t.throwsAsync(refused, { code: 'REPLICA_NO_LEADER' }, code);
  }
  here.answer = () => Promise.reject(new KontikiError('WIRE_LOST', 'the link closed', 'later'));
  await t.throwsAsync(settle(world, proposals.propose([put('a')], { deadlineMs: 200 })), {
    code: 'REPLICA_OUTCOME_UNKNOWN',
  });
});

test('a session that the store has forgotten is replaced, and its pending write is retried', async (t) => {
  const { world, store, proposals, taken, commit, open } = writer();
  await open();
  const result = proposals.propose([put('a')], { deadlineMs: 1000 });
  await runFor(world, 1);
  store.restore(createStore().snapshot().chunks());
  commit(taken.pop()!);
  await runFor(world, 1);
  t.truthy(taken.at(-1)!.message.open);
  commit(taken.pop()!);
  await runFor(world, 1);
  commit(taken.pop()!);
  t.like((await result)[0], { ok: true, revisions: [1] });
});

test("a proposal covered by an installed snapshot gets its result from the snapshot's stored outcomes", async (t) => {
  const { world, store, proposals, taken, commit, open } = writer();
  await open();
  const result = proposals.propose([put('a')], { deadlineMs: 1000 });
  await runFor(world, 1);
  const elsewhere = createStore();
  elsewhere.restore(store.snapshot().chunks());
  elsewhere.apply({ index: 99, term: 1, data: joinBatchItems(taken[0]!.message.items) });
  store.restore(elsewhere.snapshot().chunks());
  proposals.installed();
  t.like((await result)[0], { ok: true, revisions: [2] });
  t.truthy(commit);
});

test('a proposal that is too large or overflows the queue is rejected', async (t) => {
  const { proposals } = writer();
  const big = [put('a', 3 * 1024 * 1024)];
  await t.throwsAsync(() => proposals.propose(big, { deadlineMs: 10 }), { code: 'REPLICA_TOO_LARGE' });
  const many = Array.from({ length: PROPOSAL_QUEUE_CALLS_MAX }, () => proposals.propose([], { deadlineMs: 10 }));
  await t.throwsAsync(() => proposals.propose([], { deadlineMs: 10 }), { code: 'REPLICA_OVERLOADED' });
  proposals.stop(new KontikiError('REPLICA_STOPPED', 'this replica stopped', 'elsewhere'));
  const ended = await Promise.allSettled(many);
  t.true(ended.every((one) => one.status === 'rejected' && (one.reason as KontikiError).code === 'REPLICA_STOPPED'));
});

test('A3.5: linearizable reads share ReadIndex rounds that start after they arrive, and wait until the index is applied', async (t) => {
  const world = createSimWorld();
  const clock = world.clock();
  const store = createStore();
  const rounds: ((index: number) => void)[] = [];
  let applied = 0;
  let looks = 0;
  const reads = new ReplicaReader(
    partsOf({
      clock,
      raft: { role: 'follower', leader: 'n2', silentTicks: 0, configuration: { voters: [] } },
      get store() {
        looks++;
        return store;
      },
      consensus: { readIndex: () => new Promise((resolve) => rounds.push(resolve)), ticker: { arm: () => undefined } },
      state: {
        notReady: () => undefined,
        stalled: undefined,
        applier: {
          get appliedIndex() {
            return applied;
          },
        },
      },
    }),
  );
  const done: string[] = [];
  const ask = (name: string) =>
    reads.confirm({ type: 'linearizable' }, { deadlineMs: 100 }).then(
      () => done.push(name),
      (fault: KontikiError) => done.push(`${name} ${fault.code}`),
    );
  void ask('a');
  void ask('b');
  await runFor(world, 1);
  void ask('c');
  await runFor(world, 1);
  t.is(rounds.length, 2);
  rounds[0]!(7);
  await runFor(world, 1);
  t.deepEqual(done, []);
  applied = 7;
  reads.applied();
  await runFor(world, 1);
  t.deepEqual(done, ['a', 'b']);
  await runFor(world, 200);
  reads.tick();
  await runFor(world, 1);
  t.deepEqual(done, ['a', 'b', 'c REPLICA_NO_LEADER']);
  const future = reads.confirm({ type: 'atLeast', revision: 5 }, { deadlineMs: 10 });
  looks = 0;
  reads.tick();
  t.is(looks, 0, 'before its deadline nothing is made up for it');
  await runFor(world, 20);
  reads.tick();
  await t.throwsAsync(future, { code: 'REPLICA_FUTURE_REVISION' });
  t.is(await reads.confirm({ type: 'any' }, { deadlineMs: 1 }), store);
});

test('history is compacted when it exceeds its age or byte limit, and no revision is compacted twice', (t) => {
  const samples: HistoryRetentionSample[] = [];
  for (const [atMs, revision, writtenBytes] of [
    [0, 10, 100],
    [1000, 20, 200],
    [2000, 20, 200],
    [3000, 30, 900],
  ] as const) {
    addRetentionSample(samples, { atMs, revision, writtenBytes });
  }
  t.is(samples.length, 3, 'no sample without a write');
  const at = (nowMs: number, writtenBytes: number, compactedRevision = 0) =>
    compactionTarget({ samples, nowMs, writtenBytes, compactedRevision, retainMs: 5000, retainBytes: 1000 });
  t.is(at(4000, 900), undefined);
  t.is(at(5000, 900), 10);
  t.is(at(6000, 900), 20);
  t.is(at(4000, 1200), 20, 'many bytes behind');
  t.is(at(6000, 900, 20), undefined);
});
