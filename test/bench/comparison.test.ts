/** Tests how benchmarks order their rounds, summarize their figures, choose their peer, and keep a run. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { comparisonTable } from './comparison-table.ts';
import { judgeAndKeep, type Run } from './kept-runs.ts';
import { formatFigure, median, percentile } from './load.ts';
import { newestEtcd } from './peer-programs.ts';
import { Rounds, type Row, type Samples, type Side } from './rounds.ts';
import { Interrupted } from './scratch.ts';
import { costOf } from './telemetry-store.ts';

const SIDES: Side[] = [
  { role: 'kontiki', name: 'K' },
  { role: 'peer', name: 'P' },
  { role: 'earlier', name: 'E' },
];
const RATE: Row = { title: 'row', peer: 'etcd 1', better: 'higher' };
const TIME: Row = { ...RATE, better: 'lower' };
const silent = (): void => undefined;

for (const [count, want] of [
  [2, 'KPPKKP'],
  [3, 'KPEEPKKPE'],
] as const)
  test(`each round of ${count} sides swaps their order`, async (t) => {
    let order = '';
    await new Rounds(3, silent).alternate(SIDES.slice(0, count), ({ name }) => Promise.resolve(void (order += name)));
    t.is(order, want);
  });

test('a round without a finite figure is a failure and leaves a gap, and later rounds still run', async (t) => {
  const printed: string[] = [];
  const rounds = new Rounds(3, (line) => void printed.push(line));
  const figures = [5, NaN, 7];
  await rounds.alternate(SIDES.slice(0, 1), (_side, note) => Promise.resolve(note(RATE, figures.shift()!)));
  t.deepEqual(rounds.samples.get('row'), { kontiki: [5, null, 7] });
  t.deepEqual(rounds.failures, ["round 2, K failed: 'row' is NaN"]);
  t.deepEqual(printed, ['round 1, K: row: 5', ...rounds.failures, 'round 3, K: row: 7']);
});

test('a paired round gets all sides in swapped order, and one that fails leaves a gap', async (t) => {
  const rounds = new Rounds(3, silent);
  let figure = 0;
  await rounds.paired(SIDES.slice(0, 2), (sides) => {
    if (figure === 4) return Promise.reject(new Error('no leader'));
    for (const { note } of sides) note(RATE, (figure += 1));
    return Promise.resolve();
  });
  t.deepEqual(rounds.samples.get('row'), { kontiki: [1, 4, null], peer: [2, 3, null] });
  t.deepEqual(rounds.failures, ['round 3 failed: no leader']);
});

test('an interruption ends all rounds', async (t) => {
  await t.throwsAsync(
    new Rounds(3, silent).alternate(SIDES, () => Promise.reject(new Interrupted())),
    { instanceOf: Interrupted },
  );
});

test('a number of rounds that is not a whole number from 1 is refused', (t) => {
  for (const count of [0, 1.5, NaN]) t.throws(() => new Rounds(count, silent), { message: /^--rounds is/ });
});

const TABLES: [string, Row, Samples, string][] = [
  [
    'divides rates round by round',
    { ...RATE, goal: { times: 3 } },
    { kontiki: [30, 10, 20], peer: [10, 5, 4], earlier: [15, 5, 10] },
    '20 | 5 | 10 | 3.11 (0.99 to 9.72) | 2.00 (2.00 to 2.00) | PASS (3 times)',
  ],
  [
    'gives a shorter time a ratio above 1',
    { ...TIME, goal: { figure: 9 } },
    { kontiki: [10], peer: [40], earlier: [5] },
    '10 | 40 | 5 | 4.00 | 0.50 | MISSED (9)',
  ],
  [
    'has ratios only of rounds that measured both sides',
    RATE,
    { kontiki: [null, 10, 20], peer: [1, 5, null] },
    '15 | 3 | not measured | 2.00 | not measured',
  ],
  [
    'has no verdict on a ratio that was not measured',
    { ...RATE, goal: { times: 1 } },
    { kontiki: [1], earlier: [1] },
    '1 | not measured | 1 | not measured | 1.00 | not measured',
  ],
];
for (const [title, row, samples, want] of TABLES)
  test(`the table ${title}`, (t) => {
    t.is(comparisonTable([row], SIDES, new Map([['row', samples]]))[1]?.join(' | '), `row | ${want}`);
  });

test('the table shows the ratio of processor time beside that of the rate', (t) => {
  const rows = [
    { ...RATE, cpuTitle: 'cpu' },
    { ...TIME, title: 'cpu' },
  ];
  const samples = new Map([
    ['row', { kontiki: [6], peer: [2] }],
    ['cpu', { kontiki: [4], peer: [1] }],
  ]);
  t.deepEqual(comparisonTable(rows, SIDES.slice(0, 2), samples).slice(0, 2), [
    ['Measured', 'K', 'P', 'Times as good as P', 'In processor time'],
    ['row', '6', '2', '3.00', '0.25'],
  ]);
});

const runWith = (row: Partial<Run['rows'][string]>, rest: Partial<Run> = {}): Run => ({
  command: 'bench',
  version: '1',
  tables: [[['Measured'], ['row']]],
  commit: 'new',
  machine: 'small',
  load: { pods: 12_345 },
  rows: { row: { beside: 'etcd 1', kontiki: [190, 200, 210], peer: [100, 100, 100], ...row } },
  ...rest,
});

/** Keeps a first run, and then judges `run` by it. */
function judge(t: ExecutionContext, run: Run, { row = RATE, failures = [] as string[], keep = true } = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-kept-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'kept.json');
  judgeAndKeep(runWith({}, { commit: 'old' }), { file, rows: [row], failures: [], keep: true });
  const { lines, isValid } = judgeAndKeep(run, { file, rows: [row], failures, keep });
  return { text: lines.join('\n'), isValid, kept: JSON.parse(readFileSync(file, 'utf8')) as Run };
}

const SLOW = { peer: [60, 66, 100] };
for (const [what, row, samples] of [
  ['rate', RATE, SLOW],
  ['time', TIME, { peer: [100, 151, 160] }],
] satisfies [string, Row, Samples][])
  test(`a run in which the unchanged peer's ${what} is far worse says so and is not kept`, (t) => {
    const { text, isValid, kept } = judge(t, runWith(samples), { row });
    t.regex(text, /THE PEER IS FAR SLOWER: row: was 100, is (66|151)\n/);
    t.false(isValid);
    t.is(kept.commit, 'old');
  });

const KEPT: [string, Run, RegExp, Row?][] = [
  ['is slow in only one round', runWith({ peer: [10, 67, 100] }), /is kept/],
  ['is slow in a noisy row', runWith(SLOW), /is kept/, { ...RATE, isNoisy: true }],
  ['has another version', runWith({ ...SLOW, beside: 'etcd 2' }), /no figure of etcd 2/],
  ['runs on other hardware', runWith(SLOW, { machine: 'tiny' }), /hardware differs/],
  ['has another load', runWith(SLOW, { load: { pods: 1 } }), /another load/],
];
for (const [title, run, says, row = RATE] of KEPT)
  test(`a run is kept if the peer ${title}`, (t) => {
    const { text, kept } = judge(t, run, { row });
    t.regex(text, says);
    t.deepEqual(kept, run);
  });

test('a run with a failed round is not kept', (t) => {
  t.like(judge(t, runWith({}), { failures: ['round 1 failed'] }), { isValid: false, kept: { commit: 'old' } });
});

test('a valid run is not kept without --keep', (t) => {
  t.like(judge(t, runWith({}), { keep: false }), { isValid: true, kept: { commit: 'old' } });
});

test('a row has fallen behind only if each ratio is below every kept one', (t) => {
  t.regex(judge(t, runWith({ kontiki: [100, 150, 189] })).text, /FELL BEHIND: row: the ratio was 2, is 1.50/);
  t.notRegex(judge(t, runWith({ kontiki: [100, 150, 190] })).text, /FELL BEHIND/);
});

test('the newest etcd is chosen in any order, and an old one alone is refused', (t) => {
  const choose = (...versions: string[]) => newestEtcd(versions.map((version) => ({ path: '/etcd', version }))).version;
  t.is(choose('3.5.9', '3.5.30'), '3.5.30');
  t.is(choose('3.6.5', '3.5.30'), '3.6.5');
  t.throws(() => choose('3.4.23'), { message: '/etcd is etcd 3.4.23; put etcd 3.5.13 or later on PATH' });
  t.throws(() => choose('(no version)'), { message: /or later on PATH/ });
});

test('a percentile of no values is not measured, and a share above 1 is refused', (t) => {
  t.is(formatFigure(percentile([], 0.99)), 'not measured');
  t.throws(() => percentile([1], 90), { instanceOf: RangeError });
});

test('a query that is too slow to be repeated has no figure for later answers', async (t) => {
  let spentMs = 0;
  t.deepEqual(
    await costOf(
      () => Promise.resolve((spentMs += 9000)),
      () => spentMs,
    ),
    { firstMs: 9000 },
  );
});

test('a trial without a figure leaves no median and no percentile', (t) => {
  t.deepEqual([median([NaN, 50, NaN]), percentile([NaN, 50, NaN], 0.5)], [NaN, NaN]);
});
