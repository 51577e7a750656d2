import test from 'ava';
import { Ticker } from '#src/consensus/replica/consensus/ticker.ts';
import { byHand } from '#test/support/hand-clock.ts';

/** Something that is due after so many ticks, unless it is put off. */
function waiting(
  timeoutTicks: number,
  { judges = true, alone = false } = {},
): {
  hand: ReturnType<typeof byHand>;
  ticker: Ticker;
  heartbeat: () => void;
  /** Any other message. */
  message: () => void;
  elections: number[];
  /** When the housekeeping was done. */
  looks: number[];
} {
  const hand = byHand();
  let elapsed = 0;
  const looks: number[] = [];
  const elections: number[] = [];
  const ticker = new Ticker({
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

test('an election is due after as many ticks as with one timer each, in a fifth of the wake-ups', (t) => {
  const { hand, elections } = waiting(30);
  hand.move(299);
  t.deepEqual(elections, []);
  hand.move(2);
  t.deepEqual(elections, [300]);
  t.true(hand.wakes() <= 7, `${hand.wakes()} wake-ups`);
});

test('a member without others wakes twice a second: its heartbeats reach no one', (t) => {
  const { hand } = waiting(5, { judges: false, alone: true });
  hand.move(10_000);
  t.true(hand.wakes() <= 21, `${hand.wakes()} wake-ups`);
});

test('heartbeats of a leader at rest bring about the housekeeping, and no timer wakes this member', (t) => {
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

test('a heartbeat in between puts it off by its whole length: time before it does not count after it', (t) => {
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

test('after a standstill the messages that wait are seen first', (t) => {
  const { hand, heartbeat, elections } = waiting(30);
  hand.move(20);
  hand.move(5000, 4000); // The timer comes four seconds late.
  t.deepEqual(elections, []);
  heartbeat();
  hand.move(250);
  t.deepEqual(elections, []);
});

test('also when another message comes before the heartbeats and before the late timer', (t) => {
  const { hand, heartbeat, message, elections } = waiting(30);
  hand.move(20);
  hand.stand(5000);
  message();
  hand.move(0);
  t.deepEqual(elections, []);
  heartbeat();
  hand.move(290);
  t.deepEqual(elections, []);
  // And the next standstill is another.
  hand.stand(5000);
  hand.move(0);
  t.deepEqual(elections, []);
});

for (const late of [15, 25, 60, 250]) {
  test(`where every timer comes ${late} ms late, an election is due nevertheless, and again`, (t) => {
    const { hand, elections } = waiting(30);
    hand.move(10_000, late);
    const [first = Infinity, second = Infinity] = elections;
    t.true(first <= 300 + 3 * late + 10, `the first after ${first} ms`);
    t.true(second < Infinity);
  });

  test(`where every timer comes ${late} ms late, a heartbeat is not later than that`, (t) => {
    const { hand, elections: beats } = waiting(5, { judges: false });
    hand.move(10_000, late);
    t.true(beats.length >= Math.floor(10_000 / (50 + late + 10)), `${beats.length} heartbeats`);
  });
}

for (const everyMs of [0.5, 1, 4]) {
  test(`messages each ${everyMs} ms, seen before a timer that is due, keep no heartbeat and no election back`, (t) => {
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

test('stopped, it wakes no more', (t) => {
  const { hand, ticker, elections } = waiting(3);
  ticker.stop();
  hand.move(1000);
  t.deepEqual(elections, []);
});
