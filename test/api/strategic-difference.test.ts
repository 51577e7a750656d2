/** Strategic merge patches that are worked out: what they make of the first value, and of one that others have changed. */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import { strategicDifference } from '#src/api/patch/strategic-difference.ts';
import { applyStrategicMerge } from '#src/api/patch/strategic-merge.ts';
import { arbitraryObject } from './arbitrary-object.ts';

const DEPLOYMENT = 'io.k8s.api.apps.v1.Deployment';

const web = (container: object, more: object[] = []): Record<string, unknown> => ({
  spec: { replicas: 2, template: { spec: { containers: [{ name: 'web', image: 'one', ...container }, ...more] } } },
});

test('a container that is changed leaves the rest of the list to others', (t) => {
  const change = strategicDifference(web({}), web({ image: 'two' }), DEPLOYMENT);
  const others = web({ env: [{ name: 'X', value: '1' }] }, [{ name: 'side', image: 'car' }]);
  const both = web({ image: 'two', env: [{ name: 'X', value: '1' }] }, [{ name: 'side', image: 'car' }]);
  t.deepEqual(applyStrategicMerge(others, change, DEPLOYMENT), both);
});

test('a container that is removed is removed, and the order is kept', (t) => {
  const before = web({}, [{ name: 'a' }, { name: 'b' }]);
  const after = web({}, [{ name: 'b' }, { name: 'c' }]);
  t.deepEqual(applyStrategicMerge(before, strategicDifference(before, after, DEPLOYMENT), DEPLOYMENT), after);
  t.is(strategicDifference(after, structuredClone(after), DEPLOYMENT), undefined);
});

/** Items with the same key, such as a port for TCP and UDP, may change places; a set has no item twice. */
function ordered(value: unknown): unknown {
  if (Array.isArray(value)) return [...new Set(value.map((item) => JSON.stringify(ordered(item))))].toSorted();
  if (typeof value !== 'object' || value === null) return value;
  const entries = Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1));
  return entries.map(([key, member]) => [key, ordered(member)]);
}

test('the difference of any two objects makes the second of the first', (t) => {
  for (const type of [DEPLOYMENT, 'io.k8s.api.core.v1.Secret', 'io.k8s.api.batch.v1.CronJob']) {
    const pairs = fc.tuple(arbitraryObject(type, 6), arbitraryObject(type, 6));
    fc.assert(
      fc.property(pairs, ([from, to]) => {
        const patch = strategicDifference(from, to, type);
        const made = patch === undefined ? from : applyStrategicMerge(from, patch, type);
        t.deepEqual(ordered(made), ordered(to));
      }),
      { numRuns: runs(300) },
    );
  }
});
