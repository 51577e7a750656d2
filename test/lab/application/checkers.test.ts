/** The pure checkers of a history. register.long.test.ts has Porcupine judge the same histories of a register. */
import test from 'ava';
import { findDuplicates, findLostWrites, findReordered, findStaleReads } from '#src/lab/application/anomalies.ts';
import type { ClientHistory, ClientRead } from '#src/lab/application/history.ts';
import { toNumberRanges } from '#src/lab/application/number-ranges.ts';
import { checkRegisterHistory } from '#src/lab/application/register.ts';
import {
  checkLinearizable,
  type HistoryOperation,
  type RegisterInput,
  registerModel,
} from '#src/sim/linearizability.ts';
import { randomRegisterHistory } from '#test/support/register-histories.ts';

const attempt = (atMs: number, latencyMs: number, isOk = true) => ({ client: 1, atMs, latencyMs, isOk, summary: '' });
/** 1 and 2 follow each other, 3 overlaps with 2, and 4 has failed. */
const WRITES = [attempt(0, 5), attempt(10, 10), attempt(15, 10), attempt(30, 5, false)];

/** Each read is its time and what it prints. Those from 100 on are audits, one after each fault. */
function anomaliesOf(...given: [atMs: number, printed: number[]][]): object {
  const reads = given.map(([atMs, printed]): ClientRead => ({
    ...attempt(atMs, 1),
    lacks: toNumberRanges([1, 2, 3, 4].filter((n) => !printed.includes(n))),
    repeats: toNumberRanges(printed.filter((n, at) => printed.indexOf(n) < at)),
    order: toNumberRanges(new Set(printed)),
  }));
  const audits = reads.flatMap(({ atMs }, read) => (atMs < 100 ? [] : { faults: atMs / 100, sinceMs: atMs, read }));
  const history: ClientHistory = { writes: WRITES, reads, audits };
  const found = {
    lost: [...findLostWrites(history)].flatMap(([faults, numbers]) => numbers.map((n) => `${n} after ${faults}`)),
    stale: findStaleReads(history).flatMap(({ numbers }) => numbers),
    duplicated: findDuplicates(history).flatMap(({ numbers }) => numbers),
    reordered: findReordered(history).flatMap(({ numbers }) => numbers),
  };
  return Object.fromEntries(Object.entries(found).filter(([, all]) => all.length > 0));
}

const CASES: [title: string, reads: [number, number[]][], found: object][] = [
  ['a failed write may be missing', [[100, [1, 2, 3]]], {}],
  [
    'a failed write may appear at any place',
    [
      [100, [1, 2, 3]],
      [200, [1, 2, 3, 4]],
    ],
    {},
  ],
  [
    'a read need not have a write that was acknowledged as it began',
    [
      [20, [1]],
      [100, [1, 2, 3]],
    ],
    {},
  ],
  [
    'a number that is missing and returns was stale',
    [
      [21, [1]],
      [100, [1, 2, 3]],
    ],
    { stale: [2] },
  ],
  [
    'a number that never returns is lost, and not also stale',
    [
      [50, [1, 3]],
      [100, [1, 3]],
      [200, [1, 3]],
    ],
    { lost: ['2 after 1'] },
  ],
  [
    'a loss counts from the audit since which it has lasted',
    [
      [100, [1, 3]],
      [200, [1, 2, 3]],
      [300, [1, 3]],
    ],
    { lost: ['2 after 3'] },
  ],
  [
    'a read after the last audit is not judged yet',
    [
      [100, [1, 2, 3]],
      [50, [1]],
    ],
    {},
  ],
  [
    'a number that is listed twice counts once',
    [
      [100, [1, 2, 2, 3]],
      [200, [1, 2, 2, 3]],
    ],
    { duplicated: [2] },
  ],
  ['writes that overlap may have either order', [[100, [1, 3, 2]]], {}],
  ['writes that follow each other may not', [[100, [2, 1, 3]]], { reordered: [1] }],
  [
    'an order that a read has shown must stay',
    [
      [100, [1, 3, 2]],
      [200, [1, 2, 3]],
    ],
    { reordered: [3] },
  ],
];

for (const [title, reads, found] of CASES)
  test(`in a set, ${title}`, (t) => {
    t.deepEqual(anomaliesOf(...reads), found);
  });

test('a register is judged in windows as the plain search judges its whole history', (t) => {
  const counts = { true: 0, false: 0, undefined: 0 };
  for (let seed = 1; seed <= 300; seed += 1) {
    const history = randomRegisterHistory(seed, 10);
    const timed = ({ atMs, latencyMs, isOk }: ClientRead, input: RegisterInput): HistoryOperation<RegisterInput> => ({
      input,
      invokedAt: atMs,
      completedAt: isOk ? atMs + latencyMs + 0.5 : undefined,
    });
    const { linearizable } = checkLinearizable(registerModel, [
      ...history.writes.map((write, at) =>
        timed(write, { type: 'put', token: String(at + 1), outcome: write.isOk ? 'ok' : 'unknown' }),
      ),
      ...history.reads.map((read) =>
        timed(read, { type: 'read', token: read.value === 0 ? undefined : String(read.value) }),
      ),
    ]);
    counts[`${linearizable}`] += 1;
    t.is(checkRegisterHistory(history, 1 + (seed % 4)).linearizable, linearizable, `seed ${seed}`);
  }
  t.true(counts.true > 60 && counts.false > 60, JSON.stringify(counts));
});

test('the one stale read among 40,000 operations of a register is named', (t) => {
  const writes = Array.from({ length: 20_000 }, (_, at) => attempt(10 * at, 4));
  const reads = writes.map(({ atMs }, at) => ({ ...attempt(atMs + 5, 4), value: at + 1 }));
  t.true(checkRegisterHistory({ writes, reads }).linearizable);
  reads[15_000]!.value = 7;
  t.deepEqual(checkRegisterHistory({ writes, reads }), { linearizable: false, read: reads[15_000] });
});
