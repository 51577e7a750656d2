/** Tests of the linearizability checker with possible and impossible histories of one register. */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import {
  checkLinearizable,
  type HistoryOperation,
  type RegisterInput,
  registerModel,
  type RegisterOutcome,
} from '#src/sim/linearizability.ts';

type Op = HistoryOperation<RegisterInput>;
const at = (input: RegisterInput, invokedAt: number, completedAt?: number): Op => ({ input, invokedAt, completedAt });
const put = (token: string, outcome: RegisterOutcome = 'ok'): RegisterInput => ({ type: 'put', token, outcome });
const create = (token: string, outcome: RegisterOutcome = 'ok'): RegisterInput => ({ type: 'create', token, outcome });
const swap = (expected: string, token: string, outcome: RegisterOutcome = 'ok'): RegisterInput => ({
  type: 'swap',
  expected,
  token,
  outcome,
});
const remove = (outcome: RegisterOutcome = 'ok'): RegisterInput => ({ type: 'delete', outcome });
const read = (token?: string): RegisterInput => ({ type: 'read', token });

const GOOD: [string, Op[]][] = [
  ['no operations', []],
  ['a read before any write finds nothing', [at(read(), 1, 2)]],
  ['a read after a write finds it', [at(put('a'), 1, 2), at(read('a'), 3, 4)]],
  ['a read during a write may find it', [at(put('a'), 1, 6), at(read('a'), 2, 3), at(read('a'), 4, 5)]],
  ['a read during a write may not find it yet', [at(put('a'), 1, 4), at(read(), 2, 3), at(read('a'), 5, 6)]],
  ['either of two concurrent writes may be the last', [at(put('a'), 1, 4), at(put('b'), 2, 3), at(read('a'), 5, 6)]],
  ['a write without an answer may have happened', [at(put('a', 'unknown'), 1), at(read('a'), 2, 3)]],
  [
    'a write without an answer may take effect much later',
    [at(put('a', 'unknown'), 1), at(read(), 2, 3), at(read(), 4, 5), at(read('a'), 6, 7)],
  ],
  [
    'a write without an answer may never take effect',
    [at(put('a', 'unknown'), 1), at(put('b'), 2, 3), at(read('b'), 4, 5)],
  ],
  [
    'a create is refused because the key exists',
    [at(put('a'), 1, 2), at(create('b', 'refused'), 3, 4), at(read('a'), 5, 6)],
  ],
  ['a compare-and-swap of the current value', [at(put('a'), 1, 2), at(swap('a', 'b'), 3, 4), at(read('b'), 5, 6)]],
  [
    'a compare-and-swap is refused because a concurrent one came first',
    [at(put('a'), 1, 2), at(swap('a', 'b'), 3, 6), at(swap('a', 'c', 'refused'), 4, 5)],
  ],
  [
    'a delete, and a refused second one',
    [at(put('a'), 1, 2), at(remove(), 3, 4), at(remove('refused'), 5, 6), at(read(), 7, 8)],
  ],
];
const BAD: [string, Op[]][] = [
  ['a read of a value that was never written', [at(read('a'), 1, 2)]],
  ['a lost write', [at(put('a'), 1, 2), at(read(), 3, 4)]],
  ['a stale read', [at(put('a'), 1, 2), at(put('b'), 3, 4), at(read('a'), 5, 6)]],
  [
    'a read returns an older value than an earlier read',
    [at(put('a'), 1, 2), at(put('b'), 3, 10), at(read('b'), 4, 5), at(read('a'), 6, 7)],
  ],
  ['a read from the future', [at(read('a'), 1, 2), at(put('a'), 3, 4)]],
  ['a refused write that happened', [at(create('a'), 1, 2), at(create('b', 'refused'), 3, 4), at(read('b'), 5, 6)]],
  ['two creates of one key', [at(create('a'), 1, 2), at(create('b'), 3, 4)]],
  [
    'two compare-and-swaps of the same value both succeed',
    [at(put('a'), 1, 2), at(swap('a', 'b'), 3, 6), at(swap('a', 'c'), 4, 5)],
  ],
  [
    'an overwritten value reappears',
    [at(put('a'), 1, 2), at(put('b'), 3, 4), at(read('b'), 5, 6), at(read('a'), 7, 8)],
  ],
  [
    'a write with an unknown outcome takes effect twice',
    [at(put('a', 'unknown'), 1), at(read('a'), 2, 3), at(remove(), 4, 5), at(read('a'), 6, 7)],
  ],
  ['a successful delete of a missing key', [at(remove(), 1, 2)]],
  ['a refused create of a missing key', [at(create('a', 'refused'), 1, 2)]],
];
for (const [title, history] of GOOD)
  test(`a history is linearizable: ${title}`, (t) => t.true(checkLinearizable(registerModel, history).linearizable));
for (const [title, history] of BAD)
  test(`a history is not linearizable: ${title}`, (t) =>
    t.false(checkLinearizable(registerModel, history).linearizable));

test('a linearizability failure names the operation that fits nowhere and the longest valid order before it', (t) => {
  const verdict = checkLinearizable(registerModel, BAD[2]![1]);
  t.like(verdict, { linearizable: false, stuck: { input: { type: 'read', token: 'a' } } });
  t.is(verdict.linearizable === false ? verdict.after.length : 0, 2);
});

/** A reference checker that tries every order that real time allows. */
function bruteForce(operations: readonly Op[]): boolean {
  const search = (state: { token: string | undefined }, left: readonly Op[]): boolean => {
    if (left.every((one) => one.completedAt === undefined)) return true;
    return left.some((one) => {
      // An operation can go next only if no remaining operation completed before it began.
      if (left.some((other) => other !== one && (other.completedAt ?? Infinity) < one.invokedAt)) return false;
      const next = registerModel.step(state, one.input);
      return (
        next !== undefined &&
        search(
          next,
          left.filter((other) => other !== one),
        )
      );
    });
  };
  return search(registerModel.initial, operations);
}

const outcome = fc.constantFrom<RegisterOutcome>('ok', 'ok', 'refused', 'unknown');
const token = fc.constantFrom('a', 'b', 'c');
const input: fc.Arbitrary<RegisterInput> = fc.oneof(
  fc.record({ type: fc.constant('read' as const), token: fc.option(token, { nil: undefined }) }),
  fc.record({ type: fc.constant('put' as const), token, outcome: fc.constantFrom<RegisterOutcome>('ok', 'unknown') }),
  fc.record({ type: fc.constant('create' as const), token, outcome }),
  fc.record({ type: fc.constant('swap' as const), expected: token, token, outcome }),
  fc.record({ type: fc.constant('delete' as const), outcome }),
);

test('checkLinearizable agrees with a brute-force checker on random histories', async (t) => {
  let good = 0;
  let bad = 0;
  const history = fc.array(fc.record({ input, from: fc.nat(40), length: fc.nat(12) }), { maxLength: 6 });
  await fc.assert(
    fc.property(history, (drawn) => {
      // Give every invocation and completion a distinct timestamp.
      const operations = drawn.map(({ input: one, from, length }, i): Op => {
        const open = 'outcome' in one && one.outcome === 'unknown';
        const start = from + i / 100;
        return at({ ...one }, start, open ? undefined : start + length + 0.5);
      });
      const wanted = bruteForce(operations);
      if (wanted) good += 1;
      else bad += 1;
      return checkLinearizable(registerModel, operations).linearizable === wanted;
    }),
    { numRuns: runs(3000), seed: 7 },
  );
  t.true(good > 100 && bad > 100, `${good} good and ${bad} bad histories`);
});
