import { setImmediate as nextTurn } from 'node:timers/promises';
import test from 'ava';
import { mapAhead } from '#src/base/map-ahead.ts';

/** Five items, three at once. The test decides when the work on each ends. */
function start() {
  const begun: PromiseWithResolvers<string>[] = [];
  const results = mapAhead([0, 1, 2, 3, 4], 3, (item) => (begun[item] = Promise.withResolvers<string>()).promise);
  return { begun, results };
}

test('results keep their order, and work begins only while the reader keeps up', async (t) => {
  const { begun, results } = start();
  const first = results.next();
  begun[2]!.resolve('c');
  begun[1]!.resolve('b');
  begun[0]!.resolve('a');
  t.is((await first).value, 'a');
  await nextTurn();
  t.is(begun.length, 3);
  const rest = Array.fromAsync(results);
  await nextTurn();
  begun[4]!.resolve('e');
  begun[3]!.resolve('d');
  t.deepEqual(await rest, ['b', 'c', 'd', 'e']);
});

test('a failure is thrown in its turn, once the other work has ended', async (t) => {
  const { begun, results } = start();
  const first = results.next();
  begun[1]!.reject(new Error('bad sector'));
  await nextTurn();
  begun[0]!.resolve('a');
  t.is((await first).value, 'a');
  const second = results.next().catch((error: unknown) => error);
  t.is(await Promise.race([second, nextTurn('waits')]), 'waits');
  begun[2]!.resolve('c');
  begun[3]!.reject(new Error('a later failure'));
  t.like(await second, { message: 'bad sector' });
  t.is(begun.length, 4);
});
