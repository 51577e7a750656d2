/** Tests of the queue of edits that were made to copies and wait for the object's owner cluster. */
import test from 'ava';
import { applyMergePatch } from '#src/api/patch/merge-patch.ts';
import { appendPropagatedEdit } from '#src/federation/workloads/edit-log.ts';
import { createPrng } from '#src/sim/random.ts';

test('appendPropagatedEdit collapses repeated edits of the same field into one edit', (t) => {
  let edits: object[] = [{ spec: { paused: true } }];
  for (let replicas = 1; replicas <= 100; replicas += 1) edits = appendPropagatedEdit(edits, { spec: { replicas } });
  t.deepEqual(edits, [{ spec: { paused: true } }, { spec: { replicas: 100 } }]);
});

test('the edits that appendPropagatedEdit keeps give the same result as applying all edits', (t) => {
  const random = createPrng(5);
  const value = (depth: number): unknown => {
    const draw = random.below(depth === 0 ? 2 : 5);
    if (draw === 0) return null;
    if (draw === 1) return random.below(3);
    return Object.fromEntries(['a', 'b'].filter(() => random.below(2) === 0).map((key) => [key, value(depth - 1)]));
  };
  for (let i = 0; i < 3_000; i += 1) {
    const start = { a: { a: 1, b: { a: 2 } }, b: 3 };
    const changes = Array.from({ length: 4 }, () => ({ a: value(2) }));
    const kept = changes.reduce<object[]>(appendPropagatedEdit, []);
    t.deepEqual(kept.reduce<unknown>(applyMergePatch, start), changes.reduce<unknown>(applyMergePatch, start));
  }
});
