/** Checks that leadership moves from a slow disk or slow links to a much faster member, and stays if there is none. */
import test from 'ava';
import { createSlowLeaderMonitor, describeSlowMemberDisks } from '#src/cluster/slow-leader.ts';
import type { RaftMembership, ReplicaStatus } from '#src/consensus/replica/replica.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';

type Paces = Record<string, number | undefined>;

/**
 * Returns the leader after `seconds`. `a` leads at first, and `paces` gives each member's disk latency in ms. `silent`
 * members do not respond, `far` is 200 ms away, and `full` members have full disks.
 */
async function leaderAfter(
  seconds: number,
  paces: Paces,
  silent: string[] = [],
  { far = '', full = [] }: { far?: string; full?: string[] } = {},
): Promise<string> {
  const { clock, move } = byHand();
  let leader = 'a';
  let tell: (term: number | undefined) => void = () => undefined;
  const statusOf = (self: string): ReplicaStatus =>
    ({
      self,
      voters: Object.keys(paces),
      progress: Object.fromEntries(
        Object.keys(paces).map((id) => [id, { caughtUp: true, lastContactMs: silent.includes(id) ? 60_000 : 10 }]),
      ),
      roundTripMs: self === far ? 200 : 1,
      ...(full.includes(self) ? { isDiskFull: true } : {}),
      ...(paces[self] === undefined ? {} : { usualSyncMs: paces[self] }),
    }) as unknown as ReplicaStatus;
  const membership = {
    status: () => statusOf('a'),
    onLeadership(handle: typeof tell) {
      tell = handle;
      handle(1);
      return () => undefined;
    },
    transferLeadership: (to: string) => {
      leader = to;
      tell(undefined);
      return Promise.resolve(to);
    },
  } as unknown as RaftMembership;
  const ask = (id: string): Promise<ReplicaStatus> => {
    const status = statusOf(id);
    return status === undefined ? Promise.reject(new Error('no answer')) : Promise.resolve(status);
  };
  const notes: string[] = [];
  const note = (reason: string): Promise<void> => Promise.resolve(void notes.push(reason));
  const watch = createSlowLeaderMonitor({
    membership,
    ask,
    clock,
    log: memoryLog(),
    note,
    meter: { diskMs: (ms) => ms, linkMs: (ms) => ms },
    isDiskFull: () => full.includes('a'),
  });
  watch.start();
  for (let second = 0; second < seconds; second += 1) {
    move(1000);
    await new Promise(setImmediate); // One turn is enough, because everything that the watcher awaits resolves at once.
  }
  watch.stop();
  return [leader, ...notes].join(': ');
}

const cases: [title: string, paces: Paces, silent: string[], leader: string][] = [
  ['a fast disk', { a: 2, b: 1, c: 1 }, [], 'a'],
  [
    'a slow disk among fast ones',
    { a: 200, b: 5, c: 2 },
    [],
    'c: c leads instead of a, whose disk is slow: a write takes 2 ms instead of 200 ms',
  ],
  ['only slow disks', { a: 200, b: 150, c: 90 }, [], 'a'],
  ['the member with the fast disk is unreachable', { a: 200, b: 190, c: 2 }, ['c'], 'a'],
  ['the other members do not report their disk latency', { a: 200, b: undefined, c: undefined }, [], 'a'],
];
for (const [title, paces, silent, leader] of cases)
  test(`the slow-leader check picks the expected leader: ${title}`, async (t) =>
    t.is(await leaderAfter(60, paces, silent), leader));

test("leadership does not move when the leader's disk is slow only briefly", async (t) => {
  t.is(await leaderAfter(4, { a: 200, b: 1, c: 1 }), 'a');
});

test('leadership moves away from a leader that is far from all others, but not when only a follower is far', async (t) => {
  const paces = { a: 2, b: 3, c: 4 };
  t.is(
    await leaderAfter(60, paces, [], { far: 'a' }),
    'b: b leads instead of a, whose links are slow: a write takes 3 ms instead of 200 ms',
  );
  t.is(await leaderAfter(60, paces, [], { far: 'b' }), 'a');
});

test('leadership moves at once from a full disk to one with free space, and stays if all are full', async (t) => {
  const paces = { a: 2, b: 3, c: 4 };
  t.is(await leaderAfter(3, paces, [], { full: ['a', 'b'] }), 'c: c leads instead of a, whose disk is full');
  t.is(await leaderAfter(60, paces, [], { full: ['a', 'b', 'c'] }), 'a');
});

test('describeSlowMemberDisks returns a message for each member with a slow disk', (t) => {
  const members = [{ self: 'a.2', usualSyncMs: 203.4 }, { self: 'b', usualSyncMs: 3 }, { self: 'c' }];
  t.deepEqual(describeSlowMemberDisks(members), [
    "a has a slow disk: a write usually takes 203 ms there; 'kontiki doctor' says what helps",
  ]);
});
