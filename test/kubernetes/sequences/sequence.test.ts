/** Tests of the sequence generator and the shrinker, without a server. */
import test from 'ava';
import { createPrng } from '#src/sim/random.ts';
import { generate, shrink, type Write } from './sequence.ts';
import { BUILT_IN } from './subjects.ts';

test('the generator gives the same write sequences for the same seed, and they use every verb', (t) => {
  const sequencesOf = (seed: number) => {
    const prng = createPrng(seed);
    return BUILT_IN.flatMap((subject) => [1, 2, 3].flatMap(() => generate((limit) => prng.below(limit), subject)));
  };
  t.deepEqual(sequencesOf(1), sequencesOf(1));
  t.is(new Set(sequencesOf(1).map(({ verb }) => verb)).size, 8);
});

test('shrinking keeps only the steps and fields that the failure needs', async (t) => {
  const write = (verb: Write['verb'], body: object): Write => ({ verb, manager: 'ann', body });
  const writes = [write('create', { a: 1 }), write('apply', { a: 1, b: { c: [1, 2], d: 3 } }), write('delete', {})];
  const smallest = await shrink(writes, async (fewer) => fewer.some(({ body }) => body.b?.c?.includes(2)));
  t.deepEqual(smallest, [write('apply', { b: { c: [2] } })]);
});
