/**
 * Tests computed strategic merge patches, applied both to the original object and to one that others have changed
 * since.
 */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import { computeStrategicMergePatch } from '#src/api/patch/strategic-difference.ts';
import { applyStrategicMerge } from '#src/api/patch/strategic-merge.ts';
import { arbitraryObject } from './arbitrary-object.ts';

const DEPLOYMENT = 'io.k8s.api.apps.v1.Deployment';

const web = (container: object, more: object[] = []): Record<string, unknown> => ({
  spec: { replicas: 2, template: { spec: { containers: [{ name: 'web', image: 'one', ...container }, ...more] } } },
});

test("a computed patch that changes one container preserves other writers' changes to the container list", (t) => {
  const change = computeStrategicMergePatch(web({}), web({ image: 'two' }), DEPLOYMENT);
  const others = web({ env: [{ name: 'X', value: '1' }] }, [{ name: 'side', image: 'car' }]);
  const both = web({ image: 'two', env: [{ name: 'X', value: '1' }] }, [{ name: 'side', image: 'car' }]);
  t.deepEqual(applyStrategicMerge(others, change, DEPLOYMENT), both);
});

test('a computed patch removes a deleted container and preserves the order of the list', (t) => {
  const before = web({}, [{ name: 'a' }, { name: 'b' }]);
  const after = web({}, [{ name: 'b' }, { name: 'c' }]);
  t.deepEqual(applyStrategicMerge(before, computeStrategicMergePatch(before, after, DEPLOYMENT), DEPLOYMENT), after);
  t.is(computeStrategicMergePatch(after, structuredClone(after), DEPLOYMENT), undefined);
});

/**
 * Sorts and deduplicates lists for comparison. Items with the same key, such as one port for TCP and UDP, may be
 * reordered, and a set has no duplicates.
 */
function ordered(value: unknown): unknown {
  if (Array.isArray(value)) return [...new Set(value.map((item) => JSON.stringify(ordered(item))))].toSorted();
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1));
  return entries.map(([key, member]) => [key, ordered(member)]);
}

test('applying computeStrategicMergePatch(a, b) to a gives b, for any two objects', async (t) => {
  for (const type of [DEPLOYMENT, 'io.k8s.api.core.v1.Secret', 'io.k8s.api.batch.v1.CronJob']) {
    const pairs = fc.tuple(arbitraryObject(type, 6), arbitraryObject(type, 6));
    await fc.assert(
      fc.property(pairs, ([from, to]) => {
        const patch = computeStrategicMergePatch(from, to, type);
        const made = patch === undefined ? from : applyStrategicMerge(from, patch, type);
        t.deepEqual(ordered(made), ordered(to));
      }),
      { numRuns: runs(300) },
    );
  }
});
