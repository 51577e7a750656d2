import test from 'ava';
import { superviseChild } from '#src/base/supervised-child.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import { byHand } from '../support/hand-clock.ts';
import { memoryLog } from '../support/memory-log.ts';
import { drained } from '../support/virtual.ts';
import { createProblemSender } from '#src/base/problem-relay.ts';
import type { Problems } from '#src/base/ports/problems.ts';

const DOWN = { part: 'relay', effect: 'Nothing is relayed.' };

test('a supervised child process that exits is restarted with a growing backoff, and is sent its messages again', async (t) => {
  const { clock, move } = byHand();
  const starts: { atMs: number; told: object[]; die: () => void; isEnded: boolean }[] = [];
  const companions: HelperProcesses = {
    logFile: (name) => name,
    folder: (name) => name,
    start(_command, on) {
      const one = { atMs: clock.monotonicMs(), told: [] as object[], die: () => on.ended('killed'), isEnded: false };
      starts.push(one);
      return { send: (message) => void one.told.push(message), end: () => void (one.isEnded = true) };
    },
  };
  let hasFirst = true;
  const kept = superviseChild({
    companions,
    clock,
    log: memoryLog(),
    command: 'relay',
    what: 'the relay',
    retryMs: 100,
    retryMsMax: 300,
    problem: DOWN,
    first: () => (hasFirst ? [{ first: true }] : Promise.reject(new Error('no key yet'))),
    message: () => undefined,
  });
  const pass = async (ms: number): Promise<void> => {
    await drained();
    move(ms);
    await drained();
  };
  kept.start(50);
  t.is(kept.state, 'waiting');
  await pass(50);
  kept.send({ second: true });
  t.deepEqual(starts[0]?.told, [{ first: true }, { second: true }]);
  for (const pauseMs of [100, 200, 300, 300]) {
    starts.at(-1)?.die();
    t.is(kept.state, 'ended');
    kept.start();
    await pass(pauseMs - 1);
    t.is(kept.state, 'ended', 'start() does not bypass the back-off');
    await pass(1);
    t.is(kept.state, 'running');
  }
  await pass(61_000);
  starts.at(-1)?.die();
  await pass(100);
  t.is(starts.length, 6, 'after a long run the pause is short again');

  hasFirst = false;
  starts.at(-1)?.die();
  await pass(1000);
  t.not(kept.state, 'running');
  hasFirst = true;
  await pass(300);
  t.is(kept.state, 'running');
  kept.stop();
  t.true(starts.at(-1)?.isEnded);
  await pass(10_000);
  t.is(starts.length, 7);
  t.is(kept.state, 'stopped');
});

/** Supervises a fake child process that exits `life.ms` after each start. */
function dying(life: { ms: number }) {
  const { clock, move } = byHand();
  const log = memoryLog(clock);
  const inside: Problems[] = [];
  const kept = superviseChild({
    clock,
    log,
    command: 'relay',
    what: 'the relay',
    problem: DOWN,
    retryMs: 500,
    retryMsMax: 4000,
    companions: {
      logFile: (name) => name,
      folder: (name) => name,
      start(_command, on) {
        inside.push(createProblemSender((message) => on.message(structuredClone(message))));
        const timer = clock.after(life.ms, () => on.ended('out of memory'));
        return { send: () => undefined, end: () => timer.cancel() };
      },
    },
    first: () => [],
    message: () => undefined,
  });
  kept.start();
  const pass = async (ms: number): Promise<string[]> => {
    for (let left = ms; left > 0; left -= 500) {
      await drained();
      move(500);
    }
    await drained();
    return log.problems.list().map(({ part, cause }) => `${part}: ${cause}`);
  };
  return { pass, inside };
}

for (const lifeMs of [0, 20_000])
  test(`a child process that exits ${lifeMs} ms after each start is reported as a Problem until one keeps running`, async (t) => {
    const life = { ms: lifeMs };
    const { pass } = dying(life);
    t.deepEqual(await pass(45_000), ['relay: out of memory']);
    t.deepEqual(await pass(14_000), ['relay: out of memory'], 'also while the next one runs');
    life.ms = Infinity;
    t.deepEqual(await pass(70_000), []);
  });

test("a child process's Problems are reported as the node's Problems, and are cleared when the process exits", async (t) => {
  const { pass, inside } = dying({ ms: 100_000 });
  const full = { part: 'queue', effect: 'Lines are dropped.', afterMs: 0 };
  inside[0]!.failed(full, 'disk full', 'a');
  inside[0]!.failed(full, 'disk full', 'b');
  t.deepEqual(await pass(500), ['queue: a: disk full (and 1 more)']);
  inside[0]!.ended(full, 'a');
  t.deepEqual(await pass(500), ['queue: b: disk full']);
  t.deepEqual(await pass(100_000), []);
});
