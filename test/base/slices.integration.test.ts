import { setImmediate as settled } from 'node:timers/promises';
import test from 'ava';
import { SharedTimeSlicer } from '#src/base/shared-slices.ts';
import { runInTimeSlices, TIME_SLICE_MS, TimeSlicer } from '#src/base/slices.ts';
import { byHand } from '#test/support/hand-clock.ts';

function setUp() {
  const hand = byHand();
  const soon: (() => void)[] = [];
  const clock = { ...hand.clock, soon: (fire: () => void) => void soon.push(fire) };
  async function turn(): Promise<void> {
    for (const fire of soon.splice(0)) fire();
    await settled();
  }
  return { clock, move: hand.move, turn };
}

test('a time slice ends when its work units or its time are used up, and the next slice gets a fresh budget of both', (t) => {
  const { clock, move } = setUp();
  const slices = new TimeSlicer(clock, 10);
  t.deepEqual([slices.isOver(9), slices.isOver(1)], [false, true]);
  slices.restart();
  move(TIME_SLICE_MS - 1);
  t.false(slices.isOver(1));
  move(1);
  t.true(slices.isOver(1));
});

test('the length of a time slice is configurable', (t) => {
  const { clock, move } = setUp();
  const slices = new TimeSlicer(clock, Infinity, { lengthMs: 15 });
  for (const _ of ['first', 'second']) {
    move(14);
    t.false(slices.isOver(1));
    move(1);
    t.true(slices.isOver(1));
    slices.restart();
  }
});

test("runInTimeSlices runs one time slice of the work per event-loop turn, and returns the work's result", async (t) => {
  const { clock, turn } = setUp();
  let steps = 0;
  function* work(): Generator<void, string> {
    while ((steps += 1) < 8) yield;
    return 'done';
  }
  const result = runInTimeSlices(work(), new TimeSlicer(clock, 3));
  t.is(steps, 3);
  await turn();
  t.is(steps, 6);
  await turn();
  t.is(await result, 'done');
});

test('work in shared time slices starts with a short slice, and later slices have the full length', (t) => {
  const { clock, move } = setUp();
  const slices = new SharedTimeSlicer(clock, Infinity);
  move(1);
  t.true(slices.isOver(1));
  slices.restart();
  move(TIME_SLICE_MS - 1);
  t.false(slices.isOver(1));
});

test("when many tasks share a thread's time slices, only four of them continue in each event-loop turn", async (t) => {
  const { clock, turn } = setUp();
  let continued = 0;
  for (let i = 0; i < 10; i += 1) void new SharedTimeSlicer(clock, 1).next().then(() => (continued += 1));
  for (const expected of [4, 8, 10]) {
    await turn();
    t.is(continued, expected);
  }
});
