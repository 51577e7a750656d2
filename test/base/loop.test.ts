import test from 'ava';
import { createLoop, pause, type PeriodicLoopOptions } from '#src/base/loop.ts';
import { alignDelayMs } from '#src/drivers/clock.ts';
import { byHand } from '../support/hand-clock.ts';
import { drained } from '../support/virtual.ts';
import { memoryLog } from '../support/memory-log.ts';

/** Creates a polling loop that records the start time of each iteration. */
function lab(options: Partial<Pick<PeriodicLoopOptions, 'run' | 'pauseMs' | 'retryMs' | 'retryMsMax' | 'clock'>> = {}) {
  const { clock, move } = byHand();
  const rounds: number[] = [];
  const told: string[] = [];
  const log = memoryLog(clock);
  const loop = createLoop({
    clock,
    log,
    problem: { part: 'a-part', effect: 'Nothing works.' },
    pauseMs: 100,
    failed: (error: unknown) => told.push((error as Error).message),
    ...options,
    run() {
      rounds.push(clock.monotonicMs());
      return options.run?.();
    },
  });
  /** Advances the clock in small steps, so that a loop iteration can end before the next is due. */
  const run = async (ms: number): Promise<void> => {
    for (let left = ms; left > 0; left -= 5) {
      await drained();
      move(5);
    }
    await drained();
  };
  return { clock, loop, rounds, told, run, problems: log.problems };
}

test('a polling loop runs an iteration after each pause until it is stopped', async (t) => {
  const { loop, rounds, run } = lab();
  loop.start();
  await run(350);
  loop.stop();
  await run(500);
  t.deepEqual(rounds, [100, 200, 300]);
  loop.start(0);
  t.deepEqual(rounds.slice(3), [850], 'the first round begins at once');
  await run(100);
  t.deepEqual(rounds.slice(3), [850, 950]);
});

test('an iteration of a polling loop can return the next pause, and can stop the loop', async (t) => {
  const pauses = [30, 5, undefined];
  const { loop, rounds, run } = lab({
    run: () => (pauses.length === 0 ? loop.stop() : pauses.shift()),
  });
  loop.start(10);
  await run(1000);
  t.deepEqual(rounds, [10, 40, 45, 145]);
});

test('a loop doubles its pause after each failure up to the maximum, and resets it after a success', async (t) => {
  let failing = 5;
  const { loop, rounds, told, run } = lab({
    retryMs: 10,
    retryMsMax: 40,
    run() {
      failing -= 1;
      if (failing >= 0 || failing === -2) throw new Error(`failure ${failing}`);
    },
  });
  loop.start(0);
  await run(400);
  t.deepEqual(rounds, [0, 10, 30, 70, 110, 150, 250, 260, 360]);
  t.is(told.length, 6);
});

test('an iteration still running when its polling loop is stopped neither reschedules nor reports its failure after a restart', async (t) => {
  const ends: PromiseWithResolvers<void>[] = [];
  const { loop, rounds, told, run } = lab({
    run() {
      const end = Promise.withResolvers<void>();
      ends.push(end);
      return end.promise;
    },
  });
  loop.start(0);
  await run(500);
  t.deepEqual(rounds, [0], 'a slow round has no other beside it');
  loop.stop();
  loop.start();
  ends[0]!.reject(new Error('late'));
  await run(100);
  t.deepEqual(rounds, [0, 600]);
  await run(300);
  t.deepEqual(rounds, [0, 600]);
  t.deepEqual(told, []);
});

test('loop.soon() brings the next iteration forward, and repeated calls do not postpone it', async (t) => {
  let busyMs = 0;
  const { clock, loop, rounds, run } = lab({ run: () => (busyMs === 0 ? undefined : pause(clock, busyMs)) });
  loop.soon();
  await run(10);
  t.deepEqual(rounds, [], 'a stopped loop stays so');
  loop.start();
  for (let i = 0; i < 6; i += 1) {
    loop.soon(20);
    await run(5);
  }
  t.deepEqual(rounds, [30], 'the first call counts');
  busyMs = 50;
  loop.soon();
  await run(10);
  loop.soon(5);
  loop.soon(70);
  busyMs = 0;
  await run(60);
  t.deepEqual(rounds.slice(1), [40, 95], 'what is asked for during a round comes after it');
});

test('polling loops with the same pause that start at different times align their iterations and keep their interval', async (t) => {
  const { clock, move } = byHand();
  const shared = { ...clock, shared: (pauseMs: number) => alignDelayMs(pauseMs, clock.monotonicMs()) };
  const rounds = { second: [] as number[], five: [] as number[], short: [] as number[] };
  const begin = (name: keyof typeof rounds, pauseMs: number): void =>
    createLoop({
      clock: shared,
      pauseMs,
      run: () => void rounds[name].push(clock.monotonicMs()),
    }).start();
  const run = async (ms: number): Promise<void> => {
    for (let left = ms; left > 0; left -= 5) {
      await drained();
      move(5);
    }
    await drained();
  };
  begin('second', 1000);
  await run(130);
  begin('five', 5000);
  begin('short', 200);
  await run(15_370);
  t.deepEqual(rounds.second.slice(-3), [13_000, 14_000, 15_000]);
  t.is(rounds.second.length, 15);
  t.deepEqual(rounds.five, [5130, 10_000, 15_000]);
  t.deepEqual(rounds.short.slice(0, 2), [330, 530], 'what is short waits for something, and is not moved');
});

test("a polling loop reports repeated failures as a Problem with the first failure's time and the last error, until an iteration succeeds", async (t) => {
  let isBroken = true;
  const { clock, loop, rounds, run, problems } = lab({
    pauseMs: 1000,
    run() {
      if (isBroken) throw new Error(`round ${rounds.length}`);
    },
  });
  const sinceMs = clock.wallMs();
  loop.start(0);
  await run(4000);
  t.deepEqual(problems.list(), [], 'a short streak is only logged');
  await run(1000);
  t.deepEqual(problems.list(), [{ part: 'a-part', sinceMs, cause: 'round 6', effect: 'Nothing works.' }]);
  isBroken = false;
  await run(1000);
  t.deepEqual(problems.list(), []);
});

test('stopping a loop clears its Problem', async (t) => {
  const { loop, run, problems } = lab({ pauseMs: 5000, run: () => Promise.reject(new Error('broken')) });
  loop.start(0);
  await run(5000);
  t.is(problems.list().length, 1);
  loop.stop();
  t.deepEqual(problems.list(), []);
});
