import test from 'ava';
import { RaftTicker } from '#src/consensus/replica/consensus/ticker.ts';
import { byHand } from '#test/support/hand-clock.ts';

/** Creates a Ticker with an election timeout of `timeoutTicks`, which a heartbeat resets. */
function waiting(
  timeoutTicks: number,
  { judges = true, alone = false } = {},
): {
  hand: ReturnType<typeof byHand>;
  ticker: RaftTicker;
  heartbeat: () => void;
  /** Delivers a message other than a heartbeat. */
  message: () => void;
  elections: number[];
  /** The times at which the housekeeping ran. */
  looks: number[];
} {
  const hand = byHand();
  let elapsed = 0;
  const looks: number[] = [];
  const elections: number[] = [];
  const ticker = new RaftTicker({
    clock: hand.clock,
    tickMs: 10,
    untilDue: () => Math.max(1, timeoutTicks - elapsed),
    busy: () => false,
    alone: () => alone,
    judges: () => judges,
    pass: (count) => {
      elapsed += count;
      if (elapsed < timeoutTicks) return;
      elapsed = 0;
      elections.push(hand.clock.monotonicMs());
    },
    woke: () => void looks.push(hand.clock.monotonicMs()),
  });
  const message = (): void => {
    ticker.catchUp();
    ticker.arm();
  };
  const heartbeat = (): void => {
    ticker.catchUp();
    elapsed = 0;
    ticker.arm();
  };
  ticker.start();
  return { hand, ticker, heartbeat, message, elections, looks };
}

test('the Ticker starts an election at the same time as with one timer per tick, with a fifth of the wake-ups', (t) => {
  const { hand, elections } = waiting(30);
  hand.move(299);
  t.deepEqual(elections, []);
  hand.move(2);
  t.deepEqual(elections, [300]);
  t.true(hand.wakes() <= 7, `${hand.wakes()} wake-ups`);
});

test('the Ticker of a single member wakes only twice a second, because it has no one to send heartbeats to', (t) => {
  const { hand } = waiting(5, { judges: false, alone: true });
  hand.move(10_000);
  t.true(hand.wakes() <= 21, `${hand.wakes()} wake-ups`);
});

test("an idle leader's heartbeats trigger a follower's housekeeping, so no timer has to wake it", (t) => {
  const { hand, heartbeat, elections, looks } = waiting(45);
  for (let i = 0; i < 50; i += 1) {
    hand.move(200);
    heartbeat();
  }
  t.deepEqual([hand.wakes(), looks.length, elections], [0, 50, []]);
  hand.move(440);
  t.deepEqual(elections, []);
  hand.move(20);
  t.deepEqual(elections, [10_450]);
});

test("a heartbeat resets the Ticker's election timeout to its full length", (t) => {
  const { hand, heartbeat, elections } = waiting(30);
  for (let i = 0; i < 10; i += 1) {
    hand.move(290);
    heartbeat();
  }
  t.deepEqual(elections, []);
  hand.move(280);
  t.deepEqual(elections, []);
  hand.move(30);
  t.is(elections.length, 1);
});

test('after a process pause, the Ticker lets queued messages be handled before it starts an election', (t) => {
  const { hand, heartbeat, elections } = waiting(30);
  hand.move(20);
  hand.move(5000, 4000); // The timer fires four seconds late.
  t.deepEqual(elections, []);
  heartbeat();
  hand.move(250);
  t.deepEqual(elections, []);
});

test('after a process pause, the Ticker starts no election even if another message precedes the queued heartbeats', (t) => {
  const { hand, heartbeat, message, elections } = waiting(30);
  hand.move(20);
  hand.stand(5000);
  message();
  hand.move(0);
  t.deepEqual(elections, []);
  heartbeat();
  hand.move(290);
  t.deepEqual(elections, []);
  // A second pause of the process does not start an election either.
  hand.stand(5000);
  hand.move(0);
  t.deepEqual(elections, []);
});

for (const late of [15, 25, 60, 250]) {
  test(`the Ticker still starts elections repeatedly when every timer fires ${late} ms late`, (t) => {
    const { hand, elections } = waiting(30);
    hand.move(10_000, late);
    const [first = Infinity, second = Infinity] = elections;
    t.true(first <= 300 + 3 * late + 10, `the first after ${first} ms`);
    t.true(second < Infinity);
  });

  test(`when every timer fires ${late} ms late, the Ticker delays heartbeats by no more than that`, (t) => {
    const { hand, elections: beats } = waiting(5, { judges: false });
    hand.move(10_000, late);
    t.true(beats.length >= Math.floor(10_000 / (50 + late + 10)), `${beats.length} heartbeats`);
  });
}

for (const everyMs of [0.5, 1, 4]) {
  test(`messages every ${everyMs} ms that are handled before a due timer delay neither heartbeats nor elections`, (t) => {
    for (const judges of [false, true]) {
      const { hand, message, elections: due } = waiting(5, { judges });
      while (hand.clock.monotonicMs() < 5000) {
        hand.move(everyMs, 5);
        message();
      }
      t.true(due.length >= 80, `${due.length} of 100`);
    }
  });
}

test('a stopped Ticker no longer fires', (t) => {
  const { hand, ticker, elections } = waiting(3);
  ticker.stop();
  hand.move(1000);
  t.deepEqual(elections, []);
});
