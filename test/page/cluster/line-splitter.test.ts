/** Streams that the page reads line by line. */
import test from 'ava';
import { LineSplitter } from '#src/page/cluster/line-splitter.ts';

test('lines are put together from pieces, and the last one needs no end', (t) => {
  const splitter = new LineSplitter();
  t.deepEqual(
    ['a', 'b\nc\n\nd', 'e\n', 'f'].map((piece) => splitter.add(piece)),
    [[], ['ab', 'c', ''], ['de'], []],
  );
  t.is(splitter.rest, 'f');
});

test('a line without an end is cut, and what follows it is read', (t) => {
  const splitter = new LineSplitter(4);
  for (let i = 0; i < 100; i += 1) t.deepEqual(splitter.add('xyz'), []);
  t.is(splitter.rest, 'xyzx');
  t.deepEqual(splitter.add('z\nnext\n'), ['xyzx', 'next']);
});
