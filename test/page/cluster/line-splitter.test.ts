/** Tests of splitting the dashboard's streams into lines. */
import test from 'ava';
import { LineSplitter } from '#src/page/cluster/line-splitter.ts';

test('LineSplitter joins chunks into lines and keeps an unterminated last line', (t) => {
  const splitter = new LineSplitter();
  t.deepEqual(
    ['a', 'b\nc\n\nd', 'e\n', 'f'].map((piece) => splitter.add(piece)),
    [[], ['ab', 'c', ''], ['de'], []],
  );
  t.is(splitter.rest, 'f');
});

test('LineSplitter truncates an overlong line and continues with the next one', (t) => {
  const splitter = new LineSplitter(4);
  for (let i = 0; i < 100; i += 1) t.deepEqual(splitter.add('xyz'), []);
  t.is(splitter.rest, 'xyzx');
  t.deepEqual(splitter.add('z\nnext\n'), ['xyzx', 'next']);
});
