/** Tests membership changes and leadership transfers (members/) against a fake Raft core whose state the test sets. */
import test from 'ava';

import { MembershipManager } from '#src/consensus/replica/members/members.ts';
import type { ReplicaStatus } from '#src/consensus/replica/replica.ts';
import type { Raft } from '#src/consensus/raft/raft.ts';
import type { RaftEntry } from '#src/consensus/raft/types.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { KontikiError } from '#src/base/errors.ts';
import { runFor, settle } from '#test/support/virtual.ts';
import { partsOf } from './parts.ts';

const entry = (index: number, term: number, type: RaftEntry['type']): RaftEntry => ({
  index,
  term,
  type,
  data: new Uint8Array(),
});

function ofLeader(progress: ReplicaStatus['progress'] = {}) {
  const world = createSimWorld();
  const now = {
    leads: true,
    term: 5,
    leader: 'n1' as string | undefined,
    heir: undefined as string | undefined,
    changing: false,
    gone: [] as string[],
  };
  const asked: string[] = [];
  const core = {
    get role() {
      return now.leads ? ('leader' as const) : ('follower' as const);
    },
    get currentTerm() {
      return now.term;
    },
    get leader() {
      return now.leader;
    },
    get transferee() {
      return now.heir;
    },
    commitIndex: 9,
    get log() {
      return { configurationIndex: now.changing ? 10 : 9, configurationsSince: () => [] };
    },
    configuration: { voters: ['n1', 'n2', 'n3', 'n4'], votersOutgoing: [], learners: [] },
    transferLeadership: (to: string) => {
      asked.push(to);
      now.heir = to;
      return true;
    },
    keepLeadership: () => {
      asked.push('nobody');
      now.heir = undefined;
    },
  };
  const given = {
    self: 'n1',
    clock: world.clock(),
    raft: core,
    store: { commandVersion: 1 },
    state: { leads: () => undefined, applier: { appliedIndex: 0 } },
    consensus: {
      drive: <T>(act: (raft: Raft) => T) => act(core as unknown as Raft),
      proposeChange: () => ({ index: 9, term: now.term }),
      notLeader: () => new KontikiError('REPLICA_NOT_LEADER', 'n2 leads', 'elsewhere'),
    },
  };
  const parts = partsOf(given);
  const members = Object.assign(new MembershipManager(parts), {
    status: () =>
      ({
        self: 'n1',
        learners: ['n9'],
        role: 'leader',
        term: now.term,
        voters: core.configuration.voters,
        progress,
      }) as unknown as ReplicaStatus,
  });
  members.availability.stays = (id) => !now.gone.includes(id);
  return { world, now, asked, members: Object.assign(parts, { members }).members };
}

test("onLeadership fires only once the no-op of the leader's own term is applied", (t) => {
  const { members, now } = ofLeader();
  const told: (number | undefined)[] = [];
  members.onLeadership((term) => told.push(term));
  members.leadership.changed();
  members.applied([entry(7, 4, 'noop'), entry(8, 5, 'command')], 8);
  t.deepEqual(told, []);
  members.applied([entry(9, 5, 'noop')], 9);
  t.deepEqual(told, [5]);
  now.leads = false;
  members.leadership.changed();
  t.deepEqual(told, [5, undefined]);
});

for (const [what, its] of [
  ['lacks entries', { matchIndex: 5, caughtUp: false, lastContactMs: 10 }],
  ['is silent', { matchIndex: 9, caughtUp: true, lastContactMs: 5000 }],
] as const) {
  test(`a learner that ${what} is not promoted`, async (t) => {
    const { members, world } = ofLeader({ n9: its });
    await t.throwsAsync(settle(world, members.promote('n9', { deadlineMs: 200 })), { code: 'REPLICA_LEARNER_BEHIND' });
  });
}

test('transferLeadership picks the responsive voter with the highest matchIndex', async (t) => {
  const { members, asked, now, world } = ofLeader({
    n2: { matchIndex: 5, caughtUp: true, lastContactMs: 10 },
    n3: { matchIndex: 9, caughtUp: true, lastContactMs: 5000 },
    n4: { matchIndex: 4, caughtUp: true, lastContactMs: 10 },
  });
  const done = members.transferLeadership();
  t.deepEqual(asked, ['n2']);
  // A new term has begun without a known leader, so the transfer has neither succeeded nor failed.
  Object.assign(now, { leads: false, term: 6, leader: undefined });
  await runFor(world, 50);
  now.leader = 'n2';
  t.is(await settle(world, done), 'n2');
});

test('a transferee that is also stopping is replaced at once, and the transfer fails at once if all voters are stopping', async (t) => {
  const { members, asked, now, world } = ofLeader({
    n2: { matchIndex: 9, caughtUp: true, lastContactMs: 10 },
    n3: { matchIndex: 5, caughtUp: true, lastContactMs: 10 },
    n4: { matchIndex: 4, caughtUp: true, lastContactMs: 10 },
  });
  const done = members.transferLeadership();
  now.gone = ['n2'];
  await runFor(world, 10);
  t.deepEqual(asked, ['n2', 'n3']);
  now.gone = ['n2', 'n3', 'n4'];
  const began = world.nowMs();
  await t.throwsAsync(settle(world, done), { code: 'REPLICA_NO_SUCCESSOR' });
  t.true(world.nowMs() - began <= 10);
  t.is(asked.at(-1), 'nobody');
  await t.throwsAsync(members.transferLeadership('n4'), { code: 'REPLICA_TRANSFER_FAILED' });
});

test('a failed leadership transfer does not cancel another that is in progress', async (t) => {
  const { members, asked, now, world } = ofLeader({ n2: { matchIndex: 5, caughtUp: true, lastContactMs: 10 } });
  const done = members.transferLeadership('n2');
  now.gone = ['n4'];
  await t.throwsAsync(members.transferLeadership('n4'), { code: 'REPLICA_TRANSFER_FAILED' });
  t.deepEqual(asked, ['n2']);
  Object.assign(now, { leads: false, term: 6, leader: 'n2' });
  t.is(await settle(world, done), 'n2');
});

test('a transferee that does not take over within an election timeout is replaced, except for the last candidate', async (t) => {
  const { members, asked, now, world } = ofLeader({
    n2: { matchIndex: 9, caughtUp: true, lastContactMs: 10 },
    n3: { matchIndex: 5, caughtUp: true, lastContactMs: 10 },
  });
  const done = members.transferLeadership();
  for (let i = 0; i < 3; i += 1) {
    // The Raft core abandons the transfer.
    now.heir = undefined;
    await runFor(world, 50);
  }
  t.deepEqual(asked, ['n2', 'n3']);
  Object.assign(now, { leads: false, term: 6, leader: 'n2' });
  t.is(await settle(world, done), 'n2', 'whoever it is');
});

test('a leadership transfer fails if the old leader is elected again', async (t) => {
  const { members, now, world } = ofLeader({ n2: { matchIndex: 5, caughtUp: true, lastContactMs: 10 } });
  const done = members.transferLeadership();
  now.term = 6;
  await t.throwsAsync(settle(world, done), { code: 'REPLICA_TRANSFER_FAILED' });
});

test('a membership change that never completes fails with REPLICA_OUTCOME_UNKNOWN', async (t) => {
  const { members, now, world } = ofLeader();
  now.changing = true;
  const done = members.remove('n3');
  members.applied([entry(9, 5, 'configuration')], 9);
  await t.throwsAsync(settle(world, done), { code: 'REPLICA_OUTCOME_UNKNOWN' });
});
