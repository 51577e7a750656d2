/** What is published of a benchmark that is repeated. */
import test from 'ava';
import { requirePublishable, medianTables } from './printed-runs.ts';

const runsOf = (...rows: string[][]) => rows.map((cells) => [[['Work', 'Time', 'Size'], cells]]);

test('each cell gets the median of its own figures', (t) => {
  const runs = runsOf(['a', '100 s', '2.5'], ['a', '9 s', '1'], ['a', '20 s', '30']);
  t.deepEqual([medianTables(runs)], runsOf(['a', '20 s', '2.5']));
});

test('a median hides no run that has failed or was not measured', (t) => {
  const runs = runsOf(['a', '1 s', '1'], ['a', '9 s, failed', '2'], ['a', '2 s', 'not measured']);
  t.deepEqual([medianTables(runs)], runsOf(['a', '1 s / 9 s, failed / 2 s', '1 / 2 / not measured']));
});

test('a median hides no loss that only one run has counted', (t) => {
  const runs = runsOf(['a', '0 of 9', '0'], ['a', '3 of 9', '0'], ['a', '0 of 9', '0']);
  t.deepEqual([medianTables(runs)], runsOf(['a', '0 of 9 / 3 of 9 / 0 of 9', '0']));
});

test('runs with different rows have no median', (t) => {
  t.throws(() => medianTables(runsOf(['a'], ['b'], ['a'])), { message: /different rows/ });
});

test('--keep refuses a single or shortened run, and a median of worst cases', (t) => {
  const whole = { quick: false, repeat: '1' };
  t.throws(() => requirePublishable('sizing', whole), { message: /add --repeat 3/ });
  t.notThrows(() => requirePublishable('sizing', { ...whole, repeat: '3' }));
  t.notThrows(() => requirePublishable('outage', whole));
  for (const flags of [{ quick: true }, { rounds: '1' }, { trials: '3' }, { repeat: '3' }])
    t.throws(() => requirePublishable('outage', { ...whole, ...flags }), { message: /leave out/ });
});
