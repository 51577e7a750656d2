/**
 * Tests how callers fairly share the time of an event-loop turn. The event loop is real, but only the callers' work
 * advances the clock.
 */
import test from 'ava';
import { FairEventLoopQueue } from '#src/base/fair-turns.ts';
import { TIME_SLICE_MS } from '#src/base/slices.ts';
import { createClock } from '#src/drivers/clock.ts';

/**
 * Starts all callers in one event-loop turn, in order. Returns their flow names, grouped by the turn in which each
 * caller ran.
 */
async function play(flows: string[], workMs: number, perTurn: number): Promise<string[]> {
  let nowMs = 0;
  const turns = new FairEventLoopQueue({ ...createClock(), monotonicMs: () => nowMs }, perTurn);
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

test('fair queuing does not delay callers whose work fits into one time slice', async (t) => {
  t.deepEqual(await play(['a', 'a', 'b', 'a'], TIME_SLICE_MS / 4, 1), ['aaba']);
});

test('fair queuing gives a flooding flow one time slice per event-loop turn, and lets another flow overtake it', async (t) => {
  const flood = Array.from({ length: 7 }, () => 'a');
  t.deepEqual(await play([...flood, 'b'], TIME_SLICE_MS / 2, 8), ['aa', 'ab', 'aa', 'aa']);
});

test('fair queuing resumes at most the configured number of waiting callers in one event-loop turn', async (t) => {
  t.deepEqual(await play(['a', 'a', 'a', 'a'], TIME_SLICE_MS / 2, 1), ['aa', 'a', 'a']);
});
