/** A run of the self-tests on request: it ends with the tests or at its time limit, and leaves no timer. */
import test from 'ava';
import { createProblems } from '#src/base/problems.ts';
import type { Log } from '#src/base/ports/log.ts';
import { createWorld } from '#src/lab/sim/clock.ts';
import { createSelfTests } from '#src/node/health/self-tests.ts';

const WAIT_MS = 4000;

for (const [title, run, endMs] of [
  ['tests that end', () => Promise.resolve({}), 0],
  ['tests that hang', () => new Promise<never>(() => undefined), WAIT_MS],
] as const)
  test(`${title}: the run ends after ${endMs} ms and leaves no timer`, async (t) => {
    const world = createWorld();
    const clock = world.clock();
    const log = { problems: createProblems(clock) } as Log;
    const tests = createSelfTests({ clock, log, probes: [{ tests: {}, run }] });
    tests.start();
    let isDone = false;
    void tests.runNow(WAIT_MS).then(() => (isDone = true));
    do await new Promise(setImmediate);
    while (!isDone && world.runNext());
    tests.stop();
    t.true(isDone);
    t.is(Math.floor(world.nowMs() / 1000) * 1000, endMs);
    t.is(world.nextDueMs(), undefined);
  });
