/** Callers share the time of a turn, on the real event loop with a clock that only their work advances. */
import test from 'ava';
import { FairTurns } from '#src/base/fair-turns.ts';
import { TIME_SLICE_MS } from '#src/base/slices.ts';
import { createClock } from '#src/drivers/clock.ts';

/** All callers arrive in one turn, one after the other. Returns their flows, grouped by the turn in which they worked. */
async function play(flows: string[], workMs: number, perTurn: number): Promise<string[]> {
  let nowMs = 0;
  const turns = new FairTurns({ ...createClock(), monotonicMs: () => nowMs }, perTurn);
  const worked = [''];
  const work = async (flow: string): Promise<void> => {
    const waiting = turns.enter(flow);
    if (waiting !== undefined) await waiting;
    nowMs += workMs;
    worked.push(worked.pop() + flow);
  };
  const nextTurn = (): void => {
    worked.push('');
    counter = setImmediate(nextTurn);
  };
  let counter = setImmediate(nextTurn);
  await Promise.all(flows.map(work));
  clearImmediate(counter);
  return worked;
}

test('callers that fit into one slice do not wait', async (t) => {
  t.deepEqual(await play(['a', 'a', 'b', 'a'], TIME_SLICE_MS / 4, 1), ['aaba']);
});

test('a flood gets one slice in each turn, and another flow overtakes it', async (t) => {
  const flood = Array.from({ length: 7 }, () => 'a');
  t.deepEqual(await play([...flood, 'b'], TIME_SLICE_MS / 2, 8), ['aa', 'ab', 'aa', 'aa']);
});

test('no more than the given number of waiting callers continue in one turn', async (t) => {
  t.deepEqual(await play(['a', 'a', 'a', 'a'], TIME_SLICE_MS / 2, 1), ['aa', 'a', 'a']);
});
