/** Tests of when self-tests run, and when a requested run finishes. */
import test from 'ava';
import { createProblems } from '#src/base/problems.ts';
import type { NetworkCheckResult } from '#src/base/ports/dataplane.ts';
import type { Log } from '#src/base/ports/log.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createSelfTests, resultIfPrerequisiteUnmet } from '#src/health/self-tests.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { runFor } from '#test/support/virtual.ts';

const WAIT_MS = 4000;

for (const [title, run, endMs] of [
  ['tests that end', () => Promise.resolve({}), 0],
  ['tests that hang', () => new Promise<never>(() => undefined), WAIT_MS],
] as const)
  test(`${title}: the requested self-test run ends after ${endMs} ms and leaves no timer`, async (t) => {
    const world = createSimWorld();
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

test('a costly self-test waits for earlier tests to pass, is retried while it fails, and after passing runs only on request', async (t) => {
  const world = createSimWorld();
  const clock = world.clock();
  const kind = { part: 'test', effect: '' };
  const results: Record<string, NetworkCheckResult['result']> = { first: 'failed', costly: 'failed' };
  const resultOf = (name: string): NetworkCheckResult => ({ result: results[name]!, detail: name });
  let runs = 0;
  const tests = createSelfTests({
    clock,
    log: memoryLog(clock),
    probes: [
      { tests: { first: kind }, run: () => Promise.resolve({ first: resultOf('first') }) },
      {
        tests: { costly: { ...kind } },
        after: ['first'],
        isCostly: true,
        run(earlier) {
          const known = resultIfPrerequisiteUnmet(['first'], earlier);
          if (known === undefined) runs += 1;
          return Promise.resolve({ costly: known ?? resultOf('costly') });
        },
      },
    ],
  });
  const after = async (ms: number): Promise<[string | undefined, number]> => {
    runs = 0;
    tests.changed();
    await runFor(world, ms);
    return [tests.results().find(({ name }) => name === 'costly')?.result, runs];
  };
  tests.start();
  t.deepEqual(await after(60_000), ['not measured', 0]);
  results['first'] = 'passed';
  t.deepEqual(await after(70_000), ['failed', 7]);
  results['costly'] = 'passed';
  t.deepEqual(await after(600_000), ['passed', 1]);
  void tests.runNow(WAIT_MS);
  t.deepEqual(await after(600_000), ['passed', 1]);
});
