/** Tests of how the dashboard merges objects and diffs texts before writing them. */
import test from 'ava';
import { changedLines } from '#src/page/edit/lines.ts';
import { mergeThreeWay } from '#src/page/edit/merge.ts';

const base = {
  spec: {
    replicas: 1,
    containers: [
      { name: 'a', image: 'a:1' },
      { name: 'b', image: 'b:1' },
    ],
    args: ['x'],
  },
};

test("the dashboard's merge keeps both users' changes to different fields, even within one container list", (t) => {
  const mine = { spec: { ...base.spec, containers: [{ name: 'a', image: 'a:2' }, base.spec.containers[1]] } };
  const theirs = {
    spec: { ...base.spec, replicas: 3, containers: [base.spec.containers[0], { name: 'b', image: 'b:2' }] },
  };
  t.deepEqual(mergeThreeWay<object>(base, mine, theirs), {
    object: {
      spec: {
        replicas: 3,
        containers: [
          { name: 'a', image: 'a:2' },
          { name: 'b', image: 'b:2' },
        ],
        args: ['x'],
      },
    },
    conflicts: [],
  });
});

test("the dashboard's merge reports different changes to the same field as a named conflict and proposes the local value", (t) => {
  const merged = mergeThreeWay<object>(
    base,
    { spec: { ...base.spec, replicas: 2 } },
    { spec: { ...base.spec, replicas: 3 } },
  );
  t.deepEqual(merged, { object: { spec: { ...base.spec, replicas: 2 } }, conflicts: ['spec.replicas'] });
  const lists = mergeThreeWay<object>(
    base,
    { spec: { ...base.spec, args: ['y'] } },
    { spec: { ...base.spec, args: ['z'] } },
  );
  t.deepEqual(lists.conflicts, ['spec.args']);
});

test("the dashboard's merge applies a field's removal, but reports a conflict if the other side changed that field", (t) => {
  const without = { spec: { replicas: 1, containers: base.spec.containers } };
  t.deepEqual(mergeThreeWay<object>(base, without, base), { object: without, conflicts: [] });
  t.deepEqual(mergeThreeWay<object>(base, without, { spec: { ...base.spec, args: ['z'] } }).conflicts, ['spec.args']);
});

test('changedLines shows only changed lines, with three lines of context', (t) => {
  const lines = Array.from({ length: 12 }, (_, at) => `line ${at}`);
  const changed = lines.with(6, 'other');
  t.deepEqual(
    changedLines(lines.join('\n'), changed.join('\n')).map(({ sign, text }) => sign + text),
    ['…', ' line 3', ' line 4', ' line 5', '-line 6', '+other', ' line 7', ' line 8', ' line 9', '…'],
  );
  t.deepEqual(changedLines('a\nb', 'a\nb'), []);
});

test('changedLines finds two changes that are thousands of lines apart', (t) => {
  const lines = Array.from({ length: 5000 }, (_, at) => `line ${at}`);
  const shown = changedLines(lines.join('\n'), lines.with(1, 'other').toSpliced(4990, 1).join('\n'));
  t.deepEqual(
    shown.flatMap(({ sign, text }) => ('+-'.includes(sign) ? [sign + text] : [])),
    ['-line 1', '+other', '-line 4990'],
  );
});

test('changedLines shows a text with too many changes as removed and added', (t) => {
  const textOf = (word: string) => Array.from({ length: 1000 }, (_, at) => `${word} ${at}`).join('\nsame\n');
  const signs = changedLines(textOf('old'), textOf('new')).map(({ sign }) => sign);
  t.is(signs.join(''), '-'.repeat(1999) + '+'.repeat(1999));
});
