/**
 * Tests of the mutation script that evaluates the simulator's search (test/scripts/mutate.ts), and of bugs that the
 * search once missed.
 */
import test from 'ava';
import { judge, sourceOf, type Verdict } from '#test/scripts/mutate/judge.ts';
import { edited, mistakesIn, shuffled, type Mistake } from '#test/scripts/mutate/mistakes.ts';
import { filesIn, OUTSIDE } from '#test/scripts/mutate/scope.ts';
import type { TrialResult } from '#test/scripts/mutate/trial.ts';
import { isLong } from '#test/sim/seeds.ts';

const SOURCE = `export function f(a: number, b: number): void {
  assert(a > 0, 'positive');
  if (a < b && isOpen()) return;
  if (b === 1) log.info('one');
  save(a);
}
`;

test('mistakesIn generates dropped conditions, flipped comparisons and skipped calls, but not in assertions or log lines', (t) => {
  const lines = mistakesIn('f.ts', SOURCE).map((one) => edited(SOURCE, one).split('\n')[one.line - 1]!.trim());
  t.deepEqual(lines.toSorted(), [
    ';',
    'if (a < b && true) return;',
    'if (a >= b && isOpen()) return;',
    'if (true && isOpen()) return;',
  ]);
});

test('a sample of mutations depends on its seed, and stays the same when unrelated lines are added', (t) => {
  const sample = (source: string, seed: number): string[] =>
    shuffled(mistakesIn('f.ts', source), seed).map(({ id }) => id);
  t.deepEqual(sample(`const added = 1;\n${SOURCE}`, 1), sample(SOURCE, 1));
  t.notDeepEqual(sample(SOURCE, 2), sample(SOURCE, 1));
});

test('every file that the mutation script lists in OUTSIDE exists', (t) => {
  const files = filesIn(['src/consensus', 'src/volumes']);
  t.deepEqual(
    Object.keys(OUTSIDE).filter((file) => !files.includes(file)),
    [],
  );
});

function replacing(name: string, file: string, [before, text]: [string, string]): Mistake {
  const start = sourceOf(file).indexOf(before);
  if (start < 0) throw new Error(`${file} no longer contains ${before}`);
  return { id: `${file}#${name}`, file, line: 0, kind: 'drop-condition', start, end: start + before.length, text };
}

const keptCounter = (): Mistake =>
  replacing('kept-counter', 'src/consensus/store/transaction.ts', ['(this.#counters ?? []).reverse()', '[]']);
const lostLink = (): Mistake =>
  replacing('lost-link', 'src/consensus/replica/writes/writes.ts', [
    'CERTAIN_REFUSALS = new Set([',
    "CERTAIN_REFUSALS = new Set(['WIRE_LOST', ",
  ]);

const BROKEN = { seconds: 1, broken: { rule: 'answer', message: 'wrong' } };
for (const [seed, what, withMistake] of [
  [101, 'a crash', { crash: 'TypeError' }],
  [102, 'a broken guarantee', BROKEN],
] as const)
  test(`${what} does not count as a found mistake if the same search also fails without the mistake`, (t) => {
    const judgeWith = (without: TrialResult): Verdict =>
      judge(keptCounter(), ['store'], { seed, seconds: 20 }, ({ mistake, replays }) => {
        if (mistake !== undefined) return withMistake;
        return replays === true ? { seconds: 0 } : without;
      });
    t.throws(() => judgeWith(BROKEN), { message: /a guarantee breaks without a mistake/ });
    t.is(judgeWith({ seconds: 20 }).outcome, 'found');
  });

const UNSEEN = [
  { world: 'store', what: 'a counter that a failed transaction keeps', mistake: keptCounter, rule: 'Transactions' },
  { world: 'replicas', what: 'a counter that a failed transaction keeps', mistake: keptCounter, rule: 'transactions' },
  { world: 'replicas', what: 'a write that is refused although its link was lost', mistake: lostLink, rule: 'answer' },
];
for (const { world, what, mistake, rule } of isLong ? UNSEEN : UNSEEN.slice(0, 1))
  test.serial(`the simulator's search of the world ${world} finds ${what}`, (t) => {
    const { outcome, how = '' } = judge(mistake(), [world], { seed: 1, seconds: 60 });
    t.deepEqual([outcome, how.split(':')[0]], ['found', rule]);
  });
